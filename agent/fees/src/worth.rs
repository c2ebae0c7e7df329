//! What it is worth to move liquidity into or out of a channel end, at the fees that will apply.
//!
//! Fees and rebalancing are one model here: a refill lowers the fee that the rules ask, a drained
//! channel raises it, and what is sent in the time to come earns the fee of that time. It must
//! never judge a move at the fee of the moment: that is how nodes pay for refills which their own
//! rules then sell below cost.

use crate::advice::{Advice, Adviser, Ask};
use crate::decision::{Decision, PolicyUpdate};
use crate::evaluate::decide;
use crate::facts::Facts;
use crate::learned::Curves;
use crate::rules::Rules;
use crate::state::{Channel, NodeState};
use std::cell::RefCell;

/// Steps the time ahead is cut into; the rules are asked once in each.
const STEPS: i128 = 8;
const HOUR_S: i64 = 3_600;
const DAY_H: i128 = 24;
const MILLION: i128 = 1_000_000;
/// Amounts beyond this are no Lightning channel's; the arithmetic below stays far inside 128 bits.
const AMOUNT_MAX_MSAT: i64 = 1 << 61;

/// What is expected to be sent through a channel, whether it can be served or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Demand {
    /// Out of our end, msat a day.
    pub out_msat_per_day: u64,
    /// Into our end, msat a day.
    pub in_msat_per_day: u64,
}

/// A move to be judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The channel.
    pub chan_id: u64,
    /// What comes into our end, msat; below zero what leaves it.
    pub amount_msat: i64,
    /// What is expected there.
    pub demand: Demand,
    /// How far ahead is looked, hours, 1 to 8,760.
    pub horizon_h: u32,
}

/// What a move is worth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Worth {
    /// The fee rate that the rules ask now, ppm.
    pub fee_before_ppm: i64,
    /// The fee rate that they ask right after the move, ppm.
    pub fee_after_ppm: i64,
    /// Sent within the horizon without the move, msat.
    pub served_before_msat: i64,
    /// Sent within the horizon with it, msat.
    pub served_after_msat: i64,
    /// Earned within the horizon with the move less without it, msat. Base fees are not in it.
    pub gain_msat: i64,
    /// The same for each msat moved, ppm.
    pub gain_ppm: i64,
    /// When the channel would be empty after the move, hours; nothing where it does not drain.
    pub empty_after_h: Option<u32>,
}

/// Why a move cannot be judged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WorthError {
    /// The state has no such channel.
    #[error("the state has no channel {0}")]
    NoChannel(u64),
    /// Nothing is moved, or more than the channel holds.
    #[error("cannot move {amount_msat} msat: the channel has {local_msat} of {capacity_msat} msat")]
    Amount {
        /// What was to move.
        amount_msat: i64,
        /// Our side.
        local_msat: i64,
        /// All of it.
        capacity_msat: i64,
    },
    /// The rules are in error for the channel.
    #[error("the rules set no fee for channel {chan_id}: {why}")]
    Rules {
        /// The channel.
        chan_id: u64,
        /// The fault.
        why: String,
    },
    /// The look ahead is out of range.
    #[error("the horizon must be 1 to 8760 hours, not {0}")]
    Horizon(u32),
}

/// What was asked of a channel in the last days: what was sent, and what failed for want of
/// balance. A channel that is empty forwards nothing and is asked all the same.
#[must_use]
pub fn observed_demand(state: &NodeState, chan_id: u64, days: u32) -> Demand {
    let from_s = state.node.now.saturating_sub(i64::from(days) * 24 * HOUR_S);
    let recent = |at_s: i64| at_s >= from_s && at_s <= state.node.now;
    let (mut out, mut into) = (0i128, 0i128);
    for forward in state.node.forwards.iter().filter(|forward| recent(forward.timestamp)) {
        if forward.chan_id_out == chan_id {
            out += i128::from(forward.amt_out_sat) * 1_000;
        }
        if forward.chan_id_in == chan_id {
            into += i128::from(forward.amt_in_sat) * 1_000;
        }
    }
    for failed in state.node.failed_forwards.iter().filter(|failed| recent(failed.timestamp)) {
        if failed.chan_id_out == chan_id {
            out += i128::from(failed.amt_msat);
        }
    }
    demand(out, into, days)
}

fn demand(out: i128, into: i128, days: u32) -> Demand {
    let daily = |sum: i128| {
        let each = sum.max(0).checked_div(i128::from(days)).unwrap_or(0);
        u64::try_from(each).unwrap_or(u64::MAX)
    };
    Demand { out_msat_per_day: daily(out), in_msat_per_day: daily(into) }
}

/// Judges one move. For many, use one [`Valuation`].
///
/// # Errors
/// [`WorthError`]: no such channel, an amount it cannot move, rules in error for it.
pub fn worth(rules: &Rules, state: &NodeState, asked: &Move) -> Result<Worth, WorthError> {
    Valuation::new(rules, state).worth(asked)
}

/// The forwards through one channel in some days, oldest first.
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
    /// A valuation shifts balances, and shifts them back before it returns.
    facts: RefCell<Facts<'a>>,
}

impl<'a> Valuation<'a> {
    /// Indexes a node.
    #[must_use]
    pub fn new(rules: &'a Rules, state: &'a NodeState) -> Self {
        Self { pricing: Pricing { rules, curves: None }, facts: RefCell::new(Facts::new(state)) }
    }

    /// Values the channels whose fees are learned at the rates of their curves.
    #[must_use]
    pub fn with_curves(mut self, curves: &'a Curves) -> Self {
        self.pricing.curves = Some(curves);
        self
    }

    /// Whether an open channel is disabled, and stays so when its local balance is `local_sat`.
    #[must_use]
    pub fn stays_disabled(&self, chan_id: u64, local_sat: u64) -> bool {
        let mut facts = self.facts.borrow_mut();
        let Some(channel) = facts.channel(chan_id) else { return false };
        let target = self.pricing.decide_at(&mut facts, channel, local_sat.into()).target;
        // A node also disables a channel by itself, while the peer is offline.
        let is_disabled = channel.local_policy.disabled && channel.active;
        target.and_then(|target| target.disabled).unwrap_or(is_disabled)
    }

    /// The forwards through an open channel in the last `days`.
    #[must_use]
    pub fn activity(&self, chan_id: u64, days: u32) -> Activity {
        self.facts.borrow().activity(chan_id, seconds(days))
    }

    /// [`observed_demand`] of an open channel.
    #[must_use]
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
        Ok(narrow(self.pricing.fee_ppm(&mut facts, channel, local_sat)?).unsigned_abs())
    }

    /// Judges a move.
    ///
    /// # Errors
    /// As [`worth`].
    pub fn worth(&self, asked: &Move) -> Result<Worth, WorthError> {
        let mut facts = self.facts.borrow_mut();
        let channel = facts.channel(asked.chan_id).ok_or(WorthError::NoChannel(asked.chan_id))?;
        if !(1..=8_760).contains(&asked.horizon_h) {
            return Err(WorthError::Horizon(asked.horizon_h));
        }
        let ahead = Ahead::new(self.pricing, channel, asked)?;
        let before = ahead.look(&mut facts, 0)?;
        let after = ahead.look(&mut facts, i128::from(asked.amount_msat))?;
        let gain = after.earned - before.earned;
        let moved = i128::from(asked.amount_msat).abs().max(1);
        Ok(Worth {
            fee_before_ppm: before.first_fee_ppm,
            fee_after_ppm: after.first_fee_ppm,
            served_before_msat: narrow(before.served),
            served_after_msat: narrow(after.served),
            gain_msat: narrow(gain),
            gain_ppm: narrow(gain * MILLION / moved),
            empty_after_h: after.empty_h,
        })
    }
}

fn seconds(days: u32) -> i128 {
    i128::from(days) * DAY_H * i128::from(HOUR_S)
}

/// A channel and the time ahead of it.
struct Ahead<'a> {
    pricing: Pricing<'a>,
    channel: &'a Channel,
    demand: Demand,
    horizon_h: i128,
    local_msat: i128,
    capacity_msat: i128,
}

/// One course of the time ahead.
struct Course {
    first_fee_ppm: i64,
    served: i128,
    earned: i128,
    empty_h: Option<u32>,
}

impl<'a> Ahead<'a> {
    fn new(pricing: Pricing<'a>, channel: &'a Channel, asked: &Move) -> Result<Self, WorthError> {
        let local_msat = channel.funds.local_balance.max(0).saturating_mul(1_000);
        let capacity_msat = channel.funds.capacity.max(0).saturating_mul(1_000);
        let left = i128::from(local_msat) + i128::from(asked.amount_msat);
        let fits = (0..=i128::from(capacity_msat)).contains(&left);
        if asked.amount_msat == 0 || !fits || capacity_msat > AMOUNT_MAX_MSAT {
            let amount_msat = asked.amount_msat;
            return Err(WorthError::Amount { amount_msat, local_msat, capacity_msat });
        }
        let most = u64::try_from(AMOUNT_MAX_MSAT).unwrap_or(u64::MAX);
        let demand = Demand {
            out_msat_per_day: asked.demand.out_msat_per_day.min(most),
            in_msat_per_day: asked.demand.in_msat_per_day.min(most),
        };
        Ok(Self {
            pricing,
            channel,
            demand,
            horizon_h: i128::from(asked.horizon_h),
            local_msat: i128::from(local_msat),
            capacity_msat: i128::from(capacity_msat),
        })
    }

    /// Walks through the time ahead after `moved` came in: in each step what is asked goes out at
    /// the fee of the balance then, as far as balance and what comes in allow.
    fn look(&self, facts: &mut Facts<'_>, moved: i128) -> Result<Course, WorthError> {
        let mut local = self.local_msat + moved;
        let daily = |per_day: u64| i128::from(per_day) * self.horizon_h / (DAY_H * STEPS);
        let (out, into) = (daily(self.demand.out_msat_per_day), daily(self.demand.in_msat_per_day));
        let mut course = Course { first_fee_ppm: 0, served: 0, earned: 0, empty_h: None };
        for step in 0..STEPS {
            let fee_ppm = self.pricing.fee_ppm(facts, self.channel, local / 1_000)?;
            if step == 0 {
                course.first_fee_ppm = narrow(fee_ppm);
            }
            let room = self.capacity_msat - local;
            let comes = into.min(room + out);
            let goes = out.min(local + comes);
            if goes < out && course.empty_h.is_none() {
                course.empty_h = Some(self.empties_in(step, local, out - comes));
            }
            course.served += goes;
            course.earned += goes * fee_ppm / MILLION;
            local = (local + comes - goes).clamp(0, self.capacity_msat);
        }
        Ok(course)
    }

    /// Hours until a balance is gone that drains by `net` in a step which begins at `step`.
    fn empties_in(&self, step: i128, local: i128, net: i128) -> u32 {
        let within = (local * self.horizon_h).checked_div(net.max(1) * STEPS).unwrap_or(0);
        u32::try_from(step * self.horizon_h / STEPS + within).unwrap_or(u32::MAX)
    }
}

/// What sets a channel's rate.
#[derive(Clone, Copy)]
struct Pricing<'a> {
    rules: &'a Rules,
    curves: Option<&'a Curves>,
}

/// The rate of a learned curve at one balance.
struct LearnedRate(u32);

impl Adviser for LearnedRate {
    fn advise(&self, _: &Ask) -> Advice {
        Advice::Fee { fee_ppm: self.0, why: String::new() }
    }
}

impl Pricing<'_> {
    fn decide_at(self, facts: &mut Facts<'_>, current: &Channel, local_sat: i128) -> Decision {
        let funds = &current.funds;
        let delta_sat = local_sat - i128::from(funds.local_balance);
        let mut channel = current.clone();
        channel.funds.local_balance = narrow(i128::from(funds.local_balance) + delta_sat);
        channel.funds.remote_balance = narrow(i128::from(funds.remote_balance) - delta_sat);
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
        let kept = i128::from(channel.local_policy.fee_ppm);
        Ok(decision.update.map_or(kept, |update: PolicyUpdate| update.fee_ppm).max(0))
    }
}

fn narrow(value: i128) -> i64 {
    i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX })
}
