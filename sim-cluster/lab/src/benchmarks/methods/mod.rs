//! The rival methods, and the helpers that they share.

pub mod exact;
pub mod local;
pub mod revive;

use crate::train::world::{Channel, State};
use debal_plan::solver::circulation::ResidualArc;

/// Moving one msat in a channel of `C` msat is worth `VALUE_SCALE / C` ppm. So imbalance counts
/// relative to the capacity, and values stay below 2^40.
const VALUE_SCALE: u64 = 1_000_000_000_000_000;

/// The value of moving a channel one msat towards its target.
fn value_ppm(channel: &Channel) -> i64 {
    i64::try_from(VALUE_SCALE / channel.capacity_msat.max(1_000)).unwrap_or(i64::MAX)
}

/// The balance of each channel's first end after `moved_msat` has been sent over `arcs`. An arc's
/// label is the index of its channel.
pub(crate) fn balances_after(state: &State, arcs: &[ResidualArc], moved_msat: &[u64]) -> Vec<u64> {
    let mut held: Vec<u64> = state.channels.iter().map(|channel| channel.held_msat).collect();
    for (arc, &moved) in arcs.iter().zip(moved_msat) {
        let index = arc.label as usize;
        let first_end_pays = state.channels[index].ends[0] == arc.tail;
        held[index] = if first_end_pays { held[index] - moved } else { held[index] + moved };
    }
    held
}
