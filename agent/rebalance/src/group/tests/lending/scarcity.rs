//! The worth of scarce sats, and the order of a plan's cycles.

use super::*;
use debal_types::NodeKey;

/// Changes the loans of `members` on one channel.
pub(super) fn change_loans(
    request: &mut PlanRequest,
    members: &[u8],
    channel: u64,
    change: impl Fn(Loan) -> Loan,
) {
    for member in members.iter().copied().map(key) {
        let mut loans = request.lending[&member].loans().to_vec();
        for loan in loans.iter_mut().filter(|loan| loan.channel.0 == channel) {
            *loan = change(*loan);
        }
        request.lending.insert(member, Lending::new(1, true, &request.members, loans));
    }
}

/// Scales a loan to another capacity, and keeps its local share.
fn scaled(loan: Loan, capacity_sat: u64) -> Loan {
    Loan { capacity_sat, local_sat: loan.local_sat * capacity_sat / loan.capacity_sat, ..loan }
}

/// Channel 0 lends 200,000 sat, which return over member 3 or member 4.
pub(super) fn two_routes(percents: [u64; 2], ppm: [u64; 2]) -> World {
    let channels = [
        (1, 2, 36, 100, 100),
        (2, 3, percents[0], ppm[0], 100),
        (3, 1, percents[0], ppm[0], 100),
        (2, 4, percents[1], ppm[1], 100),
        (4, 1, percents[1], ppm[1], 100),
    ];
    world(&channels, 4)
}

/// For each cycle: its party with the highest number.
pub(super) fn last_parties(cycles: &[Cycle]) -> Vec<NodeKey> {
    cycles.iter().filter_map(|cycle| cycle.parties.iter().map(|party| party.node).max()).collect()
}

#[test]
fn worth_is_concave_highest_at_half_and_bounded() {
    for capacity_sat in [2e4, 1e6, 5e7, 5e9] {
        let step_sat = capacity_sat / 400.0;
        let at = |step: u32| channel_worth(f64::from(step) * step_sat, capacity_sat);
        let gains: Vec<f64> = (0..400).map(|step| (at(step + 1) - at(step)) / step_sat).collect();

        assert!(gains.is_sorted_by(|earlier, later| earlier > later), "{capacity_sat}");
        assert!(gains[199] > 0.0 && gains[200] < 0.0);
        assert!(gains[0] <= worth::HIGHEST);
    }
}

#[test]
fn a_small_channel_comes_first() {
    let large_sat = 100 * CAPACITY_SAT;
    let mut world = two_routes([97, 90], [100; 2]);
    let mut request = world.request(&[]);
    for channel in [1, 2] {
        world.edges[channel].capacity_sat = large_sat;
        change_loans(&mut request, &[1, 2, 3], channel as u64, |loan| scaled(loan, large_sat));
    }
    assert_eq!(last_parties(&world.plan_loans(&request)), [key(4)]);
}

#[test]
fn a_false_capacity_or_one_ends_false_balance_gains_no_priority() {
    let world = two_routes([85, 95], [100; 2]);
    let honest = world.plan_loans(&world.request(&[]));
    assert_eq!(last_parties(&honest), [key(4)]);

    // Even both ends together cannot make a channel smaller.
    let mut request = world.request(&[]);
    for channel in [1, 2] {
        change_loans(&mut request, &[1, 2, 3], channel, |loan| scaled(loan, 400_000));
    }
    assert_eq!(world.plan_loans(&request), honest);

    for capacity_sat in [0, 1, 400_000, CAPACITY_SAT, u64::MAX] {
        let mut request = world.request(&[]);
        change_loans(&mut request, &[3], 1, |loan| Loan { capacity_sat, local_sat: 0, ..loan });
        change_loans(&mut request, &[3], 2, |loan| Loan {
            capacity_sat,
            local_sat: capacity_sat,
            ..loan
        });
        assert_eq!(world.plan_loans(&request), honest, "{capacity_sat}");
    }
}

#[test]
fn parallel_channels_count_once_each_although_one_end_hides_one() {
    let world = world(&[(1, 2, 90, 100, 100); 2], 2);
    let mut offers = world.offers(1);
    let summary = offers.get_mut(&key(2)).unwrap();
    summary.channels = Bounded::first_of(vec![summary.channels[0].clone(); 3]);

    let planner = world.planner(1, None);
    let market =
        market::Market::new(&planner, &planner.network, &offers, &BTreeSet::new(), 0, NOW_S);
    assert_eq!([0, 1].map(|arc| market.parallel_capacity_sat(arc)), [2 * CAPACITY_SAT; 2]);
}

#[test]
fn a_target_outweighs_eleven_hops_that_lose_scarce_sats() {
    let mut percents = [10; 12];
    percents[11] = 50;
    let world = ring(&percents);
    let mut request = world.request(&[]);
    for sender in 1..=12 {
        let channel = u64::from(sender) - 1;
        let lend = |send_sat, receive_sat| move |loan| Loan { send_sat, receive_sat, ..loan };
        change_loans(&mut request, &[sender], channel, lend(300_000, 0));
        change_loans(&mut request, &[sender % 12 + 1], channel, lend(0, 300_000));
    }
    assert_eq!(world.plan_loans(&request), []);

    let target_sat = Some(CAPACITY_SAT * 65 / 100);
    let open = OpenRequest { channel: ChannelId(11), is_overdue: false, target_sat };
    request.participation.insert(key(1), Participation::new(1, false, [open]).unwrap());
    // Nor may the highest demand for those sats outweigh it.
    demand::publish_counts(&mut request, |member, channel| {
        if member == key(channel as u8 + 1) { u32::MAX } else { 0 }
    });
    let [cycle] = world.plan_loans(&request).try_into().unwrap();
    assert!(cycle.hops[0].amount_msat > 299_000_000, "{cycle:?}");
}

#[test]
fn of_two_routes_that_gain_as_much_the_cheaper_is_taken() {
    for (ppm, cheaper) in [([3_000, 100], 4), ([100, 3_000], 3)] {
        // Both routes score the price of their HTLCs, and the cheaper comes first.
        let world = two_routes([85; 2], ppm);
        assert_eq!(last_parties(&world.plan_loans(&world.request(&[])))[0], key(cheaper));
    }
}

#[test]
fn a_dear_ring_is_balanced_when_nothing_better_remains() {
    let mut world = world(&[1, 2, 3].map(|node| (node, node % 3 + 1, 55, 5_000, 100)), 3);
    assert_eq!(world.lend().len(), 1);
    assert_eq!(world.percents(), [51; 3]);
}

#[test]
fn a_members_only_cycle_is_the_one_that_gains_most() {
    // The first triangle has the emptiest channel, but the second gains more as a whole.
    let channels = [(1, 2, 100), (2, 3, 55), (3, 1, 55), (1, 4, 90), (4, 5, 90), (5, 1, 90)];
    let world = world(&channels.map(|(one, other, percent)| (one, other, percent, 100, 100)), 5);
    let mut request = world.request(&[]);
    assert_eq!(last_parties(&world.plan_loans(&request)), [key(5), key(3)]);

    request.cycle_limits.insert(key(1), 1);
    assert_eq!(last_parties(&world.plan_loans(&request)), [key(5)]);
}
