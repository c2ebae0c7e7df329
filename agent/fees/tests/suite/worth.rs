//! The valuation of moves, against worked examples, and the property that a move and its reverse
//! cancel out.

use crate::rules;
use crate::states::{NOW, channel, id, state};
use debal_fees::NodeState;
use debal_fees::state::{FailedForward, Forward};
use debal_fees::worth::{Demand, Move, Valuation, WorthError, observed_demand, worth};
use proptest::prelude::*;

/// 1,100 ppm when empty, 100 ppm when full.
const PROPORTIONAL: &str =
    "[default]\nstrategy = proportional\nmin_fee_ppm = 100\nmax_fee_ppm = 1100\n";
const SAT: i64 = 1_000;

fn ours() -> u64 {
    id(800_000, 1)
}

/// One channel of a million sat, `local_sat` of them ours.
fn state_with_balance(local_sat: i64) -> NodeState {
    let mut channel = channel(0);
    channel.funds.capacity = 1_000_000;
    channel.funds.local_balance = local_sat;
    channel.funds.remote_balance = 1_000_000 - local_sat;
    channel.funds.commit_fee = 0;
    channel.funds.pending_htlcs.clear();
    channel.local_policy.fee_ppm = 500;
    state(vec![channel])
}

fn planned_move(amount_sat: i64, out_sat_per_day: u64, in_sat_per_day: u64) -> Move {
    let demand = Demand {
        out_msat_per_day: out_sat_per_day * 1_000,
        in_msat_per_day: in_sat_per_day * 1_000,
    };
    Move { chan_id: ours(), amount_msat: amount_sat * SAT, demand, horizon_h: 192 }
}

#[test]
fn a_refill_is_valued_at_the_rates_that_apply_while_it_sells() {
    let found = worth(
        &rules(PROPORTIONAL),
        &state_with_balance(100_000),
        &planned_move(400_000, 100_000, 0),
    );
    let found = found.unwrap();

    // Eight days. Without: 100,000 sat at 1,000 ppm, then empty. With: 100,000 sat a day at 600,
    // 700, 800, 900 and 1,000 ppm.
    assert_eq!((found.fee_before_ppm, found.fee_after_ppm), (1_000, 600));
    assert_eq!(found.served_before_msat, 100_000 * SAT);
    assert_eq!(found.served_after_msat, 500_000 * SAT);
    assert_eq!(found.gain_msat, (60 + 70 + 80 + 90 + 100 - 100) * SAT);
    assert_eq!(found.gain_ppm, 750);
    assert_eq!(found.empty_after_h, Some(120));
}

#[test]
fn a_refill_without_demand_gains_nothing_and_one_that_only_lowers_the_fee_loses() {
    let rules = rules(PROPORTIONAL);
    let idle = worth(&rules, &state_with_balance(100_000), &planned_move(400_000, 0, 0)).unwrap();
    assert_eq!((idle.gain_msat, idle.empty_after_h), (0, None));

    // Balanced demand: all of it is served either way, at 700 ppm before and 350 after the refill.
    let balanced =
        worth(&rules, &state_with_balance(400_000), &planned_move(350_000, 50_000, 50_000))
            .unwrap();
    assert_eq!(balanced.served_before_msat, balanced.served_after_msat);
    assert_eq!(balanced.gain_msat, 8 * 50 * (350 - 700) * SAT / 1_000);
    assert!(balanced.gain_ppm < 0);
}

#[test]
fn draining_an_idle_channel_is_free_and_limited_to_its_balance() {
    let rules = rules(PROPORTIONAL);
    let state = state_with_balance(300_000);
    assert_eq!(worth(&rules, &state, &planned_move(-200_000, 0, 0)).unwrap().gain_msat, 0);
    let refused = worth(&rules, &state, &planned_move(-300_001, 0, 0)).unwrap_err();
    assert!(matches!(refused, WorthError::Amount { .. }), "{refused}");
    let unknown_channel = Move { chan_id: 7, ..planned_move(1, 0, 0) };
    assert_eq!(worth(&rules, &state, &unknown_channel), Err(WorthError::NoChannel(7)));
}

#[test]
fn an_error_in_the_rules_fails_the_valuation() {
    let broken = rules("[default]\nstrategy = proportional\nmin_fee_ppm = many\n");
    let found = worth(&broken, &state_with_balance(100_000), &planned_move(1_000, 1, 1));
    assert!(matches!(found, Err(WorthError::Rules { .. })), "{found:?}");
}

#[test]
fn failed_forwards_count_as_demand() {
    let mut node = state_with_balance(0);
    node.node.forwards = vec![
        Forward {
            timestamp: NOW - 3_600,
            chan_id_in: 9,
            chan_id_out: ours(),
            amt_in_sat: 1_001,
            amt_out_sat: 1_000,
            fee_msat: None,
        },
        Forward {
            timestamp: NOW - 9 * 86_400,
            chan_id_in: ours(),
            chan_id_out: 9,
            amt_in_sat: 5_000,
            amt_out_sat: 4_999,
            fee_msat: None,
        },
    ];
    let failed = FailedForward { timestamp: NOW - 60, chan_id_out: ours(), amt_msat: 9_000_000 };
    node.node.failed_forwards = vec![failed];
    let week = Demand { out_msat_per_day: 10_000_000 / 7, in_msat_per_day: 0 };
    assert_eq!(observed_demand(&node, ours(), 7), week);
    let ten = Demand { out_msat_per_day: 1_000_000, in_msat_per_day: 500_000 };
    assert_eq!(observed_demand(&node, ours(), 10), ten);

    let rules = rules(PROPORTIONAL);
    let indexed = Valuation::new(&rules, &node);
    assert_eq!([7, 10].map(|days| indexed.observed_demand(ours(), days)), [week, ten]);
    let activity = indexed.activity(ours(), 7);
    assert_eq!((activity.sent_msat, activity.received_msat), (vec![1_000_000], vec![]));
    assert_eq!(activity.failed, [(NOW - 60, 9_000_000)]);
}

proptest! {
    #[test]
    fn a_move_and_its_reverse_cancel_out_for_any_rules_and_demand(
        local_sat in 0i64..=1_000_000,
        left_sat in 0i64..=1_000_000,
        out in 0u64..300_000,
        into in 0u64..300_000,
        bounds in (0u32..2_000, 0u32..2_000),
    ) {
        prop_assume!(local_sat != left_sat);
        let text = format!(
            "[default]\nstrategy = proportional\nmin_fee_ppm = {}\nmax_fee_ppm = {}\n\
             min_fee_ppm_delta = 0\n",
            bounds.0, bounds.1,
        );
        let rules = rules(&text);
        let gain_msat = |from_sat: i64, to_sat: i64| {
            let request = planned_move(to_sat - from_sat, out, into);
            worth(&rules, &state_with_balance(from_sat), &request).unwrap().gain_msat
        };
        prop_assert_eq!(gain_msat(local_sat, left_sat), -gain_msat(left_sat, local_sat));
    }
}
