//! Rebalances channels by circular payments, for one node and for a group.
//!
//! Start with [`engine::pay`], through which every payment goes. A payment is journaled before it
//! is sent, and its preimage is released only for the matching HTLC. The other modules decide what
//! to pay:
//!
//! | module | job |
//! | --- | --- |
//! | [`search`] | chooses one node's routes and amounts, and learns from each result |
//! | [`manager`] | runs a pass: finds each channel's need, quotes it, and pays within a budget |
//! | [`group`] | plans a leader's cycles and cost shares, and checks a route for its opener |
//! | `rebates` | pays and receives the rebates of a group's cycles |
//! | `command` | `debal rebalance` ([`cli`]) and `debal ring` |
//!
//! The decisions that need no node, such as budgets and approvals, are in `debal-liquidity`.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod command;
pub mod engine;
pub mod group;
pub mod manager;
pub mod rebates;
pub mod search;

pub use engine::stop::Stop;
pub use search::options::Options;
pub use search::quoter::RoutingHistory;
pub use search::request::Request;

pub use command::{Progress, Rebalance, Safeguards, cli, output, ring, suggest};
