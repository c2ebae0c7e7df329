//! Swaps during chaos over Lightning: every member has on-chain funds and buys when a channel is
//! drained.

use crate::error::ClusterError;
use crate::launch::lightning::failed;
use crate::launch::{Agent, NodeSpec};
use crate::run::{ClusterAudit, SwapFigures};
use crate::v1::run::{Nodes, swaps};
use debal_ldk_client::LdkNetwork;
use debal_swap::Row;
use futures::future::try_join_all;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PAUSE: Duration = Duration::from_millis(500);
/// After this, blocks come in batches. A seller that was killed between its journal and its payment
/// keeps its key, so the buyer needs the timeout of 1,008 blocks.
const PATIENCE: Duration = Duration::from_secs(45);
const BATCH_BLOCKS: u32 = 12;
const END_LIMIT: Duration = Duration::from_secs(180);

/// The outcomes of swaps.
#[derive(Serialize)]
pub(crate) struct SwapChaos {
    #[serde(flatten)]
    pub(crate) figures: SwapFigures,
    pub(crate) kills_on_open_swaps: u64,
}

/// The wallets before the first swap.
pub(super) struct Wallets(Vec<i64>);

impl Wallets {
    /// Funds every node's wallet, and enables swaps.
    pub(super) async fn fill(nodes: &dyn Nodes, specs: &[NodeSpec]) -> Result<Self, ClusterError> {
        specs.iter().try_for_each(swaps::allow)?;
        nodes.give_coins(&swaps::COINS_SAT).await?;
        nodes.coins_sat().await.map(Self)
    }

    /// Holds every agent's swaps against its wallet.
    pub(super) async fn audit(
        &self,
        nodes: &dyn Nodes,
        rows: &[Vec<Row>],
        audit: &mut ClusterAudit,
    ) -> Result<SwapFigures, ClusterError> {
        let now = nodes.coins_sat().await?;
        let gained: Vec<i64> = now.iter().zip(&self.0).map(|(now, before)| now - before).collect();
        Ok(swaps::audit(audit, rows, &gained))
    }
}

/// Mines until every swap has ended or the time is over, and returns each agent's swaps.
pub(super) async fn ended(
    network: &LdkNetwork,
    agents: &[Arc<Agent>],
) -> Result<Vec<Vec<Row>>, ClusterError> {
    let began = Instant::now();
    loop {
        let rows = try_join_all(agents.iter().map(|agent| agent.swaps())).await;
        let rows = rows.map_err(|error| ClusterError::Failed(format!("swaps: {error}")))?;
        if rows.iter().flatten().all(|row| row.outcome.is_some()) || began.elapsed() > END_LIMIT {
            return Ok(rows);
        }
        let blocks = if began.elapsed() > PATIENCE { BATCH_BLOCKS } else { 1 };
        network.mine(blocks).await.map_err(failed)?;
        sleep(PAUSE).await;
    }
}
