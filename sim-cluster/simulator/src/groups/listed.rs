//! Agents form a group from their lists (G29 to G33). They start in any order, restart, lose their
//! data, are partitioned, and get a further key during the roll-out.

use super::world::{EPOCH_MS, World, node};
use super::{nodes_of, recover};
use debal_group::list::{Formation, ListEffect, MemberList, Position, Situation};
use debal_group::{NodeKey, Standing};
use rand::Rng;
use rand::seq::SliceRandom;
use std::collections::BTreeSet;

const STEP_MS: u64 = 1_000;
/// An agent gives up a join after this time.
const JOIN_MS: u64 = 90_000;
/// The time after the last fault within which every node must be a voter.
const COMPLETE_MS: u64 = 4 * EPOCH_MS;

/// A node and its agent.
struct Agent {
    node: NodeKey,
    /// `None` until it is started.
    formation: Option<Formation>,
    /// The host of its membership, or of the join that is under way.
    host: Option<usize>,
    joined_ms: u64,
    side: u8,
}

/// A message between two agents' nodes.
struct Frame {
    from: usize,
    to: usize,
    payload: Vec<u8>,
    arrives_ms: u64,
}

#[derive(Clone, Copy)]
enum Step {
    /// Starts or restarts an agent, with or without the key that is added later.
    Start {
        agent: usize,
        has_added_key: bool,
    },
    Reinstall,
    Partition,
}

struct RollOut<'a> {
    world: &'a mut World,
    agents: Vec<Agent>,
    frames: Vec<Frame>,
    now_ms: u64,
}

impl RollOut<'_> {
    fn situation(&mut self, agent: usize) -> Situation {
        let Some(host) = self.agents[agent].host else {
            return Situation { position: Position::Outside, ..Situation::default() };
        };
        self.world.hosts[host].group.situation()
    }

    fn start(&mut self, agent: usize, keys: BTreeSet<NodeKey>) {
        let Agent { node, host, .. } = self.agents[agent];
        let entropy = self.world.rng.random();
        self.agents[agent].formation =
            Formation::new(node, MemberList::new(keys), entropy, self.now_ms);

        match host {
            Some(host) if self.world.hosts[host].group.standing() == Standing::Member => {
                self.world.restart(host);
            }
            _ => self.forget_membership(agent),
        }
    }

    fn forget_membership(&mut self, agent: usize) {
        if let Some(host) = self.agents[agent].host.take() {
            self.world.stop(host);
        }
    }

    /// One agent loses its data, unless that would take its group's majority, or the only record of
    /// a guest, with it. The status sends the operator of such a group to `debal group leave`.
    fn reinstall(&mut self) {
        let agent = self.world.rng.random_range(0..self.agents.len());
        let Some(list) = self.agents[agent].formation.as_ref().map(|own| own.list().clone()) else {
            return;
        };
        let groups = || self.agents.iter().filter_map(|other| Some(&self.world.hosts[other.host?]));
        let is_settled = groups().all(|host| {
            let voters = nodes_of(&host.group, true);
            host.group.standing() == Standing::Member
                && voters.len() == groups().count()
                && voters == nodes_of(&host.group, false)
        });

        if is_settled || self.agents[agent].host.is_none() {
            self.forget_membership(agent);
            self.start(agent, list.keys().clone());
        }
    }

    fn partition(&mut self, sides: u8) {
        for agent in &mut self.agents {
            agent.side = self.world.rng.random_range(0..sides);
            if let Some(host) = agent.host {
                self.world.hosts[host].side = agent.side;
            }
        }
        self.world.partition();
    }

    fn run(&mut self, span_ms: u64) -> Result<(), String> {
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
                self.follow_membership(agent);
                self.call(agent, Formation::tick);
            }
            self.check_one_group()?;
        }
        Ok(())
    }

    /// Promotes the listed guests, and ends a join that has taken too long.
    fn follow_membership(&mut self, agent: usize) {
        let Agent { formation: Some(formation), host: Some(host), joined_ms, .. } =
            &mut self.agents[agent]
        else {
            return;
        };
        if self.world.hosts[*host].group.standing() == Standing::Member {
            self.world.act(*host, |group, now| group.promote_listed(formation.list(), now));
        } else if self.now_ms - *joined_ms >= JOIN_MS {
            formation.join_failed(false, self.now_ms);
            self.forget_membership(agent);
        }
    }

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
            ListEffect::Found => self.agents[agent].host = self.world.found(node, side),
            ListEffect::Invite(newcomer) => {
                let secret = self.world.rng.random();
                let issued = host.map(|host| {
                    self.world
                        .act(host, |group, now| group.invite_listed(newcomer, secret, &[], now))
                });
                if let Some(Ok(invitation)) = issued {
                    self.call(agent, |own, _, _| own.send_invitation(newcomer, invitation));
                }
            }
            ListEffect::Join(invitation) => {
                self.agents[agent].host = self.world.begin_join(&invitation, node, side);
                self.agents[agent].joined_ms = self.now_ms;
            }
        }
    }

    fn check_one_group(&self) -> Result<(), String> {
        let hosts = self.agents.iter().filter_map(|agent| Some(&self.world.hosts[agent.host?]));
        let members = hosts.filter(|host| host.group.standing() == Standing::Member);
        let groups: BTreeSet<_> = members.map(|host| host.group.group_id()).collect();
        (groups.len() <= 1).then_some(()).ok_or(format!("two groups after {} ms", self.now_ms))
    }

    /// The hosts of all agents, once every one has every node as a voter.
    fn complete_hosts(&self) -> Option<Vec<usize>> {
        let is_complete = |host: &usize| {
            let group = &self.world.hosts[*host].group;
            group.standing() == Standing::Member && nodes_of(group, true).len() == self.agents.len()
        };
        self.agents.iter().map(|agent| agent.host.filter(is_complete)).collect()
    }
}

pub(super) fn scenario(world: &mut World) -> Result<u64, String> {
    world.delay_ms = world.rng.random_range(20..=1_500);
    world.loss = 0.01;
    let size = world.rng.random_range(3..=7);
    // The added key is the lowest in every other run, so that the founder changes.
    let added = if world.rng.random() { 0 } else { world.rng.random_range(0..size) };
    let keys = |has_added_key: bool| -> BTreeSet<NodeKey> {
        (0..size).filter(|agent| has_added_key || *agent != added).map(node).collect()
    };

    let starts =
        |has_added_key: bool| (0..size).map(move |agent| Step::Start { agent, has_added_key });
    let faults = [Step::Reinstall, Step::Reinstall, Step::Partition, Step::Partition];
    let mut steps: Vec<Step> = starts(false).chain(starts(true)).chain(faults).collect();
    let ordered = world.rng.random_range(0..=size);
    steps[..size].shuffle(&mut world.rng);
    steps[ordered..].shuffle(&mut world.rng);

    let agent =
        |number| Agent { node: node(number), formation: None, host: None, joined_ms: 0, side: 0 };
    let agents = (0..size).map(agent).collect();
    let mut roll_out = RollOut { world, agents, frames: Vec::new(), now_ms: 0 };
    let mut updated = BTreeSet::new();
    for step in steps {
        match step {
            Step::Start { agent, has_added_key } => {
                updated.extend(has_added_key.then_some(agent));
                roll_out.start(agent, keys(updated.contains(&agent)));
            }
            Step::Reinstall => roll_out.reinstall(),
            Step::Partition => roll_out.partition(2),
        }
        let pause_ms = [0, 2_000, 6_000, 40_000][roll_out.world.rng.random_range(0..4)];
        roll_out.run(pause_ms)?;
    }

    roll_out.partition(1);
    for _ in 0..COMPLETE_MS / 10_000 {
        roll_out.run(10_000)?;
        if let Some(hosts) = roll_out.complete_hosts() {
            return recover(roll_out.world, &hosts);
        }
    }
    let situations: Vec<Situation> = (0..size).map(|agent| roll_out.situation(agent)).collect();
    Err(format!("the group is not complete: {situations:?}"))
}
