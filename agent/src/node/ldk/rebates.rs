//! Rebates on an LDK node.

use super::{Backoff, call_error};
use async_trait::async_trait;
use debal_crypto::{LockHash, Secret};
use debal_lightning::ldk::LdkNode;
use debal_lightning::ldk::wire::routing::{InvoiceStatus, PaymentStatus, SettledForward};
use debal_rebalance::engine::node::Result;
use debal_rebalance::rebates::{
    DecodedInvoice, Forward, InvoiceState, MAX_CLTV_DELTA, PaymentState, RETRY_S, RebateNode,
    check_invoice_text,
};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

pub(crate) struct LdkRebates(pub(crate) LdkNode);

const fn invoice_state(status: Option<InvoiceStatus>) -> InvoiceState {
    match status {
        None => InvoiceState::Unknown,
        Some(InvoiceStatus::Open) => InvoiceState::Open,
        Some(InvoiceStatus::Paid) => InvoiceState::Paid,
        Some(InvoiceStatus::Cancelled) => InvoiceState::Cancelled,
    }
}

#[async_trait]
impl RebateNode for LdkRebates {
    async fn forwards(&self, since_s: u64) -> Result<Vec<Forward>> {
        let read = |forward: SettledForward| {
            Forward::new(
                (forward.channel_in.0, forward.amount_out_msat.saturating_add(forward.fee_msat)),
                (forward.channel_out.0, forward.amount_out_msat),
                forward.settled_us / 1_000,
            )
        };
        let forwards = self.0.forwards(since_s.saturating_mul(1_000)).await.map_err(call_error)?;
        Ok(forwards.into_iter().map(read).collect())
    }

    async fn public_channels(&self) -> Result<BTreeSet<u64>> {
        let channels = self.0.channel_details().await.map_err(call_error)?.into_iter();
        Ok(channels
            .filter(|channel| channel.announced)
            .map(|channel| channel.fields.channel.0)
            .collect())
    }

    async fn create_invoice(
        &self,
        preimage: [u8; 32],
        amount_msat: u64,
        description: &str,
        expiry_s: u32,
    ) -> Result<String> {
        let preimage = Secret::new(preimage);
        let created =
            self.0.create_invoice(preimage, amount_msat, description.to_owned(), expiry_s);
        created.await.map_err(call_error)
    }

    async fn invoice_state(&self, hash: [u8; 32]) -> Result<InvoiceState> {
        self.0.invoice_state(LockHash(hash)).await.map(invoice_state).map_err(call_error)
    }

    async fn cancel_invoice(&self, hash: [u8; 32]) -> Result<InvoiceState> {
        self.0.cancel_invoice(LockHash(hash)).await.map(invoice_state).map_err(call_error)
    }

    async fn decode_invoice(&self, invoice: &str) -> Result<DecodedInvoice> {
        check_invoice_text(invoice)?;
        let terms = self.0.decode_invoice(invoice.to_owned()).await.map_err(call_error)?;
        Ok(DecodedInvoice::new(terms.payee, terms.hash.0, terms.amount_msat, terms.expires_s))
    }

    async fn pay_invoice(&self, invoice: &str, max_fee_msat: u64) -> Result<PaymentState> {
        let hash = self.decode_invoice(invoice).await?.hash;
        let started = self.0.pay_invoice(invoice.to_owned(), max_fee_msat, MAX_CLTV_DELTA, RETRY_S);
        started.await.map_err(call_error)?;
        let deadline = Instant::now() + Duration::from_secs(RETRY_S.into());
        let mut backoff = Backoff::new();
        loop {
            let state = self.payment_state(hash).await?;
            if state != PaymentState::Pending || Instant::now() >= deadline {
                return Ok(state);
            }
            backoff.pause().await;
        }
    }

    async fn payment_state(&self, hash: [u8; 32]) -> Result<PaymentState> {
        Ok(match self.0.payment_state(LockHash(hash)).await.map_err(call_error)? {
            None => PaymentState::Unknown,
            Some(PaymentStatus::Pending) => PaymentState::Pending,
            Some(PaymentStatus::Succeeded { fee_msat }) => PaymentState::Succeeded { fee_msat },
            Some(PaymentStatus::Failed { reason }) => PaymentState::Failed { reason },
        })
    }
}
