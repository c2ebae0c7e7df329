//! Explains a decision: which section applied, why the others did not, and where each setting comes
//! from.
//!
//! The explanation is built from the decision's trace. Nothing is evaluated again, so the two
//! cannot disagree.

use serde::Serialize;

use crate::criteria::{Actual, DEFINITIONS, Unmet};
use crate::decision::Decision;
use crate::learning_start::LearningStart;
use crate::names::Property;
use crate::rules::{Rules, Section};
use crate::select::{Trace, Verdict};

/// The explanation of one decision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// The result at each section, in the order of evaluation.
    pub steps: Vec<Step>,
    /// Each property that is set: `name = value (file:line:column)`.
    pub origins: Vec<String>,
    /// The strategy's reasoning, for the operator.
    pub notes: Vec<String>,
    /// The explanation within the included rule file.
    pub included: Option<Box<Explanation>>,
}

/// The result at one section.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Step {
    /// The section.
    pub section: String,
    /// The section's position, as `file:line:column`.
    pub place: String,
    /// Whether the section matched.
    pub matched: bool,
    /// The reason, for the operator.
    pub why: String,
}

/// Explains a decision by the rules that it was made with.
pub fn explain(rules: &Rules, decision: &Decision) -> Explanation {
    let mut explanation = explain_trace(rules, &decision.trace);
    explanation.notes = decision.notes.clone();
    let unsupported = decision.unsupported.iter().map(|what| format!("not applied: {what}"));
    explanation.notes.extend(unsupported);
    if let Some(error) = &decision.error {
        explanation.notes.push(format!("skipped: {}", error.fault));
    }
    explanation
}

fn explain_trace(rules: &Rules, trace: &Trace) -> Explanation {
    let mut explanation = Explanation::default();
    for step in &trace.steps {
        let Some(section) = rules.section(index_of(step.section)) else { continue };
        let (matched, why) = describe_verdict(section, &step.verdict);
        explanation.steps.push(step_at(section, matched, why));
    }

    let was_evaluated =
        |index: &usize| trace.steps.iter().any(|step| index_of(step.section) == *index);
    for index in rules.order.iter().chain(&rules.default).filter(|index| !was_evaluated(index)) {
        if let Some(section) = rules.section(*index) {
            let why = "not evaluated: an earlier section ended the evaluation";
            explanation.steps.push(unmatched_step(section, why));
        }
    }

    for section in rules.sections.iter().filter(|section| !section.enabled) {
        explanation.steps.push(unmatched_step(section, "disabled: enabled = false"));
    }

    for property in Property::ALL {
        if let Some(section) = trace.origins.of(*property).and_then(|index| rules.section(index))
            && let Some(setting) = section.setting(*property)
        {
            explanation.origins.push(format!(
                "{} = {} (from [{}], {})",
                property.name(),
                setting.text,
                section.name,
                setting.place
            ));
        }
    }

    if let Some(section) = trace.origins.learning_start.and_then(|index| rules.section(index))
        && let Some(setting) = &section.learning_start
    {
        explanation.origins.push(format!(
            "{} = {} (from [{}], {})",
            LearningStart::KEY,
            setting.start.name(),
            section.name,
            setting.place
        ));
    }

    if let Some((source, inner_trace)) = &trace.inner {
        let included = rules.section(*source).and_then(|section| section.included.as_ref());
        if let Some(Ok(inner)) = included {
            explanation.included = Some(Box::new(explain_trace(inner, inner_trace)));
        }
    }
    explanation
}

fn index_of(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn step_at(section: &Section, matched: bool, why: String) -> Step {
    Step { section: section.name.to_string(), place: section.place.to_string(), matched, why }
}

fn unmatched_step(section: &Section, why: &str) -> Step {
    let matched = false;
    step_at(section, matched, why.to_owned())
}

/// Returns whether a section matched, and the reason.
fn describe_verdict(section: &Section, verdict: &Verdict) -> (bool, String) {
    let name =
        |group: u32| section.groups.get(index_of(group)).map_or("", |group| group.name.as_str());
    match verdict {
        Verdict::Passed => {
            (true, "matches; evaluation continues because it is not final".to_owned())
        }
        Verdict::Ended if &*section.name == "default" => {
            (true, "applies because no other section matched".to_owned())
        }
        Verdict::Ended => (true, "matches and ends the evaluation".to_owned()),
        Verdict::Unmet { group, unmet } => (false, describe_unmet(section, *group, *unmet)),
        Verdict::UnknownNamespace { group } => {
            (false, format!("never matches: unknown namespace '{}'", name(*group)))
        }
        Verdict::Failed(fault) => (false, format!("cannot be evaluated: {fault}")),
    }
}

fn describe_unmet(section: &Section, group: u32, unmet: Unmet) -> String {
    let actual = match unmet.actual {
        Actual::Integer(value) => value.to_string(),
        Actual::Float(value) => value.to_string(),
        Actual::Flag(value) => value.to_string(),
        Actual::Text(words) => words.to_owned(),
    };

    let group = section.groups.get(index_of(group));
    let criterion = group.and_then(|group| group.criteria.get(index_of(unmet.criterion?)));
    match criterion {
        None => actual,
        Some(criterion) => {
            let text = &criterion.text;
            // Shorten long lists; the rule file has them in full.
            let excerpt: String = text.chars().take(60).collect();
            let dots = if excerpt.len() < text.len() { "..." } else { "" };
            let kind =
                DEFINITIONS.get(criterion.definition_index).map(|definition| definition.name);
            let key = if criterion.key.is_empty() { kind.unwrap_or("") } else { &criterion.key };
            format!("{key} = {}{dots}, but it is {actual}", excerpt.replace('\n', " "))
        }
    }
}
