//! Tracks which decisions on the group's membership are still *provisional*, so that a competing
//! branch of the chain of decisions can replace them more easily (G6). A decision becomes *final*
//! after `PROVISIONAL_MS`. A *height* is a length of the chain.

use crate::group::limits::PROVISIONAL_MS;
use debal_types::Now;
use std::collections::VecDeque;

/// The time at which this member's chain first had a certain length.
struct Reached {
    height: usize,
    tick_ms: u64,
}

/// The boundary between final and provisional decisions. The time runs for each height and not for
/// each decision, so switching to another branch does not restart it. Nothing is stored: after a
/// restart every decision is final.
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
