//! Adjacency lists for pathfinding. Each node's usable directions are contiguous and sorted by fee
//! rate, so that a search stops scanning a hub's channels at its fee limit.
//!
//! The fees here are floating-point lower bounds, and must never be used to price a payment.

use crate::search::graph::{Arc, RoutingGraph};

/// One list for each node, stored back to back (compressed sparse row form).
#[derive(Clone, Debug)]
pub(crate) struct NodeLists<T> {
    /// The offset of each node's list in `items`, followed by the total length.
    starts: Box<[usize]>,
    items: Vec<T>,
}

impl<T> NodeLists<T> {
    /// Calls `append` for each node in turn, which adds that node's items to the vector.
    fn build(nodes: usize, mut append: impl FnMut(u32, &mut Vec<T>)) -> Self {
        let mut starts = vec![0; nodes + 1].into_boxed_slice();
        let mut items = Vec::new();
        for node in 0..nodes {
            append(node as u32, &mut items);
            starts[node + 1] = items.len();
        }
        Self { starts, items }
    }

    pub fn nodes(&self) -> usize {
        self.starts.len() - 1
    }

    /// The list of a node of the graph.
    pub fn of(&self, node: u32) -> &[T] {
        &self.items[self.starts[node as usize]..self.starts[node as usize + 1]]
    }
}

impl<T: Copy> NodeLists<T> {
    /// A copy with only the items that `keep` accepts for their node.
    pub fn filtered(&self, keep: impl Fn(u32, &T) -> bool) -> Self {
        Self::build(self.nodes(), |node, kept| {
            for item in self.of(node) {
                if keep(node, item) {
                    kept.push(*item);
                }
            }
        })
    }
}

/// A channel direction that can be an intermediate hop of a circular route.
#[derive(Clone, Copy, Debug)]
struct Link {
    arc: u32,
    /// The index of the node at the channel's other end.
    other: u32,
    /// The lowest possible fee rate, given the forwarding node's largest inbound discount.
    ppm: f64,
    base_msat: f64,
    min_msat: u64,
    max_msat: u64,
}

impl Link {
    /// A lower bound on the link's fee rate at any amount.
    fn floor_ppm(&self) -> f64 {
        if self.base_msat < 0.0 { 0.0 } else { self.ppm }
    }
}

/// A channel direction that can forward the amount of a search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PricedLink {
    /// The direction, as an index into [`RoutingGraph::arcs`].
    pub arc: u32,
    /// The index of the node at the channel's other end.
    pub other: u32,
    /// The lowest possible fee rate, in thousandths of a ppm.
    pub fee: u64,
}

/// The outgoing and incoming channel directions of each node.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    leaving: NodeLists<Link>,
    entering: Vec<Vec<Link>>,
    /// By node: the result of [`Self::lowest_inbound`].
    lowest_inbound: Vec<Option<(i64, i64)>>,
}

impl Links {
    pub fn new(graph: &RoutingGraph) -> Self {
        let mut lowest_inbound = vec![None; graph.nodes()];
        for arc in graph.arcs().iter().filter(|arc| arc.inbound != (0, 0)) {
            let (base_msat, ppm) = lowest_inbound[arc.to as usize].get_or_insert((0, 0));
            *base_msat = arc.inbound.0.min(*base_msat);
            *ppm = arc.inbound.1.min(*ppm);
        }

        // A node with one channel cannot forward, and our own node is never an intermediate hop.
        let can_forward = |node: u32| node != graph.me() && graph.entering(node).len() > 1;
        let mut entering = vec![Vec::new(); graph.nodes()];
        let leaving = NodeLists::build(graph.nodes(), |node, links| {
            if !can_forward(node) {
                return;
            }

            let start = links.len();
            let (discount_msat, discount_ppm) = lowest_inbound[node as usize].unwrap_or_default();
            // An inbound fee rate applies to the amount plus the outbound fee, so a discount also
            // scales that fee down.
            let scale = (1.0 + discount_ppm as f64 / 1e6).max(0.0);
            // A direction's reverse has the index `^ 1`, so these are the directions out of `node`.
            for index in graph.entering(node).iter().map(|into| into ^ 1) {
                let is_usable = |arc: &&Arc| !arc.policy.disabled && can_forward(arc.to);
                let Some(arc) = graph.arc(index).filter(is_usable) else { continue };
                let link = Link {
                    arc: index,
                    other: arc.to,
                    ppm: arc.policy.ppm as f64 * scale + discount_ppm as f64,
                    base_msat: arc.policy.base_msat as f64 * scale + discount_msat as f64,
                    min_msat: arc.policy.min_msat,
                    max_msat: arc.policy.max_msat.min(arc.capacity_sat.saturating_mul(1_000)),
                };
                links.push(link);
                entering[arc.to as usize].push(Link { other: node, ..link });
            }
            sort_by_fee_rate(&mut links[start..]);
        });

        entering.iter_mut().for_each(|links| sort_by_fee_rate(links));
        Self { leaving, entering, lowest_inbound }
    }

    /// A lower bound on a node's inbound fees, as (base fee in msat, rate in ppm). `None` if the
    /// node has no inbound fee on any channel.
    pub fn lowest_inbound(&self, node: u32) -> Option<(i64, i64)> {
        self.lowest_inbound[node as usize]
    }

    /// Each node's outgoing directions that forward `msat` for at most `max_fee`, in thousandths of
    /// a ppm. The result is much smaller than the graph, so that it stays in the CPU's cache.
    pub fn leaving(&self, msat: u64, max_fee: u64) -> NodeLists<PricedLink> {
        NodeLists::build(self.leaving.nodes(), |node, priced| {
            append_priced(self.leaving.of(node), msat, max_fee, priced);
        })
    }

    /// A node's incoming directions that forward `msat` for at most `max_fee`, in thousandths of a
    /// ppm.
    pub fn entering(&self, node: u32, msat: u64, max_fee: u64) -> Vec<PricedLink> {
        let links = &self.entering[node as usize];
        let mut priced = Vec::with_capacity(links.len());
        append_priced(links, msat, max_fee, &mut priced);
        priced
    }
}

fn sort_by_fee_rate(links: &mut [Link]) {
    links.sort_by(|a, b| a.floor_ppm().total_cmp(&b.floor_ppm()));
}

/// Appends the `links` that forward `msat` for at most `max_fee`, in thousandths of a ppm. They
/// must be sorted by fee rate.
fn append_priced(links: &[Link], msat: u64, max_fee: u64, priced: &mut Vec<PricedLink>) {
    let fee_per_base_msat = 1e9 / (msat as f64).max(1.0);
    let max_ppm = max_fee as f64 / 1e3;

    for link in links {
        if link.floor_ppm() > max_ppm {
            break;
        }
        let fee = (link.ppm * 1e3 + link.base_msat * fee_per_base_msat) as u64;
        if fee <= max_fee && link.min_msat <= msat && msat <= link.max_msat {
            priced.push(PricedLink { arc: link.arc, other: link.other, fee });
        }
    }
}
