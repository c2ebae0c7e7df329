//! Prints what fixed, proportional and learned fees earn on the same simulated payers.
//!
//! It must never print a gain without its interval.

use debal_fees::learned::{RULE_FILE, RefillCosts};
use debal_fees::state::Forward;
use debal_fees::{NodeState, Rules};
use debal_fees_learn::contest::{Contest, FIRST_PPM, Size, run_with};
use debal_fees_learn::market::{Earned, Market, View};
use debal_rebalance::map::Policy;
use debal_train::fees::{FeeHistory, FeeManager, compile};
use debal_train::keeper::node_state;
use std::error::Error;

const CHANNEL: u64 = 1;
/// The other channel of each forward, which a market does not model.
const OTHER: u64 = 2;

/// Adds what has happened since `since_s` to the history.
fn record(history: &mut FeeHistory, view: &View<'_>, since_s: i64) {
    let arrival = |timestamp: i64, amount_msat: u64| Forward {
        timestamp,
        chan_id_in: CHANNEL,
        chan_id_out: OTHER,
        amt_in_sat: amount_msat.cast_signed() / 1_000,
        amt_out_sat: amount_msat.cast_signed() / 1_000,
        fee_msat: None,
    };
    for (at_s, amount_msat) in view.incoming.iter().filter(|(at_s, _)| *at_s >= since_s) {
        history.note_forward(&arrival(*at_s, *amount_msat));
    }
    for sale in view.forwards.iter().filter(|sale| sale.at_s >= since_s) {
        history.note_forward(&Forward {
            chan_id_in: OTHER,
            chan_id_out: CHANNEL,
            fee_msat: Some(sale.fee_msat.cast_signed()),
            ..arrival(sale.at_s, sale.amount_msat)
        });
    }
    for sample in view.samples.iter().filter(|sample| sample.at_s >= since_s) {
        history.note_balance(CHANNEL, sample.outbound_msat, sample.at_s.unsigned_abs());
    }
    history.note_rate(CHANNEL, view.fee_ppm.into(), since_s.unsigned_abs());
}

/// Runs the agent's fee pass once a day, on a node whose only channel is the market's.
fn learn(rules: &Rules, mut state: NodeState, market: &Market) -> Earned {
    let mut history = FeeHistory::default();
    let mut manager = FeeManager::default();
    market.play(FIRST_PPM, |view| {
        record(&mut history, view, state.node.now);
        state.node.now = view.now_s;
        let channel = &mut state.channels[0];
        channel.local_policy.fee_ppm = view.fee_ppm.into();
        channel.funds.capacity = view.capacity_msat.cast_signed() / 1_000;
        channel.funds.local_balance = (view.ratio * channel.funds.capacity as f64) as i64;
        channel.funds.remote_balance = channel.funds.capacity - channel.funds.local_balance;
        manager.read(&history, &state);
        let fees = manager.decide(rules, &state, &RefillCosts::new());
        fees.policies.get(&CHANNEL).map_or(view.fee_ppm, |policy| policy.fee_ppm as u32)
    })
}

fn run(size: Size) -> Result<Contest, Box<dyn Error>> {
    let rules = compile(RULE_FILE)?;
    // Each market has its own capacity, and no reserve.
    let state = node_state([(CHANNEL, 1, Policy::default())], 0)?;
    Ok(run_with(size, &|market| learn(&rules, state.clone(), market)))
}

pub fn print(markets: u64, seed: u64) -> Result<(), Box<dyn Error>> {
    let contest = run(Size { markets, tuning: 40, days: 120, seed })?;
    let (full, empty) = contest.proportional_ppm;
    println!(
        "{markets} markets of each kind, 120 days, seed {seed}; baselines tuned on 160 others:\n\
         fixed {} ppm, proportional {full}..{empty} ppm (full..empty). Revenue in sat per day.\n",
        contest.fixed_ppm
    );
    println!("demand      fixed  proport.  learned  hindsight  learned/best rival  changes/week");
    for row in &contest.rows {
        println!(
            "{:<10} {:>6.0} {:>9.0} {:>8.0} {:>10.0}    {:>6.3} +- {:<6.3}    {:>8.1}",
            row.kind.name(),
            row.fixed.mean,
            row.proportional.mean,
            row.learned.mean,
            row.hindsight.mean,
            row.gain.mean,
            row.gain.ci95,
            row.changes_per_week,
        );
    }
    println!(
        "\nall together: learned / fixed {:.3} +- {:.3}, learned / proportional {:.3} +- {:.3}",
        contest.over_fixed.mean,
        contest.over_fixed.ci95,
        contest.over_proportional.mean,
        contest.over_proportional.ci95,
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// Markets differ widely in revenue, so with only a few the interval exceeds the gain.
    #[test]
    fn the_agents_learner_beats_a_tuned_fixed_rate_on_a_busy_channel() {
        let contest = run(Size { markets: 40, tuning: 10, days: 60, seed: 5 }).unwrap();
        assert!(contest.over_fixed.mean - contest.over_fixed.ci95 > 1.0, "{contest:?}");
    }
}
