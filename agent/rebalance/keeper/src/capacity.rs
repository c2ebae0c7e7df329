//! The node's own payments in a pass: the liquidity that is kept for them, and the node's totals.

use crate::Event;
use crate::judge::{Survey, channel_state};
use debal_fees_learn::traffic::{OwnDemand, OwnFlow};
use debal_liquidity::capacity::{
    Access, ByDirection, CapacityWatch, NodeCapacity, OwnFlows, Usage,
};
use debal_liquidity::{Book, ChannelState, Policy};
use debal_rebalance::map::Key;
use debal_rebalance::node::Channel;
use std::collections::{BTreeMap, BTreeSet};

/// A reserve is a multiple of this part of the capacity, because a group sees what is withheld.
const RESERVE_STEPS: u64 = 10;
/// Less than this is not worth a reserve.
const DUST_SAT: u64 = 10_000;
/// A channel with this share of the node's own volume is known to work.
const USED_SHARE: f64 = 0.05;
/// A peer that is offline for less may only be restarting.
const RESTART_S: u64 = 600;

/// The node's totals and own flows, as of one pass.
#[derive(Clone, Debug, Default)]
pub struct CapacityReport {
    /// The totals.
    pub totals: NodeCapacity,
    /// By channel, where there are any.
    pub flows: BTreeMap<u64, OwnFlows>,
    /// The sum of the local balances.
    local_sat: u64,
    pending_sat: u64,
    /// A change of that sum by more than this calls for another pass.
    tolerance_sat: u64,
}

fn sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

impl CapacityReport {
    /// Whether own payments have moved the node's total since. A new pending HTLC does not, as it
    /// may end on either side.
    #[must_use]
    pub fn is_outdated_by(&self, channels: &[Channel]) -> bool {
        let local_sat = sum(channels.iter().map(|channel| channel.local_sat));
        let htlcs = channels.iter().flat_map(|channel| &channel.open);
        let pending_sat = sum(htlcs.map(|htlc| htlc.sat));
        let gained_sat = local_sat.saturating_sub(self.local_sat);
        let lost_sat = (self.local_sat.saturating_add(self.pending_sat))
            .saturating_sub(local_sat.saturating_add(pending_sat));
        gained_sat.max(lost_sat) > self.tolerance_sat
    }
}

/// The inputs of the totals and their warnings.
pub(crate) struct CapacityReading {
    channels: Vec<Access>,
    usage: ByDirection<Usage>,
    flows: BTreeMap<u64, OwnFlows>,
    is_complete: bool,
}

impl CapacityReading {
    /// Updates the warnings in the book, and adds an event for each change.
    pub(crate) fn record(
        self,
        book: &mut Book,
        policy: &Policy,
        now_s: u64,
        events: &mut Vec<Event>,
    ) -> CapacityReport {
        let Self { channels, usage, flows, is_complete } = self;
        let mut distance_sat = u64::MAX;
        if is_complete {
            let before = book.capacity.clone();
            distance_sat =
                book.capacity.update(&channels, &usage, &policy.least_capacity_sat, now_s);
            let texts = changes(&before, &book.capacity).into_iter();
            events.extend(texts.map(|text| Event { kind: "capacity_changed", text }));
        }
        let total =
            |of: fn(&ChannelState) -> u64| sum(channels.iter().map(|access| of(&access.channel)));
        let capacity_sat = total(|channel| channel.capacity_sat);
        CapacityReport {
            totals: NodeCapacity::new(&channels, &usage),
            flows,
            local_sat: total(|channel| channel.local_sat),
            pending_sat: total(|channel| channel.pending_sat),
            tolerance_sat: distance_sat.clamp(capacity_sat / 100, capacity_sat / 20).max(DUST_SAT),
        }
    }
}

fn changes(before: &CapacityWatch, after: &CapacityWatch) -> Vec<String> {
    let mut texts = Vec::new();
    for warning in after.warnings() {
        let earlier = before.warnings().find(|earlier| earlier.id == warning.id);
        if earlier.is_none_or(|earlier| earlier.is_exhausted != warning.is_exhausted) {
            texts.push(format!("{warning}. {}", warning.remedy()));
        }
    }
    for earlier in before.warnings() {
        if after.warnings().all(|warning| warning.id != earlier.id) {
            texts.push(format!("The node can {} enough again", earlier.direction.name()));
        }
    }
    texts
}

fn usage(flow: OwnFlow) -> Usage {
    Usage {
        volume_sat: flow.volume_sat as u64,
        payment_sat: flow.payment_sat as u64,
        payments: flow.payments,
    }
}

impl Survey<'_> {
    pub(crate) fn own_demand(&self, id: u64) -> OwnDemand {
        self.demand().channel(id).map(|demand| demand.own).unwrap_or_default()
    }

    /// The two directions are not set against each other: the payments may come first.
    pub(crate) fn own_flows(&self, channel: &ChannelState) -> OwnFlows {
        let OwnDemand { sent, received } = self.own_demand(channel.id);
        let reserved_sat = |flow: OwnFlow| {
            let needed_sat = flow.needed_sat(f64::from(self.terms.horizon_h) / 24.0) as u64;
            if needed_sat < DUST_SAT || self.has_target(channel) || self.seeks_balance() {
                return 0;
            }
            let step_sat = channel.capacity_sat.div_ceil(RESERVE_STEPS).max(1);
            needed_sat.div_ceil(step_sat).saturating_mul(step_sat).min(channel.capacity_sat)
        };
        OwnFlows {
            sent_sat_per_day: sent.sat_per_day as u64,
            received_sat_per_day: received.sat_per_day as u64,
            reserved_send_sat: reserved_sat(sent),
            reserved_receive_sat: reserved_sat(received),
        }
    }

    /// The capacity of each peer's channels with other nodes.
    fn onward_capacities_sat(&self) -> BTreeMap<Key, u64> {
        let mut onward_sat: BTreeMap<Key, u64> =
            self.node.channels.iter().map(|channel| (channel.peer, 0)).collect();
        for edge in &self.node.graph.edges {
            let is_enabled = edge.policies.iter().flatten().any(|policy| !policy.disabled);
            if !is_enabled || edge.ends.contains(&self.node.info.key) {
                continue;
            }
            for end in &edge.ends {
                if let Some(sat) = onward_sat.get_mut(end) {
                    *sat = sat.saturating_add(edge.capacity_sat);
                }
            }
        }
        onward_sat
    }

    /// `offline_since_s` is kept from pass to pass, by channel.
    pub(crate) fn read_capacity(
        &self,
        offline_since_s: &mut BTreeMap<u64, u64>,
    ) -> CapacityReading {
        let now_s = self.node.now_s;
        let offline = self.node.channels.iter().filter(|channel| !channel.usable);
        let since = |id: u64| (id, offline_since_s.get(&id).copied().unwrap_or(now_s));
        *offline_since_s = offline.map(|channel| since(channel.id)).collect();
        let onward_sat = self.onward_capacities_sat();
        let whole = self.demand().own;
        let access = |channel: &Channel| {
            let own = self.own_demand(channel.id);
            let policy = self.peer_policy(channel.id).unwrap_or_default();
            let pending_sat = |incoming: bool| {
                let htlcs = channel.open.iter().filter(|htlc| htlc.incoming == incoming);
                sum(htlcs.map(|htlc| htlc.sat))
            };
            Access {
                channel: channel_state(channel, self.node.info.height, &BTreeSet::new()),
                pending_sat: ByDirection { send: pending_sat(false), receive: pending_sat(true) },
                is_long_offline: (offline_since_s.get(&channel.id))
                    .is_some_and(|since_s| since_s.abs_diff(now_s) >= RESTART_S),
                peer_fee_ppm: policy.fee_ppm.unsigned_abs(),
                peer_max_htlc_sat: (policy.max_htlc_msat > 0)
                    .then_some(policy.max_htlc_msat.unsigned_abs() / 1_000),
                onward_sat: onward_sat.get(&channel.peer).copied().unwrap_or(0),
                is_used: ByDirection {
                    send: own.sent.volume_sat > USED_SHARE * whole.sent.volume_sat,
                    receive: own.received.volume_sat > USED_SHARE * whole.received.volume_sat,
                },
            }
        };
        let channels: Vec<Access> = self.node.channels.iter().map(access).collect();
        let flows =
            channels.iter().map(|access| (access.channel.id, self.own_flows(&access.channel)));
        CapacityReading {
            flows: flows.filter(|(_, flows)| *flows != OwnFlows::default()).collect(),
            channels,
            usage: ByDirection { send: usage(whole.sent), receive: usage(whole.received) },
            is_complete: !self.awaits_records,
        }
    }
}
