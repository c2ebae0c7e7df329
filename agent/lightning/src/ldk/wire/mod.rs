//! The control protocol of a `debal-ldk` process, which has one JSON object on each line.
//!
//! The first line of a connection is the access token. The response to each request is either
//! `{"ok": …}` or `{"error": …}`. Amounts are in msat unless their name says sat, and hashes and
//! secrets are hex.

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

/// The size limit of a request.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;
/// The size limit of a response. The largest is a block with many transactions.
pub(crate) const MAX_ANSWER_BYTES: usize = 16 << 20;
/// The fee of a funding transaction with one input and two outputs, at over 1 sat per byte.
pub const FUNDING_FEE_SAT: u64 = 400;

/// A request to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum NodeRequest {
    /// Return the node's [`NodeInfo`].
    Info {},
    /// List the open channels.
    Channels {},
    /// Settle a held HTLC.
    Claim {
        /// The preimage.
        #[serde(with = "hex32")]
        secret: Secret,
    },
    /// Fail a held HTLC back.
    GiveBack {
        /// The payment hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Return the state of the incoming and the outgoing HTLC with a payment hash.
    State {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Sign a text with the node's key.
    Sign {
        /// The text.
        text: String,
    },
    /// Connect to a peer, now and whenever the connection is lost.
    Connect {
        /// The peer's key.
        peer: NodeKey,
        /// The peer's address.
        address: SocketAddr,
    },
    /// Open a channel from the node's own coins.
    Open {
        /// The peer's key.
        peer: NodeKey,
        /// The channel's capacity.
        capacity_sat: u64,
        /// The amount that is pushed to the peer.
        peer_msat: u64,
    },
    /// Set the node's forwarding policy for a channel.
    Policy {
        /// The channel.
        channel: ChannelId,
        /// The base fee.
        base_msat: u32,
        /// The proportional fee, in parts per million.
        ppm: u32,
        /// Blocks between the incoming and the outgoing HTLC; LDK takes 48 at least.
        cltv: u16,
    },
    /// List the channels that the node knows from gossip.
    Network {},
    /// Create an invoice, which is settled as soon as it is paid.
    Invoice {
        /// The exact amount.
        amount_msat: u64,
    },
    /// Pay an invoice: the node finds routes, learns from failures, and may split.
    Pay {
        /// The invoice.
        invoice: Invoice,
        /// The time for which new routes are tried.
        limit_ms: u64,
        /// The fee limit.
        max_fee_msat: u64,
    },
    /// Pay an invoice along exactly this route.
    PayRoute {
        /// The invoice. The node's own makes this a circular payment.
        invoice: Invoice,
        /// The route.
        hops: Vec<Hop>,
    },
    /// Return the node's [`LedgerFields`].
    Ledger {},
}

/// The wire form of [`Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldFields {
    /// Payment hash.
    #[serde(with = "hex32")]
    pub hash: LockHash,
    /// The incoming channel.
    pub channel: ChannelId,
    /// The exact amount.
    pub amount_msat: Msat,
    /// The minimum expiry height.
    pub expiry: Height,
}

impl From<Hold> for HoldFields {
    fn from(Hold { hash, channel, amount_msat, expiry }: Hold) -> Self {
        Self { hash, channel, amount_msat, expiry }
    }
}

/// The response to a request to hold an HTLC.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ready {
    /// The payment secret that the payer must include.
    #[serde(with = "hex32")]
    pub payment_secret: PaymentSecret,
}

/// The response to `info`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The node's public key.
    pub key: NodeKey,
    /// The node's alias.
    pub alias: String,
    /// LDK and its version.
    pub implementation: String,
    /// Always `regtest`.
    pub chain: String,
    /// The block height.
    pub height: Height,
    /// Whether the node is synced to the chain.
    pub synced: bool,
    /// The address for Lightning peers.
    pub peers_at: SocketAddr,
    /// The script that its coins are paid to, hex.
    pub wallet_script: String,
}

/// The response to `channels`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelList {
    /// The block height at which the channels were read.
    pub height: Height,
    /// The channels, in ascending order of id.
    pub channels: Vec<ChannelFields>,
}

/// One open channel, with the fields of [`crate::node::LightningChannel`].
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

/// The response to `state`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateFields {
    /// The incoming HTLC.
    pub incoming: IncomingFields,
    /// The outgoing HTLC.
    pub outgoing: OutgoingFields,
}

/// The wire form of [`Incoming`].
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

/// The wire form of [`Outgoing`].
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

/// The response to `open`. The funding transaction is not confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    /// Transaction id and output that fund it.
    pub funding: String,
    /// The fee of the funding transaction.
    pub chain_fee_sat: u64,
}

/// The fields of an invoice, without the BOLT 11 encoding.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Invoice {
    /// The payee's key.
    pub payee: NodeKey,
    /// Payment hash.
    #[serde(with = "hex32")]
    pub hash: LockHash,
    /// The payment secret that the payer must include.
    #[serde(with = "hex32")]
    pub payment_secret: PaymentSecret,
    /// The amount.
    pub amount_msat: u64,
}

/// One hop of a route: over `channel` to `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hop {
    /// The channel.
    pub channel: ChannelId,
    /// The node that receives the HTLC.
    pub to: NodeKey,
    /// The forwarding fee of `to`; 0 at the payee.
    pub fee_msat: u64,
    /// The CLTV delta of `to`, which at the payee is the final delta.
    pub cltv: u32,
}

/// The result of a payment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Paid {
    /// Whether the payee has the amount.
    pub succeeded: bool,
    /// The cause of a failure, in snake case.
    pub reason: Option<String>,
    /// The routing fees.
    pub fee_msat: u64,
    /// The length of the longest route that succeeded.
    pub hops: u64,
    /// Parts that arrived.
    pub parts: u64,
    /// Parts sent, failed ones included.
    pub attempts: u64,
    /// The payer's estimate that its first route would succeed, in parts per million.
    pub chance_ppm: u64,
    /// The last sixteen failures of parts, in order.
    pub failures: Vec<HopFailure>,
}

/// The place and cause of one part's failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HopFailure {
    /// The position in the route, from 0; `None` if the payee refused, or if it is unknown.
    pub hop: Option<u32>,
    /// The channel that did not carry it.
    pub channel: Option<ChannelId>,
    /// The node's error message.
    pub reason: String,
}

/// The response to `network`.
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
    /// The keys of both ends.
    pub ends: [NodeKey; 2],
    /// Each end's base fee in msat and rate in ppm, once it has announced them.
    pub fees: [Option<(u32, u32)>; 2],
}

/// The response to `ledger`: the node's totals since its creation, across restarts. Summed over all
/// nodes, the amounts paid must equal the amounts received plus the fees earned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerFields {
    /// The amounts and fees of the node's own payments, including those for rebalancing.
    pub paid_msat: u64,
    /// The part of `paid_msat` that is routing fees.
    pub fees_paid_msat: u64,
    /// The amounts that the node has received.
    pub received_msat: u64,
    /// The fees that the node has earned by forwarding.
    pub fees_earned_msat: u64,
    /// Channels that were closed.
    pub closed: Vec<Closed>,
}

/// A closed channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed {
    /// LDK's id of the channel, in hex.
    pub channel: String,
    /// The other end.
    pub peer: Option<NodeKey>,
    /// Whether either side force-closed the channel.
    pub by_force: bool,
    /// LDK's reason for the close.
    pub reason: String,
    /// This node's balance at the close.
    pub local_msat: Option<u64>,
}

/// The reason why a process refused a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Refusal {
    /// There is no such channel.
    UnknownChannel {
        /// The requested channel.
        channel: ChannelId,
    },
    /// The hash was used before.
    HashUsed {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// The payment was not sent.
    NotSent {
        /// The cause.
        message: String,
    },
    /// Nothing is held.
    NotHeld {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// The HTLC was already failed back.
    GivenBack {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// The HTLC was already settled.
    Claimed {
        /// The hash.
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    /// Anything else.
    Refused {
        /// The error message.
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
    fn unknown_operations_and_fields_are_refused() {
        for line in [r#"{"op":"dance"}"#, r#"{"op":"info","why":1}"#, "[]", "{}"] {
            assert!(serde_json::from_str::<NodeRequest>(line).is_err(), "{line}");
        }
    }
}
