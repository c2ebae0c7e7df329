//! A node's own router, which pays the rebates: short and cheap routes, without seeing balances.

use super::tally::Tally;
use super::world::World;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// The fee that a sender would pay to save a hop.
const HOP_MSAT: u64 = 2_000;
const ATTEMPTS: usize = 10;

/// By payer and arc: the amount that failed there.
#[derive(Default)]
pub(super) struct Router {
    failures: BTreeMap<(usize, usize), u64>,
}

impl Router {
    /// Pays an amount under a fee cap. Returns the fee.
    pub(super) fn pay(
        &mut self,
        world: &mut World<'_>,
        ends: [usize; 2],
        (msat, max_fee_msat): (u64, u64),
        tally: &mut Tally,
    ) -> Option<u64> {
        for _ in 0..ATTEMPTS {
            let mut arcs = self.route(world, ends, (msat, max_fee_msat))?;
            arcs.reverse();
            let hops = world.network.hops(&arcs, msat);
            let paid_msat = hops[0].1 - msat;
            if paid_msat > max_fee_msat {
                return None;
            }
            let Some(failed) = world.send(&hops) else {
                tally.htlcs += hops.len() as u64;
                tally.rebate_htlcs += hops.len() as u64;
                tally.paid_rebates += 1;
                tally.rebate_fees_msat += paid_msat;
                return Some(paid_msat);
            };
            tally.htlcs += failed as u64;
            tally.rebate_htlcs += failed as u64;
            self.failures.insert((ends[0], hops[failed].0), msat);
            (tally.failed, tally.failed_rebates) = (tally.failed + 1.0, tally.failed_rebates + 1.0);
        }
        None
    }

    /// The arcs from the payee back to the payer.
    fn route(
        &self,
        world: &World<'_>,
        [payer, payee]: [usize; 2],
        (msat, max_fee_msat): (u64, u64),
    ) -> Option<Vec<usize>> {
        let network = &*world.network;
        let toll = |number: usize| {
            let arc = &network.arcs[number];
            if arc.from == payer {
                return (world.spendable_msat(number) >= msat + max_fee_msat).then_some(0);
            }
            let fits =
                !arc.policy.disabled && (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat);
            let failed = || self.failures.get(&(payer, number)).is_some_and(|it| *it <= msat);
            Some(arc.fee_msat(msat)).filter(|fee| fits && *fee <= max_fee_msat && !failed())
        };
        // By node: the cost and the fee up to it, and the arc that reaches it.
        let mut reached = vec![(u64::MAX, 0, usize::MAX); network.leaving.len()];
        let into_payee: BTreeMap<usize, usize> =
            network.leaving[payee].iter().map(|arc| (network.arcs[*arc].to, arc ^ 1)).collect();
        let mut heap = BinaryHeap::from([Reverse((0, payer))]);
        reached[payer].0 = 0;
        // A node next to the payee is joined to it at once, so the search ends two hops early.
        while let Some(Reverse((cost, node))) =
            heap.pop().filter(|it| it.0.0 + 2 * HOP_MSAT < reached[payee].0)
        {
            for first in network.leaving[node]
                .iter()
                .copied()
                .filter(|_| cost == reached[node].0)
                .collect::<Vec<_>>()
            {
                for number in
                    std::iter::once(first).chain(into_payee.get(&network.arcs[first].to).copied())
                {
                    let (from, to) = (network.arcs[number].from, network.arcs[number].to);
                    let (before, paid, _) = reached[from];
                    let Some(fee) = toll(number).filter(|fee| paid + fee <= max_fee_msat) else {
                        break;
                    };
                    if before + fee + HOP_MSAT >= reached[to].0 {
                        break;
                    }
                    reached[to] = (before + fee + HOP_MSAT, paid + fee, number);
                    heap.push(Reverse((reached[to].0, to)));
                }
            }
        }
        let arc_into = |node: usize| Some(reached[node].2).filter(|arc| *arc != usize::MAX);
        let first = arc_into(payee)?;
        Some(std::iter::successors(Some(first), |arc| arc_into(network.arcs[*arc].from)).collect())
    }
}
