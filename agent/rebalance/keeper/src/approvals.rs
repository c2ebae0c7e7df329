//! The approval queue and the latest snapshot, shared between the operator and the passes.
//!
//! Answers come from the last pass, so a question never costs the node anything. It must never
//! wait for a payment.

use crate::advice::Advisor;
use crate::book::{Book, BookError, Pending};
use crate::capacity::CapacityReport;
use crate::config::Terms;
use crate::preview::OfferPreview;
use crate::requests::AnsweredRequest;
use crate::survey::{Grounds, Verdict};
use debal_liquidity::{Method, Policy, Proposal, Remaining};
use debal_rebalance::Stop;
use debal_rebalance::engine::node::{Channel, Info};
use debal_rebalance::search::names::hex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use tokio::sync::Notify;

/// A failure to approve or decline a proposal.
#[derive(Debug, thiserror::Error)]
pub enum NotOpen {
    /// It was decided before, is too old, or never was.
    #[error("{0:?} is not awaiting approval; see `debal approvals`")]
    Gone(String),
    /// The book.
    #[error(transparent)]
    Book(#[from] BookError),
}

/// The snapshot of the last pass.
#[derive(Clone, Debug)]
pub struct Picture {
    /// The node.
    pub info: Info,
    /// Its channels, each with its verdict.
    pub channels: Vec<(Channel, Verdict)>,
    /// Stuck HTLCs.
    pub hanging: Vec<Pending>,
    /// When, Unix seconds.
    pub at_s: u64,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) book: Book,
    pub(crate) picture: Option<Picture>,
    pub(crate) policy: Arc<Policy>,
    pub(crate) chosen: Vec<Proposal>,
    pub(crate) advisor: Arc<Advisor>,
    capacity: Option<Arc<CapacityReport>>,
    offer_preview: Option<OfferPreview>,
    pub(crate) grounds: BTreeMap<u64, Grounds>,
    requests: Vec<AnsweredRequest>,
    pub(crate) trouble: Option<String>,
}

/// The proposals, policy and latest snapshot, shared between the operator and the passes.
pub struct ApprovalQueue {
    terms: Terms,
    state: Mutex<State>,
    /// Outside `state`, so that a pause works even if a pass hangs with that lock.
    paused: AtomicBool,
    wake: Notify,
    stop: Stop,
}

/// The former name of [`ApprovalQueue`].
pub use ApprovalQueue as Desk;

impl std::fmt::Debug for ApprovalQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApprovalQueue").field("terms", &self.terms).finish_non_exhaustive()
    }
}

impl ApprovalQueue {
    /// Creates a queue backed by `book`.
    #[must_use]
    pub fn new(terms: Terms, book: Book) -> Self {
        let state = State { book, policy: Arc::new(Policy::from(&terms)), ..State::default() };
        Self {
            terms,
            state: Mutex::new(state),
            paused: AtomicBool::new(false),
            wake: Notify::new(),
            stop: Stop::new(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        // Every change under this lock is complete in itself.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The limits that it was created with. [`Self::policy`] has those in force.
    #[must_use]
    pub const fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Reads or changes the book.
    pub fn book<T>(&self, act: impl FnOnce(&mut Book) -> T) -> T {
        act(&mut self.state().book)
    }

    /// Changes the book, and persists the change atomically.
    ///
    /// # Errors
    /// The book cannot be written.
    pub fn update<T>(
        &self,
        change: impl FnOnce(&mut debal_liquidity::Book) -> T,
    ) -> Result<T, BookError> {
        self.state().book.update(change)
    }

    /// The policy in force. Until another is set, it is that of [`Self::terms`].
    #[must_use]
    pub fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.state().policy)
    }

    /// Replaces the policy for everything that has not begun.
    pub fn set_policy(&self, policy: Policy) {
        self.update_policy(|current| *current = policy);
    }

    /// Changes the policy in one step, so that no other change is lost. `change` must not use this
    /// queue. Settings that name a channel by an earlier id move to its current one.
    pub fn update_policy(&self, change: impl FnOnce(&mut Policy)) {
        let mut state = self.state();
        let mut policy = Policy::clone(&state.policy);
        change(&mut policy);
        policy.settings.follow_channels(|id| state.book.channel_ids().current(id));
        state.policy = Arc::new(policy);
    }

    pub(crate) fn advisor(&self) -> Arc<Advisor> {
        Arc::clone(&self.state().advisor)
    }

    /// Sets the learned policy for the next passes. Until then the rule decides alone.
    pub fn set_advisor(&self, advisor: Advisor) {
        self.state().advisor = Arc::new(advisor);
    }

    /// The signal that ends a circular payment early, in an orderly way.
    #[must_use]
    pub fn stop_signal(&self) -> Stop {
        self.stop.clone()
    }

    /// The node's totals and own flows at the last pass.
    #[doc(hidden)]
    #[must_use]
    pub fn capacity(&self) -> Option<Arc<CapacityReport>> {
        self.state().capacity.clone()
    }

    pub(crate) fn set_capacity(&self, report: CapacityReport) {
        self.state().capacity = Some(Arc::new(report));
    }

    /// The offers that the last pass would have made to a group; `None` for a member.
    #[doc(hidden)]
    #[must_use]
    pub fn offer_preview(&self) -> Option<OfferPreview> {
        self.state().offer_preview
    }

    pub(crate) fn set_offer_preview(&self, preview: Option<OfferPreview>) {
        self.state().offer_preview = preview;
    }

    /// Stores the result of a pass.
    pub(crate) fn publish(
        &self,
        picture: Picture,
        chosen: Vec<Proposal>,
        grounds: BTreeMap<u64, Grounds>,
        requests: Vec<AnsweredRequest>,
    ) -> Result<(), BookError> {
        let mut state = self.state();
        let policy = Arc::clone(&state.policy);
        state.book.update(|book| book.propose(&chosen, &policy, picture.at_s))?;
        (state.picture, state.chosen, state.trouble) = (Some(picture), chosen, None);
        state.grounds = grounds;
        state.requests = requests;
        Ok(())
    }

    /// The requests of the last pass, the node's own first.
    #[must_use]
    pub fn requests(&self) -> Vec<AnsweredRequest> {
        let state = self.state();
        if self.is_paused() {
            return state.requests.iter().map(AnsweredRequest::paused).collect();
        }
        state.requests.clone()
    }

    /// Reads the snapshot of the last pass, if one has finished.
    pub fn picture<T>(&self, read: impl FnOnce(&Picture) -> T) -> Option<T> {
        self.state().picture.as_ref().map(read)
    }

    /// The budget that held up a rebalance in the last pass, if one did.
    /// [`debal_liquidity::Reason::Budget`] describes it.
    #[must_use]
    pub fn exhausted_budget(&self) -> Option<Remaining> {
        self.state().grounds.values().find_map(|grounds| grounds.exhausted)
    }

    /// Triggers the next pass immediately.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// The last pass failed; whether that is news.
    pub fn failed(&self, why: &str) -> bool {
        self.state().trouble.replace(why.to_owned()).is_none()
    }

    /// Waits until somebody decided something.
    pub async fn decided(&self) {
        self.wake.notified().await;
    }

    /// Whether nothing new is begun.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::SeqCst)
    }

    /// Whether a reader would have to wait now.
    #[doc(hidden)]
    #[must_use]
    pub fn is_locked(&self) -> bool {
        matches!(self.state.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Begins nothing new, or goes on.
    pub fn pause(&self, paused: bool) {
        self.paused.store(paused, Ordering::SeqCst);
        self.wake.notify_one();
    }

    /// Whether a payment is under way.
    #[must_use]
    pub fn is_paying(&self) -> bool {
        let paying = |method| matches!(method, Method::Circular | Method::Manual);
        self.state().book.read().reservations().any(|held| paying(held.method))
    }

    /// Approves or declines a proposal.
    ///
    /// # Errors
    /// [`NotOpen`].
    pub fn resolve(&self, id: &str, approve: bool, now_s: u64) -> Result<Proposal, NotOpen> {
        let decided = self.update(|book| book.decide(id, approve, now_s))?;
        let proposal = decided.ok_or_else(|| NotOpen::Gone(id.chars().take(40).collect()))?;
        self.wake();
        Ok(proposal)
    }

    /// The node's key, once it was seen.
    #[must_use]
    pub fn node(&self) -> Option<String> {
        self.state().picture.as_ref().map(|picture| hex(&picture.info.key))
    }
}
