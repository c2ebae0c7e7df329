//! The daemon: it builds the agent's parts and connects them. See [`Daemon`].

mod builder;
mod error;
mod events;
mod groups;
mod operations;
mod services;
mod status;
#[cfg(test)]
pub(crate) mod tests;
mod todo;
mod watchdog;

pub use crate::events::CycleReport;
pub use crate::supervisor::TaskFailure;
pub use builder::Builder;
#[doc(inline)]
pub use debal_liquidity::Goal;
#[doc(inline)]
pub use debal_liquidity::status::RingState;
#[doc(inline)]
pub use debal_liquidity::status::todo::{Priority, Remedy, TodoItem, TodoKind, TodoPeer};
pub use debal_liquidity::{Mode, Request};
pub use debal_protocol::group::Invitation;
pub use debal_types::ChannelId;
pub use error::{Error, ErrorKind};
pub use events::{Event, EventKind, Events};
pub use groups::Group;
pub use operations::{Rebalanced, Vote};
pub use status::{
    ChannelStatus, GroupStatus, MemberChannel, MemberStatus, Network, RingStatus, Status,
};
pub use todo::Earnings;

use crate::api::{self, Admin, DaemonApi};
use crate::config::{AgentConfig, ConfigError, LiquidityConfig};
use crate::disk::DirLock;
use crate::error::StartError;
use crate::events::{EVENTS_KEPT, Feed};
use crate::group::rebalancing::{Rebalancing, starts_paused};
use crate::group::{self, GroupLinks, Memberships};
use crate::liquidity::Context;
use crate::migration::Migration;
use crate::node::NodeClient;
use crate::shutdown::{self, GRACE_PERIOD, Signals};
use crate::store::{DataDir, Store};
use crate::supervisor::Task;
use services::{Services, bind_metrics, serve_metrics};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A running agent beside one Lightning node, alone or in a group.
///
/// It is the agent of `debal agent`, so the `debal` commands and the dashboard work with its data
/// directory too. The [crate's front page](crate) has an example.
///
/// End it with [`Daemon::stop`]. Dropping it does not wait for a payment that is under way, which
/// is then resolved at the next start.
///
/// The calls of DEBAL's original design have these names here, and a search finds both:
///
/// | in the design | here |
/// | --- | --- |
/// | `kappa`, `theta`, `tau` | [`Builder::kappa`], [`Builder::theta`], [`Builder::tau`] |
/// | `delta_t` | [`Builder::epoch_length`] |
/// | `handle_rebalancing_request` | [`Daemon::request_rebalance`] |
/// | `execute_rebalancing` | [`Daemon::rebalance`] |
#[doc(alias("DRL", "election", "GNN", "engine", "scheduler"))]
pub struct Daemon {
    api: Arc<DaemonApi>,
    group: Arc<Memberships>,
    /// The epoch length of a group that this daemon creates.
    epoch_length: Option<Duration>,
    services: Services,
    /// Closes once a core task has failed and the operator has been notified.
    failure_handled: watch::Receiver<()>,
    // The lock is dropped last, so that no other agent uses the directory while a task still runs.
    _lock: DirLock,
}

pub(crate) fn configured_node(config: &AgentConfig) -> Result<NodeClient, ConfigError> {
    let text = "no Lightning node is configured; set lightning.lnddir or lightning.cln_rpc";
    let node = config.node.clone().ok_or_else(|| ConfigError::Invalid(text.to_owned()))?;
    Ok(NodeClient::new(node))
}

impl Daemon {
    #[cfg(test)]
    pub(crate) fn api(&self) -> &DaemonApi {
        &self.api
    }

    pub(crate) async fn start(
        config: AgentConfig,
        liquidity: LiquidityConfig,
    ) -> Result<Self, StartError> {
        let directory = DataDir::new(&config.data_dir);
        // The migration runs before the check that a Lightning node is configured, because some
        // data directories of protocol version 1 never had a node.
        let migration = Migration::run(&config).await?;
        let node = configured_node(&config)?.with_ldk_messages(!liquidity.rings.is_empty());

        let io =
            |source| StartError::Io { doing: format!("use {}", config.data_dir.display()), source };
        std::fs::create_dir_all(directory.path()).map_err(io)?;
        let lock = directory.lock()?;
        let (listener, socket) = api::bind(directory.path()).map_err(io)?;

        let feed = Feed::new(EVENTS_KEPT);
        let mut services = Services::new(feed.clone(), socket);
        let store = Store::open(directory);
        let earlier_events = store.history.recent_events();
        services.start_history(&store, liquidity.history_days());
        let (login_links, notifier) = services.start_web(&config, &liquidity).await?;
        services.start_baking(&config, &liquidity, &node);
        let metrics_listener = bind_metrics(&config).await?;

        let supervisor = services.supervisor.clone();
        let context = Context { node, store, feed, metrics: Arc::default(), supervisor };

        if let Some(migration) = migration {
            services.spawn(Task::Migration, migration.finish(context.supervisor.clone()));
        }

        let links = GroupLinks::new();
        let (cycle_config, limits) = watch::channel(liquidity.group(&config));
        let settings = group::Settings::of(&config, &liquidity, &context, limits)?;
        let group = Memberships::new(settings, links.clone(), context.feed.clone());

        let mode = liquidity.mode().map_or("not set: observing", |mode| mode.name());
        let paused = starts_paused(&config, &context);
        let Rebalancing { manager, cycles } =
            Rebalancing::start(&context, &config, liquidity, links, cycle_config)?;
        let monitor = Arc::clone(&cycles.status).monitor_rings(context.store.directory.clone());
        services.spawn(Task::RingMonitor, monitor);

        let api = Arc::new(DaemonApi {
            admin: Admin::new(&manager, &group, &cycles, &context),
            manager,
            cycles,
            group: Arc::clone(&group),
            feed: context.feed.clone(),
            earlier_events,
            directory: config.data_dir.clone(),
            login_links,
            notifier,
            stop: watch::Sender::new(false),
        });

        let failure_handled = services.start_watchdog(&api, &context.metrics);
        services.spawn(Task::ControlSocket, Arc::clone(&api).serve(listener));
        services.spawn(Task::Card, Arc::clone(&api.manager).publish_card());
        services.start_books(&context, Arc::clone(&api.manager));
        services.tasks.push(group.start());
        if let Some(listener) = metrics_listener {
            let serving = serve_metrics(listener, Arc::clone(&api), context.metrics);
            services.spawn(Task::Metrics, serving);
        }

        tracing::info!(mode, paused, "agent started with a Lightning node");
        Ok(Self { api, group, epoch_length: None, services, failure_handled, _lock: lock })
    }

    /// Waits until a task has ended without which the daemon cannot work. It is cancel safe.
    ///
    /// The daemon has then notified the operator, and starts no further rebalance or fee change.
    /// It never ends the process: call [`Daemon::stop`], and start another.
    pub async fn failed(&self) -> TaskFailure {
        // Nothing is ever sent on this channel; it only closes.
        let _ = self.failure_handled.clone().changed().await;
        self.services.supervisor.core_failure().await
    }

    /// Runs until SIGINT, SIGTERM, `debal stop` or a [failure](Daemon::failed), then stops.
    ///
    /// # Errors
    /// The signal handlers cannot be installed, or the error wraps a [`TaskFailure`].
    pub async fn run(self) -> std::io::Result<()> {
        let mut signals = Signals::install()?;
        let cause = tokio::select! {
            failure = self.failed() => Err(failure),
            signal = signals.next() => Ok(signal),
            () = shutdown::requested(self.api.stop.subscribe()) => Ok("request"),
        };
        if let Ok(why) = cause {
            tracing::info!(why, "stopping");
        }

        // A further signal ends the wait for a clean stop.
        tokio::select! {
            () = self.stop() => {}
            _ = signals.next() => {}
        }
        cause.map(drop).map_err(std::io::Error::other)
    }

    /// Stops the daemon. It starts no new work, and waits a bounded time for a payment that is
    /// under way.
    pub async fn stop(self) {
        self.api.manager.stop(GRACE_PERIOD).await;
        self.services.tasks.iter().for_each(JoinHandle::abort);
        // A group session that hangs must not keep the agent alive.
        let _ = tokio::time::timeout(GRACE_PERIOD, self.group.stop()).await;
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.api.manager.request_stop();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let group = Arc::clone(&self.group);
            runtime.spawn(async move { group.stop().await });
        }
    }
}
