//! Tests of charges and minimums, mostly on examples that a reader can check by hand. The
//! comparisons with other solvers are in the crate's `tests`.
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::inequality::{Inequality, Share};
use super::relax::State;
use super::round::{Border, Crossing, Separator};
use super::*;

/// A link as its tail, head, capacity, minimum, unit cost and fixed cost.
type Row = (u32, u32, i64, i64, i128, i128);

fn problem(supplies: &[i64], rows: &[Row]) -> ChargeProblem {
    let link = |&(tail, head, capacity, minimum, unit_cost, fixed_cost): &Row| ChargedLink {
        tail,
        head,
        capacity,
        minimum,
        unit_cost,
        fixed_cost,
    };
    ChargeProblem { supplies: supplies.to_vec(), links: rows.iter().map(link).collect() }
}

fn best(supplies: &[i64], rows: &[Row]) -> Result<(Vec<i64>, i128), ChargeError> {
    let found = solve(&problem(supplies, rows), None, &mut |_| true)?;
    assert!(found.is_proven());
    Ok((found.flows, found.objective))
}

#[test]
fn one_shared_charge_beats_two_of_its_own() {
    let rows = [(0, 2, 99, 0, 0, 10), (1, 2, 99, 0, 0, 10), (0, 1, 99, 0, 0, 3)];
    assert_eq!(best(&[5, 5, -10], &rows), Ok((vec![0, 10, 5], 13)));
}

#[test]
fn a_flat_charge_is_paid_once_however_much_flows() {
    let rows = [(0, 1, 99, 0, 2, 0), (0, 1, 99, 0, 1, 50)];
    assert_eq!(best(&[40, -40], &rows), Ok((vec![40, 0], 80)));
    assert_eq!(best(&[60, -60], &rows), Ok((vec![0, 60], 110)));
}

#[test]
fn a_link_below_its_minimum_is_not_used() {
    let rows = [(0, 1, 100, 50, 0, 0), (0, 1, 30, 0, 5, 0)];
    assert_eq!(best(&[49, -49], &rows), Err(ChargeError::Infeasible));
    assert_eq!(best(&[60, -60], &rows), Ok((vec![60, 0], 0)));
    assert_eq!(best(&[30, -30], &rows), Ok((vec![0, 30], 150)));
}

#[test]
fn flow_does_not_circulate_to_reach_a_minimum() {
    let rows = [(0, 1, 100, 50, 0, 0), (1, 0, 100, 0, 0, 0), (0, 1, 100, 0, 1, 0)];
    assert_eq!(best(&[20, -20], &rows), Ok((vec![0, 0, 20], 20)));
}

#[test]
fn amounts_of_two_to_the_sixty_lose_no_unit() {
    let most = 1 << 60;
    let rows = [(0, 1, most - 1, 0, 0, 7), (0, 1, most, 0, 0, 9), (0, 1, most, 0, 1, 0)];
    assert_eq!(best(&[most, -most], &rows), Ok((vec![most - 1, 0, 1], 8)));
    assert_eq!(best(&[most - 1, 1 - most], &rows[..2]), Ok((vec![most - 1, 0], 7)));
}

#[test]
fn a_stopped_search_says_what_it_has_proven() {
    let rows = [(0, 1, 60, 0, 0, 10), (0, 1, 70, 0, 0, 12), (0, 1, 40, 0, 1, 3)];
    let problem = problem(&[100, -100], &rows);
    let mut looks = 0;
    let found = solve(&problem, None, &mut |_| {
        looks += 1;
        looks <= 1
    });
    let found = found.unwrap();
    assert!(found.bound <= 22 && found.objective >= 22);
    // A search that is stopped at once still returns a flow.
    let first = solve(&problem, None, &mut |_| false).unwrap();
    assert!(first.objective >= 22 && !first.is_proven());
}

/// Whether an inequality holds exactly for whole flows.
fn holds(problem: &ChargeProblem, inequality: &Inequality, flows: &[i64]) -> bool {
    // A multiple of every link's range, so that the terms are whole.
    const DENOMINATOR: i64 = 840;
    let mut left_side = 0;
    for term in inequality.terms.iter().filter(|term| flows[term.link as usize] > 0) {
        let link = &problem.links[term.link as usize];
        let slope = (term.at_capacity - term.at_minimum) * DENOMINATOR
            / (link.capacity - link.minimum).max(1);
        left_side +=
            term.at_minimum * DENOMINATOR + slope * (flows[term.link as usize] - link.minimum);
    }
    i128::from(left_side) >= inequality.right_side * i128::from(DENOMINATOR)
}

#[test]
fn a_rounded_cut_holds_for_every_flow_across_its_border() {
    let mut rng = ChaCha8Rng::seed_from_u64(3);
    let mut cuts = 0;
    for _ in 0..3_000 {
        let mut rows = Vec::new();
        let mut shares = Vec::new();
        let mut border = Border { crossings: Vec::new(), excess: rng.random_range(-6..=10) };
        for link in 0..3 {
            let capacity = rng.random_range(1..=8);
            let minimum = rng.random_range(-capacity..=capacity).max(0);
            rows.push((0, 1, capacity, minimum, 0, rng.random_range(0..=1)));
            let at_capacity = f64::from(rng.random_range(0..=4)) / 4.0;
            let at_minimum = (1.0 - at_capacity) * f64::from(rng.random_range(0..=2)) / 2.0;
            shares.push(Share { at_minimum, at_capacity });
            border.crossings.push(Crossing { link, is_forward: rng.random() });
        }
        let tight = problem(&[0, 0], &rows);
        let is_first_on = tight.links[0].needs_decision() && rng.random_ratio(1, 4);
        let states = [if is_first_on { State::On } else { State::Free }, State::Free, State::Free];
        let Some(cut) = Separator::new(&tight, &states, &shares).cut(&border) else { continue };

        cuts += 1;
        for number in 0..9 * 9 * 9 {
            let flows = [number % 9, number / 9 % 9, number / 81];
            let mut limits = tight.links.iter().zip(flows);
            let fits = limits.all(|(link, flow)| flow <= link.capacity && !link.is_short(flow));
            let signed = |crossing: &Crossing| {
                flows[crossing.link as usize] * if crossing.is_forward { 1 } else { -1 }
            };
            let net_flow: i64 = border.crossings.iter().map(signed).sum();
            if fits && i128::from(net_flow) >= border.excess && (flows[0] > 0 || !is_first_on) {
                assert!(holds(&tight, &cut.inequality, &flows), "{rows:?} {border:?} {flows:?}");
            }
        }
    }
    assert!(cuts > 500, "only {cuts} cuts were tried");
}

#[test]
fn three_links_are_needed_where_two_are_too_small() {
    // The relaxation needs only 2.1 links, but a real flow needs all three.
    let tight = problem(&[21, -21], &[(0, 1, 10, 0, 0, 1); 3]);
    let crossings = (0..3).map(|link| Crossing { link, is_forward: true }).collect();
    let shares = [Share { at_minimum: 0.0, at_capacity: 0.7 }; 3];
    let mut separator = Separator::new(&tight, &[State::Free; 3], &shares);
    let cut = separator.cut(&Border { crossings, excess: 21 }).unwrap();
    assert!(!holds(&tight, &cut.inequality, &[10, 10, 0]));
    assert!(holds(&tight, &cut.inequality, &[7, 7, 7]));
}

/// Three lanes of dear links, and cheap links with a minimum that skip stages and change lanes.
fn lanes(stages: u32, seed: u64) -> ChargeProblem {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut rows = Vec::new();
    let mut supplies = vec![0; 3 * stages as usize];
    for tail in 0..3 * (stages - 1) {
        rows.push((tail, tail + 3, 1 << 30, 0, 0, rng.random_range(600..3_600)));
        let later = |rng: &mut ChaCha8Rng, most| {
            (tail / 3 + rng.random_range(1..=most)).min(stages - 1) * 3
        };
        for _ in 0..2 {
            let head = later(&mut rng, 3) + rng.random_range(0..3);
            let minimum = rng.random_range(10_000..80_000);
            rows.push((tail, head, 3 * minimum, minimum, 0, rng.random_range(30..900)));
        }
        if rng.random_ratio(1, 4) {
            let amount = rng.random_range(5_000..60_000);
            supplies[tail as usize] += amount;
            supplies[(later(&mut rng, 12) + tail % 3) as usize] -= amount;
        }
    }
    problem(&supplies, &rows)
}

#[test]
fn a_search_that_is_stopped_at_once_has_a_flow_that_respects_minimums() {
    for seed in 0..5 {
        let problem = lanes(80, seed);
        let found = solve(&problem, None, &mut |_| false).unwrap();
        assert!(is_feasible(&problem, &found.flows), "seed {seed}");
    }
}

#[test]
fn minimums_on_most_links_are_proven_within_few_nodes_and_repeatably() {
    for seed in 0..3 {
        let problem = lanes(12, seed);
        let search = || solve(&problem, None, &mut |progress| progress.nodes < 500).unwrap();
        let found = search();
        assert!(found.is_proven() && is_feasible(&problem, &found.flows), "seed {seed}");
        assert_eq!(found, search());
    }
}

#[test]
fn a_link_that_falls_short_is_filled_if_it_is_the_only_way() {
    // The cheap link can carry only 60 of 100, and leaves less than the other's minimum.
    let rows = [(0, 1, 60, 0, 1, 0), (0, 1, 100, 70, 2, 0)];
    let found = solve(&problem(&[100, -100], &rows), None, &mut |_| false).unwrap();
    assert_eq!(found.flows, [30, 70]);
}

#[test]
fn solving_regions_keeps_a_flow_feasible_and_improves_it() {
    let problem = lanes(30, 1);
    let mut flows = solve(&problem, None, &mut |_| false).unwrap().flows;
    let first_cost = problem.cost(&flows);
    let mut neighbourhoods = neighbourhood::Neighbourhoods::new();
    for _ in 0..10 {
        neighbourhoods.improve(&problem, &mut flows, &mut || true);
        assert!(is_feasible(&problem, &flows));
    }
    assert!(problem.cost(&flows) < first_cost);
}

#[test]
fn presolve_removes_a_tree_of_leaves_but_keeps_a_choice_of_links() {
    // Node 0 is a leaf of 1, which is a leaf of 2. Two links lead from 2 to 3.
    let rows = [
        (0, 1, 99, 0, 1, 7),
        (1, 0, 99, 0, 1, 7),
        (1, 2, 99, 0, 2, 0),
        (2, 3, 99, 0, 0, 5),
        (2, 3, 99, 0, 1, 0),
    ];
    let presolved = Presolved::new(&problem(&[10, -4, 0, -6], &rows));
    assert_eq!(presolved.problem, problem(&[6, -6], &[(0, 1, 99, 0, 0, 5), (0, 1, 99, 0, 1, 0)]));
    assert_eq!(presolved.offset, 10 + 7 + 12);
    assert_eq!(presolved.expand(&[6, 0]), [10, 0, 6, 6, 0]);
}

/// A small problem with few distinct costs, so that it often has several optimal flows.
fn problem_with_ties(rng: &mut ChaCha8Rng) -> ChargeProblem {
    let link = |_| {
        let tail = rng.random_range(0..4);
        let head = (tail + rng.random_range(1..4)) % 4;
        let minimum = if rng.random_ratio(1, 5) { 2 } else { 0 };
        let capacity = rng.random_range(1..=2);
        (tail, head, capacity, minimum, rng.random_range(0..2), rng.random_range(0..3))
    };
    let rows: Vec<Row> = (0..8).map(link).collect();
    let first = rng.random_range(1..=2);
    let second = rng.random_range(0..=2);
    problem(&[first, second, -second, -first], &rows)
}

fn is_feasible(problem: &ChargeProblem, flows: &[i64]) -> bool {
    let mut rest = problem.supplies.clone();
    for (link, &flow) in problem.links.iter().zip(flows) {
        if flow != 0 && !(link.minimum.max(1)..=link.capacity).contains(&flow) {
            return false;
        }
        rest[link.tail as usize] -= flow;
        rest[link.head as usize] += flow;
    }
    rest.iter().all(|&left| left == 0)
}

fn all_acyclic_flows(problem: &ChargeProblem) -> Vec<Vec<i64>> {
    let mut flows = vec![0; problem.links.len()];
    let mut all = Vec::new();
    while let Some(link) = (0..flows.len()).find(|&l| flows[l] < problem.links[l].capacity) {
        flows[link] += 1;
        flows[..link].fill(0);
        if is_feasible(problem, &flows) && acyclic::find_cycle(problem, &flows).is_none() {
            all.push(flows.clone());
        }
    }
    all
}

#[test]
fn the_support_has_every_link_of_every_optimal_flow() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut problems_with_ties = 0;
    let mut excluded_links = 0;
    for _ in 0..3_000 {
        let problem = problem_with_ties(&mut rng);
        let mut flows = all_acyclic_flows(&problem);
        let optimum = flows.iter().map(|flows| problem.cost(flows)).min();
        let outcome = solve_with_support(&problem, None, &mut |_| true).ok();
        assert_eq!(outcome.as_ref().map(|found| found.best.objective), optimum, "{problem:?}");

        let Some(outcome) = outcome else { continue };
        let support = outcome.support.unwrap();
        flows.retain(|flows| Some(problem.cost(flows)) == optimum);
        for flows in &flows {
            let is_covered = flows.iter().zip(&support).all(|(&flow, &marked)| marked || flow == 0);
            assert!(is_covered, "{problem:?} {flows:?} {support:?}");
        }
        problems_with_ties += usize::from(flows.len() > 1);
        excluded_links += support.iter().filter(|&&marked| !marked).count();
    }
    assert!(problems_with_ties > 50 && excluded_links > 1_000);
}

#[test]
fn annealing_keeps_a_flow_feasible_and_usually_finds_the_optimum() {
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    let mut improvable = 0;
    let mut solved = 0;
    for _ in 0..1_000 {
        let problem = problem_with_ties(&mut rng);
        let mut flows = all_acyclic_flows(&problem);
        flows.sort_by_key(|flows| problem.cost(flows));
        let [best, .., worst] = flows.as_slice() else { continue };

        let anneal = || anneal::Annealer::new(&problem).run(&problem, worst, &mut || true);
        let annealed = anneal();
        assert_eq!(annealed, anneal());
        assert!(is_feasible(&problem, &annealed), "{problem:?} {annealed:?}");
        assert!(problem.cost(&annealed) <= problem.cost(worst));
        if problem.cost(best) < problem.cost(worst) {
            improvable += 1;
            solved += usize::from(problem.cost(&annealed) <= problem.cost(best));
        }
    }
    assert!(improvable > 50 && solved * 4 > improvable * 3, "{solved} of {improvable}");
}
