//! Simulates agents that form a group from their lists, as the daemon runs them. Each agent has a
//! [`Formation`], the state machine that founds or joins the group. While it is in a group, it also
//! has a *host* in the [`World`], which runs the group protocol for it.

use super::world::{EPOCH_MS, World, node};
use super::{members_of, voters_of};
use debal_protocol::group::list::{
    Formation, JoinFailure, ListEffect, MemberList, Position, Situation,
};
use debal_protocol::group::proposals::EditKind;
use debal_protocol::group::{DueEdit, Group, Standing};
use debal_types::NodeKey;
use rand::RngExt;
use std::collections::BTreeSet;

const STEP_MS: u64 = 1_000;
/// An agent gives up a join after this time.
const JOIN_TIMEOUT_MS: u64 = 90_000;
/// The time after the last fault within which every node must be a voter.
const FORMATION_TIMEOUT_MS: u64 = 4 * EPOCH_MS;
const CHECK_INTERVAL_MS: u64 = 10_000;

/// A node and its agent.
pub(super) struct Agent {
    pub(super) node: NodeKey,
    /// `None` until it is started.
    pub(super) formation: Option<Formation>,
    /// The index of its host, while it is a member or is joining.
    pub(super) host: Option<usize>,
    join: Option<Join>,
    /// Selects the identity with which the agent joins. It changes only when the agent loses its
    /// data.
    key_index: Option<usize>,
    pub(super) has_failed_join: bool,
    /// Whether its membership has ended, and its operator has not asked it to rejoin.
    pub(super) is_withdrawn: bool,
    /// The agent's side of a partition.
    side: u8,
}

struct Join {
    began_ms: u64,
    admitted_ms: Option<u64>,
}

/// A message from one agent's `Formation` to another's.
struct Frame {
    from: usize,
    to: usize,
    payload: Vec<u8>,
    arrives_ms: u64,
}

pub(super) struct Agents<'a> {
    pub(super) world: &'a mut World,
    pub(super) agents: Vec<Agent>,
    frames: Vec<Frame>,
    pub(super) now_ms: u64,
    /// Whether there have ever been two groups at once.
    pub(super) has_split: bool,
}

impl<'a> Agents<'a> {
    pub(super) fn new(world: &'a mut World, size: usize) -> Self {
        world.delay_ms = world.rng.random_range(20..=1_500);
        world.loss = 0.01;
        let mut agents =
            Self { world, agents: Vec::new(), frames: Vec::new(), now_ms: 0, has_split: false };
        (0..size).for_each(|_| agents.add());
        agents
    }

    /// Adds the next node, whose agent is not started yet.
    pub(super) fn add(&mut self) {
        self.agents.push(Agent {
            node: node(self.agents.len()),
            formation: None,
            host: None,
            join: None,
            key_index: None,
            has_failed_join: false,
            is_withdrawn: false,
            side: 0,
        });
    }

    /// The keys on an agent's list.
    pub(super) fn list(&self, agent: usize) -> BTreeSet<NodeKey> {
        let formation = self.agents[agent].formation.as_ref();
        formation.map(|formation| formation.list().keys().clone()).unwrap_or_default()
    }

    /// Applies the additions and removals that the group has accepted to an agent's list, and
    /// restarts its `Formation` with the new list (G41).
    fn make_due_edits(&mut self, agent: usize) {
        let Agent { node, host: Some(host), join: None, .. } = self.agents[agent] else { return };
        let mut keys = self.list(agent);
        for DueEdit { edit, .. } in self.world.hosts[host].group.due_edits() {
            match edit.kind {
                EditKind::Add => keys.insert(edit.node),
                EditKind::Remove => keys.remove(&edit.node),
            };
        }

        if keys != self.list(agent) {
            let entropy = self.world.rng.random();
            self.agents[agent].formation =
                Formation::new(node, MemberList::new(keys), entropy, self.now_ms);
        }
    }

    pub(super) fn situation(&self, agent: usize) -> Situation {
        let agent = &self.agents[agent];
        let Some((host, formation)) = agent.host.zip(agent.formation.as_ref()) else {
            let position = if agent.is_withdrawn { Position::Withdrawn } else { Position::Outside };
            return Situation { position, ..Situation::default() };
        };
        if agent.join.is_some() {
            return Situation::default();
        }

        let group = &self.world.hosts[host].group;
        group.situation(formation.list(), self.world.now(host))
    }

    /// Founds a group, like `debal group create`.
    pub(super) fn create(&mut self, agent: usize) {
        let agent = &mut self.agents[agent];
        if agent.host.is_none() && agent.formation.is_some() {
            agent.host = self.world.found(agent.node, agent.side);
        }
    }

    /// Acts like `debal group leave` and then `debal group rejoin`. The world stops the host.
    pub(super) fn leave(&mut self, agent: usize) {
        let agent = &mut self.agents[agent];
        agent.join = None;
        agent.is_withdrawn = false;
        if let Some(host) = agent.host.take() {
            self.world.call_group(host, Group::leave);
        }
    }

    /// Starts or restarts an agent with this list. A join that is under way is lost.
    pub(super) fn start(&mut self, agent: usize, keys: BTreeSet<NodeKey>) {
        let Agent { node, host, .. } = self.agents[agent];
        let entropy = self.world.rng.random();
        self.agents[agent].formation =
            Formation::new(node, MemberList::new(keys), entropy, self.now_ms);

        match host {
            Some(host) if self.agents[agent].join.is_none() => {
                self.world.restart(host);
            }
            _ => self.forget_membership(agent),
        }
    }

    fn forget_membership(&mut self, agent: usize) {
        self.agents[agent].join = None;
        if let Some(host) = self.agents[agent].host.take() {
            self.world.stop(host);
        }
    }

    /// Deletes the data of a random agent, unless its group would lose its majority or the only
    /// record of a guest. The status tells the operator of such a group to run `debal group leave`.
    pub(super) fn reinstall(&mut self) {
        let agent = self.world.rng.random_range(0..self.agents.len());
        let Some(list) = self.agents[agent].formation.as_ref().map(|own| own.list().clone()) else {
            return;
        };

        let hosts = || self.agents.iter().filter_map(|other| Some(&self.world.hosts[other.host?]));
        // Every agent with a host is a voter of a group without guests.
        let is_settled = hosts().all(|host| {
            let voters = voters_of(&host.group);
            host.group.standing() == Standing::Member
                && voters.len() == hosts().count()
                && voters == members_of(&host.group)
        });

        if is_settled || self.agents[agent].host.is_none() {
            self.forget_membership(agent);
            self.agents[agent].key_index = None;
            self.start(agent, list.keys().clone());
        }
    }

    /// Assigns each agent to one of `sides` sides at random, and cuts the links between the sides.
    pub(super) fn partition(&mut self, sides: u8) {
        for agent in &mut self.agents {
            agent.side = self.world.rng.random_range(0..sides);
            if let Some(host) = agent.host {
                self.world.hosts[host].side = agent.side;
            }
        }
        self.world.partition();
    }

    /// Puts all agents on the same side again.
    pub(super) fn heal_partition(&mut self) {
        self.partition(1);
    }

    /// Advances the clock in steps. Each delivers the frames that are due, and runs every agent.
    pub(super) fn run(&mut self, span_ms: u64) {
        for _ in 0..span_ms.div_ceil(STEP_MS) {
            self.world.run(STEP_MS);
            self.now_ms += STEP_MS;

            let (due, later) = std::mem::take(&mut self.frames)
                .into_iter()
                .partition::<Vec<_>, _>(|frame| frame.arrives_ms <= self.now_ms);
            self.frames = later;

            for Frame { from, to, payload, .. } in due {
                let sender = self.agents[from].node;
                self.call(to, |formation, situation, now_ms| {
                    formation.receive(situation, sender, &payload, now_ms)
                });
            }
            for agent in 0..self.agents.len() {
                self.make_due_edits(agent);
                self.follow_membership(agent);
                self.call(agent, Formation::tick);
            }
            self.has_split |= self.group_count() > 1;
        }
    }

    /// Lets a member vote so that the roster comes to match its list, and cleans up if its own
    /// membership has ended. For any other agent, checks a pending join.
    fn follow_membership(&mut self, agent: usize) {
        let Agent { formation: Some(formation), host: Some(host), join: None, .. } =
            &self.agents[agent]
        else {
            return self.follow_join(agent);
        };

        self.world.call_group(*host, |group, now| group.follow_list(formation.list(), now));
        if self.world.hosts[*host].group.standing() == Standing::Ended {
            self.forget_membership(agent);
            self.agents[agent].is_withdrawn = true;
        }
    }

    /// Concludes a join. An admitted agent stays if the group fits its list, and leaves if not. One
    /// that is not admitted in time gives up.
    fn follow_join(&mut self, number: usize) {
        let agent = &mut self.agents[number];
        let Agent { formation: Some(formation), host: Some(host), join: Some(join), .. } = agent
        else {
            return;
        };

        let group = &self.world.hosts[*host].group;
        if group.standing() == Standing::Member {
            let member_for_ms = self.now_ms - *join.admitted_ms.get_or_insert(self.now_ms);
            let should_stay = group.suits_newcomer(formation.list(), member_for_ms);
            if should_stay == Some(true) {
                agent.join = None;
                agent.has_failed_join = false;
            } else if should_stay == Some(false) {
                formation.join_failed(JoinFailure::Strangers(group.group_id()), self.now_ms);
                self.leave(number);
            }
        } else if self.now_ms - join.began_ms >= JOIN_TIMEOUT_MS {
            formation.join_failed(JoinFailure::Transient, self.now_ms);
            agent.has_failed_join = true;
            self.forget_membership(number);
        }
    }

    /// Calls an agent's [`Formation`], and executes the effects.
    fn call(
        &mut self,
        agent: usize,
        call: impl FnOnce(&mut Formation, &Situation, u64) -> Vec<ListEffect>,
    ) {
        let situation = self.situation(agent);
        let Some(formation) = &mut self.agents[agent].formation else { return };
        for effect in call(formation, &situation, self.now_ms) {
            self.run_effect(agent, effect);
        }
    }

    fn run_effect(&mut self, agent: usize, effect: ListEffect) {
        let Agent { node, host, side, .. } = self.agents[agent];
        match effect {
            ListEffect::Send { to, payload } => {
                let receiver = self.agents.iter().position(|other| other.node == to);
                let receiver = receiver.filter(|other| self.agents[*other].side == side);
                if let Some(to) = receiver.filter(|_| !self.world.rng.random_bool(self.world.loss))
                {
                    let arrives_ms = self.now_ms + self.world.delay_ms;
                    self.frames.push(Frame { from: agent, to, payload, arrives_ms });
                }
            }
            ListEffect::Found => self.create(agent),
            ListEffect::Abandon => self.leave(agent),
            ListEffect::Invite(newcomer) => {
                let secret = self.world.rng.random();
                let issued = host.map(|host| {
                    self.world.call_group(host, |group, now| {
                        group.invite_listed(newcomer, secret, &[], now)
                    })
                });
                if let Some(Ok(invitation)) = issued {
                    self.call(agent, |own, _, _| own.send_invitation(newcomer, invitation));
                }
            }
            ListEffect::Join(invitation) => {
                let key_index = *self.agents[agent].key_index.get_or_insert(self.world.hosts.len());
                self.agents[agent].host = self.world.begin_join(&invitation, key_index, node, side);
                self.agents[agent].join = Some(Join { began_ms: self.now_ms, admitted_ms: None });
            }
        }
    }

    fn group_count(&self) -> usize {
        let hosts = self.agents.iter().filter_map(|agent| Some(&self.world.hosts[agent.host?]));
        let members = hosts.filter(|host| host.group.standing() == Standing::Member);
        let groups: BTreeSet<_> = members.map(|host| host.group.group_id()).collect();
        groups.len()
    }

    /// Runs until every node is a voter, and returns their hosts.
    pub(super) fn await_voters(&mut self) -> Result<Vec<usize>, String> {
        for _ in 0..FORMATION_TIMEOUT_MS / CHECK_INTERVAL_MS {
            self.run(CHECK_INTERVAL_MS);
            if let Some(hosts) = self.complete_hosts() {
                return Ok(hosts);
            }
        }
        let situations: Vec<_> =
            (0..self.agents.len()).map(|agent| self.situation(agent)).collect();
        Err(format!("the group is not complete: {situations:?}"))
    }

    /// The hosts of all agents, once they agree on a roster that has every node as a voter.
    fn complete_hosts(&self) -> Option<Vec<usize>> {
        let is_complete = |host: &usize| {
            let group = &self.world.hosts[*host].group;
            group.standing() == Standing::Member && voters_of(group).len() == self.agents.len()
        };
        let hosts = self.agents.iter().map(|agent| agent.host.filter(is_complete));
        let hosts: Vec<usize> = hosts.collect::<Option<_>>()?;

        // Two new identities of a reinstalled node can compete for its seat (G6), and the rosters
        // with either one look complete. If the abandoned identity wins, the agents must run on, so
        // that the node joins again (G31).
        let rosters: BTreeSet<_> =
            hosts.iter().map(|host| self.world.hosts[*host].group.roster_digest()).collect();
        (rosters.len() == 1).then_some(hosts)
    }
}
