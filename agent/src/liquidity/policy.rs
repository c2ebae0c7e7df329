//! Loads the learned policy. A model that cannot be used leaves the decision to the rule.

use crate::config::LiquidityConfig;
use crate::events::{Feed, report};
use debal_learn::needs::{MODEL, NeedModel};
use debal_rebalance::manager::Advisor;

/// The policy that the configuration names.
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
