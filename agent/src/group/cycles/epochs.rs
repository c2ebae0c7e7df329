//! One epoch at a member: its summary, the leader's rounds, and the turn of the lone path.

use super::planning::Route;
use super::service::{Done, Reader, Result, Service};
use super::{Handle, Pass, interceptor};
use crate::clock;
use crate::group::link::{GroupView, Topic};
use debal_cycles::limits::{ROUNDS, START_WITHIN_MS};
use debal_cycles::{
    Cycle, CycleId, Input, Leader, Message, NodeKey, NodeState, Observation, Offers, Outcome,
    OwnCycle, Plan, Summary,
};
use debal_liquidity::Mode;
use debal_rebalance::pay::{Order, Preimage};
use debal_types::Bounded;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Sizes within the limits of the gossip topics.
const SUMMARY_BYTES: usize = 15 << 10;
const PLAN_BYTES: usize = 40 << 10;
/// The leader waits at most this long for the summaries of members that are online.
const SUMMARY_WAIT: Duration = Duration::from_secs(20);
/// The manager makes its offers at most this long before an epoch.
const OFFER_AHEAD: Duration = Duration::from_secs(60);

/// Progress within the current epoch.
#[derive(Default)]
struct Progress {
    epoch: u64,
    began: Option<Instant>,
    summarised: bool,
    /// The channels that have bids in our summary, until the plans have had their turn with them.
    bidding: Option<BTreeSet<u64>>,
    prepared_next: bool,
    leader: Option<Leader>,
    planning: bool,
}

#[derive(Default)]
pub(super) struct Epochs {
    now: Progress,
    /// The pass that the member's offers come from.
    offered: Option<Arc<Pass>>,
    /// Each member's newest summary.
    summaries: BTreeMap<NodeKey, Summary>,
    /// The leaders of this epoch and the last.
    leaders: BTreeMap<u64, NodeKey>,
    /// Plans by sender and round. A plan can arrive before its leader's certificate.
    parked: BTreeMap<(NodeKey, u8), (Instant, Plan)>,
    /// The epoch and round of each plan that was taken.
    taken: BTreeSet<(u64, u8)>,
    /// Epochs in a row in which the lone path has waited for a busy group.
    kept_turns: u32,
}

impl Epochs {
    pub(super) fn park(&mut self, from: NodeKey, plan: Plan) {
        if plan.round < ROUNDS {
            self.parked.insert((from, plan.round), (Instant::now(), plan));
        }
    }

    pub(super) fn reported(&mut self, id: CycleId, outcome: Outcome) {
        self.now.leader.iter_mut().for_each(|leader| leader.ended(id, outcome));
    }

    /// Whether the operator has changed a setting since the offers were made.
    pub(super) fn has_outdated_offers(&self, handle: &Handle) -> bool {
        self.offered
            .as_ref()
            .is_some_and(|pass| !Arc::ptr_eq(&pass.offers.policy, &handle.desk.policy()))
    }
}

/// Encodes `message`, shortened by `shorten` until it fits.
fn fitted(mut message: Message, max_bytes: usize, shorten: fn(&mut Message)) -> (Message, Vec<u8>) {
    loop {
        let payload = Message::encode(std::slice::from_ref(&message)).unwrap_or_default();
        if payload.len() <= max_bytes {
            return (message, payload);
        }
        shorten(&mut message);
    }
}

fn shorten(message: &mut Message) {
    fn cut<T: Clone, const MAX: usize>(list: &mut Bounded<T, MAX>) {
        *list = Bounded::first_of(list.iter().take(list.len() * 9 / 10).cloned());
    }
    match message {
        Message::Summary(summary) => cut(&mut summary.channels),
        Message::Plan(plan) => cut(&mut plan.cycles),
        _ => {}
    }
}

impl Service<'_> {
    /// Does what is due in this epoch.
    pub(super) fn drive_epoch(&mut self) {
        let Some(view) = self.view.clone() else { return };
        let (now, length) = (Instant::now(), Duration::from_millis(view.epoch_ms));
        if self.epochs.now.began.is_none() || self.epochs.now.epoch != view.epoch {
            self.end_turn();
            self.epochs.now =
                Progress { epoch: view.epoch, began: Some(now), ..Progress::default() };
            let recent = |epoch: u64| epoch == view.epoch || epoch.saturating_add(1) == view.epoch;
            self.epochs.leaders.retain(|epoch, _| recent(*epoch));
            self.epochs.taken.retain(|(epoch, _)| recent(*epoch));
            self.epochs.summaries.retain(|key, _| view.members.iter().any(|it| it.key == *key));
        }
        self.epochs.leaders.extend(view.leader.map(|leader| (view.epoch, leader)));
        self.prepare_summary(length);
        self.take_plans(view.me);
        if view.leader == Some(view.me) && view.members.len() > 1 {
            self.lead(&view, length);
        }
        // Without a last plan by now, none is coming.
        let left = view.epoch_ends.saturating_duration_since(now);
        let ahead = (length / 4).min(OFFER_AHEAD);
        let elapsed = self.epochs.now.began.map_or(length, |began| now - began);
        if elapsed >= length / 2 {
            self.end_turn();
        }
        if left <= ahead && !std::mem::replace(&mut self.epochs.now.prepared_next, true) {
            self.handle.desk.wake();
        }
    }

    /// Releases unserved needs to the node's own circular payments.
    fn end_turn(&mut self) {
        let Some(bidding) = self.epochs.now.bidding.take() else { return };
        self.epochs.kept_turns = 0;
        self.handle.state().planned.extend(bidding);
        if let Some(synced) = self.planning.as_ref().map(super::planning::Planning::sync) {
            let handle = self.handle;
            self.spawn(async move {
                handle.state().calibration = synced.await.ok();
                // Only now does the lone path know what this epoch's cycles have shown.
                handle.desk.wake();
                Done::Nothing
            });
        }
    }

    fn prepare_summary(&mut self, length: Duration) {
        let Some(planning) = self.planning.as_ref().filter(|_| !self.epochs.now.summarised) else {
            return;
        };
        // Passes come twice an epoch. If they have stopped, the offers no longer hold.
        let max_age_ms = u64::try_from(2 * length.as_millis()).unwrap_or(u64::MAX).max(120_000);
        let policy = self.handle.desk.policy();
        let pass = self.handle.state().pass.clone().filter(|pass| {
            Arc::ptr_eq(&pass.offers.policy, &policy)
                && clock::unix_ms().saturating_sub(pass.started_ms) <= max_age_ms
        });
        if pass.is_none() {
            if self.epochs.offered.take().is_some() {
                self.handle.state().member.set_offers(Offers::default());
            }
            return;
        }
        self.epochs.now.summarised = true;
        let observations = planning.observations();
        self.spawn(async { Done::Ready(Reader::Summary(observations.await.unwrap_or_default())) });
    }

    /// The offers stay as they are published until the next summary, so that the plans fit them.
    pub(super) fn publish_summary(&mut self, observations: Vec<Observation>) {
        let (Some(view), config) = (&self.view, &self.handle.config) else { return };
        let Some(pass) = self.handle.state().pass.clone() else { return };
        let mut offers = Offers::default();
        (offers.made_ms, offers.peers) = (pass.started_ms, pass.offers.peers.clone());
        offers.min_amount_sat = config.min_cycle_sat.max(pass.offers.policy.min_payment_sat());
        offers.max_amount_sat = config.max_cycle_sat;
        offers.max_cycles = config.cycles_per_plan;
        offers.opens = pass.offers.policy.group_mode != Mode::Observe;
        let mut unreported = Vec::new();
        let mut summary = self.handle.with_budget(|state| {
            unreported = state.log.expire(view.epoch, &state.member);
            state.member.set_offers(offers);
            state.member.summary(view.epoch, clock::unix_ms() / 1_000)
        });
        unreported.iter().for_each(|entry| self.books.write_entry(entry));
        summary.observations = Bounded::first_of(observations);
        let (message, payload) = fitted(Message::Summary(summary), SUMMARY_BYTES, shorten);
        self.handle.link.publish(Topic::Summaries, payload);
        self.epochs.now.bidding = Some(pass.offers.bidding.clone());
        self.epochs.offered = Some(pass);
        if let Message::Summary(summary) = message {
            self.handle.state().published = Some(summary.clone());
            self.summary_received(view.me, summary);
        }
    }

    /// A member gets one summary an epoch, which bounds the work that it can cause. A member that
    /// restarts publishes again, and its first summary stands until the next epoch.
    pub(super) fn summary_received(&mut self, from: NodeKey, summary: Summary) {
        let Some(epoch) = self.view.as_ref().map(|view| view.epoch) else { return };
        let current = |it: &Summary| it.epoch == epoch || it.epoch == epoch.saturating_add(1);
        let known = self.epochs.summaries.get(&from).filter(|it| current(it));
        if !current(&summary) || known.is_some_and(|it| it.epoch >= summary.epoch) {
            return;
        }
        self.planning.iter().for_each(|it| it.learn_summary(from, summary.clone()));
        if let Some(leader) = self.epochs.now.leader.as_mut().filter(|_| summary.epoch == epoch) {
            leader.add(from, summary.clone());
        }
        self.epochs.summaries.insert(from, summary);
    }

    fn lead(&mut self, view: &GroupView, length: Duration) {
        let Epochs { now, summaries, .. } = &mut self.epochs;
        let current = || summaries.iter().filter(|(_, summary)| summary.epoch == view.epoch);
        if now.leader.is_none() {
            let heard: BTreeSet<NodeKey> = current().map(|(key, _)| *key).collect();
            let complete = view.members.iter().all(|it| !it.online || heard.contains(&it.key));
            let waited = now.began.is_some_and(|it| it.elapsed() >= (length / 4).min(SUMMARY_WAIT));
            // With one summary there is nothing that its member could not do alone.
            if !(complete || waited) || !heard.contains(&view.me) || heard.len() < 2 {
                return;
            }
            let leader = now.leader.insert(Leader::default());
            current().for_each(|(key, summary)| leader.add(*key, summary.clone()));
        }
        let Some((leader, planning)) = now.leader.as_mut().zip(self.planning.as_ref()) else {
            return;
        };
        if !now.planning
            && let Some(round) = leader.next_round(clock::unix_ms())
        {
            now.planning = true;
            let (epoch, cycles) = (
                view.epoch,
                planning.plan(leader.offers().clone(), leader.stuck_channels().clone()),
            );
            self.spawn(
                async move { Done::Planned(epoch, round, cycles.await.unwrap_or_default()) },
            );
        }
    }

    pub(super) fn publish_plan(&mut self, epoch: u64, round: u8, cycles: Vec<Cycle>) {
        let now = &mut self.epochs.now;
        let (Some(leader), Some(view)) =
            (now.leader.as_mut().filter(|_| now.epoch == epoch), &self.view)
        else {
            return;
        };
        now.planning = false;
        let message = Message::Plan(Plan::new(epoch, round, cycles));
        let Some(message) = interceptor::outgoing(Some(view.me), None, message).pop() else {
            return;
        };
        let (message, payload) = fitted(message, PLAN_BYTES, shorten);
        let Message::Plan(plan) = message else { return };
        tracing::debug!(epoch, round, cycles = plan.cycles.len(), "publishing a plan");
        leader.planned(&plan, clock::unix_ms());
        self.handle.link.publish(Topic::Plans, payload);
        self.epochs.park(view.me, plan);
    }

    /// Takes each round of a certified leader once.
    fn take_plans(&mut self, me: NodeKey) {
        let lifetime = Duration::from_millis(START_WITHIN_MS);
        for (key @ (from, round), (at, plan)) in std::mem::take(&mut self.epochs.parked) {
            let Some(leader) = self.epochs.leaders.get(&plan.epoch) else {
                self.epochs.parked.extend((at.elapsed() < lifetime).then_some((key, (at, plan))));
                continue;
            };
            if *leader != from || !self.epochs.taken.insert((plan.epoch, round)) {
                continue;
            }
            if round == 0 {
                self.handle.state().plan_was_empty = plan.cycles.is_empty();
            }
            if plan.cycles.is_empty() {
                self.end_turn_of(&plan);
            } else if let Some(planning) = &self.planning {
                let routes = planning.routes(plan.clone(), me);
                self.spawn(async {
                    Done::Ready(Reader::Plan(plan, routes.await.unwrap_or_default()))
                });
            }
        }
    }

    fn end_turn_of(&mut self, plan: &Plan) {
        if plan.epoch != self.epochs.now.epoch {
            return;
        }
        if !plan.keeps_turn(self.epochs.kept_turns) {
            self.end_turn();
        } else if self.epochs.now.bidding.take().is_some() {
            self.epochs.kept_turns += 1;
        }
    }

    /// Gives the member a plan, with the payments of the cycles that we would open.
    pub(super) fn consider(
        &mut self,
        plan: Plan,
        routes: BTreeMap<CycleId, Route>,
        node: &NodeState,
    ) -> Result {
        let Some(me) = self.view.as_ref().map(|view| view.me) else { return Ok(()) };
        self.handle.state().log.planned(&plan, &routes, me);
        let mut own = BTreeMap::new();
        for (id, route) in routes {
            let Some((hops, preimage)) =
                route.hops.and_then(|it| Some(it).zip(Preimage::draw().ok()))
            else {
                continue;
            };
            let nodes: Vec<NodeKey> = hops.iter().map(|hop| hop.to.into()).collect();
            // The last peer may return the payment over any of its channels.
            let last = node.channels.iter().filter(|it| nodes.iter().nth_back(1) == Some(&it.peer));
            let channels = last.map(|channel| channel.id.0).collect();
            own.insert(id, OwnCycle::new(nodes, preimage.hash()));
            let msat = hops.last().map_or(0, |hop| hop.amount_msat);
            // The member ignores a cycle that it knows, and keeps the first hash.
            self.orders.entry(id).or_insert(Order {
                preimage,
                hops,
                msat,
                channels,
                height: node.height,
            });
        }
        let last = plan.round.saturating_add(1) == ROUNDS;
        self.apply(Input::Plan(plan.clone(), own))?;
        if last {
            self.end_turn_of(&plan);
        }
        Ok(())
    }
}
