//! The demand model on recorded histories.

use super::*;
use crate::learn::HOUR_S;

const NOW_S: i64 = 100 * DAY_S;
const CAPACITY_SAT: u64 = 10_000_000;

fn sale(at_s: i64, sat: u64, ppm: u64) -> Forward {
    Forward { at_s, amount_msat: sat * 1_000, fee_msat: sat * ppm / 1_000 }
}

fn sample(at_s: i64, local_sat: u64, active: bool) -> Sample {
    Sample { at_s, outbound_msat: local_sat * 1_000, active }
}

/// 100,000 sat every six hours, from one day to another.
fn steady(days: std::ops::Range<i64>) -> Vec<Forward> {
    let times_s = (days.start * DAY_S..days.end * DAY_S).step_by(6 * HOUR_S as usize);
    times_s.map(|at_s| sale(at_s, 100_000, 500)).collect()
}

fn state(local_sat: u64, opened_day: i64) -> ChannelState {
    let mut state = ChannelState::new(1, CAPACITY_SAT, local_sat);
    state.reserve_sat = CAPACITY_SAT / 100;
    state.opened_s = Some(opened_day * DAY_S);
    state
}

fn estimate(state: ChannelState, records: Records) -> ChannelDemand {
    let history = RecordedHistory { channels: [(1, records)].into(), failures_from_s: 0 };
    let Ok(node) = DemandModel::default().estimate(&[state], &history, NOW_S);
    node.channel(1).unwrap().clone()
}

#[track_caller]
fn assert_near(sat_per_day: f64, expected: f64) {
    assert!((0.7..1.3).contains(&(sat_per_day / expected)), "{sat_per_day} for {expected}");
}

#[test]
fn a_channel_that_has_sold_out_to_its_reserve_keeps_its_demand() {
    let records = Records { outgoing: steady(60..80), ..Records::default() };
    let demand = estimate(state(101_000, 60), records);
    assert_near(demand.outgoing.proven_sat_per_day, 400_000.0);
    assert!((19.0..21.0).contains(&demand.stocked_days), "{}", demand.stocked_days);
}

#[test]
fn one_old_day_of_sales_stays_doubtful_until_more_than_dust_is_sold() {
    let is_doubtful = |days, later_sat| {
        let mut outgoing = steady(days);
        outgoing.push(sale(NOW_S - HOUR_S, later_sat, 500));
        estimate(state(101_000, 60), Records { outgoing, ..Records::default() }).sold_once_long_ago
    };
    assert!(is_doubtful(60..61, 10));
    assert!(!is_doubtful(60..61, 50_000) && !is_doubtful(60..62, 10) && !is_doubtful(95..96, 10));
}

#[test]
fn time_in_stock_without_sales_lowers_demand_unless_the_channel_was_unusable() {
    let demand = |active| {
        let samples = vec![sample(80 * DAY_S, 1_500_000, active)];
        let records = Records { outgoing: steady(60..80), samples, ..Records::default() };
        estimate(state(1_500_000, 60), records).outgoing.proven_sat_per_day
    };
    assert_near(demand(false), 400_000.0);
    assert!(demand(true) < 150_000.0, "{}", demand(true));
}

#[test]
fn a_busy_first_day_is_not_spread_over_a_week_but_a_single_burst_is() {
    let demand = |gap_s: i64| {
        let outgoing = (0..24).map(|number| sale(99 * DAY_S + number * gap_s, 100_000, 500));
        let records = Records { outgoing: outgoing.collect(), ..Records::default() };
        estimate(state(5_000_000, 99), records).outgoing.proven_sat_per_day
    };
    assert_near(demand(HOUR_S), 2_400_000.0);
    assert!(demand(10) <= 2_400_000.0 / 7.0, "{}", demand(10));
}

#[test]
fn failures_count_only_without_balance_and_cannot_multiply_demand() {
    let demand = |local_sat: u64, failures: i64| {
        let failure = |number| Transfer { at_s: NOW_S - number * HOUR_S, amount_msat: 300_000_000 };
        let outgoing = (60..90).step_by(5).map(|day| sale(day * DAY_S, 100_000, 500)).collect();
        let failed = (1..=failures).rev().map(failure).collect();
        estimate(state(local_sat, 60), Records { outgoing, failed, ..Records::default() })
    };
    assert_eq!(demand(5_000_000, 150).failed_sat, 0);
    let probed = demand(100_000, 150);
    assert_eq!(probed.failed_sat, 45_000_000);
    let unprobed_sat = demand(100_000, 0).outgoing.proven_sat_per_day;
    assert!(probed.outgoing.proven_sat_per_day < 2.0 * unprobed_sat, "{probed:?}");
}

#[test]
fn a_small_payment_at_a_high_rate_hardly_moves_the_paid_rate() {
    let outgoing = vec![sale(20 * DAY_S, 900_000, 180), sale(NOW_S - 1, 1_000, 5_000)];
    let demand = estimate(state(100_000, 15), Records { outgoing, ..Records::default() });
    assert_eq!(demand.paid_ppm, Some(185));
}

#[test]
fn passes_that_read_only_new_records_agree_with_one_that_reads_all() {
    let samples = (60..100).map(|day| sample(day * DAY_S, 3_000_000, true)).collect();
    let records = Records { outgoing: steady(60..100), samples, ..Records::default() };
    let history = RecordedHistory { channels: [(1, records.clone())].into(), failures_from_s: 0 };
    let mut model = DemandModel::default();
    let mut last_sat = 0.0;
    for hours_ago in (0..20).rev() {
        let now_s = NOW_S - hours_ago * HOUR_S;
        let Ok(node) = model.estimate(&[state(3_000_000, 60)], &history, now_s);
        last_sat = node.channel(1).unwrap().outgoing.sat_per_day();
    }
    let whole_sat = estimate(state(3_000_000, 60), records).outgoing.sat_per_day();
    assert!((last_sat / whole_sat - 1.0).abs() < 0.01, "{last_sat} and {whole_sat}");
}

#[test]
fn one_old_burst_does_not_make_depletion_likely() {
    let outgoing = (0..5).map(|number| sale(95 * DAY_S + number, 400_000, 500)).collect();
    let records = Records { outgoing, ..Records::default() };
    let history = RecordedHistory { channels: [(1, records)].into(), failures_from_s: 0 };
    let Ok(node) = DemandModel::default().estimate(&[state(1_000_000, 10)], &history, NOW_S);
    let outlook = node.outlook(node.channel(1).unwrap(), 900_000, 8_900_000);
    assert_eq!(outlook.depletion.quantile_s(0.5), None);
}

#[test]
fn a_depleted_channel_keeps_its_demand_while_its_limit_keeps_senders_away() {
    let demand = |lowered: Vec<Span>| {
        let samples = vec![sample(60 * DAY_S, 9_000_000, true), sample(80 * DAY_S, 100_000, true)];
        let records = Records { outgoing: steady(60..80), samples, lowered, ..Records::default() };
        estimate(state(100_000, 60), records)
    };
    let untried = demand(Vec::new());
    let lowered = demand(vec![Span { from_s: 80 * DAY_S, to_s: i64::MAX }]);

    assert_near(lowered.outgoing.sat_per_day(), 400_000.0);
    assert!(lowered.outgoing.sat_per_day() > untried.outgoing.sat_per_day());
    assert_eq!(untried.deterred_payments, 0);
    assert_near(f64::from(lowered.deterred_payments), 7.0 * 4.0);
}
