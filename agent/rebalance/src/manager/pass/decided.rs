//! Stores the decisions of a pass, with their reasons, where the operator can see them.

use super::Decision;
use crate::manager::capacity::CapacityReading;
use crate::manager::preview::OfferPreview;
use crate::manager::requests::AnsweredRequest;
use crate::manager::survey::VerdictDetails;
use crate::manager::{ApprovalQueue, BookError, PassSummary, payback};
use debal_liquidity::{Method, Outcome, PROPOSAL_TTL_S, Policy, Spending};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The decisions of a pass, and the reasons for them.
pub struct Decided {
    pub(super) decision: Decision,
    pub(super) summary: PassSummary,
    pub(super) policy: Arc<Policy>,
    pub(super) details: BTreeMap<u64, VerdictDetails>,
    pub(super) requests: Vec<AnsweredRequest>,
    pub(super) capacity: CapacityReading,
    /// The channels that group cycles are expected to serve; their fee reservations are kept.
    pub(super) cycles_expected: BTreeSet<u64>,
    pub(super) preview: Option<OfferPreview>,
}

impl Decided {
    /// Stores the result in the queue, and returns what is to be executed.
    ///
    /// # Errors
    /// The book cannot be written. The previous result then stays.
    pub fn store(self, queue: &ApprovalQueue) -> Result<Decision, BookError> {
        let Self { mut decision, summary, policy, details, mut capacity, .. } = self;
        let events = &mut decision.events;

        capacity.await_forming_ring(&queue.state().forming_ring);
        queue.set_offer_preview(self.preview);
        queue.update(|book| release_cycles(book, &self.cycles_expected, summary.at_s))?;
        events
            .extend(queue.update(|book| payback::take_events(book, &policy, &summary, &details))?);
        queue.set_capacity(queue.update(|book| capacity.record(book, events))?);

        queue.publish(summary, decision.proposals.clone(), details, self.requests)?;
        Ok(decision)
    }
}

/// Releases the fee reservations for group cycles that have expired, or whose channel is not in
/// `expected`.
fn release_cycles(book: &mut Spending, expected: &BTreeSet<u64>, now_s: u64) {
    let cycles: Vec<_> = book.reservations().filter(|held| held.method == Method::Cycle).collect();
    for held in cycles {
        let expired = held.at_s.saturating_add(PROPOSAL_TTL_S) <= now_s;
        if expired || !expected.contains(&held.channel) {
            book.finish(held.id, Outcome::Released, now_s);
        }
    }
}
