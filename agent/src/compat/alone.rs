//! Legacy: [`Daemon`] under its earlier names.

use super::keeping::{Keeping, Setup};
use crate::Daemon;
use crate::api::{Answers, ApiError, DaemonApi, Op};
use crate::config::{AgentConfig, LiquidityConfig, Sources};
use crate::error::StartError;
use crate::events::Feed;
use async_trait::async_trait;
use debal_protocol::config::Caps;
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// Whether this configuration is for a [`Daemon`]: it has a Lightning node, and no version 1
/// network.
#[must_use]
pub fn is_meant(config: &AgentConfig) -> bool {
    config.lightning.is_some() && !config.is_version_1()
}

/// What looks after the configured node, if anything does.
#[must_use]
pub fn setup(config: &AgentConfig, feed: &Feed) -> Option<Setup> {
    config.lightning.as_ref().and(config.keeping).map(|keeping| Setup::of(config, keeping, feed))
}

/// A running [`Daemon`].
pub struct Alone {
    daemon: Daemon,
    service: Arc<Lone>,
}

impl Alone {
    /// Starts an agent in the current tokio runtime.
    ///
    /// # Errors
    /// [`StartError`] names what is wrong and what to do.
    pub async fn start(config: AgentConfig) -> Result<Self, StartError> {
        let caps = config.caps;
        let daemon =
            Daemon::start_with(config, LiquidityConfig::load(&Sources::default())?).await?;
        let api = daemon.api();
        let mut keeping = Keeping::new(Arc::clone(&api.manager));
        keeping.group_cycles.clone_from(&api.cycles);
        let service = Arc::new(Lone {
            keeping,
            feed: api.feed.clone(),
            directory: api.directory.clone(),
            caps,
            door: api.door.clone().map_or_else(OnceLock::new, OnceLock::from),
            teller: api.teller.borrow().clone().map_or_else(OnceLock::new, OnceLock::from),
            stop: api.stop.clone(),
        });
        Ok(Self { daemon, service })
    }

    /// What can be asked of it.
    #[must_use]
    pub const fn service(&self) -> &Arc<Lone> {
        &self.service
    }

    /// Runs until a signal or an operator's request, then stops in order.
    ///
    /// # Errors
    /// There are no signals to wait for.
    pub async fn run(self) -> std::io::Result<()> {
        self.daemon.run().await
    }

    /// Begins nothing new, and gives a payment that is under way a bounded time to end.
    pub async fn stop(self) {
        self.daemon.stop().await;
    }
}

/// Everything an operation can reach.
pub struct Lone {
    /// Looks after the node.
    pub keeping: Keeping,
    /// What happened.
    pub feed: Feed,
    /// The data directory.
    pub directory: PathBuf,
    /// What fees may come to.
    pub caps: Caps,
    /// Lets browsers in, if the page is served.
    pub door: OnceLock<Door>,
    /// Sends messages, if any service is configured.
    pub teller: OnceLock<Teller>,
    /// Becomes true when an operator asks to stop.
    pub stop: watch::Sender<bool>,
}

impl Lone {
    /// The node at a glance.
    #[must_use]
    pub fn status(&self) -> Value {
        serde_json::json!(self.api().status_in(Vec::new()))
    }

    fn api(&self) -> DaemonApi {
        DaemonApi {
            manager: Arc::clone(&self.keeping.manager),
            cycles: self.keeping.group_cycles.clone(),
            group: None,
            feed: self.feed.clone(),
            earlier_events: Vec::new(),
            directory: self.directory.clone(),
            door: self.door.get().cloned(),
            teller: watch::channel(self.teller.get().cloned()).1,
            admin: None,
            stop: self.stop.clone(),
        }
    }
}

#[async_trait]
impl Answers for Lone {
    fn directory(&self) -> Option<&Path> {
        Some(&self.directory)
    }

    async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        self.api().answer(op).await
    }
}
