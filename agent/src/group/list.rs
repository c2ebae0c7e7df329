//! Forms a ring's group automatically from its list of nodes.
//!
//! The protocol's [`Formation`] decides whether this node founds the group, invites a listed node
//! or joins. This task gives it the membership's state, the time and the other agents' messages,
//! and executes its effects.

use super::alerts::{NEWS, PROBLEM, PROPOSAL};
use super::joining::{JoinError, RosterCheck};
use super::link::{Inbound, ListProgress, ListReports, Role};
use super::list_link::{ListLink, member_list};
use super::list_status::{ListStatus, Names, join_failure, short_key};
use super::membership::Membership;
use super::node::{self, Node};
use super::proposal_status;
use crate::clock::Clock;
use crate::error::ApiError;
use crate::supervisor::Task;
use debal_liquidity::status::{DepartedNode, RingChanges};
use debal_protocol::group::list::{
    Absence, FORMING_MS, Formation, JoinFailure, ListEffect, Position, Situation,
};
use debal_protocol::group::{DueEdit, MemberStatus, Proposal};
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const TICK: Duration = Duration::from_secs(1);
/// The pause while the node is offline, or does not allow a membership.
const RETRY: Duration = Duration::from_secs(3);

/// The beginning of the name of a group that a list has founded.
const CHARTER_PREFIX: &str = "list-";

/// Whether a group's name shows that it was founded for a ring, by its list or by the command that
/// the status suggests.
pub(crate) fn is_ring_charter(name: &str) -> bool {
    let is_digest = |text: &str| text.len() == 8 && text.bytes().all(|it| it.is_ascii_hexdigit());
    name == "ring" || name.strip_prefix(CHARTER_PREFIX).is_some_and(is_digest)
}

/// The task that follows a membership's current list.
struct Follower {
    membership: Arc<Membership>,
    clock: Clock,
    role: Role,
    /// The time at which the list last changed.
    listed_ms: u64,
    /// The state machine and the link for the current list; `None` without a list, and while the
    /// node cannot follow it.
    active: Option<ActiveList>,
    /// The attempt to found or join the group that is under way. A change of the list does not
    /// cancel it.
    pending_entry: JoinSet<Result<(), JoinError>>,
    /// Why the last founding or join has failed.
    failure: Option<String>,
}

struct ActiveList {
    formation: Formation,
    link: ListLink,
    _sending: JoinSet<()>,
}

/// The state of the membership, as read before each step.
#[derive(Default)]
struct Observation {
    situation: Situation,
    roster: Vec<MemberStatus>,
    majority: usize,
    departed: BTreeSet<NodeKey>,
    me: Option<NodeKey>,
    proposals: Vec<Proposal>,
    /// The proposals that the operator has yet to be told of.
    new_proposals: Vec<Proposal>,
    due_edits: Vec<DueEdit>,
}

impl Membership {
    /// Forms and completes the group of the membership's ring, whenever it has a ring.
    pub(super) async fn follow_list(self: Arc<Self>) {
        let follower = Follower {
            membership: self,
            clock: Clock::start(),
            role: Role::default(),
            listed_ms: 0,
            active: None,
            pending_entry: JoinSet::new(),
            failure: None,
        };
        follower.run().await;
    }

    /// Makes the node follow the list again after it has left, or was removed.
    pub(super) fn rejoin(&self) -> Result<(), ApiError> {
        if self.ring().is_none() {
            return Err(ApiError::invalid("this node keeps no ring; see `debal ring join --help`"));
        }
        if self.has_membership() {
            let leave = self.link.role().borrow().command("leave");
            let text = format!("this node is in a group; run {leave} first");
            return Err(ApiError::new("refused", text));
        }
        self.files.store_list_followed(false).map_err(ApiError::failed)
    }

    /// Leaves the group so that the other listed nodes can invite this one to theirs (G30, G31).
    async fn abandon(self: &Arc<Self>) -> Result<(), ApiError> {
        let _reservation = self.reserve();
        self.files.store_list_followed(false).map_err(ApiError::failed)?;
        self.depart().await?;

        let text = "This node has left its group, to be invited by the other listed nodes";
        self.report(NEWS, text.to_owned());
        Ok(())
    }
}

impl Follower {
    async fn run(mut self) {
        let mut roles = self.membership.link.role();
        roles.mark_changed();

        loop {
            let mut received = None;
            let pause = if self.active.is_some() { TICK } else { RETRY };
            let inbound = async { self.active.as_mut()?.link.inbound.recv().await };
            tokio::select! {
                // A new role is handled first, so that no step applies an outdated list.
                biased;
                Ok(()) = roles.changed() => {
                    let role = roles.borrow_and_update().clone();
                    self.set_role(role);
                }
                Some(Ok(result)) = self.pending_entry.join_next() => self.finish(result),
                Some(message) = inbound => received = Some(message),
                () = tokio::time::sleep(pause), if self.role.ring.is_some() => {}
                else => return,
            }

            let progress = match &self.active {
                Some(_) => self.step(received).await,
                None if self.role.ring.is_none() => ListProgress::default(),
                None => match self.begin().await {
                    Ok(()) => {
                        // This skips the pause before the first step.
                        roles.mark_changed();
                        continue;
                    }
                    Err(problem) => {
                        ListProgress { problems: vec![problem], ..ListProgress::default() }
                    }
                },
            };
            self.membership.link.set_progress(progress);
        }
    }

    fn now_ms(&self) -> u64 {
        self.clock.now().tick_ms
    }

    fn set_role(&mut self, role: Role) {
        if role.restarts_formation(&self.role) {
            self.membership.link.set_reports(ListReports::default());
            self.membership.link.set_forming(role.ring.is_some());
            self.listed_ms = self.now_ms();
            self.active = None;
            self.failure = None;
        }
        self.role = role;
    }

    /// Connects to the node, and starts the list's formation. An error is a line for the status.
    async fn begin(&mut self) -> Result<(), String> {
        if self.now_ms().saturating_sub(self.listed_ms) >= FORMING_MS {
            self.membership.link.set_forming(false);
        }

        let settings = self.membership.settings.clone();
        let unusable = |reason: &dyn std::fmt::Display| {
            format!("Ring {} cannot be formed: {reason}", self.role.label)
        };
        settings.node.wait_for_baking().await;
        node::check_permissions(&settings).map_err(|error| unusable(&error))?;
        let node = Node::connect(&settings.node).await.map_err(|error| unusable(&error))?;
        let peers = node.peers.ok_or_else(|| unusable(&"this node has no custom messages"))?;

        let me = node.info.key;
        let list = member_list(&self.role.listed);
        let entropy = getrandom::u64().map_err(|error| unusable(&error))?;
        let formation = Formation::new(me, list, entropy, self.now_ms()).ok_or_else(|| {
            self.membership.link.set_forming(false);
            unusable(&format!("it lacks this node's own key, {me}"))
        })?;

        let direct = Arc::clone(&self.membership.link.direct);
        let (link, mut queue) = ListLink::open(&direct, &self.role.listed);
        let contacts = Arc::clone(&link.contacts);
        let mut sending = JoinSet::new();
        sending.spawn(self.membership.settings.supervisor.supervised(
            Task::MemberList,
            async move {
                direct.send_queued(&settings, &*peers, &contacts, &mut queue).await;
            },
        ));
        self.active = Some(ActiveList { formation, link, _sending: sending });
        Ok(())
    }

    /// Gives the formation a received message or a tick, executes its effects, and returns the
    /// ring's progress for the status.
    async fn step(&mut self, received: Option<Inbound>) -> ListProgress {
        let observation = self.observe().await;
        let graph = self.membership.settings.node.graph.clone();
        let names = Names { roster: &observation.roster, graph: &graph, me: observation.me };
        let mut changes = self.follow_proposals(&observation, &names);
        let Observation { situation, departed, proposals, .. } = &observation;

        let now_ms = self.now_ms();
        let Some(ActiveList { formation, link, .. }) = &mut self.active else {
            return ListProgress::default();
        };
        let effects = match received {
            Some(Inbound { from, payload }) => formation.receive(situation, from, &payload, now_ms),
            None => formation.tick(situation, now_ms),
        };
        self.membership.link.set_reports(ListReports {
            payment_rank: formation.payment_rank(situation, now_ms),
            groups: formation.reported_groups(now_ms),
        });
        let is_forming = formation.is_forming(situation, now_ms);
        self.membership.link.set_forming(is_forming);

        let absences = formation.absences(situation, now_ms);
        let silent = absences.iter().filter(|(_, absence)| **absence == Absence::Silent);
        let silent: Vec<NodeKey> = silent.map(|(node, _)| *node).collect();
        let can_found =
            situation.position == Position::Outside && !formation.is_group_reported(now_ms);

        let status = ListStatus {
            role: &self.role,
            situation,
            names: &names,
            majority: observation.majority,
            absences: &absences,
            proposals,
        };

        let is_proposed = |node: &&NodeKey| proposals.iter().any(|open| open.edit.node == **node);
        let gone = silent.iter().filter(|node| departed.contains(node) && !is_proposed(node));
        changes.departed = gone
            .map(|node| DepartedNode { key: node.to_string(), name: names.of(*node) })
            .collect();

        let mut progress = ListProgress {
            problems: status.lines(),
            dial_error: silent.iter().find_map(|node| link.error(*node)),
            silent,
            departed: departed.clone(),
            changes,
            founders: if can_found { formation.outsiders(now_ms).len() } else { 0 },
            waited_ms: now_ms.saturating_sub(self.listed_ms),
        };

        let is_complete = formation.list().keys().is_subset(&situation.members);
        if is_complete || situation.position == Position::Withdrawn {
            self.failure = None;
        }
        for effect in effects {
            self.run_effect(effect, situation).await;
        }
        progress.problems.extend(self.failure.clone());
        progress
    }

    /// Tells the operator of new proposals, and writes the accepted ones into the list.
    fn follow_proposals(&self, observation: &Observation, names: &Names<'_>) -> RingChanges {
        let membership = &self.membership;
        for proposal in &observation.new_proposals {
            let text = proposal_status::notification(proposal, names, &self.role.option());
            membership.report(PROPOSAL, text);
        }

        let ring = self.role.ring.as_ref();
        let manual_edit =
            ring.and_then(|ring| membership.write_edits(ring, &observation.due_edits));
        if let Some(edit) = &manual_edit
            && membership.link.ring_changes().manual_edit.as_ref() != Some(edit)
        {
            let text = format!("The ring's list must change. {}: {}", edit.text, edit.value);
            membership.report(PROPOSAL, text);
        }

        let describe = |proposal| proposal_status::describe(proposal, names, &self.role.listed);
        let proposals = observation.proposals.iter().map(describe).collect();
        RingChanges { proposals, departed: Vec::new(), manual_edit }
    }

    /// Reads the membership's state. Also gives the session the current list, from which it casts
    /// this node's votes on the roster.
    async fn observe(&self) -> Observation {
        let files = &self.membership.files;
        let mut observation = Observation::default();
        if !self.membership.is_occupied() {
            observation.situation.position =
                if files.has_followed_list() { Position::Withdrawn } else { Position::Outside };
            return observation;
        }

        let list = member_list(&self.role.listed);
        let observed = self.membership.call(move |session| {
            if session.invitation.is_none() {
                let now = session.clock.now();
                session.group.follow_list(&list, now);
                observation.situation = session.group.situation(&list, now);
                observation.roster = session.group.members();
                observation.departed = session.group.departed_nodes();
                observation.majority = session.group.majority();
                observation.me = Some(session.group.profile().node);
                observation.proposals = session.group.proposals(now);
                observation.new_proposals = session.group.take_new_proposals(now);
                observation.due_edits = session.group.due_edits();
            }
            Ok(observation)
        });
        let observation = observed.await.unwrap_or_default();

        // Once this is stored, a node that leaves or is removed does not rejoin by itself (G32).
        if observation.situation.position.group().is_some()
            && !files.has_followed_list()
            && let Err(error) = files.store_list_followed(true)
        {
            tracing::debug!(%error, "cannot store that the list's group was joined");
        }
        observation
    }

    async fn run_effect(&mut self, effect: ListEffect, situation: &Situation) {
        let Some(ActiveList { formation, link, .. }) = &mut self.active else { return };
        let mut sends = Vec::new();
        match effect {
            ListEffect::Send { .. } => sends.push(effect),
            ListEffect::Invite(node) => match self.membership.invite_listed(node).await {
                Ok(invitation) => sends = formation.send_invitation(node, invitation),
                Err(error) => {
                    let name = short_key(node);
                    self.failure = Some(format!("{name} cannot be invited: {}", error.message));
                }
            },
            ListEffect::Found => {
                // The group is named after the list's digest, because the operator's own name for
                // the ring is never sent to other hosts.
                let name = format!("{CHARTER_PREFIX}{:.8}", formation.list().digest().to_string());
                let reserved = self.membership.reserve();
                let epoch_ms = reserved.settings.limits.borrow().epoch_ms;
                self.pending_entry
                    .spawn(async move { Ok(reserved.create(&name, epoch_ms).await?) });
            }
            ListEffect::Join(invitation) => {
                let check = RosterCheck::against(formation.list().clone());
                let reserved = self.membership.reserve();
                self.pending_entry.spawn(async move { reserved.join(*invitation, check).await });
            }
            ListEffect::Abandon => {
                let error = self.membership.abandon().await.err();
                self.failure = error.map(|error| join_failure(&self.role, error.into()));
            }
        }

        for effect in sends {
            if let ListEffect::Send { to, payload } = effect {
                // The group makes its own connections to members.
                let may_dial = !situation.members.contains(&to);
                link.send(to, &payload, may_dial);
            }
        }
    }

    /// Handles the result of founding or joining the group, and reports a failure once.
    fn finish(&mut self, result: Result<(), JoinError>) {
        let now_ms = self.now_ms();
        let failure = result.err().map(|error| {
            let failure = match error {
                JoinError::SeatUsedUp(_) => JoinFailure::Final,
                JoinError::Strangers(group) => JoinFailure::Strangers(group),
                JoinError::NoMajority(_) | JoinError::Other(_) => JoinFailure::Transient,
            };
            if let Some(active) = &mut self.active {
                active.formation.join_failed(failure, now_ms);
            }
            join_failure(&self.role, error)
        });

        if let Some(text) = failure.as_ref().filter(|text| self.failure.as_ref() != Some(*text)) {
            self.membership.report(PROBLEM, text.clone());
        }
        self.failure = failure;
    }
}
