//! The bounds of everything that a peer can send.

/// Channels in one summary.
pub const SUMMARY_CHANNELS: usize = 400;
/// Observations in one summary.
pub const OBSERVATIONS: usize = 64;
/// Channels that a member marks as urgent in one epoch.
pub const URGENT_CHANNELS: usize = 64;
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
/// A last round with this many cycles shows that the group has more to do.
pub(crate) const BUSY_CYCLES: usize = 8;
/// Epochs in a row for which a member's own rebalancing waits for a busy group.
pub const KEPT_TURNS: u32 = 5;
/// Epochs of a member's first suspension. Each further one lasts twice as long.
pub(crate) const SUSPENSION_EPOCHS: u64 = 4;
/// Epochs of the longest suspension.
pub const SUSPENSION_EPOCHS_MAX: u64 = 64;
/// Hops of a cycle.
pub const HOPS: usize = 12;
/// Blocks for which a cycle can lock funds: a week, as for the node's own circular payments.
pub const CLTV_DELTA: u32 = 1_008;
/// Smallest CLTV delta of the last hop.
pub const FINAL_CLTV_DELTA: u32 = 40;
/// Largest amount of a hop: 10 bitcoin. Sums of all amounts of a cycle fit any integer used here.
pub const HOP_MSAT: u64 = 1_000_000_000_000;
/// Messages in one payload.
pub const BATCH: usize = 2 * PLAN_CYCLES;
/// Unpaid rebates between two members. At this number they begin no further cycle together.
pub const ACCOUNT_ITEMS: usize = 128;
/// A member owes one opener at most this, or its own credit limit for one member if that is more.
pub const DEBT_MSAT: u64 = 2_000_000;
/// The most by which the routing fees of a day's rebate payments to one member exceed 1 % of them.
pub const BASE_FEES_PER_MEMBER_MSAT: u64 = 20_000;
/// The most by which the routing fees of all of a day's rebate payments exceed 1 % of them.
pub(crate) const BASE_FEES_MSAT: u64 = 200_000;
/// Bytes of a BOLT 11 invoice.
pub const INVOICE_BYTES: usize = 2_048;

/// An opener's timeout for consents. It covers several round trips over Tor.
pub const CONSENT_WAIT_MS: u64 = 30_000;
/// An opener hands the payment to its node within this time after its first request.
pub const START_WITHIN_MS: u64 = 45_000;
/// An opener fails back a payment that has not come back to it this long after it left.
pub const ARRIVE_WITHIN_MS: u64 = 60_000;
/// Before a consent lapses, the node shows neither its HTLC nor its forward for this long. lnd
/// writes forwards in batches, and can miss one that is being written.
pub(crate) const QUIET_MS: u64 = 20_000;
/// The clock of a node may differ from that of its agent by this much.
pub(crate) const NODE_CLOCK_MS: u64 = 600_000;
/// Blocks that a consent adds to the planned expiry, for new blocks and for nodes that pad it.
pub(crate) const EXPIRY_MARGIN: u32 = 144;
/// A rebate falls due at this age at the latest.
pub(crate) const DUE_AFTER_MS: u64 = 86_400_000;
/// A statement is overdue after this long.
pub(crate) const OVERDUE_AFTER_MS: u64 = 3_600_000;
/// Lifetime of a statement's invoice. A debtor accepts twice as much.
pub const INVOICE_EXPIRY_S: u32 = 1_800;
