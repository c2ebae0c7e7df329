//! The exact solution of the lenders' objective (L4), without fees, policies or credit.

use crate::b10::world::World;
use debal_planner::simplex::{Arc, Problem, solve};

/// The linear pieces of a channel's capacity.
const PIECES: u64 = 100;
/// The default band, in percent of the capacity.
const FLOOR_PERCENT: u64 = 30;

/// The worth that the channels lack, in sat. A cycle lowers it by the worth that it adds.
pub(super) fn imbalance(world: &World<'_>) -> f64 {
    let lacking = |arc: usize| {
        let capacity_sat = world.network.arcs[arc].capacity_sat as f64;
        (world.local_share(arc) - 0.5).powi(2) * capacity_sat
    };
    (0..world.local_msat.len()).step_by(2).map(lacking).sum()
}

/// The most that cycles may send over an arc: up to the edge of the band, and for a bystander's
/// channel up to half.
fn room_sat(world: &World<'_>, number: usize) -> u64 {
    let arc = world.network.arcs[number];
    let is_between_members = world.members.contains(&arc.from) && world.members.contains(&arc.to);
    let floor_percent = if is_between_members { FLOOR_PERCENT } else { 50 };

    let room_sat = world.local_sat(number).saturating_sub(arc.capacity_sat * floor_percent / 100);
    if arc.policy.disabled { 0 } else { room_sat }
}

/// The best circulation over the usable directions.
pub(super) struct Solution {
    /// The amount by which it lowers the [`imbalance`].
    pub(super) gain: f64,
    /// The most that it moves in one channel.
    pub(super) moved_sat: u64,
}

pub(super) fn best(world: &World<'_>) -> Solution {
    let nodes = world.network.leaving.len();
    let mut problem =
        Problem { nodes: nodes as u32, supplies: vec![0; nodes], ..Problem::default() };
    let mut owners = Vec::new();

    for (number, arc) in world.network.arcs.iter().enumerate() {
        let room_sat = room_sat(world, number);
        let piece_sat = arc.capacity_sat.div_ceil(PIECES);
        for start_sat in (0..room_sat).step_by(piece_sat as usize) {
            let sat = piece_sat.min(room_sat - start_sat);
            let share = (world.local_sat(number) - start_sat - sat / 2) as f64;
            let cost = ((1.0 - 2.0 * share / arc.capacity_sat as f64) * 1e4).ceil() as i64;

            let [tail, head] = [arc.from, arc.to].map(|node| node as u32);
            problem.arcs.push(Arc { tail, head, capacity: sat as i64, cost });
            owners.push(number);
        }
    }

    let mut best = world.clone();
    for (arc, sat) in owners.into_iter().zip(solve(&problem).unwrap().flows) {
        best.local_msat[arc] -= sat as u64 * 1_000;
        best.local_msat[arc ^ 1] += sat as u64 * 1_000;
    }

    let moved =
        (0..best.local_msat.len()).map(|arc| best.local_sat(arc).abs_diff(world.local_sat(arc)));
    Solution { gain: imbalance(world) - imbalance(&best), moved_sat: moved.max().unwrap_or(0) }
}
