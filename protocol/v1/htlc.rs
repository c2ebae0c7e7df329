//! Settlement over Lightning: what the core asks of a node, and what it may learn from one.
//!
//! A leg is one HTLC between two direct peers, held by its payee. The agent carries requests to its
//! node and facts back; it must never decide, and never make a fact out of a lost answer. Heights
//! and wall clocks are two types on purpose: a deadline on a chain is no time of day.
//!
//! Who says what when, for one cycle:
//!
//! 1. Every party has its `Go`. As payee it asks its node to [`HtlcRequest::Hold`] the leg that
//!    will pay it; the node answers [`HtlcFact::Ready`] with a payment secret, which the core sends
//!    to the leg's payer.
//! 2. The opener asks to [`HtlcRequest::Pay`] its leg. Everybody else does so once its own incoming
//!    leg is [`HtlcFact::Held`].
//! 3. The opener's incoming leg is held: it asks to [`HtlcRequest::Claim`] it. Its payer's node
//!    learns the secret, [`HtlcFact::Paid`], and that payer claims in turn, back to the first leg.
//! 4. Who gives up before it has paid asks to [`HtlcRequest::GiveBack`]; its payer's node says
//!    [`HtlcFact::Returned`], and that payer gives back in turn.
//!
//! After a start the core names each leg that may still be open by [`HtlcRequest::Watch`], claims
//! first. Requests of one key are to be carried out in their order. The agent tells it what else
//! the node has open, as [`FoundLegs`]: the journal may be an old copy.

use crate::amount::Msat;
use crate::channel::LockKey;
use crate::ids::{ChannelId, TransferId};
use debal_crypto::{Digest, Domain, LockHash, NodeId, Secret};
use serde::{Deserialize, Serialize};

pub use debal_types::{Height, PaymentSecret};

/// What the core asks of the Lightning node. Nothing here waits for an answer: what happened comes
/// back as [`HtlcFact`]. All may be asked again, except `Pay`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HtlcRequest {
    /// Get ready to take and hold a leg that pays us. Asked again, with the same content, until it
    /// is held: the same leg gets the same payment secret.
    Hold {
        /// Which leg.
        key: LockKey,
        /// It must come by this channel.
        channel: ChannelId,
        /// Under this payment hash.
        hash: LockHash,
        /// Exactly so much.
        amount_msat: Msat,
        /// It must not expire before this height.
        expiry: Height,
    },
    /// Pay a leg. **Asked once in the life of a key, never again**; after a restart there is only
    /// `Watch`.
    Pay {
        /// Which leg.
        key: LockKey,
        /// Over this channel and no other.
        channel: ChannelId,
        /// To its other end.
        peer: NodeId,
        /// Under this payment hash.
        hash: LockHash,
        /// Exactly so much.
        amount_msat: Msat,
        /// The HTLC expires at this height.
        expiry: Height,
        /// What the payee's node demands.
        payment_secret: PaymentSecret,
    },
    /// Claim a held leg.
    Claim {
        /// Which leg.
        key: LockKey,
        /// What opens it.
        secret: Secret,
    },
    /// Give a held leg back, or refuse it for ever if it has not come.
    GiveBack {
        /// Which leg.
        key: LockKey,
        /// Its payment hash.
        hash: LockHash,
    },
    /// Say how this leg stands, now and whenever it changes. Asked for again while it is open, in
    /// case a fact was lost.
    Watch {
        /// Which leg.
        key: LockKey,
        /// Its payment hash.
        hash: LockHash,
        /// Which of the node's two legs under that hash.
        side: LegSide,
    },
}

/// Which of a node's two legs under one hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LegSide {
    /// The one that pays us.
    Incoming,
    /// The one we pay.
    Outgoing,
}

impl HtlcRequest {
    /// The leg it is about.
    #[must_use]
    pub const fn key(&self) -> LockKey {
        match self {
            Self::Hold { key, .. }
            | Self::Pay { key, .. }
            | Self::Claim { key, .. }
            | Self::GiveBack { key, .. }
            | Self::Watch { key, .. } => *key,
        }
    }
}

/// What the Lightning node says of a leg. Facts may come twice, late, and in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HtlcFact {
    /// The node waits for an incoming leg.
    Ready {
        /// Which leg.
        key: LockKey,
        /// What its payer must show.
        payment_secret: PaymentSecret,
    },
    /// An incoming leg is held.
    Held {
        /// Which leg.
        key: LockKey,
        /// It came by this channel.
        channel: ChannelId,
        /// So much.
        amount_msat: Msat,
        /// It expires at this height.
        expiry: Height,
    },
    /// An outgoing leg was claimed by its payee.
    Paid {
        /// Which leg.
        key: LockKey,
        /// What opened it.
        secret: Secret,
    },
    /// An outgoing leg has failed for good: the node lists it as failed, or is certain that it sent
    /// nothing. A lost answer is neither.
    Returned {
        /// Which leg.
        key: LockKey,
    },
    /// The node lists an outgoing leg as on its way, or held by its payee.
    InFlight {
        /// Which leg.
        key: LockKey,
    },
    /// The node lists no payment under an outgoing leg's hash. That proves nothing while the leg
    /// could still be sent: the core keeps what it holds until the leg's expiry has passed.
    Unlisted {
        /// Which leg.
        key: LockKey,
        /// The node's height, read before it was asked for the leg.
        height: Height,
    },
    /// An incoming leg is ours.
    Claimed {
        /// Which leg.
        key: LockKey,
    },
    /// An incoming leg went back to its payer, or never will be taken.
    GivenBack {
        /// Which leg.
        key: LockKey,
    },
}

impl HtlcFact {
    /// The leg it is about.
    #[must_use]
    pub const fn key(&self) -> LockKey {
        match self {
            Self::Ready { key, .. }
            | Self::Held { key, .. }
            | Self::Paid { key, .. }
            | Self::Returned { key }
            | Self::InFlight { key }
            | Self::Unlisted { key, .. }
            | Self::Claimed { key }
            | Self::GivenBack { key } => *key,
        }
    }
}

/// What the Lightning node has open under one hash of ours, by its own books: so an agent finds the
/// legs that its journal, an older copy, does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundLegs {
    /// Their payment hash.
    pub hash: LockHash,
    /// Their cycle, by the label that the node keeps with them.
    pub cycle: Option<TransferId>,
    /// The leg that pays us, as it was agreed.
    pub incoming: Option<OpenHtlc>,
    /// It has come and is held.
    pub held: bool,
    /// The leg we pay, while it is open in a channel.
    pub outgoing: Option<OpenHtlc>,
}

/// An HTLC as both of its ends know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenHtlc {
    /// The channel that carries it.
    pub channel: ChannelId,
    /// How much.
    pub amount_msat: Msat,
    /// When it expires; of one that has not come, the least we take.
    pub expiry: Height,
}

/// One channel of the Lightning node to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelEnd {
    /// The channel.
    pub channel: ChannelId,
    /// The member at its other end.
    pub peer: NodeId,
    /// Total.
    pub capacity_msat: Msat,
    /// Ours, open HTLCs left out.
    pub local_msat: Msat,
    /// The peer's, open HTLCs left out.
    pub remote_msat: Msat,
    /// The largest HTLC that can leave now.
    pub can_send_msat: Msat,
    /// The largest HTLC that can arrive now.
    pub can_receive_msat: Msat,
    /// The channel takes HTLCs now.
    pub usable: bool,
}

/// How the cycles of a network move money; the same on all its members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settlement {
    /// On the embedded ledger: channel states that both ends sign.
    #[default]
    Ledger,
    /// By legs over the members' Lightning nodes.
    Htlc {
        /// When legs expire; the same on all members.
        timelocks: Timelocks,
        /// What this member puts at stake.
        caps: HtlcCaps,
    },
}

impl Settlement {
    /// The id of a network that settles so, made from what the id is without it. On the ledger it
    /// stays what it was.
    #[must_use]
    pub fn network_id(&self, founding: Digest) -> Digest {
        match self {
            Self::Ledger => founding,
            Self::Htlc { timelocks, .. } => {
                let [last, gap] =
                    [timelocks.last_blocks, timelocks.gap_blocks].map(u32::to_be_bytes);
                Digest::of(Domain::NetworkId, &[&founding.0, b"htlc", &last, &gap])
            }
        }
    }
}

/// When legs expire, in blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timelocks {
    /// The last leg expires so long after the cycle began.
    pub last_blocks: u32,
    /// Each leg before it so much later than the one after it: the time a party may be away.
    pub gap_blocks: u32,
}

impl Timelocks {
    /// The shortest gap and last leg: less leaves no time to come back and claim on the chain.
    pub const MIN_BLOCKS: u32 = 60;
    /// The longest of both: eight legs stay below the 2,016 blocks that nodes accept.
    pub const MAX_BLOCKS: u32 = 240;

    /// Timelocks within the limits; `None` if one of them is out of range.
    #[must_use]
    pub fn new(last_blocks: u32, gap_blocks: u32) -> Option<Self> {
        let range = Self::MIN_BLOCKS..=Self::MAX_BLOCKS;
        let fits = range.contains(&last_blocks) && range.contains(&gap_blocks);
        fits.then_some(Self { last_blocks, gap_blocks })
    }

    /// Blocks from the beginning of a cycle of `hops` legs until leg `hop` expires.
    #[must_use]
    pub const fn blocks(self, hops: u8, hop: u8) -> u32 {
        let after = hops.saturating_sub(1).saturating_sub(hop);
        self.last_blocks.saturating_add(self.gap_blocks.saturating_mul(after as u32))
    }
}

impl Default for Timelocks {
    fn default() -> Self {
        Self { last_blocks: 60, gap_blocks: 80 }
    }
}

/// What a member puts at stake over HTLCs, beside the caps that hold on every network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HtlcCaps {
    /// Open legs with one peer, both directions.
    pub exposure_msat: Msat,
    /// Open legs with one peer, each amount times the blocks it may stay locked, satoshi x blocks.
    pub sat_blocks: u64,
    /// Smallest leg: far enough above the dust limit that a forced close pays it out.
    pub leg_min_msat: Msat,
    /// Blocks before its expiry at which our node gives a held leg back by itself.
    pub gives_back_before: u32,
}

impl Default for HtlcCaps {
    fn default() -> Self {
        Self {
            exposure_msat: Msat(1_000_000_000),
            sat_blocks: 500_000_000,
            leg_min_msat: Msat(10_000_000),
            gives_back_before: 18,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_counted_forwards_and_never_below_zero() {
        assert_eq!(Height(100).until(Height(160)), 60);
        assert_eq!(Height(160).until(Height(100)), 0);
        assert_eq!(Height(5).minus(6), Height(0));
    }

    #[test]
    fn a_ledger_network_keeps_its_id_and_timelocks_enter_the_others() {
        let (founding, caps) = (Digest([7; 32]), HtlcCaps::default());
        let by = |timelocks| Settlement::Htlc { timelocks, caps }.network_id(founding);
        let standard = by(Timelocks::default());
        assert_eq!(Settlement::Ledger.network_id(founding), founding);
        assert_ne!(standard, founding);
        assert_ne!(by(Timelocks { gap_blocks: 144, ..Timelocks::default() }), standard);
    }

    #[test]
    fn a_gap_under_sixty_blocks_is_refused() {
        assert_eq!(Timelocks::new(60, 80), Some(Timelocks::default()));
        assert_eq!(Timelocks::new(60, 59), None);
        assert_eq!(Timelocks::new(59, 80), None);
        assert_eq!(Timelocks::new(60, 241), None);
    }

    #[test]
    fn a_payment_secret_is_not_printed() {
        assert_eq!(format!("{:?}", PaymentSecret::new([7; 32])), "PaymentSecret(..)");
    }
}
