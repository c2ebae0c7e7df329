//! A model of a node's own router, which pays the rebates over short and cheap routes without
//! seeing other nodes' balances. An *arc* is one direction of a channel, and `arc ^ 1` is the
//! opposite one.

use super::tally::Tally;
use super::world::World;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// The fee that a sender would pay to save a hop.
const HOP_MSAT: u64 = 2_000;
const ATTEMPTS: usize = 10;

/// The cheapest known route from the payer to a node.
#[derive(Clone, Copy)]
struct Label {
    /// The fees, and [`HOP_MSAT`] for each hop.
    cost_msat: u64,
    fee_msat: u64,
    last_arc: Option<usize>,
}

#[derive(Default)]
pub(super) struct Router {
    /// The last amount that has failed, keyed by payer and arc.
    failures: BTreeMap<(usize, usize), u64>,
}

impl Router {
    /// Pays `msat` from the first of `ends` to the second. Returns the fee, or `None` if it fails.
    pub(super) fn pay(
        &mut self,
        world: &mut World<'_>,
        ends: [usize; 2],
        msat: u64,
        max_fee_msat: u64,
        tally: &mut Tally,
    ) -> Option<u64> {
        for _ in 0..ATTEMPTS {
            let mut arcs = self.route(world, ends, msat, max_fee_msat)?;
            arcs.reverse();
            let hops = world.network.hops(&arcs, msat);
            let (_, sent_msat) = hops[0];
            let fee_msat = sent_msat - msat;
            if fee_msat > max_fee_msat {
                return None;
            }

            let Some(failed_hop) = world.send(&hops) else {
                tally.htlcs += hops.len() as u64;
                tally.rebate_htlcs += hops.len() as u64;
                tally.paid_rebates += 1;
                tally.rebate_fees_msat += fee_msat;
                return Some(fee_msat);
            };

            let [payer, _] = ends;
            let (failed_arc, _) = hops[failed_hop];
            self.failures.insert((payer, failed_arc), msat);

            tally.htlcs += failed_hop as u64;
            tally.rebate_htlcs += failed_hop as u64;
            tally.failed += 1.0;
            tally.failed_rebates += 1.0;
        }
        None
    }

    /// Finds the cheapest route by Dijkstra's algorithm. Returns its arcs in reverse, from the
    /// payee back to the payer.
    fn route(
        &self,
        world: &World<'_>,
        [payer, payee]: [usize; 2],
        msat: u64,
        max_fee_msat: u64,
    ) -> Option<Vec<usize>> {
        let network = &*world.network;
        // An arc's fee, or `None` if it cannot be used. The payer knows only its own balances.
        let usable_fee = |number: usize| {
            let arc = &network.arcs[number];
            if arc.from == payer {
                return (world.spendable_msat(number) >= msat + max_fee_msat).then_some(0);
            }

            let fits =
                !arc.policy.disabled && (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat);
            let has_failed = || {
                self.failures.get(&(payer, number)).is_some_and(|failed_msat| *failed_msat <= msat)
            };
            Some(arc.fee_msat(msat)).filter(|fee| fits && *fee <= max_fee_msat && !has_failed())
        };

        let unreached = Label { cost_msat: u64::MAX, fee_msat: 0, last_arc: None };
        let mut labels = vec![unreached; network.leaving.len()];
        labels[payer].cost_msat = 0;
        let into_payee: BTreeMap<usize, usize> =
            network.leaving[payee].iter().map(|arc| (network.arcs[*arc].to, arc ^ 1)).collect();
        let mut heap = BinaryHeap::from([Reverse((0, payer))]);

        // On reaching a peer of the payee, we also relax its arc into the payee at once. Any route
        // that is still unknown thus needs two more hops, so the search can end early.
        while let Some(Reverse((cost_msat, node))) = heap.pop() {
            if cost_msat + 2 * HOP_MSAT >= labels[payee].cost_msat {
                break;
            }
            if cost_msat != labels[node].cost_msat {
                continue;
            }

            for &first in &network.leaving[node] {
                let last = into_payee.get(&network.arcs[first].to).copied();
                for number in std::iter::once(first).chain(last) {
                    let Some(fee_msat) = usable_fee(number) else { break };
                    let arc = &network.arcs[number];
                    let label = Label {
                        cost_msat: labels[arc.from].cost_msat + fee_msat + HOP_MSAT,
                        fee_msat: labels[arc.from].fee_msat + fee_msat,
                        last_arc: Some(number),
                    };
                    if label.fee_msat > max_fee_msat || label.cost_msat >= labels[arc.to].cost_msat
                    {
                        break;
                    }
                    labels[arc.to] = label;
                    heap.push(Reverse((label.cost_msat, arc.to)));
                }
            }
        }

        let previous = |arc: &usize| labels[network.arcs[*arc].from].last_arc;
        Some(std::iter::successors(Some(labels[payee].last_arc?), previous).collect())
    }
}
