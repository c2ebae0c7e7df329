//! The rules, on members with real keys whose messages arrive at once. Delays, losses and
//! partitions by seed are in the simulator.

mod capabilities;
mod dishonest;
mod fairness;
mod forks;
mod formation;
mod introductions;
mod list;
mod promotions;
mod proposals;
mod released;
mod replacement;
mod suite;

use crate::group::certificate::{self, CertificateError};
use crate::group::invitation::with_checksum;
use crate::group::limits::{GOSSIP_BYTES_PER_EPOCH, GUESTS_PER_VOTER};
use crate::group::message::Message;
use crate::group::records::Record;
use crate::group::*;
use debal_crypto::{Digest, Domain, Identity, NodeId, RealSuite, Signature};
use debal_types::{NodeKey, Now};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use suite::CachingSuite;

const EPOCH_MS: u64 = 600_000;
const START_MS: u64 = 1_800_000_000_000;
const SIGNED: &str = "signed by the node";

fn crypto(member: u8) -> Crypto {
    let suite = CachingSuite(RealSuite::new(Identity::from_seed(&[member; 32]).unwrap()));
    Crypto::new(Arc::new(suite), |_, profile| profile.node_signature == SIGNED)
}

fn node(member: u8) -> NodeKey {
    NodeKey([member; 33])
}

fn profile(member: u8, node: NodeKey, charter: &Charter, now: Now) -> Profile {
    let signatures = (SIGNED.to_owned(), Signature::from_bytes(&[0; 64]));
    Profile::new(&crypto(member), &charter.id(), node, signatures, now.wall_ms)
}

/// Members that all reach each other, unless they are offline.
#[derive(Default)]
struct World {
    groups: BTreeMap<u8, Group>,
    offline: BTreeSet<u8>,
    /// Members that join or restart as agents without capabilities.
    old: BTreeSet<u8>,
    skew_ms: BTreeMap<u8, i64>,
    elapsed_ms: u64,
    secrets: u8,
    /// Motions that were gossiped.
    motions: usize,
    /// Whether gossip reaches only the members on its author's roster (G1).
    has_closed_gossip: bool,
}

impl World {
    /// The founder 0 and its invitees, all voters, in the epoch after they have joined.
    fn of(members: u8) -> Self {
        let mut world = Self::founded();
        for member in 1..members {
            assert_eq!(world.admit(0, member), Standing::Member);
            for voter in 0..member {
                // It is refused once the guest has its seat.
                let _ = world.at(voter, |group, now| group.promote(node(member), now));
                world.deliver();
            }
        }
        world.pass(EPOCH_MS);
        assert_eq!(world.roster(0), ((0..members).collect(), vec![]));
        world
    }

    fn founded() -> Self {
        let mut world = Self::default();
        let charter = Charter::new("ring", EPOCH_MS, START_MS, crypto(0).suite.node()).unwrap();
        let founder = profile(0, node(0), &charter, world.now(0));
        world.groups.insert(0, Group::found(crypto(0), charter, founder).unwrap());
        world.pass(1_000);
        world
    }

    fn now(&self, member: u8) -> Now {
        let skew_ms = self.skew_ms.get(&member).copied().unwrap_or(0);
        let wall_ms = (START_MS + self.elapsed_ms).saturating_add_signed(skew_ms);
        Now { tick_ms: self.elapsed_ms, wall_ms }
    }

    fn at<T>(&mut self, member: u8, act: impl FnOnce(&mut Group, Now) -> T) -> T {
        let now = self.now(member);
        act(self.groups.get_mut(&member).unwrap(), now)
    }

    fn id(&self, member: u8) -> NodeId {
        self.groups[&member].profile().identity
    }

    fn online(&self) -> Vec<u8> {
        self.groups.keys().copied().filter(|member| !self.offline.contains(member)).collect()
    }

    fn deliver(&mut self) {
        let online = self.online();
        let mut busy = true;
        while std::mem::take(&mut busy) {
            for (from, effect) in self.effects() {
                busy = true;
                if let Effect::Publish(bytes) = &effect
                    && let Some(Message::Record(Record::Motion(_))) = Message::decode(bytes)
                {
                    self.motions += 1;
                }
                let sender = self.id(from);
                for to in online.iter().filter(|to| **to != from && online.contains(&from)) {
                    if matches!(effect, Effect::Publish(_)) && !self.gossips_to(from, *to) {
                        continue;
                    }
                    self.at(*to, |group, now| match &effect {
                        Effect::Publish(bytes) => drop(group.receive_gossip(sender, bytes, now)),
                        Effect::Send(peer, bytes) if *peer == group.profile().identity => {
                            group.receive_direct(sender, bytes, now);
                        }
                        _ => {}
                    });
                }
            }
        }
    }

    fn gossips_to(&self, from: u8, to: u8) -> bool {
        !self.has_closed_gossip
            || self.groups[&from].members().iter().any(|member| member.identity == self.id(to))
    }

    fn effects(&mut self) -> Vec<(u8, Effect)> {
        let of = |(member, group): (&u8, &mut Group)| {
            group.take_effects().into_iter().map(|effect| (*member, effect)).collect::<Vec<_>>()
        };
        self.groups.iter_mut().flat_map(of).collect()
    }

    fn pass(&mut self, ms: u64) {
        let end_ms = self.elapsed_ms + ms;
        loop {
            self.online().into_iter().for_each(|member| self.at(member, Group::tick));
            self.deliver();
            if self.elapsed_ms == end_ms {
                return;
            }
            let due = self
                .online()
                .into_iter()
                .map(|number| self.groups[&number].next_tick_ms(self.now(number)));
            self.elapsed_ms = end_ms.min(self.elapsed_ms + due.min().unwrap().max(1));
        }
    }

    fn connect(&mut self, member: u8) {
        self.offline.remove(&member);
        for other in self.online().into_iter().filter(|other| *other != member) {
            let one = self.id(member);
            let two = self.id(other);
            self.at(member, |group, now| group.connected(two, now));
            self.at(other, |group, now| group.connected(one, now));
        }
        self.pass(5_000);
    }

    fn invite(&mut self, inviter: u8) -> Result<Invitation, GroupError> {
        self.secrets += 1;
        let secret = [self.secrets; 16];
        self.at(inviter, |group, now| group.invite(secret, EPOCH_MS, &["a.onion:9735".into()], now))
    }

    fn join(&mut self, invitation: &Invitation, member: u8, node: NodeKey) -> Standing {
        let profile = profile(member, node, &invitation.charter, self.now(member));
        self.start(member, Group::join(crypto(member), invitation, profile).unwrap());
        self.groups[&member].standing()
    }

    fn start(&mut self, member: u8, mut group: Group) {
        if self.old.contains(&member) {
            group.limit_capabilities(Capabilities::NONE);
        }
        self.groups.insert(member, group);
        self.connect(member);
    }

    fn restart(&mut self, member: u8) {
        let snapshot = self.groups[&member].snapshot();
        self.start(member, Group::restore(crypto(member), &snapshot).unwrap());
    }

    fn pass_epochs(&mut self, epochs: usize) {
        (0..epochs).for_each(|_| self.next_epoch());
    }

    /// The member `subject` as `observer` has it.
    fn status(&self, observer: u8, subject: u8) -> MemberStatus {
        let mut members = self.groups[&observer].members().into_iter();
        members.find(|member| member.node == node(subject)).unwrap()
    }

    /// Hands gossip that `author` has signed to all other members that are online.
    fn gossip(&mut self, author: u8, bytes: &[u8]) {
        let source = self.id(author);
        for member in self.online().into_iter().filter(|member| *member != author) {
            self.at(member, |group, now| group.receive_gossip(source, bytes, now));
        }
        self.deliver();
    }

    fn admit(&mut self, inviter: u8, member: u8) -> Standing {
        let invitation = self.invite(inviter).unwrap();
        self.join(&invitation, member, node(member))
    }

    fn vote(
        &mut self,
        voters: &[u8],
        cast: fn(&mut Group, NodeKey, Now) -> Result<(), GroupError>,
        on: u8,
    ) {
        voters
            .iter()
            .for_each(|voter| self.at(*voter, |group, now| cast(group, node(on), now)).unwrap());
        self.pass(5_000);
    }

    /// Voters and guests, as `member` has them.
    fn roster(&self, member: u8) -> (Vec<u8>, Vec<u8>) {
        let members = self.groups[&member].members();
        let with = |voter| {
            let numbers = members.iter().filter(|member| member.voter == voter);
            numbers.map(|member| member.node.0[0]).collect::<BTreeSet<_>>().into_iter().collect()
        };
        (with(true), with(false))
    }

    fn leader(&self) -> Option<NodeKey> {
        let leaders: BTreeSet<_> =
            self.online().iter().map(|number| self.groups[number].leader()).collect();
        assert_eq!(leaders.len(), 1, "{leaders:?}");
        leaders.into_iter().next().flatten()
    }

    /// Moves to the first millisecond of the next epoch.
    fn next_epoch(&mut self) {
        self.pass(EPOCH_MS - self.elapsed_ms % EPOCH_MS);
    }
}

#[test]
fn a_group_of_one_elects_itself() {
    assert_eq!(World::of(1).leader(), Some(node(0)));
}

#[test]
fn leaders_are_known_at_once_rest_and_share_the_epochs() {
    let mut world = World::of(4);
    let leaders: Vec<_> =
        (0..120).map(|_| (world.next_epoch(), world.leader().unwrap()).1).collect();
    assert!(leaders.windows(3).all(|three| three.iter().collect::<BTreeSet<_>>().len() == 3));
    for member in 0..4 {
        let led = leaders.iter().filter(|leader| **leader == node(member)).count();
        assert!((22..=38).contains(&led), "{member} led {led} of 120");
    }
}

#[test]
fn voters_that_return_after_the_last_round_still_elect_a_leader() {
    let mut world = World::of(4);
    world.offline.extend([0, 1, 2]);
    world.next_epoch();
    world.pass(EPOCH_MS / 2);

    world.restart(0);
    world.restart(1);
    assert_eq!(world.leader(), None, "another voter may know a leader already");
    world.pass(30_000);
    assert!(world.leader().is_some());
}

#[test]
fn the_absent_lapse_from_elections_only_and_are_back_on_contact() {
    let mut world = World::of(4);
    world.offline.extend([0, 1]);
    for _ in 0..2 {
        world.next_epoch();
        world.pass(EPOCH_MS / 2);
        assert_eq!(world.leader(), None);
    }
    world.next_epoch();
    assert!(world.leader().is_some());
    world.vote(&[2, 3], Group::remove, 0);
    assert_eq!(world.roster(2).0, [0, 1, 2, 3], "two of four are no majority");

    // A restart keeps who has lapsed, and the votes for the removal.
    for member in [2, 3] {
        let snapshot = world.groups[&member].snapshot();
        world.groups.insert(member, Group::restore(crypto(member), &snapshot).unwrap());
    }
    world.connect(2);
    world.next_epoch();
    assert!(world.leader().is_some());
    world.connect(1);
    assert!(!world.groups[&2].members()[1].lapsed);
    world.vote(&[1], Group::remove, 0);
    assert_eq!(world.roster(2).0, [1, 2, 3]);
    world.connect(0);
    assert_eq!(world.groups[&0].standing(), Standing::Ended);
}

#[test]
fn an_invitation_works_once_expires_and_admits_a_node_once() {
    let mut world = World::of(2);
    let first = world.invite(0).unwrap();
    let second = world.invite(0).unwrap();
    let refused = Standing::Refused;
    world.old.insert(9);
    assert_eq!(world.join(&first, 9, node(1)), refused(JoinRefusal::AlreadyMember));
    assert_eq!(world.join(&first, 2, node(2)), Standing::Member);
    assert_eq!(world.join(&first, 3, node(3)), refused(JoinRefusal::Used));
    assert_eq!(world.join(&first, 2, node(2)), Standing::Member, "it may have missed the answer");
    world.pass(EPOCH_MS);
    assert_eq!(world.join(&second, 3, node(3)), refused(JoinRefusal::Expired));
    assert_eq!(world.roster(1), (vec![0, 1], vec![2]));
}

#[test]
fn the_founder_alone_fills_only_the_second_seat() {
    let mut world = World::founded();
    (1..6).for_each(|member| assert_eq!(world.admit(0, member), Standing::Member));
    (2..6).for_each(|guest| world.vote(&[0], Group::promote, guest));
    world.vote(&[0], Group::remove, 1);
    world.pass(EPOCH_MS);
    assert_eq!(world.roster(1), (vec![0, 1], vec![2, 3, 4, 5]));
    world.vote(&[1], Group::promote, 3);
    assert_eq!(world.roster(5), (vec![0, 1, 3], vec![2, 4, 5]));
}

#[test]
fn no_inviter_makes_itself_a_majority() {
    for cheat in [0, 1] {
        let mut world = World::of(4);
        (10..14).for_each(|member| assert_eq!(world.admit(cheat, member), Standing::Member));
        (14..16).for_each(|member| assert_eq!(world.admit(10, member), Standing::Member));
        assert_eq!(world.roster(3), (vec![0, 1, 2, 3, 10], vec![11, 12, 13, 14, 15]));
        assert_eq!(world.invite(11).unwrap_err(), GroupError::NotAVoter);
        world.vote(&[cheat, 10], Group::remove, 3);
        world.vote(&[cheat, 10], Group::promote, 11);
        assert_eq!(world.roster(2).0, [0, 1, 2, 3, 10]);
        // Its guests go with it.
        world.vote(&[1 - cheat, 2, 3], Group::remove, cheat);
        assert_eq!(world.roster(3), (vec![1 - cheat, 2, 3, 10], vec![14, 15]));
        assert_eq!(world.groups[&12].standing(), Standing::Unlisted);
    }
}

#[test]
fn a_majority_promotes_a_guest_and_guests_elect_when_no_voter_is_left() {
    let mut world = World::of(2);
    (2..5).for_each(|member| assert_eq!(world.admit(1, member), Standing::Member));
    world.vote(&[0, 1], Group::promote, 2);
    assert_eq!(world.roster(4), (vec![0, 1, 2], vec![3, 4]));
    world.offline.extend([0, 1, 2]);
    (0..3).for_each(|_| world.next_epoch());
    assert!([Some(node(3)), Some(node(4))].contains(&world.leader()));
}

#[test]
fn only_the_founder_may_have_more_than_sixteen_guests() {
    for (inviter, refusal) in [(1, Some(JoinRefusal::TooManyGuests.into())), (0, None)] {
        let mut world = World::of(2);
        for member in 10..10 + GUESTS_PER_VOTER {
            world.admit(inviter, member);
            world.offline.insert(member);
        }
        assert_eq!(world.invite(inviter).err(), refusal);
        if refusal.is_none() {
            world.admit(inviter, 99);
            assert_eq!(world.roster(1).1.len(), 17);
        }
    }
}

#[test]
fn one_of_two_can_leave_and_join_again() {
    let mut world = World::of(2);
    world.at(0, Group::leave);
    world.pass(1_000);
    assert_eq!(world.groups[&0].standing(), Standing::Ended);
    assert_eq!((world.roster(1).0, world.groups[&1].majority()), (vec![1], 1));
    assert_eq!(world.admit(1, 0), Standing::Member);
}

#[test]
fn a_wrong_clock_is_corrected_on_the_member_that_has_it() {
    for skew_ms in [-300_000, 300_000, -86_400_000] {
        let mut world = World::of(3);
        world.skew_ms.insert(0, skew_ms);
        (0..3).for_each(|_| world.next_epoch());
        assert!(world.leader().is_some());
        let corrections = [0, 1, 2].map(|member| world.groups[&member].clock_correction_ms());
        assert_eq!(corrections, [-skew_ms, 0, 0]);
    }
}

#[test]
fn guests_tell_which_of_two_voters_has_the_wrong_clock() {
    for wrong in [0, 1] {
        let mut world = World::founded();
        (1..4).for_each(|member| assert_eq!(world.admit(0, member), Standing::Member));
        world.skew_ms.insert(wrong, -300_000);
        (0..3).for_each(|_| world.next_epoch());
        let corrections = [0, 1, 2, 3].map(|member| world.groups[&member].clock_correction_ms());
        assert_eq!(
            corrections,
            [0, 1, 2, 3].map(|number| if number == wrong { 300_000 } else { 0 })
        );
    }
}

#[test]
fn payloads_come_from_members_only_and_within_a_budget() {
    let mut world = World::of(2);
    let member = world.id(1);
    let messages: Vec<_> =
        (0..1_000).map(|_| world.at(1, |group, now| group.wrap(vec![7; 1_024], now))).collect();
    let accepted = |world: &mut World, source| {
        let verdicts = messages
            .iter()
            .map(|bytes| world.at(0, |group, now| group.receive_gossip(source, bytes, now)));
        verdicts.filter(|verdict| *verdict == Verdict::Accept).count()
    };
    assert_eq!(accepted(&mut world, NodeId([9; 32])), 0);
    let count = accepted(&mut world, member);
    assert!((400..=GOSSIP_BYTES_PER_EPOCH / 1_024).contains(&count));
    assert_eq!(world.effects(), vec![(0, Effect::Deliver(node(1), vec![7; 1_024])); count]);
    world.pass(2 * EPOCH_MS);
    assert_eq!(accepted(&mut world, member), 0, "a replay");
}

#[test]
fn a_certificate_names_who_was_counted_and_no_changed_file_verifies() {
    let mut world = World::of(3);
    world.offline.insert(0);
    (0..3).for_each(|_| world.next_epoch());
    let (_, file) = world.groups[&1].certificate(None).unwrap();
    let verified = certificate::verify(&crypto(9), &file).unwrap();
    assert_eq!(world.groups[&1].verify_election().as_ref(), Some(&verified));
    assert_eq!(
        (Some(verified.leader), verified.group),
        (world.leader(), world.groups[&1].group_id())
    );
    assert_eq!((verified.counted, verified.not_counted), (vec![node(1), node(2)], vec![node(0)]));
    for at in (0..file.len()).step_by(17) {
        let mut changed = file.clone().into_bytes();
        changed[at] = if changed[at] == b'0' { b'1' } else { b'0' };
        let changed = String::from_utf8(changed).unwrap();
        assert_eq!(certificate::verify(&crypto(9), &changed), Err(CertificateError::Format));
    }
}

#[test]
fn a_changed_snapshot_or_another_identity_is_refused() {
    let mut snapshot = World::of(2).groups[&1].snapshot();
    assert!(Group::restore(crypto(0), &snapshot).is_err());
    snapshot[40] ^= 1;
    assert!(Group::restore(crypto(1), &snapshot).is_err());
}

/// `bytes` with a few changes that follow from `seed`.
fn mutated(bytes: &[u8], seed: u32) -> Vec<u8> {
    let random = Digest::of(Domain::MessageDigest, &[&seed.to_be_bytes()]).0;
    let mut bytes = bytes.to_vec();
    for step in random.chunks(4).take(1 + seed as usize % 3) {
        let at = usize::from(u16::from_be_bytes([step[0], step[1]])) % bytes.len().max(1);
        match step[2] % 8 {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, step[3]),
            _ => bytes.get_mut(at).into_iter().for_each(|byte| *byte = step[3]),
        }
    }
    bytes
}

#[test]
fn an_invitation_survives_a_chat_and_a_damaged_one_is_never_misread() {
    let invitation = World::of(1).invite(0).unwrap();
    let text = invitation.encode();
    let (head, tail) = text.split_at(70);
    let pasted = format!(" \u{201c}{}-\r\n> \u{200b}{tail}\u{201d}.\n", head.to_uppercase());
    assert_eq!(pasted.parse(), Ok(invitation.clone()));
    assert_eq!(head.parse::<Invitation>(), Err(InvitationError::Damaged));
    assert_eq!("lnbc1".parse::<Invitation>(), Err(InvitationError::Prefix));
    let content = debal_types::codec::encode(&invitation).unwrap();
    for seed in 0..20_000 {
        let typed = String::from_utf8_lossy(&mutated(text.as_bytes(), seed)).parse::<Invitation>();
        assert!(typed.is_err() || typed == Ok(invitation.clone()), "seed {seed}");
        // With a right checksum the content's parser is reached.
        if let Ok(crafted) = with_checksum(mutated(&content, seed)).parse::<Invitation>() {
            assert_eq!(crafted.charter.check(), Ok(()));
            assert_eq!(crafted.encode().parse(), Ok(crafted));
        }
    }
}

#[test]
fn damaged_messages_from_a_member_change_no_roster() {
    let mut world = World::of(3);
    let before = world.groups[&0].roster_digest();
    let sender = world.id(1);
    let now = world.now(0);
    let ask = Message::Inventory { word: 0, ids: Default::default(), wants_inventory: true };
    let asker = world.id(0);
    let invitation = world.invite(1).unwrap();
    let newcomer = profile(5, node(5), &invitation.charter, now);
    let join = Message::Join { secret: invitation.secret, profile: newcomer.clone() };
    world.at(1, |group, now| {
        group.receive_direct(newcomer.identity, &join.encode(), now);
        group.receive_direct(asker, &ask.encode(), now);
        group.tick(Now { wall_ms: now.wall_ms + EPOCH_MS, ..now });
    });
    for (_, effect) in world.effects() {
        let (Effect::Publish(bytes) | Effect::Send(_, bytes)) = effect else { continue };
        let mut group = Group::restore(crypto(0), &world.groups[&0].snapshot()).unwrap();
        for seed in 0..300 {
            let damaged = mutated(&bytes, seed);
            group.receive_gossip(sender, &damaged, now);
            group.receive_direct(sender, &damaged, now);
        }
        // An undamaged part may have brought the genuine guest.
        let known = |member: &MemberStatus| [0, 1, 2, 5].map(node).contains(&member.node);
        assert!(group.members().iter().all(known) && group.majority() == 2);
        assert!(group.members().len() == 4 || group.roster_digest() == before);
    }
}
