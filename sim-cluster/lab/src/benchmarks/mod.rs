//! The rival methods of experiment B12, which compares how well several methods balance a network.
//!
//! [`b12`] lists the rivals. They implement [`method::Method`], and are in [`methods`].

pub mod b12;
pub mod error;
pub mod method;
pub mod methods;

pub use error::BenchError;

/// A callback for progress messages. Any thread may call it.
pub type MessageFn<'a> = dyn FnMut(&str) + Send + 'a;
