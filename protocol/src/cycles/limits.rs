//! The protocol's limits and timeouts, which bound everything that a peer can send.
//!
//! A member *consents* to a cycle by promising the opener to forward it. A *statement* is a bill
//! for rebates.

/// The maximum number of channels in one summary.
pub const SUMMARY_CHANNELS: usize = 400;
/// The maximum number of observations in one summary.
pub const OBSERVATIONS: usize = 64;
/// The maximum number of channels that a member marks as urgent in one epoch.
pub const URGENT_CHANNELS: usize = 64;
/// The maximum number of price tiers in one direction of an offer.
pub const TIERS: usize = 4;
/// The maximum number of members that a summary lists as having less credit than the others.
pub const REDUCED_CREDITS: usize = 32;
/// A balance is published as one of this many equal parts of the capacity.
pub const BUCKETS: u8 = 20;
/// The maximum number of cycles in one plan.
pub const PLAN_CYCLES: usize = 96;
/// The maximum number of ordinary plans in one epoch: the first, and those that replace failed
/// cycles.
pub const ROUNDS: u8 = 4;
/// A last round with this many cycles shows that the group has more to do.
pub(crate) const BUSY_CYCLES: usize = 8;
/// The most epochs in a row for which a member's own rebalancing waits for a busy group.
pub const KEPT_TURNS: u32 = 5;
/// The length of a member's first suspension for wasting cycles. Each further one lasts twice as
/// long.
pub(crate) const SUSPENSION_EPOCHS: u64 = 4;
/// Epochs of the longest suspension.
pub const SUSPENSION_EPOCHS_MAX: u64 = 64;
/// The maximum number of hops in a cycle.
pub const HOPS: usize = 12;
/// The most blocks for which a cycle can lock funds: a week, as for the node's own circular
/// payments.
pub const CLTV_DELTA: u32 = 1_008;
/// Smallest CLTV delta of the last hop.
pub const FINAL_CLTV_DELTA: u32 = 40;
/// Largest amount of a hop: 10 bitcoin. Sums of all amounts of a cycle fit any integer used here.
pub const HOP_MSAT: u64 = 1_000_000_000_000;
/// The maximum number of messages in one payload.
pub const BATCH: usize = 2 * PLAN_CYCLES;
/// The maximum number of unpaid rebates between two members. At this number they begin no further
/// cycle together.
pub const ACCOUNT_ITEMS: usize = 128;
/// A member owes one opener at most this, or its own credit limit for one member if that is more.
pub const DEBT_MSAT: u64 = 2_000_000;
/// In one day, the routing fees for paying rebates to one member may be 1 % of the rebates plus
/// this amount.
pub const BASE_FEES_PER_MEMBER_MSAT: u64 = 20_000;
/// The same allowance, for the rebates to all members together.
pub(crate) const BASE_FEES_MSAT: u64 = 200_000;
/// The maximum length of a BOLT 11 invoice.
pub const INVOICE_BYTES: usize = 2_048;

/// An opener's timeout for consents. It covers several round trips over Tor.
pub const CONSENT_WAIT_MS: u64 = 30_000;
/// An opener hands the payment to its node within this time after its first request.
pub const START_WITHIN_MS: u64 = 45_000;
/// An opener fails back a payment that has not come back to it this long after it left.
pub const ARRIVE_WITHIN_MS: u64 = 60_000;
/// A consent lapses only after the node has shown neither the cycle's HTLC nor its forward for this
/// long. lnd writes forwards in batches, so a query can miss one that is being written.
pub(crate) const QUIET_MS: u64 = 20_000;
/// The clock of a node may differ from that of its agent by this much.
pub(crate) const NODE_CLOCK_MS: u64 = 600_000;
/// Blocks that a consent adds to the planned expiry, for new blocks and for nodes that pad it.
pub(crate) const EXPIRY_MARGIN: u32 = 144;
/// A rebate falls due at this age at the latest.
pub(crate) const DUE_AFTER_MS: u64 = 86_400_000;
/// A statement is overdue after this long.
pub(crate) const OVERDUE_AFTER_MS: u64 = 3_600_000;
/// The lifetime of a statement's invoice. A debtor accepts invoices with up to twice this lifetime.
pub const INVOICE_EXPIRY_S: u32 = 1_800;
