//! A ring adds a node and removes one by proposals (G40, G41), during partitions and restarts. One
//! member floods the others with proposals of its own, and is the one that they remove. A
//! *statement* is a member's message that proposes or answers such an edit of the list.

use super::list_agents::Agents;
use super::world::{EPOCH_MS, World, node};
use super::{await_agreement, members_of, voters_of};
use debal_protocol::cycles::Extension as _;
use debal_protocol::group::limits::{PROPOSALS_PER_DAY, STATEMENTS};
use debal_protocol::group::proposals::{Answer, EditKind, ListEdit, Statement, Statements};
use debal_protocol::group::{Group, Proposal};
use debal_types::{Bounded, NodeKey};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::BTreeSet;

const PAUSES_MS: [u64; 4] = [1_000, 6_000, 40_000, 120_000];
/// The time in which a statement reaches every member, even if it is lost at first.
const SPREAD_MS: u64 = EPOCH_MS / 2;
/// The lowest index of the nodes that only the dishonest member proposes.
const STRANGERS: usize = 1_000;

struct Ring<'a> {
    agents: Agents<'a>,
    /// The number of the original members. It is also the newcomer's index.
    size: usize,
    liar: usize,
    /// The members whose operators have accepted the newcomer.
    accepted: BTreeSet<usize>,
    /// For each member, the number of the liar's flooding proposals that its operator was notified
    /// of.
    notifications: Vec<usize>,
}

impl Ring<'_> {
    fn honest(&self) -> Vec<usize> {
        (0..self.size).filter(|member| *member != self.liar).collect()
    }

    fn call<T>(
        &mut self,
        member: usize,
        call: impl FnOnce(&mut Group, debal_types::Now) -> T,
    ) -> Result<T, String> {
        let host = self.agents.agents[member].host.ok_or("a member has lost its group")?;
        Ok(self.agents.world.call_group(host, call))
    }

    fn agree(&mut self, member: usize, edit: ListEdit) -> Result<(), String> {
        self.call(member, |group, now| group.agree(edit, None, now))?
            .map_err(|error| format!("member {member} cannot agree: {error}"))
    }

    /// Publishes a full message of proposals, with times of the liar's choice. They add strangers,
    /// and remove honest members.
    fn flood(&mut self) -> Result<(), String> {
        let time_ms = self.call(self.liar, |_, now| now.wall_ms)?;
        let rng = &mut self.agents.world.rng;
        let statements = Bounded::first_of((0..STATEMENTS).map(|_| {
            let edit = if rng.random_bool(0.9) {
                ListEdit {
                    node: node(rng.random_range(STRANGERS..2 * STRANGERS)),
                    kind: EditKind::Add,
                }
            } else {
                ListEdit { node: node(rng.random_range(0..self.size)), kind: EditKind::Remove }
            };
            let at_ms = time_ms + rng.random_range(0..2 * 3_600_000);
            Statement { edit, answer: Answer::Proposed, at_ms }
        }));

        let payload = Statements(statements).to_payload();
        let bytes = self.call(self.liar, |group, now| group.wrap(payload, now))?;
        let host = self.agents.agents[self.liar].host.ok_or("the liar has lost its group")?;
        self.agents.world.publish(host, bytes);
        Ok(())
    }

    /// Injects one fault, lets some time pass, and checks the honest members.
    fn step(&mut self) -> Result<(), String> {
        let member = self.agents.world.rng.random_range(0..self.size);
        match self.agents.world.rng.random_range(0..5) {
            0 => self.agents.partition(2),
            1 => self.agents.heal_partition(),
            2 => self.agents.start(member, self.agents.list(member)),
            _ => self.flood()?,
        }
        let pause_ms = PAUSES_MS.choose(&mut self.agents.world.rng).copied().unwrap_or_default();
        self.agents.run(pause_ms);
        self.check()
    }

    /// Checks that no honest member's list has changed without consent, and that the liar has not
    /// caused more notifications than the daily limit.
    fn check(&mut self) -> Result<(), String> {
        let is_unanimous = self.accepted.len() == self.size;
        let allowed: BTreeSet<NodeKey> =
            (0..self.size + usize::from(is_unanimous)).map(node).collect();
        let kept: BTreeSet<NodeKey> = self.honest().into_iter().map(node).collect();
        let liar = node(self.liar);

        for member in self.honest() {
            let list = self.agents.list(member);
            if !list.is_subset(&allowed) || !kept.is_subset(&list) {
                return Err(format!("the list of {member} has changed without consent: {list:?}"));
            }

            let new = self.call(member, Group::take_new_proposals)?;
            let is_flood = |proposal: &&Proposal| {
                proposal.proposer == liar && proposal.edit.node != node(self.size)
            };
            self.notifications[member] += new.iter().filter(is_flood).count();
            if self.notifications[member] > PROPOSALS_PER_DAY {
                return Err(format!("the liar has flooded member {member}"));
            }
        }
        Ok(())
    }

    /// The members accept the newcomer in random order. One that has not heard of the proposal
    /// makes a second one.
    fn add_newcomer(&mut self) -> Result<(), String> {
        let edit = ListEdit { node: node(self.size), kind: EditKind::Add };
        self.agents.add();
        self.agents.start(self.size, (0..=self.size).map(node).collect());

        // The liar comes first, because its flood uses up its proposals of the day.
        let mut order = self.honest();
        order.shuffle(&mut self.agents.world.rng);
        let last = order.pop().ok_or("the ring has no honest member")?;
        self.agree(self.liar, edit)?;
        self.accepted.insert(self.liar);
        self.agents.run(SPREAD_MS);

        for member in order {
            self.step()?;
            self.agree(member, edit)?;
            self.accepted.insert(member);
            self.step()?;
        }

        self.agents.heal_partition();
        self.agents.run(SPREAD_MS);
        self.check()?;
        let proposals = self.call(self.liar, |group, now| group.proposals(now))?;
        if !proposals.iter().any(|open| open.edit == edit && open.missing == [node(last)]) {
            return Err(format!("the status does not wait for {last} alone: {proposals:?}"));
        }

        self.agree(last, edit)?;
        self.accepted.insert(last);
        (0..3).try_for_each(|_| self.step())?;
        self.agents.heal_partition();
        self.agents.await_voters().map(drop)
    }

    /// A bare majority accepts the liar's removal. Returns the hosts that remain.
    fn remove_liar(&mut self) -> Result<Vec<usize>, String> {
        let edit = ListEdit { node: node(self.liar), kind: EditKind::Remove };
        let mut others = [self.honest(), vec![self.size]].concat();
        others.shuffle(&mut self.agents.world.rng);
        let majority = self.call(others[0], |group, _| group.majority())?;

        for (votes, member) in others.iter().copied().take(majority).enumerate() {
            self.step()?;
            if !self.call(member, |group, _| voters_of(group).contains(&edit.node))? {
                return Err(format!("{votes} of {majority} votes have removed a member"));
            }
            self.agree(member, edit)?;
        }

        self.agents.heal_partition();
        self.agents.run(2 * SPREAD_MS);
        for (position, member) in others.iter().copied().enumerate() {
            // The liar must be off every roster, but off only the lists of those that agreed.
            let is_member = self.call(member, |group, _| members_of(group))?.contains(&edit.node);
            let is_listed = self.agents.list(member).contains(&edit.node);
            if is_member || is_listed != (position >= majority) {
                return Err(format!("at {member}, member: {is_member}, listed: {is_listed}"));
            }
        }
        Ok(others.iter().filter_map(|member| self.agents.agents[*member].host).collect())
    }
}

pub(super) fn scenario(world: &mut World) -> Result<u64, String> {
    let size = world.rng.random_range(3..=6);
    let liar = world.rng.random_range(0..size);
    let mut agents = Agents::new(world, size);
    for member in 0..size {
        agents.start(member, (0..size).map(node).collect());
    }
    agents.await_voters()?;

    let mut ring =
        Ring { agents, size, liar, accepted: BTreeSet::new(), notifications: vec![0; size] };
    ring.add_newcomer()?;
    let hosts = ring.remove_liar()?;
    await_agreement(ring.agents.world, &hosts)
}
