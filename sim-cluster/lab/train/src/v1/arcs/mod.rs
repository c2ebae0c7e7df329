//! The training of the arcs' model, on the results of simulated payments.

pub mod history;
pub mod score;
#[cfg(test)]
mod tests;
pub mod training;
