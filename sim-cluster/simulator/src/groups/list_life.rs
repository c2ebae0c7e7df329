//! Two scenarios for groups that follow a list (G30 to G32). In the first, the list is edited
//! during partitions and reinstalls, while some nodes run no agent. In the second, a listed node
//! tries to gain a majority of the seats.

use super::list_agents::Agents;
use super::world::{EPOCH_MS, World, node};
use super::{await_agreement, members_of, voters_of};
use debal_protocol::group::list::{Absence, FORMING_MS, Position};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::BTreeSet;

const STEPS: usize = 8;
const PAUSES_MS: [u64; 6] = [0, 2_000, 6_000, 40_000, 120_000, FORMING_MS + 60_000];
/// The time after the last fault in which the agents must settle. It allows for a group that is
/// founded only late.
const SETTLE_MS: u64 = FORMING_MS + 2 * EPOCH_MS;
const CHECK_INTERVAL_MS: u64 = 60_000;

struct Ring<'a> {
    agents: Agents<'a>,
    /// The nodes that run an agent.
    running: Vec<usize>,
    listed: BTreeSet<usize>,
}

impl Ring<'_> {
    /// The listed nodes that run an agent.
    fn participants(&self) -> Vec<usize> {
        self.running.iter().copied().filter(|agent| self.listed.contains(agent)).collect()
    }

    /// Restarts the agents with the current list, in random order. A node that was deleted from the
    /// list is not restarted, and keeps its old list.
    fn roll_out(&mut self) {
        let mut participants = self.participants();
        participants.shuffle(&mut self.agents.world.rng);
        for agent in participants {
            self.agents.start(agent, self.listed.iter().copied().map(node).collect());
            let pause_ms = self.agents.world.rng.random_range(0..10_000);
            self.agents.run(pause_ms);
        }
    }

    /// Makes one random edit of the list, fault or operator's command, and lets some time pass.
    fn step(&mut self) {
        let subject = self.agents.world.rng.random_range(0..self.agents.agents.len());
        match self.agents.world.rng.random_range(0..7) {
            0 | 1 => {
                // Add the node, or delete it if it is listed and enough agents remain.
                if !self.listed.insert(subject) && self.participants().len() > 2 {
                    self.listed.remove(&subject);
                }
                self.roll_out();
            }
            2 => self.agents.partition(2),
            3 => self.agents.heal_partition(),
            4 => self.agents.reinstall(),
            5 => self.agents.create(subject),
            _ => self.agents.leave(subject),
        }
        let pause_ms = PAUSES_MS.choose(&mut self.agents.world.rng).copied().unwrap_or_default();
        self.agents.run(pause_ms);
    }

    /// Does what the agents' status would advise their operators to do: withdrawn nodes rejoin, and
    /// an operator founds the group by hand if too few agents run to found it.
    fn follow_advice(&mut self) {
        let participants = self.participants();
        for &number in &participants {
            let agent = &mut self.agents.agents[number];
            agent.is_withdrawn = false;
        }

        let agents = || participants.iter().map(|agent| &self.agents.agents[*agent]);
        let lacks_majority = participants.len() <= self.listed.len() / 2;
        if lacks_majority && agents().all(|agent| agent.host.is_none()) {
            self.agents.create(participants[0]);
        }
    }

    /// Whether all participants have each other on the roster of one group.
    fn is_one_group(&self) -> bool {
        let participants = self.participants();
        let group = self.agents.situation(participants[0]).position.group();
        participants.iter().map(|agent| self.agents.situation(*agent)).all(|situation| {
            situation.position.group() == group
                && participants.iter().all(|other| situation.members.contains(&node(*other)))
        })
    }

    /// Whether this agent's status names every participant in another group, or the reason why it
    /// is in none.
    fn reports_split(&self, number: usize) -> bool {
        let agent = &self.agents.agents[number];
        let Some(formation) = &agent.formation else { return false };
        let situation = self.agents.situation(number);
        let absences = formation.absences(&situation, self.agents.now_ms);

        let Position::Member { group, .. } = situation.position else {
            return agent.has_failed_join
                || absences.values().any(|absence| *absence != Absence::Silent);
        };
        self.participants().into_iter().all(|other| {
            let is_named = absences.contains_key(&node(other));
            match self.agents.situation(other).position.group() {
                Some(theirs) if theirs == group => {
                    situation.members.contains(&node(other)) || is_named
                }
                Some(_) => is_named,
                None => true,
            }
        })
    }

    /// Checks that a node is off the roster if a majority of the voters have deleted it from their
    /// lists.
    fn check_removals(&self, hosts: &[usize]) -> Result<(), String> {
        let group = &self.agents.world.hosts[hosts[0]].group;
        let voters = voters_of(group);
        for member in members_of(group) {
            let votes = self.participants().into_iter().filter(|agent| {
                voters.contains(&node(*agent))
                    && self.agents.situation(*agent).deleted.contains(&member)
            });
            if votes.count() >= group.majority() {
                return Err(format!("a majority has deleted {member}, which is still a member"));
            }
        }
        Ok(())
    }
}

/// Applies random edits and faults. The agents must then form one group, or all report the split.
/// Returns the epochs that the group took to agree, or 0 for a reported split.
pub(super) fn edits_and_faults(world: &mut World) -> Result<u64, String> {
    let size = world.rng.random_range(4..=7);
    let mut running: Vec<usize> = (0..size).collect();
    running.shuffle(&mut world.rng);
    // The range exceeds `size`, which makes it more likely that all nodes run an agent.
    running.truncate(world.rng.random_range(2..=size + 2));

    let agents = Agents::new(world, size);
    let mut ring = Ring { agents, running, listed: (0..size).collect() };
    ring.roll_out();
    (0..STEPS).for_each(|_| ring.step());

    ring.agents.heal_partition();
    let mut united_ms = 0;
    for _ in 0..SETTLE_MS / CHECK_INTERVAL_MS {
        ring.follow_advice();
        ring.agents.run(CHECK_INTERVAL_MS);
        // Require a whole epoch as one group, because the votes from the other side of a partition
        // can take half an epoch to arrive.
        united_ms = if ring.is_one_group() { united_ms + CHECK_INTERVAL_MS } else { 0 };
        if united_ms >= EPOCH_MS {
            break;
        }
    }

    let participants = ring.participants();
    if ring.is_one_group() {
        let hosts: Vec<usize> =
            participants.iter().filter_map(|agent| ring.agents.agents[*agent].host).collect();
        let epochs = await_agreement(ring.agents.world, &hosts)?;
        return ring.check_removals(&hosts).map(|()| epochs);
    }

    match participants.iter().find(|agent| !ring.reports_split(**agent)) {
        Some(agent) => {
            let situations: Vec<_> =
                participants.iter().map(|other| (other, ring.agents.situation(*other))).collect();
            Err(format!("agent {agent} does not report the split: {situations:?}"))
        }
        None => Ok(0),
    }
}

/// One listed node leaves and returns under new identities, invites its own unlisted nodes, and
/// votes to promote them. Fails if the honest operators end up with less than half of the voters'
/// seats.
pub(super) fn majority_attack(world: &mut World) -> Result<u64, String> {
    let size = world.rng.random_range(3..=6);
    let attacker = world.rng.random_range(0..size);
    let mut agents = Agents::new(world, size);
    for agent in 0..size {
        agents.start(agent, (0..size).map(node).collect());
    }
    let mut honest = agents.await_voters()?;
    honest.remove(attacker);

    let mut own_hosts = Vec::new();
    for _ in 0..2 * STEPS {
        let leaves = agents.world.rng.random();
        match agents.agents[attacker].host {
            Some(_) if leaves => agents.leave(attacker),
            Some(host) => own_hosts.extend(agents.world.admit(host)),
            None => {}
        }
        agents.run(30_000);

        for host in own_hosts.iter().copied().chain(agents.agents[attacker].host) {
            for guest in members_of(&agents.world.hosts[host].group) {
                // The call fails unless the host is a voter, and the other member a guest.
                let _ = agents.world.call_group(host, |group, now| group.promote(guest, now));
            }
        }

        let seats = voters_of(&agents.world.hosts[honest[0]].group).len();
        if seats > 2 * honest.len() {
            return Err(format!("the other operators have {} of {seats} seats", honest.len()));
        }
    }
    await_agreement(agents.world, &honest)
}
