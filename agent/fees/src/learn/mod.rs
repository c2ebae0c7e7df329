//! Statistics on a node's fee history: what a change of fees did to a channel's revenue, and which
//! fee to try next.
//!
//! Pure: no clock, no database, no network; the same history gives the same answer on every
//! machine. It must never decide to send anything: it answers with figures and reasons, and the
//! caller, who knows budgets and hold times, acts.
//!
//! | module | job |
//! | --- | --- |
//! | `traffic` | the demand model, for fees, valuations and forecasts |
//! | `pricing` | the fee learner |
//! | [`span`], [`guard`] | the time in which a channel could forward; automatic rollback |
//! | [`demand`], [`supply`] | demand curves; the amount that a channel can send in the long run |
//! | [`replay`], [`market`], [`contest`] | comparisons of fees, on recorded or simulated demand |
//! | [`learner`] | `pricing` for a single channel, without rules |
//! | [`choose`] | the limits and the result of a choice |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

pub mod choose;
pub mod contest;
pub mod demand;
pub mod guard;
pub mod learner;
pub mod market;
pub mod pricing;
pub mod replay;
pub mod span;
pub mod supply;
pub mod traffic;

/// Seconds of a day.
pub const DAY_S: i64 = 86_400;
/// Seconds of a week.
pub const WEEK_S: i64 = 7 * DAY_S;
