//! The on-chain wallet of a model node. It outlives the agent and its journal.

use super::chain::{Chain, input, pay_to, transaction, wallet_script};
use async_trait::async_trait;
use bitcoin::{Amount, Block, OutPoint, ScriptBuf, Transaction, TxOut};
use debal_htlc::{Error, Result};
use debal_protocol::htlc::Height;
use debal_swap::{Funding, Wallet};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const FUNDING_WEIGHT: u64 = 616;
const LEASE_BLOCKS: u32 = 2;

pub(super) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) struct ModelWallet {
    member: usize,
    chain: Arc<Mutex<Chain>>,
    /// The fee estimate as a percentage of the rate that miners require.
    estimate_percent: u64,
    /// The number of blocks that the node keeps.
    keeps: u32,
    leases: Mutex<BTreeMap<OutPoint, u32>>,
    notes: Mutex<BTreeMap<[u8; 32], String>>,
}

impl ModelWallet {
    pub(super) fn new(
        member: usize,
        chain: Arc<Mutex<Chain>>,
        estimate_percent: u64,
        keeps: u32,
    ) -> Self {
        let (leases, notes) = Default::default();
        Self { member, chain, estimate_percent, keeps, leases, notes }
    }

    fn free_coins(&self) -> Vec<(OutPoint, Amount)> {
        let (chain, leases) = (lock(&self.chain), lock(&self.leases));
        let leased = |coin| leases.get(&coin).is_some_and(|until| chain.height() < *until);
        let mut coins = chain.coins(&wallet_script(self.member));
        coins.retain(|(coin, _)| !leased(*coin) && chain.spender(*coin).is_none());
        coins
    }
}

#[async_trait]
impl Wallet for ModelWallet {
    async fn spendable_sat(&self) -> Result<u64> {
        Ok(self.free_coins().iter().map(|(_, value)| value.to_sat()).sum())
    }

    async fn sat_per_kw(&self) -> Result<u64> {
        Ok(lock(&self.chain).rate * self.estimate_percent / 100)
    }

    async fn receive(&self) -> Result<ScriptBuf> {
        Ok(wallet_script(self.member))
    }

    async fn fund(&self, output: TxOut, sat_per_kw: u64) -> Result<Funding> {
        let fee_sat = FUNDING_WEIGHT * sat_per_kw / 1_000;
        let largest = self.free_coins().into_iter().max_by_key(|(_, value)| *value);
        let change = largest.and_then(|(coin, value)| {
            Some((coin, value.to_sat().checked_sub(output.value.to_sat() + fee_sat)?))
        });
        let (coin, change_sat) = change.ok_or(Error::Refused("insufficient funds".to_owned()))?;
        let until = lock(&self.chain).height() + LEASE_BLOCKS;
        lock(&self.leases).insert(coin, until);
        let transaction = transaction(coin, vec![pay_to(self.member, change_sat), output]);
        Ok(Funding { transaction, fee_sat })
    }

    async fn discard(&self, transaction: &Transaction) -> Result<()> {
        lock(&self.leases).remove(&input(transaction));
        Ok(())
    }

    async fn publish(&self, transaction: &Transaction) -> Result<()> {
        lock(&self.chain).submit(transaction).map_err(|rule| Error::Refused(rule.to_owned()))
    }

    async fn block(&self, Height(height): Height) -> Result<Block> {
        let chain = lock(&self.chain);
        let kept = chain.height().saturating_sub(height) < self.keeps;
        let block = chain.block(height).filter(|_| kept).cloned();
        block.ok_or_else(|| Error::Refused("block not available".to_owned()))
    }

    async fn save_note(&self, id: [u8; 32], text: &str) -> Result<()> {
        lock(&self.notes).insert(id, text.to_owned());
        Ok(())
    }

    async fn notes(&self) -> Result<Vec<String>> {
        Ok(lock(&self.notes).values().cloned().collect())
    }

    async fn delete_note(&self, id: [u8; 32]) -> Result<()> {
        lock(&self.notes).remove(&id);
        Ok(())
    }
}
