//! Lint: what is wrong with a rule file before any channel meets it.
//!
//! charge-lnd's `--check` only reads the file; this looks at every name, value, list and section.
//! It must never accept what an evaluation would stumble over for every channel.

mod discounts;
mod keys;
mod reach;
mod refused;
mod values;

use serde::Serialize;

use crate::criteria::ReadFile;
use crate::evaluate::evaluate;
use crate::fault::{Fault, Place};
use crate::names::{Property, Strategy, nearest};
use crate::rules::{Options, Rules, Section};
use crate::state::{Node, NodeState};

/// How bad a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// A rule that cannot do what it says.
    Error,
    /// A rule that probably does something else than was meant.
    Warning,
}

/// Something found in a rule file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// How bad it is.
    pub severity: Severity,
    /// Where and what.
    #[serde(flatten)]
    pub fault: Fault,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Fault { place, message, nearest } = &self.fault;
        let severity = match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        };
        write!(formatter, "{place}: {severity}: {message}")?;
        match nearest {
            Some(nearest) => write!(formatter, "; did you mean {nearest}?"),
            None => Ok(()),
        }
    }
}

/// Lints a rule file and all that it names. With a node, what that node would refuse is found too.
///
/// ```
/// use debal_fees::{Options, lint};
/// let text = "[default]\nstrategy = statik\n";
/// let mut no_files = |name: &str| Err(format!("no file {name}"));
/// let found = lint(text, "rules", &mut no_files, Options::default(), None);
/// assert_eq!(found[0].to_string(),
///     "rules:2:12: error: unknown strategy 'statik'; did you mean static?");
/// ```
pub fn lint(
    text: &str,
    file: &str,
    read: &mut ReadFile<'_>,
    options: Options,
    node: Option<&Node>,
) -> Vec<Finding> {
    let mut found = Findings(Vec::new());
    match Rules::compile(text, file, read, options) {
        Err(fault) => found.error(fault),
        Ok(rules) => {
            lint_rules(&rules, read, node, &mut found);
            found.warn_once(rules.impossible_discounts());
        }
    }
    found.in_order()
}

/// As [`lint`], with a whole recorded node: also what it would refuse of what the rules decide for
/// its channels.
pub fn lint_state(
    text: &str,
    file: &str,
    read: &mut ReadFile<'_>,
    options: Options,
    state: &NodeState,
) -> Vec<Finding> {
    let mut found = Findings(Vec::new());
    match Rules::compile(text, file, read, options) {
        Err(fault) => found.error(fault),
        Ok(rules) => {
            lint_rules(&rules, read, Some(&state.node), &mut found);
            let decisions = evaluate(&rules, state).decisions;
            refused::lint(&rules, state, &decisions, &mut found);
            found.warn_once(rules.unused_discounts(state, &decisions));
        }
    }
    found.in_order()
}

impl Rules {
    /// What a run passes over without a word in its decisions: entries of lists that are none, keys
    /// that nobody reads, lines that became part of a value.
    #[must_use]
    pub fn passed_over(&self) -> Vec<Fault> {
        let mut faults = self.passed_over.clone();
        faults.extend(self.ignored_keys());
        faults
    }

    /// The part of [`Rules::passed_over`] that is in rule files, and not in their lists.
    #[must_use]
    pub fn ignored_keys(&self) -> Vec<Fault> {
        let mut found = Findings(Vec::new());
        keys::lint_unread(self, &mut found);
        reach::lint_ignored_default(self, &mut found);
        found.in_order().into_iter().map(|finding| finding.fault).collect()
    }
}

/// What is found, in any order.
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    fn error(&mut self, fault: Fault) {
        self.0.push(Finding { severity: Severity::Error, fault });
    }

    fn warn_near(&mut self, fault: Fault) {
        self.0.push(Finding { severity: Severity::Warning, fault });
    }

    /// Leaves out the places that have a finding already.
    fn warn_once(&mut self, faults: Vec<Fault>) {
        for fault in faults {
            if self.0.iter().all(|finding| finding.fault.place != fault.place) {
                self.warn_near(fault);
            }
        }
    }

    fn in_order(self) -> Vec<Finding> {
        let mut found = self.0;
        found.sort_by(|one, other| one.fault.place.cmp(&other.fault.place));
        found.dedup();
        found
    }

    fn warn(&mut self, place: &Place, message: impl Into<String>) {
        self.warn_near(Fault::new(place, message));
    }
}

fn lint_rules(rules: &Rules, read: &mut ReadFile<'_>, node: Option<&Node>, found: &mut Findings) {
    keys::lint(rules, found);
    for section in &rules.sections {
        if let Some(fault) = &section.broken {
            found.error(fault.clone());
        }
        for criterion in section.tests.iter().flat_map(|test| &test.criteria) {
            if let Err(fault) = &criterion.operand {
                found.error(fault.clone());
            }
        }
        strategy(section, rules, found);
        values::lint(section, node, found);
        values::lists(section, read, found);
        match &section.included {
            Some(Err(fault)) => found.error(fault.clone()),
            Some(Ok(inner)) => lint_rules(inner, read, node, found),
            None => {}
        }
    }
    reach::lint(rules, found);
}

/// A strategy that does not exist, or that lacks what it needs.
fn strategy(section: &Section, rules: &Rules, found: &mut Findings) {
    let Some(named) = &section.strategy else { return };
    let place = section.setting(Property::Strategy).map_or(&section.place, |it| &it.place);
    let Some(strategy) = named.strategy else {
        let names = Strategy::ALL.iter().map(|strategy| strategy.name());
        let fault = Fault::new(place, format!("unknown strategy '{}'", named.name));
        found.error(fault.near(nearest(&named.name, names)));
        return;
    };
    let lacks = |property: Property| section.setting(property).is_none();
    let needed: &[Property] = match strategy {
        Strategy::Proportional => &[Property::MinFee, Property::MaxFee],
        Strategy::UseConfig => &[Property::ConfigFile],
        _ => &[],
    };
    for property in needed.iter().filter(|property| lacks(**property)) {
        let mut passed = rules.sections.iter().filter(|it| !it.is_final && it.enabled);
        let message = format!("strategy {} needs {}", strategy.name(), property.name());
        if passed.any(|it| it.setting(*property).is_some()) {
            found.warn(place, message + ": not every path to this section sets it");
        } else {
            found.error(Fault::new(place, message));
        }
    }
}

#[cfg(test)]
#[path = "lint/tests.rs"]
mod tests;
