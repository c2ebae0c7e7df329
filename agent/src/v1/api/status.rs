//! Adds the liquidity manager's status to that of the core.

use crate::compat::kept;
use crate::liquidity::LiquidityManager;
use debal_types::ChannelId;
use serde_json::{Value, json};

pub(super) fn add_manager(manager: &LiquidityManager, status: &mut Value) {
    let managed = manager.status();
    kept::add(manager.approvals(), status);
    status["mode"] = json!(managed.mode);
    status["waiting"] = json!(managed.waiting);
    status["fee_max_ppm"] = json!(managed.fee_max_ppm);
    status["stale"] = json!(managed.stale);
    status["trouble"] = json!(managed.trouble);
    status["warnings"] = json!(managed.warnings);
    status["missing_permissions"] = json!(managed.missing_permissions);
    for shown in status["channels"].as_array_mut().into_iter().flatten() {
        let Some(Ok(id)) = shown["channel"].as_str().map(str::parse::<ChannelId>) else { continue };
        if let Some(forecast) = manager.forecast(id) {
            forecast.add_to(shown);
        }
        if let Some(channel) = managed.channels.iter().find(|channel| channel.channel.0 == id.0) {
            shown["fee_rule"] = json!(channel.fee_rule);
            shown["fee_ppm"] = json!(channel.fee_ppm);
            shown["base_fee_msat"] = json!(channel.base_fee_msat);
            shown["peer_fee_ppm"] = json!(channel.peer_fee_ppm);
            shown["peer_base_fee_msat"] = json!(channel.peer_base_fee_msat);
        }
    }
}
