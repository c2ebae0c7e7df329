//! The leader's plan on rings that a reader can check by hand.
//!
//! It must never need a generator; random instances are in the crate's `tests`.
#![allow(clippy::unwrap_used)]

use super::*;
use debal_protocol::summary::{ChannelSummary, ForwardPolicy, Want};
use debal_protocol::{ChannelId, Epoch};

const POLICY: ForwardPolicy =
    ForwardPolicy { base_msat: 0, ppm: 0, min_msat: Msat(1), max_msat: Msat::MAX, disabled: false };

fn plan_cycles(summaries: &[(NodeId, Summary)], limits: &PlanLimits) -> Vec<CyclePlan> {
    plan(summaries, limits).cycles
}

fn node(number: u8) -> NodeId {
    NodeId([number; 32])
}

fn end(channel: u64, peer: u8, want: Want, send: u64, receive: u64) -> ChannelSummary {
    ChannelSummary {
        channel: ChannelId(channel),
        peer: node(peer),
        capacity_msat: Msat(10_000_000),
        ratio_bucket: 0,
        want,
        send_msat: Msat(send),
        receive_msat: Msat(receive),
        urgency: if want == Want::Nothing { 0 } else { 255 },
        price_ppm: if want == Want::Nothing { 50 } else { 0 },
        policy: POLICY,
    }
}

fn summary(channels: Vec<ChannelSummary>) -> Summary {
    let channels = Bounded::try_from(channels).unwrap();
    Summary { seq: 1, epoch: Epoch(1), bits: 4, requests: true, channels }
}

/// Channel i runs from node i to the next one and is too full on node i's side.
fn ring(count: u8, amount: u64) -> Vec<(NodeId, Summary)> {
    let before = |index: u8| if index == 0 { count - 1 } else { index - 1 };
    let nodes = (0..count).map(|index| {
        let (next, previous) = ((index + 1) % count, before(index));
        let mut ends = vec![
            end(u64::from(index) + 1, next, Want::Send, amount, 0),
            end(u64::from(previous) + 1, previous, Want::Receive, 0, amount),
        ];
        ends.sort_by_key(|end| end.channel);
        (node(index), summary(ends))
    });
    nodes.collect()
}

#[test]
fn a_ring_of_surpluses_becomes_one_cycle_of_the_whole_amount() {
    let plan = plan_cycles(&ring(4, 3_000_000), &PlanLimits::default());
    assert_eq!(plan.len(), 1);
    let cycle = plan.first().unwrap();
    assert_eq!(cycle.hops.len(), 4);
    assert!(cycle.hops.iter().all(|hop| hop.amount_msat == Msat(3_000_000)));
}

#[test]
fn a_hop_one_end_does_not_offer_is_never_planned() {
    let mut summaries = ring(3, 3_000_000);
    let (_, last) = summaries.pop().unwrap();
    let channels = last.channels.iter().map(|end| ChannelSummary { receive_msat: Msat(0), ..*end });
    summaries.push((node(2), summary(channels.collect())));
    assert_eq!(plan_cycles(&summaries, &PlanLimits::default()), []);
}

#[test]
fn a_lender_earns_its_price_and_the_cycle_nets_to_zero() {
    let mut summaries = ring(3, 3_000_000);
    // Node 2 lends on both of its hops.
    let (_, last) = summaries.pop().unwrap();
    let lends = last.channels.iter().map(|end| ChannelSummary {
        want: Want::Nothing,
        urgency: 0,
        price_ppm: 50,
        ..*end
    });
    summaries.push((node(2), summary(lends.collect())));
    let plan = plan_cycles(&summaries, &PlanLimits::default());
    let cycle = plan.first().unwrap();
    let gain = |party: NodeId| {
        let hops = cycle.hops.iter();
        hops.fold(0i64, |sum, hop| {
            let amount = i64::try_from(hop.amount_msat.0).unwrap();
            sum + if hop.payee == party { amount } else { 0 }
                - if hop.payer == party { amount } else { 0 }
        })
    };
    assert_eq!(gain(node(2)), 300);
    assert_eq!(gain(node(0)) + gain(node(1)) + gain(node(2)), 0);
    assert!(cycle.hops.iter().all(|hop| hop.amount_msat <= Msat(3_000_000)));
}

#[test]
fn nobody_pays_more_than_its_urgency_is_worth() {
    let mut summaries = ring(3, 3_000_000);
    // Node 2 lends dearly: what the others gain by 4 ppm a step of urgency must cover it.
    let lends = |price_ppm| {
        let (_, last) = ring(3, 3_000_000).pop().unwrap();
        let idle = |end: &ChannelSummary| ChannelSummary {
            want: Want::Nothing,
            urgency: 0,
            price_ppm,
            ..*end
        };
        summary(last.channels.iter().map(idle).collect())
    };
    summaries[2].1 = lends(1_900);
    let plan = plan_cycles(&summaries, &PlanLimits::default());
    let hops = &plan.first().unwrap().hops;
    for party in [node(0), node(1)] {
        let paid: u64 = hops.iter().filter(|h| h.payer == party).map(|h| h.amount_msat.0).sum();
        let got: u64 = hops.iter().filter(|h| h.payee == party).map(|h| h.amount_msat.0).sum();
        // Three million msat at 1,020 ppm: 3,060 msat for each channel end that gains.
        assert!(paid - got <= 2 * 3_060, "{} for {party:?}", paid - got);
    }
    summaries[2].1 = lends(2_100);
    assert_eq!(plan_cycles(&summaries, &PlanLimits::default()), [], "dearer than it is worth");
}

#[test]
fn amounts_below_the_minimum_are_left_alone() {
    assert_eq!(plan_cycles(&ring(3, 999_999), &PlanLimits::default()), []);
}

#[test]
fn a_plan_proves_itself_and_every_change_of_it_is_refused() {
    let mut summaries = ring(5, 3_000_000);
    summaries.extend(ring(4, 2_000_000).into_iter().map(|(NodeId(name), summary)| {
        let far = |NodeId(name): NodeId| NodeId([name[0] + 100; 32]);
        let moved = |end: &ChannelSummary| ChannelSummary {
            channel: ChannelId(end.channel.0 + 100),
            peer: far(end.peer),
            ..*end
        };
        let channels = summary.channels.iter().map(moved).collect();
        (far(NodeId(name)), self::summary(channels))
    }));
    let good = plan(&summaries, &PlanLimits::default());
    assert_eq!(good.cycles.len(), 2);
    assert_eq!(check_plan(&summaries, &good), Ok(0), "both rings are the optimum");
    let mut backwards = summaries.clone();
    backwards.reverse();
    assert_eq!(check_plan(&backwards, &good), Ok(0), "in whatever order summaries come");
    let fewer = LeaderPlan { cycles: good.cycles[..1].to_vec(), ..good.clone() };
    assert!(matches!(check_plan(&summaries, &fewer), Err(ClaimError::Value { .. })));
    let more = LeaderPlan { bound: good.bound - 1, ..good.clone() };
    assert!(matches!(check_plan(&summaries, &more), Err(ClaimError::Bound { .. })));
    let mut priced = good.clone();
    priced.potentials[0].1 += 50_000;
    assert!(matches!(check_plan(&summaries, &priced), Err(ClaimError::Bound { .. })));
    let nobody = LeaderPlan { potentials: good.potentials[1..].to_vec(), ..good.clone() };
    assert!(matches!(check_plan(&summaries, &nobody), Err(ClaimError::Certificate(_))));
    let older = &ring(5, 2_999_999);
    assert!(check_plan(older, &good).is_err(), "other summaries, another claim");
}

#[test]
fn a_plan_with_room_for_less_claims_less_and_still_proves_itself() {
    let limits = |max_hops_in_all| PlanLimits { max_hops_in_all, ..PlanLimits::default() };
    let summaries = ring(4, 3_000_000);
    let whole = plan(&summaries, &limits(4));
    assert_eq!((whole.cycles.len(), whole.value), (1, whole.bound));
    let none = plan(&summaries, &limits(3));
    assert_eq!((none.cycles.len(), none.value, none.bound), (0, 0, whole.bound));
    assert_eq!(check_plan(&summaries, &none), Ok(whole.bound));
    let fallback = nothing(&Published::of(&summaries));
    assert_eq!(check_plan(&summaries, &fallback), Ok(fallback.bound));
}

#[test]
fn an_end_that_contradicts_itself_spoils_nobody_elses_plan() {
    let mut summaries = ring(4, 3_000_000);
    let own_peer = end(900, 200, Want::Send, u64::MAX, u64::MAX);
    let (one, other) = (node(200), node(201));
    summaries.push((one, summary(vec![own_peer])));
    let greedy = |peer| end(901, peer, Want::Send, u64::MAX, u64::MAX);
    summaries.push((other, summary(vec![greedy(202)])));
    summaries.push((node(202), summary(vec![greedy(201)])));
    assert_eq!(plan_cycles(&summaries, &PlanLimits::default()).len(), 1);
}

/// Plans a ring for members of these caps.
fn among(members: &MemberCaps, amount: u64, cooling: &[CyclePlan]) -> Vec<CyclePlan> {
    plan_among(&ring(4, amount), &PlanLimits::default(), members, cooling).cycles
}

#[test]
fn a_large_amount_moves_in_equal_cycles_that_members_take() {
    let usual = MemberCaps::default();
    let amounts = |cycles: Vec<CyclePlan>| {
        cycles.iter().map(|cycle| cycle.hops[0].amount_msat.0).collect::<Vec<u64>>()
    };
    let (whole, more) = (usual.cycle_msat, usual.cycle_msat + 2_000_000);
    assert_eq!(amounts(among(&usual, whole, &[])), [whole]);
    assert_eq!(amounts(among(&usual, more, &[])), [more / 2; 2]);
    // Nobody has more than that at stake with one peer.
    assert_eq!(amounts(among(&usual, 9 * whole, &[])), [whole; 2]);
}

#[test]
fn no_member_is_in_more_cycles_than_it_takes() {
    let members = MemberCaps { cycle_msat: 1_000_000, cycles: 3, ..MemberCaps::default() };
    assert_eq!(among(&members, 5_000_000, &[]).len(), 3);
    let leader = Some((node(2), 2));
    assert_eq!(among(&MemberCaps { leader, ..members }, 5_000_000, &[]).len(), 2);
}

#[test]
fn what_a_cycle_has_moved_is_not_planned_straight_back() {
    let there = among(&MemberCaps::default(), 3_000_000, &[]);
    // The same ring with every wish turned round.
    let turned = |(node, summary): (NodeId, Summary)| {
        let end = |end: &ChannelSummary| ChannelSummary {
            want: if end.want == Want::Send { Want::Receive } else { Want::Send },
            send_msat: end.receive_msat,
            receive_msat: end.send_msat,
            ..*end
        };
        (node, self::summary(summary.channels.iter().map(end).collect()))
    };
    let back: Vec<(NodeId, Summary)> = ring(4, 3_000_000).into_iter().map(turned).collect();
    let plan = |cooling| {
        plan_among(&back, &PlanLimits::default(), &MemberCaps::default(), cooling).cycles.len()
    };
    assert_eq!((plan(&[]), plan(&there)), (1, 0));
    assert_eq!(among(&MemberCaps::default(), 3_000_000, &there).len(), 1, "the same way again");
}

#[test]
fn no_member_pays_more_than_a_plan_may_cost_it() {
    let mut summaries = ring(3, 3_000_000);
    let (_, last) = summaries.pop().unwrap();
    let lends = last.channels.iter().map(|end| ChannelSummary {
        want: Want::Nothing,
        urgency: 0,
        price_ppm: 50,
        ..*end
    });
    summaries.push((node(2), summary(lends.collect())));
    // The lender's 300 msat are shared by two.
    let plan = |fees_msat| {
        let members = MemberCaps { fees_msat, ..MemberCaps::default() };
        plan_among(&summaries, &PlanLimits::default(), &members, &[]).cycles.len()
    };
    assert_eq!((plan(150), plan(149)), (1, 0));
}
