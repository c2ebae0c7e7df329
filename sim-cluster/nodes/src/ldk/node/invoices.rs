//! Issues and pays BOLT 11 invoices, and stores their state. LDK keeps no record of either, so each
//! change is appended to a file before LDK acts on it.

use super::{Node, lock, refused, unix_time};
use bitcoin::hashes::Hash as _;
use debal_crypto::{LockHash, Secret};
use debal_ldk_parts::store::{AppendLog, Store};
use debal_lightning::ldk::wire::routing::{History, InvoiceStatus, InvoiceTerms, PaymentStatus};
use debal_lightning::ldk::wire::{Refusal, hex32};
use debal_types::NodeKey;
use lightning::bolt11_invoice::{Bolt11Invoice, Bolt11InvoiceDescription, Description};
use lightning::ln::channelmanager::{
    Bolt11InvoiceParameters, Bolt11PaymentError, PaymentId, Retry, RetryableSendFailure,
};
use lightning::routing::router::RouteParametersConfig;
use lightning::types::payment::{PaymentHash, PaymentPreimage};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;
use std::time::Duration;

const FILE: &str = "invoices";

/// An invoice that this node has issued.
#[derive(Clone, Serialize, Deserialize)]
struct Issued {
    #[serde(with = "hex32")]
    preimage: Secret,
    /// The invoice in its BOLT 11 encoding.
    text: String,
    amount_msat: u64,
    expires_s: u64,
    status: InvoiceStatus,
}

impl Issued {
    /// The current status, in which an expired invoice counts as cancelled.
    fn status(&self) -> InvoiceStatus {
        match self.status {
            InvoiceStatus::Open if unix_time().as_secs() >= self.expires_s => {
                InvoiceStatus::Cancelled
            }
            status => status,
        }
    }
}

/// A line of the file. A later line replaces an earlier one with the same payment hash.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    Issued(Issued),
    /// A payment of this many msat begins.
    Paying(#[serde(with = "hex32")] LockHash, u64),
    /// An outgoing payment has ended.
    Payment(#[serde(with = "hex32")] LockHash, PaymentStatus),
    /// From now on, the node refuses to pay invoices.
    RefuseToPay,
}

pub(super) struct InvoiceStore {
    issued: HashMap<LockHash, Issued>,
    /// The status of each outgoing payment.
    payments: HashMap<LockHash, PaymentStatus>,
    /// The amount of each outgoing payment.
    amounts_msat: HashMap<LockHash, u64>,
    refuses_to_pay: bool,
    log: AppendLog,
}

impl InvoiceStore {
    pub(super) fn read(store: &Store) -> io::Result<Self> {
        let changes: Vec<Change> = store.lines(FILE)?;
        let (issued, payments, amounts_msat, refuses_to_pay) = Default::default();
        let log = store.append(FILE)?;
        let mut invoices = Self { issued, payments, amounts_msat, refuses_to_pay, log };
        changes.into_iter().for_each(|change| invoices.apply(change));
        Ok(invoices)
    }

    fn write(&mut self, change: Change) -> io::Result<()> {
        let mut line = serde_json::to_vec(&change)?;
        line.push(b'\n');
        self.log.add(&line)?;
        self.apply(change);
        Ok(())
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Issued(issued) => drop(self.issued.insert(issued.preimage.lock_hash(), issued)),
            Change::Paying(hash, amount_msat) => {
                self.amounts_msat.insert(hash, amount_msat);
                self.payments.insert(hash, PaymentStatus::Pending);
            }
            Change::Payment(hash, status) => drop(self.payments.insert(hash, status)),
            Change::RefuseToPay => self.refuses_to_pay = true,
        }
    }

    pub(super) fn refuse_to_pay(&mut self) -> io::Result<()> {
        self.write(Change::RefuseToPay)
    }

    /// The total amounts of the invoices that the node has paid, and of those paid to it.
    pub(super) fn totals(&self) -> History {
        let paid = self.issued.values().filter(|issued| issued.status == InvoiceStatus::Paid);
        let invoices_received_msat = paid.map(|issued| issued.amount_msat).sum();
        let mut totals = History { invoices_received_msat, ..History::default() };
        for (hash, amount_msat) in &self.amounts_msat {
            if let Some(PaymentStatus::Succeeded { fee_msat }) = self.payments.get(hash) {
                totals.invoices_paid_msat += amount_msat;
                totals.invoice_fees_msat += fee_msat;
            }
        }
        totals
    }

    /// Gives an invoice its final status if it is still open. Returns the invoice as it is
    /// afterwards.
    fn close(&mut self, hash: LockHash, status: InvoiceStatus) -> io::Result<Option<&Issued>> {
        let open = self.issued.get(&hash).filter(|issued| issued.status() == InvoiceStatus::Open);
        if let Some(issued) = open.cloned() {
            self.write(Change::Issued(Issued { status, ..issued }))?;
        }
        Ok(self.issued.get(&hash))
    }
}

pub(super) fn parse(text: &str) -> Result<Bolt11Invoice, Refusal> {
    text.parse().or_else(|error| refused(format!("not a valid BOLT 11 invoice: {error}")))
}

pub(super) fn terms(invoice: &Bolt11Invoice) -> InvoiceTerms {
    InvoiceTerms {
        payee: NodeKey(invoice.get_payee_pub_key().serialize()),
        hash: LockHash(invoice.payment_hash().to_byte_array()),
        amount_msat: invoice.amount_milli_satoshis().unwrap_or_default(),
        expires_s: invoice.expires_at().map_or(u64::MAX, |at| at.as_secs()),
    }
}

impl Node {
    /// Issues an invoice, and returns its text. If the preimage has been used before, returns the
    /// earlier invoice instead.
    pub(super) fn create_invoice(
        &self,
        preimage: Secret,
        amount_msat: u64,
        description: String,
        expiry_s: u32,
    ) -> Result<String, Refusal> {
        let hash = preimage.lock_hash();
        let mut store = lock(&self.invoices);
        if let Some(issued) = store.issued.get(&hash) {
            return Ok(issued.text.clone());
        }

        let description =
            Description::new(description).or_else(|error| refused(error.to_string()))?;
        let invoice = self.manager.create_bolt11_invoice(Bolt11InvoiceParameters {
            amount_msats: Some(amount_msat),
            description: Bolt11InvoiceDescription::Direct(description),
            invoice_expiry_delta_secs: Some(expiry_s),
            min_final_cltv_expiry_delta: None,
            payment_hash: Some(PaymentHash(hash.0)),
        });
        let invoice = invoice.or_else(|error| refused(error.to_string()))?;

        let text = invoice.to_string();
        let expires_s = terms(&invoice).expires_s;
        let status = InvoiceStatus::Open;
        let issued = Issued { preimage, text: text.clone(), amount_msat, expires_s, status };
        self.check_write(store.write(Change::Issued(issued))).map(|()| text)
    }

    /// The status of an issued invoice. With `cancel`, an open invoice is cancelled first.
    pub(super) fn invoice_state(
        &self,
        hash: LockHash,
        cancel: bool,
    ) -> Result<Option<InvoiceStatus>, Refusal> {
        let mut store = lock(&self.invoices);
        if cancel {
            self.check_write(store.close(hash, InvoiceStatus::Cancelled))?;
        }
        let status = store.issued.get(&hash).map(Issued::status);
        drop(store);

        // Fail back the parts that have already arrived, which would otherwise wait a minute for
        // the rest. If the hash belongs to a leg, a payment that a client controls step by step,
        // its HTLCs are left to the module `settle`.
        let is_leg = lock(&self.legs).get(hash).is_some();
        if cancel && status != Some(InvoiceStatus::Paid) && !is_leg {
            self.manager.fail_htlc_backwards(&PaymentHash(hash.0));
            self.persist_and_wake();
        }
        Ok(status)
    }

    /// Marks an open invoice as paid once its payment has arrived in full, and returns the
    /// preimage. An invoice that is already paid returns it too, because LDK repeats the event
    /// after a crash. It would therefore also accept a second payment, as LDK's own invoices do.
    pub(super) fn accept_invoice_payment(&self, hash: LockHash) -> Option<PaymentPreimage> {
        let mut store = lock(&self.invoices);
        let issued = self.check_write(store.close(hash, InvoiceStatus::Paid)).ok()??;
        (issued.status == InvoiceStatus::Paid).then(|| PaymentPreimage(*issued.preimage.expose()))
    }

    /// Starts a payment, unless its hash is pending or paid.
    pub(super) fn pay_invoice(
        &self,
        invoice: &Bolt11Invoice,
        max_fee_msat: u64,
        max_cltv_delta: u32,
        retry_s: u32,
    ) -> Result<(), Refusal> {
        let InvoiceTerms { hash, amount_msat, .. } = terms(invoice);
        {
            let mut store = lock(&self.invoices);
            if !matches!(store.payments.get(&hash), None | Some(PaymentStatus::Failed { .. })) {
                return Ok(());
            }
            if store.refuses_to_pay {
                return refused("paying invoices is disabled on this node");
            }
            self.check_write(store.write(Change::Paying(hash, amount_msat)))?;
        }

        let limits = RouteParametersConfig {
            max_total_routing_fee_msat: Some(max_fee_msat),
            max_total_cltv_expiry_delta: max_cltv_delta,
            ..RouteParametersConfig::default()
        };
        let id = PaymentId(hash.0);
        let retry = Retry::Timeout(Duration::from_secs(retry_s.into()));
        match self.manager.pay_for_bolt11_invoice(invoice, id, None, limits, retry) {
            Ok(())
            | Err(Bolt11PaymentError::SendingFailed(RetryableSendFailure::DuplicatePayment)) => {
                self.persist_and_wake();
            }
            Err(error) => {
                let reason = format!("{error:?}");
                self.invoice_payment_ended(hash, PaymentStatus::Failed { reason });
            }
        }
        Ok(())
    }

    pub(super) fn payment_state(&self, hash: LockHash) -> Option<PaymentStatus> {
        lock(&self.invoices).payments.get(&hash).cloned()
    }

    /// Records the result of a payment, if [`Self::pay_invoice`] has started it. A success is never
    /// overwritten.
    pub(super) fn invoice_payment_ended(&self, hash: LockHash, status: PaymentStatus) {
        let mut store = lock(&self.invoices);
        if !matches!(store.payments.get(&hash), None | Some(PaymentStatus::Succeeded { .. })) {
            // A failed write has already started the shutdown.
            let _ = self.check_write(store.write(Change::Payment(hash, status)));
        }
    }

    /// After a restart, marks the pending payments that are not among the payment ids `known` to
    /// LDK as failed, because they were never sent.
    pub(super) fn resume_invoices(&self, known: &[[u8; 32]]) {
        let payments = lock(&self.invoices).payments.clone();
        for (hash, status) in payments {
            if status == PaymentStatus::Pending && !known.contains(&hash.0) {
                let reason = "the node stopped before the payment left".to_owned();
                self.invoice_payment_ended(hash, PaymentStatus::Failed { reason });
            }
        }
    }
}
