//! Fee rules in the agent: approvals, reports, reverting a change, and what liquidity is worth at
//! the fees that the rules set. The liquidity manager runs the rules of a Lightning node.

mod approvals;
pub(crate) mod judge;
mod report;
pub mod undo;

#[cfg(test)]
mod tests;

pub use crate::v1::ledger::fees::{Fees, OwnNode, PassError, Passed, PassedOn, is_forward, start};
pub(crate) use approvals::Approvals;
pub use judge::{LiquidityWorth, Model, judge};
pub(crate) use report::Report;

/// What the fee rules make a channel's liquidity worth.
#[deprecated(note = "renamed to `LiquidityWorth`")]
pub type Judgement = LiquidityWorth;

/// Name of the fee history in the data directory.
pub const FILE_NAME: &str = "fees.sqlite";
