//! Runs an experiment, which sends the same payments in up to three arms: with no rebalancing, with
//! each member rebalancing alone, and with the members as a group. In every arm, payers choose
//! their routes without any private information from the agents.

use super::arm::{self, GroupArm};
use super::pace::{self, MAX_SLOWDOWN, Pace};
use super::testbed::AccessInfo;
use super::timeline::Timeline;
use super::{Progress, RunPlan};
use crate::error::ClusterError;
use crate::fault::{FaultHandle, ScheduledFault};
use crate::group::AgentSettings;
use crate::nodes::Senders;
use crate::scenario::Scenario;
use clap::ValueEnum;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use tokio::sync::{Notify, watch};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Arm {
    Off,
    Alone,
    Together,
}

impl Arm {
    pub(crate) const ALL: [Self; 3] = [Self::Off, Self::Alone, Self::Together];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Alone => "alone",
            Self::Together => "together",
        }
    }
}

/// The choices for a group, beyond the network and the payments of a [`RunPlan`].
#[derive(Clone, Debug)]
pub(crate) struct Experiment {
    pub(crate) scenario: Scenario,
    /// Node numbers, the founder first.
    pub(crate) members: Vec<usize>,
    /// A node that is prepared for an agent of the user's own.
    pub(crate) spare: Option<usize>,
    pub(crate) arms: Vec<Arm>,
    /// The faults of the arm `together`, in the order of their times.
    pub(crate) faults: Vec<ScheduledFault>,
    pub(crate) agents: AgentSettings,
    pub(crate) senders: Senders,
    pub(crate) pace: Pace,
    /// Whether the user operates the members: each serves its dashboard, and may be stopped.
    pub(crate) is_interactive: bool,
    /// Whether the payments repeat until the user stops them.
    pub(crate) is_endless: bool,
}

impl Experiment {
    /// The members and the spare node. Each is reached through a proxy, and the proxies have this
    /// order.
    pub(crate) fn linked_nodes(&self) -> Vec<usize> {
        self.members.iter().copied().chain(self.spare).collect()
    }
}

/// The handles through which the user controls a running experiment.
#[derive(Default)]
pub(crate) struct Controls {
    pub(crate) faults: FaultHandle,
    /// Ends the payments early.
    pub(crate) stop: watch::Sender<bool>,
    /// Ends the arm at once, with a report of its timeline only.
    pub(crate) skip_audit: Notify,
    /// Set once an interactive group runs.
    pub(crate) access_info: watch::Sender<Option<AccessInfo>>,
}

/// Why an arm has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArmError {
    #[error("the machine could not keep up")]
    Overloaded,
    #[error("it was stopped before its audit")]
    Stopped,
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

#[derive(Debug, thiserror::Error)]
#[error("the arm \"{}\" did not finish: {error}", arm.name())]
pub(crate) struct ArmFailure {
    pub(crate) arm: Arm,
    pub(crate) error: ArmError,
}

/// The results of the arms that finished, and the first failure, if any.
pub(crate) struct Results {
    /// The plan, with all its times multiplied by `slowdown`.
    pub(crate) plan: RunPlan,
    pub(crate) slowdown: u32,
    pub(crate) arms: BTreeMap<Arm, GroupArm>,
    pub(crate) timeline: Timeline,
    pub(crate) failure: Option<ArmFailure>,
}

/// One attempt to run all arms at one speed. If the machine cannot keep up, a slower session
/// follows.
pub(crate) struct Session<'a> {
    pub(crate) plan: RunPlan,
    pub(crate) slowdown: u32,
    pub(crate) experiment: &'a Experiment,
    pub(crate) controls: &'a Controls,
    pub(crate) progress: &'a Progress,
    pub(crate) timeline: RefCell<Timeline>,
}

/// Runs the arms, all at the same speed: if one falls behind, they start again more slowly.
pub(crate) async fn run(
    plan: &RunPlan,
    experiment: &Experiment,
    controls: &Controls,
    progress: &Progress,
) -> Result<Results, ClusterError> {
    let mut slowdown = match experiment.pace {
        Pace::Fixed { slowdown } => slowdown,
        Pace::Automatic => measure_slowdown(plan, progress),
    };
    loop {
        progress.page().inspect(|page| page.begin_session(slowdown));
        let slowed = pace::slowed(plan, slowdown);
        let timeline = RefCell::default();
        let session = Session { plan: slowed, slowdown, experiment, controls, progress, timeline };
        let results = session.run().await;
        if !matches!(results.failure, Some(ArmFailure { error: ArmError::Overloaded, .. })) {
            return Ok(results);
        }

        slowdown = (slowdown * 2).min(MAX_SLOWDOWN);
        progress.notice(&format!(
            "This machine cannot keep up with the payments. All arms start again, {slowdown} \
             times slower than normal."
        ));
        std::fs::remove_dir_all(&plan.directory)
            .map_err(|error| ClusterError::io("remove", &plan.directory, &error))?;
    }
}

fn measure_slowdown(plan: &RunPlan, progress: &Progress) -> u32 {
    let needed = pace::needed_cores(plan);
    let available = pace::available_cores();
    let slowdown = pace::slowdown_for(needed, available);
    if slowdown > 1 {
        progress.notice(&format!(
            "This machine has {available:.1} cores free, and the scenario needs about \
             {needed:.1}. Payments and epochs run {slowdown} times slower, in every arm."
        ));
    }
    slowdown
}

impl Session<'_> {
    /// Whether the arms may start again at a lower speed. An interactive run may not, because the
    /// user's dashboards and data directories would vanish.
    pub(super) fn can_restart_slower(&self) -> bool {
        self.experiment.pace == Pace::Automatic
            && !self.experiment.is_interactive
            && self.slowdown < MAX_SLOWDOWN
    }

    /// Runs the arms in turn. The last payments of one arm may still be retrying while the next
    /// starts. After a failure, the arms that have started finish, and no other starts.
    async fn run(self) -> Results {
        // The position of the arm that may start next, or `None` after a failure.
        let turn = watch::Sender::new(Some(0));
        let run_in_turn = async |(position, arm): (usize, Arm)| {
            let is_due = |turn: &Option<usize>| turn.is_none_or(|turn| turn == position);
            // An arm waits for its turn, and gives up without a result if the turn is `None`.
            (*turn.subscribe().wait_for(is_due).await.ok()?)?;
            let pass_turn = || turn.send_modify(|turn| *turn = turn.map(|turn| turn + 1));
            Some((arm, arm::run(&self, arm, pass_turn).await))
        };

        let chosen = self.experiment.arms.iter().copied().enumerate();
        let mut running: FuturesUnordered<_> = chosen.map(&run_in_turn).collect();
        let mut arms = BTreeMap::new();
        let mut failure = None;
        while let Some(ended) = running.next().await {
            match ended {
                Some((arm, Ok(result))) => drop(arms.insert(arm, result)),
                Some((arm, Err(error))) => {
                    turn.send_replace(None);
                    failure.get_or_insert(ArmFailure { arm, error });
                }
                None => {}
            }
        }

        drop(running);
        let Self { plan, slowdown, timeline, .. } = self;
        Results { plan, slowdown, arms, timeline: timeline.into_inner(), failure }
    }
}
