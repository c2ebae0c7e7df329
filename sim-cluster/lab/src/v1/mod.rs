//! Version 1: experiment B6, and the tools that measure its parts.

pub mod agents;
pub mod forward;
pub mod market;
pub mod payers;
pub mod refusals;
