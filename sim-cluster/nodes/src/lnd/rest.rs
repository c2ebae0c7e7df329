//! A client for the REST interface of a regtest lnd node. It uses plain HTTP, because these nodes
//! listen only on the loopback interface and their coins have no value.

use crate::lnd::{Failed, Result, failed};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::{Client, Method, redirect};
use serde_json::{Value, json};
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

/// The limit is high because the largest response lists all payments of a run, with their attempts.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// The timeout of every request except a payment.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a payment's last part gets to resolve, after lnd has stopped trying new routes.
/// The payee holds the parts of an incomplete payment for two minutes.
const PAYMENT_GRACE: Duration = Duration::from_secs(150);
/// The same limit as the default of `lncli payinvoice`.
const MAX_PAYMENT_PARTS: u32 = 16;

/// The client keeps no idle connections, because nodes restart and callers use several runtimes.
static CLIENT: LazyLock<Result<Client>> = LazyLock::new(|| {
    #[allow(deprecated, reason = "ring stays; see decision 015")]
    let provider = Arc::new(crypto::ring::default_provider());
    // No request uses TLS, but the client is built with a TLS configuration all the same.
    let unused_tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(failed)?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();

    Client::builder()
        .tls_backend_preconfigured(unused_tls)
        .redirect(redirect::Policy::none())
        .no_proxy()
        .pool_max_idle_per_host(0)
        .build()
        .map_err(failed)
});

/// One node's REST interface.
#[derive(Clone, Debug)]
pub struct Rest {
    pub(crate) address: SocketAddr,
    macaroon: PathBuf,
}

/// An invoice that a node has issued.
#[derive(Clone, Debug)]
pub struct Invoice {
    /// The BOLT 11 payment request.
    pub request: String,
    /// The payment hash.
    pub hash: [u8; 32],
    /// The payment secret, which lnd calls the payment address.
    pub address: [u8; 32],
}

/// The result of a payment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paid {
    /// Whether the payee has received the amount.
    pub succeeded: bool,
    /// lnd's reason for a failure, in lower case.
    pub reason: Option<String>,
    /// The routing fees.
    pub fee_msat: u64,
    /// The number of hops of the longest successful part.
    pub hops: usize,
    /// The number of failed parts.
    pub failed_parts: usize,
}

impl Rest {
    /// A client for the node on a local port. The macaroon's file is read for each request.
    #[must_use]
    pub fn new(port: u16, macaroon: PathBuf) -> Self {
        Self { address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)), macaroon }
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// lnd returns an error, or does not respond.
    pub async fn get(&self, path: &str) -> Result<Value> {
        self.call(Method::GET, path, None, TIMEOUT).await
    }

    /// Sends a POST request.
    ///
    /// # Errors
    /// lnd returns an error, or does not respond. In the second case it may have acted.
    pub async fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.call(Method::POST, path, Some(body), TIMEOUT).await
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        timeout: Duration,
    ) -> Result<Value> {
        let with_path = |reason: String| Failed(format!("{path}: {reason}"));
        let response = tokio::time::timeout(timeout, self.fetch(method, path, body))
            .await
            .map_err(|_| with_path(format!("no response within {} s", timeout.as_secs())))?
            .map_err(|error| with_path(error.0))?;

        // A streaming call has a line for each update, and the last one has the result.
        let mut lines = response.split(|byte| *byte == b'\n');
        let last_line = lines.rfind(|line| !line.trim_ascii().is_empty()).unwrap_or_default();
        let answer: Value = serde_json::from_slice(last_line).map_err(failed)?;

        let error = answer.get("error").filter(|error| error.is_object()).unwrap_or(&answer);
        if let (Some(_), Some(message)) = (error.get("code"), error.get("message")) {
            return Err(with_path(message.as_str().unwrap_or("refused").to_owned()));
        }
        Ok(answer.get("result").cloned().unwrap_or(answer))
    }

    pub(crate) fn macaroon_hex(&self) -> Result<String> {
        let macaroon = std::fs::read(&self.macaroon).map_err(failed)?;
        Ok(hex::encode(macaroon))
    }

    /// Returns the response's body, whatever its status.
    async fn fetch(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Vec<u8>> {
        let request = CLIENT
            .clone()?
            .request(method, format!("http://{}{path}", self.address))
            .header("grpc-metadata-macaroon", self.macaroon_hex()?)
            .body(body.map(Value::to_string).unwrap_or_default());
        let mut response = request.send().await.map_err(root_cause)?;

        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(root_cause)? {
            if bytes.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(failed("the response is too large"));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    /// Creates an invoice that the node settles as soon as it is paid.
    ///
    /// # Errors
    /// As for [`Self::post`].
    pub async fn invoice(&self, amount_msat: u64) -> Result<Invoice> {
        let added = self.post("/v1/invoices", &json!({ "value_msat": amount_msat })).await?;
        let bytes = |name: &str| {
            let decoded = BASE64.decode(text(&added, name)).ok();
            let bytes = decoded.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
            bytes.ok_or_else(|| Failed(format!("the invoice has no {name}")))
        };
        let request = text(&added, "payment_request").to_owned();
        Ok(Invoice { request, hash: bytes("r_hash")?, address: bytes("payment_addr")? })
    }

    /// Cancels an invoice, and fails back the parts of an incomplete payment.
    ///
    /// # Errors
    /// lnd refuses, for example because the invoice is paid.
    pub async fn withdraw(&self, invoice: &Invoice) -> Result<()> {
        let body = json!({ "payment_hash": BASE64.encode(invoice.hash) });
        self.post("/v2/invoices/cancel", &body).await.map(drop)
    }

    /// Pays an invoice. lnd tries new routes, and may split the amount, until `limit` has passed.
    ///
    /// # Errors
    /// lnd returns an error, or does not respond. In the second case the invoice may be paid.
    pub async fn pay(&self, request: &str, limit: Duration, max_fee_msat: u64) -> Result<Paid> {
        let body = json!({
            "payment_request": request,
            "timeout_seconds": limit.as_secs(),
            "fee_limit_msat": max_fee_msat,
            "max_parts": MAX_PAYMENT_PARTS,
            "no_inflight_updates": true,
        });
        let timeout = limit.saturating_add(PAYMENT_GRACE);
        let payment = self.call(Method::POST, "/v2/router/send", Some(&body), timeout).await?;

        let succeeded = text(&payment, "status") == "SUCCEEDED";
        let reason = text(&payment, "failure_reason").trim_start_matches("FAILURE_REASON_");
        let parts =
            |status| list(&payment, "htlcs").filter(move |htlc| text(htlc, "status") == status);
        let hop_counts = parts("SUCCEEDED").map(|part| list(&part["route"], "hops").count());
        Ok(Paid {
            succeeded,
            reason: (!succeeded).then(|| reason.to_lowercase()),
            fee_msat: if succeeded { number(&payment, "fee_msat") } else { 0 },
            hops: hop_counts.max().unwrap_or_default(),
            failed_parts: parts("FAILED").count(),
        })
    }
}

/// The innermost cause of an error. reqwest's own message says only that a request has failed.
fn root_cause(error: reqwest::Error) -> Failed {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
    failed(causes.last().unwrap_or(&error))
}

/// A string field of a response, or an empty string if it is missing.
pub fn text<'a>(answer: &'a Value, name: &str) -> &'a str {
    answer.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// An integer field of a response, or 0 if it is missing. lnd writes 64-bit integers as strings.
pub fn number(answer: &Value, name: &str) -> u64 {
    let from_string = || text(answer, name).parse().ok();
    answer.get(name).and_then(Value::as_u64).or_else(from_string).unwrap_or_default()
}

/// The entries of an array field of a response.
pub fn list<'a>(answer: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    answer.get(name).and_then(Value::as_array).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_lnd_writes_them() {
        let answer = json!({ "short": 7, "long": "18446744073709551615", "none": null });
        let read = |name| number(&answer, name);
        assert_eq!(
            [read("short"), read("long"), read("none"), read("absent")],
            [7, u64::MAX, 0, 0]
        );
    }
}
