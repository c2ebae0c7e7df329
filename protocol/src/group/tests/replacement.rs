//! Members that lose their identity, and those that only pretend to (G23 to G27).
//!
//! A member's number is that of its identity. Identity 10 and later ones belong to earlier nodes.

use super::*;
use crate::group::council::Council;
use crate::group::limits::{CANDIDACY_PAUSE_MS, REPLACEMENT_VALID_MS, REPLACEMENTS_PER_SEAT};
use crate::group::records::{Admission, Change, Decision, Evidence, Motion, Record};
use crate::group::replacement::{Replacement, SignedTerms, Terms};
use debal_types::Bounded;

fn proof(identity: u8, owner: u8, subject: &Digest) -> Profile {
    let signatures = (SIGNED.to_owned(), Signature::from_bytes(&[0; 64]));
    Profile::new(&crypto(identity), subject, node(owner), signatures, 0)
}

/// The terms, signed by `identity` and the node `owner`, and countersigned by `inviter`.
pub(super) fn countersigned(
    world: &World,
    terms: Terms,
    identity: u8,
    owner: u8,
    inviter: u8,
) -> Replacement {
    let group = world.groups[&0].group_id();
    let proof = proof(identity, owner, &terms.digest(&group));
    Replacement::new(&crypto(inviter), &group, SignedTerms { terms, proof })
}

impl World {
    /// The node `owner` loses its data, and joins with a new identity.
    pub(super) fn reinstall(&mut self, owner: u8, identity: u8, inviter: u8) -> Standing {
        let earlier = self.groups.iter().filter(|(_, group)| group.profile().node == node(owner));
        self.offline.extend(earlier.map(|(member, _)| *member));
        let invitation = self.invite(inviter).unwrap();
        self.join(&invitation, identity, node(owner));
        self.at(identity, |group, now| {
            if let Some(subject) = group.replacement_to_sign() {
                group.sign_replacement(proof(identity, owner, &subject), now).unwrap();
            }
        });
        self.pass(5_000);
        self.groups[&identity].standing()
    }

    fn replacement_decision(&self, observer: u8) -> Decision {
        let mut decisions = self.groups[&observer].decisions().iter();
        decisions.rfind(|decision| decision.replacement().is_some()).unwrap().clone()
    }

    /// The first `length` decisions of a member's chain.
    fn council(&self, observer: u8, length: usize) -> Council {
        let group = &self.groups[&observer];
        let mut council = Council::new(group.charter().clone());
        group.decisions().iter().take(length).for_each(|decision| council.apply(decision.clone()));
        council
    }
}

#[test]
fn one_of_two_voters_returns_and_the_roster_can_change_again() {
    let mut world = World::of(2);
    world.admit(0, 2);
    assert_eq!(world.reinstall(0, 10, 1), Standing::Member);
    assert_eq!(world.roster(2), (vec![0, 1], vec![2]), "the founder keeps its guest");
    assert_eq!(world.status(1, 2).inviter, world.id(10));
    assert!(world.groups[&10].replaced_at_ms().is_some());
    world.vote(&[10, 1], Group::promote, 2);
    assert_eq!(world.admit(10, 3), Standing::Member);
    world.restart(1);
    world.next_epoch();
    assert_eq!(world.roster(1), (vec![0, 1, 2], vec![3]));
    let (_, file) = world.groups[&1].certificate(None).unwrap();
    assert_eq!(certificate::verify(&crypto(9), &file).unwrap().counted, [0, 1, 2].map(node));

    world.connect(0);
    assert!(world.groups[&0].standing() == Standing::Ended && world.groups[&0].is_replaced());
}

#[test]
fn a_guest_returns_through_any_voter_without_a_decision_and_stays_gone_once_it_has_left() {
    let mut world = World::of(2);
    world.admit(0, 2);
    for (identity, inviter) in [(10, 1), (11, 0), (12, 1)] {
        assert_eq!(world.reinstall(2, identity, inviter), Standing::Member);
        assert_eq!(world.status(1 - inviter, 2).identity, world.id(identity));
    }
    assert_eq!((world.roster(0), world.groups[&0].decisions().len()), ((vec![0, 1], vec![2]), 2));
    world.at(12, Group::leave);
    world.deliver();
    assert_eq!(world.roster(0), (vec![0, 1], vec![]));
    assert_eq!(world.reinstall(2, 13, 0), Standing::Member);
    assert_eq!(world.groups[&13].replaced_at_ms(), None);
}

#[test]
fn a_seat_passes_on_only_with_a_majority_of_the_nodes() {
    let mut world = World::of(4);
    world.offline.extend([1, 2]);
    assert_eq!(world.reinstall(3, 10, 0), Standing::Joining);
    world.connect(1);
    assert_eq!(world.groups[&10].standing(), Standing::Member);

    let mut decision = world.replacement_decision(0);
    let before = world.council(0, 4);
    assert!(before.verify(&crypto(9), &decision));
    let approval =
        |seat| (seat, Motion::new(&crypto(seat), decision.base, decision.change).signature);
    decision.approvals = Bounded::first_of([approval(0), approval(3)]);
    assert!(!before.verify(&crypto(9), &decision), "the replaced identity counts its node twice");
}

#[test]
fn a_replacement_serves_no_other_profile_time_or_identity() {
    let mut world = World::of(3);
    let first_profile = world.groups[&2].profile().clone();
    world.reinstall(2, 10, 0);
    let first = world.replacement_decision(0);
    world.reinstall(2, 11, 0);
    let council = world.council(1, usize::MAX);
    let is_valid = |admission: Admission, replacement: Replacement| {
        let change = replacement.change(&admission);
        let approvals = [(0, Motion::new(&crypto(0), council.head(), change).signature)];
        let evidence = Evidence::Replacement { admission, replacement };
        let approvals = Bounded::first_of(approvals);
        council.verify(&crypto(9), &Decision { base: council.head(), change, evidence, approvals })
    };
    let replayed = first.replacement().unwrap().clone();
    assert!(!is_valid(first.admission().unwrap().clone(), replayed.clone()));
    let replaced = Some(world.groups[&11].profile().name());
    let signed_for = |identity: u8, owner: u8, profile: Profile, inviter: u8| {
        let terms = Terms { replaced, successor: profile.name(), signed_ms: START_MS };
        let admission = Admission::new(&crypto(inviter), &council.group, profile, 9, START_MS);
        is_valid(admission, countersigned(&world, terms, identity, owner, inviter))
    };
    let fresh = |identity, owner| profile(identity, node(owner), &council.charter, world.now(0));
    assert!(signed_for(12, 2, fresh(12, 2), 0));
    assert!(!signed_for(12, 2, fresh(12, 2), 11), "the seat invites itself");
    assert!(!signed_for(12, 7, fresh(12, 7), 0), "another node");
    assert!(!signed_for(2, 2, first_profile, 0) && !signed_for(10, 2, fresh(10, 2), 0));

    let backdated = Terms { signed_ms: 0, ..replayed.request.terms };
    let evidence = Evidence::Replacement {
        admission: first.admission().unwrap().clone(),
        replacement: countersigned(&world, backdated, 10, 2, 0),
    };
    let before = world.council(1, 3);
    assert!(before.verify(&crypto(9), &first));
    assert!(!before.verify(&crypto(9), &Decision { evidence, ..first }), "the approved time");

    world.gossip(0, &Message::Record(Record::Replacement(replayed)).encode());
    world.pass(5_000);
    assert_eq!(world.status(1, 2).identity, world.id(11));
}

#[test]
fn a_member_cannot_go_back_to_an_earlier_profile_to_outlast_its_removal() {
    let mut world = World::of(2);
    world.admit(0, 2);
    let successor = world.groups[&2].profile().name();
    world.reinstall(2, 10, 1);
    world.vote(&[0, 1], Group::promote, 2);
    let terms = Terms { replaced: None, successor, signed_ms: u64::MAX };
    let own = countersigned(&world, terms, 2, 2, 10);
    world.gossip(10, &Message::Record(Record::Replacement(own)).encode());
    world.vote(&[0, 1], Group::remove, 2);
    assert_eq!(world.roster(0), (vec![0, 1], vec![]));
}

#[test]
fn a_replacement_cannot_turn_the_votes_against_one_member_on_another() {
    let mut world = World::of(4);
    let replaced = Some(world.groups[&3].profile().name());
    world.vote(&[0, 1, 2], Group::remove, 3);
    // Member 2 even has the keys of its victim's identity.
    let successor = world.groups[&1].profile().name();
    let record = countersigned(&world, Terms { replaced, successor, signed_ms: START_MS }, 1, 2, 2);
    world.gossip(2, &Message::Record(Record::Replacement(record)).encode());
    world.pass(5_000);
    assert_eq!(world.status(0, 1).removal_votes, 0);
    assert_eq!(world.groups[&1].replaced_at_ms(), None);
}

#[test]
fn a_removed_member_does_not_regain_its_role_and_votes_on_a_removal_follow_the_node() {
    let mut world = World::of(3);
    world.vote(&[0], Group::remove, 2);
    world.reinstall(2, 10, 1);
    assert_eq!(world.status(1, 2).removal_votes, 1);
    world.vote(&[1], Group::remove, 2);
    assert_eq!(world.reinstall(2, 11, 1), Standing::Member);
    assert_eq!(world.roster(0), (vec![0, 1], vec![2]));
}

#[test]
fn a_replacement_on_the_other_side_of_a_partition_does_not_undo_a_removal() {
    // Four voters promote the newcomer by default, and three leave it a guest.
    for voters in [3, 4] {
        let mut world = World::of(voters);
        let removed = voters;
        let inviter = voters - 1;
        let majority: Vec<u8> = (0..inviter).collect();
        world.admit(0, removed);
        assert_eq!(world.status(inviter, removed).voter, voters == 4);
        world.offline.extend([inviter, removed]);
        world.vote(&majority, Group::remove, removed);
        world.offline = majority.iter().copied().collect();
        world.reinstall(removed, 10, inviter);
        majority.iter().for_each(|member| world.connect(*member));
        for member in 0..voters {
            assert_eq!(world.roster(member), ((0..voters).collect(), vec![]));
        }
    }
}

#[test]
fn after_a_repeated_replacement_a_voter_votes_but_does_not_lead_for_a_week() {
    let mut world = World::of(3);
    let leads = |world: &mut World| {
        let leaders = (0..12).map(|_| (world.next_epoch(), world.leader().unwrap()).1);
        leaders.collect::<Vec<_>>().contains(&node(2))
    };
    world.reinstall(2, 10, 0);
    assert!(leads(&mut world));
    world.reinstall(2, 11, 0);
    assert!(world.status(1, 2).barred && !leads(&mut world));
    let (_, file) = world.groups[&0].certificate(None).unwrap();
    assert_eq!(certificate::verify(&crypto(9), &file).unwrap().counted.len(), 3);
    world.elapsed_ms += CANDIDACY_PAUSE_MS;
    world.next_epoch();
    assert!(leads(&mut world));
}

#[test]
fn a_backdated_replacement_and_one_too_many_are_refused() {
    let mut world = World::of(2);
    world.skew_ms.insert(9, -2 * i64::try_from(REPLACEMENT_VALID_MS).unwrap());
    world.reinstall(1, 9, 0);
    assert_eq!(world.groups[&9].replacement_refusal(), Some(&ReplacementRefusal::Clock));
    for identity in 10..10 + REPLACEMENTS_PER_SEAT {
        assert_eq!(world.reinstall(1, identity, 0), Standing::Member);
    }
    assert_eq!(world.reinstall(1, 99, 0), Standing::Refused(JoinRefusal::AlreadyMember));
    assert_eq!(world.groups[&99].replacement_refusal(), Some(&ReplacementRefusal::TooMany));
}

#[test]
fn an_earlier_agent_is_named_while_it_is_present_and_catches_up_once_it_upgrades() {
    let mut world = World::of(2);
    world.old.insert(2);
    world.admit(0, 2);
    world.at(2, |group, now| group.set_contact("carol", &[], now));
    world.pass_epochs(2);
    world.reinstall(1, 10, 0);
    let refusal = world.groups[&10].replacement_refusal().unwrap().to_string();
    assert_eq!(refusal, "these members have not been heard from, or must upgrade first: carol");

    world.offline.insert(2);
    world.pass_epochs(3);
    assert_eq!(world.reinstall(1, 11, 0), Standing::Member);
    world.admit(0, 3);
    world.connect(2);
    assert_eq!(world.roster(2), (vec![0, 1], vec![2, 3]));
    assert_eq!(world.status(2, 1).identity, world.id(1));
    world.old.clear();
    world.restart(2);
    assert_eq!(world.status(2, 1).identity, world.id(11));
}

/// The founder forks the chain where it was alone, gives its own node a seat, and then copies an
/// honest voter's promotion and replacement onto its branch.
#[test]
fn a_copied_replacement_does_not_make_a_forged_branch_credible() {
    let mut world = World::of(2);
    let honest = world.groups[&0].decisions()[1].admission().unwrap().clone();
    world.reinstall(1, 10, 0);
    let mut forged = world.council(0, 1);
    let mut decide = |evidence: Evidence, voters: &[(u8, u8)]| {
        let change = match &evidence {
            Evidence::Replacement { admission, replacement } => replacement.change(admission),
            Evidence::Promotion(admission) => Change::Promote(admission.digest()),
            Evidence::None => unreachable!(),
        };
        let base = forged.head();
        let approve = |(seat, voter): &(u8, u8)| {
            (*seat, Motion::new(&crypto(*voter), base, change).signature)
        };
        let approvals = Bounded::first_of(voters.iter().map(approve));
        let decision = Decision { base, change, evidence, approvals };
        assert!(forged.verify(&crypto(9), &decision));
        forged.apply(decision);
    };
    let charter = world.groups[&0].charter();
    let puppet = profile(7, node(7), charter, world.now(0));
    decide(
        Evidence::Promotion(Admission::new(&crypto(0), &charter.id(), puppet, 9, START_MS)),
        &[(0, 0)],
    );
    decide(Evidence::Promotion(honest), &[(0, 0), (1, 7)]);
    decide(world.replacement_decision(0).evidence, &[(0, 0)]);
    assert!(!world.council(10, usize::MAX).merge(&crypto(10), forged.decisions, 0));
}

#[test]
fn the_addresses_of_an_invitation_outlast_a_restart() {
    let mut world = World::of(2);
    world.restart(1);
    assert_eq!(world.groups[&1].invitation_addresses(node(0)), ["a.onion:9735"]);
    assert!(world.groups[&0].invitation_addresses(node(1)).is_empty());
}
