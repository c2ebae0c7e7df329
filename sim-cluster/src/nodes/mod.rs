//! The Lightning nodes of a cluster, whether LDK or lnd: payments, balances, records and the audit.

pub(crate) mod ldk;
pub(crate) mod lnd;
mod senders;

pub use senders::Senders;

use crate::demand::Payment;
use crate::error::ClusterError;
use crate::run::{ClusterAudit, LightningFigures, PaymentResult};
use async_trait::async_trait;
use debal_lightning::ldk::wire::routing::History;
use debal_plan::topology::Graph;
use debal_types::{ChannelId, NodeKey};
use futures::future::BoxFuture;
use senders::{Attempt, PlannedHtlc};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time for which a payer tries new routes. This is lnd's default.
const PAYMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a slow payment's sender is asked whether it has given up.
const ABANDONED_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A payment's fee limit is its amount divided by this, and at least [`MIN_FEE_LIMIT_MSAT`].
const FEE_LIMIT_DIVISOR: u64 = 20;
const MIN_FEE_LIMIT_MSAT: u64 = 10_000;

/// A network of nodes, numbered as in its graph.
#[async_trait]
pub(crate) trait Nodes: Send + Sync {
    fn keys(&self) -> Vec<NodeKey>;

    fn process_ids(&self) -> Vec<u32>;

    /// The `[lightning]` table of a node's agent.
    fn agent_table(&self, node: usize) -> toml::Table;

    /// Makes a payment from its payer's node; `None` if there is no such node.
    fn pay(&self, payment: Payment) -> Option<BoxFuture<'static, PaymentResult>>;

    /// Has a node's router forget the results of its earlier payments.
    fn reset_router(&self, node: usize) -> BoxFuture<'static, Result<(), ClusterError>>;

    /// Sends a payment once, over exactly this route.
    fn pay_route(
        &self,
        payment: Payment,
        route: Vec<PlannedHtlc>,
    ) -> BoxFuture<'static, Result<Attempt, ClusterError>>;

    async fn mine_block(&self) -> Result<(), ClusterError>;

    async fn balances(&self) -> Result<Balances, ClusterError>;

    /// The circular payments and rebates of each of these nodes.
    async fn histories(&self, members: &[usize]) -> Result<Vec<History>, ClusterError>;

    /// Whether the histories include failed payments.
    fn keeps_failed_payments(&self) -> bool;

    /// Starts to hold HTLCs back, at least those of circular payments.
    async fn intercept<'a>(&'a self) -> Result<Box<dyn Interceptor + 'a>, ClusterError>;

    /// Waits until no HTLC is pending, or for `limit`, and compares all balances with each other,
    /// with the chain and with the nodes' own records.
    async fn audit_within(
        &self,
        graph: &Graph,
        limit: Duration,
    ) -> Result<(ClusterAudit, LightningFigures), ClusterError>;

    /// Fails with the first process that has exited by itself.
    fn check_processes(&self) -> Result<(), ClusterError>;
}

/// Holds a payment back at its first or second hop.
#[async_trait]
pub(crate) trait Interceptor: Send {
    /// The HTLCs that are held. A failure from `fail_at` proceeds only while this is polled.
    async fn poll(&mut self) -> Result<Vec<Htlc>, ClusterError>;

    async fn resume(&mut self, htlc: Htlc) -> Result<(), ClusterError>;

    /// Lets a payment travel up to `hop`, whose sender then fails it back. That hop is neither the
    /// first nor the last.
    async fn fail_at(&mut self, htlc: Htlc, hop: Hop) -> Result<(), ClusterError>;

    /// Resumes all payments.
    async fn close(&mut self) -> Result<(), ClusterError>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Htlc {
    pub(crate) channel: ChannelId,
    pub(crate) amount_msat: u64,
}

/// One direction of a channel, between node numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Hop {
    pub(crate) channel: ChannelId,
    pub(crate) from: usize,
    pub(crate) to: usize,
}

/// Each node's balance in each of its channels, in msat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Balances(BTreeMap<(usize, ChannelId), u64>);

impl Balances {
    pub(crate) fn set(&mut self, node: usize, channel: ChannelId, msat: u64) {
        self.0.insert((node, channel), msat);
    }

    pub(crate) fn of_sender(&self, hop: Hop) -> Option<u64> {
        self.0.get(&(hop.from, hop.channel)).copied()
    }

    /// The balance of each channel's first end, in graph order.
    pub(crate) fn first_ends(&self, graph: &Graph) -> Vec<u64> {
        let ends = graph.channels.iter().map(|channel| (channel.ends[0], channel.id));
        ends.map(|end| self.0.get(&end).copied().unwrap_or(0)).collect()
    }
}

/// Audits the nodes, waiting up to `timeout` for pending HTLCs. A failed audit is repeated for as
/// long as balances keep changing.
pub(crate) async fn audit_at_rest(
    nodes: &dyn Nodes,
    graph: &Graph,
    timeout: Duration,
) -> Result<(ClusterAudit, LightningFigures), ClusterError> {
    let mut before = nodes.balances().await?;
    loop {
        let (audit, figures) = nodes.audit_within(graph, timeout).await?;
        let after = nodes.balances().await?;
        if audit.is_clean() || after == before {
            return Ok((audit, figures));
        }
        before = after;
    }
}

/// Awaits a payment, and meanwhile calls `release` at intervals. If only some parts of a payment
/// arrive, the recipient holds them for a minute, which locks their liquidity for most of a run.
/// `release` should therefore cancel the invoice once the payer has given up.
async fn pay_or_release<T, F: Future<Output = ()>>(
    paying: impl Future<Output = T>,
    release: impl Fn() -> F,
) -> T {
    let releasing = async {
        loop {
            tokio::time::sleep(ABANDONED_POLL_INTERVAL).await;
            release().await;
        }
    };
    tokio::select! {
        paid = paying => paid,
        never = releasing => never,
    }
}

/// The most that a customer pays in routing fees.
#[must_use]
pub fn max_fee_msat(payment: &Payment) -> u64 {
    (payment.amount_msat / FEE_LIMIT_DIVISOR).max(MIN_FEE_LIMIT_MSAT)
}

fn failed_payment(payment: Payment, reason: String, started: Instant) -> PaymentResult {
    PaymentResult {
        payment,
        succeeded: false,
        reason: Some(reason),
        fee_msat: 0,
        hops: 0,
        failed_attempts: 0,
        chance_ppm: 0,
        duration_ms: millis_since(started),
    }
}

fn millis_since(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// The resident memory of a process, or `None` on a system without `/proc`.
fn rss_bytes(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib.saturating_mul(1_024))
}
