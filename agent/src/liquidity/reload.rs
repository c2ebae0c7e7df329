//! Applies changed settings from the configuration file to a running manager.

use crate::config::{KeepingConfig, LiquidityConfig};
use crate::events::{Feed, report};
use debal_keeper::ApprovalQueue;
use std::time::Duration;

const POLL_EVERY: Duration = Duration::from_secs(1);

/// Watches the file for ever.
pub(super) async fn watch(
    config: &LiquidityConfig,
    keeping: &KeepingConfig,
    desk: &ApprovalQueue,
    feed: &Feed,
) {
    let Some(path) = &config.sources.file else { return std::future::pending().await };
    let stamp = || std::fs::metadata(path).ok().map(|it| (it.modified().ok(), it.len()));
    // The first comparison also catches an edit between the start of the agent and now.
    let (mut applied, mut seen) = (None, stamp());
    loop {
        tokio::time::sleep(POLL_EVERY).await;
        // A file that is still being written could lack its exclusions.
        let settled = std::mem::replace(&mut seen, stamp()) == seen;
        if !settled || seen.is_none() || seen == applied {
            continue;
        }
        applied = seen;
        match LiquidityConfig::load(&config.sources) {
            Ok(mut fresh) => {
                fresh.swaps = config.swaps;
                let old = desk.policy();
                let new = fresh.policy(keeping, old.group_mode);
                if new != *old {
                    desk.set_policy(new);
                    desk.wake();
                    report(
                        feed,
                        "settings_reloaded",
                        "Rebalancing settings were reloaded".to_owned(),
                    );
                }
            }
            Err(error) => {
                report(
                    feed,
                    "settings_problem",
                    format!("Invalid configuration; keeping the previous settings: {error}"),
                );
            }
        }
    }
}
