//! The commands `debal learn train`, `evaluate` and `export`.
//!
//! The exit codes are 0 for success, 1 for a failure, 2 for a usage error and 3 for invalid input.

mod args;
mod balances;
mod demand;
mod files;
mod show;
mod trace;
mod unused;

use crate::train::es::State;
use crate::train::stats::{Row, interval, paired};
use crate::train::{Error, Progress, needs};
use args::{Arguments, Command, Evaluate, Profile, Train, What};
use debal_learn::model::Kind;
use debal_learn::needs::NeedModel;
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};
use trace::OwnData;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const EXIT_FAILURE: u8 = 1;
const EXIT_INVALID_INPUT: u8 = 3;

/// A command's result in both output formats.
struct Output {
    json: Value,
    text: String,
}

/// Runs the arguments after `debal learn`, and returns the exit code. The result goes to `out`, and
/// progress and errors to `err`.
pub fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let arguments = match debal_text::command::<Arguments>("debal learn", args, out, err) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    for warning in unused::warnings(&arguments.command) {
        let _ = writeln!(err, "warning: {warning}");
    }

    let result = match &arguments.command {
        Command::Train(options) => train(options, &command_line(args), err),
        Command::Evaluate(options) => evaluate(options, err),
        Command::Export { checkpoint, out } => export(checkpoint, out, &command_line(args)),
    };
    match result {
        Ok(output) => {
            let text = if arguments.json { format!("{}\n", output.json) } else { output.text };
            // The reader may have closed the pipe (`| head`), which is no failure.
            let _ = out.write_all(text.as_bytes());
            0
        }
        Err(error) => {
            let message = error.to_string();
            if arguments.json {
                let _ = writeln!(out, "{}", json!({ "error": { "message": message } }));
            }
            let _ = writeln!(err, "debal learn: {message}");
            if matches!(error, Error::File { .. }) { EXIT_FAILURE } else { EXIT_INVALID_INPUT }
        }
    }
}

fn command_line(args: &[String]) -> String {
    format!("debal learn {}", args.join(" "))
}

/// A progress callback that prints a line every two seconds, and never stops the computation.
fn progress_printer(err: &mut dyn Write) -> impl FnMut(&Progress) -> bool + '_ {
    let start = Instant::now();
    let mut last_printed = start;
    move |progress| {
        if last_printed.elapsed() >= PROGRESS_INTERVAL {
            last_printed = Instant::now();
            let Progress { stage, done, total, note } = progress;
            let seconds = start.elapsed().as_secs();
            let _ = writeln!(err, "{seconds:>5} s  {stage} {done}/{total}  {note}");
        }
        true
    }
}

const fn kind(what: What) -> Kind {
    match what {
        What::Needs => Kind::Policy,
        What::Balances | What::Demand => Kind::Arcs,
    }
}

fn train(args: &Train, command: &str, err: &mut dyn Write) -> Result<Output, Error> {
    unused::check_trace(args.what, args.trace.as_deref())?;
    if let Some((graph, trace)) = args.graph.as_ref().zip(args.trace.as_ref()) {
        return OwnData::read(graph, trace, err)?.train(args, command, err);
    }

    let initial = match args.what {
        What::Balances => return balances::BALANCES.train(args, command, err),
        What::Demand => return demand::DEMAND.train(args, command, err),
        What::Needs => needs::initial_state(args.seed),
    };
    let state = match (&args.checkpoint, args.resume) {
        (Some(path), true) => files::read_checkpoint(path, kind(args.what), initial.mean.len())?,
        _ => initial,
    };

    let started = Instant::now();
    let mut save = |state: &State| match &args.checkpoint {
        Some(path) => files::write_checkpoint(path, kind(args.what), state),
        None => Ok(()),
    };
    let mut on_progress = progress_printer(err);

    let mut settings = if args.profile == Profile::Ci { needs::CI } else { needs::FULL };
    settings.search.generations = args.generations.unwrap_or(settings.search.generations);
    let data = format!("{} generated months of one node", settings.cases);
    let trained = needs::train(state, &settings, &mut on_progress, &mut save)?;

    let record = files::TrainingRecord {
        command,
        seed: trained.seed,
        data: &data,
        seconds: started.elapsed().as_secs_f64(),
    };
    write_result(kind(args.what), &trained, &args.out, &record)
}

/// Writes the best model that the training has found, and describes it.
fn write_result(
    kind: Kind,
    trained: &State,
    out: &Path,
    record: &files::TrainingRecord<'_>,
) -> Result<Output, Error> {
    let file = files::model(kind, trained)?;
    files::write_model(out, &file, trained, record)?;

    let first = trained.first_score.unwrap_or(f64::NAN);
    let best = trained.best_score.unwrap_or(f64::NAN);
    let json = json!({
        "kind": kind.name(), "seed": trained.seed, "generations": trained.generation,
        "score_first": first, "score_best": best, "seconds": record.seconds,
        "out": out.display().to_string(), "learned": best > first,
    });
    let text = format!(
        "{}: {} generations, score {first:.3} -> {best:.3}, {:.0} s\nwritten to {}\n",
        kind.name(),
        trained.generation,
        record.seconds,
        out.display()
    );
    Ok(Output { json, text })
}

fn export(checkpoint: &Path, out: &Path, command: &str) -> Result<Output, Error> {
    let (kind, state) = files::read_any_checkpoint(checkpoint)?;
    let record = files::TrainingRecord {
        command,
        seed: state.seed,
        data: "from a checkpoint",
        seconds: 0.0,
    };
    write_result(kind, &state, out, &record)
}

fn evaluate(args: &Evaluate, err: &mut dyn Write) -> Result<Output, Error> {
    unused::check_files(args)?;
    if let Some((graph, trace)) = args.graph.as_ref().zip(args.trace.as_ref()) {
        return OwnData::read(graph, trace, err)?.evaluate(args);
    }
    if args.announced {
        return balances::evaluate_announced(args);
    }
    match args.what {
        What::Needs => evaluate_needs(args),
        What::Balances => balances::evaluate(args),
        What::Demand => demand::evaluate(args),
    }
}

fn evaluate_needs(args: &Evaluate) -> Result<Output, Error> {
    let path = args.model.as_deref();
    let file = files::read_model(path, debal_learn::needs::MODEL)?;
    let model =
        NeedModel::read(&file.write()).map_err(|error| files::invalid_model(path, &error))?;
    let rows = needs::evaluate(&model, args.seeds as u64);

    let text = show::table(&rows, &["net_sat", "spent_sat"])
        + &paired_difference(&rows, "learned", "never", "net_sat")
        + "`sim-cluster bench b9` compares it with the rule, on the agent's own code.\n";
    Ok(Output { json: show::json(needs::NAME, args.seeds, &rows), text })
}

/// A line with the paired difference between two methods.
fn paired_difference(rows: &[Row], one: &str, other: &str, metric: &str) -> String {
    let samples = |name: &str| {
        let row = rows.iter().find(|row| row.method == name);
        row.and_then(|row| row.metrics.get(metric))
    };
    let (Some(a), Some(b)) = (samples(one), samples(other)) else { return String::new() };
    let (mean, half) = paired(a, b);
    let (base, _) = interval(b);
    let share = 100.0 * mean / base;
    format!("{one} - {other}, {metric}: {mean:+.4} ± {half:.4} ({share:+.1} %)\n")
}

#[cfg(test)]
mod tests;
