//! What the blocks say of one contract. Nothing is believed that the peer says of the chain.
//!
//! It is kept in memory only: after a restart or a reorganisation the blocks are read again.

use crate::swap::Role;
use bitcoin::script::read_scriptbool;
use bitcoin::{Block, BlockHash, OutPoint, Transaction, TxOut};
use debal_protocol::htlc::Height;

/// A transaction counts once it has so many blocks, its own included.
pub(crate) const CONFIRMATIONS: u32 = 3;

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
    first: Height,
    /// The block that is read next, and the hash of the one before it.
    pub(crate) next: Height,
    tip: Option<BlockHash>,
    pub(crate) coin: Option<(OutPoint, Height)>,
    pub(crate) spent: Option<Spent>,
    /// Another transaction took an input of the funding, which can never confirm now.
    pub(crate) replaced: Option<Height>,
}

impl Watch {
    pub(crate) const fn new(output: TxOut, funding: Option<Transaction>, first: Height) -> Self {
        let next = first;
        Self { output, funding, first, next, tip: None, coin: None, spent: None, replaced: None }
    }

    /// Confirmations of something in the block `at`, by the blocks that were read.
    pub(crate) const fn depth(&self, at: Height) -> u32 {
        at.until(self.next)
    }

    pub(crate) const fn is_final(&self, at: Height) -> bool {
        self.depth(at) >= CONFIRMATIONS
    }

    pub(crate) const fn funding(&self) -> Option<&Transaction> {
        self.funding.as_ref()
    }

    /// Takes the block at [`Self::next`].
    pub(crate) fn read(&mut self, block: &Block) {
        if self.tip.is_some_and(|tip| tip != block.header.prev_blockhash) {
            *self = Self::new(self.output.clone(), self.funding.take(), self.first);
            return;
        }
        // What a coinbase pays cannot be swept for a hundred blocks.
        for transaction in block.txdata.iter().filter(|it| !it.is_coinbase()) {
            self.see(transaction);
        }
        (self.next, self.tip) = (self.next.plus(1), Some(block.block_hash()));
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
        match (0..).zip(&transaction.output).find(|(_, output)| **output == self.output) {
            Some((vout, _)) => {
                self.coin = Some((OutPoint::new(transaction.compute_txid(), vout), self.next));
                self.replaced = None;
            }
            None if own.is_some() => self.replaced = Some(self.next),
            None => {}
        }
    }
}
