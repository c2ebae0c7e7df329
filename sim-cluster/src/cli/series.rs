//! Repeats `sim-cluster run` over several seeds and variants of the settings, and combines the
//! results. Each run compares up to three *arms*: no rebalancing (`off`), members that rebalance
//! `alone`, and members that rebalance `together`.

use super::Interrupts;
use super::experiment::{ComparisonOptions, GroupCommand, Purpose};
use super::group::run_once;
use super::run::agents_directory;
use crate::error::ClusterError;
use crate::report::Report;
use crate::results::{self, Column, Measured, PAYMENT_PLOTS, Provenance, Row, Section};
use crate::run::experiment::Arm;
use std::collections::{BTreeSet, VecDeque};
use std::io::Write as _;

/// A measure that the summary prints. `difference_key` names its difference from the arm `off` with
/// the same seed.
struct SummaryMeasure {
    key: &'static str,
    difference_key: &'static str,
    title: &'static str,
    digits: usize,
}

const SUMMARY_MEASURES: [SummaryMeasure; 6] = [
    SummaryMeasure {
        key: "failed_htlc_count",
        difference_key: "failed_htlc_count_less_off",
        title: "Failed HTLCs",
        digits: 1,
    },
    SummaryMeasure {
        key: "failed_htlcs",
        difference_key: "failed_htlcs_less_off",
        title: "Failed HTLCs for 100 payments",
        digits: 1,
    },
    SummaryMeasure {
        key: "failed",
        difference_key: "failed_less_off",
        title: "Payments that fail, in %",
        digits: 1,
    },
    SummaryMeasure {
        key: "final_imbalance",
        difference_key: "final_imbalance_less_off",
        title: "Final imbalance between members, in %",
        digits: 0,
    },
    SummaryMeasure {
        key: "members_income_sat",
        difference_key: "members_income_sat_less_off",
        title: "Members' net earnings, in sat",
        digits: 0,
    },
    SummaryMeasure {
        key: "route_fees_sat",
        difference_key: "route_fees_sat_less_off",
        title: "Routing fees of rebalancing, in sat",
        digits: 0,
    },
];

/// A variant of the settings, which is run once with each seed.
struct Variant {
    /// Appended to each arm's name in the results; empty for the settings as they were given.
    suffix: String,
    command: GroupCommand,
}

/// The measures of the runs so far.
#[derive(Default)]
struct Series {
    graph: String,
    traffic: String,
    rows: Vec<Row>,
}

impl Series {
    /// Adds the measures of a run to the row of each arm and variant.
    fn add(&mut self, report: &Report, suffix: &str) {
        self.graph.clone_from(&report.topology.source);
        self.traffic.clone_from(&report.settings.amounts);

        for measures in report.measures() {
            let method = format!("{}{suffix}", measures.arm.name());
            if self.rows.iter().all(|row| row.method != method) {
                let empty = |(key, _): &(&str, f64)| ((*key).to_owned(), Measured::of(Vec::new()));
                let metrics = measures.values.iter().map(empty).collect();
                self.rows.push(Row { method: method.clone(), metrics, seeds: Vec::new() });
            }

            for row in self.rows.iter_mut().filter(|row| row.method == method) {
                row.seeds.push(report.seed);
                for ((_, metric), (_, value)) in row.metrics.iter_mut().zip(&measures.values) {
                    *metric = Measured::of([&metric.by_seed[..], &[*value]].concat());
                }
            }
        }
    }

    fn section(&self) -> Section {
        let mut report = results::Report {
            experiment: "cluster".to_owned(),
            graph: self.graph.clone(),
            seeds: self.rows.first().map_or(0, |row| row.seeds.len() as u64),
            state: self.traffic.clone(),
            rows: self.rows.clone(),
        };
        for measure in &SUMMARY_MEASURES {
            report.add_differences(Arm::Off.name(), measure.key);
        }
        Section::plotting("cluster".to_owned(), report, &PAYMENT_PLOTS)
    }
}

/// The run as it was given, and then the arms with agents once more for each `--variant`.
fn variants(
    command: &GroupCommand,
    options: &ComparisonOptions,
) -> Result<Vec<Variant>, ClusterError> {
    let mut arms = command.arms();
    arms.retain(|arm| *arm != Arm::Off);
    if arms.is_empty() && !options.variant.is_empty() {
        return Err(ClusterError::Usage("--variant needs the arm alone or together".to_owned()));
    }

    let mut variants = vec![Variant { suffix: String::new(), command: command.clone() }];
    for (key, value) in &options.variant {
        let suffix = format!(", {key}={value}");
        if variants.iter().any(|variant| variant.suffix == suffix) {
            return Err(ClusterError::Usage(format!("--variant {key}={value} is given twice")));
        }

        let purpose = Purpose::Run(ComparisonOptions { arms: arms.clone(), ..options.clone() });
        let mut command = GroupCommand { purpose, ..command.clone() };
        command.options.set.push((key.clone(), value.clone()));
        variants.push(Variant { suffix, command });
    }
    Ok(variants)
}

/// Runs every seed. The files are written after each, so an interrupted series keeps its results.
pub(super) async fn run(
    command: &GroupCommand,
    options: &ComparisonOptions,
) -> Result<(), ClusterError> {
    let mut interrupts = Interrupts::listen()?;
    let variants = variants(command, options)?;
    let runs = variants.len() * options.seeds as usize;

    // Prepare the first run of every variant now, so that an invalid one fails before any run.
    let mut inputs = BTreeSet::new();
    let mut first_runs = VecDeque::new();
    for Variant { command, .. } in &variants {
        let prepared = command.prepare()?;
        inputs.extend(command.input_files(&prepared));
        first_runs.push_back(prepared);
    }
    let origin = Provenance::of_this_process(&Vec::from_iter(inputs))?;
    options.files.prepare(&origin)?;

    let mut series = Series::default();
    let mut started = 0;
    for offset in 0..u64::from(options.seeds) {
        let seed = command.run.network.seed.wrapping_add(offset);
        for (number, Variant { suffix, command }) in variants.iter().enumerate() {
            let mut command = command.clone();
            command.run.network.seed = seed;
            started += 1;
            if runs > 1 {
                let variant = if number > 0 { format!("-variant-{number}") } else { String::new() };
                command.run.out.push(format!("seed-{seed}{variant}"));
                command.run.is_part_of_series = true;
                eprintln!("run {started} of {runs}: seed {seed}{suffix}");
            }

            let mut prepared = first_runs.pop_front().map_or_else(|| command.prepare(), Ok)?;
            prepared.plan.directory = agents_directory(&command.run.out);
            let report = run_once(&command, prepared, &origin, &mut interrupts).await?;
            series.add(&report, suffix);
        }
        options.files.write(&[series.section()], &origin)?;
    }

    if runs > 1 {
        print_summary(command, &series.section().report, &origin)?;
    }
    Ok(())
}

/// Ignores errors, because the reader may have closed the pipe (`| head`).
fn print_line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

fn print_summary(
    command: &GroupCommand,
    report: &results::Report,
    origin: &Provenance,
) -> Result<(), ClusterError> {
    if command.run.json {
        let json = serde_json::to_string_pretty(&origin.attached_to(report));
        print_line(&json.map_err(|error| ClusterError::Failed(error.to_string()))?);
        return Ok(());
    }

    let first_seed = command.run.network.seed;
    print_line(&format!("{} seeds from {first_seed}; ± half of the 95 % interval", report.seeds));
    for SummaryMeasure { key, difference_key, title, digits } in SUMMARY_MEASURES {
        let column = |metric, heading| Column { metric, heading, digits, interval: true };
        let columns = [column(key, "mean"), column(difference_key, "less off")];
        print_line(&format!("\n{title}:\n{}", results::table(report, &columns)));
    }

    let was_overloaded = |row: &&Row| row.figure("overloaded").is_some_and(|runs| runs.mean > 0.0);
    for row in report.rows.iter().filter(was_overloaded) {
        super::warn(&format!(
            "the machine could not keep up in the arm {}, which distorts its results; raise \
             --slowdown",
            row.method
        ));
    }
    print_line(&format!("\nThe report of each run is under {}.", command.run.out.display()));
    Ok(())
}
