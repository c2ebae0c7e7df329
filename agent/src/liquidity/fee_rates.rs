//! Both ends' fees of each channel, as the last pass read them, for `status` and the dashboard.

use super::LiquidityManager;
use debal_fees::NodeState;
use debal_fees::state::Policy;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Our policy and the peer's, by channel. Either is missing until the graph has it.
#[derive(Default)]
pub(super) struct FeeRates(Mutex<BTreeMap<u64, [Option<Policy>; 2]>>);

impl FeeRates {
    pub(super) fn update(&self, state: &NodeState) {
        let policies = state.channels.iter().map(|channel| {
            let ours = Some(channel.local_policy).filter(|_| !channel.switches.absent_from_graph);
            let id = channel.switches.confirmed_id.unwrap_or(channel.chan_id);
            (id, [ours, channel.remote_policy])
        });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = policies.collect();
    }
}

impl LiquidityManager {
    /// Adds both fees to a channel of a status.
    pub(crate) fn add_fee_rates(&self, channel: &mut Value) {
        let id = channel["channel"].as_str().and_then(|id| id.parse::<ChannelId>().ok());
        let all = self.shared.fee_rates.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some([ours, theirs]) = id.and_then(|id| all.get(&id.0)) else { return };
        channel["fee_ppm"] = json!(ours.map(|policy| policy.fee_ppm));
        channel["base_fee_msat"] = json!(ours.map(|policy| policy.base_fee_msat));
        channel["peer_fee_ppm"] = json!(theirs.map(|policy| policy.fee_ppm));
        channel["peer_base_fee_msat"] = json!(theirs.map(|policy| policy.base_fee_msat));
    }
}
