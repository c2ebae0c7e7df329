//! The node interface for the rebates of forwarded cycles: its settled forwards, and
//! ordinary invoices to issue and to pay.
//!
//! Unlike [`crate::engine::Payer`], this can pay other nodes. The node never pays one hash twice,
//! but it cannot detect two invoices for the same debt: the caller must check that.

mod cln;
mod lnd;

pub use cln::ClnRebates;
pub use lnd::LndRebates;

use crate::engine::node::{Error, Result};
use crate::search::graph::Hop;
use async_trait::async_trait;
use debal_types::NodeKey;
use std::collections::BTreeSet;

/// Longest invoice accepted, in bytes.
pub(crate) const MAX_INVOICE_BYTES: usize = 4_096;
/// Seconds for which a payment tries new routes.
pub const RETRY_S: u32 = 30;
/// Blocks for which a payment can lock funds, whatever the invoice requests: one week.
pub const MAX_CLTV_DELTA: u32 = 1_008;

/// A settled forward. Channels have the ids of [`crate::engine::Payer::channels`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The incoming channel.
    pub channel_in: u64,
    /// The outgoing channel.
    pub channel_out: u64,
    /// The incoming amount.
    pub amount_in_msat: u64,
    /// The outgoing amount.
    pub amount_out_msat: u64,
    /// Settlement time, in Unix milliseconds by the node's clock.
    pub settled_ms: u64,
}

impl Forward {
    /// A forward from its incoming and outgoing `(channel, msat)`.
    #[must_use]
    pub const fn new(incoming: (u64, u64), outgoing: (u64, u64), settled_ms: u64) -> Self {
        let (channel_in, amount_in_msat) = incoming;
        let (channel_out, amount_out_msat) = outgoing;
        Self { channel_in, channel_out, amount_in_msat, amount_out_msat, settled_ms }
    }
}

/// The terms of a BOLT 11 invoice whose signature is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodedInvoice {
    /// The node that signed the invoice.
    pub payee: NodeKey,
    /// The payment hash.
    pub hash: [u8; 32],
    /// The invoice's amount; 0 if it specifies none.
    pub amount_msat: u64,
    /// Expiry time, in Unix seconds.
    pub expires_s: u64,
}

impl DecodedInvoice {
    /// Creates a decoded invoice from its fields.
    pub const fn new(payee: NodeKey, hash: [u8; 32], amount_msat: u64, expires_s: u64) -> Self {
        Self { payee, hash, amount_msat, expires_s }
    }
}

/// The state of one of our invoices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvoiceState {
    /// The node has no such invoice: it was never created, or was deleted, paid or not.
    Unknown,
    /// The invoice can be paid.
    Open,
    /// The invoice was paid in full.
    Paid,
    /// The invoice was cancelled or has expired, unpaid.
    Cancelled,
}

/// The state of one of our payments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PaymentState {
    /// The node has no record of the payment. One that was just requested may still appear.
    Unknown,
    /// The payment is in flight, and may still succeed.
    Pending,
    /// The payee has the amount.
    Succeeded {
        /// The routing fee.
        fee_msat: u64,
    },
    /// Nothing was paid, and no HTLC is pending.
    Failed {
        /// The reason that our node gave for the payment's failure.
        reason: String,
    },
}

/// One of our channels that is not announced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrivateChannel {
    /// The short channel id, as in [`crate::engine::Payer::channels`].
    pub id: u64,
    /// The peer's public key.
    pub peer: NodeKey,
    /// The channel's funding output, `txid:index`.
    pub outpoint: String,
    /// The id by which our node forwards over this channel: our alias, if there is one. lnd and
    /// Core Lightning refuse the real id of a channel that has negotiated aliases.
    pub forward_id: u64,
    /// Our `htlc_maximum_msat` for forwards over this channel; `u64::MAX` on lnd, where the
    /// channel's graph edge already includes that limit.
    pub max_forward_msat: u64,
}

/// The result of a payment over a given route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteAttempt {
    /// The state of the payment.
    pub state: PaymentState,
    /// The index of the hop that failed, if the node reports it.
    pub failed_hop: Option<usize>,
}

/// Blocks added to the invoice's final CLTV delta, in case a block is mined during the payment.
const PADDING_BLOCKS: u32 = 3;

/// Returns an invoice's payment secret, and `hops` with its final CLTV delta added to each hop.
fn complete_route(
    invoice: &str,
    terms: &DecodedInvoice,
    hops: &[Hop],
) -> Result<([u8; 32], Vec<Hop>)> {
    let last = debal_lightning::node::invoice::final_hop(invoice)
        .ok_or_else(|| Error::Refused("the invoice has no payment secret".to_owned()))?;
    let blocks = last.cltv_delta.saturating_add(PADDING_BLOCKS);
    let hops: Vec<Hop> =
        hops.iter().map(|hop| Hop { delta: hop.delta.saturating_add(blocks), ..*hop }).collect();

    let pays_invoice = |hop: &Hop| hop.to == terms.payee && hop.amount_msat == terms.amount_msat;
    if !hops.last().is_some_and(pays_invoice) {
        return Err(Error::Refused("the route does not pay the invoice".to_owned()));
    }
    if hops.iter().any(|hop| hop.delta > MAX_CLTV_DELTA) {
        return Err(Error::Refused("the route would lock the amount for over a week".to_owned()));
    }
    Ok((last.secret, hops))
}

/// A Lightning node that issues and pays rebate invoices.
///
/// After an error, the state of a payment or an invoice is unknown: query it.
#[async_trait]
pub trait RebateNode: Send + Sync {
    /// All forwards that settled at or after a Unix second, oldest first.
    ///
    /// A forward is recorded before its incoming HTLC leaves the channel list. lnd writes its
    /// records in batches, so one can be missing for a moment, or for good after a crash.
    async fn forwards(&self, since_s: u64) -> Result<Vec<Forward>>;

    /// Our open channels that are public.
    async fn public_channels(&self) -> Result<BTreeSet<u64>>;

    /// Our open channels that are private.
    async fn private_channels(&self) -> Result<Vec<PrivateChannel>> {
        Ok(Vec::new())
    }

    /// Pays an invoice over `hops`, whose CLTV deltas exclude the invoice's final delta. Sends
    /// nothing if a payment with the same hash is pending or settled.
    async fn pay_over(&self, _invoice: &str, _hops: &[Hop], _height: u32) -> Result<RouteAttempt> {
        Err(Error::Refused("this node pays only over routes of its own choice".to_owned()))
    }

    /// Creates an invoice and returns its BOLT 11 text. Repeatable: while the node has an invoice
    /// for this preimage, that one is returned.
    async fn create_invoice(
        &self,
        preimage: [u8; 32],
        amount_msat: u64,
        description: &str,
        expiry_s: u32,
    ) -> Result<String>;

    /// The state of one of our invoices.
    async fn invoice_state(&self, hash: [u8; 32]) -> Result<InvoiceState>;

    /// Cancels an invoice unless it is paid, and returns its final state, never
    /// [`InvoiceState::Open`]. Some nodes delete a cancelled invoice, so it is unknown afterwards.
    async fn cancel_invoice(&self, hash: [u8; 32]) -> Result<InvoiceState>;

    /// Decodes an invoice as the node would pay it. Anything but a plain BOLT 11 invoice is
    /// refused.
    async fn decode_invoice(&self, invoice: &str) -> Result<DecodedInvoice>;

    /// Pays an invoice over routes of the node's choice, and waits about [`RETRY_S`] for the
    /// result. If a payment with its hash is pending or settled, only returns that payment's state.
    async fn pay_invoice(&self, invoice: &str, max_fee_msat: u64) -> Result<PaymentState>;

    /// The state of one of our payments.
    async fn payment_state(&self, hash: [u8; 32]) -> Result<PaymentState>;

    /// Whether the node has neither a payment nor an invoice with this hash.
    async fn is_unused(&self, hash: [u8; 32]) -> Result<bool> {
        Ok(self.payment_state(hash).await? == PaymentState::Unknown
            && self.invoice_state(hash).await? == InvoiceState::Unknown)
    }
}

/// Refuses a peer's text unless it has the form of a BOLT 11 invoice. Core Lightning would also
/// pay an offer, or look up a name.
///
/// # Errors
/// [`Error::Refused`] for any other text.
pub fn check_invoice_text(invoice: &str) -> Result<()> {
    let chain = ["lnbc", "lntb", "lnsb"].iter().any(|prefix| invoice.starts_with(prefix));
    let plain = invoice.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    if chain && plain && invoice.len() <= MAX_INVOICE_BYTES {
        return Ok(());
    }
    Err(Error::Refused(format!("not a BOLT 11 invoice of at most {MAX_INVOICE_BYTES} bytes")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bolt_11_text_reaches_the_node() {
        assert_eq!(check_invoice_text("lnbcrt10n1pexample"), Ok(()));
        let long = format!("lnbc{}", "q".repeat(MAX_INVOICE_BYTES));
        for text in ["", "lno1qexample", "lni1qexample", "lnbc@example.org", "lnbc1/..", &long] {
            assert!(check_invoice_text(text).is_err(), "{text}");
        }
    }
}
