//! The variants of DEBAL that B12 compares.

use super::world::add_wallets;
use super::{Members, Options, Senders};
use crate::train::group::announced_limits::LimitRule;
use crate::train::group::balancing::{Lenders, Settings};
use crate::train::group::world::{Network, World, key};
use crate::train::{Error, failure};
use clap::ValueEnum;
use debal_fees::announced::Rounding;
use debal_liquidity::GoalScope;
use debal_protocol::cycles::demand::Forecaster;
use debal_rebalance::group::Prior;
use debal_types::NodeKey;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

/// `group.trusted_band`, as `debal ring keep --write` sets it.
const RING_BAND_PPM: u32 = 500_000;

/// A run of DEBAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Arm {
    /// The goal `balance`, with the default settings
    Default,

    /// The defaults, without a forecast of the demand
    Uniform,
    /// The defaults, with the members' counts as the forecast
    Counts,
    /// The defaults, with the customers' true demand as the forecast
    TrueDemand,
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
            Self::Default => "DEBAL",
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

    pub(super) const fn limit_rule(self) -> LimitRule {
        match self {
            Self::Limits | Self::Unpaid | Self::LimitsOnly => LimitRule::Debal(Rounding::Down),
            Self::LimitsUp => LimitRule::Debal(Rounding::Up),
            Self::Eclair => LimitRule::Eclair,
            _ => LimitRule::Fixed,
        }
    }

    pub(super) const fn has_cycles(self) -> bool {
        !matches!(self, Self::LimitsOnly | Self::LimitsUp | Self::Eclair)
    }

    const fn compares_priors(self) -> bool {
        matches!(self, Self::Gnn | Self::Rule | Self::Fixed)
    }

    /// The network, the balances and the members with which the arm begins.
    pub(super) fn start<'a>(
        self,
        piece: &'a Network,
        options: &Options,
        seed: u64,
    ) -> Result<World<'a>, Error> {
        let members = if self.compares_priors() { Members::Third } else { options.members };
        let mut world = members.select(options.start.world(piece, seed), seed)?;
        if options.senders == Senders::Wallets {
            add_wallets(&mut world);
        }
        Ok(world)
    }

    fn settings(self, start: &World<'_>, options: &Options) -> Settings {
        let mut settings = Settings {
            are_others_offline: false,
            pays_alone: options.own_payments,
            ..Settings::default()
        };
        let members = start.members.iter().copied().map(key);

        if options.members != Members::All {
            settings.prior = Prior::Model;
        }
        if options.members == Members::Ring {
            settings.policy.goal_scope = GoalScope::Members;
            settings.policy.members = members.clone().collect();
            settings.trusted_band_ppm = RING_BAND_PPM;
            settings.pays_alone = true;
        }
        if let Some(given) = options.prices.iter().rfind(|given| given.arm == self) {
            settings.scoring.htlc_price = given.price;
        }

        match self {
            Self::Uniform => settings.scoring.forecaster = Some(Forecaster::Uniform),
            Self::Counts | Self::TrueDemand => {
                settings.scoring.forecaster = Some(Forecaster::Counts)
            }
            Self::Gnn => settings.prior = Prior::Model,
            Self::Rule => settings.prior = Prior::DearerSideEmpty,
            Self::Fixed => settings.prior = Prior::Fixed,
            Self::Unpaid => settings.forbid_paying_for(members),
            Self::Default | Self::Limits | Self::LimitsOnly | Self::LimitsUp | Self::Eclair => {}
        }
        settings
    }

    /// Starts the members' agents. If given, `exact_forwards` replace their own counts of forwards.
    pub(super) fn lenders<'a>(
        self,
        start: World<'a>,
        options: &Options,
        exact_forwards: Option<BTreeMap<[NodeKey; 2], u32>>,
    ) -> Result<Lenders<'a>, Error> {
        let mut settings = self.settings(&start, options);
        settings.scoring.exact_forwards = exact_forwards.map(Arc::new);
        Lenders::new(start, &settings)
    }
}

/// The price of an HTLC in one arm.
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
