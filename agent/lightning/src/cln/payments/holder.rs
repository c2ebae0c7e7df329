//! Calls the two hold plugins, which hold incoming HTLCs inside lightningd.
//!
//! A *leg* is an incoming HTLC that we expect, and have told the plugins to hold. Both plugins must
//! know every leg, because either may have to continue alone. [`Payments::hold_on_any`] ensures
//! that they have the same payment secret.

use super::Payments;
use super::method::{HOLDERS, HolderMethods};
use crate::cln::error::{Error, Result};
use crate::cln::number::{Msat, parse_channel_id};
use debal_types::ChannelId;
use serde::Deserialize;
use serde_json::{Value, json};

/// One of the two hold plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// `debal-hold-1`.
    First,
    /// `debal-hold-2`.
    Second,
}

impl Holder {
    /// Both plugins, in the order in which they are called.
    pub const BOTH: [Self; 2] = [Self::First, Self::Second];

    /// The file name of the plugin's executable.
    #[must_use]
    pub const fn file(self) -> &'static str {
        match self {
            Self::First => "debal-hold-1",
            Self::Second => "debal-hold-2",
        }
    }

    const fn methods(self) -> HolderMethods {
        match self {
            Self::First => HOLDERS[0],
            Self::Second => HOLDERS[1],
        }
    }
}

/// The terms of an incoming HTLC that the plugins should hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leg {
    /// The payment hash, in hex.
    pub payment_hash: String,
    /// The channel over which the HTLC must arrive.
    pub channel_id: u64,
    /// The exact amount.
    pub amount_msat: u64,
    /// The minimum expiry height.
    pub expiry: u32,
}

/// An HTLC that a plugin holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The incoming channel.
    pub channel_id: u64,
    /// The amount.
    pub amount_msat: u64,
    /// The expiry height.
    pub expiry: u32,
}

/// The state of a leg in one plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeldState {
    /// The plugin has no leg with this hash.
    Unknown,
    /// No HTLC has arrived.
    Waiting,
    /// The plugin holds this HTLC.
    Held(Held),
    /// The leg is settled, or will be when its HTLC arrives.
    Claimed,
    /// The leg was failed back, and any later HTLC is refused.
    GivenBack,
}

#[derive(Deserialize)]
struct Secret {
    payment_secret: String,
}

#[derive(Deserialize)]
struct LegStatus {
    state: String,
    channel: Option<String>,
    amount_msat: Option<Msat>,
    expiry: Option<u32>,
}

/// The plugins' limit on the channels, besides `Leg::channel_id`, over which an HTLC may arrive.
const MAX_OTHER_CHANNELS: usize = 64;

/// The plugins' own error codes.
const HASH_USED: i64 = 1;
const ALREADY_FAILED: i64 = 2;
const ALREADY_SETTLED: i64 = 3;
const UNKNOWN_LEG: i64 = 4;

impl Payments {
    /// Checks that both plugins are running, and are configured as important plugins.
    ///
    /// # Errors
    /// [`Error::Invalid`] names what is missing.
    pub async fn holders(&self) -> Result<()> {
        let important = self.important_plugins().await?;
        for holder in Holder::BOTH {
            let file = holder.file();
            // Querying a dummy payment hash shows whether the plugin responds.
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

    /// Registers a leg with both plugins. Its HTLC may also arrive over one of the first 64
    /// `channels`. Returns the payment secret, which is `proposed` unless the leg was registered
    /// before, or `None` if the hash was used for another leg. The call is idempotent.
    pub async fn hold_on_any(
        &self,
        leg: &Leg,
        channels: &[u64],
        proposed: &str,
    ) -> Result<Option<String>> {
        let others = channels.iter().copied().filter(|id| *id != leg.channel_id);
        let others: Vec<String> =
            others.take(MAX_OTHER_CHANNELS).map(|id| ChannelId(id).to_string()).collect();

        let mut secret = proposed.to_owned();
        for (index, holder) in Holder::BOTH.into_iter().enumerate() {
            let hold = holder.methods().hold;
            let params = json!({
                "payment_hash": leg.payment_hash, "channel": ChannelId(leg.channel_id).to_string(),
                "amount_msat": leg.amount_msat, "expiry": leg.expiry, "payment_secret": secret,
                "other_channels": others,
            });
            match self.cln.call(hold, params).await {
                Ok(Secret { payment_secret }) if index == 0 => secret = payment_secret,
                Ok(Secret { payment_secret }) if payment_secret == secret => {}
                // The plugins have different secrets, so neither could take over from the other.
                Ok(_) | Err(Error::Refused { code: HASH_USED, .. }) => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        Ok(Some(secret))
    }

    /// The state of a leg in one plugin.
    pub async fn held(&self, holder: Holder, payment_hash: &str) -> Result<HeldState> {
        let leg = holder.methods().leg;
        let status: LegStatus = self.cln.call(leg, json!({"payment_hash": payment_hash})).await?;
        let invalid = || Error::Protocol {
            method: leg,
            what: format!("unknown HTLC state {:?}", status.state),
        };
        Ok(match status.state.as_str() {
            "unknown" => HeldState::Unknown,
            "waiting" => HeldState::Waiting,
            "claimed" => HeldState::Claimed,
            "given back" => HeldState::GivenBack,
            "held" => {
                let channel_id = status.channel.as_deref().and_then(parse_channel_id);
                HeldState::Held(Held {
                    channel_id: channel_id.ok_or_else(invalid)?,
                    amount_msat: status.amount_msat.ok_or_else(invalid)?.0,
                    expiry: status.expiry.ok_or_else(invalid)?,
                })
            }
            _ => return Err(invalid()),
        })
    }

    /// Tells one plugin to settle a leg, regardless of which plugin holds its HTLC. Returns `false`
    /// if the leg was failed back. The call is idempotent.
    pub async fn claim(&self, holder: Holder, preimage: &str) -> Result<bool> {
        let claim = holder.methods().claim;
        match self.cln.call::<Value>(claim, json!({"preimage": preimage})).await {
            Ok(_) => Ok(true),
            Err(Error::Refused { code: ALREADY_FAILED, .. }) => Ok(false),
            // This plugin has lost the file in which it stores its legs. The other plugin still has
            // the leg, so this is not a failure.
            Err(Error::Refused { code: UNKNOWN_LEG, .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Tells one plugin to fail a leg back, or to refuse it in advance. Returns `false` if the leg
    /// is settled. The call is idempotent.
    pub async fn give_back(&self, holder: Holder, payment_hash: &str) -> Result<bool> {
        let give_back = holder.methods().give_back;
        match self.cln.call::<Value>(give_back, json!({"payment_hash": payment_hash})).await {
            Ok(_) => Ok(true),
            Err(Error::Refused { code: ALREADY_SETTLED, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
