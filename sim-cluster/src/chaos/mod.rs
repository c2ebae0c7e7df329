//! Kills, pauses and partitions real processes while payments and cycles run, and then audits the
//! funds.
//!
//! The run fails unless the cluster recovers: no msat may be missing, and no HTLC left pending.
//! `soak` extends this over many simulated days.

pub(crate) mod dishonest;
mod faults;
mod group;
mod owner;
mod proxy;
pub(crate) mod report;
pub(crate) mod soak;

pub(crate) use group::{GroupChaos, GroupPlan, run_group};
pub(crate) use proxy::Proxies;
pub(crate) use report::ChaosPlan;
pub use report::ChaosReport;
