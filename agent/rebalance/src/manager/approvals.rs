//! The approval queue and the latest snapshot, shared between the operator and the passes.
//!
//! Queries are served from the last reading and the last pass, so they cause no call to the node.
//! They must never wait for a payment.

use crate::Stop;
use crate::engine::node::{Info, LocalChannel};
use crate::manager::advice::Advisor;
use crate::manager::announced_limits::LimitBasis;
use crate::manager::balances::Balances;
use crate::manager::book::{BookError, Pending, SpendingFile};
use crate::manager::capacity::CapacityReport;
use crate::manager::config::Terms;
use crate::manager::lending::FormingRing;
use crate::manager::preview::OfferPreview;
use crate::manager::requests::AnsweredRequest;
use crate::manager::survey::{Verdict, VerdictDetails};
use crate::manager::value::purchases_since_s;
use debal_fees::learned::RefillCosts;
use debal_liquidity::{Method, Mode, Policy, Proposal, Remaining, Spending};
use debal_protocol::cycles::Attempt;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use tokio::sync::Notify;

/// A failure to approve or decline a proposal.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    /// The proposal is already decided, has expired, or does not exist.
    #[error("{0:?} is not awaiting approval; see `debal approvals`")]
    Gone(String),
    /// The file of budgets and proposals could not be written.
    #[error(transparent)]
    Book(#[from] BookError),
}

/// The snapshot of the last pass.
#[derive(Clone, Debug)]
pub struct PassSummary {
    /// The node's key, alias and block height.
    pub info: Info,
    /// The node's channels, each with the pass's decision for it.
    pub channels: Vec<(LocalChannel, Verdict)>,
    /// The HTLCs that have been pending for too long.
    pub stuck_htlcs: Vec<Pending>,
    /// The time of the pass, in Unix seconds.
    pub at_s: u64,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) book: SpendingFile,
    pub(crate) last_pass: Option<PassSummary>,
    pub(crate) policy: Arc<Policy>,
    /// The proposals of the last pass.
    pub(crate) chosen: Vec<Proposal>,
    pub(crate) advisor: Arc<Advisor>,
    capacity: Option<Arc<CapacityReport>>,
    offer_preview: Option<OfferPreview>,
    pub(crate) details: BTreeMap<u64, VerdictDetails>,
    pub(crate) requests: Vec<AnsweredRequest>,
    pub(crate) balances: Balances,
    pub(crate) last_error: Option<String>,
    stuck_cycles: Vec<Attempt>,
    pub(crate) forming_ring: FormingRing,
}

/// The proposals, policy and latest snapshot, shared between the operator and the passes.
pub struct ApprovalQueue {
    terms: Terms,
    state: Mutex<State>,
    /// Whether rebalancing is paused. Kept outside `state`, so that pausing works even if a pass
    /// blocks while holding that lock.
    paused: AtomicBool,
    wake: Notify,
    stop: Stop,
    /// The signal that ends the manager's latest circular rebalance; see [`Self::halt_signal`].
    halt: Mutex<Stop>,
}

impl std::fmt::Debug for ApprovalQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApprovalQueue").field("terms", &self.terms).finish_non_exhaustive()
    }
}

impl ApprovalQueue {
    /// Creates a queue backed by `book`.
    #[must_use]
    pub fn new(terms: Terms, book: SpendingFile) -> Self {
        let state = State { book, policy: Arc::new(Policy::from(&terms)), ..State::default() };
        Self {
            terms,
            state: Mutex::new(state),
            paused: AtomicBool::new(false),
            wake: Notify::new(),
            stop: Stop::new(),
            halt: Mutex::default(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        // Poisoning is harmless: no change under this lock leaves the state half updated.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The limits that the queue was created with. [`Self::policy`] has the current limits.
    pub const fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Runs `act` under the lock on the book, the record of spending and proposals.
    pub fn book<T>(&self, act: impl FnOnce(&mut SpendingFile) -> T) -> T {
        act(&mut self.state().book)
    }

    /// Changes the book, and persists the change atomically.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn update<T>(&self, change: impl FnOnce(&mut Spending) -> T) -> Result<T, BookError> {
        self.state().book.update(change)
    }

    /// The stuck cycles that the node has opened. Its circular payments avoid their routes.
    pub fn stuck_cycles(&self) -> Vec<Attempt> {
        self.state().stuck_cycles.clone()
    }

    /// Replaces [`Self::stuck_cycles`].
    pub fn set_stuck_cycles(&self, cycles: Vec<Attempt>) {
        self.state().stuck_cycles = cycles;
    }

    /// Records the rings that are still forming. Their first cycles may relieve a shortage of the
    /// node's total liquidity.
    pub fn set_forming_ring(&self, ring: FormingRing) {
        self.state().forming_ring = ring;
    }

    /// The current policy, initially derived from [`Self::terms`].
    pub fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.state().policy)
    }

    /// Replaces the policy. A rebalance that has started keeps its limits.
    pub fn set_policy(&self, policy: Policy) {
        self.update_policy(|current| *current = policy);
    }

    /// Changes the policy in one step, so that no other change is lost. `change` must not use this
    /// queue. Settings that name a channel by an earlier id move to its current one.
    pub fn update_policy(&self, change: impl FnOnce(&mut Policy)) {
        let mut state = self.state();
        let mut policy = Policy::clone(&state.policy);
        change(&mut policy);
        if policy.mode != state.policy.mode && policy.mode != Mode::Act {
            self.halt().request();
        }

        policy.settings.follow_channels(|id| state.book.channel_ids().current(id));
        state.policy = Arc::new(policy);
    }

    /// For the fee learner: the highest rate in ppm that rebalancing has recently paid for each
    /// channel. A channel is listed under each of its ids, because lnd may list it by an alias.
    pub fn refill_costs(&self, now_s: u64) -> RefillCosts {
        let State { book, policy, .. } = &*self.state();
        let since_s = purchases_since_s(&self.terms, policy, now_s);
        let rate = |channel| book.read().highest_paid_ppm(channel, since_s);

        let own_ids = book.read().purchased_channels().map(|id| (id, id));
        let ids = own_ids.chain(book.channel_ids().map().by_former_id());
        ids.map(|(id, current)| (id, u32::try_from(rate(current)).unwrap_or(u32::MAX))).collect()
    }

    pub(crate) fn advisor(&self) -> Arc<Advisor> {
        Arc::clone(&self.state().advisor)
    }

    /// Sets the learned rebalancing policy for the following passes.
    pub fn set_advisor(&self, advisor: Advisor) {
        self.state().advisor = Arc::new(advisor);
    }

    /// The signal that ends a circular payment early, in an orderly way.
    pub fn stop_signal(&self) -> Stop {
        self.stop.clone()
    }

    /// Creates the stop signal for a rebalance that was permitted in `mode`. It is triggered if the
    /// operator pauses rebalancing, or switches to a mode other than `act`.
    pub(crate) fn halt_signal(&self, mode: Mode) -> Stop {
        let signal = Stop::new();
        *self.halt() = signal.clone();

        // A pause or a change of mode may have come since the rebalance was permitted.
        if self.is_paused() || ![mode, Mode::Act].contains(&self.policy().mode) {
            signal.request();
        }
        signal
    }

    fn halt(&self) -> MutexGuard<'_, Stop> {
        self.halt.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The node's total send and receive capacity and its own payment flows, as of the last pass.
    pub fn capacity(&self) -> Option<Arc<CapacityReport>> {
        self.state().capacity.clone()
    }

    /// The last pass's conclusions on how a channel's announced limit is rounded, and whether it
    /// may fall.
    pub fn limit_basis(&self, channel: u64) -> LimitBasis {
        let basis = self.capacity().and_then(|report| report.limit_bases.get(&channel).copied());
        basis.unwrap_or_else(|| LimitBasis::unread(self.policy().role))
    }

    pub(crate) fn set_capacity(&self, report: CapacityReport) {
        self.state().capacity = Some(Arc::new(report));
    }

    /// The offers that the last pass would have made to a group; `None` if the node is in one.
    pub fn offer_preview(&self) -> Option<OfferPreview> {
        self.state().offer_preview
    }

    pub(crate) fn set_offer_preview(&self, preview: Option<OfferPreview>) {
        self.state().offer_preview = preview;
    }

    /// Stores the result of a pass.
    pub(crate) fn publish(
        &self,
        summary: PassSummary,
        chosen: Vec<Proposal>,
        details: BTreeMap<u64, VerdictDetails>,
        requests: Vec<AnsweredRequest>,
    ) -> Result<(), BookError> {
        let mut state = self.state();
        let policy = Arc::clone(&state.policy);
        state.book.update(|book| book.propose(&chosen, &policy, summary.at_s))?;

        state.last_pass = Some(summary);
        state.chosen = chosen;
        state.last_error = None;
        state.details = details;
        state.requests = requests;
        Ok(())
    }

    /// The requests of the last pass: those for the whole node first, then those of channels.
    pub fn requests(&self) -> Vec<AnsweredRequest> {
        let state = self.state();
        let open = state.requests.iter().filter(|answered| {
            answered.request.channel().is_none_or(|channel| state.is_open(channel.0))
        });
        if self.is_paused() {
            open.map(AnsweredRequest::paused).collect()
        } else {
            open.cloned().collect()
        }
    }

    /// Reads the snapshot of the last pass, if one has finished.
    pub fn last_pass<T>(&self, read: impl FnOnce(&PassSummary) -> T) -> Option<T> {
        self.state().last_pass.as_ref().map(read)
    }

    /// The budget that held up a rebalance in the last pass, if one did.
    /// [`debal_liquidity::Reason::Budget`] describes it.
    pub fn exhausted_budget(&self) -> Option<Remaining> {
        self.state().details.values().find_map(|details| details.exhausted)
    }

    /// Triggers the next pass immediately.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Records the error of a failed pass. Returns `false` if the previous pass failed too.
    pub fn record_failure(&self, why: &str) -> bool {
        self.state().last_error.replace(why.to_owned()).is_none()
    }

    /// Waits until a proposal is approved or declined, or `pause` or `wake` is called.
    pub async fn wait_for_wake(&self) {
        self.wake.notified().await;
    }

    /// Whether rebalancing is paused, so that no new rebalance starts.
    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::SeqCst)
    }

    /// Whether the state lock is held, so that a query would block.
    pub fn is_locked(&self) -> bool {
        matches!(self.state.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Pauses or resumes rebalancing. Payments in flight continue, but their rebalance ends.
    pub fn pause(&self, paused: bool) {
        self.paused.store(paused, Ordering::SeqCst);
        if paused {
            self.halt().request();
        }
        self.wake.notify_one();
    }

    /// Whether a payment is under way.
    pub fn is_paying(&self) -> bool {
        let is_payment = |method| matches!(method, Method::Circular | Method::Manual);
        self.state().book.read().reservations().any(|reservation| is_payment(reservation.method))
    }

    /// Approves or declines a proposal.
    ///
    /// # Errors
    /// The proposal is not awaiting approval, or the book cannot be written.
    pub fn resolve(&self, id: &str, approve: bool, now_s: u64) -> Result<Proposal, ResolveError> {
        let may_decide = !approve || self.state().waiting().any(|proposal| proposal.id == id);
        let decided =
            self.update(|book| may_decide.then(|| book.decide(id, approve, now_s)).flatten())?;
        let proposal = decided.ok_or_else(|| ResolveError::Gone(id.chars().take(40).collect()))?;
        self.wake();
        Ok(proposal)
    }

    /// The node's public key in hex; `None` before the first pass.
    pub fn node(&self) -> Option<String> {
        self.state().last_pass.as_ref().map(|pass| pass.info.key.to_string())
    }
}
