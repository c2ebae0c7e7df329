//! The payments of a run: who pays whom, when, and how much; one list for both arms.
//!
//! The list depends on graph, options and seed alone. It must never depend on what the cluster does
//! with it: the two arms are compared on the very same payments.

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

/// One payment of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    /// Milliseconds after the arm's payments start.
    pub at_ms: u64,
    /// Node number of the payer.
    pub from: usize,
    /// Node number of the recipient.
    pub to: usize,
    /// What the recipient is to get.
    pub amount_msat: u64,
}

/// How demand is made.
#[derive(Clone, Copy, Debug)]
pub struct DemandOptions {
    /// Who pays whom.
    pub pattern: Pattern,
    /// Share of payments that follow pairs which never circulate, 0 to 1.
    pub dag_share: f64,
    /// Factor on every amount.
    pub load: f64,
    /// Mean payments per second over the whole network.
    pub payments_per_second: f64,
    /// Length of the schedule.
    pub duration_ms: u64,
    /// Seed.
    pub seed: u64,
}

/// Makes the schedule: Poisson arrivals, amounts in their own order.
///
/// Every amount is multiplied by `load`; what then exceeds half the median capacity is skipped and
/// the next amount taken (experiment B2 of the project's references uses the same bound).
///
/// # Errors
/// A text that says what cannot be: too few nodes for the pattern, no amount under the bound.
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

/// Half the median capacity.
pub(crate) fn max_amount_msat(graph: &Graph) -> u64 {
    graph.median_capacity_sat().saturating_mul(500)
}

/// The start times of payments in ms, as a Poisson process.
pub(crate) fn arrivals(per_second: f64, duration_ms: u64, seed: u64) -> impl Iterator<Item = u64> {
    let mut rng = random::stream(seed, "arrivals", 0);
    let mut at_ms = 0.0;
    let times = std::iter::repeat_with(move || {
        at_ms += random::exponential(&mut rng) * 1_000.0 / per_second;
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let whole_ms = at_ms as u64;
        whole_ms
    });
    times.take_while(move |at_ms| *at_ms < duration_ms)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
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
