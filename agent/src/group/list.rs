//! Runs the [`Formation`] of `group.members` on the node's connections and the membership.

use super::joining::JoinError;
use super::link::Inbound;
use super::membership::Membership;
use super::node::{self, Node};
use super::requests::DEFAULT_EPOCH_MS;
use super::status::list;
use crate::clock::Clock;
use crate::config::ListedNode;
use crate::error::ApiError;
use crate::events::report;
use crate::store::DataDir;
use crate::supervisor::Task;
use debal_cycles::NodeKey;
use debal_group::list::{
    Absence, FORMING_MS, Formation, ListEffect, MemberList, Position, Situation,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};

const TICK: Duration = Duration::from_secs(1);
/// The pause while the node is offline, or does not allow a membership.
const RETRY: Duration = Duration::from_secs(3);
/// The digits by which the status names a listed node. Nobody can find another key that has them.
const KEY_DIGITS: usize = 20;
/// A member gives the others this long to answer, before it calls them silent.
const ANSWER_MS: u64 = 20_000;

const REJOIN: &str = "`debal group rejoin`";

/// The work on the list that is in force.
struct Follower {
    membership: Arc<Membership>,
    directory: DataDir,
    clock: Clock,
    listed: Arc<[ListedNode]>,
    listed_ms: u64,
    /// `None` without a list, and while the node cannot follow it.
    formation: Option<Formation>,
    /// The founding or join that is under way. A change of the list does not cut it short.
    work: JoinSet<Result<(), JoinError>>,
    /// Why the last one has failed.
    failure: Option<String>,
}

impl Membership {
    /// Forms and completes the group of `group.members`, whenever that is set.
    pub(crate) fn follow_list(self: &Arc<Self>) -> JoinHandle<()> {
        let follower = Follower {
            membership: Arc::clone(self),
            directory: DataDir::new(&self.settings.directory),
            clock: Clock::start(),
            listed: Arc::default(),
            listed_ms: 0,
            formation: None,
            work: JoinSet::new(),
            failure: None,
        };
        self.settings.supervisor.spawn(Task::MemberList, follower.run())
    }

    /// Lets the list apply again after this node has left, or was removed.
    pub(super) fn rejoin(&self) -> Result<(), ApiError> {
        if self.settings.limits.borrow().members.is_empty() {
            return Err(ApiError::invalid(
                "group.members is not set; see `debal ring keep --help`",
            ));
        }
        if self.has_membership() {
            let text = "this node is in a group; run `debal group leave` first";
            return Err(ApiError::new("refused", text));
        }
        DataDir::new(&self.settings.directory).store_list_followed(false).map_err(ApiError::failed)
    }
}

impl Follower {
    async fn run(mut self) {
        let direct = Arc::clone(&self.membership.link.direct);
        let mut inbound = direct.take_list_inbound().unwrap_or_else(|| mpsc::channel(1).1);
        let mut limits = self.membership.settings.limits.clone();
        limits.mark_changed();

        loop {
            let mut received = None;
            let pause = if self.formation.is_some() { TICK } else { RETRY };
            tokio::select! {
                Ok(()) = limits.changed() => {
                    let listed = Arc::clone(&limits.borrow_and_update().members);
                    self.set_list(listed);
                }
                Some(message) = inbound.recv() => received = Some(message),
                Some(Ok(result)) = self.work.join_next() => self.finish(result),
                () = tokio::time::sleep(pause), if !self.listed.is_empty() => {}
                else => return std::future::pending().await,
            }
            let problems = self.step(received).await.unwrap_or_else(|problem| vec![problem]);
            self.membership.set_list_problems(problems);
        }
    }

    fn now_ms(&self) -> u64 {
        self.clock.now().tick_ms
    }

    fn set_list(&mut self, listed: Arc<[ListedNode]>) {
        if listed != self.listed {
            self.membership.link.direct.set_listed(&[]);
            self.membership.link.set_forming(!listed.is_empty());
            self.listed = listed;
            self.listed_ms = self.now_ms();
            self.formation = None;
            self.failure = None;
        }
    }

    /// Returns the lines for the status. An error is the reason why the list is not followed.
    async fn step(&mut self, received: Option<Inbound>) -> Result<Vec<String>, String> {
        if self.listed.is_empty() {
            return Ok(Vec::new());
        }
        if self.formation.is_none() {
            if self.now_ms().saturating_sub(self.listed_ms) >= FORMING_MS {
                self.membership.link.set_forming(false);
            }
            self.formation = Some(self.begin().await?);
        }

        let situation = self.situation().await;
        let now_ms = self.now_ms();
        let Some(formation) = &mut self.formation else { return Ok(Vec::new()) };
        let effects = match received {
            Some(Inbound { from, payload }) => {
                formation.receive(&situation, from, &payload, now_ms)
            }
            None => formation.tick(&situation, now_ms),
        };
        let is_forming = formation.is_forming(&situation, now_ms);
        let absences = formation.absences(&situation, now_ms);

        self.membership.link.set_forming(is_forming);
        for effect in effects {
            self.run_effect(effect, &situation).await;
        }
        Ok(self.problems(&situation, &absences, is_forming))
    }

    async fn begin(&self) -> Result<Formation, String> {
        let settings = &self.membership.settings;
        let unusable = |reason: &dyn std::fmt::Display| {
            format!("The group of group.members cannot be formed: {reason}")
        };
        settings.node.wait_for_baking().await;
        node::check_permissions(settings).map_err(|error| unusable(&error))?;
        let node = Node::connect(&settings.node).await.map_err(|error| unusable(&error))?;
        if node.peers.is_none() {
            return Err(unusable(&"this node has no custom messages"));
        }

        let me = NodeKey::from(node.info.key.0);
        let keys = MemberList::new(self.listed.iter().map(|listed| listed.key).collect());
        let entropy = getrandom::u64().map_err(|error| unusable(&error))?;
        let formation = Formation::new(me, keys, entropy, self.now_ms()).ok_or_else(|| {
            self.membership.link.set_forming(false);
            unusable(&format!("it lacks this node's own key, {me}"))
        })?;
        self.membership.link.direct.set_listed(&self.listed);
        Ok(formation)
    }

    /// Also casts this node's votes for the listed guests.
    async fn situation(&self) -> Situation {
        let position = |position| Situation { position, ..Situation::default() };
        let Some(list) = self.formation.as_ref().map(|formation| formation.list().clone()) else {
            return position(Position::Busy);
        };
        if !self.membership.has_membership() {
            return position(if !self.work.is_empty() {
                Position::Busy
            } else if self.directory.has_followed_list() {
                Position::Withdrawn
            } else {
                Position::Outside
            });
        }

        let situation = self.membership.call(move |session| {
            session.group.promote_listed(&list, session.clock.now());
            Ok(session.group.situation())
        });
        let situation = situation.await.unwrap_or_default();
        // Once this is stored, the end of the membership outranks the list (G32).
        if matches!(situation.position, Position::Member { .. })
            && !self.directory.has_followed_list()
            && let Err(error) = self.directory.store_list_followed(true)
        {
            tracing::debug!(%error, "cannot store that the list's group was joined");
        }
        situation
    }

    async fn run_effect(&mut self, effect: ListEffect, situation: &Situation) {
        let membership = Arc::clone(&self.membership);
        let Some(formation) = &mut self.formation else { return };
        let sends = match effect {
            ListEffect::Send { .. } => vec![effect],
            ListEffect::Invite(node) => match membership.invite_listed(node).await {
                Ok(invitation) => formation.send_invitation(node, invitation),
                Err(error) => {
                    let name = short_key(node);
                    self.failure = Some(format!("{name} cannot be invited: {}", error.message));
                    return;
                }
            },
            ListEffect::Found => {
                let name = format!("list-{:.8}", formation.list().digest().to_string());
                self.work
                    .spawn(async move { Ok(membership.create(&name, DEFAULT_EPOCH_MS).await?) });
                return;
            }
            ListEffect::Join(invitation) => {
                self.work.spawn(async move { membership.join(*invitation).await });
                return;
            }
        };

        for effect in sends {
            if let ListEffect::Send { to, payload } = effect {
                // The group makes its own connections to members.
                let may_dial = !situation.members.contains(&to);
                membership.link.direct.send_to_listed(to, &payload, may_dial);
            }
        }
    }

    fn finish(&mut self, result: Result<(), JoinError>) {
        let now_ms = self.now_ms();
        let failure = result.err().map(|error| {
            let is_final = matches!(error, JoinError::SeatUsedUp(_));
            if let Some(formation) = &mut self.formation {
                formation.join_failed(is_final, now_ms);
            }
            join_failure(error)
        });

        if let Some(text) = failure.as_ref().filter(|text| self.failure.as_ref() != Some(*text)) {
            report(&self.membership.feed, super::alerts::PROBLEM, text.clone());
        }
        self.failure = failure;
    }

    fn problems(
        &mut self,
        situation: &Situation,
        absences: &BTreeMap<NodeKey, Absence>,
        is_forming: bool,
    ) -> Vec<String> {
        let is_member = matches!(situation.position, Position::Member { .. });
        if situation.position == Position::Withdrawn {
            return vec![format!(
                "This node has left the group of group.members, or was removed. {REJOIN} lets the \
                 list apply again"
            )];
        }
        if is_member && self.listed.iter().all(|listed| situation.members.contains(&listed.key)) {
            self.failure = None;
        }

        let mut problems = Vec::new();
        let waited_ms = self.now_ms().saturating_sub(self.listed_ms);
        if is_forming && !is_member {
            let minutes = FORMING_MS.saturating_sub(waited_ms).div_ceil(60_000);
            problems.push(format!(
                "The group of group.members is forming. Rebalancing waits for it, {minutes} more \
                 minutes at most"
            ));
        }

        let mut by_absence = BTreeMap::<Absence, Vec<NodeKey>>::new();
        for (node, absence) in absences {
            if *absence != Absence::Silent || !is_member || waited_ms >= ANSWER_MS {
                by_absence.entry(*absence).or_default().push(*node);
            }
        }
        for (absence, nodes) in by_absence {
            problems.push(absence_text(
                absence,
                &list(nodes.iter().copied().map(short_key)),
                is_member,
            ));
            let direct = &self.membership.link.direct;
            let error = nodes.iter().find_map(|node| direct.list_error(*node));
            problems.extend(error.filter(|_| absence == Absence::Silent).map(|error| {
                format!(
                    "Your {error}. Write its address as KEY@HOST:PORT, or connect the two nodes"
                )
            }));
        }
        problems.extend(self.failure.clone());
        problems
    }
}

fn short_key(node: NodeKey) -> String {
    node.to_string().chars().take(KEY_DIGITS).collect()
}

fn join_failure(error: JoinError) -> String {
    let remedy = match error {
        JoinError::SeatUsedUp(_) => {
            ". This agent has stopped trying. After `debal group remove`, a voter must run `debal \
             group invite` for it. Keep its data directory on a volume"
                .to_owned()
        }
        JoinError::NoMajority(_) => format!(
            ". If half of the hosts or more have lost their data, run `debal group leave` and \
             {REJOIN} on the others, and a new group forms"
        ),
        JoinError::Other(_) => ". It is tried again".to_owned(),
    };
    let reason = ApiError::from(error).message;
    format!("This node has not entered the group of group.members: {reason}{remedy}")
}

fn absence_text(absence: Absence, nodes: &str, is_member: bool) -> String {
    match absence {
        Absence::Silent if is_member => format!(
            "No report from the listed {nodes}. Start an agent with this list there, or delete the \
             key from group.members on every host"
        ),
        Absence::Silent => format!(
            "No report from the listed {nodes}. Start an agent with this list there, or delete the \
             key from group.members on every host, or run `debal group create NAME` on one host; \
             the list does the rest"
        ),
        Absence::OtherList => {
            format!("group.members has other keys at {nodes}. It must be equal on every host")
        }
        Absence::OtherGroup => format!(
            "Another group has the listed {nodes}. Nothing merges groups: run `debal group leave` \
             and {REJOIN} on the hosts of one of them"
        ),
        Absence::Withdrawn => format!(
            "The listed {nodes} left the group, or was removed. To undo that, run {REJOIN} there, or \
             after a removal `debal group invite` here. Otherwise delete the key from group.members"
        ),
        Absence::HasRemovedUs => format!(
            "The voters have removed this node, says {nodes}. One of them must run `debal group \
             invite`"
        ),
        Absence::CannotInvite => format!(
            "No voter of the group of {nodes} has reported, and a guest cannot invite. If its voters \
             have lost their data, run `debal group leave` and {REJOIN} there"
        ),
    }
}
