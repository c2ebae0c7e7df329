//! The requests and responses of the `debal-ldk chain` process, which simulates the blockchain of a
//! test cluster.

use serde::{Deserialize, Serialize};

/// A request to the chain.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum ChainRequest {
    /// Returns the height.
    Tip {},
    /// Returns the height once it exceeds `above`, or after a few seconds.
    Wait {
        /// The height that the caller already knows.
        above: u32,
    },
    /// Returns one block, in hex.
    Block {
        /// The block's height.
        height: u32,
    },
    /// Adds a transaction to the mempool.
    Submit {
        /// The transaction, in hex.
        transaction: String,
    },
    /// Mines blocks.
    Mine {
        /// The number of blocks.
        blocks: u32,
    },
    /// Pays from the miner's coins.
    Fund {
        /// The outputs to create.
        outputs: Vec<TreasuryOutput>,
    },
    /// Lists the unspent coins of a script.
    Coins {
        /// The script, in hex.
        script: String,
    },
    /// Returns the value of each output, or `null` if it is spent or unknown.
    Unspent {
        /// The outputs, each as `txid:output`.
        outputs: Vec<String>,
    },
    /// Returns a [`ChainAudit`].
    Audit {},
}

/// An output that the miner pays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreasuryOutput {
    /// The script, in hex.
    pub script: String,
    /// The value.
    pub sat: u64,
}

/// An unspent coin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coin {
    /// `txid:output`.
    pub output: String,
    /// The value.
    pub sat: u64,
}

/// The response to `audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainAudit {
    /// The block height.
    pub height: u32,
    /// The total that blocks have created.
    pub minted_sat: u64,
    /// The total of all unspent outputs.
    pub unspent_sat: u64,
    /// The total of all transaction fees.
    pub fees_sat: u64,
    /// The last hundred refused transactions, each with the rule that it broke.
    pub refused: Vec<String>,
    /// Whether scripts are verified.
    pub verifies_scripts: bool,
}
