//! The chain behind a socket, with a miner whose coins pay for everything that is tried here.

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

/// Blocks at the start: so many that twenty rewards can be spent.
const FIRST_BLOCKS: u32 = 119;
/// Most blocks of one request.
const BLOCKS_MAX: u32 = 2_016;
/// Longest wait for a block.
const WAIT: Duration = Duration::from_secs(10);
/// What the miner's own transactions pay, satoshi for each input and output.
const FEE_EACH_SAT: u64 = 200;
/// Refused transactions that are remembered.
const REFUSED_KEPT: usize = 100;

/// A chain that many may ask.
#[derive(Debug)]
pub(crate) struct ChainService {
    state: Mutex<State>,
    tip: watch::Sender<u32>,
    stop: watch::Sender<bool>,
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
    /// A chain whose miner can pay.
    #[must_use]
    pub fn new() -> Self {
        let mut chain = Chain::new();
        (0..FIRST_BLOCKS).for_each(|_| chain.mine(&miner()));
        let tip = watch::Sender::new(chain.height());
        let state = Mutex::new(State { chain, refused: VecDeque::new() });
        Self { state, tip, stop: watch::Sender::new(false) }
    }

    /// Returns once somebody asked the process to end.
    pub async fn stopped(&self) {
        let mut stop = self.stop.subscribe();
        // The sender lives as long as `self`.
        let _ = stop.wait_for(|stop| *stop).await;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn act(&self, request: ChainRequest) -> Result<serde_json::Value, Refusal> {
        if let ChainRequest::Wait { above } = request {
            let mut tip = self.tip.subscribe();
            // After the time the old height is an answer too.
            let _ = tokio::time::timeout(WAIT, tip.wait_for(|tip| *tip > above)).await;
            return answer(&*self.tip.borrow());
        }
        let mut state = self.lock();
        match request {
            ChainRequest::Tip {} | ChainRequest::Wait { .. } => answer(&state.chain.height()),
            ChainRequest::Block { height } => match state.chain.block(height) {
                Some(block) => answer(&serialize_hex(block)),
                None => no(format!("there is no block {height}")),
            },
            ChainRequest::Submit { transaction } => {
                let transaction = parsed(deserialize_hex(&transaction))?;
                answer(&state.submit(transaction)?)
            }
            ChainRequest::Waiting {} => {
                answer(&state.chain.waiting().map(|id| id.to_string()).collect::<Vec<_>>())
            }
            ChainRequest::Mine { blocks } if blocks > BLOCKS_MAX => {
                no(format!("cannot mine {blocks} blocks at once; the limit is {BLOCKS_MAX}"))
            }
            ChainRequest::Mine { blocks } => {
                (0..blocks).for_each(|_| state.chain.mine(&miner()));
                let height = state.chain.height();
                self.tip.send_replace(height);
                answer(&height)
            }
            ChainRequest::Fund { outputs } => answer(&state.fund(&outputs)?),
            ChainRequest::Coins { script } => {
                let coins = state.chain.coins_of(&parsed(ScriptBuf::from_hex(&script))?);
                let coin = |(at, sat): (OutPoint, u64)| Coin { output: at.to_string(), sat };
                answer(&coins.into_iter().map(coin).collect::<Vec<_>>())
            }
            ChainRequest::Unspent { outputs } => {
                let value =
                    |text: &String| Ok(state.chain.unspent_sat(&parsed(OutPoint::from_str(text))?));
                let values: Result<Vec<Option<u64>>, Refusal> = outputs.iter().map(value).collect();
                answer(&values?)
            }
            ChainRequest::Audit {} => answer(&state.audit()),
            ChainRequest::Stop {} => {
                self.stop.send_replace(true);
                answer(&())
            }
        }
    }
}

impl Service for ChainService {
    async fn handle(&self, line: &str) -> Reply {
        match serde_json::from_str(line) {
            Ok(request) => Reply::Once(self.act(request).await),
            Err(error) => Reply::Once(no(error.to_string())),
        }
    }
}

impl State {
    fn submit(&mut self, transaction: Transaction) -> Result<String, Refusal> {
        let id = transaction.compute_txid();
        self.chain.submit(transaction).map(|id| id.to_string()).map_err(|Refused(rule)| {
            if self.refused.len() >= REFUSED_KEPT {
                self.refused.pop_front();
            }
            self.refused.push_back(format!("{id}: {rule}"));
            Refusal::Refused { message: rule }
        })
    }

    /// Pays from the miner's oldest coins; what is left goes back to the miner.
    fn fund(&mut self, wanted: &[TreasuryOutput]) -> Result<u64, Refusal> {
        let mut output = Vec::new();
        for TreasuryOutput { script, sat } in wanted {
            let script_pubkey = parsed(ScriptBuf::from_hex(script))?;
            output.push(TxOut { value: Amount::from_sat(*sat), script_pubkey });
        }
        let each = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let sum = wanted.iter().map(|output| output.sat).fold(0, u64::saturating_add);
        let (mut have, mut input) = (0_u64, Vec::new());
        let fee = |inputs: usize| {
            each(inputs)
                .saturating_add(each(wanted.len()).saturating_add(1))
                .saturating_mul(FEE_EACH_SAT)
        };
        for (previous_output, sat) in self.chain.coins_of(&miner()) {
            if have >= sum.saturating_add(fee(input.len())) {
                break;
            }
            have = have.saturating_add(sat);
            let (script_sig, witness) = (ScriptBuf::new(), Witness::new());
            input.push(TxIn { previous_output, script_sig, sequence: Sequence::MAX, witness });
        }
        let fee = fee(input.len());
        let Some(left) = have.checked_sub(sum.saturating_add(fee)) else {
            return no(format!(
                "the miner has {have} sat, but needs {sum}; mine more blocks (a coinbase output \
                 matures after 100 blocks)"
            ));
        };
        output.push(TxOut { value: Amount::from_sat(left), script_pubkey: miner() });
        let (version, lock_time) = (Version::TWO, LockTime::ZERO);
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

/// Anybody can spend the miner's coins: on this chain only this service is asked to.
fn miner() -> ScriptBuf {
    bitcoin::script::Builder::new().push_opcode(OP_TRUE).into_script()
}

fn no<T>(message: String) -> Result<T, Refusal> {
    Err(Refusal::Refused { message })
}

fn parsed<T, E: std::fmt::Display>(result: Result<T, E>) -> Result<T, Refusal> {
    result.or_else(|error| no(error.to_string()))
}
