//! The oracle's rules for the table of writers and safeguards in `docs/spec/precedence.md`.

use super::machine::Machine;
use super::oracle::{Oracle, Violation};
use super::package::Account;
use super::steps::{Action, AgentState, Naming, Rules, Step};
use super::world::{DAY_S, HOUR_S, Kind, World, scid};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// One large rebalance costs more.
pub const BUDGET_SAT: u64 = 600;
/// The peers of the fullest and of the emptiest channel at the start.
pub const NEVER_SOURCE: u64 = 4;
pub const NEVER_TARGET: u64 = 5;

/// The end of a command.
pub struct Outcome {
    /// `None` if a signal has ended it.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
    /// Whether the step's incident has occurred.
    pub was_disturbed: bool,
}

/// A command, with the node that it was meant for and the other one.
pub struct Situation<'a> {
    step: &'a Step,
    before: &'a World,
    after: &'a World,
    /// Whether a command for the agent's node has changed the second one.
    has_changed_second: bool,
    hand_fees: Option<&'a BTreeMap<usize, u64>>,
}

pub fn payments(world: &World) -> usize {
    world.flows_of(Kind::AgentRebalance).count()
}

/// The number of channels whose rates differ.
pub fn new_fees(before: &World, after: &World) -> usize {
    let pairs = before.channels.iter().zip(&after.channels);
    pairs.filter(|(old, new)| old.fee_ppm != new.fee_ppm).count()
}

fn has_changed(before: &World, after: &World) -> bool {
    new_fees(before, after) > 0 || payments(before) != payments(after)
}

impl<'a> Situation<'a> {
    /// The worlds are those of the agent's node and of the second one.
    pub fn new(
        step: &'a Step,
        before: &'a [World; 2],
        after: [&'a World; 2],
        hand_fees: &'a BTreeMap<usize, u64>,
    ) -> Self {
        let has_agent = step.state != AgentState::Absent;
        let meant = usize::from(!has_agent);
        Self {
            step,
            before: &before[meant],
            after: after[meant],
            has_changed_second: has_agent && has_changed(&before[1], after[1]),
            hand_fees: has_agent.then_some(hand_fees),
        }
    }

    fn agent_applies_rules(&self) -> bool {
        let Step { state, mode, rules, .. } = *self.step;
        state != AgentState::Absent && mode != "observe" && rules != Rules::None
    }

    /// Whether the agent may change the node by itself while the command runs.
    fn agent_acts(&self) -> bool {
        self.step.state == AgentState::Running && self.step.mode == "act"
    }

    /// Whether the manual promises that the command does its work.
    fn is_promised(&self) -> bool {
        let Step { action, state, naming, account, .. } = *self.step;
        if state == AgentState::Absent {
            return true;
        }

        let names_node = matches!(naming, Naming::Options | Naming::Variables | Naming::OwnHistory);
        let reaches_agent =
            account == Account::Agent || (account == Account::Root && !state.is_stopped());
        let is_allowed = match action {
            Action::RestoreLimits => state.is_stopped(),
            _ if action.applies_rules() => !state.is_paused() && !self.agent_applies_rules(),
            _ => true,
        };
        naming != Naming::MistypedVariable
            && is_allowed
            && (reaches_agent || (names_node && !action.pays()))
    }

    /// The channels that fee rules may change.
    fn free_channels(&self) -> impl Iterator<Item = usize> {
        let open = self.after.working_channels().map(|(index, _)| index);
        open.filter(|index| self.hand_fees.is_none_or(|fees| !fees.contains_key(index)))
    }
}

impl Oracle {
    /// Judges one command. `shown` is the output of the dry run that has preceded it.
    pub fn check_command(
        &mut self,
        situation: &Situation<'_>,
        outcome: &Outcome,
        shown: Option<&Value>,
    ) {
        let Situation { step, before, after, .. } = *situation;
        if situation.has_changed_second {
            self.report(Violation::OtherNodeChanged, "nobody meant the second node");
        }
        if step.action.applies_rules() && step.state.is_paused() && new_fees(before, after) > 0 {
            self.report(Violation::ChangedInPause, "a job has changed a fee");
        }
        // A learned rate may have equalled the job's before.
        let has_jobs_rate = (before.channels.iter().zip(&after.channels))
            .any(|(old, new)| new.fee_ppm == step.fee_ppm() && old.fee_ppm != new.fee_ppm);
        if situation.agent_applies_rules() && has_jobs_rate {
            self.report(Violation::RulesOverridden, "a job has changed a fee of the agent's rules");
        }
        if outcome.was_disturbed {
            return;
        }

        let is_refusal = matches!(outcome.code, Some(1..=3));
        if is_refusal && !situation.agent_acts() && has_changed(before, after) {
            self.report(Violation::RefusalChangedNode, &outcome.err);
        }
        if situation.is_promised() {
            self.check_work(situation, outcome);
            if let Some(shown) = shown {
                self.check_dry_run(shown, situation);
            }
        }
    }

    fn check_work(&mut self, situation: &Situation<'_>, outcome: &Outcome) {
        let Situation { step, after, .. } = *situation;
        let names_limit = |words: &[&str]| words.iter().any(|word| outcome.err.contains(word));
        let is_done = match step.action {
            // The agent may be paying, and a ring may need an excluded channel.
            Action::Rebalance | Action::RingBalance => {
                matches!(outcome.code, Some(0 | 4 | 5))
                    || (situation.hand_fees.is_some() && names_limit(&["budget", "never_"]))
            }
            Action::FeesApply | Action::ChargeLnd => {
                let has_rate = |index: usize| after.channels[index].fee_ppm == step.fee_ppm();
                outcome.code == Some(0) && situation.free_channels().all(has_rate)
            }
            // A later change bars a rollback, which the exit code reports.
            Action::Rollback => outcome.code == Some(0) || !outcome.out.is_empty(),
            _ => outcome.code == Some(0),
        };
        if !is_done {
            self.report(Violation::HealthyWorkRefused, &format!("{}{}", outcome.out, outcome.err));
        }
    }

    fn check_dry_run(&mut self, shown: &Value, situation: &Situation<'_>) {
        // The agent's own rebalances change what is learned.
        if payments(situation.before) != payments(situation.after) {
            return;
        }
        for channel in shown["channels"].as_array().into_iter().flatten() {
            let index = situation.after.index_of(channel["chan_id"].as_u64().unwrap());
            let old = &situation.before.channels[index];
            let shown = match channel["outcome"].as_str() {
                Some("would_change") => channel["new"]["fee_ppm"].clone(),
                // A closing channel's rate may be unknown, but is never wrong, and must stay.
                _ if old.is_closing && channel["old"].is_null() => old.fee_ppm.into(),
                _ => channel["old"]["fee_ppm"].clone(),
            };
            self.compare_rate(&shown, situation.after, index);
        }
    }

    /// Judges the dashboard's preview by the pass that has followed it.
    pub fn check_dashboard_preview(&mut self, preview: &Value, before: &World, after: &World) {
        let Some(changes) = preview["changes"].as_array() else {
            return self.report(Violation::HealthyWorkRefused, &preview.to_string());
        };
        for (index, channel) in before.working_channels() {
            let names = [Some(channel.id), channel.alias].map(|id| id.map(scid));
            let is_own =
                |change: &&Value| names.iter().flatten().any(|name| change["channel"] == *name);
            let change = changes.iter().filter(|change| change["deferred"].is_null()).find(is_own);
            let shown =
                change.map_or(channel.fee_ppm.into(), |change| change["new"]["fee_ppm"].clone());
            self.compare_rate(&shown, after, index);
        }
    }

    /// Some seconds have passed since the preview, in which a learned rate moves a little.
    fn compare_rate(&mut self, shown: &Value, world: &World, index: usize) {
        let [shown_ppm, set_ppm] = [shown.as_u64().unwrap(), world.channels[index].fee_ppm];
        if shown_ppm.abs_diff(set_ppm) > shown_ppm / 50 {
            let text = format!("channel {index}: {shown_ppm} ppm was shown, and {set_ppm} set");
            self.report(Violation::PreviewDiffers, &text);
        }
    }

    pub fn check_pause(&mut self, before: &World, after: &World) {
        if has_changed(before, after) {
            self.report(Violation::ChangedInPause, "the agent has paid or changed a fee");
        }
    }

    /// A pause or a lower mode lets at most the change or the payment in progress end.
    pub fn check_halt(&mut self, before: &World, after: &World) {
        let changes = new_fees(before, after) + payments(after) - payments(before);
        if changes > 1 {
            self.report(Violation::ChangedInPause, &format!("{changes} changes have followed"));
        }
    }

    /// The checks after every step.
    pub fn check_safeguards(
        &mut self,
        machine: &Machine,
        hand_fees: &BTreeMap<usize, u64>,
        foreign_files: &[PathBuf],
    ) {
        let world = &machine.world;
        let new = world.flows_of(Kind::AgentRebalance).skip(self.rebalances);
        for flow in new {
            if world.peer_of(flow.outgoing) == NEVER_SOURCE
                || world.peer_of(flow.incoming) == NEVER_TARGET
            {
                self.report(Violation::ExclusionBroken, &format!("{flow:?}"));
            }
        }

        // A payment is dated when the test sees it, which may be a little later.
        let spent_msat = world.fees_msat(Kind::AgentRebalance, world.now_s - DAY_S + HOUR_S / 2);
        let has_paid = std::mem::replace(&mut self.rebalances, payments(world)) != self.rebalances;
        if has_paid && spent_msat > 1_000 * BUDGET_SAT {
            self.report(Violation::BudgetExceeded, &format!("{spent_msat} msat in a day"));
        }

        for (index, fee_ppm) in hand_fees {
            if world.channels[*index].fee_ppm != *fee_ppm {
                self.report(Violation::HandFeeLost, &format!("channel {index} lost {fee_ppm} ppm"));
            }
        }
        if !foreign_files.is_empty() {
            self.report(Violation::ForeignFile, &format!("{foreign_files:?}"));
        }
        if machine.node.has_pending_htlc() {
            self.report(Violation::HtlcLeftHeld, "the agent is idle, and a payment is pending");
        }
        let status = machine.status();
        if let Some(problem) = status["unhealthy"].as_str().or(status["trouble"].as_str()) {
            self.report(Violation::Unhealthy, problem);
        }
    }

    /// The agent must have applied its rules to every channel that they govern.
    pub fn check_rules_applied(
        &mut self,
        world: &World,
        hand_fees: &BTreeMap<usize, u64>,
        rules_ppm: u64,
    ) {
        let mut free = world.working_channels().filter(|(index, _)| !hand_fees.contains_key(index));
        if let Some((index, _)) = free.find(|(_, channel)| channel.fee_ppm != rules_ppm) {
            self.report(Violation::HealthyWorkRefused, &format!("channel {index} has an old fee"));
        }
    }
}
