//! A snapshot of a [`Node`], and two views of a node with limits on its source channels.

pub use crate::snapshot::{NodeSnapshot as Look, STUCK_AFTER_S as LONG_S};

use async_trait::async_trait;
use debal_rebalance::node::{
    Arrival, Channel, ChannelAliases, Due, End, Error, Graph, HopResult, Info, Node, Payment,
    Result, Standing,
};
use std::collections::{BTreeMap, BTreeSet};

impl Look {
    /// Takes a snapshot with read-only calls. The public graph is the most expensive query on a
    /// large node, so the `known` graph is reused if it has all our channels.
    ///
    /// # Errors
    /// A query of the node fails.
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

/// Caps a channel's sendable amount at its entry in `most`, to preserve a minimum local balance.
fn apply_send_limit(channel: &mut Channel, most: &BTreeMap<u64, u64>) {
    if let Some(most_sat) = most.get(&channel.id) {
        channel.can_send_sat = channel.can_send_sat.min(*most_sat);
    }
}

fn read_only_error<T>() -> Result<T> {
    Err(Error::Refused("a read-only snapshot cannot pay".to_owned()))
}

/// A read-only [`Node`] backed by a snapshot, for route planning.
#[derive(Debug)]
pub struct Still<'a> {
    /// The snapshot from which queries are served.
    pub look: &'a Look,
    /// The send limit in sat, for each channel that has one.
    pub most: BTreeMap<u64, u64>,
}

#[async_trait]
impl Node for Still<'_> {
    async fn info(&self) -> Result<Info> {
        Ok(self.look.info.clone())
    }
    async fn channels(&self) -> Result<Vec<Channel>> {
        let mut channels = self.look.channels.clone();
        channels.iter_mut().for_each(|channel| apply_send_limit(channel, &self.most));
        Ok(channels)
    }
    async fn graph(&self) -> Result<Graph> {
        Ok(self.look.graph.clone())
    }
    async fn hold(&self, _: [u8; 32], _: u64) -> Result<[u8; 32]> {
        read_only_error()
    }
    async fn send(&self, _: &Payment) -> Result<End> {
        read_only_error()
    }
    async fn arrival(&self, _: [u8; 32]) -> Result<Arrival> {
        read_only_error()
    }
    async fn settle(&self, _: [u8; 32]) -> Result<()> {
        read_only_error()
    }
    async fn cancel(&self, _: [u8; 32]) -> Result<()> {
        read_only_error()
    }
    async fn standing(&self, _: [u8; 32]) -> Result<Standing> {
        read_only_error()
    }
}

/// A wrapper of a live node that caps each channel's sendable amount.
pub struct Floored<'a> {
    /// The node that pays.
    pub node: &'a dyn Node,
    /// The send limit in sat, for each channel that has one.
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
        channels.iter_mut().for_each(|channel| apply_send_limit(channel, &self.most));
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

    /// A node that overrides `ready` and `expect`, to show whether a wrapper delegates them.
    struct StrictNode;

    #[async_trait]
    impl Node for StrictNode {
        async fn info(&self) -> Result<Info> {
            read_only_error()
        }
        async fn ready(&self) -> Result<()> {
            read_only_error()
        }
        async fn channels(&self) -> Result<Vec<Channel>> {
            read_only_error()
        }
        async fn graph(&self) -> Result<Graph> {
            read_only_error()
        }
        async fn hold(&self, _: [u8; 32], _: u64) -> Result<[u8; 32]> {
            read_only_error()
        }
        async fn expect(&self, due: &Due) -> Result<[u8; 32]> {
            Ok(due.hash)
        }
        async fn send(&self, _: &Payment) -> Result<End> {
            read_only_error()
        }
        async fn arrival(&self, _: [u8; 32]) -> Result<Arrival> {
            read_only_error()
        }
        async fn settle(&self, _: [u8; 32]) -> Result<()> {
            read_only_error()
        }
        async fn cancel(&self, _: [u8; 32]) -> Result<()> {
            read_only_error()
        }
        async fn standing(&self, _: [u8; 32]) -> Result<Standing> {
            read_only_error()
        }
    }

    #[tokio::test]
    async fn send_limit_wrapper_delegates_ready_and_expect() {
        let floored = Floored { node: &StrictNode, most: BTreeMap::new() };
        assert!(floored.ready().await.is_err());
        let due = Due { hash: [7; 32], msat: 1, channel: 2, expiry: 3 };
        assert_eq!(floored.expect(&due).await.unwrap(), due.hash);
    }
}
