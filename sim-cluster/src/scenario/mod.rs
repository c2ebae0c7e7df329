//! The networks and workloads that `sim-cluster run` ships.

pub(crate) mod economy;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// An epoch of a real group.
const REAL_EPOCH_MS: u64 = 600_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scenario {
    /// A constructed example: three businesses, six members and a competing hub
    Economy,
    /// A piece of a real graph, with a workload that options can change
    #[default]
    Mainnet,
}

impl Scenario {
    /// How much faster than real time the senders' scorers forget. At real speed, a sender that
    /// has drained a channel would not try it again within the run, even after a refill.
    pub(crate) fn clock_scale(self, epoch_ms: u64) -> u32 {
        match self {
            Self::Economy => u32::try_from(REAL_EPOCH_MS / epoch_ms.max(1)).unwrap_or(u32::MAX),
            Self::Mainnet => 1,
        }
    }
}
