//! The bounds of everything that a peer can send.

/// Channels in one summary.
pub const SUMMARY_CHANNELS: usize = 400;
/// Observations in one summary.
pub const OBSERVATIONS: usize = 64;
/// Price tiers of one direction of an offer.
pub const TIERS: usize = 4;
/// Members that a summary names as having less credit than the others.
pub const REDUCED_CREDITS: usize = 32;
/// A balance is published as one of this many equal parts of the capacity.
pub const BUCKETS: u8 = 20;
/// Cycles in one plan.
pub const PLAN_CYCLES: usize = 96;
/// Plans of one leader in one epoch: the first, and those that replace failed cycles.
pub const ROUNDS: u8 = 4;
/// Hops of a cycle.
pub const HOPS: usize = 12;
/// Blocks for which a cycle can lock funds; lnd's default `max-cltv-expiry`.
pub const CLTV_DELTA: u32 = 2_016;
/// Smallest CLTV delta of the last hop.
pub const FINAL_CLTV_DELTA: u32 = 40;
/// Largest amount of a hop: 10 bitcoin. Sums of all amounts of a cycle fit any integer used here.
pub const HOP_MSAT: u64 = 1_000_000_000_000;
