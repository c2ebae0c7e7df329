//! Reads the node's own records for DEBAL's accounting ("the books"): channels, payments, invoices
//! and on-chain fees.
//!
//! This client only reads.

mod assets;
mod balances;
mod chain;
mod labels;
mod payments;

pub use balances::{CHANNEL_BALANCE, PendingHtlc, WALLET_BALANCE, WalletBalance};
pub use chain::{
    Chain, ChainFee, ChainMove, ClosedRecord, ClosingRecord, Fee, KnownChannels, MoveKind,
    WalletSums, is_provisional_id,
};
pub use labels::LabelledTransaction;
pub use payments::{Held, ListQuery, Page, Payment, Receipt, Received, Selection, Settled};

use crate::lnd::client::Lnd;
use crate::lnd::config::Config;
use crate::lnd::convert::{ResponseParser, non_empty_alias};
use crate::lnd::error::Result;
use crate::lnd::permission::Permission::{InfoRead, InvoicesRead, OffchainRead, OnchainRead};
use crate::lnd::permission::Route::Get;
use crate::lnd::permission::{
    AllowList, CLOSED_CHANNELS, GET_INFO, GET_NODE_INFO, GET_TRANSACTIONS, LIST_CHANNELS, MIB,
    Method, Permission, large, read, with_records_proto,
};
use crate::lnd::proto::{lnrpc, records};
use crate::lnd::types::{ChannelPoint, Identity};
use debal_types::NodeKey;

/// The method that lists payments.
pub const LIST_PAYMENTS: &str = "/lnrpc.Lightning/ListPayments";
/// The method that lists invoices.
pub const LIST_INVOICES: &str = "/lnrpc.Lightning/ListInvoices";
/// The method that lists the opening and closing channels. It is optional, so a macaroon may not
/// allow it.
pub const PENDING_CHANNELS: &str = "/lnrpc.Lightning/PendingChannels";
/// The method that lists the wallet's transactions.
pub const LIST_TRANSACTIONS: &str = GET_TRANSACTIONS;

/// The methods that the books need in addition to those for finding circular payments.
pub const BOOK_METHODS: [&str; 4] =
    [LIST_INVOICES, PENDING_CHANNELS, WALLET_BALANCE, CHANNEL_BALANCE];

const fn list(name: &'static str, path: &'static str, permission: Permission) -> Method {
    with_records_proto(large(read(name, Get(path), permission, "the books"), 64 * MIB, 4))
}

pub(crate) const PAYMENTS: Method = list(LIST_PAYMENTS, "/v1/payments", OffchainRead);

static METHODS: [Method; 10] = [
    read(GET_INFO, Get("/v1/getinfo"), InfoRead, "node key, version, height"),
    read(GET_NODE_INFO, Get("/v1/graph/node/{pub_key}"), InfoRead, "a node's alias and addresses"),
    list(LIST_CHANNELS, "/v1/channels", OffchainRead),
    list(CLOSED_CHANNELS, "/v1/channels/closed", OffchainRead),
    list(PENDING_CHANNELS, "/v1/channels/pending", OffchainRead),
    list(GET_TRANSACTIONS, "/v1/transactions", OnchainRead),
    list(WALLET_BALANCE, "/v1/balance/blockchain", OnchainRead),
    list(CHANNEL_BALANCE, "/v1/balance/channels", OffchainRead),
    PAYMENTS,
    list(LIST_INVOICES, "/v1/invoices", InvoicesRead),
];

pub(crate) const RECORDS: AllowList = AllowList(&METHODS);

/// An open channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenRecord {
    /// The confirmed short channel id, or an alias until there is one.
    pub id: u64,
    /// The other ids under which lnd records its forwards.
    pub aliases: Vec<u64>,
    /// The alias id that the peer has assigned. It is unique only among that peer's channels.
    pub peers_id: u64,
    /// The funding output.
    pub point: ChannelPoint,
    /// The peer.
    pub peer: NodeKey,
    /// The peer's alias; empty if it has none.
    pub alias: String,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// Our balance, without `commitment_sat`.
    pub local_sat: u64,
    /// The commitment fee and the anchors, if we opened the channel.
    pub commitment_sat: u64,
    /// Whether the peer is connected.
    pub is_active: bool,
    /// Whether it is unannounced.
    pub is_private: bool,
    /// The end of a lease, as lnd lists it; see [`Self::is_leased`].
    pub thaw_height: u32,
    /// The pending HTLCs.
    pub htlcs: Vec<PendingHtlc>,
    /// The peer's balance.
    pub remote_sat: u64,
    /// Whether we opened the channel.
    pub is_opener: bool,
    /// The amount that the opener gave to the other side.
    pub push_sat: u64,
    /// The number of commitments so far.
    pub updates: u64,
    /// Whether it holds Taproot Assets, whose forwards lnd lists at their price in sat.
    pub has_assets: bool,
}

impl OpenRecord {
    /// Whether a lease lasts beyond the block `height`.
    pub fn is_leased(&self, height: u32) -> bool {
        /// A `thaw_height` below this value is relative to the funding block, whose height is in
        /// the top 24 bits of the channel's id.
        const ABSOLUTE_FROM: u32 = 500_000;
        let start = if self.thaw_height < ABSOLUTE_FROM { self.id >> 40 } else { 0 };
        self.thaw_height > 0 && start + u64::from(self.thaw_height) > u64::from(height)
    }

    fn read(raw: records::Channel) -> Result<Self> {
        let parser = ResponseParser(LIST_CHANNELS);
        let capacity_sat = parser.unsigned(raw.capacity, "capacity")?;
        let balances = [raw.local_balance, raw.remote_balance, raw.unsettled_balance];
        // What the balances and HTLCs leave of the capacity is the commitment fee and the anchors.
        let rest_sat =
            balances.map(i64::unsigned_abs).into_iter().fold(capacity_sat, u64::saturating_sub);
        let confirmed = Some(raw.zero_conf_confirmed_scid).filter(|id| *id != 0);

        Ok(Self {
            id: confirmed.unwrap_or(raw.chan_id),
            aliases: raw.alias_scids.iter().copied().chain([raw.chan_id]).collect(),
            peers_id: raw.peer_scid_alias,
            point: parser.parsed(&raw.channel_point, "channel point")?,
            peer: parser.parsed(&raw.remote_pubkey, "node key")?,
            alias: non_empty_alias(&raw.peer_alias)
                .filter(|alias| !alias.starts_with("unable to lookup peer alias"))
                .unwrap_or_default(),
            capacity_sat,
            local_sat: parser.unsigned(raw.local_balance, "local balance")?,
            commitment_sat: if raw.initiator { rest_sat } else { 0 },
            is_active: raw.active,
            is_private: raw.private,
            thaw_height: raw.thaw_height,
            htlcs: raw.pending_htlcs.iter().map(PendingHtlc::read).collect(),
            remote_sat: raw.remote_balance.unsigned_abs(),
            is_opener: raw.initiator,
            push_sat: raw.push_amount_sat,
            updates: raw.num_updates,
            has_assets: !raw.custom_channel_data.is_empty(),
        })
    }
}

/// A channel whose funding has not confirmed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpeningRecord {
    /// The peer's key, unless the node gives an invalid one.
    pub peer: Option<NodeKey>,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// Our balance.
    pub local_sat: u64,
    /// Whether we are opening it.
    pub is_opener: bool,
}

/// A node's announcement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announcement {
    /// The node's alias; empty if it has none.
    pub alias: String,
    /// The node's announced addresses.
    pub addresses: Vec<String>,
}

/// A client of one node.
#[derive(Debug)]
pub struct Records {
    lnd: Lnd,
}

impl Records {
    /// Creates a client, without connecting.
    pub fn new(config: Config) -> Result<Self> {
        Lnd::with_allow_list(config, RECORDS).map(|lnd| Self { lnd })
    }

    /// The node's key, network and height.
    pub async fn get_info(&self) -> Result<Identity> {
        self.lnd.get_info().await
    }

    /// All open channels.
    pub async fn channels(&self) -> Result<Vec<OpenRecord>> {
        let request = lnrpc::ListChannelsRequest { peer_alias_lookup: true, ..Default::default() };
        let listed: records::Channels = self.lnd.call(LIST_CHANNELS, &request).await?;
        listed.channels.into_iter().map(OpenRecord::read).collect()
    }

    /// The channels that are opening.
    pub async fn opening_channels(&self) -> Result<Vec<OpeningRecord>> {
        let listed = self.pending_channels().await?;
        let parser = ResponseParser(PENDING_CHANNELS);
        let read = |raw: records::PendingChannel| {
            Ok(OpeningRecord {
                peer: raw.remote_node_pub.parse().ok(),
                capacity_sat: parser.unsigned(raw.capacity, "capacity")?,
                local_sat: parser.unsigned(raw.local_balance, "local balance")?,
                is_opener: raw.initiator() == lnrpc::channel_close_record::Initiator::Local,
            })
        };
        let opening = listed.pending_open_channels.into_iter();
        opening.filter_map(|pending| pending.channel).map(read).collect()
    }

    async fn pending_channels(&self) -> Result<records::PendingChannels> {
        self.lnd.call(PENDING_CHANNELS, &records::PendingChannelsRequest {}).await
    }

    /// The announcement of a node of the graph.
    pub async fn announcement(&self, node: &NodeKey) -> Result<Announcement> {
        let request = lnrpc::NodeInfoRequest { pub_key: node.to_string(), include_channels: false };
        let info: lnrpc::NodeInfo = self.lnd.call(GET_NODE_INFO, &request).await?;
        let node = info.node.unwrap_or_default();
        Ok(Announcement {
            alias: non_empty_alias(&node.alias).unwrap_or_default(),
            addresses: node.addresses.into_iter().map(|address| address.addr).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lnd::json::Schema;

    #[test]
    fn every_method_can_be_called_over_rest() {
        for method in &METHODS {
            assert!(Schema::of_method(method).is_ok(), "{}", method.name);
        }
    }
}
