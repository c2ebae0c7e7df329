//! The bounds of everything that a peer can send, and the protocol's durations.

use std::ops::RangeInclusive;

/// The most members of a group, guests included.
pub const MEMBERS: usize = 256;
/// The most guests that one voter can have admitted.
pub const GUESTS_PER_VOTER: u8 = 16;
/// The most guests of the founder, who usually invites everybody.
pub(crate) const GUESTS_OF_FOUNDER: u8 = u8::MAX;
/// The number of connections that a member keeps. Each costs it a copy of every gossip message.
pub const LINKS: usize = 3;
/// The most decisions, such as promotions and removals, in the life of a group. They form a chain,
/// whose last decision is its *head*.
pub(crate) const DECISIONS: usize = 1_024;
/// The most pending *motions* that are kept of one voter. A motion is its signed approval of a
/// possible next decision.
pub(crate) const MOTIONS_PER_VOTER: usize = 32;
/// The number of motions for promotions that all voters together may sign on one head. Each voter's
/// allowance is an equal share of it, and grows only if the voters disagree (G28).
pub(crate) const PROMOTIONS_PER_HEAD: usize = 2 * MOTIONS_PER_VOTER;
/// The time for which a voter waits for a decision, before it signs further promotions.
pub(crate) const PROMOTION_WAIT_MS: u64 = 5_000;
/// The most such waits that are counted. A voter's allowance of promotions can double with each
/// wait, and has then reached [`MOTIONS_PER_VOTER`].
pub(crate) const PROMOTION_WAITS: u8 = 5;
/// The most unexpired invitations of one member.
pub const INVITATIONS: usize = 256;
/// The maximum length of a group's name or a node's alias.
pub const NAME_BYTES: usize = 64;
/// The most network addresses of one member.
pub const ADDRESSES: usize = 4;
/// The maximum length of an address.
pub const ADDRESS_BYTES: usize = 128;
/// The length of a Lightning node's signature as text.
pub(crate) const NODE_SIGNATURE_BYTES: usize = 104;
/// The maximum size of a message.
pub(crate) const MESSAGE_BYTES: usize = 64 << 10;
/// The most bytes of records in one answer to an *inventory*, in which a member lists the roster's
/// records that it has.
pub const PAGE_BYTES: usize = 48 << 10;
/// The most records listed in an inventory; the peer merely sends those left out again.
pub(crate) const INVENTORY: usize = 6_000;
/// The most gossip that is accepted from one member in an epoch.
pub(crate) const GOSSIP_BYTES_PER_EPOCH: usize = 512 << 10;
/// The most bytes of direct messages from one member in an epoch, including our answers to them.
pub(crate) const DIRECT_BYTES_PER_EPOCH: usize = 4 << 20;
/// A gossip message counts as at least this size, which bounds the number of messages that must be
/// remembered to detect replays.
pub(crate) const GOSSIP_MIN_BYTES: usize = 128;
/// A direct payload counts as at least this size, for the same reason.
pub(crate) const DIRECT_MIN_BYTES: usize = 1 << 10;
/// The most capabilities (optional features) that the protocol can have.
pub(crate) const CAPABILITIES: usize = 64;

/// The allowed lengths of an epoch.
pub const EPOCH_MS: RangeInclusive<u64> = 1_000..=86_400_000;
/// The number of voting rounds in an election.
pub const ROUNDS: u8 = 4;
/// The maximum length of a voting round. Gossip crosses a group in a few hops of up to 1.5 s each.
pub(crate) const ROUND_MS: u64 = 30_000;
/// A member that was last seen this many epochs ago is not counted in elections.
pub(crate) const LAPSE_EPOCHS: u8 = 3;
/// The most epochs for which a recent leader ranks behind the other candidates.
pub(crate) const REST_EPOCHS: usize = 3;
/// A clock is corrected when it is further off than this, which is more than gossip takes.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 15_000;
/// A member is assumed to have no capabilities once it has sent its election ticket in this many
/// epochs without announcing any.
pub(crate) const UNANNOUNCED_EPOCHS: u8 = 2;
/// The epochs between proposing that a capability's rules start and that start, so that the start
/// is announced once before it applies.
pub(crate) const START_DELAY_EPOCHS: u64 = 2;
/// The time for which a new decision can be replaced by a longer branch of promotions that our
/// voters have not signed (G6). Neighbours repair a fork within seconds, and this allows for slow
/// links and short outages.
pub(crate) const PROVISIONAL_MS: u64 = 600_000;
/// Largest correction of a clock that does not have a majority of all voters behind it.
pub(crate) const CLOCK_DISPUTE_MS: u64 = 3_600_000;
/// A voter that withheld its vote in this many of the last 32 elections, so that they failed, can
/// be left out of the last round (G22).
pub(crate) const FAILED_ELECTIONS: u32 = 2;
/// The most times that a voter can replace a lost identity and keep its seat.
pub(crate) const REPLACEMENTS_PER_SEAT: u8 = 16;
/// Voters approve the replacement of an identity only within this time of its signature. That
/// leaves time to approve it again if a partition has rolled it back.
pub(crate) const REPLACEMENT_VALID_MS: u64 = 86_400_000;
/// After each replacement of its identity but the first, a voter cannot be elected for this long.
pub(crate) const CANDIDACY_PAUSE_MS: u64 = 7 * 86_400_000;
/// The most members that an inviter lists when it tells a newcomer who must upgrade first.
pub(crate) const NAMES_LISTED: usize = 8;
/// The time for which a proposal to edit a ring's list, or an answer to one, is valid.
pub const PROPOSAL_MS: u64 = 7 * 86_400_000;
/// The most proposals that are accepted from one member in a day.
pub const PROPOSALS_PER_DAY: usize = 4;
/// The most nodes on which one member can have a current proposal or answer.
pub const STATEMENTS: usize = 64;
/// How many times a voter can withdraw or renew one vote on one head of the chain. It is even, so
/// that the last possible change is a renewal, and a vote which is cast again always counts.
pub(crate) const VOTE_CHANGES: u8 = 8;
