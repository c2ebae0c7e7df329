//! Looks up the funding output of each announced channel.
//!
//! Gossip carries no capacity. Without one, LDK's scorer takes a channel's `htlc_maximum_msat` for
//! its capacity, and so would misjudge every lowered limit.

use super::start::block;
use super::{Node, NodeError};
use bitcoin::TxOut;
use bitcoin::constants::ChainHash;
use debal_ldk_parts::Gossip;
use lightning::routing::utxo::{UtxoFuture, UtxoLookup, UtxoLookupError, UtxoResult};
use lightning::util::scid_utils::{block_from_scid, tx_index_from_scid, vout_from_scid};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Request {
    channel: u64,
    result: UtxoFuture,
}

/// Queues LDK's lookups for `resolve_fundings`. LDK stops reading gossip while many lookups are
/// pending, which bounds the queue.
pub(super) struct FundingLookup(pub(super) mpsc::UnboundedSender<Request>);

impl UtxoLookup for FundingLookup {
    fn get_utxo(&self, _: &ChainHash, channel: u64) -> UtxoResult {
        let result = UtxoFuture::new();
        match self.0.send(Request { channel, result: result.clone() }) {
            Ok(()) => UtxoResult::Async(result),
            Err(_) => UtxoResult::Sync(Err(UtxoLookupError::UnknownTx)),
        }
    }
}

impl Node {
    pub(super) async fn resolve_fundings(
        self: Arc<Self>,
        gossip: Arc<Gossip>,
        mut requests: mpsc::UnboundedReceiver<Request>,
    ) {
        while let Some(Request { channel, result }) = requests.recv().await {
            // A peer announces a channel only once, so an outage of the chain must not drop it.
            let output = loop {
                match self.funding_output(channel).await {
                    Ok(output) => break output,
                    Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
                }
            };

            result.resolve(&self.graph, &*gossip, output.ok_or(UtxoLookupError::UnknownTx));
            self.persister.wake.notify_one();
        }
    }

    async fn funding_output(&self, channel: u64) -> Result<Option<TxOut>, NodeError> {
        let height = block_from_scid(channel);
        if height > self.chain.tip().await? {
            return Ok(None);
        }

        let block = block(&self.chain, height).await?;
        let funding = block.txdata.get(tx_index_from_scid(channel) as usize);
        let index = usize::from(vout_from_scid(channel));
        Ok(funding.and_then(|funding| funding.output.get(index).cloned()))
    }
}
