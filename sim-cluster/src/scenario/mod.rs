//! The networks and workloads that `sim-cluster run` ships.

pub(crate) mod economy;
pub(crate) mod network;

use crate::group::{Goal, Preset};
use crate::nodes::Senders;
use crate::run::experiment::Arm;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// An epoch of a real group.
const REAL_EPOCH_MS: u64 = 600_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scenario {
    /// A constructed example: four businesses, six members and a competing hub
    Economy,
    /// Eight generated nodes, all members, whose channels start one-sided
    Network,
    /// A piece of a real graph, with a workload that options can change
    #[default]
    Mainnet,
}

impl Scenario {
    pub(crate) const fn default_goal(self) -> Goal {
        match self {
            Self::Economy => Goal::Earnings,
            Self::Network | Self::Mainnet => Goal::Balance,
        }
    }

    /// A lone agent has no members, so a ring's scope would keep it from balancing any channel.
    pub(crate) const fn preset(self, goal: Goal, arm: Arm) -> Option<Preset> {
        match (self, goal, arm) {
            (Self::Economy, Goal::Earnings, _) => Some(Preset::LearnedPolicy),
            (Self::Network, Goal::Balance, Arm::Together) => Some(Preset::Ring),
            _ => None,
        }
    }

    pub(crate) const fn default_senders(self) -> Senders {
        match self {
            Self::Network => Senders::Fixed,
            Self::Economy | Self::Mainnet => Senders::Retrying,
        }
    }
}

/// How much faster than real time the senders' scorers forget. At real speed, a sender that has
/// drained a channel would not try it again within the run, even after it was rebalanced.
pub(crate) fn clock_scale(epoch_ms: u64) -> u32 {
    u32::try_from(REAL_EPOCH_MS / epoch_ms.max(1)).unwrap_or(u32::MAX).max(1)
}
