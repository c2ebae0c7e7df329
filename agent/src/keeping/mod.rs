//! Looks after the channels of the Lightning node beside the agent, on a thread of its own.
//!
//! It connects [`debal_keeper`] with the node, the fee rules and the histories. It must never
//! decide what a refill is worth, nor hand the keeper a node that pays while the mode is `observe`.

pub(crate) mod books;
pub(crate) mod clients;
mod eyes;
mod forecasts;

use crate::clock;
use crate::config::{ConfigError, KeepingConfig, NodeAccess};
use crate::driver::DriverHandle;
use crate::driver::feed::{Entry, Feed, Happening};
use crate::fees::Approvals;
use crate::metrics::Metrics;
use books::Books;
use debal_fees_manager::{FIRST_PAUSE, FeeMetrics, Listener, LndNode, listen};
use debal_keeper::keeper::{Last, News};
use debal_keeper::{Book, Desk, Keeper, Mode, Refill, Trouble};
use debal_lnd::{Config, Lnd, Place, Prefer};
use debal_protocol::ChannelId;
use debal_rebalance::node::Node;
use eyes::LndEyes;
use forecasts::Forecasts;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Pause before a node that does not answer is asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// Failed forwards on their way into the history; a full queue makes the stream wait.
const HEARD_MAX: usize = 10_000;
/// Refills between two pauses.
const AT_ONCE: usize = 5;

/// What is needed to look after a node.
#[derive(Clone)]
pub struct Setup {
    /// Where lnd is, for [`Keeping::start`].
    pub place: Place,
    /// What is allowed.
    pub config: KeepingConfig,
    /// Rules for the node's fees, if any.
    pub rules: Option<PathBuf>,
    /// The data directory.
    pub directory: PathBuf,
    /// Hears what happened.
    pub feed: Feed,
    /// The core, where members' cycles settle over this node.
    pub members: Option<DriverHandle>,
}

/// What the thread shares with the control socket and with scrapes, beside the desk.
struct Shared {
    forecasts: Arc<Mutex<Forecasts>>,
    approvals: Arc<Approvals>,
    metrics: Arc<Metrics>,
    fee_metrics: FeeMetrics,
}

impl Shared {
    fn open(setup: &Setup, metrics: Arc<Metrics>) -> Result<Self, ConfigError> {
        let (has_rules, fee_metrics) = (setup.rules.is_some(), FeeMetrics::default());
        let approvals = Approvals::open(&setup.directory, setup.config.terms.mode, has_rules);
        let approvals = Arc::new(approvals.map_err(ConfigError::Invalid)?);
        if has_rules {
            metrics.with_registry(|registry| fee_metrics.register(registry, setup.config.every));
        }
        Ok(Self { forecasts: Arc::default(), approvals, metrics, fee_metrics })
    }
}

/// The thread as others see it.
pub struct Keeping {
    /// What an operator asks and decides.
    pub desk: Arc<Desk>,
    /// The same for changes of fees.
    pub(crate) fees: Arc<Approvals>,
    place: Place,
    pub(crate) node: NodeAccess,
    forecasts: Arc<Mutex<Forecasts>>,
    stop: watch::Sender<bool>,
    ended: watch::Receiver<bool>,
}

/// Certificate, macaroon and addresses; nothing is dialled.
///
/// # Errors
/// [`ConfigError`] names the key to change.
pub fn access(place: &Place) -> Result<Config, ConfigError> {
    place.config(Prefer::Grpc).map_err(|error| {
        let text = error.see("lightning.cert_path", "lightning.macaroon_path");
        ConfigError::Invalid(format!("lightning: {text}"))
    })
}

/// Asks lnd who it is, ready to read and set fees.
///
/// # Errors
/// Why not, for people.
pub async fn fee_node(place: &Place) -> Result<LndNode, String> {
    let config = access(place).map_err(|error| error.to_string())?;
    let lnd = Lnd::new(config).map_err(|error| error.to_string())?;
    LndNode::connect(lnd, false).await.map_err(|error| error.to_string())
}

impl Keeping {
    /// Starts the thread.
    ///
    /// # Errors
    /// The node's files or the book cannot be used, or there is no thread.
    pub fn start(setup: Setup) -> Result<Self, ConfigError> {
        Self::beside(NodeAccess::Lnd(setup.place.clone()), setup, Arc::default())
    }

    /// The same beside lnd or Core Lightning, with refills and fee changes counted in `metrics`.
    pub(crate) fn beside(
        node: NodeAccess,
        setup: Setup,
        metrics: Arc<Metrics>,
    ) -> Result<Self, ConfigError> {
        let invalid = |error: &dyn std::fmt::Display| ConfigError::Invalid(error.to_string());
        let clients = (node.clone(), clients::payer(&node)?);
        let book = Book::open(&setup.directory).map_err(|error| invalid(&error))?;
        let desk = Arc::new(Desk::new(setup.config.terms, book));
        let (stop, stopping) = watch::channel(false);
        let (ending, ended) = watch::channel(false);
        let place = setup.place.clone();
        let shown = Arc::clone(&desk);
        let shared = Shared::open(&setup, metrics)?;
        let forecasts = Arc::clone(&shared.forecasts);
        let fees = Arc::clone(&shared.approvals);
        let work = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            match runtime {
                Ok(runtime) => {
                    runtime.block_on(look_after(setup, shown, shared, clients, stopping))
                }
                Err(error) => tracing::warn!(%error, "nobody looks after the channels"),
            }
            ending.send_replace(true);
        };
        let thread = std::thread::Builder::new().name("debal-keeper".to_owned()).spawn(work);
        thread.map(drop).map_err(|error| invalid(&error))?;
        Ok(Self { desk, fees, place, node, forecasts, stop, ended })
    }

    /// Begins nothing new, and waits for what is under way, but not for ever.
    pub async fn stop(&self, patience: Duration) {
        self.stop.send_replace(true);
        let mut ended = self.ended.clone();
        // What is cut off is ended at the next start.
        let _ = tokio::time::timeout(patience, ended.wait_for(|ended| *ended)).await;
    }

    /// What would be done with a channel, what stands in the way, and when it runs dry.
    #[must_use]
    pub fn why(&self, channel: ChannelId) -> Option<Value> {
        let mut why = self.desk.why(channel)?;
        let msat = |field| why["channel"][field].as_u64().unwrap_or(0);
        let balance = ["local_msat", "capacity_msat"].map(msat);
        let forecasts = self.forecasts.lock().unwrap_or_else(PoisonError::into_inner);
        why["forecast"] = json!(forecasts.of(channel.0, balance, clock::unix_ms()));
        Some(why)
    }

    /// Where the node is.
    #[must_use]
    pub const fn place(&self) -> &Place {
        &self.place
    }
}

/// Waits until the node answers, then goes on until it is to stop.
async fn look_after(
    setup: Setup,
    desk: Arc<Desk>,
    shared: Shared,
    (node, payer): (NodeAccess, Box<dyn Node + Send>),
    mut stopping: watch::Receiver<bool>,
) {
    let feed = setup.feed.clone();
    let tell = move |News { kind, text }: News| {
        tracing::info!(kind, "{text}");
        feed.push(Entry::now(Happening::Agent { kind, text }));
    };
    let fees = loop {
        match clients::fees(&node).await {
            Ok(node) => break node,
            Err(why) => {
                if desk.failed(&why) {
                    tell(away(&why));
                }
            }
        }
        tokio::select! {
            () = tokio::time::sleep(AGAIN_AFTER) => {}
            _ = stopping.wait_for(|stop| *stop) => return,
        }
    };
    let (heard_in, heard) = mpsc::channel(HEARD_MAX);
    let books = Books::open(&setup.directory);
    let eyes = LndEyes::new(&setup, &*fees, Listener::new(heard), &shared);
    let state = Some(setup.directory.clone());
    // Other nodes' fees change slowly, and each payment reads them anew.
    let graph_s = setup.config.every.as_secs().saturating_mul(6);
    let (tell, last) = (Box::new(tell), Last::default());
    let keeper = Keeper { desk, node: &*payer, state, tell, graph_s, last };
    let every = setup.config.every;
    let mut rounds = Rounds { keeper, eyes, books, shared, every, shown: Vec::new(), short: false };
    let ears = async {
        listen(&*fees, heard_in, FIRST_PAUSE).await;
        std::future::pending::<()>().await;
    };
    let sight = async {
        loop {
            tokio::time::sleep(AGAIN_AFTER).await;
            fees.look_again().await;
        }
    };
    tokio::select! {
        () = rounds.go_on(stopping) => {}
        () = ears => {}
        () = sight => {}
    }
}

fn away(why: &str) -> News {
    News { kind: "node_away", text: format!("The Lightning node cannot be looked after: {why}") }
}

/// Pass after pass.
struct Rounds<'a> {
    keeper: Keeper<'a>,
    eyes: LndEyes<'a>,
    books: Books,
    shared: Shared,
    every: Duration,
    /// Refills that the log has told of, by both channels.
    shown: Vec<(u64, u64)>,
    /// A budget stood in the way in the last pass.
    short: bool,
}

impl Rounds<'_> {
    async fn go_on(&mut self, mut stopping: watch::Receiver<bool>) {
        if let Err(trouble) = self.keeper.end_open().await {
            tracing::warn!(%trouble, "payments of an earlier run are not ended yet");
        }
        while !*stopping.borrow() {
            if let Err(trouble) = self.round(&stopping).await {
                let why = trouble.to_string();
                if matches!(trouble, Trouble::Node(_)) {
                    self.shared.fee_metrics.pass_failed(true);
                }
                tracing::debug!(why, "the pass ended early");
                if self.keeper.desk.failed(&why) {
                    (self.keeper.tell)(away(&why));
                }
            }
            let desk = Arc::clone(&self.keeper.desk);
            tokio::select! {
                () = tokio::time::sleep(self.every) => {}
                () = desk.decided() => {}
                () = self.shared.approvals.decided() => {}
                _ = stopping.wait_for(|stop| *stop) => {}
            }
        }
    }

    /// What was agreed to comes first; then the node is looked at anew, and in `act` the best
    /// refill is made, as long as there are any.
    async fn round(&mut self, stopping: &watch::Receiver<bool>) -> Result<(), Trouble> {
        let mode = self.keeper.desk.terms().mode;
        for _ in 0..AT_ONCE {
            let agreed = self.keeper.desk.book(|book| book.approved().next().cloned());
            if let Some(refill) = agreed.filter(|_| self.goes_on(stopping)) {
                self.refill(&refill).await?;
                continue;
            }
            let found = self.keeper.pass(&mut self.eyes, now_s()).await?;
            let forwards = self.eyes.forwards();
            self.shared.forecasts.lock().unwrap_or_else(PoisonError::into_inner).observe(&forwards);
            self.books.forwards(forwards);
            self.would(&found);
            self.budget();
            match found.first() {
                Some(best) if mode == Mode::Act && self.goes_on(stopping) => {
                    self.refill(best).await?;
                }
                _ => return Ok(()),
            }
        }
        Ok(())
    }

    /// Whoever only reads the log learns what is found, once.
    fn would(&mut self, found: &[Refill]) {
        let pairs: Vec<(u64, u64)> = found.iter().map(|refill| (refill.from, refill.to)).collect();
        if self.keeper.desk.terms().mode == Mode::Act || pairs == self.shown {
            return;
        }
        for Refill { about_ppm, why, .. } in
            found.iter().filter(|refill| !self.shown.contains(&(refill.from, refill.to)))
        {
            tracing::info!(about_ppm, "a refill would pay: {why}");
        }
        self.shown = pairs;
    }

    /// Tells once that a refill would pay and a budget does not allow it.
    fn budget(&mut self) {
        let desk = &self.keeper.desk;
        let channels = desk.channels();
        let short = channels
            .iter()
            .filter_map(|channel| desk.why(channel["channel"].as_str()?.parse().ok()?))
            .find(|why| why["reason"].as_str().is_some_and(|code| code.starts_with("budget")));
        let said = std::mem::replace(&mut self.short, short.is_some());
        if let Some(why) = short.filter(|_| !said) {
            let text = format!("A refill waits: {}", why["explanation"].as_str().unwrap_or("-"));
            (self.keeper.tell)(News { kind: "budget_spent", text });
        }
    }

    fn goes_on(&self, stopping: &watch::Receiver<bool>) -> bool {
        !self.keeper.desk.is_paused() && !*stopping.borrow()
    }

    async fn refill(&mut self, refill: &Refill) -> Result<(), Trouble> {
        let done = self.keeper.refill(refill, now_s()).await?;
        self.books.refill(refill, &done);
        self.shared.metrics.circular(done.moved_msat > 0, done.moved_msat, done.fee_msat);
        Ok(())
    }
}

fn now_s() -> u64 {
    clock::unix_ms() / 1_000
}
