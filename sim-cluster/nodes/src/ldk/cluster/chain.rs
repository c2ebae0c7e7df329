//! The client of the regtest chain, for launchers, tests and nodes.

pub use debal_lightning::ldk::wire::TreasuryOutput;
use debal_lightning::ldk::wire::{ChainAudit, ChainRequest, Coin};
use debal_lightning::ldk::{CallError, Caller};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Longer than the chain's own timeout for [`Chain::wait`].
const TIMEOUT: Duration = Duration::from_secs(60);

/// A `debal-ldk chain` process.
#[derive(Debug)]
pub struct Chain(Caller);

impl Chain {
    /// The chain at `address`.
    ///
    /// # Errors
    /// The address is not a loopback address.
    pub fn new(address: SocketAddr, token: &Path) -> Result<Self, String> {
        Caller::new(address, token).map(Self)
    }

    /// Height of the newest block.
    pub async fn tip(&self) -> Result<u32, CallError> {
        self.0.ask(&ChainRequest::Tip {}, TIMEOUT).await
    }

    /// Waits until the height exceeds `above`, or for a few seconds, and returns the height.
    pub async fn wait(&self, above: u32) -> Result<u32, CallError> {
        self.0.ask(&ChainRequest::Wait { above }, TIMEOUT).await
    }

    /// A block in hex.
    pub async fn block(&self, height: u32) -> Result<String, CallError> {
        self.0.ask(&ChainRequest::Block { height }, TIMEOUT).await
    }

    /// Submits a transaction in hex, and returns its id.
    ///
    /// # Errors
    /// [`CallError::Refused`] names the rule that it breaks.
    pub async fn submit(&self, transaction: String) -> Result<String, CallError> {
        self.0.ask(&ChainRequest::Submit { transaction }, TIMEOUT).await
    }

    /// Mines blocks, and returns the new height.
    pub async fn mine(&self, blocks: u32) -> Result<u32, CallError> {
        self.0.call_once(&ChainRequest::Mine { blocks }, TIMEOUT).await
    }

    /// Pays from the miner's coins, and returns the fee in sat. The transaction is not mined yet.
    ///
    /// # Errors
    /// [`CallError::Refused`] if the miner has too little.
    pub async fn fund(&self, outputs: Vec<TreasuryOutput>) -> Result<u64, CallError> {
        self.0.call_once(&ChainRequest::Fund { outputs }, TIMEOUT).await
    }

    /// Unspent coins of a script.
    pub async fn coins(&self, script: String) -> Result<Vec<Coin>, CallError> {
        self.0.ask(&ChainRequest::Coins { script }, TIMEOUT).await
    }

    /// The value of each output in sat; `None` if it is spent or unknown.
    pub async fn unspent(&self, outputs: Vec<String>) -> Result<Vec<Option<u64>>, CallError> {
        self.0.ask(&ChainRequest::Unspent { outputs }, TIMEOUT).await
    }

    /// The chain's totals, and the transactions that it has refused.
    pub async fn audit(&self) -> Result<ChainAudit, CallError> {
        self.0.ask(&ChainRequest::Audit {}, TIMEOUT).await
    }
}
