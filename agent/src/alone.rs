//! An agent outside a version 1 network: one Lightning node, the control socket, the dashboard,
//! notifications, and a group if it has joined one.
//!
//! It needs no genesis file, and an identity only for a group. It must never run beside an
//! agent that uses the same data directory.

use crate::api::{self, Lone};
use crate::config::{AgentConfig, ConfigError, LiquidityConfig, Sources};
use crate::group::{self, GroupLink, Membership};
use crate::keeping::{Keeping, Partners, Setup};
use crate::metrics::{self, Metrics};
use crate::shutdown::{self, PATIENCE, Signals};
use crate::start_error::StartError;
use crate::v1::agent::NETWORK_FILE;
use crate::v1::driver::feed::{EVENTS_KEPT, Feed};
use crate::{discovery, task, web};
use debal_crypto::SeedFile;
use debal_store::DirLock;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A running agent.
pub struct Alone {
    service: Arc<Lone>,
    stop: watch::Receiver<bool>,
    tasks: Vec<JoinHandle<()>>,
    socket: PathBuf,
    group: Arc<Membership>,
    // Held until the very end: nobody else may use the directory while anything here still runs.
    _lock: DirLock,
}

/// Whether this configuration is for such an agent: it has a Lightning node, and either no genesis
/// file or a network that it has left.
#[must_use]
pub fn is_meant(config: &AgentConfig) -> bool {
    let directory = &config.data_dir;
    // A member whose genesis file is merely missing may have legs to claim.
    let never_settled = config.keeping.is_some() || !directory.join(NETWORK_FILE).exists();
    config.lightning.is_some()
        && (group::has_left_network(directory) || (never_settled && !config.genesis.exists()))
}

/// What looks after the configured node, if anything does.
#[must_use]
pub fn setup(config: &AgentConfig, feed: &Feed) -> Option<Setup> {
    config.lightning.as_ref().and(config.keeping).map(|keeping| Setup::of(config, keeping, feed))
}

async fn serve_metrics(listener: TcpListener, service: Arc<Lone>, metrics: Arc<Metrics>) {
    let text = move || {
        let view = service.keeping.group_cycles().and_then(|cycles| cycles.view());
        metrics.observe_group(view.as_ref());
        metrics.observe_beside(service.keeping.node.kind(), &service.status());
        std::future::ready(metrics.text().unwrap_or_default())
    };
    metrics::serve(listener, text).await;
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

fn settle_before_leaving(link: &GroupLink, keeping: &Keeping) {
    if let Some(cycles) = keeping.group_cycles().map(Arc::downgrade) {
        link.provide_settlement(move || {
            let cycles = cycles.upgrade();
            Box::pin(async move {
                if let Some(cycles) = cycles {
                    cycles.settle().await;
                }
            })
        });
    }
}

impl Alone {
    /// Starts an agent in the current tokio runtime.
    ///
    /// # Errors
    /// [`StartError`] names what is wrong and what to do.
    pub async fn start(config: AgentConfig) -> Result<Self, StartError> {
        Self::start_with(config, LiquidityConfig::load(&Sources::default())?).await
    }

    pub(crate) async fn start_with(
        config: AgentConfig,
        liquidity: LiquidityConfig,
    ) -> Result<Self, StartError> {
        let directory = config.data_dir.clone();
        let io = |source| StartError::Io { doing: format!("use {}", directory.display()), source };
        std::fs::create_dir_all(&directory).map_err(io)?;
        let lock = DirLock::acquire(&directory)?;
        let feed = Feed::new(EVENTS_KEPT);
        let Some(lightning) = config.lightning.clone() else {
            let text = "no Lightning node is configured; set lightning.lnddir or lightning.cln_rpc";
            return Err(ConfigError::Invalid(text.to_owned()).into());
        };
        let setup = Setup::of(&config, liquidity.of_member(&config, Duration::MAX), &feed);
        let mode = setup.config.terms.mode.name();
        crate::history::start_alone(&directory, &feed);
        let metrics = Arc::new(Metrics::default());
        let (link, link_end) = GroupLink::new();
        let partners = Partners::Group(link.clone(), liquidity.group(&config));
        let keep_days = liquidity.history_days();
        let settings = group::Settings::of(&config, &liquidity.sources, lightning.node.clone())?;
        let group = Membership::new(settings, link.clone(), link_end, feed.clone());
        let keeping =
            Keeping::spawn(lightning.node, setup, liquidity, partners, Arc::clone(&metrics))?;
        if !config.rebalancing {
            keeping.desk.pause(true);
        }
        settle_before_leaving(&link, &keeping);
        let extensions = api::Extensions {
            manual: Some(Arc::clone(keeping.manual())),
            bans: None,
            cycles: keeping.group_cycles().cloned(),
            group: Some(Arc::clone(&group)),
        };
        let (stop_in, stop) = watch::channel(false);
        let service = Arc::new(Lone {
            keeping,
            feed,
            directory: directory.clone(),
            caps: config.caps,
            door: OnceLock::new(),
            teller: OnceLock::new(),
            stop: stop_in,
        });
        let (listener, socket) = api::bind(&directory).map_err(io)?;
        let answers = group.extend_api(Arc::clone(&service) as _);
        let mut tasks = vec![task::spawn(api::serve_with(listener, answers, extensions))];
        tasks.extend([group.resume(), crate::history::prune_daily(&directory, keep_days)]);
        let shown = web::start(&config, cookie_key(&config)?, &socket).await?;
        // Nobody else sets them.
        let _ = shown.door.map(|door| service.door.set(door));
        let _ = shown.teller.map(|teller| service.teller.set(teller));
        tasks.extend(shown.tasks);
        tasks.extend(discovery::start(&config, None, &service.feed));
        if let Some(address) = config.metrics_listen {
            let doing = format!("metrics_listen: listen on {address}");
            let listener = TcpListener::bind(address).await.map_err(StartError::io(doing))?;
            tasks.push(task::spawn(Arc::clone(&metrics).count_elections(service.feed.clone())));
            tasks.push(task::spawn(serve_metrics(listener, Arc::clone(&service), metrics)));
        }
        tracing::info!(mode, "agent started with a Lightning node");
        Ok(Self { service, stop, tasks, socket, group, _lock: lock })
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
        let mut signals = Signals::install()?;
        let why = tokio::select! {
            signal = signals.next() => signal,
            () = shutdown::requested(self.stop.clone()) => "request",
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
        self.service.keeping.stop(PATIENCE).await;
        self.tasks.iter().for_each(JoinHandle::abort);
        self.group.stop().await;
        self.service.feed.close();
        // A socket that stays behind is replaced at the next start.
        let _ = std::fs::remove_file(&self.socket);
    }
}
