//! An HTLC as lightningd's hook tells it, and what was agreed about it.
//!
//! Everything is compared here, because lightningd compares nothing once a plugin claims.

use crate::GIVES_BACK_BEFORE;
use serde_json::{Map, Value, json};

/// Most other channels of one leg.
const OTHER_CHANNELS: usize = 64;

/// What was agreed about a leg.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// It comes by this channel.
    pub(crate) channel: String,
    /// Or by one of these: the peer may forward over any of its parallel channels.
    pub(crate) other_channels: Vec<String>,
    /// Exactly so much.
    pub(crate) amount_msat: u64,
    /// It does not expire before this height.
    pub(crate) expiry: u32,
    /// What its payer has to show, in hex. Never logged.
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
    /// From the parameters of a call, or from disk.
    pub(crate) fn read(from: &Map<String, Value>) -> Option<Self> {
        let text = |name: &str| from.get(name)?.as_str().map(str::to_owned);
        let payment_secret = text("payment_secret").filter(|secret| is_hash(secret))?;
        let others = from.get("other_channels").map_or(Some(&[][..]), |list| {
            list.as_array().map(Vec::as_slice).filter(|list| list.len() <= OTHER_CHANNELS)
        })?;
        Some(Self {
            channel: channel(from.get("channel")?)?,
            other_channels: others.iter().map(channel).collect::<Option<_>>()?,
            amount_msat: msat(from.get("amount_msat")?).filter(|amount| *amount > 0)?,
            expiry: height(from.get("expiry")?)?,
            payment_secret,
        })
    }

    /// The same leg, whatever its payment secret.
    pub(crate) fn agrees(&self, other: &Self) -> bool {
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

    /// The agreed channel that an HTLC came by. After a splice its id may be none of them.
    pub(crate) fn channel_of(&self, htlc: &Htlc) -> &str {
        self.other_channels.iter().find(|other| **other == htlc.channel).unwrap_or(&self.channel)
    }
}

/// An HTLC that reached this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Htlc {
    /// Its channel.
    pub(crate) channel: String,
    /// Its number there.
    pub(crate) id: u64,
    pub(crate) amount_msat: u64,
    pub(crate) expiry: u32,
    /// Blocks left when lightningd asked.
    left: u32,
    /// What its payer's onion says.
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
    /// The hash and the HTLC of a call of the hook; `None` if it is not for this node, or does not
    /// look like one.
    pub(crate) fn read(params: &Value) -> Option<(String, Self)> {
        let (htlc, onion) = (params.get("htlc")?, params.get("onion")?);
        // Somebody else's payment that only passes through.
        if [onion.get("short_channel_id"), onion.get("next_node_id"), params.get("forward_to")]
            .into_iter()
            .flatten()
            .any(|next| !next.is_null())
        {
            return None;
        }
        let hash = htlc.get("payment_hash")?.as_str()?.to_owned();
        let amount = |name: &str| onion.get(name).and_then(msat);
        let read = Self {
            channel: htlc.get("short_channel_id")?.as_str()?.to_owned(),
            id: htlc.get("id")?.as_u64()?,
            amount_msat: msat(htlc.get("amount_msat").or_else(|| htlc.get("amount"))?)?,
            expiry: height(htlc.get("cltv_expiry")?)?,
            left: height(htlc.get("cltv_expiry_relative")?).unwrap_or(0),
            onion: Onion {
                payment_secret: onion.get("payment_secret")?.as_str().map(str::to_owned),
                forward_msat: amount("forward_msat").or_else(|| amount("forward_amount")),
                total_msat: amount("total_msat"),
                outgoing_cltv: onion.get("outgoing_cltv_value").and_then(height),
            },
        };
        Some((hash, read))
    }

    /// Whether it is meant for this leg at all.
    pub(crate) fn knows_secret(&self, terms: &Terms) -> bool {
        self.onion.payment_secret.as_ref() == Some(&terms.payment_secret)
    }

    /// Why it is not what was agreed.
    pub(crate) fn misfit(&self, terms: &Terms) -> Option<&'static str> {
        let other_channel =
            (self.channel != terms.channel_of(self)).then_some("it arrived on another channel");
        self.misfit_on_any_channel(terms).or(other_channel)
    }

    /// The same for an HTLC that lightningd replays after a restart. It names the channel by its
    /// current id, and a splice changes that.
    pub(crate) fn misfit_on_any_channel(&self, terms: &Terms) -> Option<&'static str> {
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

    /// Why there is no time left to decide about it. A claimed one is claimed all the same.
    pub(crate) fn late(&self) -> Option<&'static str> {
        (self.left <= GIVES_BACK_BEFORE).then_some("it is about to expire")
    }
}
