//! Chooses and saves the settings that come with a ring's list, for `debal ring` and the dashboard.

use crate::config::{
    AgentConfig, Changes, ConfigError, EditError, GOAL, LiquidityConfig, MODE, RingName, SavedRing,
    SettingsFile,
};
use crate::store::DataDir;
use debal_liquidity::{Goal, Mode};

pub(crate) const PRIVATE_CHANNELS: &str = "group.private_channels";
pub(crate) const SHARE_DEMAND: &str = "group.share_demand";

#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error(
        "nothing was written: the goal balance would also let the nodes of your other lists borrow \
         free of charge. If they may, run `debal set goal balance` first"
    )]
    OtherLists,
    #[error("the list is saved, but this node stays out of the ring: {0}")]
    Rejoin(std::io::Error),
    #[error(transparent)]
    Edit(#[from] EditError),
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// A ring whose list is added or replaced.
pub(crate) struct NewRing<'a> {
    pub(crate) file: &'a SettingsFile,
    pub(crate) directory: &'a DataDir,
    /// The node's lists before the change.
    pub(crate) saved: &'a [SavedRing],
    pub(crate) name: &'a RingName,
}

impl NewRing<'_> {
    /// The mode to save with a ring. `suggest` and `act` are kept, because loans need no approval
    /// and so work in both. Any other node gets `act`, unless it has fee rules: those were only
    /// previewed so far, and `suggest` keeps them from starting to apply.
    pub(crate) fn mode(&self) -> Result<Mode, ConfigError> {
        let sources = self.file.sources();
        Ok(match LiquidityConfig::load(sources)?.mode() {
            Some(mode @ (Mode::Suggest | Mode::Act)) => mode,
            _ if AgentConfig::load(sources.clone())?.fee_rules.is_some() => Mode::Suggest,
            _ => Mode::Act,
        })
    }

    /// The node-wide settings to save with this ring. Only the node's first ring overwrites a
    /// `group.trusted_band` or `group.private_channels` that is already in the settings.
    pub(crate) fn node_settings(&self) -> Result<Changes, SetupError> {
        let mode = self.mode()?;
        let values = [
            (GOAL, "balance"),
            (MODE, mode.name()),
            ("group.trusted_band", "0.5"),
            (PRIVATE_CHANNELS, "true"),
        ];
        let mut changes: Changes =
            values.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
        let chosen = self.file.written_keys()?;
        if self.saved.is_empty() {
            // `group.share_demand` is turned on only with the first ring. Later, it would also
            // publish more to the members of the earlier rings. A value that the operator has
            // written is kept.
            if !chosen.iter().any(|key| key == SHARE_DEMAND) {
                changes.insert(SHARE_DEMAND.to_owned(), Some("true".to_owned()));
            }
            return Ok(changes);
        }

        let liquidity = LiquidityConfig::load(self.file.sources())?;
        let is_only_ring = self.saved.iter().all(|ring| ring.name == *self.name);
        if !is_only_ring && liquidity.goal != Goal::Balance {
            return Err(SetupError::OtherLists);
        }

        changes.retain(|key, _| match key.as_str() {
            GOAL | MODE if is_only_ring => true,
            MODE => liquidity.mode() != Some(mode),
            _ => !chosen.contains(key),
        });
        Ok(changes)
    }

    /// The old and the new value of each setting that changes.
    pub(crate) fn differences(&self, changes: &Changes) -> Vec<String> {
        let line = |(key, new): (&String, &Option<String>)| {
            let new = new.as_deref()?;
            let old = self.file.shown(key).filter(|old| !old.is_empty());
            let old = old.as_deref().unwrap_or("not set");
            (old != new).then(|| format!("{key}: {old} -> {new}"))
        };
        changes.iter().filter_map(line).collect()
    }

    /// Saves the settings, and their earlier values for `debal ring end`.
    pub(crate) fn save(&self, changes: &Changes) -> Result<(), EditError> {
        let before = self.file.ring_values()?;
        self.file.set(changes)?;

        // If an earlier ring exists but has no record, the present values may be that ring's and
        // not the operator's, so they are not recorded for restoring.
        let mut setup = self.directory.ring_setup();
        if self.saved.is_empty() || setup.is_recorded() {
            setup.record(before, self.file.ring_values()?);
            if let Err(error) = self.directory.store_ring_setup(&setup) {
                tracing::debug!(%error, "cannot store the settings from before the ring");
            }
        }
        Ok(())
    }

    /// Lets the list apply again, if this node has left the ring or was removed.
    pub(crate) fn rejoin(&self) -> Result<(), SetupError> {
        match self.directory.ring_files(self.name).filter(|files| !files.state.exists()) {
            Some(files) => files.store_list_followed(false).map_err(SetupError::Rejoin),
            None => Ok(()),
        }
    }
}
