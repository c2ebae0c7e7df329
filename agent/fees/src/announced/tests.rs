//! The rule and the record, with given times.

use super::*;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

const CEILING_SAT: u64 = 4_950_000;

/// A channel of 5,000,000 sat with a reserve of 1 %.
fn channel(spendable_sat: u64, announced_sat: u64) -> Liquidity {
    Liquidity {
        local_msat: (spendable_sat + 50_000) * 1_000,
        theta_msat: 1_000_000_000,
        spendable_msat: spendable_sat * 1_000,
        min_htlc_msat: 1_000,
        ceiling_msat: CEILING_SAT * 1_000,
        announced_msat: announced_sat * 1_000,
        has_failed_forward: false,
        fall_interval_s: FALL_INTERVAL_S,
    }
}

#[test]
fn the_limit_is_the_next_step_and_leaves_it_only_by_a_margin() {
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
        let limit = next_limit(&channel(spendable_sat, announced_sat), &Updates::default(), 0);
        assert_eq!(limit.msat, expected_sat * 1_000, "{spendable_sat} at {announced_sat}");
    }

    let high_minimum = Liquidity { min_htlc_msat: 9_000_000, ..channel(0, CEILING_SAT) };
    assert_eq!(next_limit(&high_minimum, &Updates::default(), 0).msat, 10_000_000);
}

#[test]
fn a_fall_waits_ten_minutes_unless_a_forward_has_failed() {
    let mut updates = Updates::default();
    updates.add(CEILING_SAT * 1_000, 640_000_000, 0);
    let drained = channel(9_000, 640_000);
    let failing = Liquidity { has_failed_forward: true, ..drained };

    assert_eq!(next_limit(&drained, &updates, 599).reason, Reason::FallNotDue);
    assert_eq!(next_limit(&drained, &updates, 600).msat, 10_000_000);
    assert_eq!(next_limit(&failing, &updates, 1).msat, 10_000_000);
}

#[test]
fn no_balance_is_ever_above_its_limit_and_a_days_last_update_restores_the_ceiling() {
    let mut rng = ChaCha8Rng::seed_from_u64(debal_test_support::seed());
    let mut updates = Updates::default();
    let mut announced_sat = CEILING_SAT;
    let mut sent_s = Vec::new();
    let mut busiest_day = 0;

    for now_s in (0..4 * DAY_S).step_by(60) {
        let spendable_sat = rng.random_range(0..2_000_000_u64) >> rng.random_range(0..10_u32);
        let has_failed_forward = rng.random();
        let liquidity = Liquidity { has_failed_forward, ..channel(spendable_sat, announced_sat) };
        let limit = next_limit(&liquidity, &updates, now_s);
        assert!((liquidity.spendable_msat..=liquidity.ceiling_msat).contains(&limit.msat));
        if limit.msat == liquidity.announced_msat {
            continue;
        }

        updates.add(liquidity.announced_msat, limit.msat, now_s);
        announced_sat = limit.msat / 1_000;
        sent_s.push(now_s);
        let today = count_within_a_day(&sent_s, now_s);
        assert!(today < UPDATES_PER_DAY || announced_sat == CEILING_SAT);
        busiest_day = busiest_day.max(today);
    }
    assert!((UPDATES_PER_DAY - 1..=UPDATES_PER_DAY).contains(&busiest_day), "{busiest_day}");
}

#[test]
fn another_limit_becomes_the_ceiling_but_a_step_never_does() {
    let mut record = LimitRecord::new(1, 990_000_000);
    record.begin_update(40_000_000, 0);
    record.observe(990_000_000, 1);
    assert!(record.needs_restoring(), "the update may still arrive");
    record.observe(40_000_000, 2);

    record.observe(80_000_000, 3);
    assert_eq!(record.ceiling_msat, 990_000_000);
    record.observe(500_000_000, 4);
    assert_eq!(record.ceiling_msat, 500_000_000);
    assert!(!record.needs_restoring() && !record.is_contested(4));

    record.is_active = true;
    record.observe(40_000_000, 5);
    assert_eq!(record.ceiling_msat, 500_000_000);
    assert!(record.is_contested(5) && !record.is_contested(5 + DAY_S));
}
