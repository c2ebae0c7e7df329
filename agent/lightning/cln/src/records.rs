//! The node's own records, for the books: all its channels, and the bookkeeper's events.
//!
//! This client only reads.

use crate::client::{ALIAS, Cln, Identity};
use crate::error::Result;
use crate::method::{
    AllowList, GET_INFO, LIST_INCOME, LIST_NODES, LIST_PEER_CHANNELS, MIB, Method, read,
};
use crate::number::{Msat, channel_number, text};
use crate::socket::Limits;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::path::PathBuf;

const LIST_CLOSED_CHANNELS: &str = "listclosedchannels";
const LIST_ACCOUNT_EVENTS: &str = "bkpr-listaccountevents";

static METHODS: [Method; 6] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    read(LIST_CLOSED_CHANNELS, 64 * MIB, 4),
    read(LIST_NODES, MIB, 1),
    read(LIST_INCOME, 64 * MIB, 4),
    // About 190,000 forwards.
    read(LIST_ACCOUNT_EVENTS, 128 * MIB, 12),
];

/// A channel in any state, or one that the node has forgotten after its close.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelRecord {
    /// The name of its account at the bookkeeper.
    pub account: String,
    /// Its short id, or our alias; `None` before it has either.
    pub id: Option<u64>,
    /// Our alias id.
    pub alias_id: Option<u64>,
    /// The peer's key in hex; empty if the node has forgotten it.
    pub peer: String,
    /// Its funding transaction; empty if it is unknown.
    pub funding_txid: String,
    /// Its capacity.
    pub capacity_msat: u64,
    /// Our balance, now or at the close.
    pub local_msat: Option<u64>,
    /// Whether it is in normal operation.
    pub is_open: bool,
    /// Whether the node has forgotten it, so that no event will follow.
    pub is_forgotten: bool,
    /// Whether the peer is connected.
    pub is_active: bool,
    /// Whether it is unannounced.
    pub is_private: bool,
    /// Whether either side has paid a lease fee.
    pub is_leased: bool,
    /// Whether HTLCs are pending.
    pub has_htlcs: bool,
}

#[derive(Deserialize)]
struct Channels {
    #[serde(alias = "closedchannels")]
    channels: Vec<RawChannel>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct RawChannel {
    channel_id: String,
    short_channel_id: Option<String>,
    alias: RawAlias,
    peer_id: String,
    peer_connected: bool,
    state: Option<String>,
    funding_txid: String,
    funding: RawFunding,
    private: bool,
    total_msat: Msat,
    #[serde(alias = "final_to_us_msat")]
    to_us_msat: Option<Msat>,
    htlcs: Vec<IgnoredAny>,
}

#[derive(Deserialize, Default)]
struct RawAlias {
    local: Option<String>,
}

#[derive(Deserialize, Default)]
struct RawFunding {
    fee_paid_msat: Option<Msat>,
    fee_rcvd_msat: Option<Msat>,
}

impl From<RawChannel> for ChannelRecord {
    fn from(raw: RawChannel) -> Self {
        let alias_id = raw.alias.local.as_deref().and_then(channel_number);
        let state = raw.state.as_deref();
        Self {
            account: text(&raw.channel_id, 64),
            id: raw.short_channel_id.as_deref().and_then(channel_number).or(alias_id),
            alias_id,
            peer: text(&raw.peer_id, 66),
            funding_txid: text(&raw.funding_txid, 64),
            capacity_msat: raw.total_msat.0,
            local_msat: raw.to_us_msat.map(|msat| msat.0),
            is_open: matches!(state, Some("CHANNELD_NORMAL" | "CHANNELD_AWAITING_SPLICE")),
            is_forgotten: state.is_none(),
            is_active: raw.peer_connected && state == Some("CHANNELD_NORMAL"),
            is_private: raw.private,
            is_leased: raw.funding.fee_paid_msat.max(raw.funding.fee_rcvd_msat) > Some(Msat(0)),
            has_htlcs: !raw.htlcs.is_empty(),
        }
    }
}

/// The bookkeeper's tag of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tag {
    /// One side of a forward.
    Routed,
    /// An HTLC of the node's own payments or invoices.
    Invoice,
    /// A change to an account's share of a transaction's fee.
    OnchainFee,
    /// The fee of a lease.
    LeaseFee,
    /// A funding transaction has confirmed.
    ChannelOpen,
    /// A closing transaction has confirmed.
    ChannelClose,
    /// A correction for events that the bookkeeper has missed.
    JournalEntry,
    /// Any other.
    #[default]
    #[serde(other)]
    Other,
}

/// An event of the bookkeeper.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Event {
    /// A channel's account, `wallet` or `external`.
    pub account: String,
    /// Its kind.
    pub tag: Tag,
    /// Unix seconds.
    pub timestamp: u64,
    /// The amount that the account has gained. In an account's events, a fee that was paid.
    #[serde(deserialize_with = "msat")]
    pub credit_msat: u64,
    /// The amount that it has lost.
    #[serde(deserialize_with = "msat")]
    pub debit_msat: u64,
    /// The part of it that is a routing fee.
    #[serde(deserialize_with = "msat")]
    pub fees_msat: u64,
    /// The payment hash.
    pub payment_id: Option<String>,
    /// The transaction of a fee.
    pub txid: Option<String>,
    /// The output, as `txid:index`.
    pub outpoint: Option<String>,
}

fn msat<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<u64, D::Error> {
    Msat::deserialize(deserializer).map(|msat| msat.0)
}

#[derive(Deserialize)]
struct Events {
    #[serde(alias = "income_events")]
    events: Vec<Event>,
}

/// Which events to list. The node has no pages of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventQuery<'a> {
    /// All.
    All,
    /// Those of one account.
    Account(&'a str),
    /// Those of one payment; since Core Lightning 24.08.
    Payment(&'a str),
}

/// A client of one node.
#[derive(Debug)]
pub struct Records {
    cln: Cln,
}

impl Records {
    /// A client of the node behind a socket.
    #[must_use]
    pub fn new(socket: PathBuf) -> Self {
        Self { cln: Cln::new(socket, Limits::default()).calling(AllowList(&METHODS)) }
    }

    /// The node's key, network and height.
    pub async fn get_info(&self) -> Result<Identity> {
        self.cln.get_info().await
    }

    /// The channels that the node still watches, in any state.
    pub async fn channels(&self) -> Result<Vec<ChannelRecord>> {
        self.list(LIST_PEER_CHANNELS).await
    }

    /// The channels that it has forgotten.
    pub async fn closed_channels(&self) -> Result<Vec<ChannelRecord>> {
        self.list(LIST_CLOSED_CHANNELS).await
    }

    async fn list(&self, method: &str) -> Result<Vec<ChannelRecord>> {
        let listed: Channels = self.cln.call(method, json!({})).await?;
        Ok(listed.channels.into_iter().map(ChannelRecord::from).collect())
    }

    /// A node's alias; empty if it has none.
    pub async fn alias(&self, key: &str) -> Result<String> {
        let listed: Value = self.cln.call(LIST_NODES, json!({ "id": key })).await?;
        Ok(text(listed["nodes"][0]["alias"].as_str().unwrap_or_default(), ALIAS))
    }

    /// The events of the bookkeeper's accounts.
    pub async fn events(&self, query: EventQuery<'_>) -> Result<Vec<Event>> {
        let params = match query {
            EventQuery::All => json!({}),
            EventQuery::Account(account) => json!({ "account": account }),
            EventQuery::Payment(hash) => json!({ "payment_id": hash }),
        };
        Ok(self.cln.call::<Events>(LIST_ACCOUNT_EVENTS, params).await?.events)
    }

    /// The income statement since a Unix second. It shows which accounts and payments are new, but
    /// not the channel through which a circular payment has returned.
    pub async fn income_since(&self, since_s: u64) -> Result<Vec<Event>> {
        let params = json!({ "consolidate_fees": false, "start_time": since_s });
        Ok(self.cln.call::<Events>(LIST_INCOME, params).await?.events)
    }
}
