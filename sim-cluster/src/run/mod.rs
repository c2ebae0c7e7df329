//! One comparison: the same network, balances and payments with rebalancing off and on. A version
//! 1 network has these two arms; `group` has a third.
//!
//! The arms must never differ in anything but whether DEBAL is used.

mod arm;
mod audit;
pub(crate) mod group;
mod knowing;
mod observe;
mod page;
mod payments;
mod progress;
mod rail;
mod restored;
pub(crate) mod swaps;

pub(crate) use arm::run_knowing;
pub use arm::{ArmOutcome, Sample, run_arm};
pub use audit::{ClusterAudit, compare, settle};
pub use observe::{CycleOutcome, CycleSeen, EpochSeen, Observations};
pub use page::Page;
pub(crate) use payments::drive_by;
pub use payments::{PaymentResult, Tally, drive};
pub use progress::{Live, Progress};
pub use rail::LightningFigures;
pub(crate) use rail::{Nodes, audit_of_ldk, hear_agents, pay_over_ldk};
pub use swaps::SwapFigures;

use crate::demand::Payment;
use crate::error::ClusterError;
use crate::launch::{Backend, Learning, Starter};
use crate::topology::Graph;
use debal_protocol::market::Market;
use std::path::PathBuf;
use std::sync::Arc;

/// Everything both arms share.
#[derive(Clone, Debug)]
pub struct RunPlan {
    /// The network.
    pub graph: Graph,
    /// What moves the money.
    pub backend: Backend,
    /// Seed of identities, balances and demand.
    pub seed: u64,
    /// Length of an epoch.
    pub epoch_ms: u64,
    /// Price rounds.
    pub market: Market,
    /// Length of the payments of one arm.
    pub duration_ms: u64,
    /// Routes a payment may try.
    pub attempts: u32,
    /// What end 0 of every channel owns at the start.
    pub first_msat: Vec<u64>,
    /// The payments.
    pub payments: Vec<Payment>,
    /// Forecasts, and who decides by them.
    pub learning: Learning,
    /// Whether rebalancing includes swaps, where there is a chain.
    pub swaps: bool,
    /// Where the agents' directories are made; must not exist yet.
    pub directory: PathBuf,
}

/// What both arms gave.
#[derive(Debug)]
pub struct RunOutcome {
    /// Rebalancing off.
    pub off: ArmOutcome,
    /// Rebalancing on.
    pub on: ArmOutcome,
}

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
