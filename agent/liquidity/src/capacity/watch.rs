//! Raises and ends the warnings that the node can send or receive too little in total. A
//! direction's *total* is the amount that can be moved that way over all channels, and its *levels*
//! are the totals at which a warning begins (the threshold) and ends (the all-clear). The state is
//! stored, so that a restart does not repeat a warning.
//!
//! `tests/properties.rs` checks that:
//! 1. a short outage, a restart, a pending HTLC or a syncing graph changes no warning;
//! 2. a warning keeps its initial levels, so the recommended swap ends it, and falling demand does
//!    not;
//! 3. each new shortage is reported at once, also after a partial remedy: under a new id, or as a
//!    reminder if swaps have failed and none has succeeded;
//! 4. a total that lasts for months raises no warning;
//! 5. a script whose swaps all fail gets a second id after a day, and no third one.
//!
//! If the payments behind a shortage may be swaps or rebalances, the operator gets a question
//! instead of a warning. An open warning does not turn into a question when payments become rare,
//! because a shop that cannot receive also has few sales.

use super::episode::Episode;
use super::levels::Levels;
use super::supply::Supply;
use super::{Answer, ByDirection, CapacityQuestion, CapacityWarning, Direction, Reading};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// For this long after a warning has ended, a payment can still count as part of the operator's
/// swap for it.
const ANSWER_WITHIN_S: u64 = 86_400;
const ANSWERS_KEPT: usize = 512;

/// The open warnings, and the filters that recognise the operator's swaps for earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CapacityWatch {
    warnings: BTreeMap<Direction, CapacityWarning>,
    /// The state of each open warning.
    episodes: BTreeMap<Direction, Episode>,
    /// The filters that recognise the operator's swaps, by the id of their warning. The ids sort by
    /// time.
    answers: BTreeMap<String, Answer>,
    /// The amount to which a swap for the opposite direction has lowered a total, if that is below
    /// its threshold. A warning is then raised only at half of this amount, or two scripts could
    /// undo each other's swaps forever.
    overshot_sat: BTreeMap<Direction, u64>,
    /// The threshold of the last warning, kept until the total also exceeds the present all-clear
    /// level. A new channel raises the levels, which must not cause the next warning.
    last_threshold_sat: BTreeMap<Direction, u64>,
    /// The id of the last warning that a change of the settings or a doubt has ended.
    withdrawn: BTreeMap<Direction, String>,
    questions: BTreeMap<Direction, CapacityQuestion>,
    /// When a shortage began to wait for the group's loans, which may end it without a swap.
    awaits_loans_since_s: BTreeMap<Direction, u64>,
    /// The open warnings that now wait for the group's loans. They were raised before the node
    /// joined its ring.
    #[serde(skip)]
    waiting_for_loans: BTreeSet<Direction>,
    /// Whether the node had a declared role in the last reading.
    is_role_declared: bool,
}

impl CapacityWatch {
    pub(crate) fn is_empty(&self) -> bool {
        self.answers.is_empty() && self.questions.is_empty() && self.awaits_loans_since_s.is_empty()
    }

    /// The shortages that are in doubt.
    pub fn questions(&self) -> impl Iterator<Item = &CapacityQuestion> {
        self.questions.values()
    }

    /// Whether the operator has declared the node's role.
    pub const fn is_role_declared(&self) -> bool {
        self.is_role_declared
    }

    /// The open warnings.
    pub fn warnings(&self) -> impl Iterator<Item = &CapacityWarning> {
        self.warnings.values()
    }

    /// Whether a warning advises no swap for now, because free cycles could end its shortage.
    pub(crate) fn is_held_back(&self, direction: Direction) -> bool {
        self.waiting_for_loans.contains(&direction)
    }

    /// The ids of warnings that have ended without a rise, and so get no all-clear.
    pub fn withdrawn(&self) -> impl Iterator<Item = &String> {
        self.withdrawn.values()
    }

    /// The filters for the operator's swaps, by the id of their warning.
    pub const fn answers(&self) -> &BTreeMap<String, Answer> {
        &self.answers
    }

    /// Allows a new id for this warning after its swaps have failed.
    pub fn approve_retry(&mut self, id: &str) {
        if let Some(warning) = self.warnings.values_mut().find(|warning| warning.id == id)
            && std::mem::take(&mut warning.awaits_approval)
            && let Some(episode) = self.episodes.get_mut(&warning.direction)
        {
            episode.approve();
        }
    }

    /// Updates the warnings from a reading of the node. Returns the smallest change of a total, in
    /// sat, that could change a warning.
    pub fn update(&mut self, reading: &Reading) -> u64 {
        // No swap helps a node without connections.
        if reading.is_outage() {
            return u64::MAX;
        }

        self.is_role_declared = reading.role.is_some();
        let has_risen = ByDirection::from_fn(|direction| {
            self.warnings.get(&direction).is_some_and(|warning| {
                Supply::new(reading, direction).certain_sat > warning.available_sat
            })
        });

        self.waiting_for_loans.clear();
        let mut distance_sat = u64::MAX;
        for direction in Direction::ALL {
            let supply = Supply::new(reading, direction);
            let current_levels = Levels::new(reading, direction, &supply);

            self.update_warning(direction, &supply, current_levels, reading);
            self.update_question(direction, &supply, current_levels, reading);

            if let Some(levels) = current_levels
                && !self.warnings.contains_key(&direction)
            {
                let is_low = supply.expected_sat < levels.threshold_sat;
                if is_low && has_risen.get(direction.opposite()) {
                    self.overshot_sat.insert(direction, supply.expected_sat);
                }
                self.raise_if_low(direction, &supply, levels, reading);
            }

            let warning_levels = self.episodes.get(&direction).map(|episode| episode.levels);
            if let Some(levels) = warning_levels
                && self.awaits_loans(direction, &supply, levels.threshold_sat, reading)
            {
                self.waiting_for_loans.insert(direction);
            }
            if let Some(levels) = warning_levels.or(current_levels) {
                distance_sat = distance_sat.min(levels.distance_sat(supply.expected_sat));
            }
        }
        distance_sat
    }

    /// Raises a warning if the total is below its threshold, or a question if the demand is in
    /// doubt.
    fn raise_if_low(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        levels: Levels,
        reading: &Reading,
    ) {
        if supply.certain_sat >= levels.all_clear_sat && !reading.is_graph_syncing {
            self.overshot_sat.remove(&direction);
            self.last_threshold_sat.remove(&direction);
        }

        let least_sat = reading.least_sat.get(direction);
        let thresholds_sat = [
            Some(levels.threshold_sat),
            self.overshot_sat.get(&direction).map(|sat| sat / 2),
            self.last_threshold_sat.get(&direction).copied().filter(|_| least_sat.is_none()),
        ];
        let threshold_sat = thresholds_sat.into_iter().flatten().fold(u64::MAX, u64::min);
        if supply.expected_sat >= threshold_sat {
            self.awaits_loans_since_s.remove(&direction);
            return;
        }

        if self.awaits_loans(direction, supply, threshold_sat, reading) {
            return;
        }

        if let Some(doubt) = reading.shortage_doubt(direction, supply.expected_sat) {
            let question =
                CapacityQuestion { direction, available_sat: supply.expected_sat, doubt };
            self.questions.insert(direction, question);
        } else {
            let mut episode = Episode::new(levels, least_sat, reading.now_s);
            episode.update(direction, supply, reading);
            self.issue_new_id(direction, episode, supply, reading);
        }
    }

    /// Whether a shortage still waits for the group's loans, which it does once for a limited time.
    /// A script would otherwise pay for a swap one epoch before a free cycle.
    fn awaits_loans(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        threshold_sat: u64,
        reading: &Reading,
    ) -> bool {
        let reachable_sat = supply.expected_sat.saturating_add(supply.borrowable_sat);
        if supply.borrowable_sat == 0 || reachable_sat < threshold_sat {
            return false;
        }

        let since_s = *self.awaits_loans_since_s.entry(direction).or_insert(reading.now_s);
        reading.now_s.abs_diff(since_s) < reading.loan_wait_s
    }

    /// Removes a question once its doubt or its shortage has ended, and otherwise updates its
    /// amount.
    fn update_question(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        current_levels: Option<Levels>,
        reading: &Reading,
    ) {
        let is_low = current_levels.is_some_and(|levels| supply.certain_sat < levels.all_clear_sat);
        if !is_low || reading.shortage_doubt(direction, supply.expected_sat).is_none() {
            self.questions.remove(&direction);
        } else if let Some(question) = self.questions.get_mut(&direction) {
            question.available_sat = supply.expected_sat;
        }
    }

    /// Ends the open warning of a direction, gives it a new id, or brings it up to date.
    fn update_warning(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        current_levels: Option<Levels>,
        reading: &Reading,
    ) {
        let Some(warning) = self.warnings.get(&direction) else { return };
        let id = warning.id.clone();
        let now_s = reading.now_s;
        let least_sat = reading.least_sat.get(direction);
        let Some(mut episode) = self.episodes.get(&direction).copied() else {
            return self.withdraw(direction, id, now_s);
        };

        // Only the operator's settings change the levels. Falling demand does not, because a shop
        // that cannot receive has no sales.
        let mut is_wanted = reading.declares(direction) != Some(false);
        if episode.least_sat != least_sat {
            episode.least_sat = least_sat;
            episode.levels = current_levels.unwrap_or_default();
            is_wanted &= supply.certain_sat < episode.levels.threshold_sat;
        }

        if let Some(answered_sat) = reading.transfers.answered_sat.get(&id) {
            episode.record_swaps(*answered_sat, direction, supply, reading);
        }

        if !is_wanted {
            self.withdraw(direction, id, now_s);
        } else if supply.certain_sat >= episode.levels.all_clear_sat {
            self.end(direction, now_s.saturating_add(ANSWER_WITHIN_S));
            self.last_threshold_sat.insert(direction, episode.levels.threshold_sat);
        } else {
            let is_id_due = episode.update(direction, supply, reading);
            let was_checked = std::mem::replace(&mut episode.is_checked_for_doubt, true);
            if (is_id_due || !was_checked)
                && reading.shortage_doubt(direction, supply.expected_sat).is_some()
            {
                self.withdraw(direction, id, now_s);
            } else if is_id_due {
                self.end(direction, now_s);
                self.issue_new_id(direction, episode, supply, reading);
            } else {
                self.store(id, direction, episode, supply, reading);
            }
        }
    }

    /// Ends a warning without an all-clear.
    fn withdraw(&mut self, direction: Direction, id: String, now_s: u64) {
        self.end(direction, now_s.saturating_add(ANSWER_WITHIN_S));
        self.withdrawn.insert(direction, id);
    }

    /// Reports a shortage under an id that has not been used.
    fn issue_new_id(
        &mut self,
        direction: Direction,
        mut episode: Episode,
        supply: &Supply<'_>,
        reading: &Reading,
    ) {
        let mut ids = (reading.now_s..=u64::MAX).map(|at_s| format!("{at_s}-{}", direction.name()));
        let id = ids.find(|id| !self.answers.contains_key(id)).unwrap_or_default();
        episode.record_new_id(supply, reading.now_s);
        self.store(id, direction, episode, supply, reading);
    }

    /// Stores an episode, and updates its warning and the filter for the operator's swaps.
    fn store(
        &mut self,
        id: String,
        direction: Direction,
        episode: Episode,
        supply: &Supply<'_>,
        reading: &Reading,
    ) {
        self.episodes.insert(direction, episode);
        // A pending HTLC or a reconnecting peer may be about to end the warning.
        if supply.expected_sat >= episode.levels.all_clear_sat {
            return;
        }

        let warning = CapacityWarning::new(id.clone(), direction, &episode, supply, reading);
        let amount_sat = warning.amount_sat.saturating_add(episode.pending_sat());
        self.warnings.insert(direction, warning);

        let usual_sat = reading.usage.get(direction.opposite()).payment_sat;
        let answer = Answer::new(direction.opposite(), amount_sat, usual_sat, reading.now_s);
        self.answers.entry(id).or_insert(answer).extend_to(amount_sat);
        if self.answers.len() > ANSWERS_KEPT {
            self.answers.pop_first();
        }
    }

    /// Removes a direction's warning. Swaps until `answered_until_s` still count as its response.
    fn end(&mut self, direction: Direction, answered_until_s: u64) {
        self.overshot_sat.remove(&direction);
        self.episodes.remove(&direction);
        if let Some(warning) = self.warnings.remove(&direction)
            && let Some(answer) = self.answers.get_mut(&warning.id)
        {
            answer.end_at(answered_until_s);
        }
    }
}
