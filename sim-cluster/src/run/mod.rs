//! One comparison: the same network, balances and payments with rebalancing off and on. A version
//! 1 network has these two arms; an `experiment` on a group has a third.
//!
//! The arms must never differ in anything but whether DEBAL is used.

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
pub(crate) use payments::drive_by;
pub(crate) use payments::{PaymentResult, Tally};
pub use progress::{Live, Progress};

use crate::demand::Payment;
use crate::launch::Backend;
use debal_plan::topology::Graph;
use std::path::PathBuf;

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
    /// Length of the payments of one arm.
    pub duration_ms: u64,
    /// What end 0 of every channel owns at the start.
    pub first_msat: Vec<u64>,
    /// The payments.
    pub payments: Vec<Payment>,
    /// Where the agents' directories are made; must not exist yet.
    pub directory: PathBuf,
}

/// What both arms gave.
#[derive(Debug)]
pub(crate) struct RunOutcome {
    /// Rebalancing off.
    pub off: ArmOutcome,
    /// Each member rebalances by itself.
    pub alone: ArmOutcome,
    /// Rebalancing on.
    pub on: ArmOutcome,
}
