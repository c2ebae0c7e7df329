//! A node's REST interface without TLS, as these nodes have it: on a chain whose coins are worth
//! nothing, and never beyond this machine.

use crate::lnd::{Failed, Result, failed};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::TcpStream;

/// Longest answer read: all payments of a run, with their attempts.
const MAX_BYTES: usize = 256 << 20;
/// Time of every question but payments.
const LIMIT: Duration = Duration::from_secs(60);
/// A payment may take so much longer than its time for new routes: the last part has to end.
const PAY_MORE: Duration = Duration::from_secs(60);
/// Parts that `lncli` lets a payment have.
const PARTS_MAX: u32 = 16;

/// One node's REST interface.
#[derive(Clone, Debug)]
pub struct Rest {
    pub(crate) address: SocketAddr,
    macaroon: PathBuf,
}

/// What a payer needs.
#[derive(Clone, Debug)]
pub struct Invoice {
    /// In BOLT 11's letters.
    pub request: String,
    /// Payment hash.
    pub hash: [u8; 32],
    /// What the payee's node demands beside it.
    pub address: [u8; 32],
}

/// How a payment ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paid {
    /// Whether the payee has the amount.
    pub succeeded: bool,
    /// Why not, in lnd's words.
    pub reason: Option<String>,
    /// Fees paid to the nodes between.
    pub fee_msat: u64,
    /// Most hops of a part that arrived.
    pub hops: usize,
    /// Parts that failed on the way.
    pub failed_parts: usize,
}

impl Rest {
    /// The node on this port, with the macaroon in this file. Nothing is read or dialled yet.
    #[must_use]
    pub fn new(port: u16, macaroon: PathBuf) -> Self {
        Self { address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)), macaroon }
    }

    /// Reads something.
    ///
    /// # Errors
    /// What lnd says, or that it says nothing.
    pub async fn get(&self, path: &str) -> Result<Value> {
        self.ask("GET", path, None, LIMIT).await
    }

    /// Has something done.
    ///
    /// # Errors
    /// What lnd says, or that it says nothing: then it may have been done.
    pub async fn post(&self, path: &str, words: &Value) -> Result<Value> {
        self.ask("POST", path, Some(words), LIMIT).await
    }

    async fn ask(
        &self,
        verb: &str,
        path: &str,
        words: Option<&Value>,
        limit: Duration,
    ) -> Result<Value> {
        let named = |why: String| Failed(format!("{path}: {why}"));
        let asked = tokio::time::timeout(limit, self.exchange(verb, path, words)).await;
        let late = |_| named(format!("no response within {} s", limit.as_secs()));
        let body = asked.map_err(late)?.map_err(|error| named(error.0))?;
        // A stream has a line for each step; the last one tells how it ended.
        let last = body.split(|byte| *byte == b'\n').rfind(|line| !line.trim_ascii().is_empty());
        let answer: Value = serde_json::from_slice(last.unwrap_or_default()).map_err(failed)?;
        let error = answer.get("error").filter(|error| error.is_object()).unwrap_or(&answer);
        if let (Some(_), Some(why)) = (error.get("code"), error.get("message")) {
            return Err(named(why.as_str().unwrap_or("refused").to_owned()));
        }
        Ok(answer.get("result").cloned().unwrap_or(answer))
    }

    pub(crate) fn macaroon_hex(&self) -> Result<String> {
        let macaroon = std::fs::read(&self.macaroon).map_err(failed)?;
        Ok(hex::encode(macaroon))
    }

    async fn exchange(&self, verb: &str, path: &str, words: Option<&Value>) -> Result<Bytes> {
        let text = words.map(Value::to_string).unwrap_or_default();
        let request = Request::builder()
            .method(verb)
            .uri(path)
            .header("host", self.address.to_string())
            .header("grpc-metadata-macaroon", self.macaroon_hex()?)
            .body(Full::new(Bytes::from(text)))
            .map_err(failed)?;
        let stream = TcpStream::connect(self.address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
        // It ends with the connection; its error reaches the request that waits on it.
        tokio::spawn(driver);
        let answer = sender.send_request(request).await.map_err(failed)?;
        let body = Limited::new(answer.into_body(), MAX_BYTES).collect().await;
        Ok(body.map_err(failed)?.to_bytes())
    }

    /// An invoice of this node; what it brings is claimed at once.
    ///
    /// # Errors
    /// What lnd says.
    pub async fn invoice(&self, amount_msat: u64) -> Result<Invoice> {
        let made = self.post("/v1/invoices", &json!({ "value_msat": amount_msat })).await?;
        let bytes = |name: &str| {
            let decoded = BASE64.decode(text(&made, name)).ok();
            let bytes = decoded.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
            bytes.ok_or_else(|| Failed(format!("the invoice has no {name}")))
        };
        let request = text(&made, "payment_request").to_owned();
        Ok(Invoice { request, hash: bytes("r_hash")?, address: bytes("payment_addr")? })
    }

    /// Tells mission control what passes from one node to another; keys are in hex.
    ///
    /// # Errors
    /// The node refuses.
    pub async fn hint(&self, pair: [&str; 2], msat: std::ops::Range<u64>) -> Result<()> {
        let [from, to] = pair.map(|key| hex::decode(key).map(|key| BASE64.encode(key)));
        let now = std::time::UNIX_EPOCH.elapsed().map_err(failed)?.as_secs();
        let history = json!({
            "fail_time": now,
            "fail_amt_msat": msat.end,
            "success_time": now,
            // lnd refuses a success of nothing.
            "success_amt_msat": msat.start.max(1),
        });
        let (from, to) = (from.map_err(failed)?, to.map_err(failed)?);
        let pair = json!({ "node_from": from, "node_to": to, "history": history });
        let words = json!({ "pairs": [pair], "force": true });
        self.post("/v2/router/x/importhistory", &words).await.map(drop)
    }

    /// Withdraws an invoice; parts that wait for the rest go back.
    ///
    /// # Errors
    /// What lnd says, as of one that is paid.
    pub async fn withdraw(&self, invoice: &Invoice) -> Result<()> {
        let words = json!({ "payment_hash": BASE64.encode(invoice.hash) });
        self.post("/v2/invoices/cancel", &words).await.map(drop)
    }

    /// Pays an invoice; lnd looks for new routes and may split the amount until the time is over.
    ///
    /// # Errors
    /// What lnd says, or that it says nothing: then it may have been paid.
    pub async fn pay(&self, request: &str, limit: Duration, max_fee_msat: u64) -> Result<Paid> {
        let words = json!({
            "payment_request": request,
            "timeout_seconds": limit.as_secs(),
            "fee_limit_msat": max_fee_msat,
            "max_parts": PARTS_MAX,
            "no_inflight_updates": true,
        });
        let limit = limit.saturating_add(PAY_MORE);
        let ended = self.ask("POST", "/v2/router/send", Some(&words), limit).await?;
        let succeeded = text(&ended, "status") == "SUCCEEDED";
        let reason = text(&ended, "failure_reason").trim_start_matches("FAILURE_REASON_");
        let arrived = list(&ended, "htlcs").filter(|part| text(part, "status") == "SUCCEEDED");
        let failed = list(&ended, "htlcs").filter(|part| text(part, "status") == "FAILED");
        let hops = arrived.map(|part| part.get("route").map_or(0, |r| list(r, "hops").count()));
        Ok(Paid {
            succeeded,
            reason: (!succeeded).then(|| reason.to_lowercase()),
            fee_msat: if succeeded { number(&ended, "fee_msat") } else { 0 },
            hops: hops.max().unwrap_or_default(),
            failed_parts: failed.count(),
        })
    }
}

/// A text of an answer; empty if it has none.
pub fn text<'a>(answer: &'a Value, name: &str) -> &'a str {
    answer.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// A number of an answer, 0 if it has none. lnd writes long ones as texts.
pub fn number(answer: &Value, name: &str) -> u64 {
    let value = answer.get(name);
    let written = || value.and_then(Value::as_str).and_then(|text| text.parse().ok());
    value.and_then(Value::as_u64).or_else(written).unwrap_or_default()
}

/// The entries of a list.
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
