//! Runs one rebalance, from querying the node to the report.
//!
//! The pending payments of an earlier run must be recovered before any new payment is sent.

use super::RunNode;
use crate::engine::journal::{JournalError, PaymentJournal, Seen, learned};
use crate::engine::node::Error;
use crate::engine::recovery::{forget_failed, recover};
use crate::engine::{Payer, PayerError, moves};
use crate::search::fee_limits::FeeLimits;
use crate::search::graph::RoutingGraph;
use crate::search::names::{Names, is_channel_point};
use crate::search::options::Options;
use crate::search::report::{FinishedRun, RunOutcome, RunResult, StopReason};
use crate::search::request::{Note, Request};
use crate::search::selection::Weights;
use crate::search::session::{
    FeeAllowance, MAX_ATTEMPTS, PaymentAttempt, Rules, RunState, Session,
};
use crate::search::stuck::PendingRoute;
use crate::search::targets::{IndexedSnapshot, NamedRequest};
use debal_liquidity::Reservation;
use debal_text::Failure;
use debal_types::NodeKey;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The maximum number of payments that a dry run lists.
const MAX_DRY_RUN_PAYMENTS: usize = 30;
/// The default minimum payment may drop to this amount to fit a channel's maximum HTLC.
const LOWEST_SAT: u64 = 10_000;

/// The execution settings of a run.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// The fee budget.
    pub budget: FeeAllowance,
    /// Plans the payments without sending them.
    pub dry_run: bool,
    /// The state directory, shared by all nodes; `None` disables persistence.
    pub state: Option<PathBuf>,
    /// The tuning parameters of route selection.
    pub weights: Weights,
}

/// An error that ended a run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The node could not be read, or is not ready to pay.
    #[error(transparent)]
    Node(#[from] Error),
    /// The rebalance request is inconsistent, or conflicts with the operator's channel settings.
    #[error("{}", .0.message)]
    Request(Failure),
    /// The journal could not be opened, or an earlier run's payments could not be recorded.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The run was stopped while querying the node, before any payment.
    #[error("stopped before the first payment")]
    Interrupted,
    /// The payment journal could not be written after the run had started paying.
    #[error(transparent)]
    Aborted(JournalError),
}

impl RunError {
    /// Whether the run may have paid fees before it ended.
    pub const fn may_have_paid(&self) -> bool {
        matches!(self, Self::Aborted(_))
    }
}

impl From<PayerError> for RunError {
    fn from(error: PayerError) -> Self {
        Self::Node(error.into())
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Self {
        let kind = match error {
            RunError::Request(failure) => return failure,
            RunError::Node(_) => "node",
            RunError::Journal(JournalError::Busy) => "busy",
            RunError::Journal(_) | RunError::Aborted(_) => "state",
            RunError::Interrupted => "interrupted",
        };
        Self::failed(error).with_kind(kind)
    }
}

/// The current time, in Unix seconds.
pub(crate) fn unix_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Resolves an earlier run's pending payments without sending new ones. For use at startup.
///
/// # Errors
/// The node or the state directory is unavailable, or another run is in progress.
pub async fn end_open(node: &dyn Payer, state: &Path) -> Result<usize, Failure> {
    let info = node.info().await.map_err(RunError::from)?;
    let mut journal = PaymentJournal::open(&moves::node_directory(state, &info.key), unix_s())
        .map_err(RunError::Journal)?;
    let keep_failed = false;
    Ok(recover(node, &mut journal, keep_failed).await.map_err(RunError::Journal)?)
}

/// The number of unresolved payments in a node's journal, read without locking it.
pub fn count_open(state: &Path, node: &NodeKey) -> usize {
    PaymentJournal::snapshot(&moves::node_directory(state, node)).open_payments().len()
}

/// The fees in msat that a reservation's settled and pending payments may cost; `None` if the
/// node's journal does not reach back that far. The journal is read without locking it.
pub(crate) fn fees_of(
    state: &Path,
    node: &NodeKey,
    reservation: &Reservation,
    now_s: u64,
) -> Option<u64> {
    PaymentJournal::try_snapshot(&moves::node_directory(state, node))?.fees_of(reservation, now_s)
}

/// Rebalances, or plans the payments of a dry run. `now_s` is the Unix time used for the decay of
/// liquidity bounds and for the daily budget.
///
/// # Errors
/// [`RunError`].
pub async fn execute(
    node: RunNode<'_>,
    request: &Request,
    terms: &Terms,
    options: &Options,
    now_s: u64,
) -> Result<RunResult, RunError> {
    let mut run = unless_stopped(options, Run::prepare(node, terms, options, now_s)).await?;
    run.search(node, (request, terms, options), &mut |_, _, _| {}, &mut |_| {}).await
}

/// Resolves the channel and node names in `named_request`, and rebalances. Also returns the
/// snapshot of the node from before the run.
///
/// # Errors
/// Those of [`execute`], or a name that matches no channel or node.
pub async fn execute_named(
    node: RunNode<'_>,
    (named_request, terms, options): (&NamedRequest, &Terms, &Options),
    now_s: u64,
    on_attempt: &mut dyn FnMut(&RoutingGraph, &Names, &PaymentAttempt),
    note: Note<'_>,
) -> Result<(RunResult, IndexedSnapshot), Failure> {
    let mut run = unless_stopped(options, Run::prepare(node, terms, options, now_s)).await?;
    unless_stopped(options, run.read_channel_points(node, &named_request.avoid)).await?;
    let request = named_request.resolve(&run.snapshot, note)?;
    let result = run.search(node, (&request, terms, options), on_attempt, note).await?;
    Ok((result, run.snapshot))
}

/// Awaits `reading`, unless the run is stopped first.
async fn unless_stopped<T>(
    options: &Options,
    reading: impl Future<Output = Result<T, RunError>>,
) -> Result<T, RunError> {
    let stop = options.stop.clone().unwrap_or_default();
    tokio::select! {
        result = reading => result,
        () = stop.after(Duration::ZERO) => Err(RunError::Interrupted),
    }
}

/// A rebalance run with its journal open and a snapshot of the node loaded.
struct Run {
    journal: PaymentJournal,
    snapshot: IndexedSnapshot,
    /// The number of an earlier run's pending payments that were resolved first.
    ended_before: usize,
    began: Instant,
}

impl Run {
    /// Opens the journal, resolves an earlier run's pending payments, and queries the node.
    async fn prepare(
        node: RunNode<'_>,
        terms: &Terms,
        options: &Options,
        now_s: u64,
    ) -> Result<Self, RunError> {
        let began = Instant::now();
        let info = node.payer.info().await?;
        let directory = terms.state.as_ref().map(|state| moves::node_directory(state, &info.key));
        let (journal, ended_before) = if terms.dry_run {
            let mut snapshot =
                directory.as_deref().map(PaymentJournal::snapshot).unwrap_or_default();
            forget_failed(node.payer, &mut snapshot).await?;
            (snapshot, 0)
        } else {
            node.payer.ready().await?;
            let journal = directory
                .as_deref()
                .map(|directory| PaymentJournal::open(directory, now_s))
                .transpose()?;
            let mut journal = journal.unwrap_or_default();
            journal.set_reservation(options.reservation);
            let ended = recover(node.payer, &mut journal, options.keep_failed).await?;
            (journal, ended)
        };

        let known = directory.as_deref().map(learned).unwrap_or_default();
        Ok(Self {
            journal,
            snapshot: read(node, info, known, options, now_s).await?,
            ended_before,
            began,
        })
    }

    /// Loads other nodes' channel points, but only if `avoid` names one, because that takes a
    /// second graph query.
    async fn read_channel_points(
        &mut self,
        node: RunNode<'_>,
        avoid: &[String],
    ) -> Result<(), RunError> {
        let IndexedSnapshot { names, channels, .. } = &mut self.snapshot;
        let is_foreign =
            |word: &&String| is_channel_point(word) && names.channels(word, channels).is_err();
        if let Some(word) = avoid.iter().find(is_foreign) {
            let points = node.payer.channel_points().await?.ok_or_else(|| {
                let text = format!("{word} is not one of your channels; use its short channel id");
                RunError::Request(Failure::invalid(text))
            })?;
            *names = std::mem::take(names).with_aliases(&points);
        }
        Ok(())
    }

    async fn search(
        &mut self,
        node: RunNode<'_>,
        request: (&Request, &Terms, &Options),
        on_attempt: &mut dyn FnMut(&RoutingGraph, &Names, &PaymentAttempt),
        note: Note<'_>,
    ) -> Result<RunResult, RunError> {
        let state = (&mut self.journal, &mut self.snapshot);
        let mut result = search(Some(node), state, request, on_attempt, note).await?;
        result.report.ended_before = self.ended_before;
        result.report.took_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Ok(result)
    }
}

/// The directions of all channels from one node to another.
fn arcs_of(graph: &RoutingGraph, [from, to]: [NodeKey; 2]) -> impl Iterator<Item = u32> {
    graph
        .node(&from)
        .zip(graph.node(&to))
        .into_iter()
        .flat_map(|(from, to)| graph.arcs_between(from, to))
}

/// Pays or plans from a snapshot of the node. A dry run needs no `node`.
pub(crate) async fn search(
    node: Option<RunNode<'_>>,
    (journal, snapshot): (&mut PaymentJournal, &mut IndexedSnapshot),
    (request, terms, options): (&Request, &Terms, &Options),
    on_attempt: &mut dyn FnMut(&RoutingGraph, &Names, &PaymentAttempt),
    note: Note<'_>,
) -> Result<RunResult, RunError> {
    let assignments =
        snapshot.assign_roles_with(request, options, note).map_err(RunError::Request)?;
    let mut avoided = snapshot.avoided(&request.avoid);
    avoided.extend(options.avoided_hops.iter().flat_map(|hop| arcs_of(&snapshot.graph, *hop)));
    let mut goal =
        snapshot.search_goal_for(request.goal, request.max_ppm, &assignments, &options.substitutes);
    goal.min_sat = options.min_payment_sat().unwrap_or(goal.min_sat);
    let fees = FeeLimits::new(snapshot, &assignments, options);
    let limits = snapshot.limits(&assignments, request, options);

    let start = RunState {
        // Lend the graph to the session: cloning it would take longer than a route search.
        graph: std::mem::take(&mut snapshot.graph),
        beliefs: snapshot.beliefs.clone(),
        goal,
        budget: terms.budget,
        barred: avoided.clone(),
        weights: terms.weights,
        now_s: snapshot.now_s,
        height: snapshot.info.height,
    };
    let rules = Rules { fees, limits, ..rules_of(options, &start.graph) };

    let mut notify = |graph: &RoutingGraph, attempt: &PaymentAttempt| {
        on_attempt(graph, &snapshot.names, attempt)
    };
    let mut session = Session::new(node, journal, &mut notify, start).with_rules(rules);
    let stop_reason = drive(&mut session, terms.dry_run).await.map_err(RunError::Aborted)?;

    let requested_sat = request.goal.requested_sat(&assignments, options);
    let ending = RunOutcome {
        requested_sat,
        stop_reason,
        avoided,
        is_command_line: options.is_command_line,
        explains_only_failure: options.explains_only_failure,
        ..session.outcome()
    };
    let ended_s = session.now_s();
    let (state, attempts, _) = session.finish();

    // The learned liquidity only saves later runs some attempts, so a failure to store it must not
    // keep this run's payments from being reported.
    if let Err(error) = journal.learn(&state.beliefs, &snapshot.seen, ended_s) {
        tracing::warn!(%error, "failed to store what a rebalance learned about the network");
    }

    let finished = FinishedRun {
        snapshot,
        assignments: &assignments,
        state: &state,
        attempts: &attempts,
        ending,
    };
    let mut result = finished.result(request.goal);
    snapshot.graph = state.graph;
    result.open_payments = journal.open_payments().len();
    result.report.dry_run = terms.dry_run;
    Ok(result)
}

/// The rules of a session that follow from the options alone.
fn rules_of(options: &Options, graph: &RoutingGraph) -> Rules {
    let route_of = |cycle| PendingRoute::of_cycle(graph, cycle);
    Rules {
        lowest_sat: options.min_payment_sat().is_none().then_some(LOWEST_SAT),
        stop: options.stop.clone(),
        halt: options.halt.clone(),
        keep_failed: options.keep_failed,
        records_moves: options.records_moves,
        is_automatic: options.is_automatic,
        label: options.label.clone(),
        substitutes: options.substitutes.clone(),
        source_failure_limit: options.source_failure_limit,
        drops_stuck_source: options.drops_stuck_source,
        stuck_cycles: options.stuck_cycles.iter().map(route_of).collect(),
        ..Rules::default()
    }
}

/// Sends a session's payments, or plans them in a dry run. Returns the reason for an early end.
async fn drive(
    session: &mut Session<'_>,
    dry_run: bool,
) -> Result<Option<StopReason>, JournalError> {
    if dry_run {
        while let Some(payment) = session.next_payment() {
            if session.attempts.len() >= MAX_DRY_RUN_PAYMENTS {
                return Ok(Some(StopReason::Listed(MAX_DRY_RUN_PAYMENTS)));
            }
            session.simulate_success(payment);
        }
        return Ok(None);
    }
    session.run().await?;
    if session.was_stopped() {
        return Ok(Some(StopReason::Interrupted));
    }
    Ok((session.attempts.len() >= MAX_ATTEMPTS).then_some(StopReason::Attempts(MAX_ATTEMPTS)))
}

/// Queries the node's channels, aliases and graph concurrently, then imports its payment history.
pub(crate) async fn read(
    node: RunNode<'_>,
    info: crate::engine::node::Info,
    (beliefs, seen): (crate::search::estimator::Beliefs, Vec<Seen>),
    options: &Options,
    now_s: u64,
) -> Result<IndexedSnapshot, RunError> {
    let all =
        tokio::try_join!(node.payer.channels(), node.payer.channel_aliases(), node.graph(now_s));
    let (mut channels, aliases, graph) = all?;
    options.limit_sending(&mut channels);

    let mut snapshot = IndexedSnapshot::new((info, channels, &graph), (beliefs, &seen), now_s);
    snapshot.names = snapshot.names.with_aliases(&aliases);
    snapshot.beliefs.import(&snapshot.graph, &node.payer.hop_results().await, now_s);
    Ok(snapshot)
}

/// The default state directory: `$DEBAL_STATE_DIR`, or `debal` in the XDG state directory.
pub fn default_state_directory() -> PathBuf {
    let env_path =
        |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let home = || env_path("HOME").unwrap_or_default().join(".local").join("state");
    env_path("DEBAL_STATE_DIR")
        .unwrap_or_else(|| env_path("XDG_STATE_HOME").unwrap_or_else(home).join(Path::new("debal")))
}
