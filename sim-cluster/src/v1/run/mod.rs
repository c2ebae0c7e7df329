//! The comparison for a version 1 network, in two arms: rebalancing off and on.

mod arm;
mod audit;
mod knowing;
mod payments;
mod rail;
pub(super) mod swaps;

pub use arm::run_arm;
pub(crate) use arm::run_knowing;
pub use audit::{compare, settle};
pub use payments::drive;
pub(super) use rail::{Nodes, hear_agents};

use crate::error::ClusterError;
use crate::launch::Starter;
use crate::run::{Progress, RunOutcome, RunPlan};
use std::sync::Arc;

/// Runs both arms, off first.
///
/// # Errors
/// The first thing that fails; agents are ended, their directories stay for reading.
pub async fn run(
    plan: &RunPlan,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<RunOutcome, ClusterError> {
    let off = run_arm(plan, false, starter, progress).await?;
    let on = run_arm(plan, true, starter, progress).await?;
    Ok(RunOutcome { off, on })
}
