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
use crate::lnd_fake::answer::{Refusal, invalid};
use crate::lnd_fake::proto::{invoicesrpc, lnrpc, routerrpc};
use futures::Stream;
use prost::Message;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use tokio::sync::Notify;

/// Permission of every method, and the first minor version of 0.x that has it.
pub(crate) const SERVED: [(&str, (&str, &str), u32); 10] = [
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
const SUBSCRIBE_INVOICE: &str = "/invoicesrpc.Invoices/SubscribeSingleInvoice";
const TRACK_PAYMENT: &str = "/routerrpc.Router/TrackPaymentV2";
pub(crate) const SEND_TO_ROUTE: &str = "/routerrpc.Router/SendToRouteV2";

/// Whether the method is one of this module's streaming calls.
pub(crate) fn is_stream(method: &str) -> bool {
    [SUBSCRIBE_INVOICE, TRACK_PAYMENT].contains(&method)
}

fn read<M: Message + Default>(request: &[u8]) -> Result<M, Refusal> {
    M::decode(request).map_err(|error| invalid(&error.to_string()))
}

fn hash(bytes: &[u8]) -> Result<[u8; 32], Refusal> {
    let wrong = || invalid(&format!("invalid hash length of {}, want 32", bytes.len()));
    bytes.try_into().map_err(|_| wrong())
}

/// Handles a unary call of this module. Returns `None` for any other method.
pub(crate) fn dispatch(
    inner: &Inner,
    method: &str,
    request: &[u8],
) -> Option<Result<Vec<u8>, Refusal>> {
    let network = &inner.network;
    let key = inner.node.lock().unwrap().key.clone();
    Some(match method {
        "/lnrpc.Lightning/SignMessage" => {
            read(request).map(|request: lnrpc::SignMessageRequest| {
                let signature = format!("{}{:04x}", &key[..16], request.msg.len());
                lnrpc::SignMessageResponse { signature }.encode_to_vec()
            })
        }
        "/lnrpc.Lightning/LookupInvoice" => read(request).and_then(|asked: lnrpc::PaymentHash| {
            // As lnd will be once it has removed the deprecated `r_hash_str`.
            Ok(network.invoice(&key, hash(&asked.r_hash)?)?.encode_to_vec())
        }),
        "/invoicesrpc.Invoices/AddHoldInvoice" => {
            read(request).and_then(|asked: invoicesrpc::AddHoldInvoiceRequest| {
                let payment_addr = network.add(&key, hash(&asked.hash)?, &asked)?;
                let payment_request = "lnbcrt1scripted".to_owned();
                let answer =
                    invoicesrpc::AddHoldInvoiceResp { payment_request, add_index: 1, payment_addr };
                Ok(answer.encode_to_vec())
            })
        }
        "/invoicesrpc.Invoices/SettleInvoice" => {
            read(request).and_then(|asked: invoicesrpc::SettleInvoiceMsg| {
                network.settle(&key, hash(&asked.preimage)?)?;
                list_circular(inner, &key, Sha256::digest(&asked.preimage).into());
                Ok(invoicesrpc::SettleInvoiceResp {}.encode_to_vec())
            })
        }
        "/invoicesrpc.Invoices/CancelInvoice" => {
            read(request).and_then(|asked: invoicesrpc::CancelInvoiceMsg| {
                network.cancel(&key, hash(&asked.payment_hash)?)?;
                Ok(invoicesrpc::CancelInvoiceResp {}.encode_to_vec())
            })
        }
        DELETE_PAYMENT => read(request).and_then(|asked: lnrpc::DeletePaymentRequest| {
            network.delete_payment(&key, hash(&asked.payment_hash)?)?;
            Ok(lnrpc::DeletePaymentResponse {}.encode_to_vec())
        }),
        DELETE_INVOICE => read(request).and_then(|asked: lnrpc::DelCanceledInvoiceReq| {
            let bytes =
                crate::lnd_fake::answer::unhex(asked.invoice_hash.as_bytes()).unwrap_or_default();
            network.delete_invoice(&key, hash(&bytes)?)?;
            Ok(lnrpc::DelCanceledInvoiceResp {}.encode_to_vec())
        }),
        _ => return None,
    })
}

/// Adds a settled payment of the node to itself to its lists, if it has any.
fn list_circular(inner: &Inner, key: &str, hash: [u8; 32]) {
    let route = inner.network.ended(key, hash).and_then(|attempt| attempt.route);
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
    let request: routerrpc::SendToRouteRequest = read(request)?;
    let route = request.route.ok_or_else(|| invalid("unable to send, no routes provided"))?;
    let hash = hash(&request.payment_hash)?;
    let key = inner.node.lock().unwrap().key.clone();
    inner.network.send(&key, hash, route)?;
    Ok(hash)
}

/// Waits for a payment to end, and returns the encoded attempt.
pub(crate) async fn ended(inner: &Inner, hash: [u8; 32]) -> Vec<u8> {
    let key = inner.node.lock().unwrap().key.clone();
    let mut changes = inner.network.changes();
    loop {
        if let Some(attempt) = inner.network.ended(&key, hash) {
            return attempt.encode_to_vec();
        }
        if changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Parses a request for a stream, and returns the invoice or payment to watch.
pub(crate) fn watch(inner: &Inner, method: &str, request: &[u8]) -> Result<Watched, Refusal> {
    let key = inner.node.lock().unwrap().key.clone();
    let hash = match method {
        SUBSCRIBE_INVOICE => {
            hash(&read::<invoicesrpc::SubscribeSingleInvoiceRequest>(request)?.r_hash)?
        }
        _ => hash(&read::<routerrpc::TrackPaymentRequest>(request)?.payment_hash)?,
    };
    let watched = Watched { invoice: method == SUBSCRIBE_INVOICE, key, hash };
    // LND's subscription to an unknown invoice waits for it; one to an unknown payment is refused.
    if !watched.invoice {
        inner.network.payment(&watched.key, hash)?;
    }
    Ok(watched)
}

/// The invoice or payment on which a stream reports.
#[derive(Clone)]
pub(crate) struct Watched {
    invoice: bool,
    key: String,
    hash: [u8; 32],
}

impl Watched {
    /// Returns the encoded state, and whether it is final.
    fn current_state(&self, network: &Network) -> Option<(Vec<u8>, bool)> {
        if self.invoice {
            let invoice = network.invoice(&self.key, self.hash).ok()?;
            use lnrpc::invoice::InvoiceState::{Canceled, Settled};
            let last = [Canceled, Settled].contains(&invoice.state());
            return Some((invoice.encode_to_vec(), last));
        }
        let payment = network.payment(&self.key, self.hash).ok()?;
        use lnrpc::payment::PaymentStatus::{Failed, Succeeded};
        let last = [Failed, Succeeded].contains(&payment.status());
        Some((payment.encode_to_vec(), last))
    }
}

/// Streams the current state and each change, until the state is final. The connection closes after
/// `cut_after` messages.
pub(crate) fn updates(
    inner: &Arc<Inner>,
    watched: Watched,
    cut_after: Option<usize>,
    cut: Arc<Notify>,
) -> impl Stream<Item = Vec<u8>> + Send + use<> {
    let network = inner.network.clone();
    let changes = network.changes();
    let start = (changes, None::<Vec<u8>>, false, cut_after);
    futures::stream::unfold(start, move |(mut changes, last_sent, is_finished, until_cut)| {
        let now = watched.current_state(&network);
        let cut = Arc::clone(&cut);
        let network = network.clone();
        let watched = watched.clone();
        async move {
            if is_finished {
                return None;
            }
            if until_cut == Some(0) {
                // Let the sent messages leave first, because closing the connection would drop
                // them.
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
                cut.notify_one();
                std::future::pending::<()>().await;
            }
            let mut now = now;
            loop {
                if let Some((message, last)) =
                    now.filter(|(message, _)| last_sent.as_ref() != Some(message))
                {
                    let until_cut = until_cut.map(|until_cut| until_cut - 1);
                    return Some((message.clone(), (changes, Some(message), last, until_cut)));
                }
                changes.changed().await.ok()?;
                now = watched.current_state(&network);
            }
        }
    })
}
