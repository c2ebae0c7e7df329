//! The `k` cheapest paths, by Yen's algorithm run backwards: keep a suffix of a known path, exclude
//! the arc before it, and search for the cheapest other path to that point.
//!
//! No path is returned twice, or visits a node twice.

use std::collections::BTreeSet;

use super::search::{Exclusions, Point, Search};
use super::{Graph, Path, PathHop, Query};

/// A path that may be returned next. The order of the fields is the order of preference.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    cost_msat: u64,
    hops: usize,
    arcs: Vec<u32>,
    /// The length of the suffix that it shares with the path from which it deviates.
    shared: usize,
}

/// The cheapest paths, cheapest first.
pub(super) fn cheapest(graph: &Graph, query: &Query<'_>) -> Vec<Path> {
    let mut search = Search::new(graph, query);
    let mut found: Vec<Vec<u32>> = Vec::new();
    let mut paths = Vec::new();
    let mut candidates: BTreeSet<Candidate> = BTreeSet::new();

    let no_exclusions =
        Exclusions { nodes: BTreeSet::new(), arcs: BTreeSet::new(), above_msat: u64::MAX };
    if let Some(arcs) = search.cheapest(search.target(), &no_exclusions) {
        let shared = 0;
        add_candidate(graph, &search, arcs, shared, &mut candidates);
        if query.k > 1 {
            search.compute_bounds();
        }
    }

    while let Some(Candidate { arcs, shared, .. }) = candidates.pop_first() {
        paths.extend(build_path(graph, &search, &arcs));
        if paths.len() >= query.k {
            break;
        }
        found.push(arcs);
        deviate(graph, &search, &found, shared, query.k - paths.len(), &mut candidates);
    }
    paths
}

/// Adds the cheapest deviation from the last path found, for each suffix of at least `shared` arcs.
/// That path shares its shorter suffixes with its parent, for which they were already searched.
/// `wanted` is the number of paths that the query still needs.
fn deviate(
    graph: &Graph,
    search: &Search<'_>,
    found: &[Vec<u32>],
    shared: usize,
    wanted: usize,
    candidates: &mut BTreeSet<Candidate>,
) {
    let Some(base) = found.last() else { return };
    let mut point = search.target();
    let mut nodes = BTreeSet::new();
    for suffix_start in (1..=base.len()).rev() {
        // Keep the suffix, and exclude the arc before it in each known path that ends with it.
        let suffix = &base[suffix_start..];
        if suffix.len() >= shared {
            let arcs = found.iter().filter_map(|path| arc_before(path, suffix)).collect();
            // Once there are enough candidates, a path that costs more than they do is useless.
            let above_msat =
                candidates.iter().nth(wanted - 1).map_or(u64::MAX, |last| last.cost_msat);
            let exclusions = Exclusions { nodes: nodes.clone(), arcs, above_msat };
            if let Some(mut arcs) = search.cheapest(point, &exclusions) {
                arcs.extend_from_slice(suffix);
                add_candidate(graph, search, arcs, suffix.len(), candidates);
            }
        }

        nodes.insert(point.node);
        let Some(crossing) = search.cross(&point, base[suffix_start - 1]) else { return };
        point = crossing.point;
    }
}

/// The arc that precedes `suffix` in `path`, if the path ends with it.
fn arc_before(path: &[u32], suffix: &[u32]) -> Option<u32> {
    path.strip_suffix(suffix).and_then(|front| front.last().copied())
}

fn add_candidate(
    graph: &Graph,
    search: &Search<'_>,
    arcs: Vec<u32>,
    shared: usize,
    candidates: &mut BTreeSet<Candidate>,
) {
    if let Some(path) = build_path(graph, search, &arcs) {
        candidates.insert(Candidate { cost_msat: path.cost_msat, hops: arcs.len(), arcs, shared });
    }
}

/// Computes the amounts and fees of the path over `arcs`, backwards from the target.
pub(super) fn build_path(graph: &Graph, search: &Search<'_>, arcs: &[u32]) -> Option<Path> {
    let target = search.target();
    let mut point: Point = target;
    let mut hops: Vec<PathHop> = Vec::with_capacity(arcs.len());
    for &arc in arcs.iter().rev() {
        let crossing = search.cross(&point, arc)?;
        let node = graph.arc(arc).head;
        let amount_msat = crossing.amount_msat;
        // The node that this arc reaches keeps its inbound fee too.
        if let Some(next) = hops.last_mut() {
            next.fee_msat = amount_msat.checked_sub(next.amount_msat)?;
        }
        hops.push(PathHop { arc, node, amount_msat, fee_msat: crossing.fee_msat });
        point = crossing.point;
    }

    hops.reverse();
    let total_fee_msat = point.amount_msat - target.amount_msat;
    let sent_msat = point.amount_msat;
    let cost_msat = point.cost_msat;
    Some(Path {
        hops,
        sent_msat,
        total_fee_msat,
        score_msat: cost_msat - total_fee_msat,
        cost_msat,
    })
}
