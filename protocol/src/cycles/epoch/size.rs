//! Keeps summaries and plans within the limits of their gossip topics.

use crate::cycles::message::Message;
use debal_types::Bounded;

pub(super) fn encoded_bytes(message: &Message) -> usize {
    Message::encode(std::slice::from_ref(message)).unwrap_or_default().len()
}

/// Drops the last entries of a summary or a plan until it fits its topic.
pub(super) fn fitted(mut message: Message, max_bytes: usize) -> Message {
    fn cut<T: Clone, const MAX: usize>(list: &mut Bounded<T, MAX>) {
        *list = Bounded::first_of(list.iter().take(list.len().saturating_mul(9) / 10).cloned());
    }
    while encoded_bytes(&message) > max_bytes {
        match &mut message {
            Message::Summary(summary) => cut(&mut summary.channels),
            Message::Plan(plan) => cut(&mut plan.cycles),
            _ => break,
        }
    }
    message
}
