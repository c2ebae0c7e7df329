//! The routes that openers have refused because their own graphs differ from the leader's.
//!
//! A refusal affects only the cycles that its sender would open, so a false one gains it nothing.

use crate::group::CyclePlanner;
use crate::group::network::Side;
use debal_protocol::cycles::Cycle;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, VecDeque};

/// A refused route is avoided for this long, which gives gossip time to reach both nodes.
const ROUTE_S: u64 = 3_600;
/// The most refused routes that are kept for each opener.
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
}

impl Refusals {
    fn add(&mut self, opener: NodeKey, sides: Vec<Side>, now_s: u64) {
        let routes = self.routes.entry(opener).or_default();
        routes.truncate(ROUTES - 1);
        routes.push_front(Refused { sides, until_s: now_s.saturating_add(ROUTE_S) });
    }

    /// Returns a hop or route that `opener` has refused, if `route` contains it.
    pub(crate) fn refused_part(&self, opener: NodeKey, route: &[Side]) -> Option<&[Side]> {
        let mut parts = self.routes.get(&opener)?.iter().map(|refused| refused.sides.as_slice());
        parts.find(|part| part.iter().all(|side| route.contains(side)))
    }

    pub(crate) fn forget(&mut self, now_s: u64) {
        self.routes.retain(|_, routes| {
            routes.retain(|refused| now_s < refused.until_s);
            !routes.is_empty()
        });
    }
}

impl CyclePlanner {
    /// Takes in an opener's refusal of a route.
    pub(crate) fn learn_refusal(&mut self, cycle: &Cycle, opener: NodeKey, now_s: u64) {
        let Ok(arcs) = self.arcs(cycle) else { return };
        let sides: Vec<Side> = arcs.iter().map(|arc| self.network.side(*arc)).collect();
        if self.refusals.refused_part(opener, &sides).is_some() {
            return;
        }
        self.refusals.add(opener, sides, now_s);
    }

    /// Records the channel because of which `opener` has refused a route. This report may arrive
    /// before or after the cycle's outcome.
    pub fn learn_refused_channel(&mut self, opener: NodeKey, channel: ChannelId, now_s: u64) {
        for back in [false, true] {
            self.refusals.add(opener, vec![(channel.0, back)], now_s);
        }
    }
}
