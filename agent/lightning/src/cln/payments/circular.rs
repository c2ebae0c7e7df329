//! The client for circular payments. It reads the graph, and sends over an explicit route with
//! `sendpay`, so lightningd never chooses a channel.
//!
//! This client cannot hold the returning HTLC. The hold plugins do that; see
//! [`Payments::hold_on_any`].

use super::layers::{Constraint, Layers};
use super::method::{LIST_SEND_PAYS, SEND_PAY, WAIT_SEND_PAY};
use super::{ChannelReading, ChannelUpdate, Payments};
use crate::cln::channel::Policy;
use crate::cln::client::{Cln, RpcError, Timeouts};
use crate::cln::error::{Error, Result};
use crate::cln::info::Identity;
use crate::cln::method::{
    AllowList, GET_INFO, Kind, LIST_CHANNELS, LIST_NODES, LIST_PEER_CHANNELS, MIB, Method, read,
};
use crate::cln::number::{Msat, is_key, parse_channel_id};
use debal_text::printable;
use debal_types::ChannelId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The `groupid` of all our payments. Within one group, lightningd never sends a hash twice.
const GROUP_ID: u64 = 1;
/// A pending payment that has no HTLC in any channel after this time was never sent.
const LOST_AFTER: Duration = Duration::from_secs(600);
/// The maximum length of a route. The onion overflows at about 25 hops, which crashes lightningd
/// 26.06.
const MAX_HOPS: usize = 20;

const DELETE_PAYMENT: &str = "delpay";
const LIST_LAYERS: &str = "askrene-listlayers";

// The error codes of `sendpay` and `waitsendpay`. A payment's state is taken from them, because the
// `status` field of such an error says "pending" for failed payments too.
const STILL_WAITING: i64 = 200;
const ALREADY_PAID: i64 = 201;
const UNPARSEABLE_ONION: i64 = 202;
/// The payment has failed: with an unreadable error (202), at its destination (203), on its route
/// (204), or for another reason (209).
const FAILURE_CODES: [i64; 4] = [UNPARSEABLE_ONION, 203, 204, 209];
const NO_SUCH_PAYMENT: i64 = 208;

/// The methods of [`CircularPayments`]. Those for holding are in [`super::allow_list`].
static METHODS: [Method; 9] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    // The whole network: 80,000 channels are some 40 MB.
    read(LIST_CHANNELS, 256 * MIB, 4),
    read(LIST_NODES, 128 * MIB, 4),
    Method { name: SEND_PAY, kind: Kind::Write, limit_bytes: MIB, timeout_factor: 1 },
    read(WAIT_SEND_PAY, MIB, 4),
    read(LIST_SEND_PAYS, 16 * MIB, 1),
    Method { name: DELETE_PAYMENT, kind: Kind::Repeatable, limit_bytes: MIB, timeout_factor: 1 },
    read(LIST_LAYERS, 32 * MIB, 1),
];

/// The names of the methods that a [`CircularPayments`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// Converts a route to the parameter of `sendpay`.
pub(super) fn route(hops: &[Hop]) -> Result<Vec<Value>> {
    if !(1..=MAX_HOPS).contains(&hops.len()) {
        return Err(Error::Invalid(format!("a route must have 1 to {MAX_HOPS} hops")));
    }

    let hop = |hop: &Hop| {
        json!({
            "id": hop.to, "channel": ChannelId(hop.channel_id).to_string(),
            "amount_msat": hop.amount_msat, "delay": hop.delay,
        })
    };
    Ok(hops.iter().map(hop).collect())
}

/// A client that sends circular payments.
#[derive(Debug)]
pub struct CircularPayments {
    calls: Payments,
}

/// One direction of an announced channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HalfEdge {
    /// The channel.
    pub channel_id: u64,
    /// The key of the node that sets this direction's policy.
    pub source: String,
    /// The other end.
    pub destination: String,
    /// The channel's capacity.
    pub capacity_msat: u64,
    /// The fees and limits of `source`.
    pub policy: Policy,
    /// Whether this direction is enabled.
    pub active: bool,
}

/// One HTLC of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The channel that carries the HTLC.
    pub channel_id: u64,
    /// The key of the node that receives the HTLC.
    pub to: String,
    /// The amount.
    pub amount_msat: u64,
    /// The HTLC's expiry, in blocks after the next one.
    pub delay: u32,
}

/// The state of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendPayState {
    /// The node has no payment with this hash.
    Unknown,
    /// The payment may be in flight.
    InFlight,
    /// The payment has succeeded.
    Paid,
    /// The payment has failed, and its HTLC is resolved.
    Failed {
        /// The position of the failing node: 0 is our own node, and 1 is the first peer.
        at: usize,
        /// BOLT 4's name, such as `WIRE_TEMPORARY_CHANNEL_FAILURE`, or the node's error message.
        code: String,
    },
}

#[derive(Deserialize)]
struct HalfEdgeList {
    channels: Vec<RawHalfEdge>,
}

#[derive(Deserialize)]
struct RawHalfEdge {
    source: String,
    destination: String,
    short_channel_id: String,
    amount_msat: Msat,
    #[serde(default)]
    active: bool,
    base_fee_millisatoshi: u64,
    fee_per_millionth: u32,
    delay: u32,
    #[serde(default)]
    htlc_minimum_msat: Msat,
    htlc_maximum_msat: Option<Msat>,
}

#[derive(Deserialize)]
struct Nodes {
    nodes: Vec<RawNode>,
}

#[derive(Deserialize)]
struct RawNode {
    nodeid: String,
    alias: Option<String>,
}

#[derive(Deserialize)]
struct Complete {}

#[derive(Deserialize)]
struct SendPayList {
    payments: Vec<SendPayEntry>,
}

#[derive(Deserialize)]
struct SendPayEntry {
    created_at: u64,
}

impl RawHalfEdge {
    /// Converts the entry; `None` if it is invalid.
    fn edge(self) -> Option<HalfEdge> {
        if !is_key(&self.source) || !is_key(&self.destination) {
            return None;
        }

        Some(HalfEdge {
            channel_id: parse_channel_id(&self.short_channel_id)?,
            source: self.source,
            destination: self.destination,
            capacity_msat: self.amount_msat.0,
            policy: Policy {
                base_fee_msat: self.base_fee_millisatoshi,
                fee_rate_ppm: self.fee_per_millionth,
                time_lock_delta: self.delay,
                min_htlc_msat: self.htlc_minimum_msat.0,
                max_htlc_msat: self.htlc_maximum_msat.unwrap_or(self.amount_msat).0,
            },
            active: self.active,
        })
    }
}

/// Reads the position and the cause of a failure from the node's error.
pub(super) fn failed(rpc_error: &RpcError) -> SendPayState {
    let data = &rpc_error.data;
    let position = data.get("erring_index").and_then(Value::as_u64);
    if position.is_none() && rpc_error.code == UNPARSEABLE_ONION {
        // lnd's name for it, so that callers treat both nodes alike.
        return SendPayState::Failed { at: 0, code: "UNREADABLE_FAILURE".to_owned() };
    }

    let at = position.unwrap_or(0);
    let name = data.get("failcodename").and_then(Value::as_str).unwrap_or(&rpc_error.message);
    SendPayState::Failed {
        at: usize::try_from(at).unwrap_or(usize::MAX),
        code: printable(name, 200),
    }
}

impl CircularPayments {
    /// Creates a client for the node's socket, without connecting.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        let cln = Cln::new(socket, limits).with_allow_list(AllowList(&METHODS));
        Self { calls: Payments { cln } }
    }

    /// The node's key, version and height.
    ///
    /// # Errors
    /// [`crate::cln::Error::TooOld`] before 24.02.
    pub async fn get_info(&self) -> Result<Identity> {
        self.calls.get_info().await
    }

    /// Our open channels, also with each one's last hop, totals and pending splice.
    pub async fn read_channels(&self) -> Result<Vec<ChannelReading>> {
        self.calls.cln.read_channels().await
    }

    /// Both directions of all announced channels.
    pub async fn graph(&self) -> Result<Vec<HalfEdge>> {
        self.halves(json!({})).await
    }

    /// Both directions of a node's announced channels.
    pub async fn halves_of_node(&self, key: &str) -> Result<Vec<HalfEdge>> {
        let mut halves = self.halves(json!({ "source": key })).await?;
        halves.extend(self.halves(json!({ "destination": key })).await?);
        Ok(halves)
    }

    /// Both directions of an announced channel.
    pub async fn halves_of_channel(&self, id: u64) -> Result<Vec<HalfEdge>> {
        self.halves(json!({ "short_channel_id": ChannelId(id).to_string() })).await
    }

    async fn halves(&self, filter: Value) -> Result<Vec<HalfEdge>> {
        let halves: HalfEdgeList = self.calls.cln.call(LIST_CHANNELS, filter).await?;
        Ok(halves.channels.into_iter().filter_map(RawHalfEdge::edge).collect())
    }

    /// The keys and aliases of all nodes that have an alias.
    pub async fn names(&self) -> Result<Vec<(String, String)>> {
        let named: Nodes = self.calls.cln.call(LIST_NODES, json!({})).await?;
        let name = |node: RawNode| {
            let alias = printable(&node.alias?, 64);
            (is_key(&node.nodeid) && !alias.is_empty()).then_some((node.nodeid, alias))
        };
        Ok(named.nodes.into_iter().filter_map(name).collect())
    }

    /// The label of a payment; empty if it has none, or has been deleted.
    pub async fn label(&self, payment_hash: &str) -> Result<String> {
        let params = json!({ "payment_hash": payment_hash });
        let listed: Value = self.calls.cln.call(LIST_SEND_PAYS, params).await?;
        Ok(printable(listed["payments"][0]["label"].as_str().unwrap_or_default(), 300))
    }

    /// Sends a payment over exactly this route, and returns without waiting for its result. The
    /// node keeps the label with the payment.
    ///
    /// # Errors
    /// [`Error::Ambiguous`] if the payment may have been sent. After any other error, nothing was
    /// sent.
    pub async fn send_labelled(
        &self,
        hops: &[Hop],
        payment_hash: &str,
        secret: &str,
        label: Option<&str>,
    ) -> Result<SendPayState> {
        let mut params = json!({
            "route": route(hops)?, "payment_hash": payment_hash,
            "payment_secret": secret, "groupid": GROUP_ID,
        });
        if let Some(label) = label {
            params["label"] = json!(label);
        }

        match self.calls.cln.try_call::<Value>(SEND_PAY, params).await? {
            Ok(_) => Ok(SendPayState::InFlight),
            Err(rpc_error) if rpc_error.code == ALREADY_PAID => Ok(SendPayState::InFlight),
            Err(rpc_error) if FAILURE_CODES.contains(&rpc_error.code) => Ok(failed(&rpc_error)),
            Err(rpc_error) => Err(rpc_error.error(SEND_PAY)),
        }
    }

    /// The constraints of all askrene layers, in which `xpay` and other plugins keep what their
    /// payments found.
    ///
    /// # Errors
    /// Fails if the node does not run the askrene plugin.
    pub async fn constraints(&self) -> Result<Vec<Constraint>> {
        let layers: Layers = self.calls.cln.call(LIST_LAYERS, json!({})).await?;
        Ok(layers.constraints())
    }

    /// Deletes a payment if it has failed, and otherwise does nothing.
    pub async fn delete_failed(&self, payment_hash: &str) -> Result<()> {
        let params = json!({"payment_hash": payment_hash, "status": "failed"});
        match self.calls.cln.try_call::<Complete>(DELETE_PAYMENT, params).await? {
            Err(rpc_error) if rpc_error.code != NO_SUCH_PAYMENT => {
                Err(rpc_error.error(DELETE_PAYMENT))
            }
            _ => Ok(()),
        }
    }

    /// The state of a payment. Waits up to `wait_s` seconds for it to end.
    pub async fn course(&self, payment_hash: &str, wait_s: u32) -> Result<SendPayState> {
        Ok(self.course_with_update(payment_hash, wait_s).await?.0)
    }

    /// Like [`Self::course`], but also returns the channel update that came with a failure. Core
    /// Lightning 26.06 and earlier report that update only if the payment fails while this call
    /// waits.
    pub async fn course_with_update(
        &self,
        payment_hash: &str,
        wait_s: u32,
    ) -> Result<(SendPayState, Option<ChannelUpdate>)> {
        let params = json!({"payment_hash": payment_hash, "timeout": wait_s});
        let Err(rpc_error) = self.calls.cln.try_call::<Complete>(WAIT_SEND_PAY, params).await?
        else {
            return Ok((SendPayState::Paid, None));
        };
        let course = match rpc_error.code {
            NO_SUCH_PAYMENT => SendPayState::Unknown,
            STILL_WAITING => self.check_pending(payment_hash).await?,
            code if FAILURE_CODES.contains(&code) => failed(&rpc_error),
            _ => return Err(rpc_error.error(WAIT_SEND_PAY)),
        };
        let message = rpc_error.data.get("raw_message").and_then(Value::as_str);
        Ok((course, message.and_then(ChannelUpdate::from_failure)))
    }

    /// Checks whether a pending payment really exists. A node that was killed just after it
    /// accepted a payment lists it as pending for ever, although it has sent no HTLC.
    async fn check_pending(&self, payment_hash: &str) -> Result<SendPayState> {
        let params = json!({"payment_hash": payment_hash});
        let sent: SendPayList = self.calls.cln.call(LIST_SEND_PAYS, params).await?;
        let Some(SendPayEntry { created_at }) = sent.payments.last() else {
            return Ok(SendPayState::InFlight);
        };
        let age = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        if age.saturating_sub(Duration::from_secs(*created_at)) < LOST_AFTER {
            return Ok(SendPayState::InFlight);
        }

        let channels = self.calls.list_channels().await?;
        let mut htlcs = channels.iter().flat_map(|channel| &channel.htlcs);
        if htlcs.any(|htlc| !htlc.incoming && htlc.payment_hash == payment_hash) {
            return Ok(SendPayState::InFlight);
        }
        let code = "it was never sent, because the node restarted".to_owned();
        Ok(SendPayState::Failed { at: 0, code })
    }
}
