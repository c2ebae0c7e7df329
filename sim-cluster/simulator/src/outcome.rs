//! The result of one seed, and the search for a seed that shows a planted bug.

use crate::parallel;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// A rule that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// `funds`, `fee`, `stuck`, `progress`, `privacy` or `defect`.
    pub rule: &'static str,
    /// The member and the amount.
    pub detail: String,
}

/// The result of one seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Empty if everything held.
    pub violations: Vec<Violation>,
    /// The count of each fault and each outcome.
    pub counts: BTreeMap<String, u64>,
    /// Faults and messages in their order.
    pub story: Vec<String>,
}

/// The first seed in which an honest member loses funds with the bug, and all holds without it.
pub(crate) fn hunt_in<M: Copy + Sync>(
    run: fn(u64, Option<M>) -> Outcome,
    planted: M,
    max_seeds: u64,
    threads: usize,
) -> Option<(u64, Violation)> {
    hunt_where(run, planted, max_seeds, threads, |violation| violation.rule == "funds")
}

/// Like [`hunt_in`], for any violation that `counts` accepts.
pub(crate) fn hunt_where<M: Copy + Sync>(
    run: fn(u64, Option<M>) -> Outcome,
    planted: M,
    max_seeds: u64,
    threads: usize,
    counts: fn(&Violation) -> bool,
) -> Option<(u64, Violation)> {
    let find_violation = |seed| {
        let violation = run(seed, Some(planted)).violations.into_iter().find(counts);
        violation.filter(|_| run(seed, None).violations.is_empty())
    };
    let mut found = None;
    parallel::in_order(0..max_seeds, threads, find_violation, |seed, violation| {
        found = violation.map(|violation| (seed, violation));
        if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found
}
