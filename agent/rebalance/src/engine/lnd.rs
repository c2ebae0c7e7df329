//! The [`Payer`] for lnd.
//!
//! Routes are always explicit, so lnd never chooses a channel. An unknown payment outcome is never
//! treated as a failure.

mod shutdowns;

use crate::engine::ChannelId;
use crate::engine::node::{
    Arrival, ChannelAliases, FailureReason, HopResult, Info, LocalChannel, OpenHtlc, Payment,
    PaymentStatus, PublicGraph, ResultOf, SendResult,
};
use crate::engine::payer::{
    HoldRequest, Payer, PayerError, PaymentHash, PaymentSecret, Preimage, Result,
};
use crate::search::graph::{Edge, Policy};
use async_trait::async_trait;
use debal_lightning::lnd::payments::{
    self as lnd, Aliases, HeldHtlc, HoldInvoice, Hop, InvoiceState, OpenChannel, Outcome,
    PairResult, PaymentAddress, PaymentState, Payments, Route, RouteFailure,
};
use debal_types::NodeKey;
use futures::StreamExt;
use shutdowns::Shutdowns;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The memo prefix that distinguishes our circular payments and cycles from those of other tools.
pub const INVOICE_MEMO: &str = "debal rebalance";
/// The expiry of an unpaid hold invoice, in seconds.
const INVOICE_EXPIRY_S: u32 = 3_600;
/// The number of attempts, one second apart, to track a sent payment before its outcome is reported
/// as unknown.
const STATUS_POLLS: u32 = 20;
/// Names for the direction argument of [`OpenChannel::room_msat`].
const INCOMING: bool = true;
const OUTGOING: bool = false;

/// Sends circular payments through an lnd node.
#[derive(Debug)]
pub struct LndPayer {
    lnd: Payments,
    /// The ids of each of our channels, keyed by its short channel id and by each local alias.
    ids: Mutex<BTreeMap<u64, ChannelIds>>,
    /// The commitment fee of one HTLC, for each channel that we funded.
    htlc_commit_fees_sat: Mutex<BTreeMap<u64, u64>>,
    /// Cleared once the node or the macaroon refuses to delete payments.
    may_delete_payments: AtomicBool,
    /// The same for invoices.
    may_delete_invoices: AtomicBool,
    /// Cleared once lnd refuses a mission control query, as it logs each refusal as an error.
    may_query: AtomicBool,
    /// Cleared once lnd refuses a query for individual graph edges.
    may_read_edges: AtomicBool,
    is_graph_syncing: AtomicBool,
    shutdowns: Mutex<Shutdowns>,
}

/// The ids of one of our channels, which differ for private and zero-conf channels.
#[derive(Clone, Copy, Debug)]
struct ChannelIds {
    /// The channel's id in output and route search: its confirmed short channel id, once it has
    /// one.
    public: u64,
    /// The channel's id when it is a route's first hop.
    first_hop: u64,
    /// The channel's id when it is a route's last hop, which may be the peer's alias for it.
    last_hop: u64,
}

/// Every id that our node has for a channel.
pub(crate) fn own_ids(open: &OpenChannel, aliases: &Aliases) -> Vec<u64> {
    [open.channel.channel_id, open.public_id()].into_iter().chain(aliases.local.clone()).collect()
}

impl LndPayer {
    /// Wraps a client whose macaroon permits payments.
    #[must_use]
    pub fn new(lnd: Payments) -> Self {
        Self {
            lnd,
            ids: Mutex::default(),
            htlc_commit_fees_sat: Mutex::default(),
            may_delete_payments: AtomicBool::new(true),
            may_delete_invoices: AtomicBool::new(true),
            may_read_edges: AtomicBool::new(true),
            may_query: AtomicBool::new(true),
            is_graph_syncing: AtomicBool::new(false),
            shutdowns: Mutex::default(),
        }
    }

    fn ids(&self) -> MutexGuard<'_, BTreeMap<u64, ChannelIds>> {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists our channels, and caches their short channel ids and aliases in `self.ids`.
    async fn own_channels(&self) -> Result<Vec<(OpenChannel, Aliases)>> {
        let channels = self.lnd.list_channels_with_aliases().await?;
        let by_own_id = channels.iter().flat_map(|(open, aliases)| {
            let public = open.public_id();
            let first_hop = open.channel.channel_id;
            let is_unannounced = open.channel.private || aliases.local.contains(&public);
            let last_hop = aliases.peer.filter(|_| is_unannounced).unwrap_or(public);
            let ids = ChannelIds { public, first_hop, last_hop };
            own_ids(open, aliases).into_iter().map(move |id| (id, ids))
        });
        *self.ids() = by_own_id.collect();

        let funded = channels.iter().filter(|(open, _)| open.channel.initiator);
        let fees_sat = funded.map(|(open, _)| (open.public_id(), open.htlc_commit_fee_sat()));
        *self.htlc_commit_fees_sat.lock().unwrap_or_else(PoisonError::into_inner) =
            fees_sat.collect();
        Ok(channels)
    }

    /// Tracks a payment to its final result, after the response to the send call was lost.
    async fn track_to_completion(&self, hash: PaymentHash) -> Result<SendResult> {
        for _ in 0..STATUS_POLLS {
            if let Ok(mut updates) = self.lnd.track_payment(hash).await {
                while let Some(Ok(payment)) = updates.next().await {
                    match payment.state {
                        PaymentState::Paid { .. } => return Ok(SendResult::Paid),
                        PaymentState::Failed(failure) => return Ok(classify_failure(&failure)),
                        PaymentState::Initiated | PaymentState::InFlight => {}
                    }
                }
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Err(PayerError::OutcomeUnknown("lnd"))
    }
}

impl From<debal_lightning::lnd::Error> for PayerError {
    fn from(error: debal_lightning::lnd::Error) -> Self {
        match error {
            debal_lightning::lnd::Error::Ambiguous { .. }
            | debal_lightning::lnd::Error::Unavailable { .. } => Self::no_response(error),
            error => Self::rejected(error),
        }
    }
}

fn policy(policy: &debal_lightning::lnd::Policy) -> Policy {
    Policy {
        base_msat: policy.base_fee_msat,
        ppm: policy.fee_rate_ppm,
        delta: policy.time_lock_delta,
        min_msat: policy.min_htlc_msat,
        max_msat: if policy.max_htlc_msat == 0 { u64::MAX } else { policy.max_htlc_msat },
        disabled: policy.disabled,
        inbound_msat: i64::from(policy.inbound.base_msat),
        inbound_ppm: i64::from(policy.inbound.rate_ppm),
    }
}

/// Makes an optional call. Once lnd denies it or lacks the RPC, clears `allowed` and returns the
/// default value from then on.
async fn unless_refused<T: Default>(
    allowed: &AtomicBool,
    call: impl Future<Output = debal_lightning::lnd::Result<T>>,
) -> Result<T> {
    if !allowed.load(Ordering::Relaxed) {
        return Ok(T::default());
    }
    match call.await {
        Err(
            debal_lightning::lnd::Error::Denied { .. }
            | debal_lightning::lnd::Error::Unimplemented { .. },
        ) => {
            allowed.store(false, Ordering::Relaxed);
            Ok(T::default())
        }
        other => other.map_err(PayerError::from),
    }
}

/// Completes the graph edge of our channel `open`: sets its public id and capacity, and caps each
/// direction's maximum HTLC by the in-flight limit.
fn complete_own_edge(edge: &mut Edge, open: &OpenChannel) {
    edge.id = open.public_id();
    edge.capacity_sat = open.channel.balance.capacity_sat;
    for (end, policy) in edge.ends.iter().zip(&mut edge.policies) {
        let room_msat = open.in_flight_room_msat(*end == open.channel.peer);
        policy.iter_mut().for_each(|policy| policy.max_msat = policy.max_msat.min(room_msat));
    }
}

fn convert_edges(
    edges: &[debal_lightning::lnd::Edge],
    channels: &[(OpenChannel, Aliases)],
) -> Vec<Edge> {
    let own = channels
        .iter()
        .flat_map(|(open, aliases)| own_ids(open, aliases).into_iter().map(move |id| (id, open)));
    let own: BTreeMap<u64, &OpenChannel> = own.collect();
    let edge = |raw: &debal_lightning::lnd::Edge| {
        let policies = [&raw.policy1, &raw.policy2].map(Option::as_ref);
        // A neutrino node does not know capacities; the largest HTLC is a lower bound.
        let largest = policies.iter().flatten().map(|policy| policy.max_htlc_msat / 1_000);
        let mut edge = Edge {
            id: raw.channel_id,
            capacity_sat: match raw.capacity_sat {
                0 => largest.max().unwrap_or(0),
                sat => sat,
            },
            ends: [raw.node1, raw.node2],
            policies: policies.map(|advertised| advertised.map(policy)),
        };
        if let Some(open) = own.get(&edge.id) {
            complete_own_edge(&mut edge, open);
        }
        edge
    };
    edges.iter().map(edge).collect()
}

/// Classifies a BOLT 4 failure by how the route search should react.
fn classify_failure(failure: &RouteFailure) -> SendResult {
    let advertised = failure.policy.as_ref().map(|update| Policy {
        base_msat: u64::from(update.base_fee_msat),
        ppm: u64::from(update.fee_rate_ppm),
        delta: update.time_lock_delta,
        min_msat: update.min_htlc_msat,
        max_msat: if update.max_htlc_msat == 0 { u64::MAX } else { update.max_htlc_msat },
        disabled: update.disabled,
        ..Policy::default()
    });
    let why = FailureReason::from_code(&failure.code, advertised);
    SendResult::Failed { at: usize::try_from(failure.at).unwrap_or(usize::MAX), why }
}

#[async_trait]
impl Payer for LndPayer {
    async fn info(&self) -> Result<Info> {
        let info = self.lnd.get_info().await?;
        self.is_graph_syncing.store(!info.synced_to_graph, Ordering::Relaxed);
        Ok(Info { key: info.node, name: info.alias, height: info.block_height })
    }

    fn is_graph_syncing(&self) -> bool {
        self.is_graph_syncing.load(Ordering::Relaxed)
    }

    async fn ready(&self) -> Result<()> {
        crate::engine::chain_sync::wait(|| async { Ok(self.lnd.get_info().await?.synced_to_chain) })
            .await
    }

    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let channels = self.own_channels().await?;
        let mut shutdowns = self.shutdowns.lock().unwrap_or_else(PoisonError::into_inner);
        shutdowns.observe(channels.iter().map(|(open, _)| &open.channel));

        let read = |(open, _): &(OpenChannel, Aliases)| {
            let channel = &open.channel;
            let pending = channel.pending.iter().map(|htlc| OpenHtlc {
                incoming: htlc.incoming,
                sat: htlc.amount_sat,
                expiry: htlc.expiry_height,
            });
            LocalChannel {
                id: open.public_id(),
                peer: channel.peer,
                name: channel.peer_alias.clone().unwrap_or_default(),
                capacity_sat: channel.balance.capacity_sat,
                local_sat: channel.balance.local_sat,
                commitment_sat: [
                    channel.balance.local_sat,
                    channel.balance.remote_sat,
                    channel.balance.unsettled_sat,
                ]
                .into_iter()
                .fold(channel.balance.capacity_sat, u64::saturating_sub),
                can_send_sat: open.room_msat(OUTGOING) / 1_000,
                can_receive_sat: open.room_msat(INCOMING) / 1_000,
                usable: channel.active,
                closing: shutdowns.is_negotiating(channel),
                htlcs: pending.collect(),
                splice: None,
            }
        };
        Ok(channels.iter().map(read).collect())
    }

    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        let read = |(open, aliases): &(OpenChannel, Aliases)| ChannelAliases {
            id: open.public_id(),
            ids: own_ids(open, aliases),
            point: Some(open.channel.point.to_string()),
            permanent_id: None,
        };
        Ok(self.own_channels().await?.iter().map(read).collect())
    }

    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        let read = |edge: &debal_lightning::lnd::Edge| ChannelAliases {
            id: edge.channel_id,
            ids: Vec::new(),
            point: Some(edge.point.to_string()),
            permanent_id: None,
        };
        Ok(Some(self.lnd.describe_graph().await?.edges.iter().map(read).collect()))
    }

    async fn hop_results(&self) -> Vec<HopResult> {
        let read = |result: &PairResult| HopResult {
            of: ResultOf::Pair { from: result.from, to: result.to },
            amount_msat: result.amount_msat,
            passed: result.passed,
            at_s: result.at_s,
        };
        let results = unless_refused(&self.may_query, self.lnd.mission_control()).await;
        results.unwrap_or_default().iter().map(read).collect()
    }

    async fn graph(&self) -> Result<PublicGraph> {
        let graph = self.lnd.describe_graph().await?;
        let channels = self.own_channels().await?;
        let names = graph.nodes.iter().map(|node| (node.node, node.alias.clone())).collect();
        Ok(PublicGraph { edges: convert_edges(&graph.edges, &channels), names })
    }

    async fn edges(&self, nodes: &[NodeKey], channels: &[ChannelId]) -> Result<Option<Vec<Edge>>> {
        let own = self.own_channels().await?;
        let read = async {
            let mut edges = self.lnd.edges_of(&self.lnd.get_info().await?.node).await?;
            for node in nodes {
                edges.extend(self.lnd.edges_of(node).await?);
            }
            let announced: BTreeSet<u64> = edges.iter().map(|edge| edge.channel_id).collect();
            for (open, _) in own.iter().filter(|(open, _)| !announced.contains(&open.public_id())) {
                let mut edge = self.lnd.edge(open.public_id()).await?;
                // The graph has a zero-conf channel under its alias for six confirmations.
                if edge.is_none() && open.channel.channel_id != open.public_id() {
                    edge = self.lnd.edge(open.channel.channel_id).await?;
                }
                edges.extend(edge);
            }
            for id in channels.iter().filter(|id| !announced.contains(&id.0)) {
                edges.extend(self.lnd.edge(id.0).await?);
            }
            Ok(Some(convert_edges(&edges, &own)))
        };
        unless_refused(&self.may_read_edges, read).await
    }

    fn htlc_commit_fee_sat(&self, channel: ChannelId) -> u64 {
        let fees_sat = self.htlc_commit_fees_sat.lock().unwrap_or_else(PoisonError::into_inner);
        fees_sat.get(&channel.0).copied().unwrap_or(0)
    }

    fn sees_inbound_fees(&self) -> bool {
        true
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        let invoice = HoldInvoice {
            hash: request.hash,
            value_msat: request.amount_msat,
            cltv_expiry: super::verify::LEFT_BLOCKS,
            expiry_s: INVOICE_EXPIRY_S,
            memo: request.label.unwrap_or(INVOICE_MEMO).to_owned(),
        };
        Ok(PaymentSecret::new(*self.lnd.add_hold_invoice(&invoice).await?.expose()))
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        let hop = |hop: &crate::search::graph::Hop| Hop {
            channel: hop.id,
            to: NodeKey(hop.to.0),
            amount_msat: hop.amount_msat,
            expiry: payment.height.saturating_add(hop.delta),
        };
        let mut hops: Vec<Hop> = payment.hops.iter().map(hop).collect();
        if let [first, .., last] = hops.as_mut_slice() {
            let ids = self.ids();
            first.channel = ids.get(&first.channel).map_or(first.channel, |ids| ids.first_hop);
            last.channel = ids.get(&last.channel).map_or(last.channel, |ids| ids.last_hop);
        }
        let route = Route::new(hops, PaymentAddress::new(payment.secret))?;
        match self.lnd.send_to_route(PaymentHash(payment.hash), &route).await {
            Ok(Outcome::Paid { .. }) => Ok(SendResult::Paid),
            Ok(Outcome::Failed(failure)) => Ok(classify_failure(&failure)),
            Ok(Outcome::Known) | Err(debal_lightning::lnd::Error::Ambiguous { .. }) => {
                self.track_to_completion(PaymentHash(payment.hash)).await
            }
            Err(error) => Err(PayerError::rejected(error)),
        }
    }

    async fn arrival(&self, hash: PaymentHash) -> Result<Arrival> {
        let mut updates = self.lnd.subscribe_invoice(hash).await?;
        while let Some(invoice) = updates.next().await {
            let invoice = invoice?;
            match invoice.state {
                InvoiceState::Open => continue,
                InvoiceState::Accepted => {}
                InvoiceState::Settled | InvoiceState::Cancelled => break,
            }
            // We sent one HTLC. If the invoice holds more or none, report an HTLC of zero on
            // channel 0, so that the caller rejects it.
            let htlc = match invoice.htlcs.as_slice() {
                [htlc] => *htlc,
                _ => HeldHtlc { channel: 0, amount_msat: 0, expiry: 0 },
            };
            let channel = self.ids().get(&htlc.channel).map_or(htlc.channel, |ids| ids.public);
            let secret = *invoice.payment_address.expose();
            let expiry = htlc.expiry;
            return Ok(Arrival { hash: hash.0, secret, channel, msat: htlc.amount_msat, expiry });
        }
        Err(PayerError::NotHeld)
    }

    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        self.lnd
            .settle_invoice(&lnd::Preimage::new(*preimage.expose()))
            .await
            .map_err(PayerError::from)
    }

    async fn cancel(&self, hash: PaymentHash) -> Result<()> {
        self.lnd.cancel_invoice(hash).await.map_err(PayerError::from)
    }

    async fn status(&self, hash: PaymentHash) -> Result<PaymentStatus> {
        let invoice = self.lnd.lookup_invoice(hash).await?;
        match invoice.map(|invoice| invoice.state) {
            Some(InvoiceState::Settled) => return Ok(PaymentStatus::Paid),
            Some(InvoiceState::Open | InvoiceState::Accepted) => return Ok(PaymentStatus::Open),
            Some(InvoiceState::Cancelled) | None => {}
        }
        // Without an invoice no HTLC can be accepted, but the outgoing one may still be pending.
        let payment = self.lnd.payment(hash).await?;
        Ok(match payment.map(|payment| payment.state) {
            Some(PaymentState::Initiated | PaymentState::InFlight) => PaymentStatus::Open,
            Some(PaymentState::Paid { .. }) => PaymentStatus::Paid,
            Some(PaymentState::Failed(_)) | None => PaymentStatus::Failed,
        })
    }

    async fn delete_failed(&self, hash: PaymentHash) -> Result<()> {
        let payments = &self.may_delete_payments;
        let invoices = &self.may_delete_invoices;
        let payment = unless_refused(payments, self.lnd.delete_failed_payment(hash)).await;
        let invoice = unless_refused(invoices, self.lnd.delete_cancelled_invoice(hash)).await;
        payment.and(invoice)
    }
}

#[cfg(test)]
mod tests;
