//! The liquidity manager of the Lightning node beside the agent, on a thread of its own.
//!
//! It connects [`debal_keeper`] with the node, the fee rules and the histories. A member's manager
//! is the same one with two more methods, cycles and swaps. Nothing here decides what a rebalance
//! is worth.

pub(crate) mod books;
pub(crate) mod clients;
pub(crate) mod cycles;
mod fee_rates;
mod fee_rules;
mod forecasts;
mod ldk;
pub(crate) mod manual;
pub(crate) mod member;
mod methods;
mod policy;
mod reload;
mod rounds;

pub(crate) use methods::CycleValuation;

use crate::clock;
use crate::config::{
    AgentConfig, ConfigError, GroupConfig, KeepingConfig, LiquidityConfig, NodeAccess, Sources,
};
use crate::fees::Approvals;
use crate::group::GroupLink;
use crate::group::cycles::{self as forwarded, CustomerForwards};
use crate::metrics::Metrics;
use crate::task;
use crate::v1::driver::DriverHandle;
use crate::v1::driver::feed::{Entry, Feed, Happening};
use crate::v1::steering::DepletionForecast;
use crate::v1::swaps::Buyer;
use books::Books;
use clients::MissingPermissions;
use cycles::{CycleQuotes, Cycles, Group};
use debal_fees_manager::{FIRST_PAUSE, FeeMetrics, FeeNode, Listener, LndNode, listen};
use debal_keeper::keeper::{Last, News};
use debal_keeper::{ApprovalQueue, Book, Keeper, Mode};
use debal_liquidity::{Method, Reason};
use debal_lnd::{Config, Lnd, Place, Prefer};
use debal_protocol::ChannelId;
use debal_rebalance::node::Node;
use fee_rules::FeeRules;
use forecasts::Forecasts;
use manual::Manual;
use methods::Methods;
use rounds::Rounds;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Retry delay while the node does not respond.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Failed forwards queued for the history; a full queue makes the stream wait.
const FAILED_FORWARDS_QUEUE: usize = 10_000;
/// The epoch assumed for a [`Setup`] that names a core.
const DEFAULT_EPOCH: Duration = Duration::from_secs(600);

/// What is needed to look after a node.
#[derive(Clone)]
pub struct Setup {
    /// Where lnd is, for [`Keeping::start`].
    pub place: Place,
    /// The configured limits.
    pub config: KeepingConfig,
    /// Rules for the node's fees, if any.
    pub rules: Option<PathBuf>,
    /// The data directory.
    pub directory: PathBuf,
    /// Receives events.
    pub feed: Feed,
    /// The core, where members' cycles settle over this node.
    pub members: Option<DriverHandle>,
}

impl Setup {
    pub(crate) fn of(config: &AgentConfig, keeping: KeepingConfig, feed: &Feed) -> Self {
        let place = match config.lightning.as_ref().map(|lightning| &lightning.node) {
            Some(NodeAccess::Lnd(place)) => place.clone(),
            _ => Place::default(),
        };
        let rules = config.fees.as_ref().map(|fees| fees.rules.clone());
        let (directory, feed) = (config.data_dir.clone(), feed.clone());
        Self { place, config: keeping, rules, directory, feed, members: None }
    }
}

/// The manager's additional inputs in a version 1 network.
pub(crate) struct Membership {
    pub(crate) group: Group,
    /// The mode of cycles and swaps.
    pub(crate) mode: Mode,
    pub(crate) swaps: Option<Buyer>,
    pub(crate) valuation: Option<CycleValuation>,
}

/// The network or group whose cycles the manager takes part in.
pub(crate) enum Partners {
    None,
    /// A network of protocol version 1.
    Network(Membership),
    /// The group that the agent is in, or may join while it runs.
    Group(GroupLink, GroupConfig),
}

impl From<Option<Membership>> for Partners {
    fn from(membership: Option<Membership>) -> Self {
        membership.map_or(Self::None, Self::Network)
    }
}

/// State that the thread shares with the control socket and with scrapes, in addition to the
/// approval queue.
struct Shared {
    forecasts: Mutex<Forecasts>,
    fee_rates: fee_rates::FeeRates,
    approvals: Arc<Approvals>,
    manual: Arc<Manual>,
    cycles: Option<Arc<Cycles>>,
    forwarded: Option<Arc<forwarded::Handle>>,
    metrics: Arc<Metrics>,
    fee_metrics: FeeMetrics,
}

/// The thread as others see it.
pub struct Keeping {
    /// What an operator asks and decides.
    pub desk: Arc<ApprovalQueue>,
    place: Place,
    pub(crate) node: NodeAccess,
    pub(crate) missing: MissingPermissions,
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    ended: watch::Receiver<bool>,
}

// Released as unwind-safe. All mutable state behind the handle is in locks and channels.
impl std::panic::UnwindSafe for Keeping {}
impl std::panic::RefUnwindSafe for Keeping {}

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
/// A human-readable message.
pub async fn fee_node(place: &Place) -> Result<LndNode, String> {
    let config = access(place).map_err(|error| error.to_string())?;
    let lnd = Lnd::new(config).map_err(|error| error.to_string())?;
    LndNode::connect(lnd, false).await.map_err(|error| error.to_string())
}

fn invalid(error: impl std::fmt::Display) -> ConfigError {
    ConfigError::Invalid(error.to_string())
}

impl Keeping {
    /// Starts the thread.
    ///
    /// # Errors
    /// The node's files or the book cannot be used, or there is no thread.
    pub fn start(setup: Setup) -> Result<Self, ConfigError> {
        let membership = setup.members.clone().map(|driver| {
            let (members, board) = Default::default();
            let group = Group { driver, members, board, epoch: DEFAULT_EPOCH, min_cycle_sat: 0 };
            Membership { group, mode: Mode::Act, swaps: None, valuation: None }
        });
        let (node, config) = (NodeAccess::Lnd(setup.place.clone()), &Sources::default());
        Self::spawn(node, setup, LiquidityConfig::load(config)?, membership.into(), Arc::default())
    }

    /// Starts the thread beside any node, with rebalances and fee changes counted in `metrics`.
    pub(crate) fn spawn(
        node: NodeAccess,
        setup: Setup,
        config: LiquidityConfig,
        partners: Partners,
        metrics: Arc<Metrics>,
    ) -> Result<Self, ConfigError> {
        let (membership, group) = match partners {
            Partners::None => (None, None),
            Partners::Network(membership) => (Some(membership), None),
            Partners::Group(link, config) => (None, Some((link, config))),
        };
        let payer = if membership.is_some() { clients::member_payer } else { clients::payer };
        let (payer, mode) = (payer(&node)?, setup.config.terms.mode);
        let book = Book::open(&setup.directory).map_err(invalid)?;
        let desk = Arc::new(ApprovalQueue::new(setup.config.terms, book));
        desk.set_policy(
            config.policy(&setup.config, membership.as_ref().map_or(mode, |it| it.mode)),
        );
        desk.set_advisor(policy::advisor(&config, &setup.feed));
        let has_rules = setup.rules.is_some();
        let missing = MissingPermissions::of(&node, mode, has_rules);
        missing.warnings().for_each(|text| report(&setup.feed, "permission_missing", text));
        let approvals =
            Arc::new(Approvals::open(&setup.directory, desk.clone(), has_rules).map_err(invalid)?);
        let fee_metrics = FeeMetrics::default();
        if has_rules {
            metrics.with_registry(|registry| fee_metrics.register(registry, setup.config.every));
        }
        let cycles =
            membership.as_ref().map(|it| Arc::new(Cycles::new(it.group.clone(), desk.clone())));
        let manual =
            Manual::new(desk.clone(), node.clone(), &setup.directory, cycles.clone(), &config);
        let (manual, forecasts, fee_rates) = (Arc::new(manual), Mutex::default(), <_>::default());
        let start = |group| forwarded::Handle::start(&setup, &node, group, desk.clone(), &metrics);
        let forwarded = group.map(start).transpose()?;
        let shared = Arc::new(Shared {
            forecasts,
            fee_rates,
            approvals,
            manual,
            cycles,
            forwarded,
            metrics,
            fee_metrics,
        });
        let ((stop, stopping), (ending, ended)) = (watch::channel(false), watch::channel(false));
        let place = setup.place.clone();
        let worker = Worker {
            setup,
            config,
            desk: desk.clone(),
            shared: shared.clone(),
            node: node.clone(),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(invalid)?;
        let work = move || {
            runtime.block_on(worker.run(&*payer, membership, stopping));
            ending.send_replace(true);
        };
        std::thread::Builder::new().name("debal-keeper".to_owned()).spawn(work).map_err(invalid)?;
        Ok(Self { desk, place, node, missing, shared, stop, ended })
    }

    /// Begins nothing new, and waits for what is under way, but not for ever.
    pub async fn stop(&self, patience: Duration) {
        self.stop.send_replace(true);
        self.desk.stop_signal().request();
        let mut ended = self.ended.clone();
        let cycles = futures::future::OptionFuture::from(self.group_cycles().map(|it| it.stop()));
        let both =
            async { tokio::join!(async { ended.wait_for(|ended| *ended).await.is_ok() }, cycles) };
        // What is cut off is ended at the next start.
        let _ = tokio::time::timeout(patience, both).await;
    }

    /// What would be done with a channel, what stands in the way, and when it runs dry.
    #[must_use]
    pub fn why(&self, channel: ChannelId) -> Option<Value> {
        let mut why = self.desk.why(channel)?;
        why["forecast"] = json!(self.forecast(&mut why["channel"]));
        Some(why)
    }

    /// The forecast of a channel as a status has it, whose time to depletion is set to agree.
    pub(crate) fn forecast(&self, channel: &mut Value) -> Option<DepletionForecast> {
        let id: ChannelId = channel["channel"].as_str()?.parse().ok()?;
        let forecasts = self.shared.forecasts.lock().unwrap_or_else(PoisonError::into_inner);
        let forecast = forecasts.current(id.0)?;
        crate::api::kept::set_forecast(channel, &forecast);
        Some(forecast)
    }

    /// The restriction that keeps cycles from moving a channel in this direction, as a code and a
    /// message.
    pub(crate) fn cycle_restriction(
        &self,
        channel: ChannelId,
        sends: bool,
    ) -> Option<(&'static str, String)> {
        let (policy, id) = (self.desk.policy(), channel.0);
        if policy.group_mode == Mode::Observe {
            return Some(("observe", "nothing is offered in observe mode".to_owned()));
        }
        let excluded = self.desk.picture(|picture| {
            let (channel, _) = picture.channels.iter().find(|(channel, _)| channel.id == id)?;
            let (settings, height) =
                (policy.settings.channel(id, &channel.peer), picture.info.height);
            if sends {
                settings.check_source(id, height)
            } else {
                settings.check_target(id, height)
            }
            .err()
        });
        let serving = self.desk.book(|book| book.read().serving(id, now_s())).map(|it| it.method);
        let busy =
            serving.filter(|method| !sends && *method != Method::Cycle).map(Reason::InProgress);
        let reason = excluded.flatten().map(Reason::from).or(busy)?;
        Some((reason.code(), reason.to_string()))
    }

    /// Where the node is.
    #[must_use]
    pub const fn place(&self) -> &Place {
        &self.place
    }

    /// The fee changes in the approval queue.
    pub(crate) fn fees(&self) -> &Approvals {
        &self.shared.approvals
    }

    /// The forwarded cycles of a lone agent's group.
    pub(crate) fn group_cycles(&self) -> Option<&Arc<forwarded::Handle>> {
        self.shared.forwarded.as_ref()
    }

    pub(crate) fn manual(&self) -> &Arc<Manual> {
        &self.shared.manual
    }

    /// The task that keeps a member's core within the limits. It runs in the agent's own runtime,
    /// because a route search can occupy this thread for seconds.
    pub(crate) fn follow_cycles(&self) -> Option<tokio::task::JoinHandle<()>> {
        self.shared.cycles.clone().map(|cycles| task::spawn(cycles.follow()))
    }
}

impl Drop for Keeping {
    /// The data directory is given up with it.
    fn drop(&mut self) {
        self.shared.forwarded.iter().for_each(|cycles| cycles.request_stop());
    }
}

/// The thread's own state.
struct Worker {
    setup: Setup,
    config: LiquidityConfig,
    desk: Arc<ApprovalQueue>,
    shared: Arc<Shared>,
    node: NodeAccess,
}

impl Worker {
    async fn run(
        &self,
        node: &dyn Node,
        membership: Option<Membership>,
        mut stopping: watch::Receiver<bool>,
    ) {
        let Self { setup, desk, shared, .. } = self;
        let fees = tokio::select! {
            fees = self.connect_fees(membership.is_some()) => fees,
            _ = stopping.wait_for(|stop| *stop) => return,
        };
        let (failures_tx, failures_rx) = mpsc::channel(FAILED_FORWARDS_QUEUE);
        let fees_optional = membership.is_some();
        let (swaps, valuation) = membership.map(|it| (it.swaps, it.valuation)).unwrap_or_default();
        let methods = Methods {
            fees: fees
                .as_deref()
                .map(|it| FeeRules::new(setup, it, Listener::new(failures_rx), shared)),
            fees_optional,
            fees_failed: false,
            cycles: shared.cycles.clone().map(CycleQuotes::new),
            valuation,
            swaps,
            forwarded: shared.forwarded.clone(),
            planned: Default::default(),
            started_ms: 0,
        };
        let keeper = Keeper {
            desk: Arc::clone(desk),
            node,
            state: Some(setup.directory.clone()),
            tell: Box::new(|News { kind, text }| report(&setup.feed, kind, text)),
            // Other nodes' fees change slowly, and each payment reads them anew.
            graph_s: setup.config.every.as_secs().saturating_mul(6),
            last: Last::default(),
        };
        let books = Books::open(&setup.directory);
        let mut rounds = Rounds::new(keeper, methods, books, shared, stopping);
        let follow_node = async {
            if let Some(fees) = fees.as_deref() {
                let poll = async {
                    loop {
                        tokio::time::sleep(RETRY_AFTER).await;
                        fees.look_again().await;
                    }
                };
                tokio::join!(listen(fees, failures_tx, FIRST_PAUSE), poll);
            }
            std::future::pending().await
        };
        tokio::select! {
            () = rounds.run(setup.config.every) => {}
            () = follow_node => {}
            () = reload::watch(&self.config, &setup.config, desk, &setup.feed) => {}
        }
    }

    /// Waits until the node answers; `None` for an LDK node in a version 1 network.
    async fn connect_fees(&self, is_member: bool) -> Option<Box<dyn FeeNode>> {
        if is_member && matches!(self.node, NodeAccess::Ldk { .. }) {
            return None;
        }
        loop {
            match clients::fees(&self.node).await {
                Ok(node) => {
                    let Some(cycles) = self.shared.forwarded.clone() else { return Some(node) };
                    return Some(Box::new(CustomerForwards { node, cycles }));
                }
                Err(why) if self.desk.failed(&why) => {
                    let News { kind, text } = node_unavailable(&why);
                    report(&self.setup.feed, kind, text);
                }
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
}

/// Puts an event into the log and the feed, from where it reaches history and notifications.
pub(crate) fn report(feed: &Feed, kind: &'static str, text: String) {
    tracing::info!(kind, "{text}");
    feed.push(Entry::now(Happening::Agent { kind, text }));
}

fn node_unavailable(why: &str) -> News {
    News { kind: "node_away", text: format!("The Lightning node cannot be managed: {why}") }
}

pub(crate) fn now_s() -> u64 {
    clock::unix_ms() / 1_000
}
