//! Mines blocks that Bitcoin Core would accept, with a subsidy, a witness commitment and proof of
//! work.

use super::{Chain, Coin, outputs, spent};
use bitcoin::absolute::LockTime;
use bitcoin::block::{Header, Version as BlockVersion};
use bitcoin::hashes::Hash as _;
use bitcoin::transaction::Version;
use bitcoin::{
    Amount, Block, BlockHash, CompactTarget, OutPoint, Script, ScriptBuf, Sequence, Transaction,
    TxIn, TxMerkleNode, TxOut, Witness,
};
use std::time::{SystemTime, UNIX_EPOCH};

/// The subsidy before the first halving.
const SUBSIDY_SAT: u64 = 50 * 100_000_000;
/// Regtest halves the subsidy this often.
const HALVING_BLOCKS: u32 = 150;
/// Regtest's difficulty, at which every second hash is a valid proof of work.
const BITS: u32 = 0x207f_ffff;
/// The start of the output script that commits to the witnesses (BIP 141).
const COMMITMENT_PREFIX: [u8; 6] = [0x6a, 0x24, 0xaa, 0x21, 0xa9, 0xed];

impl Chain {
    /// Mines a block with the whole mempool, and pays the reward to `miner`.
    pub fn mine(&mut self, miner: &Script) {
        let height = self.height().saturating_add(1);
        let fees = self.mempool.iter().map(|(_, tx)| self.fee(tx)).fold(0, u64::saturating_add);
        let subsidy = SUBSIDY_SAT.checked_shr(height / HALVING_BLOCKS).unwrap_or(0);

        let transactions = std::mem::take(&mut self.mempool).into_iter().map(|(_, tx)| tx);
        let reward = coinbase(height, subsidy.saturating_add(fees), miner);
        let previous = self.blocks.last().map_or(BlockHash::all_zeros(), Block::block_hash);
        let time = self.median_time().saturating_add(1).max(now());
        let block =
            build_block(previous, time, std::iter::once(reward).chain(transactions).collect());

        self.minted_sat = self.minted_sat.saturating_add(subsidy);
        self.fees_sat = self.fees_sat.saturating_add(fees);
        self.connect(block, height);
    }

    fn connect(&mut self, block: Block, height: u32) {
        for (index, transaction) in block.txdata.iter().enumerate() {
            let id = transaction.compute_txid();
            for outpoint in spent(transaction) {
                self.coins.remove(&outpoint);
            }
            let spendable =
                outputs(id, transaction).filter(|(_, output)| !output.script_pubkey.is_op_return());
            self.coins.extend(spendable.map(|(outpoint, output)| {
                (outpoint, Coin { output: output.clone(), height, coinbase: index == 0 })
            }));
            self.confirmed.insert(id);
        }
        self.blocks.push(block);
    }
}

fn coinbase(height: u32, reward_sat: u64, miner: &Script) -> Transaction {
    // BIP 34 requires the height. The zero pads the script to its minimum of two bytes.
    let height = bitcoin::script::Builder::new().push_int(i64::from(height)).push_int(0);
    Transaction {
        version: Version::TWO,
        lock_time: LockTime::ZERO,
        input: vec![TxIn {
            previous_output: OutPoint::null(),
            script_sig: height.into_script(),
            sequence: Sequence::MAX,
            witness: Witness::from_slice(&[[0_u8; 32]]),
        }],
        output: vec![TxOut {
            value: Amount::from_sat(reward_sat),
            script_pubkey: miner.to_owned(),
        }],
    }
}

/// Adds the witness commitment and the merkle root, and searches for the proof of work.
fn build_block(previous: BlockHash, time: u32, txdata: Vec<Transaction>) -> Block {
    let header = Header {
        version: BlockVersion::from_consensus(0x2000_0000),
        prev_blockhash: previous,
        merkle_root: TxMerkleNode::all_zeros(),
        time,
        bits: CompactTarget::from_consensus(BITS),
        nonce: 0,
    };
    let mut block = Block { header, txdata };

    if let Some(root) = block.witness_root() {
        let commitment = Block::compute_witness_commitment(&root, &[0; 32]);
        let mut script = COMMITMENT_PREFIX.to_vec();
        script.extend_from_slice(commitment.as_byte_array());
        let output = TxOut { value: Amount::ZERO, script_pubkey: ScriptBuf::from_bytes(script) };
        if let Some(reward) = block.txdata.first_mut() {
            reward.output.push(output);
        }
    }
    if let Some(root) = block.compute_merkle_root() {
        block.header.merkle_root = root;
    }

    let target = block.header.target();
    while block.header.validate_pow(target).is_err() {
        block.header.nonce = block.header.nonce.wrapping_add(1);
    }
    block
}

fn now() -> u32 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u32::try_from(since.as_secs()).unwrap_or(u32::MAX)
}
