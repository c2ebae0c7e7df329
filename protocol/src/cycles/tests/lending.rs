//! Member b lends on its channels with x and y, which its ordinary offers sell at 10 ppm.

use super::*;
use crate::cycles::lending::{Band, Lending, LendingLimits, Loan, RequestTarget};
use crate::cycles::limits::ROUNDS;
use crate::cycles::participation::{OpenRequest, Participation};
use crate::cycles::private::private_name;
use crate::cycles::refresh::RefreshCause;

const BAND: Band = Band { floor_sat: 600_000, ceiling_sat: 1_400_000 };
const GUEST: u8 = 3;

fn limits(has_request: bool) -> LendingLimits {
    let bands = [(key(X), BAND), (key(Y), BAND)].into();
    LendingLimits { trusted: [key(A)].into(), bands, has_request, ..LendingLimits::default() }
}

fn lender(leader: u8) -> Member {
    let mut lender = Pair::new().b;
    lender.lend(1, limits(true), NOW);
    lender.set_leader(Some(key(leader)));
    lender
}

/// A cycle in which b gets no price, and pays x a fee of `share_sat`.
fn loan(opener: u8, sat: u64, share_sat: u64) -> Cycle {
    let amounts = [sat + share_sat, sat, sat, sat];
    let hops = (1..).zip(amounts).map(|(id, sat)| Hop::new(ChannelId(id), sat * 1_000, 40));
    let parties =
        vec![Party::new(key(opener), 0, 0, 0), Party::new(key(B), 2, 0, share_sat * 1_000)];
    Cycle::new(hops.collect(), parties, 0, Scorer::Bounds).unwrap()
}

fn accepted(mut lender: Member, epoch: u64, cycles: &[Cycle]) -> usize {
    let plan = Plan::new(epoch, 0, cycles.iter().cloned());
    let _ = lender.handle(Input::Plan(plan, BTreeMap::new()), NOW);
    lender.in_flight().count()
}

#[test]
fn a_loan_needs_a_trusted_leader_and_trusted_parties() {
    assert_eq!(accepted(lender(A), 1, &[loan(A, 500_000, 0)]), 1);
    assert_eq!(accepted(lender(B), 1, &[loan(A, 500_000, 0)]), 1);
    assert_eq!(accepted(lender(A), 1, &[loan(GUEST, 500_000, 0)]), 0);
    assert_eq!(accepted(lender(GUEST), 1, &[loan(A, 500_000, 0)]), 0);
}

#[test]
fn one_untrusted_forwarder_prevents_a_loan_to_a_trusted_opener() {
    let Cycle { hops, parties, .. } = loan(A, 500_000, 0);
    let mut parties = parties.into_vec();
    parties.push(Party::new(key(Y), 3, 0, 0));
    let cycles = [Cycle::new(hops.into_vec(), parties, 0, Scorer::Bounds).unwrap()];

    let mut lender = lender(A);
    assert_eq!(accepted(lender.clone(), 1, &cycles), 0);

    lender.lend(1, LendingLimits { trusted: [key(A), key(Y)].into(), ..limits(true) }, NOW);
    assert_eq!(accepted(lender, 1, &cycles), 1);
}

#[test]
fn loans_end_with_their_epoch_and_with_the_offers() {
    assert_eq!(accepted(lender(A), 2, &[loan(A, 500_000, 0)]), 0);

    let mut renewed = lender(A);
    renewed.set_offers(renewed.offers().clone());
    assert_eq!(accepted(renewed, 1, &[loan(A, 500_000, 0)]), 0);
}

#[test]
fn the_cycles_of_a_plan_stay_within_the_published_loan() {
    assert_eq!(accepted(lender(A), 1, &[loan(A, 700_000, 0), loan(A, 680_000, 0)]), 2);
    assert_eq!(accepted(lender(A), 1, &[loan(A, 700_000, 0), loan(A, 680_001, 0)]), 1);
}

#[test]
fn an_old_open_cycle_reduces_a_loan_only_once() {
    let mut lender = lender(A);
    let plan = Plan::new(1, 0, [loan(A, 700_000, 0)]);
    let _ = lender.handle(Input::Plan(plan, BTreeMap::new()), NOW);

    let published = lender.lend(3, limits(true), NOW);
    assert_eq!(published.loans()[1].send_sat, 680_000);
    assert_eq!(accepted(lender.clone(), 3, &[loan(A, 680_000, 0)]), 2);
    assert_eq!(accepted(lender, 3, &[loan(A, 680_001, 0)]), 1);
}

#[test]
fn the_exposure_limits_open_cycles_and_not_those_that_have_settled() {
    let limits = || LendingLimits { exposure_sat: Some(300_000), ..limits(true) };
    let mut lender = lender(A);
    assert_eq!(lender.lend(1, limits(), NOW).loans()[1].send_sat, 300_000);
    assert_eq!(accepted(lender.clone(), 1, &[loan(A, 200_000, 0), loan(A, 100_001, 0)]), 1);

    let mut stuck = lender.clone();
    let _ = stuck.handle(Input::Plan(Plan::new(1, 0, [loan(A, 200_000, 0)]), BTreeMap::new()), NOW);
    assert_eq!(stuck.lend(3, limits(), NOW).loans()[1].send_sat, 100_000);

    let mut settled = Pair::new().node_b;
    settled.channels[1].local_sat -= 300_000;
    let _ = lender.handle(Input::Node(settled), NOW);
    let refresh = lender.refresh(1, lender.offers().clone(), limits(), false, NOW);
    assert_eq!(refresh.lending().loans()[1].send_sat, 300_000);
}

#[test]
fn a_splice_voids_the_offers_and_loans_that_were_made_before_it() {
    let mut spliced = Pair::new().node_b;
    spliced.channels[0].capacity_sat = 300_000;
    let mut lender = lender(A);
    let _ = lender.handle(Input::Node(spliced), NOW);

    assert_eq!(accepted(lender.clone(), 1, &[loan(A, 500_000, 0)]), 0);
    assert_eq!(accepted(lender.clone(), 1, &[cycle(500_000, 400, 60)]), 0);
    assert_eq!(lender.lend(2, limits(true), NOW).loans().len(), 1, "only the other channel");
}

#[test]
fn no_loan_goes_below_the_floor_after_customers_have_moved_the_balance() {
    let mut node = Pair::new().node_b;
    node.channels[1].local_sat = 1_000_000;
    let mut drained = lender(A);
    let _ = drained.handle(Input::Node(node), NOW);

    assert_eq!(accepted(drained.clone(), 1, &[loan(A, 400_000, 0)]), 1);
    assert_eq!(accepted(drained, 1, &[loan(A, 400_001, 0)]), 0);
}

#[test]
fn no_loan_goes_above_the_ceiling_after_customers_have_moved_the_balance() {
    let mut node = Pair::new().node_b;
    node.channels[0].local_sat = 1_000_000;
    let mut filled = lender(A);
    let _ = filled.handle(Input::Node(node), NOW);

    assert_eq!(accepted(filled.clone(), 1, &[loan(A, 400_000, 0)]), 1);
    assert_eq!(accepted(filled, 1, &[loan(A, 400_001, 0)]), 0);
}

#[test]
fn a_lender_pays_only_for_the_amount_that_it_has_bid_for() {
    assert_eq!(accepted(lender(A), 1, &[loan(A, 1_300_000, 200)]), 1);
    assert_eq!(accepted(lender(A), 1, &[loan(A, 1_300_000, 201)]), 0);
}

#[test]
fn a_request_of_the_whole_node_stays_open_for_three_epochs() {
    let mut lender = Pair::new().b;
    let is_open = |epoch| lender.lend(epoch, limits(epoch == 2), NOW).has_request();
    assert_eq!([1, 2, 3, 4, 5].map(is_open), [false, true, true, true, false]);
}

#[test]
fn a_later_round_is_planned_on_the_balances_after_the_earlier_ones() {
    let mut lender = Pair::new().b;
    let published = lender.lend(1, limits(true), NOW);
    let plan = Plan::new(1, 0, [loan(A, 500_000, 0)]);
    let mut leader = Leader::default();
    leader.add(key(B), lender.summary(1, 0));
    leader.planned(&plan, 0);
    leader.ended(plan.identified().next().unwrap().0, Outcome::Committed);

    let remaining = leader.remaining_loans(key(B), published);
    let [target, source] = remaining.loans() else { panic!("{remaining:?}") };
    assert_eq!([target.local_sat, target.receive_sat], [500_000, 880_000]);
    assert_eq!([source.local_sat, source.send_sat], [1_500_000, 880_000]);
}

#[test]
fn a_member_that_only_opens_declines_to_forward() {
    let mut pair = Pair::new();
    pair.b.set_offers(Offers { opens_only: true, ..pair.b.offers().clone() });
    pair.a.set_offers(Offers { opens_only: true, ..pair.a.offers().clone() });
    assert!(pair.b.participation(1).unwrap().opens_only());

    pair.plan(&[cycle(500_000, 400, 60)]);
    assert_eq!(pair.refusals(), [(key(B), Refusal::Credit)]);

    pair.b.set_offers(Offers { opens_only: false, ..pair.b.offers().clone() });
    pair.plan(&[cycle(510_000, 400, 60)]);
    assert_eq!(pair.paid.len(), 1);
}

#[test]
fn the_limit_on_rebate_fees_binds_loans_that_are_already_published() {
    for (opens_only, cycles) in [(false, 1), (true, 0)] {
        let mut lender = lender(A);
        lender.set_conditions(Conditions {
            opens_only,
            budget_msat: u64::MAX,
            ..Conditions::default()
        });
        assert_eq!(accepted(lender, 1, &[loan(A, 500_000, 0)]), cycles);
    }
}

#[test]
fn participation_keeps_its_encoding() {
    let request = OpenRequest { channel: ChannelId(7), is_overdue: true, target_sat: Some(140) };
    let participation = Participation::new(9, false, [request]).unwrap();
    let bytes = [0xff, 7, 9, 0, 1, 7, 1, 1, 140];
    assert_eq!(participation.to_payload(), bytes);
    assert_eq!(Participation::from_payload(&bytes), Some(participation));
    assert_eq!(Participation::new(9, false, []), None);
}

#[test]
fn the_extension_keeps_its_encoding() {
    let loan = Loan::new(ChannelId(7), 200, 181, Band { floor_sat: 60, ceiling_sat: 140 });
    let lending = Lending::new(9, true, &[key(A)].into(), [loan]);
    let bytes = [&[0xff, 6, 9, 1, 1][..], &[A; 8], &[1, 7, 200, 180, 120, 0]].concat();
    assert_eq!(lending.to_payload(), bytes);
    assert_eq!(Lending::from_payload(&bytes), Some(lending));
}

fn accepted_in(mut lender: Member, round: u8, cycle: &Cycle) -> bool {
    let _ = lender.handle(Input::Plan(Plan::new(1, round, [cycle.clone()]), BTreeMap::new()), NOW);
    lender.in_flight().count() == 1
}

#[test]
fn a_refresh_survives_a_withdrawal_and_renews_no_offer_or_tag() {
    let mut lender = lender(A);
    let offers = Offers { tag: Some(AmountTag::draw(6)), ..lender.offers().clone() };
    lender.set_offers(offers.clone());
    lender.withdraw_offers();
    let fresh = Offers { tag: Some(AmountTag::draw(9)), ..offers.clone() };
    let refresh = lender.refresh(1, fresh, limits(true), true, NOW);

    assert_eq!(refresh.lending().loans().len(), 2);
    assert_eq!(refresh.summary(None).tag(), offers.tag);
    let summary = lender.summary(1, 0);
    assert!(summary.credit.is_some() && summary.channels.len() == 2);
    assert!(summary.channels.iter().all(|own| own.receive.total_sat() + own.send.total_sat() == 0));
}

#[test]
fn only_a_member_that_has_refreshed_lends_in_a_fifth_round() {
    let mut lender = lender(A);
    assert!(!accepted_in(lender.clone(), ROUNDS, &loan(A, 500_000, 0)));

    lender.refresh(1, lender.offers().clone(), limits(true), true, NOW);
    assert!(accepted_in(lender.clone(), ROUNDS, &loan(A, 500_000, 0)));
    lender.set_leader(Some(key(GUEST)));
    assert!(accepted_in(lender.clone(), ROUNDS - 1, &cycle(500_000, 400, 60)));
    assert!(!accepted_in(lender, ROUNDS, &cycle(500_000, 400, 60)));
}

#[test]
fn a_new_request_or_trust_is_a_cause_for_a_refresh_and_rest_is_none() {
    let lender = lender(A);
    let cause = |limits: &LendingLimits| {
        lender.lender(1, &lender.offers().peers, NOW + 1, limits, NOW + 1).unwrap().cause
    };
    let mut limits = limits(true);
    limits.requests.insert(key(X), RequestTarget { local_sat: 1_000_000, is_operators: false });
    assert_eq!(cause(&limits), None, "x is no member");

    limits.trusted.insert(key(X));
    assert_eq!(cause(&limits), Some(RefreshCause::News));
}

#[test]
fn a_private_channel_is_published_and_planned_only_under_its_name() {
    let name = private_name("ab:0");
    let mut lender = Pair::new().b;
    let private_names = [(ChannelId(3), name)].into();
    lender.set_offers(Offers { private_names, ..lender.offers().clone() });
    lender.set_leader(Some(key(A)));

    let loans = lender.lend(1, limits(true), NOW);
    assert!(loans.loans().iter().map(|loan| loan.channel).eq([ChannelId(2), name]));
    assert!(lender.summary(1, 0).channels.iter().all(|own| own.channel != ChannelId(3)));

    let mut cycle = loan(A, 500_000, 0);
    assert!(!accepted_in(lender.clone(), 0, &cycle));
    let mut hops = cycle.hops.into_vec();
    hops[2].channel = name;
    cycle.hops = hops.try_into().unwrap();
    let _ = lender.handle(Input::Plan(Plan::new(1, 0, [cycle]), BTreeMap::new()), NOW);
    assert_eq!(lender.in_flight().next().unwrap().channels, [ChannelId(2), ChannelId(3)]);
}
