//! The rule and the record, with given times.

use super::updates::UPDATES_PER_DAY;
use super::updates::count_within_a_day;
use super::*;
use crate::learn::DAY_S;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const CEILING_SAT: u64 = 4_950_000;
const CEILING_MSAT: u64 = CEILING_SAT * 1_000;

/// A channel of 5,000,000 sat with a reserve of 1 %.
fn channel(spendable_sat: u64, announced_sat: u64) -> Liquidity {
    Liquidity {
        local_msat: (spendable_sat + 50_000) * 1_000,
        theta_msat: 1_000_000_000,
        spendable_msat: spendable_sat * 1_000,
        min_htlc_msat: 1_000,
        ceiling_msat: CEILING_MSAT,
        announced_msat: announced_sat * 1_000,
        rounding: Rounding::Up,
        has_failed_forward: false,
        fall_interval_s: FALL_INTERVAL_S,
    }
}

fn first_limit_sat(channel: &Liquidity) -> u64 {
    next_limit(channel, &Updates::default(), 0).msat / 1_000
}

#[test]
fn a_payers_limit_is_the_next_step_and_falls_only_by_a_margin() {
    for (spendable_sat, announced_sat, expected_sat) in [
        (950_000, CEILING_SAT, CEILING_SAT),
        (949_999, CEILING_SAT, 1_280_000),
        (80_000, CEILING_SAT, 80_000),
        (0, CEILING_SAT, 1_250),
        (80_001, 80_000, 160_000),
        (64_001, 160_000, 160_000),
        (64_000, 160_000, 80_000),
        (1_199_999, 1_280_000, 1_280_000),
        (1_200_000, 1_280_000, CEILING_SAT),
    ] {
        let limit_sat = first_limit_sat(&channel(spendable_sat, announced_sat));
        assert_eq!(limit_sat, expected_sat, "{spendable_sat} at {announced_sat}");
    }

    let high_minimum = Liquidity { min_htlc_msat: 9_000_000, ..channel(0, CEILING_SAT) };
    assert_eq!(first_limit_sat(&high_minimum), 10_000);
}

#[test]
fn a_routers_limit_is_the_step_below_and_rises_only_by_a_margin() {
    let router = |spendable_sat, announced_sat| Liquidity {
        rounding: Rounding::Down,
        ..channel(spendable_sat, announced_sat)
    };
    for (spendable_sat, announced_sat, expected_sat) in [
        (950_000, CEILING_SAT, CEILING_SAT),
        (949_999, CEILING_SAT, 896_000),
        (80_000, CEILING_SAT, 80_000),
        (0, CEILING_SAT, 1_250),
        (79_999, 80_000, 56_000),
        (128_799, 80_000, 80_000),
        (128_800, 80_000, 112_000),
        (1_200_000, 896_000, CEILING_SAT),
    ] {
        let limit_sat = first_limit_sat(&router(spendable_sat, announced_sat));
        assert_eq!(limit_sat, expected_sat, "{spendable_sat} at {announced_sat}");
    }

    let high_minimum = Liquidity { min_htlc_msat: 6_000_000, ..router(0, CEILING_SAT) };
    assert_eq!(first_limit_sat(&high_minimum), 7_000);
    let low_ceiling = Liquidity { ceiling_msat: 100_000_000, ..router(105_000, 100_000) };
    assert_eq!(first_limit_sat(&low_ceiling), 100_000);
}

#[test]
fn a_fall_waits_ten_minutes_unless_a_forward_has_failed() {
    let mut updates = Updates::default();
    updates.add(CEILING_MSAT, 640_000_003, 0);
    let drained = channel(9_000, 640_000);
    let failing = Liquidity { has_failed_forward: true, ..drained };

    assert_eq!(next_limit(&drained, &updates, 599).reason, Reason::FallNotDue);
    assert_eq!(next_limit(&drained, &updates, 600).msat, 10_000_003);
    assert_eq!(next_limit(&failing, &updates, 1).msat, 10_000_003);
}

#[test]
fn soon_after_a_fall_the_ceiling_returns_in_two_updates() {
    let mut updates = Updates::default();
    updates.add(CEILING_MSAT, 10_000_003, 0);
    let refilled = channel(2_000_000, 10_000);
    assert_eq!(next_limit(&refilled, &updates, 600).msat, CEILING_MSAT);
    assert_eq!(next_limit(&refilled, &updates, 599).msat, CEILING_MSAT - 3);

    updates.add(10_000_003, CEILING_MSAT - 3, 599);
    let interim = Liquidity { announced_msat: CEILING_MSAT - 3, ..refilled };
    assert_eq!(next_limit(&interim, &updates, 1_198).msat, CEILING_MSAT - 3);
    assert_eq!(next_limit(&interim, &updates, 1_199).msat, CEILING_MSAT);
}

#[test]
fn no_limit_stays_below_its_step_or_repeats_and_a_days_last_updates_restore_the_ceiling() {
    let mut rng = ChaCha8Rng::seed_from_u64(debal_test_support::seed());
    for rounding in [Rounding::Up, Rounding::Down] {
        let mut updates = Updates::default();
        let mut announced_msat = CEILING_MSAT;
        let mut in_force_msat = Vec::new();
        let mut sent_s = Vec::new();
        let mut busiest_day = 0;

        for now_s in (0..4 * DAY_S).step_by(60) {
            let spendable_sat = rng.random_range(0..2_000_000_u64) >> rng.random_range(0..10_u32);
            let liquidity = Liquidity {
                announced_msat,
                rounding,
                has_failed_forward: rng.random(),
                ..channel(spendable_sat, 0)
            };
            let limit = next_limit(&liquidity, &updates, now_s);
            let percent = if rounding == Rounding::Up { 100 } else { BALANCE_PER_LIMIT_PERCENT };
            assert!(limit.msat * percent / 100 >= liquidity.spendable_msat);
            assert!(is_marked(limit.msat) || CEILING_MSAT - limit.msat < 50);

            in_force_msat.push(announced_msat);
            if limit.msat == announced_msat {
                continue;
            }
            let is_repeated = in_force_msat.iter().rev().take(10).any(|msat| *msat == limit.msat);
            assert!(!is_repeated, "a relay may still have {}", limit.msat);

            updates.add(announced_msat, limit.msat, now_s);
            announced_msat = limit.msat;
            sent_s.push(now_s);
            busiest_day = busiest_day.max(count_within_a_day(&sent_s, now_s));
        }
        assert!((UPDATES_PER_DAY - 2..=UPDATES_PER_DAY).contains(&busiest_day), "{busiest_day}");
    }
}

#[test]
fn only_a_step_plus_a_mark_is_marked() {
    assert!([1_250_003, 1_750_049, 896_000_005].map(is_marked) == [true; 3]);
    assert!([3, 10_000_000, 10_000_001, 10_000_010, 11_000_003].map(is_marked) == [false; 5]);
    assert!([0, 14_000_000, 10_000_000].map(looks_lowered) == [false, false, true]);
    assert_eq!(marked_from(5_000_001), 7_000_003);
}

#[test]
fn another_limit_becomes_the_ceiling_unless_it_is_a_recent_one_in_whole_sat() {
    let mut record = LimitRecord::new(1, 990_000_000);
    record.begin_update(40_000_003, 0);
    record.observe(990_000_000, 1);
    assert!(record.needs_restoring(), "the update may still arrive");
    record.observe(40_000_003, 2);

    record.observe(40_000_000, 3);
    record.begin_update(990_000_000, 1_000);
    record.observe(990_000_000, 1_001);
    assert!(record.is_own(40_000_000, 3_602) && !record.is_own(40_000_000, 4_600));
    assert!(record.is_own(80_000_005, DAY_S) && !record.is_own(80_000_000, 1_002));

    record.observe(1_000, 1_002);
    record.observe(40_000_000, 1_003);
    assert_eq!(record.ceiling_msat, 40_000_000, "no limit of ours is above the ceiling");
    assert!(!record.needs_restoring() && !record.is_contested(1_003));
}

#[test]
fn an_unmarked_step_is_ours_if_a_stored_record_has_it() -> serde_json::Result<()> {
    let record = r#"{"channel":1,"ceiling_msat":990000000,"announced_msat":40000000,
        "is_active":true,"missing_since_s":null,"updates":{"sent_s":[5,9],"last_fall_s":5},
        "unconfirmed":{"msat":80000000,"at_s":9},"rewrites_s":[]}"#;
    let record: LimitRecord = serde_json::from_str(record)?;

    let is_own = [40_000_000, 80_000_000, 20_000_000].map(|msat| record.is_own(msat, DAY_S));
    assert_eq!(is_own, [true, true, false]);
    Ok(())
}
