//! The tables of properties and strategies that a rule file may use. Criteria are in `criteria`.
//!
//! Evaluation, the linter and the test of the manual all read these tables, so each name is defined
//! once.

use crate::learning_start::LearningStart;

macro_rules! properties {
    ($($variant:ident $name:literal $kind:ident $origin:ident),* $(,)?) => {
        /// A key that sets a value, as opposed to a criterion.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Property {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl Property {
            /// All properties, in the order of [`Self::number`].
            pub const ALL: &'static [Property] = &[$(Property::$variant,)*];

            /// The key in a rule file.
            pub const fn name(self) -> &'static str {
                match self { $(Property::$variant => $name,)* }
            }

            /// The type of the value.
            pub const fn kind(self) -> Kind {
                match self { $(Property::$variant => Kind::$kind,)* }
            }

            /// Whether charge-lnd has it too.
            pub const fn origin(self) -> Origin {
                match self { $(Property::$variant => Origin::$origin,)* }
            }
        }
    };
}

/// The type of a property's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An integer.
    Integer,
    /// A fraction.
    Float,
    /// true, yes, on, 1, false, no, off or 0.
    Flag,
    /// A duration: seconds, or a number followed by s, m, h or d.
    Span,
    /// Any text.
    Text,
}

/// The program that introduced a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// charge-lnd has it.
    Original,
    /// DEBAL adds it.
    Superset,
}

properties! {
    Strategy "strategy" Text Original,
    BaseFee "base_fee_msat" Integer Original,
    Fee "fee_ppm" Integer Original,
    InboundBaseFee "inbound_base_fee_msat" Integer Original,
    InboundFee "inbound_fee_ppm" Integer Original,
    InboundLevel "inbound_level_ppm" Integer Original,
    MinFee "min_fee_ppm" Integer Original,
    MaxFee "max_fee_ppm" Integer Original,
    MinFeeDelta "min_fee_ppm_delta" Integer Original,
    MinInboundFeeDelta "min_inbound_fee_ppm_delta" Integer Original,
    SumPeerChannels "sum_peer_chans" Flag Original,
    CostFactor "cost_factor" Float Original,
    OnchainFeeBtc "onchain_fee_btc" Float Original,
    OnchainFeeBlocks "onchain_fee_numblocks" Integer Original,
    ConfigFile "config_file" Text Original,
    MinHtlc "min_htlc_msat" Integer Original,
    MaxHtlc "max_htlc_msat" Integer Original,
    MaxHtlcRatio "max_htlc_msat_ratio" Float Original,
    TimeLockDelta "time_lock_delta" Integer Original,
    BreakerHourlyRate "cb_max_hourly_rate" Integer Original,
    BreakerPending "cb_max_pending" Integer Original,
    BreakerMode "cb_mode" Integer Original,
    BreakerClear "cb_clear_limit" Flag Original,
    Priority "priority" Integer Superset,
    Final "final" Flag Superset,
    Enabled "enabled" Flag Superset,
    InboundMode "inbound_mode" Text Superset,
    MinInboundFee "min_inbound_fee_ppm" Integer Superset,
    MaxInboundFee "max_inbound_fee_ppm" Integer Superset,
    MaxFeeStep "max_fee_ppm_step" Integer Superset,
    FlowPeriod "flow_period" Span Superset,
    TrialMinHours "trial_min_hours" Float Superset,
    TrialMinForwards "trial_min_forwards" Integer Superset,
    LearningEnabled "learning_enabled" Flag Superset,
    EnableAutoRollback "enable_auto_rollback" Flag Superset,
    RollbackThreshold "rollback_threshold" Float Superset,
}

impl Property {
    /// The number of properties.
    pub const COUNT: usize = Property::ALL.len();

    /// Looks up a property by its key.
    pub fn of(name: &str) -> Option<Property> {
        Property::ALL.iter().copied().find(|property| property.name() == name)
    }

    /// The index in [`Self::ALL`].
    pub const fn number(self) -> usize {
        self as usize
    }
}

/// All keys that are not criteria.
pub(crate) fn setting_keys<'a>() -> impl Iterator<Item = &'a str> {
    Property::ALL.iter().map(|property| property.name()).chain([LearningStart::KEY])
}

pub(crate) fn is_setting(key: &str) -> bool {
    setting_keys().any(|known| known == key)
}

macro_rules! strategies {
    ($($variant:ident $name:literal $origin:ident),* $(,)?) => {
        /// The method by which a section computes its fees.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Strategy {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl Strategy {
            /// All strategies.
            pub const ALL: &'static [Strategy] = &[$(Strategy::$variant,)*];

            /// The name in a rule file, which is case-sensitive.
            pub const fn name(self) -> &'static str {
                match self { $(Strategy::$variant => $name,)* }
            }

            /// Whether charge-lnd has it too.
            pub const fn origin(self) -> Origin {
                match self { $(Strategy::$variant => Origin::$origin,)* }
            }
        }
    };
}

strategies! {
    Ignore "ignore" Original,
    IgnoreFees "ignore_fees" Original,
    Static "static" Original,
    Proportional "proportional" Original,
    MatchPeer "match_peer" Original,
    Cost "cost" Original,
    OnchainFee "onchain_fee" Original,
    UseConfig "use_config" Original,
    Disable "disable" Original,
    BalanceBased "balance_based" Superset,
    FlowBased "flow_based" Superset,
    InboundDiscount "inbound_discount" Superset,
    RevenueMax "revenue_max" Superset,
    CostRecovery "cost_recovery" Superset,
}

impl Strategy {
    /// Looks up a strategy by its name.
    pub fn of(name: &str) -> Option<Strategy> {
        Strategy::ALL.iter().copied().find(|strategy| strategy.name() == name)
    }
}

/// The score, from 0 to 1, that a name needs to be suggested.
const MIN_SIMILARITY: f64 = 0.8;

/// The valid name that is most similar to `name`, if any is similar enough. Case, full-width
/// letters and surrounding punctuation are ignored.
pub(crate) fn nearest<'a>(name: &str, valid: impl IntoIterator<Item = &'a str>) -> Option<String> {
    // Such a long name is not a typing error, and comparing it would take seconds.
    if name.len() > 200 {
        return None;
    }

    let to_half_width = |letter: char| match u32::from(letter) {
        wide @ 0xff01..=0xff5e => char::from_u32(wide - 0xfee0).unwrap_or(letter),
        _ => letter,
    };
    let normalized: String = name.chars().map(to_half_width).flat_map(char::to_lowercase).collect();
    let normalized = normalized.trim_matches(|c: char| !c.is_alphanumeric());

    // Jaro-Winkler rewards a common prefix, and Damerau-Levenshtein counts edits. A name that
    // equals the candidate's first word is always similar enough.
    let score = |candidate: &str| {
        let edit_score = strsim::normalized_damerau_levenshtein(normalized, candidate);
        let mean = (strsim::jaro_winkler(normalized, candidate) + edit_score) / 2.0;
        let rest = candidate.strip_prefix(normalized).filter(|_| normalized.len() > 2);
        if rest.is_some_and(|rest| rest.starts_with('_')) { mean.max(MIN_SIMILARITY) } else { mean }
    };

    let (best_score, best) = valid
        .into_iter()
        .map(|candidate| (score(candidate), candidate))
        .max_by(|one, other| one.0.total_cmp(&other.0))?;
    (best_score >= MIN_SIMILARITY).then(|| best.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_found_and_nonsense_has_none() {
        let valid = || Strategy::ALL.iter().map(|strategy| strategy.name());
        assert_eq!(nearest("proportionnal", valid()).as_deref(), Some("proportional"));
        assert_eq!(nearest("Static", valid()).as_deref(), Some("static"));
        assert_eq!(nearest("\"STATIC\".", valid()).as_deref(), Some("static"));
        assert_eq!(nearest("\u{ff53}tatic", valid()).as_deref(), Some("static"));
        assert_eq!(nearest("revenue", valid()).as_deref(), Some("revenue_max"));
        assert_eq!(nearest("teleport", valid()), None);
    }

    #[test]
    fn every_name_leads_back_to_its_property() {
        for (number, property) in Property::ALL.iter().enumerate() {
            assert_eq!(Property::of(property.name()), Some(*property));
            assert_eq!(property.number(), number);
        }
    }
}
