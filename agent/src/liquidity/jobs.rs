//! Runs the commands that pay or change a policy on a node that has an agent. No command does
//! either in any other way.
//!
//! A running agent has its [`Executor`] run the command's [`Job`]. While the agent is stopped, the
//! command builds the same executor from the data directory.

use super::announced_limits::restore;
use super::manual::Manual;
use super::{LiquidityService, Shared, now_s, open_queue, reload};
use crate::config::{AgentConfig, LiquidityConfig};
use crate::node::{Card, NodeClient, Task, missing_lnd_methods};
use crate::store::{DataDir, HeldFees};
use crate::sync::lock;
use crate::task;
use debal_fees::learn::traffic::DemandModel;
use debal_fees_manager::Cycles;
use debal_fees_manager::cli::{Job as FeeJob, Report, Safeguards};
use debal_liquidity::{Mode, thousands};
use debal_rebalance::Stop;
use debal_rebalance::cli::CommandLine;
use debal_rebalance::manager::{ApprovalQueue, SpendingFile};
use debal_rebalance::ring::BalanceOrder;
use debal_text::{Failure, Output};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The kind of the failure with which an agent asks for the caller's macaroon.
pub(crate) const NEEDS_MACAROON: &str = "needs_macaroon";

/// A command that pays or changes a policy.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Job {
    Rebalance(Box<CommandLine>),
    BalanceRing(Box<BalanceOrder>),
    Fees(Box<FeeJob>),
    RestoreLimits { includes_unrecorded: bool },
}

impl Job {
    pub(crate) fn is_dry_run(&self) -> bool {
        match self {
            Self::Rebalance(line) => line.args.dry_run,
            Self::BalanceRing(order) => order.dry_run,
            Self::Fees(job) => job.dry_run,
            Self::RestoreLimits { .. } => false,
        }
    }

    /// Whether lnd's macaroon lacks a permission that the job needs.
    pub(crate) fn is_forbidden_on(&self, node: &NodeClient) -> bool {
        let task = match self {
            Self::Rebalance(_) | Self::BalanceRing(_) => Task::Settle,
            Self::Fees(_) | Self::RestoreLimits { .. } => Task::Fees,
        };
        !self.is_dry_run() && lacks_permission(node, task)
    }
}

/// Whether lnd's macaroon lacks a permission that a command needs for `task`.
pub(crate) fn lacks_permission(node: &NodeClient, task: Task) -> bool {
    node.grants().is_some_and(|grants| {
        !missing_lnd_methods(task.lnd_methods().into_iter(), &grants, &["SignMessage"]).is_empty()
    })
}

/// A job on the control socket. It has no `Debug` form, because it can contain a macaroon.
#[derive(Serialize, Deserialize)]
pub(crate) struct JobRequest {
    pub(crate) job: Job,
    /// The caller's macaroon in hex. It serves this job only, and is never stored.
    pub(crate) macaroon: Option<String>,
}

/// The command that waits for a job.
pub(crate) struct Caller {
    /// Shows a line of progress.
    pub(crate) print: Box<dyn Fn(&str) + Send>,
    pub(crate) stop: Stop,
}

/// Runs jobs under an agent's settings, budget and records.
pub(crate) struct Executor {
    manual: Arc<Manual>,
    /// The agent's node, perhaps with the caller's credentials.
    node: NodeClient,
    held_fees: Arc<HeldFees>,
    pub(crate) cycles: Cycles,
    rules: Option<PathBuf>,
    mode: Option<Mode>,
    demand_model: Arc<DemandModel>,
    window_days: u32,
    is_agent_running: bool,
}

impl Executor {
    /// The executor of an agent that is not running. The caller must set [`Self::cycles`]
    /// afterwards, and must hold the directory's lock unless `only_reads` is set.
    pub(crate) fn of_stopped(
        directory: &DataDir,
        config: &AgentConfig,
        liquidity: &LiquidityConfig,
        node: NodeClient,
        only_reads: bool,
    ) -> Result<Self, Failure> {
        let budget = directory.open_budget().map_err(Failure::failed)?;
        let budget = if only_reads { SpendingFile::copy(&budget) } else { budget };
        let approvals = open_queue(directory, budget, liquidity, &liquidity.keeping(config))?;
        let sources = liquidity.sources.clone();

        Ok(Self {
            manual: Arc::new(Manual::new(approvals, node.clone(), directory, sources)),
            node,
            held_fees: Arc::new(HeldFees::new(directory)),
            cycles: Cycles::NONE,
            rules: config.fee_rules.clone(),
            mode: liquidity.mode(),
            demand_model: Arc::default(),
            window_days: liquidity.fee_options.window_days,
            is_agent_running: false,
        })
    }

    fn of_running(shared: &Shared) -> Self {
        let reloaded = shared.reloaded.borrow().clone();
        Self {
            manual: Arc::clone(&shared.manual),
            node: shared.context.node.clone(),
            held_fees: Arc::clone(&shared.context.store.held_fees),
            cycles: shared.cycles.forwarded(),
            rules: reloaded.rules,
            mode: reloaded.mode,
            demand_model: Arc::clone(&lock(&shared.demand_model)),
            window_days: reloaded.fee_options.window_days,
            is_agent_running: true,
        }
    }

    pub(crate) fn budget(&self) -> &ApprovalQueue {
        &self.manual.approvals
    }

    fn directory(&self) -> DataDir {
        DataDir::new(&self.manual.directory)
    }

    /// The agent's card: the description by which commands find the agent of the node with this
    /// public key.
    pub(crate) fn card(&self, node: String) -> Result<Card, Failure> {
        let sets_fees = self.rules.is_some() && self.mode.is_some_and(|mode| mode != Mode::Observe);
        Card::new(&self.directory(), node, sets_fees).map_err(Failure::failed)
    }

    /// Refuses a job that would apply fee rules beside the agent's own, or during a pause.
    fn check_fee_job(&self, job: &FeeJob) -> Result<(), Failure> {
        // The check does not depend on the node's key.
        let node_key = String::new();
        self.card(node_key)?.admit(job)
    }

    /// The inputs that the agent's own pass has for its fee rules.
    pub(crate) fn fee_safeguards(&self) -> Result<Safeguards, Failure> {
        self.manual.refresh();
        let mut demand_model = DemandModel::clone(&self.demand_model);
        demand_model.set_window(self.window_days);

        Ok(Safeguards {
            history: Some(self.directory().fee_history()),
            rules: self.rules.clone(),
            cycles: self.cycles.clone(),
            held: self.held_fees.channels().map_err(Failure::failed)?,
            refill_costs: self.budget().refill_costs(now_s()),
            demand_model: Some(demand_model),
            stop: None,
        })
    }

    /// Runs a job, and returns its result as JSON.
    pub(crate) async fn run(&self, job: &Job, caller: &Caller) -> Result<Value, Failure> {
        Ok(match job {
            Job::Rebalance(line) => json!(self.rebalance(line, caller).await?),
            Job::BalanceRing(order) => json!(self.balance_ring(order, caller).await?),
            Job::Fees(job) => json!(self.change_fees(job, caller).await?),
            Job::RestoreLimits { includes_unrecorded } => {
                let _sending = self.held_fees.lock().await;
                let restoration = restore::Restoration {
                    node: &self.node,
                    settings: self.budget().policy().settings.clone(),
                    directory: self.directory(),
                    includes_unrecorded: *includes_unrecorded,
                    is_agent_running: self.is_agent_running,
                };
                json!(restoration.run().await?)
            }
        })
    }

    async fn rebalance(&self, line: &CommandLine, caller: &Caller) -> Result<Output, Failure> {
        let node = self.node.payer()?;
        let stop = caller.stop.clone();
        let allowance =
            self.manual.allow(&*node, line.max_fee_msat(), line.args.dry_run, stop).await?;

        let mut output = line.run(&*node, &allowance.safeguards, &caller.print).await?;
        if let Some(key) = allowance.limited_by.filter(|_| output.code != 0) {
            let sat = thousands(allowance.msat / 1_000);
            output.notes += &format!("The agent's budget allowed {sat} sat ({key}).\n");
        }
        Ok(output)
    }

    async fn balance_ring(&self, order: &BalanceOrder, caller: &Caller) -> Result<Output, Failure> {
        let node = self.node.payer()?;
        let allowance = self.manual.allow(&*node, None, order.dry_run, caller.stop.clone()).await?;

        order.run(&*node, &allowance.safeguards).await.map_err(|failure| allowance.explain(failure))
    }

    async fn change_fees(&self, job: &FeeJob, caller: &Caller) -> Result<Report, Failure> {
        self.check_fee_job(job)?;
        let node = self.node.fees_with(job.client).await;
        let node = node.map_err(|why| Failure::failed(why).with_kind("node"))?;

        // Held fees are those that the operator has set by hand, and that rules must skip. The lock
        // keeps that set from changing until the job has sent its last change.
        let _sending = if job.dry_run { None } else { Some(self.held_fees.lock().await) };
        let mut safeguards = self.fee_safeguards()?;
        let stop = caller.stop.clone();
        // The agent's pause stops only a job that applies rules.
        let pausable = job.applies_rules().then(|| self.directory());
        safeguards.stop = Some(Arc::new(move || {
            stop.is_requested() || pausable.as_ref().is_some_and(DataDir::is_paused)
        }));
        job.run(node.as_ref(), &self.directory().fee_history(), &safeguards).await
    }
}

impl LiquidityService {
    /// The executor, with the settings that are in force.
    pub(crate) fn executor(&self) -> Executor {
        Executor::of_running(&self.shared)
    }

    /// Runs a command's job, until it ends or either side stops.
    pub(crate) async fn run_job(
        &self,
        request: JobRequest,
        caller: Caller,
    ) -> Result<Value, Failure> {
        // The empty line tells the caller that the job has been accepted.
        (caller.print)("");
        reload::settle(&self.shared).await;

        let JobRequest { job, macaroon } = request;
        let mut executor = self.executor();
        if let Job::Fees(job) = &job {
            // This is checked first, so that the caller is not asked for a macaroon for a job that
            // would be refused anyway.
            executor.check_fee_job(job)?;
        }
        match macaroon {
            Some(macaroon) => executor.node = executor.node.with_macaroon(&macaroon),
            None if job.is_forbidden_on(&executor.node) => {
                let text = "the agent's macaroon does not allow this. Pass one that does with \
                            --lnddir or --macaroon-path, and name the agent with --data-dir";
                return Err(Failure::failed(text).with_kind(NEEDS_MACAROON));
            }
            None => {}
        }

        let is_dry_run = job.is_dry_run();
        let shutdown = self.approvals().stop_signal();
        let work = async move || {
            let stop = caller.stop.clone();
            task::spawn(async move {
                shutdown.after(Duration::ZERO).await;
                stop.request();
            });
            executor.run(&job, &caller).await
        };

        // A stop of the agent waits until this receiver is dropped.
        let _running = self.shared.running_jobs.subscribe();
        let result = task::on_thread(work).await.map_err(Failure::failed)?;
        if !is_dry_run {
            self.follow_action().await;
        }
        result
    }

    /// Serves the agent's card. It never returns.
    pub(crate) async fn publish_card(self: Arc<Self>) {
        let directory = &self.shared.context.store.directory;
        let stored_key = directory.fee_history_owner();

        Card::publish(|| {
            let key = self.manual().key.get().map(ToString::to_string);
            self.executor().card(key.or_else(|| stored_key.clone())?).ok()
        })
        .await;
    }
}
