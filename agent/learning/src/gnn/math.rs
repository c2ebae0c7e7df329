//! Logarithm and exponential from basic arithmetic.
//!
//! The system's functions differ in their last bit between machines, and these do not.

use std::f64::consts::LN_2;

/// The natural logarithm of a finite number above 0 (error below 1e-12); 0 for anything else.
pub fn ln(x: f64) -> f64 {
    if !x.is_normal() || x < 0.0 {
        return 0.0;
    }

    let bits = x.to_bits();
    let mut exponent = ((bits >> 52) & 0x7ff) as i64 - 1_023;
    let mut mantissa = f64::from_bits((bits & ((1 << 52) - 1)) | (1_023 << 52));
    if mantissa > std::f64::consts::SQRT_2 {
        mantissa *= 0.5;
        exponent += 1;
    }

    // ln(m) = 2 artanh(t) for t = (m - 1) / (m + 1). The series converges fast, as |t| < 0.172.
    let t = (mantissa - 1.0) / (mantissa + 1.0);
    let square = t * t;
    let mut sum = 0.0;
    for odd in [15.0, 13.0, 11.0, 9.0, 7.0, 5.0, 3.0, 1.0] {
        sum = sum * square + 1.0 / odd;
    }
    exponent as f64 * LN_2 + 2.0 * t * sum
}

/// The exponential of `x`, which is clamped to -700 to 700 (relative error below 1e-11). 0 for NaN.
pub fn exp(x: f64) -> f64 {
    if x.is_nan() {
        return 0.0;
    }
    let x = x.clamp(-700.0, 700.0);

    // e^x = 2^whole * e^rest, with a Taylor series for the small rest.
    let whole = (x / LN_2).round();
    let rest = x - whole * LN_2;
    let mut sum = 1.0;
    for step in [11.0, 10.0, 9.0, 8.0, 7.0, 6.0, 5.0, 4.0, 3.0, 2.0, 1.0] {
        sum = 1.0 + sum * rest / step;
    }
    let exponent = (whole as i64 + 1_023).clamp(1, 2_046) as u64;
    sum * f64::from_bits(exponent << 52)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_results_match_the_standard_library() {
        for step in -6_900..6_900 {
            let x = f64::from(step) / 100.0;
            assert!((exp(x) / x.exp() - 1.0).abs() < 1e-11, "{x}");
            let y = x.exp();
            assert!((ln(y) - x).abs() < 1e-11, "{y}");
        }
        assert_eq!((ln(1.0), exp(0.0)), (0.0, 1.0));
    }

    #[test]
    fn every_input_has_a_finite_result() {
        for wrong in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            assert_eq!(ln(wrong), 0.0);
        }
        assert!(exp(f64::INFINITY).is_finite() && exp(f64::NAN) == 0.0);
    }
}
