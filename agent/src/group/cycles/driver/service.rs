//! The main loop of the cycle service, which runs the cycles of all groups. It waits for messages,
//! timers and the results of its tasks, and starts and stops each group's part.

use super::actions::{AfterPoll, Continuation};
use super::group_service::GroupService;
use super::journal::{self, CycleJournal};
use super::link_events::{LinkEvent, LinkEvents};
use super::node::{CheckedStatement, Lightning};
use super::node_calls::NodeCalls;
use super::outbox::is_billing;
use super::planning::Planning;
use super::rebate_channels::RebateChannels;
use super::refusals::Refusals;
use super::reports::Reports;
use super::{Command, spans};
use crate::clock;
use crate::events::{Feed, report};
use crate::group::cycles::groups::JoinedGroup;
use crate::group::cycles::policy::{CyclePolicy, OwnChannel};
use crate::group::link::{GroupSlot, Inbound};
use crate::node::NodeClient;
use crate::supervisor::{self, Supervisor};
use debal_crypto::Digest;
use debal_protocol::cycles::{CycleId, Input, Message, NodeState, PaymentHash, Task};
use debal_rebalance::engine::Payer;
use debal_rebalance::group::CyclePlanner;
use debal_rebalance::manager::graph::GraphCache;
use debal_types::NodeKey;
use futures::future::LocalBoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use tracing::Instrument as _;

const TICK: Duration = Duration::from_millis(250);
/// The pause between ticks while the service is idle. It still needs ticks then, because rebate
/// accounts age and the system clock can be corrected.
const IDLE_TICK: Duration = Duration::from_secs(60);

/// The dependencies with which [`run`] builds the service.
pub(super) struct Parts {
    pub(super) policy: Arc<CyclePolicy>,
    pub(super) reports: Reports,
    pub(super) payer: Box<dyn Payer>,
    pub(super) node: NodeClient,
    pub(super) directory: PathBuf,
    pub(super) journal: CycleJournal,
    pub(super) rebate_channels: RebateChannels,
    pub(super) feed: Feed,
    pub(super) supervisor: Supervisor,
}

/// The result of an asynchronous task.
pub(super) enum Done {
    /// A poll of the node, which may have failed, and the work that has waited for it.
    Read {
        node: Option<NodeState>,
        waiting: Vec<AfterPoll>,
    },
    /// A task of the group `id`, and the work that follows from it, if any.
    Group {
        id: Digest,
        then: Option<Continuation>,
    },
    /// The payment of a cycle that this node has opened.
    PaymentEnded {
        id: CycleId,
        input: Input,
    },
    /// The check of a creditor's statement; `statement` is `None` if it has failed.
    Checked {
        creditor: NodeKey,
        statement: Option<CheckedStatement>,
    },
    /// One run of a member's task; `input` is `None` without a certain result.
    Task {
        task: Task,
        input: Option<Input>,
    },
    PrivateChannels(Vec<OwnChannel>),
    Nothing,
}

pub(super) struct Service<'a> {
    pub(super) policy: &'a CyclePolicy,
    pub(super) reports: &'a Reports,
    pub(super) graph: &'a GraphCache,
    pub(super) node: Lightning<'a>,
    directory: PathBuf,
    pub(super) journal: CycleJournal,
    feed: Feed,
    supervisor: Supervisor,
    pub(super) groups: BTreeMap<Digest, GroupService<'a>>,
    /// The planners' thread, which starts with the first group.
    planning: Option<Planning>,
    pending: FuturesUnordered<LocalBoxFuture<'a, Done>>,
    /// The cycles whose payments this process is sending.
    pub(super) paying: BTreeMap<CycleId, PaymentHash>,
    pub(super) calls: NodeCalls,
}

/// Runs the service until it is stopped or the journal fails.
pub(super) async fn run(parts: Parts, mut commands: mpsc::Receiver<Command>) {
    let Parts {
        policy,
        reports,
        payer,
        node,
        directory,
        journal,
        rebate_channels,
        feed,
        supervisor,
    } = parts;
    let calls = NodeCalls::resume(policy.state().member.tasks());
    let refusals = Refusals::new(feed.clone(), node.clone());
    let mut service = Service {
        policy: &policy,
        reports: &reports,
        graph: &node.graph,
        node: Lightning {
            payer: &*payer,
            rebates: &*policy.node,
            rebate_channels: &rebate_channels,
            refusals: &refusals,
        },
        directory,
        journal,
        feed,
        supervisor,
        groups: BTreeMap::new(),
        planning: None,
        pending: FuturesUnordered::new(),
        paying: BTreeMap::new(),
        calls,
    };

    if let Err(error) = service.serve(&mut commands).await {
        // The member is ahead of its journal now, and must take no further input.
        let text = format!("Cycles have stopped until the agent is restarted: {error}");
        policy.state().failure = Some(text.clone());
        reports.failure(text);
        service.supervisor.fail(supervisor::Task::Cycles, error);
        policy.request_stop();

        // The payments in flight still run to their end, but their results are not applied.
        while !service.paying.is_empty() {
            if let Some(Done::PaymentEnded { id, .. }) = service.pending.next().await {
                service.paying.remove(&id);
            }
        }
    }
}

pub(super) type Result<T = ()> = std::result::Result<T, journal::Error>;

impl<'a> Service<'a> {
    async fn serve(&mut self, commands: &mut mpsc::Receiver<Command>) -> Result {
        let links = &self.policy.groups.links;
        let mut link_events = LinkEvents::new(links);
        // If the receiver has been taken already, a closed channel stands in for it.
        let mut direct = links.direct.take_inbound().unwrap_or_else(|| mpsc::channel(1).1);
        let mut config = self.policy.groups.config.subscribe();
        let mut stop = self.policy.stop.subscribe();

        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut idle_ticks = interval(IDLE_TICK);
        idle_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while !(*stop.borrow_and_update() && self.paying.is_empty()) {
            let idle = self.groups.is_empty()
                && !self.calls.has_tasks()
                && !self.policy.is_busy()
                && !self.policy.trust.has_unreported_change()
                && self.policy.groups.online().is_empty();

            tokio::select! {
                Some(event) = link_events.next() => match event {
                    LinkEvent::Changed => self.follow_groups(),
                    // The manager's own payments may have waited for a ring to form.
                    LinkEvent::Forming => self.policy.approvals.wake(),
                    LinkEvent::Message { slot, message } => self.receive(slot, message),
                },
                Ok(()) = config.changed() => self.follow_groups(),
                Some(message) = direct.recv() => self.receive_direct(message)?,
                Some(done) = self.pending.next() => self.finish(done)?,
                Some(command) = commands.recv() => self.on_command(command)?,
                _ = ticks.tick(), if !idle => self.tick()?,
                _ = idle_ticks.tick() => {
                    self.store_private_channels();
                    self.tick()?;
                }
                _ = stop.changed() => {}
            }
            self.drive_groups()?;
            self.drive_node();
        }
        Ok(())
    }

    fn tick(&mut self) -> Result {
        self.policy.update_contacts();
        self.reports.trust_changes();
        self.groups.values_mut().for_each(GroupService::tick);
        self.run_actions()?;

        self.share_stuck_cycles();
        self.apply(Input::Tick)
    }

    /// Keeps the node's own payments off the routes of the stuck cycles that it has opened.
    fn share_stuck_cycles(&self) {
        let mut cycles = self.policy.state().member.stuck_cycles(clock::unix_ms());
        cycles.retain(debal_protocol::cycles::Attempt::is_opener);
        self.policy.approvals.set_stuck_cycles(cycles);
    }

    /// Does what is due in each group, and runs the tasks that follow from it.
    fn drive_groups(&mut self) -> Result {
        self.run_actions()?;
        self.groups.values_mut().for_each(GroupService::tick_participant);
        self.run_actions()?;

        for (&id, group) in &mut self.groups {
            for task in group.spawned.drain(..) {
                self.pending.push(Box::pin(async move { Done::Group { id, then: task.await } }));
            }
            self.calls.waiting.append(&mut group.awaiting_poll);
        }

        if self.groups.values().any(|group| group.sharing.is_unsaved) {
            self.store_private_channels();
        }
        Ok(())
    }

    /// Starts, updates and stops the groups' services.
    fn follow_groups(&mut self) {
        let joined = self.policy.groups.running();
        self.policy.follow_rosters(&joined);
        self.policy.update_credit();

        // The services that are still in `ended` after the loop have lost their group.
        let mut ended = std::mem::take(&mut self.groups);
        let mut has_new_group = false;
        for group in &joined {
            let id = group.view.id;
            // A listed node could invite us into a group that we are in already.
            if self.groups.contains_key(&id) {
                continue;
            }

            has_new_group |= !ended.contains_key(&id);
            let mut service = ended.remove(&id).unwrap_or_else(|| self.start_group(group.clone()));
            service.follow(group.clone());
            self.groups.insert(id, service);
        }

        if has_new_group || !ended.is_empty() {
            ended.into_values().for_each(GroupService::stop);
            self.store_private_channels();
            self.policy.approvals.wake();
        }
        self.policy.update_contacts();
    }

    fn start_group(&mut self, group: JoinedGroup) -> GroupService<'a> {
        let me = group.view.me;
        let config = self.policy.groups.config();
        let scoring = config.models.scoring(|error| {
            let text = format!("Cannot use {}; using the built-in model: {error}", error.key);
            report(&self.feed, "settings_problem", text);
        });

        let planner = CyclePlanner::new(me, Some(&self.directory))
            .with_prior(config.prior)
            .with_scoring(scoring)
            .with_inbound_fees(self.node.payer.sees_inbound_fees());

        let planner = self.planning().add(me, planner);
        GroupService::start(self.policy, self.reports, group, planner)
    }

    fn planning(&mut self) -> &Planning {
        self.planning.get_or_insert_with(|| Planning::start(&self.supervisor))
    }

    pub(super) fn group_at(&self, slot: GroupSlot) -> Option<Digest> {
        self.groups.values().find(|service| service.group.link.slot() == slot).map(GroupService::id)
    }

    fn on_command(&mut self, command: Command) -> Result {
        match command {
            Command::Pass(graph) => {
                let public = self.policy.state().public.clone();
                self.planning().set_graph(graph, public);
                self.read_private_channels();
            }
            Command::Operator(input, done) => {
                self.apply(input)?;
                // The operator may have stopped waiting.
                let _ = done.send(());
            }
        }
        Ok(())
    }

    fn receive(&mut self, slot: GroupSlot, inbound: Inbound) {
        if let Some(group) = self.group_at(slot).and_then(|id| self.groups.get_mut(&id)) {
            group.receive(inbound);
        }
    }

    /// Handles a payload that came directly and not through a group. Only its messages about
    /// rebates are accepted.
    fn receive_direct(&mut self, Inbound { from, payload }: Inbound) -> Result {
        for message in Message::decode(&payload).unwrap_or_default().into_iter().filter(is_billing)
        {
            match message {
                Message::Statement(statement) => self.check_statement(from, statement),
                message => self.apply(Input::Message(from, message))?,
            }
        }
        Ok(())
    }

    fn finish(&mut self, done: Done) -> Result {
        match done {
            Done::Read { node, waiting } => self.finish_poll(node, waiting)?,
            Done::Group { id, then } => {
                if let Some((group, then)) = self.groups.get_mut(&id).zip(then) {
                    spans::epoch(id, group.group.view.epoch).in_scope(|| then(group));
                }
            }
            Done::PaymentEnded { id, input } => self.finish_payment(id, input)?,
            Done::Checked { creditor, statement } => self.finish_check(creditor, statement)?,
            Done::Task { task, input } => self.finish_task(&task, input)?,
            Done::PrivateChannels(own) => {
                self.reports.private_channels(&own);
                for group in self.groups.values_mut() {
                    group.sharing.own.clone_from(&own);
                }
            }
            Done::Nothing => {}
        }
        Ok(())
    }

    pub(super) fn spawn(&self, work: impl Future<Output = Done> + 'a) {
        self.pending.push(Box::pin(work.in_current_span()));
    }
}
