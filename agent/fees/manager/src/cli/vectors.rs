//! `debal fees vectors`: runs a directory of test vectors recorded from charge-lnd, and counts
//! those that pass.

use std::path::{Path, PathBuf};

use debal_fees::{Flags, NodeState, Options, answer};
use serde_json::{Value, json};

use crate::cli::Output;
use debal_text::Failure;

/// The longest file of cases, bytes.
const VECTORS_MAX_BYTES: u64 = 256 << 20;

/// The results of one file.
struct Tally {
    file: String,
    passed: usize,
    total: usize,
    failures: Vec<String>,
}

/// Runs every `.json` file of a folder.
pub fn run(directory: &Path, json: bool) -> Result<Output, Failure> {
    let shown = directory.display();
    let unreadable =
        |reason: String| Failure::invalid(format!("{shown}: {reason}")).with_kind("unreadable");
    let listing = std::fs::read_dir(directory).map_err(|error| unreadable(error.to_string()))?;
    let mut files: Vec<PathBuf> = listing.filter_map(|entry| Some(entry.ok()?.path())).collect();
    files.retain(|path| path.extension().is_some_and(|ending| ending == "json"));
    files.sort();
    if files.is_empty() {
        return Err(unreadable("no .json files found".to_owned()));
    }

    let tallies = files.iter().map(|file| run_file(file)).collect::<Result<Vec<_>, _>>()?;
    let total: usize = tallies.iter().map(|tally| tally.total).sum();
    let passed: usize = tallies.iter().map(|tally| tally.passed).sum();
    let text = if json {
        format!("{}\n", to_json(&tallies, passed, total))
    } else {
        to_text(&tallies, passed, total)
    };
    Ok(Output { text, notes: String::new(), code: u8::from(passed < total) })
}

fn to_text(tallies: &[Tally], passed: usize, total: usize) -> String {
    let mut text = String::new();
    for tally in tallies {
        text += &format!("{:<24} {:>4} of {} pass\n", tally.file, tally.passed, tally.total);
        for failure in &tally.failures {
            text += &format!("  {failure}\n");
        }
    }
    text + &format!("{passed} passed, {} failed\n", total - passed)
}

fn to_json(tallies: &[Tally], passed: usize, total: usize) -> Value {
    let file = |tally: &Tally| {
        json!({
            "file": tally.file, "passed": tally.passed, "total": tally.total,
            "failures": tally.failures,
        })
    };
    let files: Vec<Value> = tallies.iter().map(file).collect();
    json!({"passed": passed, "failed": total - passed, "files": files})
}

fn run_file(path: &Path) -> Result<Tally, Failure> {
    let shown = path.display();
    let invalid = |reason: String| {
        Failure::invalid(format!("{shown}: {reason}")).with_kind("invalid_vectors")
    };
    let text = debal_text::read(path, VECTORS_MAX_BYTES);
    let text = text.map_err(|error| invalid(error.to_string()))?;
    let value: Value = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    let cases = value.get("cases").and_then(Value::as_array);
    let cases = cases.ok_or_else(|| invalid("the list of cases is missing".to_owned()))?;

    let mut failures = Vec::new();
    for case in cases {
        if let Err(reason) = run_case(case) {
            let name = case.get("name").and_then(Value::as_str).unwrap_or("a case has no name");
            failures.push(format!("{name}: {reason}"));
        }
    }
    let file = path.file_name().map(|name| name.to_string_lossy().into_owned());
    let passed = cases.len() - failures.len();
    Ok(Tally { file: file.unwrap_or_default(), passed, total: cases.len(), failures })
}

/// Runs one case, which passes if it matches charge-lnd's result or the `recommended` one. An error
/// lists the differences.
fn run_case(case: &Value) -> Result<(), String> {
    let state = NodeState::from_json(&case.to_string()).map_err(|error| error.to_string())?;
    let none = Vec::new();
    let words = case.get("args").and_then(Value::as_array).unwrap_or(&none);
    let flags = Flags::parse(words.iter().filter_map(Value::as_str));
    let flags = flags.map_err(|error| error.to_string())?;

    let files = case.get("files").unwrap_or(&Value::Null);
    let mut read = |name: &str| {
        let text = files.get(name).and_then(Value::as_str);
        text.map(str::to_owned).ok_or_else(|| "no such file".to_owned())
    };
    let config = case.get("config").and_then(Value::as_str);
    let run = answer(config, "rules", &mut read, &state, &flags, Options::default());
    let found = serde_json::to_value(&run.answer).map_err(|error| error.to_string())?;

    let expect = case.get("expect").ok_or("the case has no expected result")?;
    let original = differences(&found, expect, None);
    let overlay = case.get("recommended");
    let recommended = overlay.map(|overlay| differences(&found, expect, Some(overlay)));
    match recommended {
        _ if original.is_empty() => Ok(()),
        Some(recommended) if recommended.is_empty() => Ok(()),
        Some(recommended) => Err(recommended.join("; ")),
        None => Err(original.join("; ")),
    }
}

/// Compares a result with the expected one, field by field. The fields of `overlay` replace the
/// expected ones, and the fields that derive from a replaced channel are not compared.
fn differences(found: &Value, expected: &Value, overlay: Option<&Value>) -> Vec<String> {
    let null = Value::Null;
    let mut differences = Vec::new();
    for field in ["exit_code", "error", "circuitbreaker"] {
        let replaced = overlay.and_then(|overlay| overlay.get(field));
        let expected = replaced.or(expected.get(field)).unwrap_or(&null);
        let found = found.get(field).unwrap_or(&null);
        if found != expected {
            differences.push(format!("{field} is {found}, expected {expected}"));
        }
    }

    let channels = |value: &Value| value.get("channels").and_then(Value::as_object).cloned();
    let found = channels(found).unwrap_or_default();
    let expected = channels(expected).unwrap_or_default();
    let ids = found.keys().count();
    let expected_ids = expected.keys().count();
    if ids != expected_ids {
        differences.push(format!("{ids} channels, expected {expected_ids}"));
    }
    for (id, expected) in &expected {
        let replaced = overlay.and_then(|overlay| overlay.get("channels")?.get(id));
        let found = found.get(id).unwrap_or(&null);
        let objects = [expected, found].into_iter().filter_map(Value::as_object);
        for name in objects.flat_map(serde_json::Map::keys) {
            let replacement = replaced.and_then(|replaced| replaced.get(name));
            let is_derived = ["target", "update", "warnings"].contains(&name.as_str());
            if replaced.is_some() && replacement.is_none() && is_derived {
                continue;
            }
            let expected = replacement.or(expected.get(name)).unwrap_or(&null);
            let found = found.get(name).unwrap_or(&null);
            if found != expected {
                differences.push(format!("{id}: {name} is {found}, expected {expected}"));
            }
        }
    }
    differences
}
