//! The routes that openers have refused because their own graphs differ from the leader's.
//!
//! A refusal affects only the cycles that its sender would open, so a false one gains it nothing.

use crate::Planner;
use crate::network::Side;
use debal_cycles::{Cycle, NodeKey};
use debal_rebalance::search::graph::Map;
use debal_types::ChannelId;
use std::collections::{BTreeMap, VecDeque};

/// A refused route is avoided for this long, which gives gossip time to reach both nodes.
const ROUTE_S: u64 = 3_600;
/// An opener that refused a discounted route is planned without discounts for this long.
const UNDISCOUNTED_S: u64 = 86_400;
/// Refused routes kept per opener.
const ROUTES: usize = 128;

#[derive(Clone, Debug)]
struct Refused {
    /// The hop that the opener named, or else the whole route.
    sides: Vec<Side>,
    until_s: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals {
    routes: BTreeMap<NodeKey, VecDeque<Refused>>,
    /// The openers that seem to see no inbound fees, each with the end of that assumption.
    undiscounted: BTreeMap<NodeKey, u64>,
}

impl Refusals {
    fn add(&mut self, opener: NodeKey, sides: Vec<Side>, now_s: u64) {
        let routes = self.routes.entry(opener).or_default();
        routes.truncate(ROUTES - 1);
        routes.push_front(Refused { sides, until_s: now_s.saturating_add(ROUTE_S) });
    }

    /// The part of a route that `opener` has refused.
    pub(crate) fn refused_part(&self, opener: NodeKey, route: &[Side]) -> Option<&[Side]> {
        let mut parts = self.routes.get(&opener)?.iter().map(|refused| refused.sides.as_slice());
        parts.find(|part| part.iter().all(|side| route.contains(side)))
    }

    pub(crate) fn accepts_discounts(&self, opener: NodeKey) -> bool {
        !self.undiscounted.contains_key(&opener)
    }

    pub(crate) fn forget(&mut self, now_s: u64) {
        self.undiscounted.retain(|_, until_s| now_s < *until_s);
        self.routes.retain(|_, routes| {
            routes.retain(|refused| now_s < refused.until_s);
            !routes.is_empty()
        });
    }
}

impl Planner {
    /// Takes in an opener's refusal of a route. Released agents do not say why; on Core Lightning
    /// they refuse every inbound discount, so that cause is tried first.
    pub(crate) fn learn_refusal(&mut self, cycle: &Cycle, opener: NodeKey, now_s: u64) {
        let Ok(arcs) = self.arcs(cycle) else { return };
        let sides: Vec<Side> = arcs.iter().map(|arc| self.network.side(*arc)).collect();
        if self.refusals.refused_part(opener, &sides).is_some() {
            return;
        }
        let is_discounted = |(pair, hops): (&[u32], &[debal_cycles::Hop])| {
            let inbound = self.network.arc(pair[0]).undiscounted();
            let due_msat = Map::toll_msat(inbound, self.network.arc(pair[1]), hops[1].amount_msat);
            hops[0].amount_msat < hops[1].amount_msat.saturating_add(due_msat)
        };
        if arcs.windows(2).zip(cycle.hops.windows(2)).any(is_discounted) {
            self.refusals.undiscounted.insert(opener, now_s.saturating_add(UNDISCOUNTED_S));
            return;
        }
        // A released agent on lnd refuses a route whose discounts are left out.
        if arcs
            .iter()
            .map(|arc| self.network.arc(*arc))
            .any(|arc| arc.counted != arc.undiscounted())
        {
            self.refusals.undiscounted.remove(&opener);
        }
        self.refusals.add(opener, sides, now_s);
    }

    /// Takes in a channel at which `opener` has refused a route, before or after the outcome.
    pub fn learn_refused_channel(&mut self, opener: NodeKey, channel: ChannelId, now_s: u64) {
        // An agent that names the channel also accepts discounts that it cannot see.
        self.refusals.undiscounted.remove(&opener);
        for back in [false, true] {
            self.refusals.add(opener, vec![(channel.0, back)], now_s);
        }
    }
}
