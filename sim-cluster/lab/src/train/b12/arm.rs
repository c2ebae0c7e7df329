//! The variants of DEBAL (the *arms*) that experiment B12 compares, and the settings of each.

use super::customers::Senders;
use super::options::{Members, Options};
use super::setup::Setup;
use super::world::add_wallets;
use crate::train::group::announced_limits::LimitRule;
use crate::train::group::balancing::{Lenders, Settings};
use crate::train::group::world::{World, key};
use crate::train::{Error, failure};
use clap::ValueEnum;
use debal_fees::announced::Rounding;
use debal_liquidity::GoalScope;
use debal_protocol::cycles::demand::Forecaster;
use debal_rebalance::group::Prior;
use std::str::FromStr;

/// A run of DEBAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Arm {
    /// No rebalancing, which always runs
    Off,
    /// Each member sends its own circular payments, without a group
    Alone,
    /// A group with the default settings, or those of --set; also called together
    #[value(alias = "together")]
    Default,

    /// The defaults, without a forecast of the demand
    Uniform,
    /// The defaults, with the members' counts as the forecast
    Counts,
    /// The defaults, with the customers' true demand as the forecast
    TrueDemand,
    /// The defaults, with the forecasts of --forecasts
    Table,
    /// The same, but each direction gets the forecasts of a random one
    Shuffled,
    /// A third of the nodes are members, and the GNN estimates the others' balances
    Gnn,
    /// The same with the rule "the dearer side is empty"
    Rule,
    /// The same with the fixed prior
    Fixed,
    /// The defaults, with announced limits
    Limits,
    /// The same, but no member pays to refill a channel with another member
    Unpaid,
    /// Announced limits without cycles
    LimitsOnly,
    /// Announced limits without cycles, rounded up as on nodes that also pay
    LimitsUp,
    /// Our model of Eclair's steps instead, also with --no-rivals
    Eclair,
}

impl Arm {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Off => super::NO_REBALANCING,
            Self::Alone => "lone agents",
            Self::Default => "DEBAL",
            Self::Table => "DEBAL, table",
            Self::Shuffled => "DEBAL, shuffled table",
            Self::Gnn => "GNN",
            Self::Rule => "one-line rule",
            Self::Fixed => "fixed prior",
            Self::Uniform => "DEBAL, no forecast",
            Self::Counts => "DEBAL, counts alone",
            Self::TrueDemand => "DEBAL, true demand",
            Self::Limits => "DEBAL, with limits",
            Self::Unpaid => "DEBAL, unpaid",
            Self::LimitsOnly => "limits alone",
            Self::LimitsUp => "limits, rounded up",
            Self::Eclair => "Eclair's steps, model",
        }
    }

    pub(super) const fn limit_rule(self, setup: &Setup) -> LimitRule {
        match self {
            Self::Limits | Self::Unpaid | Self::LimitsOnly => LimitRule::Debal(Rounding::Down),
            Self::LimitsUp => LimitRule::Debal(Rounding::Up),
            Self::Eclair => LimitRule::Eclair,
            Self::Off => LimitRule::Fixed,
            _ if setup.agents.announces_limits => LimitRule::Debal(Rounding::Down),
            _ => LimitRule::Fixed,
        }
    }

    pub(super) const fn rebalances(self) -> bool {
        !matches!(self, Self::Off | Self::LimitsOnly | Self::LimitsUp | Self::Eclair)
    }

    /// Whether the arm is one of the three that compare ways to estimate non-members' balances.
    const fn compares_priors(self) -> bool {
        matches!(self, Self::Gnn | Self::Rule | Self::Fixed)
    }

    /// Whether the arm takes its demand forecasts from the file of `--forecasts`.
    pub(super) const fn plans_with_table(self) -> bool {
        matches!(self, Self::Table | Self::Shuffled)
    }

    /// Whether the arm replaces the forecast that the settings select.
    pub(super) const fn has_own_forecast(self) -> bool {
        self.plans_with_table() || matches!(self, Self::Uniform | Self::Counts | Self::TrueDemand)
    }

    /// The network, the balances and the members with which the arm begins a run in which customers
    /// send payments.
    pub(super) fn start<'a>(self, setup: &'a Setup, options: &Options) -> Result<World<'a>, Error> {
        let members = if self.compares_priors() { Members::Third } else { options.members };
        let mut world = setup.group(options, members)?;
        if setup.senders == Senders::Wallets {
            add_wallets(&mut world);
        }
        Ok(world)
    }

    /// The starting state of a run without customers. All nodes are members, because the result is
    /// compared with exact solutions that can move every channel. Only the arms that compare priors
    /// keep their smaller group.
    pub(super) fn start_at_rest<'a>(
        self,
        setup: &'a Setup,
        options: &Options,
    ) -> Result<World<'a>, Error> {
        if self.compares_priors() {
            return setup.group(options, Members::Third);
        }
        Ok(setup.world(options))
    }

    fn settings(self, start: &World<'_>, setup: &Setup, options: &Options) -> Settings {
        let agents = &setup.agents;
        let mut settings =
            if self == Self::Alone { &agents.alone } else { &agents.together }.clone();
        let members = start.members.iter().copied().map(key);

        settings.pays_alone |= options.has_own_payments();
        if settings.policy.goal_scope == GoalScope::Members {
            settings.policy.members = members.clone().collect();
        }
        // A group of all nodes has no balance to estimate, and running the GNN takes time.
        if settings.has_group && start.members.len() == setup.graph.nodes.len() {
            settings.prior = Prior::Fixed;
        }
        // If balances and payments come from files, all seeds could give the same run. So the seed
        // also varies the choice of leaders.
        if options.has_cluster_network() {
            settings.leader_seed = setup.seed;
        }
        if let Some(given) = options.prices.iter().rfind(|given| given.arm == self) {
            settings.scoring.htlc_price = given.price;
        }

        match self {
            Self::Uniform => settings.scoring.forecaster = Some(Forecaster::Uniform),
            Self::Counts | Self::TrueDemand | Self::Table | Self::Shuffled => {
                settings.scoring.forecaster = Some(Forecaster::Counts)
            }
            Self::Gnn => settings.prior = Prior::Model,
            Self::Rule => settings.prior = Prior::DearerSideEmpty,
            Self::Fixed => settings.prior = Prior::Fixed,
            Self::Unpaid => settings.forbid_paying_for(members),
            Self::Off | Self::Alone | Self::Default => {}
            Self::Limits | Self::LimitsOnly | Self::LimitsUp | Self::Eclair => {}
        }
        settings
    }

    /// Starts the members' agents.
    pub(super) fn lenders<'a>(
        self,
        start: World<'a>,
        setup: &Setup,
        options: &Options,
    ) -> Result<Lenders<'a>, Error> {
        let settings = self.settings(&start, setup, options);
        Lenders::new(start, &settings)
    }
}

/// An override of the `htlc_price` in one arm's scoring, written as `ARM=PRICE`.
#[derive(Clone, Copy, Debug)]
pub(super) struct ArmPrice {
    pub(super) arm: Arm,
    price: u32,
}

impl FromStr for ArmPrice {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parsed = text.split_once('=').and_then(|(arm, price)| {
            Some(Self { arm: Arm::from_str(arm, true).ok()?, price: price.parse().ok()? })
        });
        parsed.ok_or_else(|| failure("write an arm and a whole number, such as uniform=200000"))
    }
}
