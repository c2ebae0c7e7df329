//! How often something unanswered is asked for again.

use crate::time::Now;

/// Repeats at the full rate; then the pause doubles with each. A lost message should not slow a
/// transfer whose deadline is seconds away.
const EAGER: u8 = 5;
/// The pause stops growing at 64 times the retry time. That is about a minute by default: a peer
/// that recovers is not left waiting longer.
const DOUBLINGS_MAX: u8 = 6;

/// When something was asked for last, and how often without an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sent {
    tick_ms: u64,
    times: u8,
}

impl Sent {
    /// How long to wait before it is asked for again: who never answers must not cost a message a
    /// second for ever.
    pub(super) fn pause_ms(self, retry_ms: u64) -> u64 {
        let doublings = self.times.saturating_sub(EAGER).min(DOUBLINGS_MAX);
        retry_ms.saturating_mul(1 << doublings)
    }

    /// What is left of the pause; `None` if it is over, or nothing was asked yet.
    pub(super) fn wait_ms(self, retry_ms: u64, now: Now) -> Option<u64> {
        let due_tick_ms = self.tick_ms.saturating_add(self.pause_ms(retry_ms));
        let waits = self.times > 0 && now.tick_ms < due_tick_ms;
        waits.then(|| due_tick_ms.saturating_sub(now.tick_ms))
    }

    /// How often it was asked for.
    pub(super) const fn times(self) -> u8 {
        self.times
    }

    /// Asked for once more, now.
    pub(super) const fn again(self, now: Now) -> Self {
        Self { tick_ms: now.tick_ms, times: self.times.saturating_add(1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_answers_is_asked_for_less_and_less_often() {
        let pauses = |times| Sent { tick_ms: 0, times }.pause_ms(1_000);
        assert_eq!(
            [1, 5, 6, 7, 11, 12, 255].map(pauses),
            [1_000, 1_000, 2_000, 4_000, 64_000, 64_000, 64_000]
        );
    }
}
