//! The settled HTLCs of the node's own payments and invoices, in pages.

use super::{LIST_INVOICES, LIST_PAYMENTS, Records};
use crate::client::Lnd;
use crate::convert::{Reading, text};
use crate::error::Result;
use crate::proto::lnrpc::htlc_attempt::HtlcStatus;
use crate::proto::lnrpc::invoice::InvoiceState;
use crate::proto::lnrpc::payment::PaymentStatus;
use crate::proto::lnrpc::{InvoiceHtlcState, Route};
use crate::proto::records;
use crate::types::NodeKey;

const PAYMENTS_PER_PAGE: u64 = 250;
const INVOICES_PER_PAGE: u64 = 1_000;
const SECOND_NS: u64 = 1_000_000_000;

/// A part of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// Oldest first.
    pub items: Vec<T>,
    /// The offset of the next page; `None` after the last one.
    pub next: Option<u64>,
}

/// Which payments to list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PaymentQuery {
    /// Those after this index.
    pub after: u64,
    /// Those begun since this Unix second.
    pub since_s: u64,
    /// Also pending and failed ones.
    pub with_incomplete: bool,
}

/// A payment that the node has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    /// Its place in the list.
    pub index: u64,
    /// Its hash, in hex.
    pub hash: String,
    /// When it began, Unix seconds.
    pub created_s: u64,
    /// Whether more HTLCs may settle.
    pub is_pending: bool,
    /// Its settled HTLCs.
    pub htlcs: Vec<Settled>,
}

/// A settled HTLC of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// Unix seconds.
    pub at_s: u64,
    /// The first channel of the route.
    pub first_channel: u64,
    /// The last channel of the route.
    pub last_channel: u64,
    /// The node before the payee, if the route has one.
    pub last_forwarder: Option<NodeKey>,
    /// The last node of the route.
    pub payee: Option<NodeKey>,
    /// The amount that has arrived.
    pub amount_msat: u64,
    /// The routing fee.
    pub fee_msat: u64,
}

impl Settled {
    fn read(route: &Route, at_s: u64) -> Option<Self> {
        let (last, before) = route.hops.split_last()?;
        Some(Self {
            at_s,
            first_channel: route.hops.first()?.chan_id,
            last_channel: last.chan_id,
            last_forwarder: before.last().and_then(|hop| hop.pub_key.parse().ok()),
            payee: last.pub_key.parse().ok(),
            amount_msat: route
                .total_amt_msat
                .checked_sub(route.total_fees_msat)?
                .try_into()
                .ok()?,
            fee_msat: route.total_fees_msat.try_into().ok()?,
        })
    }
}

/// An invoice of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// Its place in the list.
    pub index: u64,
    /// Its hash, in hex.
    pub hash: String,
    /// Whether more HTLCs may settle.
    pub is_pending: bool,
    /// Its settled HTLCs.
    pub htlcs: Vec<Received>,
}

/// A settled HTLC of an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    /// Unix seconds.
    pub at_s: u64,
    /// The incoming channel.
    pub channel: u64,
    /// Its amount.
    pub amount_msat: u64,
}

fn payment(raw: records::Payment) -> Payment {
    let created_s = raw.creation_time_ns.unsigned_abs() / SECOND_NS;
    let settled = raw.htlcs.iter().filter(|htlc| htlc.status() == HtlcStatus::Succeeded);
    let read = |htlc: &records::Attempt| {
        let resolved_s = htlc.resolve_time_ns.max(0).unsigned_abs() / SECOND_NS;
        Settled::read(htlc.route.as_ref()?, resolved_s.max(created_s))
    };
    Payment {
        index: raw.payment_index,
        hash: text(&raw.payment_hash, 64),
        created_s,
        is_pending: !matches!(raw.status(), PaymentStatus::Succeeded | PaymentStatus::Failed),
        htlcs: settled.filter_map(read).collect(),
    }
}

fn receipt(raw: records::Invoice) -> Receipt {
    let settled = raw.htlcs.iter().filter(|htlc| htlc.state() == InvoiceHtlcState::Settled);
    let read = |htlc: &records::InvoiceHtlc| Received {
        at_s: htlc.resolve_time.unsigned_abs(),
        channel: htlc.chan_id,
        amount_msat: htlc.amt_msat,
    };
    let mut htlcs: Vec<Received> = settled.map(read).collect();
    // lnd lists them in the random order of a map.
    htlcs.sort_by_key(|htlc| (htlc.at_s, htlc.channel, htlc.amount_msat));
    Receipt {
        index: raw.add_index,
        hash: raw.r_hash.iter().take(32).map(|byte| format!("{byte:02x}")).collect(),
        is_pending: matches!(raw.state(), InvoiceState::Open | InvoiceState::Accepted),
        htlcs,
    }
}

fn page<T>(method: &'static str, items: Vec<T>, after: u64, last: u64) -> Result<Page<T>> {
    if !items.is_empty() && last <= after {
        return Err(Reading(method).wrong("pagination did not advance"));
    }
    Ok(Page { next: (!items.is_empty()).then_some(last), items })
}

impl Lnd {
    pub(crate) async fn payments(&self, query: PaymentQuery) -> Result<Page<Payment>> {
        let request = records::PaymentsRequest {
            include_incomplete: query.with_incomplete,
            index_offset: query.after,
            max_payments: PAYMENTS_PER_PAGE,
            reversed: false,
            creation_date_start: query.since_s,
        };
        let listed: records::Payments = self.call(LIST_PAYMENTS, &request).await?;
        let items = listed.payments.into_iter().map(payment).collect();
        page(LIST_PAYMENTS, items, query.after, listed.last_index_offset)
    }
}

impl Records {
    /// A page of payments.
    pub async fn payments(&self, query: PaymentQuery) -> Result<Page<Payment>> {
        self.lnd.payments(query).await
    }

    /// The index of the newest payment; 0 if there is none.
    pub async fn last_payment_index(&self) -> Result<u64> {
        let request = records::PaymentsRequest {
            include_incomplete: true,
            max_payments: 1,
            reversed: true,
            ..Default::default()
        };
        let listed: records::Payments = self.lnd.call(LIST_PAYMENTS, &request).await?;
        Ok(listed.last_index_offset)
    }

    /// A page of the invoices after an index.
    pub async fn invoices(&self, after: u64) -> Result<Page<Receipt>> {
        let request =
            records::InvoicesRequest { index_offset: after, num_max_invoices: INVOICES_PER_PAGE };
        let listed: records::Invoices = self.lnd.call(LIST_INVOICES, &request).await?;
        let items = listed.invoices.into_iter().map(receipt).collect();
        page(LIST_INVOICES, items, after, listed.last_index_offset)
    }
}
