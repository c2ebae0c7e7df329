//! The models of other rebalancing methods that experiment B12 compares with DEBAL, by how well
//! they balance a network.

use crate::benchmarks::method::{Method, check};
use crate::benchmarks::methods::local::Local;
use crate::benchmarks::methods::revive::Revive;
use crate::train::Error;
use crate::train::b12::{Rival, RivalResult};
use crate::train::world::State;

pub const RIVALS: [Rival; 2] = [
    Rival { name: "Revive, model", rebalance: |state, seed| rebalance(&Revive, state, seed) },
    Rival {
        name: "Pickhardt-Nowostawski",
        rebalance: |state, seed| rebalance(&Local, state, seed),
    },
];

fn rebalance(method: &dyn Method, state: &State, seed: u64) -> Result<RivalResult, Error> {
    let failure = |error: crate::benchmarks::BenchError| Error::Usage(error.to_string());
    let outcome = method.rebalance(state, seed).map_err(failure)?;
    check(method, state, &outcome).map_err(failure)?;

    Ok(RivalResult {
        held_msat: outcome.held_msat,
        cycles: outcome.cycle_hops.len() as u64,
        htlcs: outcome.cycle_hops.iter().sum::<usize>() as u64,
    })
}
