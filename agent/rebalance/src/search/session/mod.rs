//! One run: chooses, pays, learns, until nothing worth an HTLC is left.
//!
//! It must never send what is not journaled, or spend over a budget that was given: the most that a
//! payment can cost is set aside before it leaves.

mod learn;
mod verify;
mod ways;

use super::RunNode;
use crate::engine::journal::{Entry, Journal, JournalError, Mark};
use crate::engine::moves;
use crate::engine::pay::{FINAL_CLTV_DELTA, Order, PayOptions, pay};
use crate::engine::recovery::delete_failed;
use crate::engine::stop::Stop;
use crate::engine::{Outcome, PaymentHash, Preimage, Resolution};
use crate::search::estimator::Beliefs;
use crate::search::fee_limits::FeeLimits;
use crate::search::graph::{Hop, Map};
use crate::search::routes::{MAX_DELTA, Route};
use crate::search::selection::{Board, Choice, End, Past, Sight, Weights, Wish};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// HTLCs of one run, whatever they find.
pub(crate) const TRIES: usize = 500;
/// HTLCs under way at once, at most.
const SIDE_BY_SIDE: usize = 4;
/// Time for a settled HTLC to leave a channel's commitments.
const SETTLING: Duration = Duration::from_millis(700);

/// What a run may spend on fees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// In this run, msat.
    pub run_msat: Option<u64>,
    /// Within a day, all runs together, msat.
    pub day_msat: Option<u64>,
}

/// One payment that was tried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Try {
    /// The way.
    pub ways: Vec<u32>,
    /// So much was to arrive.
    pub sat: u64,
    /// What it cost, or would have.
    pub fee_msat: u64,
    /// What became of it.
    pub outcome: Outcome,
    /// Since the run began, milliseconds.
    pub at_ms: u64,
}

/// A payment that is ready to leave.
#[derive(Clone, Debug, PartialEq)]
pub struct Ready {
    /// What and how much.
    pub choice: Choice,
    /// Amounts and expiries.
    pub hops: Vec<Hop>,
    /// What it costs.
    pub fee_msat: u64,
}

struct Under {
    choice: Choice,
    hash: [u8; 32],
    fee_msat: u64,
}

/// What a run begins with.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// The network.
    pub map: Map,
    /// What is believed of it.
    pub beliefs: Beliefs,
    /// What is to be done.
    pub wish: Wish,
    /// What it may cost.
    pub budget: Budget,
    /// Directions that are not used.
    pub barred: BTreeSet<u32>,
    /// What counts how much.
    pub weights: Weights,
    /// Unix seconds.
    pub now_s: u64,
    /// The newest block.
    pub height: u32,
}

/// Further limits of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) fees: FeeLimits,
    /// The minimum payment yields this far to the HTLC limits of our own channels.
    pub(crate) lowest_sat: Option<u64>,
    pub(crate) stop: Option<Stop>,
    pub(crate) keep_failed: bool,
    pub(crate) records_moves: bool,
    pub(crate) label: Option<String>,
    pub(crate) arrival_ceiling_sat: Option<u64>,
}

/// A run under way.
pub struct Session<'a> {
    /// `None` in a dry run that only has a snapshot.
    node: Option<RunNode<'a>>,
    journal: &'a mut Journal,
    tell: &'a mut dyn FnMut(&Map, &Try),
    /// What is known and left to be done.
    pub now: Start,
    began: Instant,
    spent_msat: u64,
    /// Fees of a dry run, which are not in the journal.
    supposed_msat: u64,
    held: BTreeMap<u32, u64>,
    past: BTreeMap<u32, Past>,
    dear: BTreeSet<Vec<u32>>,
    corrected: BTreeMap<u32, u8>,
    routes: Vec<Route>,
    /// The routes that a search finds without other members' reports.
    unaided_routes: Vec<Route>,
    /// The last payment replaced a more expensive one, which waits for its result.
    verifying: bool,
    /// Channels to which ways were looked for, and those to which none was worth an HTLC.
    working: Vec<u32>,
    given_up: BTreeSet<u32>,
    /// By channel that was to be paid: payments that came by a parallel one.
    strayed: BTreeMap<u32, u8>,
    worn: usize,
    stale: bool,
    fresh: bool,
    rules: Rules,
    stop: Stop,
    /// Our channels on the route of a stuck HTLC.
    stuck_on: BTreeSet<u32>,
    /// Targets that wait until all others are done.
    deferred: BTreeSet<u32>,
    /// By channel of ours: retries left while its last payment may still be settling.
    settling: BTreeMap<u32, u8>,
    /// The next payment waits for [`SETTLING`].
    pause: bool,
    running: FuturesUnordered<BoxFuture<'a, (Under, Resolution)>>,
    deleting: FuturesUnordered<BoxFuture<'a, ()>>,
    /// What was tried, in the order of the ends.
    pub tries: Vec<Try>,
    /// Whether a payment was failed back because others had filled its channel.
    pub(crate) was_superseded: bool,
    /// A budget ended the run.
    pub broke: bool,
}

impl<'a> Session<'a> {
    /// Creates a session, which calls `tell` at the end of each payment.
    pub(crate) fn on(
        node: Option<RunNode<'a>>,
        journal: &'a mut Journal,
        tell: &'a mut dyn FnMut(&Map, &Try),
        start: Start,
    ) -> Self {
        Self {
            node,
            journal,
            tell,
            now: start,
            began: Instant::now(),
            spent_msat: 0,
            supposed_msat: 0,
            held: BTreeMap::new(),
            past: BTreeMap::new(),
            dear: BTreeSet::new(),
            corrected: BTreeMap::new(),
            routes: Vec::new(),
            unaided_routes: Vec::new(),
            verifying: false,
            working: Vec::new(),
            given_up: BTreeSet::new(),
            strayed: BTreeMap::new(),
            worn: 0,
            stale: true,
            fresh: false,
            rules: Rules::default(),
            stop: Stop::new(),
            stuck_on: BTreeSet::new(),
            deferred: BTreeSet::new(),
            settling: BTreeMap::new(),
            pause: false,
            deleting: FuturesUnordered::new(),
            running: FuturesUnordered::new(),
            tries: Vec::new(),
            was_superseded: false,
            broke: false,
        }
    }

    pub(crate) fn with_rules(self, rules: Rules) -> Self {
        Self { stop: rules.stop.clone().unwrap_or_default(), rules, ..self }
    }

    pub(crate) fn was_stopped(&self) -> bool {
        self.stop.is_requested()
    }

    /// Targets to which no route was worth an HTLC.
    pub(crate) const fn given_up(&self) -> &BTreeSet<u32> {
        &self.given_up
    }

    /// Unix seconds.
    #[must_use]
    pub fn now_s(&self) -> u64 {
        self.now.now_s.saturating_add(self.began.elapsed().as_secs())
    }

    /// Pays until nothing worth an HTLC is left.
    ///
    /// # Errors
    /// The journal's: nothing is sent then that is not on disk.
    pub async fn run(&mut self) -> Result<(), JournalError> {
        let mut failure = None;
        loop {
            while failure.is_none()
                && !self.stop.is_requested()
                && self.running.len() < self.beside()
            {
                match self.launch() {
                    Ok(true) => {}
                    Ok(false) => break,
                    // Payments in flight still have to be settled or cancelled.
                    Err(error) => failure = Some(error),
                }
            }
            let Some((under, ended)) = self.next_end().await else { break };
            if let Err(error) = self.ended(under, ended) {
                failure = Some(error);
            }
        }
        while self.deleting.next().await.is_some() {}
        failure.map_or(Ok(()), Err)
    }

    /// Waits until a payment ends; `None` if none is in flight.
    async fn next_end(&mut self) -> Option<(Under, Resolution)> {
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

    /// What is known and left, what was tried, and whether a budget ended it.
    #[must_use]
    pub fn finish(self) -> (Start, Vec<Try>, bool) {
        (self.now, self.tries, self.broke)
    }

    /// How many HTLCs may be under way: each one that waits for another's end knows more, so the
    /// first ones go alone; a long search gets quicker.
    fn beside(&self) -> usize {
        let more = self.tries.len().checked_div(self.now.weights.wider).unwrap_or(SIDE_BY_SIDE);
        if self.verifying { 1 } else { more.saturating_add(1).min(SIDE_BY_SIDE) }
    }

    /// What is tried next; nothing if no way is worth an HTLC any more.
    pub fn next_payment(&mut self) -> Option<Ready> {
        loop {
            self.look();
            let informed = self.choose(&self.now.beliefs, &self.routes);
            let unaided = self.unaided_choice(informed.as_ref());
            self.verifying = informed.is_some() && unaided.is_some();
            let Some(choice) = unaided.or(informed) else {
                if !self.running.is_empty() || (self.fresh && !self.widen()) {
                    return None;
                }
                // What was paid since may have opened ways that nobody looked for.
                self.stale = true;
                continue;
            };
            let Some(mut ready) = self.price(&choice) else {
                // Fixed fees and limits of amounts show only at the exact amount.
                self.dear.insert(choice.ways.clone());
                self.routes.retain(|route| route.ways != choice.ways);
                self.unaided_routes.retain(|route| route.ways != choice.ways);
                continue;
            };
            if let Some(left_msat) = self.left_msat().filter(|left| *left < ready.fee_msat) {
                self.broke = true;
                ready = self.within(choice, left_msat)?;
            }
            return Some(ready);
        }
    }

    fn choose(&self, beliefs: &Beliefs, routes: &[Route]) -> Option<Choice> {
        let Start { map, wish, weights, .. } = &self.now;
        let sight = Sight { map, beliefs, held: &self.held, now_s: self.now_s() };
        let lowest_sat = self.rules.lowest_sat.unwrap_or(wish.least_sat);
        let board = Board::new(sight, wish, routes, *weights);
        board.limited(map, &self.rules.fees, lowest_sat).choose(&self.past)
    }

    /// The largest part of a payment that a budget pays for. Fixed fees do not shrink with it.
    fn within(&self, mut choice: Choice, left_msat: u64) -> Option<Ready> {
        let (mut low, mut high, mut best) = (self.now.wish.least_sat.max(1), choice.sat, None);
        while low < high {
            choice.sat = low.midpoint(high);
            match self.price(&choice) {
                Some(ready) if ready.fee_msat > left_msat => high = choice.sat,
                ready => (low, best) = (choice.sat + 1, ready.or(best)),
            }
        }
        best
    }

    /// Counts a payment on its way, or takes back one that did not arrive.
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

    /// Exact amounts and the fee, if that is within the limit.
    fn price(&self, choice: &Choice) -> Option<Ready> {
        let msat = choice.sat.checked_mul(1_000)?;
        let max_ppm = self.rules.fees.of_route(&choice.ways, self.now.wish.max_ppm)?;
        let most = u128::from(msat) * u128::from(max_ppm) / 1_000_000;
        [true, false].into_iter().find_map(|safe| {
            let hops = self.now.map.price(&choice.ways, msat, FINAL_CLTV_DELTA, safe)?;
            // A node may have raised its CLTV delta since the route was found.
            let first = hops.first().filter(|hop| hop.delta <= MAX_DELTA + FINAL_CLTV_DELTA)?;
            let fee_msat = first.amount_msat.checked_sub(msat)?;
            let choice = choice.clone();
            (u128::from(fee_msat) <= most).then_some(Ready { choice, hops, fee_msat })
        })
    }

    /// What may still be spent on fees; nothing if there is no limit.
    fn left_msat(&self) -> Option<u64> {
        let Budget { run_msat, day_msat } = self.now.budget;
        let run = run_msat.map(|most| most.saturating_sub(self.spent_msat));
        let today = || self.journal.day_msat(self.now_s()).saturating_add(self.supposed_msat);
        let day = day_msat.map(|most| most.saturating_sub(today()));
        run.into_iter().chain(day).min()
    }

    /// Goes on as if a payment had got through; for plans that send nothing.
    pub fn suppose(&mut self, ready: &Ready) {
        let Ready { choice, fee_msat, .. } = ready;
        let last = choice.ways.last().and_then(|way| self.now.map.arc(*way));
        let outcome = Outcome::Paid(last.map_or(0, |arc| arc.id));
        self.spent_msat = self.spent_msat.saturating_add(*fee_msat);
        self.supposed_msat = self.supposed_msat.saturating_add(*fee_msat);
        self.count(choice, true);
        self.learn(choice, &outcome);
        let (ways, sat, fee_msat) = (choice.ways.clone(), choice.sat, *fee_msat);
        let one = Try { ways, sat, fee_msat, outcome, at_ms: 0 };
        (self.tell)(&self.now.map, &one);
        self.tries.push(one);
        self.fresh = false;
    }

    fn launch(&mut self) -> Result<bool, JournalError> {
        let Some(node) = self.node.filter(|_| self.tries.len() < TRIES) else { return Ok(false) };
        let Some(Ready { choice, hops, fee_msat }) = self.next_payment() else { return Ok(false) };
        let Ok(preimage) = Preimage::draw() else { return Ok(false) };
        let hash = preimage.hash();
        self.mark(hash, Mark::Open, &choice, fee_msat)?;
        self.spent_msat = self.spent_msat.saturating_add(fee_msat);
        let channels = self.arrivals(&choice);
        self.hold(&choice, true);
        self.count(&choice, true);
        let msat = choice.sat.saturating_mul(1_000);
        let order = Order { preimage, hops, msat, channels, height: self.now.height };
        let under = Under { choice, hash, fee_msat };
        let pause = std::mem::take(&mut self.pause);
        let options = PayOptions {
            stop: self.stop.clone(),
            label: self.rules.label.clone(),
            ceiling_sat: self.rules.arrival_ceiling_sat,
        };

        self.running.push(Box::pin(async move {
            if pause {
                tokio::time::sleep(SETTLING).await;
            }
            let resolution = pay(&*node.payer, &order, &options).await;
            if let Some(source) = node.graph_source {
                source.note_result(&order.hops, &resolution);
            }
            (under, resolution)
        }));
        Ok(true)
    }

    /// Channels by which a payment may arrive: the peer may take another one to us than the one it
    /// was told. That is as good if that one wants so much, too.
    fn arrivals(&self, choice: &Choice) -> Vec<u64> {
        let (map, wish) = (&self.now.map, &self.now.wish);
        let last = choice.ways.last().and_then(|way| map.arc(*way));
        let wants = |end: &&End| end.most_sat >= choice.sat;
        let others = wish.to.iter().filter(wants).filter_map(|end| map.arc(end.arc));
        let others = others.filter(|arc| last.is_some_and(|last| last.from == arc.from));
        let first = choice.ways.first().and_then(|way| map.arc(*way)).map(|arc| arc.id);
        others.map(|arc| arc.id).filter(|id| Some(*id) != first).collect()
    }

    fn mark(
        &mut self,
        hash: [u8; 32],
        mark: Mark,
        choice: &Choice,
        fee_msat: u64,
    ) -> Result<(), JournalError> {
        let hash = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        let at_s = self.now_s();
        let id = |way: Option<&u32>| Some(self.now.map.arc(*way?)?.id);
        let ends = id(choice.ways.first()).zip(id(choice.ways.last()));
        let moves = ends.filter(|_| self.rules.records_moves);
        let moves = moves.map(|ends| moves::paid(ends, choice.sat, fee_msat));
        self.journal.mark_moving(Entry { hash, mark, at_s, fee_msat }, moves)
    }

    /// Sets an amount aside on its way, or gives it free again.
    fn hold(&mut self, choice: &Choice, aside: bool) {
        let sat = choice.sat;
        let change = |value: &mut u64| {
            *value = if aside { value.saturating_sub(sat) } else { value.saturating_add(sat) };
        };
        let wish = &mut self.now.wish;
        let ends = wish.from.iter_mut().chain(&mut wish.to);
        ends.filter(|end| choice.ways.contains(&end.arc)).for_each(|end| change(&mut end.most_sat));
        change(&mut wish.most_sat);
        for way in &choice.ways {
            let held = self.held.entry(*way).or_default();
            *held = if aside { held.saturating_add(sat) } else { held.saturating_sub(sat) };
        }
    }

    fn ended(&mut self, under: Under, resolution: Resolution) -> Result<(), JournalError> {
        let may_be_paid =
            matches!(resolution, Resolution::Settled(_) | Resolution::Stuck { may_be_paid: true });
        self.was_superseded |= matches!(resolution, Resolution::Superseded);
        let outcome = Outcome::from(resolution);
        let Under { choice, hash, fee_msat } = under;
        let mark = match outcome {
            Outcome::Paid(_) => Mark::Paid,
            Outcome::Hangs => Mark::Open,
            _ => Mark::Over,
        };
        self.mark(hash, mark, &choice, fee_msat)?;
        if mark == Mark::Over
            && !self.rules.keep_failed
            && let Some(node) = self.node
        {
            let deletion = async move { delete_failed(&*node.payer, PaymentHash(hash)).await };
            self.deleting.push(Box::pin(deletion));
        }
        if mark == Mark::Over || !may_be_paid {
            self.spent_msat = self.spent_msat.saturating_sub(fee_msat);
        }
        // A stuck payment stays reserved if it may yet be paid. Otherwise it can only fail, and
        // merely locks its amount in the source.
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
        self.learn(&choice, &outcome);
        self.wear(&choice, &outcome);
        let at_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let one = Try { ways: choice.ways, sat: choice.sat, fee_msat, outcome, at_ms };
        (self.tell)(&self.now.map, &one);
        self.tries.push(one);
        self.fresh = false;
        Ok(())
    }
}
