//! Derives cuts from the flow across the border of a set of nodes, by mixed-integer rounding.
//!
//! Each link's flow is written as its minimum or its capacity times its use, plus a continuous
//! rest. Rounding then exploits that a link is either used or not. Floating point only chooses
//! among the roundings: the cut itself is computed exactly, so no feasible flow is excluded.
//!
//! A link's *use* is its on/off variable, which may be fractional in the relaxation. A link is
//! *complemented* if the cut is derived with one minus its use in place of that variable.
//! `shares` is a solution of the relaxation, in which each link is a weighted mix of carrying its
//! minimum and its capacity. `tight` is the problem with tightened capacities.

use std::ops::{Add, Mul, Neg, Sub};
use std::rc::Rc;

use super::inequality::{Inequality, Share, Term};
use super::relax::State;
use super::{ChargeProblem, ChargedLink};

/// The most divisors that are tried for one border.
const MAX_DIVISORS: usize = 8;
/// A divisor above nearly all amounts, which a float can still add to them exactly.
const LARGE_DIVISOR: i64 = 1 << 52;
/// A link whose use is at least this is always complemented.
const FULL_USE: f64 = 0.999;
/// A link is complemented if its use is at least one of these, which are tried in turn.
const COMPLEMENT_THRESHOLDS: [f64; 2] = [FULL_USE, 0.5];
/// A cut must be violated by this share of its unit.
const MIN_VIOLATION: f64 = 0.01;

/// A link that crosses a border.
#[derive(Debug, Clone, Copy)]
pub(super) struct Crossing {
    pub link: u32,
    /// Whether its flow counts towards the excess, and not against it.
    pub is_forward: bool,
}

/// The links between a set of nodes and the rest. In every flow, the forward links carry at least
/// `excess` more than the others.
#[derive(Debug, Clone)]
pub(super) struct Border {
    pub crossings: Vec<Crossing>,
    pub excess: i128,
}

impl Border {
    /// The cut that counts each link with its capacity, but with at most the excess. All links must
    /// be forward, and have a charge.
    pub fn capacity_cut(&self, tight: &ChargeProblem) -> Option<Cut> {
        let excess = i64::try_from(self.excess).ok()?;
        let term = |&Crossing { link, .. }: &Crossing| {
            let value = tight.links[link as usize].capacity.min(excess);
            Term { link, at_minimum: value, at_capacity: value }
        };
        let terms = self.crossings.iter().map(term).collect();
        let inequality = Rc::new(Inequality { terms, right_side: self.excess });
        Some(Cut { inequality, unit: excess as f64 })
    }
}

/// A cut, and the amount that counts as one whole link in it.
#[derive(Debug, Clone)]
pub(super) struct Cut {
    pub inequality: Rc<Inequality>,
    pub unit: f64,
}

impl Cut {
    /// Whether `shares` violate the cut by enough to add it to the relaxation.
    pub fn is_violated(&self, shares: &[Share]) -> bool {
        self.inequality.violation(shares) > MIN_VIOLATION * self.unit
    }
}

/// An amount: `f64` while roundings are compared, and `i128` for the cut itself.
trait Amount:
    Copy
    + Default
    + PartialOrd
    + Add<Output = Self>
    + Sub<Output = Self>
    + Mul<Output = Self>
    + Neg<Output = Self>
{
    fn from_whole(number: i64) -> Self;
    fn to_float(self) -> f64;
    /// The quotient, rounded down.
    fn quotient(self, divisor: Self) -> Self;
}

impl Amount for f64 {
    fn from_whole(number: i64) -> f64 {
        number as f64
    }

    fn to_float(self) -> f64 {
        self
    }

    fn quotient(self, divisor: f64) -> f64 {
        let exact = self / divisor;
        let truncated = exact as i64 as f64;
        if truncated > exact { truncated - 1.0 } else { truncated }
    }
}

impl Amount for i128 {
    fn from_whole(number: i64) -> i128 {
        number.into()
    }

    fn to_float(self) -> f64 {
        i64::try_from(self).map_or_else(|_| self as f64, |narrow| narrow as f64)
    }

    fn quotient(self, divisor: i128) -> i128 {
        match (i64::try_from(self), i64::try_from(divisor)) {
            (Ok(narrow), Ok(divisor)) => narrow.div_euclid(divisor).into(),
            _ => self.div_euclid(divisor),
        }
    }
}

/// A link of the border. Its signed flow is between `low` and `high` if it is used.
#[derive(Debug, Clone, Copy)]
struct Variable {
    low: i64,
    high: i64,
    /// The relaxation's shares of carrying `low` and `high`.
    at_low: f64,
    at_high: f64,
    /// Whether the link has no on/off choice, because it is fixed as on or has neither a charge nor
    /// a minimum. Its flow is then always between `low` and `high`.
    is_certain: bool,
}

/// A link's part of a cut: its values at `low` and `high`, and its change of the right side.
struct Rounded<A> {
    at_low: A,
    at_high: A,
    right_side: A,
}

impl Variable {
    fn new(link: &ChargedLink, is_forward: bool, share: Share, state: State) -> Variable {
        let is_certain = state == State::On || !link.needs_decision();
        let at_minimum = if is_certain { 1.0 - share.at_capacity } else { share.at_minimum };
        if is_forward {
            let (low, high) = (link.minimum, link.capacity);
            Variable { low, high, at_low: at_minimum, at_high: share.at_capacity, is_certain }
        } else {
            let (low, high) = (-link.capacity, -link.minimum);
            Variable { low, high, at_low: share.at_capacity, at_high: at_minimum, is_certain }
        }
    }

    fn used(&self) -> f64 {
        self.at_low + self.at_high
    }

    /// The flow that the link is assumed to carry if it is complemented: its nearer limit. `None`
    /// if it is not complemented.
    fn assumed_flow(&self, threshold: f64) -> Option<i64> {
        let nearest = if self.at_low > self.at_high { self.low } else { self.high };
        (self.is_certain || self.used() >= threshold).then_some(nearest)
    }

    /// The link's terms in the rounded inequality. Unless the link is complemented, its flow is
    /// written with the limit that gives the more violated cut.
    fn round<A: Amount>(&self, rounding: &Rounding<A>) -> Rounded<A> {
        // If the flow is written relative to `low`, the amount above `low` stays in the cut as a
        // continuous term. Relative to `high`, the rest is never positive, so it can be dropped.
        let zero = A::default();
        let range = A::from_whole(self.high - self.low);
        if let Some(assumed) = self.assumed_flow(rounding.choice.threshold) {
            let value = if self.is_certain { zero } else { -rounding.apply(-assumed) };
            let rest = if assumed == self.low { range } else { zero };
            return Rounded { at_low: value, at_high: value + rest, right_side: value };
        }

        let high = rounding.apply(self.high);
        if self.used() > 0.0 {
            let low = rounding.apply(self.low);
            if range.to_float() * self.at_high < (high - low).to_float() * self.used() {
                return Rounded { at_low: low, at_high: low + range, right_side: zero };
            }
        }
        Rounded { at_low: high, at_high: high, right_side: zero }
    }
}

/// The parameters of a rounding.
#[derive(Debug, Clone, Copy)]
struct Choice {
    /// Links whose use is at least this are complemented.
    threshold: f64,
    divisor: i64,
}

/// The rounding of an inequality whose right side is a multiple of the divisor plus `remainder`,
/// with `0 < remainder <= divisor`.
struct Rounding<A> {
    choice: Choice,
    remainder: A,
    /// The rounded right side.
    right_side: A,
}

impl<A: Amount> Rounding<A> {
    fn new(choice: Choice, right_side: A) -> Rounding<A> {
        let divisor = A::from_whole(choice.divisor);
        let multiples = -(-right_side).quotient(divisor);
        let remainder = right_side - (multiples - A::from_whole(1)) * divisor;
        Rounding { choice, remainder, right_side: remainder * multiples }
    }

    /// The mixed-integer rounding function, which gives an integer variable's new coefficient.
    fn apply(&self, coefficient: i64) -> A {
        let divisor = A::from_whole(self.choice.divisor);
        let coefficient = A::from_whole(coefficient);
        let quotient = coefficient.quotient(divisor);
        let rest = coefficient - quotient * divisor;
        self.remainder * quotient + if rest < self.remainder { rest } else { self.remainder }
    }
}

/// Finds the cuts that one solution of the relaxation violates. They hold for the flows that follow
/// `states`.
pub(super) struct Separator<'a> {
    tight: &'a ChargeProblem,
    states: &'a [State],
    shares: &'a [Share],
    /// The fractional links of the current border.
    fractional: Vec<Variable>,
    divisors: Vec<i64>,
    /// An estimate of the operations so far.
    pub work: u64,
}

impl<'a> Separator<'a> {
    pub fn new(tight: &'a ChargeProblem, states: &'a [State], shares: &'a [Share]) -> Self {
        Separator { tight, states, shares, fractional: Vec::new(), divisors: Vec::new(), work: 0 }
    }

    fn variable(&self, crossing: Crossing) -> Variable {
        let link = crossing.link as usize;
        let limits = &self.tight.links[link];
        Variable::new(limits, crossing.is_forward, self.shares[link], self.states[link])
    }

    /// The most violated cut of a border. `None` if none is violated enough, or on overflow.
    pub fn cut(&mut self, border: &Border) -> Option<Cut> {
        let choice = self.choose(border)?;
        self.work += 100 * border.crossings.len() as u64;

        let assumed_flow =
            |&crossing: &Crossing| self.variable(crossing).assumed_flow(choice.threshold);
        let assumed: i128 = border.crossings.iter().filter_map(assumed_flow).map(i128::from).sum();
        let rounding = Rounding::new(choice, border.excess - assumed);

        let terms = Vec::with_capacity(border.crossings.len());
        let mut inequality = Inequality { terms, right_side: rounding.right_side };
        for &crossing in &border.crossings {
            let variable = self.variable(crossing);
            let Rounded { at_low, at_high, right_side } = variable.round(&rounding);
            let (mut at_minimum, mut at_capacity) =
                if crossing.is_forward { (at_low, at_high) } else { (at_high, at_low) };
            inequality.right_side += right_side;
            if variable.is_certain {
                // The term must be zero without flow, also for a link without an on/off variable.
                inequality.right_side -= at_minimum;
                at_capacity -= std::mem::take(&mut at_minimum);
            }
            if at_minimum != 0 || at_capacity != 0 {
                let at_minimum = i64::try_from(at_minimum).ok()?;
                let at_capacity = i64::try_from(at_capacity).ok()?;
                inequality.terms.push(Term { link: crossing.link, at_minimum, at_capacity });
            }
        }

        let cut = Cut { inequality: Rc::new(inequality), unit: rounding.remainder.to_float() };
        cut.is_violated(self.shares).then_some(cut)
    }

    /// Finds the rounding with the largest violation for each unit of its remainder.
    fn choose(&mut self, border: &Border) -> Option<Choice> {
        // The links that are used in full have the same effect on every rounding.
        let mut excess = border.excess.to_float();
        let mut rest = 0.0;
        self.fractional.clear();
        for &crossing in &border.crossings {
            let variable = self.variable(crossing);
            if let Some(assumed) = variable.assumed_flow(FULL_USE) {
                excess -= assumed as f64;
                rest += (variable.high - assumed) as f64 * variable.at_high;
            } else if variable.used() > 0.0 {
                self.fractional.push(variable);
            }
        }

        self.collect_divisors();
        let tried = self.divisors.len() * self.fractional.len();
        self.work += (8 * border.crossings.len() + 20 * tried + 50) as u64;

        let mut best = None;
        let mut best_violation = MIN_VIOLATION;
        let mut last_right_side = None;
        for threshold in COMPLEMENT_THRESHOLDS {
            let assumed = self.fractional.iter().filter_map(|link| link.assumed_flow(threshold));
            let right_side = excess - assumed.map(|flow| flow as f64).sum::<f64>();
            if last_right_side.replace(right_side) == Some(right_side) {
                // This threshold gives the same right side as the previous one.
                continue;
            }

            for &divisor in &self.divisors {
                let rounding = Rounding::new(Choice { threshold, divisor }, right_side);
                let max_violation = rounding.remainder - rest;
                if max_violation <= best_violation * rounding.remainder || right_side == 0.0 {
                    continue;
                }
                let violation = (self.violation(&rounding) - rest) / rounding.remainder;
                if violation > best_violation {
                    best_violation = violation;
                    best = Some(rounding.choice);
                }
            }
        }
        best
    }

    /// Collects the divisors to try: `LARGE_DIVISOR`, and each minimum or capacity that has a
    /// positive share in a fractional link. There are none if no link is fractional.
    fn collect_divisors(&mut self) {
        self.divisors.clear();
        self.divisors.extend(self.fractional.first().map(|_| LARGE_DIVISOR));
        for variable in &self.fractional {
            let limits = [(variable.low, variable.at_low), (variable.high, variable.at_high)];
            for (limit, share) in limits {
                let is_new = limit != 0 && share > 0.0 && !self.divisors.contains(&limit.abs());
                if is_new && self.divisors.len() < MAX_DIVISORS {
                    self.divisors.push(limit.abs());
                }
            }
        }
    }

    /// The violation of a cut, without the links that are used in full.
    fn violation(&self, rounding: &Rounding<f64>) -> f64 {
        let part = |variable: &Variable| {
            let Rounded { at_low, at_high, right_side } = variable.round(rounding);
            right_side - at_low * variable.at_low - at_high * variable.at_high
        };
        rounding.right_side + self.fractional.iter().map(part).sum::<f64>()
    }
}
