//! The liquidity manager's decisions. This crate does no IO, and reads no clock.
//!
//! Every method of rebalancing takes the same path:
//!
//! 1. [`Policy::deficit`] finds the deficit of a [`ChannelState`]. With a value, it is a [`Need`].
//! 2. Each [`Method`] offers a [`Quote`].
//! 3. [`choose`] takes the method with the highest expected value less cost, and returns
//!    [`Proposal`]s or the [`Reason`] why there are none.
//! 4. The [`Spending`] holds proposals for approval, reserves their cost within the [`Budget`], and
//!    records the [`Outcome`]. The caller writes it to disk before any money moves.
//!
//! [`Thresholds`] finds the [`Request`]s, and [`PassTrigger`] decides when one starts a pass.
//! [`payback`] limits the costs that forwards have not recovered, and [`backoff`] pauses payments
//! through failing peers. [`capacity`] warns when the whole node runs low, and [`status`] has the
//! agent's reports.

#![deny(clippy::indexing_slicing)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod amount;
pub mod backoff;
mod book;
mod budget;
pub mod capacity;
mod choice;
mod failure;
mod goal;
mod need;
pub mod payback;
mod policy;
mod quote;
mod reason;
mod record_time;
mod request;
mod settings;
pub mod status;
mod trigger;

#[cfg(test)]
mod tests;

pub use amount::{fee_text, hex, paid_fee_text, part, rate_ppm, thousands};
pub use book::{FeeChange, FeeChangeState, Outcome, PROPOSAL_TTL_S, Reservation, Spending};
pub use budget::{Budget, Limit, Remaining, Spent};
pub use choice::choose;
pub use failure::FailureStreak;
pub use goal::{GoalEffects, GoalScope};
pub use need::{ChannelState, Deficit, Need, Origin, TargetSetting};
pub use policy::{Goal, Mode, Policy};
pub use quote::{Method, Proposal, Quote, Source};
pub use reason::{LowerFloor, Reason};
pub use request::{Request, Thresholds};
pub use settings::{ChannelSettings, Exclusion, Settings};
pub use trigger::{PassCause, PassTrigger};
