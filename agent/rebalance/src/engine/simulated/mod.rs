//! A simulated network that routes payments as lnd does, with hidden balances, exact fees,
//! non-strict forwarding over parallel channels, and per-hop latency.
//!
//! Tests and benchmarks use it, so the simulation must not be more forgiving than a real node. For
//! example, a payment stays in flight after its caller stops waiting.

mod best;
mod busy;
mod listing;
mod sender;
mod splicing;

pub use best::{Best, best};
pub use busy::{CustomerPayment, PeerFault, SentHtlc};
pub use sender::{Request, Sender, Sent};
pub use splicing::Splice;

use crate::engine::ChannelId;
use crate::engine::node::{
    Arrival, ChannelAliases, FailureReason, HopResult, Info, LocalChannel, Payment, PaymentStatus,
    PublicGraph, SendResult,
};
use crate::engine::payer::{
    HoldRequest, Payer, PayerError, PaymentHash, PaymentSecret, Preimage, Result,
};
use crate::search::graph::{Arc, Edge, Policy, RoutingGraph};
use async_trait::async_trait;
use debal_types::NodeKey;
use listing::Gossip;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc as Shared, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The latency of one hop on real nodes: two rounds of commitment updates.
const HOP_LATENCY: Duration = Duration::from_millis(150);
/// Scheduler yields per hop under [`Network::without_waiting`]; more than any node call needs.
const YIELDS_PER_HOP: u32 = 6;
const HEIGHT: u32 = 800;

/// A channel of the simulated network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedChannel {
    /// The aliases of the channel's two nodes.
    pub ends: [String; 2],
    /// The channel capacity.
    pub capacity_sat: u64,
    /// The first node's balance.
    pub local_sat: u64,
    /// Each node's routing policy, in the order of `ends`.
    pub policies: [Policy; 2],
}

/// The state of a hold invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
enum InvoiceState {
    Waiting,
    Held { channel: u64, msat: u64 },
    Settled,
    Cancelled,
}

#[derive(Debug)]
struct Invoice {
    secret: [u8; 32],
    msat: u64,
    state: watch::Sender<InvoiceState>,
}

#[derive(Debug, Default)]
struct World {
    /// The spendable balance of each channel direction, in msat.
    sendable: Vec<u64>,
    invoices: BTreeMap<[u8; 32], Invoice>,
    attempts: usize,
    picks: u64,
    skips_sleep: bool,
    busy: Duration,
    activity: busy::Activity,
    /// The hashes of the payments that have neither arrived nor failed.
    forwarding: BTreeSet<[u8; 32]>,
    /// The peers to which no channel is open.
    unlisted: BTreeSet<NodeKey>,
}

/// The network, seen by its node `me`.
#[derive(Clone, Debug)]
pub struct Network(Shared<Inner>, Gossip);

#[derive(Debug)]
struct Inner {
    edges: Vec<Edge>,
    names: BTreeMap<NodeKey, String>,
    map: RoutingGraph,
    me: NodeKey,
    world: Mutex<World>,
}

fn key(name: &str) -> NodeKey {
    let digest = Sha256::digest(name.as_bytes());
    let mut key = [2; 33];
    for (to, from) in key.iter_mut().skip(1).zip(digest) {
        *to = from;
    }
    NodeKey(key)
}

/// Parses networks. Each is a line `network NAME`, then one line per channel: both aliases, the
/// capacity and the first node's balance (sat), then each node's base fee (msat), fee rate (ppm)
/// and inbound fee rate (ppm).
#[must_use]
pub fn read(text: &str) -> Vec<(String, Vec<SimulatedChannel>)> {
    let mut networks: Vec<(String, Vec<SimulatedChannel>)> = Vec::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["network", name] = words.as_slice() {
            networks.push(((*name).to_owned(), Vec::new()));
            continue;
        }
        let [a, b, figures @ ..] = words.as_slice() else { continue };
        let figures: Vec<i64> = figures.iter().filter_map(|word| word.parse().ok()).collect();
        let [capacity, local, base_a, ppm_a, in_a, base_b, ppm_b, in_b] = figures.as_slice() else {
            continue;
        };
        let policy = |base: &i64, ppm: &i64, inbound: &i64| Policy {
            base_msat: base.unsigned_abs(),
            ppm: ppm.unsigned_abs(),
            delta: 40,
            min_msat: 1_000,
            max_msat: capacity.unsigned_abs() * 990,
            inbound_ppm: *inbound,
            ..Policy::default()
        };
        let line = SimulatedChannel {
            ends: [(*a).to_owned(), (*b).to_owned()],
            capacity_sat: capacity.unsigned_abs(),
            local_sat: local.unsigned_abs(),
            policies: [policy(base_a, ppm_a, in_a), policy(base_b, ppm_b, in_b)],
        };
        networks.last_mut().into_iter().for_each(|(_, lines)| lines.push(line.clone()));
    }
    networks
}

impl Network {
    /// Sets the network up; the node `me` is ours.
    #[must_use]
    pub fn new(lines: &[SimulatedChannel]) -> Self {
        let mut edges = Vec::new();
        let mut sendable = BTreeMap::new();
        let mut names = BTreeMap::new();
        for (number, line) in (1u64..).zip(lines) {
            let id = (100 + number) << 40 | 1 << 16;
            let policies = line.policies.map(Some);
            let [one, two] = line.ends.each_ref().map(|name| key(name));
            let ends = [one, two];
            names.extend(ends.into_iter().zip(line.ends.clone()));
            edges.push(Edge { id, capacity_sat: line.capacity_sat, ends, policies });
            // Each side keeps a 1 % reserve; the funder also pays the commitment fee.
            let reserve = line.capacity_sat / 100;
            let other = line.capacity_sat - line.local_sat;
            let [a, b] = [line.local_sat.saturating_sub(3_000), other]
                .map(|sat| sat.saturating_sub(reserve));
            sendable.insert((id, one), a * 1_000);
            sendable.insert((id, two), b * 1_000);
        }
        let me = key("me");
        let map = RoutingGraph::new(me, &edges);
        let of = |arc: &Arc| sendable.get(&(arc.id, map.key(arc.from))).copied();
        let sendable = map.arcs().iter().map(|arc| of(arc).unwrap_or(0)).collect();
        let world = Mutex::new(World { sendable, ..World::default() });
        Self(Shared::new(Inner { edges, names, map, me, world }), Gossip::Whole)
    }

    /// The number of HTLCs that our node has sent.
    #[must_use]
    pub fn attempts(&self) -> usize {
        self.0.world().attempts
    }

    /// The channel graph, as our node sees it.
    #[must_use]
    pub fn map(&self) -> &RoutingGraph {
        &self.0.map
    }

    /// The spendable balance of each channel direction, in msat.
    #[must_use]
    pub fn sendable(&self) -> Vec<u64> {
        self.0.world().sendable.clone()
    }

    /// Reads or changes each direction's spendable balance in msat, to simulate other traffic.
    pub fn balances<T>(&self, change: impl FnOnce(&mut [u64]) -> T) -> T {
        change(&mut self.0.world().sendable)
    }

    /// Makes hops yield to the scheduler instead of sleeping, for programs whose clock cannot be
    /// paused.
    #[must_use]
    pub fn without_waiting(self) -> Self {
        self.0.world().skips_sleep = true;
        self
    }

    /// The total simulated time during which at least one payment was in flight.
    #[must_use]
    pub fn busy(&self) -> Duration {
        self.0.world().busy
    }
}

impl Inner {
    fn world(&self) -> MutexGuard<'_, World> {
        // Every update leaves the state consistent, so a poisoned lock is safe to use.
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the latency of `hops` hops, and advances the payment's `clock`.
    async fn wait(&self, clock: &mut Duration, hops: u32) {
        if self.world().skips_sleep {
            for _ in 0..hops * YIELDS_PER_HOP {
                tokio::task::yield_now().await;
            }
        } else {
            tokio::time::sleep(HOP_LATENCY * hops).await;
        }
        *clock += HOP_LATENCY * hops;
        let mut world = self.world();
        world.busy = world.busy.max(*clock);
    }

    /// Non-strict forwarding: picks any channel to the same peer that has the balance and charges
    /// no more than `named`, and locks the amount on it.
    fn lock(&self, named: u32, msat: u64) -> std::result::Result<u32, FailureReason> {
        let mut world = self.world();
        let able: Vec<u32> =
            self.map.alike(named).filter(|arc| world.lowest_msat(*arc) >= msat).collect();
        world.picks = world.picks.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(99);
        let pick = usize::try_from(world.picks >> 33).unwrap_or(0) % able.len().max(1);
        let taken = able.get(pick).copied().ok_or(FailureReason::Balance)?;
        if let Some(left) = world.sendable.get_mut(taken as usize) {
            *left -= msat;
        }
        world.activity.locked.push(busy::Locked { arc: taken, msat });
        Ok(taken)
    }

    fn release(&self, locked: &[(u32, u64)], paid: bool) {
        let mut world = self.world();
        for (arc, msat) in locked {
            let ended = busy::Locked { arc: *arc, msat: *msat };
            if let Some(index) = world.activity.locked.iter().position(|locked| *locked == ended) {
                world.activity.locked.swap_remove(index);
            }

            let to = if paid { arc ^ 1 } else { *arc };
            if let Some(left) = world.sendable.get_mut(to as usize) {
                *left += msat;
            }
        }
    }

    /// Whether the incoming HTLC covers `msat` and the node's fee for forwarding it.
    fn covers_fee(&self, (into, incoming_msat): (u32, u64), out: &Arc, msat: u64) -> bool {
        let into = self.map.arc(into);
        into.is_some_and(|into| {
            incoming_msat >= msat + RoutingGraph::toll_msat(into.inbound, out, msat)
        })
    }

    /// Forwards a payment hop by hop. Returns the `(direction, msat)` pairs locked, or the failure.
    async fn forward(
        &self,
        payment: &Payment,
        clock: &mut Duration,
    ) -> std::result::Result<Vec<(u32, u64)>, SendResult> {
        let mut locked: Vec<(u32, u64)> = Vec::new();
        let mut node = self.map.me();
        let mut before = None;
        for (at, hop) in payment.hops.iter().enumerate() {
            if let Some(failure) = self.misbehave(payment, at).await {
                self.release(&locked, false);
                return Err(failure);
            }

            let arc = self.map.leaving(hop.id, node);
            let failed = |why| SendResult::Failed { at, why };
            let taken = arc.ok_or(FailureReason::Away).and_then(|arc| {
                let out = self.map.arc(arc).ok_or(FailureReason::Away)?;
                if before.is_some_and(|before| !self.covers_fee(before, out, hop.amount_msat)) {
                    return Err(FailureReason::Policy(None));
                }
                self.lock(arc, hop.amount_msat)
            });
            match taken {
                Ok(taken) => locked.push((taken, hop.amount_msat)),
                Err(why) => {
                    self.wait(clock, u32::try_from(at).unwrap_or(0)).await;
                    self.release(&locked, false);
                    return Err(failed(why));
                }
            }
            self.wait(clock, 1).await;
            before = locked.last().copied();
            node = arc.and_then(|arc| self.map.arc(arc)).map_or(node, |arc| arc.to);
        }
        Ok(locked)
    }

    /// Simulates a payment from its first HTLC until it settles or fails.
    async fn pay(&self, payment: &Payment) -> SendResult {
        self.world().attempts += 1;
        let mut clock = self.world().busy;

        self.world().forwarding.insert(payment.hash);
        let forwarded = self.forward(payment, &mut clock).await;
        self.world().forwarding.remove(&payment.hash);
        let locked = match forwarded {
            Ok(locked) => locked,
            Err(end) => return end,
        };
        let refused = SendResult::Failed { at: payment.hops.len(), why: FailureReason::Ours };
        let (channel, msat) = locked.last().copied().unwrap_or_default();
        let channel = self.map.arc(channel).map_or(0, |arc| arc.id);
        let state = {
            let world = self.world();
            let invoice = world.invoices.get(&payment.hash);
            invoice.filter(|invoice| invoice.secret == payment.secret && msat >= invoice.msat).map(
                |invoice| {
                    invoice.state.send_if_modified(|state| {
                        let waits = *state == InvoiceState::Waiting;
                        if waits {
                            *state = InvoiceState::Held { channel, msat };
                        }
                        waits
                    });
                    invoice.state.subscribe()
                },
            )
        };
        let paid = match state {
            Some(mut state) => state
                .wait_for(|state| matches!(state, InvoiceState::Settled | InvoiceState::Cancelled))
                .await
                .is_ok_and(|state| *state == InvoiceState::Settled),
            None => false,
        };
        if !paid {
            self.return_failure(payment).await;
        }
        self.release(&locked, paid);
        self.wait(&mut clock, 1).await;
        if paid { SendResult::Paid } else { refused }
    }
}

#[async_trait]
impl Payer for Network {
    async fn info(&self) -> Result<Info> {
        Ok(Info { key: self.0.me, name: "me".to_owned(), height: HEIGHT })
    }

    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let world = self.0.world();
        let ours = self.0.map.entering(self.0.map.me()).iter();
        let ours = ours.filter_map(|into| Some((into ^ 1, self.0.map.arc(into ^ 1)?)));
        let channel = |(number, arc): (u32, &Arc)| {
            let sat = |arc: u32| world.sendable.get(arc as usize).copied().unwrap_or(0) / 1_000;
            let open = world.open_htlcs(number);
            let commit_fee_sat = world.activity.htlc_commit_fee_sat * open.len() as u64;
            let current = LocalChannel {
                id: arc.id,
                peer: self.0.map.key(arc.to),
                name: String::new(),
                capacity_sat: arc.capacity_sat,
                local_sat: (sat(number) + arc.capacity_sat / 100).saturating_sub(commit_fee_sat),
                commitment_sat: 0,
                can_send_sat: sat(number),
                can_receive_sat: sat(number ^ 1),
                usable: true,
                htlcs: open,
                splice: None,
            };
            current.with_splice(world.splice(number, arc.capacity_sat))
        };
        Ok(ours.map(channel).filter(|channel| !world.unlisted.contains(&channel.peer)).collect())
    }

    async fn graph(&self) -> Result<PublicGraph> {
        if self.1 == Gossip::Empty {
            return Ok(PublicGraph::default());
        }

        let world = self.0.world();
        let mut edges = self.0.edges.clone();
        edges.retain(|edge| !edge.ends.iter().any(|end| world.unlisted.contains(end)));
        Ok(PublicGraph { edges, names: self.0.names.clone().into_iter().collect() })
    }

    async fn ready(&self) -> Result<()> {
        Ok(())
    }

    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        Ok(Vec::new())
    }

    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        Ok(None)
    }

    async fn edges(&self, _: &[NodeKey], _: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        Ok(None)
    }

    async fn hop_results(&self) -> Vec<HopResult> {
        Vec::new()
    }

    fn is_graph_syncing(&self) -> bool {
        false
    }

    fn htlc_commit_fee_sat(&self, _: ChannelId) -> u64 {
        self.0.world().activity.htlc_commit_fee_sat
    }

    fn sees_inbound_fees(&self) -> bool {
        true
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        let HoldRequest { hash: PaymentHash(hash), amount_msat: msat, .. } = *request;
        let secret: [u8; 32] = Sha256::digest(hash).into();
        let invoice = Invoice { secret, msat, state: watch::Sender::new(InvoiceState::Waiting) };
        let used = self.0.world().invoices.insert(hash, invoice).is_some();
        if used { Err(PayerError::DuplicateHash) } else { Ok(PaymentSecret::new(secret)) }
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        let network = Shared::clone(&self.0);
        let payment = payment.clone();
        let task = tokio::spawn(async move {
            network.record_sent(&payment);
            let result = network.pay(&payment).await;
            if let Some(htlc) = network.world().sent_htlc(payment.hash) {
                htlc.is_pending = false;
            }
            result
        });
        task.await.map_err(PayerError::no_response)
    }

    async fn arrival(&self, PaymentHash(hash): PaymentHash) -> Result<Arrival> {
        let found =
            self.0.world().invoices.get(&hash).map(|one| (one.secret, one.state.subscribe()));
        let (secret, mut state) = found.ok_or(PayerError::NotHeld)?;
        let held = state.wait_for(|state| *state != InvoiceState::Waiting).await;
        let held = held.map_err(|_| PayerError::NotHeld)?.clone();
        match held {
            InvoiceState::Held { channel, msat } => {
                Ok(Arrival { hash, secret, channel, msat, expiry: HEIGHT + 40 })
            }
            _ => Err(PayerError::NotHeld),
        }
    }

    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        let channels = self.channels().await?;
        if let Some(htlc) = self.0.world().sent_htlc(preimage.hash()) {
            htlc.channels_at_settlement = Some(channels);
        }

        self.0.end(preimage.hash(), InvoiceState::Settled)
    }

    async fn cancel(&self, PaymentHash(hash): PaymentHash) -> Result<()> {
        self.0.end(hash, InvoiceState::Cancelled)
    }

    async fn status(&self, PaymentHash(hash): PaymentHash) -> Result<PaymentStatus> {
        let world = self.0.world();
        let state = world.invoices.get(&hash).map(|invoice| invoice.state.borrow().clone());
        Ok(match state {
            Some(InvoiceState::Settled) => PaymentStatus::Paid,
            Some(InvoiceState::Waiting | InvoiceState::Held { .. }) => PaymentStatus::Open,
            _ if world.forwarding.contains(&hash) => PaymentStatus::Open,
            Some(InvoiceState::Cancelled) | None => PaymentStatus::Over,
        })
    }

    async fn delete_failed(&self, _: PaymentHash) -> Result<()> {
        Ok(())
    }
}

impl Inner {
    fn end(&self, hash: [u8; 32], end: InvoiceState) -> Result<()> {
        let world = self.world();
        let invoice = world.invoices.get(&hash);
        let invoice = invoice.ok_or(PayerError::NotHeld)?;
        let ended =
            matches!(&*invoice.state.borrow(), InvoiceState::Settled | InvoiceState::Cancelled);
        if !ended {
            invoice.state.send_replace(end);
        }
        Ok(())
    }
}
