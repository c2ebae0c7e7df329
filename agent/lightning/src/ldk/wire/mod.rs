//! The words between a `debal-ldk` process and whoever asks it: one JSON object a line.
//!
//! The first line of a connection is the token. Each request is answered by `{"ok": …}` or
//! `{"error": …}`. Amounts are msat unless their name says satoshi; hashes and secrets are hex.

mod chain;
pub mod hex32;
pub mod peers;
pub mod routing;

pub use chain::{ChainAudit, ChainRequest, Coin, TreasuryOutput};

use crate::ldk::{Hold, Incoming, LegState, Outgoing};
use crate::node::Error;
use debal_crypto::{LockHash, Secret};
use debal_types::{ChannelId, Msat, NodeKey};
use debal_types::{Height, PaymentSecret};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Longest request a process reads.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;
/// Longest answer a client reads: a block with many transactions.
pub(crate) const MAX_ANSWER_BYTES: usize = 16 << 20;
/// What a node's transaction that funds a channel pays the miner: one input, two outputs, more than
/// a satoshi a byte.
pub const FUNDING_FEE_SAT: u64 = 400;

/// What a node can be asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum NodeRequest {
    /// Who it is.
    Info {},
    /// Its open channels.
    Channels {},
    /// Claim a held leg.
    Claim {
        /// What opens it.
        #[serde(with = "hex32")]
        secret: Secret,
    },
    /// Give a held leg back.
    GiveBack {
        /// Its hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Both legs under a hash.
    State {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Every leg that it ever had.
    Legs {
        /// Only those that are held or in flight.
        open: bool,
    },
    /// Sign a text with the node's key.
    Sign {
        /// The text.
        text: String,
    },
    /// Connect to a peer, now and whenever the connection is lost.
    Connect {
        /// Its key.
        peer: NodeKey,
        /// Where it listens.
        address: SocketAddr,
    },
    /// Open a channel from the node's own coins.
    Open {
        /// With whom.
        peer: NodeKey,
        /// Its capacity.
        capacity_sat: u64,
        /// What the peer owns from the start.
        peer_msat: u64,
    },
    /// Set what the node asks for payments that leave it over a channel.
    Policy {
        /// The channel.
        channel: ChannelId,
        /// Fixed part.
        base_msat: u32,
        /// Millionths of the amount.
        ppm: u32,
        /// Blocks between the incoming and the outgoing HTLC; LDK takes 48 at least.
        cltv: u16,
    },
    /// What the node knows of the network by gossip.
    Network {},
    /// An invoice for a payment of any number of hops; it is claimed when it comes.
    Invoice {
        /// Exactly so much.
        amount_msat: u64,
    },
    /// Pay an invoice: the node finds routes, learns from failures, and may split.
    Pay {
        /// What to pay.
        invoice: Invoice,
        /// Time for new routes.
        limit_ms: u64,
        /// Most fee.
        max_fee_msat: u64,
    },
    /// Pay an invoice along exactly this route.
    PayRoute {
        /// What to pay; the node's own makes it a circular payment.
        invoice: Invoice,
        /// The route.
        hops: Vec<Hop>,
    },
    /// What went through its hands.
    Ledger {},
    /// End the process after everything is on disk.
    Stop {},
}

/// [`Hold`] as it travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldFields {
    /// Payment hash.
    #[serde(with = "hex32")]
    pub hash: LockHash,
    /// By this channel.
    pub channel: ChannelId,
    /// Exactly so much.
    pub amount_msat: Msat,
    /// Not expiring before.
    pub expiry: Height,
}

impl From<Hold> for HoldFields {
    fn from(Hold { hash, channel, amount_msat, expiry }: Hold) -> Self {
        Self { hash, channel, amount_msat, expiry }
    }
}

/// Answer of `hold`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ready {
    /// For the leg's payer.
    #[serde(with = "hex32")]
    pub payment_secret: PaymentSecret,
}

/// Answer of `info`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Key.
    pub key: NodeKey,
    /// Name.
    pub alias: String,
    /// LDK and its version.
    pub implementation: String,
    /// Always `regtest`.
    pub chain: String,
    /// Newest block.
    pub height: Height,
    /// Whether it follows the chain.
    pub synced: bool,
    /// Where peers reach it.
    pub peers_at: SocketAddr,
    /// The script that its coins are paid to, hex.
    pub wallet_script: String,
}

/// Answer of `channels`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelList {
    /// Newest block when they were read.
    pub height: Height,
    /// Ascending by id.
    pub channels: Vec<ChannelFields>,
}

/// One open channel; the words of [`crate::node::LightningChannel`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct ChannelFields {
    pub channel: ChannelId,
    pub peer: NodeKey,
    pub capacity_msat: Msat,
    pub local_msat: Msat,
    pub remote_msat: Msat,
    pub can_send_msat: Msat,
    pub can_receive_msat: Msat,
    pub usable: bool,
    pub open_htlcs: u32,
    /// Transaction id and output that fund it.
    pub funding: String,
}

/// Answer of `state`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateFields {
    /// The leg that pays the node.
    pub incoming: IncomingFields,
    /// The leg that it pays.
    pub outgoing: OutgoingFields,
}

/// One of the answers of `legs`: both legs under a hash.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LegFields {
    /// The hash.
    #[serde(with = "hex32")]
    pub hash: LockHash,
    /// How they stand.
    #[serde(flatten)]
    pub state: StateFields,
}

/// [`Incoming`] as it travels.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum IncomingFields {
    Unknown,
    Waiting,
    Held { channel: ChannelId, amount_msat: Msat, expiry: Height },
    Claimed,
    GivenBack,
}

/// [`Outgoing`] as it travels.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum OutgoingFields {
    Unknown,
    InFlight,
    Paid {
        #[serde(with = "hex32")]
        secret: Secret,
    },
    Failed {
        reason: String,
    },
}

impl From<StateFields> for LegState {
    fn from(fields: StateFields) -> Self {
        let incoming = match fields.incoming {
            IncomingFields::Unknown => Incoming::Unknown,
            IncomingFields::Waiting => Incoming::Waiting,
            IncomingFields::Held { channel, amount_msat, expiry } => {
                Incoming::Held { channel, amount_msat, expiry }
            }
            IncomingFields::Claimed => Incoming::Claimed,
            IncomingFields::GivenBack => Incoming::GivenBack,
        };
        let outgoing = match fields.outgoing {
            OutgoingFields::Unknown => Outgoing::Unknown,
            OutgoingFields::InFlight => Outgoing::InFlight,
            OutgoingFields::Paid { secret } => Outgoing::Paid { secret },
            OutgoingFields::Failed { reason } => Outgoing::Failed { reason },
        };
        Self { incoming, outgoing }
    }
}

/// Answer of `open`: the channel is on its way to a block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    /// Transaction id and output that fund it.
    pub funding: String,
    /// What the funding transaction pays the miner.
    pub chain_fee_sat: u64,
}

/// An invoice, without BOLT 11's letters around it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Invoice {
    /// Who is paid.
    pub payee: NodeKey,
    /// Payment hash.
    #[serde(with = "hex32")]
    pub hash: LockHash,
    /// What the payee's node demands.
    #[serde(with = "hex32")]
    pub payment_secret: PaymentSecret,
    /// Amount.
    pub amount_msat: u64,
}

/// One hop of a route: over `channel` to `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The channel.
    pub channel: ChannelId,
    /// Its far end.
    pub to: NodeKey,
    /// What `to` keeps for passing the payment on; 0 at the payee.
    pub fee_msat: u64,
    /// Blocks that `to` wants between its incoming and its outgoing HTLC; the payee: until expiry.
    pub cltv: u32,
}

/// How a payment ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Paid {
    /// Whether the payee has the amount.
    pub succeeded: bool,
    /// Why not, in snake case.
    pub reason: Option<String>,
    /// Fees paid to the nodes between.
    pub fee_msat: u64,
    /// Most hops of a part that arrived.
    pub hops: u64,
    /// Parts that arrived.
    pub parts: u64,
    /// Parts sent, failed ones included.
    pub attempts: u64,
    /// How likely the payer took its first route to be, millionths.
    pub chance_ppm: u64,
    /// Where parts failed, in their order; the last sixteen.
    pub failures: Vec<HopFailure>,
}

/// Where one part of a payment failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HopFailure {
    /// Position in the route, from 0; none if the payee refused or nobody can tell.
    pub hop: Option<u32>,
    /// The channel that did not carry it.
    pub channel: Option<ChannelId>,
    /// In the node's words.
    pub reason: String,
}

/// Answer of `network`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Announced channels.
    pub channels: Vec<Announced>,
}

/// One announced channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announced {
    /// The channel.
    pub channel: ChannelId,
    /// Its ends.
    pub ends: [NodeKey; 2],
    /// Fixed fee and millionths that each end asks, once it has told.
    pub fees: [Option<(u32, u32)>; 2],
}

/// Answer of `ledger`: what a node did since it was made, over restarts too. Sums over all nodes
/// must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerFields {
    /// Amounts and fees of its own payments, legs included.
    pub paid_msat: u64,
    /// Of these, fees.
    pub fees_paid_msat: u64,
    /// Amounts it was paid.
    pub received_msat: u64,
    /// Fees it earned by passing payments on.
    pub fees_earned_msat: u64,
    /// Channels that were closed.
    pub closed: Vec<Closed>,
}

/// A closed channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed {
    /// LDK's id of it, hex.
    pub channel: String,
    /// The other end.
    pub peer: Option<NodeKey>,
    /// Closed without the peer's consent, by either side.
    pub by_force: bool,
    /// In LDK's words.
    pub reason: String,
    /// What was this node's.
    pub local_msat: Option<u64>,
}

/// Why a process did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Refusal {
    /// There is no such channel.
    UnknownChannel {
        /// The channel asked for.
        channel: ChannelId,
    },
    /// The hash was used before.
    HashUsed {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Nothing left the node.
    NotSent {
        /// Why.
        message: String,
    },
    /// Nothing is held.
    NotHeld {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// It went back.
    GivenBack {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// It is claimed.
    Claimed {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Anything else.
    Refused {
        /// What is wrong, and what would help.
        message: String,
    },
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::UnknownChannel { channel } => Self::UnknownChannel(channel),
            Refusal::HashUsed { hash } => Self::HashUsed(hash),
            Refusal::NotSent { message } => Self::NotSent(message),
            Refusal::NotHeld { hash } => Self::NotHeld(hash),
            Refusal::GivenBack { hash } => Self::GivenBack(hash),
            Refusal::Claimed { hash } => Self::Claimed(hash),
            Refusal::Refused { message } => Self::Refused(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_travels_as_hex_and_is_never_printed() {
        let request = NodeRequest::Claim { secret: Secret::new([0xab; 32]) };
        let line = serde_json::to_string(&request).unwrap();
        assert_eq!(line, format!(r#"{{"op":"claim","secret":"{}"}}"#, "ab".repeat(32)));
        assert!(!format!("{request:?}").contains("ab"), "{request:?}");
        let wrong = serde_json::from_str::<NodeRequest>(r#"{"op":"claim","secret":"feed"}"#);
        assert!(!wrong.unwrap_err().to_string().contains("feed"));
    }

    #[test]
    fn unknown_words_are_refused() {
        for line in [r#"{"op":"dance"}"#, r#"{"op":"info","why":1}"#, "[]", "{}"] {
            assert!(serde_json::from_str::<NodeRequest>(line).is_err(), "{line}");
        }
    }
}
