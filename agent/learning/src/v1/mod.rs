//! Version 1: its forecast, node policy and learned price rounds.

pub(crate) mod decider;
pub mod forecast;
pub mod policy;
pub mod rounds;
