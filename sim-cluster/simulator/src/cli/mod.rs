//! The command line of `sim-cluster simulate`.
//!
//! Only this module may print, write files or look at the real clock, and the clock only to show
//! speed: no result may depend on it.

mod args;
mod suites;

pub use args::{Args, HELP, parse};

use crate::v1::batch::{self, Batch};
use crate::v1::mutants::{self, LegFlaw, Mutant, hunt, hunt_over_lightning};
use crate::v1::run::{Options, run};
use crate::v1::scenario::Scenario;
use crate::v1::{chart, crash_points, shrink};
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::Instant;

/// Seeds within which a planted bug must be found.
const HUNT_SEEDS: u64 = 500;
/// Lines of a message sequence chart.
const CHART_LINES: usize = 40;

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const INVALID: u8 = 3;

/// Runs `simulate` with the arguments after its name.
pub fn main_with(words: impl IntoIterator<Item = String>) -> ExitCode {
    // `Args` is released and cannot gain a field, so these are taken out here.
    let is_world = |word: &String| ["--swaps", "--groups", "--group-traffic"].contains(&&**word);
    let (worlds, mut words): (Vec<_>, Vec<_>) = words.into_iter().partition(is_world);
    let forwarded = words.windows(2).position(|pair| pair == ["--settlement", "forwarded"]);
    if let Some(at) = forwarded {
        words.drain(at..at + 2);
    }
    let args = match parse(words) {
        Ok(args) => args,
        Err(what) => {
            eprintln!("simulate: {what}\n\n{HELP}");
            return ExitCode::from(USAGE);
        }
    };
    if args.help {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }
    if let Some(world) = worlds.first() {
        return match world.as_str() {
            _ if worlds.iter().any(|other| other != world) => {
                eprintln!("simulate: choose one of {}", worlds.join(", "));
                ExitCode::from(USAGE)
            }
            "--groups" => suites::main_with(&suites::GROUPS, &args),
            "--group-traffic" => suites::group_traffic(&args),
            _ => suites::main_with(&suites::SWAPS, &args),
        };
    }
    if forwarded.is_some() {
        return suites::main_with(&suites::FORWARDED, &args);
    }
    if let Some(file) = &args.repeat {
        return repeat(file, &args);
    }
    if let Some(name) = &args.mutant {
        return hunt_mutants(name, &args);
    }
    if args.crash_points {
        return crash_suite(&args);
    }
    batch_of_seeds(&args)
}

/// Progress on a terminal, at most ten times a second.
struct Progress {
    shown: Instant,
    on: bool,
}

impl Progress {
    fn new() -> Self {
        Self { shown: Instant::now(), on: std::io::stderr().is_terminal() }
    }

    fn show(&mut self, text: impl FnOnce() -> String) {
        if self.on && self.shown.elapsed().as_millis() >= 100 {
            self.shown = Instant::now();
            eprint!("\r{:<78}", text());
            let _ = std::io::stderr().flush();
        }
    }

    fn clear(&self) {
        if self.on {
            eprint!("\r{:<78}\r", "");
        }
    }
}

fn scenario_of(seed: u64, args: &Args) -> Scenario {
    let scenario = batch::scenario_of(seed, args.nodes);
    if args.lightning { scenario.over_lightning() } else { scenario }
}

fn batch_of_seeds(args: &Args) -> ExitCode {
    let (began, mut progress) = (Instant::now(), Progress::new());
    let seeds = args.from..args.from.saturating_add(args.seeds);
    let draw = |seed| scenario_of(seed, args);
    let batch = Batch::run_drawn(seeds, args.threads(), draw, |batch| {
        let (done, failed) = (batch.seeds, batch.failures.len());
        progress.show(|| format!("{done} of {} seeds run, {failed} failed", args.seeds));
    });
    progress.clear();
    let wall_s = began.elapsed().as_secs_f64();
    let missing = batch.missing_marks();
    if args.json {
        println!("{}", batch.json(wall_s, &missing));
    } else {
        print!("{}", batch.table(wall_s, &missing));
        if args.marks {
            batch.marks.0.iter().for_each(|(name, count)| println!("{count:>12}  {name}"));
        }
    }
    if let Some(failure) = batch.failures.first() {
        explain(&scenario_of(failure.seed, args));
    }
    if batch.failures.is_empty() && missing.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(FAILED)
    }
}

/// Shrinks a failing scenario, writes it down, draws it.
fn explain(scenario: &Scenario) {
    let Some(shrunk) = shrink::shrink(scenario, Options::default()) else {
        eprintln!("seed {} did not fail when run again: not deterministic", scenario.seed);
        return;
    };
    let file = format!("failure-{}.scn", scenario.seed);
    let small = &shrunk.scenario;
    println!(
        "\nshrunk in {} runs to {} members, {} faults, {} payments, {} channels",
        shrunk.runs,
        small.nodes,
        small.faults.len(),
        small.payments.len(),
        small.channels.len()
    );
    draw(small, false);
    let written = small.to_text().map_err(|e| e.to_string());
    let written = written.and_then(|text| std::fs::write(&file, text).map_err(|e| e.to_string()));
    match written {
        Ok(()) => println!("repeat with: sim-cluster simulate --repeat {file}"),
        Err(error) => eprintln!("cannot write {file}: {error}"),
    }
}

fn draw(scenario: &Scenario, whole: bool) {
    let outcome = run(scenario, Options { story: true, ..Options::default() });
    let lines = if whole { usize::MAX } else { CHART_LINES };
    print!("{}", chart::chart(&outcome, scenario.nodes, lines));
}

fn repeat(file: &str, args: &Args) -> ExitCode {
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let scenario = text.and_then(|text| Scenario::from_text(&text).map_err(|e| e.to_string()));
    let scenario = match scenario {
        Ok(scenario) => scenario,
        Err(error) => {
            eprintln!("simulate: {file}: {error}");
            return ExitCode::from(INVALID);
        }
    };
    let outcome = run(&scenario, Options::default());
    if args.json {
        println!("{}", serde_json::to_string_pretty(&outcome).unwrap_or_default());
    } else {
        draw(&scenario, args.story);
        println!("trace {}", outcome.trace);
    }
    if outcome.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
}

/// A planted bug of either kind.
#[derive(Clone, Copy)]
enum Bug {
    Mutant(Mutant),
    Flaw(LegFlaw),
}

fn hunt_mutants(name: &str, args: &Args) -> ExitCode {
    let listed: &[_] = if args.lightning { &mutants::OVER_LIGHTNING } else { &mutants::ALL };
    let flaws = if args.lightning { mutants::LEG_FLAWS } else { &[] };
    let listed = listed.iter().map(|(name, rule, bug)| (*name, *rule, Bug::Mutant(*bug)));
    let flaws = flaws.iter().map(|(name, rule, bug)| (*name, *rule, Bug::Flaw(*bug)));
    let all: Vec<_> = listed.chain(flaws).collect();
    let chosen: Vec<_> =
        all.iter().filter(|(known, _, _)| name == "all" || *known == name).collect();
    if chosen.is_empty() {
        let known: Vec<&str> = all.iter().map(|(known, _, _)| *known).collect();
        eprintln!("simulate: unknown bug {name:?}; choose from: all {}", known.join(" "));
        return ExitCode::from(USAGE);
    }
    let mut missed = 0;
    println!(
        "{:<26} {:<6} {:>5} {:>8} {:>8}  found by",
        "injected bug", "breaks", "seed", "seeds", "seconds"
    );
    for (name, rule, bug) in chosen {
        let available = match bug {
            Bug::Mutant(mutant) => mutant.available(),
            Bug::Flaw(flaw) => *flaw != LegFlaw::SharedHash || debal_protocol::mutant::COMPILED,
        };
        if !available {
            eprintln!("simulate: {name} needs a build with --features mutants");
            return ExitCode::from(USAGE);
        }
        let began = Instant::now();
        let hunt = if args.lightning { hunt_over_lightning } else { hunt };
        let found = match *bug {
            Bug::Mutant(mutant) => hunt(mutant, HUNT_SEEDS, args.threads()),
            Bug::Flaw(flaw) => mutants::hunt_flaw(flaw, HUNT_SEEDS, args.threads()),
        };
        let wall_s = began.elapsed().as_secs_f64();
        let row = |seed: &str, seeds: u64, by: &str| {
            println!("{name:<26} {rule:<6} {seed:>5} {seeds:>8} {wall_s:>8.1}  {by}");
        };
        match found {
            Some(found) => {
                row(&found.seed.to_string(), found.seed + 1, &found.rule);
                for seed in found.unrelated {
                    println!("    seed {seed} fails without the bug as well: not counted");
                }
            }
            None => {
                missed += 1;
                row("-", HUNT_SEEDS, "NOT FOUND");
            }
        }
    }
    if missed == 0 { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
}

fn crash_suite(args: &Args) -> ExitCode {
    let (began, mut progress) = (Instant::now(), Progress::new());
    let show = |cases| progress.show(|| format!("{cases} cases"));
    let report = if args.lightning {
        crash_points::run_all_over_lightning(4, args.threads(), show)
    } else {
        crash_points::run_all(4, args.threads(), show)
    };
    progress.clear();
    if args.json {
        println!("{}", serde_json::to_string_pretty(&report).unwrap_or_default());
    } else {
        print!("{}", report.table());
        let (failed, wall_s) = (report.failures.len(), began.elapsed().as_secs_f64());
        println!("{} cases, {failed} failed, {wall_s:.1} s", report.cases);
        report.failures.iter().take(20).for_each(|failure| println!("  {failure}"));
    }
    if report.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
}
