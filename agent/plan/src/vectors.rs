//! Runs the planner's public test vectors, the JSON files in `tests/vectors`.
//!
//! The solver never sees a case's expected result, which is only compared with its answer.

use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::{Edge, Network, read_network};
use crate::solver::plan::verify::verify;
use crate::solver::plan::{self, PlanError, read_problem};

use crate::fault;
use crate::progress::SearchMonitor;
use crate::read;
use crate::{schedule, solve};

/// The time limit of a case. It is far more than any case needs, so that a busy machine passes too.
const SECONDS: u64 = 120;

#[test]
fn every_public_vector_passes() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors");
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut cases = Vec::new();
    for path in files.filter(|path| path.extension().is_some_and(|ending| ending == "json")) {
        let file = read::document(&path).unwrap();
        cases.extend_from_slice(file.get("cases").and_then(Value::as_list).unwrap());
    }

    let failure = |case: &Value| Some(format!("{:?}: {}", case.get("name"), run_case(case).err()?));
    assert_eq!(cases.iter().filter_map(failure).collect::<Vec<_>>(), [""; 0]);
    // The count shows that no file or case was missed.
    assert_eq!(cases.len(), 189);
}

/// Runs a case. The error describes how its result differs from the expected one.
fn run_case(case: &Value) -> Result<(), String> {
    let expect = case.get("expect").ok_or("the case has no expected result")?;
    if case.get("moves").is_some() {
        return run_order_case(case, expect);
    }
    if let Some(edges) = expect.get("edges") {
        return run_graph_case(case, edges);
    }
    run_plan_case(case, expect)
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

fn run_plan_case(case: &Value, expect: &Value) -> Result<(), String> {
    let expected_error = expect.get("error").and_then(Value::as_text);
    let problem = match read_problem(case, None) {
        Ok(problem) => problem,
        Err(error) => return check_error(error.kind(), &error.to_string(), expected_error),
    };

    let mut monitor = SearchMonitor::new(SECONDS, None);
    let plan = match plan::solve(&problem, &mut |progress| monitor.on_progress(progress)) {
        Ok(plan) => plan,
        Err(PlanError::Input(error)) => {
            return check_error(error.kind(), &error.to_string(), expected_error);
        }
        Err(PlanError::Stopped) => return Err(format!("no plan within {SECONDS} s")),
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
        return Err(format!("correct, but not proven within {SECONDS} s"));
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
