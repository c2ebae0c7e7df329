//! Fee approvals, reports, and reverting a change. The liquidity manager runs the rules.

mod approvals;
mod keys;
mod report;
pub mod undo;

pub use crate::compat::fees::*;
pub use crate::config::Model;
pub use crate::store::FEE_HISTORY_NAME as FILE_NAME;
pub(crate) use approvals::Approvals;
pub(crate) use keys::keys_not_in_force;
pub(crate) use report::Report;
