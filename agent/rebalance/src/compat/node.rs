//! A Lightning node that pays itself, for programs that supply their own.

pub use crate::engine::node::{
    Arrival, Channel, ChannelAliases, Error, FailureReason as Why, Graph, HopResult, Info,
    OpenHtlc, Payment, PaymentStatus as Standing, Result, ResultOf, SendResult as End,
};

use crate::engine::Payer;
use async_trait::async_trait;

/// The HTLC with which a circular payment is expected to return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// The payment hash.
    pub hash: [u8; 32],
    /// The exact amount of the HTLC.
    pub msat: u64,
    /// The last channel of the route.
    pub channel: u64,
    /// The earliest block height at which the HTLC may expire.
    pub expiry: u32,
}

/// A Lightning node that pays itself.
#[async_trait]
pub trait Node: Send + Sync {
    /// Returns the node's public key, alias and block height.
    async fn info(&self) -> Result<Info>;
    /// Succeeds if the node is synced to the chain and can hold an HTLC for verification. Called
    /// before every payment.
    async fn ready(&self) -> Result<()> {
        Ok(())
    }
    /// Lists the node's open channels.
    async fn channels(&self) -> Result<Vec<Channel>>;
    /// Lists the alias ids and funding outpoints of the node's channels.
    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(Vec::new())
    }
    /// Lists the funding outpoints of all channels in the graph, or `None` if the node lacks them.
    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }
    /// The public graph, our own channels included. Their `max_msat` respects the limits on the
    /// amount in flight.
    async fn graph(&self) -> Result<Graph>;
    /// Lists the per-hop results of the node's past payments, such as lnd's mission control. They
    /// are only hints, so the list is empty if the node keeps none or denies access.
    async fn hop_results(&self) -> Vec<HopResult> {
        Vec::new()
    }
    /// Whether the node's graph has inbound fees. Only lnd reads them from gossip.
    fn sees_inbound_fees(&self) -> bool {
        true
    }
    /// Prepares to hold an incoming HTLC of exactly `msat`, and returns the payment secret.
    async fn hold(&self, hash: [u8; 32], msat: u64) -> Result<[u8; 32]>;
    /// Prepares to hold the HTLC that `due` describes, and returns the payment secret. For nodes
    /// that need the incoming channel and expiry, which [`Self::hold`] lacks.
    async fn expect(&self, due: &Due) -> Result<[u8; 32]> {
        self.hold(due.hash, due.msat).await
    }
    /// Prepares to hold an HTLC that may also arrive on one of `channels`. A node that holds HTLCs
    /// from any channel need not implement this.
    async fn expect_on_any(&self, due: &Due, _channels: &[u64]) -> Result<[u8; 32]> {
        self.expect(due).await
    }
    /// Prepares to hold an HTLC like [`Self::expect_on_any`], and labels the payment in the node's
    /// records. The label never leaves the node.
    #[doc(hidden)]
    async fn expect_labelled(&self, due: &Due, channels: &[u64], _label: &str) -> Result<[u8; 32]> {
        self.expect_on_any(due, channels).await
    }
    /// Sends a payment and waits until it settles or fails. Never sends a hash twice.
    async fn send(&self, payment: &Payment) -> Result<End>;
    /// Waits until an incoming HTLC with this payment hash is held.
    async fn arrival(&self, hash: [u8; 32]) -> Result<Arrival>;
    /// Settles the held HTLC, which reveals the preimage to the route.
    async fn settle(&self, preimage: [u8; 32]) -> Result<()>;
    /// Fails back the held HTLC, and any that arrives later with this hash. Idempotent.
    async fn cancel(&self, hash: [u8; 32]) -> Result<()>;
    /// Returns the status of a payment, including one sent by an earlier run.
    async fn standing(&self, hash: [u8; 32]) -> Result<Standing>;
    /// Deletes the records of a failed payment of ours, as far as the node permits. Called only
    /// after the failure is journaled.
    async fn delete_failed(&self, _hash: [u8; 32]) -> Result<()> {
        Ok(())
    }
    /// The [`Payer`] that this node wraps, if any, so that the payment engine can call it directly.
    #[doc(hidden)]
    fn as_payer(&self) -> Option<&dyn Payer> {
        None
    }
}
