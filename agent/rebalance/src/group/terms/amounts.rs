//! Computes the amounts of a route's hops so that each forwarding member's amount ends in its tag:
//! the three last digits, in msat, that the member requires of the cycles that it forwards.
//!
//! The tag of the last such member is matched by raising the amount that arrives. Each earlier tag
//! is matched by paying the next member an extra fee, which that member rebates. So no non-member
//! is paid more because of a tag.

use crate::search::graph::{Arc, Hop, RoutingGraph};
use debal_protocol::cycles::AmountTag;
use debal_protocol::cycles::limits::FINAL_CLTV_DELTA;

/// The most adjustments that are tried to match one tag. Four are usually enough; more are needed
/// where the rounding of a fee skips over the amount.
const STEPS: usize = 24;

/// A member that forwards the cycle.
pub(crate) struct Forwarder {
    /// The hop that the member sends.
    pub(crate) hop: usize,
    pub(crate) tag: Option<AmountTag>,
}

pub(crate) struct Amounts<'a> {
    graph: &'a RoutingGraph,
    arcs: &'a [u32],
    arriving_msat: u64,
    /// The amount that each hop's sender gets on top of its fee.
    pub(crate) extras_msat: Vec<u64>,
}

impl<'a> Amounts<'a> {
    pub(crate) fn new(graph: &'a RoutingGraph, arcs: &'a [u32], arriving_msat: u64) -> Self {
        Self { graph, arcs, arriving_msat, extras_msat: vec![0; arcs.len()] }
    }

    fn hops(&self) -> Option<Vec<Hop>> {
        let inbound = |arc: &Arc| arc.highest_inbound;
        let price = |arcs: &[u32], extras_msat: &[u64]| {
            self.graph.price_by(arcs, self.arriving_msat, FINAL_CLTV_DELTA, inbound, extras_msat)
        };
        let first = self.graph.arc(*self.arcs.first()?)?;
        if !first.policy.disabled {
            return price(self.arcs, &self.extras_msat);
        }

        // The opener sends over its own disabled direction, but within its HTLC limits (L8).
        let mut hops = price(&self.arcs[1..], &self.extras_msat[1..])?;
        let next = *hops.first()?;
        let second = self.graph.arc(self.arcs[1])?;
        let fee_msat = RoutingGraph::forwarding_fee_msat(inbound(first), second, next.amount_msat);
        let amount_msat =
            next.amount_msat.checked_add(fee_msat)?.checked_add(self.extras_msat[1])?;
        let delta = next.delta.checked_add(second.policy.delta)?;

        hops.insert(0, Hop { id: first.id, to: self.graph.key(first.to), amount_msat, delta });
        (first.policy.min_msat..=first.policy.max_msat).contains(&amount_msat).then_some(hops)
    }

    /// The hops for `forwarders`, which are in the order of the route. Amounts only rise.
    pub(crate) fn tagged_hops(&mut self, forwarders: &[Forwarder]) -> Option<Vec<Hop>> {
        let mut hops = self.hops()?;
        // The hop whose sender gets the extra fee. It is `None` until the first tag is matched,
        // because the arriving amount can be raised until then.
        let mut paid_hop = None;
        for forwarder in forwarders.iter().rev() {
            if let Some(tag) = forwarder.tag {
                hops = self.reach(tag, forwarder.hop, paid_hop, hops)?;
            }
            if paid_hop.is_some() || forwarder.tag.is_some() {
                paid_hop = Some(forwarder.hop);
            }
        }
        Some(hops)
    }

    fn reach(
        &mut self,
        tag: AmountTag,
        hop: usize,
        paid_hop: Option<usize>,
        mut hops: Vec<Hop>,
    ) -> Option<Vec<Hop>> {
        for _ in 0..STEPS {
            let shortfall_msat = tag.shortfall_msat(hops[hop].amount_msat);
            if shortfall_msat == 0 {
                return Some(hops);
            }
            // Add only 90 % of the shortfall, because the fee rates of the hops in between magnify
            // the step.
            let step_msat = (shortfall_msat * 9 / 10).max(1);
            match paid_hop {
                Some(paid_hop) => self.extras_msat[paid_hop] += step_msat,
                None => self.arriving_msat += step_msat,
            }
            hops = self.hops()?;
        }
        None
    }
}
