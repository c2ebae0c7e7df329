//! The commands `debal rebalance` ([`cli`]) and `debal ring` ([`ring`]).

pub mod cli;
mod connection;
pub mod output;
pub mod ring;
pub mod suggest;
