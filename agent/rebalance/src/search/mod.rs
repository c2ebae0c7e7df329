//! The route search: it chooses the routes and amounts of a rebalance. Start at [`run::execute`].
//!
//! | module | job |
//! | --- | --- |
//! | [`run`] | reads the node, runs a session and returns its [`report`] |
//! | [`names`], [`targets`] | turn a request into an amount for each source and target channel |
//! | [`graph`], [`estimator`] | the channel graph, and the estimated liquidity of its channels |
//! | [`routes`] | finds circular routes within the fee limit |
//! | [`selection`], [`amounts`], [`packing`] | choose the next route and its amount |
//! | [`session`] | pays through the engine, and learns from each result |
//! | [`stuck`] | the routes to avoid while a payment is stuck |

pub(crate) mod adjacency;
pub mod amounts;
pub mod estimator;
pub(crate) mod fee_limits;
pub mod graph;
pub mod names;
pub(crate) mod options;
pub mod packing;
pub(crate) mod quoter;
pub mod report;
pub(crate) mod request;
pub mod routes;
pub mod run;
mod run_node;
pub mod selection;
pub mod session;
pub mod stuck;
pub mod targets;

pub use run_node::{GraphSource, RunNode};
