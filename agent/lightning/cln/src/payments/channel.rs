//! What our channels can carry now, as the node reckons it.

use super::Payments;
use crate::error::Result;
use crate::method::LIST_PEER_CHANNELS;
use crate::number::{Msat, channel_number, is_key};
use serde::Deserialize;
use serde_json::json;

/// An HTLC under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenHtlc {
    /// Whether it comes towards us.
    pub incoming: bool,
    /// Its amount.
    pub amount_msat: u64,
    /// Its payment hash, in hex.
    pub payment_hash: String,
}

/// An open channel of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenChannel {
    /// Its short id.
    pub channel_id: u64,
    /// The peer's key.
    pub peer: String,
    /// Connected, re-established and in normal use.
    pub active: bool,
    /// Total.
    pub capacity_msat: u64,
    /// Ours, HTLCs under way left out.
    pub ours_msat: u64,
    /// The peer's, HTLCs under way left out.
    pub theirs_msat: u64,
    /// The largest HTLC that can leave now.
    pub can_send_msat: u64,
    /// The largest HTLC that can arrive now.
    pub can_receive_msat: u64,
    /// HTLCs under way.
    pub htlcs: Vec<OpenHtlc>,
}

/// The constraints on a route that ends in one of our channels.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

#[derive(Deserialize, Default)]
struct RawAliases {
    local: Option<String>,
    remote: Option<String>,
}

#[derive(Deserialize)]
struct Listed {
    channels: Vec<Raw>,
}

#[derive(Deserialize)]
struct Raw {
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
    #[serde(default)]
    htlcs: Vec<RawHtlc>,
}

#[derive(Deserialize)]
struct RawHtlc {
    direction: String,
    amount_msat: Msat,
    payment_hash: String,
}

impl Raw {
    /// The channel and its last hop. An unconfirmed zero-conf channel goes by our alias.
    fn with_last_hop(mut self) -> Option<(OpenChannel, LastHop)> {
        let [local, remote] = [&self.alias.local, &self.alias.remote]
            .map(|alias| alias.as_deref().and_then(channel_number));
        let hidden = self.private || self.short_channel_id.is_none();
        let max_in_flight_msat = self.our_max_htlc_value_in_flight_msat.map_or(u64::MAX, |it| it.0);
        self.short_channel_id = self.short_channel_id.take().or(self.alias.local.take());
        let permanent_id = self.channel_id.take();
        let channel = self.channel()?;
        let channel_id = remote.filter(|_| hidden).unwrap_or(channel.channel_id);
        let aliases = local.into_iter().chain(remote).collect();
        Some((channel, LastHop { channel_id, aliases, max_in_flight_msat, permanent_id }))
    }

    /// Whether the funder cannot pay the commitment fee from above its reserve. No node then offers
    /// it an HTLC, which `spendable_msat` and `receivable_msat` do not show.
    fn is_funder_below_reserve(&self) -> Option<bool> {
        let ours_msat = self.to_us_msat?.0;
        let spare_msat = match self.opener.as_deref()? {
            "local" => ours_msat.saturating_sub(self.our_reserve_msat?.0),
            _ => self
                .total_msat?
                .0
                .saturating_sub(ours_msat)
                .saturating_sub(self.their_reserve_msat?.0),
        };
        Some(spare_msat < self.last_tx_fee_msat?.0)
    }

    /// The channel, if it is open and has its id.
    fn channel(self) -> Option<OpenChannel> {
        let open = matches!(self.state.as_str(), "CHANNELD_NORMAL" | "CHANNELD_AWAITING_SPLICE");
        (open && is_key(&self.peer_id)).then_some(())?;
        let (capacity_msat, to_us) = (self.total_msat?.0, self.to_us_msat?.0);
        let has_room = self.is_funder_below_reserve() != Some(true);
        let htlcs: Vec<OpenHtlc> = self.htlcs.into_iter().map(RawHtlc::htlc).collect();
        let under_way = |incoming: bool| {
            let some = htlcs.iter().filter(|htlc| htlc.incoming == incoming);
            some.fold(0_u64, |sum, htlc| sum.saturating_add(htlc.amount_msat))
        };
        Some(OpenChannel {
            channel_id: channel_number(self.short_channel_id.as_deref()?)?,
            peer: self.peer_id,
            active: self.peer_connected && self.reestablished != Some(false),
            capacity_msat,
            ours_msat: to_us.saturating_sub(under_way(false)),
            theirs_msat: capacity_msat.saturating_sub(to_us).saturating_sub(under_way(true)),
            can_send_msat: self.spendable_msat.filter(|_| has_room).unwrap_or_default().0,
            can_receive_msat: self.receivable_msat.filter(|_| has_room).unwrap_or_default().0,
            htlcs,
        })
    }
}

impl RawHtlc {
    fn htlc(self) -> OpenHtlc {
        let incoming = self.direction == "in";
        OpenHtlc { incoming, amount_msat: self.amount_msat.0, payment_hash: self.payment_hash }
    }
}

impl Payments {
    /// Our open channels that have their id, in the node's order.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn list_channels(&self) -> Result<Vec<OpenChannel>> {
        let listed: Listed = self.cln.call(LIST_PEER_CHANNELS, json!({})).await?;
        Ok(listed.channels.into_iter().filter_map(Raw::channel).collect())
    }

    pub(super) async fn list_last_hops(&self) -> Result<Vec<(OpenChannel, LastHop)>> {
        let listed: Listed = self.cln.call(LIST_PEER_CHANNELS, json!({})).await?;
        Ok(listed.channels.into_iter().filter_map(Raw::with_last_hop).collect())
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
            let (channel, last) = Raw::deserialize(raw).unwrap().with_last_hop().unwrap();
            (channel.channel_id, last.channel_id)
        };
        assert_eq!(ids(Some("0x0x7"), false), (7, 7));
        assert_eq!(ids(Some("0x0x7"), true), (7, 2));
        assert_eq!(ids(None, false), (1, 2));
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

            let channel = serde_json::from_value::<Raw>(listed).unwrap().channel().unwrap();
            assert_eq!([channel.can_send_msat, channel.can_receive_msat], [room_msat; 2]);
        }
    }
}
