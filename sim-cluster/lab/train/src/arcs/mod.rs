//! What arcs carry, learned: a paid-over network records what its payers learn, and a network
//! learns to say before the payment what came of it.
//!
//! For that model, labels are results of payments and of probes, and balances are for scoring
//! alone. The model for Lightning graphs (`balances`) has the same layers and learns from balances.

pub(crate) mod announced;
pub(crate) mod balances;
pub(crate) mod demand;
pub mod module;
pub(crate) mod optimizer;
pub(crate) mod pieces;

pub use crate::v1::arcs::history::{self, Fees, History, Moment};
pub use crate::v1::arcs::{score, training};
