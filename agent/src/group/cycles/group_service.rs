//! The part of the service that runs once for each group: the inputs of its participant.

use super::group_state::SharedGroupState;
use super::groups::JoinedGroup;
use super::offers::OfferBasis;
use super::planning::GroupPlanner;
use super::private::Sharing;
use super::{Handle, Pass};
use crate::clock::{self, Clock};
use crate::group::link::Inbound;
use debal_cycles::participant::{Action, GroupReading, Participant, PassReading, Payload};
use debal_cycles::{Capability, CycleId, GroupId, Member, NodeKey, NodeState};
use debal_rebalance::belief::FADE_S;
use debal_rebalance::engine::pay::Order;
use debal_types::Now;
use futures::future::{FutureExt as _, LocalBoxFuture};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::Instrument as _;

/// The rest of a group's work, once an asynchronous task has ended.
pub(super) type Continuation = Box<dyn FnOnce(&mut GroupService<'_>)>;

type WithReading = Box<dyn FnOnce(&mut GroupService<'_>, &NodeState)>;

/// A group's work that waits for the next poll of the node, which all groups share.
pub(super) struct AfterPoll {
    pub(super) group: GroupId,
    /// After a failed poll, the work waits for another one until this time.
    pub(super) until: Instant,
    pub(super) work: WithReading,
}

pub(super) struct GroupService<'a> {
    pub(super) handle: &'a Handle,
    pub(super) group: JoinedGroup,
    pub(super) state: SharedGroupState,
    pub(super) planner: GroupPlanner,
    pub(super) sharing: Sharing,
    pub(super) clock: Clock,
    values_scarcity: bool,
    values_payments: bool,
    /// The pass that the member's offers come from.
    pub(super) offered: Option<Arc<Pass>>,
    /// `None` without offers or loans. A refresh renews it.
    pub(super) basis: Option<OfferBasis>,
    /// The channels that have bids in our summary.
    pub(super) bidding: BTreeSet<u64>,
    /// When each node was last seen to be foreign to this group.
    foreign_at: BTreeMap<NodeKey, Instant>,
    /// The participant's actions that the service has yet to execute.
    pub(super) actions: VecDeque<Action>,
    /// The tasks that the service has yet to take.
    pub(super) spawned: Vec<LocalBoxFuture<'a, Option<Continuation>>>,
    /// The same for the work that needs a poll.
    pub(super) awaiting_poll: Vec<AfterPoll>,
    /// The payments of the cycles that we may open.
    pub(super) orders: BTreeMap<CycleId, Order>,
}

impl<'a> GroupService<'a> {
    pub(super) fn start(handle: &'a Handle, group: JoinedGroup, planner: GroupPlanner) -> Self {
        let me = group.view.me;
        let state = SharedGroupState::default();
        state.lock().participant = Participant::new(me, Some(group.view.id), 0);
        state.lock().regrouped_at = Some(Instant::now());
        handle.state().groups.insert(group.view.id, state.clone());
        handle.state().member.set_key(me);

        Self {
            handle,
            group,
            state,
            planner,
            sharing: Sharing::default(),
            clock: Clock::start(),
            values_scarcity: false,
            values_payments: false,
            offered: None,
            basis: None,
            bidding: BTreeSet::new(),
            foreign_at: BTreeMap::new(),
            actions: VecDeque::new(),
            spawned: Vec::new(),
            awaiting_poll: Vec::new(),
            orders: BTreeMap::new(),
        }
    }

    pub(super) fn stop(self) {
        let mut state = self.handle.state();
        state.groups.remove(&self.id());
        state.member.leave_group(self.id());
    }

    pub(super) const fn id(&self) -> GroupId {
        self.group.view.id
    }

    pub(super) fn with_member<T>(&self, act: impl FnOnce(&mut Member) -> T) -> T {
        self.handle.state().member.in_group(self.id(), act)
    }

    /// Gives the participant an input, and queues its actions.
    pub(super) fn drive(
        &mut self,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) {
        let mut shared = self.handle.state();
        let mut state = self.state.lock();
        self.actions.extend(input(&mut state.participant, &mut shared.member, self.clock.now()));
    }

    /// The same for an input that depends on the budget; see [`Handle::with_budget`].
    pub(super) fn drive_with_budget(
        &mut self,
        input: impl FnOnce(&mut Participant, &mut Member, Now) -> Vec<Action>,
    ) {
        let actions = self.handle.with_budget(|shared| {
            input(&mut self.state.lock().participant, &mut shared.member, self.clock.now())
        });
        self.actions.extend(actions);
    }

    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + 'a) {
        self.spawned.push(Box::pin(task.map(|()| None).in_current_span()));
    }

    /// Calls `then` with the result of `task`, unless the group has stopped by then.
    pub(super) fn after<T: 'static>(
        &mut self,
        task: impl Future<Output = T> + 'a,
        then: impl FnOnce(&mut GroupService<'_>, T) + 'static,
    ) {
        let task = async move {
            let result = task.await;
            let continuation: Continuation = Box::new(move |group| then(group, result));
            Some(continuation)
        };
        self.spawned.push(Box::pin(task.in_current_span()));
    }

    /// Calls `work` once the member has a fresh reading of the node. Failed polls are repeated for
    /// as long as the work is of use, which `patience` states.
    pub(super) fn after_poll(
        &mut self,
        patience: Duration,
        work: impl FnOnce(&mut GroupService<'_>, &NodeState) + 'static,
    ) {
        let until = Instant::now() + patience;
        self.awaiting_poll.push(AfterPoll { group: self.id(), until, work: Box::new(work) });
    }

    /// The remaining time of the group's epoch.
    pub(super) fn epoch_left(&self) -> Duration {
        self.group.view.epoch_ends.saturating_duration_since(Instant::now())
    }

    /// Takes the group's newest roster, leader and list. `all` has the node's groups.
    pub(super) fn follow(&mut self, group: JoinedGroup, all: &[JoinedGroup]) {
        let trust = &self.handle.trust;
        if trust.trusted_members(&group) != trust.trusted_members(&self.group) {
            // A listed node has joined, and the loans must name it.
            self.handle.approvals.wake();

            let mut state = self.state.lock();
            state.participant.note_new_partners(self.clock.now());
            state.regrouped_at = Some(Instant::now());
        }

        self.values_scarcity = group.agrees_on(Capability::Scarcity, all);
        self.values_payments = group.agrees_on(Capability::Demand, all);
        self.group = group;
        self.update_private_channels();
    }

    /// The nodes that only the other lists and rosters have (M5). One that has left them counts
    /// until the bounds on its channels have expired.
    pub(super) fn foreign_nodes(&mut self) -> BTreeSet<NodeKey> {
        let own = self.group.nodes();
        let all = self.handle.assignment().nodes();

        self.foreign_at.extend(all.into_iter().map(|node| (node, Instant::now())));
        self.foreign_at.retain(|node, at| !own.contains(node) && at.elapsed().as_secs() < FADE_S);
        self.foreign_at.keys().copied().collect()
    }

    pub(super) fn tick(&mut self) {
        self.update_private_channels();
        self.withdraw_outdated_offers();
        self.state.lock().network.sample(&self.group, clock::unix_ms());
    }

    /// Gives the participant the time, the roster and the manager's newest pass.
    pub(super) fn tick_participant(&mut self) {
        let group = self.reading();
        let pass = self.handle.current_pass().filter(|pass| pass.covers(&self.state.lock()));
        let lending = pass.as_ref().and_then(|pass| self.lending_limits(pass));
        let pass = pass.as_ref().map(|pass| PassReading {
            made_ms: pass.started_ms,
            peers: &pass.offers.peers,
            lending: lending.as_ref(),
        });

        self.drive(|participant, member, now| participant.tick(member, group, pass, now));
    }

    fn reading(&self) -> GroupReading {
        let view = &self.group.view;
        let online = view.members.iter().filter(|member| member.online);
        let capabilities = view.members.iter().map(|member| (member.key, member.capabilities));

        GroupReading {
            epoch: view.epoch,
            length_ms: view.epoch_ms,
            remaining_ms: u64::try_from(self.epoch_left().as_millis()).unwrap_or(u64::MAX),
            leader: view.leader,
            members: self.group.roster(),
            online: online.map(|member| member.key).collect(),
            capabilities: capabilities.collect(),
            values_scarcity: self.values_scarcity,
            values_payments: self.values_payments,
            is_forming: self.group.link.is_forming(),
        }
    }

    pub(super) fn receive(&mut self, Inbound { from, payload }: Inbound) {
        // Shows an operator all that the group tells this node.
        let in_hex = || payload.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        tracing::trace!(target: "group_payloads", ?from, payload = in_hex(), "received a payload");

        let Some(payload) = Payload::decode(&payload) else {
            return tracing::debug!(?from, "a member sent a malformed or unknown payload");
        };
        self.drive(|participant, member, now| participant.receive(member, from, payload, now));
    }
}
