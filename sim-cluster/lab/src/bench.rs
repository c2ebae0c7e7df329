//! `debal-lab bench`, which `sim-cluster bench` starts: runs one experiment and writes its results.
//!
//! The results go to standard output and to the requested files, and progress to standard error.

use crate::alone::{forecasts, month, ordinary, small, sparse};
use crate::benchmarks::BenchError;
use crate::benchmarks::MessageFn;
use crate::benchmarks::report::{Column, Report, csv, json, json_array, page, plots, table};
use crate::train::experiment::Experiment;
use crate::train::{b11, b12};
use clap::{ArgMatches, FromArgMatches as _, ValueEnum as _};
use debal_learn::needs::{self, NeedModel};
use indicatif::{ProgressBar, ProgressStyle};
use sim_cluster::cli::{AloneCommand, B9Node, B9Options, OutputOptions, SparseVariant};
use sim_cluster::error::ClusterError;
use std::io::Write as _;
use std::path::Path;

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
            let mut sections: Vec<Section<'_>> = Vec::new();
            for report in small::measured()? {
                sections.push((report, &small::CASE, &[]));
            }
            sections.push((
                with_spinner(|on_progress| small::many(*seeds, on_progress))?,
                &small::MANY,
                &small::PLOTS,
            ));
            write(output, &sections)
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

    let only_node = match b9.node {
        Some(B9Node::Sparse) => return run_b9_sparse(&b9.variants, &options, output),
        Some(B9Node::Ordinary) => return run_b9_ordinary(&options, output),
        Some(B9Node::OneWay) => Some("one way"),
        Some(B9Node::Router) => Some("router"),
        Some(B9Node::Quiet) => Some("quiet"),
        None => None,
    };
    let report = with_spinner(|on_progress| month::run(only_node, *drawn, &options, on_progress))?;
    write(output, &[(report.clone(), &month::COLUMNS, &month::PLOTS)])?;
    if !output.json {
        print_forecasts(report);
    }
    Ok(())
}

fn run_b9_ordinary(
    options: &month::Options<'_>,
    output: &OutputOptions,
) -> Result<(), ClusterError> {
    let report = with_spinner(|on_progress| ordinary::run(options, on_progress))?;
    write(output, &[(report, &ordinary::COLUMNS, &ordinary::PLOTS)])?;
    if !output.json {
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
    output: &OutputOptions,
) -> Result<(), ClusterError> {
    let variants = if variants.is_empty() { SparseVariant::value_variants() } else { variants };
    let report = with_spinner(|on_progress| sparse::run(variants, options, on_progress))?;
    write(output, &[(report.clone(), &sparse::COLUMNS, &sparse::PLOTS)])?;
    if output.json {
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
    let report = with_run_counter(|on_progress| b11::run(options, &model, on_progress))?;
    print(&report, options.json.then(|| serde_json::to_string_pretty(&report)))
}

/// Runs B12, which compares how well several methods balance subgraphs of a network.
pub fn run_b12(options: &b12::Options) -> Result<(), ClusterError> {
    let report = with_run_counter(|on_progress| {
        b12::run(options, &crate::benchmarks::b12::RIVALS, on_progress)
    })?;
    print(&report, options.json.then(|| serde_json::to_string_pretty(&report)))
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
        work(&mut show).map_err(|error| BenchError::Usage(error.to_string()))
    })
}

/// Prints `json` if there is any, and the tables otherwise.
fn print(
    tables: &impl ToString,
    json: Option<serde_json::Result<String>>,
) -> Result<(), ClusterError> {
    let json = json.transpose().map_err(|error| BenchError::Write(error.to_string()))?;
    print_line(json.unwrap_or_else(|| tables.to_string()).trim_end());
    Ok(())
}

/// A report, its table's columns, and the metric and title of each of its plots.
type Section<'a> = (Report, &'a [Column], &'a [(&'a str, &'a str)]);

/// Runs `work` with a spinner that shows its progress messages.
fn with_spinner<T>(
    work: impl FnOnce(&mut MessageFn<'_>) -> Result<T, BenchError>,
) -> Result<T, ClusterError> {
    let bar = ProgressBar::new_spinner();
    bar.set_style(ProgressStyle::default_spinner());
    let report = work(&mut |text| {
        bar.set_message(text.to_owned());
        bar.tick();
    })?;
    bar.finish_and_clear();
    Ok(report)
}

/// Writes the requested files, and prints the reports as tables or as JSON.
fn write(output: &OutputOptions, sections: &[Section<'_>]) -> Result<(), ClusterError> {
    let reports: Vec<Report> = sections.iter().map(|(report, _, _)| report.clone()).collect();
    let mut pages = Vec::with_capacity(sections.len());
    let mut columns: Vec<Column> = Vec::new();
    for (report, own_columns, plotted) in sections {
        pages.push((report.clone(), plots(report, plotted)?));
        let is_new = |column: &&Column| columns.iter().all(|known| known.metric != column.metric);
        let new: Vec<Column> = own_columns.iter().filter(is_new).copied().collect();
        columns.extend(new);
    }

    if let Some(path) = &output.csv {
        save(path, &csv(&reports))?;
    }
    if let Some(directory) = &output.svg {
        std::fs::create_dir_all(directory)
            .map_err(|e| ClusterError::io("create", directory, &e))?;
        for plot in pages.iter().flat_map(|(_, plots)| plots) {
            save(&directory.join(format!("{}.svg", plot.name)), &plot.svg)?;
        }
    }
    if let Some(path) = &output.html {
        let command: Vec<String> = std::env::args().skip(1).collect();
        let command = format!("sim-cluster {}", command.join(" "));
        save(path, &page(&pages, &columns, &command))?;
    }

    if output.json {
        print_line(&match reports.as_slice() {
            [one] => json(one)?,
            all => json_array(all)?,
        });
        return Ok(());
    }

    for (report, columns, _) in sections {
        let Report { experiment, graph, state, seeds, .. } = report;
        print_line(&format!(
            "{experiment}: {graph}, {state} state, {seeds} seeds; ± half of the 95 % interval\n{}",
            table(report, columns)
        ));
    }
    Ok(())
}

/// Ignores errors, because the reader may have closed the pipe (`| head`).
fn print_line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

fn save(path: &Path, text: &str) -> Result<(), ClusterError> {
    std::fs::write(path, text).map_err(|e| ClusterError::io("write", path, &e))
}
