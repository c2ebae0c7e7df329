//! The price of an HTLC, and the forecast that weights a cycle's score.

use super::scarcity::{change_loans, last_parties, two_routes};
use super::*;
use debal_protocol::cycles::demand::{Forecaster, ForwardCount, ForwardCounts, RoughCount};
use debal_types::NodeKey;

/// Every lender publishes a count for each of its channels.
pub(super) fn publish_counts(
    request: &mut PlanRequest,
    mut payments: impl FnMut(NodeKey, u64) -> u32,
) {
    for (member, lending) in &request.lending {
        let counts = Bounded::first_of(lending.loans().iter().map(|loan| ForwardCount {
            channel: loan.channel,
            count: RoughCount::new(payments(*member, loan.channel.0)),
        }));
        request.forward_counts.insert(*member, ForwardCounts { epoch: 1, counts });
    }
}

/// The only request is that of member 1, for `channel`.
fn requesting(world: &World, channel: u64, target_sat: Option<u64>) -> PlanRequest {
    let mut request = world.request(&[]);
    for (member, lending) in &mut request.lending {
        *lending = Lending::new(1, *member == key(1), &request.members, lending.loans().to_vec());
    }
    let open = OpenRequest { channel: ChannelId(channel), is_overdue: false, target_sat };
    request.participation.insert(key(1), Participation::new(1, false, [open]).unwrap());
    request
}

#[test]
fn a_small_gain_is_planned_only_for_a_request_or_a_target() {
    // No cycle passes channel 3.
    let channels = [(1, 2, 58), (2, 3, 58), (3, 1, 58), (4, 1, 100)];
    let world = world(&channels.map(|(one, other, percent)| (one, other, percent, 100, 100)), 4);

    let request = requesting(&world, 3, None);
    assert_eq!(world.empty_reason(&request), EmptyPlan::BelowPrice);

    assert_eq!(world.plan_loans(&requesting(&world, 2, None)).len(), 1);

    // A member lends nothing below its target.
    let mut request = requesting(&world, 0, Some(CAPACITY_SAT * 62 / 100));
    change_loans(&mut request, &[1], 0, |loan| Loan { send_sat: 0, ..loan });
    assert_eq!(world.plan_loans(&request).len(), 1);
}

#[test]
fn the_price_does_not_stop_a_correction_that_takes_many_small_cycles() {
    let world = ring(&[10, 50, 50]);
    let mut request = requesting(&world, 0, None);
    for summary in request.offers.values_mut() {
        summary.min_amount_sat = CAPACITY_SAT / 1_000;
        summary.max_amount_sat = CAPACITY_SAT / 200;
    }

    let moved_msat: u64 = world.plan_loans(&request).iter().map(Cycle::amount_msat).sum();
    assert!(moved_msat / 1_000 >= CAPACITY_SAT / 20, "{moved_msat} msat");
}

#[test]
fn the_forecast_chooses_the_route_and_the_score_names_the_busy_channel() {
    let world = two_routes([90; 2], [100; 2]);
    for (prior, forecaster) in [(Prior::Model, Forecaster::Gnn), (Prior::Fixed, Forecaster::Counts)]
    {
        for (member, channel) in [(3, 1), (4, 3)] {
            let mut request = world.request(&[]);
            publish_counts(&mut request, |sender, own| {
                if sender == key(member) && own == channel { 64 } else { 2 }
            });

            let mut planner = world.planner(1, None).with_prior(prior);
            let cycles = planner.plan_request(&request, 7, NOW_S);
            assert_eq!(last_parties(&cycles), [key(member)]);

            let scores = planner.scores(&request, &cycles, NOW_S).unwrap();
            let best_hop = usize::from(scores.scores[0].unwrap().best_hop);
            assert_eq!(cycles[0].hops[best_hop].channel, ChannelId(channel));
            assert_eq!(scores.forecaster, forecaster);
        }
    }
}

#[test]
fn a_ring_goes_to_half_whichever_way_its_payments_flow() {
    let world = ring(&[90; 5]);
    let mut request = requesting(&world, 4, None);
    let amount_msat = world.plan_loans(&request)[0].amount_msat();

    for is_clockwise in [true, false] {
        publish_counts(&mut request, |member, channel| {
            if (member == key(channel as u8 + 1)) == is_clockwise { u32::MAX } else { 0 }
        });
        let [cycle] = world.plan_loans(&request).try_into().unwrap();
        assert_eq!(cycle.amount_msat(), amount_msat);
    }
}

#[test]
fn a_guests_counts_are_ignored() {
    let world = ring(&[90; 4]);
    let mut request = world.request(&[4]);
    publish_counts(&mut request, |member, _| if member == key(4) { u32::MAX } else { 0 });
    assert_eq!(world.planner(1, None).forecast(&request).source, Forecaster::Uniform);
}
