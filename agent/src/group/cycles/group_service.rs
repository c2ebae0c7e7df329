//! The part of the service that runs once for each group.

use super::Handle;
use super::Pass;
use super::group_state::SharedGroupState;
use super::groups::JoinedGroup;
use super::offers::OfferBasis;
use super::planning::{GroupPlanner, Route};
use super::private::Sharing;
use crate::clock::{self, Clock};
use crate::group::link::{Inbound, Topic};
use debal_cycles::lending::{Lending, PartialLoans};
use debal_cycles::participation::Participation;
use debal_cycles::private::{PrivateChannels, is_private_name};
use debal_cycles::refresh::Refresh;
use debal_cycles::{
    Cycle, CycleId, CycleLimit, Epoch, EpochInput, Event, Extension as _, GroupId, Member, Message,
    NodeKey, Observation, Outcome, Party, Plan, RefusedChannels, Summary, Urgency,
};
use debal_rebalance::belief::FADE_S;
use futures::future::LocalBoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// Work that waits for the next poll of the node, which all groups share.
pub(super) enum Reader {
    Summary(Vec<Observation>),
    Plan(Plan, BTreeMap<CycleId, Route>),
    Forwards,
    Refresh { asks_circle: bool },
}

/// The result of a group's asynchronous task.
pub(super) enum GroupDone {
    Ready(Reader),
    Planned(Plan),
    Nothing,
}

pub(super) struct GroupService<'a> {
    pub(super) handle: &'a Handle,
    pub(super) group: JoinedGroup,
    pub(super) state: SharedGroupState,
    pub(super) planner: GroupPlanner,
    pub(super) sharing: Sharing,
    pub(super) epoch: Epoch,
    pub(super) clock: Clock,
    pub(super) values_scarcity: bool,
    /// The pass that the member's offers come from.
    pub(super) offered: Option<Arc<Pass>>,
    /// `None` without offers or loans. A refresh renews it.
    pub(super) basis: Option<OfferBasis>,
    /// The channels that have bids in our summary.
    pub(super) bidding: BTreeSet<u64>,
    /// The last change of the trusted members or the private channels.
    pub(super) changed_at: Instant,
    /// When each node was last seen to be foreign to this group.
    foreign_at: BTreeMap<NodeKey, Instant>,
    /// The tasks that the service has yet to take.
    pub(super) spawned: Vec<LocalBoxFuture<'a, GroupDone>>,
}

impl<'a> GroupService<'a> {
    pub(super) fn start(handle: &'a Handle, group: JoinedGroup, planner: GroupPlanner) -> Self {
        let me = group.view.me;
        let state = SharedGroupState::default();
        state.lock().regrouped_at = Some(Instant::now());
        handle.state().groups.insert(group.view.id, state.clone());
        handle.state().member.set_key(me);

        Self {
            handle,
            group,
            state,
            planner,
            sharing: Sharing::new(me),
            epoch: Epoch::new(me),
            clock: Clock::start(),
            values_scarcity: false,
            offered: None,
            basis: None,
            bidding: BTreeSet::new(),
            changed_at: Instant::now(),
            foreign_at: BTreeMap::new(),
            spawned: Vec::new(),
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

    /// The same for work that depends on the budget; see [`Handle::with_budget`].
    pub(super) fn with_budget<T>(&self, act: impl FnOnce(&mut Member) -> T) -> T {
        self.handle.with_budget(|state| state.member.in_group(self.id(), act))
    }

    pub(super) fn spawn(&mut self, work: impl Future<Output = GroupDone> + 'a) {
        self.spawned.push(Box::pin(work));
    }

    pub(super) fn after_reading(&mut self, reader: Reader) {
        self.spawn(std::future::ready(GroupDone::Ready(reader)));
    }

    /// Takes the group's newest roster, leader and list. `all` has the node's groups.
    pub(super) fn follow(&mut self, group: JoinedGroup, all: &[JoinedGroup]) {
        let trust = &self.handle.trust;
        if trust.trusted_members(&group) != trust.trusted_members(&self.group) {
            // A listed node has joined, and the loans must name it.
            self.handle.desk.wake();
            self.changed_at = Instant::now();
            self.state.lock().regrouped_at = Some(self.changed_at);
        }

        self.values_scarcity = group.values_scarcity(all);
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

    /// Returns the messages that are for the member.
    pub(super) fn receive(&mut self, Inbound { from, payload }: Inbound) -> Vec<Message> {
        // Shows an operator all that the group tells this node.
        let in_hex = || payload.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        tracing::trace!(target: "group_payloads", ?from, payload = in_hex(), "received a payload");

        let mut for_member = Vec::new();
        if let Some(refused) = RefusedChannels::from_payload(&payload) {
            self.learn_refused(from, refused);
        } else if let Some(urgency) = Urgency::from_payload(&payload) {
            self.drive_epoch(EpochInput::Urgency(from, urgency));
        } else if let Some(lending) = Lending::from_payload(&payload) {
            self.receive_lending(from, lending);
        } else if let Some(notice) = PartialLoans::from_payload(&payload) {
            self.receive_partial_loans(from, notice);
        } else if let Some(participation) = Participation::from_payload(&payload) {
            self.receive_participation(from, participation);
        } else if let Some(refresh) = Refresh::from_payload(&payload) {
            self.drive_epoch(EpochInput::Refresh(from, refresh));
        } else if let Some(message) = PrivateChannels::from_payload(&payload) {
            self.sharing.book.receive(from, message, clock::unix_ms());
        } else if let Some(limit) = CycleLimit::from_payload(&payload) {
            self.with_member(|member| member.set_cycle_limit(from, limit));
        } else if let Ok(messages) = Message::decode(&payload) {
            for message in messages {
                match message {
                    Message::Summary(summary) => {
                        self.drive_epoch(EpochInput::Summary(from, summary))
                    }
                    Message::Plan(plan) => self.drive_epoch(EpochInput::Plan(from, plan)),
                    message => for_member.push(message),
                }
            }
        } else {
            tracing::debug!(?from, "a member sent a malformed message");
        }
        for_member
    }

    /// Takes a member's loans, which may be our own.
    pub(super) fn receive_lending(&mut self, from: NodeKey, lending: Lending) {
        let mut state = self.state.lock();
        state.network.note_loans(from, &lending, clock::unix_ms());
        if state.lending.insert(from, lending.clone()).is_none() {
            state.lending.retain(|key, _| self.group.member(*key).is_some());
        }
        drop(state);

        self.drive_epoch(EpochInput::Lending(from, lending));
    }

    /// Takes a member's notice, which may be our own.
    pub(super) fn receive_partial_loans(&self, from: NodeKey, notice: PartialLoans) {
        let mut state = self.state.lock();
        if state.partial_loans.insert(from, notice).is_none() {
            state.partial_loans.retain(|key, _| self.group.member(*key).is_some());
        }
    }

    /// Takes a member's participation, which may be our own.
    pub(super) fn receive_participation(&mut self, from: NodeKey, participation: Participation) {
        let mut state = self.state.lock();
        state.participation.retain(|_, known| known.epoch().abs_diff(self.group.view.epoch) <= 1);
        state.participation.insert(from, participation.clone());
        drop(state);

        self.drive_epoch(EpochInput::Participation(from, participation));
    }

    /// Keeps a member's channels for the status. Only the graph has their other ends.
    pub(super) fn note_summary(&mut self, member: NodeKey, summary: &Summary) {
        let mut state = self.state.lock();
        state.network.note_summary(member, summary);
        state.summaries.retain(|_, known| known.epoch.saturating_add(1) >= self.group.view.epoch);
        state.summaries.insert(member, summary.clone());
        drop(state);

        let peers = self.planner.peers(member, summary);
        let state = self.state.clone();
        self.spawn(async move {
            if let Ok(peers) = peers.await {
                state.lock().network.note_peers(member, peers);
            }
            GroupDone::Nothing
        });
    }

    fn learn_refused(&self, opener: NodeKey, refused: RefusedChannels) {
        // Either graph may be the outdated one.
        refused.channels().iter().for_each(|channel| self.handle.graph.suspect(channel.0));
        self.planner.learn_refused(opener, refused);
    }

    /// Tells the group at which channels our graph differs from the routes that we were to open.
    pub(super) fn name_refused_channels(&self, routes: &BTreeMap<CycleId, Route>) {
        let channels = routes.values().filter_map(|route| route.refused_channel);
        let channels = channels.filter(|channel| !is_private_name(*channel));
        if let Some(refused) = RefusedChannels::new(channels) {
            self.group.link.publish(Topic::Receipts, refused.to_payload());
            self.learn_refused(self.group.view.me, refused);
        }
    }

    /// Takes an event about one of this group's cycles.
    pub(super) fn note(&mut self, event: &Event) {
        match event {
            Event::Reported(id, cycle, outcome) => {
                self.drive_epoch(EpochInput::Reported(*id, *outcome));
                self.planner.learn_outcome(cycle.clone(), *outcome);

                if *outcome == Outcome::Committed {
                    self.use_up_loans(cycle);
                    if self.with_member(|member| member.awaits_forward()) {
                        self.after_reading(Reader::Forwards);
                    }
                }
            }
            Event::Declined(id, forwarder) => {
                self.drive_epoch(EpochInput::Declined(*id, *forwarder))
            }
            _ => {}
        }
    }

    /// Our own payments follow the epoch's cycles, and must see the partners' balances after them.
    fn use_up_loans(&self, cycle: &Cycle) {
        let state = &mut *self.state.lock();
        state.network.note_cycle(cycle, clock::unix_ms());

        let lends =
            |party: &Party| party.price_msat == 0 && state.lending.contains_key(&party.node);
        if cycle.parties.iter().all(lends) {
            for party in &cycle.parties {
                let Some((_, out)) = cycle.hops_of(party) else { continue };
                let sat = state.borrowed_sat.entry((party.node, out.channel)).or_default();
                *sat = sat.saturating_add(out.amount_msat / 1_000);
            }
        }

        for party in cycle.parties.iter().filter(|party| party.node != self.group.view.me) {
            if let Some(lending) = state.lending.get_mut(&party.node)
                && let Some(summary) = state.summaries.get(&party.node)
            {
                lending.use_up(cycle, party.node, summary);
            }
        }
    }
}
