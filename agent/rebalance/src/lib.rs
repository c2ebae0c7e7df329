//! Rebalancing one node's channels by payments to itself, with nobody's help.
//!
//! `debal rebalance --lnddir ...` is [`cli`]; programs pass a [`Request`] to [`run::execute`].
//! A payment around is probe and payment in one HTLC: our own node holds what arrives and takes it
//! only if [`guard`] finds exactly what was sent.
//!
//! | module | answers |
//! | --- | --- |
//! | [`ask`] | what each channel is to do |
//! | [`belief`] | what other channels carry, as far as is known |
//! | [`routes`] | which ways lead around within the fee limit |
//! | [`choose`], [`steps`], [`packing`] | which of them to try next, and with how much |
//! | [`session`], [`pay`] | what is under way, and what it taught |
//! | [`journal`] | what outlives a crash |
//! | [`moves`] | what was moved and paid, for the books |
//! | [`report`] | what was done, and what stands in the way of the rest |
//! | [`suggest`](mod@suggest) | what each payment of a plan is worth |
//! | [`node`], [`lnd`], [`cln`] | what is asked of a Lightning node |
//! | [`rebates`] | the same for the rebates of a group's cycles |
//! | [`ring`] | a circle of members, balanced by one payment |
//! | [`model`] | a simulated network for tests and comparisons |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod access;
pub mod ask;
pub mod belief;
pub mod choose;
pub mod cli;
pub mod cln;
pub mod failure;
pub mod guard;
pub mod journal;
mod limits;
mod links;
pub mod lnd;
pub mod map;
pub mod model;
pub mod moves;
pub mod names;
pub mod node;
mod options;
pub mod packing;
pub mod pay;
mod quoter;
pub mod rebates;
pub mod report;
mod request;
pub mod ring;
pub mod routes;
pub mod run;
pub mod session;
pub mod show;
pub mod steps;
mod stop;
pub mod suggest;
mod sync;

pub use options::Options;
pub use quoter::{Quoter, RoutingHistory};
pub use request::Request;
pub use stop::Stop;
