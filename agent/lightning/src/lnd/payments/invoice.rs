//! Invoices whose payment is held until its preimage is shown.
//!
//! LND takes more than was asked for, by any channel: the caller must look at [`Invoice::htlcs`]
//! before it settles, and at nothing else.

use super::Payments;
use super::id::{PaymentAddress, PaymentHash, Preimage};
use super::method::{
    ADD_HOLD_INVOICE, CANCEL_INVOICE, LOOKUP_INVOICE, SETTLE_INVOICE, SUBSCRIBE_INVOICE,
};
use crate::lnd::convert::{Reading, text};
use crate::lnd::error::{Error, Result};
use crate::lnd::proto::{invoicesrpc, lnrpc};
use futures::stream::BoxStream;

/// Longest memo LND takes, bytes.
const MAX_MEMO: usize = 1_024;

/// An invoice to add.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldInvoice {
    /// Its payment hash. It serves once, for ever.
    pub hash: PaymentHash,
    /// LND refuses less and takes more.
    pub value_msat: u64,
    /// Blocks that an HTLC must have left when it comes; LND refuses less than 18 (24 from 0.21).
    pub cltv_expiry: u32,
    /// Seconds until LND cancels it if nothing came.
    pub expiry_s: u32,
    /// A note that only the operator sees.
    pub memo: String,
}

/// Where an invoice stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvoiceState {
    /// Nothing has come.
    Open,
    /// A payment is held.
    Accepted,
    /// Claimed.
    Settled,
    /// Given back, or refused for ever.
    Cancelled,
}

/// An HTLC that pays an invoice and has not failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldHtlc {
    /// The channel it came by. For a zero-conf channel this is its alias.
    pub channel: u64,
    /// How much.
    pub amount_msat: u64,
    /// The height it expires at.
    pub expiry: u32,
}

/// An invoice as the node has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invoice {
    /// Where it stands.
    pub state: InvoiceState,
    /// What was asked for.
    pub value_msat: u64,
    /// The note.
    pub memo: String,
    /// What a payer must show.
    pub payment_address: PaymentAddress,
    /// What pays it now, or has paid it.
    pub htlcs: Vec<HeldHtlc>,
}

/// An invoice with what [`Invoice`] leaves out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InvoiceDetails {
    /// The invoice.
    pub invoice: Invoice,
    /// Whether each of its HTLCs carries an MPP record; a keysend does not.
    pub mpp: bool,
}

fn live(raw: &lnrpc::InvoiceRecord) -> impl Iterator<Item = &lnrpc::InvoiceHtlcRecord> {
    raw.htlcs.iter().filter(|htlc| htlc.state() != lnrpc::InvoiceHtlcState::Canceled)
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
        let (reading, state) = (Reading(LOOKUP_INVOICE), InvoiceState::read(raw));
        let htlcs = live(raw).map(|htlc| {
            let expiry = u32::try_from(htlc.expiry_height);
            let expiry = expiry.map_err(|_| reading.wrong("negative height"))?;
            Ok(HeldHtlc { channel: htlc.chan_id, amount_msat: htlc.amt_msat, expiry })
        });
        let address = PaymentAddress::read(&raw.payment_addr);
        Ok(Self {
            state,
            value_msat: reading.unsigned(raw.value_msat, "amount")?,
            memo: text(&raw.memo, MAX_MEMO),
            payment_address: address.ok_or_else(|| reading.wrong("no payment address"))?,
            htlcs: htlcs.collect::<Result<_>>()?,
        })
    }
}

impl Payments {
    /// Adds an invoice whose payment is held.
    ///
    /// # Errors
    /// [`Error::Refused`] if the hash has an invoice already, whatever became of it: after a lost
    /// answer [`Payments::lookup_invoice`] finds it. Those of any read.
    pub async fn add_hold_invoice(&self, invoice: &HoldInvoice) -> Result<PaymentAddress> {
        let value_msat = i64::try_from(invoice.value_msat)
            .map_err(|_| Error::Invalid("the amount is out of range".into()))?;
        if invoice.memo.len() > MAX_MEMO {
            return Err(Error::Invalid("a memo may have at most 1,024 bytes".into()));
        }
        let request = invoicesrpc::AddHoldInvoiceRequest {
            memo: invoice.memo.clone(),
            hash: invoice.hash.0.to_vec(),
            expiry: i64::from(invoice.expiry_s),
            cltv_expiry: u64::from(invoice.cltv_expiry),
            value_msat,
        };
        let answer: invoicesrpc::AddHoldInvoiceResp =
            self.lnd.call(ADD_HOLD_INVOICE, &request).await?;
        PaymentAddress::read(&answer.payment_addr)
            .ok_or_else(|| Reading(ADD_HOLD_INVOICE).wrong("no payment address"))
    }

    /// An invoice by its hash; `None` if the node has none.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn lookup_invoice(&self, hash: PaymentHash) -> Result<Option<Invoice>> {
        Ok(self.lookup_invoice_details(hash).await?.map(|details| details.invoice))
    }

    /// As [`Payments::lookup_invoice`], with details.
    ///
    /// # Errors
    /// Those of any read.
    pub(crate) async fn lookup_invoice_details(
        &self,
        hash: PaymentHash,
    ) -> Result<Option<InvoiceDetails>> {
        let Some(record) = self.invoice_record(hash).await? else { return Ok(None) };
        let mpp = live(&record).all(|htlc| htlc.mpp_total_amt_msat > 0);
        Ok(Some(InvoiceDetails { invoice: Invoice::read(&record)?, mpp }))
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

    /// An invoice now and after each change, until it is settled or cancelled.
    ///
    /// # Errors
    /// Those of any read. The stream ends after its first error.
    pub async fn subscribe_invoice(
        &self,
        hash: PaymentHash,
    ) -> Result<BoxStream<'static, Result<Invoice>>> {
        let request = invoicesrpc::SubscribeSingleInvoiceRequest { r_hash: hash.0.to_vec() };
        self.follow(SUBSCRIBE_INVOICE, &request, Invoice::read).await
    }

    /// Claims a held payment. Repeatable, also after a lost answer.
    ///
    /// # Errors
    /// [`Error::Refused`] if nothing is held ("invoice still open") or it went back ("invoice
    /// already canceled"); those of any read.
    pub async fn settle_invoice(&self, preimage: &Preimage) -> Result<()> {
        let request = invoicesrpc::SettleInvoiceMsg { preimage: preimage.expose().to_vec() };
        let invoicesrpc::SettleInvoiceResp {} = self.lnd.call(SETTLE_INVOICE, &request).await?;
        Ok(())
    }

    /// Gives a held payment back, or refuses it in advance. Repeatable, also after a lost answer.
    ///
    /// # Errors
    /// [`Error::Refused`] once it is claimed ("invoice already settled") and for an unknown hash;
    /// those of any read.
    pub async fn cancel_invoice(&self, hash: PaymentHash) -> Result<()> {
        let request = invoicesrpc::CancelInvoiceMsg { payment_hash: hash.0.to_vec() };
        let invoicesrpc::CancelInvoiceResp {} = self.lnd.call(CANCEL_INVOICE, &request).await?;
        Ok(())
    }
}
