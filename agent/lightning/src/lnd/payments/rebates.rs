//! The client for rebates. It creates ordinary invoices, and pays them, usually over routes that
//! lnd chooses.
//!
//! lnd refuses to pay a hash whose payment is in flight or has succeeded, so a retry cannot pay
//! twice. It does accept the hash of a failed payment again.

use super::method::{
    CANCEL_INVOICE, LOOKUP_INVOICE, SEND_TO_ROUTE_METHOD, TRACK_PAYMENT, repeatable,
};
use super::{
    Aliases, InvoiceState, OpenChannel, Outcome, Payment, PaymentHash, Payments, Preimage, Route,
};
use crate::lnd::client::Lnd;
use crate::lnd::config::Config;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Result};
use crate::lnd::history::{Forward, HistoryQuery};
use crate::lnd::permission::Permission::{InvoicesRead, OffchainRead};
use crate::lnd::permission::Route::{Get, Post};
use crate::lnd::permission::{
    AllowList, FORWARDING_HISTORY, LIST_CHANNELS, MIB, Method, large, read, write,
};
use crate::lnd::proto::{lnrpc, routerrpc};
use debal_types::NodeKey;
use futures::stream::{self, BoxStream, StreamExt as _};

const ADD_INVOICE: &str = "/lnrpc.Lightning/AddInvoice";
const DECODE_INVOICE: &str = "/lnrpc.Lightning/DecodePayReq";
const SEND_PAYMENT: &str = "/routerrpc.Router/SendPaymentV2";

/// The feature bits of an AMP invoice, which can be paid any number of times.
const AMP_BITS: [u32; 2] = [30, 31];
/// The end of every history query. lnd counts nanoseconds in an `i64`, which ends in 2262.
const FAR_FUTURE_S: u64 = 9_000_000_000;

static METHODS: [Method; 9] = [
    large(read(LIST_CHANNELS, Get("/v1/channels"), OffchainRead, "public channels"), 64 * MIB, 4),
    large(
        read(FORWARDING_HISTORY, Post("/v1/switch"), OffchainRead, "list forwarded cycles"),
        64 * MIB,
        4,
    ),
    repeatable(ADD_INVOICE, "/v1/invoices", "add a rebate invoice"),
    read(LOOKUP_INVOICE, Get("/v1/invoice/{r_hash_str}"), InvoicesRead, "look up a rebate invoice"),
    repeatable(CANCEL_INVOICE, "/v2/invoices/cancel", "cancel a rebate invoice"),
    read(DECODE_INVOICE, Get("/v1/payreq/{pay_req}"), OffchainRead, "check a rebate invoice"),
    write(SEND_PAYMENT, "/v2/router/send", "pay a rebate"),
    SEND_TO_ROUTE_METHOD,
    read(TRACK_PAYMENT, Get("/v2/router/track/{payment_hash}"), OffchainRead, "track a payment"),
];

pub(crate) const REBATES: AllowList = AllowList(&METHODS);

/// Full names of the methods a [`Rebates`] may call, with the purpose of each.
pub fn allow_list() -> impl Iterator<Item = (&'static str, &'static str)> {
    METHODS.iter().map(|method| (method.name, method.purpose))
}

/// The terms of a BOLT 11 invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PaymentRequest {
    /// The node that signed the invoice.
    pub payee: NodeKey,
    /// The payment hash.
    pub hash: PaymentHash,
    /// The amount; 0 if it has none.
    pub amount_msat: u64,
    /// Expiry time, in Unix seconds.
    pub expires_s: u64,
}

impl PaymentRequest {
    fn read(raw: &lnrpc::DecodedPayReq) -> Result<Self> {
        if AMP_BITS.iter().any(|bit| raw.features.contains_key(bit)) {
            return Err(Error::Invalid("an AMP invoice can be paid more than once".into()));
        }
        // A blinded path could get around our `cltv_limit`, which lnd does not apply to a path of
        // one hop. The paths themselves are checked, because lnd follows them whether or not their
        // feature bit is set.
        if !raw.blinded_paths.is_empty() {
            return Err(Error::Invalid("an invoice with blinded paths is not paid".into()));
        }
        let parser = ResponseParser(DECODE_INVOICE);
        let created_s = parser.unsigned(raw.timestamp, "time")?;
        Ok(Self {
            payee: parser.parsed(&raw.destination, "node key")?,
            hash: parser.parsed(&raw.payment_hash, "payment hash")?,
            amount_msat: parser.unsigned(raw.num_msat, "amount")?,
            expires_s: created_s.saturating_add(parser.unsigned(raw.expiry, "expiry")?),
        })
    }
}

/// A client of one node that issues invoices, and can pay any invoice.
#[derive(Debug)]
pub struct Rebates {
    calls: Payments,
}

fn signed<T: TryFrom<u64>>(value: u64) -> Result<T> {
    T::try_from(value).map_err(|_| Error::Invalid(format!("{value} is out of range")))
}

/// Extracts the node's `max-cltv-expiry` from its refusal of a larger `cltv_limit`. lnd reveals
/// that setting only in the text of this error.
fn allowed_cltv_limit(error: &Error) -> Option<i32> {
    let Error::Refused { reason, .. } = error else { return None };
    let (_, limit) = reason.strip_prefix("total time lock of ")?.split_once("max allowed ")?;
    limit.parse().ok()
}

impl Rebates {
    /// Creates a client, without connecting.
    ///
    /// # Errors
    /// [`Error::Invalid`] without a usable address.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::with_allow_list(config, REBATES).map(|lnd| Self { calls: Payments { lnd } })
    }

    /// All open channels, with their alias ids.
    pub async fn channels(&self) -> Result<Vec<(OpenChannel, Aliases)>> {
        self.calls.list_channels_with_aliases().await
    }

    /// The forwards that settled at or after a Unix second, oldest first.
    ///
    /// # Errors
    /// The errors of [`crate::lnd::ForwardPages::collect`].
    pub async fn forwards(&self, since_s: u64) -> Result<Vec<Forward>> {
        let query = HistoryQuery::between(since_s, FAR_FUTURE_S);
        self.calls.lnd.forwarding_history(query).collect().await
    }

    /// Adds an invoice and returns its BOLT 11 text.
    ///
    /// # Errors
    /// [`Error::Refused`] if its hash has an invoice already.
    pub async fn add_invoice(
        &self,
        preimage: &Preimage,
        amount_msat: u64,
        memo: &str,
        expiry_s: u32,
    ) -> Result<String> {
        let request = lnrpc::NewInvoice {
            memo: memo.to_owned(),
            r_preimage: preimage.expose().to_vec(),
            expiry: expiry_s.into(),
            value_msat: signed(amount_msat)?,
        };
        let response: lnrpc::AddInvoiceResponse =
            self.calls.lnd.call(ADD_INVOICE, &request).await?;
        Ok(response.payment_request)
    }

    /// The state and the BOLT 11 text of an invoice; `None` if the node has none.
    pub async fn invoice(&self, hash: PaymentHash) -> Result<Option<(InvoiceState, String)>> {
        let record = self.calls.invoice_record(hash).await?;
        Ok(record.map(|raw| (InvoiceState::read(&raw), raw.payment_request)))
    }

    /// Cancels an invoice.
    ///
    /// # Errors
    /// The errors of [`Payments::cancel_invoice`].
    pub async fn cancel_invoice(&self, hash: PaymentHash) -> Result<()> {
        self.calls.cancel_invoice(hash).await
    }

    /// Decodes an invoice for the node's chain.
    ///
    /// # Errors
    /// [`Error::Refused`] if the text is not an invoice, and [`Error::Invalid`] for an AMP invoice
    /// or one with blinded paths.
    pub async fn decode(&self, invoice: &str) -> Result<PaymentRequest> {
        let request = lnrpc::PayReqString { pay_req: invoice.to_owned() };
        PaymentRequest::read(&self.calls.lnd.call(DECODE_INVOICE, &request).await?)
    }

    /// Starts a payment that tries routes for `retry_s` seconds, and follows it. It continues when
    /// the stream is dropped. The node's `max-cltv-expiry` applies if it is below `max_cltv_delta`.
    ///
    /// # Errors
    /// An error, here or in the stream, does not mean that the payment failed: query
    /// [`Rebates::payment`].
    pub async fn send(
        &self,
        invoice: &str,
        max_fee_msat: u64,
        max_cltv_delta: u32,
        retry_s: u32,
    ) -> Result<BoxStream<'static, Result<Payment>>> {
        let mut request = routerrpc::SendPaymentRequest {
            payment_request: invoice.to_owned(),
            timeout_seconds: signed(retry_s.into())?,
            cltv_limit: signed(max_cltv_delta.into())?,
            fee_limit_msat: signed(max_fee_msat)?,
        };
        let started = self.start(&request).await;
        match started.as_ref().err().and_then(allowed_cltv_limit) {
            // Retry with the node's own limit. That is safe, because lnd checks the limit before it
            // records the payment. 0 is excluded, because it would mean no limit.
            Some(allowed) if (1..request.cltv_limit).contains(&allowed) => {
                request.cltv_limit = allowed;
                self.start(&request).await
            }
            _ => started,
        }
    }

    /// Starts a payment and waits for its first update, because a refusal can arrive in its place.
    async fn start(
        &self,
        request: &routerrpc::SendPaymentRequest,
    ) -> Result<BoxStream<'static, Result<Payment>>> {
        let mut updates = self.calls.lnd.subscribe(SEND_PAYMENT, request, Payment::read).await?;
        let Some(first) = updates.next().await.transpose()? else {
            return Ok(stream::empty().boxed());
        };
        Ok(stream::iter([Ok(first)]).chain(updates).boxed())
    }

    /// Pays an invoice over a route that lnd's own graph lacks.
    ///
    /// # Errors
    /// The errors of [`Payments::send_to_route`].
    pub async fn send_to_route(&self, hash: PaymentHash, route: &Route) -> Result<Outcome> {
        self.calls.send_to_route(hash, route).await
    }

    /// The current state of a payment; see [`Payments::payment`].
    ///
    /// # Errors
    /// The errors of [`Payments::payment`].
    pub async fn payment(&self, hash: PaymentHash) -> Result<Option<Payment>> {
        self.calls.payment(hash).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amp_invoices_and_blinded_paths_are_refused() {
        let mut raw = lnrpc::DecodedPayReq {
            destination: "02".repeat(33),
            payment_hash: "07".repeat(32),
            timestamp: 1_000,
            expiry: 60,
            ..Default::default()
        };
        assert_eq!(PaymentRequest::read(&raw).unwrap().expires_s, 1_060);
        let blinded_paths = vec![lnrpc::BlindedPaymentPath {}];
        let blinded = lnrpc::DecodedPayReq { blinded_paths, ..raw.clone() };
        assert!(matches!(PaymentRequest::read(&blinded), Err(Error::Invalid(_))));
        raw.features.insert(30, lnrpc::Feature {});
        assert!(matches!(PaymentRequest::read(&raw), Err(Error::Invalid(_))));
    }
}
