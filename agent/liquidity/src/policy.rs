//! The operator's modes, targets and limits.

use crate::budget::Budget;
use crate::capacity::{ByDirection, Role};
use crate::goal::GoalScope;
use crate::payback::PaybackLimits;
use crate::quote::Quote;
use crate::request::Thresholds;
use crate::settings::Settings;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Smallest circular payment, unless the operator sets another.
const MIN_PAYMENT_SAT: u64 = 50_000;
const DEFAULT_FLOOR_PPM: u32 = 500_000;

/// The handling of a rebalance that is worth its price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// The rebalance is only shown.
    #[default]
    Observe,
    /// The rebalance waits for the operator's approval, unless it is a free group cycle.
    Suggest,
    /// The rebalance is executed without approval.
    Act,
}

impl Mode {
    /// The mode of that name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Observe, Self::Suggest, Self::Act].into_iter().find(|mode| mode.name() == name)
    }

    /// The mode's name in the configuration and in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Observe => "observe",
            Self::Suggest => "suggest",
            Self::Act => "act",
        }
    }
}

/// The purpose of rebalancing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Goal {
    /// Fee income, net of all costs. Liquidity is bought and sold at its value.
    #[default]
    Earnings,
    /// Balanced channels. Every request is served, and trusted members lend to each other free of
    /// charge.
    Balance,
}

impl Goal {
    /// The goal of that name, in any letter case.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Earnings, Self::Balance];
        all.into_iter().find(|goal| goal.name().eq_ignore_ascii_case(name.trim()))
    }

    /// The goal's value in `rebalancing.goal`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Earnings => "earnings",
            Self::Balance => "balance",
        }
    }
}

/// Modes, targets and limits. Shares are in ppm of a channel's capacity. The default spends
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The mode of circular payments.
    pub mode: Mode,
    /// Local balance that a channel is rebalanced to.
    pub target_ppm: u32,
    /// Whether the operator has set that target. No payment then fills a channel beyond it.
    pub is_target_set: bool,
    /// Whether channels are rebalanced to that target even if no demand pays for it.
    pub enforce_target: bool,
    /// The thresholds at which the node and its channels request a rebalance.
    pub thresholds: Thresholds,
    /// Whether a channel is rebalanced because it has a request, at any price within the fee
    /// limits. Otherwise its expected demand must justify the price.
    pub serves_requests: bool,
    /// A channel this close to its target needs nothing.
    pub band_ppm: u32,
    /// The floor that the operator has set: the local balance below which no circular payment takes
    /// its source channel.
    pub floor_ppm: Option<u32>,
    /// Highest fee rate of a cycle or circular payment.
    pub fee_max_ppm: u32,
    /// The share of a rebalance's value that must remain after its cost.
    pub margin_ppm: u32,
    /// For this long after a rebalance, nothing moves back between the same two channels.
    pub cooldown_s: u64,
    /// The budget.
    pub limits: Budget,
    /// The limit on costs that forwards have not recovered.
    pub payback: PaybackLimits,
    /// The operator is warned when the node can send, or receive, less than this over all channels.
    /// `None` leaves the threshold to the agent.
    pub least_capacity_sat: ByDirection<Option<u64>>,
    /// Whether the node sends or receives payments of its own, if the operator has declared that.
    pub role: Option<Role>,
    /// The nodes that swaps out are paid to.
    pub swap_providers: Vec<NodeKey>,
    /// The purpose of rebalancing.
    pub goal: Goal,
    /// The channels that are refilled according to the goal `balance`.
    pub goal_scope: GoalScope,
    /// The trusted members of the group, if the goal's scope depends on them.
    pub members: BTreeSet<NodeKey>,
    /// The most that routing rebates to trusted members may cost in 30 days.
    pub rebate_fees_msat: u64,
    /// Values per channel and peer, which override the ones above.
    pub settings: Settings,
}

impl Policy {
    /// Whether a quote must be approved before it is executed.
    pub fn needs_approval(&self, quote: &Quote) -> bool {
        self.mode == Mode::Suggest && !quote.is_free_cycle()
    }

    /// The floor that applies where the income that a source channel loses is not weighed against
    /// the gain: in a rebalance towards a target, and in the offers to a group.
    pub fn unpriced_floor_ppm(&self) -> u32 {
        self.floor_ppm.unwrap_or(DEFAULT_FLOOR_PPM)
    }

    /// The smallest amount that is worth a payment.
    pub fn min_payment_sat(&self) -> u64 {
        self.settings.min_payment_sat.unwrap_or(MIN_PAYMENT_SAT)
    }
}
