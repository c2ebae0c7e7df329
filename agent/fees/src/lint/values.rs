//! Values: wrong kinds, ranges that a node refuses, lists that say something else.
//!
//! It must never repeat what compiling already found.

use super::Findings;
use crate::criteria::{
    Operand, Quantity, ReadFile, file_name, items, list_entries, no_channel_id, no_key, quantity,
};
use crate::fault::{Fault, Place};
use crate::names::{Kind, Property, Strategy};
use crate::rules::{Section, Setting};
use crate::state::{Lack, Node};
use crate::{number, scid};

/// Time lock deltas that LND has accepted at any time, blocks.
const TIME_LOCK_RANGE: (i128, i128) = (18, 65_535);

/// Lints what a section sets.
pub(super) fn lint(section: &Section, node: Option<&Node>, found: &mut Findings) {
    for property in Property::ALL {
        if let Some(setting) = section.setting(*property) {
            kind(*property, setting, found);
        }
    }
    ranges(section, node, found);
    beyond(section, found);
    units(section, found);
    no_strategy(section, found);
    inbound(section, node, found);
    if let Some(node) = node {
        too_old(section, node, found);
    }
    let integer = |property| section.setting(property).and_then(|setting| setting.integer);
    if let (Some(least), Some(most)) = (integer(Property::MinHtlc), integer(Property::MaxHtlc))
        && most != 0
        && least > most
    {
        let place = section.setting(Property::MinHtlc).map_or(&section.place, |it| &it.place);
        let message = format!(
            "min_htlc_msat {least} is above max_htlc_msat {most}; the node would reject it"
        );
        found.error(Fault::new(place, message));
    }
    let strategy = section.strategy.as_ref().and_then(|named| named.strategy);
    if let (Some(least), Some(most)) = (integer(Property::MinFee), integer(Property::MaxFee))
        && least > most
    {
        let place = section.setting(Property::MinFee).map_or(&section.place, |it| &it.place);
        let message = format!("min_fee_ppm {least} is above max_fee_ppm {most}");
        match strategy {
            Some(Strategy::Proportional) => {
                found.warn(place, message + ": the emptier the channel, the lower its fee")
            }
            Some(Strategy::Static) | None => {}
            Some(_) => found.error(Fault::new(place, message)),
        }
    }
}

fn kind(property: Property, setting: &Setting, found: &mut Findings) {
    let Setting { text, place, .. } = setting;
    let wanted = match property.kind() {
        Kind::Integer if setting.integer.is_none() => "an integer",
        Kind::Float if setting.float.is_none() => "a number",
        Kind::Span if setting.integer.is_none() => "seconds, or a number with s, m, h or d",
        Kind::Flag if !text.is_empty() && number::flag(text).is_none() => {
            let message = format!("'{text}' is read as true for {}", property.name());
            return found.warn(place, message);
        }
        _ => return,
    };
    let message = format!("'{text}' is not a valid value for {}: {wanted}", property.name());
    let near = number::meant(text, property.name().contains("_ppm"));
    found.error(Fault::new(place, message).near(near));
}

/// Properties whose numbers have ends: the least and the most that make sense.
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
/// A rate of the whole amount.
const PPM_MAX: i128 = 1_000_000;
/// All the coins there will be.
const MSAT_MAX: i128 = 21_000_000 * 100_000_000 * 1_000;

/// Numbers beyond what makes sense for a property or a criterion.
fn beyond(section: &Section, found: &mut Findings) {
    for &(property, least, most) in RANGES {
        let Some(setting) = section.setting(property) else { continue };
        let Some(value) = setting.integer else { continue };
        let name = property.name();
        if value < least && least == 0 {
            found.error(Fault::new(
                &setting.place,
                format!("{name} is negative; the node would reject it"),
            ));
        } else if value > most && most == PPM_MAX {
            let message = format!("{name} {value} exceeds the payment itself (1000000 is 100 %)");
            found.warn(&setting.place, message);
        } else if !(least..=most).contains(&value) {
            let message = format!("{name} {value} is outside {least} to {most}");
            found.warn(&setting.place, message);
        }
    }
    for property in [Property::CostFactor, Property::OnchainFeeBtc, Property::TrialMinHours] {
        let Some(setting) = section.setting(property) else { continue };
        if setting.float.is_some_and(|value| value < 0.0) {
            found.warn(&setting.place, format!("{} is negative", property.name()));
        }
    }
    for criterion in section.tests.iter().flat_map(|test| &test.criteria) {
        let (key, place) = (&criterion.key, &criterion.place);
        let share = key.contains("ratio") && !key.starts_with("peer.");
        match &criterion.operand {
            Ok(Operand::Float(value)) if share && !(0.0..=1.0).contains(value) => {
                let percent = *value > 1.0 && *value <= 100.0;
                let near = percent.then(|| (value / 100.0).to_string());
                let message = format!("{key} {value} is not between 0 and 1");
                found.warn_near(Fault::new(place, message).near(near));
            }
            Ok(Operand::Float(value)) if *value < 0.0 => {
                found.warn(place, format!("{key} {value} is negative"));
            }
            Ok(Operand::Integer(value)) if *value < 0 && !key.contains("expiry") => {
                found.warn(place, format!("{key} {value} is negative"));
            }
            _ => {}
        }
    }
}

/// Numbers that are allowed, and make sense only in another unit than the key's.
fn units(section: &Section, found: &mut Findings) {
    for (property, odd, why) in [
        (Property::MaxHtlc, 1..1_000, "is less than one sat"),
        (Property::BaseFee, 10_000_000..MSAT_MAX, "is 10000 sat or more for each forward"),
        (Property::MinFeeDelta, i128::MIN..0, "is negative"),
        (Property::MinInboundFeeDelta, i128::MIN..0, "is negative"),
    ] {
        let Some(setting) = section.setting(property) else { continue };
        if let Some(value) = setting.integer.filter(|value| odd.contains(value)) {
            found.warn(&setting.place, format!("{} {value} {why}", property.name()));
        }
    }
    if let Some(setting) = section.setting(Property::OnchainFeeBtc)
        && let Some(value) = setting.float.filter(|value| (1e3..1e16).contains(value))
    {
        let fault = Fault::new(&setting.place, "onchain_fee_btc is in BTC, not in sat");
        found.warn_near(fault.near(Some((value / 1e8).to_string())));
    }
    for criterion in section.tests.iter().flat_map(|test| &test.criteria) {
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
        found.warn_near(Fault::new(&criterion.place, message).near(near));
    }
}

fn ranges(section: &Section, node: Option<&Node>, found: &mut Findings) {
    let integer = |property: Property| {
        let setting = section.setting(property)?;
        Some((setting.integer?, &setting.place))
    };
    if let Some((delta, place)) = integer(Property::TimeLockDelta) {
        let (least, most) = node.map_or(TIME_LOCK_RANGE, |node| {
            (node.time_lock_delta_range.0.into(), node.time_lock_delta_range.1.into())
        });
        if !(least..=most).contains(&delta) {
            let message = format!(
                "time_lock_delta {delta} is outside {least} to {most}; the node would reject it"
            );
            found.error(Fault::new(place, message));
        } else if node.is_none() && delta < 24 {
            found.warn(
                place,
                format!("time_lock_delta {delta}: LND 0.21 and newer require at least 24"),
            );
        }
    }
    if let Some((mode, place)) = integer(Property::BreakerMode)
        && !(0..=3).contains(&mode)
    {
        found.error(Fault::new(place, format!("cb_mode {mode} must be 0, 1, 2 or 3")));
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
            let percent = value > 1.0 && value <= 100.0;
            found.warn_near(fault.near(percent.then(|| (value / 100.0).to_string())));
        }
    }
    if let Some((value, place)) = float(Property::OnchainFeeBtc)
        && (value == 0.0 || !value.is_finite())
    {
        found.error(Fault::new(place, "onchain_fee_btc is not a valid amount"));
    }
}

/// Inbound fees above zero, and modes that do not exist.
fn inbound(section: &Section, node: Option<&Node>, found: &mut Findings) {
    for property in [Property::InboundFee, Property::InboundBaseFee] {
        let Some(setting) = section.setting(property) else { continue };
        if setting.integer.is_none_or(|fee| fee <= 0) {
            continue;
        }
        let name = property.name();
        let without = node.is_some_and(|node| node.lacks.contains(&Lack::InboundFees));
        match node.map(|node| node.accept_positive_inbound_fees || without) {
            Some(true) => {}
            Some(false) => {
                let message = format!("{name} is positive: this node rejects the whole update");
                found.error(Fault::new(&setting.place, message));
            }
            None => {
                let message = format!("{name} is positive: LND rejects it by default");
                found.warn(&setting.place, message);
            }
        }
    }
    if let Some(setting) = section.setting(Property::InboundMode) {
        let modes = crate::strategy::MODES;
        if !modes.contains(&setting.text.as_str()) {
            let message = format!("'{}' is not a valid value for inbound_mode", setting.text);
            let fault = Fault::new(&setting.place, message);
            found.error(fault.near(crate::names::nearest(&setting.text, modes)));
        }
    }
}

/// What the node's version cannot do.
fn too_old(section: &Section, node: &Node, found: &mut Findings) {
    let version = crate::facts::version(&node.version);
    let older = |major, minor| version.is_none_or(|version| version < (major, minor, 0));
    let strategy = section.strategy.as_ref().and_then(|named| named.strategy);
    if !node.lacks.is_empty() {
        return lacking(section, strategy, node, found);
    }
    if strategy == Some(Strategy::Disable) && older(0, 13) {
        let place = section.setting(Property::Strategy).map_or(&section.place, |it| &it.place);
        let message = format!("strategy disable needs LND 0.13; this node is {}", node.version);
        found.error(Fault::new(place, message));
    }
    for property in [Property::InboundFee, Property::InboundBaseFee, Property::InboundLevel] {
        if let Some(setting) = section.setting(property).filter(|_| older(0, 18)) {
            let name = property.name();
            let message = format!("{name} needs LND 0.18; this node is {}", node.version);
            found.warn(&setting.place, message);
        }
    }
}

/// What a node of this kind does not have.
fn lacking(section: &Section, strategy: Option<Strategy>, node: &Node, found: &mut Findings) {
    let lacks = |lack: Lack| node.lacks.contains(&lack);
    if strategy == Some(Strategy::Disable) && lacks(Lack::Switch) {
        let place = section.setting(Property::Strategy).map_or(&section.place, |it| &it.place);
        let message = "strategy disable: this node cannot disable a channel";
        found.error(Fault::new(place, message));
    }
    let inbound = [Property::InboundFee, Property::InboundBaseFee, Property::InboundLevel];
    let inbound = inbound.map(|property| (property, Lack::InboundFees, "no inbound fees"));
    let delta = (Property::TimeLockDelta, Lack::TimeLockDelta, "one delta for all channels");
    for (property, _, why) in inbound.into_iter().chain([delta]).filter(|it| lacks(it.1)) {
        if let Some(setting) = section.setting(property) {
            let message = format!("{} is ignored: this node has {why}", property.name());
            found.warn(&setting.place, message);
        }
    }
}

/// The entries of a section's lists of ids: where they stand, and whether they are channels.
fn listed(section: &Section) -> impl Iterator<Item = (&str, &Place, bool)> {
    let criteria = section.tests.iter().flat_map(|test| &test.criteria);
    let lists =
        criteria.filter(|it| matches!(quantity(it), Some(Quantity::ChannelId | Quantity::NodeId)));
    lists.flat_map(|list| {
        let channels = quantity(list) == Some(Quantity::ChannelId);
        // A comma behind the last entry does no harm.
        let items = items(&list.text).filter(move |item| !item.is_empty() || list.text.is_empty());
        items.map(move |item| (item, &list.place, channels))
    })
}

/// Lists whose entries are not what they seem, in the rule file and in the files it names.
pub(super) fn lists(section: &Section, read: &mut ReadFile<'_>, found: &mut Findings) {
    lists_in_place(section, found);
    for (item, _, channels) in listed(section) {
        if let Some(name) = file_name(item) {
            list_file(&name, channels, read, found);
        }
    }
}

/// The same in the rule file alone.
pub(super) fn lists_in_place(section: &Section, found: &mut Findings) {
    for (item, place, channels) in listed(section).filter(|it| file_name(it.0).is_none()) {
        let keys = item.split(number::is_space).filter(|word| is_node(word)).count();
        if item.contains(number::is_space) && (channels || keys != 1) {
            found.warn(
                place,
                format!("'{}' is read as one entry; check for a missing comma", shown(item)),
            );
        } else if !channels && !is_node(item) {
            let file = item.contains('/') || item.ends_with(".list") || item.ends_with(".txt");
            let fault = Fault::new(place, format!("never matches: {}", no_key(item)));
            found.warn_near(fault.near(file.then(|| format!("file://{}", shown(item)))));
        }
    }
}

/// `strategy =` and nothing behind it.
pub(super) fn no_strategy(section: &Section, found: &mut Findings) {
    if let Some(setting) = section.setting(Property::Strategy).filter(|it| it.text.is_empty()) {
        found.warn(
            &setting.place,
            format!("strategy is empty, so [{}] has no effect", section.name),
        );
    }
}

fn list_file(name: &str, channels: bool, read: &mut ReadFile<'_>, found: &mut Findings) {
    // A file that cannot be read is already found.
    let Ok(text) = read(name) else { return };
    if list_entries(&text).next().is_none() {
        found.warn(&Place { file: name.into(), line: 1, column: 1 }, "the list is empty");
    }
    for (line, entry) in list_entries(&text) {
        let sound = if channels { scid::parse(entry).is_some() } else { is_node(entry) };
        if !sound {
            let place = Place { file: name.into(), line, column: 1 };
            let why = if channels { no_channel_id(entry) } else { no_key(entry) };
            found.warn(&place, format!("ignored: {why}"));
        }
    }
}

fn is_node(text: &str) -> bool {
    text.len() == 66 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The start of an entry: two keys fit.
fn shown(entry: &str) -> String {
    entry.chars().take(140).collect()
}
