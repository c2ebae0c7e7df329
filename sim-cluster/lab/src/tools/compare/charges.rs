//! Compares our solver with HiGHS and javascript-lp-solver on problems with fixed charges.
//!
//! The other solvers are called *peers*. An answer is shown as optimal only if its own solver has
//! proved that. An answer below our proven lower bound is wrong, so no gap is shown for it.

use debal_plan::solver::charge::{ChargeProblem, solve};
use debal_plan::solver::document::parse_json;
use debal_plan::solver::plan::{Mode, Problem, charge_problem, read_problem};

use super::clock::Deadline;
use super::peers::{Answer, Peers, write_charged};
use super::{Failure, Options, instances};
use crate::tools::table::{Column, Table};

const COLUMNS: [Column; 6] = [
    Column::text("instance", 18),
    Column::text("mode", 8),
    Column::text("solver", 10),
    Column::number("seconds", 9),
    Column::number("gap_%", 9),
    Column::text("answer", 20),
];

/// Compares the solvers on generated problems of several sizes, and then on those of `--instances`.
pub fn run(options: &Options, peers: &Peers) -> Result<(), Failure> {
    let title = format!("On/off edges, limit {} s, one thread", options.seconds);
    let table = Table::start(options.json, "charges", &title, &COLUMNS);

    let max_edges = options.arcs.unwrap_or(5_000);
    for family in instances::CHARGED_FAMILIES {
        for edges in [50, 200, 1_000, 5_000].into_iter().filter(|edges| *edges <= max_edges) {
            for mode in [Mode::Cheapest, Mode::Fastest] {
                let problem = instances::charged(family, edges, mode, options.seed)?;
                compare_solvers(options, peers, &table, &format!("{family}-{edges}"), &problem)?;
            }
        }
    }

    let Some(folder) = &options.instances else { return Ok(()) };
    let mut files: Vec<_> = std::fs::read_dir(folder)?.collect::<Result<_, _>>()?;
    files.sort_by_key(std::fs::DirEntry::file_name);
    for file in files {
        let name = file.file_name().to_string_lossy().into_owned();
        let Some(name) = name.strip_suffix(".json") else {
            eprintln!("warning: {name} is skipped, because its name does not end in .json");
            continue;
        };
        let value = parse_json(&std::fs::read_to_string(file.path())?)?;
        // A file holds either one problem or a list of them.
        let cases = value.get("cases").and_then(|cases| cases.as_list());
        for case in cases.unwrap_or(std::slice::from_ref(&value)) {
            let problem = read_problem(case, None)?;
            let short = name.trim_end_matches("-cheapest").trim_end_matches("-fastest");
            compare_solvers(options, peers, &table, &format!("file {short}"), &problem)?;
        }
    }
    Ok(())
}

/// Runs all solvers on one problem, and prints a row for each.
fn compare_solvers(
    options: &Options,
    peers: &Peers,
    table: &Table,
    name: &str,
    problem: &Problem,
) -> Result<(), Failure> {
    let (charged, places) = charge_problem(problem).ok_or("fees overflow")?;
    let file = peers.file("charged.txt");
    write_charged(&file, &charged, places)?;

    let ours = solve_with_ours(&charged, options.seconds)?;
    let bound = ours.bound.unwrap_or(0.0);
    let mut answers = vec![("ours", Some(ours.clone()))];
    for peer in peers.found.iter().filter(|peer| ["HiGHS", "javascript"].contains(&peer.name)) {
        // javascript-lp-solver is given no minimum amounts for links, and on larger problems it
        // ignores its time limit. So it is skipped in both cases.
        let has_minimums = charged.links.iter().any(|link| link.minimum > 0);
        let is_unfit = peer.name == "javascript" && (has_minimums || charged.links.len() > 1_000);
        let answer = if is_unfit { None } else { peer.solve("charge", &file, options.seconds) };
        answers.push((peer.name, answer));
    }

    // Peers compute in doubles, with a relative tolerance of about a millionth.
    let tolerance = bound.abs() * 2e-6 + 1.0;
    let best = answers.iter().filter_map(|(_, answer)| answer.as_ref()?.plan_cost());
    let best =
        best.filter(|objective| *objective > bound - tolerance).fold(f64::INFINITY, f64::min);

    for (solver, answer) in answers {
        let answer = answer.unwrap_or_default();
        let (gap, verdict) = match answer.objective {
            None => ("-".to_owned(), "no answer".to_owned()),
            Some(_) if answer.has_cycle => ("-".to_owned(), "has a cycle".to_owned()),
            Some(objective) if objective < bound - tolerance => {
                ("-".to_owned(), "below the bound".to_owned())
            }
            Some(objective) if objective <= best + tolerance => {
                (gap_cell(&answer, objective), "best known".to_owned())
            }
            Some(objective) => {
                let excess = gap_percent(objective, best);
                (gap_cell(&answer, objective), format!("{excess:.3} % over best"))
            }
        };

        let seconds = answer.seconds;
        let time = if seconds > 0.0 { format!("{seconds:.3}") } else { "-".to_owned() };
        let mode = problem.mode.name().to_owned();
        table.row(&[name.to_owned(), mode, solver.to_owned(), time, gap, verdict]);
    }
    Ok(())
}

/// The amount by which `objective` exceeds `lower`, in percent of `objective`.
fn gap_percent(objective: f64, lower: f64) -> f64 {
    (objective - lower).max(0.0) / objective.max(1.0) * 100.0
}

/// The gap between an answer's objective and the bound that its own solver has proved.
fn gap_cell(answer: &Answer, objective: f64) -> String {
    match answer.bound {
        Some(_) if answer.is_optimal => "0".to_owned(),
        Some(bound) => format!("{:.4}", gap_percent(objective, bound)),
        None => "-".to_owned(),
    }
}

/// Runs our solver for at most `seconds`.
fn solve_with_ours(charged: &ChargeProblem, seconds: u64) -> Result<Answer, Failure> {
    let mut deadline = Deadline::after(seconds as f64);
    let best = solve(charged, None, &mut |_| deadline.has_time_left())?;
    Ok(Answer {
        seconds: deadline.elapsed_s(),
        objective: Some(best.objective as f64),
        bound: Some(best.bound as f64),
        is_optimal: best.is_proven(),
        has_cycle: false,
    })
}
