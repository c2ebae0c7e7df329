//! Hold invoices, and payments along given routes, between scripted nodes.
//!
//! This follows LND's observed behaviour, and checks nothing that LND leaves to its client. An
//! invoice accepts an overpayment, on any channel. A failed payment can be sent again. A held HTLC
//! is failed 12 blocks before it expires (18 since 0.21). A payment is unknown until it is stored.

mod network;
mod rules;

pub use network::Network;
pub use rules::pair;

use crate::lnd_fake::Inner;
use crate::lnd_fake::answer::{Method, Refusal, decode, invalid, unhex};
use crate::lnd_fake::proto::{invoicesrpc, lnrpc, routerrpc};
use crate::lnd_fake::stream::Messages;
use futures::StreamExt as _;
use lnrpc::invoice::InvoiceState;
use lnrpc::payment::PaymentStatus;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

pub(crate) const METHODS: [Method; 10] = [
    ("/lnrpc.Lightning/LookupInvoice", ("invoices", "read"), 0),
    ("/lnrpc.Lightning/SignMessage", ("message", "write"), 0),
    ("/invoicesrpc.Invoices/AddHoldInvoice", ("invoices", "write"), 0),
    ("/invoicesrpc.Invoices/SettleInvoice", ("invoices", "write"), 0),
    ("/invoicesrpc.Invoices/CancelInvoice", ("invoices", "write"), 0),
    (SUBSCRIBE_INVOICE, ("invoices", "read"), 0),
    (SEND_TO_ROUTE, ("offchain", "write"), 0),
    (TRACK_PAYMENT, ("offchain", "read"), 0),
    (DELETE_PAYMENT, ("offchain", "write"), 14),
    (DELETE_INVOICE, ("invoices", "write"), 20),
];

/// The HTTP verb, REST path and gRPC method of each call.
pub(crate) const ROUTES: [(&str, &str, &str); 10] = [
    ("GET", "/v1/invoice/{r_hash_str}", "/lnrpc.Lightning/LookupInvoice"),
    ("POST", "/v1/signmessage", "/lnrpc.Lightning/SignMessage"),
    ("POST", "/v2/invoices/hodl", "/invoicesrpc.Invoices/AddHoldInvoice"),
    ("POST", "/v2/invoices/settle", "/invoicesrpc.Invoices/SettleInvoice"),
    ("POST", "/v2/invoices/cancel", "/invoicesrpc.Invoices/CancelInvoice"),
    ("GET", "/v2/invoices/subscribe/{r_hash}", SUBSCRIBE_INVOICE),
    ("POST", "/v2/router/route/send", SEND_TO_ROUTE),
    ("GET", "/v2/router/track/{payment_hash}", TRACK_PAYMENT),
    ("DELETE", "/v1/payment", DELETE_PAYMENT),
    ("DELETE", "/v1/invoices", DELETE_INVOICE),
];

const DELETE_PAYMENT: &str = "/lnrpc.Lightning/DeletePayment";
const DELETE_INVOICE: &str = "/lnrpc.Lightning/DeleteCanceledInvoice";
pub(crate) const SUBSCRIBE_INVOICE: &str = "/invoicesrpc.Invoices/SubscribeSingleInvoice";
pub(crate) const TRACK_PAYMENT: &str = "/routerrpc.Router/TrackPaymentV2";
pub(crate) const SEND_TO_ROUTE: &str = "/routerrpc.Router/SendToRouteV2";

fn parse_hash(bytes: &[u8]) -> Result<[u8; 32], Refusal> {
    let wrong_length = || invalid(&format!("invalid hash length of {}, want 32", bytes.len()));
    bytes.try_into().map_err(|_| wrong_length())
}

/// Handles a unary call of this module. Returns `None` for any other method.
pub(crate) fn dispatch(
    inner: &Inner,
    method: &str,
    request: &[u8],
) -> Result<Option<Vec<u8>>, Refusal> {
    let network = &inner.network;
    let key = inner.node.lock().unwrap().key.clone();

    let response = match method {
        "/lnrpc.Lightning/SignMessage" => {
            let request: lnrpc::SignMessageRequest = decode(request)?;
            let signature = format!("{}{:04x}", &key[..16], request.msg.len());
            lnrpc::SignMessageResponse { signature }.encode_to_vec()
        }
        "/lnrpc.Lightning/LookupInvoice" => {
            let request: lnrpc::PaymentHash = decode(request)?;
            // The deprecated `r_hash_str` is ignored, because LND will remove it.
            network.invoice(&key, parse_hash(&request.r_hash)?)?.encode_to_vec()
        }
        "/invoicesrpc.Invoices/AddHoldInvoice" => {
            let request: invoicesrpc::AddHoldInvoiceRequest = decode(request)?;
            let payment_addr = network.add_invoice(&key, parse_hash(&request.hash)?, &request)?;
            let payment_request = "lnbcrt1scripted".to_owned();
            invoicesrpc::AddHoldInvoiceResp { payment_request, add_index: 1, payment_addr }
                .encode_to_vec()
        }
        "/invoicesrpc.Invoices/SettleInvoice" => {
            let request: invoicesrpc::SettleInvoiceMsg = decode(request)?;
            network.settle(&key, parse_hash(&request.preimage)?)?;
            record_circular_payment(inner, &key, Sha256::digest(&request.preimage).into());
            invoicesrpc::SettleInvoiceResp {}.encode_to_vec()
        }
        "/invoicesrpc.Invoices/CancelInvoice" => {
            let request: invoicesrpc::CancelInvoiceMsg = decode(request)?;
            network.cancel(&key, parse_hash(&request.payment_hash)?)?;
            invoicesrpc::CancelInvoiceResp {}.encode_to_vec()
        }
        DELETE_PAYMENT => {
            let request: lnrpc::DeletePaymentRequest = decode(request)?;
            network.delete_payment(&key, parse_hash(&request.payment_hash)?)?;
            lnrpc::DeletePaymentResponse {}.encode_to_vec()
        }
        DELETE_INVOICE => {
            let request: lnrpc::DelCanceledInvoiceReq = decode(request)?;
            let bytes = unhex(request.invoice_hash.as_bytes()).unwrap_or_default();
            network.delete_invoice(&key, parse_hash(&bytes)?)?;
            lnrpc::DelCanceledInvoiceResp {}.encode_to_vec()
        }
        _ => return Ok(None),
    };
    Ok(Some(response))
}

/// Adds a settled payment of the node to itself to its lists, if it has any.
fn record_circular_payment(inner: &Inner, key: &str, hash: [u8; 32]) {
    let route = inner.network.finished_attempt(key, hash).and_then(|attempt| attempt.route);
    let Some((route, invoice)) = route.zip(inner.network.invoice(key, hash).ok()) else { return };
    let at_s = inner.node.lock().unwrap().clock_s.into();
    if let Some(lists) = inner.lists.lock().unwrap().as_mut()
        && lists.invoices.iter().all(|listed| listed.r_hash != hash)
    {
        let htlc = &invoice.htlcs[0];
        lists.add_invoice(hash, at_s, &invoice.memo, htlc.chan_id, htlc.amt_msat);
        lists.add_payment(hash, at_s, route.clone());
        lists.new_circular.push(route);
    }
}

/// Starts a payment, and returns its hash.
pub(crate) fn send(inner: &Inner, request: &[u8]) -> Result<[u8; 32], Refusal> {
    let request: routerrpc::SendToRouteRequest = decode(request)?;
    let route = request.route.ok_or_else(|| invalid("unable to send, no routes provided"))?;
    let hash = parse_hash(&request.payment_hash)?;
    let key = inner.node.lock().unwrap().key.clone();
    inner.network.send(&key, hash, route)?;
    Ok(hash)
}

/// Waits for a payment to end, and returns the encoded attempt.
pub(crate) async fn wait_for_result(inner: &Inner, hash: [u8; 32]) -> Vec<u8> {
    let key = inner.node.lock().unwrap().key.clone();
    let mut changes = inner.network.changes();
    loop {
        if let Some(attempt) = inner.network.finished_attempt(&key, hash) {
            return attempt.encode_to_vec();
        }
        if changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Streams the current state of an invoice or a payment, and then each change until it is final.
pub(crate) fn updates(inner: &Inner, method: &str, request: &[u8]) -> Result<Messages, Refusal> {
    let key = inner.node.lock().unwrap().key.clone();
    let network = inner.network.clone();

    // LND's subscription to an unknown invoice waits for it; one to an unknown payment is refused.
    let subject = if method == SUBSCRIBE_INVOICE {
        let request: invoicesrpc::SubscribeSingleInvoiceRequest = decode(request)?;
        Subject::Invoice(parse_hash(&request.r_hash)?)
    } else {
        let request: routerrpc::TrackPaymentRequest = decode(request)?;
        let hash = parse_hash(&request.payment_hash)?;
        network.payment(&key, hash)?;
        Subject::Payment(hash)
    };

    let changes = network.changes();
    let subscription = Subscription { network, changes, key, subject, last_sent: None };
    let updates = futures::stream::unfold(subscription, |mut subscription| async move {
        Some((subscription.next_update().await?.message, subscription))
    });
    Ok(updates.boxed())
}

/// The record that a subscription follows, with its payment hash.
enum Subject {
    Invoice([u8; 32]),
    Payment([u8; 32]),
}

#[derive(Clone, PartialEq)]
struct Update {
    message: Vec<u8>,
    is_final: bool,
}

struct Subscription {
    network: Network,
    changes: watch::Receiver<u64>,
    /// The key of the node that has the record.
    key: String,
    subject: Subject,
    last_sent: Option<Update>,
}

impl Subscription {
    /// Waits until the record differs from the last update. Returns `None` after the final one.
    async fn next_update(&mut self) -> Option<Update> {
        if self.last_sent.as_ref().is_some_and(|update| update.is_final) {
            return None;
        }

        loop {
            let current = self.current_state();
            if current.is_some() && current != self.last_sent {
                self.last_sent.clone_from(&current);
                return current;
            }
            self.changes.changed().await.ok()?;
        }
    }

    /// Returns `None` while the node has no such record.
    fn current_state(&self) -> Option<Update> {
        match self.subject {
            Subject::Invoice(hash) => {
                let invoice = self.network.invoice(&self.key, hash).ok()?;
                let final_states = [InvoiceState::Canceled, InvoiceState::Settled];
                let is_final = final_states.contains(&invoice.state());
                Some(Update { message: invoice.encode_to_vec(), is_final })
            }
            Subject::Payment(hash) => {
                let payment = self.network.payment(&self.key, hash).ok()?;
                let final_states = [PaymentStatus::Failed, PaymentStatus::Succeeded];
                let is_final = final_states.contains(&payment.status());
                Some(Update { message: payment.encode_to_vec(), is_final })
            }
        }
    }
}
