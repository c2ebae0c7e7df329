//! The methods that only B1, B2 and B6 compare.

pub mod greedy;
pub mod operators;
pub mod prices;
pub mod summaries;
pub mod swaps;
