//! Sends one HTLC to a direct peer, and tracks its result.
//!
//! The state is taken from the error code of `waitsendpay`. Its `status` field is unreliable,
//! because it says "pending" for failed payments too.

use super::Payments;
use super::method::{LIST_HTLCS, LIST_SEND_PAYS, SEND_PAY, WAIT_SEND_PAY};
use crate::cln::error::{Error, Result};
use crate::cln::method::LIST_PEER_CHANNELS;
use debal_text::printable;
use debal_types::ChannelId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The `groupid` of all our payments. Within one group, lightningd never sends a hash twice.
const GROUP_ID: u64 = 1;
/// A pending payment that has had no HTLC in any channel after this time was never sent.
const LOST_AFTER: Duration = Duration::from_secs(600);

// The error codes of `sendpay` and `waitsendpay`.
const STILL_WAITING: i64 = 200;
const ALREADY_PAID: i64 = 201;
const UNREADABLE_FAILURE: i64 = 202;
const FAILED_AT_PAYEE: i64 = 203;
const FAILED_ON_ROUTE: i64 = 204;
const NO_SUCH_PAYMENT: i64 = 208;
const FAILED_LONG_AGO: i64 = 209;

/// A payment to a direct peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendPay {
    /// The payment hash, in hex.
    pub payment_hash: String,
    /// The only channel that may carry the HTLC.
    pub channel_id: u64,
    /// The peer's key.
    pub peer: String,
    /// The amount.
    pub amount_msat: u64,
    /// The HTLC's expiry, in blocks after the next one.
    pub delay: u32,
    /// The payee's payment secret, in hex.
    pub payment_secret: String,
}

/// The state of a payment.
#[derive(Clone, PartialEq, Eq)]
pub enum PaymentState {
    /// The node has no payment with this hash.
    Unknown,
    /// The payment is in flight, or held by the payee.
    InFlight,
    /// The payment has succeeded.
    Paid {
        /// The preimage, in hex.
        preimage: String,
    },
    /// The payment has failed, and its HTLC is resolved.
    Failed {
        /// The node's error message.
        reason: String,
    },
}

impl std::fmt::Debug for PaymentState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unknown => f.write_str("Unknown"),
            Self::InFlight => f.write_str("InFlight"),
            Self::Paid { .. } => f.write_str("Paid(..)"),
            Self::Failed { reason } => write!(f, "Failed({reason})"),
        }
    }
}

#[derive(Deserialize)]
struct Complete {
    payment_preimage: String,
}

#[derive(Deserialize)]
struct SendPayList {
    payments: Vec<SendPayEntry>,
}

#[derive(Deserialize)]
struct SendPayEntry {
    created_at: u64,
    destination: Option<String>,
}

#[derive(Deserialize)]
struct Htlcs {
    htlcs: Vec<Htlc>,
}

#[derive(Deserialize)]
struct Htlc {
    direction: String,
    payment_hash: String,
}

impl Payments {
    /// Sends a payment, with a label that the node stores. Returns `false` if the hash is already
    /// paid.
    ///
    /// # Errors
    ///
    /// [`Error::Ambiguous`] if the payment may have been sent.
    pub async fn send_labelled(&self, pay: &SendPay, label: Option<&str>) -> Result<bool> {
        let hop = json!({
            "id": pay.peer, "channel": ChannelId(pay.channel_id).to_string(),
            "amount_msat": pay.amount_msat, "delay": pay.delay,
        });
        let mut params = json!({
            "route": [hop], "payment_hash": pay.payment_hash, "groupid": GROUP_ID,
            "payment_secret": pay.payment_secret,
        });
        if let Some(label) = label {
            params["label"] = json!(label);
        }

        match self.cln.call::<Value>(SEND_PAY, params).await {
            Ok(_) => Ok(true),
            Err(Error::Refused { code: ALREADY_PAID, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The state of a payment. Waits up to `wait_s` seconds for it to end.
    pub async fn payment(&self, payment_hash: &str, wait_s: u32) -> Result<PaymentState> {
        let params = json!({"payment_hash": payment_hash, "timeout": wait_s});
        match self.cln.call::<Complete>(WAIT_SEND_PAY, params).await {
            Ok(Complete { payment_preimage: preimage }) => Ok(PaymentState::Paid { preimage }),
            Err(Error::Refused { code: NO_SUCH_PAYMENT, .. }) => Ok(PaymentState::Unknown),
            Err(Error::Refused { code: STILL_WAITING, .. }) => {
                self.check_pending(payment_hash).await
            }
            Err(Error::Refused {
                code: UNREADABLE_FAILURE | FAILED_AT_PAYEE | FAILED_ON_ROUTE | FAILED_LONG_AGO,
                reason,
            }) => Ok(PaymentState::Failed { reason }),
            Err(error) => Err(error),
        }
    }

    /// Checks whether a pending payment really exists. A node that was killed just after it
    /// accepted a payment lists it as pending for ever, although it has sent no HTLC.
    async fn check_pending(&self, payment_hash: &str) -> Result<PaymentState> {
        let params = json!({"payment_hash": payment_hash});
        let sent: SendPayList = self.cln.call(LIST_SEND_PAYS, params).await?;
        let Some(SendPayEntry { created_at, destination: Some(peer) }) = sent.payments.last()
        else {
            return Ok(PaymentState::InFlight);
        };

        let age = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let age = age.saturating_sub(Duration::from_secs(*created_at));
        if age < LOST_AFTER || self.has_htlc(peer, payment_hash).await? {
            return Ok(PaymentState::InFlight);
        }
        let reason = "it was never sent, because the node restarted".to_owned();
        Ok(PaymentState::Failed { reason })
    }

    /// Whether a channel with this peer carries, or ever carried, an HTLC of ours with this hash.
    async fn has_htlc(&self, peer: &str, payment_hash: &str) -> Result<bool> {
        let listed: Value = self.cln.call(LIST_PEER_CHANNELS, json!({"id": peer})).await?;
        let channels = listed.get("channels").and_then(Value::as_array);
        for channel in channels.into_iter().flatten() {
            let Some(id) = channel.get("short_channel_id").and_then(Value::as_str) else {
                continue;
            };
            let params = json!({"id": printable(id, 40)});
            let Htlcs { htlcs } = self.cln.call(LIST_HTLCS, params).await?;
            let is_ours =
                |htlc: &Htlc| htlc.direction == "out" && htlc.payment_hash == payment_hash;
            if htlcs.iter().any(is_ours) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
