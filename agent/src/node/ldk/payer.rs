//! Implements [`Payer`] for an LDK node, so that it can send circular payments. The node holds an
//! incoming HTLC only if it has the expected peer and amount.

use super::{Backoff, call_error};
use crate::sync::lock;
use async_trait::async_trait;
use debal_crypto::{LockHash, Secret};
use debal_lightning::ldk::wire::routing::{
    ChannelDetails, ChannelPolicy, FailureCause, GraphEdge, RouteFailure, RouteHtlc,
};
use debal_lightning::ldk::{CallError, LdkNode};
use debal_lightning::ldk::{Hold, Incoming, LegState, Outgoing};
use debal_rebalance::engine::node::{
    Arrival, ChannelAliases, FailureReason, HopResult, Info, LocalChannel, OpenHtlc, Payment,
    PaymentStatus, PublicGraph, SendResult,
};
use debal_rebalance::engine::payer::{
    HoldRequest, Payer, PayerError, PaymentHash, PaymentSecret, Preimage, Result,
};
use debal_rebalance::search::graph::{Edge, Hop, Policy};
use debal_types::{ChannelId, Height, Msat, NodeKey};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// Blocks added to every expiry. LDK fails an HTLC back 39 blocks before it expires, so the usual
/// final delta of 40 would not survive a single block.
const EXTRA_BLOCKS: u32 = 24;
/// Polls in a row that may go unanswered before a payment counts as lost.
const MAX_MISSED_POLLS: u32 = 50;

pub(crate) struct LdkPayer {
    node: LdkNode,
    /// The payment secret of each expected payment. The node accepts no other.
    secrets: Mutex<BTreeMap<[u8; 32], [u8; 32]>>,
}

impl LdkPayer {
    pub(crate) fn new(node: LdkNode) -> Self {
        Self { node, secrets: Mutex::default() }
    }

    async fn state(&self, hash: [u8; 32]) -> Result<LegState> {
        self.node.state(LockHash(hash)).await.map_err(node_error)
    }

    /// Waits for the result of a payment that may have been sent.
    async fn result(&self, hash: [u8; 32]) -> Result<SendResult> {
        let mut backoff = Backoff::new();
        let mut missed = 0;
        while missed < MAX_MISSED_POLLS {
            backoff.pause().await;
            match self.state(hash).await.map(|state| state.outgoing) {
                Ok(Outgoing::Paid { .. }) => return Ok(SendResult::Paid),
                Ok(Outgoing::Failed { reason }) => {
                    let failure = self.node.route_failure(LockHash(hash)).await;
                    return Ok(failed(failure.map_err(call_error)?, reason));
                }
                Ok(Outgoing::InFlight) => missed = 0,
                Ok(Outgoing::Unknown) | Err(_) => missed += 1,
            }
        }
        Err(PayerError::OutcomeUnknown("the LDK node"))
    }
}

fn node_error(error: debal_lightning::node::Error) -> PayerError {
    match error {
        debal_lightning::node::Error::Unavailable(_) => PayerError::no_response(error.to_string()),
        error => PayerError::rejected(error.to_string()),
    }
}

fn policy(policy: ChannelPolicy) -> Policy {
    Policy {
        base_msat: policy.base_msat.into(),
        ppm: policy.ppm.into(),
        delta: policy.cltv_delta.into(),
        min_msat: policy.min_msat,
        max_msat: policy.max_msat,
        disabled: policy.disabled,
        ..Policy::default()
    }
}

fn failed(failure: Option<RouteFailure>, reason: String) -> SendResult {
    let why = match failure.map(|failure| failure.cause) {
        Some(FailureCause::Liquidity) => FailureReason::Balance,
        Some(FailureCause::Policy(current)) => FailureReason::Policy(Some(policy(current))),
        Some(FailureCause::Offline) => FailureReason::Offline,
        Some(FailureCause::Payee) => FailureReason::Ours,
        _ => FailureReason::Other(reason),
    };
    SendResult::Failed { at: failure.map_or(0, |failure| failure.hop), why }
}

fn channel(ChannelDetails { fields, peer_alias, htlcs, .. }: ChannelDetails) -> LocalChannel {
    let open = htlcs.iter().map(|htlc| OpenHtlc {
        incoming: htlc.incoming,
        sat: htlc.amount_msat / 1_000,
        expiry: htlc.expiry,
    });
    LocalChannel {
        id: fields.channel.0,
        peer: fields.peer,
        name: if peer_alias.is_empty() { fields.peer.short() } else { peer_alias },
        capacity_sat: fields.capacity_msat.0 / 1_000,
        local_sat: fields.local_msat.0 / 1_000,
        commitment_sat: 0,
        can_send_sat: fields.can_send_msat.0 / 1_000,
        can_receive_sat: fields.can_receive_msat.0 / 1_000,
        usable: fields.usable,
        closing: false,
        htlcs: open.collect(),
        splice: None,
    }
}

#[async_trait]
impl Payer for LdkPayer {
    async fn info(&self) -> Result<Info> {
        let info = self.node.about().await.map_err(call_error)?;
        Ok(Info { key: info.key, name: info.alias, height: info.height.0 })
    }

    async fn channels(&self) -> Result<Vec<LocalChannel>> {
        let channels = self.node.channel_details().await.map_err(call_error)?;
        Ok(channels.into_iter().map(channel).collect())
    }

    async fn graph(&self) -> Result<PublicGraph> {
        let graph = self.node.graph().await.map_err(call_error)?;
        let edge = |edge: GraphEdge| Edge {
            id: edge.channel.0,
            capacity_sat: edge.capacity_sat,
            ends: edge.ends,
            policies: edge.policies.map(|side| side.map(policy)),
        };
        let names = graph.aliases;
        Ok(PublicGraph { edges: graph.edges.into_iter().map(edge).collect(), names })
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
        0
    }

    fn sees_inbound_fees(&self) -> bool {
        true
    }

    async fn hold(&self, request: &HoldRequest<'_>) -> Result<PaymentSecret> {
        let hold = Hold {
            hash: LockHash(request.hash.0),
            channel: request.last_hop,
            amount_msat: Msat(request.amount_msat),
            expiry: Height(request.expiry).plus(EXTRA_BLOCKS),
        };
        let secret = self.node.hold_from_peer(hold).await.map_err(call_error)?;
        lock(&self.secrets).insert(request.hash.0, *secret.expose());
        Ok(secret)
    }

    async fn send(&self, payment: &Payment) -> Result<SendResult> {
        let htlc = |hop: &Hop| RouteHtlc {
            channel: ChannelId(hop.id),
            to: hop.to,
            amount_msat: hop.amount_msat,
            cltv_delta: hop.delta.saturating_add(EXTRA_BLOCKS),
        };
        let hash = LockHash(payment.hash);
        let secret = PaymentSecret::new(payment.secret);
        match self.node.send_to_route(hash, secret, payment.hops.iter().map(htlc).collect()).await {
            Err(refusal @ CallError::Refused(_)) => Err(PayerError::rejected(refusal)),
            // After any other error the payment may still have been sent: the client retries, so
            // even a refused connection may be that of a second attempt.
            _ => self.result(payment.hash).await,
        }
    }

    async fn arrival(&self, PaymentHash(hash): PaymentHash) -> Result<Arrival> {
        let mut backoff = Backoff::new();
        loop {
            backoff.pause().await;
            match self.state(hash).await?.incoming {
                Incoming::Waiting => {}
                Incoming::Held { channel, amount_msat, expiry } => {
                    let secret = lock(&self.secrets).get(&hash).copied().unwrap_or_default();
                    return Ok(Arrival {
                        hash,
                        secret,
                        channel: channel.0,
                        msat: amount_msat.0,
                        expiry: expiry.0,
                    });
                }
                _ => return Err(PayerError::NotHeld),
            }
        }
    }

    async fn settle(&self, preimage: &Preimage) -> Result<()> {
        let preimage = Secret::new(*preimage.expose());
        lock(&self.secrets).remove(&preimage.lock_hash().0);
        self.node.claim(&preimage).await.map_err(node_error)
    }

    async fn cancel(&self, PaymentHash(hash): PaymentHash) -> Result<()> {
        lock(&self.secrets).remove(&hash);
        self.node.give_back(LockHash(hash)).await.map_err(node_error)
    }

    async fn status(&self, PaymentHash(hash): PaymentHash) -> Result<PaymentStatus> {
        let LegState { incoming, outgoing } = self.state(hash).await?;
        Ok(match (incoming, outgoing) {
            (Incoming::Claimed, _) | (_, Outgoing::Paid { .. }) => PaymentStatus::Paid,
            (Incoming::Waiting | Incoming::Held { .. }, _) | (_, Outgoing::InFlight) => {
                PaymentStatus::Open
            }
            _ => PaymentStatus::Failed,
        })
    }

    async fn delete_failed(&self, _: PaymentHash) -> Result<()> {
        Ok(())
    }
}
