//! Both ends' fees of each channel, as the last pass read them, for `status` and the dashboard.

use super::LiquidityManager;
use debal_fees::NodeState;
use debal_fees::state::Policy;
use debal_fees_manager::ChannelRun;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// A channel's fees. Either policy is missing until the graph has it.
struct ChannelFees {
    ours: Option<Policy>,
    theirs: Option<Policy>,
    /// The section of the fee rules that applies.
    rule: Option<String>,
}

#[derive(Default)]
pub(super) struct FeeRates(Mutex<BTreeMap<u64, ChannelFees>>);

impl FeeRates {
    /// `runs` are the results of the fee rules, if there are any.
    pub(super) fn update(&self, state: &NodeState, runs: &[ChannelRun]) {
        let sections: BTreeMap<u64, &Option<String>> =
            runs.iter().map(|run| (run.chan_id, &run.section)).collect();
        let fees = state.channels.iter().map(|channel| {
            let fees = ChannelFees {
                ours: Some(channel.local_policy).filter(|_| !channel.switches.absent_from_graph),
                theirs: channel.remote_policy,
                rule: sections.get(&channel.chan_id).copied().cloned().flatten(),
            };
            (channel.switches.confirmed_id.unwrap_or(channel.chan_id), fees)
        });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = fees.collect();
    }
}

impl LiquidityManager {
    /// Adds both fees and the fee rule to a channel of a status.
    pub(crate) fn add_fee_rates(&self, channel: &mut Value) {
        let id = channel["channel"].as_str().and_then(|id| id.parse::<ChannelId>().ok());
        let all = self.shared.fee_rates.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(ChannelFees { ours, theirs, rule }) = id.and_then(|id| all.get(&id.0)) else {
            return;
        };
        channel["fee_rule"] = json!(rule);
        channel["fee_ppm"] = json!(ours.map(|policy| policy.fee_ppm));
        channel["base_fee_msat"] = json!(ours.map(|policy| policy.base_fee_msat));
        channel["peer_fee_ppm"] = json!(theirs.map(|policy| policy.fee_ppm));
        channel["peer_base_fee_msat"] = json!(theirs.map(|policy| policy.base_fee_msat));
    }
}
