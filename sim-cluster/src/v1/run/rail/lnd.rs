//! An arm over lnd nodes, one beside each agent.

use super::Nodes;
use crate::error::ClusterError;
use crate::launch::LndNodes;
use crate::nodes::lnd::failed;
use crate::v1::run::knowing::Balance;
use async_trait::async_trait;
use std::time::Duration;

#[async_trait]
impl Nodes for LndNodes {
    fn network(&self) -> &dyn crate::nodes::Nodes {
        &self.network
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
}
