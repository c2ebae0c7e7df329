//! Finds the settings that a ring's set-up has changed, and that still let the agent spend or share
//! after its last ring has ended. Builds the command that restores their earlier values.

use super::{ANNOUNCE_LIMITS, BUDGET, EditError, GOAL, MODE, OWN_NODES, RingName, SettingsFile};
use debal_liquidity::GoalScope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A setting that a ring changes.
struct RingSetting {
    key: &'static str,
    /// The value that a ring's set-up writes. If there is no record of the set-up, the setting is
    /// undone only if it has this value. `None` matches any value.
    ring_value: Option<&'static str>,
    /// What that value lets the agent do.
    effect: Option<&'static str>,
}

const fn switch(key: &'static str, effect: &'static str) -> RingSetting {
    RingSetting { key, ring_value: Some("true"), effect: Some(effect) }
}

const RING_SETTINGS: [RingSetting; 8] = [
    RingSetting { key: MODE, ring_value: Some("act"), effect: None },
    RingSetting {
        key: GOAL,
        ring_value: Some("balance"),
        effect: Some("lend to the trusted members of any group"),
    },
    RingSetting { key: GoalScope::KEY, ring_value: None, effect: None },
    RingSetting { key: "group.trusted_band", ring_value: None, effect: None },
    switch("group.private_channels", "share private channels with a group"),
    switch("group.share_demand", "share counts of forwards with a group"),
    switch(ANNOUNCE_LIMITS, "announce limits, which show everyone the depleted channels"),
    RingSetting { key: OWN_NODES, ring_value: None, effect: None },
];

/// The values of `RING_SETTINGS` by key. A value is `None` if the operator's configuration does not
/// set it.
pub(crate) type RingValues = BTreeMap<String, Option<String>>;

/// The values of `RING_SETTINGS` before the node's first ring, and after the last command that set
/// a ring up.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct RingSetup {
    before: RingValues,
    after: RingValues,
}

impl RingSetup {
    pub(crate) fn is_recorded(&self) -> bool {
        !self.after.is_empty()
    }

    /// Records the values before and after a set-up command. If the operator has changed a value
    /// since the previous set-up, that value becomes the one to restore.
    pub(crate) fn record(&mut self, before: RingValues, after: RingValues) {
        for (key, value) in before {
            if self.after.get(&key) != Some(&value) {
                self.before.insert(key, value);
            }
        }
        self.after = after;
    }

    /// The value to restore for a setting, where `Some(None)` means to unset it. Returns `None` if
    /// the `present` value is not due to a ring.
    fn undo(&self, setting: &RingSetting, present: &str) -> Option<Option<String>> {
        let Some((before, after)) = self.before.get(setting.key).zip(self.after.get(setting.key))
        else {
            return setting.ring_value.is_none_or(|value| value == present).then_some(None);
        };
        (after.as_deref() == Some(present) && before != after).then(|| before.clone())
    }
}

/// A description of what the settings still allow, and the command that undoes it.
#[derive(Serialize)]
pub(crate) struct Remainder {
    pub(crate) text: String,
    pub(crate) command: String,
    /// Whether the command sets `observe` mode, in which no rebate is paid.
    #[serde(skip)]
    pub(crate) stops_rebates: bool,
}

impl SettingsFile {
    pub(crate) fn ring_values(&self) -> Result<RingValues, EditError> {
        let written = self.written_keys()?;
        let value = |key: &str| self.shown(key).filter(|_| written.iter().any(|it| it == key));
        Ok(RING_SETTINGS.iter().map(|it| (it.key.to_owned(), value(it.key))).collect())
    }

    /// Describes the settings that remain after the ring `ended`; `None` if there are none, or if
    /// the node has another ring.
    pub(crate) fn remainder_after(
        &self,
        ended: &RingName,
        setup: &RingSetup,
    ) -> Result<Option<Remainder>, EditError> {
        if self.rings()?.iter().any(|ring| ring.name != *ended) {
            return Ok(None);
        }

        let values = self.ring_values()?;
        let mut changed = Vec::new();
        let mut effects = Vec::new();
        let mut pairs = String::new();
        let mut unset = String::new();
        let mut stops_rebates = false;

        for setting @ RingSetting { key, ring_value, effect } in &RING_SETTINGS {
            let Some(present) = values.get(*key).and_then(Option::as_deref) else { continue };
            let Some(earlier) = setup.undo(setting, present) else { continue };
            let is_ring_value = *ring_value == Some(present);
            changed.push(if *key == OWN_NODES {
                OWN_NODES.into()
            } else {
                format!("{key}={present}")
            });
            effects.extend(effect.filter(|_| is_ring_value).map(str::to_owned));

            match earlier {
                // The mode is set to `observe` instead of being unset, because the to-do list would
                // otherwise ask the operator for a mode.
                _ if *key == MODE => {
                    let mode = earlier.as_deref().unwrap_or("observe");
                    pairs += &format!(" mode {mode}");
                    stops_rebates = mode == "observe";
                    effects.extend(is_ring_value.then(|| self.spending()));
                }
                Some(value) => pairs += &format!(" {key} {}", debal_text::shell_word(&value)),
                None => unset += &format!(" --unset {key}"),
            }
        }

        let mut text = format!("These settings remain from the ring: {}. ", changed.join(", "));
        if !effects.is_empty() {
            text += &format!("The agent may still {}. ", effects.join("; "));
        }
        text += "To undo that, run";
        let command = format!("debal set{pairs}{unset}");
        Ok((!changed.is_empty()).then_some(Remainder { text, command, stops_rebates }))
    }

    fn spending(&self) -> String {
        let budget = self.shown(BUDGET).unwrap_or_default();
        format!("change fees and spend {budget} sat a day without approval")
    }
}
