//! Computes how many payments ideal senders would deliver: those that know every balance, split
//! without limit and pay no fees.
//!
//! This is an upper bound for any rebalancing by cycles, because a cycle does not change how much
//! can flow from one set of nodes to the others.

use crate::demand::Payment;
use crate::run::PaymentResult;
use debal_plan::topology::Graph;
use petgraph::algo::ford_fulkerson;
use petgraph::graph::{DiGraph, NodeIndex};

/// The most delivered payments that `feasibility` keeps to retry later. The limit bounds the work
/// for a long run.
const MAX_OVERTAKEN: usize = 16;

/// Makes the payments one after the other, each as a maximum flow, and counts those that arrive.
/// Every end keeps `reserve_percent` of its channel's capacity.
pub(crate) fn delivered(
    graph: &Graph,
    first_msat: &[u64],
    payments: &[Payment],
    reserve_percent: u64,
) -> usize {
    let mut owned = both_ends(graph, first_msat);
    payments.iter().filter(|payment| pay(graph, &mut owned, payment, reserve_percent)).count()
}

/// LDK and lnd both ask their peer to keep a hundredth of a channel.
pub(super) const RESERVE_PERCENT: u64 = 1;

/// For each payment of a run, whether an ideal sender could have delivered it. A delivered payment
/// always counts as feasible. A failed one is tried on the balances that the earlier delivered
/// payments have left.
pub(super) fn feasibility(
    graph: &Graph,
    first_msat: &[u64],
    results: &[PaymentResult],
    reserve_percent: u64,
) -> Vec<bool> {
    let mut owned = both_ends(graph, first_msat);
    // The delivered payments that do not fit the modelled balances yet. Such a payment may have
    // used the funds of a later one that overtook it, so it is retried after each delivery.
    let mut unbooked = Vec::new();

    let is_feasible = |result: &PaymentResult| {
        if !result.succeeded {
            return pay(graph, &mut owned.clone(), &result.payment, reserve_percent);
        }
        unbooked.insert(0, result.payment);
        unbooked.retain(|payment| !pay(graph, &mut owned, payment, reserve_percent));
        unbooked.truncate(MAX_OVERTAKEN);
        true
    };
    results.iter().map(is_feasible).collect()
}

fn both_ends(graph: &Graph, first_msat: &[u64]) -> Vec<[u64; 2]> {
    let both = |(channel, first): (&debal_plan::topology::Channel, &u64)| {
        [*first, channel.capacity_msat().saturating_sub(*first)]
    };
    graph.channels.iter().zip(first_msat).map(both).collect()
}

/// Routes a payment as a maximum flow, and updates the balances in `owned`. Returns `false`, and
/// changes nothing, if the whole amount cannot arrive.
fn pay(graph: &Graph, owned: &mut [[u64; 2]], payment: &Payment, reserve_percent: u64) -> bool {
    let arcs = graph.channels.iter().zip(&*owned).flat_map(|(channel, owned)| {
        let reserve = channel.capacity_msat() / 100 * reserve_percent;
        [0, 1].map(|end| {
            // A disabled direction forwards nothing, but its owner can pay through it.
            let open = !channel.policies[end].disabled || channel.ends[end] == payment.from;
            let free = if open { owned[end].saturating_sub(reserve) } else { 0 };
            (channel.ends[end], channel.ends[1 - end], free)
        })
    });
    // An extra source node, whose arc to the payer limits the flow to the amount of the payment.
    let source = graph.nodes.len();
    let arcs = arcs.chain([(source, payment.from, payment.amount_msat)]);
    let network = DiGraph::<(), u64, usize>::from_edges(arcs);
    let (arrived, flows) =
        ford_fulkerson(&network, NodeIndex::new(source), NodeIndex::new(payment.to));
    if arrived < payment.amount_msat {
        return false;
    }
    // Each channel has two consecutive arcs, one for each direction.
    for ([first, second], [there, back]) in owned.iter_mut().zip(flows.as_chunks().0) {
        *first = first.saturating_sub(*there).saturating_add(*back);
        *second = second.saturating_sub(*back).saturating_add(*there);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payments_split_and_no_cycle_changes_what_arrives() {
        let mut graph = debal_plan::topology::embedded().unwrap();
        graph.channels.truncate(3);
        for (channel, ends) in graph.channels.iter_mut().zip([[0, 1], [1, 2], [2, 0]]) {
            channel.ends = ends;
            channel.capacity_sat = 100;
            channel.policies.iter_mut().for_each(|policy| policy.disabled = false);
        }
        let pay = |from, to, sat: u64| Payment { at_ms: 0, from, to, amount_msat: sat * 1_000 };
        // The first takes all that node 0 has, over two routes; then it must be paid first.
        let payments = [pay(0, 1, 100), pay(0, 2, 1), pay(1, 0, 5), pay(0, 2, 5)];
        for turned in [10_000, 50_000, 90_000] {
            assert_eq!(delivered(&graph, &[turned; 3], &payments, 0), 3);
        }
        assert_eq!(delivered(&graph, &[50_000; 3], &payments[..1], 1), 0, "reserves stay");

        let feasible = |succeeded: [bool; 4]| {
            let results = payments.into_iter().zip(succeeded);
            let results = results.map(|(payment, succeeded)| PaymentResult {
                succeeded,
                ..PaymentResult::delivered(payment)
            });
            feasibility(&graph, &[50_000; 3], &results.collect::<Vec<_>>(), 0)
        };
        assert_eq!(feasible([true, false, true, false]), [true, false, true, true]);
        assert_eq!(feasible([false; 4]), [true; 4], "a failed payment moves nothing");
        assert!(!feasible([true, true, true, false])[3], "the second is booked after the third");
    }
}
