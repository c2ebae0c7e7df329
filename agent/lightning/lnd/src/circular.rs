//! The node's payments to itself, by any tool, in a client that only reads.

use crate::client::Lnd;
use crate::config::Config;
use crate::error::{Error, Result};
use crate::payments::method::LOOKUP_INVOICE;
use crate::permission::Permission::InvoicesRead;
use crate::permission::Route::Get;
use crate::permission::{AllowList, Method, read};
use crate::proto::lnrpc;
use crate::records::{LIST_PAYMENTS, ListQuery, PAYMENTS, Selection};
use crate::types::NodeKey;

/// A million payments.
const PAGES_MAX: u64 = 4_000;

static METHODS: [Method; 2] = [
    PAYMENTS,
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
        let mut found = Vec::new();
        let mut query =
            ListQuery { since_s, selection: Selection::SucceededPayments, ..ListQuery::default() };
        for _ in 0..PAGES_MAX {
            let page = self.lnd.payments(query).await?;
            for payment in &page.items {
                for htlc in payment.htlcs.iter().filter(|htlc| htlc.payee == Some(*own_key)) {
                    found.push(CircularPayment {
                        channel_in: htlc.last_channel,
                        fee_msat: htlc.fee_msat,
                        memo: self.memo(&payment.hash).await?,
                    });
                }
            }
            let Some(next) = page.next else { return Ok(found) };
            query.offset = next;
        }
        Err(Error::TooLarge { method: LIST_PAYMENTS, limit: 1_000_000 })
    }

    async fn memo(&self, hash: &str) -> Result<String> {
        let hash = hash.parse::<crate::payments::PaymentHash>()?.lookup_request();
        match self.lnd.call::<lnrpc::InvoiceRecord>(LOOKUP_INVOICE, &hash).await {
            Ok(invoice) => Ok(crate::convert::text(&invoice.memo, 200)),
            Err(Error::NotFound { .. }) => Ok(String::new()),
            Err(error) => Err(error),
        }
    }
}
