//! The demand that a refill may count on: its fee is certain, what it sells is not.
//!
//! It must never take one payer's repeated attempts, or one large payment, for a steady flow.

use debal_fees::worth::{Activity, Demand, Valuation};
use debal_learn::needs::Flow;

/// Failures within the same span of this length count as one payment, tried again.
const RETRY_S: i64 = 60;

fn without_retries(failed: &[(i64, u64)]) -> impl Iterator<Item = u64> {
    let payments = failed.chunk_by(|a, b| a.0 / RETRY_S == b.0 / RETRY_S);
    payments.filter_map(|tries| tries.iter().map(|(_, msat)| *msat).max())
}

/// A channel's payments in the last days, as the learned policy reads them.
pub(crate) fn flow(valuation: &Valuation<'_>, id: u64, days: u32) -> Flow {
    let Activity { sent_msat, received_msat, failed, .. } = valuation.activity(id, days);
    let (mut flow, sat) = (Flow::default(), |msat: u64| msat as f64 / 1e3);
    sent_msat.into_iter().for_each(|msat| flow.add_outgoing(sat(msat), false));
    without_retries(&failed).for_each(|msat| flow.add_outgoing(sat(msat), true));
    received_msat.into_iter().for_each(|msat| flow.add_incoming(sat(msat)));
    flow
}

/// What was asked of a channel in the last days, less what may have been chance.
pub(crate) fn dependable(valuation: &Valuation<'_>, id: u64, days: u32) -> Demand {
    let Activity { sent_msat: mut out, received_msat: into, failed, .. } =
        valuation.activity(id, days);
    out.extend(without_retries(&failed));
    // Payments that come at random: the variance of their sum is the sum of their squares.
    let squares = out.iter().chain(&into).map(|msat| u128::from(*msat).pow(2));
    let variance = squares.fold(0, u128::saturating_add);
    let [out, into] = [out, into].map(|all| all.into_iter().fold(0, u64::saturating_add));
    let drain = out.saturating_sub(into);
    // Of several equal payments half of one is put down to chance; a drain that is less certain
    // than two of them counts for nothing.
    let chance = variance.checked_div(u128::from(drain)).and_then(|it| u64::try_from(it).ok());
    let chance = chance.filter(|chance| *chance <= drain / 2).map_or(drain, |chance| chance / 2);
    let daily = |msat: u64| msat.checked_div(u64::from(days)).unwrap_or(0);
    Demand { out_msat_per_day: daily(out.saturating_sub(chance)), in_msat_per_day: daily(into) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees::{NodeState, Options, Rules};
    use serde_json::json;

    /// What a day's failures, as time and msat, count for.
    fn counted(failed: &[(i64, u64)]) -> u64 {
        let one = |(at, msat): &(i64, u64)| json!({ "timestamp": at, "chan_id_out": "7", "amt_msat": msat });
        let node = json!({ "pubkey": "02", "version": "0.20.1", "block_height": 800, "now": 86_400,
            "failed_forwards": failed.iter().map(one).collect::<Vec<_>>() });
        let limits =
            json!({ "chan_reserve_sat": 0, "min_htlc_msat": 1, "max_pending_amt_msat": 1 });
        let channel = json!({ "chan_id": "7", "remote_pubkey": "03", "active": true, "capacity": 1,
            "local_balance": 0, "remote_balance": 1, "local_constraints": limits,
            "remote_constraints": limits, "local_policy": debal_fees::state::Policy::default() });
        let state =
            NodeState::from_json(&json!({ "node": node, "channels": [channel] }).to_string());
        let rules =
            Rules::compile("[default]", "", &mut |_| Err(String::new()), Options::default());
        dependable(&Valuation::new(&rules.unwrap(), &state.unwrap()), 7, 1).out_msat_per_day
    }

    #[test]
    fn a_steady_flow_counts_but_neither_retries_nor_one_large_payment() {
        assert_eq!(counted(&[(0, 500), (900, 500), (1_800, 500), (2_700, 500)]), 1_750);
        assert_eq!(counted(&[(0, 500), (1, 500), (2, 500), (3, 500)]), 0);
        assert_eq!(counted(&[(0, 9_000), (900, 500), (1_800, 500)]), 0);
    }
}
