//! Checks the values in a section: their types, ranges and units, and the entries of lists.
//!
//! Errors that the compiler has already found are not repeated.

use super::Findings;
use crate::criteria::{
    Operand, Quantity, ReadFile, explain_invalid_channel_id, explain_invalid_key, file_name, items,
    list_entries, quantity,
};
use crate::fault::{Fault, Place};
use crate::names::{Kind, Property, Strategy};
use crate::number::Expected;
use crate::rules::{Section, Setting};
use crate::state::{Node, UnsupportedFeature};
use crate::{number, scid};

/// The widest range of time lock deltas that any version of LND accepts, in blocks.
const TIME_LOCK_RANGE: (i128, i128) = (18, 65_535);

/// Checks the values of a section.
pub(super) fn lint(section: &Section, node: Option<&Node>, findings: &mut Findings) {
    for property in Property::ALL {
        if let Some(setting) = section.setting(*property) {
            check_type(*property, setting, findings);
        }
    }

    check_valid_ranges(section, node, findings);
    check_plausible_ranges(section, findings);
    check_units(section, findings);
    check_empty_strategy(section, findings);
    check_inbound(section, node, findings);
    if let Some(node) = node {
        check_node_support(section, node, findings);
    }

    let integer = |property| section.setting(property).and_then(|setting| setting.integer);
    if let (Some(min), Some(max)) = (integer(Property::MinHtlc), integer(Property::MaxHtlc))
        && max != 0
        && min > max
    {
        let place =
            section.setting(Property::MinHtlc).map_or(&section.place, |setting| &setting.place);
        let message =
            format!("min_htlc_msat {min} is above max_htlc_msat {max}; the node would reject it");
        findings.error(Fault::new(place, message));
    }

    let strategy = section.strategy.as_ref().and_then(|named| named.strategy);
    if let (Some(min), Some(max)) = (integer(Property::MinFee), integer(Property::MaxFee))
        && min > max
    {
        let place =
            section.setting(Property::MinFee).map_or(&section.place, |setting| &setting.place);
        let message = format!("min_fee_ppm {min} is above max_fee_ppm {max}");
        match strategy {
            Some(Strategy::Proportional) => {
                findings.warn(place, message + ": the emptier the channel, the lower its fee")
            }
            Some(Strategy::Static) | None => {}
            Some(_) => findings.error(Fault::new(place, message)),
        }
    }
}

fn check_type(property: Property, setting: &Setting, findings: &mut Findings) {
    let Setting { text, place, .. } = setting;
    let expected = match property.kind() {
        Kind::Integer if setting.integer.is_none() => "an integer",
        Kind::Float if setting.float.is_none() => "a number",
        Kind::Span if setting.integer.is_none() => "seconds, or a number with s, m, h or d",
        Kind::Flag if !text.is_empty() && number::flag(text).is_none() => {
            let message = format!("'{text}' is read as true for {}", property.name());
            return findings.warn(place, message);
        }
        _ => return,
    };
    let message = format!("'{text}' is not a valid value for {}: {expected}", property.name());
    let expected_number = match property.kind() {
        _ if property.name().contains("_ppm") => Expected::Ppm,
        Kind::Float => Expected::Decimal,
        _ => Expected::Integer,
    };
    let near = number::suggest(text, expected_number);
    findings.error(Fault::new(place, message).near(near));
}

/// The plausible minimum and maximum of each property.
const RANGES: &[(Property, i128, i128)] = &[
    (Property::Fee, 0, PPM_MAX),
    (Property::BaseFee, 0, MSAT_MAX),
    (Property::InboundFee, -PPM_MAX, PPM_MAX),
    (Property::InboundLevel, 0, PPM_MAX),
    (Property::MinFee, 0, PPM_MAX),
    (Property::MaxFee, 0, PPM_MAX),
    (Property::MinHtlc, 0, MSAT_MAX),
    (Property::MaxHtlc, 0, MSAT_MAX),
    (Property::OnchainFeeBlocks, 1, 1_008),
    (Property::BreakerHourlyRate, 0, i128::MAX),
    (Property::BreakerPending, 0, i128::MAX),
    (Property::MinInboundFee, -PPM_MAX, PPM_MAX),
    (Property::MaxInboundFee, -PPM_MAX, PPM_MAX),
    (Property::MaxFeeStep, 0, PPM_MAX),
    (Property::FlowPeriod, 1, i128::MAX),
    (Property::TrialMinForwards, 0, i128::MAX),
];
/// A fee of 100 %.
const PPM_MAX: i128 = 1_000_000;
/// The supply of bitcoin.
const MSAT_MAX: i128 = 21_000_000 * 100_000_000 * 1_000;

/// Reports properties and criteria whose numbers are outside their plausible range.
fn check_plausible_ranges(section: &Section, findings: &mut Findings) {
    for &(property, min, max) in RANGES {
        let Some(setting) = section.setting(property) else { continue };
        let Some(value) = setting.integer else { continue };
        let name = property.name();
        if value < min && min == 0 {
            findings.error(Fault::new(
                &setting.place,
                format!("{name} is negative; the node would reject it"),
            ));
        } else if value > max && max == PPM_MAX {
            let message = format!("{name} {value} exceeds the payment itself (1000000 is 100 %)");
            findings.warn(&setting.place, message);
        } else if !(min..=max).contains(&value) {
            let message = format!("{name} {value} is outside {min} to {max}");
            findings.warn(&setting.place, message);
        }
    }

    for property in [Property::CostFactor, Property::OnchainFeeBtc, Property::TrialMinHours] {
        let Some(setting) = section.setting(property) else { continue };
        if setting.float.is_some_and(|value| value < 0.0) {
            findings.warn(&setting.place, format!("{} is negative", property.name()));
        }
    }

    for criterion in section.groups.iter().flat_map(|group| &group.criteria) {
        let key = &criterion.key;
        let place = &criterion.place;
        let is_share = key.contains("ratio") && !key.starts_with("peer.");
        match &criterion.operand {
            Ok(Operand::Float(value)) if is_share && !(0.0..=1.0).contains(value) => {
                let is_percentage = *value > 1.0 && *value <= 100.0;
                let near = is_percentage.then(|| (value / 100.0).to_string());
                let message = format!("{key} {value} is not between 0 and 1");
                findings.warn_fault(Fault::new(place, message).near(near));
            }
            Ok(Operand::Float(value)) if *value < 0.0 => {
                findings.warn(place, format!("{key} {value} is negative"));
            }
            Ok(Operand::Integer(value)) if *value < 0 && !key.contains("expiry") => {
                findings.warn(place, format!("{key} {value} is negative"));
            }
            _ => {}
        }
    }
}

/// Reports valid numbers that were probably meant in another unit.
fn check_units(section: &Section, findings: &mut Findings) {
    for (property, suspicious, why) in [
        (Property::MaxHtlc, 1..1_000, "is less than one sat"),
        (Property::BaseFee, 10_000_000..MSAT_MAX, "is 10000 sat or more for each forward"),
        (Property::MinFeeDelta, i128::MIN..0, "is negative"),
        (Property::MinInboundFeeDelta, i128::MIN..0, "is negative"),
    ] {
        let Some(setting) = section.setting(property) else { continue };
        if let Some(value) = setting.integer.filter(|value| suspicious.contains(value)) {
            findings.warn(&setting.place, format!("{} {value} {why}", property.name()));
        }
    }

    if let Some(setting) = section.setting(Property::OnchainFeeBtc)
        && let Some(value) = setting.float.filter(|value| (1e3..1e16).contains(value))
    {
        let fault = Fault::new(&setting.place, "onchain_fee_btc is in BTC, not in sat");
        findings.warn_fault(fault.near(Some((value / 1e8).to_string())));
    }

    for criterion in section.groups.iter().flat_map(|group| &group.criteria) {
        let (key, Some(value)) = (&criterion.key, number::integer(&criterion.text)) else {
            continue;
        };
        let (unit, near) = match value {
            1..60 if key.ends_with("period") => ("seconds", Some(format!("{value}d"))),
            2..1_000 if key.ends_with("_capacity") => ("sat", None),
            5_000.. if key.ends_with("_fee_rate") => ("sat/vB", None),
            _ => continue,
        };
        let message = format!("{key} is {value} {unit}; check the unit");
        findings.warn_fault(Fault::new(&criterion.place, message).near(near));
    }
}

/// Checks the properties that have a fixed range of valid values.
fn check_valid_ranges(section: &Section, node: Option<&Node>, findings: &mut Findings) {
    let integer = |property: Property| {
        let setting = section.setting(property)?;
        Some((setting.integer?, &setting.place))
    };
    if let Some((delta, place)) = integer(Property::TimeLockDelta) {
        let (min, max) = node.map_or(TIME_LOCK_RANGE, |node| {
            (node.time_lock_delta_range.0.into(), node.time_lock_delta_range.1.into())
        });
        if !(min..=max).contains(&delta) {
            let message = format!(
                "time_lock_delta {delta} is outside {min} to {max}; the node would reject it"
            );
            findings.error(Fault::new(place, message));
        } else if node.is_none() && delta < 24 {
            findings.warn(
                place,
                format!("time_lock_delta {delta}: LND 0.21 and newer require at least 24"),
            );
        }
    }

    if let Some((mode, place)) = integer(Property::BreakerMode)
        && !(0..=3).contains(&mode)
    {
        findings.error(Fault::new(place, format!("cb_mode {mode} must be 0, 1, 2 or 3")));
    }

    let float = |property: Property| {
        let setting = section.setting(property)?;
        Some((setting.float?, &setting.place))
    };
    for property in [Property::MaxHtlcRatio, Property::RollbackThreshold] {
        if let Some((value, place)) = float(property)
            && !(0.0..=1.0).contains(&value)
        {
            let fault =
                Fault::new(place, format!("{} {value} is not between 0 and 1", property.name()));
            let is_percentage = value > 1.0 && value <= 100.0;
            findings.warn_fault(fault.near(is_percentage.then(|| (value / 100.0).to_string())));
        }
    }

    if let Some((value, place)) = float(Property::OnchainFeeBtc)
        && (value == 0.0 || !value.is_finite())
    {
        findings.error(Fault::new(place, "onchain_fee_btc is not a valid amount"));
    }
}

/// Reports positive inbound fees, and unknown inbound modes.
fn check_inbound(section: &Section, node: Option<&Node>, findings: &mut Findings) {
    for property in [Property::InboundFee, Property::InboundBaseFee] {
        let Some(setting) = section.setting(property) else { continue };
        if setting.integer.is_none_or(|fee| fee <= 0) {
            continue;
        }
        let name = property.name();
        let lacks_inbound_fees =
            node.is_some_and(|node| node.lacks.contains(&UnsupportedFeature::InboundFees));
        match node.map(|node| node.accept_positive_inbound_fees || lacks_inbound_fees) {
            Some(true) => {}
            Some(false) => {
                let message = format!("{name} is positive: this node rejects the whole update");
                findings.error(Fault::new(&setting.place, message));
            }
            None => {
                let message = format!("{name} is positive: LND rejects it by default");
                findings.warn(&setting.place, message);
            }
        }
    }

    if let Some(setting) = section.setting(Property::InboundMode) {
        let modes = crate::strategy::MODES;
        if !modes.contains(&setting.text.as_str()) {
            let message = format!("'{}' is not a valid value for inbound_mode", setting.text);
            let fault = Fault::new(&setting.place, message);
            findings.error(fault.near(crate::names::nearest(&setting.text, modes)));
        }
    }
}

/// Reports settings that the node's version or implementation does not support.
fn check_node_support(section: &Section, node: &Node, findings: &mut Findings) {
    let version = crate::facts::version(&node.version);
    let is_older_than = |major, minor| version.is_none_or(|version| version < (major, minor, 0));
    let strategy = section.strategy.as_ref().and_then(|named| named.strategy);
    if !node.lacks.is_empty() {
        return check_missing_features(section, strategy, node, findings);
    }

    if strategy == Some(Strategy::Disable) && is_older_than(0, 13) {
        let place =
            section.setting(Property::Strategy).map_or(&section.place, |setting| &setting.place);
        let message = format!("strategy disable needs LND 0.13; this node is {}", node.version);
        findings.error(Fault::new(place, message));
    }
    for property in [Property::InboundFee, Property::InboundBaseFee, Property::InboundLevel] {
        if let Some(setting) = section.setting(property).filter(|_| is_older_than(0, 18)) {
            let name = property.name();
            let message = format!("{name} needs LND 0.18; this node is {}", node.version);
            findings.warn(&setting.place, message);
        }
    }
}

/// Reports settings that the node's implementation does not support in any version.
fn check_missing_features(
    section: &Section,
    strategy: Option<Strategy>,
    node: &Node,
    findings: &mut Findings,
) {
    let lacks = |lack: UnsupportedFeature| node.lacks.contains(&lack);
    if strategy == Some(Strategy::Disable) && lacks(UnsupportedFeature::Switch) {
        let place =
            section.setting(Property::Strategy).map_or(&section.place, |setting| &setting.place);
        let message = "strategy disable: this node cannot disable a channel";
        findings.error(Fault::new(place, message));
    }

    let inbound = [Property::InboundFee, Property::InboundBaseFee, Property::InboundLevel];
    let inbound =
        inbound.map(|property| (property, UnsupportedFeature::InboundFees, "no inbound fees"));
    let delta =
        (Property::TimeLockDelta, UnsupportedFeature::TimeLockDelta, "one delta for all channels");
    for (property, _, why) in inbound.into_iter().chain([delta]).filter(|(_, lack, _)| lacks(*lack))
    {
        if let Some(setting) = section.setting(property) {
            let message = format!("{} is ignored: this node has {why}", property.name());
            findings.warn(&setting.place, message);
        }
    }
}

/// The entries of a section's `chan.id` and `node.id` lists, each with its position and whether it
/// is a channel id.
fn list_items(section: &Section) -> impl Iterator<Item = (&str, &Place, bool)> {
    let criteria = section.groups.iter().flat_map(|group| &group.criteria);
    let lists = criteria.filter(|criterion| {
        matches!(quantity(criterion), Some(Quantity::ChannelId | Quantity::NodeId))
    });
    lists.flat_map(|list| {
        let is_channel_list = quantity(list) == Some(Quantity::ChannelId);
        // A trailing comma is harmless.
        let items = items(&list.text).filter(move |item| !item.is_empty() || list.text.is_empty());
        items.map(move |item| (item, &list.place, is_channel_list))
    })
}

/// Checks the entries of lists, both inline and in list files.
pub(super) fn check_lists(section: &Section, read: &mut ReadFile<'_>, findings: &mut Findings) {
    check_inline_lists(section, findings);
    for (item, _, is_channel_list) in list_items(section) {
        if let Some(name) = file_name(item) {
            check_list_file(&name, is_channel_list, read, findings);
        }
    }
}

pub(super) fn check_inline_lists(section: &Section, findings: &mut Findings) {
    for (item, place, is_channel_list) in
        list_items(section).filter(|(item, ..)| file_name(item).is_none())
    {
        let key_count = item.split(number::is_space).filter(|word| is_node_key(word)).count();
        if item.contains(number::is_space) && (is_channel_list || key_count != 1) {
            findings.warn(
                place,
                format!("'{}' is read as one entry; check for a missing comma", excerpt(item)),
            );
        } else if !is_channel_list && !is_node_key(item) {
            let looks_like_file =
                item.contains('/') || item.ends_with(".list") || item.ends_with(".txt");
            let fault = Fault::new(place, format!("never matches: {}", explain_invalid_key(item)));
            findings.warn_fault(
                fault.near(looks_like_file.then(|| format!("file://{}", excerpt(item)))),
            );
        }
    }
}

/// Reports `strategy =` without a value.
pub(super) fn check_empty_strategy(section: &Section, findings: &mut Findings) {
    if let Some(setting) =
        section.setting(Property::Strategy).filter(|setting| setting.text.is_empty())
    {
        findings.warn(
            &setting.place,
            format!("strategy is empty, so [{}] has no effect", section.name),
        );
    }
}

fn check_list_file(
    name: &str,
    is_channel_list: bool,
    read: &mut ReadFile<'_>,
    findings: &mut Findings,
) {
    // The compiler has already reported a file that cannot be read.
    let Ok(text) = read(name) else { return };
    if list_entries(&text).next().is_none() {
        findings.warn(&Place { file: name.into(), line: 1, column: 1 }, "the list is empty");
    }

    for (line, entry) in list_entries(&text) {
        let is_valid =
            if is_channel_list { scid::parse(entry).is_some() } else { is_node_key(entry) };
        if !is_valid {
            let place = Place { file: name.into(), line, column: 1 };
            let why = if is_channel_list {
                explain_invalid_channel_id(entry)
            } else {
                explain_invalid_key(entry)
            };
            findings.warn(&place, format!("ignored: {why}"));
        }
    }
}

fn is_node_key(text: &str) -> bool {
    text.len() == 66 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Shortens an entry for a message, to a length that fits two node keys.
fn excerpt(entry: &str) -> String {
    entry.chars().take(140).collect()
}
