//! The parts of the report that describe the group, and the function that assembles the whole
//! report from an experiment's results.
//!
//! An *arm* is one run of the same payments: without rebalancing (`off`), with each member
//! rebalancing by itself (`alone`), or with the members in a group (`together`). In `report.json`,
//! `arms.on` is the arm `together`.

use super::build;
use super::data::{Report, SettingsReport};
use super::epoch::ExampleEpoch;
use super::verdict::FailedPayments;
use crate::fault::ScheduledFault;
use crate::group::{CycleRow, RebalancingFigures, RecordedSettings};
use crate::nodes::Senders;
use crate::run::arm::GroupArm;
use crate::run::experiment::{Arm, ArmFailure, Experiment, Results};
use crate::run::imbalance::Imbalance;
use crate::run::timeline::Timeline;
use crate::run::{PaymentResult, RunOutcome, RunPlan};
use crate::scenario::Scenario;
use debal_protocol::cycles::Scorer;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ExperimentSettings {
    arms: Vec<Arm>,
    pub(super) faults: Vec<ScheduledFault>,
    /// The factor by which the run was slowed down. The other settings give their times without it.
    pub(super) slowdown: u32,
    #[serde(default)]
    pub(super) senders: Senders,
    /// Whether any starting balance comes from the scenario or the topology file, instead of being
    /// drawn from the distribution `balances`.
    #[serde(default)]
    pub(super) has_given_balances: bool,
    #[serde(flatten)]
    pub(super) agents: RecordedSettings,
}

/// The group's members, their figures in each arm that finished, and their timeline.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Members {
    /// The members' node numbers, the founder first.
    pub(super) members: Vec<usize>,
    #[serde(default)]
    pub(super) scenario: Scenario,
    pub(super) example_epoch: Option<ExampleEpoch>,
    off: Option<MemberFigures>,
    alone: Option<MemberFigures>,
    together: Option<MemberFigures>,
    #[serde(default)]
    pub(super) timeline: Timeline,
    /// The arm that did not finish, and the cause.
    failure: Option<String>,
}

/// The figures of all members together in one arm. A report that an earlier version has saved may
/// lack the optional and defaulted fields.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct MemberFigures {
    /// The shortfall of the members' channels below half their capacity, averaged over the run.
    shortfall_msat: u64,
    /// The share of their channels below a tenth of their capacity, averaged over the run.
    pub(super) depleted_ratio: Option<f64>,
    /// The sum of the amounts by which each circular payment or cycle reduced the shortfall when it
    /// settled.
    pub(super) restored_msat: Option<i64>,
    /// Routing fees earned, less all costs of rebalancing.
    pub(super) net_earnings_msat: i64,
    pub(super) lost_msat: i64,
    /// Whether the machine was too slow to keep up with the payments, which distorts the results.
    #[serde(default)]
    pub(super) was_overloaded: bool,
    /// Samples from before the first payment until everything had settled.
    #[serde(default)]
    pub(super) imbalance_over_time: Vec<Imbalance>,
    /// The mean imbalance while payments ran.
    pub(super) mean_imbalance_ratio: Option<f64>,
    /// The imbalance of only the channels between two members.
    #[serde(default)]
    pub(super) imbalance_between_members_over_time: Vec<Imbalance>,
    /// The mean over all customers' payments.
    pub(super) attempts_per_payment: Option<f64>,
    /// The failed routes and parts for each payment.
    failed_htlcs_per_payment: Option<f64>,
    /// Pairs of a time in seconds and the failed HTLCs until then.
    #[serde(default)]
    pub(super) failed_htlcs_over_time: Vec<(f64, u64)>,
    pub(super) failed_payments: Option<FailedPayments>,
    #[serde(flatten)]
    pub(super) rebalancing: RebalancingFigures,
}

impl MemberFigures {
    fn of(plan: &RunPlan, arm: &GroupArm) -> Self {
        Self {
            shortfall_msat: arm.shortfall_msat,
            depleted_ratio: Some(build::rounded(arm.depleted_ratio)),
            restored_msat: arm.restored_msat,
            net_earnings_msat: arm.net_earnings_msat,
            lost_msat: arm.outcome.audit.lost_msat,
            imbalance_over_time: arm.imbalance.clone(),
            imbalance_between_members_over_time: arm.imbalance_between_members.clone(),
            mean_imbalance_ratio: Some(build::rounded(arm.mean_imbalance_ratio)),
            was_overloaded: arm.was_overloaded,
            attempts_per_payment: attempts_per_payment(&arm.outcome.payments),
            failed_htlcs_per_payment: mean(&arm.outcome.payments, |result| result.failed_attempts),
            failed_htlcs_over_time: build::failed_htlcs_over_time(plan.duration_ms, &arm.outcome),
            failed_payments: Some(FailedPayments::new(plan, &arm.outcome.payments)),
            rebalancing: arm.rebalancing.clone(),
        }
    }

    /// The imbalance between members; `None` if no two of them share a channel.
    pub(super) fn between_members(&self) -> Option<&[Imbalance]> {
        let samples = &self.imbalance_between_members_over_time;
        samples.first()?.has_channels().then_some(samples)
    }
}

/// Each failed route or part is an attempt, and so is the delivery. A payment that was never sent,
/// for lack of a route, counts as one failed attempt.
fn attempts_per_payment(payments: &[PaymentResult]) -> Option<f64> {
    mean(payments, |result| result.failed_attempts.saturating_add(result.succeeded.into()).max(1))
}

fn mean(payments: &[PaymentResult], count: fn(&PaymentResult) -> u64) -> Option<f64> {
    let total = payments.iter().map(count).fold(0, u64::saturating_add);
    (!payments.is_empty()).then(|| build::rounded(total as f64 / payments.len() as f64))
}

/// Counts of committed cycles with at least two members.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedCycles {
    shared: u64,
    pub(super) through_non_members: u64,
    pub(super) scored_by_model: u64,
}

impl SharedCycles {
    fn of(together: &GroupArm) -> Self {
        let count = |counts: fn(&CycleRow) -> bool| {
            let shared =
                together.cycles.iter().filter(|cycle| cycle.is_committed() && cycle.members >= 2);
            shared.filter(|cycle| counts(cycle)).count() as u64
        };
        Self {
            shared: count(|_| true),
            through_non_members: count(|cycle| cycle.through_non_members),
            scored_by_model: count(|cycle| cycle.scorer == Scorer::Model),
        }
    }
}

/// Builds the report from the arms that finished.
pub(crate) fn of_results(
    experiment: &Experiment,
    results: Results,
    failure: Option<&ArmFailure>,
    mut settings: SettingsReport,
    wall_s: f64,
) -> Report {
    let Results { mut plan, slowdown, mut arms, timeline, .. } = results;
    let together = arms.get(&Arm::Together);

    // The user may have stopped an interactive run, so its last sample gives its duration.
    let last_sample = together.and_then(|arm| arm.outcome.samples.last());
    if let Some(last) = last_sample.filter(|_| experiment.is_interactive) {
        plan.duration_ms = last.at_ms;
        settings.duration_s = (last.at_ms / 1_000 / u64::from(slowdown)) as f64;
    }

    let figures = |arm| arms.get(&arm).map(|arm| MemberFigures::of(&plan, arm));
    let group = Members {
        members: experiment.members.clone(),
        scenario: experiment.scenario,
        example_epoch: together.and_then(ExampleEpoch::choose),
        off: figures(Arm::Off),
        alone: figures(Arm::Alone),
        together: figures(Arm::Together),
        timeline,
        failure: failure.map(ToString::to_string),
    };

    settings.experiment = Some(ExperimentSettings {
        arms: experiment.arms.clone(),
        faults: experiment.faults.clone(),
        slowdown,
        senders: experiment.senders,
        has_given_balances: plan.first_msat != settings.balances.draw(&plan.graph, plan.seed),
        agents: experiment.agents.recorded.clone(),
    });
    let shared_cycles = together.map(SharedCycles::of).unwrap_or_default();

    let [off, alone, on] =
        Arm::ALL.map(|arm| arms.remove(&arm).map(|arm| arm.outcome).unwrap_or_default());
    let mut report = build::build(&plan, &RunOutcome { off, alone, on }, settings, group, wall_s);
    report.cycles.of_members = shared_cycles;
    if !report.has(Arm::Off) || !report.has(Arm::Together) {
        report.gain = None;
    }
    report
}

/// Sets the JSON of an arm without a result to null, where it would otherwise have default values.
fn clear_arm(json: &mut Value, arm: Arm) {
    let (name, balance) = match arm {
        Arm::Off => ("off", Some("after_off_msat")),
        Arm::Alone => ("alone", None),
        Arm::Together => ("on", Some("after_on_msat")),
    };
    json["arms"][name] = Value::Null;
    if let Some((channels, balance)) = json["detail"]["channels"].as_array_mut().zip(balance) {
        channels.iter_mut().for_each(|channel| channel[balance] = Value::Null);
    }
    if arm == Arm::Together {
        for section in ["epochs", "elections", "cycles", "memory_mib_per_agent"] {
            json[section] = Value::Null;
        }
    }
}

impl Report {
    pub(super) fn to_value(&self) -> serde_json::Result<Value> {
        let mut json = serde_json::to_value(self)?;
        for arm in Arm::ALL.into_iter().filter(|arm| !self.has(*arm)) {
            clear_arm(&mut json, arm);
        }
        Ok(json)
    }

    pub(super) const fn figures(&self, arm: Arm) -> Option<&MemberFigures> {
        match arm {
            Arm::Off => self.group.off.as_ref(),
            Arm::Alone => self.group.alone.as_ref(),
            Arm::Together => self.group.together.as_ref(),
        }
    }

    pub(super) const fn has(&self, arm: Arm) -> bool {
        self.figures(arm).is_some()
    }

    pub(super) fn finished_arms(&self) -> impl Iterator<Item = Arm> {
        Arm::ALL.into_iter().filter(|arm| self.has(*arm))
    }

    pub(super) fn has_failed_htlcs_over_time(&self) -> bool {
        let mut arms = Arm::ALL.into_iter().filter_map(|arm| self.figures(arm));
        arms.any(|arm| arm.failed_htlcs_over_time.last().is_some_and(|(_, count)| *count > 0))
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.group.failure.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demand::Payment;

    fn result(succeeded: bool, failed_attempts: u64) -> PaymentResult {
        let payment = Payment { at_ms: 0, from: 0, to: 1, amount_msat: 1_000 };
        PaymentResult { succeeded, failed_attempts, ..PaymentResult::delivered(payment) }
    }

    #[test]
    fn a_payment_that_was_never_sent_counts_as_one_attempt() {
        let payments = [result(true, 0), result(true, 2), result(false, 3), result(false, 0)];

        assert_eq!(attempts_per_payment(&payments), Some(2.0));
        assert_eq!(attempts_per_payment(&[]), None);
    }
}
