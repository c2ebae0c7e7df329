//! Generates seeded planning problems whose links have fixed charges, for the solver comparison.

use debal_plan::solver::exact::Decimal;
use debal_plan::solver::network::{Link, NetworkDefinition, Place};
use debal_plan::solver::plan::{Mode, Problem as PlanProblem};
use debal_plan::solver::simplex::{Arc, Problem, SolveError, solve};
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Failure;

/// The families of problems with charges.
pub const CHARGED_FAMILIES: [&str; 2] = ["hub", "mesh"];

/// Generates a problem with `edges` edges.
///
/// In the family `hub`, each leaf is attached to one hub, and funds move between leaves. The links
/// between hubs are fast or slow, and some have a flat fee or a capacity. In `mesh`, all nodes are
/// alike, and their channels have a capacity and a small fee in each direction.
pub fn charged(family: &str, edges: usize, mode: Mode, seed: u64) -> Result<PlanProblem, Failure> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    if family == "hub" { hub(edges, mode, &mut rng) } else { mesh(edges, mode, &mut rng) }
}

fn hub(edges: usize, mode: Mode, rng: &mut ChaCha8Rng) -> Result<PlanProblem, Failure> {
    let hubs = edges / 10;
    let leaves = edges / 4;
    let mut places: Vec<Place> = (0..hubs).map(|h| place(format!("@h{h}"), None)).collect();
    places.extend((0..leaves).map(|leaf| place(format!("p{leaf}"), Some(leaf % hubs))));

    // Some leaves have a surplus, and equally many others have a demand.
    let sender_count = leaves * 3 / 8;
    let surpluses: Vec<u64> = (0..sender_count).map(|_| rng.random_range(5_000..500_000)).collect();
    let total: u64 = surpluses.iter().sum();
    let mut demands = vec![total / sender_count as u64; sender_count];
    demands[0] += total - demands.iter().sum::<u64>();
    // Make the demands unequal, and keep their sum.
    for _ in 0..sender_count * 4 {
        let one = rng.random_range(0..sender_count);
        let other = rng.random_range(0..sender_count);
        let moved = rng.random_range(0..=demands[one] / 2);
        demands[one] -= moved;
        demands[other] += moved;
    }

    // The first links form a ring without capacity limits, so the problem is feasible.
    let mut ring: Vec<usize> = (0..hubs).collect();
    ring.shuffle(rng);
    let mut links = Vec::new();
    for number in 0..edges - 2 * leaves {
        let (from, to) = if number < hubs {
            (ring[number], ring[(number + 1) % hubs])
        } else {
            let from = rng.random_range(0..hubs);
            (from, (from + rng.random_range(1..hubs)) % hubs)
        };
        let is_fast = rng.random_range(0..5) < 2;
        let time = if is_fast { rng.random_range(5..60) } else { rng.random_range(200..1_200) };
        let fixed_fee = if rng.random_range(0..5) < 2 { rng.random_range(1..=50) * 100 } else { 0 };
        let is_limited = number >= hubs && rng.random_range(0..4) == 0;
        links.push(Link {
            src: format!("@h{from}"),
            dest: format!("@h{to}"),
            variable_fee: decimal(rng.random_range(0..=40), 3),
            fixed_fee: decimal(fixed_fee, 0),
            time_sec: decimal(time, 0),
            capacity: is_limited.then(|| rng.random_range(total / 25..=total * 2 / 5)),
            tags: vec![format!("t{number}")],
            ..Link::default()
        });
    }

    let mut current = vec![0; places.len()];
    let mut target = vec![Some(0); places.len()];
    let mut order: Vec<usize> = (hubs..hubs + leaves).collect();
    order.shuffle(rng);
    for (number, (&surplus, &demand)) in surpluses.iter().zip(&demands).enumerate() {
        current[order[number]] = surplus;
        target[order[sender_count + number]] = Some(demand);
    }

    let network = NetworkDefinition { places, links, auto_intra: true }.build()?;
    Ok(PlanProblem::new(network, current, target, Vec::new(), mode)?)
}

fn mesh(edges: usize, mode: Mode, rng: &mut ChaCha8Rng) -> Result<PlanProblem, Failure> {
    let nodes = edges / 5;
    let places: Vec<Place> = (0..nodes).map(|n| place(format!("@n{n}"), None)).collect();
    let mut links = Vec::new();
    // The same problem without fees, to check its feasibility.
    let mut relaxation =
        Problem { nodes: nodes as u32, supplies: vec![0; nodes], arcs: Vec::new() };
    for number in 0..edges / 2 {
        let from = if number < nodes { number } else { rng.random_range(0..nodes) };
        let to = (from + rng.random_range(1..nodes)) % nodes;
        let total_capacity = rng.random_range(50..=2_000u64) * 1_000;
        let local_balance = total_capacity / 100 * rng.random_range(2..=98);
        for (tail, head, capacity) in
            [(from, to, local_balance), (to, from, total_capacity - local_balance)]
        {
            links.push(Link {
                src: format!("@n{tail}"),
                dest: format!("@n{head}"),
                variable_fee: decimal(rng.random_range(1..2_000), 6),
                fixed_fee: decimal([0, 0, 1, 1, 1, 5, 10][rng.random_range(0..7)], 0),
                time_sec: decimal(rng.random_range(1..=30), 0),
                capacity: Some(capacity),
                tags: vec![format!("t{number}")],
                ..Link::default()
            });
            let tail = tail as u32;
            let head = head as u32;
            let capacity = capacity.cast_signed();
            relaxation.arcs.push(Arc { tail, head, capacity, cost: 0 });
        }
    }

    // Random pairs of nodes each get a surplus and an equal demand.
    let mut order: Vec<usize> = (0..nodes).collect();
    order.shuffle(rng);
    for pair in order.as_chunks::<2>().0.iter().take((nodes / 8).max(1)) {
        let amount = rng.random_range(50_000..400_000);
        relaxation.supplies[pair[0]] = amount;
        relaxation.supplies[pair[1]] = -amount;
    }

    // Shrink the supplies until the problem is feasible.
    while let Err(SolveError::Infeasible(_)) = solve(&relaxation) {
        relaxation.supplies.iter_mut().for_each(|supply| *supply = *supply * 3 / 4);
        let imbalance: i64 = relaxation.supplies.iter().sum();
        relaxation.supplies[order[0]] -= imbalance;
    }

    let current = relaxation.supplies.iter().map(|s| s.max(&0).unsigned_abs()).collect();
    let target = relaxation.supplies.iter().map(|s| Some(s.min(&0).unsigned_abs())).collect();
    let network = NetworkDefinition { places, links, auto_intra: false }.build()?;
    Ok(PlanProblem::new(network, current, target, Vec::new(), mode)?)
}

fn place(id: String, hub: Option<usize>) -> Place {
    Place { id, hub: hub.map(|number| format!("@h{number}")) }
}

/// The number `digits / 10^places`.
pub fn decimal(digits: u64, places: u32) -> Decimal {
    Decimal::new(digits.into(), places)
}
