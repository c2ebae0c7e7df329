//! A model of Revive (Khalil and Gervais), with one leader for the whole network.
//!
//! The leader knows every balance, and solves exactly for the best circulation that moves channels
//! only towards half.

use super::exact::optimum;
use super::{balances_after, value_ppm};
use crate::benchmarks::BenchError;
use crate::benchmarks::method::{Method, Outcome};
use crate::train::world::{Channel, State};
use debal_plan::solver::circulation::ResidualArc;
use debal_plan::solver::cycles::{Limits, decompose};
use debal_plan::solver::score::Score;

pub struct Revive;

impl Method for Revive {
    fn name(&self) -> &'static str {
        "Revive"
    }

    fn rebalance(&self, state: &State, _seed: u64) -> Result<Outcome, BenchError> {
        let arcs: Vec<ResidualArc> = (0..)
            .zip(&state.channels)
            .map(|(label, channel)| towards_half(channel, label))
            .collect();
        let flows_msat = optimum(state.nodes, &arcs)?.flows_msat;

        let no_penalties = vec![Score::ZERO; arcs.len()];
        let limits = Limits { max_hops: u32::MAX, min_amount_msat: 1, max_cycles: usize::MAX };
        let cycles = decompose(state.nodes, &arcs, &no_penalties, &flows_msat, &limits)?.cycles;

        Ok(Outcome {
            held_msat: balances_after(state, &arcs, &flows_msat),
            cycle_hops: cycles.iter().map(|cycle| cycle.arcs.len()).collect(),
        })
    }
}

/// The arc from a channel's fuller end, with the amount that brings it to half.
fn towards_half(channel: &Channel, label: u64) -> ResidualArc {
    let half_msat = channel.capacity_msat / 2;
    let [first, second] = channel.ends;
    let (tail, head) =
        if channel.held_msat >= half_msat { (first, second) } else { (second, first) };
    let capacity_msat = channel.held_msat.abs_diff(half_msat);
    ResidualArc { tail, head, capacity_msat, value_ppm: value_ppm(channel), label }
}
