//! Finds keys that have no effect: unknown keys, criteria without their namespace, properties of
//! another strategy, and lines that became part of the value above them.
//!
//! A key that any evaluation reads is never reported as unused.

use std::collections::BTreeSet;

use super::Findings;
use crate::criteria::{
    DEFINITIONS, Definition, Quantity, quantity, quoted_items, suggest, unknown_key,
};
use crate::fault::Fault;
use crate::ini::{Entry, RawSection};
use crate::learning_start::LearningStart;
use crate::names::{Property, Strategy, is_setting};
use crate::rules::{Rules, Section};

/// Checks all keys of a rule file.
pub(super) fn lint(rules: &Rules, findings: &mut Findings) {
    let used = UsedKeys::of(rules);
    if rules.sections.is_empty() {
        let start = &rules.document.defaults.place;
        findings.warn(start, "the file has no sections, so no channel is changed");
    }

    let sections = rules.document.sections.iter().zip(rules.sections.iter().map(Some));
    for (block, section) in sections.chain([(&rules.document.defaults, None)]) {
        for entry in &block.entries {
            check_indentation(entry, findings);
            check_key_name(entry, section, &used, findings);
        }
        if let Some(section) = section {
            check_unused_properties(block, section, findings);
            check_aliases(section, findings);
            check_learning_start(rules, section, findings);
        }
    }
}

/// Finds only the problems that a run would otherwise ignore silently.
pub(super) fn lint_ignored(rules: &Rules, findings: &mut Findings) {
    let used = UsedKeys::of(rules);
    if rules.sections.is_empty() {
        let start = &rules.document.defaults.place;
        findings.warn(start, "the file has no sections, so no channel is changed");
    }

    let sections = rules.document.sections.iter().zip(&rules.sections);
    for (block, section) in sections {
        for entry in &block.entries {
            check_indentation(entry, findings);
            check_key_name(entry, Some(section), &used, findings);
        }
        if section.enabled {
            super::values::check_inline_lists(section, findings);
            super::values::check_empty_strategy(section, findings);
            super::reach::check_activity_period(section, findings);
        }
        if let Some(Ok(inner)) = &section.included {
            lint_ignored(inner, findings);
        }
    }
}

/// Reports a key that is neither a criterion, nor a property, nor the target of a reference.
fn check_key_name(
    entry: &Entry,
    section: Option<&Section>,
    used: &UsedKeys<'_>,
    findings: &mut Findings,
) {
    let key = entry.key.as_str();
    if let Some((namespace, _)) = key.split_once('.') {
        let known = DEFINITIONS
            .iter()
            .any(|definition| definition.name.split('.').next() == Some(namespace));
        if !known {
            let message = format!("unknown namespace '{namespace}': the section never matches");
            findings.error(Fault::new(&entry.place, message).near(suggest(key)));
        } else if !used.criterion_keys.contains(key) {
            // The key is unknown in this dialect, or is under [DEFAULT] in a file without sections.
            findings.error(unknown_key(entry));
        }
        return;
    }
    if is_setting(key) || used.referenced.contains(key) {
        return;
    }

    let near = suggest(key);
    let is_criterion = near.as_ref().is_some_and(|near| near.contains('.'));
    let message = match section {
        Some(section) if is_criterion && section.groups.is_empty() => format!(
            "{key} is not a property; it is ignored, so [{}] applies to every channel",
            section.name
        ),
        Some(section) if is_criterion => {
            format!(
                "{key} is not a property; it is ignored, so [{}] applies without it",
                section.name
            )
        }
        _ => format!("{key} is not a property; it is ignored"),
    };
    findings.warn_fault(Fault::new(&entry.place, message).near(near));
}

/// Reports continuation lines that look like a key or a header, and were probably indented by
/// mistake.
fn check_indentation(entry: &Entry, findings: &mut Findings) {
    for (line, place) in entry.value.split('\n').skip(1).zip(&entry.continuations) {
        let key = line.split(['=', ':']).next().unwrap_or_default().trim().to_lowercase();
        let is_key =
            key.len() < line.trim().len() && (is_setting(&key) || Definition::of(&key).is_some());
        let is_header = line.starts_with('[') && line.ends_with(']');
        if is_key || is_header {
            let what = if is_header { line } else { &key };
            let message = format!(
                "{what} is indented deeper than line {}, so it continues the value of {}; remove \
                 the indentation",
                entry.place.line, entry.key
            );
            findings.error(Fault::new(place, message));
        }
    }
}

/// Reports a `learning_start` that is not the default, but has no effect.
fn check_learning_start(rules: &Rules, section: &Section, findings: &mut Findings) {
    let Some(setting) = &section.learning_start else { return };
    if setting.start == LearningStart::default() {
        return;
    }
    if setting.start == LearningStart::MarketRates && section.setting(Property::Fee).is_some() {
        findings.warn(&setting.place, "learning starts from fee_ppm, and not from market rates");
    } else if rules.place_of(Property::LearningEnabled).is_none() {
        findings.warn(&setting.place, "learning_start has no effect without learning_enabled");
    }
}

/// Reports aliases that may have been cut at a comment character, or split at a comma.
fn check_aliases(section: &Section, findings: &mut Findings) {
    let criteria = section.groups.iter().flat_map(|group| &group.criteria);
    for criterion in criteria.filter(|criterion| quantity(criterion) == Some(Quantity::NodeAlias)) {
        let place = &criterion.place;
        if let Some(comment) = &criterion.comment {
            let name = criterion.text.trim();
            let comment = comment.trim();
            let message = format!(
                "'{comment}' after the name is read as a comment; if it belongs to the name, write \
                 \"{name} {comment}\" in quotes"
            );
            findings.warn(place, message);
        }
        let names = quoted_items(&criterion.text);
        if let [first, .., last] = names.as_slice()
            && !criterion.text.contains('"')
        {
            let message = format!(
                "{} names, '{first}' to '{last}'; a name with a comma in it must be quoted",
                names.len()
            );
            findings.warn(place, message);
        }
    }
}

/// Reports the section's own properties that its strategy does not use.
fn check_unused_properties(block: &RawSection, section: &Section, findings: &mut Findings) {
    let Some(strategy) = section.strategy.as_ref().and_then(|named| named.strategy) else { return };
    let learns = section.setting(Property::LearningEnabled).is_some();
    for entry in &block.entries {
        let Some(property) = Property::of(&entry.key) else { continue };
        if reads(strategy, property) || (learns && is_used_by_learning(property)) {
            continue;
        }

        let others: Vec<&str> = Strategy::ALL
            .iter()
            .filter(|other| reads(**other, property))
            .map(|other| other.name())
            .collect();
        let users = match others.as_slice() {
            [] => String::new(),
            [one] => format!("; {one} does"),
            [one, other] => format!("; {one} and {other} do"),
            [one, other, ..] => format!("; {one}, {other} and others do"),
        };
        let message = format!("strategy {} does not use {}{users}", strategy.name(), entry.key);
        findings.warn(&entry.value_place, message);
    }
}

/// Whether `learning_enabled` uses a property with any strategy.
fn is_used_by_learning(property: Property) -> bool {
    use Property as P;
    matches!(
        property,
        P::MinFee
            | P::MaxFee
            | P::MaxFeeStep
            | P::TrialMinHours
            | P::TrialMinForwards
            | P::MinInboundFee
            | P::MaxInboundFee
    )
}

/// Whether a strategy uses a property.
pub(super) fn reads(strategy: Strategy, property: Property) -> bool {
    use Property as P;
    use Strategy as S;
    let is_extension = matches!(
        strategy,
        S::BalanceBased | S::FlowBased | S::InboundDiscount | S::RevenueMax | S::CostRecovery
    );
    let sets_fees =
        is_extension || matches!(strategy, S::Static | S::Proportional | S::Cost | S::OnchainFee);

    match property {
        P::Strategy | P::Priority | P::Final | P::Enabled => true,
        P::ConfigFile => strategy == S::UseConfig,
        P::BreakerHourlyRate | P::BreakerPending | P::BreakerMode | P::BreakerClear => {
            strategy != S::Ignore
        }
        P::MinHtlc | P::MaxHtlc | P::MaxHtlcRatio | P::TimeLockDelta => {
            !matches!(strategy, S::Ignore | S::Disable)
        }
        P::MinFeeDelta | P::MinInboundFeeDelta | P::EnableAutoRollback | P::RollbackThreshold => {
            !matches!(strategy, S::Ignore | S::IgnoreFees | S::Disable)
        }
        P::LearningEnabled => sets_fees || strategy == S::MatchPeer,
        P::BaseFee | P::InboundBaseFee => sets_fees || strategy == S::MatchPeer,
        P::InboundLevel => sets_fees,
        P::Fee => is_extension || matches!(strategy, S::Static | S::MatchPeer),
        P::InboundFee => (sets_fees && strategy != S::FlowBased) || strategy == S::MatchPeer,
        P::MinFee | P::MaxFee => is_extension || strategy == S::Proportional,
        P::MaxFeeStep | P::MinInboundFee | P::MaxInboundFee => is_extension,
        P::SumPeerChannels => strategy == S::Proportional,
        P::CostFactor => matches!(strategy, S::Cost | S::CostRecovery),
        P::OnchainFeeBtc | P::OnchainFeeBlocks => strategy == S::OnchainFee,
        P::InboundMode => matches!(strategy, S::BalanceBased | S::InboundDiscount),
        P::FlowPeriod => strategy == S::FlowBased,
        P::TrialMinHours | P::TrialMinForwards => strategy == S::RevenueMax,
    }
}

/// The keys that a rule file uses, apart from properties.
struct UsedKeys<'a> {
    /// The keys of all criteria that are evaluated.
    criterion_keys: BTreeSet<&'a str>,
    /// The keys that a `${...}` refers to, which serve as variables.
    referenced: BTreeSet<String>,
}

impl<'a> UsedKeys<'a> {
    fn of(rules: &'a Rules) -> UsedKeys<'a> {
        let criteria = rules.sections.iter().flat_map(|section| &section.groups);
        let criterion_keys = criteria
            .flat_map(|group| &group.criteria)
            .map(|criterion| criterion.key.as_str())
            .collect();

        let document = &rules.document;
        let blocks = document.sections.iter().chain([&document.defaults]);
        let mut referenced = BTreeSet::new();
        for entry in blocks.flat_map(|block| &block.entries) {
            for part in entry.value.split("${").skip(1) {
                let path = part.split('}').next().unwrap_or_default();
                referenced.insert(path.rsplit(':').next().unwrap_or_default().to_lowercase());
            }
        }
        UsedKeys { criterion_keys, referenced }
    }
}
