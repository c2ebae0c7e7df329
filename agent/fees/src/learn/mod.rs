//! Statistics on a node's fee history: the demand on each channel, the effect of a fee change on
//! revenue, and the rate to try next.
//!
//! Everything here is a pure function of the history. The results are figures and reasons; the
//! caller applies the update budgets and hold times, and sends the changes.
//!
//! Two terms are used throughout. A *burst* is a group of payments that follow each other closely,
//! and counts as one observation. A channel is *in stock* while it is active and has the balance
//! for a typical payment.
//!
//! | module | job |
//! | --- | --- |
//! | [`traffic`] | the demand model, for fees, valuations and forecasts |
//! | [`pricing`] | the fee learner |
//! | [`span`], [`guard`] | the time in which a channel could forward; automatic rollback |
//! | [`demand`], [`supply`] | demand curves; the amount that a channel can send in the long run |
//! | [`replay`], [`market`] | comparisons of fees, on recorded or simulated demand |
//! | [`learner`] | `pricing` for a single channel, without rules |
//! | [`choose`] | the limits and the result of a choice |

pub mod choose;
#[cfg(test)]
mod contest;
pub mod demand;
pub mod guard;
pub mod learner;
pub mod market;
pub mod pricing;
pub mod replay;
pub mod span;
pub mod supply;
pub mod traffic;

/// The seconds in a day.
pub const DAY_S: i64 = debal_types::DAY_S.cast_signed();
/// The seconds of an hour, for signed times.
pub const HOUR_S: i64 = debal_types::HOUR_S.cast_signed();
/// The seconds in a week.
pub const WEEK_S: i64 = 7 * DAY_S;
