//! The command line: `debal import FILE... [--out FILE]`.
//!
//! Exit codes: 0 done, 1 failed, 2 wrong usage, 3 invalid input.

use crate::import::merge::merge;
use crate::import::write::{File, changes, config, data, report};
use crate::import::{lndg, source};
use clap::Parser;
use debal_text::{Failure, Output};
use serde_json::json;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Read another rebalancer's settings; write `debal.toml`, and report how each setting is imported.
///
/// Reads regolancer (TOML, JSON, command line), rebalance-lnd (its command line in a crontab or a
/// script), sling (`lightning-cli sling-job` lines, `jobs.json`, `excepts.json`, options) and LNDg
/// (`manage.py dumpdata`, its API, a table of its settings, `settings.py`).
#[derive(Debug, Parser)]
#[command(name = "debal import", max_term_width = 80)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid input.")]
pub(crate) struct Args {
    /// Configuration files, scripts or crontabs; `-` for standard input (`crontab -l | ...`).
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Write `debal.toml` here, or add to it if it exists; no limit in it is loosened.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Replace the file instead of adding to it.
    #[arg(long, requires = "out")]
    force: bool,
    /// Print everything as one JSON object.
    #[arg(long)]
    json: bool,
}

fn write(path: &Path, text: &str, force: bool) -> Result<(), Failure> {
    let mut options = std::fs::File::options();
    options.write(true);
    // An existing file is replaced only with `--force`.
    if force {
        options.create(true).truncate(true)
    } else {
        options.create_new(true)
    };
    let written = options.open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| Failure::failed(format!("{}: {error}", path.display())))
}

pub(crate) fn execute(args: &Args) -> Result<Output, Failure> {
    let read = |path: &PathBuf| {
        let name = match path.to_str() {
            Some("-") => "standard input".to_owned(),
            _ => path.display().to_string(),
        };
        let found = source::file(path);
        let found = found.map_err(|error| Failure::invalid(format!("{name}: {error}")))?;
        Ok(File { name, found })
    };
    let mut files: Vec<File> = args.files.iter().map(read).collect::<Result<_, Failure>>()?;
    let all_found = files.iter_mut().flat_map(|file| &mut file.found);
    lndg::resolve(&mut all_found.filter(|found| found.tool == lndg::NAME).collect::<Vec<_>>());

    let text = config(&files);
    let mut merged = None;
    match &args.out {
        Some(path) if path.exists() && !args.force => {
            merged = Some(merge(path, &files).map_err(|error| Failure::failed(error.to_string()))?);
        }
        Some(path) => write(path, &text, args.force)?,
        None => {}
    }

    Ok(if args.json {
        let mut data = data(&files, &text);
        if let (Some(object), Some(merged)) = (data.as_object_mut(), merged) {
            object.insert("changes".to_owned(), json!(merged));
        }
        Output::json(data)
    } else if let Some(path) = &args.out {
        let name = path.display().to_string();
        let result = match merged {
            Some(merged) => changes(&name, &merged),
            None => format!("\n{name} was written; review the commands at its end.\n"),
        };
        Output::text(report(&files) + &result)
    } else {
        Output { text, notes: report(&files), code: 0 }
    })
}

/// Runs `debal import` with the arguments `words`, and returns the exit code.
pub fn run(words: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let args: Args = match debal_text::command("debal import", words, out, err) {
        Ok(args) => args,
        Err(code) => return code,
    };

    let output = execute(&args);
    output.unwrap_or_else(|failure| failure.into_output("debal import", args.json)).print(out, err)
}
