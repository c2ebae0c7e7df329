//! The fee rules over the ledger's channels, on a thread of their own.
//!
//! Each pass applies the rules as `debal fees` does on lnd, then values liquidity at the fees that
//! they will set. A fault in the rules leaves fees and offers as they are.

mod own;

pub use own::{OwnNode, PassedOn, is_forward};

use crate::clock;
use crate::config::FeesConfig;
use crate::fees::{FILE_NAME, Report, judge};
use crate::metrics::Metrics;
use crate::v1::driver::DriverHandle;
use crate::v1::steering::Board;
use debal_fees_cli::{RuleFile, read_rule_file};
use debal_fees_history::{FeeHistory, HistoryError};
use debal_fees_manager::{FeeMetrics, Manager, ManagerError, NodeError, Pace};
use debal_protocol::NodeId;
use debal_protocol::config::Liquidity;
use std::path::Path;
use std::time::Duration;

/// Interval for saving forwards for the rules: the core remembers it for an hour, and for a shorter
/// time under load.
const KEEP_EVERY: Duration = Duration::from_secs(60);
/// For so long, seconds: as far as rules may look back.
const KEPT_S: i64 = 90 * 86_400;

/// An error that aborted all or part of a pass.
#[derive(Debug, thiserror::Error)]
pub enum PassError {
    /// The rule file cannot be used.
    #[error("rules: {0}")]
    Rules(String),
    /// The node or the history failed.
    #[error(transparent)]
    Manager(#[from] ManagerError),
}

/// The result of a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Passed {
    /// Channels whose policy changed.
    pub changed: usize,
    /// Channel ends steered.
    pub steered: usize,
    /// Faults, in words.
    pub faults: Vec<String>,
}

/// Fees of one node.
pub struct Fees {
    node: OwnNode,
    liquidity: Liquidity,
    config: FeesConfig,
    board: Board,
    /// The newest rules that could be read.
    rules: Option<RuleFile>,
    /// Up to when the history knows what went through the node, Unix milliseconds.
    kept_ms: u64,
    report: Report,
}

impl Fees {
    /// Fees of `node`.
    #[must_use]
    pub fn new(
        driver: DriverHandle,
        node: NodeId,
        liquidity: Liquidity,
        config: FeesConfig,
        board: Board,
    ) -> Self {
        let own = OwnNode::new(driver.clone(), node);
        let report = Report::new(driver.feed().clone(), FeeMetrics::default());
        Self { node: own, liquidity, config, board, rules: None, kept_ms: 0, report }
    }

    /// Adds what its passes do to an agent's metrics.
    #[must_use]
    pub fn counted_in(self, metrics: &Metrics) -> Self {
        metrics.with_registry(|registry| self.report.metrics.register(registry, self.config.every));
        self
    }

    /// Keeps what went through this node since the last time, for rules that look further back than
    /// the core remembers.
    ///
    /// # Errors
    /// [`ManagerError`]: the agent is stopping, or the history cannot be written.
    pub async fn keep(&mut self, history: &mut FeeHistory, now_s: i64) -> Result<(), ManagerError> {
        let PassedOn { forwards, failed, until_ms } = self.node.passed(self.kept_ms).await?;
        history.add_forwards(&forwards)?;
        history.add_failed(&failed)?;
        self.report.metrics.failed_forwards(failed.len() as u64, true);
        self.kept_ms = until_ms;
        history.forget_forwards(now_s.saturating_sub(KEPT_S))?;
        history.forget_failed(now_s.saturating_sub(KEPT_S))?;
        Ok(())
    }

    /// One pass. A rule file that cannot be read leaves the rules of the last pass in force.
    ///
    /// # Errors
    /// [`PassError`] if nothing could be done.
    pub async fn pass(&mut self, mut history: FeeHistory, now_s: i64) -> Result<Passed, PassError> {
        let mut passed = Passed::default();
        self.keep(&mut history, now_s).await?;
        match read_rule_file(&self.config.rules).inspect_err(|_| self.report.metrics.bad_rules()) {
            Ok(fresh) => {
                // Told once for each content of the file.
                let known = self.rules.as_ref().is_some_and(|old| old.digest == fresh.digest);
                let silent = fresh.rules.passed_over().into_iter().filter(|_| !known);
                passed.faults.extend(silent.map(|fault| fault.to_string()));
                self.rules = Some(fresh);
            }
            Err(error) if self.rules.is_none() => return Err(PassError::Rules(error)),
            Err(error) => passed.faults.push(format!("keeping the previous rules: {error}")),
        }
        let Some(file) = &self.rules else { return Ok(passed) };
        let mut manager = Manager::new(&self.node, history, Pace::DAEMON);
        let applied = manager.apply(&file.rules, &file.digest, false, now_s).await?;
        passed.faults.extend(self.report.applied(&manager, &applied, now_s));
        let changed = |run: &&debal_fees_manager::ChannelRun| {
            run.outcome == debal_fees_manager::Outcome::Changed
        };
        passed.changed = applied.channels.iter().filter(changed).count();
        let mut needs = file.rules.needs();
        let demand_s = i64::from(self.config.model.demand_days) * 86_400;
        needs.forwards_s = needs.forwards_s.max(demand_s);
        needs.failed_s = needs.failed_s.max(demand_s);
        let state = manager.snapshot(now_s, &needs).await?;
        let judged = judge(&file.rules, &state, &self.liquidity, &self.config.model);
        for (_, judgement, steer) in &judged {
            passed.faults.extend(judgement.fault.clone());
            passed.steered += usize::from(steer.is_some());
        }
        self.board.judged(judged);
        Ok(passed)
    }
}

/// The pause between two passes. What goes through the node meanwhile is kept.
///
/// # Errors
/// [`NodeError`]: the agent is stopping.
async fn rest(fees: &mut Fees, database: &Path, every: Duration) -> Result<(), NodeError> {
    let mut left = every;
    while !left.is_zero() {
        let slice = left.min(KEEP_EVERY);
        tokio::time::sleep(slice).await;
        left = left.saturating_sub(slice);
        if left.is_zero() {
            break;
        }
        let now_s = i64::try_from(clock::unix_ms() / 1_000).unwrap_or(i64::MAX);
        let kept = match FeeHistory::open(database) {
            Ok(mut history) => fees.keep(&mut history, now_s).await,
            Err(error) => Err(error.into()),
        };
        match kept {
            Ok(()) => {}
            Err(ManagerError::Node(error @ NodeError::Unavailable(_))) => return Err(error),
            Err(error) => tracing::warn!(%error, "failed to record forwards for the fee rules"),
        }
    }
    Ok(())
}

/// Starts the thread. It ends when the agent stops.
///
/// # Errors
/// There is no thread, or the history does not open.
pub fn start(directory: &Path, mut fees: Fees) -> Result<(), HistoryError> {
    let path = directory.join(FILE_NAME);
    // Opened here once so that a history of a newer version stops the start, not a pass.
    drop(FeeHistory::open(&path)?);
    let every = fees.config.every;
    let database = path.clone();
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let Ok(runtime) = runtime else {
            tracing::warn!("fee rules are disabled: cannot start the async runtime");
            return;
        };
        runtime.block_on(async {
            loop {
                let now_s = i64::try_from(clock::unix_ms() / 1_000).unwrap_or(i64::MAX);
                let ended = match FeeHistory::open(&database) {
                    Ok(history) => fees.pass(history, now_s).await,
                    Err(error) => Err(ManagerError::from(error).into()),
                };
                match ended {
                    Ok(passed) => fees.report.faults(passed.faults),
                    Err(PassError::Manager(ManagerError::Node(NodeError::Unavailable(_)))) => {
                        return;
                    }
                    Err(error) => {
                        fees.report.metrics.pass_failed(false);
                        fees.report.faults(vec![error.to_string()]);
                    }
                }
                if rest(&mut fees, &database, every).await.is_err() {
                    return;
                }
            }
        });
    };
    let thread = std::thread::Builder::new().name("debal-fees".to_owned()).spawn(work);
    thread.map(drop).map_err(|source| HistoryError::Create { path, source })
}
