//! The node's lists of settled payments, settled invoices and closed channels.

use crate::lnd_fake::answer::{Method, Refusal, decode, hex};
use crate::lnd_fake::proto::{lnrpc, records};
use prost::Message as _;
use std::collections::BTreeMap;

const LIST_PAYMENTS: &str = "/lnrpc.Lightning/ListPayments";
const LIST_INVOICES: &str = "/lnrpc.Lightning/ListInvoices";

pub(crate) const METHODS: [Method; 2] =
    [(LIST_PAYMENTS, ("offchain", "read"), 0), (LIST_INVOICES, ("invoices", "read"), 0)];

/// The records that the agent reads for its accounting, oldest first.
#[derive(Debug, Default)]
pub struct Lists {
    /// The index of a deleted payment is not used again.
    pub payments: Vec<records::Payment>,
    /// Replaces [`crate::lnd_fake::Node::closed`], whose type lacks the aliases and the opener.
    pub closed: Vec<records::Close>,
    /// The amount that each channel's opener has given, by id. [`lnrpc::Channel`] lacks the field.
    pub pushes_sat: BTreeMap<u64, u64>,
    /// The circular payments that clients have settled, until a test takes them.
    pub new_circular: Vec<lnrpc::Route>,
    pub(crate) invoices: Vec<records::Invoice>,
    last_payment_index: u64,
}

struct Page {
    offset: u64,
    limit: u64,
    is_reversed: bool,
}

impl Page {
    fn select<'a, T: Clone + 'a>(
        &self,
        rows: impl DoubleEndedIterator<Item = &'a T>,
        index: fn(&T) -> u64,
    ) -> Vec<T> {
        let limit = self.limit as usize;
        if !self.is_reversed {
            return rows.filter(|row| index(row) > self.offset).take(limit).cloned().collect();
        }

        let earlier = rows.rev().filter(|row| self.offset == 0 || index(row) < self.offset);
        let mut page: Vec<T> = earlier.take(limit).cloned().collect();
        page.reverse();
        page
    }
}

impl Lists {
    /// Adds a payment that has succeeded over one route.
    pub fn add_payment(&mut self, hash: [u8; 32], at_s: i64, route: lnrpc::Route) {
        let at_ns = at_s * 1_000_000_000;
        let mut attempt =
            records::Attempt { route: Some(route), resolve_time_ns: at_ns, ..Default::default() };
        attempt.set_status(lnrpc::htlc_attempt::HtlcStatus::Succeeded);

        self.last_payment_index += 1;
        let mut payment = records::Payment {
            payment_hash: hex(&hash),
            creation_time_ns: at_ns,
            htlcs: vec![attempt],
            payment_index: self.last_payment_index,
            ..Default::default()
        };
        payment.set_status(lnrpc::payment::PaymentStatus::Succeeded);
        self.payments.push(payment);
    }

    /// Adds an invoice that one HTLC has settled.
    pub fn add_invoice(&mut self, hash: [u8; 32], at_s: i64, memo: &str, channel: u64, msat: u64) {
        let htlc = records::InvoiceHtlc {
            chan_id: channel,
            amt_msat: msat,
            resolve_time: at_s,
            state: lnrpc::InvoiceHtlcState::Settled.into(),
            ..Default::default()
        };
        self.invoices.push(records::Invoice {
            memo: memo.to_owned(),
            r_hash: hash.to_vec(),
            creation_date: at_s,
            add_index: self.invoices.len() as u64 + 1,
            state: lnrpc::invoice::InvoiceState::Settled.into(),
            htlcs: vec![htlc],
            ..Default::default()
        });
    }

    /// Answers a request for one of these lists. Returns `None` for any other method.
    pub(crate) fn answer(&self, method: &str, request: &[u8]) -> Option<Result<Vec<u8>, Refusal>> {
        Some(match method {
            LIST_PAYMENTS => decode(request).map(|query| self.payment_page(query).encode_to_vec()),
            LIST_INVOICES => decode(request).map(|query| self.invoice_page(query).encode_to_vec()),
            "/lnrpc.Lightning/ClosedChannels" => {
                Ok(records::Closes { channels: self.closed.clone() }.encode_to_vec())
            }
            _ => return None,
        })
    }

    /// Encodes the answer to `ListChannels`, with each channel's push by its field number.
    pub(crate) fn with_pushes(&self, listed: &lnrpc::ListChannelsResponse) -> Vec<u8> {
        let mut response = Vec::new();
        for channel in &listed.channels {
            let mut bytes = channel.encode_to_vec();
            if let Some(sat) = self.pushes_sat.get(&channel.chan_id) {
                prost::encoding::uint64::encode(27, sat, &mut bytes);
            }
            prost::encoding::bytes::encode(11, &bytes, &mut response);
        }
        response
    }

    fn payment_page(&self, query: records::PaymentsRequest) -> records::Payments {
        let page = Page {
            offset: query.index_offset,
            limit: query.max_payments,
            is_reversed: query.reversed,
        };
        let since_ns = query.creation_date_start.cast_signed() * 1_000_000_000;
        let selected = self.payments.iter().filter(|payment| payment.creation_time_ns >= since_ns);
        let payments = page.select(selected, |payment| payment.payment_index);
        let last_index_offset = payments.last().map_or(0, |payment| payment.payment_index);
        records::Payments { payments, last_index_offset }
    }

    fn invoice_page(&self, query: records::InvoicesRequest) -> records::Invoices {
        let page = Page {
            offset: query.index_offset,
            limit: query.num_max_invoices,
            is_reversed: query.reversed,
        };
        let selected = self.invoices.iter().filter(|_| !query.pending_only);
        let invoices = page.select(selected, |invoice| invoice.add_index);
        let last_index_offset = invoices.last().map_or(0, |invoice| invoice.add_index);
        records::Invoices { invoices, last_index_offset }
    }
}
