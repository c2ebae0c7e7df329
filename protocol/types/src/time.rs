//! Time as an argument, so that a state machine never reads a clock.

/// The seconds of an hour.
pub const HOUR_S: u64 = 3_600;
/// The seconds of a day.
pub const DAY_S: u64 = 86_400;
/// The milliseconds of an hour.
pub const HOUR_MS: u64 = 3_600_000;
/// The milliseconds of a day.
pub const DAY_MS: u64 = 86_400_000;

/// The two clocks at the moment of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Now {
    /// Milliseconds of a monotonic clock with an arbitrary start; never goes back.
    pub tick_ms: u64,
    /// Estimate of the Unix time in milliseconds; may drift and jump.
    pub wall_ms: u64,
}
