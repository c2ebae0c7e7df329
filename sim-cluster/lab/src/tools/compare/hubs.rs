//! Compares whole plans on hub networks with HiGHS, giving the planner half of the time limit.
//!
//! The planner's time includes finding the fewest steps among equally good plans, which HiGHS is
//! not asked for.

use std::time::{Duration, Instant};

use debal_plan::solver::plan::{Mode, Problem, charge_problem, solve};

use super::peers::{Answer, Peers, write_charged};
use super::{Failure, Options, instances};
use crate::tools::table::{Column, Table};

/// The edges of networks with 100 and 400 places.
const SIZES: [usize; 2] = [288, 1_144];
/// The number of consecutive seeds, from `--seed` on.
const SEEDS: u64 = 6;

const COLUMNS: [Column; 8] = [
    Column::number("places", 6),
    Column::text("mode", 8),
    Column::number("seed", 4),
    Column::number("seconds", 9),
    Column::number("gap_%", 9),
    Column::number("highs_seconds", 13),
    Column::number("highs_gap_%", 11),
    Column::number("over_highs_%", 12),
];

const SUMMARY_COLUMNS: [Column; 4] = [
    Column::number("compared", 8),
    Column::number("most_over_highs_%", 17),
    Column::number("proven_by_highs", 15),
    Column::number("time_ratio", 10),
];

/// The results on the instances for which both solvers found a plan.
#[derive(Default)]
struct Summary {
    /// The percentage by which each of our plans costs more than that of HiGHS.
    excesses: Vec<f64>,
    /// Our time divided by that of HiGHS, wherever HiGHS proved its plan.
    time_ratios: Vec<f64>,
}

pub fn run(options: &Options, peers: &Peers) -> Result<(), Failure> {
    let limit = Duration::from_secs(options.seconds) / 2;
    let title = format!("Hub networks, limit {limit:?}, and {} s for HiGHS", options.seconds);
    let table = Table::start(options.json, "hubs", &title, &COLUMNS);
    let mut summary = Summary::default();

    for edges in
        SIZES.into_iter().filter(|&edges| options.arcs.is_none_or(|max_edges| edges <= max_edges))
    {
        for mode in [Mode::Cheapest, Mode::Fastest] {
            for seed in (0..SEEDS).map(|number| options.seed.wrapping_add(number)) {
                let problem = instances::charged("hub", edges, mode, seed)?;
                let ours = solve_with_planner(&problem, limit)?;
                let highs = solve_with_highs(&problem, peers, options.seconds)?;
                let excess = highs.as_ref().and_then(|highs| summary.record(&ours, highs));
                table.row(&[
                    problem.network.places().len().to_string(),
                    mode.name().to_owned(),
                    seed.to_string(),
                    cell(Some(ours.seconds)),
                    cell(gap_percent(&ours)),
                    cell(highs.as_ref().map(|highs| highs.seconds)),
                    cell(highs.as_ref().and_then(gap_percent)),
                    cell(excess),
                ]);
            }
        }
    }
    summary.print(options);
    Ok(())
}

impl Summary {
    /// Adds one instance. Returns the percentage by which our plan costs more than that of HiGHS.
    fn record(&mut self, ours: &Answer, highs: &Answer) -> Option<f64> {
        let excess = (ours.objective? / highs.objective? - 1.0) * 100.0;
        self.excesses.push(excess);
        if highs.is_optimal {
            self.time_ratios.push(ours.seconds / highs.seconds);
        }
        Some(excess)
    }

    fn print(&self, options: &Options) {
        let proofs = self.time_ratios.len();
        let log_sum: f64 = self.time_ratios.iter().map(|ratio| ratio.ln()).sum();
        let title =
            "Our worst plan, and the geometric mean of our time over that of HiGHS's proofs";
        Table::start(options.json, "hubs-summary", title, &SUMMARY_COLUMNS).row(&[
            self.excesses.len().to_string(),
            cell(self.excesses.iter().copied().reduce(f64::max)),
            proofs.to_string(),
            cell((proofs > 0).then(|| (log_sum / proofs as f64).exp())),
        ]);
    }
}

fn solve_with_planner(problem: &Problem, limit: Duration) -> Result<Answer, Failure> {
    let (_, places) = charge_problem(problem).ok_or("fees overflow")?;
    let start = Instant::now();
    let plan = solve(problem, &mut |_| start.elapsed() < limit)?;
    Ok(Answer {
        seconds: start.elapsed().as_secs_f64(),
        objective: plan.objective.scaled(places).map(|cost| cost as f64),
        bound: plan.bound.scaled(places).map(|cost| cost as f64),
        is_optimal: plan.proven_optimal,
    })
}

/// `None` if HiGHS is not installed, or gives no answer.
fn solve_with_highs(
    problem: &Problem,
    peers: &Peers,
    seconds: u64,
) -> Result<Option<Answer>, Failure> {
    let Some(highs) = peers.found.iter().find(|peer| peer.name == "HiGHS") else { return Ok(None) };
    let (charged, places) = charge_problem(problem).ok_or("fees overflow")?;
    let file = peers.file("hubs.txt");
    write_charged(&file, &charged, places)?;
    Ok(highs.solve("charge", &file, seconds))
}

fn gap_percent(answer: &Answer) -> Option<f64> {
    Some((1.0 - answer.bound? / answer.objective?).max(0.0) * 100.0)
}

fn cell(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.4}"))
}
