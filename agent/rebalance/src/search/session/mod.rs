//! The payment loop of a run: chooses a route, pays and learns, until no attempt is worthwhile.
//!
//! A session must journal each payment before sending it, and never exceed a fee budget: the
//! maximum fee of a payment is reserved before it is sent.

mod candidates;
mod learn;
mod refusals;
mod resize;
mod suspects;
mod verify;

use super::RunNode;
use crate::engine::journal::{Entry, JournalError, Mark, PaymentJournal};
use crate::engine::limits::BalanceLimits;
use crate::engine::moves;
use crate::engine::pay::{FINAL_CLTV_DELTA, Order, PayOptions, pay};
use crate::engine::recovery::delete_failed;
use crate::engine::stop::Stop;
use crate::engine::{Outcome, PaymentHash, Preimage, Resolution};
use crate::search::estimator::Beliefs;
use crate::search::fee_limits::FeeLimits;
use crate::search::graph::{Hop, RoutingGraph};
use crate::search::report::RunOutcome;
use crate::search::routes::{MAX_DELTA, Route};
use crate::search::selection::{
    Candidates, Choice, EndChannel, NetworkView, SearchGoal, TargetProgress, Weights,
};
use crate::search::stuck::PendingRoute;
use debal_liquidity::hex;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The number of completed attempts, successful or not, after which a run starts no more.
pub(crate) const MAX_ATTEMPTS: usize = 500;
/// The maximum number of concurrent HTLCs.
const MAX_IN_FLIGHT: usize = 4;
/// Time for a settled HTLC to leave a channel's commitments.
const SETTLING: Duration = Duration::from_millis(700);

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
    pub ways: Vec<u32>,
    /// The amount to deliver, excluding fees.
    pub sat: u64,
    /// The routing fee, which is paid only on success.
    pub fee_msat: u64,
    /// The result of the attempt.
    pub outcome: Outcome,
    /// The time from the start of the run to the attempt's result.
    pub at_ms: u64,
}

/// A payment that is priced and ready to send.
#[derive(Clone, Debug, PartialEq)]
pub struct PricedPayment {
    /// The route and amount.
    pub choice: Choice,
    /// The amount and CLTV expiry of each hop.
    pub hops: Vec<Hop>,
    /// The total routing fee.
    pub fee_msat: u64,
}

struct InFlight {
    choice: Choice,
    hash: [u8; 32],
    fee_msat: u64,
}

/// The initial state of a run, which its session then updates.
#[derive(Clone, Debug, Default)]
pub struct RunState {
    /// The channel graph.
    pub map: RoutingGraph,
    /// The liquidity estimates.
    pub beliefs: Beliefs,
    /// The source and target channels, and the amounts to move.
    pub wish: SearchGoal,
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

/// A run's per-channel fee limits, stop signal and payment options.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) fees: FeeLimits,
    /// The floor to which the default minimum payment is lowered when one of our channels has a
    /// smaller maximum HTLC. `None` if the operator set the minimum, which is never lowered.
    pub(crate) lowest_sat: Option<u64>,
    pub(crate) stop: Option<Stop>,
    pub(crate) keep_failed: bool,
    pub(crate) records_moves: bool,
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
    /// The current graph, liquidity estimates and remaining amounts.
    pub now: RunState,
    began: Instant,
    spent_msat: u64,
    /// Fees of a dry run, which are not in the journal.
    dry_run_fees_msat: u64,
    /// By channel direction: the amount of our HTLCs in flight, in sat.
    held: BTreeMap<u32, u64>,
    /// By target channel.
    past: BTreeMap<u32, TargetProgress>,
    /// The routes that broke a fee, HTLC or CLTV limit when they were priced.
    rejected_routes: BTreeSet<Vec<u32>>,
    /// By channel direction: the number of policy updates that failures have carried.
    corrected: BTreeMap<u32, u8>,
    routes: Vec<Route>,
    /// The candidate routes found when other members' liquidity reports are ignored.
    unaided_routes: Vec<Route>,
    /// Whether the last payment tests a cheap route that a member reported as depleted. Further
    /// payments wait for its result.
    verifying: bool,
    /// The target channels of the last route search.
    active_targets: Vec<u32>,
    given_up: BTreeSet<u32>,
    /// By target channel: the number of payments that arrived over another channel instead.
    wrong_arrivals: BTreeMap<u32, u8>,
    /// The number of candidate routes that payment results have affected since the last search.
    affected: usize,
    /// Whether the route search must be repeated before the next payment.
    stale: bool,
    /// Whether no payment has ended since the last route search.
    fresh: bool,
    rules: Rules,
    stop: Stop,
    suspects: suspects::Suspects,
    /// The nodes of each payment in flight, by its hash.
    in_flight_nodes: BTreeMap<[u8; 32], Vec<u32>>,
    /// By source or target channel.
    failures: BTreeMap<u32, refusals::ChannelFailures>,
    resizing: resize::Resizing,
    /// Whether the node's balances must be read before the next payment is sized.
    needs_reading: bool,
    /// By source or target channel: the retries left for liquidity failures that the previous
    /// payment may cause while its HTLC is still being removed from the commitments.
    settling: BTreeMap<u32, u8>,
    /// Whether the next payment must wait for a settled HTLC to leave the channel's commitments.
    pause: bool,
    running: FuturesUnordered<BoxFuture<'a, (InFlight, Resolution)>>,
    deleting: FuturesUnordered<BoxFuture<'a, ()>>,
    /// Whether the node did not confirm the cancellation of a payment.
    may_be_held: bool,
    /// The payment attempts, in order of completion.
    pub tries: Vec<PaymentAttempt>,
    /// Whether a fee budget was exhausted.
    pub broke: bool,
}

impl<'a> Session<'a> {
    /// Creates a session, which calls `on_attempt` at the end of each payment.
    pub fn on(
        node: Option<RunNode<'a>>,
        journal: &'a mut PaymentJournal,
        on_attempt: &'a mut dyn FnMut(&RoutingGraph, &PaymentAttempt),
        start: RunState,
    ) -> Self {
        let mut session = Self {
            node,
            journal,
            on_attempt,
            now: start,
            began: Instant::now(),
            spent_msat: 0,
            dry_run_fees_msat: 0,
            held: BTreeMap::new(),
            past: BTreeMap::new(),
            rejected_routes: BTreeSet::new(),
            corrected: BTreeMap::new(),
            routes: Vec::new(),
            unaided_routes: Vec::new(),
            verifying: false,
            active_targets: Vec::new(),
            given_up: BTreeSet::new(),
            wrong_arrivals: BTreeMap::new(),
            affected: 0,
            stale: true,
            fresh: false,
            rules: Rules::default(),
            stop: Stop::new(),
            suspects: suspects::Suspects::default(),
            in_flight_nodes: BTreeMap::new(),
            failures: BTreeMap::new(),
            resizing: resize::Resizing::default(),
            needs_reading: false,
            settling: BTreeMap::new(),
            pause: false,
            deleting: FuturesUnordered::new(),
            running: FuturesUnordered::new(),
            may_be_held: false,
            tries: Vec::new(),
            broke: false,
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
        self.stop.is_requested()
    }

    /// The session's part of the explanation for a shortfall.
    pub(crate) fn outcome(&self) -> RunOutcome {
        RunOutcome {
            broke: self.broke,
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
    #[must_use]
    pub fn now_s(&self) -> u64 {
        self.now.now_s.saturating_add(self.began.elapsed().as_secs())
    }

    /// Sends payments until no further attempt is worthwhile.
    ///
    /// # Errors
    /// The journal could not be written. No payment is sent without a journal entry.
    pub async fn run(&mut self) -> Result<(), JournalError> {
        let mut failure = None;
        loop {
            if self.running.is_empty() && std::mem::take(&mut self.needs_reading) {
                self.resize().await;
            }

            while failure.is_none()
                && !self.needs_reading
                && !self.stop.is_requested()
                && self.running.len() < self.in_flight_limit()
            {
                match self.launch() {
                    Ok(true) => {}
                    Ok(false) => break,
                    // Return the error later: payments in flight must first be resolved.
                    Err(error) => failure = Some(error),
                }
            }
            let Some((in_flight, ended)) = self.next_resolution().await else { break };
            if let Err(error) = self.ended(in_flight, ended) {
                failure = Some(error);
            }
        }
        while self.deleting.next().await.is_some() {}
        failure.map_or(Ok(()), Err)
    }

    /// Waits until a payment ends; `None` if none is in flight.
    async fn next_resolution(&mut self) -> Option<(InFlight, Resolution)> {
        loop {
            tokio::select! {
                ended = self.running.next() => return ended,
                Some(()) = self.deleting.next() => {}
                Ok(()) = tokio::signal::ctrl_c(), if self.rules.stop.is_none() => {
                    self.stop.request();
                }
            }
        }
    }

    /// Returns the final state, the attempts, and whether a fee budget was exhausted.
    #[must_use]
    pub fn finish(self) -> (RunState, Vec<PaymentAttempt>, bool) {
        (self.now, self.tries, self.broke)
    }

    /// The current limit on concurrent HTLCs. The first attempts are sequential, so that each
    /// benefits from the previous result; the limit then grows to speed up a long run.
    fn in_flight_limit(&self) -> usize {
        let attempts_per_slot = self.now.weights.attempts_per_slot;
        let more = self.tries.len().checked_div(attempts_per_slot).unwrap_or(MAX_IN_FLIGHT);
        if self.verifying { 1 } else { more.saturating_add(1).min(MAX_IN_FLIGHT) }
    }

    /// The next payment to attempt; `None` if no route is worth an HTLC or the budget is exhausted.
    pub fn next_payment(&mut self) -> Option<PricedPayment> {
        let has_failures =
            self.tries.iter().any(|attempt| matches!(attempt.outcome, Outcome::Failed { .. }));
        loop {
            self.refresh_routes();
            let informed = self.choose(&self.now.beliefs, &self.routes, has_failures);
            let unaided = self.unaided_choice(informed.as_ref());
            self.verifying = informed.is_some() && unaided.is_some();
            let Some(choice) = unaided.or(informed) else {
                if !self.running.is_empty() || (self.fresh && !self.widen()) {
                    return None;
                }
                // Payments since the last search may have made new routes usable.
                self.stale = true;
                continue;
            };
            let Some(mut ready) = self.price(&choice) else {
                // At the chosen amount the route violates a fee, HTLC or CLTV limit, so drop it.
                self.rejected_routes.insert(choice.ways.clone());
                self.routes.retain(|route| route.ways != choice.ways);
                self.unaided_routes.retain(|route| route.ways != choice.ways);
                continue;
            };
            if let Some(left_msat) = self.left_msat().filter(|left| *left < ready.fee_msat) {
                self.broke = true;
                ready = self.fit_to_budget(choice, left_msat)?;
            }
            return Some(ready);
        }
    }

    fn choose(&self, beliefs: &Beliefs, routes: &[Route], tries_cheaper: bool) -> Option<Choice> {
        let RunState { map, wish, weights, .. } = &self.now;
        let view = NetworkView { map, beliefs, held: &self.held, now_s: self.now_s() };
        let lowest_sat = self.rules.lowest_sat.unwrap_or(wish.least_sat);
        let candidates =
            Candidates::new(view, wish, routes, *weights).trying_cheaper(tries_cheaper);
        candidates.with_fee_limits(map, &self.rules.fees, lowest_sat).choose(&self.past)
    }

    /// Reduces a payment to the largest amount whose fee fits `left_msat`. It bisects, because base
    /// fees do not scale with the amount.
    fn fit_to_budget(&self, mut choice: Choice, left_msat: u64) -> Option<PricedPayment> {
        let mut low = self.now.wish.least_sat.max(1);
        let mut high = choice.sat;
        let mut best = None;

        while low < high {
            choice.sat = low.midpoint(high);
            match self.price(&choice) {
                Some(ready) if ready.fee_msat > left_msat => high = choice.sat,
                ready => {
                    low = choice.sat + 1;
                    best = ready.or(best);
                }
            }
        }
        best
    }

    /// Adds a payment to its target channel's attempt count and amount. If `arrives` is false, the
    /// payment has failed, and its amount is subtracted again.
    fn count(&mut self, choice: &Choice, arrives: bool) {
        let end = choice.ways.last().copied().unwrap_or(0);
        let past = self.past.entry(end).or_default();
        if arrives {
            past.tries = past.tries.saturating_add(1);
            past.sat = past.sat.saturating_add(choice.sat);
        } else {
            past.sat = past.sat.saturating_sub(choice.sat);
        }
    }

    /// Computes the hop amounts and the fee; `None` if they violate a fee, HTLC or CLTV limit.
    fn price(&self, choice: &Choice) -> Option<PricedPayment> {
        let msat = choice.sat.checked_mul(1_000)?;
        let max_ppm = self.rules.fees.of_route(&choice.ways, self.now.wish.max_ppm)?;
        let max_fee_msat = u128::from(msat) * u128::from(max_ppm) / 1_000_000;
        [true, false].into_iter().find_map(|safe| {
            let hops = self.now.map.price(&choice.ways, msat, FINAL_CLTV_DELTA, safe)?;
            // A node may have raised its CLTV delta since the route was found.
            let first = hops.first().filter(|hop| hop.delta <= MAX_DELTA + FINAL_CLTV_DELTA)?;
            let fee_msat = first.amount_msat.checked_sub(msat)?;
            let choice = choice.clone();
            (u128::from(fee_msat) <= max_fee_msat).then_some(PricedPayment {
                choice,
                hops,
                fee_msat,
            })
        })
    }

    /// The remaining fee budget; `None` if it is unlimited.
    fn left_msat(&self) -> Option<u64> {
        let FeeAllowance { run_msat, day_msat } = self.now.budget;
        let run = run_msat.map(|most| most.saturating_sub(self.spent_msat));
        let today = || self.journal.day_msat(self.now_s()).saturating_add(self.dry_run_fees_msat);
        let day = day_msat.map(|most| most.saturating_sub(today()));
        run.into_iter().chain(day).min()
    }

    /// Records a payment as successful without sending it, for dry runs.
    pub(crate) fn suppose(&mut self, ready: &PricedPayment) {
        let PricedPayment { choice, fee_msat, .. } = ready;
        let last = choice.ways.last().and_then(|way| self.now.map.arc(*way));
        let outcome = Outcome::Paid(last.map_or(0, |arc| arc.id));
        self.spent_msat = self.spent_msat.saturating_add(*fee_msat);
        self.dry_run_fees_msat = self.dry_run_fees_msat.saturating_add(*fee_msat);
        self.count(choice, true);
        self.learn(choice, &outcome);

        let ways = choice.ways.clone();
        let attempt =
            PaymentAttempt { ways, sat: choice.sat, fee_msat: *fee_msat, outcome, at_ms: 0 };
        (self.on_attempt)(&self.now.map, &attempt);
        self.tries.push(attempt);
        self.fresh = false;
    }

    fn launch(&mut self) -> Result<bool, JournalError> {
        let Some(node) = self.node.filter(|_| self.tries.len() < MAX_ATTEMPTS) else {
            return Ok(false);
        };
        let Some(PricedPayment { choice, hops, fee_msat }) = self.next_payment() else {
            return Ok(false);
        };
        if !self.has_free_slots(&choice) || self.awaits_failing_peer(&choice) {
            return Ok(false);
        }

        let Ok(preimage) = Preimage::draw() else { return Ok(false) };
        let hash = preimage.hash();
        let ends = hops.first().zip(hops.last()).filter(|_| self.rules.records_moves);
        let moves =
            ends.map(|(first, last)| moves::paid((first.id, last.id), choice.sat, fee_msat));
        let entry = self.entry(hash, Mark::Open, fee_msat);
        self.journal.begin(entry, PendingRoute::of_hops(&hops), moves)?;

        self.in_flight_nodes.insert(hash, self.nodes_of(&choice));
        self.spent_msat = self.spent_msat.saturating_add(fee_msat);
        let channels = self.arrivals(&choice);
        self.hold(&choice, true);
        self.count(&choice, true);
        let msat = choice.sat.saturating_mul(1_000);
        let order = Order { preimage, hops, msat, channels, height: self.now.height };
        let in_flight = InFlight { choice, hash, fee_msat };
        let pause = std::mem::take(&mut self.pause);
        let options = PayOptions {
            stop: self.stop.clone(),
            label: self.rules.label.clone(),
            limits: Some(self.rules.limits.clone()),
        };

        self.running.push(Box::pin(async move {
            if pause {
                tokio::time::sleep(SETTLING).await;
            }
            let resolution = pay(node.payer, &order, &options).await;
            if let Some(source) = node.graph_source {
                source.note_result(&order.hops, &resolution);
            }
            (in_flight, resolution)
        }));
        Ok(true)
    }

    /// The channels over which a payment may arrive. With non-strict forwarding the peer may use a
    /// parallel channel, which must be a substitute or a target that also needs the amount.
    fn arrivals(&self, choice: &Choice) -> Vec<u64> {
        let map = &self.now.map;
        let wish = &self.now.wish;
        let last = choice.ways.last().and_then(|way| map.arc(*way));
        let wants = |end: &&EndChannel| end.most_sat >= choice.sat;
        let others = wish.to.iter().filter(wants).filter_map(|end| map.arc(end.arc));
        let others = others.filter(|arc| last.is_some_and(|last| last.from == arc.from));
        let first = choice.ways.first().and_then(|way| map.arc(*way)).map(|arc| arc.id);
        let permitted = others.map(|arc| arc.id).chain(self.rules.substitutes.iter().copied());
        permitted.filter(|id| Some(*id) != first).collect()
    }

    fn entry(&self, hash: [u8; 32], mark: Mark, fee_msat: u64) -> Entry {
        Entry { hash: hex(&hash), mark, at_s: self.now_s(), fee_msat }
    }

    /// Reserves a payment's amount along its route, or releases it if `reserve` is false.
    fn hold(&mut self, choice: &Choice, reserve: bool) {
        let sat = choice.sat;
        let change = |value: &mut u64| {
            *value = if reserve { value.saturating_sub(sat) } else { value.saturating_add(sat) };
        };
        let wish = &mut self.now.wish;
        let ends = wish.from.iter_mut().chain(&mut wish.to);
        ends.filter(|end| choice.ways.contains(&end.arc)).for_each(|end| change(&mut end.most_sat));
        change(&mut wish.most_sat);
        for way in &choice.ways {
            let held = self.held.entry(*way).or_default();
            *held = if reserve { held.saturating_add(sat) } else { held.saturating_sub(sat) };
        }
    }

    fn ended(&mut self, in_flight: InFlight, resolution: Resolution) -> Result<(), JournalError> {
        let may_be_paid = matches!(
            resolution,
            Resolution::Settled(_) | Resolution::Stuck { may_be_paid: true, .. }
        );
        self.may_be_held |= matches!(resolution, Resolution::Stuck { may_be_held: true, .. });
        let (breach, was_attempted) = match resolution {
            Resolution::Superseded { breach, was_sent } => (Some(breach), was_sent),
            _ => (None, true),
        };
        let outcome = Outcome::from(resolution);
        let InFlight { choice, hash, fee_msat } = in_flight;
        let mark = match outcome {
            Outcome::Paid(_) => Mark::Paid,
            Outcome::Hangs => Mark::Open,
            _ => Mark::Over,
        };

        self.in_flight_nodes.remove(&hash);
        let entry = self.entry(hash, mark, fee_msat);
        if self.journal.finish(entry)? {
            self.update_stuck_routes();
        }

        if mark == Mark::Over
            && was_attempted
            && !self.rules.keep_failed
            && let Some(node) = self.node
        {
            let deletion = async move { delete_failed(node.payer, PaymentHash(hash)).await };
            self.deleting.push(Box::pin(deletion));
        }
        if mark == Mark::Over || !may_be_paid {
            self.spent_msat = self.spent_msat.saturating_sub(fee_msat);
        }
        // Release the amount reserved along the route, unless the payment is stuck and may still
        // succeed.
        if outcome != Outcome::Hangs || !may_be_paid {
            self.hold(&choice, false);
        }
        if outcome == Outcome::Hangs && !may_be_paid {
            let sources = self.now.wish.from.iter_mut();
            for source in sources.filter(|end| choice.ways.first() == Some(&end.arc)) {
                source.most_sat = source.most_sat.saturating_sub(choice.sat);
            }
        }
        let paid = matches!(outcome, Outcome::Paid(_));
        if !paid {
            self.count(&choice, false);
        }

        match breach {
            Some(breach) => self.note_superseded(&choice, breach),
            None => self.learn(&choice, &outcome),
        }
        self.update_staleness(&choice, &outcome);
        if !was_attempted {
            return Ok(());
        }

        let at_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let attempt =
            PaymentAttempt { ways: choice.ways, sat: choice.sat, fee_msat, outcome, at_ms };
        (self.on_attempt)(&self.now.map, &attempt);
        self.tries.push(attempt);
        self.fresh = false;
        Ok(())
    }
}
