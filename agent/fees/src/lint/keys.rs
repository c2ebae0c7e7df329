//! Keys that nobody reads: unknown ones, those without their name space, those of another strategy,
//! and lines that became part of the value above them.
//!
//! It must never call a key unread that some evaluation looks at.

use std::collections::BTreeSet;

use super::Findings;
use crate::criteria::{
    DEFINITIONS, Definition, Quantity, meant, quantity, quoted_items, unknown_key,
};
use crate::fault::Fault;
use crate::ini::{Block, Entry};
use crate::learning_start::LearningStart;
use crate::names::{Property, Strategy, is_setting};
use crate::rules::{Rules, Section};

/// Finds the keys of a rule file that nobody reads.
pub(super) fn lint(rules: &Rules, found: &mut Findings) {
    let gathered = Read::of(rules);
    if rules.sections.is_empty() {
        let start = &rules.document.defaults.place;
        found.warn(start, "the file has no sections, so no channel is changed");
    }
    let sections = rules.document.sections.iter().zip(rules.sections.iter().map(Some));
    for (block, section) in sections.chain([(&rules.document.defaults, None)]) {
        for entry in &block.entries {
            swallowed(entry, found);
            name(entry, section, &gathered, found);
        }
        if let Some(section) = section {
            by_strategy(block, section, found);
            aliases(section, found);
            unused_start(rules, section, found);
        }
    }
}

/// Finds only what a run passes over without a word.
pub(super) fn lint_unread(rules: &Rules, found: &mut Findings) {
    let gathered = Read::of(rules);
    if rules.sections.is_empty() {
        let start = &rules.document.defaults.place;
        found.warn(start, "the file has no sections, so no channel is changed");
    }
    let sections = rules.document.sections.iter().zip(&rules.sections);
    for (block, section) in sections {
        for entry in &block.entries {
            swallowed(entry, found);
            name(entry, Some(section), &gathered, found);
        }
        if section.enabled {
            super::values::lists_in_place(section, found);
            super::values::no_strategy(section, found);
            super::reach::idle(section, found);
        }
        if let Some(Ok(inner)) = &section.included {
            lint_unread(inner, found);
        }
    }
}

/// A key that nobody reads.
fn name(entry: &Entry, section: Option<&Section>, gathered: &Read<'_>, found: &mut Findings) {
    let key = entry.key.as_str();
    if let Some((space, _)) = key.split_once('.') {
        let known = DEFINITIONS.iter().any(|it| it.name.split('.').next() == Some(space));
        if !known {
            let message = format!("unknown namespace '{space}': the section never matches");
            found.error(Fault::new(&entry.place, message).near(meant(key)));
        } else if !gathered.judged.contains(key) {
            // In a file that is charge-lnd's alone; or under [DEFAULT] without any section.
            found.error(unknown_key(entry));
        }
        return;
    }
    if is_setting(key) || gathered.referred.contains(key) {
        return;
    }
    let near = meant(key);
    let criterion = near.as_ref().is_some_and(|near| near.contains('.'));
    let message = match section {
        Some(section) if criterion && section.tests.is_empty() => format!(
            "{key} is not a property; it is ignored, so [{}] applies to every channel",
            section.name
        ),
        Some(section) if criterion => {
            format!(
                "{key} is not a property; it is ignored, so [{}] applies without it",
                section.name
            )
        }
        _ => format!("{key} is not a property; it is ignored"),
    };
    found.warn_near(Fault::new(&entry.place, message).near(near));
}

/// Lines that look like a key or a header and continue the value above them.
fn swallowed(entry: &Entry, found: &mut Findings) {
    for (line, place) in entry.value.split('\n').skip(1).zip(&entry.further) {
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
            found.error(Fault::new(place, message));
        }
    }
}

/// A start other than the default that has no effect.
fn unused_start(rules: &Rules, section: &Section, found: &mut Findings) {
    let Some(setting) = &section.learning_start else { return };
    if setting.start == LearningStart::default() {
        return;
    }
    if setting.start == LearningStart::MarketRates && section.setting(Property::Fee).is_some() {
        found.warn(&setting.place, "learning starts from fee_ppm, and not from market rates");
    } else if rules.place_of(Property::LearningEnabled).is_none() {
        found.warn(&setting.place, "learning_start has no effect without learning_enabled");
    }
}

/// Names of peers from which something was cut, or that were split.
fn aliases(section: &Section, found: &mut Findings) {
    let criteria = section.tests.iter().flat_map(|test| &test.criteria);
    for criterion in criteria.filter(|it| quantity(it) == Some(Quantity::NodeAlias)) {
        let place = &criterion.place;
        if let Some(comment) = &criterion.comment {
            let (name, comment) = (criterion.text.trim(), comment.trim());
            let message = format!(
                "'{comment}' after the name is read as a comment; if it belongs to the name, write \
                 \"{name} {comment}\" in quotes"
            );
            found.warn(place, message);
        }
        let names = quoted_items(&criterion.text);
        if let [first, .., last] = names.as_slice()
            && !criterion.text.contains('"')
        {
            let message = format!(
                "{} names, '{first}' to '{last}'; a name with a comma in it must be quoted",
                names.len()
            );
            found.warn(place, message);
        }
    }
}

/// What a section sets itself and its strategy does not read.
fn by_strategy(block: &Block, section: &Section, found: &mut Findings) {
    let Some(strategy) = section.strategy.as_ref().and_then(|named| named.strategy) else { return };
    let learns = section.setting(Property::LearningEnabled).is_some();
    for entry in &block.entries {
        let Some(property) = Property::of(&entry.key) else { continue };
        if reads(strategy, property) || (learns && is_learned(property)) {
            continue;
        }
        let others: Vec<&str> = Strategy::ALL
            .iter()
            .filter(|other| reads(**other, property))
            .map(|other| other.name())
            .collect();
        let who = match others.as_slice() {
            [] => String::new(),
            [one] => format!("; {one} does"),
            [one, other] => format!("; {one} and {other} do"),
            [one, other, ..] => format!("; {one}, {other} and others do"),
        };
        let message = format!("strategy {} does not use {}{who}", strategy.name(), entry.key);
        found.warn(&entry.value_place, message);
    }
}

/// What `learning_enabled` reads whatever the strategy is.
fn is_learned(property: Property) -> bool {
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

/// Whether a strategy looks at a property.
pub(super) fn reads(strategy: Strategy, property: Property) -> bool {
    use Property as P;
    use Strategy as S;
    let ours = matches!(
        strategy,
        S::BalanceBased | S::FlowBased | S::InboundDiscount | S::RevenueMax | S::CostRecovery
    );
    let sets_fees =
        ours || matches!(strategy, S::Static | S::Proportional | S::Cost | S::OnchainFee);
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
        P::Fee => ours || matches!(strategy, S::Static | S::MatchPeer),
        P::InboundFee => (sets_fees && strategy != S::FlowBased) || strategy == S::MatchPeer,
        P::MinFee | P::MaxFee => ours || strategy == S::Proportional,
        P::MaxFeeStep | P::MinInboundFee | P::MaxInboundFee => ours,
        P::SumPeerChannels => strategy == S::Proportional,
        P::CostFactor => matches!(strategy, S::Cost | S::CostRecovery),
        P::OnchainFeeBtc | P::OnchainFeeBlocks => strategy == S::OnchainFee,
        P::InboundMode => matches!(strategy, S::BalanceBased | S::InboundDiscount),
        P::FlowPeriod => strategy == S::FlowBased,
        P::TrialMinHours | P::TrialMinForwards => strategy == S::RevenueMax,
    }
}

/// What is read of a rule file, gathered once.
struct Read<'a> {
    /// The keys of all criteria that are judged.
    judged: BTreeSet<&'a str>,
    /// The keys that some value refers to: names for values, not properties.
    referred: BTreeSet<String>,
}

impl<'a> Read<'a> {
    fn of(rules: &'a Rules) -> Read<'a> {
        let criteria = rules.sections.iter().flat_map(|section| &section.tests);
        let judged = criteria.flat_map(|test| &test.criteria).map(|it| it.key.as_str()).collect();
        let document = &rules.document;
        let blocks = document.sections.iter().chain([&document.defaults]);
        let mut referred = BTreeSet::new();
        for entry in blocks.flat_map(|block| &block.entries) {
            for part in entry.value.split("${").skip(1) {
                let path = part.split('}').next().unwrap_or_default();
                referred.insert(path.rsplit(':').next().unwrap_or_default().to_lowercase());
            }
        }
        Read { judged, referred }
    }
}
