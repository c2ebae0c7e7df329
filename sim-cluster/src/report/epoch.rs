//! The report's worked example: describes one epoch of a group's run, from the election to the
//! rebates.

use super::comparison::signed_sat;
use super::data::Report;
use super::figures::DrawingError;
use super::network::route;
use super::svg::escape;
use super::table::{number, sat};
use crate::group::SettledCycle;
use crate::run::arm::GroupArm;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ExampleEpoch {
    /// The leader's node number.
    leader: usize,
    /// The time from the start of the epoch until the last member held the leader's certificate.
    election_ms: u64,
    planned_cycles: u64,
    largest_cycle: SettledCycle,
}

impl ExampleEpoch {
    /// Chooses the epoch of the settled cycle that had the most members. Among equals, the cycle
    /// with the largest amount wins.
    pub(super) fn choose(arm: &GroupArm) -> Option<Self> {
        let epoch_of = |cycle: &SettledCycle| {
            let election = arm.outcome.observations.epochs.get(&cycle.epoch)?;
            let leader = election.leader()?;
            let planned = arm.cycles.iter().filter(|planned| planned.epoch == cycle.epoch);
            Some(Self {
                leader: arm.outcome.nodes.iter().position(|key| key == leader)?,
                election_ms: *election.elapsed_ms.iter().max()?,
                planned_cycles: planned.count() as u64,
                largest_cycle: cycle.clone(),
            })
        };
        let size =
            |epoch: &Self| (epoch.largest_cycle.shares.len(), epoch.largest_cycle.amount_msat);
        arm.settled.iter().filter_map(epoch_of).max_by_key(size)
    }

    pub(super) fn write_html(
        &self,
        page: &mut String,
        report: &Report,
    ) -> Result<(), DrawingError> {
        let cycle = &self.largest_cycle;
        let name = |node: usize| {
            report.detail.nodes.get(node).map_or_else(String::new, |node| escape(&node.alias))
        };
        let opener = cycle.route.first().map(|node| name(*node)).unwrap_or_default();
        let mut costs = Vec::new();
        let mut rebates = Vec::new();
        for share in &cycle.shares {
            costs.push(format!("{} for {} sat", name(share.node), signed_sat(share.cost_msat)));
            if let Some(msat) = share.rebate_msat {
                rebates.push(format!("{} sat from {}", signed_sat(msat), name(share.node)));
            }
        }
        write!(
            page,
            "<h2>One epoch</h2><div class=\"epoch\"><figure>{figure}<figcaption>The arrows show \
             the cycle, and the ring the leader.</figcaption></figure><ol>\
             <li><strong>Election.</strong> The members' VRF outputs chose {leader}. After \
             {election_ms} ms they had its certificate.</li>\
             <li><strong>Plan.</strong> From the members' offers, the leader planned {planned}. \
             The one drawn here moves {amount} sat over {hops} channels.</li>\
             <li><strong>Consent.</strong> Each member on the route checked its cost against its \
             own bid and budget, and took part: {costs}.</li>\
             <li><strong>Payment.</strong> As the opener, {opener} sent one circular payment, and \
             advanced all {fee} sat of routing fees. It settled on every hop.</li>\
             <li><strong>Rebates.</strong> Forwarding members owe the opener their cost and the \
             fee that they earned: {rebates}.</li></ol></div>",
            figure = route(report, &cycle.route, self.leader)?,
            leader = name(self.leader),
            election_ms = number(self.election_ms),
            planned = match self.planned_cycles {
                1 => "one cycle".to_owned(),
                count => format!("{count} cycles"),
            },
            amount = sat(cycle.amount_msat),
            hops = cycle.route.len(),
            costs = costs.join(", "),
            fee = sat(cycle.fee_msat),
            rebates = if rebates.is_empty() { "none here".to_owned() } else { rebates.join(", ") },
        )?;
        Ok(())
    }
}
