//! Compares minimum-cost flows with LEMON, HiGHS and OR-tools, and compares our pricing rules.
//!
//! Reading and writing an instance is not timed. The solvers take turns, so that other load on the
//! machine affects them alike.

use debal_plan::solver::simplex::{Pricing, Problem, Solver, solve};

use super::peers::{Peers, write_flow};
use super::{Failure, Options, clock, flow_families};
use crate::tools::table::{Column, Table, milliseconds};

/// The durations of several runs of one solver, in seconds, in ascending order.
#[derive(Debug, Clone, Default)]
pub struct Times(Vec<f64>);

impl Times {
    /// Records a run.
    pub fn add(&mut self, seconds: f64) {
        let position = self.0.partition_point(|&other| other < seconds);
        self.0.insert(position, seconds);
    }

    /// The shortest duration.
    pub fn best(&self) -> f64 {
        self.0.first().copied().unwrap_or(f64::NAN)
    }

    /// The median duration.
    pub fn median(&self) -> f64 {
        self.0.get(self.0.len() / 2).copied().unwrap_or(f64::NAN)
    }
}

/// One solver's results on an instance.
#[derive(Debug)]
pub struct Row {
    /// The solver.
    pub solver: &'static str,
    /// The durations of the runs that gave an answer.
    pub times: Times,
    /// Whether the solver's objective always equalled ours. `None` if it never answered.
    pub agrees: Option<bool>,
}

/// Runs our solver and the other solvers in `names` (the peers) in turns on one instance. The first
/// row is ours.
pub fn measure(
    problem: &Problem,
    peers: &Peers,
    names: &[&str],
    runs: usize,
) -> Result<Vec<Row>, Failure> {
    let file = peers.file("flow.min");
    write_flow(&file, problem)?;

    let chosen: Vec<_> = peers.found.iter().filter(|peer| names.contains(&peer.name)).collect();
    let row = |solver, agrees| Row { solver, times: Times::default(), agrees };
    let mut rows = vec![row("ours", Some(true))];
    rows.extend(chosen.iter().map(|peer| row(peer.name, None)));

    for _ in 0..runs {
        let start = clock::seconds();
        let solution = solve(problem)?;
        rows[0].times.add(clock::seconds() - start);

        for (row, peer) in rows[1..].iter_mut().zip(&chosen) {
            let Some(answer) = peer.solve("flow", &file, 300) else { continue };
            let Some(objective) = answer.objective else { continue };
            row.times.add(answer.seconds);
            // Peers may answer in doubles; a whole number below 2^53 must still come out exactly.
            let same = (objective - solution.objective as f64).abs() < 0.5;
            row.agrees = Some(same && row.agrees != Some(false));
        }
    }
    Ok(rows)
}

const FLOW_COLUMNS: [Column; 6] = [
    Column::text("family", 9),
    Column::text("solver", 10),
    Column::number("best_ms", 10),
    Column::number("median_ms", 10),
    Column::number("to_ours", 8),
    Column::text("objective", 9),
];

/// Compares all solvers on each family of generated instances, at one size.
pub fn run(options: &Options, peers: &Peers) -> Result<(), Failure> {
    let (nodes, arcs) = size(options);
    let title =
        format!("Minimum-cost flow, {nodes} nodes, {arcs} arcs, {} runs each", options.runs);
    let table = Table::start(options.json, "flows", &title, &FLOW_COLUMNS);

    for family in flow_families::FAMILIES {
        let problem = flow_families::flow(family, nodes, arcs, options.seed);
        let rows = measure(&problem, peers, &["LEMON", "HiGHS", "OR-tools"], options.runs)?;
        let ours = rows[0].times.best();
        for row in &rows {
            let Some(agrees) = row.agrees else {
                table.row(&[family, row.solver, "-", "-", "-", "no answer"].map(str::to_owned));
                continue;
            };
            let best = row.times.best();
            // The time of a wrong answer is not shown.
            let shown = |seconds: f64| if agrees { milliseconds(seconds) } else { "-".to_owned() };
            table.row(&[
                family.to_owned(),
                row.solver.to_owned(),
                shown(best),
                shown(row.times.median()),
                if agrees { format!("{:.2}", best / ours) } else { "-".to_owned() },
                if agrees { "equal" } else { "DIFFERS" }.to_owned(),
            ]);
        }
    }
    Ok(())
}

/// The numbers of nodes and arcs of an instance.
fn size(options: &Options) -> (u32, usize) {
    let arcs = options.arcs.unwrap_or(100_000);
    ((arcs * 3 / 20) as u32, arcs)
}

const PRICING_COLUMNS: [Column; 5] = [
    Column::text("family", 9),
    Column::text("rule", 11),
    Column::number("best_ms", 10),
    Column::number("median_ms", 10),
    Column::number("pivots", 9),
];

/// The results of one pricing rule on an instance.
struct PricingRow {
    rule: Pricing,
    times: Times,
    pivots: u64,
    objective: i128,
}

/// Compares the pricing rules on the same instances.
pub fn pricing(options: &Options) -> Result<(), Failure> {
    let (nodes, arcs) = size(options);
    let title = format!("Pricing rules, {nodes} nodes, {arcs} arcs, {} runs each", options.runs);
    let table = Table::start(options.json, "pricing", &title, &PRICING_COLUMNS);

    let rules =
        [Pricing::Sweep, Pricing::Block, Pricing::Candidates, Pricing::First, Pricing::Best];
    for family in flow_families::FAMILIES {
        let problem = flow_families::flow(family, nodes, arcs, options.seed);
        let mut rows =
            rules.map(|rule| PricingRow { rule, times: Times::default(), pivots: 0, objective: 0 });
        for run in 0..options.runs {
            for PricingRow { rule, times, pivots, objective } in &mut rows {
                // This rule takes minutes, so it runs only once.
                if *rule == Pricing::Best && run > 0 {
                    continue;
                }

                let start = clock::seconds();
                let mut solver = Solver::new(problem.clone())?;
                solver.set_pricing(*rule);
                let solution = solver.solve()?;
                times.add(clock::seconds() - start);
                *pivots = solution.pivots;
                *objective = solution.objective;
            }
        }

        for PricingRow { rule, times, pivots, objective } in &rows {
            if *objective != rows[0].objective {
                return Err(format!("{rule:?} found a different objective value").into());
            }
            let name = format!("{rule:?}").to_lowercase();
            let best = milliseconds(times.best());
            let median = milliseconds(times.median());
            table.row(&[family.to_owned(), name, best, median, pivots.to_string()]);
        }
    }
    Ok(())
}
