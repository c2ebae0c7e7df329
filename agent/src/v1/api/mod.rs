//! The control socket of an agent in a version 1 network.

mod bans;
pub mod looks;
mod ops;
pub mod render;
mod status;

pub(crate) use bans::Bans;
pub use ops::Service;
pub(crate) use ops::port_error;
