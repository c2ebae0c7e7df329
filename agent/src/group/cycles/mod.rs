//! Forwarded cycles of a group: [`debal_cycles`] connected to the node, the journal, the planner
//! and the other members.
//!
//! The service has a thread of its own, because consent cannot wait for a route search. The
//! liquidity manager gives it offers through the [`Handle`], and both spend from one book.

mod bids;
mod books;
mod customers;
mod entry;
mod epochs;
mod interceptor;
mod journal;
mod log;
mod method;
mod network;
mod news;
mod node;
mod plan;
mod planning;
mod private;
mod rebate_channels;
mod rebates;
mod refreshes;
mod refusals;
mod service;
mod show;
#[cfg(test)]
mod tests;
mod trust;

pub use interceptor::intercept_messages;

use crate::clock;
use crate::config::{ConfigError, GroupConfig};
use crate::group::link::{GroupLink, GroupLinks, GroupView};
use crate::liquidity::Context;
use crate::supervisor::{Supervisor, Task};
use debal_cycles::lending::Lending;
use debal_cycles::participation::Participation;
use debal_cycles::private::{Disclosure, Obstacle};
use debal_cycles::{Conditions, Input, Member, NodeKey, Summary, Urgency};
use debal_keeper::{ApprovalQueue, GroupOffers, payback};
use debal_liquidity::{Book, Method, Policy, Spent};
use debal_rebalance::node::Graph;
use debal_rebalance::rebates::RebateNode;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot, watch};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The result of a pass of the liquidity manager.
struct Pass {
    offers: GroupOffers,
    /// When it read the balances.
    started_ms: u64,
}

/// State shared between the service's thread and the others. Only that thread gives `member` an
/// input, so the journal has its records in order. The approval queue's lock is always taken before
/// this one.
struct State {
    member: Member,
    /// The channel that another method is about to rebalance, and its peer.
    held: BTreeMap<u64, NodeKey>,
    pass: Option<Arc<Pass>>,
    /// Channels whose bids an epoch's plans have seen, until the manager takes note.
    planned: BTreeSet<u64>,
    /// The summary that was last published.
    published: Option<Summary>,
    /// The urgency that was published with it.
    urgency: Option<Urgency>,
    /// Whether the last plan had a cycle for anybody.
    plan_was_empty: bool,
    /// Whether a member has refreshed its loans since.
    awaits_plan: bool,
    /// Why it had none, by our own graph.
    empty_reason: Option<debal_joint::EmptyPlan>,
    /// The limits that kept it from doing a correction within the epoch.
    slowing_limits: Vec<debal_joint::Limit>,
    /// The epoch of the last plan.
    plan_epoch: Option<u64>,
    estimates: Option<plan::LeaderEstimates>,
    /// Each member's newest summary, for explanations.
    summaries: BTreeMap<NodeKey, Summary>,
    /// Each member's newest loans, including our own.
    lending: BTreeMap<NodeKey, Lending>,
    /// The same for the extension that precedes the loans.
    participation: BTreeMap<NodeKey, Participation>,
    /// The amounts that this epoch's cycles have borrowed, by lender and channel.
    borrowed_sat: BTreeMap<(NodeKey, ChannelId), u64>,
    network: network::NetworkMap,
    /// The node's announced channels, as of the last pass.
    public: BTreeSet<u64>,
    /// The names of the private channels that we share, by the node's ids.
    private_names: BTreeMap<ChannelId, ChannelId>,
    /// What keeps the others with members from being shared.
    private_obstacles: BTreeSet<Obstacle>,
    /// Our private channels that either end describes to the group.
    disclosures: Vec<Disclosure>,
    /// The name of each of our private channels that has been read, shared or not.
    known_names: BTreeMap<ChannelId, ChannelId>,
    /// What became of our bids in the group's last turn.
    bids: Vec<bids::BidResult>,
    failed: customers::FailedCycles,
    /// The creditors that our node has failed to pay since the operator last settled.
    unroutable: BTreeSet<NodeKey>,
    /// The rebates that the books do not know as such yet.
    rebate_hashes: BTreeSet<[u8; 32]>,
    log: log::Log,
    calibration: Option<debal_joint::Calibration>,
    /// The error that stopped the service, if any.
    failure: Option<String>,
}

impl State {
    fn new(member: Member, log: log::Log) -> Self {
        Self {
            member,
            held: BTreeMap::new(),
            pass: None,
            planned: BTreeSet::new(),
            published: None,
            urgency: None,
            plan_was_empty: false,
            awaits_plan: false,
            empty_reason: None,
            slowing_limits: Vec::new(),
            plan_epoch: None,
            estimates: None,
            summaries: BTreeMap::new(),
            lending: BTreeMap::new(),
            participation: BTreeMap::new(),
            borrowed_sat: BTreeMap::new(),
            network: network::NetworkMap::default(),
            public: BTreeSet::new(),
            private_names: BTreeMap::new(),
            private_obstacles: BTreeSet::new(),
            disclosures: Vec::new(),
            known_names: BTreeMap::new(),
            bids: Vec::new(),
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
    desk: Arc<ApprovalQueue>,
    trust: trust::TrustStore,
    link: GroupLink,
    supervisor: Supervisor,
    config: watch::Sender<GroupConfig>,
    /// The agent's start, or the last change of the trusted members or of their terms.
    regrouped_at: watch::Sender<Instant>,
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
        desk: Arc<ApprovalQueue>,
    ) -> Result<Arc<Self>, ConfigError> {
        let payer = node.payer()?;
        let rebates = node.rebates()?.into();
        let (journal, member) =
            journal::Journal::open(store.directory.cycle_journal(), config.borrow().credit)
                .map_err(invalid)?;
        let books = books::Books::open(store.history.clone(), &member);
        let mut log = books.read(&member);
        log.resume(&member);
        let state = State::new(member, log);
        let trust =
            trust::TrustStore::open(store.directory.clone(), feed.clone(), &config.borrow());
        let ((commands, received), (ending, ended)) = (mpsc::channel(8), watch::channel(false));
        let (state, stop) = (Mutex::new(state), watch::Sender::new(false));
        let handle = Arc::new(Self {
            state,
            desk,
            trust,
            link: links.all().into_iter().next().ok_or_else(|| invalid("no link"))?,
            supervisor: supervisor.clone(),
            config,
            regrouped_at: watch::Sender::new(Instant::now()),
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
        links.provide_cycles_status(move |_| status.upgrade()?.status());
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

    pub(crate) fn view(&self) -> Option<GroupView> {
        self.link.view().borrow().clone()
    }

    /// Runs `act` with the member's conditions up to date, and books what it reserves. The approval
    /// queue stays locked throughout, so no other method can reserve the same budget.
    fn with_budget<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let (policy, now_ms) = (self.desk.policy(), clock::unix_ms());
        let mut conditions = Conditions::default();
        conditions.paused = self.desk.is_paused() || *self.stop.borrow();
        conditions.read_only = self.is_read_only();
        conditions.online = self.online();
        let members = self.view().into_iter().flat_map(|view| view.members);
        conditions.disconnected =
            members.filter(|member| !member.connected).map(|member| member.key).collect();
        conditions.has_lost_records = self.has_lost_records();
        self.desk.book(|book| {
            let mut state = self.state();
            let mirror = |book: &mut debal_keeper::Book, state: &State| {
                let spent = spent(&state.member, now_ms);
                // A book that cannot be written allows nothing.
                book.update(|book| {
                    book.mirror_cycle_fees(spent);
                    payback::mirror_cycles(book, &state.member, &policy, now_ms / 1_000);
                    let is_trusted = |creditor| self.trust.contains(creditor);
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
            let offers = state.member.offers().peers.iter().chain(next);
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
