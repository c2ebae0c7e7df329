//! Loads the learned policy. A model that cannot be used leaves the decision to the rule.

use crate::config::LiquidityConfig;
use crate::events::{Feed, report};
use debal_keeper::Advisor;
use debal_learn::model::FILE_MAX_BYTES;
use debal_learn::needs::{MODEL, NeedModel};
use std::io::Read as _;
use std::path::Path;

fn read(path: &Path) -> Result<NeedModel, Box<dyn std::error::Error>> {
    // Opening a pipe would block the start.
    if !std::fs::metadata(path)?.is_file() {
        return Err("not a regular file".into());
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(NeedModel::read(&bytes)?)
}

/// The policy that the configuration names.
pub(super) fn advisor(config: &LiquidityConfig, feed: &Feed) -> Advisor {
    let model = match config.model_file() {
        Some(path) => read(&path).map_err(|error| format!("{}: {error}", path.display())),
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
