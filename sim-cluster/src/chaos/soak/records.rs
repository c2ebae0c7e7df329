//! Reads the events of one day of a soak from the records of the Lightning nodes.
//!
//! Only the prices and cost shares of a cycle come from an agent, because no node knows them.

use super::liquidity::{Direction, Liquidity};
use super::trust::Trust;
use super::watch::WatchedGroup;
use crate::error::ClusterError;
use crate::group::{self, CycleRow, Membership, Outcome};
use crate::launch::Agent;
use crate::launch::lightning::failed;
use crate::nodes::Nodes as _;
use debal_lightning::ldk::wire::routing::{History, RouteHtlc, SettledForward};
use debal_nodes::ldk::cluster::{LdkNetwork, NetworkError};
use debal_plan::topology::Graph;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The number of cycles that are first requested from each agent. Few days have more.
const FIRST_PAGE: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    pub(super) direction: Direction,
    pub(super) amount_msat: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Party {
    pub(super) node: usize,
    pub(super) price_msat: u64,
    pub(super) share_msat: u64,
}

/// A successful circular payment.
#[derive(Clone, Debug, Default)]
pub(super) struct Rebalance {
    /// The hops, beginning with the payer's.
    pub(super) hops: Vec<Transfer>,
    /// Empty for a member's own payment.
    pub(super) parties: Vec<Party>,
    /// The group that planned it; `None` for a member's own payment.
    pub(super) group: Option<usize>,
    /// The leader that planned it, if that is known.
    pub(super) leader: Option<usize>,
}

impl Rebalance {
    pub(super) fn is_opened_by(&self, node: usize) -> bool {
        self.hops.first().is_some_and(|hop| hop.direction.from == node)
    }

    pub(super) fn party(&self, node: usize) -> Option<&Party> {
        self.parties.iter().find(|party| party.node == node)
    }

    pub(super) fn sent_by(&self, node: usize) -> Option<Transfer> {
        self.hops.iter().copied().find(|hop| hop.direction.from == node)
    }

    pub(super) fn received_by(&self, node: usize) -> Option<Transfer> {
        self.hops.iter().copied().find(|hop| hop.direction.to == node)
    }

    /// A node's cost after rebates; 0 if it has gained. The payer bears whatever the others' shares
    /// do not cover.
    pub(super) fn cost_msat(&self, node: usize) -> u64 {
        if !self.is_opened_by(node) {
            let party = self.party(node);
            return party.map_or(0, |party| party.share_msat.saturating_sub(party.price_msat));
        }

        let mut paid_msat = 0;
        let mut shared_msat = 0;
        for (into, out) in self.hops.iter().zip(self.hops.iter().skip(1)) {
            let party = self.party(out.direction.from);
            let fee_msat = into.amount_msat.saturating_sub(out.amount_msat);
            paid_msat += party.map_or(fee_msat, |party| party.price_msat);
            shared_msat += party.map_or(0, |party| party.share_msat);
        }
        paid_msat.saturating_sub(shared_msat)
    }
}

/// A forward whose fee a node keeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct EarnedFee {
    pub(super) direction: Direction,
    pub(super) fee_msat: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Ending {
    /// Several epochs with a leader have moved nothing.
    #[default]
    AtRest,
    StillMoving,
    NoLeader,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Day {
    /// Days are numbered from 1.
    pub(super) number: usize,
    /// The day's start, counted from that of the run.
    pub(super) began: Duration,
    /// The number of times that a member can have spent its hourly budget during this day.
    pub(super) hours: u64,
    pub(super) has_traffic: bool,
    pub(super) trust: Trust,
    /// The member whose data directory was restored or erased in the morning.
    pub(super) lost_data: Option<usize>,
    /// After the customers' payments, and before any rebalance.
    pub(super) opening_liquidity: Liquidity,
    pub(super) closing_liquidity: Liquidity,
    pub(super) ending: Ending,
    /// In the order in which they settled.
    pub(super) rebalances: Vec<Rebalance>,
    pub(super) earned_fees: Vec<EarnedFee>,
    /// The rebates that all members paid, with their routing fees.
    pub(super) rebates_msat: u64,
    /// Keyed by member, the routing fees of the rebates that it paid.
    pub(super) rebate_fees_msat: BTreeMap<usize, u64>,
    pub(super) cycles_rolled_back: usize,
}

/// The nodes' records up to one moment.
#[derive(Default)]
pub(super) struct Checkpoint {
    /// Keyed by node.
    histories: BTreeMap<usize, History>,
    /// Keyed by node, the settlement time of its last forward.
    forwarded_us: BTreeMap<usize, u64>,
    /// Keyed by the id of each group, the epoch of its newest cycle.
    epochs: BTreeMap<Option<String>, u64>,
}

impl Checkpoint {
    /// Whether a cycle is from a later epoch than all recorded cycles of its group.
    fn is_new(&self, cycle: &CycleRow) -> bool {
        self.epochs.get(&cycle.group).is_none_or(|epoch| *epoch < cycle.epoch)
    }
}

/// Reads the records of a cluster.
#[derive(Clone, Copy)]
pub(super) struct Recorder<'a> {
    pub(super) network: &'a LdkNetwork,
    pub(super) graph: &'a Graph,
    pub(super) agents: &'a [Arc<Agent>],
    pub(super) groups: &'a [Vec<Membership>],
}

impl Recorder<'_> {
    pub(super) async fn liquidity(self) -> Result<Liquidity, ClusterError> {
        Ok(Liquidity::new(self.graph, &self.network.balances().await?.first_ends(self.graph)))
    }

    pub(super) async fn has_pending_htlcs(self) -> Result<bool, ClusterError> {
        for (node, member) in self.network.members.iter().enumerate() {
            let channels = member.node.list().await;
            let channels = channels.map_err(|error| failed(NetworkError::Node(node, error)))?;
            if channels.iter().any(|channel| channel.open_htlcs > 0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds all records since `checkpoint` to a day, and returns the day and the next checkpoint.
    pub(super) async fn read(
        self,
        mut day: Day,
        checkpoint: &Checkpoint,
        watched: &[WatchedGroup],
    ) -> Result<(Day, Checkpoint), ClusterError> {
        let mut next = Checkpoint {
            forwarded_us: checkpoint.forwarded_us.clone(),
            epochs: checkpoint.epochs.clone(),
            ..Checkpoint::default()
        };
        let mut forwards = self.forwards(&mut next.forwarded_us).await?;
        let mut rebalances = Vec::new();
        let empty = History::default();

        let members: Vec<usize> = self.agents.iter().map(|agent| agent.index()).collect();
        for (agent, history) in self.agents.iter().zip(self.network.histories(&members).await?) {
            let node = agent.index();
            let before = checkpoint.histories.get(&node).unwrap_or(&empty);
            let cycles = opened_cycles(agent, checkpoint).await?;
            for cycle in &cycles {
                if next.is_new(cycle) {
                    next.epochs.insert(cycle.group.clone(), cycle.epoch);
                }
            }
            day.cycles_rolled_back +=
                cycles.iter().filter(|cycle| cycle.outcome == Outcome::RolledBack).count();

            for route in new_routes(before, &history) {
                let cycle = cycles.iter().find(|cycle| cycle.is_paid_by(route));
                let rebalance = self.rebalance(node, route, cycle, watched)?;
                let settled_us = take_forwards(&mut forwards, &rebalance);
                rebalances.push((settled_us, rebalance));
            }

            let fees_msat = history.invoice_fees_msat.saturating_sub(before.invoice_fees_msat);
            let paid_msat = history.invoices_paid_msat.saturating_sub(before.invoices_paid_msat);
            day.rebates_msat += paid_msat + fees_msat;
            day.rebate_fees_msat.insert(node, fees_msat);
            next.histories.insert(node, history);
        }

        rebalances.sort_by_key(|(settled_us, _)| *settled_us);
        day.rebalances = rebalances.into_iter().map(|(_, rebalance)| rebalance).collect();
        let earned = |(direction, forward): (Direction, SettledForward)| EarnedFee {
            direction,
            fee_msat: forward.fee_msat,
        };
        day.earned_fees = forwards.into_iter().map(earned).collect();
        day.closing_liquidity = self.liquidity().await?;
        Ok((day, next))
    }

    /// Reads each node's forwards after its time in `forwarded_us`, and advances that time. Returns
    /// them with their outgoing directions.
    async fn forwards(
        self,
        forwarded_us: &mut BTreeMap<usize, u64>,
    ) -> Result<Vec<(Direction, SettledForward)>, ClusterError> {
        let mut all = Vec::new();
        for (node, member) in self.network.members.iter().enumerate() {
            let last_us = forwarded_us.entry(node).or_default();
            let forwards = member.node.forwards(*last_us / 1_000).await;
            let mut forwards = forwards.map_err(|error| failed(NetworkError::Node(node, error)))?;
            forwards.retain(|forward| forward.settled_us > *last_us);

            for forward in forwards {
                *last_us = forward.settled_us.max(*last_us);
                let out = self.graph.channels.iter().filter(|out| out.id == forward.channel_out);
                let peer = out.flat_map(|out| out.ends).find(|end| *end != node);
                all.extend(peer.map(|peer| (Direction::new(node, peer), forward)));
            }
        }
        Ok(all)
    }

    /// Describes a payer's successful circular payment. Without a `cycle`, it is the member's own.
    fn rebalance(
        self,
        payer: usize,
        route: &[RouteHtlc],
        cycle: Option<&CycleRow>,
        watched: &[WatchedGroup],
    ) -> Result<Rebalance, ClusterError> {
        let mut rebalance = Rebalance::default();
        let mut from = payer;
        for htlc in route {
            let to = self.network.members.iter().position(|member| member.key == htlc.to);
            let unknown = || ClusterError::Failed(format!("node {payer} paid an unknown node"));
            let direction = Direction::new(from, to.ok_or_else(unknown)?);
            rebalance.hops.push(Transfer { direction, amount_msat: htlc.amount_msat });
            from = direction.to;
        }

        let Some(cycle) = cycle else { return Ok(rebalance) };
        for (hop, sender) in rebalance.hops.iter().zip(&cycle.route) {
            if let Some((price_msat, share_msat)) = sender.price_msat.zip(sender.share_msat) {
                rebalance.parties.push(Party { node: hop.direction.from, price_msat, share_msat });
            }
        }

        rebalance.group = match &cycle.group {
            Some(id) => watched.iter().position(|group| group.id == *id),
            // An agent with a single group does not record the group's id in its journal (M1).
            None => self
                .groups
                .iter()
                .position(|members| members.iter().any(|member| member.agent.index() == payer)),
        };
        rebalance.leader =
            rebalance.group.and_then(|group| watched[group].leaders.get(&cycle.epoch).copied());
        Ok(rebalance)
    }
}

/// The cycles after `checkpoint` whose opener is this agent. It requests more and more of the
/// newest cycles, until they reach back to the checkpoint.
async fn opened_cycles(
    agent: &Agent,
    checkpoint: &Checkpoint,
) -> Result<Vec<CycleRow>, ClusterError> {
    let mut page_size = FIRST_PAGE;
    loop {
        let mut cycles = agent.last_cycles(page_size).await.map_err(group::failed(agent))?;
        if cycles.len() < page_size || cycles.iter().any(|cycle| !checkpoint.is_new(cycle)) {
            cycles.retain(|cycle| cycle.is_opener() && checkpoint.is_new(cycle));
            return Ok(cycles);
        }
        page_size *= 4;
    }
}

/// The routes of the successful payments that are in `now` but not in `before`. They are compared
/// as multisets, because a node lists them in no order and two may have the same route.
fn new_routes<'a>(before: &History, now: &'a History) -> Vec<&'a [RouteHtlc]> {
    let mut known: Vec<_> = before.succeeded.iter().collect();
    let is_new = |route: &&Vec<RouteHtlc>| {
        let index = known.iter().position(|other| other == route);
        index.map(|index| known.swap_remove(index)).is_none()
    };
    now.succeeded.iter().filter(is_new).map(Vec::as_slice).collect()
}

/// Removes from `forwards` those that a party made for `rebalance`, because a party returns that
/// fee as a rebate and does not earn it. Returns the time at which `rebalance` settled.
fn take_forwards(forwards: &mut Vec<(Direction, SettledForward)>, rebalance: &Rebalance) -> u64 {
    let mut settled_us = u64::MAX;
    for hop in rebalance.hops.iter().skip(1) {
        let index = forwards.iter().position(|(direction, forward)| {
            *direction == hop.direction && forward.amount_out_msat == hop.amount_msat
        });
        let Some(index) = index else { continue };

        settled_us = settled_us.min(forwards[index].1.settled_us);
        if rebalance.party(hop.direction.from).is_some() {
            forwards.swap_remove(index);
        }
    }
    settled_us
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::ChannelId;
    use debal_types::NodeKey;

    #[test]
    fn a_repeated_payment_is_new() {
        let route = |amount_msat| {
            let to = NodeKey([2; 33]);
            vec![RouteHtlc { channel: ChannelId(1), to, amount_msat, cltv_delta: 40 }]
        };
        let before = History { succeeded: vec![route(5), route(7)], ..History::default() };
        let now = History { succeeded: vec![route(7), route(5), route(7)], ..History::default() };
        assert_eq!(new_routes(&before, &now), [route(7).as_slice()]);
    }

    #[test]
    fn the_opener_bears_the_fees_of_non_parties_that_no_share_covers() {
        let hop =
            |from, to, amount_msat| Transfer { direction: Direction::new(from, to), amount_msat };
        let hops = vec![hop(0, 1, 9_600), hop(1, 2, 9_100), hop(2, 0, 9_000)];
        let mut rebalance = Rebalance { hops, ..Rebalance::default() };
        assert_eq!([0, 1, 2].map(|node| rebalance.cost_msat(node)), [600, 0, 0]);

        rebalance.parties = vec![
            Party { node: 0, price_msat: 0, share_msat: 70 },
            Party { node: 1, price_msat: 10, share_msat: 40 },
        ];
        assert_eq!([0, 1, 2].map(|node| rebalance.cost_msat(node)), [70, 30, 0]);
    }
}
