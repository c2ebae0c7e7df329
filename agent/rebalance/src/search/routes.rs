//! Pathfinding for circular routes: out over one of our channels, and back over another.
//!
//! Dijkstra's algorithm first computes the lowest cost from the source channels to each node. With
//! that as its heuristic, an A* search then lists the best routes backwards from each target
//! channel. Partial routes that cannot finish within the fee limit are pruned. A route never visits
//! a node twice, or returns over its source channel.
//!
//! Fees are in thousandths of a ppm of the amount. A cost is a fee plus the penalties for the risk
//! of insufficient liquidity, in the same unit.

use crate::search::adjacency::{NodeLists, PricedLink};
use crate::search::estimator::Beliefs;
use crate::search::graph::{Arc, MAX_HOPS, RoutingGraph};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Range;

/// The maximum number of partial routes extended through one node, per target channel.
const MAX_VISITS: u8 = 12;
/// The maximum number of partial routes examined per target channel.
const MAX_STEPS: usize = 60_000;
/// The maximum number of routes returned per target channel.
const MAX_ROUTES: usize = 60;
/// The penalty per hop, as a negative log probability. Any hop may fail for reasons other than
/// liquidity, so the shorter of two equal routes is preferred.
const HOP_PENALTY: f64 = 0.02;

/// The maximum total CLTV delta of a route, in blocks, so that a stuck HTLC expires in a week.
pub(crate) const MAX_DELTA: u32 = 1_008;

/// The parameters of a route search.
#[derive(Clone, Debug)]
pub struct Query<'a> {
    /// The outgoing directions of the source channels, as indices into [`RoutingGraph::arcs`].
    pub from: &'a [u32],
    /// The incoming directions of the target channels.
    pub to: &'a [u32],
    /// The fee limit.
    pub max_ppm: u64,
    /// The amount at which fees and success probabilities are evaluated.
    pub sat: u64,
    /// The channel directions that are excluded from routes.
    pub barred: &'a BTreeSet<u32>,
    /// Now, Unix seconds.
    pub now_s: u64,
}

/// A circular route.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// The hops from source to target channel, as indices into [`RoutingGraph::arcs`].
    pub arcs: Vec<u32>,
    /// The total fee rate of the intermediate nodes, in thousandths of a ppm.
    pub milli_ppm: u64,
    /// The rank among the routes to the same target; 0 is the best by fee and success probability.
    pub rank: usize,
}

/// The cost of an unreachable node or an unusable direction.
const UNREACHABLE: u64 = u64::MAX;

/// Finds circular routes within the fee limit, likely and cheap ones first for each target.
pub fn find(graph: &RoutingGraph, beliefs: &Beliefs, query: &Query<'_>) -> Vec<Route> {
    // A success probability of 1/e (37 %) incurs a penalty equal to the fee limit.
    let weight = query.max_ppm.max(1) as f64 * 1e3;
    search(Penalties { graph, beliefs, query, weight }, &|_| false)
}

/// Finds circular routes, ranked by fee alone. Channels known to lack liquidity are skipped. The
/// search for a target channel ends with the first route for which `is_enough` holds.
pub(crate) fn cheapest(
    graph: &RoutingGraph,
    beliefs: &Beliefs,
    query: &Query<'_>,
    is_enough: &dyn Fn(&Route) -> bool,
) -> Vec<Route> {
    search(Penalties { graph, beliefs, query, weight: 0.0 }, is_enough)
}

fn search(penalties: Penalties<'_>, is_enough: &dyn Fn(&Route) -> bool) -> Vec<Route> {
    let Penalties { graph, query, .. } = penalties;

    // Each target channel, with the fee that its last hop leaves for the rest of a route.
    let fee_left = |target: u32| query.max_fee().checked_sub(query.last_hop_fee(graph, target)?);
    let targets = query.to.iter().filter_map(|target| Some((*target, fee_left(*target)?)));
    let targets: Vec<(u32, u64)> = targets.collect();
    let Some(max_fee) = targets.iter().map(|(_, fee)| *fee).max() else { return Vec::new() };

    let mut search = Search {
        graph,
        query,
        predecessors: Predecessors::new(penalties, max_fee),
        labels: Vec::new(),
    };
    targets.into_iter().flat_map(|(target, _)| search.routes_to(target, is_enough)).collect()
}

impl Query<'_> {
    const fn msat(&self) -> u64 {
        self.sat.saturating_mul(1_000)
    }

    const fn max_fee(&self) -> u64 {
        self.max_ppm.saturating_mul(1_000)
    }

    /// A node's fee for forwarding over `out`, including its `inbound` fee.
    fn hop_fee(&self, inbound: (i64, i64), out: &Arc) -> u64 {
        let fee_msat = u128::from(RoutingGraph::forwarding_fee_msat(inbound, out, self.msat()));
        let fee = fee_msat * 1_000_000_000 / u128::from(self.msat().max(1));
        u64::try_from(fee).unwrap_or(UNREACHABLE)
    }

    /// The lowest fee that the peer charges for forwarding into a target channel.
    fn last_hop_fee(&self, graph: &RoutingGraph, target: u32) -> Option<u64> {
        let out = graph.arc(target).filter(|out| !out.policy.disabled)?;
        let entering = graph.entering(out.from).iter().filter_map(|into| graph.arc(*into));
        entering.map(|into| self.hop_fee(into.inbound, out)).min()
    }
}

/// The penalty of each channel direction for its risk of failure. A search needs each at most
/// twice, so a table of them would cost more time than it saves.
struct Penalties<'a> {
    graph: &'a RoutingGraph,
    beliefs: &'a Beliefs,
    query: &'a Query<'a>,
    /// The penalty for each unit of negative log probability.
    weight: f64,
}

impl Penalties<'_> {
    /// A lower bound on every penalty.
    fn lowest(&self) -> u64 {
        ((HOP_PENALTY * self.weight) as u64).saturating_sub(1)
    }

    fn of(&self, arc: u32) -> u64 {
        let Query { sat, now_s, barred, .. } = *self.query;
        if barred.contains(&arc) {
            return UNREACHABLE;
        }

        let chance = self.beliefs.chance_in_graph(self.graph, arc, sat, now_s);
        let penalty = (HOP_PENALTY - chance.ln()) * self.weight;
        if chance > 0.0 { penalty.max(1.0) as u64 } else { UNREACHABLE }
    }
}

/// A priority queue of node or label indices, by ascending cost. The lower index wins a tie.
#[derive(Default)]
struct Queue {
    /// Cost and index are packed into one integer, which compares without a branch.
    heap: BinaryHeap<Reverse<u128>>,
}

impl Queue {
    fn push(&mut self, cost: u64, index: usize) {
        self.heap.push(Reverse((u128::from(cost) << 64) | index as u128));
    }

    /// Removes the best entry, and returns its cost and index.
    fn pop(&mut self) -> Option<(u64, usize)> {
        let Reverse(packed) = self.heap.pop()?;
        Some(((packed >> 64) as u64, packed as u64 as usize))
    }
}

/// Dijkstra's algorithm: the lowest sum of fees and penalties from any node in `starts` to each
/// node. Paths that cost more than `max_cost` are pruned. The result for a node without outgoing
/// links is meaningless.
fn lowest_costs(
    links: &NodeLists<PricedLink>,
    starts: &[u32],
    max_cost: u64,
    lowest_penalty: u64,
    penalty: impl Fn(u32) -> u64,
) -> Box<[u64]> {
    // No route passes a dead end. With a cost of zero it is never improved, and so never queued.
    let initial = |node: usize| if links.of(node as u32).is_empty() { 0 } else { UNREACHABLE };
    let mut lowest: Box<[u64]> = (0..links.nodes()).map(initial).collect();

    let mut queue = Queue::default();
    for node in starts {
        lowest[*node as usize] = 0;
        queue.push(0, *node as usize);
    }

    while let Some((cost, node)) = queue.pop() {
        if lowest[node] < cost {
            continue;
        }
        for link in links.of(node as u32) {
            let next = link.other as usize;
            let cost = cost.saturating_add(link.fee);
            // Penalties are expensive, so first check that the link can win with the lowest.
            if cost.saturating_add(lowest_penalty) >= lowest[next] || cost > max_cost {
                continue;
            }

            let cost = cost.saturating_add(penalty(link.arc));
            if cost < lowest[next] {
                lowest[next] = cost;
                queue.push(cost, next);
            }
        }
    }
    lowest
}

/// A hop over which a route can reach a node.
#[derive(Clone, Copy)]
struct Predecessor {
    arc: u32,
    sender: u32,
    penalty: u64,
    /// The lowest fee of a path from our node that ends with this hop.
    lowest_fee: u64,
    /// The lowest cost of such a path. As the A* heuristic, it keeps the search from exploring
    /// every channel of a hub.
    lowest_cost: u64,
}

/// The hops into each node, by ascending cost. A node's list is built on first use, and then serves
/// every partial route through that node, to any target channel.
struct Predecessors<'a> {
    penalties: Penalties<'a>,
    /// The highest fee of a route without its last hop.
    max_fee: u64,
    /// The source channels that are not barred.
    sources: Vec<Source>,
    /// By node: the lowest fee from our node.
    fees: Box<[u64]>,
    /// By node: the lowest cost from our node.
    costs: Box<[u64]>,
    /// By node: the position of its list in `hops`; `None` until the list is built.
    lists: Vec<Option<Range<usize>>>,
    hops: Vec<Predecessor>,
}

#[derive(Clone, Copy)]
struct Source {
    arc: u32,
    peer: u32,
}

impl<'a> Predecessors<'a> {
    fn new(penalties: Penalties<'a>, max_fee: u64) -> Self {
        let Penalties { graph, query, .. } = penalties;
        let source = |arc: &u32| Some(Source { arc: *arc, peer: graph.arc(*arc)?.to });
        let mut sources: Vec<Source> = query.from.iter().filter_map(source).collect();
        let peers: Vec<u32> = sources.iter().map(|source| source.peer).collect();
        sources.retain(|source| !query.barred.contains(&source.arc));

        let links = graph.links().leaving(query.msat(), max_fee);
        let fees = lowest_costs(&links, &peers, max_fee, 0, |_| 0);
        let affordable =
            links.filtered(|node, link| fees[node as usize].saturating_add(link.fee) <= max_fee);
        let penalty = |arc| penalties.of(arc);
        let costs = lowest_costs(&affordable, &peers, UNREACHABLE, penalties.lowest(), penalty);

        let lists = vec![None; graph.nodes()];
        Self { penalties, max_fee, sources, fees, costs, lists, hops: Vec::new() }
    }

    fn of(&mut self, node: u32) -> &[Predecessor] {
        let list = self.lists[node as usize].clone().unwrap_or_else(|| self.build_list(node));
        &self.hops[list]
    }

    fn build_list(&mut self, node: u32) -> Range<usize> {
        let Penalties { graph, query, .. } = self.penalties;
        let start = self.hops.len();

        for &Source { arc, peer } in &self.sources {
            if peer == node {
                let sender = graph.me();
                let hop = Predecessor { arc, sender, penalty: 0, lowest_fee: 0, lowest_cost: 0 };
                self.hops.push(hop);
            }
        }

        for link in graph.links().entering(node, query.msat(), self.max_fee) {
            let PricedLink { arc, other: sender, fee } = link;
            let lowest_fee = self.fees[sender as usize].saturating_add(fee);
            if lowest_fee <= self.max_fee {
                let penalty = self.penalties.of(arc);
                let lowest_cost =
                    self.costs[sender as usize].saturating_add(fee).saturating_add(penalty);
                self.hops.push(Predecessor { arc, sender, penalty, lowest_fee, lowest_cost });
            }
        }

        self.hops[start..].sort_by_key(|hop| hop.lowest_cost);
        self.lists[node as usize] = Some(start..self.hops.len());
        start..self.hops.len()
    }
}

/// A partial route from some node back to ours.
#[derive(Clone, Copy)]
struct Label {
    /// The first hop.
    arc: u32,
    /// The node that sends over `arc`. Its own fee is not included yet.
    sender: u32,
    /// The label of the remaining hops; `None` if `arc` is the target channel.
    parent: Option<usize>,
    fee: u64,
    cost: u64,
    /// A lower bound on the cost of any complete route that ends with this partial one.
    total_cost: u64,
    hops: usize,
    cltv_delta: u32,
}

/// The backward A* search.
struct Search<'a> {
    graph: &'a RoutingGraph,
    query: &'a Query<'a>,
    predecessors: Predecessors<'a>,
    /// The partial routes to the current target. Those with one parent are adjacent, and sorted by
    /// total cost, so only the best unexamined one of them needs to be in the queue.
    labels: Vec<Label>,
}

impl Search<'_> {
    fn routes_to(&mut self, target: u32, is_enough: &dyn Fn(&Route) -> bool) -> Vec<Route> {
        let Some(last_hop) = self.graph.arc(target) else { return Vec::new() };
        self.labels.clear();
        self.labels.push(Label {
            arc: target,
            sender: last_hop.from,
            parent: None,
            fee: 0,
            cost: 0,
            total_cost: 0,
            hops: 1,
            cltv_delta: 0,
        });

        // Each visit of a source channel's peer completes at most one route over that channel.
        let max_routes = MAX_ROUTES.min(self.predecessors.sources.len() * usize::from(MAX_VISITS));

        let mut visits: Box<[u8]> = vec![0; self.graph.nodes()].into();
        let mut routes = Vec::new();
        let mut queue = Queue::default();
        queue.push(0, 0);

        for _ in 0..MAX_STEPS {
            if routes.len() == max_routes {
                break;
            }
            let Some((_, index)) = queue.pop() else { break };
            let label = self.labels[index];
            if let Some(next) = self.labels.get(index + 1)
                && next.parent == label.parent
            {
                queue.push(next.total_cost, index + 1);
            }

            if label.sender == self.graph.me() {
                let arcs = self.path(Some(index)).map(|label| label.arc).collect();
                routes.push(Route { arcs, milli_ppm: label.fee, rank: routes.len() });
                if routes.last().is_some_and(is_enough) {
                    break;
                }
                continue;
            }

            let visits = &mut visits[label.sender as usize];
            let has_loop = || self.path(label.parent).any(|later| later.sender == label.sender);
            if *visits == MAX_VISITS || label.hops == MAX_HOPS || has_loop() {
                continue;
            }
            *visits += 1;

            let first_child = self.labels.len();
            self.extend(index, target);
            if let Some(child) = self.labels.get(first_child) {
                queue.push(child.total_cost, first_child);
            }
        }
        routes
    }

    /// The labels from `first` to the target channel.
    fn path(&self, first: Option<usize>) -> impl Iterator<Item = &Label> {
        let label = |index: Option<usize>| Some(&self.labels[index?]);
        std::iter::successors(label(first), move |previous| label(previous.parent))
    }

    /// Appends the best extensions of a partial route by one preceding hop, best first. A hub has
    /// hundreds, but more than [`MAX_ROUTES`] could not be returned.
    fn extend(&mut self, parent: usize, target: u32) {
        let Self { graph, query, predecessors, labels } = self;
        let label = labels[parent];
        let out = &graph.arcs()[label.arc as usize];
        let cltv_delta = label.cltv_delta.saturating_add(out.policy.delta);
        if cltv_delta > MAX_DELTA {
            return;
        }

        let fee_left = query.max_fee().saturating_sub(label.fee);
        let lowest_inbound = graph.links().lowest_inbound(label.sender);
        let lowest_hop_fee = query.hop_fee(lowest_inbound.unwrap_or((0, 0)), out);
        let lowest_cost = label.cost.saturating_add(lowest_hop_fee);
        let start = labels.len();
        // Once `MAX_ROUTES` extensions are found, a further one must cost less than the worst of
        // them.
        let mut cutoff = UNREACHABLE;

        for hop in predecessors.of(label.sender) {
            if lowest_cost.saturating_add(hop.lowest_cost) >= cutoff {
                break;
            }
            let hop_fee = match lowest_inbound {
                Some(_) => query.hop_fee(graph.arcs()[hop.arc as usize].inbound, out),
                None => lowest_hop_fee,
            };
            let cost = label.cost.saturating_add(hop_fee);
            let total_cost = cost.saturating_add(hop.lowest_cost);
            let is_affordable = hop_fee.saturating_add(hop.lowest_fee) <= fee_left;
            // `arc ^ 1` is the reverse direction: a route must not leave over its target channel.
            if !is_affordable || total_cost >= cutoff || hop.arc ^ 1 == target {
                continue;
            }

            labels.push(Label {
                arc: hop.arc,
                sender: hop.sender,
                parent: Some(parent),
                fee: label.fee.saturating_add(hop_fee),
                cost: cost.saturating_add(hop.penalty),
                total_cost,
                hops: label.hops + 1,
                cltv_delta,
            });
            if labels.len() - start == MAX_ROUTES {
                cutoff = labels[start..].iter().map(|label| label.total_cost).max().unwrap_or(0);
            }
        }

        // The order of the predecessors does not account for inbound fees.
        if lowest_inbound.is_some() {
            labels[start..].sort_by_key(|label| label.total_cost);
            labels.truncate(start + MAX_ROUTES);
        }
    }
}
