//! Runs one comparison in three arms: without rebalancing, with each member rebalancing alone, and
//! with the members as a group.
//!
//! All arms get the same network, balances and payments from a [`RunPlan`]. `experiment` runs the
//! arms in turn, `testbed` owns the processes of one, and `arm` sends its payments and measures it.

pub(crate) mod arm;
pub(crate) mod estimates;
pub(crate) mod experiment;
mod follow;
pub(crate) mod imbalance;
mod observe;
mod outcome;
pub(crate) mod pace;
mod page;
mod payments;
mod progress;
mod restored;
pub(crate) mod testbed;
pub(crate) mod timeline;

pub(crate) use crate::nodes::ldk::pay_over_ldk;
pub(crate) use observe::{CycleOutcome, CycleSeen, Observations};
pub(crate) use outcome::{ArmOutcome, ClusterAudit, LightningFigures, Sample};
pub use page::Page;
pub(crate) use payments::{PaymentResult, Tally, send_all};
pub use progress::{Progress, Snapshot};

use crate::demand::Payment;
use crate::launch::Backend;
use debal_plan::topology::Graph;
use std::path::PathBuf;

/// The inputs that all arms share.
#[derive(Clone, Debug)]
pub struct RunPlan {
    pub graph: Graph,
    /// The Lightning implementation.
    pub backend: Backend,
    /// The seed of identities, balances and payments.
    pub seed: u64,
    pub epoch_ms: u64,
    /// The duration of each arm's payments.
    pub duration_ms: u64,
    /// The initial balance of each channel's first end.
    pub first_msat: Vec<u64>,
    /// The payments, in the order of their times.
    pub payments: Vec<Payment>,
    /// The parent of the agents' directories. It must not exist yet.
    pub directory: PathBuf,
}

/// The measurements of all arms.
#[derive(Debug)]
pub(crate) struct RunOutcome {
    /// No member rebalances.
    pub off: ArmOutcome,
    /// Each member rebalances by itself.
    pub alone: ArmOutcome,
    /// The members rebalance as a group.
    pub on: ArmOutcome,
}
