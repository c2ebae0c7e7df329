//! Forwarded cycles of the node's groups: [`debal_cycles`] connected to the node, the journal, the
//! planner and the other members.
//!
//! The service has a thread of its own, because consent cannot wait for a route search. The
//! liquidity manager gives it offers through the [`Handle`], and both spend from one book.
//! All that concerns money exists once; a `GroupService` runs the `Participant` of each group.
//! This module has only the IO. `actions` executes the participants' actions, the two longest in
//! `summary` and `plans`. `effects` executes the member's, and `status` observes both.

mod actions;
mod customers;
mod effects;
mod group_service;
mod group_state;
mod groups;
mod interceptor;
mod journal;
mod link_events;
mod method;
mod node;
mod node_calls;
mod offers;
mod outbox;
mod planning;
mod plans;
mod private;
mod rebate_channels;
mod rebates;
mod refusals;
mod service;
mod spans;
mod status;
mod summary;
#[cfg(test)]
mod tests;
mod trust;
mod turns;
mod unserved;

pub use interceptor::intercept_messages;

use crate::clock;
use crate::config::{ConfigError, GroupConfig};
use crate::events::Feed;
use crate::group::link::GroupLinks;
use crate::liquidity::Context;
use crate::supervisor::{Supervisor, Task};
use debal_cycles::{Conditions, GroupId, Input, Member, NodeKey};
use debal_keeper::graph::GraphCache;
use debal_keeper::{ApprovalQueue, GroupOffers, payback};
use debal_liquidity::{Book, Method, Policy, Spent};
use debal_rebalance::node::Graph;
use debal_rebalance::rebates::RebateNode;
use debal_types::ChannelId;
use group_state::SharedGroupState;
use status::history::Books;
use status::log::Log;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot, watch};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The result of a pass of the liquidity manager.
struct Pass {
    offers: GroupOffers,
    inputs: offers::PassInputs,
    /// When it read the balances.
    started_ms: u64,
}

/// State shared between the service's thread and the others. Only that thread gives `member` an
/// input, so the journal has its records in order. The approval queue's lock is always taken before
/// this one, and a group's state after it.
struct State {
    member: Member,
    /// The channel that another method is about to rebalance, and its peer.
    held: BTreeMap<u64, NodeKey>,
    pass: Option<Arc<Pass>>,
    /// Those of the pass that is under way.
    pass_inputs: Option<offers::PassInputs>,
    list_change: Option<method::ListChange>,
    turns: turns::Turns,
    /// The reloads that have changed no list. Any setting can enter a price, so they end
    /// all offers.
    reloads: u64,
    /// Channels whose bids an epoch's plans have seen, until the manager takes note.
    planned: BTreeSet<u64>,
    groups: BTreeMap<GroupId, SharedGroupState>,
    /// The node's announced channels, as of the last pass.
    public: BTreeSet<u64>,
    /// The name of each of our private channels that has been read, shared or not.
    known_names: BTreeMap<ChannelId, ChannelId>,
    failed: customers::FailedCycles,
    /// The creditors that our node has failed to pay since the operator last settled.
    unroutable: BTreeSet<NodeKey>,
    /// The rebates that the books do not know as such yet.
    rebate_hashes: BTreeSet<[u8; 32]>,
    log: Log,
    calibration: Option<debal_joint::Calibration>,
    /// The error that stopped the service, if any.
    failure: Option<String>,
}

impl State {
    fn new(member: Member, log: Log) -> Self {
        Self {
            member,
            held: BTreeMap::new(),
            pass: None,
            planned: BTreeSet::new(),
            groups: BTreeMap::new(),
            pass_inputs: None,
            list_change: None,
            turns: turns::Turns::default(),
            reloads: 0,
            public: BTreeSet::new(),
            known_names: BTreeMap::new(),
            failed: customers::FailedCycles::default(),
            unroutable: BTreeSet::new(),
            rebate_hashes: BTreeSet::new(),
            log,
            calibration: None,
            failure: None,
        }
    }
}

enum Command {
    /// The manager has made new offers; with the graph, if it has read it anew.
    Pass(Option<Graph>),
    Operator(Input, oneshot::Sender<()>),
}

/// The service as the manager and the control socket see it.
pub(crate) struct Handle {
    state: Mutex<State>,
    approvals: Arc<ApprovalQueue>,
    trust: trust::TrustStore,
    links: GroupLinks,
    feed: Feed,
    graph: GraphCache,
    started_at: Instant,
    monitor: status::monitor::Monitor,
    supervisor: Supervisor,
    config: watch::Sender<GroupConfig>,
    rebates: Arc<dyn RebateNode>,
    rebate_channels: rebate_channels::RebateChannels,
    commands: mpsc::Sender<Command>,
    stop: watch::Sender<bool>,
    ended: watch::Receiver<bool>,
}

fn invalid(error: impl std::fmt::Display) -> ConfigError {
    ConfigError::Invalid(format!("cycles: {error}"))
}

impl Handle {
    /// Reads the journal and starts the thread, which idles outside a group.
    pub(crate) fn start(
        Context { node, store, feed, metrics, supervisor }: &Context,
        links: GroupLinks,
        config: watch::Sender<GroupConfig>,
        approvals: Arc<ApprovalQueue>,
    ) -> Result<Arc<Self>, ConfigError> {
        let payer = node.payer()?;
        let rebates = node.rebates()?.into();
        let (journal, member) =
            journal::Journal::open(store.directory.cycle_journal(), config.borrow().credit)
                .map_err(invalid)?;
        let books = Books::open(store.history.clone(), &member);
        let mut log = books.read(&member);
        log.resume(&member);
        let state = State::new(member, log);
        let trust =
            trust::TrustStore::open(store.directory.clone(), feed.clone(), &config.borrow());
        let ((commands, received), (ending, ended)) = (mpsc::channel(8), watch::channel(false));
        let (state, stop) = (Mutex::new(state), watch::Sender::new(false));
        let handle = Arc::new(Self {
            state,
            approvals,
            trust,
            links: links.clone(),
            feed: feed.clone(),
            graph: node.graph.clone(),
            started_at: Instant::now(),
            monitor: status::monitor::Monitor::default(),
            supervisor: supervisor.clone(),
            config,
            rebates,
            rebate_channels: rebate_channels::RebateChannels::open(
                store.directory.rebate_channels(),
            ),
            commands,
            stop,
            ended,
        });
        handle.with_budget(|_| ());
        let status = Arc::downgrade(&handle);
        links.provide_cycles_status(move |slot| status.upgrade()?.status_of(slot));
        let judge = Arc::downgrade(&handle);
        links.provide_verdict(move |link| judge.upgrade()?.verdict(link));
        let debtor = Arc::downgrade(&handle);
        links.provide_settlement(move |_| {
            let debtor = debtor.upgrade();
            Box::pin(async move {
                if let Some(debtor) = debtor {
                    debtor.settle().await;
                }
            })
        });
        let parts = service::Parts {
            handle: Arc::clone(&handle),
            payer,
            node: node.clone(),
            directory: store.directory.path().to_owned(),
            journal,
            books,
            feed: feed.clone(),
            metrics: Arc::clone(metrics),
        };
        let work = async move || {
            service::run(parts, received).await;
            ending.send_replace(true);
        };
        supervisor.spawn_thread(Task::Cycles, work).map_err(invalid)?;
        Ok(handle)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Every change under this lock is complete in itself.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn config(&self) -> GroupConfig {
        self.config.borrow().clone()
    }

    /// Empty for a group that the service has not begun to run.
    fn group_state(&self, id: GroupId) -> SharedGroupState {
        self.state().groups.get(&id).cloned().unwrap_or_default()
    }

    /// Runs `act` with the member's conditions up to date, and books what it reserves. The approval
    /// queue stays locked throughout, so no other method can reserve the same budget.
    fn with_budget<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let (policy, now_ms) = (self.approvals.policy(), clock::unix_ms());
        let mut conditions = Conditions::default();
        conditions.paused = self.approvals.is_paused() || *self.stop.borrow();
        conditions.read_only = self.is_read_only();
        conditions.online = self.online();
        conditions.disconnected =
            &self.members_where(|_| true) - &self.members_where(|member| member.connected);
        conditions.has_several_groups = self.membership_count() > 1;
        conditions.has_lost_records = self.has_lost_records();
        self.approvals.book(|book| {
            let mut state = self.state();
            let mirror = |book: &mut debal_keeper::Book, state: &State| {
                let spent = spent(&state.member, now_ms);
                // A book that cannot be written allows nothing.
                book.update(|book| {
                    book.mirror_cycle_fees(spent);
                    payback::mirror_cycles(book, &state.member, &policy, now_ms / 1_000);
                    let is_trusted = |creditor| self.trust.is_trusted_anywhere(creditor);
                    payback::mirror_rebate_fees(book, &state.member, is_trusted, now_ms / 1_000);
                    allowance(book, &policy, now_ms / 1_000)
                })
                .unwrap_or_default()
            };
            let refilling;
            (conditions.budget_msat, refilling) = mirror(book, &state);
            if let Some(pass) = &state.pass {
                let offers = pass.offers.peers.iter();
                let busy =
                    offers.filter(|(_, it)| it.channels.iter().any(|id| refilling.contains(&id.0)));
                conditions.busy =
                    busy.map(|(peer, _)| *peer).chain(state.held.values().copied()).collect();
            }
            // `act` may replace the published offers with those of the last pass.
            let next = state.pass.iter().flat_map(|pass| &pass.offers.peers);
            let offers = state.member.all_offers().flat_map(|offers| &offers.peers).chain(next);
            conditions.payback = payback::cycle_room(book.read(), &policy, offers, now_ms / 1_000);
            conditions.opens_only = book.read().exceeds_rebate_fees(&policy, now_ms / 1_000);
            state.member.set_conditions(conditions);
            let result = act(&mut state);
            mirror(book, &state);
            result
        })
    }

    /// The cost of cycles in the last hour and day, including those in flight.
    pub(crate) fn spent(&self) -> Spent {
        spent(&self.state().member, clock::unix_ms())
    }

    /// The open rebates, by member.
    pub(crate) fn balances(&self) -> Vec<debal_cycles::Balance> {
        self.state().member.balances(clock::unix_ms())
    }

    /// Whether a cycle of ours has not ended.
    pub(crate) fn is_busy(&self) -> bool {
        self.state().member.in_flight().next().is_some()
    }

    async fn order(&self, input: Input) {
        let (done, waited) = oneshot::channel();
        if self.commands.send(Command::Operator(input, done)).await.is_ok() {
            // A service that has ended says so in its status.
            let _ = waited.await;
        }
    }

    /// Begins nothing new, and cancels the payments that are under way.
    pub(crate) fn request_stop(&self) {
        self.stop.send_replace(true);
    }
}

fn spent(member: &Member, now_ms: u64) -> Spent {
    let over = |span_ms| member.spent_msat(now_ms.saturating_sub(span_ms));
    Spent::new(over(HOUR_MS), over(DAY_MS))
}

/// The budget available to cycles, and the channels that other methods are rebalancing.
fn allowance(book: &Book, policy: &Policy, now_s: u64) -> (u64, BTreeSet<u64>) {
    // An approved price is set aside for cycles, so it does not count against them.
    let mut others = book.clone();
    let (approved, refilling): (Vec<_>, Vec<_>) =
        book.reservations().partition(|it| it.method == Method::Cycle);
    approved.iter().for_each(|it| others.finish(it.id, debal_liquidity::Outcome::Released, now_s));
    let left = others.remaining(&policy.limits, Method::Cycle, "", now_s);
    (left.msat, refilling.iter().map(|it| it.channel).collect())
}
