//! Issues and pays rebate invoices on Core Lightning. Rebates need no hold plugin.

use super::{
    DecodedInvoice, Forward, InvoiceState, MAX_CLTV_DELTA, PaymentState, PrivateChannel, RETRY_S,
    RebateNode, RouteAttempt, check_invoice_text, complete_route,
};
use crate::engine::cln::decode_hex;
use crate::engine::node::{Error, Result};
use crate::search::graph::Hop;
use async_trait::async_trait;
use debal_lightning::cln::Timeouts;
use debal_lightning::cln::payments::circular;
use debal_lightning::cln::payments::rebates::{Invoice, InvoiceStatus, PayStatus, Rebates};
use debal_liquidity::hex;
use debal_types::ChannelId;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// The delay before a failure of `xpay` is trusted. It can fail while another part of the payment
/// is still queued; after this delay the node lists that part.
const LATE_PARTS_DELAY: Duration = Duration::from_secs(3);

/// Issues and pays rebate invoices on a Core Lightning node.
#[derive(Debug)]
pub struct ClnRebates {
    cln: Rebates,
}

impl ClnRebates {
    /// Creates a client for the node's RPC socket, without connecting yet.
    #[must_use]
    pub fn new(socket: PathBuf) -> Self {
        Self { cln: Rebates::new(socket, Timeouts::default()) }
    }
}

fn state(invoice: Option<&Invoice>) -> InvoiceState {
    match invoice.map(|invoice| invoice.status) {
        None => InvoiceState::Unknown,
        Some(InvoiceStatus::Paid) => InvoiceState::Paid,
        Some(InvoiceStatus::Expired) => InvoiceState::Cancelled,
        Some(_) => InvoiceState::Open,
    }
}

#[async_trait]
impl RebateNode for ClnRebates {
    async fn forwards(&self, since_s: u64) -> Result<Vec<Forward>> {
        let read = |forward: debal_lightning::cln::Forward| {
            Forward::new(
                (forward.channel_in, forward.amount_in_msat),
                (forward.channel_out, forward.amount_out_msat),
                forward.at_ns / 1_000_000,
            )
        };
        Ok(self.cln.forwards(since_s).await?.into_iter().map(read).collect())
    }

    async fn public_channels(&self) -> Result<BTreeSet<u64>> {
        let channels = self.cln.channels().await?.into_iter();
        Ok(channels.filter(|channel| !channel.private).map(|channel| channel.channel_id).collect())
    }

    async fn private_channels(&self) -> Result<Vec<PrivateChannel>> {
        let aliases = self.cln.local_aliases().await?;
        let read = |channel: debal_lightning::cln::Channel| {
            Some(PrivateChannel {
                id: channel.channel_id,
                peer: channel.peer.parse().ok()?,
                forward_id: aliases.get(&channel.channel_id).copied().unwrap_or(channel.channel_id),
                max_forward_msat: channel.our_policy.max_htlc_msat,
                outpoint: channel.point,
            })
        };
        let channels = self.cln.channels().await?.into_iter();
        Ok(channels.filter(|channel| channel.private).filter_map(read).collect())
    }

    async fn pay_over(&self, invoice: &str, hops: &[Hop], _height: u32) -> Result<RouteAttempt> {
        let terms = self.decode_invoice(invoice).await?;
        let (secret, hops) = complete_route(invoice, &terms, hops)?;
        let hop = |hop: &Hop| circular::Hop {
            channel_id: hop.id,
            to: hop.to.to_string(),
            amount_msat: hop.amount_msat,
            delay: hop.delta,
        };
        let hops: Vec<circular::Hop> = hops.iter().map(hop).collect();

        let hash = hex(&terms.hash);
        let failed_hop = self.cln.pay_over(invoice, &hops, &hash, &hex(&secret), RETRY_S).await?;
        Ok(RouteAttempt { state: self.payment_state(terms.hash).await?, failed_hop })
    }

    async fn create_invoice(
        &self,
        preimage: [u8; 32],
        amount_msat: u64,
        description: &str,
        expiry_s: u32,
    ) -> Result<String> {
        let hash = hex(&Sha256::digest(preimage));
        // A repeated call returns the invoice that exists already.
        if let Some(text) = self.cln.invoice(&hash).await?.and_then(|invoice| invoice.bolt11) {
            return Ok(text);
        }
        let label = format!("debal-rebate-{hash}");
        let preimage = hex(&preimage);
        Ok(self.cln.add_invoice(&label, &preimage, amount_msat, description, expiry_s).await?)
    }

    async fn invoice_state(&self, hash: [u8; 32]) -> Result<InvoiceState> {
        Ok(state(self.cln.invoice(&hex(&hash)).await?.as_ref()))
    }

    async fn cancel_invoice(&self, hash: [u8; 32]) -> Result<InvoiceState> {
        let invoice = match self.cln.invoice(&hex(&hash)).await? {
            Some(invoice) if invoice.status == InvoiceStatus::Unpaid => invoice,
            other => return Ok(state(other.as_ref())),
        };
        match self.cln.delete_unpaid_invoice(&invoice.label).await {
            Ok(()) => Ok(InvoiceState::Cancelled),
            // The invoice may have been paid or have expired since it was read.
            Err(error) => match self.invoice_state(hash).await? {
                InvoiceState::Open => Err(error.into()),
                state => Ok(state),
            },
        }
    }

    async fn decode_invoice(&self, invoice: &str) -> Result<DecodedInvoice> {
        check_invoice_text(invoice)?;
        let terms = self.cln.decode(invoice).await?;
        let (payee, hash) = terms
            .payee
            .parse()
            .ok()
            .zip(decode_hex(&terms.hash))
            .ok_or_else(|| Error::Refused("the invoice has no payee or no hash".to_owned()))?;
        Ok(DecodedInvoice::new(payee, hash, terms.amount_msat, terms.expires_s))
    }

    async fn pay_invoice(&self, invoice: &str, max_fee_msat: u64) -> Result<PaymentState> {
        let DecodedInvoice { hash, amount_msat, .. } = self.decode_invoice(invoice).await?;
        // Skip a pending or paid invoice, for which `xpay` would search until it times out.
        if let state @ (PaymentState::Pending | PaymentState::Succeeded { .. }) =
            self.payment_state(hash).await?
        {
            return Ok(state);
        }

        // Core Lightning could choose a channel that a pending splice-out leaves too little to
        // send, so the payment is not started while there is one.
        let total_msat = amount_msat.saturating_add(max_fee_msat);
        if let Some(id) = self.cln.channel_emptied_by_splice(total_msat).await? {
            let reason = format!("it waits until the splice of {} is locked", ChannelId(id));
            return Ok(PaymentState::Failed { reason });
        }

        let paid = self.cln.pay(invoice, max_fee_msat, MAX_CLTV_DELTA, RETRY_S).await;
        if matches!(paid, Err(debal_lightning::cln::Error::Refused { .. })) {
            tokio::time::sleep(LATE_PARTS_DELAY).await;
        }

        // The node's record of the payment takes precedence over the result of the call.
        match (self.payment_state(hash).await?, paid) {
            (state @ (PaymentState::Pending | PaymentState::Succeeded { .. }), _) => Ok(state),
            (_, Err(debal_lightning::cln::Error::Refused { reason, .. })) => {
                Ok(PaymentState::Failed { reason })
            }
            (_, Err(error)) => Err(error.into()),
            (_, Ok(())) => Ok(PaymentState::Pending),
        }
    }

    async fn payment_state(&self, hash: [u8; 32]) -> Result<PaymentState> {
        Ok(match self.cln.payment(&hex(&hash)).await? {
            PayStatus::Unknown => PaymentState::Unknown,
            PayStatus::Complete { fee_msat } => PaymentState::Succeeded { fee_msat },
            PayStatus::Failed => PaymentState::Failed { reason: "every route failed".to_owned() },
            _ => PaymentState::Pending,
        })
    }
}
