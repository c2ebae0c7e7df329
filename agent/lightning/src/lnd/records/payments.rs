//! Lists the node's own payments and invoices in pages, each with its settled and pending HTLCs.

use super::{LIST_INVOICES, LIST_PAYMENTS, Records};
use crate::lnd::client::Lnd;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::Result;
use crate::lnd::proto::lnrpc::htlc_attempt::HtlcStatus;
use crate::lnd::proto::lnrpc::invoice::InvoiceState;
use crate::lnd::proto::lnrpc::payment::PaymentStatus;
use crate::lnd::proto::lnrpc::{InvoiceHtlcState, Route};
use crate::lnd::proto::records;
use debal_text::printable;
use debal_types::NodeKey;

const PAYMENTS_PER_PAGE: u64 = 250;
const INVOICES_PER_PAGE: u64 = 1_000;
const MEMO_MAX_CHARS: usize = 300;
/// The maximum length of a BOLT 11 invoice. lnd refuses to pay a longer one.
const INVOICE_MAX_CHARS: usize = 7_089;
const SECOND_NS: u64 = 1_000_000_000;

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// Oldest first.
    pub items: Vec<T>,
    /// The offset of the next page; `None` after the last one.
    pub next: Option<u64>,
}

/// The states of the records to list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Selection {
    /// Any state.
    #[default]
    All,
    /// Only the payments that have succeeded. Invoices are not filtered.
    SucceededPayments,
    /// Only open and accepted invoices. Payments are not filtered.
    PendingInvoices,
}

/// The selection of payments or invoices to list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// List the records after this index.
    pub offset: u64,
    /// List the records before `offset` instead, or the newest ones if it is 0.
    pub is_reversed: bool,
    /// A smaller page than the usual one.
    pub limit: Option<u64>,
    /// Only the payments begun since this Unix second.
    pub since_s: u64,
    /// The states to include.
    pub selection: Selection,
}

impl ListQuery {
    fn page_size(&self, usual: u64) -> u64 {
        self.limit.map_or(usual, |limit| limit.clamp(1, usual))
    }
}

/// A payment that the node has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    /// The index in the node's list.
    pub index: u64,
    /// The payment hash, in hex.
    pub hash: String,
    /// The time at which the payment began, in Unix seconds.
    pub created_s: u64,
    /// Whether more HTLCs may settle.
    pub is_pending: bool,
    /// The settled HTLCs.
    pub htlcs: Vec<Settled>,
    /// The HTLCs in flight, with the amount and expiry that each has in our own channel, the first
    /// of its route.
    pub in_flight: Vec<Held>,
    /// The amount for the payee.
    pub amount_msat: u64,
    /// The payee; `None` if no attempt is listed. lnd deletes the attempts of a failed payment.
    pub payee: Option<NodeKey>,
    /// The BOLT 11 invoice; empty if the payment has none.
    pub invoice: String,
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
        let delivered_msat = route.total_amt_msat.checked_sub(route.total_fees_msat)?;
        Some(Self {
            at_s,
            first_channel: route.hops.first()?.chan_id,
            last_channel: last.chan_id,
            last_forwarder: before.last().and_then(|hop| hop.pub_key.parse().ok()),
            payee: last.pub_key.parse().ok(),
            amount_msat: delivered_msat.try_into().ok()?,
            fee_msat: route.total_fees_msat.try_into().ok()?,
        })
    }
}

/// An invoice of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The index in the node's list.
    pub index: u64,
    /// The payment hash, in hex.
    pub hash: String,
    /// The beginning of its memo.
    pub memo: String,
    /// The time at which the invoice was created, in Unix seconds.
    pub created_s: u64,
    /// Whether it is open or accepted.
    pub is_pending: bool,
    /// The expiry of an AMP invoice. lnd lists it as settled, although it can be paid again.
    pub reusable_until_s: Option<u64>,
    /// The settled HTLCs.
    pub htlcs: Vec<Received>,
    /// The HTLCs that it has accepted, and neither settled nor cancelled.
    pub held: Vec<Held>,
}

/// A pending HTLC of a hold invoice or of a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The node's channel.
    pub channel: u64,
    /// The amount.
    pub amount_msat: u64,
    /// The block at which it expires.
    pub expiry: u32,
}

/// A settled HTLC of an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The id of an AMP payment, in hex. The sender's list of payments has this id in place of the
    /// payment hash.
    pub set_id: Option<String>,
    /// Unix seconds.
    pub at_s: u64,
    /// The incoming channel.
    pub channel: u64,
    /// The amount.
    pub amount_msat: u64,
}

/// The HTLC of an attempt in our own channel, which is the first of its route.
fn first_htlc(attempt: &records::Attempt) -> Option<Held> {
    let route = attempt.route.as_ref()?;
    Some(Held {
        channel: route.hops.first()?.chan_id,
        amount_msat: route.total_amt_msat.try_into().ok()?,
        expiry: route.total_time_lock,
    })
}

fn payment(raw: records::Payment) -> Payment {
    let created_s = raw.creation_time_ns.unsigned_abs() / SECOND_NS;
    let settled = raw.htlcs.iter().filter(|htlc| htlc.status() == HtlcStatus::Succeeded);
    let read = |htlc: &records::Attempt| {
        let resolved_s = htlc.resolve_time_ns.max(0).unsigned_abs() / SECOND_NS;
        Settled::read(htlc.route.as_ref()?, resolved_s.max(created_s))
    };

    let in_flight = raw.htlcs.iter().filter(|htlc| htlc.status() == HtlcStatus::InFlight);
    let last_hop = raw.htlcs.iter().find_map(|htlc| htlc.route.as_ref()?.hops.last());
    Payment {
        index: raw.payment_index,
        hash: printable(&raw.payment_hash, 64),
        created_s,
        is_pending: !matches!(raw.status(), PaymentStatus::Succeeded | PaymentStatus::Failed),
        htlcs: settled.filter_map(read).collect(),
        in_flight: in_flight.filter_map(first_htlc).collect(),
        amount_msat: raw.value_msat.unsigned_abs(),
        payee: last_hop.and_then(|hop| hop.pub_key.parse().ok()),
        invoice: printable(&raw.payment_request, INVOICE_MAX_CHARS),
    }
}

fn hash_text(hash: &[u8]) -> String {
    hex::encode(hash.get(..32).unwrap_or(hash))
}

fn receipt(raw: records::Invoice) -> Receipt {
    let settled = raw.htlcs.iter().filter(|htlc| htlc.state() == InvoiceHtlcState::Settled);
    let read = |htlc: &records::InvoiceHtlc| Received {
        set_id: htlc.amp.as_ref().map(|amp| hash_text(&amp.set_id)).filter(|id| !id.is_empty()),
        at_s: htlc.resolve_time.unsigned_abs(),
        channel: htlc.chan_id,
        amount_msat: htlc.amt_msat,
    };
    let mut htlcs: Vec<Received> = settled.map(read).collect();
    // lnd lists them in the random order of a map.
    htlcs.sort_by_key(|htlc| (htlc.at_s, htlc.channel, htlc.amount_msat));

    let accepted = raw.htlcs.iter().filter(|htlc| htlc.state() == InvoiceHtlcState::Accepted);
    let held = accepted.map(|htlc| Held {
        channel: htlc.chan_id,
        amount_msat: htlc.amt_msat,
        expiry: htlc.expiry_height.unsigned_abs(),
    });

    let created_s = raw.creation_date.unsigned_abs();
    // An AMP invoice can be paid repeatedly. The exception is one that lnd creates for a
    // spontaneous AMP payment, which has no payment request.
    let is_reusable =
        raw.is_amp && !raw.payment_request.is_empty() && raw.state() != InvoiceState::Canceled;
    Receipt {
        index: raw.add_index,
        hash: hash_text(&raw.r_hash),
        memo: printable(&raw.memo, MEMO_MAX_CHARS),
        created_s,
        is_pending: matches!(raw.state(), InvoiceState::Open | InvoiceState::Accepted),
        reusable_until_s: is_reusable.then(|| created_s.saturating_add(raw.expiry.unsigned_abs())),
        htlcs,
        held: held.collect(),
    }
}

/// Builds a page with the offset of the next one. Fails if that offset does not advance, so that a
/// faulty node cannot cause an endless loop.
fn page<T>(
    method: &'static str,
    query: ListQuery,
    items: Vec<T>,
    index: fn(&T) -> u64,
) -> Result<Page<T>> {
    let next = if query.is_reversed { items.first() } else { items.last() }.map(index);
    let advances = |next: u64| {
        if query.is_reversed {
            next > 0 && (query.offset == 0 || next < query.offset)
        } else {
            next > query.offset
        }
    };

    if !next.is_none_or(advances) {
        return Err(ResponseParser(method).invalid("pagination did not advance"));
    }
    Ok(Page { next, items })
}

impl Lnd {
    pub(crate) async fn payments(&self, query: ListQuery) -> Result<Page<Payment>> {
        let request = records::PaymentsRequest {
            include_incomplete: query.selection != Selection::SucceededPayments,
            index_offset: query.offset,
            max_payments: query.page_size(PAYMENTS_PER_PAGE),
            reversed: query.is_reversed,
            creation_date_start: query.since_s,
        };
        let listed: records::Payments = self.call(LIST_PAYMENTS, &request).await?;
        let items: Vec<Payment> = listed.payments.into_iter().map(payment).collect();
        page(LIST_PAYMENTS, query, items, |payment| payment.index)
    }
}

impl Records {
    /// A page of payments.
    pub async fn payments(&self, query: ListQuery) -> Result<Page<Payment>> {
        self.lnd.payments(query).await
    }

    /// A page of invoices.
    pub async fn invoices(&self, query: ListQuery) -> Result<Page<Receipt>> {
        let request = records::InvoicesRequest {
            pending_only: query.selection == Selection::PendingInvoices,
            index_offset: query.offset,
            num_max_invoices: query.page_size(INVOICES_PER_PAGE),
            reversed: query.is_reversed,
        };
        let listed: records::Invoices = self.lnd.call(LIST_INVOICES, &request).await?;
        let items: Vec<Receipt> = listed.invoices.into_iter().map(receipt).collect();
        page(LIST_INVOICES, query, items, |invoice| invoice.index)
    }
}
