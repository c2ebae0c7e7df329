//! The rivals of DEBAL in the benchmarks, and the tables, plots and pages of their results.
//!
//! [`b12`] lists the rivals, which are the [`methods`]. Each gets the same [`states`], and
//! [`report`] shows every figure as the mean over seeds with its 95 % interval.

pub mod b12;
pub mod error;
pub mod experiment;
pub mod method;
pub mod methods;
pub mod report;
pub mod states;

pub use debal_simulator::figures;
pub use error::BenchError;
