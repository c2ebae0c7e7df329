//! Every cap of the core, in one place.
//!
//! No list, queue or map that a peer can grow may exist without its cap here.

use crate::amount::Msat;

pub use debal_types::codec::ENVELOPE_MAX_BYTES;

/// Largest summary envelope, bytes. Far less than a plan, because every member sends one to all in
/// every epoch.
pub const SUMMARY_MAX_BYTES: usize = 16 * 1024;
/// Largest election envelope (claims, endorsements, roster changes, evidence), bytes. Evidence sets
/// the size: it carries two whole statements.
pub const ELECTION_MAX_BYTES: usize = 24 * 1024;
/// Largest plan envelope, bytes. A plan gets the most: it carries a vote and a price per member,
/// and an epoch usually has one.
pub const PLAN_MAX_BYTES: usize = 64 * 1024;
/// Largest direct message between two members of a transfer or ends of a channel, bytes. Proposals
/// set the size: each lock of a payment brings its route.
pub const DIRECT_MAX_BYTES: usize = 32 * 1024;
/// Largest receipt envelope, bytes. Small, because it is gossiped to all and holds only a name and
/// an outcome.
pub const RECEIPT_MAX_BYTES: usize = 4 * 1024;

/// Members in a roster. A certificate carries one signature each and must fit in a plan.
pub const ROSTER_MAX: usize = 256;
/// Roster changes in one claim. Few, because every vote carries its claim; the rest wait for a
/// later epoch.
pub const CHANGES_MAX: usize = 8;
/// Roster changes waiting for their activation epoch. Room for a full claim in each of the eight
/// epochs that a join waits.
pub const PENDING_CHANGES_MAX: usize = 64;
/// Leaders of the past remembered for cool-down. No leader rests longer (E7).
pub const RECENT_LEADERS_MAX: usize = 3;
/// Endorsement rounds in an epoch, the first included. Each further one replaces a silent leader
/// (E6) and takes time from the cycles.
pub const ROUNDS_MAX: u8 = 4;
/// Evidence kept per accused member. One piece convicts; a liar must not fill our journal with
/// more.
pub const EVIDENCE_PER_NODE_MAX: usize = 4;
/// Epochs evidence is kept. Older evidence is refused, so that a lie cannot be shown and journaled
/// again for ever.
pub const EVIDENCE_EPOCHS: u64 = 10;
/// Epochs a member proven to equivocate has weight 0 in this node's eyes. A day of ten-minute
/// epochs and not for ever: an honest node restored from a backup can equivocate too.
pub const QUARANTINE_EPOCHS: u64 = 144;

/// Skipped epochs walked through one by one when a seed is derived: a month of ten-minute epochs.
/// Each costs hashing, so a long silence must not cost without bound.
pub const SKIPPED_EPOCHS_MAX: u64 = 4_096;
/// Records of the chain kept with the tip each builds on, for members that lag. Few, because each
/// holds a whole roster and one is enough to catch up from (E3).
pub const LINKS_MAX: usize = 4;
/// Different claims of one claimant kept in one epoch: the second proves the first a lie.
pub const CLAIMS_PER_NODE_MAX: usize = 2;
/// Certificates whose base tip has been asked for. They cannot be verified yet, so no more are kept
/// than an epoch has rounds.
pub const WAITING_CERTIFICATES_MAX: usize = 4;
/// Tip requests of one sender answered in one epoch: a request is one digest, its answer up to 64
/// KiB.
pub const TIP_REPLIES_MAX: u8 = 4;
/// Roster changes known and not yet in a record. No more can enter records in the eight epochs
/// before they expire.
pub const KNOWN_CHANGES_MAX: usize = 64;

/// Channels in one summary. They share [`SUMMARY_MAX_BYTES`]; a node with more publishes the most
/// urgent.
pub const SUMMARY_CHANNELS_MAX: usize = 150;
/// Channels in one quote: one member shares no more with another in the price rounds. A quote is
/// sent in every round, so it has to stay small.
pub const QUOTE_CHANNELS_MAX: usize = 16;
/// Price rounds before an epoch. Each costs a message per neighbour, and those after the tenth gain
/// little.
pub const QUOTE_ROUNDS_MAX: u8 = 64;
/// Largest quote envelope, bytes: its list at full length takes less than a half.
pub const QUOTE_MAX_BYTES: usize = 2 * 1024;

/// A member's proof that a Lightning node is its own, bytes. The core keeps it without reading it,
/// so its size is all it can limit.
pub const NODE_PROOF_MAX_BYTES: usize = 1_024;

/// Hops of a cycle. Each adds a party that can fail, and a gap to the time for which the first hop
/// may be locked (T2).
pub const CYCLE_HOPS_MAX: usize = 8;
/// Fewest hops of a cycle: two nodes with parallel channels.
pub const CYCLE_HOPS_MIN: usize = 2;
/// Hops of a payment: the onion limit of BOLT 4.
pub const PAYMENT_HOPS_MAX: usize = 20;
/// Cycles in one plan. At five hops each they fit beside a full roster's votes and prices, as
/// asserted below.
pub const PLAN_CYCLES_MAX: usize = 48;

/// What all cycles of one plan may cost one member: a quarter of the usual budget for an hour.
pub const PLAN_FEES_MSAT: Msat = Msat(250_000);

/// Encoded bytes of one hop of a plan at most, its share of the cycle's length included: a channel
/// and an amount of nine bytes each, two nodes, one byte.
pub const HOP_MAX_BYTES: usize = 9 + 32 + 32 + 9 + 1;
/// Encoded bytes of one entry of a plan's proof at most: a node, two numbers of nine bytes.
pub const PRICE_MAX_BYTES: usize = 32 + 9 + 9;

/// Locks open in one channel, both directions together. Every state lists all of them, and is
/// signed and sent whole.
pub const CHANNEL_LOCKS_MAX: usize = 60;
/// Changes in one proposed channel state. They share one round trip and its flushes; the rest wait
/// for the next state.
pub const PROPOSAL_CHANGES_MAX: usize = 40;
/// Changes of one request from the high end to the low end. More would not fit the proposal that
/// answers it.
pub const REQUEST_CHANGES_MAX: usize = 40;
/// Channels of one node. All are in the snapshot, which is one record of the journal (T11).
pub const CHANNELS_MAX: usize = 2_048;
/// Ended locks that all channels of a node together remember. Two for each of [`TRANSFERS_MAX`], so
/// that none comes back (C5).
pub const ENDED_LOCKS_MAX: usize = 131_072;
/// Closed channels whose names a node remembers. Under a name used again, the old channel's states
/// would pass for newer ones (C8).
pub const CLOSED_MAX: usize = 16_384;
/// Transfers a node remembers, open and finished together. Finished ones identify repeats (T13),
/// and all are in the snapshot.
pub const TRANSFERS_MAX: usize = 65_536;
/// Open transfers of one node. All are driven again in one step at each start and reconnect.
pub const OPEN_TRANSFERS_MAX: usize = 4_096;
/// Hash-lock receives waiting for a payment. Invoices that nobody pays must not grow the snapshot
/// without bound.
pub const RECEIVES_MAX: usize = 16_384;

const _: () = assert!(SUMMARY_MAX_BYTES <= ENVELOPE_MAX_BYTES);
const _: () = assert!(PLAN_MAX_BYTES <= ENVELOPE_MAX_BYTES);
const _: () = assert!(ROSTER_MAX * 96 <= PLAN_MAX_BYTES / 2);
// A full roster's votes and prices leave room for 48 cycles of five hops.
const _: () = assert!(
    ROSTER_MAX * (96 + PRICE_MAX_BYTES) + PLAN_CYCLES_MAX * 5 * HOP_MAX_BYTES <= PLAN_MAX_BYTES
);
const _: () = assert!(PROPOSAL_CHANGES_MAX <= CHANNEL_LOCKS_MAX);
