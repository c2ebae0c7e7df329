//! Formats plans as JSON and as text. Amounts, fees and times are printed exactly. A *place* is a
//! node of the flow network. An *automatic link* joins a leaf to its hub, and was added with a
//! placeholder fee because the problem file does not define it.

use std::collections::BTreeMap;

use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::Network;
use crate::solver::plan::{Certificate, Mode, Plan, Problem, Step};

/// A plan as `solve --json` prints it, without its certificate.
pub(crate) fn plan_json(plan: &Plan, network: &Network) -> Value {
    let after = plan.after.iter().map(|list| Value::List(list.iter().map(Value::number).collect()));
    let steps = plan.steps.iter().map(|step| step_json(step, network));
    let duration = plan.duration_sec.map_or(Value::Null, Value::number);
    let fees = fees(&plan.steps, network);
    Value::table([
        ("mode", Value::text(plan.mode.name())),
        ("objective", Value::number(plan.objective)),
        ("objective_exact", Value::text(plan.objective)),
        ("steps", Value::List(steps.collect())),
        ("after", Value::List(after.collect())),
        ("proven_optimal", Value::Bool(plan.proven_optimal)),
        ("gap", Value::number(gap(plan))),
        ("bound_exact", Value::text(plan.bound)),
        ("fewest_steps", Value::Bool(plan.fewest_steps)),
        ("cost_exact", Value::text(plan.cost)),
        ("fees_exact", Value::text(fees.defined)),
        ("automatic_fees_exact", Value::text(fees.automatic)),
        ("time_sec_exact", Value::text(plan.time_sec)),
        ("duration_sec", duration),
        ("nodes", Value::number(plan.nodes)),
        ("pivots", Value::number(plan.pivots)),
    ])
}

/// The potential of each place and the lower bound that they prove; null if there is no such proof.
pub(crate) fn certificate_json(problem: &Problem) -> Value {
    let Some(certificate) = Certificate::of(problem) else { return Value::Null };
    let Some(bound) = certificate.bound(problem) else { return Value::Null };
    let names = problem.network.places().iter().map(|place| place.id.clone());
    let potentials = names.zip(certificate.potentials.iter().map(Value::text)).collect();
    Value::table([("bound_exact", Value::text(bound)), ("potentials", Value::Table(potentials))])
}

/// The relative gap as a decimal, rounded up to six places.
fn gap(plan: &Plan) -> String {
    let ppm = plan.gap_ppm();
    format!("{}.{:06}", ppm / 1_000_000, ppm % 1_000_000)
}

fn step_json(step: &Step, network: &Network) -> Value {
    Value::table([
        ("src", Value::text(network.name(step.src))),
        ("dest", Value::text(network.name(step.dest))),
        ("amount", Value::text(step.amount)),
        ("edge", Value::text(format!("e{}", step.edge))),
    ])
}

/// A plan as a table of steps with a summary. `explain` adds the cost of each step.
pub(crate) fn plan_text(plan: &Plan, network: &Network, explain: bool) -> String {
    if plan.steps.is_empty() {
        return "Nothing to do: every place is at its target.\n".to_owned();
    }

    let mut src_width = 0;
    let mut dest_width = 0;
    let mut amount_width = 0;
    for step in &plan.steps {
        src_width = src_width.max(network.name(step.src).chars().count());
        dest_width = dest_width.max(network.name(step.dest).chars().count());
        amount_width = amount_width.max(step.amount.to_string().len());
    }

    let mut text = String::new();
    let mut first_step_by_edge = BTreeMap::new();
    for (index, (step, after)) in plan.steps.iter().zip(&plan.after).enumerate() {
        text += &format!(
            "{:>4}  {:>amount_width$}  {:<src_width$} -> {:<dest_width$}  e{}",
            index + 1,
            step.amount,
            network.name(step.src),
            network.name(step.dest),
            step.edge
        );
        if !after.is_empty() {
            text += &format!("  after {}", step_numbers(after));
        }
        text.push('\n');

        if explain {
            let first = *first_step_by_edge.entry(step.edge).or_insert(index);
            text += &explain_step(step, network, (first < index).then_some(first));
        }
    }
    text + &summary(plan, &fees(&plan.steps, network))
}

/// Lists steps by the numbers that a user sees, which count from 1.
pub(crate) fn step_numbers(indices: &[u32]) -> String {
    let numbers: Vec<String> = indices.iter().map(|index| (index + 1).to_string()).collect();
    numbers.join(", ")
}

/// A plan's fees on the links that the file defines, and on those that were added automatically.
struct Fees {
    defined: Decimal,
    automatic: Decimal,
}

fn fees(steps: &[Step], network: &Network) -> Fees {
    let mut flows: BTreeMap<u32, i128> = BTreeMap::new();
    for step in steps {
        *flows.entry(step.edge).or_default() += i128::from(step.amount);
    }

    let mut fees = Fees { defined: Decimal::ZERO, automatic: Decimal::ZERO };
    for (number, amount) in flows {
        let edge = &network.edges()[number as usize];
        let variable = edge.link.variable_fee.times(amount).unwrap_or_default();
        let fee = variable.plus(&edge.link.fixed_fee).unwrap_or_default();
        let sum = if edge.auto { &mut fees.automatic } else { &mut fees.defined };
        *sum = sum.plus(&fee).unwrap_or_default();
    }
    fees
}

/// Describes a step's cost. `first` is the index of an earlier step over the same edge, if there is
/// one: the edge's fixed fee and time count only there.
fn explain_step(step: &Step, network: &Network, first: Option<usize>) -> String {
    let link = &network.edges()[step.edge as usize].link;
    let variable = link.variable_fee.times(i128::from(step.amount)).unwrap_or_default();
    let mut text = match first {
        None => format!(
            "        fee {} = {} x {} + {} fixed, {} s",
            variable.plus(&link.fixed_fee).unwrap_or_default(),
            step.amount,
            link.variable_fee,
            link.fixed_fee,
            link.time_sec
        ),
        Some(first) => format!(
            "        fee {variable} = {} x {}; fixed fee and time counted with step {}",
            step.amount,
            link.variable_fee,
            first + 1
        ),
    };

    if let Some(capacity) = link.capacity {
        text += &format!(", {} of {capacity} used", step.amount);
    }
    if link.min_amount > 0 {
        text += &format!(", at least {}", link.min_amount);
    }
    text + "\n"
}

/// Whether the objective of `mode` includes fees on automatic links.
fn counts_automatic_fees(mode: Mode, fees: &Fees) -> bool {
    matches!(mode, Mode::Cheapest | Mode::CheapestThenFastest) && fees.automatic > Decimal::ZERO
}

/// The mode and its objective with a unit, such as `cheapest: 12 fees`. Fees on automatic links
/// are left out, because they are placeholders that nobody pays.
fn headline(mode: Mode, objective: Decimal, fees: &Fees) -> String {
    let value = if counts_automatic_fees(mode, fees) { fees.defined } else { objective };
    let unit = match mode {
        Mode::Cheapest | Mode::CheapestThenFastest => "fees",
        Mode::Fastest | Mode::FastestThenCheapest => "seconds in total",
        Mode::Earliest => "seconds on the longest chain",
    };
    format!("{}: {value} {unit}", mode.name())
}

/// The objective of a verified plan, in the words of `solve`. If automatic links add fees, the
/// total with those follows, because a certificate's bound refers to that total.
pub(crate) fn verified_objective(problem: &Problem, steps: &[Step], objective: Decimal) -> String {
    let fees = fees(steps, &problem.network);
    let headline = headline(problem.mode, objective, &fees);
    if counts_automatic_fees(problem.mode, &fees) {
        format!("{headline}, and automatic links add {} ({objective} in total)", fees.automatic)
    } else {
        headline
    }
}

fn summary(plan: &Plan, fees: &Fees) -> String {
    let proof = if plan.proven_optimal {
        format!("proven optimal ({} branches, {} pivots)", plan.nodes, plan.pivots)
    } else {
        let bound = plan.bound;
        let gap = gap(plan);
        let total = if counts_automatic_fees(plan.mode, fees) {
            plan.objective.to_string()
        } else {
            "it".to_owned()
        };
        format!(
            "not proven optimal: no plan is below {bound}, so the gap is at most {gap} of {total}"
        )
    };

    let duration =
        plan.duration_sec.map_or_else(String::new, |seconds| format!(", done after {seconds} s"));
    let mut text = format!(
        "{}; {proof}\nfees {}, times {} s{duration}\n",
        headline(plan.mode, plan.objective, fees),
        fees.defined,
        plan.time_sec
    );
    if fees.automatic > Decimal::ZERO {
        text += &format!(
            "automatic links between leaves and hubs add {}, at 1 per unit ({} in total); define \
             them in the file to set their real fees\n",
            fees.automatic, plan.cost
        );
    }
    text
}
