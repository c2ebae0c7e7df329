//! Runs the strategy of the section that applies, which gives a [`Proposal`].
//!
//! A strategy that fails has no effect, so the channel stays unchanged.

mod advised;
mod inbound;
mod original;
mod superset;

pub(crate) use inbound::{MODES, table_has_discount};
pub(crate) use superset::DEFAULT_FLOW_PERIOD_S;

use crate::breaker::RequestedLimit;
use crate::criteria::ChannelContext;
use crate::decision::{RollbackKeys, Safety, Target};
use crate::fault::{Fault, Place};
use crate::names::{Property, Strategy};
use crate::select::Settings;
use crate::state::UnsupportedFeature;

/// A strategy's result, before the thresholds and the channel's limits are applied.
#[derive(Debug, Clone, Default)]
pub(crate) struct Proposal {
    pub target: Target,
    /// The intended sum of the inbound and outbound rates, from which the inbound rate is derived.
    pub inbound_level_ppm: Option<i128>,
    /// The circuit breaker's limit; `None` leaves it unchanged.
    pub breaker: Option<RequestedLimit>,
    /// The smallest change of the rate that justifies an update, in ppm; `None` uses the configured
    /// one.
    pub fee_delta: Option<i128>,
    /// The strategy's reasoning, for the explanation.
    pub notes: Vec<String>,
    /// The rate that the strategy aims at, before `max_fee_ppm_step` limits the change. It is
    /// `None` for strategies that ignore that key.
    pub final_fee_ppm: Option<i128>,
    /// Whether the rate is sent even if it changes by less than `fee_delta`.
    pub is_fee_due: bool,
    /// The rollback settings of an included file.
    pub rollback: RollbackKeys,
}

impl Proposal {
    /// The rate that the strategy aims at, before `max_fee_ppm_step`.
    fn unlimited_fee_ppm(&self) -> Option<i128> {
        self.final_fee_ppm.or(self.target.fee_ppm)
    }
}

/// The inputs of a strategy for one channel.
pub(crate) struct StrategyContext<'a> {
    pub settings: Settings<'a>,
    pub subject: &'a ChannelContext<'a>,
    /// The section's position, for errors.
    pub place: &'a Place,
}

impl StrategyContext<'_> {
    /// An error that is reported at the section's header.
    fn fault(&self, message: impl Into<String>) -> Fault {
        Fault::new(self.place, message)
    }

    fn integer(&self, property: Property) -> Result<Option<i128>, Fault> {
        self.settings.integer(property)
    }

    fn float_or(&self, property: Property, otherwise: f64) -> Result<f64, Fault> {
        Ok(self.settings.float(property)?.unwrap_or(otherwise))
    }

    /// Runs a strategy. `use_config` is passed here only if no section of the included file
    /// matches.
    pub fn propose(&self, strategy: Strategy) -> Result<Proposal, Fault> {
        let mut proposal = match strategy {
            Strategy::Ignore => return Ok(Proposal::default()),
            Strategy::IgnoreFees | Strategy::UseConfig => Proposal::default(),
            Strategy::Disable => return self.disable(),
            Strategy::Static => self.static_proposal(
                self.integer(Property::Fee)?,
                self.integer(Property::InboundFee)?,
            )?,
            Strategy::Proportional => self.proportional()?,
            Strategy::MatchPeer => self.match_peer()?,
            Strategy::Cost => self.cost()?,
            Strategy::OnchainFee => self.onchain_fee()?,
            Strategy::BalanceBased => self.balance_based()?,
            Strategy::FlowBased => self.flow_based()?,
            Strategy::InboundDiscount => self.inbound_discount()?,
            Strategy::RevenueMax => self.revenue_max()?,
            Strategy::CostRecovery => self.cost_recovery()?,
        };
        self.add_limits(&mut proposal)?;
        Ok(proposal)
    }

    /// The proposal of `static`, with the given outbound and inbound rates.
    fn static_proposal(&self, fee: Option<i128>, inbound: Option<i128>) -> Result<Proposal, Fault> {
        Ok(Proposal {
            target: Target {
                base_fee_msat: self.integer(Property::BaseFee)?,
                fee_ppm: fee,
                inbound_base_fee_msat: self.integer(Property::InboundBaseFee)?,
                inbound_fee_ppm: inbound,
                ..Target::default()
            },
            inbound_level_ppm: self.integer(Property::InboundLevel)?,
            ..Proposal::default()
        })
    }

    /// Adds the settings other than fees, which all strategies but `ignore` and `disable` apply.
    fn add_limits(&self, proposal: &mut Proposal) -> Result<(), Fault> {
        let target = &mut proposal.target;
        target.min_htlc_msat = self.integer(Property::MinHtlc)?;
        target.max_htlc_msat = self.max_htlc(&mut proposal.notes)?;
        target.time_lock_delta = self.integer(Property::TimeLockDelta)?;
        target.disabled = Some(false);
        proposal.breaker = Some(self.breaker()?);
        Ok(())
    }

    /// The maximum HTLC from `max_htlc_msat` and `max_htlc_msat_ratio`; the lower if both are set.
    fn max_htlc(&self, notes: &mut Vec<String>) -> Result<Option<i128>, Fault> {
        let fixed_msat = self.integer(Property::MaxHtlc)?;
        let ratio = self.settings.float(Property::MaxHtlcRatio)?.unwrap_or(0.0);
        if ratio == 0.0 {
            return Ok(fixed_msat);
        }

        // As in charge-lnd, NaN counts as 1.
        let ratio = if ratio.is_nan() { 1.0 } else { ratio.clamp(0.0, 1.0) };
        let channel = self.subject.channel;
        // The amount that we can never send is our own reserve, not the peer's.
        let usable_sat = i128::from(channel.funds.capacity)
            - i128::from(channel.local_constraints.chan_reserve_sat);
        let share_msat =
            crate::number::truncate(ratio * usable_sat as f64 * 1000.0).unwrap_or_default();
        if share_msat == 0 && ratio > 0.0 {
            // The node reads 0 as "unchanged", so every run would send the update again.
            notes.push(
                "max_htlc_msat_ratio rounds to 0, which cannot be set; left unchanged".to_owned(),
            );
            return Ok(None);
        }

        Ok(Some(match fixed_msat {
            None | Some(0) => share_msat,
            Some(fixed_msat) => share_msat.min(fixed_msat),
        }))
    }

    fn breaker(&self) -> Result<RequestedLimit, Fault> {
        Ok(RequestedLimit {
            max_hourly_rate: self.integer(Property::BreakerHourlyRate)?,
            max_pending: self.integer(Property::BreakerPending)?,
            mode: self.integer(Property::BreakerMode)?,
            clear: self.settings.flag(Property::BreakerClear),
        })
    }

    fn disable(&self) -> Result<Proposal, Fault> {
        if self.subject.facts.lacks(UnsupportedFeature::Switch) {
            return Err(self.fault("strategy disable: this node cannot disable a channel"));
        }
        if !self.subject.facts.at_least(0, 13) {
            return Err(self.fault("strategy disable needs LND 0.13 or newer"));
        }
        let target = Target { disabled: Some(true), ..Target::default() };
        Ok(Proposal { target, breaker: Some(self.breaker()?), ..Proposal::default() })
    }

    /// The keys of automatic rollback, as far as they are set.
    pub(crate) fn rollback_keys(&self) -> Result<RollbackKeys, Fault> {
        let threshold = self.settings.float(Property::RollbackThreshold)?;
        if threshold.is_some_and(|threshold| !(0.0..=1.0).contains(&threshold)) {
            return Err(self.fault("rollback_threshold is not between 0 and 1"));
        }
        Ok(RollbackKeys { enabled: self.settings.flag(Property::EnableAutoRollback), threshold })
    }

    /// The settings for learning and rollback, with their defaults.
    pub fn safety(&self, keys: RollbackKeys) -> Safety {
        Safety {
            learning_enabled: self.learns(),
            enable_auto_rollback: keys.enabled.unwrap_or(false),
            rollback_threshold: keys.threshold.unwrap_or(Safety::default().rollback_threshold),
        }
    }
}
