//! The nodes that the workspace's tests run against. Only tests and the laboratory link this crate.
//!
//! [`lnd_fake`], [`cln_fake`] and [`breaker_fake`] are scripted programs that speak the real wire
//! protocols, so that a test can set their state and inject faults. [`lnd_lab`] is a small network
//! of real lnd nodes.

pub mod breaker_fake;
pub mod cln_fake;
pub mod gate;
pub mod lnd_fake;
pub mod lnd_lab;
