//! Queues outgoing direct messages per peer, and limits how many are unacknowledged.
//!
//! Messages to one peer are sent in order. Each has its own stream, so they may arrive in any
//! order.

use std::collections::{HashMap, VecDeque};

use libp2p::{PeerId, request_response::OutboundRequestId};
use tokio::sync::OwnedSemaphorePermit;

use crate::limits::{PEER_QUEUE, PEER_WINDOW};

/// A payload with its share of the outbound byte budget, which is released when it is dropped.
#[derive(Debug)]
pub(crate) struct QueuedMessage {
    pub(crate) bytes: Vec<u8>,
    pub(crate) budget: OwnedSemaphorePermit,
}

#[derive(Debug, Default)]
struct PeerQueue {
    waiting: VecDeque<QueuedMessage>,
    in_flight: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queues: HashMap<PeerId, PeerQueue>,
    in_flight: HashMap<OutboundRequestId, (PeerId, OwnedSemaphorePermit)>,
}

impl Outbox {
    /// Queues a message. Returns false, and drops it, if the peer's queue is full.
    pub(crate) fn push(&mut self, to: PeerId, message: QueuedMessage) -> bool {
        let queue = self.queues.entry(to).or_default();
        if queue.waiting.len() >= PEER_QUEUE {
            return false;
        }
        queue.waiting.push_back(message);
        true
    }

    /// Takes the next message for a peer, unless too many to it are unacknowledged.
    pub(crate) fn next(&mut self, to: &PeerId) -> Option<QueuedMessage> {
        let queue = self.queues.get_mut(to)?;
        if queue.in_flight >= PEER_WINDOW {
            return None;
        }
        let message = queue.waiting.pop_front()?;
        queue.in_flight += 1;
        Some(message)
    }

    /// Records the request id of the message that [`Outbox::next`] has just returned.
    pub(crate) fn mark_sent(
        &mut self,
        id: OutboundRequestId,
        to: PeerId,
        budget: OwnedSemaphorePermit,
    ) {
        self.in_flight.insert(id, (to, budget));
    }

    /// Releases an acknowledged or failed request. Returns its peer, or `None` for an unknown id.
    pub(crate) fn finish(&mut self, id: OutboundRequestId) -> Option<PeerId> {
        let (to, _budget) = self.in_flight.remove(&id)?;
        if let Some(queue) = self.queues.get_mut(&to) {
            queue.in_flight = queue.in_flight.saturating_sub(1);
        }
        self.remove_if_idle(&to);
        Some(to)
    }

    /// Drops the messages for a peer that have not been sent, and returns their number.
    pub(crate) fn drop_queued(&mut self, to: &PeerId) -> usize {
        let dropped = self.queues.get_mut(to).map_or(0, |queue| queue.waiting.drain(..).count());
        self.remove_if_idle(to);
        dropped
    }

    pub(crate) fn has_queued(&self, to: &PeerId) -> bool {
        self.queues.get(to).is_some_and(|queue| !queue.waiting.is_empty())
    }

    /// Whether no message is queued or in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }

    fn remove_if_idle(&mut self, peer: &PeerId) {
        let idle = |queue: &PeerQueue| queue.waiting.is_empty() && queue.in_flight == 0;
        if self.queues.get(peer).is_some_and(idle) {
            self.queues.remove(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;

    fn message(budget: &Arc<Semaphore>, tag: usize) -> QueuedMessage {
        let budget = Arc::clone(budget).try_acquire_owned().unwrap();
        QueuedMessage { bytes: vec![u8::try_from(tag % 256).unwrap()], budget }
    }

    #[test]
    fn messages_leave_in_order_and_only_as_the_window_allows() {
        let budget = Arc::new(Semaphore::new(10_000));
        let mut outbox = Outbox::default();
        let peer = PeerId::random();
        let count = PEER_WINDOW + 5;
        assert!((0..count).all(|tag| outbox.push(peer, message(&budget, tag))));
        let sent: Vec<QueuedMessage> = std::iter::from_fn(|| outbox.next(&peer)).collect();
        let tags: Vec<usize> = sent.iter().map(|message| usize::from(message.bytes[0])).collect();
        assert_eq!(tags, (0..PEER_WINDOW).collect::<Vec<_>>());
        assert_eq!(outbox.drop_queued(&peer), 5);
        assert!(!outbox.is_idle(), "the window is still in flight");
        assert!(!outbox.has_queued(&peer));
    }

    #[test]
    fn a_full_queue_refuses_a_message_and_releases_its_budget() {
        let budget = Arc::new(Semaphore::new(PEER_QUEUE + 1));
        let mut outbox = Outbox::default();
        let peer = PeerId::random();
        assert!((0..PEER_QUEUE).all(|tag| outbox.push(peer, message(&budget, tag))));
        assert!(!outbox.push(peer, message(&budget, 0)));
        assert_eq!(budget.available_permits(), 1, "the refused message holds no budget");
        assert_eq!(outbox.drop_queued(&peer), PEER_QUEUE);
        assert_eq!(budget.available_permits(), PEER_QUEUE + 1);
        assert!(outbox.is_idle());
    }
}
