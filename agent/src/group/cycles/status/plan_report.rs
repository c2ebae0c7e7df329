//! Builds the report on the current epoch for `debal group plan`, and the result of a channel's bid
//! for `debal why`.

use super::log_entry::Entry;
use super::sentences::{member_name, slow_correction};
use super::{Status, bid_results};
use crate::error::ApiError;
use crate::group::link::{GroupSlot, MemberView};
use debal_liquidity::status::BidSummary;
use debal_liquidity::{Goal, Mode};
use debal_protocol::cycles::{Summary, Tier};
use debal_rebalance::group::EmptyPlan;
use debal_rebalance::search::estimator::BalanceEstimate;
use debal_types::{ChannelId, NodeKey};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Instant;

/// Our estimates of the balances between non-members, for the first plan of the last epoch that we
/// led.
#[derive(Serialize)]
pub(super) struct LeaderEstimates {
    epoch: u64,
    #[serde(with = "debal_types::channel_text")]
    channels: BTreeMap<ChannelId, BalanceEstimate>,
}

impl LeaderEstimates {
    pub(super) fn new(epoch: u64, estimates: BTreeMap<ChannelId, BalanceEstimate>) -> Self {
        let channels = estimates.into_iter();
        Self { epoch, channels: channels.collect() }
    }
}

/// The totals of a member's bids and asks.
fn offers(summary: &Summary) -> Value {
    let receive = summary.channels.iter().flat_map(|channel| channel.receive.iter());
    let bids: Vec<&Tier> = receive.filter(|tier| tier.price_ppm > 0).collect();
    let asks: Vec<&Tier> =
        summary.channels.iter().flat_map(|channel| channel.send.iter()).collect();
    let total_sat =
        |tiers: &[&Tier]| tiers.iter().map(|tier| tier.amount_sat).fold(0, u64::saturating_add);
    json!({
        "bid_sat": total_sat(&bids),
        "highest_bid_ppm": bids.iter().map(|tier| tier.price_ppm).max(),
        "ask_sat": total_sat(&asks),
        "lowest_ask_ppm": asks.iter().map(|tier| tier.price_ppm).min(),
    })
}

/// Adds our unshared channels to the reason for an empty plan. Only this node knows of the channels
/// that it has left out of its summary.
fn explanation(reason: &EmptyPlan, text: String, unshared: usize) -> String {
    let is_at_rest = matches!(reason, EmptyPlan::NoRequest | EmptyPlan::Balanced);
    if unshared == 0 || is_at_rest {
        return text;
    }
    format!(
        "{text}. No cycle can use this node's private or unshared channels ({unshared}); `debal \
         rebalance` can"
    )
}

fn no_group() -> ApiError {
    ApiError::new("unsupported", "this agent is not in a group")
}

impl Status {
    /// The plan of the oldest group.
    pub(crate) fn plan(&self) -> Result<Value, ApiError> {
        self.plan_of(self.groups.oldest_slot().ok_or_else(no_group)?)
    }

    /// The members' offers and the leader's cycles in this epoch.
    pub(crate) fn plan_of(&self, slot: GroupSlot) -> Result<Value, ApiError> {
        let group = self.groups.get(slot).ok_or_else(no_group)?;
        let reason = self.empty_reason(&group, self.network_of(slot).as_ref());
        let view = group.view;
        let open_channels =
            self.policy.approvals.last_pass(|pass| pass.channels.len()).unwrap_or(0);
        let lends = self.groups.config().goal == Goal::Balance
            && self.policy.approvals.policy().mode != Mode::Observe;

        let id = view.id.to_string();
        let is_current = |entry: &&Entry| entry.epoch == view.epoch && entry.is_in(&id);
        let cycles: Vec<Entry> =
            self.records().log.entries.iter().filter(is_current).cloned().collect();

        let bids = self.group_record(view.id).lock().bids.clone();
        let bids: Vec<Value> =
            bids.iter().map(|bid| bid_results::to_json(bid, &self.policy.state().member)).collect();

        let state = self.policy.group_state(view.id);
        let state = state.lock();
        let record = self.group_record(view.id);
        let record = record.lock();
        let member = |member: &MemberView| {
            let summary = state.latest().summaries.get(&member.key);
            json!({
                "key": member.key.to_string(),
                "alias": member_name(Some(&view), member.key),
                "offers": summary.filter(|summary| summary.epoch == view.epoch).map(offers),
            })
        };

        let planned = record.plan_epoch == Some(view.epoch);
        let shared = state.published.as_ref().map_or(open_channels, |own| own.channels.len());
        let explained =
            |(reason, text)| explanation(reason, text, open_channels.saturating_sub(shared));
        // The reason is left out if the plan was made before this node began to lend.
        let is_reason_valid = planned && (!lends || state.own_lending(&view).is_some());
        let empty_reason =
            record.empty_reason.as_ref().zip(reason).filter(|_| is_reason_valid).map(explained);

        let loan = |((lender, channel), sat): (&(NodeKey, ChannelId), &u64)| {
            json!({
                "key": lender.to_string(),
                "alias": member_name(Some(&view), *lender),
                "channel": channel.to_string(),
                "lent_sat": sat,
            })
        };

        Ok(json!({
            "epoch": view.epoch,
            "remaining_s": view.epoch_ends.saturating_duration_since(Instant::now()).as_secs(),
            "leader_alias": view.leader.map(|leader| member_name(Some(&view), leader)),
            "planned": planned,
            "lends": lends,
            "empty_reason": empty_reason,
            "slowed_by": slow_correction(&record.slowing_limits, &view).filter(|_| planned),
            "estimates": record.estimates,
            "members": view.members.iter().map(member).collect::<Vec<_>>(),
            "cycles": cycles,
            "loans": record.borrowed_sat.iter().filter(|_| planned).map(loan).collect::<Vec<_>>(),
            "bids": bids,
        }))
    }

    /// The result of the channel's bid in the last epoch whose plans have ended; `None` if it had
    /// no bid, or a free cycle has refilled it since.
    pub(crate) fn bid_result(&self, channel: ChannelId) -> Option<BidSummary> {
        let state = self.policy.state();
        self.records().groups.values().find_map(|group| {
            let record = group.lock();
            let result = record.bids.iter().find(|result| result.channels.contains(&channel));
            let result = result.filter(|result| !result.is_superseded(&state.member))?;
            serde_json::from_value(bid_results::to_json(result, &state.member)).ok()
        })
    }
}
