//! Payers who know: each node is told what its own agent has heard of the others' balances.
//!
//! Nothing but gossip goes in. The launcher knows the true balances, and must never pass them on.

use crate::error::ClusterError;
use crate::launch::Agent;
use debal_protocol::ChannelId;
use serde::Deserialize;
use std::collections::HashMap;
use std::sync::Arc;

#[derive(Deserialize)]
struct Heard {
    balances: Vec<Published>,
}

#[derive(Deserialize)]
struct Published {
    channel: String,
    from: String,
    to: String,
    seq: u64,
    least_msat: u64,
    most_msat: u64,
}

/// The range of one end's balance; nodes are numbers.
pub(crate) struct Balance {
    pub(crate) channel: ChannelId,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) least_msat: u64,
    pub(crate) most_msat: u64,
}

/// The summary of each end that a payer was told last. Told again, it would overrule what the
/// payer has met since.
#[derive(Default)]
pub(super) struct Told(HashMap<(usize, ChannelId, usize), u64>);

impl Told {
    /// What `payer` has heard since the last time.
    pub(super) async fn news(
        &mut self,
        payer: &Agent,
        agents: &[Arc<Agent>],
    ) -> Result<Vec<Balance>, ClusterError> {
        let own = payer.index();
        let failed = |error| ClusterError::Failed(format!("agent {own}: {error}"));
        let Heard { balances } = payer.network().await.map_err(failed)?;
        let number = |node: &str| agents.iter().position(|agent| agent.node() == node);
        let news = |Published { channel, from, to, seq, least_msat, most_msat }| {
            let (channel, from, to) = (channel.parse().ok()?, number(&from)?, number(&to)?);
            let new = self.0.insert((own, channel, from), seq) != Some(seq);
            let balance = Balance { channel, from, to, least_msat, most_msat };
            (new && from != own && to != own).then_some(balance)
        };
        Ok(balances.into_iter().filter_map(news).collect())
    }
}
