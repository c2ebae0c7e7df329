//! The steps of an operator who uses every command that writes, with the faults of the node and of
//! the agent, and the way to draw them.
//!
//! Each step has the whole situation that it needs, so any of them can be left out.

use super::machine::Disk;
use super::package::Account;
use super::world::{Call, Random};

/// The manual pages of the commands that [`Action`] covers.
pub const WRITING_COMMANDS: &str =
    "charge-lnd fees-apply fees-charge-lnd fees-daemon fees-rollback limits rebalance ring-balance";
/// The commands that neither pay nor change a policy themselves. Some make the agent's passes do
/// so.
pub const OTHER_COMMANDS: &str = "advise agent approvals approve certificate completions cycles \
    decline doctor drain events fees fees-evaluate fees-generate-config fees-lint fees-permissions \
    fees-replay fees-report fees-snapshot fees-status fees-test-channel forwards \
    group group-create group-invite group-join group-leave group-plan group-promote group-rejoin \
    group-remove group-status group-trust import init learn manual pause payments permissions plan \
    plan-circulate plan-export plan-paths plan-schedule plan-solve plan-verify \
    privacy profit rebates resume ring ring-add ring-check ring-decline ring-end ring-join \
    ring-keep ring-remove set statement status stop test-message top verify web-link why";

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
    /// Reverts the newest fee change.
    DashboardRevert,
    /// The agent's passes, after customers have emptied a channel.
    AgentPays,
    /// The agent's passes, after its rules have changed.
    AgentSetsFees,
    /// The last step, a payback period after all faults.
    Recovery,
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
    const OF_DASHBOARD: [Self; 4] = [
        Self::DashboardRebalance,
        Self::DashboardSetFee,
        Self::DashboardPreview,
        Self::DashboardRevert,
    ];
    const OF_AGENT: [Self; 2] = [Self::AgentPays, Self::AgentSetsFees];

    pub fn pays(self) -> bool {
        matches!(
            self,
            Self::Rebalance | Self::RingBalance | Self::DashboardRebalance | Self::AgentPays
        )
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

    pub fn is_unattended(self) -> bool {
        Self::OF_AGENT.contains(&self)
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

    /// Whether the node in question has an agent whose process runs.
    pub fn is_started(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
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

/// The event that coincides with one call of a step's action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mishap {
    NodeRefuses,
    /// The node refuses every call of that kind for an hour.
    NodeKeepsRefusing,
    AnswerIsLost,
    /// The node executes the call after the agent's timeout.
    NodeIsSlow,
    /// The agent is killed, and the call does not arrive.
    AgentIsKilledBefore,
    /// The agent is killed, and the node executes the call.
    AgentIsKilledDuring,
    /// The disk stays so for an hour.
    DiskBecomes(Disk),
    OperatorPauses,
    /// The operator sets the mode `observe`.
    ModeIsLowered,
    CommandIsInterrupted,
    CommandIsKilled,
    CommandIsSuspended,
}

#[derive(Clone, Copy, Debug)]
pub struct Incident {
    pub mishap: Mishap,
    pub call: Call,
    /// 1 is the action's first call of that kind.
    pub nth: u32,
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
    /// The channel is closing during this step. Its successor is unconfirmed during the next.
    PeerClosesByForce,
    FeesAreReleased,
    OtherToolSetsFee,
    OtherToolPays,
    OtherToolDeletesRecords,
    WebhookFails,
    AgentStartsOnFullDisk,
}

impl Prelude {
    const RARE: [Self; 8] = [
        Self::ChannelReopens,
        Self::PeerClosesByForce,
        Self::FeesAreReleased,
        Self::OtherToolSetsFee,
        Self::OtherToolPays,
        Self::OtherToolDeletesRecords,
        Self::WebhookFails,
        Self::AgentStartsOnFullDisk,
    ];
}

#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// The position among the seed's steps.
    pub number: u64,
    pub action: Action,
    pub state: AgentState,
    pub mode: &'static str,
    pub rules: Rules,
    pub prelude: Prelude,
    pub naming: Naming,
    pub account: Account,
    pub incident: Option<Incident>,
    /// Whether a stopped agent was killed.
    pub is_killed: bool,
}

impl Step {
    /// A rate that no other step uses, so that the node's records show who has set it.
    pub fn fee_ppm(&self) -> u64 {
        1_001 + self.number
    }

    /// The agent's rules during the action.
    pub fn rules_in_force(&self) -> Rules {
        match self.action {
            Action::AgentSetsFees | Action::Recovery => Rules::Static,
            _ => self.rules,
        }
    }

    /// The kinds of step that it belongs to. Its incident counts only once it has occurred.
    pub fn kinds(&self) -> Vec<String> {
        let mut kinds = vec![
            format!("{:?} / {:?}", self.action, self.state),
            format!("before: {:?}", self.prelude),
        ];
        if self.action.is_command() {
            kinds.push(format!("naming: {:?}", self.naming));
            kinds.push(format!("account: {:?}", self.account));
        }
        kinds
    }
}

impl Incident {
    pub fn kinds(&self) -> [String; 2] {
        [format!("incident: {:?}", self.mishap), format!("incident at: {:?}", self.call)]
    }
}

/// Every pair of an action and a state of the agent. The agent's own work and `debal rebalance`
/// recur, because they have the most ways to go wrong.
fn cells() -> Vec<(Action, AgentState)> {
    let pair = |states: &'static [AgentState]| {
        move |action| states.iter().map(move |state| (action, *state))
    };
    let commands = Action::COMMANDS.into_iter().chain([Action::Rebalance]);
    let of_commands = commands.flat_map(pair(&AgentState::ALL));
    let of_dashboard = Action::OF_DASHBOARD.into_iter().flat_map(pair(&AgentState::ALL[..2]));
    let of_agent = Action::OF_AGENT.into_iter().flat_map(pair(&[AgentState::Running; 6]));

    // That command has no options for a node.
    let needs_agent = (Action::RestoreLimits, AgentState::Absent);
    of_commands.chain(of_dashboard).chain(of_agent).filter(|cell| *cell != needs_agent).collect()
}

/// Draws a step for each of the [`cells`], and ends with the recovery. An even and an odd seed
/// begin with opposite halves of the cells, so the first halves of two such seeds have them all.
pub fn draw(seed: u64) -> Vec<Step> {
    let random = &mut Random::new(seed);
    let mut steps = Vec::new();
    for half in [seed % 2, 1 - seed % 2] {
        let mut remaining: Vec<_> = cells().into_iter().skip(half as usize).step_by(2).collect();
        while !remaining.is_empty() {
            let index = random.below(remaining.len() as u64) as usize;
            let (action, state) = remaining.swap_remove(index);
            steps.push(draw_step(random, steps.len() as u64, action, state));
        }
    }

    let last = draw_step(random, steps.len() as u64, Action::Recovery, AgentState::Running);
    steps.push(Step { prelude: Prelude::Nothing, incident: None, ..last });
    steps
}

fn draw_step(random: &mut Random, number: u64, action: Action, state: AgentState) -> Step {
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
    let rare = random.pick(&Prelude::RARE);
    // A preview has most to get wrong after sales, and for a channel without a past of its own.
    let is_preview = matches!(action, Action::DashboardPreview | Action::FeesApplyLearned);
    let usual = if is_preview { Prelude::ChannelReopens } else { Prelude::Nothing };
    let incident = draw_incident(random, action, state);
    let has_incident = match action {
        Action::DashboardPreview => false,
        _ => random.below(6) < if action.is_unattended() { 5 } else { 3 },
    };

    Step {
        number,
        action,
        state,
        mode: random.pick(&["observe", "suggest", "act", "act"]),
        rules: random.pick(&[Rules::None, Rules::None, Rules::Static, Rules::Learned]),
        prelude: random.pick(&[usual, Prelude::Customers, rare]),
        naming: random.pick(namings),
        account: random.pick(&[Account::Agent, Account::Agent, Account::Root, Account::Other]),
        incident: has_incident.then_some(incident),
        is_killed: random.below(3) == 0,
    }
}

fn draw_incident(random: &mut Random, action: Action, state: AgentState) -> Incident {
    use Mishap::*;
    let mut mishaps = vec![NodeRefuses, AnswerIsLost];
    if state.is_started() {
        let disk = DiskBecomes(random.pick(&[Disk::AlmostFull, Disk::Full]));
        mishaps.extend([NodeIsSlow, AgentIsKilledBefore, AgentIsKilledDuring, disk]);
    }
    if state == AgentState::Running && (action.is_unattended() || action.applies_rules()) {
        mishaps.push(OperatorPauses);
    }
    if action.is_unattended() {
        mishaps.extend([NodeKeepsRefusing, ModeIsLowered]);
    }
    if action.is_command() {
        mishaps.extend([NodeRefuses, CommandIsInterrupted, CommandIsKilled]);
    }
    if action.is_command() && state.is_started() {
        mishaps.extend([CommandIsSuspended; 2]);
    }
    let mishap = random.pick(&mishaps);

    let payment = random.pick(&[Call::HoldInvoice, Call::Send, Call::Settle, Call::Settle]);
    let write = if action.pays() { payment } else { Call::SetPolicy };
    let read = random.pick(&[Call::Identify, Call::Identify, Call::ListChannels]);
    let call = match mishap {
        NodeKeepsRefusing => random.pick(&[write, write, read]),
        NodeRefuses | AnswerIsLost if action.is_command() => random.pick(&[write, read, Call::Any]),
        _ => random.pick(&[write, write, write, Call::Any]),
    };
    let calls = if action.is_unattended() { 30 } else { 10 };
    let nth = if call == Call::Any { 1 + random.below(calls) } else { random.pick(&[1, 1, 1, 2]) };
    Incident { mishap, call, nth: nth as u32 }
}
