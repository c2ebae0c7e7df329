//! The words of the chain.

use serde::{Deserialize, Serialize};

/// What the chain can be asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum ChainRequest {
    /// Height of the newest block.
    Tip {},
    /// Answers once the chain is above this height, or after some seconds: the height.
    Wait {
        /// The height.
        above: u32,
    },
    /// One block, hex.
    Block {
        /// Its height.
        height: u32,
    },
    /// Takes a transaction for the next block.
    Submit {
        /// Hex.
        transaction: String,
    },
    /// Ids of the transactions that wait for a block.
    Waiting {},
    /// Makes blocks.
    Mine {
        /// How many.
        blocks: u32,
    },
    /// Pays from the miner's coins.
    Fund {
        /// To whom.
        outputs: Vec<TreasuryOutput>,
    },
    /// Unspent coins of a script.
    Coins {
        /// Hex.
        script: String,
    },
    /// Values of these outputs, nothing for one that is spent or was never there.
    Unspent {
        /// `txid:output` each.
        outputs: Vec<String>,
    },
    /// What exists, and what was refused.
    Audit {},
    /// End the process.
    Stop {},
}

/// A payment of the miner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreasuryOutput {
    /// Script, hex.
    pub script: String,
    /// Satoshi.
    pub sat: u64,
}

/// An unspent coin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coin {
    /// `txid:output`.
    pub output: String,
    /// Satoshi.
    pub sat: u64,
}

/// Answer of `audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainAudit {
    /// Newest block.
    pub height: u32,
    /// Made by blocks so far.
    pub minted_sat: u64,
    /// In all unspent outputs.
    pub unspent_sat: u64,
    /// Paid to miners by transactions.
    pub fees_sat: u64,
    /// Transactions that were refused, with the rule they broke; the last hundred.
    pub refused: Vec<String>,
    /// Whether scripts are verified.
    pub verifies_scripts: bool,
}
