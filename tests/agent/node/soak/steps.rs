//! The steps of an operator who uses every command that writes, and the way to draw and shrink
//! them.
//!
//! Each step has the whole situation that it needs, so any of them can be left out.

use super::package::Account;
use super::world::{NodeFault, Random};

/// The manual pages of the commands that [`Action`] covers.
pub const WRITING_COMMANDS: &str =
    "charge-lnd fees-apply fees-charge-lnd fees-daemon fees-rollback limits rebalance ring-balance";
/// The commands that neither pay nor change a policy themselves. Some make the agent's passes do
/// so.
pub const OTHER_COMMANDS: &str = "advise agent approvals approve certificate completions cycles \
    decline doctor drain events fees fees-evaluate fees-generate-config fees-lint fees-permissions \
    fees-replay fees-report fees-snapshot fees-status fees-test-channel fees-vectors forwards \
    group group-create group-invite group-join group-leave group-plan group-promote group-rejoin \
    group-remove group-status group-trust import init learn manual pause payments permissions plan \
    plan-circulate plan-export plan-paths plan-schedule plan-solve plan-vectors plan-verify \
    privacy profit rebates resume ring ring-check ring-end ring-keep set statement status stop \
    test-message top verify web-link why";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    Rebalance,
    RingBalance,
    FeesApply,
    /// A dry run of learned fees, and then the run.
    FeesApplyLearned,
    FeesDaemon,
    ChargeLnd,
    Rollback,
    RestoreLimits,
    DashboardRebalance,
    DashboardSetFee,
    /// A preview of learned fees, and then the agent's pass with them.
    DashboardPreview,
}

impl Action {
    const COMMANDS: [Self; 8] = [
        Self::Rebalance,
        Self::RingBalance,
        Self::FeesApply,
        Self::FeesApplyLearned,
        Self::FeesDaemon,
        Self::ChargeLnd,
        Self::Rollback,
        Self::RestoreLimits,
    ];
    const OF_DASHBOARD: [Self; 3] =
        [Self::DashboardRebalance, Self::DashboardSetFee, Self::DashboardPreview];

    pub fn pays(self) -> bool {
        matches!(self, Self::Rebalance | Self::RingBalance | Self::DashboardRebalance)
    }

    pub fn applies_rules(self) -> bool {
        matches!(
            self,
            Self::FeesApply | Self::FeesApplyLearned | Self::FeesDaemon | Self::ChargeLnd
        )
    }

    pub fn is_command(self) -> bool {
        Self::COMMANDS.contains(&self)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AgentState {
    Running,
    Paused,
    Stopped,
    StoppedInPause,
    /// The command is meant for the second node, which has no agent.
    Absent,
}

impl AgentState {
    pub const ALL: [Self; 5] =
        [Self::Running, Self::Paused, Self::Stopped, Self::StoppedInPause, Self::Absent];

    pub fn is_paused(self) -> bool {
        matches!(self, Self::Paused | Self::StoppedInPause)
    }

    pub fn is_stopped(self) -> bool {
        matches!(self, Self::Stopped | Self::StoppedInPause)
    }
}

/// The way in which a command names its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Naming {
    DataDirOption,
    /// The `LND_*` variables name the second node, here and in the next two.
    DataDirVariable,
    MistypedVariable,
    /// An earlier run on the second node has left its history in the working directory.
    StrayHistory,
    InstalledAgent,
    Options,
    Variables,
    OwnHistory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    Completes,
    Interrupted,
    Killed,
    Suspended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rules {
    None,
    Static,
    Learned,
}

/// An event that precedes a step's action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prelude {
    Nothing,
    Customers,
    ChannelReopens,
    FeesAreReleased,
}

#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub action: Action,
    pub state: AgentState,
    pub mode: &'static str,
    pub rules: Rules,
    pub prelude: Prelude,
    pub naming: Naming,
    pub account: Account,
    pub ending: Ending,
    /// The number of the node's calls after which the command ends early.
    pub after_calls: usize,
    pub fault: Option<NodeFault>,
    /// Whether a stopped agent was killed.
    pub is_killed: bool,
    /// A rate that no other step uses, so that the node's records show who has set it.
    pub fee_ppm: u64,
}

/// Every pair of an action and a state of the agent.
fn cells() -> Vec<(Action, AgentState)> {
    let pair = |states: &'static [AgentState]| {
        move |action| states.iter().map(move |state| (action, *state))
    };
    let of_commands = Action::COMMANDS.into_iter().flat_map(pair(&AgentState::ALL));
    let of_dashboard = Action::OF_DASHBOARD.into_iter().flat_map(pair(&AgentState::ALL[..2]));

    // That command has no options for a node.
    let needs_agent = (Action::RestoreLimits, AgentState::Absent);
    of_commands.chain(of_dashboard).filter(|cell| *cell != needs_agent).collect()
}

/// Draws a step for each of the [`cells`]. An even and an odd seed begin with opposite halves of
/// them, so the first halves of two such seeds have every cell.
pub fn draw(seed: u64) -> Vec<Step> {
    let random = &mut Random::new(seed);
    let mut steps = Vec::new();
    for half in [seed % 2, 1 - seed % 2] {
        let mut remaining: Vec<_> = cells().into_iter().skip(half as usize).step_by(2).collect();
        while !remaining.is_empty() {
            let index = random.below(remaining.len() as u64) as usize;
            let (action, state) = remaining.swap_remove(index);
            steps.push(draw_step(random, action, state, 1_001 + steps.len() as u64));
        }
    }
    steps
}

fn draw_step(random: &mut Random, action: Action, state: AgentState, fee_ppm: u64) -> Step {
    use Naming::*;
    let namings: &[Naming] = match (action, state) {
        (Action::RestoreLimits, _) => &[DataDirOption, DataDirVariable, InstalledAgent],
        (Action::ChargeLnd, _) | (_, AgentState::Absent) => &[Options, Variables, OwnHistory],
        _ => &[
            DataDirOption,
            DataDirVariable,
            MistypedVariable,
            StrayHistory,
            InstalledAgent,
            Options,
            Options,
            Variables,
            OwnHistory,
        ],
    };
    let early = [Ending::Interrupted, Ending::Killed, Ending::Suspended];
    let fault = NodeFault {
        method: random.pick(&[0, 0, 1, 2, 3]),
        nth: random.pick(&[1, 1, 2, 3]),
        loses_answer: random.below(3) == 0,
    };

    Step {
        action,
        state,
        mode: random.pick(&["observe", "suggest", "act", "act"]),
        rules: random.pick(&[Rules::None, Rules::None, Rules::Static, Rules::Learned]),
        prelude: random.pick(&[
            Prelude::Nothing,
            Prelude::Nothing,
            Prelude::Nothing,
            Prelude::Customers,
            Prelude::Customers,
            Prelude::Customers,
            Prelude::ChannelReopens,
            Prelude::FeesAreReleased,
        ]),
        naming: random.pick(namings),
        account: random.pick(&[Account::Agent, Account::Agent, Account::Root, Account::Other]),
        ending: if random.below(5) == 0 { random.pick(&early) } else { Ending::Completes },
        after_calls: 1 + random.below(12) as usize,
        fault: (random.below(5) == 0).then_some(fault),
        is_killed: random.below(3) == 0,
        fee_ppm,
    }
}

/// Leaves out ever smaller runs of steps, as long as `fails` holds, in at most `attempts` runs.
///
/// proptest removes one step at a time, which takes too many runs of several seconds each.
pub fn shrink<T: Clone>(
    mut steps: Vec<T>,
    mut attempts: usize,
    fails: impl Fn(&[T]) -> bool,
) -> Vec<T> {
    // The last step is the one that has failed, and often needs none of the others.
    let mut length = steps.len().saturating_sub(1);
    while length > 0 {
        let mut start = 0;
        while start + 1 < steps.len() && attempts > 0 {
            attempts -= 1;
            let end = (start + length).min(steps.len() - 1);
            let shorter = [&steps[..start], &steps[end..]].concat();
            if fails(&shorter) {
                steps = shorter;
            } else {
                start = end;
            }
        }
        length = length.min(steps.len()) / 2;
    }
    steps
}

#[test]
fn shrinking_keeps_only_the_steps_that_a_failure_needs() {
    let needs_both = |steps: &[u32]| steps.contains(&17) && steps.contains(&39);
    assert_eq!(shrink((0..40).collect(), 20, needs_both), [17, 39]);
}
