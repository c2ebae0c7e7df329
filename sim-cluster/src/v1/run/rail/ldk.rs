//! An arm over LDK nodes, one `debal-ldk` process beside each agent.

use super::Nodes;
use crate::error::ClusterError;
use crate::launch::lightning::failed;
use crate::v1::run::knowing::Balance;
use async_trait::async_trait;
use debal_ldk_client::{Hint, LdkNetwork, NetworkError};
use std::time::Duration;

#[async_trait]
impl Nodes for LdkNetwork {
    fn network(&self) -> &dyn crate::nodes::Nodes {
        self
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
}
