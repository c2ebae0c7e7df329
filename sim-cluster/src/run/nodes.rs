//! Customers' payments over the Lightning nodes of a run, and the audit of those nodes.

use super::{ClusterAudit, LightningFigures, PaymentResult};
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::launch::lightning::failed;
use crate::topology::Graph;
use debal_ldk_client::{LdkNetwork, LdkNode, NetworkAudit};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::time::{Duration, Instant};

/// Time a payer looks for new routes, as lnd does.
pub(crate) const PAY_LIMIT: Duration = Duration::from_secs(60);
/// Most fee of a payment: a twentieth of its amount, and never less than ten satoshi. The agents'
/// own payments have the same limit.
const FEE_MAX_SHARE: u64 = 20;
const FEE_MAX_FLOOR_MSAT: u64 = 10_000;

/// Makes a payment from its payer's node; `None` if there is no such node.
pub(crate) fn start_payment(
    network: &LdkNetwork,
    payment: Payment,
) -> Option<BoxFuture<'static, PaymentResult>> {
    let node = |number: usize| network.members.get(number).map(|member| member.node.clone());
    let (payer, payee) = (node(payment.from)?, node(payment.to)?);
    Some(pay_over_ldk(payer, payee, payment).boxed())
}

/// Waits until no HTLC is pending, or for `limit`, and audits the nodes.
pub(crate) async fn settle_ldk(
    network: &LdkNetwork,
    graph: &Graph,
    limit: Duration,
) -> Result<(ClusterAudit, LightningFigures), ClusterError> {
    let found = network.settle(limit).await.map_err(failed)?;
    let figures = LightningFigures {
        fees_msat: found.fees_msat,
        chain_fees_sat: found.chain_fees_sat,
        forced_closes: found.forced,
        rss_bytes: network.pids().filter_map(rss_bytes).collect(),
        ..LightningFigures::default()
    };
    Ok((audit_of_ldk(&found, graph), figures))
}

/// The network's own audit as that of a cluster.
pub(crate) fn audit_of_ldk(found: &NetworkAudit, graph: &Graph) -> ClusterAudit {
    let channels = u64::try_from(graph.channels.len()).unwrap_or(u64::MAX);
    ClusterAudit {
        lost_msat: found.lost_msat,
        open_locks: found.open_htlcs,
        invariants_checked: found.checked,
        violations: found.violations.clone(),
        channels_equal: if found.is_clean() { channels } else { 0 },
    }
}

/// Asks the payee's node for an invoice and the payer's to pay it.
pub(crate) async fn pay_over_ldk(
    payer: LdkNode,
    payee: LdkNode,
    payment: Payment,
) -> PaymentResult {
    let started = Instant::now();
    let paid = match payee.invoice(payment.amount_msat).await {
        Ok(invoice) => payer.pay(invoice, PAY_LIMIT, max_fee_msat(&payment)).await,
        Err(error) => Err(error),
    };
    match paid {
        Ok(paid) => PaymentResult {
            payment,
            succeeded: paid.succeeded,
            reason: paid.reason,
            fee_msat: paid.fee_msat,
            hops: paid.hops,
            in_vain: paid.attempts.saturating_sub(paid.parts),
            chance_ppm: paid.chance_ppm,
            duration_ms: millis_since(started),
        },
        Err(error) => came_to_nothing(payment, error.to_string(), started),
    }
}

/// The most fee that a payer takes.
pub(crate) fn max_fee_msat(payment: &Payment) -> u64 {
    (payment.amount_msat / FEE_MAX_SHARE).max(FEE_MAX_FLOOR_MSAT)
}

/// A payment that came to nothing.
pub(crate) fn came_to_nothing(payment: Payment, why: String, started: Instant) -> PaymentResult {
    PaymentResult {
        payment,
        succeeded: false,
        reason: Some(why),
        fee_msat: 0,
        hops: 0,
        in_vain: 0,
        chance_ppm: 0,
        duration_ms: millis_since(started),
    }
}

pub(crate) fn millis_since(started: Instant) -> u64 {
    u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Resident memory of a process, where the system tells it.
pub(crate) fn rss_bytes(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib.saturating_mul(1_024))
}
