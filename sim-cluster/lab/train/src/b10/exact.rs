//! The best circulations with every balance known, and without base fees, HTLC limits, budgets or
//! credit limits: one for each member in turn, and one for all together.

use super::offers::VALUE_PPM;
use crate::Error;
use crate::group::world::World;
use debal_planner::simplex::{Arc, Problem, solve};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

const VALUE: i64 = VALUE_PPM as i64;

/// The net gain of the members' lone plans, and of their joint plan.
pub(super) fn gains_sat(start: &World<'_>) -> Result<[f64; 2], Error> {
    let mut is_member = vec![false; start.network.leaving.len()];
    start.members.iter().for_each(|node| is_member[*node] = true);
    let gain = |groups: &mut dyn Iterator<Item = &[usize]>| {
        let (mut world, mut fees_sat) = (start.clone(), 0.0);
        for group in groups {
            for (number, sat) in circulation(&world, group)? {
                let arc = world.network.arcs[number];
                world.send(&[(number, sat * 1_000)]);
                fees_sat += if is_member[arc.from] {
                    0.0
                } else {
                    sat as f64 * arc.policy.ppm as f64 / 1e6
                };
            }
        }
        let restored =
            start.members.iter().map(|it| start.lack_sat(*it) as f64 - world.lack_sat(*it) as f64);
        Ok::<f64, Error>(restored.sum::<f64>() * f64::from(VALUE_PPM) / 1e6 - fees_sat)
    };
    Ok([gain(&mut start.members.chunks(1))?, gain(&mut std::iter::once(&start.members[..]))?])
}

/// The flows of the best circulation for `group`, by arc.
fn circulation(world: &World<'_>, group: &[usize]) -> Result<Vec<(usize, u64)>, Error> {
    let network = &*world.network;
    let mut inside = vec![false; network.leaving.len()];
    group.iter().for_each(|node| inside[*node] = true);
    let pieces = |number: usize| {
        let (arc, local) = (network.arcs[number], world.local_sat(number));
        let above = local.saturating_sub(arc.capacity_sat / 2);
        let [out, into] = [arc.from, arc.to].map(|node| i64::from(inside[node]));
        // One ppm a hop keeps routes short.
        let fee = (1 - out) * arc.policy.ppm as i64 + 1;
        let pieces = [(above, fee - VALUE * into), (local - above, fee + VALUE * out)];
        let whole = [(local, fee), (0, 0)];
        if out + into == 0 { whole } else { pieces }
            .into_iter()
            .filter(|it| it.0 > 0 && it.1 < 4 * VALUE)
    };
    // A lone member's cycle passes it once, so an arc on no profitable one can be left out.
    let first = |number: usize| {
        pieces(number)
            .next()
            .map(|(_, cost)| cost + VALUE * i64::from(inside[network.arcs[number].to]))
    };
    let reach = match group {
        [member] => Some([0, 1].map(|flip| distances(world, *member, |arc| first(arc ^ flip)))),
        _ => None,
    };
    let (mut problem, mut owners, mut numbers) =
        (Problem::default(), Vec::new(), vec![None; inside.len()]);
    for (number, arc) in network.arcs.iter().enumerate() {
        let useful = reach.as_ref().is_none_or(|[there, back]| {
            first(number).is_some_and(|cost| there[arc.from] + cost + back[arc.to] < VALUE)
        });
        for (sat, cost) in pieces(number).filter(|_| useful) {
            let [tail, head] = [arc.from, arc.to].map(|node| {
                *numbers[node].get_or_insert_with(|| {
                    problem.nodes += 1;
                    problem.nodes - 1
                })
            });
            problem.arcs.push(Arc { tail, head, capacity: sat as i64, cost });
            owners.push(number);
        }
    }
    problem.supplies = vec![0; problem.nodes as usize];
    let flows = solve(&problem).map_err(|error| Error::Usage(error.to_string()))?.flows;
    Ok(owners
        .into_iter()
        .zip(flows)
        .filter(|it| it.1 > 0)
        .map(|(arc, sat)| (arc, sat as u64))
        .collect())
}

/// The least cost from `start` to each node, capped at the value.
fn distances(world: &World<'_>, start: usize, cost: impl Fn(usize) -> Option<i64>) -> Vec<i64> {
    let mut least = vec![VALUE; world.network.leaving.len()];
    let mut heap = BinaryHeap::from([Reverse((0, start))]);
    least[start] = 0;
    while let Some(Reverse((here, node))) = heap.pop() {
        if here > least[node] {
            continue;
        }
        for arc in &world.network.leaving[node] {
            let to = world.network.arcs[*arc].to;
            if let Some(cost) = cost(*arc).filter(|cost| here + cost < least[to]) {
                least[to] = here + cost;
                heap.push(Reverse((least[to], to)));
            }
        }
    }
    least
}
