//! `debal-lab bench`, which `sim-cluster bench` starts: runs one experiment and writes its results.
//!
//! B7 compares one rebalance with the optimum, and B9 measures one node's earnings over time. B11
//! and B12 measure groups. The results go to standard output and to the requested files, and
//! progress to standard error.

use crate::alone::{forecasts, month, ordinary, small, sparse};
use crate::benchmarks::BenchError;
use crate::benchmarks::MessageFn;
use crate::train::experiment::Experiment;
use crate::train::{b11, b12};
use clap::{ArgMatches, FromArgMatches as _, ValueEnum as _};
use debal_learn::needs::{self, NeedModel};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use sim_cluster::cli::{AloneCommand, B9Node, B9Options, OutputOptions, SparseVariant};
use sim_cluster::error::ClusterError;
use sim_cluster::results::{Provenance, Report, Section, table};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The time between two lines of progress, where there is no terminal for a spinner.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The options that only `debal-lab bench` has.
#[derive(Clone, Copy)]
pub struct Extras<'a> {
    pub needs_model: Option<&'a Path>,
    /// The parsed options of `b9`, which include those of [`Experiment`].
    pub b9: Option<&'a ArgMatches>,
}

/// Runs B7 or B9, and writes the requested output.
pub fn run(command: &AloneCommand, extras: Extras<'_>) -> Result<(), ClusterError> {
    match command {
        AloneCommand::B7 { seeds, output } => {
            let output = Output::prepare(output, &[])?;
            let case = |report| Section::new(report, &small::CASE, &[]);
            let mut sections: Vec<Section> = small::measured()?.into_iter().map(case).collect();

            let many = with_spinner(|on_progress| small::many(*seeds, on_progress))?;
            sections.push(Section::new(many, &small::MANY, &small::PLOTS));
            output.write(&sections)
        }
        AloneCommand::B9(options) => run_b9(options, extras),
    }
}

fn run_b9(b9: &B9Options, extras: Extras<'_>) -> Result<(), ClusterError> {
    let B9Options { seeds, days, every, drawn, output, .. } = b9;
    let usage = |text: String| ClusterError::Usage(text);
    let matches = extras.b9.ok_or_else(|| usage("b9 has no options".to_owned()))?;
    let is_sparse = b9.node == Some(B9Node::Sparse);
    let default_every_h = match b9.node {
        Some(B9Node::Sparse) => sparse::EVERY_H,
        Some(B9Node::Ordinary) => ordinary::EVERY_H,
        _ => 6,
    };
    let options = month::Options {
        seeds: u64::from(b9.first_seed)..=u64::from(b9.first_seed) + seeds - 1,
        days: days.unwrap_or(if is_sparse { sparse::DAYS } else { 30 }),
        every_h: every.unwrap_or(default_every_h),
        model: &load_need_model(extras.needs_model)?,
        has_payback_limit: !b9.no_payback,
        experiment: &Experiment::from_arg_matches(matches)
            .map_err(|error| usage(error.to_string()))?,
    };

    if matches!(b9.node, Some(B9Node::Sparse | B9Node::Ordinary)) && *drawn {
        return Err(usage("this kind of node always draws its network; omit --drawn".to_owned()));
    }
    if !is_sparse && !b9.variants.is_empty() {
        return Err(usage("--variants needs --node sparse".to_owned()));
    }
    if !is_sparse && options.experiment.no_rebalancing {
        return Err(usage("--no-rebalancing needs --node sparse".to_owned()));
    }

    let output = &Output::prepare(output, &Vec::from_iter(extras.needs_model.map(Path::to_owned)))?;
    let only_node = match b9.node {
        Some(B9Node::Sparse) => return run_b9_sparse(&b9.variants, &options, output),
        Some(B9Node::Ordinary) => return run_b9_ordinary(&options, output),
        Some(B9Node::OneWay) => Some("one way"),
        Some(B9Node::Router) => Some("router"),
        Some(B9Node::Quiet) => Some("quiet"),
        None => None,
    };
    let report = with_spinner(|on_progress| month::run(only_node, *drawn, &options, on_progress))?;
    output.write(&[Section::new(report.clone(), &month::COLUMNS, &month::PLOTS)])?;
    if !output.options.json {
        print_forecasts(report);
    }
    Ok(())
}

fn run_b9_ordinary(options: &month::Options<'_>, output: &Output<'_>) -> Result<(), ClusterError> {
    let report = with_spinner(|on_progress| ordinary::run(options, on_progress))?;
    output.write(&[Section::new(report, &ordinary::COLUMNS, &ordinary::PLOTS)])?;
    if !output.options.json {
        print_line(
            "Net earnings are relative to LNDg's rule with the best settings of the previous\n\
             month. The last two columns are DEBAL's worst tenth of the nodes: beside that\n\
             rule, and in sat beside no rebalancing.",
        );
    }
    Ok(())
}

fn run_b9_sparse(
    variants: &[SparseVariant],
    options: &month::Options<'_>,
    output: &Output<'_>,
) -> Result<(), ClusterError> {
    let variants = if variants.is_empty() { SparseVariant::value_variants() } else { variants };
    let report = with_spinner(|on_progress| sparse::run(variants, options, on_progress))?;
    output.write(&[Section::new(report.clone(), &sparse::COLUMNS, &sparse::PLOTS)])?;
    if output.options.json {
        return Ok(());
    }

    print_line("Net earnings are relative to off, which keeps its fees and does not rebalance.");
    let rivals = table(&report, &sparse::RIVAL_COLUMNS);
    print_line(&format!(
        "\nA start at market rates and models of other tools, relative to off:\n{rivals}"
    ));
    let statistics = sparse::beside_real_node(&report);
    print_forecasts(report);
    if let Some(statistics) = statistics {
        let table = table(&statistics, &sparse::STATISTICS_COLUMNS);
        print_line(&format!("\nThe base variant beside a real node:\n{table}"));
    }
    Ok(())
}

fn print_forecasts(mut report: Report) {
    report.rows.retain(|row| row.figure("demand_error").is_some());
    if !report.rows.is_empty() {
        print_line(&format!(
            "\nForecasts for a week: the error of demand over that of zero; depletions that came\n\
             true by their median time; Brier scores of the forecast and of the balance alone\n{}",
            table(&report, &forecasts::COLUMNS)
        ));
    }
}

fn load_need_model(file: Option<&Path>) -> Result<NeedModel, ClusterError> {
    let read = |path| std::fs::read(path).map_err(|error| ClusterError::io("read", path, &error));
    let file = file.map(read).transpose()?;
    let model = NeedModel::read(file.as_deref().unwrap_or(needs::MODEL));
    Ok(model.map_err(|error| BenchError::Usage(format!("--needs-model: {error}")))?)
}

/// Runs B11, which measures the earnings of groups of several sizes.
pub fn run_b11(options: &b11::Options, needs_model: Option<&Path>) -> Result<(), ClusterError> {
    let model = load_need_model(needs_model)?;
    let inputs = options.graph.as_deref().into_iter().chain(needs_model);
    let origin = Provenance::of_this_process(&inputs.map(Path::to_owned).collect::<Vec<_>>())?;
    options.files.prepare(&origin)?;

    let report = with_run_counter(|on_progress| b11::run(options, &model, on_progress))?;
    print(&report, options.json, &origin)?;
    options.files.write(&report.sections(), &origin)
}

/// Runs B12, which compares how well several methods balance a network.
pub fn run_b12(options: &b12::Options) -> Result<(), ClusterError> {
    let experiment = b12::Experiment::new(options)?;
    let origin = experiment.provenance()?;
    options.files.prepare(&origin)?;
    experiment.save_demand(&origin)?;

    let report = with_run_counter(|on_progress| {
        experiment.run(&crate::benchmarks::b12::RIVALS, on_progress)
    })?;
    print(&report, options.json, &origin)?;
    options.files.write(report.sections(), &origin)
}

/// Runs `work` with a spinner that shows how many of its runs are done.
fn with_run_counter<T>(
    work: impl FnOnce(&mut crate::train::ProgressFn<'_>) -> Result<T, crate::train::Error>,
) -> Result<T, ClusterError> {
    with_spinner(|on_progress| {
        let mut show = |progress: &crate::train::Progress| {
            on_progress(&format!(
                "run {} of {}: {}",
                progress.done + 1,
                progress.total,
                progress.note
            ));
            true
        };
        work(&mut show)
    })
}

fn print_json(value: &impl Serialize) -> Result<(), ClusterError> {
    let json = serde_json::to_string_pretty(value);
    print_line(&json.map_err(|error| BenchError::Write(error.to_string()))?);
    Ok(())
}

/// Prints a report as JSON or as its tables.
fn print(
    report: &(impl ToString + Serialize),
    as_json: bool,
    origin: &Provenance,
) -> Result<(), ClusterError> {
    if as_json {
        return print_json(&origin.attached_to(report));
    }
    print_line(report.to_string().trim_end());
    Ok(())
}

/// Runs `work` with a spinner that shows its progress messages. Without a terminal, a message is
/// printed now and then.
fn with_spinner<T, E: Into<ClusterError>>(
    work: impl FnOnce(&mut MessageFn<'_>) -> Result<T, E>,
) -> Result<T, ClusterError> {
    let bar = ProgressBar::new_spinner();
    bar.set_style(ProgressStyle::default_spinner());

    let mut last_printed = Instant::now();
    let report = work(&mut |text| {
        bar.set_message(text.to_owned());
        bar.tick();
        if bar.is_hidden() && last_printed.elapsed() >= PROGRESS_INTERVAL {
            last_printed = Instant::now();
            let _ = writeln!(std::io::stderr(), "{:>5} s  {text}", bar.elapsed().as_secs());
        }
    });
    bar.finish_and_clear();
    report.map_err(Into::into)
}

/// The destinations of the results of B7 or B9.
struct Output<'a> {
    options: &'a OutputOptions,
    origin: Provenance,
}

impl<'a> Output<'a> {
    fn prepare(options: &'a OutputOptions, inputs: &[PathBuf]) -> Result<Self, ClusterError> {
        let origin = Provenance::of_this_process(inputs)?;
        options.files.prepare(&origin)?;
        Ok(Self { options, origin })
    }

    /// Writes the requested files, and prints the reports as tables or as JSON.
    fn write(&self, sections: &[Section]) -> Result<(), ClusterError> {
        self.options.files.write(sections, &self.origin)?;

        if self.options.json {
            let reports = sections.iter().map(|section| self.origin.attached_to(&section.report));
            return match &reports.collect::<Vec<_>>()[..] {
                [one] => print_json(one),
                all => print_json(&all),
            };
        }

        for Section { report, columns, .. } in sections {
            let Report { experiment, graph, state, seeds, .. } = report;
            print_line(&format!(
                "{experiment}: {graph}, {state} state, {seeds} seeds; ± half of the 95 % interval\n{}",
                table(report, columns)
            ));
        }
        Ok(())
    }
}

/// Ignores errors, because the reader may have closed the pipe (`| head`).
fn print_line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}
