//! What moves the money of one arm: the agents' ledger, or Lightning nodes beside them.
//!
//! An arm asks here and never looks which it is, so that all are measured alike. What one kind of
//! Lightning node does in its own way stands in a file of its own, behind [`Nodes`].

mod ldk;
mod lnd;

use super::audit::settle;
use super::knowing::{Balance, Told};
use super::payments::drive;
use super::swaps;
use crate::control::Status;
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::launch::{Agent, Backend, Beside, start_lightning, start_lnd};
use crate::measure;
use crate::run::{ClusterAudit, LightningFigures, PaymentResult, Tally, drive_by};
use crate::topology::Graph;
use async_trait::async_trait;
use debal_htlc::LightningChannel;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What an arm asks of Lightning nodes beyond their port.
#[async_trait]
pub(crate) trait Nodes: Beside + Send + Sync {
    /// The calls that a group needs too.
    fn network(&self) -> &dyn crate::nodes::Nodes;

    /// Hands balances to a node's search for routes.
    async fn inform(&self, payer: usize, balances: Vec<Balance>) -> Result<(), ClusterError>;

    /// Puts these coins into every wallet.
    async fn give_coins(&self, coins_sat: &[u64]) -> Result<(), ClusterError>;

    /// What each wallet holds, less what it has mined.
    async fn coins_sat(&self) -> Result<Vec<i64>, ClusterError>;

    /// Waits as long as these nodes need between two blocks, and makes one.
    async fn next_block(&self) -> Result<(), ClusterError>;
}

/// The nodes of an arm.
pub(super) enum Rail {
    Ledger,
    Lightning {
        nodes: Box<dyn Nodes>,
        /// Seconds from the first process to the last channel that everybody knows.
        opened_s: f64,
        /// The wallets before the first payment.
        coins_sat: Vec<i64>,
    },
}

impl Rail {
    /// Starts Lightning nodes and opens the graph's channels; returns the graph as it is then.
    pub(super) async fn lightning(
        backend: Backend,
        graph: &Graph,
        first_msat: &[u64],
        directory: &Path,
    ) -> Result<(Self, Graph), ClusterError> {
        let started = Instant::now();
        let (nodes, graph): (Box<dyn Nodes>, Graph) = match backend {
            Backend::Ledger => return Ok((Self::Ledger, graph.clone())),
            Backend::Ldk => {
                let (network, graph) = start_lightning(graph, first_msat, directory).await?;
                (Box::new(network), graph)
            }
            Backend::Lnd => {
                let (nodes, graph) = start_lnd(graph, first_msat, directory).await?;
                (Box::new(nodes), graph)
            }
        };
        let opened_s = started.elapsed().as_secs_f64();
        nodes.give_coins(&swaps::COINS_SAT).await?;
        let coins_sat = nodes.coins_sat().await?;
        Ok((Self::Lightning { nodes, opened_s, coins_sat }, graph))
    }

    /// Tells every payer what its agent has heard. On the ledger the agent is the payer.
    pub(super) async fn inform(
        &self,
        agents: &[Arc<Agent>],
        told: &mut Told,
    ) -> Result<(), ClusterError> {
        let Self::Lightning { nodes, .. } = self else { return Ok(()) };
        for payer in agents {
            let news = told.news(payer, agents).await?;
            if !news.is_empty() {
                nodes.inform(payer.index(), news).await?;
            }
        }
        Ok(())
    }

    /// Makes blocks while `work` goes on.
    pub(super) async fn mining<T>(
        &self,
        work: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<T, ClusterError> {
        let Self::Lightning { nodes, .. } = self else { return work.await };
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                mined = nodes.next_block() => mined?,
            }
        }
    }

    /// Mean Gini coefficient of the nodes' outbound ratios.
    pub(super) async fn imbalance(&self, statuses: &[Status]) -> Result<f64, ClusterError> {
        let ratios: Vec<Vec<f64>> = match self {
            Self::Ledger => statuses.iter().map(measure::outbound_ratios).collect(),
            Self::Lightning { nodes, .. } => {
                let ratio =
                    |c: &LightningChannel| measure::ratio(c.local_msat.0, c.capacity_msat.0);
                let lists = lists(&**nodes).await?;
                lists.iter().map(|list| list.iter().map(ratio).collect()).collect()
            }
        };
        Ok(measure::imbalance(&ratios))
    }

    /// Sends all payments and returns their results in the order of the schedule.
    pub(super) async fn drive(
        &self,
        agents: &[Arc<Agent>],
        payments: &[Payment],
        attempts: u32,
        tally: &Arc<Tally>,
    ) -> Vec<PaymentResult> {
        match self {
            Self::Ledger => drive(agents, payments, attempts, tally).await,
            Self::Lightning { nodes, .. } => {
                drive_by(payments, tally, |payment| nodes.network().pay(payment)).await
            }
        }
    }

    /// Waits until nothing is open, and audits.
    pub(super) async fn settle(
        &self,
        agents: &[Arc<Agent>],
        graph: &Graph,
        limit: Duration,
    ) -> Result<(ClusterAudit, Option<LightningFigures>), ClusterError> {
        let Self::Lightning { nodes, opened_s, coins_sat } = self else {
            return Ok((settle(agents, graph, limit).await?, None));
        };
        let rows = self.mining(swaps::ended(agents)).await?;
        let (mut audit, figures) = nodes.network().audit_within(graph, limit).await?;
        let now = nodes.coins_sat().await?;
        let gained: Vec<i64> =
            now.iter().zip(coins_sat).map(|(now, before)| now - before).collect();
        let swaps = swaps::audit(&mut audit, &rows, &gained);
        hear_agents(&mut audit, agents).await?;
        Ok((audit, Some(LightningFigures { opened_s: *opened_s, swaps, ..figures })))
    }

    /// What end 0 of every channel owns, in graph order; 0 where it has no such channel.
    pub(super) async fn first_ends(
        &self,
        graph: &Graph,
        statuses: &[Status],
    ) -> Result<Vec<u64>, ClusterError> {
        let owned: Vec<BTreeMap<String, u64>> = match self {
            Self::Ledger => {
                let own = |s: &Status| {
                    s.channels.iter().map(|c| (c.channel.clone(), c.local_msat)).collect()
                };
                statuses.iter().map(own).collect()
            }
            Self::Lightning { nodes, .. } => {
                let own = |list: &Vec<LightningChannel>| {
                    list.iter().map(|c| (c.channel.to_string(), c.local_msat.0)).collect()
                };
                lists(&**nodes).await?.iter().map(own).collect()
            }
        };
        let first = |channel: &crate::topology::Channel| {
            owned.get(channel.ends[0]).and_then(|own| own.get(&channel.id.to_string()).copied())
        };
        Ok(graph.channels.iter().map(|channel| first(channel).unwrap_or(0)).collect())
    }

    /// Names the first Lightning node that ended by itself.
    pub(super) fn check_alive(&self) -> Result<(), ClusterError> {
        match self {
            Self::Ledger => Ok(()),
            Self::Lightning { nodes, .. } => nodes.network().check_processes(),
        }
    }
}

async fn lists(nodes: &dyn Nodes) -> Result<Vec<Vec<LightningChannel>>, ClusterError> {
    let mut lists = Vec::new();
    for node in nodes.ports() {
        let wrong = |e: debal_htlc::Error| ClusterError::Failed(format!("Lightning: {e}"));
        lists.push(node.channels().await.map_err(wrong)?.channels);
    }
    Ok(lists)
}

/// Adds what the agents find wrong with themselves.
pub(crate) async fn hear_agents(
    audit: &mut ClusterAudit,
    agents: &[Arc<Agent>],
) -> Result<(), ClusterError> {
    for agent in agents {
        let own = agent.audit().await;
        let own = own
            .map_err(|e| ClusterError::Failed(format!("audit of agent {}: {e}", agent.index())))?;
        let name = |text: String| format!("agent {}: {text}", agent.index());
        audit.violations.extend(own.violations.into_iter().map(name));
        audit.invariants_checked = audit.invariants_checked.saturating_add(own.invariants_checked);
    }
    Ok(())
}
