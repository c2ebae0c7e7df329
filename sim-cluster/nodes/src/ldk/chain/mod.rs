//! An in-memory regtest chain, which mines blocks of real transactions on request.
//!
//! It enforces the rules that decide who owns a coin: no double spends, timelocks and coinbase
//! maturity. With the feature `consensus`, Bitcoin Core's own code verifies every script. There are
//! no reorganisations.

mod mine;
mod service;
#[cfg(test)]
mod tests;

pub(crate) use service::ChainService;

use bitcoin::absolute::LockTime;
use bitcoin::{Block, Network, OutPoint, Script, Sequence, Transaction, TxOut, Txid};
use std::collections::{BTreeMap, HashMap, HashSet};

/// The number of blocks after which a coinbase output can be spent.
const COINBASE_MATURITY: u32 = 100;
/// The number of blocks in the median time past (BIP 113).
const MEDIAN_SPAN: usize = 11;

/// A rejected transaction, with Bitcoin Core's name for the rule that it breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

fn refused<T>(rule: impl Into<String>) -> Result<T, Refused> {
    Err(Refused(rule.into()))
}

#[derive(Clone, Debug)]
struct Coin {
    output: TxOut,
    height: u32,
    coinbase: bool,
}

/// The blocks, the UTXO set and the mempool.
#[derive(Debug)]
pub struct Chain {
    blocks: Vec<Block>,
    coins: HashMap<OutPoint, Coin>,
    /// In the order of arrival. The next block includes all of them.
    mempool: Vec<(Txid, Transaction)>,
    confirmed: HashSet<Txid>,
    minted_sat: u64,
    fees_sat: u64,
}

impl Default for Chain {
    fn default() -> Self {
        Self::new()
    }
}

impl Chain {
    /// Creates a chain with only the genesis block.
    #[must_use]
    pub fn new() -> Self {
        let genesis = bitcoin::constants::genesis_block(Network::Regtest);
        Self {
            blocks: vec![genesis],
            coins: HashMap::new(),
            mempool: Vec::new(),
            confirmed: HashSet::new(),
            minted_sat: 0,
            fees_sat: 0,
        }
    }

    /// The height of the newest block.
    pub fn height(&self) -> u32 {
        u32::try_from(self.blocks.len()).unwrap_or(u32::MAX).saturating_sub(1)
    }

    /// The block at `height`, if it has been mined.
    pub fn block(&self, height: u32) -> Option<&Block> {
        self.blocks.get(usize::try_from(height).ok()?)
    }

    /// The ids of the unconfirmed transactions.
    pub fn mempool(&self) -> impl Iterator<Item = Txid> {
        self.mempool.iter().map(|(id, _)| *id)
    }

    /// The totals of all subsidies, of all unspent outputs, and of all transaction fees.
    pub(crate) fn sums_sat(&self) -> [u64; 3] {
        let unspent = self.coins.values().map(|coin| coin.output.value.to_sat());
        [self.minted_sat, unspent.fold(0, u64::saturating_add), self.fees_sat]
    }

    /// The value of a confirmed, unspent output.
    pub(crate) fn unspent_sat(&self, output: &OutPoint) -> Option<u64> {
        self.coins.get(output).map(|coin| coin.output.value.to_sat())
    }

    /// The outputs that `script` can spend in the next block, with their values in sat.
    pub(crate) fn coins_of(&self, script: &Script) -> BTreeMap<OutPoint, u64> {
        let next_height = self.height().saturating_add(1);
        let spent_in_mempool: HashSet<OutPoint> =
            self.mempool.iter().flat_map(|(_, tx)| spent(tx)).collect();
        let is_mature = |coin: &Coin| {
            !coin.coinbase || next_height.saturating_sub(coin.height) >= COINBASE_MATURITY
        };

        let confirmed = self.coins.iter().filter(|(_, coin)| is_mature(coin));
        let confirmed = confirmed.map(|(outpoint, coin)| (*outpoint, &coin.output));
        let unconfirmed = self.mempool.iter().flat_map(|(id, tx)| outputs(*id, tx));
        let own = confirmed.chain(unconfirmed).filter(|(outpoint, output)| {
            output.script_pubkey.as_script() == script && !spent_in_mempool.contains(outpoint)
        });
        own.map(|(outpoint, output)| (outpoint, output.value.to_sat())).collect()
    }

    /// Validates a transaction and adds it to the mempool. A known transaction is accepted again.
    pub(crate) fn submit(&mut self, transaction: Transaction) -> Result<Txid, Refused> {
        let id = transaction.compute_txid();
        if self.confirmed.contains(&id) || self.mempool().any(|known| known == id) {
            return Ok(id);
        }

        let inputs = self.inputs(&transaction)?;
        self.check_lock_time(&transaction)?;
        let input_sat = total_sat(inputs.values());
        let output_sat = total_sat(transaction.output.iter());
        let Some(fee) = input_sat
            .zip(output_sat)
            .and_then(|(input_sat, output_sat)| input_sat.checked_sub(output_sat))
        else {
            return refused("bad-txns-in-belowout");
        };

        #[cfg(feature = "consensus")]
        verify_scripts(&transaction, &inputs)?;
        self.evict_conflicts(&transaction, fee)?;
        self.mempool.push((id, transaction));
        Ok(id)
    }

    /// The outputs that a transaction spends. Fails unless it may spend them in the next block.
    fn inputs(&self, transaction: &Transaction) -> Result<HashMap<OutPoint, TxOut>, Refused> {
        let next_height = self.height().saturating_add(1);
        let mut inputs = HashMap::new();
        for input in &transaction.input {
            let outpoint = input.previous_output;
            let (output, height) = match self.coins.get(&outpoint) {
                Some(coin)
                    if coin.coinbase
                        && next_height.saturating_sub(coin.height) < COINBASE_MATURITY =>
                {
                    return refused("bad-txns-premature-spend-of-coinbase");
                }
                Some(coin) => (coin.output.clone(), coin.height),
                None => match self.mempool_output(&outpoint) {
                    Some(output) => (output, next_height),
                    None => return refused(format!("bad-txns-inputs-missingorspent {outpoint}")),
                },
            };
            if let Some(bitcoin::relative::LockTime::Blocks(blocks)) =
                input.sequence.to_relative_lock_time()
                && transaction.version.0 >= 2
                && height.saturating_add(u32::from(blocks.value())) > next_height
            {
                return refused("non-BIP68-final");
            }
            if inputs.insert(outpoint, output).is_some() {
                return refused("bad-txns-inputs-duplicate");
            }
        }
        if inputs.is_empty() { refused("bad-txns-vin-empty") } else { Ok(inputs) }
    }

    fn check_lock_time(&self, transaction: &Transaction) -> Result<(), Refused> {
        let reached = match transaction.lock_time {
            LockTime::Blocks(height) => height.to_consensus_u32() <= self.height(),
            LockTime::Seconds(time) => time.to_consensus_u32() < self.median_time(),
        };
        let unlocked = transaction.input.iter().all(|input| input.sequence == Sequence::MAX);
        if reached || unlocked { Ok(()) } else { refused("bad-txns-nonfinal") }
    }

    /// Evicts the conflicting transactions if `fee` exceeds the sum of their fees, and fails
    /// otherwise.
    fn evict_conflicts(&mut self, transaction: &Transaction, fee: u64) -> Result<(), Refused> {
        let wanted: HashSet<OutPoint> = spent(transaction).collect();
        let conflicts =
            |(_, tx): &&(Txid, Transaction)| spent(tx).any(|outpoint| wanted.contains(&outpoint));
        let mut evicted: HashSet<Txid> =
            self.mempool.iter().filter(conflicts).map(|(id, _)| *id).collect();
        if evicted.is_empty() {
            return Ok(());
        }

        // Their descendants are evicted too. Parents come before their children, so one pass
        // suffices.
        for (id, tx) in &self.mempool {
            if spent(tx).any(|outpoint| evicted.contains(&outpoint.txid)) {
                evicted.insert(*id);
            }
        }
        let replaced = self.mempool.iter().filter(|(id, _)| evicted.contains(id));
        let replaced_fees = replaced.map(|(_, tx)| self.fee(tx)).fold(0, u64::saturating_add);
        if fee <= replaced_fees {
            return refused("txn-mempool-conflict");
        }

        self.mempool.retain(|(id, _)| !evicted.contains(id));
        Ok(())
    }

    fn mempool_output(&self, outpoint: &OutPoint) -> Option<TxOut> {
        let (_, parent) = self.mempool.iter().find(|(id, _)| *id == outpoint.txid)?;
        parent.output.get(usize::try_from(outpoint.vout).ok()?).cloned()
    }

    /// The fee of a transaction in the mempool, in sat.
    fn fee(&self, transaction: &Transaction) -> u64 {
        let value = |outpoint: OutPoint| {
            let coin = self.coins.get(&outpoint).map(|coin| coin.output.value);
            coin.or_else(|| self.mempool_output(&outpoint).map(|output| output.value))
        };
        let input_sat = spent(transaction).filter_map(value).map(bitcoin::Amount::to_sat);
        let output_sat = transaction.output.iter().map(|output| output.value.to_sat());
        input_sat
            .fold(0, u64::saturating_add)
            .saturating_sub(output_sat.fold(0, u64::saturating_add))
    }

    /// The median time past, with which timelocks are compared.
    fn median_time(&self) -> u32 {
        let newest = self.blocks.iter().rev().take(MEDIAN_SPAN);
        let mut times: Vec<u32> = newest.map(|block| block.header.time).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }
}

fn total_sat<'a>(mut outputs: impl Iterator<Item = &'a TxOut>) -> Option<u64> {
    outputs.try_fold(0_u64, |sum, output| sum.checked_add(output.value.to_sat()))
}

fn spent(transaction: &Transaction) -> impl Iterator<Item = OutPoint> {
    transaction.input.iter().map(|input| input.previous_output)
}

fn outputs(id: Txid, transaction: &Transaction) -> impl Iterator<Item = (OutPoint, &TxOut)> {
    let numbered = (0..).zip(&transaction.output);
    numbered.map(move |(number, output)| (OutPoint::new(id, number), output))
}

/// Checks each input with Bitcoin Core's script interpreter.
#[cfg(feature = "consensus")]
fn verify_scripts(
    transaction: &Transaction,
    spent: &HashMap<OutPoint, TxOut>,
) -> Result<(), Refused> {
    let serialized = bitcoin::consensus::serialize(transaction);

    for (index, input) in transaction.input.iter().enumerate() {
        let output = spent
            .get(&input.previous_output)
            .ok_or_else(|| Refused(format!("script: input {index} spends an unknown output")))?;
        let script = output.script_pubkey.as_bytes();
        bitcoinconsensus::verify(script, output.value.to_sat(), &serialized, None, index)
            .map_err(|error| Refused(format!("script: input {index}: {error}")))?;
    }
    Ok(())
}
