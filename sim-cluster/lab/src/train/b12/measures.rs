//! Measures how well a method has balanced a network in experiment B12, and what that cost the
//! group. The *imbalance* is the sum of the channels' distances from half. An *arc* is one
//! direction of a channel.

use crate::train::group::balancing::Lenders;
use crate::train::group::routes::{Preference, Routes};
use crate::train::group::tally::Tally;
use crate::train::group::world::World;

/// The default threshold: an end with less of the capacity is depleted.
const THETA: f64 = 0.2;
/// The amount of the payments that test the balances.
pub(super) const PAYMENT_SAT: u64 = 300_000;

/// The results of one method on one seed. The imbalance and `below_theta` cover only the channels
/// with a member at an end.
pub(super) struct Sample {
    pub(super) name: &'static str,
    pub(super) has_non_members: bool,
    /// The sum of the channels' distances from half, at the start.
    pub(super) imbalance_sat: f64,
    pub(super) removed_sat: f64,
    /// The share of channels with an end below theta.
    pub(super) below_theta: f64,
    /// The share of the pairs of nodes whose shortest route can carry `PAYMENT_SAT`.
    pub(super) delivered: f64,
    /// `None` for an exact solution, which gives final balances without the cycles that reach them.
    pub(super) effort: Option<Effort>,
    /// `None` for all methods but DEBAL.
    pub(super) group: Option<GroupRun>,
}

#[derive(Clone, Copy)]
pub(super) struct Effort {
    pub(super) cycles: u64,
    pub(super) htlcs: u64,
}

pub(super) struct GroupRun {
    /// The imbalance that has been removed by the end of each epoch.
    pub(super) removed_sat: Vec<f64>,
    pub(super) tally: Tally,
    /// The fees that have left the group.
    pub(super) external_fees_sat: f64,
    /// The rebates that are not paid yet.
    pub(super) open_debts_sat: f64,
    /// The number of members that have used up `group.rebate_fees_sat`.
    pub(super) members_at_fee_limit: usize,
}

impl Sample {
    pub(super) fn new(name: &'static str, start: &World<'_>, end: &World<'_>) -> Self {
        Self {
            name,
            has_non_members: start.members.len() < start.network.leaving.len(),
            imbalance_sat: imbalance_sat(start),
            removed_sat: removed_sat(start, end),
            below_theta: depleted_share(end, &members_channels(end)),
            delivered: deliverable_share(end),
            effort: None,
            group: None,
        }
    }
}

impl GroupRun {
    pub(super) fn new(start: &World<'_>, lenders: &Lenders<'_>, removed_sat: Vec<f64>) -> Self {
        let run = &lenders.run;
        let paid_msat = start.members_funds_msat().saturating_sub(run.world.members_funds_msat());
        let accounts = run.agents.iter().flat_map(|agent| agent.member.balances(run.now_s * 1_000));
        let debts_msat: i64 = accounts.map(|account| account.net_msat.max(0)).sum();

        Self {
            removed_sat,
            tally: run.tally.clone(),
            external_fees_sat: paid_msat as f64 / 1e3,
            open_debts_sat: debts_msat as f64 / 1e3,
            members_at_fee_limit: lenders.members_at_fee_limit(),
        }
    }
}

/// The first arc of each channel that has a member at an end.
fn members_channels(world: &World<'_>) -> Vec<usize> {
    let has_member = |number: &usize| {
        let arc = world.network.arcs[*number];
        world.members.contains(&arc.from) || world.members.contains(&arc.to)
    };
    (0..world.local_msat.len()).step_by(2).filter(has_member).collect()
}

/// The share of `channels` that have an end below theta. Each is given by one of its arcs.
pub(super) fn depleted_share(world: &World<'_>, channels: &[usize]) -> f64 {
    let is_depleted = |arc: &&usize| !(THETA..=1.0 - THETA).contains(&world.local_share(**arc));
    channels.iter().filter(is_depleted).count() as f64 / channels.len() as f64
}

fn imbalance_sat(world: &World<'_>) -> f64 {
    let distance_sat =
        |arc: usize| world.local_sat(arc).abs_diff(world.network.arcs[arc].capacity_sat / 2);
    members_channels(world).into_iter().map(distance_sat).sum::<u64>() as f64
}

pub(super) fn removed_sat(start: &World<'_>, end: &World<'_>) -> f64 {
    imbalance_sat(start) - imbalance_sat(end)
}

/// For each node that a payment of `sender` can reach: whether its route has the liquidity.
fn payments_from(world: &World<'_>, sender: usize) -> Vec<bool> {
    let msat = PAYMENT_SAT * 1_000;
    let routes = Routes::new(&world.network, sender, msat, Preference::FewestHops, &[]);
    let found = (0..world.network.leaving.len()).filter_map(|recipient| routes.to(recipient));
    found.map(|arcs| arcs.iter().all(|arc| world.spendable_msat(*arc) >= msat)).collect()
}

/// The share of all pairs' routes that can carry [`PAYMENT_SAT`]. Each payment is tried on the same
/// balances, and moves nothing.
fn deliverable_share(world: &World<'_>) -> f64 {
    let senders = 0..world.network.leaving.len();
    let results: Vec<bool> = senders.flat_map(|sender| payments_from(world, sender)).collect();
    results.iter().filter(|is_delivered| **is_delivered).count() as f64 / results.len() as f64
}
