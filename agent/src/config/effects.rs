//! Finds the settings that have no effect, or that another limit overrides.

use super::models::{BALANCE_MODEL, DEMAND_MODEL};
use super::raw::Value;
use super::reader::Reader;
use super::table::KNOBS;
use super::{ConfigError, Sources, channels, read_members, rings};
use debal_liquidity::{Goal, GoalScope, thousands};

pub(crate) const MODE: &str = "rebalancing.mode";
pub(crate) const GOAL: &str = "rebalancing.goal";
pub(crate) const BUDGET: &str = "rebalancing.budget_day_sat";
pub(crate) const ANNOUNCE_LIMITS: &str = "policy.announce_limits";
pub(super) const DAY_CAP: &str = "caps.fees_day_sat";
const HOUR_CAP: &str = "caps.fees_hour_sat";
const RULES: &str = "fees.rules";

/// A setting that has no effect, or less than its value suggests.
#[derive(Debug)]
pub(crate) struct Ineffective {
    pub(crate) key: String,
    /// Whether the operator has set the key, as opposed to leaving its default.
    pub(crate) is_set: bool,
    /// The rest of a sentence that begins with the key.
    pub(crate) reason: String,
}

impl std::fmt::Display for Ineffective {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.key, self.reason)
    }
}

impl Sources {
    pub(crate) fn ineffective(&self) -> Result<Vec<Ineffective>, ConfigError> {
        let read = Reader::of(self)?;
        let mut found = Vec::new();
        for knob in KNOBS {
            let reason =
                overriding_limit(&read, knob.key).or_else(|| missing_condition(&read, knob.key));
            if let Some(reason) = reason {
                let key = knob.key.to_owned();
                found.push(Ineffective { is_set: read.is_set(&key), key, reason });
            }
        }

        for (subject, values) in channels::written(self)? {
            let has_value =
                |key, on| values.get(key).is_some_and(|(value, _)| *value == Value::Switch(on));
            for key in values.keys() {
                let switch = match *key {
                    "managed" | "share" | "never_source" | "never_target" => continue,
                    _ if has_value("managed", false) => "managed is false",
                    "floor" if has_value("never_source", true) => "never_source is true",
                    "fee_max_ppm" | "fee_ratio" if has_value("never_target", true) => {
                        "never_target is true"
                    }
                    _ => continue,
                };
                let reason = format!("has no effect while {switch}");
                found.push(Ineffective { key: format!("{subject}.{key}"), is_set: true, reason });
            }
        }

        found.extend(self.skipped_member_lines()?);
        Ok(found)
    }

    /// Notes on the lines that were skipped while parsing member lists from flags and variables.
    /// For a list in the file, these notes are shown when it is saved.
    fn skipped_member_lines(&self) -> Result<Vec<Ineffective>, ConfigError> {
        let mut found = Vec::new();
        for (name, list) in rings::overrides(self)? {
            let notes =
                read_members(&name.key(), list.text).into_iter().flat_map(|list| list.notes);
            found.extend(notes.map(|reason| Ineffective { key: name.key(), is_set: true, reason }));
        }
        Ok(found)
    }
}

/// The effective daily limit on routing fees: `DAY_CAP`, or `BUDGET` if that is set and lower.
pub(super) fn daily_sat(read: &Reader) -> u64 {
    let cap_sat = read.whole(DAY_CAP);
    if read.is_set(BUDGET) { cap_sat.min(read.whole(BUDGET)) } else { cap_sat }
}

/// Explains why the fee limit `key` cannot be reached, if another limit is lower.
fn overriding_limit(read: &Reader, key: &str) -> Option<String> {
    let own_sat = read.whole(key);
    let daily_sat = daily_sat(read);
    let daily = thousands(daily_sat);
    let hourly_sat = read.whole(HOUR_CAP);
    Some(match key {
        BUDGET if own_sat > daily_sat => {
            format!("is overridden: {DAY_CAP} still limits routing fees to {daily} sat a day")
        }
        BUDGET if own_sat > hourly_sat.saturating_mul(24) => {
            format!("cannot be reached: {HOUR_CAP} allows {} sat an hour", thousands(hourly_sat))
        }
        DAY_CAP | HOUR_CAP | "rebalancing.fees_peer_sat" if own_sat > daily_sat => {
            format!("has no effect: the budget for a whole day is {daily} sat")
        }
        _ => return None,
    })
}

/// Explains why `key` has no effect, if it depends on another setting that does not enable it.
fn missing_condition(read: &Reader, key: &str) -> Option<String> {
    let has_rules = !read.text(RULES).is_empty();
    let reason = match key {
        RULES if has_rules && matches!(read.text(MODE).as_str(), "" | "observe") => {
            "changes no fee until the mode is suggest or act"
        }
        ANNOUNCE_LIMITS
            if read.switch(key) && matches!(read.text(MODE).as_str(), "" | "observe") =>
        {
            "lowers no limit until the mode is suggest or act"
        }
        "fees.auto_rollback" | "fees.circuitbreaker" if !has_rules => {
            "has no effect without fees.rules"
        }
        "rebalancing.payback_peer_sat" | "rebalancing.payback_node_sat"
            if read.text("rebalancing.payback") == "off" =>
        {
            "has no effect while rebalancing.payback is off"
        }
        "group.trusted_band" | "group.private_channels" | "group.share_demand"
            if Goal::named(&read.text(GOAL)) != Some(Goal::Balance) =>
        {
            "has no effect unless the goal is balance"
        }
        BALANCE_MODEL | DEMAND_MODEL if !read.switch("group.gnn") => {
            "decides nothing while group.gnn is false"
        }
        DEMAND_MODEL if Goal::named(&read.text(GOAL)) != Some(Goal::Balance) => {
            "decides nothing unless the goal is balance"
        }
        "rebalancing.policy" | "rebalancing.model"
            if Goal::named(&read.text(GOAL)) == Some(Goal::Balance)
                && GoalScope::named(&read.text(GoalScope::KEY)) == Some(GoalScope::All) =>
        {
            "has no effect while the goal is balance, unless rebalancing.goal_scope is members"
        }
        "rebalancing.model" if !read.text("rebalancing.policy").eq_ignore_ascii_case("learned") => {
            "decides nothing unless rebalancing.policy is learned"
        }
        _ => return None,
    };
    Some(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_without_effect_is_named_with_its_cause() {
        let commented = format!("group.members={}\n#{}", "02".repeat(33), "03".repeat(33));
        for (flags, expected) in [
            (commented.as_str(), Some("line 2: a key in a comment")),
            ("rebalancing.budget_day_sat=900", None),
            ("rebalancing.budget_day_sat=20k", Some("limits routing fees to 5,000 sat")),
            ("rebalancing.budget_day_sat=100 caps.fees_hour_sat=101", Some("day is 100 sat")),
            ("rebalancing.budget_day_sat=241 caps.fees_hour_sat=10", Some("10 sat an hour")),
            ("fees.auto_rollback=true", Some("without fees.rules")),
            ("channels.1x2x3.managed=false channels.1x2x3.target=40%", Some("1x2x3.target has no")),
        ] {
            let flags = flags.split(' ').map(str::to_owned).collect();
            let mut found = Sources { flags, ..Sources::default() }.ineffective().unwrap();
            found.retain(|setting| setting.is_set);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(expected.is_none_or(|text| found[0].to_string().contains(text)), "{found:?}");
        }
    }
}
