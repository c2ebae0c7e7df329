//! The networks and workloads that `sim-cluster run` ships.

pub(crate) mod economy;
pub(crate) mod network;
pub(crate) mod routers;

use crate::group::{Goal, Preset};
use crate::nodes::Senders;
use crate::run::experiment::Arm;
use clap::ValueEnum;
use debal_plan::topology::{Channel, InboundFee, Policy};
use debal_types::ChannelId;
use rand::RngExt;
use serde::{Deserialize, Serialize};

/// An epoch of a real group.
pub(crate) const REAL_EPOCH_MS: u64 = 600_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scenario {
    /// A constructed example: four businesses, six members and a competing hub
    Economy,
    /// Eight generated nodes, all members, whose channels start one-sided
    Network,
    /// Six members with announced limits, and three customers that pay through them
    Routers,
    /// A piece of a real graph, with a workload that options can change
    #[default]
    Mainnet,
}

impl Scenario {
    pub(crate) const fn default_goal(self) -> Goal {
        match self {
            Self::Economy => Goal::Earnings,
            Self::Network | Self::Routers | Self::Mainnet => Goal::Balance,
        }
    }

    /// The settings that the agents get in an arm (a run with one way of rebalancing), beyond the
    /// defaults. By default, the goal `balance` covers only channels to members. An agent that
    /// rebalances alone has none, so its goal is extended to all channels.
    pub(crate) const fn preset(self, goal: Goal, arm: Arm) -> Option<Preset> {
        match (self, goal, arm) {
            (_, Goal::Balance, Arm::Alone) => Some(Preset::AllChannels),
            (Self::Network | Self::Routers, Goal::Balance, Arm::Together) => Some(Preset::Ring),
            _ => None,
        }
    }

    pub(crate) const fn default_senders(self) -> Senders {
        match self {
            Self::Network => Senders::Fixed,
            Self::Routers => Senders::Fresh,
            Self::Economy | Self::Mainnet => Senders::Retrying,
        }
    }

    /// The share of the run after which the scenario fails one hop of a cycle on purpose, so that
    /// the user sees a rollback. `None` if it fails none.
    pub(crate) const fn rollback_at(self) -> Option<f64> {
        match self {
            // Channels have drained by then.
            Self::Economy => Some(0.4),
            Self::Routers => Some(0.25),
            Self::Network | Self::Mainnet => None,
        }
    }
}

fn one_of<T: Copy>(choices: &[T], rng: &mut impl RngExt) -> T {
    choices[rng.random_range(0..choices.len())]
}

/// The channel at `position` of a scenario's graph.
fn generated_channel(
    position: usize,
    ends: [usize; 2],
    capacity_sat: u64,
    rates_ppm: [u32; 2],
) -> Channel {
    let policies = rates_ppm.map(|ppm| Policy {
        base_msat: 0,
        ppm,
        min_msat: 1_000,
        max_msat: capacity_sat * 1_000,
        cltv: 80,
        disabled: false,
    });
    let inbound = [InboundFee::default(); 2];
    Channel { id: ChannelId(position as u64 + 1), ends, capacity_sat, policies, inbound }
}

/// The factor by which the senders' route scorers are sped up, so that they forget earlier failures
/// sooner. At real speed, a sender that has drained a channel would not try it again within the
/// run, even after it was rebalanced.
pub(crate) fn clock_scale(epoch_ms: u64) -> u32 {
    u32::try_from(REAL_EPOCH_MS / epoch_ms.max(1)).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_goal_balance_covers_all_channels_of_a_lone_agent() {
        for scenario in Scenario::value_variants() {
            assert_eq!(scenario.preset(Goal::Balance, Arm::Alone), Some(Preset::AllChannels));
        }
    }
}
