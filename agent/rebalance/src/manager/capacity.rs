//! The liquidity reserved for the node's own payments, and its total send and receive capacity.

use crate::engine::node::LocalChannel;
use crate::manager::announced_limits::LimitBasis;
use crate::manager::lending::FormingRing;
use crate::manager::outages::{Link, Outages};
use crate::manager::pass::{Deletion, OwnRecords};
use crate::manager::survey::{Survey, channel_state};
use crate::manager::{Event, GroupOffers, GroupTerms};
use crate::search::graph::Edge;
use debal_fees::announced::{BALANCE_PER_LIMIT_PERCENT, is_marked};
use debal_fees::learn::traffic::{OwnDemand, OwnFlow};
use debal_liquidity::capacity::{
    Access, ByDirection, CapacityWatch, Direction, Doubt, NodeCapacity, OwnFlows, PeerTerms,
    Reading, RoleProposal, UnusableCapacity, UnusableCause, Usage,
};
use debal_liquidity::{ChannelState, Spending};
use debal_protocol::cycles::lending::WAIT_EPOCHS;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// Liquidity reserved for own payments is rounded up to a multiple of the capacity divided by this
/// number, because other members can infer the reserved amount from our offers.
const RESERVE_STEPS: u64 = 10;
/// The smallest amount of the node's own payments for which liquidity is reserved.
const DUST_SAT: u64 = 10_000;
/// A channel that carries more than this share of the node's own payment volume counts as in use.
const USED_SHARE: f64 = 0.05;
/// The operator is prompted to declare the node's role, such as `payer`, once own payments that
/// are not counted as demand exceed the node's total liquidity divided by this number.
const ROLE_PROMPT_DIVISOR: u64 = 10;

/// The node's total send and receive capacity and its own payment flows, as of one pass.
#[derive(Clone, Debug, Default)]
pub struct CapacityReport {
    /// The amounts that the node as a whole can send and receive.
    pub totals: NodeCapacity,
    /// The node's own payment flows, for each channel that has any.
    pub flows: BTreeMap<u64, OwnFlows>,
    /// The role that the node's payments and invoices suggest; `None` if one is declared.
    pub proposed_role: Option<RoleProposal>,
    pub(crate) limit_bases: BTreeMap<u64, LimitBasis>,
    /// The channels whose peers were offline.
    offline: BTreeSet<u64>,
    /// The channels with a pending splice.
    splicing: BTreeSet<u64>,
    /// The amount of the node's own payments in flight; `None` unless a capacity warning is open.
    sending_sat: Option<u64>,
    /// The sum of the local balances.
    local_sat: u64,
    pending_sat: u64,
    /// The largest change in liquidity that does not trigger another pass.
    tolerance_sat: u64,
    /// The inputs of `totals`.
    reading: Reading,
}

fn sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

fn splicing(channels: &[LocalChannel]) -> BTreeSet<u64> {
    channels.iter().filter(|channel| channel.splice.is_some()).map(|channel| channel.id).collect()
}

fn pending_sat(channel: &LocalChannel) -> ByDirection<u64> {
    ByDirection::from_fn(|direction| {
        let is_incoming = direction == Direction::Receive;
        let htlcs = channel.htlcs.iter().filter(|htlc| htlc.incoming == is_incoming);
        // A splice-in will be there to send, like an outgoing HTLC that fails.
        let splice_sat = if is_incoming { 0 } else { channel.splice_in_sat() };
        sum(htlcs.map(|htlc| htlc.sat)).saturating_add(splice_sat)
    })
}

/// The amount of own payments in flight: outgoing less incoming HTLCs, as a forward has one of
/// each.
fn sending_sat(pending: impl Iterator<Item = ByDirection<u64>> + Clone) -> u64 {
    sum(pending.clone().map(|sat| sat.send)).saturating_sub(sum(pending.map(|sat| sat.receive)))
}

impl CapacityReport {
    /// Recomputes the totals from the newer balances in `channels`. A channel can send no more than
    /// its announced limit in `limits_sat`. Both maps are keyed by channel id.
    pub(crate) fn totals_at(
        &self,
        channels: &BTreeMap<u64, &LocalChannel>,
        limits_sat: &BTreeMap<u64, u64>,
    ) -> NodeCapacity {
        let mut reading = self.reading.clone();
        let mut limited = Vec::new();
        reading.channels.retain_mut(|access| {
            let Some(newer) = channels.get(&access.channel.id) else { return false };
            // A peer that is back may not have enabled its side yet, which only a pass reads.
            if !newer.usable {
                access.channel.online = false;
                return true;
            }

            let max_htlc_sat = limits_sat.get(&newer.id).copied().unwrap_or(u64::MAX);
            access.pending_sat = pending_sat(newer);
            access.channel.pending_sat = newer.pending_sat();
            access.channel.local_sat = newer.local_sat;
            access.channel.can_send_sat = newer.can_send_sat.min(max_htlc_sat);
            access.channel.can_receive_sat = newer.can_receive_sat;

            limited.extend((newer.can_send_sat > max_htlc_sat).then(|| UnusableCapacity {
                channel: newer.id,
                alias: access.channel.alias.clone(),
                direction: Direction::Send,
                amount_sat: newer.can_send_sat - max_htlc_sat,
                cause: UnusableCause::AnnouncedLimit { max_htlc_sat },
            }));
            true
        });

        let mut totals = NodeCapacity::new(&reading);
        totals.unusable.extend(limited);
        totals.unusable.sort_by_key(|unusable| std::cmp::Reverse(unusable.amount_sat));
        totals
    }

    /// Whether this report is outdated: the total local balance has changed, a peer has
    /// reconnected, a splice has begun or ended, or own payments in flight have changed while a
    /// capacity warning is open.
    pub fn is_outdated_by(&self, channels: &[LocalChannel]) -> bool {
        if splicing(channels) != self.splicing {
            return true;
        }

        // The report leaves out closing channels, whose balance would look like a gain.
        let open = || channels.iter().filter(|channel| !channel.closing);
        let now_sending_sat = sending_sat(open().map(pending_sat));
        let sending_change_sat = self.sending_sat.map_or(0, |sat| sat.abs_diff(now_sending_sat));
        // A peer's reconnection must trigger a pass, or two short outages would appear as one.
        let reconnected =
            open().filter(|channel| channel.usable && self.offline.contains(&channel.id));
        let reconnected_sat = sum(reconnected.map(|channel| channel.capacity_sat));

        let local_sat = sum(open().map(|channel| channel.local_sat));
        let pending_sat = sum(open().map(LocalChannel::pending_sat));
        let gained_sat = local_sat.saturating_sub(self.local_sat);
        let lost_sat = (self.local_sat.saturating_add(self.pending_sat))
            .saturating_sub(local_sat.saturating_add(pending_sat));
        gained_sat.max(lost_sat).max(sending_change_sat).max(reconnected_sat) > self.tolerance_sat
    }
}

/// The inputs from which the node's total capacity and its capacity warnings are computed.
pub(crate) struct CapacityReading {
    reading: Reading,
    flows: BTreeMap<u64, OwnFlows>,
    limit_bases: BTreeMap<u64, LimitBasis>,
    offline: BTreeSet<u64>,
    splicing: BTreeSet<u64>,
    /// The amount of the node's own payments that are not counted as demand.
    uncounted_sent_sat: u64,
    /// False while the node's own payments are still loading. The warnings are then not updated.
    is_complete: bool,
}

impl CapacityReading {
    /// Delays warnings of low send or receive capacity, so that loans can first restore it.
    pub(crate) fn await_loans(&mut self, group: Option<(&GroupOffers, &GroupTerms)>) {
        let Some((GroupOffers { lending: Some(limits), .. }, terms)) = group else { return };
        if limits.trusted.is_empty() {
            return;
        }

        let channels = self.reading.channels.iter().map(|access| &access.channel);
        let lent = channels.filter(|channel| limits.bands.contains_key(&channel.peer));

        self.reading.lent = lent.map(|channel| channel.id).collect();
        self.reading.loan_wait_s = terms.partners.epoch_s.saturating_mul(WAIT_EPOCHS);
    }

    /// Delays warnings as `await_loans` does, for a ring that has yet to make its first loans. The
    /// channels with its nodes are treated as if they were already lent.
    pub(crate) fn await_forming_ring(&mut self, ring: &FormingRing) {
        if ring.nodes.is_empty() {
            return;
        }

        let channels = self.reading.channels.iter().map(|access| &access.channel);
        let listed = channels.filter(|channel| ring.nodes.contains(&channel.peer));
        self.reading.lent.extend(listed.map(|channel| channel.id));
        self.reading.loan_wait_s = ring.epoch_s.saturating_mul(WAIT_EPOCHS);
    }

    /// Updates the warnings of low send or receive capacity in `book`, with an event per change.
    pub(crate) fn record(self, book: &mut Spending, events: &mut Vec<Event>) -> CapacityReport {
        // The smallest change of a total that could change a warning.
        let mut distance_sat = u64::MAX;
        if self.is_complete {
            let before = book.capacity.clone();
            distance_sat = book.capacity.update(&self.reading);
            let texts = change_messages(&before, &book.capacity).into_iter();
            events.extend(texts.map(|text| Event { kind: "capacity_changed", text }));
        }

        let channels = &self.reading.channels;
        let total =
            |of: fn(&ChannelState) -> u64| sum(channels.iter().map(|access| of(&access.channel)));
        let capacity_sat = total(|channel| channel.capacity_sat);
        let totals = NodeCapacity::new(&self.reading);
        let is_low = book.capacity.warnings().next().is_some();
        CapacityReport {
            proposed_role: self.proposed_role(&totals),
            totals,
            flows: self.flows,
            limit_bases: self.limit_bases,
            offline: self.offline,
            splicing: self.splicing,
            sending_sat: is_low
                .then(|| sending_sat(channels.iter().map(|access| access.pending_sat))),
            local_sat: total(|channel| channel.local_sat),
            pending_sat: total(|channel| channel.pending_sat),
            tolerance_sat: distance_sat.clamp(capacity_sat / 100, capacity_sat / 20).max(DUST_SAT),
            reading: self.reading,
        }
    }

    fn proposed_role(&self, totals: &NodeCapacity) -> Option<RoleProposal> {
        let Reading { role: None, usage, doubts, .. } = &self.reading else { return None };
        let total_sat = totals.can_send_sat.saturating_add(totals.can_receive_sat);
        let is_used = ByDirection {
            send: usage.send.matters(totals.can_send_sat, total_sat),
            receive: usage.receive.matters(totals.can_receive_sat, total_sat),
        };

        // A doubt about the demand matters only in a direction that the node uses.
        let mut doubts =
            ByDirection::from_fn(|side| doubts.get(side).filter(|_| is_used.get(side)));
        if !is_used.send && self.uncounted_sent_sat > total_sat / ROLE_PROMPT_DIVISOR {
            doubts.send = Some(Doubt::PaymentsMayBeSwaps);
        }
        RoleProposal::new(is_used, doubts)
    }
}

/// The messages for the operator: one for each new warning or question, and one for each warning
/// that has become worse or has ended.
fn change_messages(before: &CapacityWatch, after: &CapacityWatch) -> Vec<String> {
    let mut texts = Vec::new();
    for warning in after.warnings() {
        let earlier = before
            .warnings()
            .find(|earlier| earlier.id == warning.id && earlier.reminders == warning.reminders);
        if earlier.is_none_or(|earlier| warning.is_exhausted && !earlier.is_exhausted) {
            texts.push(format!("{warning}. {}", warning.remedy()));
        }
    }
    for question in after.questions() {
        if before.questions().all(|earlier| earlier.direction != question.direction) {
            texts.push(format!("{question} {}", question.advice()));
        }
    }
    for earlier in before.warnings() {
        let verb = earlier.direction.name();
        if after.withdrawn().any(|id| *id == earlier.id) {
            texts.push(format!("The warning on the amount to {verb} is withdrawn"));
        } else if after.warnings().all(|warning| warning.direction != earlier.direction) {
            texts.push(format!("The node can {verb} enough again"));
        }
    }
    texts
}

/// The fees and limits that a peer's channel policy sets for our payments and receipts.
fn peer_terms(policy: debal_fees::state::Policy) -> ByDirection<PeerTerms> {
    let positive = |value: i64| value.max(0).unsigned_abs();
    ByDirection {
        send: PeerTerms {
            base_fee_msat: positive(policy.inbound_base_fee_msat),
            fee_ppm: positive(policy.inbound_fee_ppm),
            ..PeerTerms::default()
        },
        receive: PeerTerms {
            is_disabled: policy.disabled,
            base_fee_msat: positive(policy.base_fee_msat),
            fee_ppm: positive(policy.fee_ppm),
            min_htlc_sat: positive(policy.min_htlc_msat) / 1_000,
            max_htlc_sat: (policy.max_htlc_msat > 0)
                .then(|| positive(policy.max_htlc_msat) / 1_000),
            cltv_delta: positive(policy.time_lock_delta),
        },
    }
}

/// Whether a peer's maximum HTLC allows all that the channel can receive. An announced limit may be
/// rounded down, so it stands for a larger balance.
fn limit_covers_balance(limit_msat: u64, channel: &LocalChannel) -> bool {
    let percent = if is_marked(limit_msat) { BALANCE_PER_LIMIT_PERCENT } else { 100 };
    (limit_msat / 1_000).saturating_mul(percent) / 100 >= channel.can_receive_sat
}

/// The maximum HTLC of each direction of our channel with `peer`.
fn max_htlc_sat(edge: &Edge, peer: &NodeKey) -> ByDirection<Option<u64>> {
    ByDirection::from_fn(|direction| {
        let mut sides = edge.ends.iter().zip(edge.policies);
        let (_, policy) =
            sides.find(|(end, _)| (*end == peer) == (direction == Direction::Receive))?;
        Some(policy?.max_msat / 1_000)
    })
}

fn usage(flow: OwnFlow) -> Usage {
    Usage {
        volume_sat: flow.volume_sat as u64,
        sat_per_day: flow.steady_sat_per_day as u64,
        payment_sat: flow.payment_sat as u64,
        payments: flow.payments,
    }
}

impl Survey<'_> {
    pub(crate) fn own_demand(&self, id: u64) -> OwnDemand {
        self.demand().channel(id).map(|demand| demand.own).unwrap_or_default()
    }

    /// The node's own payment flows on a channel, and the liquidity reserved for them. Payments and
    /// receipts are not netted, because the payments may come first.
    pub(crate) fn own_flows(&self, channel: &ChannelState) -> OwnFlows {
        let OwnDemand { sent, received } = self.own_demand(channel.id);
        // The goal `balance` takes priority over reserving liquidity for own payments, unless the
        // operator has declared the node's role.
        let is_overridden =
            self.policy.effects(&channel.peer).serves_own_payments && self.policy.role.is_none();
        let reserved_sat = |flow: OwnFlow| {
            let needed_sat = flow.needed_sat(f64::from(self.terms.horizon_h) / 24.0) as u64;
            if needed_sat < DUST_SAT || self.has_target(channel) || is_overridden {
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
    fn onward_capacities_sat(&self) -> BTreeMap<NodeKey, u64> {
        let mut onward_sat: BTreeMap<NodeKey, u64> =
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

    /// Whether most of the amount paid to the node only replaces balance that forwards drain.
    fn receipts_offset_forwards(&self) -> bool {
        let offsets = self.node.channels.iter().map(|channel| {
            let forwards = self.expected_demand(channel.id);
            let drained_msat = forwards.out_msat_per_day.saturating_sub(forwards.in_msat_per_day);
            self.own_demand(channel.id).received.steady_sat_per_day.min(drained_msat as f64 / 1e3)
        });
        offsets.sum::<f64>() > self.demand().own.received.steady_sat_per_day / 2.0
    }

    /// The reasons to doubt that the node's own payments and receipts show a real demand.
    fn doubts(&self, records: &OwnRecords) -> ByDirection<Option<Doubt>> {
        let whole = self.demand().own;
        let total_sat = sum(self.node.channels.iter().map(|channel| channel.capacity_sat));
        let may_be_swaps = |direction, flow| {
            records.is_rare.get(direction) && usage(flow).has_large_payments(total_sat)
        };
        let may_be_rebalances = match records.deletion {
            Deletion::Excluded => false,
            Deletion::Possible => self.receipts_offset_forwards(),
            Deletion::Certain => true,
        };

        ByDirection {
            send: may_be_swaps(Direction::Send, whole.sent).then_some(Doubt::PaymentsMayBeSwaps),
            receive: if may_be_rebalances {
                Some(Doubt::ReceiptsMayBeRebalances)
            } else {
                may_be_swaps(Direction::Receive, whole.received)
                    .then_some(Doubt::ReceiptsMayBeSwaps)
            },
        }
    }

    fn link(&self, channel: &LocalChannel) -> Link {
        match self.peer_policy(channel.id) {
            _ if !channel.usable => Link::Offline,
            Some(policy) if policy.disabled => Link::Disabled,
            _ => Link::Up,
        }
    }

    /// Each open channel's state and limits, as input to the node's totals.
    fn accesses(&self, outages: &Outages) -> Vec<Access> {
        let node = self.node;
        let onward_sat = self.onward_capacities_sat();
        let own_edges = node.graph.edges.iter().filter(|edge| edge.ends.contains(&node.info.key));
        let own_edges: BTreeMap<u64, &Edge> = own_edges.map(|edge| (edge.id, edge)).collect();
        let whole = self.demand().own;

        let access = |channel: &LocalChannel| {
            let LocalChannel { id, peer, .. } = *channel;
            let own = self.own_demand(id);
            let is_awaited = outages.is_short(id, node.now_s);
            let mut state = channel_state(channel, node.info.height, &BTreeSet::new());
            // A reconnected channel counts as offline while the peer is expected to re-enable it.
            state.online &= !is_awaited;
            let mut peer_policy = self.peer_policy(id);
            if let Some(policy) = &mut peer_policy
                && outages.expects_higher_limit(id, policy.max_htlc_msat.unsigned_abs())
            {
                // Zero stands for no limit.
                policy.max_htlc_msat = 0;
            }
            Access {
                channel: state,
                pending_sat: pending_sat(channel),
                is_long_offline: !channel.usable && !is_awaited,
                listed_id: self.demand().channel(id).map_or(id, |demand| demand.state.id),
                is_private: self.is_private(id),
                peer_terms: peer_policy.map(peer_terms),
                max_htlc_sat: own_edges
                    .get(&id)
                    .map(|edge| max_htlc_sat(edge, &peer))
                    .unwrap_or_default(),
                onward_sat: onward_sat.get(&peer).copied().unwrap_or(0),
                is_used: ByDirection {
                    send: own.sent.volume_sat > USED_SHARE * whole.sent.volume_sat,
                    receive: own.received.volume_sat > USED_SHARE * whole.received.volume_sat,
                },
            }
        };
        node.channels.iter().filter(|channel| !channel.closing).map(access).collect()
    }

    /// Collects the inputs of the capacity report, and updates `outages`, which outlives the pass.
    pub(crate) fn read_capacity(
        &self,
        records: &OwnRecords,
        is_graph_syncing: bool,
        outages: &mut Outages,
    ) -> CapacityReading {
        let now_s = self.node.now_s;
        let listed = || self.node.channels.iter();
        outages.update(&listed().map(|channel| (channel.id, self.link(channel))).collect(), now_s);
        let is_covered = |channel: &&LocalChannel| {
            let limit_msat = self.peer_policy(channel.id).map(|policy| policy.max_htlc_msat);
            channel.usable
                && limit_msat.is_some_and(|msat| limit_covers_balance(msat.unsigned_abs(), channel))
        };
        outages.note_covering_limits(listed().filter(is_covered).map(|channel| channel.id), now_s);

        let channels = self.accesses(outages);
        let whole = self.demand().own;
        let flows =
            channels.iter().map(|access| (access.channel.id, self.own_flows(&access.channel)));
        let limit_basis = |access: &Access| (access.channel.id, self.limit_basis(access, records));
        CapacityReading {
            limit_bases: channels.iter().map(limit_basis).collect(),
            flows: flows.filter(|(_, flows)| *flows != OwnFlows::default()).collect(),
            offline: listed().filter(|channel| !channel.usable).map(|channel| channel.id).collect(),
            splicing: splicing(&self.node.channels),
            uncounted_sent_sat: records.uncounted_sent_sat,
            is_complete: !self.awaits_records,
            reading: Reading {
                channels,
                is_graph_syncing,
                usage: ByDirection { send: usage(whole.sent), receive: usage(whole.received) },
                transfers: records.transfers.clone(),
                doubts: self.doubts(records),
                role: self.policy.role,
                least_sat: self.policy.least_capacity_sat,
                lent: BTreeSet::new(),
                loan_wait_s: 0,
                now_s,
            },
        }
    }
}
