//! The node's payments to itself, by any tool, in a client that only reads.

use crate::client::Lnd;
use crate::config::Config;
use crate::error::{Error, Result};
use crate::payments::method::LOOKUP_INVOICE;
use crate::permission::Permission::{InvoicesRead, OffchainRead};
use crate::permission::Route::Get;
use crate::permission::{AllowList, MIB, Method, large, read};
use crate::proto::lnrpc::{self, htlc_attempt::HtlcStatus};
use crate::types::NodeKey;

const LIST_PAYMENTS: &str = "/lnrpc.Lightning/ListPayments";
const PAGE: u64 = 250;
/// A million payments.
const PAGES_MAX: u64 = 4_000;

static METHODS: [Method; 2] = [
    large(read(LIST_PAYMENTS, Get("/v1/payments"), OffchainRead, "list payments"), 64 * MIB, 4),
    read(LOOKUP_INVOICE, Get("/v1/invoice/{r_hash_str}"), InvoicesRead, "tell who made a payment"),
];

/// Full names of the methods that [`CircularPayments`] needs.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// A settled HTLC of a payment that the node made to itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CircularPayment {
    /// The channel through which it returned.
    pub channel_in: u64,
    /// The routing fee.
    pub fee_msat: u64,
    /// The memo of its invoice; empty if the node no longer has that.
    pub memo: String,
}

/// A client of one node that lists its circular payments.
#[derive(Debug)]
pub struct CircularPayments {
    lnd: Lnd,
}

impl CircularPayments {
    /// Prepares a client; nothing is dialled yet.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a usable address.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::calling(config, AllowList(&METHODS)).map(|lnd| Self { lnd })
    }

    /// The payments to `own_key` that were begun since a Unix second.
    ///
    /// # Errors
    /// Those of any read; [`Error::TooLarge`] after a million payments.
    pub async fn since(&self, own_key: &NodeKey, since_s: u64) -> Result<Vec<CircularPayment>> {
        let own_key = own_key.to_string();
        let mut found = Vec::new();
        let mut request = lnrpc::ListPaymentsRequest {
            index_offset: 0,
            max_payments: PAGE,
            creation_date_start: since_s,
        };
        for _ in 0..PAGES_MAX {
            let page: lnrpc::ListPaymentsResponse = self.lnd.call(LIST_PAYMENTS, &request).await?;
            for payment in &page.payments {
                found.extend(self.circular_parts(payment, &own_key).await?);
            }
            if page.last_index_offset <= request.index_offset {
                return Ok(found);
            }
            request.index_offset = page.last_index_offset;
        }
        Err(Error::TooLarge { method: LIST_PAYMENTS, limit: PAGE * PAGES_MAX })
    }

    async fn circular_parts(
        &self,
        payment: &lnrpc::Payment,
        own_key: &str,
    ) -> Result<Vec<CircularPayment>> {
        let settled = payment.htlcs.iter().filter(|htlc| htlc.status() == HtlcStatus::Succeeded);
        let part = |route: &lnrpc::Route| {
            let last = route.hops.last().filter(|hop| hop.pub_key == own_key)?;
            let fee_msat = u64::try_from(route.total_fees_msat).ok()?;
            Some(CircularPayment { channel_in: last.chan_id, fee_msat, memo: String::new() })
        };
        let mut parts: Vec<_> = settled.filter_map(|htlc| part(htlc.route.as_ref()?)).collect();
        if parts.is_empty() {
            return Ok(parts);
        }
        let hash =
            lnrpc::PaymentHash { r_hash_str: payment.payment_hash.clone(), r_hash: Vec::new() };
        let memo = match self.lnd.call::<lnrpc::InvoiceRecord>(LOOKUP_INVOICE, &hash).await {
            Ok(invoice) => crate::convert::text(&invoice.memo, 200),
            Err(Error::NotFound { .. }) => String::new(),
            Err(error) => return Err(error),
        };
        parts.iter_mut().for_each(|part| part.memo.clone_from(&memo));
        Ok(parts)
    }
}
