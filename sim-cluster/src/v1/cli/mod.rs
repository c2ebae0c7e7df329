//! The commands that only version 1 has.

pub(crate) mod fairness;
pub(crate) mod models;
pub(crate) mod rings;
