//! The [`Payer`] for Core Lightning.
//!
//! lightningd can neither hold nor verify an incoming HTLC, so hold plugins do both, and nothing is
//! paid without them. The plugins also fail an undecided HTLC back before it expires. There are two
//! because lightningd releases an HTLC when the plugin that holds it exits: the second plugin then
//! takes it over.
//!
//! An unknown payment outcome is never treated as a failure.

use crate::engine::ChannelId;
use crate::engine::node::{
    Arrival, ChannelAliases, FailureReason, HopResult, Info, LocalChannel, OpenHtlc, Payment,
    PaymentStatus, PublicGraph, ResultOf, SendResult,
};
use crate::engine::pay::FINAL_CLTV_DELTA;
use crate::engine::payer::{
    HoldRequest, Payer, PayerError, PaymentHash, PaymentSecret, Preimage, Result,
};
use crate::engine::splice::{limit_replaced, uncovered_hop};
use crate::search::graph::{Edge, Policy};
use async_trait::async_trait;
use debal_lightning::cln::Timeouts;
use debal_lightning::cln::payments::circular::{CircularPayments, HalfEdge, Hop, SendPayState};
use debal_lightning::cln::payments::{
    ChannelReading, ChannelUpdate, HeldState, Holder, Leg, Payments,
};
use debal_liquidity::hex;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The timeout of one query for a payment's result, in seconds.
const WAIT_S: u32 = 60;
/// A sent payment's outcome is reported as unknown after this many consecutive status queries fail
/// to find the payment.
const STATUS_POLLS: u32 = 20;
/// The intervals between polls for a held HTLC; the last one repeats. They start short because an
/// HTLC usually arrives quickly.
const HOLD_POLL_INTERVALS_MS: [u64; 5] = [50, 50, 100, 200, 400];

/// Sends circular payments through a Core Lightning node.
#[derive(Debug)]
pub struct ClnPayer {
    circular: CircularPayments,
    holds: Payments,
    /// The payment secret that the hold plugins require of each returning HTLC, by payment hash.
    secrets: Mutex<BTreeMap<[u8; 32], [u8; 32]>>,
    /// The labels of the payments that are prepared but not yet sent, by payment hash.
    labels: Mutex<BTreeMap<[u8; 32], String>>,
    /// For each of our channels, the short channel id or alias to use for it as a route's last hop.
    last_hops: Mutex<BTreeMap<u64, u64>>,
    /// Blocks added to each hop's CLTV expiry, so that the final CLTV delta is at least
    /// lightningd's `cltv-delta` setting.
    extra_blocks: AtomicU32,
}

/// Decodes exactly `N` bytes from hex.
pub(crate) fn decode_hex<const N: usize>(hex: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    for (index, byte) in bytes.iter_mut().enumerate() {
        *byte = u8::from_str_radix(hex.get(index * 2..index * 2 + 2)?, 16).ok()?;
    }
    (hex.len() == N * 2).then_some(bytes)
}

impl From<debal_lightning::cln::Error> for PayerError {
    fn from(error: debal_lightning::cln::Error) -> Self {
        match error {
            debal_lightning::cln::Error::Ambiguous { .. }
            | debal_lightning::cln::Error::Unavailable { .. } => Self::no_response(error),
            error => Self::rejected(error),
        }
    }
}

/// Classifies a BOLT 4 failure by how the route search should react. `at` is the failing node's
/// position on the route, and `last` is ours as the recipient.
fn classify_failure(
    at: usize,
    code: &str,
    update: Option<ChannelUpdate>,
    last: usize,
) -> SendResult {
    let name = code.strip_prefix("WIRE_").unwrap_or(code);
    let update = update.map(|new| policy(&new.policy, new.active));
    let why = if at >= last { FailureReason::Ours } else { FailureReason::from_code(name, update) };
    SendResult::Failed { at, why }
}

fn policy(policy: &debal_lightning::cln::Policy, active: bool) -> Policy {
    Policy {
        base_msat: policy.base_fee_msat,
        ppm: u64::from(policy.fee_rate_ppm),
        delta: policy.time_lock_delta,
        min_msat: policy.min_htlc_msat,
        max_msat: policy.max_htlc_msat,
        disabled: !active,
        ..Policy::default()
    }
}

/// Merges the two directions of each channel into one edge, keyed by short channel id.
fn edges(halves: &[HalfEdge]) -> BTreeMap<u64, Edge> {
    let mut edges: BTreeMap<u64, Edge> = BTreeMap::new();
    for half in halves {
        let (Ok(source), Ok(destination)) =
            (half.source.parse::<NodeKey>(), half.destination.parse())
        else {
            continue;
        };
        let ends: [NodeKey; 2] =
            if source < destination { [source, destination] } else { [destination, source] };
        let edge = edges.entry(half.channel_id).or_insert_with(|| Edge {
            id: half.channel_id,
            capacity_sat: half.capacity_msat / 1_000,
            ends,
            policies: [None, None],
        });
        let source_end = edge.ends.iter().position(|end| *end == source);
        if let Some(slot) = source_end.and_then(|at| edge.policies.get_mut(at)) {
            *slot = Some(policy(&half.policy, half.active));
        }
    }
    edges
}

impl ClnPayer {
    /// Creates a client for the node's RPC socket, without connecting yet.
    #[must_use]
    pub fn new(socket: PathBuf) -> Self {
        let circular = CircularPayments::new(socket.clone(), Timeouts::default());
        let holds = Payments::new(socket, Timeouts::default());
        Self {
            circular,
            holds,
            secrets: Mutex::default(),
            labels: Mutex::default(),
            last_hops: Mutex::default(),
            extra_blocks: AtomicU32::new(0),
        }
    }

    /// Lists our channels, and caches the id to use for each as a route's last hop.
    async fn own_channels(&self) -> Result<Vec<ChannelReading>> {
        let channels = self.circular.read_channels().await?;
        let ids = channels.iter().map(|own| (own.channel.channel_id, own.last_hop.channel_id));
        *self.last_hops.lock().unwrap_or_else(PoisonError::into_inner) = ids.collect();
        Ok(channels)
    }

    /// Merges `halves` into edges, and takes our own channels from the node's channel list, because
    /// the graph has only the announced ones.
    async fn with_own_channels(&self, halves: &[HalfEdge]) -> Result<Vec<Edge>> {
        let (info, own) = tokio::join!(self.circular.get_info(), self.own_channels());
        let mut edges = edges(halves);
        let info = info?;
        let own = own?;
        let me: Option<NodeKey> = info.node.parse().ok();

        // The graph keeps spent channels for a while. We know which of ours are open.
        let is_own = |edge: &Edge| me.is_some_and(|me| edge.ends.contains(&me));
        let open: BTreeSet<u64> = own.iter().map(|own| own.channel.channel_id).collect();
        edges.retain(|id, edge| open.contains(id) || !is_own(edge));
        limit_replaced(edges.values_mut().filter(|edge| !is_own(edge)), info.block_height);

        for ChannelReading { channel, last_hop, liquidity, .. } in own {
            let (Some(me), Ok(peer)) = (me, channel.peer.parse()) else { continue };
            let announced = edges.get(&channel.channel_id).and_then(|edge| {
                let at = edge.ends.iter().position(|end| *end == peer)?;
                *edge.policies.get(at)?
            });
            let is_active = true;
            let theirs =
                announced.or(channel.peer_policy.map(|advertised| policy(&advertised, is_active)));
            let max_incoming_msat = last_hop.max_in_flight_msat.min(liquidity.max_htlc_msat);
            let theirs = theirs.map(|advertised| Policy {
                max_msat: advertised.max_msat.min(max_incoming_msat),
                ..advertised
            });

            // Our `htlc_maximum_msat` limits only forwards, so cap our own payments by the
            // channel's in-flight limit instead.
            let max_msat = channel.max_in_flight_msat.min(liquidity.max_htlc_msat);
            let ours = Policy { max_msat, ..policy(&channel.our_policy, is_active) };
            let capacity_msat =
                liquidity.splice.map_or(channel.capacity_msat, |splice| splice.capacity_msat);
            let edge = Edge {
                id: channel.channel_id,
                capacity_sat: capacity_msat / 1_000,
                ends: [me, peer],
                policies: [Some(ours), theirs],
            };
            edges.insert(edge.id, edge);
        }
        Ok(edges.into_values().collect())
    }

    /// Queries each of our two Core Lightning hold plugins for the state of the HTLC with `hash`.
    async fn held(&self, hash: [u8; 32]) -> Result<[HeldState; 2]> {
        let name = hex(&hash);
        let [first, second] = Holder::BOTH.map(|holder| self.holds.held(holder, &name));
        let (first, second) = tokio::join!(first, second);
        Ok([first?, second?])
    }

    /// Returns both hold plugins: first the one that holds the HTLC with `hash`, then the standby.
    /// `None` if neither reports holding it.
    async fn holder_and_standby(&self, hash: [u8; 32]) -> Option<[Holder; 2]> {
        let [first, second] = Holder::BOTH;
        for [holder, standby] in [[first, second], [second, first]] {
            if let Ok(HeldState::Held(_)) = self.holds.held(holder, &hex(&hash)).await {
                return Some([holder, standby]);
            }
        }
        None
    }
}

#[async_trait]
impl Payer for ClnPayer {
    async fn info(&self) -> Result<Info> {
        let info = self.circular.get_info().await?;
        let key = info.node.parse().ok();
        let key =
            key.ok_or_else(|| PayerError::rejected("the node returned an invalid public key"))?;
        Ok(Info { key, name: info.alias, height: info.block_height })
    }

    async fn ready(&self) -> Result<()> {
        let synced = || async { Ok(self.circular.get_info().await?.synced_to_chain) };
        crate::engine::chain_sync::wait(synced).await?;
        self.holds.holders().await.map_err(|error| match error {
            debal_lightning::cln::Error::Invalid(_) => PayerError::NoHoldPlugins(error),
            error => error.into(),
        })
    }

    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let channels = self.own_channels().await?;
        let read = |ChannelReading { channel, open, liquidity, .. }: &ChannelReading| {
            let pending = channel.pending.iter().map(|htlc| OpenHtlc {
                incoming: htlc.incoming,
                sat: htlc.amount_msat / 1_000,
                expiry: htlc.expiry_height,
            });
            let current = LocalChannel {
                id: channel.channel_id,
                peer: channel.peer.parse().ok()?,
                name: String::new(),
                capacity_sat: channel.capacity_msat / 1_000,
                local_sat: open.ours_msat / 1_000,
                commitment_sat: 0,
                can_send_sat: liquidity.sendable_msat / 1_000,
                can_receive_sat: liquidity.receivable_msat / 1_000,
                usable: channel.active,
                closing: false,
                htlcs: pending.collect(),
                splice: None,
            };
            Some(current.with_splice(liquidity.splice))
        };
        Ok(channels.iter().filter_map(read).collect())
    }

    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        let read = |ChannelReading { channel, last_hop, .. }| ChannelAliases {
            id: channel.channel_id,
            ids: last_hop.aliases,
            point: Some(channel.point),
            permanent_id: last_hop.permanent_id,
        };
        Ok(self.own_channels().await?.into_iter().map(read).collect())
    }

    async fn hop_results(&self) -> Vec<HopResult> {
        let mut results = Vec::new();
        for constraint in self.circular.constraints().await.unwrap_or_default() {
            let of = ResultOf::Channel { id: constraint.channel_id, back: constraint.back };
            if let Some(msat) = constraint.minimum_msat {
                results.push(HopResult::passed(of, msat, constraint.at_s));
            }
            if let Some(msat) = constraint.maximum_msat {
                results.push(HopResult::failed(of, msat.saturating_add(1), constraint.at_s));
            }
        }
        results
    }

    async fn graph(&self) -> Result<PublicGraph> {
        let (halves, names) = tokio::join!(self.circular.graph(), self.circular.names());
        let edges = self.with_own_channels(&halves?).await?;
        let named = names?;
        let names = named.into_iter().filter_map(|(key, name)| Some((key.parse().ok()?, name)));
        Ok(PublicGraph { edges, names: names.collect() })
    }

    async fn edges(&self, nodes: &[NodeKey], channels: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        let mut halves =
            self.circular.halves_of_node(&self.circular.get_info().await?.node).await?;
        for node in nodes {
            halves.extend(self.circular.halves_of_node(&node.to_string()).await?);
        }
        for id in channels {
            halves.extend(self.circular.halves_of_channel(id.0).await?);
        }
        self.with_own_channels(&halves).await.map(Some)
    }

    fn htlc_commit_fee_sat(&self, _: ChannelId) -> u64 {
        0
    }

    fn sees_inbound_fees(&self) -> bool {
        false
    }

    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }

    fn is_graph_syncing(&self) -> bool {
        false
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        if request.last_hop == ChannelId(0) {
            let text = "Core Lightning can only hold a payment on a given channel";
            return Err(PayerError::rejected(text));
        }

        let mut proposed = [0; 32];
        getrandom::fill(&mut proposed).map_err(|error| PayerError::rejected(error.to_string()))?;
        // lightningd force-closes a channel if a settled HTLC is still pending `cltv-delta / 2`
        // blocks before its expiry. So raise the final CLTV delta to at least `cltv-delta`.
        let extra_blocks = self.holds.cltv_delta().await?.saturating_sub(FINAL_CLTV_DELTA);
        self.extra_blocks.store(extra_blocks, Ordering::Relaxed);

        let PaymentHash(hash) = request.hash;
        let leg = Leg {
            payment_hash: hex(&hash),
            channel_id: request.last_hop.0,
            amount_msat: request.amount_msat,
            expiry: request.expiry.saturating_add(extra_blocks),
        };
        let channels: Vec<u64> = request.channels.iter().map(|channel| channel.0).collect();
        let secret = self.holds.hold_on_any(&leg, &channels, &hex(&proposed)).await?;
        let secret =
            secret.and_then(|secret| decode_hex(&secret)).ok_or(PayerError::DuplicateHash)?;

        self.secrets.lock().unwrap_or_else(PoisonError::into_inner).insert(hash, secret);
        if let Some(label) = request.label {
            self.labels
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(hash, label.to_owned());
        }
        Ok(PaymentSecret::new(secret))
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        // lightningd would send an HTLC that a pending splice does not cover, and jam the channel.
        let channels = self.channels().await.map_err(PayerError::rejected)?;
        if let Some(at) = uncovered_hop(&channels, &payment.hops) {
            self.labels.lock().unwrap_or_else(PoisonError::into_inner).remove(&payment.hash);
            return Ok(SendResult::Failed { at, why: FailureReason::Balance });
        }

        let hop = |hop: &crate::search::graph::Hop| Hop {
            channel_id: hop.id,
            to: hop.to.to_string(),
            amount_msat: hop.amount_msat,
            delay: hop.delta.saturating_add(self.extra_blocks.load(Ordering::Relaxed)),
        };
        let mut hops: Vec<Hop> = payment.hops.iter().map(hop).collect();
        if let Some(last) = hops.last_mut() {
            let ids = self.last_hops.lock().unwrap_or_else(PoisonError::into_inner);
            last.channel_id = ids.get(&last.channel_id).copied().unwrap_or(last.channel_id);
        }

        let hash = hex(&payment.hash);
        let last = hops.len();
        let label =
            self.labels.lock().unwrap_or_else(PoisonError::into_inner).remove(&payment.hash);
        let secret = hex(&payment.secret);
        match self.circular.send_labelled(&hops, &hash, &secret, label.as_deref()).await {
            Ok(SendPayState::Failed { at, code }) => {
                return Ok(classify_failure(at, &code, None, last));
            }
            Ok(_) | Err(debal_lightning::cln::Error::Ambiguous { .. }) => {}
            Err(error) => return Err(PayerError::rejected(error)),
        }

        let mut missed = 0;
        while missed < STATUS_POLLS {
            match self.circular.course_with_update(&hash, WAIT_S).await {
                Ok((SendPayState::Paid, _)) => return Ok(SendResult::Paid),
                Ok((SendPayState::Failed { at, code }, update)) => {
                    return Ok(classify_failure(at, &code, update, last));
                }
                Ok((SendPayState::InFlight, _)) => missed = 0,
                Ok((SendPayState::Unknown, _)) | Err(_) => {
                    missed += 1;
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
        }
        Err(PayerError::OutcomeUnknown("Core Lightning"))
    }

    async fn arrival(&self, PaymentHash(hash): PaymentHash) -> Result<Arrival> {
        let mut pauses = HOLD_POLL_INTERVALS_MS.into_iter();
        let mut pause = 0;
        loop {
            let states = self.held(hash).await?;
            for state in states {
                match state {
                    HeldState::Held(held) => {
                        let secrets = self.secrets.lock().unwrap_or_else(PoisonError::into_inner);
                        let secret = secrets.get(&hash).copied().unwrap_or_default();
                        let channel = held.channel_id;
                        let msat = held.amount_msat;
                        let expiry = held.expiry;
                        return Ok(Arrival { hash, secret, channel, msat, expiry });
                    }
                    HeldState::Claimed | HeldState::GivenBack => {
                        return Err(PayerError::NotHeld);
                    }
                    HeldState::Unknown | HeldState::Waiting => {}
                }
            }
            pause = pauses.next().unwrap_or(pause);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        let hash = preimage.hash();
        let preimage_hex = hex(preimage.expose());
        let claim = |holder| self.holds.claim(holder, &preimage_hex);

        let is_claimed = if let Some([holder, standby]) = self.holder_and_standby(hash).await {
            // Claim at the holder first. A claim at the standby settles nothing, but stays on its
            // record, so the payment would look paid even if the holder's claim had failed.
            claim(holder).await? && claim(standby).await?
        } else {
            let [first, second] = Holder::BOTH.map(claim);
            let (first, second) = tokio::join!(first, second);
            first? && second?
        };
        if is_claimed {
            self.secrets.lock().unwrap_or_else(PoisonError::into_inner).remove(&hash);
            return Ok(());
        }
        Err(PayerError::NotHeld)
    }

    async fn cancel(&self, PaymentHash(hash): PaymentHash) -> Result<()> {
        let name = hex(&hash);
        let [first, second] = Holder::BOTH.map(|holder| self.holds.give_back(holder, &name));
        let (first, second) = tokio::join!(first, second);
        if first? && second? {
            self.secrets.lock().unwrap_or_else(PoisonError::into_inner).remove(&hash);
            return Ok(());
        }
        Err(PayerError::AlreadySettled)
    }

    async fn status(&self, PaymentHash(hash): PaymentHash) -> Result<PaymentStatus> {
        let states = self.held(hash).await?;
        // A claim proves nothing if the other plugin holds the HTLC, or may have failed it back.
        if states.iter().any(|state| matches!(state, HeldState::Held(_))) {
            return Ok(PaymentStatus::Open);
        }
        if states.contains(&HeldState::Claimed) && !states.contains(&HeldState::GivenBack) {
            return Ok(PaymentStatus::Paid);
        }
        if states.contains(&HeldState::Waiting) {
            return Ok(PaymentStatus::Open);
        }

        // The hold plugins no longer accept the returning HTLC, but the outgoing HTLC may still be
        // pending.
        let wait_s = 0;
        Ok(match self.circular.course(&hex(&hash), wait_s).await? {
            SendPayState::InFlight => PaymentStatus::Open,
            SendPayState::Paid => PaymentStatus::Paid,
            SendPayState::Failed { .. } | SendPayState::Unknown => PaymentStatus::Failed,
        })
    }

    async fn delete_failed(&self, PaymentHash(hash): PaymentHash) -> Result<()> {
        Ok(self.circular.delete_failed(&hex(&hash)).await?)
    }
}
