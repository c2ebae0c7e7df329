//! The two programs inside lightningd that hold incoming HTLCs.
//!
//! Both are told everything, because either may have to go on alone. What they are told must be the
//! same; [`Payments::hold`] makes sure of the payment secret.

use super::Payments;
use super::method::HOLDERS;
use crate::cln::error::{Error, Result};
use crate::cln::number::{Msat, channel_number, channel_text};
use serde::Deserialize;
use serde_json::{Value, json};

/// One of the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// `debal-hold-1`.
    First,
    /// `debal-hold-2`.
    Second,
}

impl Holder {
    /// Both, in the order they are told.
    pub const BOTH: [Self; 2] = [Self::First, Self::Second];

    /// The name of its file.
    #[must_use]
    pub const fn file(self) -> &'static str {
        match self {
            Self::First => "debal-hold-1",
            Self::Second => "debal-hold-2",
        }
    }

    const fn methods(self) -> [&'static str; 5] {
        match self {
            Self::First => HOLDERS[0],
            Self::Second => HOLDERS[1],
        }
    }
}

/// A leg to hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leg {
    /// Its hash, in hex.
    pub payment_hash: String,
    /// It comes by this channel.
    pub channel_id: u64,
    /// Exactly so much.
    pub amount_msat: u64,
    /// It does not expire before this height.
    pub expiry: u32,
}

/// An HTLC that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// It came by this channel.
    pub channel_id: u64,
    /// So much.
    pub amount_msat: u64,
    /// It expires here.
    pub expiry: u32,
}

/// How a leg stands with one of the programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeldState {
    /// It was never told of it.
    Unknown,
    /// Nothing has come to it.
    Waiting,
    /// It holds this.
    Held(Held),
    /// It is to be claimed.
    Claimed,
    /// It went back, or is refused for ever.
    GivenBack,
}

#[derive(Deserialize)]
struct Secret {
    payment_secret: String,
}

#[derive(Deserialize)]
struct Told {
    state: String,
    channel: Option<String>,
    amount_msat: Option<Msat>,
    expiry: Option<u32>,
}

#[derive(Deserialize)]
struct Changes {
    newest: u64,
    payment_hashes: Vec<String>,
}

/// The programs' limit on a leg's other channels.
const OTHER_CHANNELS: usize = 64;

/// The programs' own error codes.
const USED: i64 = 1;
const WENT_BACK: i64 = 2;
const CLAIMED: i64 = 3;
const UNKNOWN: i64 = 4;

impl Payments {
    /// Whether both programs run and lightningd cannot run without them.
    ///
    /// # Errors
    /// [`Error::Invalid`] names what is missing; those of any read.
    pub async fn holders(&self) -> Result<()> {
        let important = self.important_plugins().await?;
        for holder in Holder::BOTH {
            let file = holder.file();
            match self.held(holder, &"00".repeat(32)).await {
                Ok(_) => {}
                Err(Error::Unimplemented { .. }) => {
                    return Err(Error::Invalid(format!(
                        "{file} is not running on this node: holding HTLCs requires both \
                         debal-hold-1 and debal-hold-2; see docs/guide/node.md"
                    )));
                }
                Err(error) => return Err(error),
            }
            if !important.iter().any(|path| path.rsplit('/').next() == Some(file)) {
                return Err(Error::Invalid(format!(
                    "{file} is not loaded as an important plugin: add important-plugin=.../{file} \
                     to lightningd's configuration"
                )));
            }
        }
        Ok(())
    }

    /// Tells both programs of a leg. The answer is the payment secret: `proposed`, or for a known
    /// leg the one from before. `None`: the hash was used for something else.
    ///
    /// # Errors
    /// Those of any read; the leg can be told again.
    pub async fn hold(&self, leg: &Leg, proposed: &str) -> Result<Option<String>> {
        self.hold_on_any(leg, &[], proposed).await
    }

    /// [`Payments::hold`] for a leg that may also come by one of `channels`. The first 64 count,
    /// and plugins of earlier releases ignore them all.
    ///
    /// # Errors
    /// Those of [`Payments::hold`].
    pub async fn hold_on_any(
        &self,
        leg: &Leg,
        channels: &[u64],
        proposed: &str,
    ) -> Result<Option<String>> {
        let others = channels.iter().copied().filter(|id| *id != leg.channel_id);
        let others: Vec<String> = others.take(OTHER_CHANNELS).map(channel_text).collect();
        let mut secret = proposed.to_owned();
        for (index, holder) in Holder::BOTH.into_iter().enumerate() {
            let [hold, ..] = holder.methods();
            let params = json!({
                "payment_hash": leg.payment_hash, "channel": channel_text(leg.channel_id),
                "amount_msat": leg.amount_msat, "expiry": leg.expiry, "payment_secret": secret,
                "other_channels": others,
            });
            match self.cln.call(hold, params).await {
                Ok(Secret { payment_secret }) if index == 0 => secret = payment_secret,
                Ok(Secret { payment_secret }) if payment_secret == secret => {}
                // One of them forgot, or was never told: neither can take over from the other.
                Ok(_) | Err(Error::Refused { code: USED, .. }) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        Ok(Some(secret))
    }

    /// How a leg stands with one of the programs.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn held(&self, holder: Holder, payment_hash: &str) -> Result<HeldState> {
        let [_, _, _, leg, _] = holder.methods();
        let told: Told = self.cln.call(leg, json!({"payment_hash": payment_hash})).await?;
        let wrong = || Error::Protocol {
            method: leg,
            what: format!("unknown HTLC state {:?}", told.state),
        };
        Ok(match told.state.as_str() {
            "unknown" => HeldState::Unknown,
            "waiting" => HeldState::Waiting,
            "claimed" => HeldState::Claimed,
            "given back" => HeldState::GivenBack,
            "held" => {
                let channel_id = told.channel.as_deref().and_then(channel_number);
                let parts = channel_id.zip(told.amount_msat).zip(told.expiry);
                let ((channel_id, Msat(amount_msat)), expiry) = parts.ok_or_else(wrong)?;
                HeldState::Held(Held { channel_id, amount_msat, expiry })
            }
            _ => return Err(wrong()),
        })
    }

    /// Has one of the programs claim a leg that either holds. Repeatable. `false`: it went back.
    ///
    /// # Errors
    /// Those of any read; it can be asked again.
    pub async fn claim(&self, holder: Holder, preimage: &str) -> Result<bool> {
        let [_, claim, ..] = holder.methods();
        match self.cln.call::<Value>(claim, json!({"preimage": preimage})).await {
            Ok(_) => Ok(true),
            Err(Error::Refused { code: WENT_BACK, .. }) => Ok(false),
            // It lost its file, and the other program has the leg.
            Err(Error::Refused { code: UNKNOWN, .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Has one of the programs give a leg back, or refuse it in advance. Repeatable. `false`: it is
    /// claimed.
    ///
    /// # Errors
    /// Those of any read; it can be asked again.
    pub async fn give_back(&self, holder: Holder, payment_hash: &str) -> Result<bool> {
        let [_, _, back, ..] = holder.methods();
        match self.cln.call::<Value>(back, json!({"payment_hash": payment_hash})).await {
            Ok(_) => Ok(true),
            Err(Error::Refused { code: CLAIMED, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Waits for changes after the `after`th; the answer is the newest one's number and the hashes.
    ///
    /// # Errors
    /// Those of any read, also when nothing changed for minutes: ask again.
    pub async fn changes(&self, holder: Holder, after: u64) -> Result<(u64, Vec<String>)> {
        let [.., changes] = holder.methods();
        let answer: Changes = self.cln.call(changes, json!({"after": after})).await?;
        Ok((answer.newest, answer.payment_hashes))
    }
}
