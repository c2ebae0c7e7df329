//! The chain's control API. Its miner's coins fund the nodes' wallets.

use super::{Chain, Refused};
use crate::ldk::serve::{Reply, Service, answer};
use bitcoin::absolute::LockTime;
use bitcoin::consensus::encode::{deserialize_hex, serialize_hex};
use bitcoin::transaction::Version;
use bitcoin::{
    Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Witness, opcodes::OP_TRUE,
};
use debal_lightning::ldk::wire::{ChainAudit, ChainRequest, Coin, Refusal, TreasuryOutput};
use std::collections::VecDeque;
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The blocks that are mined at the start, after which twenty coinbase outputs can be spent.
const INITIAL_BLOCKS: u32 = 119;
const MAX_BLOCKS_PER_REQUEST: u32 = 2_016;
const BLOCK_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The fee of the miner's own transactions, for each input and each output.
const FEE_PER_ITEM_SAT: u64 = 200;
const MAX_RECORDED_REFUSALS: usize = 100;

/// A chain that is shared between control connections.
#[derive(Debug)]
pub(crate) struct ChainService {
    state: Mutex<State>,
    tip: watch::Sender<u32>,
}

#[derive(Debug)]
struct State {
    chain: Chain,
    refused: VecDeque<String>,
}

impl Default for ChainService {
    fn default() -> Self {
        Self::new()
    }
}

impl ChainService {
    /// Creates a chain whose miner has spendable coins.
    #[must_use]
    pub fn new() -> Self {
        let mut chain = Chain::new();
        (0..INITIAL_BLOCKS).for_each(|_| chain.mine(&miner_script()));
        let tip = watch::Sender::new(chain.height());
        let state = Mutex::new(State { chain, refused: VecDeque::new() });
        Self { state, tip }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn execute(&self, request: ChainRequest) -> Result<serde_json::Value, Refusal> {
        if let ChainRequest::Wait { above } = request {
            let mut tip = self.tip.subscribe();
            // After the timeout, the response has the unchanged height.
            let _ =
                tokio::time::timeout(BLOCK_WAIT_TIMEOUT, tip.wait_for(|tip| *tip > above)).await;
            return answer(&*self.tip.borrow());
        }

        let mut state = self.lock();
        match request {
            ChainRequest::Tip {} | ChainRequest::Wait { .. } => answer(&state.chain.height()),
            ChainRequest::Block { height } => match state.chain.block(height) {
                Some(block) => answer(&serialize_hex(block)),
                None => refuse(format!("there is no block {height}")),
            },
            ChainRequest::Submit { transaction } => {
                let transaction = or_refuse(deserialize_hex(&transaction))?;
                answer(&state.submit(transaction)?)
            }
            ChainRequest::Mine { blocks } if blocks > MAX_BLOCKS_PER_REQUEST => refuse(format!(
                "cannot mine {blocks} blocks at once; the limit is {MAX_BLOCKS_PER_REQUEST}"
            )),
            ChainRequest::Mine { blocks } => {
                (0..blocks).for_each(|_| state.chain.mine(&miner_script()));
                let height = state.chain.height();
                self.tip.send_replace(height);
                answer(&height)
            }
            ChainRequest::Fund { outputs } => answer(&state.fund(&outputs)?),
            ChainRequest::Coins { script } => {
                let coins = state.chain.coins_of(&or_refuse(ScriptBuf::from_hex(&script))?);
                let coin =
                    |(outpoint, sat): (OutPoint, u64)| Coin { output: outpoint.to_string(), sat };
                answer(&coins.into_iter().map(coin).collect::<Vec<_>>())
            }
            ChainRequest::Unspent { outputs } => {
                let value = |text: &String| {
                    Ok(state.chain.unspent_sat(&or_refuse(OutPoint::from_str(text))?))
                };
                let values: Result<Vec<Option<u64>>, Refusal> = outputs.iter().map(value).collect();
                answer(&values?)
            }
            ChainRequest::Audit {} => answer(&state.audit()),
        }
    }
}

impl Service for ChainService {
    async fn handle(&self, line: &str) -> Reply {
        match serde_json::from_str(line) {
            Ok(request) => Reply::Once(self.execute(request).await),
            Err(error) => Reply::Once(refuse(error.to_string())),
        }
    }
}

impl State {
    fn submit(&mut self, transaction: Transaction) -> Result<String, Refusal> {
        let id = transaction.compute_txid();
        self.chain.submit(transaction).map(|id| id.to_string()).map_err(|Refused(rule)| {
            if self.refused.len() >= MAX_RECORDED_REFUSALS {
                self.refused.pop_front();
            }
            self.refused.push_back(format!("{id}: {rule}"));
            Refusal::Refused { message: rule }
        })
    }

    /// Pays `wanted` from the miner's coins, with the change going back to the miner. Returns the
    /// fee.
    fn fund(&mut self, wanted: &[TreasuryOutput]) -> Result<u64, Refusal> {
        let mut output = Vec::new();
        for TreasuryOutput { script, sat } in wanted {
            let script_pubkey = or_refuse(ScriptBuf::from_hex(script))?;
            output.push(TxOut { value: Amount::from_sat(*sat), script_pubkey });
        }

        let to_u64 = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let sum = wanted.iter().map(|output| output.sat).fold(0, u64::saturating_add);
        let mut input_sat = 0_u64;
        let mut input = Vec::new();
        let fee = |inputs: usize| {
            to_u64(inputs)
                .saturating_add(to_u64(wanted.len()).saturating_add(1))
                .saturating_mul(FEE_PER_ITEM_SAT)
        };

        for (previous_output, sat) in self.chain.coins_of(&miner_script()) {
            if input_sat >= sum.saturating_add(fee(input.len())) {
                break;
            }
            input_sat = input_sat.saturating_add(sat);
            let script_sig = ScriptBuf::new();
            let witness = Witness::new();
            input.push(TxIn { previous_output, script_sig, sequence: Sequence::MAX, witness });
        }

        let fee = fee(input.len());
        let Some(change_sat) = input_sat.checked_sub(sum.saturating_add(fee)) else {
            return refuse(format!(
                "the miner has {input_sat} sat, but needs {sum}; mine more blocks (a coinbase \
                 output matures after 100 blocks)"
            ));
        };

        output.push(TxOut { value: Amount::from_sat(change_sat), script_pubkey: miner_script() });
        let version = Version::TWO;
        let lock_time = LockTime::ZERO;
        self.submit(Transaction { version, lock_time, input, output }).map(|_| fee)
    }

    fn audit(&self) -> ChainAudit {
        let [minted_sat, unspent_sat, fees_sat] = self.chain.sums_sat();
        ChainAudit {
            height: self.chain.height(),
            minted_sat,
            unspent_sat,
            fees_sat,
            refused: self.refused.iter().cloned().collect(),
            verifies_scripts: cfg!(feature = "consensus"),
        }
    }
}

/// The miner's script, which anyone can spend. Only this service does so.
fn miner_script() -> ScriptBuf {
    bitcoin::script::Builder::new().push_opcode(OP_TRUE).into_script()
}

fn refuse<T>(message: String) -> Result<T, Refusal> {
    Err(Refusal::Refused { message })
}

fn or_refuse<T, E: std::fmt::Display>(result: Result<T, E>) -> Result<T, Refusal> {
    result.or_else(|error| refuse(error.to_string()))
}
