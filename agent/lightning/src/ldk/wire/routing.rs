//! An agent's requests to a routing node: its graph, forwards, circular payments and invoices.

use super::{ChannelFields, HoldFields, hex32};
use debal_crypto::{LockHash, Secret};
use debal_types::PaymentSecret;
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};

/// A request to an LDK node. [`crate::ldk::LdkNode`] has a method for each, which documents it and
/// its response.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs)]
pub enum RoutingRequest {
    ChannelDetails {},
    Graph {},
    Forwards {
        since_ms: u64,
    },
    HoldFromPeer(HoldFields),
    SendToRoute {
        #[serde(with = "hex32")]
        hash: LockHash,
        #[serde(with = "hex32")]
        payment_secret: PaymentSecret,
        htlcs: Vec<RouteHtlc>,
    },
    RouteFailure {
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    CreateInvoice {
        #[serde(with = "hex32")]
        preimage: Secret,
        amount_msat: u64,
        description: String,
        expiry_s: u32,
    },
    InvoiceState {
        #[serde(with = "hex32")]
        hash: LockHash,
        /// Cancel it first, unless it is paid.
        cancel: bool,
    },
    DecodeInvoice {
        invoice: String,
    },
    PayInvoice {
        invoice: String,
        max_fee_msat: u64,
        max_cltv_delta: u32,
        retry_s: u32,
    },
    PaymentState {
        #[serde(with = "hex32")]
        hash: LockHash,
    },
    History {},
    Disconnect {
        duration_ms: u64,
    },
    RefuseToPay {},
    Intercept {
        enabled: bool,
    },
    Intercepted {},
    Resume {
        amount_msat: u64,
    },
    SetMaxHtlc {
        channel: ChannelId,
        max_msat: u64,
    },
    ClockScale {},
    ResetScorer {},
    FailedForwards {
        since_us: u64,
    },
    IsAbandoned {
        #[serde(with = "hex32")]
        hash: LockHash,
    },
}

/// The node's sent and received rebalancing payments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The routes of the `SendToRoute` payments that have succeeded.
    pub succeeded: Vec<Vec<RouteHtlc>>,
    /// The routes of the `SendToRoute` payments in flight.
    pub pending: Vec<Vec<RouteHtlc>>,
    /// The number of `SendToRoute` payments that have failed.
    pub failed: u64,
    /// The amounts of the BOLT 11 invoices that the node paid.
    pub invoices_paid_msat: u64,
    /// The routing fees of those payments.
    pub invoice_fees_msat: u64,
    /// The amounts that the node received for its own BOLT 11 invoices.
    pub invoices_received_msat: u64,
}

/// One of the node's channels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelDetails {
    /// Balances and limits.
    pub fields: ChannelFields,
    /// The peer's alias; empty until it is announced.
    pub peer_alias: String,
    /// Whether it is public.
    pub announced: bool,
    /// Whether the node opened it.
    pub initiator: bool,
    /// The node's and the peer's reserve.
    pub reserves_sat: [u64; 2],
    /// The node's policy.
    pub policy: ChannelPolicy,
    /// The peer's policy, once it is known.
    pub peer_policy: Option<ChannelPolicy>,
    /// Pending HTLCs.
    pub htlcs: Vec<PendingHtlc>,
}

/// An HTLC in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingHtlc {
    /// From the peer to the node.
    pub incoming: bool,
    /// The amount.
    pub amount_msat: u64,
    /// The height at which it expires.
    pub expiry: u32,
}

/// The policy of one direction of a channel, as in a `channel_update`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct ChannelPolicy {
    pub base_msat: u32,
    pub ppm: u32,
    pub cltv_delta: u16,
    pub min_msat: u64,
    pub max_msat: u64,
    pub disabled: bool,
}

/// The public graph.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Graph {
    /// Announced channels.
    pub edges: Vec<GraphEdge>,
    /// Announced aliases.
    pub aliases: Vec<(NodeKey, String)>,
}

/// An announced channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraphEdge {
    /// The channel.
    pub channel: ChannelId,
    /// The value of its funding output.
    pub capacity_sat: u64,
    /// The keys of both ends, the smaller one first.
    pub ends: [NodeKey; 2],
    /// The policy of each end.
    pub policies: [Option<ChannelPolicy>; 2],
}

/// A settled forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettledForward {
    /// The incoming channel.
    pub channel_in: ChannelId,
    /// The outgoing channel.
    pub channel_out: ChannelId,
    /// The outgoing amount.
    pub amount_out_msat: u64,
    /// The fee that it earned.
    pub fee_msat: u64,
    /// Settlement time, in Unix microseconds.
    pub settled_us: u64,
}

/// A forward that has failed for lack of local balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedForward {
    /// The channel on which the HTLC arrived.
    pub channel_in: ChannelId,
    /// The channel on which it should have left.
    pub channel_out: ChannelId,
    /// The HTLC's number in the incoming channel.
    pub htlc_in: u64,
    /// The amount that should have left.
    pub amount_out_msat: u64,
    /// The fee that the forward would have earned.
    pub fee_msat: u64,
    /// The time of the failure, in Unix microseconds.
    pub failed_us: u64,
}

/// One HTLC of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteHtlc {
    /// The channel.
    pub channel: ChannelId,
    /// The node that receives it.
    pub to: NodeKey,
    /// The amount, with the fees of all later hops.
    pub amount_msat: u64,
    /// The HTLC's expiry, in blocks after the next block.
    pub cltv_delta: u32,
}

/// The failing hop and cause of a payment over a given route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteFailure {
    /// The hop that could not be sent; the number of hops if the payee failed it back.
    pub hop: usize,
    /// The cause.
    pub cause: FailureCause,
}

/// Why a payment has failed. LDK does not report BOLT 4's failure code, so the cause is inferred
/// from the node's graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    /// A temporary failure of a channel whose policy the HTLC met.
    Liquidity,
    /// The HTLC did not meet this policy.
    Policy(ChannelPolicy),
    /// The channel is disabled or closed.
    Offline,
    /// The payee failed it back.
    Payee,
    /// Anything else.
    Other,
}

/// The terms of a BOLT 11 invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvoiceTerms {
    /// The node that signed the invoice.
    pub payee: NodeKey,
    /// The payment hash.
    #[serde(with = "hex32")]
    pub hash: LockHash,
    /// The amount; 0 if it has none.
    pub amount_msat: u64,
    /// Expiry time, in Unix seconds.
    pub expires_s: u64,
}

/// The state of one of the node's BOLT 11 invoices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InvoiceStatus {
    /// The invoice can be paid.
    Open,
    /// The invoice was paid.
    Paid,
    /// The invoice was cancelled or has expired.
    Cancelled,
}

/// The state of the node's payment of a BOLT 11 invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum PaymentStatus {
    Pending,
    Succeeded { fee_msat: u64 },
    Failed { reason: String },
}
