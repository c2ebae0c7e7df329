//! Chaos on real processes: kills, pauses and partitions while payments and cycles run; afterwards
//! everything must heal and not one msat may be missing.
//!
//! Chaos must never make an outcome look better: whatever is not clean at the end is a failure.

pub(crate) mod dishonest;
mod faults;
mod group;
mod owner;
mod proxy;
pub(crate) mod report;
pub(crate) mod soak;

pub(crate) use group::{GroupChaos, GroupPlan, run_group};
pub use proxy::Link;
pub(crate) use proxy::Proxies;
pub(crate) use report::ChaosPlan;
pub use report::{ChaosReport, FaultCounts};
