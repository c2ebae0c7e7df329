//! A snapshot of a node, against which the rules are evaluated.
//!
//! The format is that of the test vectors (`tests/vectors/README.md`), with optional fields for
//! DEBAL's extensions. [`NodeState::from_json`] enforces the size limits.

use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::{CHANNELS_MAX, FORWARDS_MAX, PEERS_MAX, STATE_MAX_BYTES};

/// A node, its channels and its circuit breaker. Unknown fields are ignored, so that a whole test
/// vector can be read as a state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeState {
    /// The node.
    pub node: Node,
    /// The channels, in the order of processing.
    pub channels: Vec<Channel>,
    /// The circuit breaker, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circuitbreaker: Option<CircuitBreaker>,
}

/// A node's own data, and its view of the chain, the graph and past forwards.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Node {
    /// The public key, in hex.
    pub pubkey: String,
    /// The alias.
    #[serde(default)]
    pub alias: String,
    /// The version, in LND's format.
    pub version: String,
    /// Whether the node supports inbound fees.
    #[serde(default)]
    pub supports_inbound_fees: bool,
    /// Whether the node accepts inbound fees above zero.
    #[serde(default)]
    pub accept_positive_inbound_fees: bool,
    /// The minimum and maximum time lock delta that the node accepts, in blocks.
    #[serde(default = "default_time_lock_range")]
    pub time_lock_delta_range: (i64, i64),
    /// Height of the chain's tip.
    pub block_height: i64,
    /// The time of the snapshot, in Unix seconds.
    pub now: i64,
    /// Whether the node is synced to the chain.
    #[serde(default)]
    pub synced_to_chain: bool,
    /// Fee estimates by target in blocks, sat per 1000 weight.
    #[serde(default)]
    pub fee_estimates_sat_per_kw: BTreeMap<u32, i64>,
    /// The wallet's transactions.
    #[serde(default)]
    pub transactions: Vec<Transaction>,
    /// The peers' graph entries, by public key.
    #[serde(default)]
    pub peers: BTreeMap<String, Peer>,
    /// Settled forwards.
    #[serde(default)]
    pub forwards: Vec<Forward>,
    /// Forwards that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_forwards: Vec<FailedForward>,
    /// The features that the node's implementation lacks in all versions.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lacks: BTreeSet<UnsupportedFeature>,
}

/// A per-channel feature that a node implementation may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnsupportedFeature {
    /// Inbound fees.
    InboundFees,
    /// A time lock delta for each channel, instead of one for the whole node.
    TimeLockDelta,
    /// Disabling and enabling a channel.
    Switch,
}

fn default_time_lock_range() -> (i64, i64) {
    (18, 65_535)
}

/// A transaction of the wallet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Transaction {
    /// The transaction id, in hex.
    pub tx_hash: String,
    /// The block that confirmed the transaction.
    pub block_height: i64,
    /// The transaction's fee.
    pub total_fees_sat: i64,
}

/// A peer's entry in the graph.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Peer {
    /// The alias.
    #[serde(default)]
    pub alias: String,
    /// The number of the peer's channels.
    pub num_channels: i64,
    /// The total capacity of the peer's channels, in sat.
    pub total_capacity: i64,
    /// Other nodes' channels to the peer; `None` if they were not fetched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alternatives: Option<Vec<Alternative>>,
}

/// Another node's channel to one of our peers, which competes with ours.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Alternative {
    /// The capacity, in sat.
    pub capacity: i64,
    /// The fee rate towards the peer.
    pub fee_ppm: i64,
    /// Whether the channel is disabled.
    #[serde(default)]
    pub disabled: bool,
}

/// A settled forward.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Forward {
    /// The time, in Unix seconds.
    pub timestamp: i64,
    /// The incoming channel.
    #[serde(with = "id_text")]
    pub chan_id_in: u64,
    /// The outgoing channel.
    #[serde(with = "id_text")]
    pub chan_id_out: u64,
    /// The incoming amount.
    pub amt_in_sat: i64,
    /// The outgoing amount.
    pub amt_out_sat: i64,
    /// The fee earned. If it is `None`, the difference of the amounts is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fee_msat: Option<i64>,
}

/// A forward that failed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailedForward {
    /// The time, in Unix seconds.
    pub timestamp: i64,
    /// The requested outgoing channel.
    #[serde(with = "id_text")]
    pub chan_id_out: u64,
    /// The requested amount.
    pub amt_msat: i64,
}

/// One channel.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Channel {
    /// The short channel id, which may be an alias.
    #[serde(with = "id_text")]
    pub chan_id: u64,
    /// Funding transaction and output, `txid:index`.
    #[serde(default)]
    pub channel_point: String,
    /// The peer's key, hex.
    pub remote_pubkey: String,
    /// Whether the peer is connected and the channel usable.
    pub active: bool,
    /// Whether the channel is unannounced.
    #[serde(default)]
    pub private: bool,
    /// Whether we opened the channel.
    #[serde(default)]
    pub initiator: bool,
    /// The balances and pending HTLCs.
    #[serde(flatten)]
    pub funds: Funds,
    /// Our limits.
    pub local_constraints: Constraints,
    /// The peer's limits.
    pub remote_constraints: Constraints,
    /// Our policy.
    pub local_policy: Policy,
    /// The peer's policy, if it has announced one.
    #[serde(default)]
    pub remote_policy: Option<Policy>,
    /// The channel's status in the graph, and simulated rejections.
    #[serde(flatten)]
    pub switches: Switches,
    /// The channel's past fee rates and their revenue, for `revenue_max`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fee_trials: Vec<FeeTrial>,
}

impl Channel {
    /// Whether `id` is the channel's id, or its confirmed id if `chan_id` is an alias.
    pub fn is_named(&self, id: u64) -> bool {
        self.chan_id == id || self.switches.confirmed_id == Some(id)
    }

    /// The block in which the channel opened. For an unconfirmed alias, the height is made up.
    pub fn opening_block(&self) -> i64 {
        ChannelId(self.switches.confirmed_id.unwrap_or(self.chan_id)).block().cast_signed()
    }
}

/// A channel's amounts, sat.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Funds {
    /// Capacity.
    pub capacity: i64,
    /// Our balance.
    pub local_balance: i64,
    /// The peer's balance.
    pub remote_balance: i64,
    /// The commitment transaction's fee, which the opener pays.
    #[serde(default)]
    pub commit_fee: i64,
    /// The pending HTLCs. Their amounts are in neither balance.
    #[serde(default)]
    pub pending_htlcs: Vec<PendingHtlc>,
}

/// A pending HTLC.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PendingHtlc {
    /// Whether the peer offered the HTLC.
    pub incoming: bool,
    /// Amount, sat.
    pub amount_sat: i64,
    /// The block at which the HTLC expires.
    pub expiration_height: i64,
}

/// Limits of one side.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Constraints {
    /// The reserve that this side must keep.
    pub chan_reserve_sat: i64,
    /// The smallest HTLC, msat.
    pub min_htlc_msat: i64,
    /// The maximum total of pending HTLCs.
    pub max_pending_amt_msat: i64,
}

/// A side's announced policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Fee per forward, msat.
    pub base_fee_msat: i64,
    /// Fee rate, ppm.
    pub fee_ppm: i64,
    /// Inbound fee per forward, msat; below zero a discount.
    #[serde(default)]
    pub inbound_base_fee_msat: i64,
    /// Inbound fee rate, ppm; below zero a discount.
    #[serde(default)]
    pub inbound_fee_ppm: i64,
    /// Blocks between an incoming and an outgoing time lock.
    pub time_lock_delta: i64,
    /// The smallest HTLC forwarded, msat.
    pub min_htlc_msat: i64,
    /// The largest HTLC forwarded, msat.
    pub max_htlc_msat: i64,
    /// Whether this side is disabled.
    #[serde(default)]
    pub disabled: bool,
}

/// A channel's status in the graph, and the calls that a test vector makes the node reject.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Switches {
    /// The confirmed id, if `chan_id` is an alias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed_id: Option<u64>,
    /// Whether the channel is missing from the node's graph.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub absent_from_graph: bool,
    /// The graph has dropped the channel so recently that its close has probably confirmed.
    #[serde(skip)]
    pub is_closing: bool,
    /// The way in which the node rejects every update, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reject_update: Option<Refusal>,
    /// Whether the node rejects a request to enable the channel.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reject_enable: bool,
}

/// The way in which a node rejects an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The whole call fails.
    Rpc,
    /// The call succeeds and reports the channel as failed.
    FailedUpdate,
}

/// A period with one fee rate, and its revenue.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FeeTrial {
    /// Outbound rate, ppm.
    pub fee_ppm: i64,
    /// Inbound rate, ppm.
    #[serde(default)]
    pub inbound_fee_ppm: i64,
    /// The length of the period.
    pub hours: f64,
    /// The number of outgoing forwards in the period.
    pub forwards: i64,
    /// The fees of those forwards.
    pub revenue_msat: i64,
}

/// The state of the circuit breaker, a separate service that limits each peer's HTLCs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CircuitBreaker {
    /// The key of the node that the service protects.
    pub node_key: String,
    /// The limit of peers without their own.
    pub default_limit: Limit,
    /// Limits by peer.
    #[serde(default)]
    pub limits: BTreeMap<String, Limit>,
}

/// A limit of the circuit breaker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// HTLCs per hour; 0 is no limit.
    pub max_hourly_rate: i128,
    /// Pending HTLCs; 0 is no limit.
    pub max_pending: i128,
    /// What happens to HTLCs over the limit: 0 fails them, 1 queues them, and 2 queues them only on
    /// channels that the peer opened. 3 blocks all of the peer's HTLCs.
    pub mode: i128,
}

/// An error in a state.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The text is not JSON in the expected format.
    #[error("invalid state file: {0}")]
    Json(#[from] serde_json::Error),
    /// A size limit is exceeded.
    #[error("the state has too many or too large {what}: {found}, at most {bound}")]
    TooMany {
        /// The kind of item.
        what: &'static str,
        /// The actual number.
        found: usize,
        /// The limit.
        bound: usize,
    },
    /// A channel that occurs twice.
    #[error("channel {0} occurs twice")]
    Twice(u64),
}

impl NodeState {
    /// Reads a state from JSON.
    ///
    /// # Errors
    ///
    /// Invalid JSON, an exceeded [limit](crate::limits), or a duplicate channel.
    pub fn from_json(text: &str) -> Result<NodeState, StateError> {
        check_limit("bytes", text.len(), STATE_MAX_BYTES)?;
        let state: NodeState = serde_json::from_str(text)?;
        state.check()?;
        Ok(state)
    }

    /// Validates a state that was not read from text.
    ///
    /// # Errors
    ///
    /// An exceeded [limit](crate::limits), or a duplicate channel.
    pub fn check(&self) -> Result<(), StateError> {
        check_limit("channels", self.channels.len(), CHANNELS_MAX)?;
        check_limit("forwards", self.node.forwards.len(), FORWARDS_MAX)?;
        check_limit("failed forwards", self.node.failed_forwards.len(), FORWARDS_MAX)?;
        check_limit("peers", self.node.peers.len(), PEERS_MAX)?;
        check_limit("transactions", self.node.transactions.len(), PEERS_MAX)?;

        let mut ids: Vec<u64> = self.channels.iter().map(|channel| channel.chan_id).collect();
        ids.sort_unstable();
        match ids.windows(2).find(|pair| pair.first() == pair.last()) {
            Some(pair) => Err(StateError::Twice(pair.first().copied().unwrap_or_default())),
            None => Ok(()),
        }
    }
}

fn check_limit(what: &'static str, found: usize, bound: usize) -> Result<(), StateError> {
    if found > bound { Err(StateError::TooMany { what, found, bound }) } else { Ok(()) }
}

/// Serialises a channel id as a string, because JSON readers may round large numbers.
mod id_text {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Number(u64),
            Text(String),
        }
        match Written::deserialize(deserializer)? {
            Written::Number(id) => Ok(id),
            Written::Text(text) => crate::scid::parse(&text)
                .and_then(|id| u64::try_from(id).ok())
                .ok_or_else(|| serde::de::Error::custom(format!("{text} is not a channel id"))),
        }
    }
}
