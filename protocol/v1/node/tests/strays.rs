//! A member whose journal is an old copy or empty, and what its Lightning node still has open.

use super::lightning::FIRST;
use super::world::World;
use crate::channel::LockKey;
use crate::event::Event;
use crate::htlc::{FoundLegs, Height, HtlcFact, HtlcRequest, LegSide, OpenHtlc};
use crate::ids::TransferId;
use crate::input::Input;
use crate::journal::Record;
use crate::plan::Hop;
use crate::transfer::LegStatus;
use crate::{ChannelId, Msat};
use debal_crypto::{Digest, LockHash, Secret};

const AMOUNT: u64 = 300_000;
/// The leg that pays host 0 expires here; its own expired a gap of 80 blocks earlier.
const EXPIRY: u32 = FIRST + 300;

/// A world in which host 0 hears of no answer but what the test gives.
fn forgetful() -> World {
    let mut world = World::lightning_ring(3);
    world.lightning.deaf.extend(0..3);
    world
}

fn leg(channel: u64, expiry: u32) -> OpenHtlc {
    OpenHtlc { channel: ChannelId(channel), amount_msat: Msat(AMOUNT), expiry: Height(expiry) }
}

fn found(hash: LockHash, cycle: Option<TransferId>) -> FoundLegs {
    FoundLegs { hash, cycle, incoming: Some(leg(3, EXPIRY)), held: true, outgoing: None }
}

fn key(hash: LockHash, side: LegSide) -> LockKey {
    LockKey { transfer: TransferId(Digest(hash.0)), hop: 254 + u8::from(side == LegSide::Incoming) }
}

fn tell(world: &mut World, found: FoundLegs) {
    world.input(0, Input::Legs { height: Height(FIRST), found: vec![found] });
}

/// What host 0 asked its node to do, questions left out.
fn done(world: &World) -> Vec<&'static str> {
    let asked = world.lightning.log.iter().filter(|(host, _)| *host == 0);
    let named = asked.filter_map(|(_, request)| match request {
        HtlcRequest::Claim { .. } => Some("claim"),
        HtlcRequest::GiveBack { .. } => Some("give_back"),
        HtlcRequest::Watch { .. } => None,
        _ => Some("more"),
    });
    named.collect()
}

fn hear(world: &mut World, fact: HtlcFact) {
    world.input(0, Input::Htlc(fact));
}

#[test]
fn a_forgotten_leg_is_kept_until_the_chain_has_passed_the_expiry_of_ours() {
    let mut world = forgetful();
    let hash = Secret::new([5; 32]).lock_hash();
    tell(&mut world, found(hash, None));
    let ours = key(hash, LegSide::Outgoing);
    for blocks in [0, 100, 219] {
        hear(&mut world, HtlcFact::Unlisted { key: ours, height: Height(FIRST + blocks) });
        assert!(done(&world).is_empty(), "unknown proves nothing {blocks} blocks later");
    }
    let status = world.hosts[0].node.status(world.now);
    let shown: Vec<_> = status.legs.iter().map(|leg| (leg.side, leg.back_by)).collect();
    assert_eq!(shown, [(LegSide::Incoming, Some(Height(EXPIRY - 18)))]);
    let open = world.hosts[0].node.audit(world.now).open_transfers;
    assert_eq!(open.len(), 1, "a drain waits for it");
    hear(&mut world, HtlcFact::Unlisted { key: ours, height: Height(FIRST + 220) });
    assert_eq!(done(&world), ["give_back"]);
    hear(&mut world, HtlcFact::GivenBack { key: key(hash, LegSide::Incoming) });
    assert!(world.hosts[0].node.audit(world.now).open_transfers.is_empty());
}

#[test]
fn a_forgotten_leg_is_claimed_by_what_our_payee_showed_and_goes_back_with_ours() {
    let secret = Secret::new([5; 32]);
    let hash = secret.lock_hash();
    let (ours, theirs) = (key(hash, LegSide::Outgoing), key(hash, LegSide::Incoming));
    let mut world = forgetful();
    tell(&mut world, found(hash, None));
    hear(&mut world, HtlcFact::InFlight { key: ours });
    hear(&mut world, HtlcFact::Unlisted { key: ours, height: Height(EXPIRY) });
    hear(&mut world, HtlcFact::Paid { key: ours, secret: Secret::new([6; 32]) });
    assert!(done(&world).is_empty(), "it was listed once, and another secret opens nothing");
    hear(&mut world, HtlcFact::Paid { key: ours, secret: secret.clone() });
    assert_eq!(done(&world), ["claim"]);
    // Too late: the node had given it back. The operator hears of the loss, to the msat.
    hear(&mut world, HtlcFact::GivenBack { key: theirs });
    let lost = world.hosts[0].events.iter().filter_map(|event| match event {
        Event::HopLost { amount_msat, .. } => Some(*amount_msat),
        _ => None,
    });
    assert_eq!(lost.collect::<Vec<_>>(), [Msat(AMOUNT)]);

    let mut world = forgetful();
    tell(&mut world, found(hash, None));
    hear(&mut world, HtlcFact::Returned { key: ours });
    assert_eq!(done(&world), ["give_back"]);
}

#[test]
fn who_opened_a_forgotten_cycle_still_has_its_secret_and_claims_in_time() {
    for (left, expected) in [(19, "claim"), (18, "give_back")] {
        let mut world = forgetful();
        let cycle = TransferId(Digest([9; 32]));
        let secret = world.hosts[0].node.suite.transfer_secret(&cycle.0);
        let incoming = Some(leg(3, FIRST + left));
        let legs = FoundLegs { incoming, ..found(secret.lock_hash(), Some(cycle)) };
        tell(&mut world, legs);
        assert_eq!(done(&world), [expected], "{left} blocks before it expires");
    }
}

/// Starts a host from the first records of its journal.
fn restart_from(world: &mut World, host: usize, kept: usize) {
    let mut node = world.build(host);
    world.hosts[host].journal.truncate(kept);
    world.hosts[host].journal.iter().for_each(|record| node.restore(record).unwrap());
    world.hosts[host].node = node;
    world.start(host);
    world.tell_channels();
}

#[test]
fn an_old_copy_that_calls_our_leg_unpaid_does_not_give_back_what_pays_it() {
    for others_go_on in [false, true] {
        let mut world = World::lightning_ring(4);
        let hops: Vec<Hop> =
            (0..4).map(|i| world.hop(i as u64 + 1, i, (i + 1) % 4, AMOUNT)).collect();
        world.lead(hops);
        let pays = |world: &World, host: usize| {
            let log = world.lightning.log.iter();
            log.filter(|(of, asked)| *of == host && matches!(asked, HtlcRequest::Pay { .. }))
                .count()
        };
        while (0..4).any(|host| pays(&world, host) == 0) {
            assert!(world.deliver_one() || world.act_one());
        }
        let first = (0..4).find(|host| {
            let mut all = world.hosts[*host].node.durable().transfers.values();
            all.any(crate::transfer::Transfer::is_first)
        });
        let host = (first.unwrap() + 1) % 4;
        let paid = |record: &Record| {
            matches!(record, Record::Leg { side: LegSide::Outgoing, status: LegStatus::Locked, .. })
        };
        let kept = world.hosts[host].journal.iter().position(paid).unwrap();
        world.crash(host);
        if others_go_on {
            world.run();
        }
        restart_from(&mut world, host, kept);
        world.pass(600_000);
        world.tell_channels();
        assert_eq!(world.free(), [900_000 - AMOUNT; 4]);
        assert_eq!(pays(&world, host), 1, "never again");
        world.assert_whole(true);
    }
}
