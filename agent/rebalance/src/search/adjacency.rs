//! Adjacency lists for pathfinding. Each node's usable directions are contiguous and sorted by fee
//! rate, so that a search stops scanning a hub's channels at its fee limit.
//!
//! The fees here are floating-point lower bounds, and must never be used to price a payment.

use crate::search::graph::{Arc, RoutingGraph};

/// A channel direction that can be an intermediate hop of a circular route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub number: u32,
    /// The index of the node at the channel's other end.
    pub other: u32,
    /// The lowest possible fee rate, given the forwarding node's largest inbound discount.
    pub ppm: f64,
    pub base_msat: f64,
    pub min_msat: u64,
    pub max_msat: u64,
}

/// The outgoing and incoming channel directions of each node.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    leaving: Vec<Vec<Link>>,
    entering: Vec<Vec<Link>>,
}

impl Links {
    pub fn new(map: &RoutingGraph) -> Self {
        let mut leaving = vec![Vec::new(); map.nodes()];
        let mut entering = leaving.clone();
        // A node with one channel cannot forward, and our own node is never an intermediate hop.
        let passable = |node: u32| node != map.me() && map.entering(node).len() > 1;
        for (node, list) in (0u32..).zip(&mut leaving).filter(|(node, _)| passable(*node)) {
            let into = map.entering(node).iter().filter_map(|into| map.arc(*into));
            let (base, ppm) = into
                .fold((0, 0), |most, arc| (arc.inbound.0.min(most.0), arc.inbound.1.min(most.1)));
            // An inbound fee rate applies to the amount plus the outbound fee, so a discount also
            // scales that fee down.
            let kept = (1.0 + ppm as f64 / 1e6).max(0.0);
            for number in map.entering(node).iter().map(|into| into ^ 1) {
                let usable = |arc: &&Arc| !arc.policy.disabled && passable(arc.to);
                let Some(arc) = map.arc(number).filter(usable) else { continue };
                let link = Link {
                    number,
                    other: arc.to,
                    ppm: arc.policy.ppm as f64 * kept + ppm as f64,
                    base_msat: arc.policy.base_msat as f64 * kept + base as f64,
                    min_msat: arc.policy.min_msat,
                    max_msat: arc.policy.max_msat.min(arc.capacity_sat.saturating_mul(1_000)),
                };
                list.push(link);
                if let Some(list) = entering.get_mut(arc.to as usize) {
                    list.push(Link { other: node, ..link });
                }
            }
        }
        for list in leaving.iter_mut().chain(&mut entering) {
            list.sort_by(|a, b| a.floor_ppm().total_cmp(&b.floor_ppm()));
        }
        Self { leaving, entering }
    }

    /// A node's outgoing channels that forward `msat` for a fee rate of at most `milli_ppm`, each
    /// with its lowest rate in thousandths of a ppm.
    pub fn leaving(
        &self,
        node: u32,
        msat: u64,
        milli_ppm: u64,
    ) -> impl Iterator<Item = (&Link, u64)> {
        within(self.leaving.get(node as usize), msat, milli_ppm)
    }

    /// A node's incoming channels that forward `msat` for a fee rate of at most `milli_ppm`, each
    /// with its lowest rate in thousandths of a ppm.
    pub fn entering(
        &self,
        node: u32,
        msat: u64,
        milli_ppm: u64,
    ) -> impl Iterator<Item = (&Link, u64)> {
        within(self.entering.get(node as usize), msat, milli_ppm)
    }
}

impl Link {
    /// A lower bound on the link's fee rate at any amount.
    fn floor_ppm(&self) -> f64 {
        if self.base_msat < 0.0 { 0.0 } else { self.ppm }
    }
}

fn within(list: Option<&Vec<Link>>, msat: u64, most: u64) -> impl Iterator<Item = (&Link, u64)> {
    let (per_msat, most_ppm) = (1e9 / msat.max(1) as f64, most as f64 / 1e3);
    let all = list.map_or(&[][..], Vec::as_slice).iter();
    all.take_while(move |link| link.floor_ppm() <= most_ppm).filter_map(move |link| {
        let fee = (link.ppm * 1e3 + link.base_msat * per_msat) as u64;
        (fee <= most && link.min_msat <= msat && msat <= link.max_msat).then_some((link, fee))
    })
}
