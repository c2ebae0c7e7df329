//! `debal plan solve`, which finds the best plan for a problem file, and `debal plan verify`, which
//! checks a plan against its problem.
//!
//! `solve` verifies its own plan too, so it never prints one that `verify` would refuse.

use std::io::{IsTerminal, Write};
use std::path::Path;

use crate::args::SolveArgs;
use crate::fault::Fault;
use crate::progress::SearchMonitor;
use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::{InputError, Network, Place, amount};
use crate::solver::plan::{self, Certificate, Problem, Step, read_problem};
use crate::{Output, drawing, read, show};

/// Finds the best plan for a problem file.
pub fn solve(args: &SolveArgs, json: bool, err: &mut dyn Write) -> Result<Output, Fault> {
    let mut problem = read_problem(&read::single_case(&args.file)?, args.mode.as_deref())?;
    for id in &args.off {
        let number = edge_number(id)
            .ok_or_else(|| InputError::network(id.as_str(), "expected an edge id such as e7"))?;
        problem.network.switch_off(number)?;
    }
    let network = &problem.network;

    if args.explain && (json || args.dot || args.svg) {
        let _ = writeln!(err, "--explain has no effect with --json, --dot or --svg");
    }

    let shows_progress = std::io::stderr().is_terminal();
    let mut monitor = SearchMonitor::new(args.seconds, shows_progress.then_some(err));
    let result = plan::solve(&problem, &mut |progress| monitor.on_progress(progress));
    let elapsed = monitor.elapsed();

    let plan = result.map_err(|error| Fault::from_plan(&error, network))?;
    plan::verify::verify(&problem, &plan.steps, Some(&plan.after), Some(plan.objective))
        .map_err(|refusal| Fault::failed(format!("internal error in the planner: {refusal}")))?;

    Ok(if json {
        let mut entries = show::plan_json(&plan, network).as_table().unwrap_or_default().to_vec();
        entries.push(("certificate".to_owned(), show::certificate_json(&problem)));
        Output::json(Value::Table(entries))
    } else if args.dot {
        Output::text(drawing::dot(&plan, network))
    } else if args.svg {
        Output::text(drawing::svg(&plan, network))
    } else {
        let mut text = show::plan_text(&plan, network, args.explain);
        if args.explain {
            text += &format!("found in {} ms\n", elapsed.as_millis());
        }
        Output::text(text)
    })
}

/// Checks a plan file against its problem.
pub fn verify(
    plan_file: &Path,
    problem_file: &Path,
    mode: Option<&str>,
    json: bool,
) -> Result<Output, Fault> {
    let plan = read::single_case(plan_file)?;
    let mode = mode.or_else(|| plan.get("mode").and_then(Value::as_text));
    let problem = read_problem(&read::single_case(problem_file)?, mode)?;
    let steps = read_steps(&plan, &problem.network)?;
    let dependencies = read_dependencies(&plan)?;
    let stated_objective = read_objective(&plan)?;

    let objective =
        plan::verify::verify(&problem, &steps, dependencies.as_deref(), stated_objective)
            .map_err(|refusal| Fault::invalid("refused", refusal.to_string()))?;
    let bound = proven_bound(&plan, &problem, objective)?;

    if json {
        return Ok(Output::json(Value::table([
            ("valid", Value::Bool(true)),
            ("objective_exact", Value::text(objective)),
            ("bound_exact", bound.map_or(Value::Null, Value::text)),
        ])));
    }

    let count = steps.len();
    let result = show::verified_objective(&problem, &steps, objective);
    let proof = match bound {
        Some(bound) if bound == objective => "its certificate proves that it is optimal".to_owned(),
        Some(bound) => format!("its certificate proves a lower bound of {bound}"),
        None => "it has no certificate".to_owned(),
    };
    Ok(Output::text(format!("valid: {count} steps reach the targets; {result}; {proof}\n")))
}

/// The lower bound that the plan's certificate proves for this problem, if there is one.
fn proven_bound(
    plan: &Value,
    problem: &Problem,
    objective: Decimal,
) -> Result<Option<Decimal>, Fault> {
    let Some(certificate) = plan.get("certificate") else { return Ok(None) };
    let Some(by_place) = certificate.get("potentials") else { return Ok(None) };

    let potential = |place: &Place| by_place.get(&place.id)?.as_text().and_then(Decimal::parse);
    let Some(potentials) = problem.network.places().iter().map(potential).collect() else {
        let message = "certificate.potentials: expected one number per place";
        return Err(Fault::invalid("refused", message));
    };
    let Some(bound) = Certificate { potentials }.bound(problem) else { return Ok(None) };

    // By weak duality, no potentials can prove a bound above a feasible plan.
    if bound > objective {
        let message = format!("internal error in the checker: {bound} above {objective}");
        return Err(Fault::failed(message));
    }

    let stated = certificate.get("bound_exact").and_then(Value::as_text).and_then(Decimal::parse);
    if stated.is_some_and(|stated| stated != bound) {
        let message =
            format!("the certificate proves {bound} for this problem, not the stated bound");
        return Err(Fault::invalid("refused", message));
    }
    Ok(Some(bound))
}

/// The number in an edge id such as `e7`.
pub(crate) fn edge_number(id: &str) -> Option<u32> {
    id.strip_prefix('e')?.parse().ok()
}

/// The index of the place (a node of the network) called `name`. `field` says where the file has
/// that name, for the error.
pub(crate) fn find_place(network: &Network, name: &str, field: String) -> Result<u32, InputError> {
    let unknown =
        || InputError::UnknownPlace { field, place: name.to_owned(), hint: String::new() };
    network.place(name).ok_or_else(unknown)
}

pub(crate) fn read_steps(plan: &Value, network: &Network) -> Result<Vec<Step>, InputError> {
    let Some(entries) = plan.get("steps").and_then(Value::as_list) else {
        return Err(InputError::network("steps", "expected a list"));
    };

    let read_step = |(index, entry): (usize, &Value)| {
        let field = |key: &str| format!("steps[{index}].{key}");
        let text = |key: &str| entry.get(key).and_then(Value::as_text).unwrap_or_default();
        let Some(edge) = edge_number(text("edge")) else {
            let reason = "an edge id is e followed by its number";
            return Err(InputError::network(field("edge"), reason));
        };
        Ok(Step {
            edge,
            amount: amount(entry.get("amount").unwrap_or(&Value::Null), &field("amount"))?,
            src: find_place(network, text("src"), field("src"))?,
            dest: find_place(network, text("dest"), field("dest"))?,
        })
    };
    entries.iter().enumerate().map(read_step).collect()
}

/// For each step, the steps that must end before it starts. `None` if the plan does not list them.
pub(crate) fn read_dependencies(plan: &Value) -> Result<Option<Vec<Vec<u32>>>, InputError> {
    let Some(lists) = plan.get("after").and_then(Value::as_list) else { return Ok(None) };
    let step_number = |value: &Value| match value {
        Value::Number(digits) => digits.parse::<u32>().ok(),
        _ => None,
    };
    let step_numbers = |list: &Value| list.as_list()?.iter().map(step_number).collect();

    match lists.iter().map(step_numbers).collect() {
        Some(dependencies) => Ok(Some(dependencies)),
        None => Err(InputError::network("after", "expected lists of step numbers")),
    }
}

fn read_objective(plan: &Value) -> Result<Option<Decimal>, InputError> {
    let Some(text) = plan.get("objective_exact").and_then(Value::as_text) else { return Ok(None) };
    let invalid = || InputError::amount("objective_exact", "not a number");
    Decimal::parse(text).map(Some).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    /// Moves 30 between leaves of two hubs: over two automatic links, and one that costs 3.
    const PROBLEM: &str = r#"{"network": {
        "nodes": [{"id": "@A"}, {"id": "@B"}, {"id": "a", "hub": "@A"}, {"id": "b", "hub": "@B"}],
        "edges": [{"src": "@A", "dest": "@B", "variable_fee": 0.1, "time_sec": 5}]},
        "current": {"a": "30"}, "target": {"a": "0", "b": "30"}}"#;

    fn output(words: &[&str]) -> String {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let mut out = Vec::new();
        let mut err = Vec::new();
        let code = crate::run(&words, &mut out, &mut err);
        assert_eq!(code, 0, "{}", String::from_utf8_lossy(&err));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn verify_states_the_objective_as_solve_does() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let problem = write("problem.json", PROBLEM);

        for (mode, headline, rest) in [
            ("cheapest", "cheapest: 3 fees", ", and automatic links add 60 (63 in total);"),
            ("fastest", "fastest: 7 seconds in total", ";"),
        ] {
            let solved = output(&["solve", &problem, "--mode", mode]);
            assert!(solved.contains(&format!("{headline};")), "{solved}");

            let plan = write("plan.json", &output(&["solve", &problem, "--mode", mode, "--json"]));
            let verified = output(&["verify", &plan, &problem]);
            assert!(verified.contains(&format!("{headline}{rest}")), "{verified}");
        }
    }
}
