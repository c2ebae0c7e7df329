//! Loads the learned rebalancing policy. If its model cannot be used, the needs follow from the
//! fixed rule on each channel's demand.

use crate::config::LiquidityConfig;
use crate::events::{Feed, report};
use debal_learn::needs::{MODEL, NeedModel};
use debal_rebalance::manager::Advisor;

/// Loads the configured model, or else the built-in one. It decides the needs if the configuration
/// selects the learned policy, and otherwise only advises.
pub(super) fn advisor(config: &LiquidityConfig, feed: &Feed) -> Advisor {
    let model = match config.model_files().policy().transpose() {
        Some(own) => own.map_err(|error| error.to_string()),
        None => NeedModel::read(MODEL).map_err(|error| error.to_string()),
    };
    match model {
        Ok(model) if config.learned => Advisor::deciding(model),
        Ok(model) => Advisor::advising(model),
        Err(why) => {
            let text = format!("Cannot use rebalancing.model; falling back to the rule: {why}");
            report(feed, "settings_problem", text);
            Advisor::default()
        }
    }
}
