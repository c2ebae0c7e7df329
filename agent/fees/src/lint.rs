//! Finds errors and likely mistakes in a rule file before it is applied.
//!
//! charge-lnd's `--check` only parses the file. The linter also checks every name, value, list and
//! section, and reports each error that would make the evaluation fail for every channel.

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

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The rule cannot work as written.
    Error,
    /// The rule probably does not do what was intended.
    Warning,
}

/// An error or a warning in a rule file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The severity.
    pub severity: Severity,
    /// The position and the message.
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

/// Lints a rule file and the files that it refers to. With a `node`, also finds the values that
/// this node would reject.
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
    let mut findings = Findings(Vec::new());
    match Rules::compile(text, file, read, options) {
        Err(fault) => findings.error(fault),
        Ok(rules) => {
            lint_rules(&rules, read, node, &mut findings);
            findings.warn_once(rules.impossible_discounts());
        }
    }
    findings.into_sorted()
}

/// Like [`lint`], but also evaluates the rules against a recorded node, and finds the updates that
/// it would reject.
pub fn lint_state(
    text: &str,
    file: &str,
    read: &mut ReadFile<'_>,
    options: Options,
    state: &NodeState,
) -> Vec<Finding> {
    let mut findings = Findings(Vec::new());
    match Rules::compile(text, file, read, options) {
        Err(fault) => findings.error(fault),
        Ok(rules) => {
            lint_rules(&rules, read, Some(&state.node), &mut findings);
            let decisions = evaluate(&rules, state).decisions;
            refused::lint(&rules, state, &decisions, &mut findings);
            findings.warn_once(rules.unused_discounts(state, &decisions));
        }
    }
    findings.into_sorted()
}

impl Rules {
    /// The parts of the rules that a run ignores without mentioning them in a decision: invalid
    /// list entries, unused keys, and lines that became part of a value through their indentation.
    pub fn passed_over(&self) -> Vec<Fault> {
        let mut faults = self.passed_over.clone();
        faults.extend(self.ignored_keys());
        faults
    }

    /// Like [`Rules::passed_over`], but without the invalid entries of list files.
    pub fn ignored_keys(&self) -> Vec<Fault> {
        let mut findings = Findings(Vec::new());
        keys::lint_ignored(self, &mut findings);
        reach::lint_ignored_default(self, &mut findings);
        findings.into_sorted().into_iter().map(|finding| finding.fault).collect()
    }
}

/// Collects findings in any order.
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    fn error(&mut self, fault: Fault) {
        self.0.push(Finding { severity: Severity::Error, fault });
    }

    fn warn_fault(&mut self, fault: Fault) {
        self.0.push(Finding { severity: Severity::Warning, fault });
    }

    /// Adds warnings, except at positions that have a finding already.
    fn warn_once(&mut self, faults: Vec<Fault>) {
        for fault in faults {
            if self.0.iter().all(|finding| finding.fault.place != fault.place) {
                self.warn_fault(fault);
            }
        }
    }

    fn into_sorted(self) -> Vec<Finding> {
        let mut findings = self.0;
        findings.sort_by(|one, other| one.fault.place.cmp(&other.fault.place));
        findings.dedup();
        findings
    }

    fn warn(&mut self, place: &Place, message: impl Into<String>) {
        self.warn_fault(Fault::new(place, message));
    }
}

fn lint_rules(
    rules: &Rules,
    read: &mut ReadFile<'_>,
    node: Option<&Node>,
    findings: &mut Findings,
) {
    keys::lint(rules, findings);
    for section in &rules.sections {
        if let Some(fault) = &section.broken {
            findings.error(fault.clone());
        }
        for criterion in section.groups.iter().flat_map(|group| &group.criteria) {
            if let Err(fault) = &criterion.operand {
                findings.error(fault.clone());
            }
        }
        check_strategy(section, rules, findings);
        values::lint(section, node, findings);
        values::check_lists(section, read, findings);
        match &section.included {
            Some(Err(fault)) => findings.error(fault.clone()),
            Some(Ok(inner)) => lint_rules(inner, read, node, findings),
            None => {}
        }
    }
    reach::lint(rules, findings);
}

/// Reports an unknown strategy, or one whose required properties are missing.
fn check_strategy(section: &Section, rules: &Rules, findings: &mut Findings) {
    let Some(named) = &section.strategy else { return };
    let place =
        section.setting(Property::Strategy).map_or(&section.place, |setting| &setting.place);
    let Some(strategy) = named.strategy else {
        let names = Strategy::ALL.iter().map(|strategy| strategy.name());
        let fault = Fault::new(place, format!("unknown strategy '{}'", named.name));
        findings.error(fault.near(nearest(&named.name, names)));
        return;
    };

    let lacks = |property: Property| section.setting(property).is_none();
    let needed: &[Property] = match strategy {
        Strategy::Proportional => &[Property::MinFee, Property::MaxFee],
        Strategy::UseConfig => &[Property::ConfigFile],
        _ => &[],
    };
    for property in needed.iter().filter(|property| lacks(**property)) {
        let mut non_final = rules.sections.iter().filter(|other| !other.is_final && other.enabled);
        let message = format!("strategy {} needs {}", strategy.name(), property.name());
        if non_final.any(|other| other.setting(*property).is_some()) {
            findings.warn(place, message + ": not every path to this section sets it");
        } else {
            findings.error(Fault::new(place, message));
        }
    }
}

#[cfg(test)]
#[path = "lint/tests.rs"]
mod tests;
