//! Finds a customer's routes in the public graph, without knowing any balance. An *arc* is one
//! direction of a channel.

use super::world::Network;
use debal_protocol::cycles::demand::SMALLEST_COUNTED_SAT;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The measure by which a sender compares routes.
#[derive(Clone, Copy)]
pub(crate) enum Preference {
    /// The fewest hops, and then the lowest fee rates.
    FewestHops,
    /// The lowest fees, with this rate added for each hop.
    Cheapest { hop_ppm: u64 },
}

impl Preference {
    /// The preference of a typical sender, who pays 500 ppm to save a hop.
    pub(crate) const USUAL: Self = Self::Cheapest { hop_ppm: 500 };
}

/// The arcs over which a payment is forwarded if it takes its preferred route: all but the sender's
/// own. Returns none for an amount that is too small for the members' forward counts.
pub(crate) fn forwarded_arcs(
    network: &Network,
    [sender, recipient]: [usize; 2],
    msat: u64,
    preference: Preference,
) -> impl Iterator<Item = usize> + use<> {
    let is_counted = msat >= SMALLEST_COUNTED_SAT * 1_000;
    let route =
        is_counted.then(|| Routes::new(network, sender, msat, preference, &[]).to(recipient));
    route.flatten().into_iter().flatten().skip(1)
}

/// A route from the sender. The derived order puts the preferred route first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    cost: u64,
    ppm: u64,
    to: usize,
    last_arc: Option<usize>,
}

/// The best routes from one sender for one amount.
pub(crate) struct Routes<'a> {
    network: &'a Network,
    /// Indexed by node: the last arc of the best route to it.
    last_arcs: Vec<Option<usize>>,
}

impl<'a> Routes<'a> {
    pub(crate) fn new(
        network: &'a Network,
        sender: usize,
        msat: u64,
        preference: Preference,
        avoided: &[usize],
    ) -> Self {
        let mut is_reached = vec![false; network.leaving.len()];
        let mut last_arcs = vec![None; network.leaving.len()];

        let empty = Candidate { cost: 0, ppm: 0, to: sender, last_arc: None };
        let mut candidates = BinaryHeap::from([Reverse(empty)]);
        while let Some(Reverse(route)) = candidates.pop() {
            if std::mem::replace(&mut is_reached[route.to], true) {
                continue;
            }
            last_arcs[route.to] = route.last_arc;

            for number in &network.leaving[route.to] {
                let arc = &network.arcs[*number];
                let fits = (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat);
                // A node does not forward in a disabled direction, but it can still pay.
                let is_enabled = !arc.policy.disabled || route.to == sender;
                if fits && is_enabled && !is_reached[arc.to] && !avoided.contains(number) {
                    let fee_msat = if route.to == sender { 0 } else { arc.fee_msat(msat) };
                    let hop_cost = match preference {
                        Preference::FewestHops => 1,
                        Preference::Cheapest { hop_ppm } => {
                            fee_msat + msat.saturating_mul(hop_ppm) / 1_000_000
                        }
                    };
                    candidates.push(Reverse(Candidate {
                        cost: route.cost + hop_cost,
                        ppm: route.ppm + if route.to == sender { 0 } else { arc.policy.ppm },
                        to: arc.to,
                        last_arc: Some(*number),
                    }));
                }
            }
        }
        Self { network, last_arcs }
    }

    /// The arcs of the best route to `recipient`, in order. `None` if there is no route, or if it
    /// is the sender.
    pub(crate) fn to(&self, recipient: usize) -> Option<Vec<usize>> {
        let last = self.last_arcs[recipient]?;
        let previous = |arc: &usize| self.last_arcs[self.network.arcs[*arc].from];

        let mut arcs: Vec<usize> = std::iter::successors(Some(last), previous).collect();
        arcs.reverse();
        Some(arcs)
    }
}
