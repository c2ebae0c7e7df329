//! Tracks the decisions that can still lose to a competing branch (G6).

use crate::group::limits::PROVISIONAL_MS;
use debal_types::Now;
use std::collections::VecDeque;

/// The time at which this member's chain first had a certain length.
struct Reached {
    height: usize,
    tick_ms: u64,
}

/// The boundary between final and provisional decisions. It counts heights and not decisions, so
/// that changing branches cannot keep a height provisional. Nothing is stored: after a restart
/// every decision is final.
pub(crate) struct Finality {
    final_height: usize,
    /// The heights that are not final yet, oldest first.
    provisional: VecDeque<Reached>,
}

impl Finality {
    /// Starts with a chain whose `height` decisions are all final.
    pub(crate) const fn new(height: usize) -> Self {
        Self { final_height: height, provisional: VecDeque::new() }
    }

    pub(crate) fn observe(&mut self, height: usize, now: Now) {
        let highest = self.provisional.back().map_or(self.final_height, |reached| reached.height);
        if height > highest {
            self.provisional.push_back(Reached { height, tick_ms: now.tick_ms });
        }
    }

    /// The number of decisions that are final.
    pub(crate) fn final_height(&mut self, now: Now) -> usize {
        while let Some(oldest) = self.provisional.front()
            && now.tick_ms.saturating_sub(oldest.tick_ms) >= PROVISIONAL_MS
        {
            self.final_height = oldest.height;
            self.provisional.pop_front();
        }
        self.final_height
    }
}
