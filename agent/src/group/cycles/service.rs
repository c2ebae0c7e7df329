//! The service's loop: it feeds the member, journals what that decides, and then acts on it.

use super::group_service::{GroupDone, GroupService, Reader};
use super::groups::JoinedGroup;
use super::journal::{self, Journal};
use super::link_events::{LinkEvent, LinkEvents};
use super::node::{CheckedStatement, Lightning};
use super::outbox::{Outbox, is_billing};
use super::planning::Planning;
use super::private::OwnChannel;
use super::refusals::Refusals;
use super::status::history::Books;
use super::{Command, Handle};
use crate::clock;
use crate::events::Feed;
use crate::events::{report, report_with};
use crate::group::link::{GroupSlot, Inbound};
use crate::metrics::Metrics;
use crate::node::NodeClient;
use crate::supervisor;
use debal_cycles::{
    CycleId, Effect, EpochInput, Event, GroupId, Input, Member, Message, NodeKey, NodeState,
    Outcome, PaymentHash, Task,
};
use debal_joint::Planner;
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::pay::Order;
use debal_rebalance::engine::{self, recovery};
use futures::future::LocalBoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};

const TICK: Duration = Duration::from_millis(250);
/// Outside a group, accounts still age and the clock can still be corrected.
const IDLE_TICK: Duration = Duration::from_secs(60);
/// Pause between readings of the node while a fresh consent is open, and while one is stuck.
const READ_EVERY: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(15)];
const FRESH_MS: u64 = 180_000;
/// The pause before a task runs again doubles from the first value up to the second.
const RETRY: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(60)];

pub(super) struct Parts {
    pub(super) handle: Arc<Handle>,
    pub(super) payer: Box<dyn Payer>,
    pub(super) node: NodeClient,
    pub(super) directory: PathBuf,
    pub(super) journal: Journal,
    pub(super) books: Books,
    pub(super) feed: Feed,
    pub(super) metrics: Arc<Metrics>,
}

/// A group's work that waits for the next poll of the node.
pub(super) struct WaitingReader {
    group: GroupId,
    reader: Reader,
}

/// The result of an asynchronous task.
pub(super) enum Done {
    Read(Option<NodeState>, Vec<WaitingReader>),
    Group(GroupId, GroupDone),
    Paid(CycleId, Input),
    Checked(NodeKey, Option<CheckedStatement>),
    Task(Task, Option<Input>),
    PrivateChannels(Vec<OwnChannel>),
    Nothing,
}

/// A task's runs in this process.
struct Runs {
    /// `None` while it runs.
    next: Option<Instant>,
    pause: Duration,
}

pub(super) struct Service<'a> {
    pub(super) handle: &'a Handle,
    pub(super) node: Lightning<'a>,
    directory: PathBuf,
    journal: Journal,
    books: Books,
    feed: Feed,
    metrics: Arc<Metrics>,
    pub(super) groups: BTreeMap<GroupId, GroupService<'a>>,
    /// Its thread starts with the first group.
    planning: Option<Planning>,
    /// The payments of the cycles that we may open.
    orders: BTreeMap<CycleId, Order>,
    pending: FuturesUnordered<LocalBoxFuture<'a, Done>>,
    readers: Vec<WaitingReader>,
    /// When the last reading ended; `None` during one.
    read_at: Option<Instant>,
    paying: BTreeMap<CycleId, PaymentHash>,
    /// Members whose statement the node is checking.
    checking: BTreeSet<NodeKey>,
    tasks: BTreeMap<Task, Runs>,
}

/// Runs until it is stopped or the journal fails.
pub(super) async fn run(parts: Parts, mut commands: mpsc::Receiver<Command>) {
    let Parts { handle, payer, node, directory, journal, books, feed, metrics } = parts;
    // Tasks that the journal holds may have been begun by an earlier process.
    let resumed = |task| (task, Runs { next: Some(Instant::now()), pause: RETRY[0] });
    let tasks = handle.state().member.tasks().into_iter().map(resumed).collect();
    let refusals = Refusals::new(feed.clone(), node);
    let mut service = Service {
        handle: &handle,
        node: Lightning {
            payer: &*payer,
            graph: &handle.graph,
            rebates: &*handle.rebates,
            rebate_channels: &handle.rebate_channels,
            refusals: &refusals,
        },
        directory,
        journal,
        books,
        feed,
        metrics,
        groups: BTreeMap::new(),
        planning: None,
        orders: BTreeMap::new(),
        pending: FuturesUnordered::new(),
        readers: Vec::new(),
        read_at: Some(Instant::now()),
        paying: BTreeMap::new(),
        checking: BTreeSet::new(),
        tasks,
    };
    if let Err(error) = service.serve(&mut commands).await {
        // The member is ahead of its journal now, and must take no further input.
        let text = format!("Cycles have stopped until the agent is restarted: {error}");
        handle.state().failure = Some(text.clone());
        report(&service.feed, "cycles_stopped", text);
        handle.supervisor.fail(supervisor::Task::Cycles, error);
        handle.request_stop();
        while !service.paying.is_empty() {
            if let Some(Done::Paid(id, _)) = service.pending.next().await {
                service.paying.remove(&id);
            }
        }
    }
}

pub(super) type Result<T = ()> = std::result::Result<T, journal::Error>;

/// The cycle that an event is about, if any.
const fn cycle_of(event: &Event) -> Option<CycleId> {
    match event {
        Event::Reported(id, ..) | Event::Declined(id, _) => Some(*id),
        Event::Committed(attempt) | Event::Released(attempt) => Some(attempt.id),
        _ => None,
    }
}

impl<'a> Service<'a> {
    async fn serve(&mut self, commands: &mut mpsc::Receiver<Command>) -> Result {
        let links = &self.handle.links;
        let mut link_events = LinkEvents::new(links);
        let mut direct = links.direct.take_inbound().unwrap_or_else(|| mpsc::channel(1).1);
        let mut config = self.handle.config.subscribe();
        let mut stop = self.handle.stop.subscribe();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut idle_ticks = interval(IDLE_TICK);
        idle_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while !(*stop.borrow_and_update() && self.paying.is_empty()) {
            let idle = self.groups.is_empty()
                && self.tasks.is_empty()
                && !self.handle.is_busy()
                && !self.handle.trust.has_unreported_change()
                && self.handle.online().is_empty();
            tokio::select! {
                Some(event) = link_events.next() => match event {
                    LinkEvent::Changed => self.follow_groups(),
                    // Own payments may have waited.
                    LinkEvent::Forming => self.handle.desk.wake(),
                    LinkEvent::Message { slot, message } => self.receive(slot, message)?,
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
            self.drive_groups();
            self.drive_node();
        }
        Ok(())
    }

    fn tick(&mut self) -> Result {
        self.handle.update_contacts();
        self.handle.report_trust_once_named();
        self.groups.values_mut().for_each(GroupService::tick);
        self.share_stuck_cycles();
        self.apply(Input::Tick)
    }

    /// Keeps the node's own payments off the routes of the stuck cycles that it has opened.
    fn share_stuck_cycles(&self) {
        let mut cycles = self.handle.state().member.stuck_cycles(clock::unix_ms());
        cycles.retain(debal_cycles::Attempt::is_opener);
        self.handle.desk.set_stuck_cycles(cycles);
    }

    /// Does what is due in each group, and runs the tasks that follow from it.
    fn drive_groups(&mut self) {
        for (&id, group) in &mut self.groups {
            group.tick_epoch();
            for task in group.spawned.drain(..) {
                self.pending.push(Box::pin(async move { Done::Group(id, task.await) }));
            }
        }

        if self.groups.values().any(|group| group.sharing.is_unsaved) {
            self.store_private_channels();
        }
    }

    /// Starts, updates and stops the groups' services.
    fn follow_groups(&mut self) {
        let handle = self.handle;
        let joined = handle.groups();
        handle.follow_rosters(&joined);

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
            service.follow(group.clone(), &joined);
            self.groups.insert(id, service);
        }

        if has_new_group || !ended.is_empty() {
            ended.into_values().for_each(GroupService::stop);
            self.store_private_channels();
            handle.desk.update_policy(|policy| {
                let of_member = handle.config().cycle_mode();
                policy.group_mode = if self.groups.is_empty() { policy.mode } else { of_member };
            });
            handle.desk.wake();
        }
        handle.update_contacts();
    }

    fn start_group(&mut self, group: JoinedGroup) -> GroupService<'a> {
        let me = group.view.me;
        let planner = Planner::new(me, Some(&self.directory))
            .with_prior(self.handle.config().prior)
            .with_inbound_fees(self.node.payer.sees_inbound_fees());

        let planner = self.planning().add(me, planner);
        GroupService::start(self.handle, group, planner)
    }

    fn planning(&mut self) -> &Planning {
        self.planning.get_or_insert_with(|| Planning::start(&self.handle.supervisor))
    }

    fn group_at(&self, slot: GroupSlot) -> Option<GroupId> {
        self.groups.values().find(|service| service.group.link.slot() == slot).map(GroupService::id)
    }

    fn on_command(&mut self, command: Command) -> Result {
        match command {
            Command::Pass(graph) => {
                let public = self.handle.state().public.clone();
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

    fn receive(&mut self, slot: GroupSlot, inbound: Inbound) -> Result {
        let Some(id) = self.group_at(slot) else { return Ok(()) };
        let from = inbound.from;
        let messages = self.groups.get_mut(&id).map(|group| group.receive(inbound));
        messages
            .into_iter()
            .flatten()
            .try_for_each(|message| self.on_message(Some(id), from, message))
    }

    /// A node outside the groups can only settle its account.
    fn receive_direct(&mut self, Inbound { from, payload }: Inbound) -> Result {
        let messages = Message::decode(&payload).unwrap_or_default().into_iter();
        messages.filter(is_billing).try_for_each(|message| self.on_message(None, from, message))
    }

    fn on_message(&mut self, group: Option<GroupId>, from: NodeKey, message: Message) -> Result {
        match message {
            Message::Statement(statement) if self.checking.insert(from) => {
                let checked = self.node.check(from, statement);
                self.spawn(async move {
                    let warn = |error| tracing::info!(%error, "cannot verify a rebate statement");
                    Done::Checked(from, checked.await.map_err(warn).ok())
                });
                Ok(())
            }
            message => self.apply_in(group, Input::Message(from, message)),
        }
    }

    fn run_reader(&mut self, waiting: WaitingReader, node: &NodeState) -> Result {
        let Some(service) = self.groups.get_mut(&waiting.group) else { return Ok(()) };
        match waiting.reader {
            Reader::Summary(observations) => {
                service.publish_summary(observations);

                let unreported = {
                    let state = &mut *self.handle.state();
                    state.log.expire(&service.group.view, &state.member)
                };
                for entry in &unreported {
                    self.books.write_entry(entry);
                    let (kind, text) = entry.failure_news();
                    report_with(&self.feed, kind, text, entry.detail());
                }
            }
            Reader::Plan(plan, routes) => {
                let input = service.prepare_plan(&plan, routes, node, &mut self.orders);
                self.apply_in(Some(waiting.group), input)?;
                if let Some(service) = self.groups.get_mut(&waiting.group) {
                    service.drive_epoch(EpochInput::Accepted(plan));
                }
            }
            Reader::Refresh { asks_circle } => service.publish_refresh(asks_circle),
            Reader::Forwards => {}
        }
        Ok(())
    }

    fn finish(&mut self, done: Done) -> Result {
        match done {
            Done::Read(node, readers) => {
                self.read_at = Some(Instant::now());
                let Some(node) = node else { return Ok(()) };
                self.apply(Input::Node(node.clone()))?;
                readers.into_iter().try_for_each(|reader| self.run_reader(reader, &node))?;
            }
            Done::Group(group, GroupDone::Ready(reader)) => {
                self.readers.push(WaitingReader { group, reader })
            }
            Done::Group(id, GroupDone::Planned(plan)) => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.publish_plan(plan);
                }
            }
            Done::Paid(id, input) => match self.paying.remove(&id) {
                Some(hash) => self.end_payment(hash, input)?,
                None => self.apply(input)?,
            },
            Done::Checked(from, checked) => {
                self.checking.remove(&from);
                if let Some(CheckedStatement { input, own_key }) = checked {
                    self.handle.state().member.set_key(own_key);
                    self.apply(input)?;
                }
            }
            Done::Task(task, input) => {
                if let Some(runs) = self.tasks.get_mut(&task) {
                    runs.next = Some(Instant::now() + runs.pause);
                    runs.pause = (runs.pause * 2).min(RETRY[1]);
                }
                match (task, input) {
                    (Task::ResolveCycle(_, hash), Some(input)) => self.end_payment(hash, input)?,
                    (Task::PayInvoice { hash, .. }, Some(input)) => {
                        self.end_payment(hash, input)?
                    }
                    (_, Some(input)) => self.apply(input)?,
                    (_, None) => {}
                }
            }
            Done::PrivateChannels(own) => {
                self.handle.state().known_names =
                    own.iter().map(|channel| (channel.id, channel.name)).collect();
                for group in self.groups.values_mut() {
                    group.sharing.own.clone_from(&own);
                }
            }
            Done::Group(_, GroupDone::Nothing) | Done::Nothing => {}
        }
        Ok(())
    }

    /// Journals the end of a payment, and then deletes a failed one from the node.
    fn end_payment(&mut self, hash: PaymentHash, input: Input) -> Result {
        let failed = matches!(
            input,
            Input::CycleEnded(_, Outcome::RolledBack { .. }) | Input::RebateFailed(_)
        );
        self.apply(input)?;
        if failed {
            let payer = self.node.payer;
            self.spawn(async move {
                recovery::delete_failed(payer, engine::PaymentHash(hash)).await;
                Done::Nothing
            });
        }
        Ok(())
    }

    pub(super) fn spawn(&self, work: impl Future<Output = Done> + 'a) {
        self.pending.push(Box::pin(work));
    }

    /// Gives the member an input that concerns the whole node.
    fn apply(&mut self, input: Input) -> Result {
        self.apply_in(None, input)
    }

    /// Gives the member an input. Nothing follows from it before its records are on disk.
    fn apply_in(&mut self, source: Option<GroupId>, input: Input) -> Result {
        let is_failed_rebate = matches!(input, Input::RebateFailed(_));
        let step = self.handle.with_budget(|state| {
            if let Input::InvoicePaid(hash) | Input::RebatePaid(hash, _) = input {
                state.rebate_hashes.insert(hash);
            }
            let handle = |member: &mut Member| member.handle(input, clock::unix_ms());
            let step = match source {
                Some(group) => state.member.in_group(group, handle),
                None => handle(&mut state.member),
            };
            state.failed.remember(&step.effects);
            step
        });
        self.journal.write(&step.records, || self.handle.state().member.snapshot())?;

        let mut outbox = Outbox::default();
        for effect in step.effects {
            match effect {
                Effect::Send(to, message) if is_billing(&message) => {
                    if is_failed_rebate {
                        self.handle.state().unroutable.insert(to);
                    }
                    self.send_billing(to, message);
                }
                Effect::Send(to, message) => {
                    outbox.push(self.group_of(message.cycle(), source), Some(to), message)
                }
                Effect::Publish(message) => {
                    outbox.push(self.group_of(message.cycle(), source), None, message)
                }
                Effect::Pay(id, deadline_ms) => self.pay(id, deadline_ms),
                Effect::Event(event) => self.note(&event, source),
                _ => {}
            }
        }
        self.send(outbox);
        Ok(())
    }

    /// The group that may hear of a cycle: its own, or else the one that has asked, or the oldest.
    fn group_of(&self, cycle: Option<CycleId>, source: Option<GroupId>) -> Option<GroupId> {
        let own = cycle.and_then(|cycle| self.handle.state().member.group_of(cycle));
        own.or(source).or_else(|| self.group_at(self.handle.oldest_slot()?))
    }

    pub(super) fn me(&self) -> Option<NodeKey> {
        self.groups.values().next().map(|service| service.group.view.me)
    }

    /// Without its order, the cycle is resolved like one of an earlier process.
    fn pay(&mut self, id: CycleId, deadline_ms: u64) {
        let Some((order, me)) = self.orders.remove(&id).zip(self.me()) else { return };
        self.paying.insert(id, order.preimage.hash());
        let mut stop = self.handle.stop.subscribe();
        let shutdown = async move { _ = stop.wait_for(|stop| *stop).await.is_ok() };
        let policy = self.handle.desk.policy();
        let label = (self.handle.state().member.in_flight())
            .find(|attempt| attempt.id == id)
            .map(|attempt| debal_keeper::payback::cycle_mark(attempt, &policy).to_string());
        let paid = self.node.pay((id, me), order, label, deadline_ms, shutdown);
        self.spawn(async move { Done::Paid(id, paid.await) });
    }

    fn note(&mut self, event: &Event, source: Option<GroupId>) {
        if let Some(id) = self.group_of(cycle_of(event), source)
            && let Some(group) = self.groups.get_mut(&id)
        {
            group.note(event);
        }

        self.metrics.cycle_event(event);
        let view_of = |node| {
            let mut groups = self.groups.values().map(|service| &service.group);
            groups.find(|group| group.member(node).is_some()).map(|group| &group.view)
        };
        let entry = {
            let state = &mut *self.handle.state();
            state.log.note(event, &state.member, &view_of)
        };
        entry.ended.iter().for_each(|ended| self.books.write_entry(ended));
        self.books.write(event);
        if let Some((kind, text)) = entry.news {
            report_with(&self.feed, kind, text, entry.ended.and_then(|ended| ended.detail()));
        }
    }

    /// Starts the pending node calls: a poll, and the member's tasks that are due.
    fn drive_node(&mut self) {
        let (now, now_ms, node) = (Instant::now(), clock::unix_ms(), self.node);
        let state = self.handle.state();
        let member = &state.member;
        let fresh = member.in_flight().any(|it| now_ms.saturating_sub(it.started_ms) < FRESH_MS);
        let due =
            |at: Instant| member.awaits_forward() && at + READ_EVERY[usize::from(!fresh)] <= now;
        if self.read_at.is_some_and(|at| !self.readers.is_empty() || due(at)) {
            let (read, readers) =
                (node.read(member.forwards_since_ms(now_ms)), std::mem::take(&mut self.readers));
            self.read_at = None;
            self.spawn(async move {
                let warn = |error| tracing::debug!(%error, "failed to poll the node for cycles");
                Done::Read(read.await.map_err(warn).ok(), readers)
            });
        }
        self.orders.retain(|id, _| member.in_flight().any(|attempt| attempt.id == *id));
        let mut tasks: BTreeSet<Task> = member.tasks().into_iter().collect();
        drop(state);
        tasks.retain(|it| !matches!(it, Task::ResolveCycle(id, _) if self.paying.contains_key(id)));
        self.tasks.retain(|task, runs| tasks.contains(task) || runs.next.is_none());
        for task in tasks {
            let first = !self.tasks.contains_key(&task);
            let runs =
                self.tasks.entry(task.clone()).or_insert(Runs { next: Some(now), pause: RETRY[0] });
            if runs.next.take_if(|next| *next <= now).is_some() {
                self.spawn(async move {
                    let warn = |error| tracing::debug!(%error, "a node RPC for cycles failed");
                    let input = node.run(&task, first).await.map_err(warn).ok().flatten();
                    Done::Task(task, input)
                });
            }
        }
    }
}
