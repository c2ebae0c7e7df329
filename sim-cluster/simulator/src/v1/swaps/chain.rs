//! A chain with a mempool, a fee market and reorganizations.

use super::script;
use bitcoin::absolute::LockTime;
use bitcoin::hashes::Hash as _;
use bitcoin::transaction::Version;
use bitcoin::{Amount, Block, BlockHash, CompactTarget, OutPoint, Script, ScriptBuf};
use bitcoin::{Transaction, TxIn, TxMerkleNode, TxOut, block};
use std::collections::BTreeMap;

/// The fee rate outside a spike, in sat per 1,000 weight units.
pub(super) const CALM_RATE: u64 = 500;
/// The first block that a run sees. Lower lock times have a shorter encoding.
const FIRST_HEIGHT: u32 = 200;

/// A member's wallet script. The chain checks no signature for it; only its owner spends it.
pub(super) fn wallet_script(member: usize) -> ScriptBuf {
    ScriptBuf::from_bytes(vec![0x51, u8::try_from(member).unwrap_or(u8::MAX)])
}

pub(super) struct Chain {
    /// From [`FIRST_HEIGHT`] on.
    blocks: Vec<Block>,
    /// Every output that has ever been seen, and the confirmed ones that are unspent.
    outputs: BTreeMap<OutPoint, TxOut>,
    unspent: BTreeMap<OutPoint, TxOut>,
    pub(super) mempool: Vec<Transaction>,
    /// Miners include transactions that pay at least this rate.
    pub(super) rate: u64,
    nonce: u32,
}

impl Chain {
    /// Each of two members starts with these on-chain funds.
    pub(super) fn new(coins_sat: &[u64]) -> Self {
        let (outputs, unspent) = Default::default();
        let (blocks, mempool) = (Vec::new(), Vec::new());
        let mut chain = Self { blocks, outputs, unspent, mempool, rate: CALM_RATE, nonce: 0 };
        let coins = |member| coins_sat.iter().map(move |sat| pay_to(member, *sat));
        let gift = transaction(OutPoint::null(), (0..2).flat_map(coins).collect());
        chain.outputs.extend(outputs_of(&gift));
        chain.push(vec![gift]);
        (0..10).for_each(|_| chain.mine());
        chain
    }

    pub(super) fn height(&self) -> u32 {
        FIRST_HEIGHT + u32::try_from(self.blocks.len()).unwrap_or(0) - 1
    }

    pub(super) fn block(&self, height: u32) -> Option<&Block> {
        self.blocks.get(usize::try_from(height.checked_sub(FIRST_HEIGHT)?).ok()?)
    }

    /// Confirmed outputs to this script that no confirmed transaction spends.
    pub(super) fn coins(&self, script: &Script) -> Vec<(OutPoint, Amount)> {
        let own = self.unspent.iter().filter(|(_, output)| *output.script_pubkey == *script);
        own.map(|(coin, output)| (*coin, output.value)).collect()
    }

    /// The transaction in the mempool that spends this coin.
    pub(super) fn spender(&self, coin: OutPoint) -> Option<&Transaction> {
        self.mempool.iter().find(|transaction| input(transaction) == coin)
    }

    pub(super) fn confirmed(&self) -> impl Iterator<Item = &Transaction> {
        self.blocks.iter().skip(1).flat_map(|block| &block.txdata)
    }

    pub(super) fn spent_by(&self, transaction: &Transaction) -> Option<&TxOut> {
        self.outputs.get(&input(transaction))
    }

    pub(super) fn fee_sat(&self, transaction: &Transaction) -> u64 {
        let into = self.spent_by(transaction).map_or(0, |output| output.value.to_sat());
        into.saturating_sub(transaction.output.iter().map(|output| output.value.to_sat()).sum())
    }

    /// Takes a transaction with one confirmed input into the mempool.
    pub(super) fn submit(&mut self, transaction: &Transaction) -> Result<(), &'static str> {
        if self.mempool.contains(transaction) {
            return Ok(());
        }
        let coin = input(transaction);
        let spent = self.unspent.get(&coin).ok_or("missing or spent input")?;
        if transaction.output.iter().map(|output| output.value).sum::<Amount>() > spent.value {
            return Err("outputs exceed the input");
        }
        if transaction.lock_time.to_consensus_u32() > self.height() {
            return Err("non-final");
        }
        if spent.script_pubkey.is_p2wsh() {
            script::verify(transaction, spent).ok_or("script failed")?;
        }
        let rival = self.spender(coin).map(|rival| self.fee_sat(rival));
        let extra_sat = transaction.weight().to_vbytes_ceil();
        if rival.is_some_and(|rival| self.fee_sat(transaction) < rival + extra_sat) {
            return Err("insufficient fee to replace");
        }
        self.mempool.retain(|other| input(other) != coin);
        self.outputs.extend(outputs_of(transaction));
        self.mempool.push(transaction.clone());
        Ok(())
    }

    pub(super) fn mine(&mut self) {
        let fits = |it: &Transaction| {
            self.fee_sat(it) * 1_000 >= self.rate * it.weight().to_wu()
                && self.unspent.contains_key(&input(it))
                && it.lock_time.to_consensus_u32() <= self.height()
        };
        let (taken, left) = self.mempool.iter().cloned().partition(fits);
        self.mempool = left;
        self.push(taken);
    }

    /// Replaces the newest blocks by as many empty ones. Their transactions are dropped.
    pub(super) fn reorganize(&mut self, depth: usize) {
        for block in self.blocks.split_off(self.blocks.len() - depth).into_iter().rev() {
            for transaction in block.txdata {
                outputs_of(&transaction).for_each(|(coin, _)| drop(self.unspent.remove(&coin)));
                let spent = self.spent_by(&transaction).cloned();
                self.unspent.extend(spent.map(|output| (input(&transaction), output)));
            }
        }
        self.mempool.retain(|transaction| self.unspent.contains_key(&input(transaction)));
        (0..depth).for_each(|_| self.push(Vec::new()));
    }

    fn push(&mut self, txdata: Vec<Transaction>) {
        for transaction in &txdata {
            self.unspent.remove(&input(transaction));
            self.unspent.extend(outputs_of(transaction));
        }
        self.nonce += 1;
        let header = block::Header {
            version: block::Version::TWO,
            prev_blockhash: self.blocks.last().map_or(BlockHash::all_zeros(), Block::block_hash),
            merkle_root: TxMerkleNode::all_zeros(),
            time: 0,
            bits: CompactTarget::default(),
            nonce: self.nonce,
        };
        self.blocks.push(Block { header, txdata });
    }
}

pub(super) fn pay_to(member: usize, sat: u64) -> TxOut {
    TxOut { value: Amount::from_sat(sat), script_pubkey: wallet_script(member) }
}

pub(super) fn transaction(previous_output: OutPoint, output: Vec<TxOut>) -> Transaction {
    let input = vec![TxIn { previous_output, ..TxIn::default() }];
    Transaction { version: Version::TWO, lock_time: LockTime::ZERO, input, output }
}

pub(super) fn input(transaction: &Transaction) -> OutPoint {
    transaction.input.first().map_or(OutPoint::null(), |input| input.previous_output)
}

fn outputs_of(transaction: &Transaction) -> impl Iterator<Item = (OutPoint, TxOut)> {
    let txid = transaction.compute_txid();
    (0..).zip(transaction.output.clone()).map(move |(vout, it)| (OutPoint::new(txid, vout), it))
}
