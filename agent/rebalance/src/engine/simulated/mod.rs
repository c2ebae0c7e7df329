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
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The latency of one hop on real nodes: two rounds of commitment updates.
const HOP_LATENCY: Duration = Duration::from_millis(150);
/// Scheduler yields per hop under [`Network::without_waiting`]; more than any node call needs.
const YIELDS_PER_HOP: u32 = 6;
const HEIGHT: u32 = 800;
/// The commitment fee, which is deducted from the balance of each channel's funder.
const COMMITMENT_FEE_SAT: u64 = 3_000;
/// Makes [`SharedNetwork::release`] return the amounts to their senders.
const NOT_PAID: bool = false;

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

/// The part of the network that payments change.
#[derive(Debug, Default)]
struct NetworkState {
    /// The spendable balance of each channel direction, in msat.
    sendable: Vec<u64>,
    invoices: BTreeMap<[u8; 32], Invoice>,
    /// The number of HTLCs that our node has sent.
    attempts: usize,
    /// The state of the random generator that picks among parallel channels.
    random_state: u64,
    skips_sleep: bool,
    /// The simulated time during which at least one payment was in flight.
    busy: Duration,
    activity: busy::Activity,
    /// The hashes of the payments that have neither arrived nor failed.
    forwarding: BTreeSet<[u8; 32]>,
    /// The peers that are hidden from our node, to simulate that no channel with them is open.
    unlisted: BTreeSet<NodeKey>,
}

/// A simulated network, used through its node with the alias `me`. Clones share their state.
#[derive(Clone, Debug)]
pub struct Network {
    shared: std::sync::Arc<SharedNetwork>,
    gossip: Gossip,
}

#[derive(Debug)]
struct SharedNetwork {
    edges: Vec<Edge>,
    names: BTreeMap<NodeKey, String>,
    graph: RoutingGraph,
    me: NodeKey,
    state: Mutex<NetworkState>,
}

/// A made-up node key, derived from an alias.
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
pub fn read(text: &str) -> Vec<(String, Vec<SimulatedChannel>)> {
    let mut networks: Vec<(String, Vec<SimulatedChannel>)> = Vec::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["network", name] = words.as_slice() {
            networks.push(((*name).to_owned(), Vec::new()));
            continue;
        }
        let [a, b, numbers @ ..] = words.as_slice() else { continue };
        let numbers: Vec<i64> = numbers.iter().filter_map(|word| word.parse().ok()).collect();
        let [capacity, local, base_a, ppm_a, in_a, base_b, ppm_b, in_b] = numbers.as_slice() else {
            continue;
        };

        let policy = |base: &i64, ppm: &i64, inbound: &i64| Policy {
            base_msat: base.unsigned_abs(),
            ppm: ppm.unsigned_abs(),
            delta: 40,
            min_msat: 1_000,
            // 99 % of the capacity, in msat.
            max_msat: capacity.unsigned_abs() * 990,
            inbound_ppm: *inbound,
            ..Policy::default()
        };
        let channel = SimulatedChannel {
            ends: [(*a).to_owned(), (*b).to_owned()],
            capacity_sat: capacity.unsigned_abs(),
            local_sat: local.unsigned_abs(),
            policies: [policy(base_a, ppm_a, in_a), policy(base_b, ppm_b, in_b)],
        };
        if let Some((_, channels)) = networks.last_mut() {
            channels.push(channel);
        }
    }
    networks
}

impl Network {
    /// Sets the network up; the node `me` is ours.
    #[must_use]
    pub fn new(channels: &[SimulatedChannel]) -> Self {
        let mut edges = Vec::new();
        let mut sendable = BTreeMap::new();
        let mut names = BTreeMap::new();
        for (number, channel) in (1u64..).zip(channels) {
            // A short channel id: block `100 + number`, transaction 1, output 0.
            let id = (100 + number) << 40 | 1 << 16;
            let policies = channel.policies.map(Some);
            let ends = channel.ends.each_ref().map(|name| key(name));
            names.extend(ends.into_iter().zip(channel.ends.clone()));
            edges.push(Edge { id, capacity_sat: channel.capacity_sat, ends, policies });

            // Each side keeps a 1 % reserve; the funder also pays the commitment fee.
            let reserve_sat = channel.capacity_sat / 100;
            let funder_sat = channel.local_sat.saturating_sub(COMMITMENT_FEE_SAT);
            let balances_sat = [funder_sat, channel.capacity_sat - channel.local_sat];
            for (end, balance_sat) in ends.into_iter().zip(balances_sat) {
                sendable.insert((id, end), balance_sat.saturating_sub(reserve_sat) * 1_000);
            }
        }

        let me = key("me");
        let graph = RoutingGraph::new(me, &edges);
        let sendable_msat = |arc: &Arc| sendable.get(&(arc.id, graph.key(arc.from))).copied();
        let sendable = graph.arcs().iter().map(|arc| sendable_msat(arc).unwrap_or(0)).collect();
        let state = Mutex::new(NetworkState { sendable, ..NetworkState::default() });
        let shared = SharedNetwork { edges, names, graph, me, state }.into();
        Self { shared, gossip: Gossip::Whole }
    }

    /// The number of HTLCs that our node has sent.
    pub fn attempts(&self) -> usize {
        self.shared.state().attempts
    }

    /// The channel graph, as our node sees it.
    pub fn routing_graph(&self) -> &RoutingGraph {
        &self.shared.graph
    }

    /// The spendable balance of each channel direction, in msat.
    pub fn sendable(&self) -> Vec<u64> {
        self.shared.state().sendable.clone()
    }

    /// Reads or changes each direction's spendable balance in msat, to simulate other traffic.
    pub fn balances<T>(&self, change: impl FnOnce(&mut [u64]) -> T) -> T {
        change(&mut self.shared.state().sendable)
    }

    /// Makes hops yield to the scheduler instead of sleeping, for programs whose clock cannot be
    /// paused.
    #[must_use]
    pub fn without_waiting(self) -> Self {
        self.shared.state().skips_sleep = true;
        self
    }

    /// The total simulated time during which at least one payment was in flight.
    pub fn busy(&self) -> Duration {
        self.shared.state().busy
    }
}

impl SharedNetwork {
    fn state(&self) -> MutexGuard<'_, NetworkState> {
        // Every update leaves the state consistent, so a poisoned lock is safe to use.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the latency of `hops` hops, and advances the payment's `clock`.
    async fn wait(&self, clock: &mut Duration, hops: u32) {
        if self.state().skips_sleep {
            for _ in 0..hops * YIELDS_PER_HOP {
                tokio::task::yield_now().await;
            }
        } else {
            tokio::time::sleep(HOP_LATENCY * hops).await;
        }
        *clock += HOP_LATENCY * hops;
        let mut state = self.state();
        state.busy = state.busy.max(*clock);
    }

    /// Non-strict forwarding: picks any channel to the same peer that has the balance and charges
    /// no more than `named`, and locks the amount on it.
    fn lock(&self, named: u32, msat: u64) -> std::result::Result<u32, FailureReason> {
        let mut state = self.state();
        let usable: Vec<u32> = self
            .graph
            .interchangeable(named)
            .filter(|arc| state.lowest_msat(*arc) >= msat)
            .collect();

        // A linear congruential generator picks one of them, so that runs are repeatable.
        state.random_state =
            state.random_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(99);
        let pick = usize::try_from(state.random_state >> 33).unwrap_or(0) % usable.len().max(1);
        let taken = usable.get(pick).copied().ok_or(FailureReason::Balance)?;
        if let Some(left) = state.sendable.get_mut(taken as usize) {
            *left -= msat;
        }
        state.activity.locked.push(busy::Locked { arc: taken, msat });
        Ok(taken)
    }

    /// Unlocks the amounts of a payment. They go to the receiving ends if it is `paid`.
    fn release(&self, locked: &[(u32, u64)], paid: bool) {
        let mut state = self.state();
        for (arc, msat) in locked {
            let ended = busy::Locked { arc: *arc, msat: *msat };
            if let Some(index) = state.activity.locked.iter().position(|locked| *locked == ended) {
                state.activity.locked.swap_remove(index);
            }

            // `arc ^ 1` is the opposite direction, which is the receiver's balance.
            let to = if paid { arc ^ 1 } else { *arc };
            if let Some(left) = state.sendable.get_mut(to as usize) {
                *left += msat;
            }
        }
    }

    /// Whether the incoming HTLC covers `msat` and the node's fee for forwarding it.
    fn covers_fee(&self, (into, incoming_msat): (u32, u64), out: &Arc, msat: u64) -> bool {
        let into = self.graph.arc(into);
        into.is_some_and(|into| {
            incoming_msat >= msat + RoutingGraph::forwarding_fee_msat(into.inbound, out, msat)
        })
    }

    /// Forwards a payment hop by hop. Returns the `(direction, msat)` pairs locked, or the failure.
    async fn forward(
        &self,
        payment: &Payment,
        clock: &mut Duration,
    ) -> std::result::Result<Vec<(u32, u64)>, SendResult> {
        let mut locked: Vec<(u32, u64)> = Vec::new();
        let mut node = self.graph.me();
        let mut incoming = None;
        for (at, hop) in payment.hops.iter().enumerate() {
            if let Some(failure) = self.misbehave(payment, at).await {
                self.release(&locked, NOT_PAID);
                return Err(failure);
            }

            let arc = self.graph.leaving(hop.id, node);
            let failed = |why| SendResult::Failed { at, why };
            let taken = arc.ok_or(FailureReason::Offline).and_then(|arc| {
                let out = self.graph.arc(arc).ok_or(FailureReason::Offline)?;
                if incoming.is_some_and(|htlc| !self.covers_fee(htlc, out, hop.amount_msat)) {
                    return Err(FailureReason::Policy(None));
                }
                self.lock(arc, hop.amount_msat)
            });
            match taken {
                Ok(taken) => locked.push((taken, hop.amount_msat)),
                Err(why) => {
                    self.wait(clock, u32::try_from(at).unwrap_or(0)).await;
                    self.release(&locked, NOT_PAID);
                    return Err(failed(why));
                }
            }
            self.wait(clock, 1).await;
            incoming = locked.last().copied();
            node = arc.and_then(|arc| self.graph.arc(arc)).map_or(node, |arc| arc.to);
        }
        Ok(locked)
    }

    /// Simulates a payment from its first HTLC until it settles or fails.
    async fn pay(&self, payment: &Payment) -> SendResult {
        self.state().attempts += 1;
        let mut clock = self.state().busy;

        self.state().forwarding.insert(payment.hash);
        let forwarded = self.forward(payment, &mut clock).await;
        self.state().forwarding.remove(&payment.hash);
        let locked = match forwarded {
            Ok(locked) => locked,
            Err(end) => return end,
        };

        let (last_arc, msat) = locked.last().copied().unwrap_or_default();
        let paid = match self.accept_htlc(payment, last_arc, msat) {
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
        let refused = SendResult::Failed { at: payment.hops.len(), why: FailureReason::Ours };
        if paid { SendResult::Paid } else { refused }
    }

    /// Holds an HTLC that has arrived over `arc`, and returns its invoice's state to wait on.
    /// `None` if the HTLC matches no invoice.
    fn accept_htlc(
        &self,
        payment: &Payment,
        arc: u32,
        msat: u64,
    ) -> Option<watch::Receiver<InvoiceState>> {
        let channel = self.graph.arc(arc).map_or(0, |arc| arc.id);
        let state = self.state();
        let invoice = state.invoices.get(&payment.hash)?;
        if invoice.secret != payment.secret || msat < invoice.msat {
            return None;
        }

        invoice.state.send_if_modified(|current| {
            let is_waiting = *current == InvoiceState::Waiting;
            if is_waiting {
                *current = InvoiceState::Held { channel, msat };
            }
            is_waiting
        });
        Some(invoice.state.subscribe())
    }

    /// Settles or cancels an invoice, unless it has already ended.
    fn end_invoice(&self, hash: [u8; 32], end: InvoiceState) -> Result<()> {
        let state = self.state();
        let invoice = state.invoices.get(&hash).ok_or(PayerError::NotHeld)?;
        let has_ended =
            matches!(&*invoice.state.borrow(), InvoiceState::Settled | InvoiceState::Cancelled);
        if !has_ended {
            invoice.state.send_replace(end);
        }
        Ok(())
    }
}

#[async_trait]
impl Payer for Network {
    async fn info(&self) -> Result<Info> {
        Ok(Info { key: self.shared.me, name: "me".to_owned(), height: HEIGHT })
    }

    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let state = self.shared.state();
        let ours = self.shared.graph.entering(self.shared.graph.me()).iter();
        let ours = ours.filter_map(|into| Some((into ^ 1, self.shared.graph.arc(into ^ 1)?)));
        let channel = |(number, arc): (u32, &Arc)| {
            let sat = |arc: u32| state.sendable.get(arc as usize).copied().unwrap_or(0) / 1_000;
            let open = state.open_htlcs(number);
            let commit_fee_sat = state.activity.htlc_commit_fee_sat * open.len() as u64;
            let current = LocalChannel {
                id: arc.id,
                peer: self.shared.graph.key(arc.to),
                name: String::new(),
                capacity_sat: arc.capacity_sat,
                local_sat: (sat(number) + arc.capacity_sat / 100).saturating_sub(commit_fee_sat),
                commitment_sat: 0,
                can_send_sat: sat(number),
                can_receive_sat: sat(number ^ 1),
                usable: true,
                closing: false,
                htlcs: open,
                splice: None,
            };
            current.with_splice(state.splice(number, arc.capacity_sat))
        };
        Ok(ours.map(channel).filter(|channel| !state.unlisted.contains(&channel.peer)).collect())
    }

    async fn graph(&self) -> Result<PublicGraph> {
        if self.gossip == Gossip::Empty {
            return Ok(PublicGraph::default());
        }

        let state = self.shared.state();
        let mut edges = self.shared.edges.clone();
        edges.retain(|edge| !edge.ends.iter().any(|end| state.unlisted.contains(end)));
        Ok(PublicGraph { edges, names: self.shared.names.clone().into_iter().collect() })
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
        self.shared.state().activity.htlc_commit_fee_sat
    }

    fn sees_inbound_fees(&self) -> bool {
        true
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        let HoldRequest { hash: PaymentHash(hash), amount_msat: msat, .. } = *request;
        let secret: [u8; 32] = Sha256::digest(hash).into();
        let invoice = Invoice { secret, msat, state: watch::Sender::new(InvoiceState::Waiting) };
        let is_duplicate = self.shared.state().invoices.insert(hash, invoice).is_some();
        if is_duplicate { Err(PayerError::DuplicateHash) } else { Ok(PaymentSecret::new(secret)) }
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        let network = self.shared.clone();
        let payment = payment.clone();
        let task = tokio::spawn(async move {
            network.record_sent(&payment);
            let result = network.pay(&payment).await;
            if let Some(htlc) = network.state().sent_htlc(payment.hash) {
                htlc.is_pending = false;
            }
            result
        });
        task.await.map_err(PayerError::no_response)
    }

    async fn arrival(&self, PaymentHash(hash): PaymentHash) -> Result<Arrival> {
        let found = self
            .shared
            .state()
            .invoices
            .get(&hash)
            .map(|invoice| (invoice.secret, invoice.state.subscribe()));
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
        if let Some(htlc) = self.shared.state().sent_htlc(preimage.hash()) {
            htlc.channels_at_settlement = Some(channels);
        }

        self.shared.end_invoice(preimage.hash(), InvoiceState::Settled)
    }

    async fn cancel(&self, PaymentHash(hash): PaymentHash) -> Result<()> {
        self.shared.end_invoice(hash, InvoiceState::Cancelled)
    }

    async fn status(&self, PaymentHash(hash): PaymentHash) -> Result<PaymentStatus> {
        let state = self.shared.state();
        let invoice_state = state.invoices.get(&hash).map(|invoice| invoice.state.borrow().clone());
        Ok(match invoice_state {
            Some(InvoiceState::Settled) => PaymentStatus::Paid,
            Some(InvoiceState::Waiting | InvoiceState::Held { .. }) => PaymentStatus::Open,
            _ if state.forwarding.contains(&hash) => PaymentStatus::Open,
            Some(InvoiceState::Cancelled) | None => PaymentStatus::Failed,
        })
    }

    async fn delete_failed(&self, _: PaymentHash) -> Result<()> {
        Ok(())
    }
}
