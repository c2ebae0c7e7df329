//! The payments of a run: who pays whom, when, and how much.
//!
//! The schedule depends only on the graph, the options and the seed, and never on the cluster's
//! behaviour. All arms of an experiment (the runs with and without rebalancing) are therefore
//! compared on the same payments.

pub(crate) mod amounts;
mod pairs;
pub(crate) mod replay;
pub(crate) mod trace;

pub use amounts::Amounts;
pub use pairs::Pattern;

use crate::random;
use debal_plan::topology::Graph;
use pairs::Pairs;
use serde::{Deserialize, Serialize};

/// A customer's payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    /// The time after the start of the arm's payments.
    pub at_ms: u64,
    /// The payer's node number.
    pub from: usize,
    /// The recipient's node number.
    pub to: usize,
    /// The amount that must arrive.
    pub amount_msat: u64,
}

/// The parameters of generated payments.
#[derive(Clone, Copy, Debug)]
pub struct DemandOptions {
    /// The pattern of payers and payees.
    pub pattern: Pattern,
    /// The share of one-directional payments, from 0 to 1.
    pub dag_share: f64,
    /// The factor by which every amount is multiplied.
    pub load: f64,
    /// The mean rate over the whole network.
    pub payments_per_second: f64,
    /// The length of the schedule.
    pub duration_ms: u64,
    /// The seed of times, payers, recipients and amounts.
    pub seed: u64,
}

/// Generates a schedule with Poisson arrivals.
///
/// Every amount is multiplied by `load`. One that then exceeds half the median capacity is skipped,
/// and the next is taken.
///
/// # Errors
/// The graph has too few nodes for the pattern, or no amount is small enough.
pub fn schedule(
    graph: &Graph,
    options: &DemandOptions,
    amounts: &Amounts,
) -> Result<Vec<Payment>, String> {
    let pairs = Pairs::draw(graph, options.pattern, options.dag_share, options.seed)?;
    let mut amounts = amounts.under(max_amount_msat(graph), options.load, options.seed)?;
    let mut ends = random::stream(options.seed, "ends", 0);
    let payment = |at_ms| {
        let (from, to) = pairs.next(&mut ends);
        Payment { at_ms, from, to, amount_msat: amounts.next_msat() }
    };
    let times = arrivals(options.payments_per_second, options.duration_ms, options.seed);
    Ok(times.map(payment).collect())
}

/// The largest amount of a payment: half the median capacity, converted from sat to msat.
pub(crate) fn max_amount_msat(graph: &Graph) -> u64 {
    graph.median_capacity_sat().saturating_mul(500)
}

/// The start times of payments in ms, as a Poisson process.
pub(crate) fn arrivals(per_second: f64, duration_ms: u64, seed: u64) -> impl Iterator<Item = u64> {
    let mut rng = random::stream(seed, "arrivals", 0);
    let mut at_ms = 0.0;
    let times = std::iter::repeat_with(move || {
        at_ms += random::exponential(&mut rng) * 1_000.0 / per_second;
        at_ms as u64
    });
    times.take_while(move |at_ms| *at_ms < duration_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_plan::topology::embedded;

    const OPTIONS: DemandOptions = DemandOptions {
        pattern: Pattern::Drift,
        dag_share: 0.2,
        load: 1.0,
        payments_per_second: 50.0,
        duration_ms: 20_000,
        seed: 5,
    };

    #[test]
    fn a_schedule_repeats_by_seed_is_ordered_and_keeps_the_bound() {
        let graph = embedded().unwrap();
        let payments = schedule(&graph, &OPTIONS, &Amounts::Fitted).unwrap();
        assert_eq!(payments, schedule(&graph, &OPTIONS, &Amounts::Fitted).unwrap());
        assert!((900..1_100).contains(&payments.len()), "{}", payments.len());
        assert!(payments.is_sorted_by_key(|payment| payment.at_ms));
        for payment in &payments {
            assert_ne!(payment.from, payment.to);
            assert!(payment.from < 12 && payment.to < 12 && payment.at_ms < 20_000);
            assert!((1_000..=1_000_000_000).contains(&payment.amount_msat));
        }
        let other = DemandOptions { seed: 6, ..OPTIONS };
        assert_ne!(payments, schedule(&graph, &other, &Amounts::Fitted).unwrap());
    }

    #[test]
    fn pairs_do_not_change_when_amounts_do() {
        let graph = embedded().unwrap();
        let ends = |amounts: &Amounts| -> Vec<(usize, usize)> {
            let payments = schedule(&graph, &OPTIONS, amounts).unwrap();
            payments.iter().map(|payment| (payment.from, payment.to)).collect()
        };
        assert_eq!(ends(&Amounts::Fitted), ends(&Amounts::Trace(vec![5_000])));
    }
}
