//! The interface of a rival rebalancing method, and the check of its results.

use crate::benchmarks::BenchError;
use crate::train::world::State;

/// The result of one rebalancing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Outcome {
    /// The final balance of each channel's first end.
    pub held_msat: Vec<u64>,
    /// The number of hops of each cycle.
    pub cycle_hops: Vec<usize>,
}

/// A model of a rebalancing method.
pub(crate) trait Method: Send + Sync {
    /// The name in error messages.
    fn name(&self) -> &'static str;

    /// Rebalances once. `seed` is for the method's own random choices.
    fn rebalance(&self, state: &State, seed: u64) -> Result<Outcome, BenchError>;
}

/// Checks that all balances are within their capacities, and that no node's total has changed.
pub(crate) fn check(
    method: &dyn Method,
    state: &State,
    outcome: &Outcome,
) -> Result<(), BenchError> {
    let broken = |rule: String| BenchError::Broken { method: method.name().to_owned(), rule };
    if outcome.held_msat.len() != state.channels.len() {
        return Err(broken(format!("returned {} balances", outcome.held_msat.len())));
    }

    let mut gained = vec![0i128; state.nodes as usize];
    for (index, (channel, &after)) in state.channels.iter().zip(&outcome.held_msat).enumerate() {
        if after > channel.capacity_msat {
            return Err(broken(format!("channel {index} holds more than its capacity")));
        }
        let change = i128::from(after) - i128::from(channel.held_msat);
        for (end, change) in channel.ends.into_iter().zip([change, -change]) {
            if let Some(gain) = gained.get_mut(end as usize) {
                *gain += change;
            }
        }
    }

    match gained.iter().position(|gain| *gain != 0) {
        Some(node) => Err(broken(format!("node {node} owns {} msat more", gained[node]))),
        None => Ok(()),
    }
}
