//! What the blocks say of one contract. Nothing is believed that the peer says of the chain.
//!
//! After a restart or a reorganization, blocks are read again from the last journaled checkpoint.
//! Blocks that a pruned node no longer has are skipped.

use crate::error::{Result, invalid};
use crate::swap::{Checkpoint, Role, Stage, Swap};
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::script::read_scriptbool;
use bitcoin::{Block, BlockHash, OutPoint, Transaction, TxOut};
use debal_protocol::htlc::Height;

/// A transaction counts once it has so many blocks, its own included.
pub(crate) const CONFIRMATIONS: u32 = 3;
/// A checkpoint stays this far behind the tip, out of reach of reorganizations.
const CHECKPOINT_DEPTH: u32 = 12;
/// Blocks between two checkpoints.
const CHECKPOINT_BLOCKS: u32 = 36;

/// How the coin left the contract.
#[derive(Clone, Copy)]
pub(crate) struct Spent {
    pub(crate) by: Role,
    /// All outputs of that transaction.
    pub(crate) sat: u64,
    pub(crate) at: Height,
}

#[derive(Clone)]
pub(crate) struct Watch {
    output: TxOut,
    /// A buyer follows its own transaction; a seller takes the first with the right output.
    funding: Option<Transaction>,
    /// The output's location according to the journal, for when its block cannot be read.
    expected: Option<OutPoint>,
    /// The block at which reading began.
    first: Height,
    /// The block that is read next, and the hash of the one before it.
    pub(crate) next: Height,
    tip: Option<BlockHash>,
    /// The first of the blocks that were skipped.
    pub(crate) gap: Option<Height>,
    pub(crate) coin: Option<(OutPoint, Height)>,
    /// The coin was not seen, but is taken to lie in the gap.
    presumed: bool,
    pub(crate) spent: Option<Spent>,
    /// Another transaction took an input of the funding, which can never confirm now.
    replaced: Option<Height>,
}

impl Watch {
    /// Starts at the swap's checkpoint.
    pub(crate) fn new(swap: &Swap) -> Result<Self> {
        let output = swap.contract.output();
        let funding: Option<Transaction> =
            swap.funding.as_deref().map(deserialize).transpose().map_err(invalid)?;
        let noted = match &swap.stage {
            Stage::Paying(sweep) | Stage::Sweeping(sweep, _) => Some(&sweep.coin),
            _ => swap.progress.coin.as_ref(),
        };
        let noted = noted.map(|coin| deserialize(coin)).transpose().map_err(invalid)?;
        let expected = noted.or_else(|| find(funding.as_ref()?, &output));
        let (first, coin) = match &swap.progress.checkpoint {
            Some(Checkpoint { next, coin: Some((coin, at)) }) => {
                (*next, Some((deserialize(coin).map_err(invalid)?, *at)))
            }
            Some(Checkpoint { next, coin: None }) => (*next, None),
            // A reorganization can put the funding below the height at which it was made.
            None => (swap.terms().since.minus(CONFIRMATIONS), None),
        };
        let (next, presumed) = (first, false);
        let (tip, gap, spent, replaced) = Default::default();
        Ok(Self {
            output,
            funding,
            expected,
            first,
            next,
            tip,
            gap,
            coin,
            presumed,
            spent,
            replaced,
        })
    }

    /// Confirmations of something in the block `at`, by the blocks that were read.
    pub(crate) const fn depth(&self, at: Height) -> u32 {
        at.until(self.next)
    }

    pub(crate) const fn is_final(&self, at: Height) -> bool {
        self.depth(at) >= CONFIRMATIONS
    }

    /// Whether every block up to this one was read.
    pub(crate) fn is_complete(&self, height: Height) -> bool {
        self.gap.is_none() && self.next > height
    }

    /// Whether the buyer's funding can never confirm.
    pub(crate) fn is_replaced(&self) -> bool {
        self.replaced.is_some_and(|at| self.is_final(at))
    }

    /// The buyer's own transaction, unless it was seen in a block.
    pub(crate) fn unconfirmed_funding(&self) -> Option<&Transaction> {
        self.funding.as_ref().filter(|_| self.coin.is_none() || self.presumed)
    }

    /// A new checkpoint, if one is due.
    pub(crate) fn checkpoint(&self, swap: &Swap) -> Option<Checkpoint> {
        let last = swap.progress.checkpoint.as_ref().map_or(self.first, |last| last.next);
        let next = self.next.minus(CHECKPOINT_DEPTH);
        let quiet = self.gap.is_none() && self.spent.is_none() && self.replaced.is_none();
        (quiet && last.until(next) >= CHECKPOINT_BLOCKS).then(|| {
            let coin = self.coin.filter(|(_, at)| *at < next);
            Checkpoint { next, coin: coin.map(|(coin, at)| (serialize(&coin), at)) }
        })
    }

    /// Continues at a later block, because the one at [`Self::next`] is not available.
    pub(crate) fn skip_to(&mut self, next: Height) {
        if self.coin.is_none() && self.replaced.is_none() {
            self.coin = self.expected.map(|coin| (coin, self.next));
            self.presumed = true;
        }
        (self.gap, self.next, self.tip) = (self.gap.or(Some(self.next)), next, None);
    }

    /// Takes the block at [`Self::next`]. False after a reorganization: the watch is then void.
    #[must_use]
    pub(crate) fn read(&mut self, block: &Block) -> bool {
        if self.tip.is_some_and(|tip| tip != block.header.prev_blockhash) {
            return false;
        }
        // What a coinbase pays cannot be swept for a hundred blocks.
        for transaction in block.txdata.iter().filter(|it| !it.is_coinbase()) {
            self.see(transaction);
        }
        (self.next, self.tip) = (self.next.plus(1), Some(block.block_hash()));
        true
    }

    fn see(&mut self, transaction: &Transaction) {
        let spends = |coin| transaction.input.iter().any(|input| input.previous_output == coin);
        if let Some((coin, _)) = self.coin {
            if let Some(input) = transaction.input.iter().find(|it| it.previous_output == coin) {
                // The item before the script picks the branch.
                let branch = input.witness.second_to_last().is_some_and(read_scriptbool);
                let by = if branch { Role::Seller } else { Role::Buyer };
                let values = transaction.output.iter().map(|output| output.value.to_sat());
                let sat = values.fold(0, u64::saturating_add);
                self.spent = Some(Spent { by, sat, at: self.next });
            }
            return;
        }
        let own = self.funding.as_ref();
        // By inputs, not by id: the operator may have raised the fee of the funding.
        if own.is_some_and(|own| !own.input.iter().any(|input| spends(input.previous_output))) {
            return;
        }
        match find(transaction, &self.output) {
            Some(coin) => {
                (self.coin, self.presumed, self.replaced) = (Some((coin, self.next)), false, None);
            }
            None if own.is_some() => self.replaced = Some(self.next),
            None => {}
        }
    }
}

/// The position of this output in a transaction.
pub(crate) fn find(transaction: &Transaction, output: &TxOut) -> Option<OutPoint> {
    let (vout, _) = (0..).zip(&transaction.output).find(|(_, it)| *it == output)?;
    Some(OutPoint::new(transaction.compute_txid(), vout))
}
