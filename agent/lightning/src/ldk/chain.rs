//! The regtest chain as launchers, tests and nodes ask it.

pub use crate::ldk::wire::TreasuryOutput;
use crate::ldk::wire::{ChainAudit, ChainRequest, Coin};
use crate::ldk::{CallError, Caller};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Longer than the chain itself makes anybody wait.
const LIMIT: Duration = Duration::from_secs(60);

/// A `debal-ldk chain` process.
#[derive(Debug)]
pub struct Chain(Caller);

impl Chain {
    /// The chain at `address`.
    ///
    /// # Errors
    /// An address outside this machine.
    pub fn new(address: SocketAddr, token: &Path) -> Result<Self, String> {
        Caller::new(address, token).map(Self)
    }

    /// Height of the newest block.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn tip(&self) -> Result<u32, CallError> {
        self.0.ask(&ChainRequest::Tip {}, LIMIT).await
    }

    /// The height once it is above `above`, or after some seconds anyway.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn wait(&self, above: u32) -> Result<u32, CallError> {
        self.0.ask(&ChainRequest::Wait { above }, LIMIT).await
    }

    /// A block in hex.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn block(&self, height: u32) -> Result<String, CallError> {
        self.0.ask(&ChainRequest::Block { height }, LIMIT).await
    }

    /// Hands a transaction in and returns its id.
    ///
    /// # Errors
    /// [`CallError::Refused`] names the rule that it breaks.
    pub async fn submit(&self, transaction: String) -> Result<String, CallError> {
        self.0.ask(&ChainRequest::Submit { transaction }, LIMIT).await
    }

    /// Ids of the transactions that wait for a block.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn waiting(&self) -> Result<Vec<String>, CallError> {
        self.0.ask(&ChainRequest::Waiting {}, LIMIT).await
    }

    /// Makes blocks and returns the new height.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn mine(&self, blocks: u32) -> Result<u32, CallError> {
        self.0.ask_once(&ChainRequest::Mine { blocks }, LIMIT).await
    }

    /// Pays from the miner's coins; the transaction waits for a block. Returns its fee in satoshi.
    ///
    /// # Errors
    /// [`CallError::Refused`] if the miner has too little.
    pub async fn fund(&self, outputs: Vec<TreasuryOutput>) -> Result<u64, CallError> {
        self.0.ask_once(&ChainRequest::Fund { outputs }, LIMIT).await
    }

    /// Unspent coins of a script.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn coins(&self, script: String) -> Result<Vec<Coin>, CallError> {
        self.0.ask(&ChainRequest::Coins { script }, LIMIT).await
    }

    /// Satoshi in each of these outputs, nothing where there is none any more.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn unspent(&self, outputs: Vec<String>) -> Result<Vec<Option<u64>>, CallError> {
        self.0.ask(&ChainRequest::Unspent { outputs }, LIMIT).await
    }

    /// What exists on the chain.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn audit(&self) -> Result<ChainAudit, CallError> {
        self.0.ask(&ChainRequest::Audit {}, LIMIT).await
    }

    /// Ends the process.
    ///
    /// # Errors
    /// [`CallError`]; it may be gone before it answers.
    pub async fn stop(&self) -> Result<(), CallError> {
        self.0.ask(&ChainRequest::Stop {}, LIMIT).await
    }
}
