//! Runs the liquidity manager of the Lightning node on a thread of its own.
//!
//! This module connects [`debal_rebalance::manager`] with the node, the fee rules and the history.
//! It sends circular payments itself, and reaches the groups' cycles through [`Cycles`]. Nothing
//! here decides what a rebalance is worth.

mod announced_limits;
mod books;
mod changes;
mod connectivity;
mod cycles;
mod drains;
mod failed_forwards;
mod fee_rates;
mod fee_rules;
mod forecasts;
mod forwards;
mod heartbeat;
mod history;
mod htlcs;
mod idle;
pub(crate) mod jobs;
pub(crate) mod manual;
mod node_setup;
mod outage;
mod own_payments;
mod pass;
mod picture;
mod policy;
mod preview;
mod reload;
mod requests;
mod rounds;
mod spender;
mod status;
mod warnings;
mod worker;

pub(crate) use announced_limits::restore::{Restored, Row as LimitRow};
pub(crate) use cycles::Cycles;
pub use forecasts::Forecasts;
pub(crate) use heartbeat::{overdue_message, wait_for_queue};
pub(crate) use outage::full_disk;
pub(crate) use preview::group_terms;

use crate::books::failed_forwards::FailureCounts;
use crate::clock;
use crate::config::{
    AgentConfig, ConfigError, FeeOptions, KeepingConfig, LiquidityConfig, NodeAccess,
};
use crate::doctor::Doctor;
use crate::error::ApiError;
use crate::events::Feed;
use crate::fees::Approvals;
use crate::metrics::Metrics;
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::{DataDir, Store};
use crate::supervisor::{Supervisor, Task};
use crate::sync::lock;
use debal_fees::learn::traffic::DemandModel;
use debal_fees_manager::{AutoRollback, FeeMetrics};
use debal_liquidity::status::todo::PaymentFindings;
use debal_liquidity::status::todo::UnexplainedLoss;
use debal_liquidity::status::{ForceClose, Forecast};
use debal_rebalance::engine::Payer;
use debal_rebalance::manager::announced_limits::LimitBasis;
use debal_rebalance::manager::{ApprovalQueue, ChannelIds, Mode, SpendingFile};
use debal_types::ChannelId;
use manual::Manual;
use outage::Outage;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Once};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use warnings::{Topic, Warnings};

/// The parts of the agent that the manager and the cycle service work with.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) node: NodeClient,
    pub(crate) store: Store,
    pub(crate) feed: Feed,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) supervisor: Supervisor,
}

pub(crate) struct ManagerConfig {
    pub(crate) liquidity: LiquidityConfig,
    /// The manager's terms, and the interval between its passes.
    pub(crate) keeping: KeepingConfig,
    pub(crate) rules: Option<PathBuf>,
    /// The required permissions, as of the start.
    pub(crate) requirements: Requirements,
    /// `None` without a node.
    pub(crate) doctor: Option<Doctor>,
}

impl ManagerConfig {
    pub(crate) fn new(config: &AgentConfig, liquidity: LiquidityConfig) -> Self {
        Self {
            keeping: liquidity.keeping(config),
            requirements: Requirements::of(config, &liquidity),
            doctor: Doctor::new(config, &liquidity),
            liquidity,
            rules: config.fee_rules.clone(),
        }
    }
}

/// Creates the approval queue, which holds the budget, and gives it the operator's policy.
fn open_queue(
    directory: &DataDir,
    budget: SpendingFile,
    liquidity: &LiquidityConfig,
    keeping: &KeepingConfig,
) -> Result<Arc<ApprovalQueue>, ConfigError> {
    let approvals = Arc::new(ApprovalQueue::new(keeping.terms, budget));
    approvals.set_policy(liquidity.policy(keeping));

    // A manual rebalance can come before the first pass, and needs the channel ids. A damaged
    // history is left to that pass to report.
    if approvals.book(|book| *book.channel_ids() == ChannelIds::default())
        && let Ok(Some(ids)) = directory.stored_channel_ids()
    {
        approvals.use_channel_ids(&ids).map_err(ConfigError::invalid)?;
    }
    Ok(approvals)
}

/// A manager that has opened its budget but has not started yet. The cycle service is built in
/// between, because it needs that budget, and the manager needs the service.
pub(crate) struct ManagerBuilder {
    context: Context,
    config: ManagerConfig,
    payer: Box<dyn Payer>,
    approvals: Arc<ApprovalQueue>,
    fee_approvals: Arc<Approvals>,
}

impl ManagerBuilder {
    pub(crate) fn new(
        context: Context,
        config: ManagerConfig,
        payer: Box<dyn Payer>,
    ) -> Result<Self, ConfigError> {
        let directory = &context.store.directory;
        let budget = directory.open_budget().map_err(ConfigError::invalid)?;
        let approvals = open_queue(directory, budget, &config.liquidity, &config.keeping)?;
        approvals.set_advisor(policy::advisor(&config.liquidity, &context.feed));
        let fee_approvals = Approvals::open(Arc::clone(&approvals), config.rules.is_some());
        let fee_approvals = Arc::new(fee_approvals.map_err(ConfigError::invalid)?);
        Ok(Self { context, config, payer, approvals, fee_approvals })
    }

    pub(crate) const fn approvals(&self) -> &Arc<ApprovalQueue> {
        &self.approvals
    }

    /// Starts the threads of the passes and of the announced limits.
    pub(crate) fn start(
        self,
        cycles: Arc<dyn Cycles>,
    ) -> Result<Arc<LiquidityService>, ConfigError> {
        let Self { context, config, payer, approvals, fee_approvals } = self;
        let manual = Manual::new(
            Arc::clone(&approvals),
            context.node.clone(),
            &context.store.directory,
            config.liquidity.sources.clone(),
        );
        let shared = Arc::new(Shared {
            reloaded: watch::Sender::new(Reloaded {
                mode: config.requirements.mode,
                rules: config.rules.clone(),
                fee_options: config.liquidity.fee_options.clone(),
                announces_limits: config.liquidity.announces_limits(),
            }),
            fee_metrics_registered: Once::new(),
            heartbeat: heartbeat::Heartbeat::new(config.keeping.every),
            outage: Outage::new(context.feed.clone()),
            warnings: Warnings::new(context.feed.clone()),
            context,
            config,
            approvals,
            fee_approvals,
            cycles,
            manual: Arc::new(manual),
            forecasts: Mutex::default(),
            demand_model: Mutex::default(),
            fee_rates: fee_rates::FeeRates::default(),
            limits: announced_limits::AnnouncedLimits::default(),
            failure_counts: watch::Sender::new(None),
            htlcs: htlcs::PendingHtlcs::default(),
            idle_capital: Mutex::default(),
            loss: watch::Sender::new(None),
            force_closes: watch::Sender::new(None),
            books_due: Notify::new(),
            revision: AtomicU64::new(0),
            fee_metrics: FeeMetrics::default(),
            last_round: watch::Sender::new(None),
            running_jobs: watch::Sender::new(()),
            applied_file: Mutex::default(),
            payment_findings: watch::Sender::default(),
            unread_payments: watch::Sender::new(None),
        });
        shared.limits.read_records(&shared.context.store.directory);
        shared.warn_of_permissions();

        let (stop, stopping) = watch::channel(false);
        let (ending, ended) = watch::channel(false);
        let (restoring, restored) = watch::channel(());
        // If a thread cannot be started, dropping the manager stops the cycle service.
        let manager = LiquidityService { shared: Arc::clone(&shared), stop, ended, restored };
        let supervisor = &manager.shared.context.supervisor;

        let for_limits = Arc::clone(&shared);
        let limits_stopping = stopping.clone();
        let follow_limits = async move || {
            announced_limits::run(&for_limits, limits_stopping).await;
            drop(restoring);
        };
        supervisor.spawn_thread(Task::Limits, follow_limits).map_err(ConfigError::invalid)?;

        let work = async move || {
            worker::run(&shared, &*payer, stopping).await;
            ending.send_replace(true);
        };
        supervisor.spawn_thread(Task::Manager, work).map_err(ConfigError::invalid)?;
        Ok(Arc::new(manager))
    }
}

/// The state that the manager's thread shares with the control socket and the metrics.
struct Shared {
    context: Context,
    config: ManagerConfig,
    approvals: Arc<ApprovalQueue>,
    fee_approvals: Arc<Approvals>,
    cycles: Arc<dyn Cycles>,
    manual: Arc<Manual>,
    forecasts: Mutex<Forecasts>,
    /// The demand model after the last pass, which is the starting point of a preview or a job.
    demand_model: Mutex<Arc<DemandModel>>,
    fee_rates: fee_rates::FeeRates,
    limits: announced_limits::AnnouncedLimits,
    failure_counts: watch::Sender<Option<FailureCounts>>,
    htlcs: htlcs::PendingHtlcs,
    idle_capital: Mutex<Option<idle::IdleCapital>>,
    loss: watch::Sender<Option<UnexplainedLoss>>,
    /// `None` until the books have read the chain.
    force_closes: watch::Sender<Option<Vec<ForceClose>>>,
    /// Requests an update of the books, as after a new block or a change of channels.
    books_due: Notify,
    /// Counts the changes of the state that the status and the dashboard show.
    revision: AtomicU64,
    fee_metrics: FeeMetrics,
    last_round: watch::Sender<Option<RoundEnd>>,
    /// Has one receiver for each job of a command that is under way.
    running_jobs: watch::Sender<()>,
    /// The version of the configuration file that was last applied or refused.
    applied_file: Mutex<Option<reload::FileVersion>>,
    payment_findings: watch::Sender<PaymentFindings>,
    /// Why the last pass could not read the node's own payments.
    unread_payments: watch::Sender<Option<String>>,
    reloaded: watch::Sender<Reloaded>,
    fee_metrics_registered: Once,
    heartbeat: heartbeat::Heartbeat,
    outage: Outage,
    warnings: Warnings,
}

/// The reloadable settings that are not part of the policy.
#[derive(Clone)]
struct Reloaded {
    /// `rebalancing.mode`, if the operator has set it.
    mode: Option<Mode>,
    rules: Option<PathBuf>,
    fee_options: FeeOptions,
    announces_limits: bool,
}

impl Shared {
    /// The path of the fee rules in force. The fee metrics are registered once there are rules.
    fn rules(&self) -> Option<PathBuf> {
        let rules = self.reloaded.borrow().rules.clone()?;
        self.fee_metrics_registered.call_once(|| {
            let every = self.config.keeping.every;
            self.context.metrics.with_registry(|all| self.fee_metrics.register(all, every));
        });
        Some(rules)
    }

    fn requirements(&self) -> Requirements {
        let in_group = self.context.store.directory.has_group();
        let Reloaded { mode, announces_limits, .. } = *self.reloaded.borrow();
        Requirements {
            mode,
            announces_limits,
            has_lowered_limits: self.limits.needs_restoring(),
            has_rules: self.rules().is_some(),
            in_group,
        }
    }

    fn missing_permissions(&self) -> MissingPermissions {
        MissingPermissions::of(&self.context.node, &self.requirements())
    }

    fn warn_of_permissions(&self) {
        self.warnings.set(Topic::Permissions, self.missing_permissions().warnings());
    }

    /// The last pass's inputs for choosing a channel's announced limit, adjusted if the node is
    /// Core Lightning.
    fn limit_basis(&self, channel: u64) -> LimitBasis {
        let basis = self.approvals.limit_basis(channel);
        if matches!(self.context.node.access, NodeAccess::Cln { .. }) {
            basis.on_core_lightning(self.approvals.policy().role)
        } else {
            basis
        }
    }
}

/// The end of a round of passes, or of an attempt to connect to the node.
struct RoundEnd {
    started: Instant,
    error: Option<String>,
}

/// The handle to a running manager.
pub(crate) struct LiquidityService {
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    ended: watch::Receiver<bool>,
    /// Closes once a stop has restored the announced limits, or has given up.
    restored: watch::Receiver<()>,
}

impl LiquidityService {
    /// Stops starting new work, and waits up to `timeout` for the work that is under way.
    pub(crate) async fn stop(&self, timeout: Duration) {
        self.request_stop();
        self.approvals().stop_signal().request();
        let mut ended = self.ended.clone();
        let all_ended = async {
            // An error also means that the thread has ended.
            let _ = ended.wait_for(|ended| *ended).await.is_ok();
            self.shared.cycles.stopped().await;
            self.shared.running_jobs.closed().await;
        };

        let mut restored = self.restored.clone();
        self.shared.limits.read_records(&self.shared.context.store.directory);
        let restoring_time = if self.shared.limits.is_in_use() {
            announced_limits::RESTORE_WITHIN
        } else {
            Duration::ZERO
        };

        // Payments that are cut off are resolved at the next start.
        let _ = tokio::join!(
            tokio::time::timeout(timeout, all_ended),
            tokio::time::timeout(restoring_time + Duration::from_secs(1), restored.changed()),
        );
    }

    pub(crate) fn request_stop(&self) {
        self.shared.context.supervisor.begin_shutdown();
        self.stop.send_replace(true);
        self.shared.cycles.request_stop();
    }

    /// Starts a round (a series of passes) at once, and waits until it has ended.
    pub(crate) async fn run_round(&self) -> Result<(), ApiError> {
        let requested = Instant::now();
        let mut rounds = self.shared.last_round.subscribe();
        let mut ended = self.ended.clone();
        self.approvals().wake();
        let is_new = |round: &Option<RoundEnd>| {
            round.as_ref().is_some_and(|round| round.started >= requested)
        };

        let overdue = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if let Some(late) = self.overdue() {
                    return overdue_message(late);
                }
            }
        };

        let error = tokio::select! {
            message = overdue => Some(message),
            Ok(round) = rounds.wait_for(is_new) => {
                round.as_ref().and_then(|round| round.error.clone())
            }
            _ = ended.wait_for(|ended| *ended) => Some("the agent has stopped".to_owned()),
        };
        error.map_or(Ok(()), |error| Err(ApiError::new("unavailable", error)))
    }

    pub(crate) fn forecast(&self, channel: ChannelId) -> Option<Forecast> {
        lock(&self.shared.forecasts).current(channel.0)
    }

    /// The budget, the policy, the last pass and the proposals that wait for approval.
    pub(crate) fn approvals(&self) -> &Arc<ApprovalQueue> {
        &self.shared.approvals
    }

    pub(crate) fn fees(&self) -> &Approvals {
        &self.shared.fee_approvals
    }

    /// Takes the lock that must be held to change a channel's policy outside a pass.
    pub(crate) async fn lock_policies(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.shared.context.store.held_fees.lock().await
    }

    pub(crate) fn forwarded_cycles(&self) -> debal_fees_manager::Cycles {
        self.shared.cycles.forwarded()
    }

    pub(crate) fn auto_rollback(&self) -> AutoRollback {
        self.shared.reloaded.borrow().fee_options.rollback()
    }

    pub(crate) fn manual(&self) -> &Arc<Manual> {
        &self.shared.manual
    }

    pub(crate) fn node(&self) -> &NodeClient {
        &self.shared.context.node
    }

    pub(crate) fn missing_permissions(&self) -> MissingPermissions {
        self.shared.missing_permissions()
    }

    /// The permissions that would be missing if the configuration had other requirements.
    pub(crate) fn missing_permissions_if(
        &self,
        change: impl FnOnce(&mut Requirements),
    ) -> MissingPermissions {
        let mut requirements = self.shared.requirements();
        change(&mut requirements);
        MissingPermissions::of(self.node(), &requirements)
    }

    /// Whether a circular payment is under way, or was cut off and is not resolved yet.
    pub(crate) fn has_open_payments(&self) -> bool {
        self.approvals().is_paying() || self.manual().open_payments() > 0
    }
}

impl Drop for LiquidityService {
    /// Stops the manager, because its owner is giving up the data directory.
    fn drop(&mut self) {
        self.request_stop();
    }
}

pub(crate) fn now_s() -> u64 {
    clock::unix_ms() / 1_000
}
