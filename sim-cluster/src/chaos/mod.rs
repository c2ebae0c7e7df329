//! Chaos on real processes: kills, pauses and partitions while payments and cycles run; afterwards
//! everything must heal and not one msat may be missing.
//!
//! Chaos must never make an outcome look better: whatever is not clean at the end is a failure.

pub(crate) mod dishonest;
mod group;
mod legs;
mod outcomes;
mod proxy;
mod runner;
mod schedule;
mod swaps;

pub(crate) use group::{GroupChaos, chaos as chaos_of_group};
pub use legs::LegChaos;
pub(crate) use legs::chaos as chaos_over_ldk;
pub use outcomes::Outcomes;
pub use proxy::{Link, Proxies};
pub use runner::{ChaosPlan, ChaosReport, FaultCounts, chaos};
pub use schedule::{Fault, Kind, draw};
pub(crate) use swaps::SwapChaos;
