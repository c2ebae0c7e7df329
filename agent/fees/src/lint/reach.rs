//! Finds unreachable sections, and criteria that no channel can meet.
//!
//! The analysis is conservative: a section that any channel could reach is never reported.

use super::Findings;
use crate::criteria::{ACTIVITY_STAGE, Bound, Criterion, Operand, Quantity, definition, quantity};
use crate::fault::Fault;
use crate::rules::{Rules, Section};

/// In a file with more sections than this, comparing every pair would take too long. Only sections
/// without criteria are then considered to hide later ones.
const PAIRS_SECTIONS_MAX: usize = 500;

/// Finds a `[default]` section whose settings can never apply.
pub(super) fn lint_ignored_default(rules: &Rules, findings: &mut Findings) {
    let Some(default) = rules.default.and_then(|index| rules.section(index)) else { return };
    if default.strategy.is_none() {
        findings.warn(&default.place, "[default] has no strategy, so it has no effect");
    }

    let mut ordered = rules.order.iter().filter_map(|index| rules.section(*index));
    if let Some(all) = ordered.find(|section| section.is_final && covers_all(section)) {
        let message = format!("never reached: [{}] applies to every channel", all.name);
        findings.warn(&default.place, message);
    }
}

/// Lints the order and the conditions of the sections.
pub(super) fn lint(rules: &Rules, findings: &mut Findings) {
    let ordered: Vec<&Section> =
        rules.order.iter().filter_map(|index| rules.section(*index)).collect();
    let compare_pairs = ordered.len() <= PAIRS_SECTIONS_MAX;
    let hides = |first: &Section, section: &Section| {
        first.is_final && (covers_all(first) || (compare_pairs && covers(first, section)))
    };

    for (index, section) in ordered.iter().enumerate() {
        let mut earlier = ordered.iter().take(index);
        if let Some(first) = earlier.find(|first| hides(first, section)) {
            let name = &first.name;
            let line = first.place.line;
            let message = format!("never reached: [{name}] in line {line} ends the evaluation");
            findings.warn(&section.place, message);
        }
        check_contradictions(section, findings);
        check_activity_period(section, findings);
        if section.name.eq_ignore_ascii_case("default") {
            let message = format!(
                "[{}] is an ordinary section; only [default] in lower case is the fallback",
                section.name
            );
            findings.warn(&section.place, message);
        }
    }

    if let Some(default) = rules.default.and_then(|index| rules.section(index)) {
        if let Some(group) = default.groups.first() {
            let message = "[default] applies without evaluating its criteria";
            findings.warn(&group.first.place, message);
        }
        lint_ignored_default(rules, findings);
    } else if ordered.iter().all(|section| section.strategy.is_none())
        && let Some(first) = ordered.first()
    {
        findings.warn(&first.place, "no section has a strategy, so no channel is changed");
    }
}

/// Whether a section applies to every channel.
fn covers_all(section: &Section) -> bool {
    section.groups.is_empty() && section.broken.is_none()
}

/// Whether every channel that matches `later` also matches `earlier`, because `later` repeats all
/// of its criteria literally.
fn covers(earlier: &Section, later: &Section) -> bool {
    let is_repeated = |criterion: &Criterion| {
        later.groups.iter().flat_map(|group| &group.criteria).any(|other| {
            other.key == criterion.key && other.text == criterion.text && other.operand.is_ok()
        })
    };
    let is_valid = |section: &Section| {
        section.groups.iter().all(|group| group.namespace.is_some() && group.unknown.is_none())
    };
    // A namespace, such as `chan` or `node`, can fail to match whatever its criteria say, so
    // `later` must use every namespace of `earlier`.
    let shares_namespaces = earlier
        .groups
        .iter()
        .all(|group| later.groups.iter().any(|other| other.name == group.name));
    is_valid(earlier)
        && earlier.broken.is_none()
        && shares_namespaces
        && earlier.groups.iter().flat_map(|group| &group.criteria).all(is_repeated)
        && !earlier.groups.iter().any(|group| parameters_differ(&group.criteria, later))
}

/// Whether `later` sets a parameter, such as a period, that `criteria` leave at its default.
fn parameters_differ(criteria: &[Criterion], later: &Section) -> bool {
    let others = later.groups.iter().flat_map(|group| &group.criteria);
    let mut others = others.filter(|criterion| {
        definition(criterion).is_some_and(|definition| definition.bound == Bound::Parameter)
    });
    others.any(|other| {
        let uses_namespace = criteria.iter().any(|criterion| same_namespace(criterion, other));
        uses_namespace && !criteria.iter().any(|criterion| criterion.key == other.key)
    })
}

fn same_namespace(one: &Criterion, other: &Criterion) -> bool {
    one.key.split('.').next() == other.key.split('.').next()
}

/// Reports a minimum that is above its maximum.
fn check_contradictions(section: &Section, findings: &mut Findings) {
    let criteria: Vec<&Criterion> =
        section.groups.iter().flat_map(|group| &group.criteria).collect();
    for min in criteria.iter().filter(|criterion| bound(criterion) == Some(Bound::Min)) {
        let max = criteria.iter().find(|max| {
            bound(max) == Some(Bound::Max)
                && quantity(max) == quantity(min)
                && max.window == min.window
        });
        let Some(max) = max else { continue };
        let is_contradictory = match (&min.operand, &max.operand) {
            (Ok(Operand::Integer(min)), Ok(Operand::Integer(max))) => min > max,
            (Ok(Operand::Float(min)), Ok(Operand::Float(max))) => min > max,
            _ => false,
        };
        if is_contradictory {
            let message = format!(
                "no channel can match both {} = {} and {} = {}",
                min.key, min.text, max.key, max.text
            );
            findings.error(Fault::new(&min.place, message));
        }
    }
}

fn bound(criterion: &Criterion) -> Option<Bound> {
    definition(criterion).map(|definition| definition.bound)
}

/// Reports activity criteria that are ignored because `chan.activity_period` is missing.
pub(super) fn check_activity_period(section: &Section, findings: &mut Findings) {
    let criteria = || section.groups.iter().flat_map(|group| &group.criteria);
    if criteria().any(|criterion| quantity(criterion) == Some(Quantity::ActivityPeriod)) {
        return;
    }
    for criterion in criteria() {
        let is_activity =
            definition(criterion).is_some_and(|definition| definition.stage == ACTIVITY_STAGE);
        if is_activity && criterion.key.starts_with("chan.") {
            let message = format!("{} has no effect without chan.activity_period", criterion.key);
            findings.warn(&criterion.place, message);
        }
    }
}
