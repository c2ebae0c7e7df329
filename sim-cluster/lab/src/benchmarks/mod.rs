//! The rival methods of B12, and the output formats of B7 and B9.
//!
//! [`b12`] lists the rivals. They implement [`method::Method`], and are in [`methods`]. [`report`]
//! shows every figure as the mean over seeds with its 95 % interval.

pub mod b12;
pub mod error;
pub mod method;
pub mod methods;
pub mod report;

pub use debal_simulator::figures;
pub use error::BenchError;

/// A callback for progress messages. Any thread may call it.
pub type MessageFn<'a> = dyn FnMut(&str) + Send + 'a;
