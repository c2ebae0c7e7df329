//! Warns when this machine's clock differs from the other members'.
//!
//! A quorum votes when a round opens by its own clocks, so the moment at which a certificate
//! arrives here tells the difference, apart from the network's delay.

use crate::v1::driver::feed::{Entry, Feed, FeedEvent};
use debal_protocol::event::Event;
use debal_protocol::time::Timetable;
use std::cmp::Ordering;

/// Well above the time that votes take over Tor.
const TOLERANCE_MS: u64 = 20_000;
/// One late certificate is a restart or a lost connection; so many in a row are the clock.
const LATE_IN_A_ROW: u32 = 3;

#[derive(Default)]
struct ClockCheck {
    late: u32,
    warned: bool,
}

impl ClockCheck {
    /// The warning, if a certificate due at `due_ms` that came at `seen_ms` is the first to call
    /// for one.
    fn observe(&mut self, due_ms: u64, seen_ms: u64) -> Option<String> {
        let offset_ms = seen_ms.abs_diff(due_ms);
        let direction = match seen_ms.cmp(&due_ms) {
            _ if offset_ms <= TOLERANCE_MS => {
                *self = Self::default();
                return None;
            }
            Ordering::Less => "behind",
            _ => {
                self.late = self.late.saturating_add(1);
                (self.late >= LATE_IN_A_ROW).then_some("ahead of")?
            }
        };
        (!std::mem::replace(&mut self.warned, true)).then(|| {
            format!(
                "This machine's clock is about {} s {direction} the other members'; this node \
                 misses elections until it is synchronised (NTP)",
                offset_ms / 1_000
            )
        })
    }
}

/// Follows the feed until it closes.
pub(crate) async fn run(feed: Feed, timetable: Timetable) {
    let (mut check, mut cursor) = (ClockCheck::default(), 0);
    loop {
        let page = feed.follow(cursor, 1_024).await;
        for (_, entry) in &page.entries {
            let FeedEvent::Core(Event::EpochCertified { epoch, round, .. }) = &entry.what else {
                continue;
            };
            let due_ms =
                timetable.start_ms(*epoch).saturating_add(timetable.round_opens_ms(*round));
            if let Some(text) = check.observe(due_ms, entry.at_unix_ms) {
                tracing::warn!("{text}");
                feed.push(Entry::now(FeedEvent::Agent { kind: crate::events::CLOCK_SKEW, text }));
            }
        }
        if page.closed {
            return;
        }
        cursor = page.cursor;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_clock_is_reported_at_once_and_a_fast_one_after_three_epochs() {
        let mut check = ClockCheck::default();
        let mut seen = |offset_s: u64| check.observe(1_000_000, offset_s * 1_000);
        assert!(seen(700).unwrap().contains("about 300 s behind"));
        assert_eq!(
            [700, 1_003, 1_300, 1_300, 1_001, 1_300, 1_300].map(&mut seen),
            [const { None }; 7]
        );
        assert!(seen(1_300).unwrap().contains("about 300 s ahead of"));
    }
}
