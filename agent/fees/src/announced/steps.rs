//! The amounts that a lowered `max_htlc` limit can have, called *steps*, and the *marks*: a few
//! msat that are added to a step to distinguish it from the operator's own limit, the *ceiling*.

/// The smallest step. Those of [`Rounding::Up`] are this amount times a power of two.
const FIRST_STEP_MSAT: u64 = 1_250_000;
/// [`Rounding::Down`] also uses this amount times a power of two.
const HALF_STEP_MSAT: u64 = 1_750_000;
/// A mark is an odd number of msat in this range. Each step can be announced at most 24 times in a
/// day, so no day needs one mark twice. Rounding to whole sat gives the step.
const MARKS_MSAT: std::ops::RangeInclusive<u64> = 3..=49;
/// A limit this close to the ceiling does not count as lowered. It is an *interim* limit: the
/// ceiling minus a mark, which is announced briefly before the ceiling is restored. The margin
/// still covers it after another tool has cut it to whole sat.
const INTERIM_WITHIN_MSAT: u64 = 2_000;

/// The direction in which a balance is rounded to a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rounding {
    /// The limit allows every payment that fits the balance. The node's own payments need this.
    #[default]
    Up,
    /// An HTLC as large as the limit still fits the balance. Routers send such HTLCs when they
    /// split a payment.
    Down,
}

impl Rounding {
    const fn first_steps_msat(self) -> &'static [u64] {
        match self {
            Self::Up => &[FIRST_STEP_MSAT],
            Self::Down => &[FIRST_STEP_MSAT, HALF_STEP_MSAT],
        }
    }

    /// The step for a balance, which is never below the first step or `min_htlc_msat`.
    #[must_use]
    pub fn step_msat(self, balance_msat: u64, min_htlc_msat: u64) -> u64 {
        match self {
            Self::Up => self.step_at_or_above(balance_msat.max(min_htlc_msat)),
            Self::Down => {
                self.step_at_or_below(balance_msat).max(self.step_at_or_above(min_htlc_msat))
            }
        }
    }

    fn step_at_or_above(self, msat: u64) -> u64 {
        let above = |first: &u64| msat.div_ceil(*first).next_power_of_two().saturating_mul(*first);
        self.first_steps_msat().iter().map(above).min().unwrap_or(u64::MAX)
    }

    fn step_at_or_below(self, msat: u64) -> u64 {
        let below = |first: &u64| Some(first << (msat / first).checked_ilog2()?);
        self.first_steps_msat().iter().filter_map(below).max().unwrap_or(0)
    }
}

/// The marks, in the order of their use.
pub(super) fn marks_msat() -> impl Iterator<Item = u64> {
    MARKS_MSAT.step_by(2)
}

pub(super) fn is_mark(msat: u64) -> bool {
    marks_msat().any(|mark_msat| mark_msat == msat)
}

pub(super) const fn whole_sat(msat: u64) -> u64 {
    msat - msat % 1_000
}

/// Whether a limit is a step plus a mark, which only an agent sets.
pub fn is_marked(msat: u64) -> bool {
    let step_msat = whole_sat(msat);
    is_mark(msat - step_msat) && Rounding::Down.step_at_or_above(step_msat) == step_msat
}

/// Whether this limit is exactly a step, without a mark.
pub fn is_unmarked_step(msat: u64) -> bool {
    Rounding::Up.step_at_or_above(msat) == msat
}

/// Whether another node's limit looks like one that its agent has lowered. Older agents set steps
/// without a mark.
pub fn looks_lowered(msat: u64) -> bool {
    is_marked(msat) || is_unmarked_step(msat)
}

/// Whether a limit is below the ceiling by more than an interim one is.
pub const fn is_lowered(msat: u64, ceiling_msat: u64) -> bool {
    msat.saturating_add(INTERIM_WITHIN_MSAT) <= ceiling_msat
}

/// The smallest marked limit that allows HTLCs of `min_htlc_msat`.
pub fn marked_from(min_htlc_msat: u64) -> u64 {
    Rounding::Down.step_at_or_above(min_htlc_msat).saturating_add(*MARKS_MSAT.start())
}
