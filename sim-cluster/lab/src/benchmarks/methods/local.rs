//! A model of Pickhardt and Nowostawski's local greedy rebalancing (arXiv 1912.09555).
//!
//! Each node aims at the same outbound share in all its channels: its mean share. A cycle is sent
//! only if every hop moves both its ends towards their mean shares, and none past them.

use super::{balances_after, value_ppm};
use crate::benchmarks::BenchError;
use crate::benchmarks::method::{Method, Outcome};
use crate::train::world::State;
use crate::train::world::search::Search;
use debal_plan::solver::circulation::ResidualArc;
use debal_plan::topology::random;
use rand::seq::SliceRandom;

const MAX_HOPS: u32 = 20;

/// Sends greedy cycles until no node finds another.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Local;

impl Method for Local {
    fn name(&self) -> &'static str {
        "local greedy"
    }

    fn rebalance(&self, state: &State, seed: u64) -> Result<Outcome, BenchError> {
        let arcs = improving_arcs(state);
        let ends: Vec<(u32, u32)> = arcs.iter().map(|arc| (arc.tail, arc.head)).collect();
        let mut remaining: Vec<u64> = arcs.iter().map(|arc| arc.capacity_msat).collect();
        let mut order: Vec<u32> = (0u32..).take(arcs.len()).collect();
        order.shuffle(&mut random::stream(seed, "local greedy", 0));
        let mut search = Search::new(state.nodes, &ends);
        let mut cycle_hops = Vec::new();

        for first in order {
            let (tail, head) = ends[first as usize];
            while remaining[first as usize] > 0 {
                let usable = |arc: u32| remaining[arc as usize] > 0;
                let Some(mut path) = search.path(head, tail, MAX_HOPS - 1, &ends, usable) else {
                    break;
                };

                path.push(first);
                let amount_msat =
                    path.iter().map(|&arc| remaining[arc as usize]).min().unwrap_or(0);
                for &arc in &path {
                    remaining[arc as usize] -= amount_msat;
                }
                cycle_hops.push(path.len());
            }
        }

        let moved: Vec<u64> = arcs
            .iter()
            .zip(remaining)
            .map(|(arc, remaining)| arc.capacity_msat - remaining)
            .collect();
        Ok(Outcome { held_msat: balances_after(state, &arcs, &moved), cycle_hops })
    }
}

/// The arcs that bring both ends of a channel closer to their nodes' mean shares, in whole sat.
fn improving_arcs(state: &State) -> Vec<ResidualArc> {
    let mut totals = vec![(0u128, 0u128); state.nodes as usize];
    for channel in &state.channels {
        for (side, end) in channel.ends.into_iter().enumerate() {
            let (holds, capacity) = &mut totals[end as usize];
            *holds += u128::from(channel.holds(side));
            *capacity += u128::from(channel.capacity_msat);
        }
    }

    let target_msat = |node: u32, capacity_msat: u64| {
        let (holds, capacity) = totals[node as usize];
        let share = u128::from(capacity_msat) * holds / capacity.max(1);
        u64::try_from(share).unwrap_or(capacity_msat)
    };

    let mut arcs = Vec::new();
    for (label, channel) in (0u64..).zip(&state.channels) {
        for from in [0, 1] {
            let tail = channel.ends[from];
            let head = channel.ends[1 - from];
            let surplus_msat =
                channel.holds(from).saturating_sub(target_msat(tail, channel.capacity_msat));
            let deficit_msat =
                target_msat(head, channel.capacity_msat).saturating_sub(channel.holds(1 - from));
            let capacity_msat = surplus_msat.min(deficit_msat) / 1_000 * 1_000;
            if capacity_msat > 0 {
                let value_ppm = value_ppm(channel);
                arcs.push(ResidualArc { tail, head, capacity_msat, value_ppm, label });
            }
        }
    }
    arcs
}
