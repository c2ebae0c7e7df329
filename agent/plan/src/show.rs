//! Plans as JSON and as text.
//!
//! It must never round a figure.

use std::collections::BTreeMap;

use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::Network;
use crate::solver::plan::{Certificate, Mode, Plan, Problem, Step};

/// A plan as `solve --json` prints it, but for its certificate.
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

/// Prices by place and the bound that they prove, or null.
pub(crate) fn certificate_json(problem: &Problem) -> Value {
    let Some(certificate) = Certificate::of(problem) else { return Value::Null };
    let Some(bound) = certificate.bound(problem) else { return Value::Null };
    let names = problem.network.places().iter().map(|place| place.id.clone());
    let prices = names.zip(certificate.potentials.iter().map(Value::text)).collect();
    Value::table([("bound_exact", Value::text(bound)), ("potentials", Value::Table(prices))])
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

/// A plan for people.
pub(crate) fn plan_text(plan: &Plan, network: &Network, explain: bool) -> String {
    if plan.steps.is_empty() {
        return "Nothing to do: every place is at its target.\n".to_owned();
    }
    let name = |place: u32| network.name(place).chars().count();
    let width = |place: &dyn Fn(&Step) -> u32| {
        plan.steps.iter().map(|step| name(place(step))).max().unwrap_or(0)
    };
    let (from, to) = (width(&|step| step.src), width(&|step| step.dest));
    let digits = plan.steps.iter().map(|s| s.amount.to_string().len()).max().unwrap_or(0);
    let mut text = String::new();
    let mut first_steps = std::collections::BTreeMap::new();
    for (number, (step, after)) in plan.steps.iter().zip(&plan.after).enumerate() {
        let (src, dest) = (network.name(step.src), network.name(step.dest));
        let waits: Vec<String> = after.iter().map(|a| (a + 1).to_string()).collect();
        let waits =
            if waits.is_empty() { String::new() } else { format!("  after {}", waits.join(", ")) };
        text += &format!(
            "{:>4}  {:>digits$}  {src:<from$} -> {dest:<to$}  e{}{waits}\n",
            number + 1,
            step.amount,
            step.edge
        );
        if explain {
            let first = *first_steps.entry(step.edge).or_insert(number);
            text += &explain_step(step, network, (first < number).then_some(first));
        }
    }
    text += &summary(plan, &fees(&plan.steps, network));
    text
}

/// What a plan costs: on the links that the file defines, and on those that were added.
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
        let all = variable.plus(&edge.link.fixed_fee).unwrap_or_default();
        let sum = if edge.auto { &mut fees.automatic } else { &mut fees.defined };
        *sum = sum.plus(&all).unwrap_or_default();
    }
    fees
}

/// What a step costs; `first` is an earlier step over the same edge, which paid the edge's charges.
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

/// The objective of a verified plan, in the words of `solve`. The total follows if it differs,
/// because a certificate's bound refers to it.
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
        let (bound, gap) = (plan.bound, gap(plan));
        let of = if counts_automatic_fees(plan.mode, fees) {
            plan.objective.to_string()
        } else {
            "it".to_owned()
        };
        format!("not proven optimal: no plan is below {bound}, so the gap is at most {gap} of {of}")
    };
    let duration = plan.duration_sec.map_or_else(String::new, |d| format!(", done after {d} s"));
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
