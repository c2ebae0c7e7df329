//! The `Node` trait and the functions that take it, kept for API compatibility.
//!
//! They are adapters over the engine and the route search.

mod adapter;
pub mod node;
pub mod pay;
pub(crate) mod ring;
pub mod run;

pub use adapter::{PayerRef, hold};
