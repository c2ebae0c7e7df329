//! Time as an argument, so that a state machine never reads a clock.

/// The two clocks at the moment of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Now {
    /// Milliseconds of a monotonic clock with an arbitrary start; never goes back.
    pub tick_ms: u64,
    /// Estimate of the Unix time in milliseconds; may drift and jump.
    pub wall_ms: u64,
}
