//! Says what a group's cycles are doing, or why there are none, and what the operator can do.

use super::Status;
use super::balance_map::OwnBalance;
use super::group_record::GroupRecord;
use super::log_entry::SHORT_ID;
use super::sentences::{empty_plan, sat, slow_correction};
use crate::group::cycles::groups::{JoinedGroup, List};
use crate::group::cycles::policy::GroupState;
use debal_liquidity::payback::{Level, Scope};
use debal_liquidity::status::{CycleStatus, NetworkChannel, NetworkStatus};
use debal_liquidity::{Goal, Mode};
use debal_protocol::cycles::{ChannelSummary, Tier, Tiers};
use debal_rebalance::group::EmptyPlan;
use debal_types::{ChannelId, NodeKey};
use debal_web::words::span;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const NO_NEED: &str = "no public channel needs a rebalance";
const NO_LEADER: &str = "waiting for a leader";
const NEXT_EPOCH: &str = "waiting for the next epoch";

/// Up to this imbalance, a network counts as balanced. It is the imbalance of a network whose
/// channels are all split 40:60.
const BALANCED_PPM: u32 = 200_000;
/// A channel with a listed node lacks local balance below this share of its capacity, in percent.
const SHORT_PERCENT: u64 = 40;
/// The payback limit counts as used up with less than this share of it left, in percent.
const USED_UP_PERCENT: u64 = 10;

/// Explains why there is no cycle, for a member that only buys and sells and does not lend.
fn trading_situation(
    state: &GroupState,
    record: &GroupRecord,
    has_leader: bool,
    mode: Mode,
) -> &'static str {
    let tiers = |of: fn(&ChannelSummary) -> &Tiers| -> Vec<Tier> {
        let channels = state.published.iter().flat_map(|summary| summary.channels.iter());
        channels.flat_map(|channel| of(channel).iter()).copied().collect()
    };
    let bids = tiers(|channel| &channel.receive);

    if tiers(|channel| &channel.send).is_empty() {
        "no public channel has surplus local balance"
    } else if !bids.iter().any(|tier| tier.wanted) {
        NO_NEED
    } else if !has_leader {
        NO_LEADER
    } else if !record.plan_was_empty {
        NEXT_EPOCH
    } else if bids.iter().any(|tier| tier.price_ppm > 0) {
        "the leader found no cycle within the members' prices"
    } else if mode == Mode::Suggest {
        "paid cycles need approval; see `debal approvals`"
    } else {
        "no demand or target justifies a paid cycle; see `debal why`"
    }
}

impl Status {
    /// The sentence on a group's cycles, or on why there are none. `status` has the open cycles and
    /// the network.
    pub(super) fn situation(&self, group: Option<&JoinedGroup>, status: &CycleStatus) -> String {
        if let Some(failure) = &status.failure {
            return failure.clone();
        }
        if status.open > 0 {
            return format!("{} in progress", status.open);
        }
        let Some(group) = group else { return "not in a group".to_owned() };
        if let Some(obstacle) = self.obstacle(group) {
            return obstacle.to_owned();
        }

        let view = &group.view;
        let mode = self.policy.approvals.policy().mode;
        let lends = self.groups.config().goal == Goal::Balance;
        let reason = self.empty_reason(group, status.network.as_ref());
        let state = self.policy.group_state(view.id);
        let state = state.lock();
        let record = self.group_record(view.id);
        let record = record.lock();

        let text = if state.published.is_none() {
            "waiting for the first poll of the node"
        } else if lends && (record.awaits_plan || state.own_lending(view).is_none()) {
            "waiting for a plan with the members' new loans"
        } else if state.own_lending(view).is_none() {
            trading_situation(&state, &record, view.leader.is_some(), mode)
        } else if view.leader.is_none() {
            NO_LEADER
        } else if let Some(text) = reason.or_else(|| slow_correction(&record.slowing_limits, view))
        {
            return text;
        } else {
            "no cycle is open; the next request or epoch starts a plan"
        };
        text.to_owned()
    }

    /// The cause that keeps the node from taking part in any cycle of a group.
    fn obstacle(&self, group: &JoinedGroup) -> Option<&'static str> {
        let nodes = group.nodes();
        let is_ring = group.list.keys().next().is_some();
        let is_alone = group.other_members().next().is_none();

        if self.policy.approvals.is_paused() {
            Some("rebalancing is paused")
        } else if self.policy.approvals.policy().mode == Mode::Observe {
            Some("nothing is offered in observe mode")
        } else if is_alone && is_ring {
            Some("no other listed node has joined, so this node rebalances by its own payments")
        } else if is_alone {
            Some("no other member yet; see `debal group invite`")
        } else if group.other_members().all(|member| !member.responds()) {
            Some("all other members are offline")
        } else if self.groups.assignment().home_of_unlisted() != Some(group.link.slot())
            && self.own_balances(|peer| nodes.contains(&peer)).is_empty()
        {
            Some(
                "this node has no channel with a member, and this group does not get its other channels",
            )
        } else {
            None
        }
    }

    /// Why the last plan had no cycle. The planner's reason rests on the loans from before that
    /// plan, and ignores listed nodes that run no agent, so it is checked against the `network` as
    /// it is now.
    pub(crate) fn empty_reason(
        &self,
        group: &JoinedGroup,
        network: Option<&NetworkStatus>,
    ) -> Option<String> {
        let reason = self.group_record(group.view.id).lock().empty_reason.clone()?;
        // A channel with a pending cycle or a stuck HTLC offers no loan, which the planner would
        // blame on a lack of trust or of offers.
        let pending = self.open_cycle(group, Duration::ZERO);
        if let Some(pending) = pending.or_else(|| self.held_channel(&group.nodes())) {
            return Some(pending);
        }

        // The planner cannot tell that a member is offline, and would blame its settings.
        if let EmptyPlan::Blocked(limits) = &reason
            && let Some(limit) = limits.iter().find(|limit| self.is_silent(group, limit.member))
        {
            return Some(format!(
                "{} is offline: its agent does not respond",
                self.alias(limit.member)
            ));
        }

        let needs_no_cycle = matches!(reason, EmptyPlan::NoRequest | EmptyPlan::Balanced);
        let lacks_agents = group.list.keys().any(|node| group.member(node).is_none());
        let drained = network.and_then(|network| self.drained_channel(network));
        let is_near_half = network.is_none_or(|network| network.imbalance_ppm <= BALANCED_PPM);

        Some(match drained {
            None if needs_no_cycle && is_near_half => empty_plan(&reason, &group.view),
            _ if lacks_agents && (needs_no_cycle || reason == EmptyPlan::NoImprovement) => {
                "no free cycle passes the listed nodes without an agent. The agents pay them for \
                 a channel beyond its threshold, within their limits"
                    .to_owned()
            }
            Some(channel) if needs_no_cycle => format!(
                "{channel}, and the last plan had no request for it; if that lasts, `debal why` at \
                 either end has the cause"
            ),
            _ => empty_plan(&reason, &group.view),
        })
    }

    /// Whether a member's agent has stopped.
    pub(super) fn is_silent(&self, group: &JoinedGroup, node: NodeKey) -> bool {
        group.other_members().any(|member| member.key == node && !member.responds())
    }

    /// Describes our oldest open cycle in a group, if it is known to have been pending for at least
    /// `min_age`.
    pub(super) fn open_cycle(&self, group: &JoinedGroup, min_age: Duration) -> Option<String> {
        let id = group.view.id.to_string();
        let state = self.policy.state();
        let records = self.records();
        let oldest = records.log.open(&state.member).find(|entry| entry.is_in(&id))?;
        let now_ms = crate::clock::unix_ms();
        let age_at = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(oldest.unix_ms));
        let known_age = age_at(records.log.last_pending_ms(oldest, now_ms)?);

        let expiry =
            oldest.expiry_height.map(|block| format!("; it expires at about block {block}"));
        (known_age >= min_age).then(|| {
            format!(
                "cycle {:.SHORT_ID$} of {} sat has been pending for {}, and holds up its \
                 channels{}",
                oldest.id,
                sat(oldest.amount_msat),
                span(age_at(now_ms).as_secs()),
                expiry.unwrap_or_default()
            )
        })
    }

    /// Describes one of our channels with `nodes` that cycles cannot use because of a stuck HTLC.
    pub(super) fn held_channel(&self, nodes: &BTreeSet<NodeKey>) -> Option<String> {
        let channels =
            self.policy.approvals.current_channels(|channel| nodes.contains(&channel.peer));
        let held = self.policy.approvals.held_among(&channels);
        let channel = channels.iter().find(|channel| held.contains(&channel.id))?;
        let expiry = channel.htlcs.iter().map(|htlc| htlc.expiry).min()?;
        Some(format!(
            "a stuck HTLC keeps cycles from the channel with {}; it expires at block {expiry}",
            self.alias(channel.peer)
        ))
    }

    /// Describes a channel of the network that has a side below theta.
    fn drained_channel(&self, network: &NetworkStatus) -> Option<String> {
        let thresholds = self.policy.approvals.policy().thresholds;
        let channel = network.channels.iter().find(|channel| {
            let remote_sat = channel.capacity_sat.saturating_sub(channel.local_sat);
            channel.local_sat.min(remote_sat) < thresholds.theta_sat(channel.capacity_sat)
        })?;

        let NetworkChannel { from, to, capacity_sat, local_sat, age_s } = channel;
        let alias = |key: &String| Some(&network.nodes.iter().find(|node| node.key == *key)?.alias);
        let percent = local_sat.saturating_mul(100).checked_div(*capacity_sat)?;
        let age = span(*age_s);
        Some(format!(
            "{} held {percent} % of its channel with {} {age} ago",
            alias(from)?,
            alias(to)?
        ))
    }

    /// Our balance with each of the selected peers.
    pub(super) fn own_balances(&self, is_selected: impl Fn(NodeKey) -> bool) -> Vec<OwnBalance> {
        let mut by_peer = BTreeMap::new();
        let read_ms = self.policy.approvals.balances_read_ms().unwrap_or(0);
        for channel in self.policy.approvals.current_channels(|channel| is_selected(channel.peer)) {
            let sum = by_peer.entry(channel.peer).or_insert(OwnBalance {
                peer: channel.peer,
                channel: ChannelId(channel.id),
                capacity_sat: 0,
                local_sat: 0,
                read_ms,
            });
            sum.capacity_sat = sum.capacity_sat.saturating_add(channel.capacity_sat);
            sum.local_sat = sum.local_sat.saturating_add(channel.local_sat);
        }
        by_peer.into_values().collect()
    }

    /// Describes the payback limit, if it keeps a channel with a listed node from being refilled.
    pub(crate) fn payback_line(&self, list: &List) -> Option<String> {
        let policy = self.policy.approvals.policy();
        if !policy.lends() || policy.payback.scope == Scope::Off {
            return None;
        }

        let now_s = crate::clock::unix_ms() / 1_000;
        let mut short = self.own_balances(|peer| list.contains(peer));
        short.retain(|own| own.local_sat < own.capacity_sat / 100 * SHORT_PERCENT);

        short.iter().find_map(|own| {
            let accounts = self.policy.approvals.book(|book| {
                let book = book.read();
                [
                    book.peer_payback(&own.peer.to_string(), &policy.payback, now_s),
                    book.node_payback(&policy.payback, now_s),
                ]
            });
            let binding = accounts.into_iter().find(|account| {
                let left_msat = account.limit_msat.saturating_sub(account.unrecovered_msat);
                left_msat <= account.limit_msat / 100 * USED_UP_PERCENT
            })?;

            let level = if binding.level == Level::Peer { "peer" } else { "node" };
            Some(format!(
                "The payback limit of {} sat (rebalancing.payback_{level}_sat) stops purchases for \
                 your channel with {} until forwards earn them back",
                sat(binding.limit_msat),
                self.alias(own.peer)
            ))
        })
    }
}
