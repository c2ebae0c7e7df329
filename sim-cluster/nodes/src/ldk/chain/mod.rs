//! A regtest chain: real transactions in real blocks, made when somebody asks for them.
//!
//! It keeps the rules that decide who owns a coin: no double spend, timelocks, maturity, and with
//! the feature `consensus` every script by Bitcoin Core's own code. There are no reorganisations.

mod mine;
mod service;
#[cfg(test)]
mod tests;

pub(crate) use service::ChainService;

use bitcoin::absolute::LockTime;
use bitcoin::{Block, Network, OutPoint, Script, Sequence, Transaction, TxOut, Txid};
use std::collections::{BTreeMap, HashMap, HashSet};

/// Blocks before a miner may spend what a block gave it.
const MATURITY: u32 = 100;
/// Blocks whose times decide what time it is on the chain.
const MEDIAN_SPAN: usize = 11;

/// Why a transaction is not taken: the rule by the name that Bitcoin Core gives it.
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

/// Blocks, unspent coins, and transactions that wait.
#[derive(Debug)]
pub struct Chain {
    blocks: Vec<Block>,
    coins: HashMap<OutPoint, Coin>,
    /// In the order they came; a block takes them all.
    waiting: Vec<(Txid, Transaction)>,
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
    /// The first block and nothing else.
    #[must_use]
    pub fn new() -> Self {
        let genesis = bitcoin::constants::genesis_block(Network::Regtest);
        Self {
            blocks: vec![genesis],
            coins: HashMap::new(),
            waiting: Vec::new(),
            confirmed: HashSet::new(),
            minted_sat: 0,
            fees_sat: 0,
        }
    }

    /// Height of the newest block.
    #[must_use]
    pub fn height(&self) -> u32 {
        u32::try_from(self.blocks.len()).unwrap_or(u32::MAX).saturating_sub(1)
    }

    /// A block.
    #[must_use]
    pub fn block(&self, height: u32) -> Option<&Block> {
        self.blocks.get(usize::try_from(height).ok()?)
    }

    /// Transactions that wait for a block.
    pub fn waiting(&self) -> impl Iterator<Item = Txid> {
        self.waiting.iter().map(|(id, _)| *id)
    }

    /// Satoshi made by blocks, in unspent outputs, and paid to miners by transactions.
    #[must_use]
    pub(crate) fn sums_sat(&self) -> [u64; 3] {
        let unspent = self.coins.values().map(|coin| coin.output.value.to_sat());
        [self.minted_sat, unspent.fold(0, u64::saturating_add), self.fees_sat]
    }

    /// Satoshi in a confirmed output that nobody has spent.
    #[must_use]
    pub(crate) fn unspent_sat(&self, output: &OutPoint) -> Option<u64> {
        self.coins.get(output).map(|coin| coin.output.value.to_sat())
    }

    /// What a script can spend in the next block: in the same order every time.
    #[must_use]
    pub(crate) fn coins_of(&self, script: &Script) -> BTreeMap<OutPoint, u64> {
        let next = self.height().saturating_add(1);
        let taken: HashSet<OutPoint> = self.waiting.iter().flat_map(|(_, tx)| spent(tx)).collect();
        let ripe = |coin: &Coin| !coin.coinbase || next.saturating_sub(coin.height) >= MATURITY;
        let confirmed = self.coins.iter().filter(|(_, coin)| ripe(coin));
        let confirmed = confirmed.map(|(at, coin)| (*at, &coin.output));
        let new = self.waiting.iter().flat_map(|(id, tx)| outputs(*id, tx));
        let own = confirmed.chain(new).filter(|(at, output)| {
            output.script_pubkey.as_script() == script && !taken.contains(at)
        });
        own.map(|(at, output)| (at, output.value.to_sat())).collect()
    }

    /// Takes a transaction for the next block. Handing one in again changes nothing.
    ///
    /// # Errors
    /// [`Refused`] names the rule.
    pub(crate) fn submit(&mut self, transaction: Transaction) -> Result<Txid, Refused> {
        let id = transaction.compute_txid();
        if self.confirmed.contains(&id) || self.waiting().any(|known| known == id) {
            return Ok(id);
        }
        let inputs = self.inputs(&transaction)?;
        self.check_time(&transaction)?;
        let into = total_sat(inputs.values());
        let out = total_sat(transaction.output.iter());
        let Some(fee) = into.zip(out).and_then(|(into, out)| into.checked_sub(out)) else {
            return refused("bad-txns-in-belowout");
        };
        #[cfg(feature = "consensus")]
        verify_scripts(&transaction, &inputs)?;
        self.replace(&transaction, fee)?;
        self.waiting.push((id, transaction));
        Ok(id)
    }

    /// The outputs that a transaction spends, if it may spend them now.
    fn inputs(&self, transaction: &Transaction) -> Result<HashMap<OutPoint, TxOut>, Refused> {
        let next = self.height().saturating_add(1);
        let mut inputs = HashMap::new();
        for input in &transaction.input {
            let at = input.previous_output;
            let (output, height) = match self.coins.get(&at) {
                Some(coin) if coin.coinbase && next.saturating_sub(coin.height) < MATURITY => {
                    return refused("bad-txns-premature-spend-of-coinbase");
                }
                Some(coin) => (coin.output.clone(), coin.height),
                None => match self.waiting_output(&at) {
                    Some(output) => (output, next),
                    None => return refused(format!("bad-txns-inputs-missingorspent {at}")),
                },
            };
            if let Some(bitcoin::relative::LockTime::Blocks(blocks)) =
                input.sequence.to_relative_lock_time()
                && transaction.version.0 >= 2
                && height.saturating_add(u32::from(blocks.value())) > next
            {
                return refused("non-BIP68-final");
            }
            if inputs.insert(at, output).is_some() {
                return refused("bad-txns-inputs-duplicate");
            }
        }
        if inputs.is_empty() { refused("bad-txns-vin-empty") } else { Ok(inputs) }
    }

    fn check_time(&self, transaction: &Transaction) -> Result<(), Refused> {
        let reached = match transaction.lock_time {
            LockTime::Blocks(height) => height.to_consensus_u32() <= self.height(),
            LockTime::Seconds(time) => time.to_consensus_u32() < self.median_time(),
        };
        let unlocked = transaction.input.iter().all(|input| input.sequence == Sequence::MAX);
        if reached || unlocked { Ok(()) } else { refused("bad-txns-nonfinal") }
    }

    /// Makes room for a transaction that pays more than all it conflicts with.
    fn replace(&mut self, transaction: &Transaction, fee: u64) -> Result<(), Refused> {
        let wanted: HashSet<OutPoint> = spent(transaction).collect();
        let conflicts = |(_, tx): &&(Txid, Transaction)| spent(tx).any(|at| wanted.contains(&at));
        let mut gone: HashSet<Txid> =
            self.waiting.iter().filter(conflicts).map(|(id, _)| *id).collect();
        if gone.is_empty() {
            return Ok(());
        }
        // What spends a replaced transaction goes with it. Parents come before their children.
        for (id, tx) in &self.waiting {
            if spent(tx).any(|at| gone.contains(&at.txid)) {
                gone.insert(*id);
            }
        }
        let replaced = self.waiting.iter().filter(|(id, _)| gone.contains(id));
        let replaced_fees = replaced.map(|(_, tx)| self.fee(tx)).fold(0, u64::saturating_add);
        if fee <= replaced_fees {
            return refused("txn-mempool-conflict");
        }
        self.waiting.retain(|(id, _)| !gone.contains(id));
        Ok(())
    }

    fn waiting_output(&self, at: &OutPoint) -> Option<TxOut> {
        let (_, parent) = self.waiting.iter().find(|(id, _)| *id == at.txid)?;
        parent.output.get(usize::try_from(at.vout).ok()?).cloned()
    }

    /// What a waiting transaction pays the miner.
    fn fee(&self, transaction: &Transaction) -> u64 {
        let value = |at: OutPoint| {
            let coin = self.coins.get(&at).map(|coin| coin.output.value);
            coin.or_else(|| self.waiting_output(&at).map(|output| output.value))
        };
        let into = spent(transaction).filter_map(value).map(bitcoin::Amount::to_sat);
        let out = transaction.output.iter().map(|output| output.value.to_sat());
        into.fold(0, u64::saturating_add).saturating_sub(out.fold(0, u64::saturating_add))
    }

    /// The time that locks go by.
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
        bitcoinconsensus::verify(script, output.value.to_sat(), &serialized, index)
            .map_err(|error| Refused(format!("script: input {index}: {error}")))?;
    }
    Ok(())
}
