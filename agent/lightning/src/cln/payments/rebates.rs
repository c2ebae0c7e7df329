//! The client for rebates. It creates ordinary invoices, and pays them, usually over routes that
//! the node chooses.
//!
//! lightningd refuses to pay a hash whose payment is pending or has succeeded, whichever plugin
//! requests it, so a retry cannot pay twice. Hashes, keys and preimages are in hex.

use super::ChannelReading;
use super::circular::{Hop, SendPayState, failed, route};
use super::method::{SEND_PAY, WAIT_SEND_PAY};
use crate::cln::channel::Channel;
use crate::cln::client::{Cln, Timeouts};
use crate::cln::error::{Error, Result};
use crate::cln::forward::Forward;
use crate::cln::method::{AllowList, Kind, LIST_FORWARDS, LIST_PEER_CHANNELS, MIB, Method, read};
use crate::cln::number::{Msat, parse_channel_id};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

const INVOICE: &str = "invoice";
const LIST_INVOICES: &str = "listinvoices";
const DELETE_INVOICE: &str = "delinvoice";
const DECODE: &str = "decode";
const XPAY: &str = "xpay";
const PAY: &str = "pay";
const LIST_PAYS: &str = "listpays";

const WRONG_PARAMETERS: i64 = -32_602;
/// A pending payment that has no HTLC in any channel after this many seconds was never sent.
const LOST_AFTER_S: u64 = 600;
/// The maximum number of forwards that one query reads, over all its pages.
const MAX_FORWARDS: usize = 10_000_000;

static METHODS: [Method; 11] = [
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    read(LIST_FORWARDS, 64 * MIB, 4),
    Method { kind: Kind::Repeatable, ..read(INVOICE, MIB, 1) },
    read(LIST_INVOICES, MIB, 1),
    Method { kind: Kind::Write, ..read(DELETE_INVOICE, MIB, 1) },
    read(DECODE, MIB, 1),
    Method { kind: Kind::Write, ..read(XPAY, MIB, 2) },
    Method { kind: Kind::Write, ..read(PAY, MIB, 2) },
    read(LIST_PAYS, 16 * MIB, 1),
    Method { kind: Kind::Write, ..read(SEND_PAY, MIB, 1) },
    read(WAIT_SEND_PAY, MIB, 4),
];

/// Names of the methods a [`Rebates`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// One of our invoices.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Invoice {
    /// The invoice's unique label.
    pub label: String,
    /// The BOLT 11 text; `None` for a BOLT 12 invoice.
    pub bolt11: Option<String>,
    /// The invoice's state.
    pub status: InvoiceStatus,
}

/// The state of an invoice. Only an unpaid one can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InvoiceStatus {
    /// The invoice can be paid.
    Unpaid,
    /// The invoice was paid.
    Paid,
    /// The invoice has expired unpaid.
    Expired,
}

/// The terms of a BOLT 11 invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaymentRequest {
    /// The node that signed the invoice.
    pub payee: String,
    /// The payment hash.
    pub hash: String,
    /// The amount; 0 if it has none.
    pub amount_msat: u64,
    /// Expiry time, in Unix seconds.
    pub expires_s: u64,
}

/// The state of all attempts to pay a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayStatus {
    /// No HTLC was ever sent.
    Unknown,
    /// An attempt may still succeed.
    Pending,
    /// The payment has succeeded.
    Complete {
        /// The routing fee.
        fee_msat: u64,
    },
    /// All attempts failed.
    Failed,
}

#[derive(Deserialize)]
struct Created {
    bolt11: String,
}

#[derive(Deserialize)]
struct AliasedChannels {
    channels: Vec<AliasedChannel>,
}

#[derive(Deserialize)]
struct AliasedChannel {
    short_channel_id: Option<String>,
    alias: Option<LocalAlias>,
}

#[derive(Deserialize)]
struct LocalAlias {
    local: Option<String>,
}

#[derive(Deserialize)]
struct Invoices {
    invoices: Vec<Invoice>,
}

#[derive(Deserialize)]
struct Decoded {
    r#type: String,
    valid: bool,
    #[serde(default)]
    payee: String,
    #[serde(default)]
    payment_hash: String,
    #[serde(default)]
    amount_msat: Msat,
    #[serde(default)]
    created_at: u64,
    #[serde(default)]
    expiry: u64,
}

#[derive(Deserialize)]
struct Pays {
    pays: Vec<Pay>,
}

#[derive(Deserialize)]
struct Pay {
    status: String,
    created_at: Option<u64>,
    amount_msat: Option<Msat>,
    amount_sent_msat: Option<Msat>,
}

/// All channels, closing ones included.
#[derive(Deserialize)]
struct AllChannels {
    channels: Vec<ChannelHtlcs>,
}

#[derive(Deserialize)]
struct ChannelHtlcs {
    #[serde(default)]
    htlcs: Vec<Htlc>,
}

#[derive(Deserialize)]
struct Htlc {
    payment_hash: String,
}

impl Pays {
    /// Whether the payment is pending, and all its open attempts are older than [`LOST_AFTER_S`].
    fn is_stale(&self, now_s: u64) -> bool {
        let is_old = |at_s: u64| now_s.saturating_sub(at_s) >= LOST_AFTER_S;
        let mut open = self.pays.iter().filter(|pay| pay.status != "failed");
        self.status() == PayStatus::Pending && open.all(|pay| pay.created_at.is_some_and(is_old))
    }

    /// The overall state of the payment. `listpays` has one entry for each attempt by `pay` or
    /// `xpay`.
    fn status(&self) -> PayStatus {
        if let Some(paid) = self.pays.iter().find(|pay| pay.status == "complete") {
            let amounts = paid.amount_sent_msat.zip(paid.amount_msat);
            let fee_msat = amounts.map_or(0, |(sent, amount)| sent.0.saturating_sub(amount.0));
            PayStatus::Complete { fee_msat }
        } else if self.pays.is_empty() {
            PayStatus::Unknown
        } else if self.pays.iter().all(|pay| pay.status == "failed") {
            PayStatus::Failed
        } else {
            PayStatus::Pending
        }
    }
}

/// A client of one node that issues invoices, and can pay any invoice.
#[derive(Debug)]
pub struct Rebates {
    cln: Cln,
}

impl Rebates {
    /// Creates a client for the node's socket, without connecting.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        Self { cln: Cln::new(socket, limits).with_allow_list(AllowList(&METHODS)) }
    }

    /// Our open channels.
    pub async fn channels(&self) -> Result<Vec<Channel>> {
        self.cln.list_channels().await
    }

    /// Maps the short channel id of each confirmed channel to the alias that our node gave it.
    pub async fn local_aliases(&self) -> Result<BTreeMap<u64, u64>> {
        let listed: AliasedChannels = self.cln.call(LIST_PEER_CHANNELS, json!({})).await?;
        let ids = |channel: AliasedChannel| {
            parse_channel_id(&channel.short_channel_id?)
                .zip(parse_channel_id(&channel.alias?.local?))
        };
        Ok(listed.channels.into_iter().filter_map(ids).collect())
    }

    /// The forwards that settled at or after a Unix second, oldest first.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if there are more than ten million.
    pub async fn forwards(&self, since_s: u64) -> Result<Vec<Forward>> {
        let mut after = self.cln.settled_before(since_s).await?;
        let mut forwards = Vec::new();
        while forwards.len() <= MAX_FORWARDS {
            let page = self.cln.settled_after(after).await?;
            forwards.extend(page.forwards);
            if !page.more {
                return Ok(forwards);
            }
            after = page.last;
        }
        Err(Error::TooLarge { method: LIST_FORWARDS, limit: MAX_FORWARDS as u64 })
    }

    /// Creates an invoice and returns its BOLT 11 text.
    ///
    /// # Errors
    /// [`Error::Refused`] if the label or the preimage has an invoice already.
    pub async fn add_invoice(
        &self,
        label: &str,
        preimage: &str,
        amount_msat: u64,
        description: &str,
        expiry_s: u32,
    ) -> Result<String> {
        let params = json!({
            "label": label, "preimage": preimage, "amount_msat": amount_msat,
            "description": description, "expiry": expiry_s,
            // Only an empty list excludes every route hint. With `false`, the private channels
            // with a `payment-fronting-node` would still be named.
            "exposeprivatechannels": [],
        });
        Ok(self.cln.call::<Created>(INVOICE, params).await?.bolt11)
    }

    /// An invoice by its hash.
    pub async fn invoice(&self, hash: &str) -> Result<Option<Invoice>> {
        let listed: Invoices = self.cln.call(LIST_INVOICES, json!({"payment_hash": hash})).await?;
        Ok(listed.invoices.into_iter().next())
    }

    /// Deletes an invoice if it is unpaid, which is the only way to cancel it.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is paid, expired or unknown; [`Error::Ambiguous`] if the response
    /// is lost.
    pub async fn delete_unpaid_invoice(&self, label: &str) -> Result<()> {
        let params = json!({"label": label, "status": "unpaid"});
        self.cln.call::<IgnoredAny>(DELETE_INVOICE, params).await.map(drop)
    }

    /// Decodes an invoice. lightningd ignores blinded paths in a BOLT 11 invoice, so they cannot
    /// get around the limits of [`Rebates::pay`].
    ///
    /// # Errors
    /// [`Error::Invalid`] or [`Error::Refused`] if the text is not a valid BOLT 11 invoice.
    pub async fn decode(&self, invoice: &str) -> Result<PaymentRequest> {
        let raw: Decoded = self.cln.call(DECODE, json!({"string": invoice})).await?;
        if !raw.valid || raw.r#type != "bolt11 invoice" {
            return Err(Error::Invalid("not a valid BOLT 11 invoice".into()));
        }
        Ok(PaymentRequest {
            payee: raw.payee,
            hash: raw.payment_hash,
            amount_msat: raw.amount_msat.0,
            expires_s: raw.created_at.saturating_add(raw.expiry),
        })
    }

    /// A channel whose pending splice-out leaves less than `msat` to send. lightningd could still
    /// choose it for a payment of that amount.
    pub async fn channel_emptied_by_splice(&self, msat: u64) -> Result<Option<u64>> {
        let is_emptied = |reading: &ChannelReading| {
            let is_splice_out =
                reading.liquidity.splice.is_some_and(|splice| splice.local_loss_msat > 0);
            is_splice_out && reading.open.can_send_msat < msat
        };
        let emptied = self.cln.read_channels().await?.into_iter().find(is_emptied);
        Ok(emptied.map(|reading| reading.channel.channel_id))
    }

    /// Pays an invoice, trying routes for `retry_s` seconds.
    ///
    /// # Errors
    /// [`Error::Refused`] when the node has stopped trying, perhaps because the hash is pending or
    /// paid: query [`Rebates::payment`]. [`Error::Ambiguous`] when it may still be trying.
    pub async fn pay(
        &self,
        invoice: &str,
        max_fee_msat: u64,
        max_cltv_delta: u32,
        retry_s: u32,
    ) -> Result<()> {
        let params = |name: &str| {
            json!({
                name: invoice, "maxfee": max_fee_msat, "maxdelay": max_cltv_delta,
                "retry_for": retry_s,
            })
        };
        let paid: Result<IgnoredAny> = match self.cln.call(XPAY, params("invstring")).await {
            // `pay` is deprecated, but `xpay` came with 24.11 and its `maxdelay` with 25.02.
            Err(Error::Unimplemented { .. } | Error::Refused { code: WRONG_PARAMETERS, .. }) => {
                self.cln.call(PAY, params("bolt11")).await
            }
            paid => paid,
        };
        paid.map(drop)
    }

    /// Pays an invoice over a route that the node's own graph lacks, and waits up to `wait_s`
    /// seconds. Returns the hop that has failed, if any; [`Rebates::payment`] has the state.
    ///
    /// # Errors
    /// [`Error::Ambiguous`] when the payment may have left.
    pub async fn pay_over(
        &self,
        invoice: &str,
        hops: &[Hop],
        hash: &str,
        secret: &str,
        wait_s: u32,
    ) -> Result<Option<usize>> {
        // No `groupid` is passed, so lightningd treats this as a new attempt, and refuses it while
        // another attempt is pending.
        let params = json!({
            "route": route(hops)?, "payment_hash": hash, "payment_secret": secret,
            "bolt11": invoice, "amount_msat": hops.last().map(|hop| hop.amount_msat),
        });
        let mut response = self.cln.try_call::<IgnoredAny>(SEND_PAY, params).await?;
        if response.is_ok() {
            let params = json!({ "payment_hash": hash, "timeout": wait_s });
            response = self.cln.try_call(WAIT_SEND_PAY, params).await?;
        }

        Ok(response.err().and_then(|rpc_error| match failed(&rpc_error) {
            SendPayState::Failed { at, .. } => Some(at),
            _ => None,
        }))
    }

    /// The state of a payment.
    pub async fn payment(&self, hash: &str) -> Result<PayStatus> {
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let pays = self.pays(hash).await?;
        // lightningd stores a payment before its HTLC, and after a crash between the two lists it
        // as pending for ever.
        if !pays.is_stale(now_s) || self.has_htlc(hash).await? {
            return Ok(pays.status());
        }
        // Its HTLC may have been settled between the two readings.
        let pays = self.pays(hash).await?;
        Ok(if pays.is_stale(now_s) { PayStatus::Failed } else { pays.status() })
    }

    async fn pays(&self, hash: &str) -> Result<Pays> {
        self.cln.call(LIST_PAYS, json!({"payment_hash": hash})).await
    }

    /// Whether any channel has a pending HTLC with this hash.
    async fn has_htlc(&self, hash: &str) -> Result<bool> {
        let all: AllChannels = self.cln.call(LIST_PEER_CHANNELS, json!({})).await?;
        let mut htlcs = all.channels.iter().flat_map(|channel| &channel.htlcs);
        Ok(htlcs.any(|htlc| htlc.payment_hash == hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_payment_that_is_pending_since_long_ago_is_stale() {
        let is_stale = |attempts: &[(&str, u64)]| {
            let pay = |(state, at_s): &(&str, u64)| json!({"status": state, "created_at": at_s});
            let pays: Vec<_> = attempts.iter().map(pay).collect();
            Pays::deserialize(json!({ "pays": pays })).unwrap().is_stale(1_000)
        };
        assert!(is_stale(&[("pending", 400), ("failed", 999)]));
        assert!(!is_stale(&[("pending", 401)]));
        assert!(!is_stale(&[("pending", 0), ("complete", 0)]));
    }

    #[test]
    fn a_payment_has_failed_only_if_every_attempt_has() {
        let status = |states: &[&str]| {
            let pay = |state| json!({"status": state, "amount_msat": 900, "amount_sent_msat": 907});
            let pays: Vec<_> = states.iter().map(pay).collect();
            Pays::deserialize(json!({ "pays": pays })).unwrap().status()
        };
        assert_eq!(status(&[]), PayStatus::Unknown);
        assert_eq!(status(&["failed", "failed"]), PayStatus::Failed);
        assert_eq!(status(&["pending", "failed"]), PayStatus::Pending);
        assert_eq!(status(&["failed", "complete", "failed"]), PayStatus::Complete { fee_msat: 7 });
    }
}
