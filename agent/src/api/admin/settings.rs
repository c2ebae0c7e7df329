//! The node-wide settings that the dashboard shows and saves. None of them is a path or a command.

use super::Admin;
use crate::api::history::Result;
use crate::config::{BUDGET, Changes, GOAL, MEMBERS, MODE, RingName, SettingsFile, notifications};
use crate::error::ApiError;
use debal_fees::learned::LearningStart;
use debal_liquidity::Mode;
use debal_liquidity::capacity::Role;
use debal_types::ChannelId;
use debal_web::Shown;
use serde_json::json;
use std::collections::BTreeMap;

pub(super) const RULES: &str = "fees.rules";
/// The limits whose lower values let the agent spend or offer less.
const LIMITS: [&str; 8] = [
    BUDGET,
    "caps.fees_day_sat",
    "caps.fees_hour_sat",
    "caps.fee_max_ppm",
    "rebalancing.fees_peer_sat",
    "rebalancing.payback_peer_sat",
    "rebalancing.payback_node_sat",
    "policy.lend_band",
];
/// The other writable keys. Except for the mode, changing one always needs the password.
const OTHER_KEYS: [&str; 5] = [MODE, GOAL, MEMBERS, Role::KEY, "policy.price_ppm"];
/// The keys that are only shown, to explain the terms of a group.
const READ_ONLY_KEYS: [&str; 5] = [
    RULES,
    "policy.target",
    "rebalancing.floor",
    "group.credit_member_sat",
    "group.credit_total_sat",
];

/// Orders the modes by how much they let the agent do; `None` for an unknown one.
fn mode_rank(mode: &str) -> Option<usize> {
    let mode = Mode::named(&mode.trim().to_ascii_lowercase())?;
    [Mode::Observe, Mode::Suggest, Mode::Act].iter().position(|known| *known == mode)
}

/// Whether a new value allows no more than the old one. Without an old one, that is unknown.
fn restricts(key: &str, old: Option<&str>, new: Option<&str>) -> bool {
    let Some((old, new)) = old.zip(new) else { return false };
    if key == MODE {
        return mode_rank(old).zip(mode_rank(new)).is_some_and(|(old, new)| new <= old);
    }
    // Only plain integers are compared. An amount such as 1.000 might be saved as a different
    // number, so it never counts as a restriction.
    let number = |text: &str| match key {
        "policy.lend_band" => crate::config::raw::share_ppm(text).map(u64::from),
        _ => text.parse::<u64>().ok(),
    };
    LIMITS.contains(&key) && number(old).zip(number(new)).is_some_and(|(old, new)| new <= old)
}

/// The entries that a pasted list would be saved as, for the confirmation.
pub(super) fn preview_members(text: &str) -> Result {
    let list = super::rings::read_list(text)?;
    Ok(json!({ "entries": list.entries(), "notes": list.notes }))
}

/// The changes that replace all settings of a notification service.
pub(super) fn service_changes(
    service: &str,
    mut fields: BTreeMap<String, String>,
) -> Result<Changes> {
    let prefix = format!("tell.{service}.");
    let change = |key: &&str| Some(((*key).to_owned(), fields.remove(key.strip_prefix(&prefix)?)));
    let changes: Changes = notifications::KEYS.iter().filter_map(change).collect();
    if changes.is_empty() || !fields.is_empty() {
        return Err(ApiError::invalid("unknown notification service or setting"));
    }
    Ok(changes)
}

impl Admin {
    pub(super) fn file(&self) -> &SettingsFile {
        self.manager.manual().settings_file()
    }

    pub(in crate::api) fn settings(&self) -> Result {
        let keys = LIMITS.into_iter().chain(OTHER_KEYS).chain(READ_ONLY_KEYS);
        let mut values = self.file().node_wide(keys)?;
        if let Some(rules) = values.get_mut(RULES) {
            rules.value = rules.value.as_deref().and_then(super::fees::file_name);
        }

        let held = self.store.held_fees.channels().map_err(ApiError::failed)?;
        let held: Vec<String> = held.into_iter().map(|id| ChannelId(id).to_string()).collect();

        let has_file = self.file().sources().file.is_some();
        Ok(json!({
            "values": values,
            "rings": self.file().rings()?,
            "held_fees": held,
            "has_file": has_file,
            "learned_bounds": self.learned_bounds(),
            "learning_start": self.learning_start(),
        }))
    }

    /// Refuses a change if the settings are no longer those that the dashboard has shown.
    pub(super) fn check_shown_settings(&self, shown: &Shown) -> Result<()> {
        let values = self.file().node_wide(LIMITS.into_iter().chain(OTHER_KEYS))?;
        let rings = self.file().rings()?;
        let in_force = |key: &str| match RingName::of_key(key) {
            Some(name) => {
                let ring = rings.iter().find(|ring| name.as_ref().ok() == Some(&ring.name))?;
                Some(ring.entries.join(","))
            }
            None => values.get(key)?.value.clone(),
        };
        super::checks::check_shown(shown, in_force)
    }

    /// Whether every change lowers or keeps a limit or the mode.
    pub(super) fn only_restricts(&self, changes: &Changes) -> Result<bool> {
        let values = self.file().node_wide(LIMITS.into_iter().chain([MODE]))?;
        Ok(changes.iter().all(|(key, new)| {
            let old = values.get(key.as_str()).and_then(|old| old.value.as_deref());
            restricts(key, old, new.as_deref())
        }))
    }

    pub(super) fn save(&self, changes: &Changes) -> Result<()> {
        // Refuse to edit a configuration file that seems to have been truncated by accident. After
        // an edit, the missing settings would look intentional.
        self.store.directory.check_config(self.file().sources()).map_err(ApiError::failed)?;
        Ok(self.file().set(changes)?)
    }

    pub(super) fn check_settings(&self, changes: &Changes) -> Result<()> {
        let is_allowed = |key: &str| {
            LIMITS.contains(&key) || OTHER_KEYS.contains(&key) || RingName::of_key(key).is_some()
        };
        if let Some(key) = changes.keys().find(|key| !is_allowed(key)) {
            return Err(ApiError::invalid(format!("the dashboard cannot set {key:?}")));
        }
        if changes.get(MODE).is_some_and(|mode| mode.as_deref().and_then(mode_rank).is_none()) {
            return Err(ApiError::invalid("the mode must be observe, suggest or act"));
        }
        self.check_lists(changes)?;
        Ok(self.file().check(changes)?)
    }

    /// Saves settings and, if `fees` has the id of a choice of fee rules, that choice too.
    pub(super) fn save_settings(&self, mut changes: Changes, fees: Option<&str>) -> Result {
        let mut new_start = None;
        if let Some(id) = fees {
            let source = self.fee_source(id)?;
            new_start = source.as_ref().and_then(|source| source.new_start);
            changes.insert(RULES.to_owned(), source.map(|source| source.value));
        }

        // A pass may run between the two writes. A start at market rates is therefore written last
        // and any other start first, so that market rates apply only if the whole choice is saved.
        if let Some(start) = new_start.filter(|start| *start != LearningStart::MarketRates) {
            self.set_learning_start(start)?;
        }
        self.save(&changes)?;
        if new_start == Some(LearningStart::MarketRates) {
            self.set_learning_start(LearningStart::MarketRates)?;
        }

        for (key, value) in &changes {
            self.log(&format!("{key} was set to {}", value.as_deref().unwrap_or("its default")));
        }

        let mut saved = self.settings()?;
        if fees.is_some() {
            saved["waits"] = self.done_or_waiting()["waits"].take();
        }
        Ok(saved)
    }

    pub(super) fn save_notifications(
        &self,
        service: &str,
        fields: BTreeMap<String, String>,
    ) -> Result {
        let done = if fields.is_empty() { "removed" } else { "saved" };
        self.save(&service_changes(service, fields)?)?;
        self.log(&format!("notifications by {service} were {done}"));
        Ok(json!({}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::table::{self, Kind};

    #[test]
    fn only_a_lower_limit_or_mode_goes_without_the_password() {
        let budget = "caps.fees_day_sat";
        assert!(restricts(budget, Some("500"), Some("499")));
        assert!(restricts(MODE, Some("act"), Some("observe")));
        assert!(restricts("policy.lend_band", Some("0.2"), Some("0.05")));
        for (key, old, new) in [
            (budget, Some("500"), Some("501")),
            (budget, Some("500"), Some("1k")),
            (budget, Some("500"), None),
            (MODE, Some("suggest"), Some("act")),
            (GOAL, Some("earnings"), Some("balance")),
            (MODE, None, Some("observe")),
            ("policy.price_ppm", Some("5"), Some("0")),
        ] {
            assert!(!restricts(key, old, new), "{key}: {old:?} to {new:?}");
        }
    }

    #[test]
    fn every_key_of_the_dashboard_is_a_number_a_choice_or_the_list() {
        for key in LIMITS
            .into_iter()
            .chain(OTHER_KEYS)
            .filter(|key| ![MODE, GOAL, MEMBERS, Role::KEY].contains(key))
        {
            let kind = table::find(key).unwrap().kind;
            assert!(matches!(kind, Kind::Whole { .. } | Kind::Share { .. }), "{key}");
        }
    }
}
