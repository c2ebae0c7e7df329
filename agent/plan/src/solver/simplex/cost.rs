//! The integer types for costs and potentials: `i64` for speed, and `i128` for problems that
//! combine amounts of 2^60 with fees that have many decimals.

use std::fmt::Debug;
use std::ops::{Add, Neg, Sub};

/// A signed integer type for costs and potentials.
pub(crate) trait Cost:
    Copy + Ord + Debug + Add<Output = Self> + Sub<Output = Self> + Neg<Output = Self>
{
    const ZERO: Self;

    /// Multiplies by a sign of -1, 0 or 1.
    fn signed(self, sign: i8) -> Self;

    /// Wrapping addition. Only differences of potentials are used, and the input checks keep every
    /// difference in range, so a sum that wraps still gives exact results.
    fn plus(self, other: Self) -> Self;

    /// Wrapping subtraction; see [`Cost::plus`].
    fn minus(self, other: Self) -> Self;

    /// Converts a value whose range the caller has checked. Any other value becomes the maximum.
    fn narrow(wide: i128) -> Self;

    fn widen(self) -> i128;
}

impl Cost for i64 {
    const ZERO: i64 = 0;

    fn signed(self, sign: i8) -> i64 {
        self.wrapping_mul(i64::from(sign))
    }

    fn plus(self, other: i64) -> i64 {
        self.wrapping_add(other)
    }

    fn minus(self, other: i64) -> i64 {
        self.wrapping_sub(other)
    }

    fn narrow(wide: i128) -> i64 {
        i64::try_from(wide).unwrap_or(i64::MAX)
    }

    fn widen(self) -> i128 {
        i128::from(self)
    }
}

impl Cost for i128 {
    const ZERO: i128 = 0;

    fn signed(self, sign: i8) -> i128 {
        match sign {
            0 => 0,
            1 => self,
            _ => self.wrapping_neg(),
        }
    }

    fn plus(self, other: i128) -> i128 {
        self.wrapping_add(other)
    }

    fn minus(self, other: i128) -> i128 {
        self.wrapping_sub(other)
    }

    fn narrow(wide: i128) -> i128 {
        wide
    }

    fn widen(self) -> i128 {
        self
    }
}
