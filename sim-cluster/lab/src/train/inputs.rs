//! The inputs of a liquidity manager on a simulated node, shared by B9 and B11.

use debal_fees::NodeState;
use debal_fees::state::StateError;
use debal_rebalance::manager::Terms;
use debal_rebalance::search::graph::Policy;
use serde_json::{Value, json};

/// The agent's default settings, but in `act` mode.
pub const TERMS: Terms = Terms::DEFAULT;

/// The fee rules of an agent without a rule file.
pub const FIXED_FEES: &str = "[default]\nstrategy = ignore\n";

/// Builds the state of a node without balances or forwards. Each channel is given by its id, its
/// capacity in sat and the node's own policy, and has a different peer.
///
/// # Errors
/// Too many channels, or one id twice.
pub fn node_state(
    channels: impl IntoIterator<Item = (u64, u64, Policy)>,
    now_s: u64,
) -> Result<NodeState, StateError> {
    let channel = |(id, capacity_sat, policy): (u64, u64, Policy)| {
        let limits = json!({ "chan_reserve_sat": capacity_sat / 100, "min_htlc_msat": 1,
            "max_pending_amt_msat": policy.max_msat });
        json!({
            "chan_id": id, "remote_pubkey": id.to_string(), "active": true,
            "capacity": capacity_sat, "local_balance": 0, "remote_balance": 0,
            "local_constraints": limits, "remote_constraints": limits,
            "local_policy": { "base_fee_msat": policy.base_msat, "fee_ppm": policy.ppm,
                "time_lock_delta": 40, "min_htlc_msat": 1_000, "max_htlc_msat": policy.max_msat },
        })
    };

    let channels: Vec<Value> = channels.into_iter().map(channel).collect();
    let node = json!({ "pubkey": "me", "version": "0.20.1", "block_height": 800, "now": now_s });
    NodeState::from_json(&json!({ "node": node, "channels": channels }).to_string())
}
