//! Who never comes back: an agent whose node stays up, or a whole node. What that costs whom, over
//! Lightning, to the msat.
//!
//! A cycle is under way when it happens. Everybody else must be whole, less the fees of the chain,
//! which are named one by one.

use crate::streams::stream;
use crate::v1::crash_points::{until_planned, world_of};
use crate::v1::world::World;
use crate::v1::world::lightning::key_of;
use debal_htlc::model::ChainFee;
use debal_protocol::transfer::LegStatus;
use debal_protocol::{ChannelId, Msat};
use rand::Rng;

/// What a member of the ring owns at the start, and after every cycle.
const OWNED: Msat = Msat(1_000_000);
/// What a transaction costs.
const CHAIN_FEE: Msat = Msat(1_000);
/// Long enough for the longest leg to expire: blocks come fast.
const DAYS_MS: u64 = 300_000;
/// It does not come back by itself.
const FOR_GOOD_MS: u64 = 1 << 40;

/// What is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gone {
    /// The agent; its node goes on by itself.
    Agent,
    /// The node and its agent.
    Node,
}

/// What it cost.
#[derive(Clone, Debug)]
pub struct Cost {
    /// Legs that paid the member when it went away, and had not ended.
    pub open: Msat,
    /// What it paid in legs and was not paid for.
    pub lost: Msat,
    /// What its agent said that it had lost, when somebody started it again after all.
    pub told: Msat,
    /// What the others are short of, fees of the chain left out.
    pub others_short: Msat,
    /// Channels that were closed by force.
    pub closed: Vec<ChannelId>,
    /// What that cost, one by one.
    pub fees: Vec<ChainFee>,
    /// Rules that were broken.
    pub violations: Vec<String>,
}

/// A member of a ring goes away for good at a moment that the seed draws, with a cycle under way.
#[must_use]
pub fn away(seed: u64, gone: Gone) -> Option<Cost> {
    let mut rng = stream(seed, "away");
    let nodes = rng.random_range(3..=6);
    let mut world = world_of(nodes, true)?;
    let host = rng.random_range(0..nodes);
    let (paid, more_ms) = (rng.random_range(1..=nodes as u64), rng.random_range(0..150));
    if let Some(lightning) = &mut world.lightning {
        lightning.model.set_chain_fee(CHAIN_FEE);
    }
    until_planned(&mut world);
    while world.marks.count("leg.pay") < paid && world.now_ms < 60_000 {
        world.step(60_000);
    }
    world.run_until(world.now_ms + more_ms);
    let open = owed(&world, host);
    world.watch.excuse(host);
    world.crash(host, Some(FOR_GOOD_MS));
    if let Some(lightning) = world.lightning.as_mut().filter(|_| gone == Gone::Node) {
        lightning.model.set_down(key_of(host), true);
    }
    world.hurry_blocks();
    world.run_until(world.now_ms + DAYS_MS);
    if gone == Gone::Agent {
        world.restart(host);
        world.run_until(world.now_ms + 60_000);
    }
    Some(count(&world, host, open))
}

/// Legs that pay a member and have not ended, as its journal has them.
fn owed(world: &World, host: usize) -> Msat {
    let open = world.hosts[host].node.durable().open_transfers();
    let incoming = open.filter_map(|(_, transfer)| transfer.incoming);
    let locked = incoming.filter(|leg| matches!(leg.status, LegStatus::Asked | LegStatus::Locked));
    locked.fold(Msat::ZERO, |sum, leg| sum.plus_capped(leg.amount_msat))
}

fn count(world: &World, host: usize, open: Msat) -> Cost {
    let model = world.lightning.as_ref().map(|lightning| &lightning.model);
    let fees = model.map_or_else(Vec::new, |model| model.chain_fees().to_vec());
    let lost = |host: usize| {
        let lost = model.map_or_else(Vec::new, |model| model.lost(key_of(host)));
        lost.into_iter().fold(Msat::ZERO, |sum, (_, amount)| sum.plus_capped(amount))
    };
    let others = world.members().filter(|other| *other != host);
    let others_short = others.map(|other| {
        let named = fees.iter().filter(|fee| fee.payer == key_of(other));
        let owned = model.map_or(Msat::ZERO, |model| model.owned_msat(key_of(other)));
        let whole = named.fold(owned, |sum, fee| sum.plus_capped(fee.amount_msat));
        OWNED.minus_or_zero(whole)
    });
    let violations = world.watch.violations.iter();
    Cost {
        open,
        lost: lost(host),
        told: world.watch.losses.get(&host).copied().unwrap_or_default(),
        others_short: others_short.fold(Msat::ZERO, Msat::plus_capped),
        closed: model.map_or_else(Vec::new, |m| m.closed().into_iter().map(|(id, _)| id).collect()),
        fees,
        violations: violations.map(|found| format!("{} {}", found.rule, found.what)).collect(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const SEEDS: u64 = 12;

    #[test]
    fn an_agent_away_for_good_closes_no_channel_and_loses_at_most_its_open_legs() {
        let (mut losses, mut unharmed) = (0, 0);
        for seed in 0..SEEDS {
            let cost = away(seed, Gone::Agent).unwrap();
            assert!(cost.violations.is_empty(), "seed {seed}: {cost:?}");
            assert!(cost.closed.is_empty() && cost.fees.is_empty(), "seed {seed}: {cost:?}");
            assert_eq!(cost.others_short, Msat::ZERO, "seed {seed}: {cost:?}");
            assert!(cost.lost <= cost.open, "seed {seed}: {cost:?}");
            assert_eq!(cost.told, cost.lost, "seed {seed}: {cost:?}");
            if cost.lost > Msat::ZERO { losses += 1 } else { unharmed += 1 }
        }
        println!("{SEEDS} agents away for good: {losses} lost their open leg, {unharmed} nothing");
        assert!(losses > 0 && unharmed > 0);
    }

    #[test]
    fn a_node_away_for_good_costs_the_others_fees_of_the_chain_and_no_more() {
        let (mut closed, mut fees) = (0, Msat::ZERO);
        for seed in 0..SEEDS {
            let cost = away(seed, Gone::Node).unwrap();
            assert!(cost.violations.is_empty(), "seed {seed}: {cost:?}");
            assert_eq!(cost.others_short, Msat::ZERO, "seed {seed}: {cost:?}");
            // Each fee belongs to a channel that the list of closed ones names.
            assert!(cost.fees.iter().all(|fee| cost.closed.contains(&fee.channel)), "{cost:?}");
            assert!(cost.closed.len() <= 2, "only its own channels: seed {seed}: {cost:?}");
            assert_eq!(cost.closed.is_empty(), cost.fees.is_empty(), "seed {seed}: {cost:?}");
            closed += cost.closed.len();
            fees = cost.fees.iter().fold(fees, |sum, fee| sum.plus_capped(fee.amount_msat));
        }
        println!("{SEEDS} nodes away for good: {closed} channels closed, {fees} of fees");
        assert!(closed > 0);
    }
}
