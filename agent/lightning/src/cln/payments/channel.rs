//! Computes how much our channels can send and receive, from `listpeerchannels`.
//!
//! A *funding* is a funding output of a channel. A channel has a current funding, and one more for
//! each splice transaction that is pending.

use super::Payments;
use super::splice::{PendingFunding, SpliceEffect};
use crate::cln::channel::Channel;
use crate::cln::client::Cln;
use crate::cln::error::{Error, Result};
use crate::cln::method::LIST_PEER_CHANNELS;
use crate::cln::number::{Msat, is_key, parse_channel_id};
use debal_text::printable;
use serde::Deserialize;
use serde_json::{Value, json};

/// The largest HTLC unless both peers announce large channels. lightningd caps `spendable_msat` and
/// `receivable_msat` at it.
const MAX_SMALL_HTLC_MSAT: u64 = u32::MAX as u64;
/// The weights of a commitment transaction with anchors and of one HTLC in it (BOLT 3).
const COMMITMENT_WEIGHT: u64 = 1_124;
const HTLC_WEIGHT: u64 = 172;
/// The value of both anchor outputs, which the funder pays.
const ANCHORS_MSAT: u64 = 660_000;

/// Names for the `incoming` argument of `pending_msat` and `room_msat`.
const INCOMING: bool = true;
const OUTGOING: bool = false;

/// A pending HTLC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenHtlc {
    /// Whether the peer has offered the HTLC to us.
    pub incoming: bool,
    /// The payment hash, in hex.
    pub payment_hash: String,
}

/// An open channel of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenChannel {
    /// The short channel id.
    pub channel_id: u64,
    /// The peer's key.
    pub peer: String,
    /// Whether the peer is connected, and the channel is re-established.
    pub active: bool,
    /// The channel's capacity.
    pub capacity_msat: u64,
    /// Our balance, without pending HTLCs.
    pub ours_msat: u64,
    /// The peer's balance, without pending HTLCs.
    pub theirs_msat: u64,
    /// The largest HTLC that can leave now.
    pub can_send_msat: u64,
    /// The largest HTLC that can arrive now.
    pub can_receive_msat: u64,
    /// The pending HTLCs.
    pub htlcs: Vec<OpenHtlc>,
}

/// The constraints on a route that ends in one of our channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastHop {
    /// The id by which the peer forwards to us: its own alias if the channel is private or
    /// unconfirmed.
    pub channel_id: u64,
    /// The alias ids that either end assigned.
    pub aliases: Vec<u64>,
    /// The most that the peer may have in flight towards us.
    pub max_in_flight_msat: u64,
    /// The channel's full id, in hex. Unlike the short id, it survives a splice.
    pub permanent_id: Option<String>,
}

/// The amounts that a channel can carry in successive HTLCs.
#[derive(Clone, Copy, Debug)]
pub struct Liquidity {
    /// The outbound total in the current funding.
    pub sendable_msat: u64,
    /// The inbound total in the current funding.
    pub receivable_msat: u64,
    /// The limit on one HTLC in either direction.
    pub max_htlc_msat: u64,
    /// The pending splice, which may leave less than these totals.
    pub splice: Option<SpliceEffect>,
}

/// Everything that one `listpeerchannels` response reports about an open channel.
#[derive(Clone, Debug)]
pub struct ChannelReading {
    /// The channel with its policies, as needed to set fees.
    pub channel: Channel,
    /// The channel with its HTLCs and the largest amounts that it can carry, as needed to pay.
    pub open: OpenChannel,
    /// The hop by which a payment arrives over the channel.
    pub last_hop: LastHop,
    /// The amounts that the channel can send and receive.
    pub liquidity: Liquidity,
}

#[derive(Deserialize, Default)]
struct RawAliases {
    local: Option<String>,
    remote: Option<String>,
}

#[derive(Deserialize)]
struct ChannelList {
    channels: Vec<RawChannel>,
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
    alias: RawAliases,
    #[serde(default)]
    private: bool,
    our_max_htlc_value_in_flight_msat: Option<Msat>,
    total_msat: Option<Msat>,
    to_us_msat: Option<Msat>,
    spendable_msat: Option<Msat>,
    receivable_msat: Option<Msat>,
    opener: Option<String>,
    our_reserve_msat: Option<Msat>,
    their_reserve_msat: Option<Msat>,
    last_tx_fee_msat: Option<Msat>,
    feerate: Option<RawFeeRate>,
    funding_txid: Option<String>,
    #[serde(default)]
    inflight: Vec<RawFunding>,
    #[serde(default)]
    htlcs: Vec<RawHtlc>,
}

#[derive(Clone, Copy, Deserialize)]
struct RawFeeRate {
    perkw: u64,
}

#[derive(Deserialize)]
struct RawFunding {
    funding_txid: String,
    total_funding_msat: Msat,
    /// The change of our own balance, in sat.
    splice_amount: i64,
}

#[derive(Deserialize)]
struct RawHtlc {
    direction: String,
    amount_msat: Msat,
    payment_hash: String,
}

/// The amount that the node can send over one entry of `listpeerchannels`.
pub(crate) fn spendable_msat(entry: &Value) -> serde_json::Result<u64> {
    Ok(RawChannel::deserialize(entry)?.room_msat(OUTGOING))
}

impl RawChannel {
    /// Converts the entry, with its last hop. An unconfirmed zero-conf channel gets our alias as
    /// id.
    fn with_last_hop(mut self) -> Option<(OpenChannel, LastHop)> {
        let [local, remote] = [&self.alias.local, &self.alias.remote]
            .map(|alias| alias.as_deref().and_then(parse_channel_id));
        let needs_alias = self.private || self.short_channel_id.is_none();
        let max_in_flight_msat = self.our_max_htlc_value_in_flight_msat.map_or(u64::MAX, |it| it.0);

        self.short_channel_id = self.short_channel_id.take().or(self.alias.local.take());
        let permanent_id = self.channel_id.take();
        let channel = self.channel()?;
        let channel_id = remote.filter(|_| needs_alias).unwrap_or(channel.channel_id);
        let aliases = local.into_iter().chain(remote).collect();
        Some((channel, LastHop { channel_id, aliases, max_in_flight_msat, permanent_id }))
    }

    /// The effect of the pending splices on the channel, if there are any.
    fn splice(&self) -> Option<SpliceEffect> {
        // A dual-funded zero-conf channel lists its current funding in `inflight` until that
        // confirms. Such an entry is not a splice.
        let is_splice =
            |funding: &&RawFunding| Some(&funding.funding_txid) != self.funding_txid.as_ref();
        let read = |funding: &RawFunding| PendingFunding {
            capacity_msat: funding.total_funding_msat.0,
            local_change_msat: funding.splice_amount.saturating_mul(1_000),
        };

        let fundings: Vec<_> = self.inflight.iter().filter(is_splice).map(read).collect();
        SpliceEffect::of(self.total_msat?.0, &fundings)
    }

    /// One side's balance in the current funding, above its reserve and with its pending HTLCs.
    fn above_reserve_msat(&self, is_peer: bool) -> Option<u64> {
        let ours_msat = self.to_us_msat?.0;
        Some(if is_peer {
            self.total_msat?.0.saturating_sub(ours_msat).saturating_sub(self.their_reserve_msat?.0)
        } else {
            ours_msat.saturating_sub(self.our_reserve_msat?.0)
        })
    }

    fn is_peer_funder(&self) -> Option<bool> {
        Some(self.opener.as_deref()? != "local")
    }

    /// Whether the funder cannot pay the commitment fee from above its reserve. No node then offers
    /// it an HTLC, which `spendable_msat` and `receivable_msat` do not show.
    fn is_funder_below_reserve(&self) -> Option<bool> {
        let is_peer = self.is_peer_funder()?;
        let splice = self.splice().unwrap_or_default();
        let loss_msat = if is_peer { splice.remote_loss_msat } else { splice.local_loss_msat };

        Some(self.above_reserve_msat(is_peer)?.saturating_sub(loss_msat) < self.last_tx_fee_msat?.0)
    }

    fn pending_msat(&self, incoming: bool) -> u64 {
        let htlcs = self.htlcs.iter().filter(|htlc| (htlc.direction == "in") == incoming);
        htlcs.map(|htlc| htlc.amount_msat.0).fold(0, u64::saturating_add)
    }

    /// The total that can move in one direction of the current funding. lightningd's figure is
    /// exact unless it is capped at `MAX_SMALL_HTLC_MSAT`. In that case, the total is estimated
    /// from the sender's balance.
    fn room_msat(&self, incoming: bool) -> u64 {
        if self.is_funder_below_reserve() == Some(true) {
            return 0;
        }
        let reported = if incoming { self.receivable_msat } else { self.spendable_msat };
        let reported_msat = reported.unwrap_or_default().0;
        if reported_msat != MAX_SMALL_HTLC_MSAT {
            return reported_msat;
        }

        // The funder keeps the fee of a commitment with two more HTLCs, at twice the rate.
        let weight = COMMITMENT_WEIGHT + HTLC_WEIGHT * (self.htlcs.len() as u64 + 2);
        let sat_per_kw = self.feerate.map_or(0, |rate| rate.perkw);
        let fee_msat = sat_per_kw.saturating_mul(2 * weight).saturating_add(ANCHORS_MSAT);
        let is_sender_funder = self.is_peer_funder() == Some(incoming);
        let kept_msat = if is_sender_funder { fee_msat } else { 0 };

        let free_msat = self.above_reserve_msat(incoming).unwrap_or(0);
        let total_msat =
            free_msat.saturating_sub(self.pending_msat(incoming)).saturating_sub(kept_msat);
        total_msat.max(reported_msat)
    }

    fn liquidity(&self) -> Liquidity {
        let is_capped =
            [self.spendable_msat, self.receivable_msat].contains(&Some(Msat(MAX_SMALL_HTLC_MSAT)));
        Liquidity {
            sendable_msat: self.room_msat(OUTGOING),
            receivable_msat: self.room_msat(INCOMING),
            max_htlc_msat: if is_capped { MAX_SMALL_HTLC_MSAT } else { u64::MAX },
            splice: self.splice(),
        }
    }

    /// The channel, if it is open and has its id.
    fn channel(self) -> Option<OpenChannel> {
        let is_open = matches!(self.state.as_str(), "CHANNELD_NORMAL" | "CHANNELD_AWAITING_SPLICE");
        if !is_open || !is_key(&self.peer_id) {
            return None;
        }

        let capacity_msat = self.total_msat?.0;
        let to_us_msat = self.to_us_msat?.0;
        let to_peer_msat = capacity_msat.saturating_sub(to_us_msat);

        let Liquidity { sendable_msat, receivable_msat, max_htlc_msat, splice } = self.liquidity();
        let splice = splice.unwrap_or_default();
        Some(OpenChannel {
            channel_id: parse_channel_id(self.short_channel_id.as_deref()?)?,
            active: self.peer_connected && self.reestablished != Some(false),
            capacity_msat,
            ours_msat: to_us_msat.saturating_sub(self.pending_msat(OUTGOING)),
            theirs_msat: to_peer_msat.saturating_sub(self.pending_msat(INCOMING)),
            can_send_msat: splice.sendable_msat(sendable_msat).min(max_htlc_msat),
            can_receive_msat: splice.receivable_msat(receivable_msat).min(max_htlc_msat),
            peer: self.peer_id,
            htlcs: self.htlcs.into_iter().map(RawHtlc::htlc).collect(),
        })
    }
}

impl RawHtlc {
    fn htlc(self) -> OpenHtlc {
        let incoming = self.direction == "in";
        OpenHtlc { incoming, payment_hash: self.payment_hash }
    }
}

impl Payments {
    /// Our open channels that have their id, in the node's order.
    pub async fn list_channels(&self) -> Result<Vec<OpenChannel>> {
        let listed: ChannelList = self.cln.call(LIST_PEER_CHANNELS, json!({})).await?;
        Ok(listed.channels.into_iter().filter_map(RawChannel::channel).collect())
    }
}

impl Cln {
    /// Reads our open channels from one listing, so that balances, HTLCs and splices agree.
    pub(super) async fn read_channels(&self) -> Result<Vec<ChannelReading>> {
        #[derive(Deserialize)]
        struct Entries {
            channels: Vec<Value>,
        }
        let read = |entry: &Value| -> serde_json::Result<Option<ChannelReading>> {
            let Some(channel) = Channel::from_entry(entry)? else { return Ok(None) };
            let raw = RawChannel::deserialize(entry)?;
            let liquidity = raw.liquidity();
            let reading = |(open, last_hop)| ChannelReading { channel, open, last_hop, liquidity };
            Ok(raw.with_last_hop().map(reading))
        };

        let listed: Entries = self.call(LIST_PEER_CHANNELS, json!({})).await?;
        let readings = listed.channels.iter().filter_map(|entry| read(entry).transpose());
        readings.collect::<serde_json::Result<_>>().map_err(|error| Error::Protocol {
            method: LIST_PEER_CHANNELS,
            what: printable(&error.to_string(), 200),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_or_unconfirmed_channel_is_entered_by_the_alias_of_the_peer() {
        let ids = |scid: Option<&str>, private: bool| {
            let raw = json!({
                "peer_id": "02".repeat(33), "state": "CHANNELD_NORMAL", "short_channel_id": scid,
                "private": private, "total_msat": 2_000, "to_us_msat": 1_000,
                "alias": {"local": "0x0x1", "remote": "0x0x2"},
            });
            let (channel, last) = RawChannel::deserialize(raw).unwrap().with_last_hop().unwrap();
            (channel.channel_id, last.channel_id)
        };
        assert_eq!(ids(Some("0x0x7"), false), (7, 7));
        assert_eq!(ids(Some("0x0x7"), true), (7, 2));
        assert_eq!(ids(None, false), (1, 2));
    }

    #[test]
    fn the_limit_on_one_htlc_is_not_taken_for_a_total() {
        let raw = || {
            RawChannel::deserialize(json!({
                "peer_id": "02".repeat(33), "state": "CHANNELD_NORMAL", "short_channel_id": "1x1x1",
                "total_msat": 16_000_000_000_u64, "to_us_msat": 10_000_000_000_u64,
                "our_reserve_msat": 160_000_000, "their_reserve_msat": 160_000_000,
                "opener": "local", "feerate": {"perkw": 1_000},
                "spendable_msat": u32::MAX, "receivable_msat": u32::MAX,
            }))
            .unwrap()
        };

        // As the funder, we keep 2 * (1,124 + 2 * 172) + 660 = 3,596 sat.
        assert_eq!(raw().liquidity().sendable_msat, 9_836_404_000);
        assert_eq!(raw().liquidity().receivable_msat, 5_840_000_000);
        assert_eq!(raw().channel().unwrap().can_send_msat, MAX_SMALL_HTLC_MSAT);
    }

    #[test]
    fn nothing_moves_towards_a_funder_below_its_reserve() {
        for (opener, to_us_msat, room_msat) in
            [("local", 12_999, 0), ("local", 13_000, 7), ("remote", 987_001, 0)]
        {
            let listed = serde_json::json!({
                "peer_id": "02".repeat(33), "state": "CHANNELD_NORMAL", "short_channel_id": "1x1x1",
                "opener": opener, "total_msat": 1_000_000, "to_us_msat": to_us_msat,
                "our_reserve_msat": 10_000, "their_reserve_msat": 10_000, "last_tx_fee_msat": 3_000,
                "spendable_msat": 7, "receivable_msat": 7,
            });

            let channel = serde_json::from_value::<RawChannel>(listed).unwrap().channel().unwrap();
            assert_eq!([channel.can_send_msat, channel.can_receive_msat], [room_msat; 2]);
        }
    }
}
