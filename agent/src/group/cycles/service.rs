//! The service's loop: it feeds the member, journals what that decides, and then acts on it.

use super::books::Books;
use super::epochs::Epochs;
use super::journal::{self, Journal};
use super::node::{CheckedStatement, Lightning};
use super::planning::{Planning, Route};
use super::private::{OwnChannel, Sharing};
use super::refusals::Refusals;
use super::{Command, Handle, interceptor};
use crate::clock;
use crate::events::Feed;
use crate::events::{report, report_with};
use crate::group::link::{GroupView, Inbound, Topic};
use crate::metrics::Metrics;
use crate::node::NodeClient;
use crate::supervisor;
use debal_cycles::lending::Lending;
use debal_cycles::participation::Participation;
use debal_cycles::private::{PrivateChannels, is_private_name};
use debal_cycles::refresh::Refresh;
use debal_cycles::{
    CycleId, CycleLimit, Effect, EpochInput, Event, Extension as _, Input, Message, NodeKey,
    NodeState, Observation, Outcome, PaymentHash, Plan, RefusedChannels, Task, Urgency,
};
use debal_joint::{Planner, PrivateGraph};
use debal_rebalance::engine::Payer;
use debal_rebalance::engine::pay::Order;
use debal_rebalance::engine::{self, recovery};
use debal_rebalance::node::Graph;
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
/// Reports or consents in one payload, which the network limits to 4 KiB.
const PER_PAYLOAD: usize = 24;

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

/// Work that waits for the next poll of the node.
pub(super) enum Reader {
    Summary(Vec<Observation>),
    Plan(Plan, BTreeMap<CycleId, Route>),
    Forwards,
    Refresh { asks_circle: bool },
}

/// The result of an asynchronous task.
pub(super) enum Done {
    Read(Option<NodeState>, Vec<Reader>),
    Ready(Reader),
    Planned(Plan),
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
    pub(super) books: Books,
    pub(super) feed: Feed,
    metrics: Arc<Metrics>,
    pub(super) view: Option<GroupView>,
    pub(super) planning: Option<Planning>,
    /// `None` outside a group.
    pub(super) epochs: Option<Epochs>,
    /// `None` outside a group.
    pub(super) sharing: Option<Sharing>,
    /// The payments of the cycles that we may open.
    pub(super) orders: BTreeMap<CycleId, Order>,
    pub(super) pending: FuturesUnordered<LocalBoxFuture<'a, Done>>,
    pub(super) readers: Vec<Reader>,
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
    let graph = node.graph.clone();
    let refusals = Refusals::new(feed.clone(), node);
    let mut service = Service {
        handle: &handle,
        node: Lightning {
            payer: &*payer,
            graph: &graph,
            rebates: &*handle.rebates,
            rebate_channels: &handle.rebate_channels,
            refusals: &refusals,
        },
        directory,
        journal,
        books,
        feed,
        metrics,
        view: None,
        planning: None,
        epochs: None,
        sharing: None,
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

const fn is_billing(message: &Message) -> bool {
    matches!(message, Message::Statement(_) | Message::Unpaid(..) | Message::RequestStatement)
}

impl<'a> Service<'a> {
    async fn serve(&mut self, commands: &mut mpsc::Receiver<Command>) -> Result {
        let (mut views, mut stop) = (self.handle.link.view(), self.handle.stop.subscribe());
        let mut inbound = self.handle.link.take_inbound().unwrap_or_else(|| mpsc::channel(1).1);
        let mut direct =
            self.handle.link.direct.take_inbound().unwrap_or_else(|| mpsc::channel(1).1);
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut idle_ticks = interval(IDLE_TICK);
        idle_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut forming = self.handle.link.forming();
        views.mark_changed();
        while !(*stop.borrow_and_update() && self.paying.is_empty()) {
            let idle = self.view.is_none()
                && self.tasks.is_empty()
                && !self.handle.is_busy()
                && self.handle.online().is_empty();
            tokio::select! {
                Ok(()) = views.changed() => {
                    let view = views.borrow_and_update().clone();
                    self.on_view(view);
                    self.handle.update_contacts();
                }
                // Own payments may have waited.
                Ok(()) = forming.changed() => self.handle.desk.wake(),
                Some(message) = inbound.recv() => self.receive(message)?,
                Some(message) = direct.recv() => self.receive_direct(message)?,
                Some(done) = self.pending.next() => self.finish(done)?,
                Some(command) = commands.recv() => self.on_command(command)?,
                _ = ticks.tick(), if !idle => self.tick()?,
                _ = idle_ticks.tick() => {
                    self.expire_private_channels();
                    self.tick()?;
                }
                _ = stop.changed() => {}
            }
            self.tick_epoch();
            self.drive_node();
        }
        Ok(())
    }

    fn tick(&mut self) -> Result {
        self.handle.update_contacts();
        self.update_private_channels();
        if let Some(view) = &self.view {
            self.handle.state().network.sample(view, clock::unix_ms());
        }
        self.apply(Input::Tick)
    }

    fn on_view(&mut self, view: Option<GroupView>) {
        let identity = |view: &Option<GroupView>| view.as_ref().map(|it| (it.id, it.me));
        if identity(&view) != identity(&self.view) {
            self.epochs = view.as_ref().map(|view| Epochs::new(view.me));
            self.sharing = view.as_ref().map(|view| Sharing::new(view.me));
            self.planning = view.as_ref().and_then(|view| {
                self.handle.state().member.restart_as(view.me);
                let planner = Planner::new(view.me, Some(&self.directory));
                let planner = planner.with_prior(self.handle.config().prior);
                let planner = planner.with_inbound_fees(self.node.payer.sees_inbound_fees());
                Planning::start(view.me, planner, &self.handle.supervisor)
            });
            self.handle.desk.update_policy(|policy| {
                let of_member = self.handle.config().cycle_mode();
                policy.group_mode = if view.is_some() { of_member } else { policy.mode };
            });
            let mut state = self.handle.state();
            state.published = None;
            state.plan_epoch = None;
            state.summaries.clear();
            state.lending.clear();
            state.participation.clear();
            state.bids.clear();
            state.network = Default::default();
            state.private_names.clear();
            state.private_obstacles.clear();
            state.disclosures.clear();
            drop(state);
            self.handle.rebate_channels.remember(&PrivateGraph::default(), clock::unix_ms());
            self.handle.desk.wake();
        }
        if let Some(view) = &view {
            self.handle.trust.follow_roster(view);
        }

        let trusted =
            |view: &Option<GroupView>| view.as_ref().map(|view| self.handle.trusted_members(view));
        if trusted(&view) != trusted(&self.view) {
            // A listed node has joined, and the loans must name it.
            self.handle.desk.wake();
            self.handle.regrouped_at.send_replace(Instant::now().into_std());
            self.note_change();
        }
        self.view = view;
        self.update_private_channels();
    }

    fn on_command(&mut self, command: Command) -> Result {
        match command {
            Command::Pass(graph) => {
                self.set_graph(graph);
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

    fn set_graph(&self, graph: Option<Graph>) {
        if let Some(planning) = &self.planning {
            planning.set_graph(graph, self.handle.state().public.clone());
        }
    }

    fn receive(&mut self, Inbound { from, payload }: Inbound) -> Result {
        // Shows an operator all that the group tells this node.
        let in_hex = || payload.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        tracing::trace!(target: "group_payloads", ?from, payload = in_hex(), "received a payload");

        if let Some(refused) = RefusedChannels::from_payload(&payload) {
            self.learn_refused(from, refused);
            return Ok(());
        }
        if let Some(urgency) = Urgency::from_payload(&payload) {
            self.drive_epoch(EpochInput::Urgency(from, urgency));
            return Ok(());
        }
        if let Some(lending) = Lending::from_payload(&payload) {
            self.receive_lending(from, lending);
            return Ok(());
        }
        if let Some(participation) = Participation::from_payload(&payload) {
            self.receive_participation(from, participation);
            return Ok(());
        }
        if let Some(refresh) = Refresh::from_payload(&payload) {
            self.drive_epoch(EpochInput::Refresh(from, refresh));
            return Ok(());
        }
        if let Some((message, sharing)) =
            PrivateChannels::from_payload(&payload).zip(self.sharing.as_mut())
        {
            sharing.book.receive(from, message, clock::unix_ms());
            return Ok(());
        }
        if let Some(limit) = CycleLimit::from_payload(&payload) {
            self.handle.state().member.set_cycle_limit(from, limit);
            return Ok(());
        }
        let Ok(messages) = Message::decode(&payload) else {
            tracing::debug!(?from, "a member sent a malformed message");
            return Ok(());
        };
        messages.into_iter().try_for_each(|message| self.on_message(from, message))
    }

    /// A node outside the group can only settle its account.
    fn receive_direct(&mut self, Inbound { from, payload }: Inbound) -> Result {
        let messages = Message::decode(&payload).unwrap_or_default().into_iter();
        messages.filter(is_billing).try_for_each(|message| self.on_message(from, message))
    }

    fn on_message(&mut self, from: NodeKey, message: Message) -> Result {
        match message {
            Message::Summary(summary) => self.drive_epoch(EpochInput::Summary(from, summary)),
            Message::Plan(plan) => self.drive_epoch(EpochInput::Plan(from, plan)),
            Message::Statement(statement) if self.checking.insert(from) => {
                let checked = self.node.check(from, statement);
                self.spawn(async move {
                    let warn = |error| tracing::info!(%error, "cannot verify a rebate statement");
                    Done::Checked(from, checked.await.map_err(warn).ok())
                });
            }
            message => self.apply(Input::Message(from, message))?,
        }
        Ok(())
    }

    fn learn_refused(&self, opener: NodeKey, refused: RefusedChannels) {
        // Either graph may be the outdated one.
        refused.channels().iter().for_each(|channel| self.node.graph.suspect(channel.0));
        if let Some(planning) = &self.planning {
            planning.learn_refused(opener, refused);
        }
    }

    /// Tells the group at which channels our graph differs from the routes that we were to open.
    fn name_refused_channels(&self, routes: &BTreeMap<CycleId, Route>) {
        let channels = routes.values().filter_map(|route| route.refused_channel);
        let channels = channels.filter(|channel| !is_private_name(*channel));
        if let Some((refused, view)) = RefusedChannels::new(channels).zip(self.view.as_ref()) {
            self.handle.link.publish(Topic::Receipts, refused.to_payload());
            self.learn_refused(view.me, refused);
        }
    }

    fn finish(&mut self, done: Done) -> Result {
        match done {
            Done::Read(node, readers) => {
                self.read_at = Some(Instant::now());
                let Some(node) = node else { return Ok(()) };
                self.apply(Input::Node(node.clone()))?;
                for reader in readers {
                    match reader {
                        Reader::Summary(observations) => self.publish_summary(observations),
                        Reader::Plan(plan, routes) => {
                            self.name_refused_channels(&routes);
                            self.consider(plan, routes, &node)?;
                        }
                        Reader::Refresh { asks_circle } => self.publish_refresh(asks_circle),
                        Reader::Forwards => {}
                    }
                }
            }
            Done::Ready(reader) => self.readers.push(reader),
            Done::Planned(plan) => self.publish_plan(plan),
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
                if let Some(sharing) = &mut self.sharing {
                    sharing.own = own;
                }
            }
            Done::Nothing => {}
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

    /// Gives the member an input. Nothing follows from it before its records are on disk.
    pub(super) fn apply(&mut self, input: Input) -> Result {
        let stale =
            self.epochs.as_ref().is_some_and(|epochs| epochs.has_outdated_offers(self.handle));
        let is_failed_rebate = matches!(input, Input::RebateFailed(_));
        let step = self.handle.with_budget(|state| {
            if stale {
                state.member.withdraw_offers();
            }
            if let Input::InvoicePaid(hash) | Input::RebatePaid(hash, _) = input {
                state.rebate_hashes.insert(hash);
            }
            let step = state.member.handle(input, clock::unix_ms());
            state.failed.remember(&step.effects);
            step
        });
        self.journal.write(&step.records, || self.handle.state().member.snapshot())?;
        let mut outbox: BTreeMap<Option<NodeKey>, Vec<Message>> = BTreeMap::new();
        for effect in step.effects {
            match effect {
                Effect::Send(to, message) if is_billing(&message) => {
                    if is_failed_rebate {
                        self.handle.state().unroutable.insert(to);
                    }
                    self.send_billing(to, message);
                }
                Effect::Send(to, message) => outbox.entry(Some(to)).or_default().push(message),
                Effect::Publish(message) => outbox.entry(None).or_default().push(message),
                Effect::Pay(id, deadline_ms) => self.pay(id, deadline_ms),
                Effect::Event(event) => self.note(&event),
                _ => {}
            }
        }
        let me = self.view.as_ref().map(|view| view.me);
        for (to, messages) in outbox {
            let messages: Vec<_> =
                messages.into_iter().flat_map(|it| interceptor::outgoing(me, to, it)).collect();
            for payload in messages.chunks(PER_PAYLOAD).filter_map(|it| Message::encode(it).ok()) {
                match to {
                    Some(member) => self.handle.link.send(member, payload),
                    None => self.handle.link.publish(Topic::Receipts, payload),
                }
            }
        }
        Ok(())
    }

    /// The group may still list a node as online that has left it.
    fn send_billing(&self, to: NodeKey, message: Message) {
        let link = &self.handle.link;
        let me = self.view.as_ref().map(|view| view.me);
        let Ok(payload) = Message::encode(&interceptor::outgoing(me, Some(to), message)) else {
            return;
        };
        if link.direct.online().contains(&to) {
            link.direct.send(to, &payload);
        } else if self.view.is_some() {
            link.send(to, payload);
        }
    }

    /// Without its order, the cycle is resolved like one of an earlier process.
    fn pay(&mut self, id: CycleId, deadline_ms: u64) {
        let Some((order, view)) = self.orders.remove(&id).zip(self.view.as_ref()) else { return };
        self.paying.insert(id, order.preimage.hash());
        let mut stop = self.handle.stop.subscribe();
        let shutdown = async move { _ = stop.wait_for(|stop| *stop).await.is_ok() };
        let policy = self.handle.desk.policy();
        let label = (self.handle.state().member.in_flight())
            .find(|attempt| attempt.id == id)
            .map(|attempt| debal_keeper::payback::cycle_mark(attempt, &policy).to_string());
        let paid = self.node.pay((id, view.me), order, label, deadline_ms, shutdown);
        self.spawn(async move { Done::Paid(id, paid.await) });
    }

    fn note(&mut self, event: &Event) {
        if let Event::Reported(id, cycle, outcome) = event {
            self.drive_epoch(EpochInput::Reported(*id, *outcome));
            self.planning.iter().for_each(|it| it.learn_outcome(cycle.clone(), *outcome));
            if *outcome == Outcome::Committed {
                self.use_up_loans(cycle);
            }
            if *outcome == Outcome::Committed && self.handle.state().member.awaits_forward() {
                self.readers.push(Reader::Forwards);
            }
        }
        if let Event::Declined(id, forwarder) = event {
            self.drive_epoch(EpochInput::Declined(*id, *forwarder));
        }
        self.metrics.cycle_event(event);
        let entry = {
            let state = &mut *self.handle.state();
            state.log.note(event, &state.member, self.view.as_ref())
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
