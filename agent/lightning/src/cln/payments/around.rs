//! Payments around the network and back to this node: the graph in which a way is looked for, and
//! `sendpay` over exactly its channels.
//!
//! It must never let lightningd choose a channel, and never send one hash twice. Its own list of
//! methods has no holding: what comes back is held by the two programs ([`Payments::hold`]).

use super::layers::{Constraint, Layers};
use super::method::{LIST_SEND_PAYS, SEND_PAY, WAIT_SEND_PAY};
use super::{ChannelReading, ChannelUpdate, LastHop, OpenChannel, Payments};
use crate::cln::channel::{Channel, Policy};
use crate::cln::client::{Cln, Identity};
use crate::cln::error::{Error, Result};
use crate::cln::method::{
    AllowList, GET_INFO, Kind, LIST_CHANNELS, LIST_NODES, LIST_PEER_CHANNELS, MIB, Method, read,
};
use crate::cln::number::{Msat, channel_number, channel_text, is_key, text};
use crate::cln::socket::{Refusal, Timeouts};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// All our payments are of this group: lightningd then never sends one hash twice.
const GROUP: u64 = 1;
/// A payment that no channel has an HTLC of after this time never left.
const LOST_AFTER: Duration = Duration::from_secs(600);
/// The onion overflows at about 25 hops, which crashes lightningd 26.06.
const MAX_HOPS: usize = 20;

const DELETE_PAYMENT: &str = "delpay";
const LIST_LAYERS: &str = "askrene-listlayers";

const STILL_WAITING: i64 = 200;
const KNOWN: i64 = 201;
const UNPARSEABLE_ONION: i64 = 202;
const FAILURES: [i64; 4] = [UNPARSEABLE_ONION, 203, 204, 209];
const NEVER_MADE: i64 = 208;

/// Every method that is needed for it; [`super::allow_list`] has those that hold.
static METHODS: [Method; 9] = [
    read(GET_INFO, MIB, 1),
    read(LIST_PEER_CHANNELS, 128 * MIB, 4),
    // The whole network: 80,000 channels are some 40 MB.
    read(LIST_CHANNELS, 256 * MIB, 4),
    read(LIST_NODES, 128 * MIB, 4),
    Method { name: SEND_PAY, kind: Kind::Write, limit_bytes: MIB, patience: 1 },
    read(WAIT_SEND_PAY, MIB, 4),
    read(LIST_SEND_PAYS, 16 * MIB, 1),
    Method { name: DELETE_PAYMENT, kind: Kind::Repeatable, limit_bytes: MIB, patience: 1 },
    read(LIST_LAYERS, 32 * MIB, 1),
];

/// Names of the methods an [`Around`] may call.
pub fn allow_list() -> impl Iterator<Item = &'static str> {
    METHODS.iter().map(|method| method.name)
}

/// A route as `sendpay` takes it.
pub(super) fn route(hops: &[Hop]) -> Result<Vec<Value>> {
    if !(1..=MAX_HOPS).contains(&hops.len()) {
        return Err(Error::Invalid(format!("a route must have 1 to {MAX_HOPS} hops")));
    }

    let hop = |hop: &Hop| {
        json!({
            "id": hop.to, "channel": channel_text(hop.channel_id),
            "amount_msat": hop.amount_msat, "delay": hop.delay,
        })
    };
    Ok(hops.iter().map(hop).collect())
}

/// One node that pays itself.
#[derive(Debug)]
pub struct Around {
    calls: Payments,
}

/// What one end of a channel announced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HalfEdge {
    /// The channel.
    pub channel_id: u64,
    /// Whose policy it is.
    pub source: String,
    /// The other end.
    pub destination: String,
    /// All of the channel.
    pub capacity_msat: u64,
    /// What it asks.
    pub policy: Policy,
    /// It is switched on.
    pub active: bool,
}

/// One HTLC of a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// Over this channel.
    pub channel_id: u64,
    /// To this node.
    pub to: String,
    /// So much.
    pub amount_msat: u64,
    /// It expires so many blocks after the node's height + 1.
    pub delay: u32,
}

/// Where a payment stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Course {
    /// The node knows of none.
    Unknown,
    /// It may be on its way.
    InFlight,
    /// It was taken.
    Paid,
    /// It is back for good.
    Failed {
        /// Who gave it back: 0 is our own node, 1 the first peer.
        at: usize,
        /// BOLT 4's name, such as `WIRE_TEMPORARY_CHANNEL_FAILURE`, or the node's words.
        code: String,
    },
}

#[derive(Deserialize)]
struct Halves {
    channels: Vec<Half>,
}

#[derive(Deserialize)]
struct Half {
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
    nodes: Vec<Named>,
}

#[derive(Deserialize)]
struct Named {
    nodeid: String,
    alias: Option<String>,
}

#[derive(Deserialize)]
struct Complete {}

#[derive(Deserialize)]
struct Sent {
    payments: Vec<SentOne>,
}

#[derive(Deserialize)]
struct SentOne {
    created_at: u64,
}

impl Half {
    /// An entry that makes no sense was announced by a stranger, and is left out.
    fn edge(self) -> Option<HalfEdge> {
        let most = self.htlc_maximum_msat.unwrap_or(self.amount_msat).0;
        (is_key(&self.source) && is_key(&self.destination)).then_some(())?;
        Some(HalfEdge {
            channel_id: channel_number(&self.short_channel_id)?,
            source: self.source,
            destination: self.destination,
            capacity_msat: self.amount_msat.0,
            policy: Policy {
                base_fee_msat: self.base_fee_millisatoshi,
                fee_rate_ppm: self.fee_per_millionth,
                time_lock_delta: self.delay,
                min_htlc_msat: self.htlc_minimum_msat.0,
                max_htlc_msat: most,
            },
            active: self.active,
        })
    }
}

/// What the node says of a payment that came back.
pub(super) fn failed(refusal: &Refusal) -> Course {
    let data = &refusal.data;
    let position = data.get("erring_index").and_then(Value::as_u64);
    if position.is_none() && refusal.code == UNPARSEABLE_ONION {
        // lnd's name for it, so that callers treat both nodes alike.
        return Course::Failed { at: 0, code: "UNREADABLE_FAILURE".to_owned() };
    }

    let at = position.unwrap_or(0);
    let name = data.get("failcodename").and_then(Value::as_str).unwrap_or(&refusal.message);
    Course::Failed { at: usize::try_from(at).unwrap_or(usize::MAX), code: text(name, 200) }
}

impl Around {
    /// A client of the node behind a socket; nothing is dialled until something is asked.
    #[must_use]
    pub fn new(socket: PathBuf, limits: Timeouts) -> Self {
        let cln = Cln::new(socket, limits).calling(AllowList(&METHODS));
        Self { calls: Payments { cln } }
    }

    /// Who the node is.
    ///
    /// # Errors
    /// [`crate::cln::Error::TooOld`] before 24.02; those of any read.
    pub async fn get_info(&self) -> Result<Identity> {
        self.calls.get_info().await
    }

    /// Our open channels: their policies, and what they can carry now.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn channels(&self) -> Result<Vec<(Channel, OpenChannel)>> {
        let channels = self.channels_with_last_hops().await?;
        Ok(channels.into_iter().map(|(channel, open, _)| (channel, open)).collect())
    }

    /// The same, with what a route that ends in each has to respect.
    ///
    /// # Errors
    /// Those of any read.
    pub(crate) async fn channels_with_last_hops(
        &self,
    ) -> Result<Vec<(Channel, OpenChannel, LastHop)>> {
        let parts = |reading: ChannelReading| (reading.channel, reading.open, reading.last_hop);
        Ok(self.read_channels().await?.into_iter().map(parts).collect())
    }

    /// The same, with each channel's totals and its pending splice.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn read_channels(&self) -> Result<Vec<ChannelReading>> {
        self.calls.cln.read_channels().await
    }

    /// What every node announced for its channels.
    ///
    /// # Errors
    /// Those of any read.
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
        self.halves(json!({ "short_channel_id": channel_text(id) })).await
    }

    async fn halves(&self, filter: Value) -> Result<Vec<HalfEdge>> {
        let halves: Halves = self.calls.cln.call(LIST_CHANNELS, filter).await?;
        Ok(halves.channels.into_iter().filter_map(Half::edge).collect())
    }

    /// Names of nodes by their keys.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn names(&self) -> Result<Vec<(String, String)>> {
        let named: Nodes = self.calls.cln.call(LIST_NODES, json!({})).await?;
        let name = |node: Named| {
            let alias = text(&node.alias?, 64);
            (is_key(&node.nodeid) && !alias.is_empty()).then_some((node.nodeid, alias))
        };
        Ok(named.nodes.into_iter().filter_map(name).collect())
    }

    /// Sends a payment over exactly these channels. What it answers is final only if it failed.
    ///
    /// # Errors
    /// [`crate::cln::Error::Ambiguous`] when it is not certain that nothing was sent. After every
    /// other error that is certain.
    pub async fn send(&self, hops: &[Hop], payment_hash: &str, secret: &str) -> Result<Course> {
        self.send_labelled(hops, payment_hash, secret, None).await
    }

    /// The label of a payment; empty if it has none, or has been deleted.
    pub async fn label(&self, payment_hash: &str) -> Result<String> {
        let params = json!({ "payment_hash": payment_hash });
        let listed: Value = self.calls.cln.call(LIST_SEND_PAYS, params).await?;
        Ok(crate::cln::number::text(
            listed["payments"][0]["label"].as_str().unwrap_or_default(),
            300,
        ))
    }

    /// As [`Self::send`], with a label that the node keeps with the payment.
    pub async fn send_labelled(
        &self,
        hops: &[Hop],
        payment_hash: &str,
        secret: &str,
        label: Option<&str>,
    ) -> Result<Course> {
        let mut params = json!({
            "route": route(hops)?, "payment_hash": payment_hash,
            "payment_secret": secret, "groupid": GROUP,
        });
        if let Some(label) = label {
            params["label"] = json!(label);
        }
        match self.calls.cln.ask::<Value>(SEND_PAY, params).await? {
            Ok(_) => Ok(Course::InFlight),
            Err(refusal) if refusal.code == KNOWN => Ok(Course::InFlight),
            Err(refusal) if FAILURES.contains(&refusal.code) => Ok(failed(&refusal)),
            Err(refusal) => Err(refusal.error(SEND_PAY)),
        }
    }

    /// The constraints of all askrene layers, in which `xpay` and other plugins keep what their
    /// payments found.
    ///
    /// # Errors
    /// A node without askrene refuses; those of any read.
    pub async fn constraints(&self) -> Result<Vec<Constraint>> {
        let layers: Layers = self.calls.cln.call(LIST_LAYERS, json!({})).await?;
        Ok(layers.constraints())
    }

    /// Deletes a payment if it has failed, and otherwise does nothing.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn delete_failed(&self, payment_hash: &str) -> Result<()> {
        let params = json!({"payment_hash": payment_hash, "status": "failed"});
        match self.calls.cln.ask::<Complete>(DELETE_PAYMENT, params).await? {
            Err(refusal) if refusal.code != NEVER_MADE => Err(refusal.error(DELETE_PAYMENT)),
            _ => Ok(()),
        }
    }

    /// What became of a payment; with a `wait_s` once that is settled, or after so many seconds.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn course(&self, payment_hash: &str, wait_s: u32) -> Result<Course> {
        Ok(self.course_with_update(payment_hash, wait_s).await?.0)
    }

    /// The same, with the new policy that came with a failure. Core Lightning 26.06 and earlier
    /// have it only if the payment fails while this call waits.
    ///
    /// # Errors
    /// Those of any read.
    pub async fn course_with_update(
        &self,
        payment_hash: &str,
        wait_s: u32,
    ) -> Result<(Course, Option<ChannelUpdate>)> {
        let params = json!({"payment_hash": payment_hash, "timeout": wait_s});
        let Err(refusal) = self.calls.cln.ask::<Complete>(WAIT_SEND_PAY, params).await? else {
            return Ok((Course::Paid, None));
        };
        let course = match refusal.code {
            NEVER_MADE => Course::Unknown,
            STILL_WAITING => self.pending(payment_hash).await?,
            code if FAILURES.contains(&code) => failed(&refusal),
            _ => return Err(refusal.error(WAIT_SEND_PAY)),
        };
        let message = refusal.data.get("raw_message").and_then(Value::as_str);
        Ok((course, message.and_then(ChannelUpdate::from_failure)))
    }

    /// A payment that the node calls pending may not exist: one that was killed right after it had
    /// said yes keeps the record for ever. No HTLC in any channel after ten minutes proves it.
    async fn pending(&self, payment_hash: &str) -> Result<Course> {
        let params = json!({"payment_hash": payment_hash});
        let sent: Sent = self.calls.cln.call(LIST_SEND_PAYS, params).await?;
        let Some(SentOne { created_at }) = sent.payments.last() else {
            return Ok(Course::InFlight);
        };
        let age = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        if age.saturating_sub(Duration::from_secs(*created_at)) < LOST_AFTER {
            return Ok(Course::InFlight);
        }
        let channels = self.calls.list_channels().await?;
        let mut htlcs = channels.iter().flat_map(|channel| &channel.htlcs);
        if htlcs.any(|htlc| !htlc.incoming && htlc.payment_hash == payment_hash) {
            return Ok(Course::InFlight);
        }
        let code = "it was never sent, because the node restarted".to_owned();
        Ok(Course::Failed { at: 0, code })
    }
}
