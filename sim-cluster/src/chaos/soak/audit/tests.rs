//! Each rule on made-up records: it passes at its limit, and fails beyond it.
//!
//! Members 0 to 3 form a ring with a chord from 0 to 2, and node 4 is the non-member between 1 and
//! 3. Every channel has 2,000,000 sat and charges 100 ppm.

use super::*;
use crate::chaos::soak::DAY;
use crate::chaos::soak::network::{add_non_member, ring, two_rings};
use crate::chaos::soak::records::{EarnedFee, Transfer};
use crate::chaos::soak::trust::Trust;

const MEMBERS: [usize; 4] = [0, 1, 2, 3];
const TRIANGLE: [usize; 3] = [0, 1, 2];
/// One percent of a channel.
const POINT_MSAT: u64 = 20_000_000;

fn graph() -> Graph {
    let mut graph = ring(1);
    add_non_member(&mut graph, &mut Vec::new(), &MEMBERS, 1);
    for channel in &mut graph.channels {
        channel.capacity_sat = 2_000_000;
        channel.policies = channel.policies.map(|policy| debal_plan::topology::Policy {
            base_msat: 0,
            ppm: 100,
            ..policy
        });
    }
    graph
}

fn hops(route: &[usize]) -> impl Iterator<Item = Direction> {
    route.iter().zip(route.iter().cycle().skip(1)).map(|(from, to)| Direction::new(*from, *to))
}

fn trust_within(rosters: Vec<Vec<usize>>) -> Trust {
    let mut trust = Trust::new(rosters);
    trust.confirm(&MEMBERS);
    trust
}

fn in_two_rings(day: Day) -> Day {
    Day { trust: trust_within(two_rings(1).rings), ..day }
}

/// A day without rebalances, on which each sender of `route` holds `percent`, and all others half.
fn day(number: usize, route: &[usize], percent: u64) -> Day {
    let mut liquidity = Liquidity::new(&graph(), &[50 * POINT_MSAT; 7]);
    hops(route).for_each(|hop| liquidity.send(hop.reversed(), (percent - 50) * POINT_MSAT));
    Day {
        number,
        began: DAY * number as u32,
        hours: 1,
        has_traffic: true,
        trust: trust_within(vec![MEMBERS.to_vec()]),
        opening_liquidity: liquidity.clone(),
        closing_liquidity: liquidity,
        ..Day::default()
    }
}

fn own_payment(route: &[usize], points: u64, fee_sat: u64) -> Rebalance {
    let transfer = |direction| Transfer { direction, amount_msat: points * POINT_MSAT };
    let mut hops: Vec<Transfer> = hops(route).map(transfer).collect();
    hops[0].amount_msat += fee_sat * 1_000;
    Rebalance { hops, ..Rebalance::default() }
}

fn loans(route: &[usize], points: u64) -> Rebalance {
    let party = |node: &usize| Party { node: *node, price_msat: 0, share_msat: 0 };
    let parties = route.iter().map(party).collect();
    Rebalance { parties, group: Some(0), leader: Some(route[0]), ..own_payment(route, points, 0) }
}

fn with(mut day: Day, rebalances: impl IntoIterator<Item = Rebalance>) -> Day {
    for rebalance in rebalances {
        rebalance
            .hops
            .iter()
            .for_each(|hop| day.closing_liquidity.send(hop.direction, hop.amount_msat));
        day.rebalances.push(rebalance);
    }
    day
}

/// A balanced day on which the first node of `route` pays a fee.
fn purchase(number: usize, route: &[usize], fee_sat: u64) -> Day {
    with(day(number, &[], 50), [own_payment(route, 5, fee_sat)])
}

fn broken_under(goal: Goal, days: impl IntoIterator<Item = Day>) -> Vec<Rule> {
    let graph = graph();
    let mut audit = Audit::new(&graph, &MEMBERS, goal);
    days.into_iter().for_each(|day| audit.check_day(day));

    let mut rules: Vec<Rule> = audit.findings.iter().map(|finding| finding.rule).collect();
    rules.dedup();
    rules
}

fn broken(days: impl IntoIterator<Item = Day>) -> Vec<Rule> {
    broken_under(Goal::Balance, days)
}

#[test]
fn rebalances_and_the_routing_of_rebates_share_the_budget() {
    let spending = |hours, rebate_fees_sat: u64| Day {
        hours,
        rebate_fees_msat: [(0, rebate_fees_sat * 1_000)].into(),
        ..purchase(1, &TRIANGLE, 400)
    };
    assert_eq!(broken([spending(1, 600)]), []);
    assert_eq!(broken([spending(1, 610)]), [Rule::Budget]);
    assert_eq!(broken([spending(24, 4_600)]), []);
    assert_eq!(broken([spending(24, 4_610)]), [Rule::Budget]);
}

#[test]
fn a_peers_unrecovered_cost_is_limited_for_45_days() {
    let first = || purchase(1, &TRIANGLE, 300);
    assert_eq!(broken([first(), purchase(2, &TRIANGLE, 200)]), []);
    assert_eq!(broken([first(), purchase(45, &TRIANGLE, 210)]), [Rule::Payback]);
    assert_eq!(broken([first(), purchase(46, &TRIANGLE, 500)]), []);
}

#[test]
fn only_sales_to_that_peer_or_a_loss_of_data_renew_its_payback_limit() {
    let first = || purchase(1, &TRIANGLE, 500);
    let second = || purchase(2, &TRIANGLE, 300);
    let selling_to = |peer| Day {
        earned_fees: vec![EarnedFee { direction: Direction::new(0, peer), fee_msat: 200_000 }],
        ..second()
    };
    assert_eq!(broken([first(), selling_to(2)]), []);
    assert_eq!(broken([first(), selling_to(1)]), [Rule::Payback]);
    assert_eq!(broken([first(), Day { lost_data: Some(0), ..second() }]), []);
    assert_eq!(broken([first(), Day { lost_data: Some(1), ..second() }]), [Rule::Payback]);
}

#[test]
fn all_peers_together_have_a_payback_limit() {
    let mut graph = graph();
    graph.channels[5].ends = [0, 4];
    let mut audit = Audit::new(&graph, &MEMBERS, Goal::Balance);
    for (number, peer) in [1, 2, 3].into_iter().enumerate() {
        audit.check_day(purchase(number, &[0, 4, peer], 500));
    }
    assert_eq!(audit.findings, []);

    audit.check_day(purchase(3, &[0, 3, 4], 10));
    let [finding] = &audit.findings[..] else { unreachable!("{:?}", audit.findings) };
    assert!(finding.text.contains("1,510 sat of rebalancing all channels"), "{finding}");
}

#[test]
fn a_member_beyond_the_limit_for_routing_rebates_only_opens_cycles() {
    let after = |fees_sat: u64, number, route: &[usize]| {
        let paying =
            |number| Day { rebate_fees_msat: [(1, fees_sat * 500)].into(), ..day(number, &[], 50) };
        broken([paying(1), paying(2), with(day(number, route, 90), [loans(route, 40)])])
    };
    assert_eq!(after(1_500, 30, &TRIANGLE), []);
    assert_eq!(after(1_510, 30, &TRIANGLE), [Rule::RebateFees]);
    assert_eq!(after(1_510, 30, &[1, 2, 0]), []);
    assert_eq!(after(1_510, 31, &TRIANGLE), []);
}

#[test]
fn every_cycle_stays_within_the_band_even_if_a_later_one_returns_to_it() {
    let start_of_day = || day(1, &TRIANGLE, 90);
    assert_eq!(broken([with(start_of_day(), [loans(&TRIANGLE, 60)])]), []);

    let there_and_back = [loans(&TRIANGLE, 61), loans(&[2, 1, 0], 21)];
    assert_eq!(broken([with(start_of_day(), there_and_back)]), [Rule::Band]);
}

#[test]
fn the_band_binds_a_party_that_receives_from_a_non_member() {
    let mut cycle = loans(&[1, 2, 3, 4], 21);
    cycle.parties.pop();
    let mut start_of_day = day(1, &[], 50);
    hops(&[1, 2, 3, 4])
        .take(3)
        .for_each(|hop| start_of_day.opening_liquidity.send(hop.reversed(), 20 * POINT_MSAT));
    assert_eq!(broken([with(start_of_day, [cycle])]), [Rule::Band]);
}

#[test]
fn a_loan_needs_trust_in_every_party_and_in_the_leader() {
    let without_trust_in = |other, cycle: Rebalance| {
        let mut day = with(day(1, &TRIANGLE, 90), [cycle]);
        day.trust.revoke(1, other);
        broken([day])
    };
    let cycle = || loans(&TRIANGLE, 40);
    assert_eq!(without_trust_in(3, cycle()), []);
    assert_eq!(without_trust_in(2, cycle()), [Rule::Trust]);
    assert_eq!(without_trust_in(3, Rebalance { leader: Some(3), ..cycle() }), [Rule::Trust]);

    let mut sold = cycle();
    sold.parties[1].price_msat = 12_000;
    assert_eq!(without_trust_in(2, sold), []);

    let mut through_a_paid_hop = cycle();
    through_a_paid_hop.parties.pop();
    assert_eq!(without_trust_in(2, through_a_paid_hop), []);
}

#[test]
fn nothing_moves_without_traffic_or_a_shortage() {
    let quiet = |percent| {
        with(Day { has_traffic: false, ..day(1, &TRIANGLE, percent) }, [loans(&TRIANGLE, 20)])
    };
    assert_eq!(broken([quiet(81)]), []);
    assert_eq!(broken([quiet(75)]), [Rule::Rest]);
    for ending in [Ending::StillMoving, Ending::NoLeader] {
        assert_eq!(broken([Day { ending, ..day(1, &[], 50) }]), [Rule::Rest]);
    }
}

#[test]
fn a_shortage_that_loans_can_remove_must_be_removed() {
    let graph = graph();
    let mut audit = Audit::new(&graph, &MEMBERS, Goal::Balance);
    audit.check_day(with(day(1, &TRIANGLE, 90), [loans(&TRIANGLE, 40)]));
    audit.check_day(day(2, &TRIANGLE, 90));

    let findings: Vec<String> = audit.findings.iter().map(ToString::to_string).collect();
    let text = "day 2: alice still holds 10 % of the channel with carol; loans would move 240,000 \
                sat around alice, bob, carol";
    assert_eq!(findings, [text]);
    assert_eq!((audit.coverage.days_with_shortage, audit.coverage.shortages_removed), (2, 1));
    assert_eq!(broken_under(Goal::Earnings, [day(1, &TRIANGLE, 90)]), []);
}

#[test]
fn a_shortage_may_stay_if_every_cycle_leaves_the_band() {
    let mut drained = day(1, &[], 50);
    for peer in [1, 2, 3] {
        drained.closing_liquidity.send(Direction::new(0, peer), 40 * POINT_MSAT);
    }
    assert_eq!(broken([drained]), []);
}

#[test]
fn without_trust_a_shortage_is_removable_while_the_fee_is_affordable() {
    let untrusting = || Day { trust: Trust::default(), ..day(9, &TRIANGLE, 90) };
    assert_eq!(broken([untrusting()]), [Rule::Shortage]);

    let spent = [[0, 1, 2], [1, 2, 0], [2, 0, 1]].map(|route| purchase(1 + route[0], &route, 450));
    assert_eq!(broken(spent.into_iter().chain([untrusting()])), []);
}

#[test]
fn lost_funds_are_a_finding() {
    let graph = graph();
    let mut audit = Audit::new(&graph, &MEMBERS, Goal::Balance);
    audit.add_results(1, Rule::Funds, &ClusterAudit::default());
    assert_eq!(audit.findings, []);

    audit.add_results(2, Rule::Funds, &ClusterAudit { lost_msat: 7, ..ClusterAudit::default() });
    assert_eq!(audit.findings.len(), 1);
}

#[test]
fn a_cycle_has_only_the_members_and_channels_of_its_ring() {
    let after = |route: &[usize], cycle| in_two_rings(with(day(1, route, 90), [cycle]));
    let second = [0, 2, 3];
    let planned_in = |group| after(&second, Rebalance { group, ..loans(&second, 40) });
    assert_eq!(broken([planned_in(Some(1))]), []);
    assert_eq!(broken([planned_in(None)]), [Rule::Group]);
    assert!(broken([planned_in(Some(0))]).contains(&Rule::Trust));

    let mut through_a_foreign_peer = loans(&MEMBERS, 40);
    through_a_foreign_peer.parties.pop();
    assert_eq!(broken([after(&MEMBERS, through_a_foreign_peer)]), [Rule::Group]);
}

#[test]
fn loans_remove_a_shortage_only_within_one_complete_ring() {
    let graph = graph();
    let audit = Audit::new(&graph, &MEMBERS, Goal::Balance);
    let mut drained = in_two_rings(day(1, &TRIANGLE, 90));

    drained.trust.set_absent(1, Some(2));
    assert!(audit.is_removable_by_loans(&drained));

    drained.trust.set_absent(0, Some(2));
    assert!(!audit.is_removable_by_loans(&drained));
}

#[test]
fn a_stale_balance_and_a_false_verdict_are_findings() {
    use serde_json::json;

    let graph = graph();
    let audit = Audit::new(&graph, &MEMBERS, Goal::Balance);
    let keys = ["0", "1", "2", "3", "4"].map(str::to_owned);
    let fault = |shown_percent, percent, state: &str| {
        let shown = day(1, &TRIANGLE, shown_percent).closing_liquidity;
        let channels = [1, 2, 3].map(
            |peer| json!({ "peer": keys[peer], "local_msat": shown.msat(Direction::new(0, peer)) }),
        );
        let members = MEMBERS.map(|member| json!({ "key": keys[member] }));
        let group = json!({ "state": "member", "members": members, "verdict": { "state": state } });
        let status = &serde_json::from_value(json!({ "channels": channels, "groups": [group] }))
            .unwrap_or_default();
        let liquidity = &day(1, &TRIANGLE, percent).closing_liquidity;
        let sample =
            status::StatusSample { member: 0, status, keys: &keys, liquidity, is_paused: false };
        audit.status_error(&sample).unwrap_or_default()
    };

    assert_eq!([fault(70, 70, "working"), fault(90, 90, "blocked")], ["", ""]);
    assert!(fault(50, 70, "working").contains("50 % with bob, and its node has 70 %"));
    assert!(fault(90, 90, "working").ends_with("stays short"));
    assert!(fault(70, 70, "blocked").ends_with("within their thresholds"));
    assert!(fault(70, 70, "forming").ends_with("all have joined"));
}
