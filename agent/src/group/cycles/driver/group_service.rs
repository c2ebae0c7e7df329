//! The part of the cycle service that runs once for each group. It follows the group's roster, and
//! passes updates to its `Participant` state machine and its planner.

use super::actions::{AfterPoll, Continuation};
use super::planning::GroupPlanner;
use super::private::Sharing;
use super::reports::{GroupReports, Reports};
use crate::clock::{self, Clock};
use crate::group::cycles::groups::JoinedGroup;
use crate::group::cycles::policy::{BidResult, CyclePolicy, Offering, SharedGroupState};
use debal_crypto::Digest;
use debal_protocol::cycles::participant::{Action, GroupReading, Participant, Update};
use debal_protocol::cycles::{CycleId, PlanRequest};
use debal_rebalance::engine::pay::Order;
use debal_rebalance::manager::graph::GraphCache;
use debal_rebalance::search::estimator::FADE_S;
use debal_types::{ChannelId, NodeKey};
use futures::future::{FutureExt as _, LocalBoxFuture};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};
use tracing::Instrument as _;

pub(super) struct GroupService<'a> {
    pub(super) policy: &'a CyclePolicy,
    pub(super) reports: GroupReports<'a>,
    pub(super) group: JoinedGroup,
    pub(super) state: SharedGroupState,
    pub(super) planner: GroupPlanner,
    pub(super) sharing: Sharing,
    pub(super) clock: Clock,
    pub(super) offering: Offering<'a>,
    /// When each node was last seen to be foreign to this group.
    foreign_at: BTreeMap<NodeKey, Instant>,
    /// The participant's actions that the service has yet to execute.
    pub(super) actions: VecDeque<Action>,
    /// New asynchronous tasks, which the service will move into its own set.
    pub(super) spawned: Vec<LocalBoxFuture<'a, Option<Continuation>>>,
    /// New work that needs a poll of the node, which the service will move into its own queue.
    pub(super) awaiting_poll: Vec<AfterPoll>,
    /// The payments of the cycles that we may open.
    pub(super) orders: BTreeMap<CycleId, Order>,
}

impl<'a> GroupService<'a> {
    pub(super) fn start(
        policy: &'a CyclePolicy,
        reports: &'a Reports,
        group: JoinedGroup,
        planner: GroupPlanner,
    ) -> Self {
        let me = group.view.me;
        let state = SharedGroupState::default();
        // The participant's monotonic time begins at 0, like the `clock` that is started below.
        state.lock().participant = Participant::new(me, Some(group.view.id), 0);
        state.lock().regrouped_at = Some(Instant::now());
        policy.state().groups.insert(group.view.id, state.clone());
        policy.state().member.set_key(me);

        Self {
            policy,
            reports: reports.add_group(group.view.id),
            group,
            state,
            planner,
            sharing: Sharing::default(),
            clock: Clock::start(),
            offering: Offering::new(policy),
            foreign_at: BTreeMap::new(),
            actions: VecDeque::new(),
            spawned: Vec::new(),
            awaiting_poll: Vec::new(),
            orders: BTreeMap::new(),
        }
    }

    pub(super) fn stop(self) {
        self.report_stop();
        let mut state = self.policy.state();
        state.groups.remove(&self.id());
        state.member.leave_group(self.id());
    }

    pub(super) const fn id(&self) -> Digest {
        self.group.view.id
    }

    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + 'a) {
        self.spawned.push(Box::pin(task.map(|()| None).in_current_span()));
    }

    pub(super) fn epoch_left(&self) -> Duration {
        self.group.view.epoch_ends.saturating_duration_since(Instant::now())
    }

    /// Takes the group's newest roster, leader and list.
    pub(super) fn follow(&mut self, group: JoinedGroup) {
        let trust = &self.policy.trust;
        if trust.trusted_members(&group) != trust.trusted_members(&self.group) {
            // A listed node has joined, and the loans must name it.
            self.policy.approvals.wake();

            let mut state = self.state.lock();
            state.participant.note_new_partners(self.clock.now());
            state.regrouped_at = Some(Instant::now());
        }

        self.group = group;
        self.update_private_channels();
    }

    /// The nodes that are on other lists or rosters of this node, but not on this group's (M5). A
    /// node that has left those stays foreign for `FADE_S`, until the estimator has forgotten what
    /// it knew about the balances of that node's channels.
    pub(super) fn foreign_nodes(&mut self) -> BTreeSet<NodeKey> {
        let own = self.group.nodes();
        let all = self.policy.groups.assignment().nodes();

        self.foreign_at.extend(all.into_iter().map(|node| (node, Instant::now())));
        self.foreign_at.retain(|node, at| !own.contains(node) && at.elapsed().as_secs() < FADE_S);
        self.foreign_at.keys().copied().collect()
    }

    pub(super) fn tick(&mut self) {
        self.update_private_channels();
        self.offering.withdraw_outdated(&self.group);
        self.note_offline_peers();
        self.report_tick();
    }

    /// Tells the participant with which members we have an unusable channel, so that it can publish
    /// its loans again when they are back (L10). While our own node fails, all channels count as
    /// unusable.
    fn note_offline_peers(&self) {
        let approvals = &self.policy.approvals;
        let is_node_failing = approvals.is_node_failing();
        let channels =
            approvals.current_channels(|channel| self.group.member(channel.peer).is_some());
        let offline = channels.into_iter().filter(|channel| is_node_failing || !channel.usable);

        let peers = offline.map(|channel| channel.peer).collect();
        self.state.lock().participant.set_offline_peers(peers);
    }

    /// The group's current epoch, leader and members, in the form that the participant takes.
    pub(super) fn reading(&self) -> GroupReading {
        let view = &self.group.view;
        let online = view.members.iter().filter(|member| member.online);
        let older = view.members.iter().filter(|member| member.is_older);

        GroupReading {
            epoch: view.epoch,
            length_ms: view.epoch_ms,
            remaining_ms: u64::try_from(self.epoch_left().as_millis()).unwrap_or(u64::MAX),
            leader: view.leader,
            members: self.group.roster(),
            online: online.map(|member| member.key).collect(),
            older: older.map(|member| member.key).collect(),
            is_forming: self.group.link.is_forming(),
        }
    }

    /// Passes an update from the group to this group's planner.
    pub(super) fn learn(&mut self, update: Update, graph: &GraphCache) {
        match update {
            Update::Summary { member, summary } => self.planner.learn_summary(member, summary),
            Update::Refresh { member, summary } => {
                if member == self.group.view.me {
                    self.state.lock().refresh_published(&summary);
                }
                self.planner.learn_balances(member, summary);
            }
            Update::Outcome { cycle, outcome } => self.planner.learn_outcome(cycle, outcome),
            Update::Loans { member, lending } => self.planner.learn_loans(member, lending),
            Update::RefusedChannels { opener, refused } => {
                // Either the opener's graph or ours may be outdated for these channels.
                refused.channels().iter().for_each(|channel| graph.suspect(channel.0));
                self.planner.learn_refused(opener, refused);
            }
            Update::PrivateChannels => {
                self.planner.set_private_graph(self.private_graph());
                self.sharing.is_unsaved = true;
            }
        }
    }

    pub(super) fn share_stuck_cycles(&self) {
        let cycles = self.policy.state().member.stuck_cycles(clock::unix_ms());
        self.planner.set_stuck_cycles(cycles, self.policy.trust.trusted_members(&self.group));
    }

    /// Ends the cycles' turn to rebalance in this epoch: the needs that they have not served are
    /// left to the node's own payments. Then reports each bid's result, with the price at which a
    /// cycle would have been possible.
    pub(super) fn end_turn(&mut self) {
        let policy = self.policy;
        let id = self.id();
        let epoch = self.state.lock().published.as_ref().map_or(0, |summary| summary.epoch);

        let corrections = policy.with_member(id, |member| member.corrections());
        let mut bids = self.offering.end_turn(&self.group, epoch);

        let foreign = self.foreign_nodes();
        let synced = self.planner.sync(foreign);
        let leader = self.leader_of(epoch).unwrap_or(self.group.view.me);
        let has_unserved_need = !corrections.is_empty() || !bids.iter().all(BidResult::is_served);
        let needed =
            has_unserved_need.then(|| self.planner.needed_bids(self.known_request(epoch), leader));

        let reports = self.reports.clone();
        self.spawn(async move {
            reports.calibration(synced.await.ok());
            // The sync has shared what this epoch's cycles have shown, so the manager's own
            // payments can use it now.
            policy.approvals.wake();

            if let Some(needed) = needed {
                let Ok(needed_ppm) = needed.await else { return };
                let needed_ppm = policy.with_member(id, |member| {
                    member.note_needed_prices(&needed_ppm);
                    let by_own_id =
                        |(id, ppm): (ChannelId, u32)| Some((member.offers().own_id(id)?, ppm));
                    needed_ppm.into_iter().filter_map(by_own_id).collect()
                });
                bids.iter_mut().for_each(|bid| bid.set_needed(&needed_ppm));
            }
            reports.bids(bids);
        });
    }

    pub(super) fn leader_of(&self, epoch: u64) -> Option<NodeKey> {
        self.state.lock().participant.leader_of(epoch)
    }

    pub(super) fn known_request(&self, epoch: u64) -> PlanRequest {
        self.state.lock().participant.known_request(epoch)
    }
}
