//! A node whose payments use the cached graph, and correct it.

use super::{GraphCache, Purpose};
use async_trait::async_trait;
use debal_rebalance::node::{
    Arrival, Channel, ChannelAliases, Due, End, Graph, HopResult, Info, Node, Payment, Result,
    Standing,
};

struct Payer<'a> {
    node: &'a dyn Node,
    cache: &'a GraphCache,
    now_s: u64,
}

impl GraphCache {
    /// `node`, for the payments of a rebalance or cycle that starts at `now_s`.
    pub fn payer<'a>(&'a self, node: &'a dyn Node, now_s: u64) -> impl Node + 'a {
        Payer { node, cache: self, now_s }
    }
}

#[async_trait]
impl Node for Payer<'_> {
    async fn info(&self) -> Result<Info> {
        self.node.info().await
    }
    async fn ready(&self) -> Result<()> {
        self.node.ready().await
    }
    async fn channels(&self) -> Result<Vec<Channel>> {
        self.node.channels().await
    }
    async fn graph(&self) -> Result<Graph> {
        let me = self.node.info().await?.key;
        let channels = self.node.channels().await?;
        self.cache.read(self.node, &me, &channels, Purpose::Payment, self.now_s).await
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
        let end = self.node.send(payment).await?;
        if let End::Failed { at, why } = &end {
            self.cache.note_failure(&payment.hops, *at, why);
        }
        Ok(end)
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
