//! A channel's settings and manual rebalances with `web.admin`.

use super::Admin;
use super::checks::check_shown;
use crate::api::history::{Result, blocking};
use crate::api::{channel_id, dashboard};
use crate::config::{Changes, LiquidityConfig, channel_changes};
use crate::error::ApiError;
use crate::liquidity::manual::Order;
use debal_liquidity::{ChannelSettings, Policy, thousands};
use debal_text::amount;
use debal_web::Shown;
use serde_json::json;
use std::sync::Arc;

/// Whether a new value allows no more than the settings in force. Such a change can be made without
/// the password.
///
/// A new target balance never counts as a restriction: a higher one causes spending on rebalances,
/// and a lower one offers balance to the group.
fn restricts(key: &str, new: &str, old: &ChannelSettings, policy: &Policy) -> bool {
    let share = amount::share_ppm(new).ok();
    let whole = new.parse::<u64>().ok();
    let at_most = |new: Option<u64>, old: u32| new.is_some_and(|new| new <= old.into());
    let at_least = |new: Option<u64>, old: u32| new.is_some_and(|new| new >= old.into());
    match key {
        "managed" | "share" => new == "false",
        "never_source" | "never_target" => new == "true",
        "fee_max_ppm" => at_most(whole, old.fee_max_ppm.unwrap_or(policy.fee_max_ppm)),
        "fee_ratio" => at_most(share, old.fee_ratio_ppm.unwrap_or(u32::MAX)),
        "min_age_blocks" => at_least(whole, old.min_age_blocks.unwrap_or(0)),
        "floor" => {
            // Without a floor, the target acts as one. The capacity is unknown here, so a target in
            // sat is taken for 100 % of it.
            let target_ppm = old.target_sat.map(|_| 1_000_000).or(old.target_ppm);
            at_least(
                share,
                old.floor_ppm.or(target_ppm).unwrap_or_else(|| policy.unpriced_floor_ppm()),
            )
        }
        _ => false,
    }
}

impl Admin {
    pub(super) fn only_restricts_channel(&self, channel: &str, changes: &Changes) -> Result<bool> {
        let id = channel_id(channel)?;
        let peer =
            self.manager.manual().peer_of(id).ok_or_else(|| ApiError::unknown_channel(id))?;
        // Compare with both the saved file and the policy in force. The file can be seconds ahead,
        // but only the policy in force knows a channel's old ids.
        let sources = self.file().sources();
        let config = crate::config::AgentConfig::load(sources.clone()).map_err(ApiError::failed)?;
        let file = LiquidityConfig::load(sources).map_err(ApiError::failed)?;
        let in_force = self.manager.approvals().policy();
        // `keeping` returns the liquidity manager's settings, such as its mode.
        let saved = file.policy(&file.keeping(&config));
        Ok([&saved, &*in_force].into_iter().all(|policy| {
            let old = policy.settings.channel(id.0, &peer);
            changes
                .iter()
                .all(|(key, new)| new.as_ref().is_some_and(|new| restricts(key, new, &old, policy)))
        }))
    }

    pub(super) fn check_channel_settings(
        &self,
        channel: &str,
        changes: &Changes,
        shown: &Shown,
    ) -> Result<()> {
        let id = channel_id(channel)?;
        // Fails if saving would, but leaves the file unchanged.
        self.file().rehearse(&channel_changes(id, changes)?)?;

        let peer =
            self.manager.manual().peer_of(id).ok_or_else(|| ApiError::unknown_channel(id))?;
        let own = self.file().read(id, peer)?.own;
        check_shown(shown, |key| own.get(key).cloned())
    }

    /// Saves a channel's settings, and answers with all of them.
    pub(in crate::api) async fn save_channel_settings(
        &self,
        channel: &str,
        changes: Changes,
        shown: &Shown,
    ) -> Result {
        self.check_channel_settings(channel, &changes, shown)?;

        let id = channel_id(channel)?;
        let manual = Arc::clone(self.manager.manual());
        blocking(move || {
            manual.settings_file().write(id, &changes)?;
            tracing::info!(channel = %id, ?changes, "channel settings saved");
            Ok(())
        })
        .await?;
        dashboard::settings(Arc::clone(self.manager.manual()), channel).await
    }

    pub(super) async fn set_channel_settings(
        &self,
        channel: &str,
        changes: Changes,
        shown: &Shown,
    ) -> Result {
        let saved = self.save_channel_settings(channel, changes.clone(), shown).await?;
        let name = self.channel_name(channel)?;
        for (key, value) in &changes {
            let value = value.as_deref().unwrap_or("its default");
            self.log(&format!("{key} of {name} was set to {value}"));
        }
        Ok(saved)
    }

    pub(super) async fn run_rebalance(&self, order: Order) -> Result {
        // The event is logged first, so that a crash during the payment cannot hide the order.
        if !order.dry_run {
            self.log(&format!(
                "a rebalance of {} sat into {} was ordered, for at most {} ppm",
                thousands(order.amount_sat),
                self.channel_name(&order.to)?,
                order.max_ppm
            ));
        }
        Ok(json!(self.manager.manual().order(order).await?))
    }

    fn channel_name(&self, channel: &str) -> Result<String> {
        let id = channel_id(channel)?;
        let why = self.manager.explain(id).ok_or_else(|| ApiError::unknown_channel(id))?;
        Ok(format!("channel {id} with {}", debal_web::words::plain(why.channel.peer_name())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stricter_value_goes_without_the_password() {
        let policy = debal_rebalance::manager::Terms::default_policy();
        let old = ChannelSettings {
            target_ppm: Some(700_000),
            fee_ratio_ppm: Some(500_000),
            min_age_blocks: Some(10),
            ..ChannelSettings::default()
        };
        for (key, stricter, looser) in [
            ("managed", "false", "true"),
            ("share", "false", "true"),
            ("never_source", "true", "false"),
            ("never_target", "true", "false"),
            ("fee_max_ppm", "999", "2k"),
            ("fee_ratio", "0.4", "0.6"),
            ("min_age_blocks", "11", "9"),
            ("floor", "80%", "0.6"),
        ] {
            let verdicts = [stricter, looser].map(|new| restricts(key, new, &old, &policy));
            assert_eq!(verdicts, [true, false], "{key}");
        }
        for (key, new) in [("target", "0"), ("target", "1"), ("target_sat", "0")] {
            assert!(!restricts(key, new, &old, &policy), "{key}");
        }
    }
}
