//! `debal plan vectors`: runs a directory of test vectors, and counts the cases that pass.
//!
//! The solver never sees a case's expected result, which is only compared with its answer.

use std::path::{Path, PathBuf};

use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::{Edge, Network, read_network};
use crate::solver::plan::verify::verify;
use crate::solver::plan::{self, PlanError, read_problem};

use crate::fault::{self, Fault};
use crate::progress::SearchMonitor;
use crate::read;
use crate::{Output, schedule, solve};

struct FileResult {
    file: String,
    passed: usize,
    total: usize,
    failures: Vec<String>,
    /// Set if the file could not be read, so that no case was run.
    error: Option<String>,
}

/// Runs every `.json` file in a directory, with a time limit for each case.
pub fn run(directory: &Path, seconds: u64, json: bool) -> Result<Output, Fault> {
    let listing = std::fs::read_dir(directory).map_err(|error| {
        Fault::invalid("unreadable", format!("{}: {error}", directory.display()))
    })?;
    let mut files: Vec<PathBuf> = listing.filter_map(|entry| Some(entry.ok()?.path())).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    files.sort();
    if files.is_empty() {
        let message = format!("no .json files found in {}", directory.display());
        return Err(Fault::invalid("unreadable", message));
    }

    let results: Vec<FileResult> = files.iter().map(|file| run_file(file, seconds)).collect();
    let passed = results.iter().map(|result| result.passed).sum();
    let total = results.iter().map(|result| result.total).sum();

    let output = if json {
        Output::json(to_json(&results, passed, total))
    } else {
        Output::text(to_text(&results, passed, total))
    };
    let has_error = results.iter().any(|result| result.error.is_some());
    let code = if has_error { fault::EXIT_INVALID } else { u8::from(passed < total) };
    Ok(Output { code, ..output })
}

fn to_text(results: &[FileResult], passed: usize, total: usize) -> String {
    let mut text = String::new();
    for result in results {
        text += &match &result.error {
            Some(reason) => format!("{:<24} not run: {reason}\n", result.file),
            None => format!("{:<24} {:>4} of {} pass\n", result.file, result.passed, result.total),
        };
        for failure in &result.failures {
            text += &format!("  {failure}\n");
        }
    }
    let not_run = results.iter().filter(|result| result.error.is_some()).count();
    text += &format!("{passed} passed, {} failed", total - passed);
    if not_run > 0 { text + &format!(", {not_run} files not run\n") } else { text + "\n" }
}

fn to_json(results: &[FileResult], passed: usize, total: usize) -> Value {
    let file = |result: &FileResult| {
        Value::table([
            ("file", Value::text(&result.file)),
            ("passed", Value::number(result.passed)),
            ("total", Value::number(result.total)),
            ("failures", Value::List(result.failures.iter().map(Value::text).collect())),
            ("error", result.error.as_ref().map_or(Value::Null, Value::text)),
        ])
    };
    Value::table([
        ("passed", Value::number(passed)),
        ("failed", Value::number(total - passed)),
        ("files", Value::List(results.iter().map(file).collect())),
    ])
}

/// An unreadable file is reported in its result, so that the other files still run.
fn run_file(path: &Path, seconds: u64) -> FileResult {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
    let file = name.unwrap_or_default();
    let cases = match read_cases(path) {
        Ok(cases) => cases,
        Err(failure) => {
            let error = Some(failure.message);
            return FileResult { file, passed: 0, total: 0, failures: Vec::new(), error };
        }
    };

    let mut failures = Vec::new();
    for case in &cases {
        if let Err(reason) = run_case(case, seconds) {
            let name = case.get("name").and_then(Value::as_text).unwrap_or("a case has no name");
            failures.push(format!("{name}: {reason}"));
        }
    }
    let total = cases.len();
    FileResult { file, passed: total - failures.len(), total, failures, error: None }
}

fn read_cases(path: &Path) -> Result<Vec<Value>, Fault> {
    let value = read::document(path)?;
    let cases = value.get("cases").and_then(Value::as_list).map(<[Value]>::to_vec);
    cases.ok_or_else(|| {
        let message = format!("{}: the list of cases is missing", path.display());
        Fault::invalid("invalid_document", message)
    })
}

/// Runs a case. The error describes how its result differs from the expected one.
fn run_case(case: &Value, seconds: u64) -> Result<(), String> {
    let expect = case.get("expect").ok_or("the case has no expected result")?;
    if case.get("moves").is_some() {
        return run_order_case(case, expect);
    }
    if let Some(edges) = expect.get("edges") {
        return run_graph_case(case, edges);
    }
    run_plan_case(case, expect, seconds)
}

fn run_order_case(case: &Value, expect: &Value) -> Result<(), String> {
    let (actual, ids) = schedule::order_moves(case).map_err(|error| error.to_string())?;
    let actual = schedule::to_json(&actual, &ids);
    for key in ["order", "deadlock", "after"] {
        if let Some(expected) = expect.get(key)
            && actual.get(key) != Some(expected)
        {
            let actual = actual.get(key).unwrap_or(&Value::Null);
            return Err(format!("{key} is {actual}, expected {expected}"));
        }
    }
    Ok(())
}

fn run_graph_case(case: &Value, expected: &Value) -> Result<(), String> {
    let network = case.get("network").ok_or("no network")?;
    let network = read_network(network).and_then(|definition| definition.build());
    let network = network.map_err(|error| error.to_string())?;

    let edges = (0u32..).zip(network.edges()).map(|(number, edge)| edge_json(number, edge));
    let actual = Value::List(edges.collect());
    if is_match(&actual, expected) {
        Ok(())
    } else {
        Err(format!("edges are {actual}, expected {expected}"))
    }
}

fn edge_json(number: u32, edge: &Edge) -> Value {
    let link = &edge.link;
    Value::table([
        ("id", Value::text(format!("e{number}"))),
        ("src", Value::text(&link.src)),
        ("dest", Value::text(&link.dest)),
        ("variable_fee", Value::number(link.variable_fee)),
        ("fixed_fee", Value::number(link.fixed_fee)),
        ("time_sec", Value::number(link.time_sec)),
        ("capacity", link.capacity.map_or(Value::Null, Value::text)),
        ("auto", Value::Bool(edge.auto)),
    ])
}

/// Compares numbers by value. Ignores the order of keys, and the keys that `expected` lacks.
fn is_match(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Number(actual), Value::Number(expected)) => {
            Decimal::parse(actual) == Decimal::parse(expected)
        }
        (Value::List(actual), Value::List(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(actual, expected)| is_match(actual, expected))
        }
        (Value::Table(_), Value::Table(entries)) => entries.iter().all(|(key, expected)| {
            actual.get(key).is_some_and(|actual| is_match(actual, expected))
        }),
        _ => actual == expected,
    }
}

fn run_plan_case(case: &Value, expect: &Value, seconds: u64) -> Result<(), String> {
    let expected_error = expect.get("error").and_then(Value::as_text);
    let problem = match read_problem(case, None) {
        Ok(problem) => problem,
        Err(error) => return check_error(error.kind(), &error.to_string(), expected_error),
    };

    let mut monitor = SearchMonitor::new(seconds, None);
    let plan = match plan::solve(&problem, &mut |progress| monitor.on_progress(progress)) {
        Ok(plan) => plan,
        Err(PlanError::Input(error)) => {
            return check_error(error.kind(), &error.to_string(), expected_error);
        }
        Err(PlanError::Stopped) => return Err(format!("no plan within {seconds} s")),
        Err(PlanError::Infeasible(diagnosis)) => {
            check_error("infeasible", &diagnosis.message, expected_error)?;
            let actual = fault::detail(&diagnosis, &problem.network);
            return match expect.get("detail") {
                Some(expected) if !is_match(&actual, expected) => {
                    Err(format!("detail is {actual}, expected {expected}"))
                }
                _ => Ok(()),
            };
        }
    };
    if let Some(kind) = expected_error {
        return Err(format!("found a plan, expected {kind}"));
    }

    verify(&problem, &plan.steps, Some(&plan.after), Some(plan.objective))
        .map_err(|refusal| refusal.to_string())?;
    let objective = expect.get("objective_exact").and_then(Value::as_text).and_then(Decimal::parse);
    if let Some(objective) = objective.filter(|objective| *objective != plan.objective) {
        return Err(format!("objective is {}, expected {objective}", plan.objective));
    }
    if !plan.proven_optimal {
        return Err(format!("correct, but not proven within {seconds} s"));
    }
    check_steps(expect, &problem.network, &plan)
}

fn check_steps(expect: &Value, network: &Network, plan: &plan::Plan) -> Result<(), String> {
    if expect.get("steps").is_none() {
        return Ok(());
    }

    let steps = solve::read_steps(expect, network).map_err(|error| error.to_string())?;
    let after = solve::read_dependencies(expect).map_err(|error| error.to_string())?;
    let actual = crate::show::plan_json(plan, network);
    let shown = |key: &str| actual.get(key).map(Value::to_string).unwrap_or_default();
    if steps != plan.steps {
        return Err(format!("steps are {}", shown("steps")));
    }
    if after.is_some_and(|after| after != plan.after) {
        return Err(format!("after is {}", shown("after")));
    }
    Ok(())
}

/// Checks that the case expects an error of this `kind`.
fn check_error(kind: &str, message: &str, expected: Option<&str>) -> Result<(), String> {
    match expected {
        Some(expected) if expected == kind => Ok(()),
        Some(expected) => Err(format!("rejected as {kind}, expected {expected}: {message}")),
        None => Err(format!("rejected as {kind}: {message}")),
    }
}
