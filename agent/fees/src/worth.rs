//! Estimates the fees gained by moving liquidity into or out of our side of a channel.
//!
//! The rules' fee rate depends on the balance: a refill lowers it, and draining raises it. The
//! estimate therefore simulates the channel over a horizon, and prices each step at the rate for
//! its balance. Using the current rate instead would pay for refills that the node's own rules then
//! sell below cost.

use crate::advice::{Advice, AdviceRequest, Adviser};
use crate::decision::{Decision, PolicyUpdate};
use crate::evaluate::decide;
use crate::facts::Facts;
use crate::learn::HOUR_S;
use crate::learned::Curves;
use crate::rules::Rules;
use crate::state::{Channel, NodeState};
use std::cell::RefCell;

/// The number of steps in the horizon. The rules are evaluated once per step.
const STEPS: i128 = 8;
const DAY_H: i128 = 24;
const MILLION: i128 = 1_000_000;
/// No real channel is larger, and this limit keeps the arithmetic well within 128 bits.
const AMOUNT_MAX_MSAT: i64 = 1 << 61;

/// The expected demand on a channel, including what it cannot serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Demand {
    /// The outgoing demand.
    pub out_msat_per_day: u64,
    /// The incoming demand.
    pub in_msat_per_day: u64,
}

/// A change of a channel's balance that is to be valued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The channel.
    pub chan_id: u64,
    /// The amount added to our side; negative if it leaves.
    pub amount_msat: i64,
    /// The channel's expected demand.
    pub demand: Demand,
    /// The horizon of the simulation, from 1 to 8,760 hours.
    pub horizon_h: u32,
}

/// The value of a [`Move`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Worth {
    /// The rules' fee rate before the move.
    pub fee_before_ppm: i64,
    /// The rules' fee rate directly after the move.
    pub fee_after_ppm: i64,
    /// The amount forwarded within the horizon without the move.
    pub served_before_msat: i64,
    /// The amount forwarded within the horizon with the move.
    pub served_after_msat: i64,
    /// The additional fees earned within the horizon, without base fees.
    pub gain_msat: i64,
    /// The gain relative to the amount moved.
    pub gain_ppm: i64,
    /// The hours until the channel is empty after the move; `None` if it lasts for the whole
    /// horizon.
    pub empty_after_h: Option<u32>,
}

/// The reason why a move cannot be valued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WorthError {
    /// The state has no such channel.
    #[error("the state has no channel {0}")]
    NoChannel(u64),
    /// The amount is zero, or does not fit into the channel.
    #[error("cannot move {amount_msat} msat: the channel has {local_msat} of {capacity_msat} msat")]
    Amount {
        /// The requested amount.
        amount_msat: i64,
        /// Our balance.
        local_msat: i64,
        /// The channel's capacity.
        capacity_msat: i64,
    },
    /// The rules give an error for the channel.
    #[error("the rules set no fee for channel {chan_id}: {why}")]
    Rules {
        /// The channel.
        chan_id: u64,
        /// The error's message.
        why: String,
    },
    /// The horizon is out of range.
    #[error("the horizon must be 1 to 8760 hours, not {0}")]
    Horizon(u32),
}

/// A channel's mean demand in the last `days`. Forwards that failed for lack of balance count too,
/// because an empty channel would otherwise seem to have no demand.
pub fn observed_demand(state: &NodeState, chan_id: u64, days: u32) -> Demand {
    let from_s = state.node.now.saturating_sub(i64::from(days) * 24 * HOUR_S);
    let is_recent = |at_s: i64| at_s >= from_s && at_s <= state.node.now;
    let mut out_msat = 0i128;
    let mut in_msat = 0i128;

    for forward in state.node.forwards.iter().filter(|forward| is_recent(forward.timestamp)) {
        if forward.chan_id_out == chan_id {
            out_msat += i128::from(forward.amt_out_sat) * 1_000;
        }
        if forward.chan_id_in == chan_id {
            in_msat += i128::from(forward.amt_in_sat) * 1_000;
        }
    }
    for failed in state.node.failed_forwards.iter().filter(|failed| is_recent(failed.timestamp)) {
        if failed.chan_id_out == chan_id {
            out_msat += i128::from(failed.amt_msat);
        }
    }
    demand(out_msat, in_msat, days)
}

fn demand(out_msat: i128, in_msat: i128, days: u32) -> Demand {
    let daily = |sum: i128| {
        let per_day = sum.max(0).checked_div(i128::from(days)).unwrap_or(0);
        u64::try_from(per_day).unwrap_or(u64::MAX)
    };
    Demand { out_msat_per_day: daily(out_msat), in_msat_per_day: daily(in_msat) }
}

/// Values one move. For many, use one [`Valuation`].
///
/// # Errors
/// [`WorthError`]: an unknown channel, an invalid amount or horizon, or an error in the rules.
pub fn worth(rules: &Rules, state: &NodeState, request: &Move) -> Result<Worth, WorthError> {
    Valuation::new(rules, state).worth(request)
}

/// The individual forwards through one channel in a period, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Activity {
    /// Forwards out of our end.
    pub sent_msat: Vec<u64>,
    /// Forwards into our end.
    pub received_msat: Vec<u64>,
    /// Forwards out that failed for lack of balance: Unix seconds and msat.
    pub failed: Vec<(i64, u64)>,
}

/// Values many moves on one node, whose channels and forwards are indexed only once.
pub struct Valuation<'a> {
    pricing: Pricing<'a>,
    /// The node's index. To evaluate the rules at another balance, the peer's totals in it are
    /// changed and then restored, which is why it is in a `RefCell`.
    facts: RefCell<Facts<'a>>,
}

impl<'a> Valuation<'a> {
    /// Indexes a node.
    #[must_use]
    pub fn new(rules: &'a Rules, state: &'a NodeState) -> Self {
        Self { pricing: Pricing { rules, curves: None }, facts: RefCell::new(Facts::new(state)) }
    }

    /// Makes the valuation use the learned curves of rate over balance, for channels that have one.
    #[must_use]
    pub fn with_curves(mut self, curves: &'a Curves) -> Self {
        self.pricing.curves = Some(curves);
        self
    }

    /// Whether an open channel is disabled, and stays so when its local balance is `local_sat`.
    pub fn stays_disabled(&self, chan_id: u64, local_sat: u64) -> bool {
        let mut facts = self.facts.borrow_mut();
        let Some(channel) = facts.channel(chan_id) else { return false };
        let target = self.pricing.decide_at(&mut facts, channel, local_sat.into()).target;
        // A node also disables a channel by itself while the peer is offline, so the flag counts
        // only on an active channel.
        let is_disabled = channel.local_policy.disabled && channel.active;
        target.and_then(|target| target.disabled).unwrap_or(is_disabled)
    }

    /// The forwards through an open channel in the last `days`.
    pub fn activity(&self, chan_id: u64, days: u32) -> Activity {
        self.facts.borrow().activity(chan_id, seconds(days))
    }

    /// [`observed_demand`] of an open channel.
    pub fn observed_demand(&self, chan_id: u64, days: u32) -> Demand {
        let facts = self.facts.borrow();
        let traffic = facts.traffic(chan_id, seconds(days));
        let (_, failed_msat) = facts.failed(chan_id, seconds(days));
        demand(traffic.sats_out * 1_000 + failed_msat, traffic.sats_in * 1_000, days)
    }

    /// The fee rate that the rules set when a channel's local balance is `local_sat`.
    ///
    /// # Errors
    /// [`WorthError`]: no such channel, or rules in error for it.
    pub fn fee_ppm_at(&self, chan_id: u64, local_sat: u64) -> Result<u64, WorthError> {
        let mut facts = self.facts.borrow_mut();
        let channel = facts.channel(chan_id).ok_or(WorthError::NoChannel(chan_id))?;
        let local_sat = i128::from(local_sat).min(channel.funds.capacity.max(0).into());
        Ok(saturate(self.pricing.fee_ppm(&mut facts, channel, local_sat)?).unsigned_abs())
    }

    /// Values a move, by simulating the channel with and without it.
    ///
    /// # Errors
    /// As [`worth`].
    pub fn worth(&self, request: &Move) -> Result<Worth, WorthError> {
        let mut facts = self.facts.borrow_mut();
        let channel =
            facts.channel(request.chan_id).ok_or(WorthError::NoChannel(request.chan_id))?;
        if !(1..=8_760).contains(&request.horizon_h) {
            return Err(WorthError::Horizon(request.horizon_h));
        }

        let simulation = Simulation::new(self.pricing, channel, request)?;
        let before = simulation.run(&mut facts, 0)?;
        let after = simulation.run(&mut facts, i128::from(request.amount_msat))?;

        let gain = after.earned - before.earned;
        let moved = i128::from(request.amount_msat).abs().max(1);
        Ok(Worth {
            fee_before_ppm: before.first_fee_ppm,
            fee_after_ppm: after.first_fee_ppm,
            served_before_msat: saturate(before.served),
            served_after_msat: saturate(after.served),
            gain_msat: saturate(gain),
            gain_ppm: saturate(gain * MILLION / moved),
            empty_after_h: after.empty_h,
        })
    }
}

fn seconds(days: u32) -> i128 {
    i128::from(days) * DAY_H * i128::from(HOUR_S)
}

/// The simulation of one channel over the horizon.
struct Simulation<'a> {
    pricing: Pricing<'a>,
    channel: &'a Channel,
    demand: Demand,
    horizon_h: i128,
    local_msat: i128,
    capacity_msat: i128,
}

/// The result of one simulation. Amounts are in msat.
struct Projection {
    first_fee_ppm: i64,
    served: i128,
    earned: i128,
    empty_h: Option<u32>,
}

impl<'a> Simulation<'a> {
    fn new(pricing: Pricing<'a>, channel: &'a Channel, request: &Move) -> Result<Self, WorthError> {
        let local_msat = channel.funds.local_balance.max(0).saturating_mul(1_000);
        let capacity_msat = channel.funds.capacity.max(0).saturating_mul(1_000);
        let balance_after = i128::from(local_msat) + i128::from(request.amount_msat);
        let fits = (0..=i128::from(capacity_msat)).contains(&balance_after);
        if request.amount_msat == 0 || !fits || capacity_msat > AMOUNT_MAX_MSAT {
            let amount_msat = request.amount_msat;
            return Err(WorthError::Amount { amount_msat, local_msat, capacity_msat });
        }

        let max_msat = u64::try_from(AMOUNT_MAX_MSAT).unwrap_or(u64::MAX);
        let demand = Demand {
            out_msat_per_day: request.demand.out_msat_per_day.min(max_msat),
            in_msat_per_day: request.demand.in_msat_per_day.min(max_msat),
        };
        Ok(Self {
            pricing,
            channel,
            demand,
            horizon_h: i128::from(request.horizon_h),
            local_msat: i128::from(local_msat),
            capacity_msat: i128::from(capacity_msat),
        })
    }

    /// Simulates the horizon after `moved` msat were added. Each step forwards as much of the
    /// demand as the balance and the inflow allow, at the rate for the balance at its start.
    fn run(&self, facts: &mut Facts<'_>, moved: i128) -> Result<Projection, WorthError> {
        let mut local = self.local_msat + moved;
        let per_step = |per_day: u64| i128::from(per_day) * self.horizon_h / (DAY_H * STEPS);
        let out_demand = per_step(self.demand.out_msat_per_day);
        let in_demand = per_step(self.demand.in_msat_per_day);
        let mut projection = Projection { first_fee_ppm: 0, served: 0, earned: 0, empty_h: None };

        for step in 0..STEPS {
            let fee_ppm = self.pricing.fee_ppm(facts, self.channel, local / 1_000)?;
            if step == 0 {
                projection.first_fee_ppm = saturate(fee_ppm);
            }

            let room = self.capacity_msat - local;
            let inflow = in_demand.min(room + out_demand);
            let outflow = out_demand.min(local + inflow);
            if outflow < out_demand && projection.empty_h.is_none() {
                projection.empty_h = Some(self.empties_in(step, local, out_demand - inflow));
            }

            projection.served += outflow;
            projection.earned += outflow * fee_ppm / MILLION;
            local = (local + inflow - outflow).clamp(0, self.capacity_msat);
        }
        Ok(projection)
    }

    /// The hours from now until a balance of `local` is used up, if it falls by `net` per step from
    /// the beginning of `step`.
    fn empties_in(&self, step: i128, local: i128, net: i128) -> u32 {
        let hours_into_step = (local * self.horizon_h).checked_div(net.max(1) * STEPS).unwrap_or(0);
        u32::try_from(step * self.horizon_h / STEPS + hours_into_step).unwrap_or(u32::MAX)
    }
}

/// The rules and learned curves that set a channel's rate.
#[derive(Clone, Copy)]
struct Pricing<'a> {
    rules: &'a Rules,
    curves: Option<&'a Curves>,
}

/// The rate of a learned curve at one balance.
struct LearnedRate(u32);

impl Adviser for LearnedRate {
    fn advise(&self, _: &AdviceRequest) -> Advice {
        Advice::Fee { fee_ppm: self.0, why: String::new() }
    }
}

impl Pricing<'_> {
    /// Evaluates the rules as if the channel's local balance were `local_sat`.
    fn decide_at(self, facts: &mut Facts<'_>, current: &Channel, local_sat: i128) -> Decision {
        let funds = &current.funds;
        let delta_sat = local_sat - i128::from(funds.local_balance);
        let mut channel = current.clone();
        channel.funds.local_balance = saturate(i128::from(funds.local_balance) + delta_sat);
        channel.funds.remote_balance = saturate(i128::from(funds.remote_balance) - delta_sat);

        let curve = self.curves.and_then(|curves| curves.get(&current.chan_id));
        let learned = curve.map(|curve| LearnedRate(curve.ppm_at(local_sat as f64)));
        let adviser = learned.as_ref().map(|rate| rate as &dyn Adviser);

        facts.shift(current, delta_sat);
        let decision = decide(self.rules, facts, &channel, adviser);
        facts.shift(current, -delta_sat);
        decision
    }

    /// The fee rate that the rules keep or set at a balance.
    fn fee_ppm(
        self,
        facts: &mut Facts<'_>,
        channel: &Channel,
        local_sat: i128,
    ) -> Result<i128, WorthError> {
        let decision = self.decide_at(facts, channel, local_sat);
        if let Some(error) = decision.error {
            let why = error.fault.to_string();
            return Err(WorthError::Rules { chan_id: channel.chan_id, why });
        }
        let current_ppm = i128::from(channel.local_policy.fee_ppm);
        Ok(decision.update.map_or(current_ppm, |update: PolicyUpdate| update.fee_ppm).max(0))
    }
}

fn saturate(value: i128) -> i64 {
    i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX })
}
