//! When listed agents found, join and move. The simulator has whole roll-outs.

use super::list::list;
use super::*;
use crate::group::list::{
    Absence, FORMING_MS, Formation, JoinFailure, ListEffect, Position, Situation,
};
use std::collections::VecDeque;

const THREE: &[u8] = &[0, 1, 2];
const FIVE: &[u8] = &[0, 1, 2, 3, 4];
const MINUTE_MS: u64 = 60_000;

/// The group that `founder` creates.
fn charter(founder: u8) -> Charter {
    Charter::new("ring", EPOCH_MS, START_MS, NodeId([founder; 32])).unwrap()
}

struct Agent {
    formation: Formation,
    situation: Situation,
    /// The founder of the group into which it invites.
    founder: Option<u8>,
}

/// Formations whose messages arrive at once, and whose joins succeed.
#[derive(Default)]
struct Agents {
    agents: BTreeMap<u8, Agent>,
    used_invitations: Vec<Invitation>,
    sent: usize,
    now_ms: u64,
}

impl Agents {
    fn of(running: &[u8], keys: &[u8]) -> Self {
        let mut agents = Self::default();
        running.iter().for_each(|member| agents.start(*member, keys));
        agents
    }

    fn start(&mut self, member: u8, keys: &[u8]) {
        let formation = Formation::new(node(member), list(keys), 7, self.now_ms).unwrap();
        let situation = Situation { position: Position::Outside, ..Situation::default() };
        self.agents.insert(member, Agent { formation, situation, founder: None });
    }

    fn agent(&mut self, member: u8) -> &mut Agent {
        self.agents.get_mut(&member).unwrap()
    }

    fn enter(&mut self, member: u8, founder: u8) {
        let agent = self.agent(member);
        agent.founder = Some(founder);
        agent.situation.position =
            Position::Member { group: charter(founder).id(), can_invite: true };
        agent.situation.is_lone_founder = member == founder;
    }

    fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 5_000 {
            self.now_ms += 5_000;
            let mut queue = VecDeque::new();
            for (member, agent) in &mut self.agents {
                let effects = agent.formation.tick(&agent.situation, self.now_ms);
                queue.extend(effects.into_iter().map(|effect| (*member, effect)));
            }
            while let Some((member, effect)) = queue.pop_front() {
                queue.extend(self.run(member, effect));
            }
        }
    }

    fn run(&mut self, member: u8, effect: ListEffect) -> Vec<(u8, ListEffect)> {
        match effect {
            ListEffect::Send { to, payload } => {
                self.sent += 1;
                let to = to.0[0];
                if let Some(Agent { formation, situation, .. }) = self.agents.get_mut(&to) {
                    let effects = formation.receive(situation, node(member), &payload, self.now_ms);
                    return effects.into_iter().map(|effect| (to, effect)).collect();
                }
            }
            ListEffect::Invite(newcomer) => {
                let agent = self.agent(member);
                agent.situation.is_lone_founder = false;
                let invitation = Invitation {
                    charter: charter(agent.founder.unwrap()),
                    inviter: NodeId([member; 32]),
                    inviter_node: node(member),
                    expires_ms: START_MS,
                    addresses: crate::group::records::addresses(&["127.0.0.1:9735".to_owned()]),
                    secret: [1; 16],
                };
                let effects = agent.formation.send_invitation(newcomer, invitation);
                return effects.into_iter().map(|effect| (member, effect)).collect();
            }
            ListEffect::Found => self.enter(member, member),
            ListEffect::Join(invitation) => {
                assert_eq!(self.agent(member).founder, None);
                self.enter(member, invitation.charter.founder.0[0]);
                self.used_invitations.push(*invitation);
            }
            ListEffect::Abandon => {
                let agent = self.agent(member);
                agent.founder = None;
                agent.situation = Situation { position: Position::Outside, ..Situation::default() };
            }
        }
        Vec::new()
    }

    /// The founder of each agent's group.
    fn groups(&self) -> Vec<Option<u8>> {
        self.agents.values().map(|agent| agent.founder).collect()
    }

    fn absences(&self, member: u8) -> Vec<Absence> {
        let Agent { formation, situation, .. } = &self.agents[&member];
        formation.absences(situation, self.now_ms).into_values().collect()
    }
}

#[test]
fn the_lowest_key_founds_at_once_and_its_invitations_lose_their_addresses() {
    let mut agents = Agents::of(THREE, THREE);
    agents.pass(10_000);

    assert_eq!(agents.groups(), [Some(0); 3]);
    assert_eq!(agents.used_invitations.len(), 2);
    assert!(agents.used_invitations.iter().all(|invitation| invitation.addresses().is_empty()));
}

#[test]
fn more_than_half_of_the_list_found_one_group_when_the_wait_ends() {
    let mut agents = Agents::of(&[1, 3, 4], FIVE);
    agents.pass(FORMING_MS - 5_000);
    assert_eq!(agents.groups(), [None; 3]);
    assert_eq!(agents.absences(1), [Absence::Silent; 2]);

    let Agent { formation, situation, .. } = agents.agent(1);
    assert!(formation.is_forming(situation, FORMING_MS - 1));
    assert!(!formation.is_forming(situation, FORMING_MS));

    agents.pass(10_000);
    assert_eq!(agents.groups(), [Some(1); 3]);
}

#[test]
fn half_of_the_list_found_nothing_nor_do_more_while_a_group_is_reported() {
    let mut half = Agents::of(&[0, 1], &[0, 1, 2, 3]);
    half.pass(2 * FORMING_MS);
    assert_eq!(half.groups(), [None; 2]);

    let mut most = Agents::of(&[0, 1], THREE);
    most.start(2, FIVE);
    most.enter(2, 4);
    most.pass(2 * FORMING_MS);
    assert_eq!(most.groups(), [None, None, Some(4)]);
    assert_eq!(most.absences(0), [Absence::OtherList]);
}

#[test]
fn a_node_waits_while_two_groups_are_reported_even_if_one_answers_later() {
    let mut agents = Agents::of(&[0, 1], THREE);
    agents.enter(1, 8);
    agents.pass(10_000);
    agents.start(2, THREE);
    agents.enter(2, 9);
    agents.pass(2 * FORMING_MS);

    assert_eq!(agents.groups(), [None, Some(8), Some(9)]);
    assert_eq!(agents.absences(0), [8, 9].map(|founder| Absence::Split(charter(founder).id())));
    assert_eq!(agents.absences(1), [Absence::OtherGroup]);

    let now_ms = agents.now_ms;
    agents.agent(0).formation.join_failed(JoinFailure::Strangers(charter(8).id()), now_ms);
    agents.pass(MINUTE_MS);
    assert_eq!(agents.groups()[0], Some(9));
}

#[test]
fn founders_that_are_alone_move_to_one_group() {
    let mut agents = Agents::of(THREE, FIVE);
    THREE.iter().for_each(|member| agents.enter(*member, *member));
    agents.pass(MINUTE_MS);
    assert_eq!(agents.groups(), [Some(0); 3]);

    let mut agents = Agents::of(&[0, 1], FIVE);
    agents.enter(0, 0);
    agents.enter(1, 4);
    agents.pass(2 * MINUTE_MS);
    assert_eq!(agents.groups(), [Some(4); 2]);
}

#[test]
fn a_reinstalled_member_returns_to_its_group_and_not_to_that_of_a_removed_node() {
    let mut agents = Agents::of(THREE, THREE);
    agents.enter(0, 0);
    agents.enter(1, 9);
    for member in [1, 2] {
        agents.agent(member).situation.removed.insert(node(0));
    }
    agents.pass(2 * MINUTE_MS);
    assert_eq!(agents.groups(), [Some(0), Some(9), Some(9)]);
}

#[test]
fn a_node_that_an_operator_has_voted_against_asks_no_other_voter() {
    let mut agents = Agents::of(THREE, THREE);
    agents.enter(0, 9);
    agents.enter(1, 9);
    agents.agent(1).situation.opposed.insert(node(2));
    agents.pass(FORMING_MS);

    assert_eq!(agents.groups()[2], None);
    assert_eq!(agents.absences(2), [Absence::HasRemovedUs]);
}

#[test]
fn an_invitation_into_another_group_than_the_reported_one_is_dropped() {
    let mut agents = Agents::of(&[0, 1], &[0, 1]);
    agents.enter(0, 8);
    agents.agent(0).founder = Some(9);
    agents.pass(MINUTE_MS);
    assert_eq!(agents.groups()[1], None);
}

#[test]
fn a_guest_that_has_lost_its_inviter_joins_again() {
    let mut agents = Agents::of(&[0, 1], &[0, 1]);
    agents.enter(0, 9);
    agents.agent(1).situation = Situation { is_off_roster: true, ..Situation::default() };
    agents.pass(2 * MINUTE_MS);
    assert_eq!(agents.groups(), [Some(9); 2]);
}

#[test]
fn a_member_asks_a_node_without_an_agent_twelve_times_an_hour() {
    let mut agents = Agents::of(&[0], &[0, 1]);
    agents.enter(0, 0);
    agents.pass(FORMING_MS);

    agents.sent = 0;
    agents.pass(60 * MINUTE_MS);
    assert_eq!(agents.sent, 12);
}

#[test]
fn a_member_reports_a_node_of_its_group_that_stays_off_its_roster() {
    let mut agents = Agents::of(&[0, 1], &[0, 1]);
    agents.enter(0, 9);
    agents.enter(1, 9);
    agents.pass(MINUTE_MS);
    assert_eq!(agents.absences(0), []);

    agents.pass(2 * MINUTE_MS);
    assert_eq!(agents.absences(0), [Absence::OtherRoster]);
}
