//! Derives the agent's limits and targets, for the node and for single channels, from the settings
//! of another rebalancer ("the tool").
//!
//! The tool's settings have already been translated into `debal rebalance` commands. Where several
//! commands set the same limit, the strictest value applies.

use crate::config::table::share_text;
use crate::import::commands::{Command, all_found};
use crate::import::order::{Goal, Rebalance, UNKNOWN_CHANNEL, share};
use crate::import::write::File;
use std::collections::BTreeMap;

pub(crate) const PERCENT_PPM: u64 = 10_000;
const WHOLE_PPM: u64 = 1_000_000;
/// The agent's default target, which an import never raises.
const TARGET_PPM: u64 = 500_000;
/// The lowest node-wide floor that an import sets. A lower one would also let a group's cycles take
/// more than they do by default.
const LOWEST_GENERAL_FLOOR_PPM: u64 = 300_000;
/// The values of a switch.
const ON: u64 = 1;
const OFF: u64 = 0;

/// A setting of the agent. Shares are in millionths, and a switch is 0 or 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Managed,
    NeverSource,
    NeverTarget,
    Target,
    DeadBand,
    Floor,
    FeeMaxPpm,
    FeeRatio,
    MinPaymentSat,
    MinAgeBlocks,
}

impl Key {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Managed => "managed",
            Self::NeverSource => "never_source",
            Self::NeverTarget => "never_target",
            Self::Target => "target",
            Self::DeadBand => "dead_band",
            Self::Floor => "floor",
            Self::FeeMaxPpm => "fee_max_ppm",
            Self::FeeRatio => "fee_ratio",
            Self::MinPaymentSat => "min_payment_sat",
            Self::MinAgeBlocks => "min_age_blocks",
        }
    }

    /// The table of `debal.toml` in which this key is set for the whole node.
    pub(crate) const fn general_table(self) -> &'static str {
        match self {
            Self::FeeMaxPpm => "caps",
            Self::Target | Self::DeadBand => "policy",
            _ => "rebalancing",
        }
    }

    /// Returns whichever of two values allows less rebalancing.
    pub(crate) fn stricter(self, a: u64, b: u64) -> u64 {
        match self {
            Self::Managed | Self::Target | Self::FeeMaxPpm | Self::FeeRatio => a.min(b),
            _ => a.max(b),
        }
    }

    /// The value in TOML's syntax.
    pub(crate) fn literal(self, value: u64) -> String {
        match self {
            Self::Managed | Self::NeverSource | Self::NeverTarget => (value > 0).to_string(),
            Self::Target | Self::Floor
                if value < WHOLE_PPM && value.is_multiple_of(PERCENT_PPM) =>
            {
                share(value / PERCENT_PPM)
            }
            Self::Target | Self::Floor | Self::DeadBand | Self::FeeRatio => share_text(value),
            Self::FeeMaxPpm => value.min(WHOLE_PPM).to_string(),
            Self::MinPaymentSat | Self::MinAgeBlocks => value.to_string(),
        }
    }
}

/// The values of the node, or of one channel or peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Values(pub(crate) BTreeMap<Key, u64>);

impl Values {
    /// Sets a key, unless it has a stricter value already.
    pub(crate) fn restrict(&mut self, key: Key, value: Option<u64>) {
        let Some(value) = value else { return };
        let current = self.0.entry(key).or_insert(value);
        *current = key.stricter(*current, value);
    }

    /// Sets the limits that a command has for the channels that it takes from.
    fn restrict_source(&mut self, rebalance: &Rebalance) {
        self.restrict(Key::Floor, rebalance.floor.map(|percent| percent * PERCENT_PPM));
    }

    /// Sets the limits that a command has for the channels that it refills.
    fn restrict_price(&mut self, rebalance: &Rebalance) {
        self.restrict(Key::FeeMaxPpm, rebalance.tool_max_ppm.or(rebalance.max_ppm));
        self.restrict(Key::FeeRatio, rebalance.fee_ratio);
    }

    /// Sets a channel's target and dead band. The agent enforces a channel's own target, so it gets
    /// one only if the other tool also refilled it to a share of its capacity.
    fn restrict_target(&mut self, rebalance: &Rebalance) {
        let (Some(Goal::Share(percent)), None) = (rebalance.goal, rebalance.ceiling_sat) else {
            return;
        };

        // The tool starts a payment while the balance is below `begin_ppm`, and that payment can
        // take it up to `end_ppm`. A target at `end_ppm`, with a dead band that reaches down to
        // `begin_ppm`, makes the agent do the same.
        let begin_ppm = percent.min(rebalance.ceiling.unwrap_or(percent)) * PERCENT_PPM;
        let end_ppm = begin_ppm.saturating_add(rebalance.overshoot_ppm).min(WHOLE_PPM);
        self.restrict(Key::Target, Some(end_ppm));
        self.restrict(Key::DeadBand, Some(end_ppm - begin_ppm));
    }
}

/// All that an import sets, apart from the node and the mode.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// For the channels that the tool does not name.
    pub(crate) general: Values,
    /// By channel id or public key.
    pub(crate) named: BTreeMap<String, Values>,
}

/// The table of `debal.toml` for an id: `peers` for a public key, which has 66 hex digits, and
/// `channels` for a channel id.
pub(crate) const fn table_of(id: &str) -> &'static str {
    if id.len() == 66 { "peers" } else { "channels" }
}

impl Limits {
    pub(crate) fn new(files: &[File], commands: &[Command]) -> Self {
        let mut limits = Self::default();
        for found in all_found(files) {
            let shared = &found.shared;
            limits.exclude(&shared.never_source, &shared.never_target, &shared.avoid);
            for (key, value) in &shared.general.0 {
                limits.general.restrict(*key, Some(*value));
            }
        }
        for Command { rebalance, .. } in commands {
            limits.add(rebalance);
        }

        // Without a general limit, the other channels would get the agent's default.
        let highest_ppm = commands.iter().filter_map(|command| command.rebalance.max_ppm).max();
        let general = &mut limits.general.0;
        if let Some(ppm) = highest_ppm {
            general.entry(Key::FeeMaxPpm).or_insert(ppm);
        }
        general.entry(Key::Floor).and_modify(|ppm| *ppm = LOWEST_GENERAL_FLOOR_PPM.max(*ppm));

        limits.named.retain(|_, values| !values.0.is_empty());
        limits
    }

    fn add(&mut self, rebalance: &Rebalance) {
        self.exclude(&rebalance.not_from, &rebalance.not_to, &rebalance.avoid);
        self.general.restrict(Key::MinPaymentSat, rebalance.min_payment_sat);
        self.general.restrict(Key::MinAgeBlocks, rebalance.min_age_blocks);

        self.change(&rebalance.from, |values| values.restrict_source(rebalance));
        if rebalance.from.is_empty() {
            self.general.restrict_source(rebalance);
        }

        self.change(&rebalance.to, |values| {
            values.restrict_price(rebalance);
            values.restrict_target(rebalance);
        });
        if rebalance.to.is_empty() {
            self.general.restrict_price(rebalance);
            let ceiling_ppm = rebalance.ceiling.map(|percent| percent * PERCENT_PPM);
            self.general.restrict(Key::Target, ceiling_ppm.map(|ppm| ppm.min(TARGET_PPM)));
        }
    }

    fn exclude(&mut self, sources: &[String], targets: &[String], both: &[String]) {
        self.change(sources, |values| values.restrict(Key::NeverSource, Some(ON)));
        self.change(targets, |values| values.restrict(Key::NeverTarget, Some(ON)));
        self.change(both, |values| values.restrict(Key::Managed, Some(OFF)));
    }

    fn change(&mut self, ids: &[String], change: impl Fn(&mut Values)) {
        for id in ids.iter().filter(|id| *id != UNKNOWN_CHANNEL) {
            change(self.named.entry(id.clone()).or_default());
        }
    }
}
