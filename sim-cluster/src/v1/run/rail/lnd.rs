//! An arm over lnd nodes, one beside each agent.

use super::Nodes;
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::launch::LndNodes;
use crate::run::nodes::{PAY_LIMIT, came_to_nothing, max_fee_msat, millis_since, rss_bytes};
use crate::run::{ClusterAudit, LightningFigures, PaymentResult};
use crate::topology::Graph;
use crate::v1::launch::lnd::failed;
use crate::v1::run::knowing::Balance;
use async_trait::async_trait;
use debal_lnd_network::{Ground, LndAudit, Rest};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::pin::pin;
use std::time::{Duration, Instant};

#[async_trait]
impl Nodes for LndNodes {
    fn pay(&self, payment: Payment) -> Option<BoxFuture<'static, PaymentResult>> {
        let node = |number: usize| self.network.members.get(number).map(|m| m.rest.clone());
        let (payer, payee) = (node(payment.from)?, node(payment.to)?);
        Some(pay(payer, payee, payment).boxed())
    }

    async fn settle(
        &self,
        graph: &Graph,
        limit: Duration,
    ) -> Result<(ClusterAudit, LightningFigures), ClusterError> {
        let found = self.network.settle(limit).await.map_err(failed)?;
        let pids: Vec<u32> = self.network.ground(|ground| ground.pids().collect());
        let figures = LightningFigures {
            fees_msat: found.fees_msat,
            chain_fees_sat: found.chain_fees_sat,
            forced_closes: found.forced,
            rss_bytes: pids.into_iter().filter_map(rss_bytes).collect(),
            ..LightningFigures::default()
        };
        Ok((audit(found, graph), figures))
    }

    async fn inform(&self, payer: usize, mut balances: Vec<Balance>) -> Result<(), ClusterError> {
        // lnd remembers pairs of nodes: the fullest of their channels speaks for them.
        balances.sort_by_key(|it| (it.from, it.to, std::cmp::Reverse(it.most_msat)));
        balances.dedup_by_key(|it| (it.from, it.to));
        let members = &self.network.members;
        for Balance { from, to, least_msat, most_msat, .. } in balances {
            let pair = [from, to].map(|node| members[node].key.as_str());
            members[payer].rest.hint(pair, least_msat..most_msat).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn give_coins(&self, coins_sat: &[u64]) -> Result<(), ClusterError> {
        self.network.give_coins(coins_sat).await.map_err(failed)
    }

    async fn coins_sat(&self) -> Result<Vec<i64>, ClusterError> {
        self.network.coins_sat().await.map_err(failed)
    }

    async fn next_block(&self) -> Result<(), ClusterError> {
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.network.mine(1).await.map_err(failed)
    }

    fn check_alive(&self) -> Result<(), ClusterError> {
        self.network.ground(Ground::check_alive).map_err(failed)
    }
}

fn audit(found: LndAudit, graph: &Graph) -> ClusterAudit {
    let channels = u64::try_from(graph.channels.len()).unwrap_or(u64::MAX);
    ClusterAudit {
        lost_msat: found.lost_msat,
        open_locks: found.open_htlcs,
        invariants_checked: found.checked,
        channels_equal: if found.is_clean() { channels } else { 0 },
        violations: found.violations,
    }
}

/// Asks the payee's node for an invoice and the payer's to pay it.
async fn pay(payer: Rest, payee: Rest, payment: Payment) -> PaymentResult {
    let started = Instant::now();
    let paid = match payee.invoice(payment.amount_msat).await {
        Ok(invoice) => {
            let mut paying = pin!(payer.pay(&invoice.request, PAY_LIMIT, max_fee_msat(&payment)));
            if let Ok(paid) = tokio::time::timeout(PAY_LIMIT, &mut paying).await {
                paid
            } else {
                // lnd would hold the parts that arrived for another minute, when no more can come.
                // If it refuses, the payment has just arrived, and the payer says so.
                drop(payee.withdraw(&invoice).await);
                paying.await
            }
        }
        Err(error) => Err(error),
    };
    match paid {
        Ok(paid) => PaymentResult {
            payment,
            succeeded: paid.succeeded,
            reason: paid.reason,
            fee_msat: paid.fee_msat,
            hops: u64::try_from(paid.hops).unwrap_or(u64::MAX),
            in_vain: u64::try_from(paid.failed_parts).unwrap_or(u64::MAX),
            // lnd keeps to itself how likely it takes its routes to be.
            chance_ppm: 0,
            duration_ms: millis_since(started),
        },
        Err(error) => came_to_nothing(payment, error.to_string(), started),
    }
}
