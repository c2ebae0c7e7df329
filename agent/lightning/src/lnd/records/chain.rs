//! Reads the node's on-chain history: its closed channels, and the fee and purpose of each
//! transaction of its wallet.
//!
//! lnd reports a fee only if the wallet owns all inputs. The fee of a close or a sweep is worked
//! out here, from the channel's capacity and the outputs of earlier transactions.

mod closes;
mod index;
mod moves;

#[cfg(test)]
mod tests;

pub use closes::{ClosedRecord, ClosingRecord, is_provisional_id};
pub use moves::{ChainMove, MoveKind, WalletSums};

use super::labels::{LabelledTransaction, labelled};
use super::{OpenRecord, Records};
use crate::lnd::error::Result;
use crate::lnd::onchain::Purpose;
use crate::lnd::permission::{CLOSED_CHANNELS, GET_TRANSACTIONS};
use crate::lnd::proto::lnrpc;
use crate::lnd::proto::records::close::ClosureType;
use crate::lnd::proto::records::{Closes, PendingChannels, Transactions};
use index::Index;
use std::collections::{BTreeMap, BTreeSet};

/// Our part of a transaction's fee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fee {
    /// The amount is known.
    Paid {
        /// Negative for a sweep that gained an anchor output for less than its value.
        msat: i64,
    },
    /// A replaceable cooperative close. Either side may have paid: with `option_simple_close` both
    /// publish a transaction at their own expense, and lnd does not record whose has confirmed.
    EitherSide {
        /// The whole fee.
        msat: u64,
    },
    /// We paid the fee of a force close, because we opened the channel, but its amount is unknown.
    /// The wallet does not record the peer's commitment transaction, and forgets ours in a restart.
    Commitment,
    /// The fee cannot be worked out, usually because the value of an input is unknown.
    Unknown,
}

/// The fee of one transaction, or one channel's equal share of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainFee {
    /// The transaction.
    pub txid: String,
    /// Unix seconds.
    pub at_s: u64,
    /// The reason for the transaction.
    pub purpose: Purpose,
    /// Our part of the fee.
    pub fee: Fee,
}

/// The node's history on the chain.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// The channels whose closes are fully resolved.
    pub closed: Vec<ClosedRecord>,
    /// The channels that are closing; `None` if the node did not list them.
    pub closing: Option<Vec<ClosingRecord>>,
    /// The fees of confirmed transactions.
    pub fees: Vec<ChainFee>,
    /// The amounts that transactions have moved between the wallet, the channels and other wallets,
    /// apart from their fees.
    pub moves: Vec<ChainMove>,
    /// The wallet's balance, as the sum of its transactions.
    pub wallet: WalletSums,
    /// The channels whose `moves` are not final yet, because their funding transaction is
    /// unconfirmed, or a sweep of their outputs includes a close that is still pending.
    pub in_transit: BTreeSet<u64>,
    /// The Unix second of each block that has a transaction of the wallet.
    pub block_times_s: BTreeMap<u32, u64>,
    /// The transactions that have a label.
    pub labelled: Vec<LabelledTransaction>,
}

/// The channels that the caller knows of.
#[derive(Clone, Copy, Debug)]
pub struct KnownChannels<'a> {
    /// The open channels.
    pub open: &'a [OpenRecord],
    /// The short channel id of each funding output that was ever seen. It is needed because lnd
    /// lists a closing channel without its id.
    pub ids: &'a BTreeMap<String, u64>,
    /// Whether the macaroon allows listing the pending channels.
    pub may_list_pending: bool,
}

impl Records {
    /// The closes and all confirmed transactions.
    pub async fn chain(&self, known: KnownChannels<'_>) -> Result<Chain> {
        // The pending channels are read before the closed ones, so that a channel whose close
        // completes in between is not missed.
        let mut pending = None;
        if known.may_list_pending {
            pending = self.pending_channels().await.ok();
        }
        let mut closes: Closes =
            self.lnd.call(CLOSED_CHANNELS, &lnrpc::ClosedChannelsRequest {}).await?;
        closes.channels.retain(|close| {
            !matches!(close.close_type(), ClosureType::FundingCanceled | ClosureType::Abandoned)
        });

        let request = lnrpc::GetTransactionsRequest { start_height: 0, end_height: -1 };
        let wallet: Transactions = self.lnd.call(GET_TRANSACTIONS, &request).await?;
        Ok(Chain::new(known, pending.as_ref(), &closes, &wallet))
    }
}

impl Chain {
    fn new(
        known: KnownChannels<'_>,
        pending: Option<&PendingChannels>,
        closes: &Closes,
        wallet: &Transactions,
    ) -> Self {
        let unresolved = pending.map(|pending| closes::pending(pending, known.ids, closes, wallet));
        let mut index = Index::new(&closes.channels, unresolved.as_deref(), &wallet.transactions);
        index.add_fundings(known.open, pending);

        let closing = unresolved
            .as_deref()
            .map(|unresolved| unresolved.iter().filter_map(closes::PendingClose::record).collect());
        Self {
            closed: closes.channels.iter().filter_map(ClosedRecord::new).collect(),
            closing,
            fees: index.fees(),
            moves: index.moves(),
            wallet: index.wallet_sums(),
            in_transit: index.in_transit(),
            block_times_s: index.block_times_s,
            labelled: labelled(wallet),
        }
    }
}

fn txid_of(outpoint: &str) -> &str {
    outpoint.split_once(':').map_or(outpoint, |(txid, _)| txid)
}
