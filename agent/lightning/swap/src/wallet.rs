//! The port to a Lightning node's wallet and its view of the chain.

use async_trait::async_trait;
use bitcoin::{Block, ScriptBuf, Transaction, TxOut};
use debal_htlc::Result;
use debal_protocol::htlc::Height;

/// A signed transaction that nobody has seen yet.
#[derive(Clone)]
pub struct Funding {
    /// The transaction.
    pub transaction: Transaction,
    /// What it pays the miner.
    pub fee_sat: u64,
}

/// What swaps ask of a node besides HTLCs. Any call fails while the node does not answer.
#[async_trait]
pub trait Wallet: Send + Sync {
    /// Confirmed coins, less what the node keeps for closing channels.
    async fn spendable_sat(&self) -> Result<u64>;

    /// What confirms within six blocks, sat per 1,000 weight units.
    async fn sat_per_kw(&self) -> Result<u64>;

    /// A script that pays this wallet.
    async fn receive(&self) -> Result<ScriptBuf>;

    /// Signs a transaction with this output and reserves its coins. **It must not publish it.**
    async fn fund(&self, output: TxOut, sat_per_kw: u64) -> Result<Funding>;

    /// Frees the coins of a transaction that will never be published.
    async fn discard(&self, transaction: &Transaction) -> Result<()>;

    /// Broadcasts. An error proves nothing: only blocks say what became of a transaction.
    async fn publish(&self, transaction: &Transaction) -> Result<()>;

    /// A block of the best chain.
    async fn block(&self, height: Height) -> Result<Block>;

    /// Whether the confirmed coins that no funding has reserved cover the node's own reserve for
    /// closing channels, and `sat` more.
    async fn has_confirmed(&self, sat: u64) -> Result<bool> {
        Ok(self.spendable_sat().await? >= sat)
    }

    /// Stores a swap's recovery note in the node. Repeatable. By default nothing is stored, and
    /// swaps cannot be recovered without their journal.
    async fn save_note(&self, id: [u8; 32], text: &str) -> Result<()> {
        let _ = (id, text);
        Ok(())
    }

    /// All stored notes. Other texts may be among them.
    async fn notes(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Removes a note, if it exists.
    async fn delete_note(&self, id: [u8; 32]) -> Result<()> {
        let _ = id;
        Ok(())
    }
}
