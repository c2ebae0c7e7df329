//! The command line: `debal import FILE... [--out FILE]`.
//!
//! Exit codes: 0 done, 1 failed, 2 wrong usage, 3 invalid input.

use crate::import::write::{File, config, data, report, wrap};
use crate::import::{lndg, source};
use clap::Parser;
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
struct Args {
    /// Configuration files, scripts or crontabs; `-` for standard input (`crontab -l | ...`).
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Write `debal.toml` here instead of to standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Replace the file if it exists.
    #[arg(long, requires = "out")]
    force: bool,
    /// Print everything as one JSON object.
    #[arg(long)]
    json: bool,
}

struct Failure(u8, String);

fn write(path: &Path, text: &str, force: bool) -> Result<(), Failure> {
    let mut options = std::fs::File::options();
    options.write(true);
    // Whoever writes over a file has said so.
    if force {
        options.create(true).truncate(true)
    } else {
        options.create_new(true)
    };
    let written = options.open(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| {
        let path = path.display();
        let text = if error.kind() == std::io::ErrorKind::AlreadyExists {
            format!("{path} already exists; choose another file, or add --force")
        } else {
            format!("{path}: {error}")
        };
        Failure(1, text)
    })
}

fn work(
    args: &Args,
    (out, err): (&mut dyn Write, &mut dyn Write),
    known: &dyn Fn(&str) -> bool,
) -> Result<(), Failure> {
    let read = |path: &PathBuf| {
        let name = match path.to_str() {
            Some("-") => "standard input".to_owned(),
            _ => path.display().to_string(),
        };
        let found = source::file(path);
        let found = found.map_err(|error| Failure(3, format!("{name}: {error}")))?;
        Ok(File { name, found })
    };
    let mut files: Vec<File> = args.files.iter().map(read).collect::<Result<_, Failure>>()?;
    let founds = files.iter_mut().flat_map(|file| &mut file.found);
    lndg::resolve(&mut founds.filter(|found| found.tool == lndg::NAME).collect::<Vec<_>>());
    let text = config(&files, known);
    if let Some(path) = &args.out {
        write(path, &text, args.force)?;
    }
    // A reader that went away (`| head`) is no failure.
    if args.json {
        let _ = writeln!(out, "{}", data(&files, &text));
    } else if let Some(path) = &args.out {
        let next = format!("\n{} was written; review the commands at its end.\n", path.display());
        let _ = out.write_all((report(&files, known) + &next).as_bytes());
    } else {
        let _ = err.write_all(report(&files, known).as_bytes());
        let _ = out.write_all(text.as_bytes());
    }
    Ok(())
}

/// Runs one command line, without the words `debal import`; returns the exit code. `known` tells
/// whether the agent has a configuration key: only those are written.
pub fn run(
    words: &[String],
    out: &mut dyn Write,
    err: &mut dyn Write,
    known: &dyn Fn(&str) -> bool,
) -> u8 {
    let args = match debal_text::command::<Args>("debal import", words, out, err) {
        Ok(args) => args,
        Err(code) => return code,
    };
    match work(&args, (&mut *out, &mut *err), known) {
        Ok(()) => 0,
        Err(Failure(code, message)) => {
            if args.json {
                let kind = if code == 3 { "invalid" } else { "failed" };
                let error = serde_json::json!({"error": {"kind": kind, "message": message}});
                let _ = writeln!(out, "{error}");
            }
            for line in wrap(&format!("debal import: {message}"), 80) {
                let _ = writeln!(err, "{line}");
            }
            code
        }
    }
}
