//! Runs the busy operator's seeds, counts what they have reached, and shrinks a failure.

use super::implementation;
use super::machine::Implementation;
use super::operator::Operator;
use super::oracle::Violation;
use super::steps::{self, Prelude, Step};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The result of some steps.
struct Findings {
    /// The position of the first step that breaks each rule.
    first_steps: BTreeMap<Violation, usize>,
    transcript: Vec<String>,
    reached: Vec<String>,
    log: String,
}

fn numbers(variable: &str) -> Option<Vec<u64>> {
    let text = std::env::var(variable).ok()?;
    Some(text.split_whitespace().map(|word| word.parse().unwrap()).collect())
}

/// Goes on after a violation, because against an earlier release one rule would hide the others.
fn run_steps(seed: u64, steps: &[Step]) -> Findings {
    let mut operator = Operator::new(implementation(seed), seed);
    let mut first_steps = BTreeMap::new();
    for (position, step) in steps.iter().enumerate() {
        let start = operator.oracle.transcript.len();
        let panic = catch_unwind(AssertUnwindSafe(|| operator.take(*step))).err();
        if let Some(panic) = &panic {
            let exit = operator.machine.agent.take_exit();
            let text = panic.downcast_ref::<String>().map_or("a panic", String::as_str);
            operator.oracle.report(Violation::Breakdown, &format!("{text}; exit: {exit:?}"));
        }

        let violations = std::mem::take(&mut operator.oracle.violations);
        if !violations.is_empty() {
            let lines = operator.oracle.transcript[start..].join("\n");
            println!("seed {seed}, step {}: {violations:?}\n{lines}\n", step.number);
        }
        for violation in violations {
            first_steps.entry(violation).or_insert(position);
        }
        if panic.is_some() {
            break;
        }
    }

    let log = operator.machine.agent.log();
    Findings { first_steps, transcript: operator.oracle.transcript, reached: operator.reached, log }
}

/// Leaves out ever smaller runs of steps, as long as `fails` holds.
///
/// proptest removes one step at a time, which takes too many runs of several seconds each.
fn shrink<T: Clone>(mut steps: Vec<T>, fails: &mut impl FnMut(&[T]) -> bool) -> Vec<T> {
    // The last step is the one that has failed, and often needs none of the others.
    let mut length = steps.len().saturating_sub(1);
    while length > 0 {
        let mut start = 0;
        while start + 1 < steps.len() {
            let end = (start + length).min(steps.len() - 1);
            let shorter = [&steps[..start], &steps[end..]].concat();
            if fails(&shorter) {
                steps = shorter;
            } else {
                start = end;
            }
        }
        length = length.min(steps.len()) / 2;
    }
    steps
}

/// Removes each prelude and incident that the failure does not need.
fn simplify(mut steps: Vec<Step>, fails: &mut impl FnMut(&[Step]) -> bool) -> Vec<Step> {
    let simplifications: [fn(&mut Step) -> bool; 2] = [
        |step| std::mem::replace(&mut step.prelude, Prelude::Nothing) != Prelude::Nothing,
        |step| step.incident.take().is_some(),
    ];
    for position in 0..steps.len() {
        for simplify in simplifications {
            let mut simpler = steps.clone();
            if simplify(&mut simpler[position]) && fails(&simpler) {
                steps = simpler;
            }
        }
    }
    steps
}

/// Prints the fewest steps that break the rule which was broken first. A seed does not fix the
/// timing, so this shows the last run that has failed, instead of running the steps once more.
fn explain(seed: u64, steps: &[Step], findings: &Findings) {
    let mut attempts = numbers("DEBAL_SOAK_SHRINK").map_or(16, |numbers| numbers[0]);
    let first = findings.first_steps.iter().min_by_key(|(_, position)| **position);
    let Some((violation, position)) = first.filter(|_| attempts > 0) else { return };

    let mut transcript = findings.transcript.clone();
    let fails = &mut |steps: &[Step]| {
        let Some(left) = attempts.checked_sub(1) else { return false };
        attempts = left;
        let findings = run_steps(seed, steps);
        let has_failed = findings.first_steps.contains_key(violation);
        if has_failed {
            transcript = findings.transcript;
        }
        has_failed
    };
    let shortest = simplify(shrink(steps[..=*position].to_vec(), fails), fails);

    let numbers: Vec<String> = shortest.iter().map(|step| step.number.to_string()).collect();
    let replay = format!("DEBAL_SOAK_SEEDS={seed} DEBAL_SOAK_STEPS=\"{}\"", numbers.join(" "));
    println!("{violation:?} has shrunk to {replay}:\n{}", transcript.join("\n"));
}

/// Prints how often each kind of step and of incident has occurred, also if it never has.
fn print_counts(reached: &[String]) {
    let drawn = (0..100).flat_map(steps::draw);
    let kinds = drawn.flat_map(|step| {
        step.kinds().into_iter().chain(step.incident.into_iter().flat_map(|it| it.kinds()))
    });
    let mut counts: BTreeMap<String, usize> = kinds.map(|kind| (kind, 0)).collect();

    reached.iter().for_each(|kind| *counts.entry(kind.clone()).or_default() += 1);
    counts.iter().for_each(|(kind, count)| println!("{count:>6}  {kind}"));
}

/// Runs the seeds of `DEBAL_SOAK_SEEDS` that belong to this node, or else the first half of the
/// fixed seed's steps and its recovery.
pub fn operate(node: Implementation, fixed_seed: u64) {
    let chosen_seeds = numbers("DEBAL_SOAK_SEEDS");
    let chosen_steps = numbers("DEBAL_SOAK_STEPS");
    let seeds = chosen_seeds.clone().unwrap_or_else(|| vec![fixed_seed]);
    let mut reached = Vec::new();
    let mut failures = BTreeMap::new();

    for seed in seeds.into_iter().filter(|seed| implementation(*seed) == node) {
        let mut steps = steps::draw(seed);
        if let Some(chosen) = &chosen_steps {
            steps.retain(|step| chosen.contains(&step.number));
        } else if chosen_seeds.is_none() {
            steps.drain(steps.len() / 2..steps.len() - 1);
        }

        let findings = run_steps(seed, &steps);
        let verdict: Vec<&Violation> = findings.first_steps.keys().collect();
        println!("seed {seed} has ended with the violations {verdict:?}");
        if chosen_steps.is_some() {
            println!("{}\n{}", findings.transcript.join("\n"), findings.log);
        } else {
            explain(seed, &steps, &findings);
        }

        if !findings.first_steps.is_empty() {
            failures.insert(seed, findings.first_steps.into_keys().collect::<Vec<_>>());
        }
        reached.extend(findings.reached);
    }

    if chosen_steps.is_none() {
        print_counts(&reached);
    }
    assert!(failures.is_empty(), "violations by seed: {failures:?}");
}

#[test]
fn shrinking_keeps_only_the_steps_that_a_failure_needs() {
    let mut runs = 0;
    let needs_both = &mut |steps: &[u32]| {
        runs += 1;
        steps.contains(&17) && steps.contains(&39)
    };
    assert_eq!(shrink((0..40).collect(), needs_both), [17, 39]);
    assert!(runs <= 16, "{runs} runs");
}
