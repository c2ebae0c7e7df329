//! Parses lnd's JSON for our open channels and for a node's public channels straight into the
//! protobuf types. This is faster than parsing by reflection, and a pass reads both several times.
//!
//! As with reflection, a missing field gets its default value. However, each response must have a
//! field whose name contains an underscore. JSON with names in camel case then fails here, and
//! the caller falls back to reflection.

use super::Edge;
use crate::lnd::proto::lnrpc;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};
use std::marker::PhantomData;

/// A 64-bit integer, which protobuf's JSON may hold as a string or as a number.
#[derive(Default)]
struct Integer<T>(T);

struct IntegerVisitor<T>(PhantomData<T>);

impl<'de, T: TryFrom<i128>> Deserialize<'de> for Integer<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(IntegerVisitor(PhantomData))
    }
}

impl<T: TryFrom<i128>> Visitor<'_> for IntegerVisitor<T> {
    type Value = Integer<T>;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an integer")
    }

    fn visit_i128<E: Error>(self, value: i128) -> Result<Self::Value, E> {
        T::try_from(value).map(Integer).map_err(|_| E::custom("the integer is out of range"))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        self.visit_i128(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        self.visit_i128(value.into())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        self.visit_i128(text.parse().map_err(E::custom)?)
    }
}

#[derive(Deserialize)]
pub(super) struct ChannelList<'a> {
    #[serde(borrow)]
    channels: Vec<Channel<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Channel<'a> {
    active: bool,
    remote_pubkey: Option<String>,
    channel_point: String,
    chan_id: Integer<u64>,
    capacity: Integer<i64>,
    local_balance: Integer<i64>,
    remote_balance: Integer<i64>,
    commit_fee: Integer<i64>,
    commit_weight: Integer<i64>,
    fee_per_kw: Integer<i64>,
    unsettled_balance: Integer<i64>,
    total_satoshis_sent: Integer<i64>,
    total_satoshis_received: Integer<i64>,
    num_updates: Integer<u64>,
    #[serde(borrow)]
    pending_htlcs: Vec<Htlc<'a>>,
    private: bool,
    initiator: bool,
    chan_status_flags: String,
    lifetime: Integer<i64>,
    uptime: Integer<i64>,
    local_constraints: Option<Constraints>,
    remote_constraints: Option<Constraints>,
    alias_scids: Vec<Integer<u64>>,
    zero_conf: bool,
    zero_conf_confirmed_scid: Integer<u64>,
    peer_alias: String,
    peer_scid_alias: Integer<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Htlc<'a> {
    incoming: bool,
    amount: Integer<i64>,
    /// In base64.
    hash_lock: &'a str,
    expiration_height: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Constraints {
    csv_delay: u32,
    chan_reserve_sat: Integer<u64>,
    dust_limit_sat: Integer<u64>,
    max_pending_amt_msat: Integer<u64>,
    min_htlc_msat: Integer<u64>,
    max_accepted_htlcs: u32,
}

impl ChannelList<'_> {
    pub(super) fn decode(self) -> Option<lnrpc::ListChannelsResponse> {
        let channels = self.channels.into_iter().map(Channel::decode).collect::<Option<_>>()?;
        Some(lnrpc::ListChannelsResponse { channels })
    }
}

impl Channel<'_> {
    fn decode(self) -> Option<lnrpc::Channel> {
        Some(lnrpc::Channel {
            active: self.active,
            remote_pubkey: self.remote_pubkey?,
            channel_point: self.channel_point,
            chan_id: self.chan_id.0,
            capacity: self.capacity.0,
            local_balance: self.local_balance.0,
            remote_balance: self.remote_balance.0,
            commit_fee: self.commit_fee.0,
            commit_weight: self.commit_weight.0,
            fee_per_kw: self.fee_per_kw.0,
            unsettled_balance: self.unsettled_balance.0,
            total_satoshis_sent: self.total_satoshis_sent.0,
            total_satoshis_received: self.total_satoshis_received.0,
            num_updates: self.num_updates.0,
            pending_htlcs: self.pending_htlcs.iter().map(Htlc::decode).collect::<Option<_>>()?,
            private: self.private,
            initiator: self.initiator,
            chan_status_flags: self.chan_status_flags,
            lifetime: self.lifetime.0,
            uptime: self.uptime.0,
            local_constraints: self.local_constraints.map(Constraints::decode),
            remote_constraints: self.remote_constraints.map(Constraints::decode),
            alias_scids: self.alias_scids.iter().map(|id| id.0).collect(),
            zero_conf: self.zero_conf,
            zero_conf_confirmed_scid: self.zero_conf_confirmed_scid.0,
            peer_alias: self.peer_alias,
            peer_scid_alias: self.peer_scid_alias.0,
        })
    }
}

impl Htlc<'_> {
    fn decode(&self) -> Option<lnrpc::Htlc> {
        Some(lnrpc::Htlc {
            incoming: self.incoming,
            amount: self.amount.0,
            hash_lock: BASE64_STANDARD.decode(self.hash_lock).ok()?,
            expiration_height: self.expiration_height,
        })
    }
}

impl Constraints {
    const fn decode(self) -> lnrpc::ChannelConstraints {
        lnrpc::ChannelConstraints {
            csv_delay: self.csv_delay,
            chan_reserve_sat: self.chan_reserve_sat.0,
            dust_limit_sat: self.dust_limit_sat.0,
            max_pending_amt_msat: self.max_pending_amt_msat.0,
            min_htlc_msat: self.min_htlc_msat.0,
            max_accepted_htlcs: self.max_accepted_htlcs,
        }
    }
}

#[derive(Deserialize)]
pub(super) struct NodeInfo<'a> {
    node: Node,
    num_channels: u32,
    total_capacity: Integer<i64>,
    #[serde(borrow)]
    channels: Vec<Edge<'a>>,
}

#[derive(Deserialize)]
struct Node {
    #[serde(default)]
    last_update: u32,
    pub_key: String,
    alias: String,
    #[serde(default)]
    addresses: Vec<Address>,
}

#[derive(Deserialize)]
struct Address {
    network: String,
    addr: String,
}

impl NodeInfo<'_> {
    pub(super) fn decode(self) -> Option<lnrpc::NodeInfo> {
        let Node { last_update, pub_key, alias, addresses } = self.node;
        let address = |Address { network, addr }| lnrpc::NodeAddress { network, addr };
        let addresses = addresses.into_iter().map(address).collect();

        Some(lnrpc::NodeInfo {
            node: Some(lnrpc::LightningNode { last_update, pub_key, alias, addresses }),
            num_channels: self.num_channels,
            total_capacity: self.total_capacity.0,
            channels: self.channels.into_iter().map(Edge::decode).collect::<Option<_>>()?,
        })
    }
}
