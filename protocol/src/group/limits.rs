//! The bounds of everything that a peer can send, and the protocol's durations.

use std::ops::RangeInclusive;

/// Members of a group, guests included.
pub const MEMBERS: usize = 256;
/// Guests of one voter.
pub const GUESTS_PER_VOTER: u8 = 16;
/// Guests of the founder, who usually invites everybody.
pub(crate) const GUESTS_OF_FOUNDER: u8 = u8::MAX;
/// Connections that a member keeps. Each costs it a copy of every gossip message.
pub const LINKS: usize = 3;
/// Promotions and removals in the life of a group.
pub(crate) const DECISIONS: usize = 1_024;
/// Pending motions that are kept of one voter.
pub(crate) const MOTIONS_PER_VOTER: usize = 32;
/// Motions for promotions that all voters together sign on one head, unless they disagree.
pub(crate) const PROMOTIONS_PER_HEAD: usize = 2 * MOTIONS_PER_VOTER;
/// The wait for a decision, before a voter signs further promotions.
pub(crate) const PROMOTION_WAIT_MS: u64 = 5_000;
/// Waits until an allowance that doubles with each has reached [`MOTIONS_PER_VOTER`].
pub(crate) const PROMOTION_WAITS: u8 = 5;
/// Unexpired invitations of one member.
pub const INVITATIONS: usize = 256;
/// Bytes of a group's name or a node's alias.
pub const NAME_BYTES: usize = 64;
/// Addresses of one member.
pub const ADDRESSES: usize = 4;
/// Bytes of an address.
pub const ADDRESS_BYTES: usize = 128;
/// Bytes of a Lightning node's signature, which has 104 characters.
pub(crate) const NODE_SIGNATURE_BYTES: usize = 104;
/// Bytes of a message.
pub(crate) const MESSAGE_BYTES: usize = 64 << 10;
/// Bytes of records in one answer to an inventory.
pub const PAGE_BYTES: usize = 48 << 10;
/// Records named in an inventory; those left out are merely sent again.
pub(crate) const INVENTORY: usize = 6_000;
/// Gossip that is accepted from one member in an epoch.
pub(crate) const GOSSIP_BYTES_PER_EPOCH: usize = 512 << 10;
/// Direct messages from one member in an epoch, and the answers to them.
pub(crate) const DIRECT_BYTES_PER_EPOCH: usize = 4 << 20;
/// Least charge for a gossip message, which bounds the number of them that is remembered.
pub(crate) const GOSSIP_MIN_BYTES: usize = 128;
/// Least charge for a direct payload, which bounds the number of them that is remembered.
pub(crate) const DIRECT_MIN_BYTES: usize = 1 << 10;
/// Capabilities that the protocol can have.
pub(crate) const CAPABILITIES: usize = 64;

/// Lengths of an epoch.
pub const EPOCH_MS: RangeInclusive<u64> = 1_000..=86_400_000;
/// Voting rounds of an election.
pub const ROUNDS: u8 = 4;
/// Longest round. Gossip crosses a group in a few hops of up to 1.5 s each.
pub(crate) const ROUND_MS: u64 = 30_000;
/// A member that was last seen this many epochs ago is not counted in elections.
pub(crate) const LAPSE_EPOCHS: u8 = 3;
/// Most epochs for which a leader yields to the other candidates.
pub(crate) const REST_EPOCHS: usize = 3;
/// A clock is corrected when it is further off than this, which is more than gossip takes.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 15_000;
/// A member that sent tickets without announcements in this many epochs has no capabilities.
pub(crate) const UNANNOUNCED_EPOCHS: u8 = 2;
/// Epochs from the proposal of a start to that start, so that it is announced once before.
pub(crate) const START_DELAY_EPOCHS: u64 = 2;
/// The time for which a new decision yields to any better branch. Neighbours repair a fork within
/// seconds, and this allows for slow links and short outages.
pub(crate) const PROVISIONAL_MS: u64 = 600_000;
/// Largest correction of a clock that does not have a majority of all voters behind it.
pub(crate) const CLOCK_DISPUTE_MS: u64 = 3_600_000;
/// A voter that failed this many of the last 32 elections can be left out of the last round.
pub(crate) const FAILED_ELECTIONS: u32 = 2;
/// Replacements of one seat's identity.
pub(crate) const REPLACEMENTS_PER_SEAT: u8 = 16;
/// A replacement is approved within this time of its signature. A partition can roll one back.
pub(crate) const REPLACEMENT_VALID_MS: u64 = 86_400_000;
/// After a repeated replacement, a voter is no candidate for this long.
pub(crate) const CANDIDACY_PAUSE_MS: u64 = 7 * 86_400_000;
/// Members that a refusal names.
pub(crate) const NAMES_LISTED: usize = 8;
/// The time for which a proposal or an answer holds.
pub const PROPOSAL_MS: u64 = 7 * 86_400_000;
/// Proposals that are heard from one member in a day.
pub const PROPOSALS_PER_DAY: usize = 4;
/// Nodes on which one member has a current statement.
pub const STATEMENTS: usize = 64;
/// How often a voter can withdraw or renew one vote on one head of the chain. It is even, so that
/// a vote which is cast again always counts.
pub(crate) const VOTE_CHANGES: u8 = 8;
