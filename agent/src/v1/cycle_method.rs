//! The core's cycles as a method: their quote, and the limits within which it consents to them.
//!
//! Consent cannot wait for the manager or the operator, so the core is told in advance what each
//! channel may do and what is left of the budget.

use crate::config::{AgentConfig, LiquidityConfig, Model};
use crate::liquidity::{self, MethodError, now_s, reserve_for_cycles};
use crate::v1::driver::DriverHandle;
use crate::v1::judge::judge_some;
use crate::v1::legs::Members;
use crate::v1::steering::Insights;
use async_trait::async_trait;
use debal_backends::ledger::PortError;
use debal_fees::{NodeState, Rules};
use debal_fees_history::ForwardRow;
use debal_htlc::{LightningChannel, LightningKey};
use debal_keeper::ApprovalQueue;
use debal_liquidity::{Book, ChannelSettings, Method, Mode, Need, Policy, Quote, Reason};
use debal_liquidity::{Proposal, Settings, Spent};
use debal_protocol::config::Liquidity;
use debal_protocol::message::Outcome;
use debal_protocol::node::{ChannelLimit, CycleLimits, Step};
use debal_protocol::summary::{ChannelView, Summary};
use debal_protocol::transfer::Stage;
use debal_protocol::{ChannelId, Msat, Node, NodeId, Now};
use debal_swap::Network;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Mutex;

/// Epochs without a cycle into a channel after which cycles no longer quote for it.
const MAX_WAIT_EPOCHS: u64 = 12;

/// The group that this agent is a member of.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) driver: DriverHandle,
    pub(crate) members: Members,
    pub(crate) board: Insights,
    pub(crate) epoch: Duration,
    /// This node consents to no smaller cycle.
    pub(crate) min_cycle_sat: u64,
}

/// The core at one moment.
pub(super) struct Snapshot {
    node: NodeId,
    now_ms: u64,
    epoch: u64,
    height: u32,
    active: bool,
    pub(super) fees: Spent,
    pub(super) ends: Vec<ChannelView>,
    /// Channels that a cycle is moving.
    moving: BTreeSet<u64>,
    /// When a cycle last rebalanced each channel, in Unix milliseconds.
    refilled_ms: BTreeMap<u64, u64>,
}

impl Snapshot {
    fn of(node: &Node, now: Now) -> Self {
        let status = node.status(now);
        let mut refilled_ms = BTreeMap::new();
        for transfer in node.durable().transfers.values() {
            if let (Stage::Done { outcome: Outcome::Committed, at_ms }, Some(leg)) =
                (transfer.stage, transfer.incoming)
            {
                let newest = refilled_ms.entry(leg.channel.0).or_insert(at_ms);
                *newest = at_ms.max(*newest);
            }
        }
        let moving = node.lightning_ends().filter(|(_, moving)| *moving);
        Self {
            node: status.node,
            now_ms: now.wall_ms,
            epoch: status.epoch.0,
            height: status.height.map_or(0, |height| height.0),
            active: status.rebalancing && !status.draining,
            fees: Spent::new(status.fees_hour_msat.0, status.fees_day_msat.0),
            ends: node.channels().collect(),
            moving: moving.map(|(end, _)| end.channel.0).collect(),
            refilled_ms,
        }
    }
}

/// The method.
pub(crate) struct Cycles {
    pub(super) group: Group,
    desk: Arc<ApprovalQueue>,
    /// Channels for which another method is reserving. The lock also orders updates of the core.
    held: Mutex<Vec<u64>>,
}

/// The limit of a channel that the core has and the manager has not seen yet.
fn unseen_limit(policy: &Policy) -> ChannelLimit {
    let mut limit = ChannelLimit::default();
    if policy.group_mode == Mode::Observe || policy.settings != Settings::default() {
        (limit.min_local_msat, limit.no_receive) = (Msat::MAX, true);
    }
    limit.fee_max_ppm = (policy.group_mode != Mode::Act).then_some(0);
    limit
}

/// The limits with which the core starts: nothing is paid before the book has been read.
pub(crate) fn initial_limits(policy: &Policy) -> CycleLimits {
    let mut limits = CycleLimits::default();
    (limits.others, limits.allowance_msat) = (unseen_limit(policy), Some(Msat::ZERO));
    limits.allowance_since_ms = u64::MAX;
    limits
}

impl Cycles {
    pub(super) fn new(group: Group, desk: Arc<ApprovalQueue>) -> Self {
        Self { group, desk, held: Mutex::default() }
    }

    fn settings(&self, policy: &Policy, end: &ChannelView) -> ChannelSettings {
        let peer = self.group.members.key(&end.peer).map_or([0; 33], |key| key.0);
        policy.settings.channel(end.channel.0, &peer)
    }

    /// Keeps the core's limits current, until the driver stops.
    pub(crate) async fn follow(self: Arc<Self>) {
        let every =
            (self.group.epoch / 4).clamp(Duration::from_millis(250), Duration::from_secs(5));
        while self.sync().await.is_ok() {
            tokio::time::sleep(every).await;
        }
    }

    /// Gives the book what cycles have cost, and the core what they may do now.
    pub(super) async fn sync(&self) -> Result<Snapshot, PortError> {
        self.sync_with(&self.held.lock().await).await
    }

    /// Stops paid cycles, and all cycles into `channel`, so that another method can reserve against
    /// a budget that does not change meanwhile. [`Self::release`] must follow, whatever this
    /// returns.
    pub(super) async fn hold(&self, channel: u64) -> Result<(), Reason> {
        let mut held = self.held.lock().await;
        held.push(channel);
        // The second reading includes whatever the core consented to before it was stopped.
        let stopped = self.sync_with(&held).await.and(self.sync_with(&held).await);
        match stopped {
            Ok(core) if !core.moving.contains(&channel) => Ok(()),
            _ => Err(Reason::InProgress(Method::Cycle)),
        }
    }

    pub(super) async fn release(&self, channel: u64) {
        let mut held = self.held.lock().await;
        if let Some(index) = held.iter().position(|it| *it == channel) {
            held.swap_remove(index);
        }
        // A driver that has stopped consents to nothing.
        let _ = self.sync_with(&held).await;
    }

    async fn sync_with(&self, held: &[u64]) -> Result<Snapshot, PortError> {
        let core = self.group.driver.look(Snapshot::of).await?;
        let policy = self.desk.policy();
        let book = self.desk.update(|book| {
            book.mirror_cycle_fees(core.fees);
            book.clone()
        });
        let limits = match book {
            Ok(book) => self.limits(&core, &policy, &book, held),
            Err(_) => initial_limits(&policy),
        };
        let targets = core.ends.iter().filter_map(|end| {
            let target_sat = self.settings(&policy, end).target_sat(end.capacity_msat.0 / 1_000)?;
            Some((end.channel, Msat(target_sat.saturating_mul(1_000)).ppm_of(end.capacity_msat)?))
        });
        self.group.board.set_targets(targets.collect());
        let apply = move |node: &mut Node, _| {
            node.limit_cycles(limits);
            Step::default()
        };
        self.group.driver.change(apply).await.map(|()| core)
    }

    fn limits(&self, core: &Snapshot, policy: &Policy, book: &Book, held: &[u64]) -> CycleLimits {
        let now_s = core.now_ms / 1_000;
        let mut limits = initial_limits(policy);
        let approved: Vec<_> =
            book.reservations().filter(|it| it.method == Method::Cycle).collect();
        if held.is_empty() && policy.group_mode == Mode::Act {
            let left = book.remaining(&policy.limits, Method::Cycle, "", now_s);
            (limits.allowance_msat, limits.allowance_since_ms) =
                (Some(Msat(left.msat)), core.now_ms);
        } else if let Some(oldest) = approved.first().filter(|_| held.is_empty()) {
            let sum = approved.iter().map(|it| it.max_cost_msat).fold(0, u64::saturating_add);
            limits.allowance_msat = Some(Msat(sum));
            limits.allowance_since_ms = oldest.at_s.saturating_mul(1_000);
        }
        if policy.group_mode == Mode::Observe {
            return limits;
        }
        let rates = self.desk.picture(|picture| {
            let rates = picture.channels.iter().map(|(it, verdict)| (it.id, verdict.fee_ppm[0]));
            rates.collect::<BTreeMap<u64, i64>>()
        });
        let rates = rates.unwrap_or_default();
        for end in &core.ends {
            let (id, settings) = (end.channel.0, self.settings(policy, end));
            let mut limit = ChannelLimit::default();
            limit.min_local_msat = match settings.check_source(id, core.height) {
                Ok(()) => {
                    let floor_sat = settings.floor_sat(end.capacity_msat.0 / 1_000);
                    Msat(floor_sat.unwrap_or(0).saturating_mul(1_000))
                }
                Err(_) => Msat::MAX,
            };
            let served = book.serving(id, now_s).is_some_and(|it| it.method != Method::Cycle);
            limit.no_receive =
                served || held.contains(&id) || settings.check_target(id, core.height).is_err();
            let rate_ppm = rates.get(&id).map_or(0, |ppm| ppm.unsigned_abs());
            let mut max_ppm = settings.fee_limit_ppm(policy.fee_max_ppm.into(), rate_ppm);
            if policy.group_mode == Mode::Suggest {
                let approval = approved.iter().find(|it| it.channel == id);
                max_ppm = max_ppm.min(approval.map_or(0, |it| it.max_ppm));
            }
            limit.fee_max_ppm = Some(u32::try_from(max_ppm).unwrap_or(u32::MAX));
            limits.channels.insert(end.channel, limit);
        }
        limits
    }
}

/// Quotes for cycles, from the members' summaries.
pub(super) struct CycleQuotes {
    cycles: Arc<Cycles>,
    pub(super) core: Option<Snapshot>,
    summaries: Vec<(NodeId, Summary)>,
    /// By channel: the epoch since which it waits, and its last rebalance at that time.
    waiting: BTreeMap<u64, (u64, u64)>,
    asked: BTreeSet<u64>,
}

impl CycleQuotes {
    pub(super) fn new(cycles: Arc<Cycles>) -> Self {
        let (summaries, waiting, asked) = Default::default();
        Self { cycles, core: None, summaries, waiting, asked }
    }

    fn begin_pass(&mut self, core: Option<Snapshot>, summaries: Vec<(NodeId, Summary)>) {
        self.core = core;
        self.summaries = summaries;
        let asked = std::mem::take(&mut self.asked);
        self.waiting.retain(|channel, _| asked.contains(channel));
    }

    /// `None` for a channel whose peer is no member.
    pub(super) fn quote(&mut self, need: &Need) -> Option<Result<Quote, Reason>> {
        let core = self.core.as_ref()?;
        let end = core.ends.iter().find(|end| end.channel == ChannelId(need.channel))?;
        let none = |text: &str| {
            Some(Err(Reason::Unavailable { method: Method::Cycle, text: text.into() }))
        };
        if !core.active {
            return none("rebalancing is disabled");
        }
        // Just after a start no cycle would seem possible anywhere, and a more expensive method
        // would win.
        let known = self.summaries.iter().any(|(node, _)| *node == end.peer);
        if known && !end.up {
            return none("the peer's agent is offline");
        }
        let amount_sat =
            if known { self.flow_sat(core, end).min(need.amount_sat) } else { need.amount_sat };
        if amount_sat < self.cycles.group.min_cycle_sat.max(1) {
            return none(
                "no cycle of members with enough surplus liquidity passes through this channel",
            );
        }
        self.asked.insert(need.channel);
        let refilled_ms = core.refilled_ms.get(&need.channel).copied().unwrap_or(0);
        let waiting = self.waiting.entry(need.channel).or_insert((core.epoch, refilled_ms));
        if refilled_ms > waiting.1 {
            *waiting = (core.epoch, refilled_ms);
        }
        if core.epoch.saturating_sub(waiting.0) >= MAX_WAIT_EPOCHS {
            return none("no cycle has rebalanced this channel for 12 epochs");
        }
        let cost_msat = amount_sat.saturating_mul(self.price_ppm(core.node)) / 1_000;
        let max_msat = amount_sat.saturating_mul(need.fee_limit_ppm) / 1_000;
        let max_msat = if cost_msat == 0 { 0 } else { max_msat };
        Some(Ok(Quote::new(Method::Cycle, amount_sat, cost_msat, max_msat)))
    }

    /// The channels with members whose offers are valued by demand and not by an operator's target.
    pub(super) fn valued_by_demand(&self) -> BTreeSet<u64> {
        let policy = self.cycles.desk.policy();
        let has_target = |end: &&ChannelView| {
            let own = self.cycles.settings(&policy, end).target_sat(end.capacity_msat.0 / 1_000);
            policy.enforce_target || own.is_some()
        };
        let ends = self.core.iter().flat_map(|core| &core.ends);
        ends.filter(|end| !has_target(end)).map(|end| end.channel.0).collect()
    }

    /// Whether a channel's peer is a member whose agent is not connected.
    pub(super) fn agent_is_offline(&self, channel: u64) -> bool {
        let mut ends = self.core.iter().flat_map(|core| &core.ends);
        ends.any(|end| end.channel.0 == channel && !end.up)
    }

    /// The most that cycles could bring to `target`, out of our other channels.
    fn flow_sat(&self, core: &Snapshot, target: &ChannelView) -> u64 {
        let policy = self.cycles.desk.policy();
        let may_send = |end: &&ChannelView| {
            let allowed =
                self.cycles.settings(&policy, end).check_source(end.channel.0, core.height);
            end.channel != target.channel && allowed.is_ok()
        };
        let source = |end: &ChannelView| {
            let channel = LightningChannel {
                channel: end.channel,
                peer: LightningKey([0; 33]),
                capacity_msat: end.capacity_msat,
                local_msat: end.local_msat,
                remote_msat: end.remote_msat,
                can_send_msat: end.can_send_msat,
                can_receive_msat: end.can_receive_msat,
                usable: end.usable(),
                open_htlcs: 0,
            };
            (end.peer, channel)
        };
        let sources: Vec<_> = core.ends.iter().filter(may_send).map(source).collect();
        Network::new(core.node, &sources, &self.summaries).by_cycles_sat(target.peer)
    }

    /// The expected price: one other member lends both of its ends, at the group's mean price.
    fn price_ppm(&self, own: NodeId) -> u64 {
        let others = self.summaries.iter().filter(|(node, _)| *node != own);
        let prices = others.flat_map(|(_, it)| &it.channels).map(|end| u64::from(end.price_ppm));
        let (sum, count) = prices.fold((0_u64, 0_u64), |(sum, count), it| (sum + it, count + 1));
        (2 * sum).checked_div(count).unwrap_or(0)
    }
}

/// Feeds the value of liquidity under the fee rules into the offers for cycles.
pub(crate) struct CycleValuation {
    pub(crate) liquidity: Liquidity,
    pub(crate) model: Model,
}

pub(super) struct CycleMethod {
    cycles: Arc<Cycles>,
    quotes: std::sync::Mutex<CycleQuotes>,
    valuation: Option<CycleValuation>,
}

impl CycleMethod {
    pub(super) fn new(cycles: Arc<Cycles>, valuation: Option<CycleValuation>) -> Self {
        Self { quotes: CycleQuotes::new(Arc::clone(&cycles)).into(), cycles, valuation }
    }

    pub(super) fn quotes(&self) -> MutexGuard<'_, CycleQuotes> {
        self.quotes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl liquidity::Method for CycleMethod {
    fn kind(&self) -> Method {
        Method::Cycle
    }

    fn reconfigure(&self, config: &AgentConfig, _: &LiquidityConfig) -> Option<Mode> {
        Some(config.keeping.map_or(Mode::Act, |chosen| chosen.terms.mode))
    }

    async fn start(&self, proposal: &Proposal) -> Result<(), MethodError> {
        reserve_for_cycles(&self.cycles.desk, proposal)
    }

    async fn refresh(&self) {
        let core = self.cycles.sync().await.ok();
        let summaries = self.cycles.group.driver.look(|node, _| node.summaries()).await;
        self.quotes().begin_pass(core, summaries.unwrap_or_default());
    }

    async fn quote(&self, need: &Need) -> Option<Result<Quote, Reason>> {
        self.quotes().quote(need)
    }

    fn spent(&self) -> Spent {
        self.quotes().core.as_ref().map(|core| core.fees).unwrap_or_default()
    }

    // No channel has the id zero, so holding it only stops paid cycles.
    async fn hold(&self, channel: Option<u64>) -> Result<(), Reason> {
        self.cycles.hold(channel.unwrap_or(0)).await
    }

    async fn release(&self, channel: Option<u64>) {
        self.cycles.release(channel.unwrap_or(0)).await;
    }

    fn observe_state(&self, rules: &Rules, state: &NodeState) {
        let Some(CycleValuation { liquidity, model }) = &self.valuation else { return };
        let valued = self.quotes().valued_by_demand();
        let judged = judge_some(rules, state, liquidity, model, |id| valued.contains(&id));
        self.cycles.group.board.judged(judged);
    }

    fn observe_forwards(&self, forwards: &[ForwardRow]) {
        self.cycles.group.board.earned(forwards);
    }
}

/// The restriction that keeps cycles from moving a channel in this direction, as a code and a
/// message.
pub(crate) fn restriction(
    desk: &ApprovalQueue,
    channel: ChannelId,
    sends: bool,
) -> Option<(&'static str, String)> {
    let (policy, id) = (desk.policy(), channel.0);
    if policy.group_mode == Mode::Observe {
        return Some(("observe", "nothing is offered in observe mode".to_owned()));
    }
    let excluded = desk.picture(|picture| {
        let (channel, _) = picture.channels.iter().find(|(channel, _)| channel.id == id)?;
        let (settings, height) = (policy.settings.channel(id, &channel.peer), picture.info.height);
        if sends { settings.check_source(id, height) } else { settings.check_target(id, height) }
            .err()
    });
    let serving = desk.book(|book| book.read().serving(id, now_s())).map(|it| it.method);
    let busy = serving.filter(|method| !sends && *method != Method::Cycle).map(Reason::InProgress);
    let reason = excluded.flatten().map(Reason::from).or(busy)?;
    Some((reason.code(), reason.to_string()))
}
