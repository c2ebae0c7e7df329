//! The faults that strike at one call of an action, and the outages that last for an hour.
//!
//! The node holds the drawn call, so each mishap happens at exactly that point of the action.

use super::machine::{Disk, TICK_S};
use super::operator::Operator;
use super::oracle::Violation;
use super::steps::{Action, Mishap, Step};
use super::views::complaints;
use super::world::{Backend as _, Call, DAY_S, HOUR_S, REFUSAL, Treatment, World};
use rustix::process::{Pid, Signal, kill_process};

/// The words of which a complaint about the disk has one. The second is the system's error for the
/// limit that stands for a full disk.
pub const DISK_WORDS: [&str; 2] = ["disk", "too large"];
/// More calls of one kind than the agent makes in an hour of this test.
const REFUSALS: u32 = 2_000;

/// An incident that has occurred.
pub struct Struck {
    pub mishap: Mishap,
    step: Step,
    /// The node just before the held call.
    before: World,
    /// The number of notifications until then.
    notified: usize,
}

impl Operator {
    /// Makes the node hold the call at which the step's incident strikes.
    pub fn arm(&mut self, step: &Step) {
        if let Some(incident) = step.incident {
            self.node(step.state).treat_call(incident.call, incident.nth, Treatment::Hold);
            self.armed = Some(*step);
        }
    }

    /// Withdraws an incident whose call has not come.
    pub fn disarm(&mut self) {
        if self.armed.take().is_some() {
            self.machine.node.clear_faults();
            self.second.clear_faults();
        }
    }

    pub fn strike_if_due(&mut self, command: Option<Pid>) {
        let Some(step) = self.armed else { return };
        let Some(method) = self.node(step.state).held_method() else { return };
        let incident = step.incident.unwrap();
        let mishap = incident.mishap;
        self.armed = None;
        self.reached.extend(incident.kinds());
        self.note(&format!("{mishap:?} at {method}"));

        self.machine.tick(0);
        let notified = self.machine.webhook.inbox().ordinary.len();
        self.struck = Some(Struck { mishap, step, before: self.machine.world.clone(), notified });

        let signal = |signal| kill_process(command.unwrap(), signal).unwrap();
        match mishap {
            Mishap::NodeRefuses | Mishap::AnswerIsLost => {}
            Mishap::NodeKeepsRefusing => {
                let node = self.node(step.state);
                (1..REFUSALS)
                    .for_each(|nth| node.treat_call(incident.call, nth, Treatment::Refuse));
            }
            Mishap::NodeIsSlow => (0..8).for_each(|_| self.machine.tick(15)),
            Mishap::AgentIsKilledBefore | Mishap::AgentIsKilledDuring => self.machine.agent.kill(),
            Mishap::DiskBecomes(disk) => self.machine.set_disk(disk),
            Mishap::OperatorPauses => self.request_pause(true),
            Mishap::ModeIsLowered => self.configure("observe", step.rules_in_force()),
            Mishap::CommandIsInterrupted => signal(Signal::INT),
            Mishap::CommandIsKilled => signal(Signal::KILL),
            Mishap::CommandIsSuspended => signal(Signal::STOP),
        }

        self.node(step.state).release(match mishap {
            Mishap::NodeRefuses | Mishap::NodeKeepsRefusing => Some(Treatment::Refuse),
            Mishap::AnswerIsLost => Some(Treatment::LoseAnswer),
            Mishap::AgentIsKilledBefore => Some(Treatment::LoseCall),
            _ => None,
        });
        self.machine.tick(0);

        let is_in_payment = incident.call == Call::Send || self.machine.node.has_pending_htlc();
        if is_in_payment && self.machine.agent.is_started() {
            self.oracle.precaution_until_s = self.machine.world.now_s + DAY_S + 2 * HOUR_S;
        }
        if mishap == Mishap::CommandIsSuspended {
            self.pass_an_hour();
            self.expect_manual_rebalance();
            signal(Signal::KILL);
        }
    }

    /// Lets the step's incident take its course, and returns with an idle agent.
    pub fn end_incident(&mut self) {
        let struck = self.struck.take();
        match struck.as_ref().map(|struck| (struck.mishap, struck.notified)) {
            Some((Mishap::DiskBecomes(_), notified)) => {
                let began_s = self.machine.world.now_s - HOUR_S / 2;
                self.endure(&DISK_WORDS, notified, |this| this.machine.set_disk(Disk::Free));
                self.oracle.full_disk_s = began_s..self.machine.world.now_s;
            }
            Some((Mishap::NodeKeepsRefusing, notified)) => {
                self.endure(&[REFUSAL], notified, |this| this.machine.node.clear_faults());
            }
            _ => {}
        }

        // A start resolves what a killed command has left in flight.
        if self.machine.agent.is_started() {
            self.finish_interval();
        } else {
            self.note("the agent starts");
            self.machine.resume();
        }

        let Some(Struck { mishap, step, before, .. }) = struck else { return };
        if matches!(mishap, Mishap::OperatorPauses | Mishap::ModeIsLowered) {
            self.oracle.check_halt(&before, &self.machine.world);
        } else if step.action == Action::AgentSetsFees {
            // A failed attempt may count against the day's changes.
            self.machine.world.now_s += DAY_S;
            self.machine.finish_round();
            self.oracle.check_rules_applied(&self.machine.world, &self.hand_fees, step.fee_ppm());
        }
        if step.action.pays() {
            self.oracle.check_rebalances_listed(&self.machine);
        }
    }

    /// Runs an hour of passes, whether or not they succeed.
    fn pass_an_hour(&mut self) {
        for _ in 0..6 {
            self.machine.tick(HOUR_S / 6 - 2 * TICK_S);
            (0..2).for_each(|_| self.machine.tick(TICK_S));
        }
    }

    /// Lets an outage last for an hour, in which the agent must name its cause by one of `words`,
    /// and then ends it. `notified` notifications have preceded it.
    pub fn endure(&mut self, words: &[&str], notified: usize, end: impl FnOnce(&mut Self)) {
        let names_cause = |text: &&String| words.iter().any(|word| text.contains(word));
        self.pass_an_hour();
        let mut told = complaints(&self.machine);
        told.extend_from_slice(&self.machine.webhook.inbox().ordinary[notified..]);
        if !told.iter().any(|text| names_cause(&text)) {
            self.oracle.report(Violation::SilentFailure, &format!("no {words:?} in {told:?}"));
        }

        self.note("the outage ends");
        end(self);
        self.machine.world.now_s += DAY_S / 4;
        self.machine.finish_round();
        self.finish_interval();
        if let Some(text) = complaints(&self.machine).iter().find(names_cause) {
            self.oracle.report(Violation::StaleComplaint, text);
        }
    }
}
