//! Rebalances one node's channels by circular payments.
//!
//! `debal rebalance` is [`cli`]; programs pass a [`Request`] to [`search::run::execute`].
//!
//! | path | job |
//! | --- | --- |
//! | `engine` | sends one payment atomically, and recovers it after a crash |
//! | `search` | chooses the routes and amounts, and learns from each result |
//! | `command` | `debal rebalance` and `debal ring` |
//! | `rebates` | pays and receives the rebates of a group's cycles |

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod command;
pub mod engine;
pub mod failure;
pub mod rebates;
pub mod search;

pub use engine::stop::Stop;
pub use search::options::Options;
pub use search::quoter::{Quoter, RoutingHistory};
pub use search::request::Request;

pub use command::{cli, output, ring, suggest};
