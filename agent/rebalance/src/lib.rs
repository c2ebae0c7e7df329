//! Rebalances one node's channels by circular payments.
//!
//! `debal rebalance` is [`cli`]; programs pass a [`Request`] to [`run::execute`].
//!
//! | path | job |
//! | --- | --- |
//! | `engine` | sends one payment atomically, and recovers it after a crash |
//! | `search` | chooses the routes and amounts, and learns from each result |
//! | `command` | `debal rebalance` and `debal ring` |
//! | `rebates` | pays and receives the rebates of a group's cycles |
//! | `compat` | adapts the public [`node::Node`] trait to the engine |
//!
//! The public modules are re-exported from those directories, to keep their paths stable.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod command;
mod compat;
#[doc(hidden)]
pub mod engine;
pub mod failure;
pub mod rebates;
#[doc(hidden)]
pub mod search;

// The API check takes a trait with any hidden path for sealed, so `compat` itself is private.
#[doc(hidden)]
pub use compat::{PayerRef, hold};
pub use engine::stop::Stop;
pub use search::options::Options;
pub use search::quoter::{Quoter, RoutingHistory};
pub use search::request::Request;

#[doc(inline)]
pub use command::{cli, output as show, ring, suggest};
#[doc(inline)]
pub use compat::{node, pay, run};
#[doc(inline)]
pub use engine::{cln, journal, lnd, moves, simulated as model, verify as guard};
#[doc(inline)]
pub use search::{
    amounts as steps, estimator as belief, graph as map, names, packing, report, routes,
    selection as choose, session, targets as ask,
};
