//! Lists our channels with their policies, and sets a channel's policy.
//!
//! A channel that is not open or has no id is skipped, instead of failing the whole list.

use crate::cln::client::Cln;
use crate::cln::error::{Error, Result};
use crate::cln::method::{LIST_PEER_CHANNELS, SET_CHANNEL};
use crate::cln::number::{Msat, is_key, parse_channel_id};
use debal_text::printable;
use debal_types::ChannelId;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use time::{Date, Month};

/// The fees and limits that one end of a channel sets for forwarding over it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The base fee.
    pub base_fee_msat: u64,
    /// The proportional fee, in parts per million.
    pub fee_rate_ppm: u32,
    /// Blocks between the incoming and the outgoing expiry; 0 where nothing was announced yet.
    pub time_lock_delta: u32,
    /// The smallest HTLC.
    pub min_htlc_msat: u64,
    /// The largest HTLC.
    pub max_htlc_msat: u64,
}

/// A pending HTLC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingHtlc {
    /// Whether the peer has offered the HTLC to us.
    pub incoming: bool,
    /// The amount.
    pub amount_msat: u64,
    /// The expiry height.
    pub expiry_height: u32,
}

/// An open channel of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Channel {
    /// The short channel id, or our alias until there is one.
    pub channel_id: u64,
    /// The funding output, as `txid:index`.
    pub point: String,
    /// The peer's key.
    pub peer: String,
    /// Whether the peer is connected, and the channel is re-established.
    pub active: bool,
    /// Whether the channel is unannounced.
    pub private: bool,
    /// Whether we opened the channel.
    pub initiator: bool,
    /// The channel's capacity.
    pub capacity_msat: u64,
    /// Our balance, including outgoing HTLCs and, if we opened the channel, the commitment fee.
    pub ours_msat: u64,
    /// The total that the node can send now.
    pub spendable_msat: u64,
    /// Our reserve and the peer's reserve.
    pub reserves_msat: (u64, u64),
    /// The maximum total of our pending HTLCs.
    pub max_in_flight_msat: u64,
    /// Our policy.
    pub our_policy: Policy,
    /// The peer's policy; `None` if it has announced none.
    pub peer_policy: Option<Policy>,
    /// The pending HTLCs.
    pub pending: Vec<PendingHtlc>,
    /// The time at which the channel became usable, in Unix seconds, if the node reports it.
    pub in_use_s: Option<u64>,
}

/// The channels, with what identifies them across splices.
#[derive(Debug)]
pub struct ListedChannels {
    /// The channels that are open.
    pub channels: Vec<Channel>,
    /// Each channel's full id, which survives a splice, by its short id.
    pub permanent_ids: BTreeMap<u64, String>,
    /// The channels that have a pending splice.
    pub splicing: BTreeSet<u64>,
    /// Whether a channel may have had another short id before.
    pub may_have_splices: bool,
}

#[derive(Deserialize)]
struct ChannelList {
    channels: Vec<ListedEntry>,
}

/// One entry of `listpeerchannels`, with its spendable amount as the payment code computes it.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct ListedEntry {
    raw: RawChannel,
    spendable_msat: u64,
}

impl TryFrom<Value> for ListedEntry {
    type Error = serde_json::Error;

    fn try_from(entry: Value) -> serde_json::Result<Self> {
        let spendable_msat = crate::cln::payments::spendable_msat(&entry)?;
        Ok(Self { raw: RawChannel::deserialize(&entry)?, spendable_msat })
    }
}

#[derive(Deserialize)]
struct RawChannel {
    peer_id: String,
    #[serde(default)]
    peer_connected: bool,
    reestablished: Option<bool>,
    state: String,
    channel_id: Option<String>,
    short_channel_id: Option<String>,
    #[serde(default)]
    alias: Aliases,
    funding_txid: Option<String>,
    funding_outnum: Option<u32>,
    #[serde(default)]
    private: bool,
    #[serde(default)]
    opener: String,
    #[serde(flatten)]
    amounts: Amounts,
    #[serde(default)]
    updates: Updates,
    #[serde(default)]
    htlcs: Vec<RawHtlc>,
    #[serde(default)]
    state_changes: Vec<StateChange>,
}

#[derive(Deserialize)]
struct StateChange {
    timestamp: String,
    new_state: String,
}

#[derive(Deserialize, Default)]
struct Aliases {
    local: Option<String>,
}

#[derive(Deserialize)]
struct Amounts {
    total_msat: Option<Msat>,
    to_us_msat: Option<Msat>,
    our_reserve_msat: Option<Msat>,
    their_reserve_msat: Option<Msat>,
    their_max_htlc_value_in_flight_msat: Option<Msat>,
    fee_base_msat: Option<Msat>,
    fee_proportional_millionths: Option<u32>,
    minimum_htlc_out_msat: Option<Msat>,
    maximum_htlc_out_msat: Option<Msat>,
}

#[derive(Deserialize, Default)]
struct Updates {
    local: Option<RawPolicy>,
    remote: Option<RawPolicy>,
}

#[derive(Deserialize, Clone, Copy)]
struct RawPolicy {
    fee_base_msat: Msat,
    fee_proportional_millionths: u32,
    cltv_expiry_delta: u32,
    htlc_minimum_msat: Msat,
    htlc_maximum_msat: Msat,
}

#[derive(Deserialize)]
struct RawHtlc {
    direction: String,
    amount_msat: Msat,
    expiry: u32,
}

impl Channel {
    /// Parses one entry of `listpeerchannels`; `None` unless the channel is open and has an id.
    pub(crate) fn from_entry(entry: &Value) -> serde_json::Result<Option<Self>> {
        Ok(RawChannel::deserialize(entry)?.channel(crate::cln::payments::spendable_msat(entry)?))
    }
}

impl RawChannel {
    /// Converts the entry; `None` unless the channel is open and has an id.
    fn channel(&self, spendable_msat: u64) -> Option<Channel> {
        let is_open = matches!(self.state.as_str(), "CHANNELD_NORMAL" | "CHANNELD_AWAITING_SPLICE");
        if !is_open || !is_key(&self.peer_id) {
            return None;
        }

        let short_id = self.short_channel_id.as_deref().or(self.alias.local.as_deref())?;
        let txid = self.funding_txid.as_deref().filter(|txid| txid.len() == 64)?;
        let amounts = &self.amounts;
        let capacity_msat = amounts.total_msat?.0;
        let our_reserve_msat = amounts.our_reserve_msat.unwrap_or_default().0;
        let their_reserve_msat = amounts.their_reserve_msat.unwrap_or_default().0;

        // The node caps the `max_htlc` that it announces at the most that it could ever send, which
        // is the capacity without our reserve.
        let sendable = capacity_msat.saturating_sub(our_reserve_msat);
        let in_flight = amounts.their_max_htlc_value_in_flight_msat.map_or(u64::MAX, |msat| msat.0);
        let pending = self.htlcs.iter().map(|htlc| PendingHtlc {
            incoming: htlc.direction == "in",
            amount_msat: htlc.amount_msat.0,
            expiry_height: htlc.expiry,
        });

        Some(Channel {
            channel_id: parse_channel_id(short_id)?,
            point: format!("{}:{}", printable(txid, 64), self.funding_outnum?),
            peer: self.peer_id.clone(),
            active: self.peer_connected && self.reestablished != Some(false),
            private: self.private,
            initiator: self.opener == "local",
            capacity_msat,
            ours_msat: amounts.to_us_msat?.0,
            spendable_msat,
            reserves_msat: (our_reserve_msat, their_reserve_msat),
            max_in_flight_msat: sendable.min(in_flight),
            our_policy: Policy {
                base_fee_msat: amounts.fee_base_msat?.0,
                fee_rate_ppm: amounts.fee_proportional_millionths?,
                time_lock_delta: self.updates.local.map_or(0, |policy| policy.cltv_expiry_delta),
                min_htlc_msat: amounts.minimum_htlc_out_msat?.0,
                max_htlc_msat: amounts.maximum_htlc_out_msat?.0,
            },
            peer_policy: self.updates.remote.map(|policy| Policy {
                base_fee_msat: policy.fee_base_msat.0,
                fee_rate_ppm: policy.fee_proportional_millionths,
                time_lock_delta: policy.cltv_expiry_delta,
                min_htlc_msat: policy.htlc_minimum_msat.0,
                max_htlc_msat: policy.htlc_maximum_msat.0,
            }),
            pending: pending.collect(),
            in_use_s: self
                .state_changes
                .iter()
                .find(|change| change.new_state == "CHANNELD_NORMAL")
                .and_then(|change| unix_s(&change.timestamp)),
        })
    }
}

/// Parses a timestamp such as `2026-12-18T15:52:03.123Z` into Unix seconds.
fn unix_s(text: &str) -> Option<u64> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let numbers = |text: &str, separator: char| -> Option<[u64; 3]> {
        let mut parts = text.split(separator).map(|part| part.split('.').next()?.parse().ok());
        Some([parts.next()??, parts.next()??, parts.next()??])
    };
    let [year, month, day] = numbers(date, '-')?;
    let [hour, minute, second] = numbers(time, ':')?;

    let to_u8 = |number: u64| u8::try_from(number).ok();
    let month = Month::try_from(to_u8(month)?).ok()?;
    let date = Date::from_calendar_date(year.try_into().ok()?, month, to_u8(day)?).ok()?;
    let moment = date.with_hms(to_u8(hour)?, to_u8(minute)?, to_u8(second)?).ok()?;
    moment.as_utc().unix_timestamp().try_into().ok()
}

/// A new policy for one channel. Core Lightning has no inbound fees, and sets neither the CLTV
/// delta nor the disabled flag for a single channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyUpdate {
    /// The channel: its short id or our alias.
    pub channel_id: u64,
    /// The base fee.
    pub base_fee_msat: u32,
    /// The proportional fee, in parts per million.
    pub fee_rate_ppm: u32,
    /// Smallest HTLC; `None` keeps it.
    pub min_htlc_msat: Option<u64>,
    /// Largest HTLC; `None` keeps it.
    pub max_htlc_msat: Option<u64>,
}

/// The HTLC limits after an update. The node clamps them to what the peer allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The smallest HTLC.
    pub min_htlc_msat: u64,
    /// The largest HTLC.
    pub max_htlc_msat: u64,
}

#[derive(Deserialize)]
struct SetChannelResponse {
    channels: Vec<UpdatedChannel>,
}

#[derive(Deserialize)]
struct UpdatedChannel {
    fee_base_msat: Msat,
    fee_proportional_millionths: u32,
    minimum_htlc_out_msat: Msat,
    maximum_htlc_out_msat: Msat,
}

impl Cln {
    /// Our open channels, in the node's order.
    pub async fn list_channels(&self) -> Result<Vec<Channel>> {
        Ok(self.list_channels_with_permanent_ids().await?.channels)
    }

    /// Lists our open channels, with their splices and the ids that survive a splice.
    pub async fn list_channels_with_permanent_ids(&self) -> Result<ListedChannels> {
        let listed: ChannelList = self.call(LIST_PEER_CHANNELS, json!({})).await?;
        let mut channels = Vec::new();
        let mut permanent_ids = BTreeMap::new();
        let mut splicing = BTreeSet::new();
        for ListedEntry { raw, spendable_msat } in &listed.channels {
            let Some(channel) = raw.channel(*spendable_msat) else { continue };
            if raw.state == "CHANNELD_AWAITING_SPLICE" {
                splicing.insert(channel.channel_id);
            }
            if let Some(permanent_id) = &raw.channel_id {
                permanent_ids.insert(channel.channel_id, printable(permanent_id, 64));
            }
            channels.push(channel);
        }

        // A past splice stays in `state_changes` permanently. If the node reports no state changes
        // for a channel, a splice cannot be ruled out.
        let may_have_splices = listed.channels.iter().any(|ListedEntry { raw, .. }| {
            let is_splice = |state: &str| state == "CHANNELD_AWAITING_SPLICE";
            raw.state_changes.is_empty()
                || raw.state_changes.iter().any(|change| is_splice(&change.new_state))
        });
        Ok(ListedChannels { channels, permanent_ids, splicing, may_have_splices })
    }

    /// Sets a channel's policy atomically.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node changed nothing. After [`Error::Ambiguous`], read the
    /// channel's policy to find the result.
    pub async fn set_channel(&self, update: &PolicyUpdate) -> Result<Applied> {
        if let (Some(min), Some(max)) = (update.min_htlc_msat, update.max_htlc_msat)
            && min > max
        {
            let message = format!("min_htlc_msat {min} is above max_htlc_msat {max}");
            return Err(Error::Invalid(message));
        }

        let mut params = json!({
            "id": ChannelId(update.channel_id).to_string(),
            "feebase": update.base_fee_msat,
            "feeppm": update.fee_rate_ppm,
        });
        if let Some(min) = update.min_htlc_msat {
            params["htlcmin"] = min.into();
        }
        if let Some(max) = update.max_htlc_msat {
            params["htlcmax"] = max.into();
        }
        let response: SetChannelResponse = self.call(SET_CHANNEL, params).await?;

        let ambiguous =
            |reason: &str| Error::Ambiguous { method: SET_CHANNEL, reason: reason.to_owned() };
        let [updated] = response.channels.as_slice() else {
            return Err(ambiguous("the response does not list exactly one channel"));
        };
        if updated.fee_base_msat.0 != u64::from(update.base_fee_msat)
            || updated.fee_proportional_millionths != update.fee_rate_ppm
        {
            return Err(ambiguous("the response shows different fees than requested"));
        }
        Ok(Applied {
            min_htlc_msat: updated.minimum_htlc_out_msat.0,
            max_htlc_msat: updated.maximum_htlc_out_msat.0,
        })
    }

    /// Sets a channel's largest HTLC. The node clamps it to what the channel can carry, and accepts
    /// the previous limit for another ten minutes.
    ///
    /// # Errors
    /// The errors of [`Cln::set_channel`].
    pub async fn set_max_htlc(&self, channel_id: u64, msat: u64) -> Result<()> {
        let params = json!({ "id": ChannelId(channel_id).to_string(), "htlcmax": msat });
        self.call::<IgnoredAny>(SET_CHANNEL, params).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::unix_s;

    #[test]
    fn times_are_read_as_the_node_writes_them() {
        assert_eq!(unix_s("2020-09-13T12:26:40.000Z"), Some(1_600_000_000));
        assert_eq!(unix_s("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(unix_s("2024-02-29T23:59:59.9Z"), Some(1_709_251_199));
        for wrong in ["", "Z", "2020-09-13", "2020-13-01T00:00:00Z", "0-0-0T0:0:0Z", "aTb:c:dZ"] {
            assert_eq!(unix_s(wrong), None, "{wrong}");
        }
    }
}
