//! Cycles over Lightning with a dishonest opener or leader.

use super::world::World;
use crate::amount::Msat;
use crate::event::Event;
use crate::htlc::{FoundLegs, Height, HtlcRequest, OpenHtlc};
use crate::input::Input;
use crate::message::Refusal;
use crate::node::leading::choose_opener;
use crate::plan::{CyclePlan, LeaderPlan};
use crate::time::Now;
use debal_crypto::{Digest, Domain, LockHash, NodeId, Secret, Signature, SignatureError, Suite};
use debal_crypto::{VrfError, VrfKey, VrfOutput, VrfPreout, VrfProof};
use std::collections::BTreeSet;
use std::sync::Arc;

/// An opener that uses one preimage for all its cycles.
struct OneHash(Arc<dyn Suite>);

impl Suite for OneHash {
    fn node(&self) -> NodeId {
        self.0.node()
    }

    fn vrf_key(&self) -> VrfKey {
        self.0.vrf_key()
    }

    fn sign(&self, domain: Domain, bytes: &[u8]) -> Signature {
        self.0.sign(domain, bytes)
    }

    fn verify(
        &self,
        node: &NodeId,
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureError> {
        self.0.verify(node, domain, bytes, signature)
    }

    fn vrf_prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput) {
        self.0.vrf_prove(input, context)
    }

    fn vrf_verify(
        &self,
        key: &VrfKey,
        input: &Digest,
        context: &Digest,
        preout: &VrfPreout,
        proof: &VrfProof,
    ) -> Result<VrfOutput, VrfError> {
        self.0.vrf_verify(key, input, context, preout, proof)
    }

    fn transfer_secret(&self, _: &Digest) -> Secret {
        Secret::new([1; 32])
    }
}

fn cycle(world: &World, amounts: [u64; 3]) -> CyclePlan {
    let hop = |i: usize| world.hop(i as u64 + 1, i, (i + 1) % 3, amounts[i]);
    CyclePlan { hops: (0..3).map(hop).collect::<Vec<_>>().try_into().unwrap() }
}

fn owned(world: &World) -> [u64; 3] {
    let ends = || world.lightning.channels.values().flatten();
    [0, 1, 2].map(|host| ends().filter(|end| end.0 == host).map(|end| end.1).sum())
}

fn events(world: &World) -> impl Iterator<Item = &Event> {
    world.hosts.iter().flat_map(|host| &host.events)
}

#[test]
fn a_second_cycle_under_the_same_hash_is_refused_and_the_first_commits() {
    let mut world = World::lightning_ring(3);
    let first = choose_opener(cycle(&world, [1; 3])).hops.first().unwrap().payer;
    let opener = (0..3).find(|host| world.id(*host) == first).unwrap();
    let node = &mut world.hosts[opener].node;
    node.suite = Arc::new(OneHash(Arc::clone(&node.suite)));
    world.lightning.stalls = Some(opener);
    world.elect();
    let cycles = vec![cycle(&world, [300_000; 3]), cycle(&world, [10_000; 3])];
    world.publish_made(LeaderPlan { cycles, ..LeaderPlan::default() });
    // Long enough for the other members to give up on the second cycle.
    world.pass(20_000);
    world.lightning.stalls = None;
    let log = world.lightning.log.clone();
    for (host, request) in log.into_iter().filter(|(host, _)| *host == opener) {
        if matches!(request, HtlcRequest::Claim { .. }) {
            world.ask_node(host, request);
        }
    }
    world.run();
    assert_eq!(owned(&world), [1_000_000; 3]);
    assert_eq!(world.free(), [600_000; 3]);
    let refused = |event: &&Event| matches!(event, Event::Rejected { message: "go", .. });
    assert!(events(&world).filter(refused).count() >= 2);
}

#[test]
fn a_leader_cannot_charge_a_fee_that_no_member_published() {
    let mut world = World::lightning_ring(3);
    world.elect();
    let cycles = vec![cycle(&world, [299_410, 299_705, 300_000])];
    world.publish_made(LeaderPlan { cycles, ..LeaderPlan::default() });
    world.run();
    assert_eq!(owned(&world), [1_000_000; 3]);
    let refused = |event: &Event| matches!(event, Event::CycleRefused { reason: Refusal::Fee, .. });
    assert!(events(&world).any(refused));
}

#[test]
fn a_leader_cannot_choose_the_opener() {
    let world = World::lightning_ring(3);
    let fair = choose_opener(cycle(&world, [300_000; 3]));
    let check = |cycle: &CyclePlan| world.hosts[0].node.check_stakes(cycle, world.now);
    assert_eq!(check(&fair), Ok(()));
    let mut hops = fair.hops.into_vec();
    hops.rotate_left(1);
    assert_eq!(check(&CyclePlan { hops: hops.try_into().unwrap() }), Err(Refusal::Malformed));
}

#[test]
fn a_leg_that_expires_before_our_node_can_claim_it_is_refused() {
    let mut world = World::lightning_ring(3);
    let fair = choose_opener(cycle(&world, [300_000; 3]));
    let first = fair.hops.first().unwrap().payer;
    for host in 0..3 {
        let (id, node) = (world.id(host), &mut world.hosts[host].node);
        if let crate::htlc::Settlement::Htlc { caps, .. } = &mut node.rail.settlement {
            // Core Lightning with cltv-delta=144; only the last leg, of 60 blocks, is too short.
            caps.gives_back_before = 80;
        }
        let expected = if id == first { Err(Refusal::Deadline) } else { Ok(()) };
        assert_eq!(node.check_stakes(&fair, world.now), expected);
    }
}

#[test]
fn a_loss_bans_opener_and_payer_across_restarts_until_the_ban_is_lifted() {
    let mut world = World::lightning_ring(3);
    let fair = choose_opener(cycle(&world, [300_000; 3]));
    let index = |hop: usize| (0..3).find(|host| world.id(*host) == fair.hops[hop].payer).unwrap();
    let (suspects, victim) = ([0, 1].map(|hop| fair.hops[hop].payer), index(2));
    world.lightning.stalls = Some(victim);
    world.lead(fair.hops.to_vec());
    world.run();
    // Its node fails the incoming HTLC back, after the outgoing one was claimed.
    let key = *world.lightning.legs.keys().find(|key| key.hop == 1).unwrap();
    let facts = world.lightning.give_back(victim, key);
    world.hear(facts);
    world.crash(victim);
    world.restart(victim);
    let (now, node) = (world.now, &mut world.hosts[victim].node);
    assert_eq!(node.banned_peers().collect::<BTreeSet<_>>(), suspects.into());
    let in_a_year = Now { wall_ms: now.wall_ms + 365 * 86_400_000, ..now };
    for suspect in suspects {
        assert_eq!(node.check_stakes(&fair, in_a_year), Err(Refusal::HungLeg));
        assert_eq!(node.set_banned(suspect, false).effects.len(), 1, "one journal record");
    }
    assert_eq!(node.check_stakes(&fair, now), Ok(()));
}

#[test]
fn a_recovered_leg_whose_hash_is_a_cycles_id_does_not_hide_that_cycle() {
    let mut world = World::lightning_ring(3);
    let fair = choose_opener(cycle(&world, [300_000; 3]));
    let index = |hop: usize| (0..3).find(|host| world.id(*host) == fair.hops[hop].payer).unwrap();
    let (opener, victim) = (index(0), index(1));
    world.lightning.stalls = Some(opener);
    world.lead(fair.hops.to_vec());
    world.run();
    let id = world.lightning.legs.keys().next().unwrap().transfer;
    let leg =
        OpenHtlc { channel: fair.hops[0].channel, amount_msat: Msat(1), expiry: Height(9_000) };
    let hash = LockHash(id.0.0);
    let found = FoundLegs { hash, cycle: None, incoming: Some(leg), held: false, outgoing: None };
    world.input(victim, Input::Legs { height: Height(1_000), found: vec![found] });
    world.lightning.stalls = None;
    world.pass(5_000);
    assert_eq!((owned(&world), world.free()), ([1_000_000; 3], vec![600_000; 3]));
}
