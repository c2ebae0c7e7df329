//! The same ring twice, in turn: by legs through the port to Lightning nodes, and as one circular
//! payment of the nodes' own. Channels, amounts and direction are the same, so that the machine's
//! load falls on both. Then many rings at once, by legs.

use super::{AMOUNT_MSAT, RING_LIMIT, SETTLE_LIMIT, millis, quantile};
use crate::cli::options::RingsOptions;
use crate::error::ClusterError;
use crate::launch::Beside;
use async_trait::async_trait;
use debal_htlc::{Hold, HtlcNode, Incoming, LegState, LightningKey, Outgoing, PayPeer};
use debal_protocol::htlc::{Height, Timelocks};
use debal_protocol::{ChannelId, LockHash, Msat, Secret};
use futures::StreamExt;
use futures::future::{join_all, try_join_all};
use futures::stream::BoxStream;
use serde::Serialize;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A lost change is found by asking after this time.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// What was measured.
#[derive(Clone, Debug, Serialize)]
pub struct LightningRings {
    /// Members of a ring.
    pub size: usize,
    /// Rings each way.
    pub rounds: u32,
    /// Median of legs, from the first request to the last payer's proof.
    pub legs_p50_ms: f64,
    /// 99th percentile.
    pub legs_p99_ms: f64,
    /// Median of the node's circular payment.
    pub circular_p50_ms: f64,
    /// 99th percentile.
    pub circular_p99_ms: f64,
    /// Median of each round's legs divided by its circular payment.
    pub ratio_p50: f64,
    /// 99th percentile of the same.
    pub ratio_p99: f64,
    /// Rings by legs started at once.
    pub at_once: u32,
    /// Of these, committed.
    pub at_once_committed: u32,
    /// Seconds until the last of them had ended.
    pub at_once_s: f64,
    /// Seconds from the first process to the last channel that everybody knows.
    pub opened_s: f64,
    /// Capacity missing at the end.
    pub lost_msat: i64,
    /// What the audit found wrong.
    pub violations: Vec<String>,
}

/// A leg: over `channel` from one member to another, by their numbers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leg {
    pub(super) payer: usize,
    pub(super) payee: usize,
    pub(super) channel: ChannelId,
    pub(super) key: LightningKey,
}

/// What one kind of node does in its own way.
#[async_trait]
pub(super) trait Circle: Beside {
    /// One payment of the first payer to itself along these channels, by the node alone.
    async fn circular(&self, legs: &[Leg]) -> Result<(), ClusterError>;

    /// What is missing at the end, and what does not match.
    async fn audit(&self, limit: Duration) -> Result<(i64, Vec<String>), ClusterError>;
}

/// Measures on a ring whose channel `n` joins the members `n` and `n + 1`.
pub(super) async fn measure(
    options: &RingsOptions,
    circle: &impl Circle,
    channels: &[ChannelId],
    opened_s: f64,
) -> Result<LightningRings, ClusterError> {
    let ring = Ring::of(circle.ports(), channels).await?;
    let (mut legs_ms, mut circular_ms, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..options.rounds {
        let legs = ring.legs(round);
        // Who goes first alternates: the second finds everything warm.
        let (by_legs, circular) = if round % 2 == 0 {
            let by_legs = timed(ring.settle(&legs)).await?;
            (by_legs, timed(circle.circular(&legs)).await?)
        } else {
            let circular = timed(circle.circular(&legs)).await?;
            (timed(ring.settle(&legs)).await?, circular)
        };
        legs_ms.push(by_legs);
        circular_ms.push(circular);
        ratios.push(by_legs / circular);
    }
    let started = Instant::now();
    let many = (0..options.at_once).map(|round| {
        let (ring, legs) = (&ring, ring.legs(round));
        async move { ring.settle(&legs).await }
    });
    let ended = join_all(many).await;
    let at_once_s = started.elapsed().as_secs_f64();
    let committed = ended.iter().filter(|ended| ended.is_ok()).count();
    let (lost_msat, violations) = circle.audit(SETTLE_LIMIT).await?;
    for times in [&mut legs_ms, &mut circular_ms, &mut ratios] {
        times.sort_by(f64::total_cmp);
    }
    Ok(LightningRings {
        size: channels.len(),
        rounds: options.rounds,
        legs_p50_ms: quantile(&legs_ms, 0.5),
        legs_p99_ms: quantile(&legs_ms, 0.99),
        circular_p50_ms: quantile(&circular_ms, 0.5),
        circular_p99_ms: quantile(&circular_ms, 0.99),
        ratio_p50: quantile(&ratios, 0.5),
        ratio_p99: quantile(&ratios, 0.99),
        at_once: options.at_once,
        at_once_committed: u32::try_from(committed).unwrap_or(u32::MAX),
        at_once_s,
        opened_s,
        lost_msat,
        violations,
    })
}

async fn timed(work: impl Future<Output = Result<(), ClusterError>>) -> Result<f64, ClusterError> {
    let started = Instant::now();
    work.await?;
    Ok(millis(started.elapsed()))
}

struct Ring {
    members: Vec<(Arc<dyn HtlcNode>, LightningKey)>,
    channels: Vec<ChannelId>,
}

impl Ring {
    async fn of(
        ports: Vec<Arc<dyn HtlcNode>>,
        channels: &[ChannelId],
    ) -> Result<Self, ClusterError> {
        let mut members = Vec::with_capacity(ports.len());
        for port in ports {
            let key = port.info().await.map_err(wrong)?.key;
            members.push((port, key));
        }
        Ok(Self { members, channels: channels.to_vec() })
    }

    /// Members take turns to begin, and every second pair of rounds goes the other way, so that
    /// balances stay in the middle.
    fn legs(&self, round: u32) -> Vec<Leg> {
        let (size, round) = (self.channels.len(), usize::try_from(round).unwrap_or_default() / 2);
        let forwards = round.is_multiple_of(2);
        let leg = |step: usize| {
            let place = (round / 2 + if forwards { step } else { size - 1 - step }) % size;
            let (near, far) = (place, (place + 1) % size);
            let (payer, payee) = if forwards { (near, far) } else { (far, near) };
            let (channel, key) = (*self.channels.get(place)?, self.members.get(payee)?.1);
            Some(Leg { payer, payee, channel, key })
        };
        (0..size).filter_map(leg).collect()
    }

    fn node(&self, number: usize) -> Result<&Arc<dyn HtlcNode>, ClusterError> {
        let found = self.members.get(number).map(|(node, _)| node);
        found.ok_or_else(|| wrong(format!("there is no node {number}")))
    }

    /// One-hop payments under one hash: each is paid once the one before is held, claims run back.
    async fn settle(&self, legs: &[Leg]) -> Result<(), ClusterError> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(wrong)?;
        let secret = Secret::new(bytes);
        let hash = secret.lock_hash();
        let first = legs.first().ok_or_else(|| wrong("the ring has no legs"))?;
        let height = self.node(first.payer)?.info().await.map_err(wrong)?.height;
        let locks = Timelocks::default();
        let holds = (1..).zip(legs).map(|(number, leg)| async move {
            let later = u32::try_from(legs.len()).unwrap_or_default().saturating_sub(number);
            let blocks = locks.last_blocks.saturating_add(locks.gap_blocks.saturating_mul(later));
            let (channel, expiry) = (leg.channel, height.plus(blocks));
            let hold = Hold { hash, channel, amount_msat: Msat(AMOUNT_MSAT), expiry };
            let ready = self.node(leg.payee)?.hold(hold).await;
            ready.map(|secret| (expiry, secret)).map_err(wrong)
        });
        let ready: Vec<(Height, _)> = try_join_all(holds).await?;
        for (leg, (expiry, payment_secret)) in legs.iter().zip(ready) {
            let (payer, payee) = (self.node(leg.payer)?, self.node(leg.payee)?);
            let mut told = payee.changes();
            let (channel, peer, amount_msat) = (leg.channel, leg.key, Msat(AMOUNT_MSAT));
            let pay = PayPeer { hash, channel, peer, amount_msat, expiry, payment_secret };
            payer.pay_peer(pay).await.map_err(wrong)?;
            let held = |state: &LegState| matches!(state.incoming, Incoming::Held { .. });
            until(&**payee, hash, &mut told, held).await?;
        }
        for leg in legs.iter().rev() {
            let (payer, payee) = (self.node(leg.payer)?, self.node(leg.payee)?);
            let mut told = payer.changes();
            payee.claim(&secret).await.map_err(wrong)?;
            let paid = |state: &LegState| matches!(state.outgoing, Outgoing::Paid { .. });
            until(&**payer, hash, &mut told, paid).await?;
        }
        Ok(())
    }
}

async fn until(
    node: &dyn HtlcNode,
    hash: LockHash,
    changes: &mut BoxStream<'static, LockHash>,
    reached: fn(&LegState) -> bool,
) -> Result<(), ClusterError> {
    let deadline = Instant::now() + RING_LIMIT;
    loop {
        let state = node.state(hash).await.map_err(wrong)?;
        if reached(&state) {
            return Ok(());
        }
        if Instant::now() > deadline || matches!(state.outgoing, Outgoing::Failed { .. }) {
            return Err(wrong(format!("a leg is in state {state:?}")));
        }
        let told = async {
            loop {
                match changes.next().await {
                    Some(changed) if changed == hash => return,
                    Some(_) => {}
                    None => std::future::pending().await,
                }
            }
        };
        // Either something changed, or a change was lost and it is time to ask.
        let _ = tokio::time::timeout(ASK_AGAIN, told).await;
    }
}

pub(super) fn wrong(error: impl std::fmt::Display) -> ClusterError {
    ClusterError::Failed(format!("Lightning: {error}"))
}
