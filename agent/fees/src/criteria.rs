//! The criteria that a channel must meet for a section to apply: their table, and their parsing.
//!
//! Within a namespace, criteria are evaluated in the order of the table. That is charge-lnd's
//! order, and it matters because an invalid value after an unmet criterion is never read. A
//! criterion that cannot be evaluated is neither met nor unmet: it is an error, and the channel
//! stays unchanged.

mod judge;
mod list;
mod operand;

pub(crate) use judge::{
    Actual, ChannelContext, DEFAULT_ACTIVITY_PERIOD_S, DEFAULT_CONFIRMATION_TARGET, Outcome, Unmet,
};
pub use list::ReadFile;
pub(crate) use list::file_name;
pub(crate) use list::{Files, list_entries};
pub(crate) use operand::{
    Operand, explain_invalid_channel_id, explain_invalid_key, items, quoted_items,
};

use crate::fault::{Fault, Place};
use crate::ini::Entry;
use crate::names::{Origin, nearest};

/// The stage of the `chan.*` criteria that count forwards in the activity period.
pub(crate) const ACTIVITY_STAGE: u8 = 3;

/// The part of a criterion's key before the first dot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Namespace {
    /// `chan.*`.
    Chan,
    /// `node.*`, which describes the peer.
    Node,
    /// `onchain.*`.
    Onchain,
    /// Any of the namespaces that DEBAL adds.
    Superset,
}

/// How a quantity is compared with the operand; bounds are inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    /// At least the operand.
    Min,
    /// At most the operand.
    Max,
    /// Equal to the operand, or one of its entries.
    Is,
    /// Not a comparison, but a parameter of other criteria, such as a period.
    Parameter,
}

/// The value of a channel that a criterion compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[rustfmt::skip]
pub(crate) enum Quantity {
    ChannelId, Initiator, Private, Ratio, Capacity, Local, Remote,
    PeerBaseFee, PeerFee, PeerDisabled, Age, ActivityPeriod, IgnoreAge,
    HtlcsIn, HtlcsOut, SatsIn, SatsOut, HtlcsRatio, SatsRatio, PendingCount, NextExpiry,
    Active, AgeDays,
    NodeId, NodeChannels, NodeCapacity, NodeAlias,
    SharedRatioActive, SharedRatioInactive, SharedRatio, SharedActive, SharedInactive,
    SharedCapacityActive, SharedCapacityInactive,
    Synced, ConfTarget, FeeRate,
    Level, LevelPeriod, Flow, Revenue, Failed, Missed, Alternatives, FeeRatio, TimeOfDay, DayOfWeek,
}

/// A row of the table of criteria.
#[derive(Debug)]
pub(crate) struct Definition {
    /// The whole key; `*` stands for a window such as `7d`.
    pub name: &'static str,
    pub namespace: Namespace,
    /// The criterion's stage within its namespace. A stage can have a precondition, such as that
    /// the channel is in the graph, which `ChannelContext::enter_stage` checks first.
    pub stage: u8,
    pub bound: Bound,
    pub quantity: Quantity,
    /// The type of the criterion's value.
    pub kind: operand::Kind,
    /// Whether charge-lnd has it too.
    pub origin: Origin,
}

macro_rules! definitions {
    ($($name:literal $namespace:ident $stage:literal $bound:ident $quantity:ident $kind:ident
        $origin:ident),* $(,)?) => {
        /// All criteria, in the order of evaluation.
        pub(crate) const DEFINITIONS: &[Definition] = &[$(Definition {
            name: $name,
            namespace: Namespace::$namespace,
            stage: $stage,
            bound: Bound::$bound,
            quantity: Quantity::$quantity,
            kind: operand::Kind::$kind,
            origin: Origin::$origin,
        },)*];
    };
}

definitions! {
    // The columns are the fields of `Definition`: name, namespace, stage, bound, quantity, kind and
    // origin.
    "chan.id" Chan 0 Is ChannelId ChannelIds Original,
    "chan.initiator" Chan 0 Is Initiator Flag Original,
    "chan.private" Chan 0 Is Private Flag Original,
    "chan.max_ratio" Chan 1 Max Ratio Float Original,
    "chan.min_ratio" Chan 1 Min Ratio Float Original,
    "chan.max_capacity" Chan 1 Max Capacity Integer Original,
    "chan.min_capacity" Chan 1 Min Capacity Integer Original,
    "chan.max_local_balance" Chan 1 Max Local Integer Original,
    "chan.min_local_balance" Chan 1 Min Local Integer Original,
    "chan.max_remote_balance" Chan 1 Max Remote Integer Original,
    "chan.min_remote_balance" Chan 1 Min Remote Integer Original,
    "chan.min_base_fee_msat" Chan 2 Min PeerBaseFee Integer Original,
    "chan.max_base_fee_msat" Chan 2 Max PeerBaseFee Integer Original,
    "chan.min_fee_ppm" Chan 2 Min PeerFee Integer Original,
    "chan.max_fee_ppm" Chan 2 Max PeerFee Integer Original,
    "chan.disabled" Chan 2 Is PeerDisabled Flag Original,
    "chan.min_age" Chan 2 Min Age Integer Original,
    "chan.max_age" Chan 2 Max Age Integer Original,
    "chan.activity_period" Chan 3 Parameter ActivityPeriod Seconds Original,
    "chan.activity_period_ignore_channel_age" Chan 3 Parameter IgnoreAge Flag Original,
    "chan.max_htlcs_in" Chan 3 Max HtlcsIn Integer Original,
    "chan.min_htlcs_in" Chan 3 Min HtlcsIn Integer Original,
    "chan.max_htlcs_out" Chan 3 Max HtlcsOut Integer Original,
    "chan.min_htlcs_out" Chan 3 Min HtlcsOut Integer Original,
    "chan.max_sats_in" Chan 3 Max SatsIn Integer Original,
    "chan.min_sats_in" Chan 3 Min SatsIn Integer Original,
    "chan.max_sats_out" Chan 3 Max SatsOut Integer Original,
    "chan.min_sats_out" Chan 3 Min SatsOut Integer Original,
    "chan.max_htlcs_ratio" Chan 3 Max HtlcsRatio Float Original,
    "chan.min_htlcs_ratio" Chan 3 Min HtlcsRatio Float Original,
    "chan.max_sats_ratio" Chan 3 Max SatsRatio Float Original,
    "chan.min_sats_ratio" Chan 3 Min SatsRatio Float Original,
    "chan.min_count_pending_htlcs" Chan 4 Min PendingCount Integer Original,
    "chan.max_count_pending_htlcs" Chan 4 Max PendingCount Integer Original,
    "chan.min_next_pending_htlc_expiry" Chan 4 Min NextExpiry Integer Original,
    "chan.max_next_pending_htlc_expiry" Chan 4 Max NextExpiry Integer Original,
    "chan.active" Chan 4 Is Active Flag Superset,
    "chan.min_age_days" Chan 4 Min AgeDays Float Superset,
    "chan.max_age_days" Chan 4 Max AgeDays Float Superset,
    "node.id" Node 0 Is NodeId NodeIds Original,
    "node.min_channels" Node 1 Min NodeChannels Integer Original,
    "node.max_channels" Node 1 Max NodeChannels Integer Original,
    "node.min_capacity" Node 1 Min NodeCapacity Integer Original,
    "node.max_capacity" Node 1 Max NodeCapacity Integer Original,
    "node.alias" Node 1 Is NodeAlias Texts Superset,
    "node.max_shared_ratio_active" Node 2 Max SharedRatioActive Float Original,
    "node.min_shared_ratio_active" Node 2 Min SharedRatioActive Float Original,
    "node.max_shared_ratio_inactive" Node 2 Max SharedRatioInactive Float Original,
    "node.min_shared_ratio_inactive" Node 2 Min SharedRatioInactive Float Original,
    "node.max_shared_ratio" Node 2 Max SharedRatio Float Original,
    "node.min_shared_ratio" Node 2 Min SharedRatio Float Original,
    "node.max_shared_channels_active" Node 2 Max SharedActive Integer Original,
    "node.min_shared_channels_active" Node 2 Min SharedActive Integer Original,
    "node.max_shared_channels_inactive" Node 2 Max SharedInactive Integer Original,
    "node.min_shared_channels_inactive" Node 2 Min SharedInactive Integer Original,
    "node.max_shared_capacity_active" Node 2 Max SharedCapacityActive Integer Original,
    "node.min_shared_capacity_active" Node 2 Min SharedCapacityActive Integer Original,
    "node.max_shared_capacity_inactive" Node 2 Max SharedCapacityInactive Integer Original,
    "node.min_shared_capacity_inactive" Node 2 Min SharedCapacityInactive Integer Original,
    "onchain.synced_to_chain" Onchain 0 Is Synced Flag Original,
    "onchain.conf_target" Onchain 1 Parameter ConfTarget Integer Original,
    "onchain.max_fee_rate" Onchain 1 Max FeeRate Float Original,
    "onchain.min_fee_rate" Onchain 1 Min FeeRate Float Original,
    "activity.level" Superset 0 Is Level Levels Superset,
    "activity.period" Superset 0 Parameter LevelPeriod Seconds Superset,
    "flow.*.min" Superset 0 Min Flow Msat Superset,
    "flow.*.max" Superset 0 Max Flow Msat Superset,
    "revenue.*.min" Superset 0 Min Revenue Msat Superset,
    "revenue.*.max" Superset 0 Max Revenue Msat Superset,
    "failed.*.min" Superset 0 Min Failed Integer Superset,
    "failed.*.max" Superset 0 Max Failed Integer Superset,
    "missed.*.min" Superset 0 Min Missed Msat Superset,
    "missed.*.max" Superset 0 Max Missed Msat Superset,
    "network.min_alternatives" Superset 0 Min Alternatives Integer Superset,
    "network.max_alternatives" Superset 0 Max Alternatives Integer Superset,
    "peer.fee_ratio.min" Superset 0 Min FeeRatio Float Superset,
    "peer.fee_ratio.max" Superset 0 Max FeeRatio Float Superset,
    "time.of_day" Superset 0 Is TimeOfDay Clock Superset,
    "time.day_of_week" Superset 0 Is DayOfWeek Days Superset,
}

impl Definition {
    /// Returns a key's index in [`DEFINITIONS`], and its window in seconds if it has one.
    pub fn of(key: &str) -> Option<(usize, Option<i128>)> {
        let found = DEFINITIONS.iter().position(|definition| definition.name == key);
        if let Some(found) = found {
            return Some((found, None));
        }

        let (namespace, rest) = key.split_once('.')?;
        let (window, bound) = rest.split_once('.')?;
        let seconds = match window.as_bytes() {
            [digits @ .., b'd' | b'h'] if digits.iter().all(u8::is_ascii_digit) => {
                crate::number::seconds(window)?
            }
            _ => return None,
        };

        let found = DEFINITIONS.iter().position(|definition| {
            let mut parts = definition.name.split('.');
            (parts.next(), parts.next(), parts.next()) == (Some(namespace), Some("*"), Some(bound))
        })?;
        Some((found, Some(seconds)))
    }

    /// Whether charge-lnd accepts a key as known. Its check looks only at the first two components.
    fn is_accepted_by_charge_lnd(key: &str) -> bool {
        let mut parts = key.split('.');
        let prefix = (parts.next(), parts.next());
        let mut originals = DEFINITIONS.iter().filter(|found| found.origin == Origin::Original);
        originals.any(|definition| {
            let mut parts = definition.name.split('.');
            (parts.next(), parts.next()) == prefix
        })
    }
}

/// A criterion as it appears in a section, with its value.
#[derive(Debug)]
pub(crate) struct Criterion {
    pub definition_index: usize,
    /// The window in seconds, for a key such as `flow.7d.min`.
    pub window: Option<i128>,
    /// The key as written.
    pub key: String,
    /// The value, with its references expanded.
    pub text: String,
    /// The inline comment after the value.
    pub comment: Option<String>,
    /// The position of the value.
    pub place: Place,
    /// The parsed value.
    pub operand: Result<Operand, Fault>,
}

/// All criteria of one namespace in a section.
#[derive(Debug)]
pub(crate) struct CriteriaGroup {
    /// `None` for an unknown namespace.
    pub namespace: Option<Namespace>,
    /// The namespace as written.
    pub name: String,
    /// The group's first entry, at which errors of the whole group are reported.
    pub first: Entry,
    /// The error for the first unknown key, which makes the whole group fail.
    pub unknown: Option<Fault>,
    /// In the order of evaluation.
    pub criteria: Vec<Criterion>,
}

/// The set of keys that a rule file may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Only charge-lnd's keys. Others are rejected as charge-lnd rejects them.
    ChargeLnd,
    /// charge-lnd's keys and DEBAL's extensions.
    Debal,
}

pub(crate) fn definition(criterion: &Criterion) -> Option<&'static Definition> {
    DEFINITIONS.get(criterion.definition_index)
}

pub(crate) fn quantity(criterion: &Criterion) -> Option<Quantity> {
    definition(criterion).map(|definition| definition.quantity)
}

/// Groups a section's criteria by namespace, in the order in which the namespaces first appear.
/// `value` returns an entry's value with its references expanded.
pub(crate) fn group_criteria<'a>(
    entries: impl Iterator<Item = &'a Entry>,
    dialect: Dialect,
    value: &dyn Fn(&Entry) -> Result<String, Fault>,
    files: &mut Files<'_>,
) -> Vec<CriteriaGroup> {
    let mut groups: Vec<CriteriaGroup> = Vec::new();
    for entry in entries {
        let Some((name, _)) = entry.key.split_once('.') else { continue };
        let known = groups.iter().position(|group| group.name == name);
        let index = known.unwrap_or(groups.len());
        if known.is_none() {
            groups.push(CriteriaGroup {
                namespace: namespace(name, dialect),
                name: name.to_owned(),
                first: entry.clone(),
                unknown: None,
                criteria: Vec::new(),
            });
        }
        if let Some(group) = groups.get_mut(index) {
            group.add(entry, dialect, value, files);
        }
    }

    for group in &mut groups {
        // The sort is stable, so two windows of one criterion stay in file order.
        group.criteria.sort_by_key(|criterion| criterion.definition_index);
    }
    groups
}

impl CriteriaGroup {
    /// Parses an entry and adds it as a criterion, or records it as the first unknown key.
    fn add(
        &mut self,
        entry: &Entry,
        dialect: Dialect,
        value: &dyn Fn(&Entry) -> Result<String, Fault>,
        files: &mut Files<'_>,
    ) {
        let definition = Definition::of(&entry.key);
        let is_charge_lnd_key = |index: usize| {
            DEFINITIONS.get(index).is_some_and(|found| found.origin == Origin::Original)
        };

        match definition {
            Some((index, window)) if dialect == Dialect::Debal || is_charge_lnd_key(index) => {
                let text = if files.value_bytes > crate::limits::ALL_VALUES_MAX_BYTES {
                    let message = "the criteria expand to over 32 MiB; put long lists in files";
                    Err(Fault::new(&entry.place, message))
                } else {
                    value(entry)
                };
                files.value_bytes += text.as_ref().map_or(0, String::len);

                let kind = DEFINITIONS.get(index).map(|found| found.kind);
                let operand = match (&text, kind) {
                    (Ok(text), Some(kind)) => Operand::read(kind, text, entry, files),
                    (Err(fault), _) => Err(fault.clone()),
                    (_, None) => Err(Fault::new(&entry.place, "unknown criterion")),
                };

                let text = text.unwrap_or_default();
                let key = entry.key.clone();
                let place = entry.value_place.clone();
                let comment = entry.comments.first().map(|comment| comment.text.clone());
                let criterion = Criterion {
                    definition_index: index,
                    window,
                    key,
                    text,
                    comment,
                    place,
                    operand,
                };
                self.criteria.push(criterion);
            }
            // A key that only begins like a known one. charge-lnd accepts it, but never reads it.
            _ if Definition::is_accepted_by_charge_lnd(&entry.key) => {}
            _ if self.unknown.is_none() => self.unknown = Some(unknown_key(entry)),
            _ => {}
        }
    }
}

/// Looks up a namespace among those that the dialect has.
fn namespace(name: &str, dialect: Dialect) -> Option<Namespace> {
    let found = DEFINITIONS.iter().find(|definition| {
        definition.name.split('.').next() == Some(name)
            && (dialect == Dialect::Debal || definition.namespace != Namespace::Superset)
    });
    found.map(|definition| definition.namespace)
}

/// The error for a key that is not a criterion in the file's dialect.
pub(crate) fn unknown_key(entry: &Entry) -> Fault {
    if Definition::of(&entry.key).is_some() {
        let message = format!(
            "{} is a DEBAL extension, but this file is read as charge-lnd's; add the line '# \
             dialect: debal' to enable it",
            entry.key
        );
        return Fault::new(&entry.place, message);
    }

    let near = suggest(&entry.key);
    let is_old_name = OLD_NAMES.iter().any(|(old_name, _)| *old_name == entry.key);
    let why = if is_old_name { ", although charge-lnd's first README lists it" } else { "" };
    Fault::new(&entry.place, format!("{} is not a criterion{why}", entry.key)).near(near)
}

/// Names from charge-lnd's first README and from lnflow, with their equivalents here.
const OLD_NAMES: [(&str, &str); 4] = [
    ("node.min_sats", "node.min_capacity"),
    ("node.max_sats", "node.max_capacity"),
    ("time_of_day", "time.of_day"),
    ("day_of_week", "time.day_of_week"),
];

/// Suggests a replacement for an unknown key: the same word in the correct namespace, or else the
/// most similar key.
pub(crate) fn suggest(key: &str) -> Option<String> {
    if let Some((_, name)) = OLD_NAMES.iter().find(|(old_name, _)| *old_name == key) {
        return Some((*name).to_owned());
    }

    let word = key.split_once('.').map_or(key, |(_, word)| word);
    let criteria = || DEFINITIONS.iter().map(|definition| definition.name);
    let without_namespace =
        |name: &'static str| name.split_once('.').map_or(name, |(_, word)| word);
    let same_word: Vec<&str> =
        criteria().filter(|name| without_namespace(name) == word).take(2).collect();
    if !same_word.is_empty() {
        return Some(same_word.join(" or "));
    }

    if crate::names::is_setting(word) {
        return Some(word.to_owned());
    }

    let properties = crate::names::setting_keys();
    let whole = nearest(key, criteria().chain(properties));
    // If no whole key is similar, try the end of a key in the same namespace, such as `ratio` for
    // `min_ratio`, and then the words without their namespaces.
    let namespace = key.split_once('.').map(|(namespace, _)| namespace);
    let ends_with_word = |name: &&str| {
        namespace.is_some_and(|namespace| {
            name.starts_with(namespace) && name.ends_with(&format!("_{word}"))
        })
    };
    whole.or_else(|| criteria().find(ends_with_word).map(str::to_owned)).or_else(|| {
        let near = nearest(word, criteria().map(without_namespace))?;
        criteria().find(|name| without_namespace(name) == near).map(str::to_owned)
    })
}
