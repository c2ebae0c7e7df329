//! Fee approvals, reports, and reverting a change. The liquidity manager runs the rules.

mod approvals;
mod keys;
mod report;
pub mod undo;

pub(crate) use approvals::Approvals;
pub(crate) use keys::keys_not_in_force;
pub(crate) use report::Report;
