//! Parses an HTLC from the `htlc_accepted` hook, and compares it with the agreed terms.
//!
//! lightningd makes none of its own checks on an HTLC that a plugin settles, so all are made here.
//! A *leg* is an expected HTLC that the agent has registered.

use crate::GIVES_BACK_BEFORE;
use serde_json::{Map, Value, json};

/// The maximum number of alternative channels for one leg.
const MAX_OTHER_CHANNELS: usize = 64;

/// The agreed terms of a leg.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// The channel over which the HTLC must arrive.
    pub(crate) channel: String,
    /// The alternatives, because the peer may forward over any of its parallel channels.
    pub(crate) other_channels: Vec<String>,
    /// The exact amount.
    pub(crate) amount_msat: u64,
    /// The minimum expiry height.
    pub(crate) expiry: u32,
    /// The payment secret that the onion must have, in hex. It is never logged.
    pub(crate) payment_secret: String,
}

/// An amount: a number, or in older versions a text that ends in `msat`.
fn msat(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.strip_suffix("msat")?.parse().ok())
}

fn channel(value: &Value) -> Option<String> {
    value.as_str().filter(|channel| channel.len() <= 40).map(str::to_owned)
}

fn height(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok()
}

/// Lower-case hex of exactly 32 bytes.
pub(crate) fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

impl Terms {
    /// Parses the parameters of a `hold` call, or a leg in the stored file.
    pub(crate) fn read(from: &Map<String, Value>) -> Option<Self> {
        let text = |name: &str| from.get(name)?.as_str().map(str::to_owned);
        let payment_secret = text("payment_secret").filter(|secret| is_hash(secret))?;
        let others = match from.get("other_channels") {
            Some(list) => {
                list.as_array().filter(|list| list.len() <= MAX_OTHER_CHANNELS)?.as_slice()
            }
            None => &[],
        };

        Some(Self {
            channel: channel(from.get("channel")?)?,
            other_channels: others.iter().map(channel).collect::<Option<_>>()?,
            amount_msat: msat(from.get("amount_msat")?).filter(|amount| *amount > 0)?,
            expiry: height(from.get("expiry")?)?,
            payment_secret,
        })
    }

    /// Whether both have the same terms, apart from the payment secret.
    pub(crate) fn has_same_terms(&self, other: &Self) -> bool {
        *self == Self { payment_secret: self.payment_secret.clone(), ..other.clone() }
    }

    pub(crate) fn write(&self) -> Value {
        let mut written = json!({
            "channel": self.channel, "amount_msat": self.amount_msat, "expiry": self.expiry,
            "payment_secret": self.payment_secret,
        });
        if !self.other_channels.is_empty() {
            written["other_channels"] = self.other_channels.clone().into();
        }
        written
    }

    /// The agreed channel over which an HTLC arrived. If its id is none of the agreed ones, as can
    /// happen after a splice, this returns the main `channel`.
    pub(crate) fn channel_of(&self, htlc: &Htlc) -> &str {
        self.other_channels.iter().find(|other| **other == htlc.channel).unwrap_or(&self.channel)
    }
}

/// An HTLC that reached this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Htlc {
    pub(crate) channel: String,
    /// The HTLC's id within its channel.
    pub(crate) id: u64,
    pub(crate) amount_msat: u64,
    pub(crate) expiry: u32,
    /// The blocks until expiry at the time of the hook's call.
    blocks_left: u32,
    onion: Onion,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Onion {
    payment_secret: Option<String>,
    forward_msat: Option<u64>,
    total_msat: Option<u64>,
    outgoing_cltv: Option<u32>,
}

impl Htlc {
    /// Parses the hook's parameters into a payment hash and an HTLC. `None` if the HTLC is a
    /// forward, or lacks a required field.
    pub(crate) fn read(params: &Value) -> Option<(String, Self)> {
        let htlc = params.get("htlc")?;
        let onion = params.get("onion")?;
        let next_hop =
            [onion.get("short_channel_id"), onion.get("next_node_id"), params.get("forward_to")];
        let is_forward = next_hop.into_iter().flatten().any(|field| !field.is_null());
        if is_forward {
            return None;
        }

        let hash = htlc.get("payment_hash")?.as_str()?.to_owned();
        let amount = |name: &str| onion.get(name).and_then(msat);
        let read = Self {
            channel: htlc.get("short_channel_id")?.as_str()?.to_owned(),
            id: htlc.get("id")?.as_u64()?,
            amount_msat: msat(htlc.get("amount_msat").or_else(|| htlc.get("amount"))?)?,
            expiry: height(htlc.get("cltv_expiry")?)?,
            blocks_left: height(htlc.get("cltv_expiry_relative")?).unwrap_or(0),
            onion: Onion {
                payment_secret: onion.get("payment_secret")?.as_str().map(str::to_owned),
                forward_msat: amount("forward_msat").or_else(|| amount("forward_amount")),
                total_msat: amount("total_msat"),
                outgoing_cltv: onion.get("outgoing_cltv_value").and_then(height),
            },
        };
        Some((hash, read))
    }

    /// Whether the onion has the leg's payment secret, and so is meant for this leg.
    pub(crate) fn knows_secret(&self, terms: &Terms) -> bool {
        self.onion.payment_secret.as_ref() == Some(&terms.payment_secret)
    }

    /// The reason why the HTLC does not meet the terms; `None` if it does.
    pub(crate) fn mismatch(&self, terms: &Terms) -> Option<&'static str> {
        let other_channel =
            (self.channel != terms.channel_of(self)).then_some("it arrived on another channel");
        self.mismatch_ignoring_channel(terms).or(other_channel)
    }

    /// Like [`Self::mismatch`], but ignores the channel. lightningd replays an HTLC after a restart
    /// with the channel's current id, which a splice may have changed.
    pub(crate) fn mismatch_ignoring_channel(&self, terms: &Terms) -> Option<&'static str> {
        let onion = &self.onion;
        let amount = Some(terms.amount_msat);
        if self.amount_msat != terms.amount_msat || onion.forward_msat != amount {
            return Some("its amount is wrong");
        }
        if onion.total_msat.is_some() && onion.total_msat != amount {
            return Some("it is part of a multi-part payment");
        }
        if onion.outgoing_cltv.is_none_or(|expiry| expiry > self.expiry) {
            return Some("its expiry differs from the planned one");
        }
        (self.expiry < terms.expiry).then_some("it expires too soon")
    }

    /// The reason to refuse the HTLC if it is too close to its expiry to be held.
    pub(crate) fn expiry_problem(&self) -> Option<&'static str> {
        (self.blocks_left <= GIVES_BACK_BEFORE).then_some("it is about to expire")
    }
}
