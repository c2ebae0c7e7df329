//! The calls with which the agent rebalances and pays on an LDK node, and with which tests inject
//! faults. The requests are defined in [`crate::ldk::wire::routing`]. Each may be repeated after a
//! lost response.
use crate::ldk::Hold;
use crate::ldk::node::{LdkNode, TIMEOUT};
use crate::ldk::wire::Ready;
use crate::ldk::wire::routing::{
    ChannelDetails, FailedForward, Graph, History, InvoiceStatus, InvoiceTerms, PaymentStatus,
    RouteFailure, RouteHtlc, RoutingRequest, SettledForward,
};
use debal_crypto::{LockHash, Secret};
use debal_types::ChannelId;
use debal_types::PaymentSecret;

type Result<T> = std::result::Result<T, crate::ldk::CallError>;

impl LdkNode {
    /// Open channels with their policies and pending HTLCs.
    pub async fn channel_details(&self) -> Result<Vec<ChannelDetails>> {
        self.0.ask(&RoutingRequest::ChannelDetails {}, TIMEOUT).await
    }

    /// The public graph.
    pub async fn graph(&self) -> Result<Graph> {
        self.0.ask(&RoutingRequest::Graph {}, TIMEOUT).await
    }

    /// The forwards that settled at or after a Unix millisecond, oldest first.
    pub async fn forwards(&self, since_ms: u64) -> Result<Vec<SettledForward>> {
        self.0.ask(&RoutingRequest::Forwards { since_ms }, TIMEOUT).await
    }

    /// Prepares to hold an HTLC. Any channel with the same peer may deliver the HTLC:
    /// a forwarding node chooses among parallel channels.
    pub async fn hold_from_peer(&self, hold: Hold) -> Result<PaymentSecret> {
        let ready: Ready = self.0.ask(&RoutingRequest::HoldFromPeer(hold.into()), TIMEOUT).await?;
        Ok(ready.payment_secret)
    }

    /// Sends a payment over exactly this route, unless the hash was sent before. Its result is
    /// the outgoing half of [`Self::state`].
    pub async fn send_to_route(
        &self,
        hash: LockHash,
        payment_secret: PaymentSecret,
        htlcs: Vec<RouteHtlc>,
    ) -> Result<()> {
        self.0.ask(&RoutingRequest::SendToRoute { hash, payment_secret, htlcs }, TIMEOUT).await
    }

    /// The failure, if any, of a payment that was sent with `send_to_route`.
    pub async fn route_failure(&self, hash: LockHash) -> Result<Option<RouteFailure>> {
        self.0.ask(&RoutingRequest::RouteFailure { hash }, TIMEOUT).await
    }

    /// Creates a BOLT 11 invoice, or returns the one that this preimage has.
    pub async fn create_invoice(
        &self,
        preimage: Secret,
        amount_msat: u64,
        description: String,
        expiry_s: u32,
    ) -> Result<String> {
        self.0
            .ask(
                &RoutingRequest::CreateInvoice { preimage, amount_msat, description, expiry_s },
                TIMEOUT,
            )
            .await
    }

    /// The state of an invoice from `create_invoice`.
    pub async fn invoice_state(&self, hash: LockHash) -> Result<Option<InvoiceStatus>> {
        self.0.ask(&RoutingRequest::InvoiceState { hash, cancel: false }, TIMEOUT).await
    }

    /// Cancels an invoice unless it is paid, fails its parts back, and returns its state.
    pub async fn cancel_invoice(&self, hash: LockHash) -> Result<Option<InvoiceStatus>> {
        self.0.ask(&RoutingRequest::InvoiceState { hash, cancel: true }, TIMEOUT).await
    }

    /// Decodes a BOLT 11 invoice.
    pub async fn decode_invoice(&self, invoice: String) -> Result<InvoiceTerms> {
        self.0.ask(&RoutingRequest::DecodeInvoice { invoice }, TIMEOUT).await
    }

    /// Starts to pay a BOLT 11 invoice, unless its hash is pending or paid.
    pub async fn pay_invoice(
        &self,
        invoice: String,
        max_fee_msat: u64,
        max_cltv_delta: u32,
        retry_s: u32,
    ) -> Result<()> {
        self.0
            .ask(
                &RoutingRequest::PayInvoice { invoice, max_fee_msat, max_cltv_delta, retry_s },
                TIMEOUT,
            )
            .await
    }

    /// The state of a payment that was started with `pay_invoice`.
    pub async fn payment_state(&self, hash: LockHash) -> Result<Option<PaymentStatus>> {
        self.0.ask(&RoutingRequest::PaymentState { hash }, TIMEOUT).await
    }

    /// The node's sent and received rebalancing payments.
    pub async fn history(&self) -> Result<History> {
        self.0.ask(&RoutingRequest::History {}, TIMEOUT).await
    }

    /// Injects a fault: drops all peer connections, and makes none for this long.
    pub async fn disconnect(&self, duration_ms: u64) -> Result<()> {
        self.0.ask(&RoutingRequest::Disconnect { duration_ms }, TIMEOUT).await
    }

    /// Injects a fault: while it is enabled, [`Self::send_to_route`] and [`Self::route_failure`]
    /// wait for [`Self::resume`].
    pub async fn intercept(&self, enabled: bool) -> Result<()> {
        self.0.ask(&RoutingRequest::Intercept { enabled }, TIMEOUT).await
    }

    /// The first HTLC of each payment that `intercept` is holding back.
    pub async fn intercepted(&self) -> Result<Vec<RouteHtlc>> {
        self.0.ask(&RoutingRequest::Intercepted {}, TIMEOUT).await
    }

    /// Sends the waiting payment whose first HTLC has this amount.
    pub async fn resume(&self, amount_msat: u64) -> Result<()> {
        self.0.ask(&RoutingRequest::Resume { amount_msat }, TIMEOUT).await
    }

    /// Announces a channel's largest HTLC. LDK does not enforce it.
    pub async fn set_max_htlc(&self, channel: ChannelId, max_msat: u64) -> Result<()> {
        self.0.ask(&RoutingRequest::SetMaxHtlc { channel, max_msat }, TIMEOUT).await
    }

    /// The factor by which the node's network runs faster than real time.
    pub async fn clock_scale(&self) -> Result<u32> {
        self.0.ask(&RoutingRequest::ClockScale {}, TIMEOUT).await
    }

    /// Has the node's router forget the results of its earlier payments.
    pub async fn reset_scorer(&self) -> Result<()> {
        self.0.ask(&RoutingRequest::ResetScorer {}, TIMEOUT).await
    }

    /// The forwards that failed after `since_us`, in Unix microseconds, oldest first. If there are
    /// none yet, the node waits a while before it responds.
    pub async fn failed_forwards(&self, since_us: u64) -> Result<Vec<FailedForward>> {
        self.0.ask(&RoutingRequest::FailedForwards { since_us }, TIMEOUT).await
    }

    /// Whether the node has given a payment up, and only waits for its parts to return.
    pub async fn is_abandoned(&self, hash: LockHash) -> Result<bool> {
        self.0.ask(&RoutingRequest::IsAbandoned { hash }, TIMEOUT).await
    }

    /// Injects a fault: the node never pays a BOLT 11 invoice again.
    pub async fn refuse_to_pay(&self) -> Result<()> {
        self.0.ask(&RoutingRequest::RefuseToPay {}, TIMEOUT).await
    }
}
