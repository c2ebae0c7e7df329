//! The result of one seed, and the search for a seed that shows a planted bug.

use crate::parallel;
use debal_protocol::cycles::mutant::Mutant;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// A rule that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The kind of rule, such as `funds` or `stuck`. For a simulation of groups, the scenario's
    /// name.
    pub rule: &'static str,
    /// A description of what went wrong.
    pub detail: String,
}

/// The result of one seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The broken rules; empty if the seed has passed.
    pub violations: Vec<Violation>,
    /// The count of each fault and each outcome.
    pub counts: BTreeMap<String, u64>,
    /// The event log: faults and messages in their order.
    pub story: Vec<String>,
}

/// Runs one seed, with or without a planted bug.
pub(crate) type Run = fn(u64, Option<Mutant>) -> Outcome;

/// Finds the first seed that breaks `rule` (any rule for `None`) with the bug, and none without it.
pub(crate) fn find_exposing_seed(
    run: Run,
    planted: Mutant,
    max_seeds: u64,
    threads: usize,
    rule: Option<&str>,
) -> Option<(u64, Violation)> {
    let is_wanted = |violation: &Violation| rule.is_none_or(|rule| violation.rule == rule);
    let find_violation = |seed| {
        let violation = run(seed, Some(planted)).violations.into_iter().find(is_wanted);
        violation.filter(|_| run(seed, None).violations.is_empty())
    };
    let mut found = None;
    parallel::in_order(0..max_seeds, threads, find_violation, |seed, violation| {
        found = violation.map(|violation| (seed, violation));
        if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found
}
