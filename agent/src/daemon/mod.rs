//! The daemon: it builds the agent's parts and connects them. See [`Daemon`].

mod builder;
mod error;
mod events;
mod operations;
mod status;
mod todo;

pub use builder::Builder;
pub use debal_cycles::NodeKey;
pub use debal_group::Invitation;
#[doc(inline)]
pub use debal_liquidity::status::todo::{Priority, Remedy, TodoItem, TodoKind, TodoPeer};
pub use debal_liquidity::{Mode, Request};
pub use debal_types::ChannelId;
pub use error::Error;
pub use events::{Event, EventKind, Events};
pub use operations::Rebalanced;
pub use status::{ChannelStatus, GroupStatus, MemberStatus, Status};
pub use todo::Earnings;

use crate::api::{self, Admin, DaemonApi};
use crate::config::{AgentConfig, ConfigError, LiquidityConfig};
use crate::error::StartError;
use crate::events::{EVENTS_KEPT, Feed};
use crate::group::{self, GroupLink, Membership, cycles};
use crate::liquidity::{Context, ManagerBuilder, ManagerConfig};
use crate::metrics::{self, Metrics};
use crate::node::{NodeClient, Requirements, bake_when_ready};
use crate::shutdown::{self, PATIENCE, Signals};
use crate::store::{DataDir, Store};
use crate::{books, discovery, task, web};
use debal_crypto::SeedFile;
use debal_store::DirLock;
use debal_web::Door;
use debal_web::tell::Teller;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A running agent beside one Lightning node, alone or in a group.
///
/// It is the agent of `debal agent`, so the `debal` commands and the dashboard work with its data
/// directory too. The [crate's front page](crate) has an example.
///
/// End it with [`Daemon::stop`]. Dropping it does not wait for a payment that is under way, which
/// is then resolved at the next start.
pub struct Daemon {
    api: Arc<DaemonApi>,
    group: Arc<Membership>,
    /// The epoch length of a group that this daemon creates.
    epoch_length: Duration,
    services: Services,
    // Held until the very end: nobody else may use the directory while anything here still runs.
    _lock: DirLock,
}

/// Background work that ends when this is dropped, also after a failed start.
struct Services {
    tasks: Vec<JoinHandle<()>>,
    feed: Feed,
    socket: PathBuf,
}

impl Services {
    async fn start_web(
        &mut self,
        config: &AgentConfig,
        liquidity: &LiquidityConfig,
    ) -> Result<(Option<Door>, watch::Receiver<Option<Teller>>), StartError> {
        let admin = liquidity.has_web_admin();
        let shown = web::start_dashboard(config, cookie_key(config)?, &self.socket, admin).await?;
        self.tasks.extend(shown.tasks);
        let directory = DataDir::new(&config.data_dir);
        let (teller, task) =
            web::start_notifications(liquidity.sources.clone(), directory, &self.socket)?;
        self.tasks.push(task);
        Ok((shown.door, teller))
    }

    fn start_baking(
        &mut self,
        config: &AgentConfig,
        liquidity: &LiquidityConfig,
    ) -> watch::Receiver<Option<String>> {
        let (obstacle, receiver) = watch::channel(None);
        if let Some(baking) = liquidity.baking() {
            let needs = Requirements::of(config, liquidity);
            let needs = if liquidity.has_web_admin() { needs.with_dashboard() } else { needs };
            self.tasks.push(task::spawn(bake_when_ready(baking, needs, obstacle)));
        }
        receiver
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.feed.close();
        // A socket that stays behind is replaced at the next start.
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// The client of the configured node.
pub(crate) fn configured_node(config: &AgentConfig) -> Result<NodeClient, ConfigError> {
    let text = "no Lightning node is configured; set lightning.lnddir or lightning.cln_rpc";
    let lightning =
        config.lightning.as_ref().ok_or_else(|| ConfigError::Invalid(text.to_owned()))?;
    Ok(NodeClient::new(lightning.node.clone()))
}

impl Daemon {
    pub(crate) async fn start_with(
        config: AgentConfig,
        liquidity: LiquidityConfig,
    ) -> Result<Self, StartError> {
        let node = configured_node(&config)?;
        let directory = DataDir::new(&config.data_dir);
        let io =
            |source| StartError::Io { doing: format!("use {}", config.data_dir.display()), source };
        std::fs::create_dir_all(directory.path()).map_err(io)?;
        let lock = directory.lock()?;
        let (listener, socket) = api::bind(directory.path()).map_err(io)?;
        let feed = Feed::new(EVENTS_KEPT);
        let mut services = Services { tasks: Vec::new(), feed: feed.clone(), socket };
        let store = Store::open(directory);
        let earlier_events = store.history.recent_events();
        store.history.follow(feed.clone(), async |history, entries| {
            entries.iter().for_each(|(_, entry)| history.insert_event(entry));
        });
        services.tasks.push(store.prune_daily(liquidity.history_days()));
        let (door, teller) = services.start_web(&config, &liquidity).await?;
        let baking_obstacle = services.start_baking(&config, &liquidity);
        let metrics_listener = bind_metrics(&config).await?;
        let context = Context { node, store, feed, metrics: Arc::default() };

        let (link, link_end) = GroupLink::new();
        let (cycle_config, limits) = watch::channel(liquidity.group(&config));
        let settings = group::Settings::of(&config, &liquidity, context.node.clone(), limits)?;
        let group = Membership::new(settings, link.clone(), link_end, context.feed.clone());
        let mode = mode_for_log(&liquidity, &context.store.directory);
        let keeping = liquidity.of_member(&config, Duration::MAX);
        let manager_config = ManagerConfig::new(&config, liquidity, keeping);
        let mut builder =
            ManagerBuilder::new(context.clone(), manager_config, context.node.payer()?)?;
        let approvals = Arc::clone(builder.approvals());
        let paused = !config.rebalancing || context.store.directory.is_paused();
        if paused {
            approvals.pause(true);
        }
        let cycles = cycles::Handle::start(&context, link, cycle_config, approvals)?;
        builder.add_method(Arc::clone(&cycles) as _);

        let manager = builder.start()?;
        let api = Arc::new(DaemonApi {
            admin: Some(Admin::new(&manager, &group, &context)),
            manager,
            cycles: Some(cycles),
            group: Some(Arc::clone(&group)),
            feed: context.feed,
            earlier_events,
            directory: config.data_dir.clone(),
            door,
            teller,
            baking_obstacle,
            stop: watch::Sender::new(false),
        });
        services.tasks.push(task::spawn(Arc::clone(&api).serve(listener)));
        services.tasks.push(books::update::keep_updated(context.node, context.store.directory));
        services.tasks.extend([group.resume(), group.serve_direct_link()]);
        services.tasks.extend(discovery::start(&config, None, &api.feed));
        if let Some(listener) = metrics_listener {
            let serving = serve_metrics(listener, Arc::clone(&api), context.metrics);
            services.tasks.push(task::spawn(serving));
        }
        tracing::info!(mode, paused, "agent started with a Lightning node");
        let epoch_length = Duration::from_millis(group::DEFAULT_EPOCH_MS);
        Ok(Self { api, group, epoch_length, services, _lock: lock })
    }

    pub(crate) fn api(&self) -> &DaemonApi {
        &self.api
    }

    /// Runs until SIGINT, SIGTERM or `debal stop`, then stops.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub async fn run(self) -> std::io::Result<()> {
        let mut signals = Signals::install()?;
        let why = tokio::select! {
            signal = signals.next() => signal,
            () = shutdown::requested(self.api.stop.subscribe()) => "request",
        };
        tracing::info!(why, "stopping");
        tokio::select! {
            () = self.stop() => {}
            _ = signals.next() => {}
        }
        Ok(())
    }

    /// Begins nothing new, and gives a payment that is under way a bounded time to end.
    pub async fn stop(self) {
        self.api.manager.stop(PATIENCE).await;
        self.services.tasks.iter().for_each(JoinHandle::abort);
        self.group.stop().await;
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

fn mode_for_log(liquidity: &LiquidityConfig, directory: &DataDir) -> &'static str {
    match liquidity.mode() {
        Some(mode) => mode.name(),
        None if directory.group_state().exists() => "not set: cycles run",
        None => "not set: observing",
    }
}

async fn bind_metrics(config: &AgentConfig) -> Result<Option<TcpListener>, StartError> {
    let Some(address) = config.metrics_listen else { return Ok(None) };
    let doing = format!("metrics_listen: listen on {address}");
    TcpListener::bind(address).await.map(Some).map_err(StartError::io(doing))
}

async fn serve_metrics(listener: TcpListener, api: Arc<DaemonApi>, metrics: Arc<Metrics>) {
    let elections = Arc::clone(&metrics).count_elections(api.feed.clone());
    let text = move || {
        let view = api.cycles.as_ref().and_then(|cycles| cycles.view());
        let others_online = view.as_ref().map_or(0, |view| {
            view.members.iter().filter(|member| member.online && member.key != view.me).count()
        });
        let led_epoch = view.filter(|view| view.leader.is_some()).map(|view| view.epoch);
        metrics.observe_group(others_online, led_epoch);
        metrics.observe_beside(api.manager.node().access.kind(), &api.node_status());
        std::future::ready(metrics.text().unwrap_or_default())
    };
    tokio::join!(elections, metrics::serve(listener, text));
}

/// Signs the page's cookies. Without an identity browsers are let in anew after each start.
fn cookie_key(config: &AgentConfig) -> Result<[u8; 32], StartError> {
    if let Ok(identity) = SeedFile::in_directory(&config.data_dir).open() {
        return Ok(web::cookie_key(&identity));
    }
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|error| ConfigError::Invalid(error.to_string()))?;
    Ok(key)
}
