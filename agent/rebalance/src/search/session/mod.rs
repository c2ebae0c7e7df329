//! The payment loop of a run: chooses a route, pays and learns, until no attempt is worthwhile.
//!
//! Each payment is journaled, and its maximum fee is reserved, before it is sent. So a crash loses
//! no payment, and a run never exceeds a fee budget. The submodules add methods to [`Session`]:
//!
//! | module | job |
//! | --- | --- |
//! | `candidates` | searches for routes to the next target channels |
//! | `pricing`, `verify` | choose the next payment, within the fee limit and the budget |
//! | `payments` | sends a payment, and books its result |
//! | `learn` | updates the liquidity estimates from that result |
//! | `refusals`, `suspects` | limit the HTLCs through nodes that fail or hold them |
//! | `resize` | lowers the amounts when other payments have moved our balances |

mod candidates;
mod learn;
mod payments;
mod pricing;
mod refusals;
mod resize;
mod suspects;
mod verify;

use super::RunNode;
use crate::engine::journal::{JournalError, PaymentJournal};
use crate::engine::limits::BalanceLimits;
use crate::engine::stop::Stop;
use crate::engine::{Outcome, Resolution};
use crate::search::estimator::Beliefs;
use crate::search::fee_limits::FeeLimits;
use crate::search::graph::{Hop, RoutingGraph};
use crate::search::report::RunOutcome;
use crate::search::routes::Route;
use crate::search::selection::{Choice, SearchGoal, TargetProgress, Weights};
use crate::search::stuck::PendingRoute;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use payments::SentPayment;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// The number of completed attempts, successful or not, after which a run starts no more.
pub(crate) const MAX_ATTEMPTS: usize = 500;
/// The maximum number of concurrent HTLCs.
const MAX_IN_FLIGHT: usize = 4;

/// The limits on a run's total routing fees; `None` is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeeAllowance {
    /// The fee budget of this run.
    pub run_msat: Option<u64>,
    /// The fee budget of all runs within a day.
    pub day_msat: Option<u64>,
}

/// A payment attempt and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaymentAttempt {
    /// The route, as indices into [`RoutingGraph::arcs`].
    pub arcs: Vec<u32>,
    /// The amount to deliver, excluding fees.
    pub sat: u64,
    /// The routing fee, which is paid only on success.
    pub fee_msat: u64,
    /// The result of the attempt.
    pub outcome: Outcome,
    /// The payment hash; `None` in a dry run.
    pub hash: Option<[u8; 32]>,
    /// The time from the start of the run to the attempt's result.
    pub at_ms: u64,
}

/// A payment that is priced and ready to send.
pub(crate) struct PricedPayment {
    choice: Choice,
    hops: Vec<Hop>,
    fee_msat: u64,
}

/// The initial state of a run, which its session then updates.
#[derive(Clone, Debug, Default)]
pub struct RunState {
    /// The channel graph.
    pub graph: RoutingGraph,
    /// The liquidity estimates.
    pub beliefs: Beliefs,
    /// The source and target channels, and the amounts to move.
    pub goal: SearchGoal,
    /// The fee budget.
    pub budget: FeeAllowance,
    /// The channel directions that are excluded from routes.
    pub barred: BTreeSet<u32>,
    /// The tuning parameters of route selection.
    pub weights: Weights,
    /// The start of the run, in Unix seconds.
    pub now_s: u64,
    /// The current block height.
    pub height: u32,
}

/// A run's per-channel fee limits, and the fields of [`crate::Options`] that a session needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) fees: FeeLimits,
    /// The default minimum payment may be lowered as far as this amount, when one of our channels
    /// has a smaller maximum HTLC. `None` if the operator set the minimum, which is never lowered.
    pub(crate) lowest_sat: Option<u64>,
    pub(crate) stop: Option<Stop>,
    pub(crate) halt: Option<Stop>,
    pub(crate) keep_failed: bool,
    pub(crate) records_moves: bool,
    pub(crate) is_automatic: bool,
    pub(crate) label: Option<String>,
    pub(crate) limits: BalanceLimits,
    pub(crate) substitutes: Vec<u64>,
    pub(crate) source_failure_limit: Option<u32>,
    pub(crate) drops_stuck_source: bool,
    pub(crate) stuck_cycles: Vec<PendingRoute>,
}

/// A rebalance run in progress.
pub struct Session<'a> {
    /// The paying node; `None` in a dry run that only has a snapshot.
    node: Option<RunNode<'a>>,
    journal: &'a mut PaymentJournal,
    on_attempt: &'a mut dyn FnMut(&RoutingGraph, &PaymentAttempt),
    state: RunState,
    rules: Rules,
    stop: Stop,
    started: Instant,
    /// The fees of the payments that have settled, or may still settle.
    spent_msat: u64,
    /// The fees of a dry run, which are not in the journal.
    dry_run_fees_msat: u64,
    is_budget_exhausted: bool,
    /// The payment attempts, in order of completion.
    pub(crate) attempts: Vec<PaymentAttempt>,
    /// The amount and the number of attempts so far, by target channel.
    progress: BTreeMap<u32, TargetProgress>,

    // The route search.
    routes: Vec<Route>,
    /// The candidate routes found when other members' liquidity reports are ignored.
    unaided_routes: Vec<Route>,
    /// The routes that broke a fee, HTLC or CLTV limit when they were priced.
    rejected_routes: BTreeSet<Vec<u32>>,
    /// The target channels of the last search.
    active_targets: Vec<u32>,
    /// The target channels to which no route is worth another attempt.
    given_up: BTreeSet<u32>,
    /// The number of candidate routes that payment results have affected since the last search.
    affected_routes: usize,
    /// Whether the search must be repeated before the next payment.
    needs_search: bool,
    /// Whether no payment has ended since the last search, so that repeating it would not help.
    is_search_current: bool,

    // The payments in flight.
    in_flight: FuturesUnordered<BoxFuture<'a, (SentPayment, Resolution)>>,
    /// By channel direction: the amount of our HTLCs.
    in_flight_sat: BTreeMap<u32, u64>,
    /// The nodes on the route of each payment, by its hash.
    in_flight_nodes: BTreeMap<[u8; 32], Vec<u32>>,
    /// The calls that delete failed payments from the node.
    deletions: FuturesUnordered<BoxFuture<'a, ()>>,
    /// Whether the last payment tests a cheap route that a member reported as depleted. Further
    /// payments wait for its result.
    is_testing_report: bool,
    /// Whether the next payment must wait for a settled HTLC to leave the channel's commitments.
    needs_pause: bool,
    /// Whether the node's balances must be read before the next payment is sized.
    needs_reading: bool,
    /// Whether the node did not confirm the cancellation of a payment.
    may_be_held: bool,

    /// The failed HTLCs at each source or target channel.
    failures: BTreeMap<u32, refusals::ChannelFailures>,
    /// By channel direction: the number of policy updates that failures have carried.
    policy_updates: BTreeMap<u32, u8>,
    /// By target channel: the number of payments that arrived over another channel instead.
    wrong_arrivals: BTreeMap<u32, u8>,
    /// By source or target channel: the retries left for liquidity failures that the previous
    /// payment may cause while its HTLC is still being removed from the commitments.
    settling_retries: BTreeMap<u32, u8>,
    suspects: suspects::Suspects,
    resizing: resize::Resizing,
}

impl<'a> Session<'a> {
    /// Creates a session, which calls `on_attempt` at the end of each payment.
    pub fn new(
        node: Option<RunNode<'a>>,
        journal: &'a mut PaymentJournal,
        on_attempt: &'a mut dyn FnMut(&RoutingGraph, &PaymentAttempt),
        start: RunState,
    ) -> Self {
        let mut session = Self {
            node,
            journal,
            on_attempt,
            state: start,
            rules: Rules::default(),
            stop: Stop::new(),
            started: Instant::now(),
            spent_msat: 0,
            dry_run_fees_msat: 0,
            is_budget_exhausted: false,
            attempts: Vec::new(),
            progress: BTreeMap::new(),
            routes: Vec::new(),
            unaided_routes: Vec::new(),
            rejected_routes: BTreeSet::new(),
            active_targets: Vec::new(),
            given_up: BTreeSet::new(),
            affected_routes: 0,
            needs_search: true,
            is_search_current: false,
            in_flight: FuturesUnordered::new(),
            in_flight_sat: BTreeMap::new(),
            in_flight_nodes: BTreeMap::new(),
            deletions: FuturesUnordered::new(),
            is_testing_report: false,
            needs_pause: false,
            needs_reading: false,
            may_be_held: false,
            failures: BTreeMap::new(),
            policy_updates: BTreeMap::new(),
            wrong_arrivals: BTreeMap::new(),
            settling_retries: BTreeMap::new(),
            suspects: suspects::Suspects::default(),
            resizing: resize::Resizing::default(),
        };
        session.update_stuck_routes();
        session
    }

    pub(crate) fn with_rules(self, rules: Rules) -> Self {
        let mut session = Self { stop: rules.stop.clone().unwrap_or_default(), rules, ..self };
        session.update_stuck_routes();
        session
    }

    pub(crate) fn was_stopped(&self) -> bool {
        self.stop.is_requested() || self.rules.halt.as_ref().is_some_and(Stop::is_requested)
    }

    /// The facts from this session that the report needs to explain a shortfall. The caller fills
    /// in the other fields.
    pub(crate) fn outcome(&self) -> RunOutcome {
        RunOutcome {
            is_budget_exhausted: self.is_budget_exhausted,
            may_be_held: self.may_be_held,
            given_up: self.given_up.clone(),
            fees: self.rules.fees.clone(),
            lowest_sat: self.rules.lowest_sat,
            stuck: self.suspects.stuck.clone(),
            causes: self.causes(),
            peer_failures: self.peer_failures(),
            was_superseded: self.was_superseded(),
            ..RunOutcome::default()
        }
    }

    /// The current time, in Unix seconds.
    pub fn now_s(&self) -> u64 {
        self.state.now_s.saturating_add(self.started.elapsed().as_secs())
    }

    /// Sends payments until no further attempt is worthwhile.
    ///
    /// # Errors
    /// The journal could not be written. No payment is sent without a journal entry.
    pub async fn run(&mut self) -> Result<(), JournalError> {
        let mut journal_error = None;
        loop {
            if self.in_flight.is_empty() && std::mem::take(&mut self.needs_reading) {
                self.resize().await;
            }

            while journal_error.is_none()
                && !self.needs_reading
                && !self.was_stopped()
                && self.in_flight.len() < self.in_flight_limit()
            {
                match self.start_payment() {
                    Ok(true) => {}
                    Ok(false) => break,
                    // Return the error later: payments in flight must first be resolved.
                    Err(error) => journal_error = Some(error),
                }
            }

            let Some((payment, resolution)) = self.next_resolution().await else { break };
            if let Err(error) = self.finish_payment(payment, resolution) {
                journal_error = Some(error);
            }
        }

        while self.deletions.next().await.is_some() {}
        journal_error.map_or(Ok(()), Err)
    }

    /// Waits until a payment ends; `None` if none is in flight.
    async fn next_resolution(&mut self) -> Option<(SentPayment, Resolution)> {
        loop {
            tokio::select! {
                ended = self.in_flight.next() => return ended,
                Some(()) = self.deletions.next() => {}
                Ok(()) = tokio::signal::ctrl_c(), if self.rules.stop.is_none() => {
                    self.stop.request();
                }
            }
        }
    }

    /// Returns the final state, the attempts, and whether a fee budget was exhausted.
    #[must_use]
    pub fn finish(self) -> (RunState, Vec<PaymentAttempt>, bool) {
        (self.state, self.attempts, self.is_budget_exhausted)
    }

    /// The current limit on concurrent HTLCs. The first attempts are sequential, so that each
    /// benefits from the previous result; the limit then grows to speed up a long run.
    fn in_flight_limit(&self) -> usize {
        let attempts_per_slot = self.state.weights.attempts_per_slot;
        let extra_slots =
            self.attempts.len().checked_div(attempts_per_slot).unwrap_or(MAX_IN_FLIGHT);
        if self.is_testing_report { 1 } else { extra_slots.saturating_add(1).min(MAX_IN_FLIGHT) }
    }
}
