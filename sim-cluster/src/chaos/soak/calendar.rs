//! Draws the events of each simulated day of the soak test from the seed: traffic, outages, and
//! *operator faults*, which are disruptive actions such as restoring an old backup or leaving the
//! group.

use crate::group::Goal;
use crate::random;
use rand::RngExt;
use rand::seq::SliceRandom as _;

const TRAFFIC_PROBABILITY: f64 = 0.75;
/// The probability of outages on a day with traffic.
const OUTAGE_PROBABILITY: f64 = 0.3;
/// The number of days divided by this is the gap between two operator faults.
const GAPS_PER_RUN: usize = 25;

/// An action of the operators. Members are named by their node numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Backup(usize),
    /// The data directory is replaced by its backup.
    Restore(usize),
    /// The data directory is lost, and the member joins with a new identity.
    Reinstall(usize),
    /// `member` stops trusting `other`.
    Revoke {
        member: usize,
        other: usize,
    },
    Leave {
        member: usize,
        group: usize,
    },
    /// The member returns to a group. In an invited group, trust is restored in only one direction
    /// until `Confirm`: the member trusts the others if `confirms_first`, and otherwise they trust
    /// it.
    Join {
        member: usize,
        group: usize,
        confirms_first: bool,
    },
    /// Every operator trusts all members again.
    Confirm,
}

impl Step {
    /// The step's name in the report, if it is a fault.
    pub(super) const fn fault_name(self) -> Option<&'static str> {
        match self {
            Self::Restore(_) => Some("restore"),
            Self::Reinstall(_) => Some("reinstall"),
            Self::Revoke { .. } => Some("revoke"),
            Self::Leave { .. } => Some("leave"),
            Self::Join { .. } => Some("join"),
            Self::Backup(_) | Self::Confirm => None,
        }
    }

    /// The member whose data this step destroys.
    pub(super) const fn loses_data(self) -> Option<usize> {
        match self {
            Self::Restore(member) | Self::Reinstall(member) => Some(member),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DayPlan {
    /// The steps that are taken in the morning, in this order.
    pub(super) steps: Vec<Step>,
    pub(super) has_traffic: bool,
    /// Whether processes are killed, paused and cut off while they rebalance.
    pub(super) has_outages: bool,
}

#[derive(Clone, Copy)]
enum FaultKind {
    Restore,
    Reinstall,
    Revoke,
    Absence,
}

/// Draws the plan of each day. The first day has traffic and no operator's fault. The faults then
/// follow one at a time, and each kind occurs once before any repeats. The founder is never
/// affected, so that one data directory lasts for the whole run.
pub(super) fn draw(
    days: usize,
    members: &[usize],
    rosters: &[Vec<usize>],
    goal: Goal,
    seed: u64,
) -> Vec<DayPlan> {
    let mut rng = random::stream(seed, "soak days", 0);
    let plan = |day| {
        let has_traffic = day == 0 || rng.random_bool(TRAFFIC_PROBABILITY);
        let has_outages = has_traffic && rng.random_bool(OUTAGE_PROBABILITY);
        DayPlan { steps: Vec::new(), has_traffic, has_outages }
    };
    let mut calendar: Vec<DayPlan> = (0..days).map(plan).collect();

    for (day, step) in draw_steps(days, members, rosters, goal, seed) {
        if let Some(plan) = calendar.get_mut(day) {
            plan.steps.push(step);
        }
    }
    calendar
}

/// Each step with its day, counted from 0. Some lie beyond the last day.
fn draw_steps(
    days: usize,
    members: &[usize],
    rosters: &[Vec<usize>],
    goal: Goal,
    seed: u64,
) -> Vec<(usize, Step)> {
    let mut rng = random::stream(seed, "soak operators", 0);
    let gap = days / GAPS_PER_RUN;
    let mut fault_kinds = Vec::new();
    let mut steps = Vec::new();
    let mut day = 1 + gap;

    while day < days {
        if fault_kinds.is_empty() {
            fault_kinds.extend([FaultKind::Restore, FaultKind::Reinstall, FaultKind::Absence]);
            fault_kinds.extend((goal == Goal::Balance).then_some(FaultKind::Revoke));
            fault_kinds.shuffle(&mut rng);
        }
        let Some(kind) = fault_kinds.pop() else { break };
        let member = members[rng.random_range(1..members.len())];
        let length_days = rng.random_range(1..=1 + gap / 2);
        let groups: Vec<usize> =
            (0..rosters.len()).filter(|group| rosters[*group].contains(&member)).collect();
        let group = groups[day % groups.len()];

        match kind {
            FaultKind::Restore => {
                steps.push((day - rng.random_range(1..=1 + gap), Step::Backup(member)));
                steps.push((day, Step::Restore(member)));
            }
            FaultKind::Reinstall => steps.push((day, Step::Reinstall(member))),
            FaultKind::Revoke => {
                let roster = &rosters[group];
                // Choose any member of the roster but this one.
                let position = roster.iter().take_while(|node| **node != member).count();
                let other = roster[(position + rng.random_range(1..roster.len())) % roster.len()];
                steps.push((day, Step::Revoke { member, other }));
            }
            FaultKind::Absence => {
                steps.push((day, Step::Leave { member, group }));
                day += length_days;
                steps.push((day, Step::Join { member, group, confirms_first: rng.random() }));
            }
        }

        day += length_days;
        steps.extend((goal == Goal::Balance).then_some((day, Step::Confirm)));
        day += gap;
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn steps(days: usize, seed: u64) -> Vec<Step> {
        let calendar = draw(days, &[0, 1, 2, 3], &[vec![0, 1, 2, 3]], Goal::Balance, seed);
        calendar.into_iter().flat_map(|plan| plan.steps).collect()
    }

    #[test]
    fn six_days_have_every_fault() {
        for seed in 0..50 {
            let faults: BTreeSet<_> =
                steps(6, seed).into_iter().filter_map(Step::fault_name).collect();
            assert_eq!(faults.len(), 5, "seed {seed}");
        }
    }

    #[test]
    fn only_a_present_member_is_backed_up_and_its_backup_has_its_identity() {
        for seed in 0..50 {
            let mut backup = None;
            let mut absent = None;
            for step in steps(100, seed) {
                match step {
                    Step::Backup(member) => backup = absent.is_none().then_some(member),
                    Step::Restore(member) => assert_eq!(backup.take(), Some(member), "seed {seed}"),
                    Step::Reinstall(_) => backup = None,
                    Step::Leave { member, .. } => absent = Some(member),
                    Step::Join { member, .. } => assert_eq!(absent.take(), Some(member)),
                    Step::Revoke { member, other } => assert_ne!(member, other),
                    Step::Confirm => assert_eq!(absent, None, "seed {seed}"),
                }
                assert_ne!(step.loses_data(), Some(0));
            }
        }
    }
}
