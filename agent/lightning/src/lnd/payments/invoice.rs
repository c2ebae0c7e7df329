//! Hold invoices, whose HTLCs lnd holds until they are settled or cancelled.
//!
//! lnd accepts more than the invoice's amount, over any channel. The caller must therefore verify
//! [`Invoice::htlcs`] before it settles.

use super::Payments;
use super::id::{PaymentAddress, PaymentHash, Preimage};
use super::method::{
    ADD_HOLD_INVOICE, CANCEL_INVOICE, LOOKUP_INVOICE, SETTLE_INVOICE, SUBSCRIBE_INVOICE,
};
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::{invoicesrpc, lnrpc};
use debal_text::printable;
use futures::stream::BoxStream;

/// lnd's limit on a memo, in bytes.
const MAX_MEMO_BYTES: usize = 1_024;

/// An invoice to add.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldInvoice {
    /// The payment hash. lnd accepts only one invoice for each hash.
    pub hash: PaymentHash,
    /// The amount. lnd refuses less, but accepts more.
    pub value_msat: u64,
    /// The minimum CLTV delta of an arriving HTLC. lnd refuses less than 18 (24 from 0.21).
    pub cltv_expiry: u32,
    /// Seconds until lnd cancels the invoice if it is unpaid.
    pub expiry_s: u32,
    /// A note that only the operator sees.
    pub memo: String,
}

/// The state of an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvoiceState {
    /// No payment has arrived.
    Open,
    /// A payment is held.
    Accepted,
    /// The payment was settled.
    Settled,
    /// The invoice was cancelled, and its HTLCs were failed back.
    Cancelled,
}

/// An HTLC that pays an invoice and has not failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldHtlc {
    /// The incoming channel. For a zero-conf channel this is its alias.
    pub channel: u64,
    /// The amount.
    pub amount_msat: u64,
    /// The expiry height.
    pub expiry: u32,
}

/// An invoice as the node has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invoice {
    /// The invoice's state.
    pub state: InvoiceState,
    /// The memo.
    pub memo: String,
    /// The payment secret that a payer must include.
    pub payment_address: PaymentAddress,
    /// The HTLCs that are held or settled.
    pub htlcs: Vec<HeldHtlc>,
}

impl InvoiceState {
    pub(super) fn read(raw: &lnrpc::InvoiceRecord) -> Self {
        match raw.state() {
            lnrpc::invoice::InvoiceState::Open => Self::Open,
            lnrpc::invoice::InvoiceState::Accepted => Self::Accepted,
            lnrpc::invoice::InvoiceState::Settled => Self::Settled,
            lnrpc::invoice::InvoiceState::Canceled => Self::Cancelled,
        }
    }
}

impl Invoice {
    fn read(raw: &lnrpc::InvoiceRecord) -> Result<Self> {
        let parser = ResponseParser(LOOKUP_INVOICE);
        let htlcs = raw.htlcs.iter();
        let htlcs =
            htlcs.filter(|htlc| htlc.state() != lnrpc::InvoiceHtlcState::Canceled).map(|htlc| {
                let expiry = u32::try_from(htlc.expiry_height);
                let expiry = expiry.map_err(|_| parser.invalid("negative height"))?;
                Ok(HeldHtlc { channel: htlc.chan_id, amount_msat: htlc.amt_msat, expiry })
            });
        let address = PaymentAddress::read(&raw.payment_addr);
        Ok(Self {
            state: InvoiceState::read(raw),
            memo: printable(&raw.memo, MAX_MEMO_BYTES),
            payment_address: address.ok_or_else(|| parser.invalid("no payment address"))?,
            htlcs: htlcs.collect::<Result<_>>()?,
        })
    }
}

impl Payments {
    /// Adds an invoice whose payment is held.
    ///
    /// # Errors
    /// [`Error::Refused`] if the hash has an invoice in any state. After a lost response,
    /// [`Payments::lookup_invoice`] shows whether it was added.
    pub async fn add_hold_invoice(&self, invoice: &HoldInvoice) -> Result<PaymentAddress> {
        let value_msat = i64::try_from(invoice.value_msat)
            .map_err(|_| Error::Invalid("the amount is out of range".into()))?;
        if invoice.memo.len() > MAX_MEMO_BYTES {
            return Err(Error::Invalid("a memo may have at most 1,024 bytes".into()));
        }

        let request = invoicesrpc::AddHoldInvoiceRequest {
            memo: invoice.memo.clone(),
            hash: invoice.hash.0.to_vec(),
            expiry: i64::from(invoice.expiry_s),
            cltv_expiry: u64::from(invoice.cltv_expiry),
            value_msat,
        };
        let response: invoicesrpc::AddHoldInvoiceResp =
            self.lnd.call(ADD_HOLD_INVOICE, &request).await?;
        PaymentAddress::read(&response.payment_addr)
            .ok_or_else(|| ResponseParser(ADD_HOLD_INVOICE).invalid("no payment address"))
    }

    /// An invoice by its hash; `None` if the node has none.
    pub async fn lookup_invoice(&self, hash: PaymentHash) -> Result<Option<Invoice>> {
        self.invoice_record(hash).await?.as_ref().map(Invoice::read).transpose()
    }

    pub(super) async fn invoice_record(
        &self,
        hash: PaymentHash,
    ) -> Result<Option<lnrpc::InvoiceRecord>> {
        match self.lnd.call(LOOKUP_INVOICE, &hash.lookup_request()).await {
            Ok(record) => Ok(Some(record)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Streams an invoice's current state and each change, until it is settled or cancelled.
    ///
    /// The stream ends after its first error.
    pub async fn subscribe_invoice(
        &self,
        hash: PaymentHash,
    ) -> Result<BoxStream<'static, Result<Invoice>>> {
        let request = invoicesrpc::SubscribeSingleInvoiceRequest { r_hash: hash.0.to_vec() };
        self.lnd.subscribe(SUBSCRIBE_INVOICE, &request, Invoice::read).await
    }

    /// Settles a held payment. The call is idempotent.
    ///
    /// # Errors
    /// [`Error::Refused`] if nothing is held ("invoice still open"), or if the invoice was
    /// cancelled ("invoice already canceled").
    pub async fn settle_invoice(&self, preimage: &Preimage) -> Result<()> {
        let request = invoicesrpc::SettleInvoiceMsg { preimage: preimage.expose().to_vec() };
        let invoicesrpc::SettleInvoiceResp {} = self.lnd.call(SETTLE_INVOICE, &request).await?;
        Ok(())
    }

    /// Cancels an invoice, and fails back any HTLCs that it holds. The call is idempotent.
    ///
    /// # Errors
    /// [`Error::Refused`] for a settled invoice ("invoice already settled"), and for an unknown
    /// hash.
    pub async fn cancel_invoice(&self, hash: PaymentHash) -> Result<()> {
        let request = invoicesrpc::CancelInvoiceMsg { payment_hash: hash.0.to_vec() };
        let invoicesrpc::CancelInvoiceResp {} = self.lnd.call(CANCEL_INVOICE, &request).await?;
        Ok(())
    }
}
