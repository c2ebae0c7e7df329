//! The read-only calls of [`Lnd`]. Each may be repeated on the other transport.

use crate::lnd::client::Lnd;
use crate::lnd::convert::ResponseParser;
use crate::lnd::error::{Error, Result};
use crate::lnd::graph::{Edge, Graph, GraphNode};
use crate::lnd::permission as name;
use crate::lnd::proto::{lnrpc, walletrpc};
use crate::lnd::types::{Channel, ClosedChannel, FeeEstimate, Identity, Transaction};
use debal_types::NodeKey;

impl Lnd {
    /// The node's key, version and height. Also updates the cached version.
    pub async fn get_info(&self) -> Result<Identity> {
        let response = self.call(name::GET_INFO, &lnrpc::GetInfoRequest {}).await?;
        let identity = Identity::read(&response)?;
        self.cache_version(identity.version);
        Ok(identity)
    }

    /// All open channels, with the peers' names where the node knows them.
    pub async fn list_channels(&self) -> Result<Vec<Channel>> {
        let request = lnrpc::ListChannelsRequest { peer_alias_lookup: true, ..Default::default() };
        let response: lnrpc::ListChannelsResponse =
            self.call(name::LIST_CHANNELS, &request).await?;
        response.channels.iter().map(Channel::read).collect()
    }

    /// Both policies of a channel.
    ///
    /// # Errors
    /// [`Error::NotFound`] for a channel missing from the graph.
    pub async fn get_chan_info(&self, channel_id: u64) -> Result<Edge> {
        let request = lnrpc::ChanInfoRequest { chan_id: channel_id, ..Default::default() };
        let response = self.call(name::GET_CHAN_INFO, &request).await?;
        Edge::read(ResponseParser(name::GET_CHAN_INFO), &response)
    }

    /// A node of the graph, with its channels if asked for.
    ///
    /// # Errors
    /// [`Error::NotFound`] for a node that never announced itself.
    pub async fn get_node_info(&self, node: &NodeKey, include_channels: bool) -> Result<GraphNode> {
        let request = lnrpc::NodeInfoRequest { pub_key: node.to_string(), include_channels };
        let response = self.call(name::GET_NODE_INFO, &request).await?;
        GraphNode::read(ResponseParser(name::GET_NODE_INFO), &response)
    }

    /// The whole graph, our unannounced channels included: tens of megabytes on mainnet.
    ///
    /// # Errors
    /// [`Error::TooLarge`] over 128 MiB (four times that as JSON).
    pub async fn describe_graph(&self) -> Result<Graph> {
        let request = lnrpc::ChannelGraphRequest { include_unannounced: true };
        let response = self.call(name::DESCRIBE_GRAPH, &request).await?;
        Ok(Graph::read(ResponseParser(name::DESCRIBE_GRAPH), &response))
    }

    /// The wallet's transactions in a range of heights, both inclusive. An end of -1 adds
    /// unconfirmed ones.
    pub async fn get_transactions(
        &self,
        start_height: i32,
        end_height: i32,
    ) -> Result<Vec<Transaction>> {
        let request = lnrpc::GetTransactionsRequest { start_height, end_height };
        let response: lnrpc::TransactionDetails =
            self.call(name::GET_TRANSACTIONS, &request).await?;
        response.transactions.iter().map(Transaction::read).collect()
    }

    /// The closed channels.
    pub async fn closed_channels(&self) -> Result<Vec<ClosedChannel>> {
        let response: lnrpc::ClosedChannelsResponse =
            self.call(name::CLOSED_CHANNELS, &lnrpc::ClosedChannelsRequest {}).await?;
        response.channels.iter().map(ClosedChannel::read).collect()
    }

    /// The current on-chain fee rate for confirmation within `target_blocks`.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a target below 2 (see [`Lnd::estimate_next_block`]).
    pub async fn estimate_fee(&self, target_blocks: u32) -> Result<FeeEstimate> {
        let conf_target = i32::try_from(target_blocks).ok().filter(|target| *target >= 2);
        let conf_target = conf_target.ok_or_else(|| {
            Error::Invalid("the confirmation target must be at least 2 blocks".into())
        })?;
        self.estimate(conf_target).await
    }

    /// The current on-chain fee rate for confirmation in the next block.
    ///
    /// # Errors
    /// Nodes without [`crate::lnd::Feature::OneBlockTargets`] refuse the call.
    pub async fn estimate_next_block(&self) -> Result<FeeEstimate> {
        self.estimate(1).await
    }

    async fn estimate(&self, conf_target: i32) -> Result<FeeEstimate> {
        let request = walletrpc::EstimateFeeRequest { conf_target };
        let response: walletrpc::EstimateFeeResponse =
            self.call(name::ESTIMATE_FEE, &request).await?;
        let parser = ResponseParser(name::ESTIMATE_FEE);
        Ok(FeeEstimate { sat_per_kw: parser.unsigned(response.sat_per_kw, "fee rate")? })
    }
}
