//! An agent without a network: one Lightning node, the control socket, the page and messages.
//!
//! It needs neither a founding file nor an identity. It must never run beside an agent that uses
//! the same data directory.

use crate::api::{self, Lone};
use crate::config::{AgentConfig, ConfigError, LiquidityConfig, Sources};
use crate::driver::feed::{EVENTS_KEPT, Feed};
use crate::group::{GroupLink, LinkEnd};
use crate::keeping::{Keeping, Partners, Setup};
use crate::metrics::{self, Metrics};
use crate::shutdown::{self, PATIENCE, Signals};
use crate::start_error::StartError;
use crate::{discovery, web};
use debal_crypto::SeedFile;
use debal_store::DirLock;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A running agent.
pub struct Alone {
    service: Arc<Lone>,
    stop: watch::Receiver<bool>,
    tasks: Vec<JoinHandle<()>>,
    socket: PathBuf,
    _group: (GroupLink, LinkEnd),
    // Held until the very end: nobody else may use the directory while anything here still runs.
    _lock: DirLock,
}

/// Whether an agent with this configuration is alone: it has a Lightning node and no founding file.
#[must_use]
pub fn is_meant(config: &AgentConfig) -> bool {
    config.keeping.is_some() && !config.genesis.exists()
}

/// What looks after the configured node, if anything does.
#[must_use]
pub fn setup(config: &AgentConfig, feed: &Feed) -> Option<Setup> {
    config.lightning.as_ref().and(config.keeping).map(|keeping| Setup::of(config, keeping, feed))
}

async fn serve_metrics(listener: TcpListener, service: Arc<Lone>, metrics: Arc<Metrics>) {
    let text = move || {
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
        let Some((setup, lightning)) = setup(&config, &feed).zip(config.lightning.clone()) else {
            let text = "neither lightning.lnddir nor lightning.cln_rpc names a node";
            return Err(ConfigError::Invalid(text.to_owned()).into());
        };
        let mode = setup.config.terms.mode.name();
        crate::history::start_alone(&directory, &feed);
        let metrics = Arc::new(Metrics::default());
        let (link, link_end) = GroupLink::new();
        let partners = Partners::Group(link.clone(), liquidity.group(&config));
        let keeping =
            Keeping::beside(lightning.node, setup, liquidity, partners, Arc::clone(&metrics))?;
        if !config.rebalancing {
            keeping.desk.pause(true);
        }
        let extensions = api::Extensions {
            manual: Some(Arc::clone(keeping.manual())),
            bans: None,
            cycles: keeping.group_cycles().cloned(),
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
        let answers: Arc<dyn api::Answers> = Arc::clone(&service) as _;
        let mut tasks = vec![tokio::spawn(api::serve_with(listener, answers, extensions))];
        let shown = web::start(&config, cookie_key(&config)?, &socket).await?;
        // Nobody else sets them.
        let _ = shown.door.map(|door| service.door.set(door));
        let _ = shown.teller.map(|teller| service.teller.set(teller));
        tasks.extend(shown.tasks);
        tasks.extend(discovery::start(&config, None, &service.feed));
        if let Some(address) = config.metrics_listen {
            let doing = format!("metrics_listen: listen on {address}");
            let listener = TcpListener::bind(address).await;
            let listener = listener.map_err(|source| StartError::Io { doing, source })?;
            tasks.push(tokio::spawn(serve_metrics(listener, Arc::clone(&service), metrics)));
        }
        tracing::info!(mode, "agent started beside one Lightning node, in no network");
        Ok(Self { service, stop, tasks, socket, _group: (link, link_end), _lock: lock })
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
        self.service.feed.close();
        self.tasks.iter().for_each(JoinHandle::abort);
        // A socket that stays behind is replaced at the next start.
        let _ = std::fs::remove_file(&self.socket);
    }
}
