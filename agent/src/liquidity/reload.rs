//! Applies a changed configuration file to a running manager, and warns of what it cannot apply.

use super::warnings::Topic;
use super::{Reloaded, Shared, policy};
use crate::config::{AgentConfig, ConfigError, ConfigText, Ineffective, LiquidityConfig, table};
use crate::events::report;
use crate::sync::lock;
use std::path::Path;
use std::time::{Duration, SystemTime};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// The longest that a command waits for a changed file to be applied, which takes two polls.
const SETTLE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion {
    modified: Option<SystemTime>,
    bytes: u64,
}

impl FileVersion {
    fn of(path: &Path) -> Option<Self> {
        let file = std::fs::metadata(path).ok()?;
        Some(Self { modified: file.modified().ok(), bytes: file.len() })
    }
}

/// Waits until a change of the file is in force, so that a command obeys the `debal set` before it.
pub(super) async fn settle(shared: &Shared) {
    let Some(path) = &shared.config.liquidity.sources.file else { return };
    let deadline = tokio::time::Instant::now() + SETTLE_WITHIN;

    while FileVersion::of(path).is_some_and(|file| Some(file) != *lock(&shared.applied_file))
        && tokio::time::Instant::now() < deadline
    {
        tokio::time::sleep(POLL_EVERY / 20).await;
    }
}

/// Polls the configuration file, and applies its changes. It never returns.
pub(super) async fn watch(shared: &Shared) {
    let started = &shared.config.liquidity;
    warn_of_ineffective(started);
    warn_of_variables(shared);
    warn_of_group_settings(shared);

    let Some(path) = &started.sources.file else { return std::future::pending().await };
    let mut reloader = Reloader {
        shared,
        path,
        in_force: started.clone(),
        last_text: shared.context.store.directory.last_config(),
    };
    if let Ok(file) = reloader.read_complete() {
        reloader.remember(file);
    }

    // The first comparison also catches an edit between the start of the agent and now.
    let mut version = FileVersion::of(path);
    loop {
        tokio::time::sleep(POLL_EVERY).await;
        // A file is applied only once it is unchanged for two polls. One that is still being
        // written could lack the settings that exclude channels from rebalancing.
        let previous = std::mem::replace(&mut version, FileVersion::of(path));
        let is_stable = previous == version;
        if !is_stable || version.is_none() || version == *lock(&shared.applied_file) {
            continue;
        }

        let warning = reloader.reload().unwrap_or_else(|error| {
            Some(format!("Invalid configuration; keeping the previous settings: {error}"))
        });
        shared.warnings.set(Topic::ConfigFile, warning);
        *lock(&shared.applied_file) = version;
    }
}

fn warn_of_variables(shared: &Shared) {
    let ignored = shared.config.liquidity.sources.ignored_settings();
    shared.warnings.set(Topic::IgnoredSettings, ignored.iter().map(ToString::to_string));
}

fn warn_of_group_settings(shared: &Shared) {
    let config = shared.cycles.group_config();
    let is_member = shared.context.store.directory.has_group() || !config.rings.is_empty();
    let mut warnings = Vec::new();
    if is_member && config.mode.is_none() {
        warnings.push(
            "No mode is set, so this node takes part in no cycle. Run `debal set mode suggest`",
        );
    }
    if config.own_nodes.is_empty() && config.grants_owner_limits_to_all() {
        warnings.push(
            "The limits of --one-owner apply to every group. Unset group.credit_member_sat, \
             group.credit_total_sat and caps.exposure_sat, and list your nodes in group.own_nodes",
        );
    }
    shared.warnings.set(Topic::GroupSettings, warnings.into_iter().map(str::to_owned));
}

fn warn_of_ineffective(config: &LiquidityConfig) {
    let settings = config.sources.ineffective().unwrap_or_default();
    // This logs the settings that the operator has set, but that have no effect.
    // `rebalancing.policy` is left out, because the operator was told about it when choosing the
    // goal.
    let is_chosen = |setting: &&Ineffective| setting.is_set && setting.key != "rebalancing.policy";
    for setting in settings.iter().filter(is_chosen) {
        tracing::warn!("{setting}");
    }
}

struct Reloader<'a> {
    shared: &'a Shared,
    path: &'a Path,
    /// The last valid content of the file.
    in_force: LiquidityConfig,
    last_text: String,
}

impl Reloader<'_> {
    /// Applies the file's changes. Returns a warning if a changed key needs a restart.
    fn reload(&mut self) -> Result<Option<String>, ConfigError> {
        let started = &self.shared.config.liquidity;
        let file = self.read_complete()?;
        let config = AgentConfig::load(started.sources.clone())?;
        let fresh = LiquidityConfig::load(&started.sources)?;
        // Each load has read the file anew, so it may have changed in between. That change causes
        // another reload.
        if ConfigText::read(self.path)? != file {
            return Ok(None);
        }
        self.check_omissions(&fresh)?;

        let changed = fresh.differences(&self.in_force);
        let is_reloaded = |key: &&str| !table::needs_restart(key);
        if changed.iter().any(is_reloaded) || fresh.settings != self.in_force.settings {
            self.apply(&config, &fresh, &changed);
            self.report(&fresh, &file.removed_keys(&self.last_text));
        }
        if !changed.is_empty() || fresh.settings != self.in_force.settings {
            warn_of_ineffective(&fresh);
            warn_of_variables(self.shared);
            warn_of_group_settings(self.shared);
        }

        let mut awaiting_restart = fresh.differences(started);
        awaiting_restart.retain(|key| table::needs_restart(key));
        self.in_force = fresh;
        self.remember(file);
        Ok((!awaiting_restart.is_empty()).then(|| {
            format!("Not in force until the agent is restarted: {}", awaiting_restart.join(", "))
        }))
    }

    /// Reads the file, and refuses it if a comparison with the last version suggests that it is
    /// incomplete.
    fn read_complete(&self) -> Result<ConfigText, ConfigError> {
        let file = ConfigText::read(self.path)?;
        file.check_complete(&self.last_text).map_err(|error| {
            ConfigError::Invalid(format!("{error}; `debal agent --check` shows how to continue"))
        })?;
        Ok(file)
    }

    /// Refuses a file that no longer names the node, which is more likely a mistake than intended.
    fn check_omissions(&self, fresh: &LiquidityConfig) -> Result<(), ConfigError> {
        if self.in_force.names_node() && !fresh.names_node() {
            let path = self.path.display();
            return Err(ConfigError::Invalid(format!("{path} no longer names a Lightning node")));
        }
        Ok(())
    }

    /// Keeps a copy of the file, with which the next version is compared.
    fn remember(&mut self, file: ConfigText) {
        if let Err(error) = self.shared.context.store.directory.store_last_config(&file.text) {
            tracing::warn!(%error, "cannot keep a copy of the configuration file");
        }
        self.last_text = file.text;
    }

    fn apply(&self, config: &AgentConfig, fresh: &LiquidityConfig, changed: &[&str]) {
        let Shared { approvals, context, cycles, .. } = self.shared;
        let keeping = fresh.keeping(config);
        let rules = config.fee_rules.clone();
        let reloaded = Reloaded {
            mode: fresh.mode(),
            rules,
            fee_options: fresh.fee_options.clone(),
            announces_limits: fresh.announces_limits(),
        };
        approvals.update_policy(|policy| {
            // The policy's lock is held here, so that a pass sees the mode and the rules change
            // together.
            self.shared.reloaded.send_replace(reloaded);
            cycles.reconfigure(config, fresh);
            *policy = fresh.policy(&keeping);
        });

        let advisor_keys = [
            "rebalancing.policy",
            "rebalancing.model",
            "rebalancing.goal",
            "rebalancing.goal_scope",
        ];
        if changed.iter().any(|key| advisor_keys.contains(key)) {
            approvals.set_advisor(policy::advisor(fresh, &context.feed));
        }
        if changed.contains(&"rebalancing.enabled") {
            approvals.pause(!config.rebalancing || context.store.directory.is_paused());
        }
        approvals.wake();
        self.shared.limits.wake();
    }

    fn report(&self, fresh: &LiquidityConfig, removed: &[String]) {
        let mode = fresh.mode().map_or("not set", |mode| mode.name());
        let mut text = format!("Rebalancing settings were reloaded; the mode is {mode}");
        if !removed.is_empty() {
            text += &format!(". No longer in the file: {}", removed.join(", "));
        }
        report(&self.shared.context.feed, "settings_reloaded", text);
    }
}
