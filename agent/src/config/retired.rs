//! The keys of protocol version 1. A configuration that still has them loads, with one warning.

use super::{Sources, raw};
use std::collections::BTreeSet;
use toml::de::DeValue;

const KEYS: [&str; 30] = [
    "genesis",
    "bootstrap",
    "policy.summary_bits",
    "caps.pair_cooldown_s",
    "deadlines.gap_ms",
    "deadlines.last_hop_ms",
    "deadlines.accept_ttl_ms",
    "deadlines.reveal_margin_ms",
    "deadlines.retry_ms",
    "payments.attempts",
    "payments.scores",
    "learning.policy",
    "learning.watch_epochs",
    "plan.mode",
    "plan.rounds",
    "lightning.settle",
    "lightning.find_peers",
    "lightning.exposure_sat",
    "lightning.exposure_share",
    "lightning.sat_blocks",
    "lightning.leg_min_sat",
    "swaps.enabled",
    "swaps.below",
    "swaps.max_sat",
    "swaps.max_fee_ppm",
    "swaps.fees_day_sat",
    "swaps.keep_sat",
    "fees.interval_s",
    "planner.max_hops",
    "planner.min_amount_sat",
];

/// The tables whose keys are all retired. `debal init --full` used to write their headers, so they
/// may be present even without keys.
const TABLES: [&str; 6] = ["deadlines", "payments", "learning", "plan", "planner", "swaps"];

/// Whether a key or a table is accepted and ignored.
pub(super) fn is_retired(name: &str) -> bool {
    KEYS.contains(&name) || TABLES.contains(&name)
}

/// Whether a variable sets a retired key. `suffix` is its name after `DEBAL_`.
pub(super) fn is_retired_variable(suffix: &str) -> bool {
    KEYS.iter().any(|key| key.replace('.', "_").eq_ignore_ascii_case(suffix))
}

/// The retired keys, tables and variables that the operator has written.
pub(super) fn written(sources: &Sources) -> BTreeSet<String> {
    let flags = sources.flags.iter().filter_map(|flag| flag.split_once('='));
    let flags = flags.map(|(key, _)| key.to_owned());
    let mut names: BTreeSet<String> = keys_in_file(sources).into_iter().chain(flags).collect();
    names.retain(|name| is_retired(name));

    let variables = sources.environment.iter().map(|(name, _)| name);
    names.extend(
        variables
            .filter(|name| name.strip_prefix("DEBAL_").is_some_and(is_retired_variable))
            .cloned(),
    );
    names
}

/// The keys in the file. A retired table is listed by its name, instead of by its keys. An invalid
/// file has no keys.
fn keys_in_file(sources: &Sources) -> Vec<String> {
    let Some(path) = &sources.file else { return Vec::new() };
    let text = raw::read(path).unwrap_or_default();
    let Ok(document) = raw::FileParser::new(path, &text).parse() else { return Vec::new() };

    let mut keys = Vec::new();
    for (name, value) in &document {
        let name = name.get_ref();
        match value.get_ref() {
            DeValue::Table(table) if !is_retired(name) => {
                keys.extend(table.keys().map(|key| format!("{name}.{}", key.get_ref())));
            }
            _ => keys.push(name.to_string()),
        }
    }
    keys
}
