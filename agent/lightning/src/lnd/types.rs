//! The node's identity, channels and transactions, converted from lnd's messages.

use crate::lnd::convert::{MAX_ALIAS_CHARS, ResponseParser, non_empty_alias, read_hex};
use crate::lnd::error::Result;
use crate::lnd::permission;
use crate::lnd::proto::lnrpc;
use crate::lnd::version::Version;
use debal_text::printable;
use debal_types::NodeKey;
use std::fmt;
use std::str::FromStr;

/// A transaction id, with its bytes in display order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxId(pub [u8; 32]);

impl fmt::Display for TxId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for TxId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for TxId {
    type Err = crate::lnd::error::Error;

    fn from_str(value: &str) -> Result<Self> {
        read_hex(value).map(Self).ok_or_else(|| {
            let shown = printable(value, 80);
            Self::Err::Invalid(format!("{shown:?} is not a valid transaction id of 64 hex digits"))
        })
    }
}

/// A channel's funding output; prints as `txid:index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelPoint {
    /// Funding transaction.
    pub txid: TxId,
    /// The index of the funding output.
    pub output_index: u32,
}

impl fmt::Display for ChannelPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.txid, self.output_index)
    }
}

impl FromStr for ChannelPoint {
    type Err = crate::lnd::error::Error;

    fn from_str(value: &str) -> Result<Self> {
        let wrong =
            || Self::Err::Invalid(format!("{:?} is not a channel point", printable(value, 100)));
        let (txid, index) = value.split_once(':').ok_or_else(wrong)?;
        let output_index = index.parse().map_err(|_| wrong())?;
        Ok(Self { txid: txid.parse()?, output_index })
    }
}

/// The node's identity and status, from `GetInfo`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node's public key.
    pub node: NodeKey,
    /// The node's alias.
    pub alias: String,
    /// The node's version, which determines its [`crate::lnd::Feature`]s.
    pub version: Version,
    /// The version as the node writes it.
    pub version_text: String,
    /// `mainnet`, `testnet`, `regtest`, ...; empty if it names none.
    pub network: String,
    /// The node's block height.
    pub block_height: u32,
    /// Whether the node is synced to the chain.
    pub synced_to_chain: bool,
    /// Whether the node's graph is synced.
    pub synced_to_graph: bool,
    /// Channels whose peer is connected.
    pub active_channels: u32,
    /// Channels whose peer is offline.
    pub inactive_channels: u32,
    /// Channels not confirmed yet.
    pub pending_channels: u32,
    /// Connected peers.
    pub peers: u32,
}

impl Identity {
    pub(crate) fn read(raw: &lnrpc::GetInfoResponse) -> Result<Self> {
        let parser = ResponseParser(permission::GET_INFO);
        let version_text = printable(&raw.version, 120);
        let version = Version::parse(&version_text)
            .ok_or_else(|| parser.invalid(format!("{version_text:?} is not a valid version")))?;
        let network = raw.chains.first().map(|chain| printable(&chain.network, 32));
        Ok(Self {
            node: parser.parsed(&raw.identity_pubkey, "node key")?,
            alias: printable(&raw.alias, MAX_ALIAS_CHARS),
            version,
            version_text,
            network: network.unwrap_or_default(),
            block_height: raw.block_height,
            synced_to_chain: raw.synced_to_chain,
            synced_to_graph: raw.synced_to_graph,
            active_channels: raw.num_active_channels,
            inactive_channels: raw.num_inactive_channels,
            pending_channels: raw.num_pending_channels,
            peers: raw.num_peers,
        })
    }
}

/// A channel's balances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Balance {
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// Our balance, without the commitment fee, the anchors and pending HTLCs.
    pub local_sat: u64,
    /// The peer's balance.
    pub remote_sat: u64,
    /// The commitment fee, which the opener pays.
    pub commit_fee_sat: u64,
    /// The total of the pending HTLCs in both directions.
    pub unsettled_sat: u64,
}

/// The constraints on the HTLCs that one side offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HtlcLimits {
    /// The balance that this side must keep.
    pub reserve_sat: u64,
    /// The maximum total of pending HTLCs.
    pub max_pending_msat: u64,
    /// The smallest HTLC.
    pub min_htlc_msat: u64,
    /// The maximum number of pending HTLCs.
    pub max_htlcs: u32,
}

impl HtlcLimits {
    fn read(raw: &lnrpc::ChannelConstraints) -> Self {
        Self {
            reserve_sat: raw.chan_reserve_sat,
            max_pending_msat: raw.max_pending_amt_msat,
            min_htlc_msat: raw.min_htlc_msat,
            max_htlcs: raw.max_accepted_htlcs,
        }
    }
}

/// A pending HTLC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingHtlc {
    /// Whether the peer has offered the HTLC to us.
    pub incoming: bool,
    /// The amount.
    pub amount_sat: u64,
    /// The expiry height.
    pub expiry_height: u32,
}

/// One of our open channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Channel {
    /// The current id: `block << 40 | transaction << 16 | output`. A zero-conf channel has an alias
    /// here, with a block of 16,000,000 or more.
    pub channel_id: u64,
    /// The real id of a zero-conf channel, once confirmed.
    pub confirmed_id: Option<u64>,
    /// The funding output, by which updates name the channel.
    pub point: ChannelPoint,
    /// The peer.
    pub peer: NodeKey,
    /// The peer's alias, if the node knows it.
    pub peer_alias: Option<String>,
    /// The peer is connected and the channel is usable.
    pub active: bool,
    /// Whether the channel is unannounced.
    pub private: bool,
    /// Whether we opened the channel, and so pay its commitment fee.
    pub initiator: bool,
    /// The balances.
    pub balance: Balance,
    /// The constraints on our HTLCs, which also bound our policy.
    pub local_limits: HtlcLimits,
    /// The constraints on the peer's HTLCs.
    pub remote_limits: HtlcLimits,
    /// The pending HTLCs.
    pub pending: Vec<PendingHtlc>,
    /// The seconds for which lnd has monitored the peer. It starts from zero when lnd starts.
    pub lifetime_s: i64,
    /// The seconds of `lifetime_s` for which the peer was connected.
    pub uptime_s: i64,
}

impl Channel {
    pub(crate) fn read(raw: &lnrpc::Channel) -> Result<Self> {
        let parser = ResponseParser(permission::LIST_CHANNELS);
        let sat = |value: i64, what: &str| parser.unsigned(value, what);
        let limits = |raw: &Option<lnrpc::ChannelConstraints>| {
            raw.as_ref().map(HtlcLimits::read).unwrap_or_default()
        };
        let pending = raw.pending_htlcs.iter().map(|htlc| {
            Ok(PendingHtlc {
                incoming: htlc.incoming,
                amount_sat: sat(htlc.amount, "amount in flight")?,
                expiry_height: htlc.expiration_height,
            })
        });

        Ok(Self {
            channel_id: raw.chan_id,
            confirmed_id: Some(raw.zero_conf_confirmed_scid).filter(|id| *id != 0),
            point: parser.parsed(&raw.channel_point, "channel point")?,
            peer: parser.parsed(&raw.remote_pubkey, "node key")?,
            // lnd puts this error text in place of an unknown alias.
            peer_alias: non_empty_alias(&raw.peer_alias)
                .filter(|alias| !alias.starts_with("unable to lookup peer alias")),
            active: raw.active,
            private: raw.private,
            initiator: raw.initiator,
            balance: Balance {
                capacity_sat: sat(raw.capacity, "capacity")?,
                local_sat: sat(raw.local_balance, "local balance")?,
                remote_sat: sat(raw.remote_balance, "remote balance")?,
                commit_fee_sat: sat(raw.commit_fee, "commit fee")?,
                unsettled_sat: sat(raw.unsettled_balance, "unsettled balance")?,
            },
            local_limits: limits(&raw.local_constraints),
            remote_limits: limits(&raw.remote_constraints),
            pending: pending.collect::<Result<_>>()?,
            lifetime_s: raw.lifetime,
            uptime_s: raw.uptime,
        })
    }
}

/// A transaction of the node's wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The transaction id.
    pub txid: TxId,
    /// The fee that the wallet paid; 0 if others paid it.
    pub fee_sat: u64,
}

impl Transaction {
    pub(crate) fn read(raw: &lnrpc::Transaction) -> Result<Self> {
        let parser = ResponseParser(permission::GET_TRANSACTIONS);
        Ok(Self {
            txid: parser.parsed(&raw.tx_hash, "transaction id")?,
            fee_sat: parser.unsigned(raw.total_fees, "fee")?,
        })
    }
}

/// A closed channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosedChannel {
    /// The channel's last id.
    pub channel_id: u64,
    /// The real id of a zero-conf channel.
    pub confirmed_id: Option<u64>,
    /// The peer.
    pub peer: NodeKey,
    /// The height of the closing transaction; 0 if the channel never opened.
    pub close_height: u32,
}

impl ClosedChannel {
    pub(crate) fn read(raw: &lnrpc::ChannelCloseSummary) -> Result<Self> {
        let parser = ResponseParser(permission::CLOSED_CHANNELS);
        Ok(Self {
            channel_id: raw.chan_id,
            confirmed_id: Some(raw.zero_conf_confirmed_scid).filter(|id| *id != 0),
            peer: parser.parsed(&raw.remote_pubkey, "node key")?,
            close_height: raw.close_height,
        })
    }
}

/// An on-chain fee estimate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeeEstimate {
    /// Sat per 1,000 weight units. Divide by 250 for sat per virtual byte.
    pub sat_per_kw: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_points_print_what_they_read() {
        let key = "02f65142b499062d0a9387840698435c572c3731bfdab2a8043b31237ca63d046e";
        assert_eq!(key.parse::<NodeKey>().unwrap().to_string(), key);
        let point = format!("{}:7", "6961".repeat(16));
        assert_eq!(point.parse::<ChannelPoint>().unwrap().to_string(), point);
        for bad in ["", ":", "ab:1", &format!("{}:-1", "00".repeat(32)), &"00".repeat(32)] {
            assert!(bad.parse::<ChannelPoint>().is_err(), "{bad}");
        }
    }
}
