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

pub(crate) use crate::nodes::ldk::{audit_of_ldk, pay_over_ldk};
pub use crate::v1::run::{compare, drive, run, run_arm, settle};
pub(crate) use observe::Observer;
pub use observe::{CycleOutcome, CycleSeen, EpochSeen, Observations};
pub use outcome::{ArmOutcome, ClusterAudit, LightningFigures, Sample, SwapFigures};
pub use page::Page;
pub(crate) use payments::drive_by;
pub use payments::{PaymentResult, Tally};
pub use progress::{Live, Progress};

use crate::demand::Payment;
use crate::launch::{Backend, Learning};
use crate::topology::Graph;
use debal_protocol::market::Market;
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
