//! A snapshot of a [`Node`], and two views of a node with limits on its source channels.

pub use crate::snapshot::{NodeSnapshot as Look, STUCK_AFTER_S as LONG_S};

use async_trait::async_trait;
use debal_rebalance::node::{
    Arrival, Channel, ChannelAliases, Due, End, Error, Graph, HopResult, Info, Node, Payment,
    Result, Standing,
};
use std::collections::{BTreeMap, BTreeSet};

impl Look {
    /// Asks the node for everything, by reads alone. The public graph is the dearest answer of a
    /// large node: one that was read a short while ago serves again, if it has all our channels.
    ///
    /// # Errors
    /// The node's.
    pub async fn at(node: &dyn Node, known: Option<Graph>, now_s: u64) -> Result<Self> {
        let info = node.info().await?;
        let channels = node.channels().await?;
        let is_known = known.is_some();
        let mut snapshot = Self { info, channels, graph: known.unwrap_or_default(), now_s };
        if !is_known || !snapshot.unlisted().is_empty() {
            snapshot.graph = node.graph().await?;
        }
        snapshot.name_peers();
        Ok(snapshot)
    }

    /// Our channels that the graph lacks.
    fn unlisted(&self) -> BTreeSet<u64> {
        let mut missing: BTreeSet<u64> = self.channels.iter().map(|channel| channel.id).collect();
        for edge in self.graph.edges.iter().filter(|edge| edge.ends.contains(&self.info.key)) {
            missing.remove(&edge.id);
        }
        missing
    }
}

/// Sets what a channel may still lend: nothing below its floor.
fn capped(channel: &mut Channel, most: &BTreeMap<u64, u64>) {
    if let Some(most_sat) = most.get(&channel.id) {
        channel.can_send_sat = channel.can_send_sat.min(*most_sat);
    }
}

fn only_looks<T>() -> Result<T> {
    Err(Error::Refused("a read-only snapshot cannot pay".to_owned()))
}

/// A look as a node, for plans.
#[derive(Debug)]
pub struct Still<'a> {
    /// What is shown.
    pub look: &'a Look,
    /// The most that channels lend, sat, where there is a limit.
    pub most: BTreeMap<u64, u64>,
}

#[async_trait]
impl Node for Still<'_> {
    async fn info(&self) -> Result<Info> {
        Ok(self.look.info.clone())
    }
    async fn channels(&self) -> Result<Vec<Channel>> {
        let mut channels = self.look.channels.clone();
        channels.iter_mut().for_each(|channel| capped(channel, &self.most));
        Ok(channels)
    }
    async fn graph(&self) -> Result<Graph> {
        Ok(self.look.graph.clone())
    }
    async fn hold(&self, _: [u8; 32], _: u64) -> Result<[u8; 32]> {
        only_looks()
    }
    async fn send(&self, _: &Payment) -> Result<End> {
        only_looks()
    }
    async fn arrival(&self, _: [u8; 32]) -> Result<Arrival> {
        only_looks()
    }
    async fn settle(&self, _: [u8; 32]) -> Result<()> {
        only_looks()
    }
    async fn cancel(&self, _: [u8; 32]) -> Result<()> {
        only_looks()
    }
    async fn standing(&self, _: [u8; 32]) -> Result<Standing> {
        only_looks()
    }
}

/// The real node, whose channels lend no more than they may.
pub struct Floored<'a> {
    /// The node that pays.
    pub node: &'a dyn Node,
    /// The most that channels lend, sat, where there is a limit.
    pub most: BTreeMap<u64, u64>,
}

#[async_trait]
impl Node for Floored<'_> {
    async fn info(&self) -> Result<Info> {
        self.node.info().await
    }
    async fn ready(&self) -> Result<()> {
        self.node.ready().await
    }
    async fn channels(&self) -> Result<Vec<Channel>> {
        let mut channels = self.node.channels().await?;
        channels.iter_mut().for_each(|channel| capped(channel, &self.most));
        Ok(channels)
    }
    async fn graph(&self) -> Result<Graph> {
        self.node.graph().await
    }
    async fn hop_results(&self) -> Vec<HopResult> {
        self.node.hop_results().await
    }
    async fn channel_aliases(&self) -> Result<Vec<ChannelAliases>> {
        self.node.channel_aliases().await
    }
    async fn channel_points(&self) -> Result<Option<Vec<ChannelAliases>>> {
        self.node.channel_points().await
    }
    async fn delete_failed(&self, hash: [u8; 32]) -> Result<()> {
        self.node.delete_failed(hash).await
    }
    async fn hold(&self, hash: [u8; 32], msat: u64) -> Result<[u8; 32]> {
        self.node.hold(hash, msat).await
    }
    async fn expect(&self, due: &Due) -> Result<[u8; 32]> {
        self.node.expect(due).await
    }
    async fn expect_on_any(&self, due: &Due, channels: &[u64]) -> Result<[u8; 32]> {
        self.node.expect_on_any(due, channels).await
    }
    async fn expect_labelled(&self, due: &Due, channels: &[u64], label: &str) -> Result<[u8; 32]> {
        self.node.expect_labelled(due, channels, label).await
    }
    fn sees_inbound_fees(&self) -> bool {
        self.node.sees_inbound_fees()
    }
    async fn send(&self, payment: &Payment) -> Result<End> {
        self.node.send(payment).await
    }
    async fn arrival(&self, hash: [u8; 32]) -> Result<Arrival> {
        self.node.arrival(hash).await
    }
    async fn settle(&self, preimage: [u8; 32]) -> Result<()> {
        self.node.settle(preimage).await
    }
    async fn cancel(&self, hash: [u8; 32]) -> Result<()> {
        self.node.cancel(hash).await
    }
    async fn standing(&self, hash: [u8; 32]) -> Result<Standing> {
        self.node.standing(hash).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cannot check what comes back, and wants to be told what is due.
    struct Wary;

    #[async_trait]
    impl Node for Wary {
        async fn info(&self) -> Result<Info> {
            only_looks()
        }
        async fn ready(&self) -> Result<()> {
            only_looks()
        }
        async fn channels(&self) -> Result<Vec<Channel>> {
            only_looks()
        }
        async fn graph(&self) -> Result<Graph> {
            only_looks()
        }
        async fn hold(&self, _: [u8; 32], _: u64) -> Result<[u8; 32]> {
            only_looks()
        }
        async fn expect(&self, due: &Due) -> Result<[u8; 32]> {
            Ok(due.hash)
        }
        async fn send(&self, _: &Payment) -> Result<End> {
            only_looks()
        }
        async fn arrival(&self, _: [u8; 32]) -> Result<Arrival> {
            only_looks()
        }
        async fn settle(&self, _: [u8; 32]) -> Result<()> {
            only_looks()
        }
        async fn cancel(&self, _: [u8; 32]) -> Result<()> {
            only_looks()
        }
        async fn standing(&self, _: [u8; 32]) -> Result<Standing> {
            only_looks()
        }
    }

    #[tokio::test]
    async fn a_floor_hides_none_of_the_nodes_own_checks() {
        let floored = Floored { node: &Wary, most: BTreeMap::new() };
        assert!(floored.ready().await.is_err());
        let due = Due { hash: [7; 32], msat: 1, channel: 2, expiry: 3 };
        assert_eq!(floored.expect(&due).await.unwrap(), due.hash);
    }
}
