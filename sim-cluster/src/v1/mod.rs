//! Test networks of protocol version 1: the embedded ledger, legs and swaps.
//!
//! These modules may import the rest of the crate. Outside them, only the command line's dispatch
//! and the re-exports under released paths name them.

pub(crate) mod chaos;
pub(crate) mod cli;
pub(crate) mod launch;
pub mod rings;
pub(crate) mod run;
