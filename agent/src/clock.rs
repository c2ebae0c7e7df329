//! The agent's wall clock and monotonic clock.
//!
//! The protocol's state machines read no clock. They get both times from here, as an argument.

use debal_types::Now;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Reads the wall clock, and a monotonic clock that counts from [`Clock::start`].
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts the monotonic clock.
    #[must_use]
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// Reads both clocks.
    pub fn now(&self) -> Now {
        let tick_ms = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        Now { tick_ms, wall_ms: unix_ms() }
    }
}

/// Unix time in milliseconds.
pub fn unix_ms() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

/// Formats Unix milliseconds as `2026-12-18 16:05:09`, in UTC.
pub fn date_time(unix_ms: u64) -> String {
    let seconds = unix_ms / 1_000;
    let hour = seconds % 86_400 / 3_600;
    let minute = seconds % 3_600 / 60;
    let second = seconds % 60;
    format!("{} {hour:02}:{minute:02}:{second:02}", date(unix_ms))
}

/// Formats Unix milliseconds as `2026-12-18`, in UTC.
pub(crate) fn date(unix_ms: u64) -> String {
    let (year, month, day) = debal_web::date(unix_ms / 86_400_000);
    format!("{year:04}-{month:02}-{day:02}")
}

/// Estimates how long the node usually takes to answer a repeated query. Callers use the estimate
/// to query a slow node less often.
#[derive(Default)]
pub(crate) struct Latency {
    last: Duration,
}

impl Latency {
    /// Records a query's duration, and returns the shorter of the last two. Callers wait a multiple
    /// of the result, so a single stall of the node would otherwise leave their data stale for many
    /// times as long as the stall.
    pub(crate) fn usual(&mut self, took: Duration) -> Duration {
        std::mem::replace(&mut self.last, took).min(took)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_in_utc() {
        assert_eq!(date_time(0), "1970-01-01 00:00:00");
        assert_eq!(date_time(951_782_400_000), "2000-02-29 00:00:00");
        assert_eq!(date_time(1_798_761_599_999), "2026-12-31 23:59:59");
    }
}
