//! Member b is in two groups, and makes the same offers in both.

use super::*;
use debal_crypto::Digest;

const OLD: Digest = Digest([1; 32]);
const YOUNG: Digest = Digest([2; 32]);

fn in_two_groups(budget_msat: u64) -> Member {
    let mut member = Pair::new().b;
    let offers = member.offers().clone();
    member.set_offers(Offers::default());
    member.set_conditions(Conditions {
        budget_msat,
        has_several_groups: true,
        ..Conditions::default()
    });

    for group in [OLD, YOUNG] {
        member.in_group(group, |member| member.set_offers(offers.clone()));
    }
    member
}

/// Plans a cycle that costs b 10 sat.
fn plan(member: &mut Member, group: Digest, epoch: u64, sat: u64) -> CycleId {
    let plan = Plan::new(epoch, 0, [cycle(sat, 400, 20)]);
    let (id, _) = plan.identified().next().unwrap();
    let _ = member.in_group(group, |member| member.handle(Input::Plan(plan, BTreeMap::new()), NOW));
    id
}

fn request(member: &mut Member, group: Digest, id: CycleId) -> Step {
    member
        .in_group(group, |member| member.handle(Input::Message(key(A), Message::Request(id)), NOW))
}

fn refusal(member: &mut Member, group: Digest, id: CycleId) -> Option<Refusal> {
    match request(member, group, id).effects[..] {
        [Effect::Send(_, Message::Refuse(_, reason))] => Some(reason),
        [Effect::Send(_, Message::Consent(_))] => None,
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn budget_offers_and_amounts_are_counted_once() {
    let second = |budget_msat, sat| {
        let mut member = in_two_groups(budget_msat);
        plan(&mut member, OLD, 900, 400_000);
        let id = plan(&mut member, YOUNG, 1, sat);
        refusal(&mut member, YOUNG, id)
    };

    assert_eq!(second(20_000, 300_000), None);
    assert_eq!(second(19_999, 300_000), Some(Refusal::Budget));
    assert_eq!(second(20_000, 700_000), Some(Refusal::Amount));
    assert_eq!(second(20_000, 400_000), Some(Refusal::DuplicateAmount));
}

#[test]
fn another_groups_epochs_and_its_end_leave_a_plan_alone() {
    let mut member = in_two_groups(20_000);
    let accepted = plan(&mut member, YOUNG, 1, 300_000);
    let too_large = plan(&mut member, YOUNG, 1, 900_000);
    plan(&mut member, OLD, 900, 400_000);
    member.leave_group(OLD);

    assert_eq!(member.in_flight().count(), 1);
    assert_eq!(refusal(&mut member, YOUNG, accepted), None);
    assert_eq!(refusal(&mut member, YOUNG, too_large), Some(Refusal::Amount));
}

#[test]
fn a_cycle_is_answered_only_in_its_group_also_after_a_restart() {
    let mut member = in_two_groups(20_000);
    let id = plan(&mut member, YOUNG, 1, 300_000);
    assert_eq!(request(&mut member, OLD, id).effects, []);

    let journal = request(&mut member, YOUNG, id).records;
    for records in [journal, vec![member.snapshot()]] {
        let stored =
            records.iter().map(|record| Record::decode(&record.encode().unwrap()).unwrap());
        let mut restarted = Member::new(key(B), CreditLimits::default(), stored);

        assert_eq!(restarted.group_of(id), Some(YOUNG));
        assert_eq!(request(&mut restarted, OLD, id).effects, []);
        assert_eq!(refusal(&mut restarted, YOUNG, id), None);
    }
}

#[test]
fn a_single_group_journals_no_group_id() {
    let mut member = in_two_groups(0);
    member.set_conditions(Conditions { budget_msat: 20_000, ..Conditions::default() });
    let id = plan(&mut member, OLD, 1, 300_000);

    let records = request(&mut member, OLD, id).records;
    assert!(matches!(records[..], [Record(state::Change::Opened(_))]));
    assert!(matches!(member.snapshot(), Record(state::Change::FullSnapshot(..))));
}

#[test]
fn a_summary_names_only_its_own_groups_debtors_and_counts_all_debts() {
    let mut creditor = Pair::committed(400).a;
    let mut credit = |group, partner| {
        creditor.in_group(group, |member| {
            member.set_offers(Offers { roster: Some([key(partner)].into()), ..Offers::default() });
            member.summary(1, 0).credit.unwrap()
        })
    };

    assert_eq!(credit(OLD, B).reduced[..], [(key(B), 1_550)]);
    assert_eq!(credit(YOUNG, X).reduced[..], []);
    assert_eq!(credit(YOUNG, X).total_sat, 9_550);
}
