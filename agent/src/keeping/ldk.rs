//! A node of a test cluster as the manager reads it: channels, but no graph and no circular
//! payments.

use async_trait::async_trait;
use debal_htlc::{HtlcNode, LightningChannel};
use debal_rebalance::node::{
    Arrival, Channel, End, Error, Graph, Info, Node, Payment, Result, Standing,
};

pub(super) struct ChannelsOnly<T>(pub(super) T);

fn refused(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}

fn unsupported<T>() -> Result<T> {
    Err(refused("circular payments need lnd or Core Lightning"))
}

fn channel(channel: LightningChannel) -> Channel {
    Channel {
        id: channel.channel.0,
        peer: channel.peer.0,
        name: channel.peer.short(),
        capacity_sat: channel.capacity_msat.0 / 1_000,
        // The node does not list its pending HTLCs, which count as ours.
        local_sat: channel.capacity_msat.minus_or_zero(channel.remote_msat).0 / 1_000,
        can_send_sat: channel.can_send_msat.0 / 1_000,
        can_receive_sat: channel.can_receive_msat.0 / 1_000,
        usable: channel.usable,
        open: Vec::new(),
    }
}

#[async_trait]
impl<T: HtlcNode> Node for ChannelsOnly<T> {
    async fn info(&self) -> Result<Info> {
        let info = self.0.info().await.map_err(refused)?;
        Ok(Info { key: info.key.0, name: info.alias, height: info.height.0 })
    }
    async fn channels(&self) -> Result<Vec<Channel>> {
        Ok(self.0.channels().await.map_err(refused)?.channels.into_iter().map(channel).collect())
    }
    async fn graph(&self) -> Result<Graph> {
        Ok(Graph::default())
    }
    async fn hold(&self, _: [u8; 32], _: u64) -> Result<[u8; 32]> {
        unsupported()
    }
    async fn send(&self, _: &Payment) -> Result<End> {
        unsupported()
    }
    async fn arrival(&self, _: [u8; 32]) -> Result<Arrival> {
        unsupported()
    }
    async fn settle(&self, _: [u8; 32]) -> Result<()> {
        unsupported()
    }
    async fn cancel(&self, _: [u8; 32]) -> Result<()> {
        unsupported()
    }
    async fn standing(&self, _: [u8; 32]) -> Result<Standing> {
        unsupported()
    }
}
