//! Reads Core Lightning's own records for accounting: all its channels, and the events of its
//! bookkeeper plugin.
//!
//! This client only reads.

mod events;
mod pending;
mod search;

pub use events::{Event, EventQuery, MoveList, Tag};
pub use pending::PendingPayment;
pub use search::{PaymentList, Searched};

use crate::cln::client::{Cln, Timeouts};
use crate::cln::error::Result;
use crate::cln::info::{Identity, MAX_ALIAS_CHARS};
use crate::cln::method::{
    AllowList, GET_INFO, LIST_INCOME, LIST_NODES, LIST_PEER_CHANNELS, MIB, Method, read,
};
use crate::cln::number::{Msat, parse_channel_id};
use debal_text::printable;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;

const LIST_CLOSED_CHANNELS: &str = "listclosedchannels";
const LIST_ACCOUNT_EVENTS: &str = "bkpr-listaccountevents";
const LIST_CHAIN_MOVES: &str = "listchainmoves";
const LIST_CHANNEL_MOVES: &str = "listchannelmoves";
const LIST_SEND_PAYS: &str = "listsendpays";
const LIST_INVOICES: &str = "listinvoices";

static METHODS: [Method; 10] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    read(LIST_CLOSED_CHANNELS, 64 * MIB, 4),
    read(LIST_NODES, MIB, 1),
    read(LIST_INCOME, 64 * MIB, 4),
    read(LIST_ACCOUNT_EVENTS, 128 * MIB, 12),
    read(LIST_CHAIN_MOVES, 16 * MIB, 4),
    read(LIST_CHANNEL_MOVES, 16 * MIB, 4),
    read(LIST_SEND_PAYS, 16 * MIB, 1),
    read(LIST_INVOICES, 16 * MIB, 1),
];

/// The names of the methods that [`Records`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// A channel in any state, or one that the node has forgotten after its close.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelRecord {
    /// The name of the channel's account at the bookkeeper.
    pub account: String,
    /// The short channel id, or our alias; `None` before the channel has either.
    pub id: Option<u64>,
    /// Our alias id.
    pub alias_id: Option<u64>,
    /// The peer's key in hex; empty if the node has forgotten it.
    pub peer: String,
    /// The funding transaction; empty if it is unknown.
    pub funding_txid: String,
    /// The channel's capacity.
    pub capacity_msat: u64,
    /// Our balance, now or at the close.
    pub local_msat: Option<u64>,
    /// Whether it is in normal operation.
    pub is_open: bool,
    /// Whether its funding is signed, and awaits confirmations.
    pub is_opening: bool,
    /// Whether it is being force-closed, and the node still watches its outputs.
    pub is_force_closing: bool,
    /// Whether it is closed and the node no longer watches it, so that it will get no more
    /// bookkeeper events.
    pub is_forgotten: bool,
    /// Whether the peer is connected.
    pub is_active: bool,
    /// Whether it is unannounced.
    pub is_private: bool,
    /// Whether either side has paid a lease fee.
    pub is_leased: bool,
    /// Whether HTLCs are pending.
    pub has_htlcs: bool,
    /// The sum of the pending HTLCs that the peer has offered.
    pub incoming_msat: u64,
    /// The sum of those that we have offered. `local_msat` still includes them.
    pub outgoing_msat: u64,
    /// The number of HTLCs that have settled so far.
    pub settled_htlcs: u64,
    /// Whether we opened it, and so pay for its close.
    pub is_opener: bool,
    /// Whether a splice of it was ever begun.
    pub was_spliced: bool,
    /// The transactions of fundings and splices that are not locked yet.
    pub inflight_txids: Vec<String>,
    /// The last commitment transaction, or that of the mutual close.
    pub last_txid: Option<String>,
    /// The fee of that transaction.
    pub last_fee_msat: Option<u64>,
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
    htlcs: Vec<RawHtlc>,
    in_payments_fulfilled: u64,
    out_payments_fulfilled: u64,
    opener: String,
    state_changes: Vec<RawStateChange>,
    inflight: Vec<RawInflight>,
    #[serde(alias = "last_commitment_txid")]
    scratch_txid: Option<String>,
    #[serde(alias = "last_commitment_fee_msat")]
    last_tx_fee_msat: Option<Msat>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct RawHtlc {
    direction: String,
    amount_msat: Msat,
}

#[derive(Deserialize)]
struct RawStateChange {
    new_state: String,
}

#[derive(Deserialize)]
struct RawInflight {
    funding_txid: String,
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
        let alias_id = raw.alias.local.as_deref().and_then(parse_channel_id);
        let state = raw.state.as_deref();
        // A mutual close passes through `CLOSINGD_COMPLETE`, and a force close does not.
        let skipped_negotiation = !raw.state_changes.is_empty()
            && raw.state_changes.iter().all(|change| change.new_state != "CLOSINGD_COMPLETE");
        let pending_msat = |direction: &str| {
            let htlcs = raw.htlcs.iter().filter(|htlc| htlc.direction == direction);
            htlcs.map(|htlc| htlc.amount_msat.0).fold(0, u64::saturating_add)
        };

        Self {
            account: printable(&raw.channel_id, 64),
            id: raw.short_channel_id.as_deref().and_then(parse_channel_id).or(alias_id),
            alias_id,
            peer: printable(&raw.peer_id, 66),
            funding_txid: printable(&raw.funding_txid, 64),
            capacity_msat: raw.total_msat.0,
            local_msat: raw.to_us_msat.map(|msat| msat.0),
            is_open: matches!(state, Some("CHANNELD_NORMAL" | "CHANNELD_AWAITING_SPLICE")),
            is_opening: matches!(
                state,
                Some("CHANNELD_AWAITING_LOCKIN" | "DUALOPEND_AWAITING_LOCKIN")
            ),
            is_force_closing: state == Some("AWAITING_UNILATERAL")
                || (matches!(state, Some("FUNDING_SPEND_SEEN" | "ONCHAIN")) && skipped_negotiation),
            is_forgotten: state.is_none(),
            is_active: raw.peer_connected && state == Some("CHANNELD_NORMAL"),
            is_private: raw.private,
            is_leased: raw.funding.fee_paid_msat.max(raw.funding.fee_rcvd_msat) > Some(Msat(0)),
            has_htlcs: !raw.htlcs.is_empty(),
            incoming_msat: pending_msat("in"),
            outgoing_msat: pending_msat("out"),
            settled_htlcs: raw.in_payments_fulfilled.saturating_add(raw.out_payments_fulfilled),
            is_opener: raw.opener == "local",
            was_spliced: raw
                .state_changes
                .iter()
                .any(|change| change.new_state == "CHANNELD_AWAITING_SPLICE"),
            inflight_txids: raw
                .inflight
                .iter()
                .map(|funding| printable(&funding.funding_txid, 64))
                .collect(),
            last_txid: raw.scratch_txid,
            last_fee_msat: raw.last_tx_fee_msat.map(|msat| msat.0),
        }
    }
}

/// A read-only client for the records of one node.
#[derive(Debug)]
pub struct Records {
    cln: Cln,
}

impl Records {
    /// A client of the node behind a socket.
    #[must_use]
    pub fn new(socket: PathBuf) -> Self {
        Self { cln: Cln::new(socket, Timeouts::default()).with_allow_list(AllowList(&METHODS)) }
    }

    /// A client of the same node as `cln`.
    #[must_use]
    pub fn beside(cln: &Cln) -> Self {
        Self { cln: cln.sibling().with_allow_list(AllowList(&METHODS)) }
    }

    /// The node's key, network and height.
    pub async fn get_info(&self) -> Result<Identity> {
        self.cln.get_info().await
    }

    /// The channels that the node still watches, in any state.
    pub async fn channels(&self) -> Result<Vec<ChannelRecord>> {
        self.list(LIST_PEER_CHANNELS).await
    }

    /// The closed channels that the node no longer watches.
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
        Ok(printable(listed["nodes"][0]["alias"].as_str().unwrap_or_default(), MAX_ALIAS_CHARS))
    }
}
