//! Configures and starts a [`Daemon`].

use super::{Daemon, Error, Goal, Mode};
use crate::config::{AgentConfig, ConfigError, LiquidityConfig, Sources};
use crate::error::StartError;
use crate::store::DataDir;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The configuration of a [`Daemon`]. Keys that are not set have the defaults of
/// `docs/configuration.md`; the environment is not read.
#[derive(Clone, Default)]
#[must_use]
pub struct Builder {
    sources: Sources,
    epoch_length: Option<Duration>,
}

impl Daemon {
    /// A builder with the default configuration, which only observes. A Lightning node must be set
    /// before the daemon is started.
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl Builder {
    /// Manages the lnd whose certificate and macaroon are in `directory`.
    pub fn lnd(self, directory: impl AsRef<Path>) -> Self {
        self.set("lightning.lnddir", directory.as_ref().display())
    }

    /// Manages the Core Lightning node behind this RPC socket.
    pub fn core_lightning(self, socket: impl AsRef<Path>) -> Self {
        self.set("lightning.cln_rpc", socket.as_ref().display())
    }

    /// The data directory, which is created if needed. The default is that of the configuration
    /// file, or else `debal-data`.
    pub fn data_dir(self, directory: impl AsRef<Path>) -> Self {
        self.set("data_dir", directory.as_ref().display())
    }

    /// Whether the daemon only observes, waits for approval, or acts within its budget.
    pub fn mode(self, mode: Mode) -> Self {
        self.set("rebalancing.mode", mode.name())
    }

    /// The purpose of rebalancing. Changing it to [`Goal::Balance`] trusts the members that the
    /// node's group has at the start; others need [`Daemon::trust`].
    pub fn goal(self, goal: Goal) -> Self {
        self.set(crate::config::GOAL, goal.name())
    }

    /// The node makes a [`super::Request`] when its outbound share is below this, from 0 to 1.
    pub fn kappa(self, share: f64) -> Self {
        self.set("policy.kappa", format_args!("{share:.6}"))
    }

    /// A channel makes a [`super::Request`] when either side's share is below this.
    pub fn theta(self, share: f64) -> Self {
        self.set("policy.theta", format_args!("{share:.6}"))
    }

    /// A channel makes a [`super::Request`] when it is forecast to be depleted within this time.
    pub fn tau(self, time: Duration) -> Self {
        self.set("policy.tau_s", time.as_secs())
    }

    /// The epoch length of a group that this daemon creates; ten minutes by default. A group that
    /// it joins has its own.
    #[doc(alias = "delta_t")]
    pub const fn epoch_length(mut self, length: Duration) -> Self {
        self.epoch_length = Some(length);
        self
    }

    /// Adds a ring: these nodes, with this one among them, form a group by themselves, and trust
    /// each other under [`Goal::Balance`]. `name` has lower-case letters, digits and hyphens.
    ///
    /// A member is a [`NodeKey`](NodeKey), or the text `KEY` or `KEY@HOST:PORT`.
    pub fn ring(self, name: &str, members: impl IntoIterator<Item = impl ToString>) -> Self {
        let keys: Vec<String> = members.into_iter().map(|key| key.to_string()).collect();
        self.set(&format!("group.rings.{name}"), keys.join(","))
    }

    /// Reads a configuration file. The builder's other settings override it.
    pub fn config_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.sources.file = Some(file.into());
        self
    }

    /// Sets any key of `docs/configuration.md`, as `debal agent --set` does.
    pub fn set(mut self, key: &str, value: impl std::fmt::Display) -> Self {
        self.sources.flags.push(format!("{key}={value}"));
        self
    }

    /// Starts the daemon in the current tokio runtime. It does not wait for the node to respond.
    ///
    /// # Errors
    /// [`Error::Start`] if the configuration is invalid, or the data directory cannot be used.
    pub async fn start(self) -> Result<Daemon, Error> {
        let epoch_length = self.epoch_length;
        let (config, liquidity) = self.load().map_err(StartError::from)?;
        let mut daemon = Daemon::start(config, liquidity).await?;
        daemon.epoch_length = epoch_length;
        Ok(daemon)
    }

    fn load(self) -> Result<(AgentConfig, LiquidityConfig), ConfigError> {
        let mut sources = self.sources;
        if sources.file.is_none() {
            sources.flags.insert(0, format!("data_dir={}", crate::store::DEFAULT_DIRECTORY));
        }
        let config = AgentConfig::load(sources.clone())?;
        DataDir::new(&config.data_dir).check_config(&sources)?;
        Ok((config, LiquidityConfig::load(&sources)?))
    }
}
