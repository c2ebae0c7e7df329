//! The coins of a `debal-ldk node` behind the port that swaps use.

use crate::node::{LIMIT, LdkNode};
use async_trait::async_trait;
use bitcoin::consensus::encode::{deserialize_hex, serialize_hex};
use bitcoin::{Block, ScriptBuf, Transaction, TxOut};
use debal_htlc::{Error, Result};
use debal_protocol::htlc::Height;
use debal_swap::{Funding, Wallet};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// This chain has no market for fees. The rate is about what [`crate::wire::FUNDING_FEE_SAT`] is
/// for one input and two outputs: 2.6 sat a virtual byte.
const SAT_PER_KW: u64 = 650;

/// What a node is asked about its coins. Scripts, transactions and blocks are in hex.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "wallet", rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs)]
pub enum WalletRequest {
    /// Answer: the satoshi in coins that are not promised.
    Balance {},
    /// Answer: a signed transaction and its fee.
    Fund { script: String, sat: u64 },
    /// Frees the coins of such a transaction.
    Discard { transaction: String },
    /// Answer: its id.
    Publish { transaction: String },
    /// Answer: the block.
    Block { height: u32 },
}

fn refused(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}

impl LdkNode {
    async fn wallet<T: DeserializeOwned>(&self, request: WalletRequest) -> Result<T> {
        self.0.ask(&request, LIMIT).await.map_err(refused)
    }
}

#[async_trait]
impl Wallet for LdkNode {
    async fn spendable_sat(&self) -> Result<u64> {
        self.wallet(WalletRequest::Balance {}).await
    }

    async fn sat_per_kw(&self) -> Result<u64> {
        Ok(SAT_PER_KW)
    }

    async fn receive(&self) -> Result<ScriptBuf> {
        ScriptBuf::from_hex(&self.about().await.map_err(refused)?.wallet_script).map_err(refused)
    }

    async fn fund(&self, output: TxOut, _: u64) -> Result<Funding> {
        let (script, sat) = (output.script_pubkey.to_hex_string(), output.value.to_sat());
        let (hex, fee_sat): (String, _) = self.wallet(WalletRequest::Fund { script, sat }).await?;
        Ok(Funding { transaction: deserialize_hex(&hex).map_err(refused)?, fee_sat })
    }

    async fn discard(&self, transaction: &Transaction) -> Result<()> {
        self.wallet(WalletRequest::Discard { transaction: serialize_hex(transaction) }).await
    }

    async fn publish(&self, transaction: &Transaction) -> Result<()> {
        let transaction = serialize_hex(transaction);
        self.wallet::<String>(WalletRequest::Publish { transaction }).await.map(drop)
    }

    async fn block(&self, Height(height): Height) -> Result<Block> {
        let hex: String = self.wallet(WalletRequest::Block { height }).await?;
        deserialize_hex(&hex).map_err(refused)
    }
}
