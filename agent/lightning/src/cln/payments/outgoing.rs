//! One HTLC to a direct peer, and what became of it.
//!
//! `status` in an answer of `waitsendpay` must never be looked at: it says "pending" for failed
//! payments too. The code tells.

use super::Payments;
use super::method::{LIST_HTLCS, LIST_SEND_PAYS, SEND_PAY, WAIT_SEND_PAY};
use crate::cln::error::{Error, Result};
use crate::cln::method::LIST_PEER_CHANNELS;
use crate::cln::number::{channel_text, text};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// All our payments are of this group: lightningd then never sends one hash twice.
const GROUP: u64 = 1;
/// A payment that no channel has heard of after this time never left.
const LOST_AFTER: Duration = Duration::from_secs(600);

const STILL_WAITING: i64 = 200;
const ALREADY_PAID: i64 = 201;
const UNREADABLE_FAILURE: i64 = 202;
const FAILED_AT_PAYEE: i64 = 203;
const FAILED_ON_THE_WAY: i64 = 204;
const NEVER_MADE: i64 = 208;
const FAILED_LONG_AGO: i64 = 209;

/// A payment to a direct peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendPay {
    /// Its hash, in hex.
    pub payment_hash: String,
    /// Over this channel and no other.
    pub channel_id: u64,
    /// The peer's key.
    pub peer: String,
    /// How much.
    pub amount_msat: u64,
    /// Blocks the payee is given. The HTLC expires at the node's height + 1 + this.
    pub delay: u32,
    /// What the payee demands, in hex.
    pub payment_secret: String,
}

/// Where a payment stands.
#[derive(Clone, PartialEq, Eq)]
pub enum PaymentState {
    /// The node knows of none.
    Unknown,
    /// On its way, or held by the payee.
    InFlight,
    /// The payee took it.
    Paid {
        /// What opened it, in hex.
        preimage: String,
    },
    /// It is back with us for good.
    Failed {
        /// The node's words.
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
struct Sent {
    payments: Vec<SentOne>,
}

#[derive(Deserialize)]
struct SentOne {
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
    /// As [`Payments::send_pay`], with a label that the node keeps with the payment.
    ///
    /// # Errors
    /// Those of [`Payments::send_pay`].
    pub async fn send_labelled(&self, pay: &SendPay, label: Option<&str>) -> Result<bool> {
        let hop = json!({
            "id": pay.peer, "channel": channel_text(pay.channel_id),
            "amount_msat": pay.amount_msat, "delay": pay.delay,
        });
        let mut params = json!({
            "route": [hop], "payment_hash": pay.payment_hash, "groupid": GROUP,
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

    /// What became of a payment. With a `wait_s` it answers when that is settled, or after so many
    /// seconds.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn payment(&self, payment_hash: &str, wait_s: u32) -> Result<PaymentState> {
        let params = json!({"payment_hash": payment_hash, "timeout": wait_s});
        match self.cln.call::<Complete>(WAIT_SEND_PAY, params).await {
            Ok(Complete { payment_preimage: preimage }) => Ok(PaymentState::Paid { preimage }),
            Err(Error::Refused { code: NEVER_MADE, .. }) => Ok(PaymentState::Unknown),
            Err(Error::Refused { code: STILL_WAITING, .. }) => self.pending(payment_hash).await,
            Err(Error::Refused {
                code: UNREADABLE_FAILURE | FAILED_AT_PAYEE | FAILED_ON_THE_WAY | FAILED_LONG_AGO,
                reason,
            }) => Ok(PaymentState::Failed { reason }),
            Err(error) => Err(error),
        }
    }

    /// A payment that the node calls pending may not exist: one that was killed right after it had
    /// said yes keeps the record for ever. No HTLC in any channel after ten minutes proves it.
    async fn pending(&self, payment_hash: &str) -> Result<PaymentState> {
        let params = json!({"payment_hash": payment_hash});
        let sent: Sent = self.cln.call(LIST_SEND_PAYS, params).await?;
        let Some(SentOne { created_at, destination: Some(peer) }) = sent.payments.last() else {
            return Ok(PaymentState::InFlight);
        };
        let age = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let age = age.saturating_sub(Duration::from_secs(*created_at));
        if age < LOST_AFTER || self.carries(peer, payment_hash).await? {
            return Ok(PaymentState::InFlight);
        }
        let reason = "it was never sent, because the node restarted".to_owned();
        Ok(PaymentState::Failed { reason })
    }

    /// Whether a channel with this peer carries, or ever carried, an HTLC of ours with this hash.
    async fn carries(&self, peer: &str, payment_hash: &str) -> Result<bool> {
        let listed: Value = self.cln.call(LIST_PEER_CHANNELS, json!({"id": peer})).await?;
        let channels = listed.get("channels").and_then(Value::as_array);
        for channel in channels.into_iter().flatten() {
            let Some(id) = channel.get("short_channel_id").and_then(Value::as_str) else {
                continue;
            };
            let params = json!({"id": text(id, 40)});
            let Htlcs { htlcs } = self.cln.call(LIST_HTLCS, params).await?;
            let ours = |it: &Htlc| it.direction == "out" && it.payment_hash == payment_hash;
            if htlcs.iter().any(ours) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
