//! Computes the best circulation if every balance is known, without fees, HTLC limits or credit.
//!
//! An *arc* is one direction of a channel. A channel's *worth* is the score that the planner gives
//! to its balance, and its *band* is the range of balances within which members lend it.

use crate::train::group::world::World;
use crate::train::{Error, failure};
use debal_plan::solver::simplex::{Arc, Problem, solve};
use debal_rebalance::group::channel_worth;

/// The number of linear pieces that approximate a channel's worth over its capacity.
const PIECES: u64 = 100;
/// The lower edge of the default band, in percent of the capacity.
pub(super) const FLOOR_PERCENT: u64 = 30;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Objective {
    /// The lenders' own objective (L4): the greatest worth of the balances within the bands.
    Worth,
    /// The least sum of distances from half, by any circulation.
    Distance,
    /// The least sum of distances if no channel moves away from half or past it, as in Revive.
    TowardsHalf,
}

/// A part of an arc's balance, and the cost of sending a sat of it.
struct Piece {
    sat: u64,
    cost: i64,
}

/// Splits the balance that an arc may send into pieces, each priced by the worth that sending it
/// loses. A channel between two members may fall to the edge of the band, and any other only to
/// half.
fn pieces_of_worth(world: &World<'_>, number: usize) -> Vec<Piece> {
    let arc = world.network.arcs[number];
    let is_between_members = world.members.contains(&arc.from) && world.members.contains(&arc.to);
    let floor_percent = if is_between_members { FLOOR_PERCENT } else { 50 };

    let local_sat = world.local_sat(number);
    let room_sat = local_sat.saturating_sub(arc.capacity_sat * floor_percent / 100);
    let piece_sat = arc.capacity_sat.div_ceil(PIECES);

    let worth =
        |sent_sat: u64| channel_worth((local_sat - sent_sat) as f64, arc.capacity_sat as f64);
    let piece = |start_sat: u64| {
        let sat = piece_sat.min(room_sat - start_sat);
        let loss = (worth(start_sat) - worth(start_sat + sat)) / sat as f64;
        Piece { sat, cost: (loss * 1e4).ceil() as i64 }
    };
    (0..room_sat).step_by(piece_sat as usize).map(piece).collect()
}

fn pieces(world: &World<'_>, number: usize, objective: Objective) -> Vec<Piece> {
    let local_sat = world.local_sat(number);
    let surplus_sat = local_sat.saturating_sub(world.network.arcs[number].capacity_sat / 2);
    // Sending a sat of the surplus brings the channel closer to half, and any further sat moves it
    // away.
    let surplus = Piece { sat: surplus_sat, cost: -1 };

    match objective {
        Objective::Worth => pieces_of_worth(world, number),
        Objective::Distance => vec![surplus, Piece { sat: local_sat - surplus_sat, cost: 1 }],
        Objective::TowardsHalf => vec![surplus],
    }
}

/// The world after the best circulation over its enabled directions.
pub(crate) fn best<'a>(world: &World<'a>, objective: Objective) -> Result<World<'a>, Error> {
    let nodes = world.network.leaving.len();
    let mut problem =
        Problem { nodes: nodes as u32, supplies: vec![0; nodes], ..Problem::default() };
    // The world's arc for each of the problem's arcs.
    let mut owners = Vec::new();

    let arcs = world.network.arcs.iter().enumerate();
    for (number, arc) in arcs.filter(|(_, arc)| !arc.policy.disabled) {
        let [tail, head] = [arc.from, arc.to].map(|node| node as u32);
        for piece in pieces(world, number, objective).into_iter().filter(|piece| piece.sat > 0) {
            problem.arcs.push(Arc { tail, head, capacity: piece.sat as i64, cost: piece.cost });
            owners.push(number);
        }
    }

    let mut best = world.clone();
    for (arc, sat) in owners.into_iter().zip(solve(&problem).map_err(failure)?.flows) {
        best.local_msat[arc] -= sat as u64 * 1_000;
        best.local_msat[arc ^ 1] += sat as u64 * 1_000;
    }
    Ok(best)
}
