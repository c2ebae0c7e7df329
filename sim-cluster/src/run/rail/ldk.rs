//! An arm over LDK nodes, one `debal-ldk` process beside each agent.

use super::{LightningFigures, Nodes, PAY_LIMIT, came_to_nothing, max_fee_msat, millis_since};
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::launch::lightning::failed;
use crate::run::knowing::Balance;
use crate::run::{ClusterAudit, PaymentResult};
use crate::topology::Graph;
use async_trait::async_trait;
use debal_ldk_client::{Hint, LdkNetwork, LdkNode, NetworkAudit, NetworkError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::time::{Duration, Instant};

#[async_trait]
impl Nodes for LdkNetwork {
    fn pay(&self, payment: Payment) -> Option<BoxFuture<'static, PaymentResult>> {
        let node = |number: usize| self.members.get(number).map(|member| member.node.clone());
        let (payer, payee) = (node(payment.from)?, node(payment.to)?);
        Some(pay(payer, payee, payment).boxed())
    }

    async fn settle(
        &self,
        graph: &Graph,
        limit: Duration,
    ) -> Result<(ClusterAudit, LightningFigures), ClusterError> {
        let found = Self::settle(self, limit).await.map_err(failed)?;
        let figures = LightningFigures {
            fees_msat: found.fees_msat,
            chain_fees_sat: found.chain_fees_sat,
            forced_closes: found.forced,
            rss_bytes: self.pids().filter_map(super::rss_bytes).collect(),
            ..LightningFigures::default()
        };
        Ok((audit(&found, graph), figures))
    }

    async fn inform(&self, payer: usize, balances: Vec<Balance>) -> Result<(), ClusterError> {
        let hint = |Balance { channel, to, least_msat, most_msat, .. }| Hint {
            channel,
            to: self.members[to].key,
            least_msat,
            most_msat,
        };
        let told = self.members[payer].node.hint(balances.into_iter().map(hint).collect()).await;
        told.map_err(|error| failed(NetworkError::Node(payer, error)))
    }

    async fn give_coins(&self, coins_sat: &[u64]) -> Result<(), ClusterError> {
        Self::give_coins(self, coins_sat).await.map_err(failed)
    }

    async fn coins_sat(&self) -> Result<Vec<i64>, ClusterError> {
        let mut wallets = Vec::new();
        for member in &self.members {
            let coins = async { self.chain.coins(member.node.about().await?.wallet_script).await };
            let coins = coins.await.map_err(|error| failed(error.into()))?;
            wallets.push(coins.iter().map(|coin| coin.sat).fold(0, i64::saturating_add_unsigned));
        }
        Ok(wallets)
    }

    async fn next_block(&self) -> Result<(), ClusterError> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.mine(1).await.map(drop).map_err(failed)
    }

    fn check_alive(&self) -> Result<(), ClusterError> {
        Self::check_alive(self).map_err(failed)
    }
}

/// The network's own audit as that of a cluster.
pub(crate) fn audit(found: &NetworkAudit, graph: &Graph) -> ClusterAudit {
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
pub(crate) async fn pay(payer: LdkNode, payee: LdkNode, payment: Payment) -> PaymentResult {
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
