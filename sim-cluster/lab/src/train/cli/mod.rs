//! `debal learn train | evaluate | export`.
//!
//! It must never overwrite a model with one that was not searched for, and says which figures come
//! from which command. Exit codes: 0 done, 1 failed, 2 wrong usage, 3 invalid input.

mod args;
mod balances;
mod demand;
mod files;
mod show;
mod unused;

use crate::train::es::State;
use crate::train::stats::{Row, interval, paired};
use crate::train::{Error, Progress, needs};
use args::{Command, Evaluate, Line, Profile, Train, What};
use debal_learn::model::Kind;
use debal_learn::needs::NeedModel;
use serde_json::{Value, json};
use std::io::Write;
use std::time::{Duration, Instant};

/// Progress is not shown more often.
const TELL_EVERY: Duration = Duration::from_secs(2);

/// What a command answers.
struct Shown {
    json: Value,
    text: String,
}

/// Runs one command line (without the program's name and the word `learn`), prints to `out` what
/// it answers and to `err` progress and what went wrong, and returns the exit code.
pub fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let line = match debal_text::command::<Line>("debal learn", args, out, err) {
        Ok(line) => line,
        Err(code) => return code,
    };
    for warning in unused::warnings(&line.command) {
        let _ = writeln!(err, "warning: {warning}");
    }

    let done = match &line.command {
        Command::Train(given) => train(given, &command_line(args), err),
        Command::Evaluate(given) => evaluate(given),
        Command::Export { checkpoint, out } => export(checkpoint, out, &command_line(args)),
    };
    match done {
        Ok(shown) => {
            let text = if line.json { format!("{}\n", shown.json) } else { shown.text };
            // A reader that went away (`| head`) is no failure.
            let _ = out.write_all(text.as_bytes());
            0
        }
        Err(error) => {
            let message = error.to_string();
            if line.json {
                let _ = writeln!(out, "{}", json!({ "error": { "message": message } }));
            }
            let _ = writeln!(err, "debal learn: {message}");
            if matches!(error, Error::File { .. }) { 1 } else { 3 }
        }
    }
}

fn command_line(args: &[String]) -> String {
    format!("debal learn {}", args.join(" "))
}

/// A watcher that prints a line every two seconds and never stops anything.
fn teller(err: &mut dyn Write) -> impl FnMut(&Progress) -> bool + '_ {
    let start = Instant::now();
    let mut told = start;
    move |progress| {
        if told.elapsed() >= TELL_EVERY {
            told = Instant::now();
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

fn train(given: &Train, command: &str, err: &mut dyn Write) -> Result<Shown, Error> {
    let start = match given.what {
        What::Balances => return balances::BALANCES.train(given, command, err),
        What::Demand => return demand::DEMAND.train(given, command, err),
        What::Needs => needs::start(given.seed),
    };
    let state = match (&given.checkpoint, given.resume) {
        (Some(path), true) => files::read_checkpoint(path, kind(given.what), start.mean.len())?,
        _ => start,
    };
    let begun = Instant::now();
    let mut save = |state: &State| match &given.checkpoint {
        Some(path) => files::write_checkpoint(path, kind(given.what), state),
        None => Ok(()),
    };
    let mut watch = teller(err);
    let mut effort = if given.profile == Profile::Ci { needs::CI } else { needs::FULL };
    effort.search.generations = given.generations.unwrap_or(effort.search.generations);
    let data = format!("{} generated months of one node", effort.cases);
    let found = needs::train(state, &effort, &mut watch, &mut save)?;
    let made = files::Made {
        command,
        seed: found.seed,
        data: &data,
        seconds: begun.elapsed().as_secs_f64(),
    };
    written(kind(given.what), &found, &given.out, &made)
}

/// Writes the best of a search and says what it is.
fn written(
    kind: Kind,
    found: &State,
    out: &std::path::Path,
    made: &files::Made<'_>,
) -> Result<Shown, Error> {
    let file = files::model(kind, found)?;
    files::write_model(out, &file, found, made)?;
    let (first, best) =
        (found.first_score.unwrap_or(f64::NAN), found.best_score.unwrap_or(f64::NAN));
    let json = json!({
        "kind": kind.name(), "seed": found.seed, "generations": found.generation,
        "score_first": first, "score_best": best, "seconds": made.seconds,
        "out": out.display().to_string(), "learned": best > first,
    });
    let text = format!(
        "{}: {} generations, score {first:.3} -> {best:.3}, {:.0} s\nwritten to {}\n",
        kind.name(),
        found.generation,
        made.seconds,
        out.display()
    );
    Ok(Shown { json, text })
}

fn export(
    checkpoint: &std::path::Path,
    out: &std::path::Path,
    command: &str,
) -> Result<Shown, Error> {
    let (kind, state) = files::read_any_checkpoint(checkpoint)?;
    let made = files::Made { command, seed: state.seed, data: "from a checkpoint", seconds: 0.0 };
    written(kind, &state, out, &made)
}

fn evaluate(given: &Evaluate) -> Result<Shown, Error> {
    unused::check_files(given)?;
    if given.announced {
        return balances::evaluate_announced(given);
    }
    let (name, rows, metrics, extra) = match given.what {
        What::Needs => evaluate_needs(given)?,
        What::Balances => return balances::evaluate(given),
        What::Demand => return demand::evaluate(given),
    };
    let text = show::table(&rows, &metrics) + &extra;
    Ok(Shown { json: show::json(name, given.seeds, &rows), text })
}

type Evaluated = (&'static str, Vec<Row>, Vec<&'static str>, String);

fn evaluate_needs(given: &Evaluate) -> Result<Evaluated, Error> {
    let path = given.model.as_deref();
    let file = files::read_model(path, debal_learn::needs::MODEL)?;
    let model = NeedModel::read(&file.write()).map_err(|refused| files::content(path, &refused))?;
    let rows = needs::evaluate(&model, given.seeds as u64);
    let extra = against(&rows, "learned", "never", "net_sat")
        + "`sim-cluster bench b9` compares it with the rule, on the agent's own code.\n";
    Ok((needs::NAME, rows, vec!["net_sat", "spent_sat"], extra))
}

/// One line: the paired difference of two methods.
fn against(rows: &[Row], one: &str, other: &str, metric: &str) -> String {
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
