//! `debal plan paths`: finds the best payment paths between two nodes of a channel graph.
//!
//! The result is either the cheapest paths, or the Pareto front of fee, timelock and success
//! probability. If there is no path, [`diagnosis`] finds the limit that prevents one.

mod diagnosis;
mod names;
mod show;

use std::io::Write;

use crate::solver::paths::{
    Graph, InboundFee, MAX_LABELS, Path, PathArc, PathError, PathHop, Query,
};
use crate::solver::score::uniform_prior_micronats;

use crate::args::PathsArgs;
use crate::fault::Fault;
use crate::topology::{self, Channel};
use crate::{Output, balances};

/// A channel graph and the endpoints of the search. Arc `2 * c` leads from the first end of channel
/// `c` to the second, and arc `2 * c + 1` is its reverse.
struct PathFinder {
    topology: topology::Graph,
    graph: Graph,
    balances: balances::Balances,
    /// The arcs whose balance is known, in ascending order, each with that balance.
    known_msat: Vec<(u32, u64)>,
    from: u32,
    to: u32,
    /// The arcs with which every path must begin and end, if the user has named them.
    first: Option<u32>,
    last: Option<u32>,
}

/// Without `--max-fee-msat`, a Pareto front includes fees up to the amount divided by this.
const FRONT_FEE_DIVISOR: u64 = 20;
const MIN_FRONT_FEE_MSAT: u64 = 10_000;

struct ScoredPath {
    path: Path,
    /// The sum of the forwarding nodes' CLTV deltas.
    blocks: u64,
    /// `-ln` of the probability that all its balances suffice, in millionths.
    micronats: u64,
}

#[derive(Default)]
struct SearchResult {
    paths: Vec<ScoredPath>,
    /// Whether there may be more paths than `--max-paths` allows.
    cut_short: bool,
    /// Whether the search for a front reached its limit on partial paths, so that better paths may
    /// be missing.
    incomplete: bool,
    /// The number of partial paths that the search for a front created.
    labels: usize,
    /// The fee limit that was applied.
    max_fee_msat: u64,
}

pub fn paths(args: &PathsArgs, json: bool, err: &mut dyn Write) -> Result<Output, Fault> {
    let finder = PathFinder::read(args, err)?;

    let mut query = Query {
        k: args.max_paths,
        max_hops: args.max_hops,
        max_fee_msat: args.max_fee_msat.unwrap_or(u64::MAX),
        first_arc: finder.first,
        last_arc: finder.last,
        known_msat: &finder.known_msat,
        ..Query::payment(finder.from, finder.to, args.amount_msat)
    };
    if args.front && args.max_fee_msat.is_none() {
        query.max_fee_msat = finder.default_front_fee_msat(&query);
    }

    let result = if args.front { finder.find_front(&query) } else { finder.find_cheapest(&query) };
    let result = result.map_err(invalid_query)?;
    if result.paths.is_empty() {
        return Err(if result.incomplete {
            Fault::failed(
                "the search limit was reached before any path was found; lower --max-hops",
            )
        } else {
            diagnosis::no_path(&finder, &query)
        });
    }

    Ok(if json {
        Output::json(show::json(&finder, args, &result))
    } else {
        Output::text(show::text(&finder, args, &result))
    })
}

impl PathFinder {
    fn read(args: &PathsArgs, err: &mut dyn Write) -> Result<PathFinder, Fault> {
        let mut topology = topology::load_topology(&args.graph)?;
        topology.note_unused(&[topology::Content::Member], "a path may use any node");
        let choice = balances::Choice {
            name: args.balances.as_deref(),
            seed: args.seed,
            draws_missing: false,
        };
        let balances = balances::load(&choice, &mut topology, err)?;
        let topology = topology.graph;
        let from = names::find_node(&topology, "--from", &args.from)?;
        let to = names::find_node(&topology, "--to", &args.to)?;

        let mut known_msat = Vec::new();
        for ((number, channel), &msat) in (0u32..).zip(&topology.channels).zip(&balances.first_msat)
        {
            let Some(msat) = msat else { continue };
            known_msat.push((2 * number, msat));
            known_msat.push((2 * number + 1, channel.capacity_msat().saturating_sub(msat)));
        }

        let arcs =
            topology.channels.iter().flat_map(|channel| [0, 1].map(|end| to_arc(channel, end)));
        let nodes = u32::try_from(topology.nodes.len()).unwrap_or(u32::MAX);
        let graph = Graph::new(nodes, arcs.collect());
        let graph = graph.map_err(|error| Fault::invalid("invalid_graph", error.to_string()))?;
        let inbound = topology.channels.iter().flat_map(|channel| {
            // An arc's inbound fee is charged by its head.
            [1, 0].map(|end| {
                let topology::InboundFee { base_msat, ppm } = channel.inbound[end];
                InboundFee { base_msat, ppm }
            })
        });
        let graph = graph.with_inbound(inbound.collect());

        let leaves_sender = |arc: &PathArc| arc.tail == from;
        let reaches_recipient = |arc: &PathArc| arc.head == to;
        let first = named_arc(&topology, &graph, "--first", args.first.as_deref(), leaves_sender)?;
        let last = named_arc(&topology, &graph, "--last", args.last.as_deref(), reaches_recipient)?;
        Ok(PathFinder { topology, graph, balances, known_msat, from, to, first, last })
    }

    /// Whether a path returns to a node directly from its neighbour. That neighbour may forward
    /// over the incoming channel instead, so that the fee is paid and no balance moves.
    fn has_two_hop_loop(&self, path: &Path) -> bool {
        let arcs = self.graph.arcs();
        path.hops
            .windows(2)
            .any(|pair| arcs[pair[0].arc as usize].tail == arcs[pair[1].arc as usize].head)
    }

    fn channel(&self, arc: u32) -> &Channel {
        &self.topology.channels[arc as usize / 2]
    }

    /// The CLTV delta of an arc's tail. The sender needs none for its own hop.
    fn blocks(&self, arc: u32) -> u32 {
        let is_first_hop = self.graph.arcs()[arc as usize].tail == self.from;
        if is_first_hop { 0 } else { u32::from(self.channel(arc).policies[arc as usize % 2].cltv) }
    }

    /// For a circular payment that names only its first or its last channel, returns one query for
    /// each other channel of the node. Any other query is returned as it is.
    fn expand_circular<'a>(&self, query: &Query<'a>) -> Vec<Query<'a>> {
        let named_arc = match query.first_arc.xor(query.last_arc) {
            Some(arc) if self.from == self.to => arc,
            _ => return vec![query.clone()],
        };

        let outgoing = (0u32..).zip(self.graph.arcs()).filter(|(_, arc)| arc.tail == self.from);
        let others = outgoing.map(|(number, _)| number).filter(|arc| arc / 2 != named_arc / 2);
        let complete = |arc: u32| match query.first_arc {
            Some(_) => Query { last_arc: Some(arc ^ 1), ..query.clone() },
            None => Query { first_arc: Some(arc), ..query.clone() },
        };
        others.map(complete).collect()
    }

    /// The `query.k` cheapest paths, merged over all subqueries of a circular payment.
    fn cheapest(&self, query: &Query<'_>) -> Result<Vec<Path>, PathError> {
        let mut paths: Vec<Path> = Vec::new();
        for (index, mut subquery) in self.expand_circular(query).into_iter().enumerate() {
            // Once there are enough paths, only cheaper ones are worth a search.
            if let Some(last) = paths.last().filter(|_| paths.len() == query.k) {
                subquery.max_fee_msat = last.total_fee_msat;
            }
            paths.extend(self.graph.paths(&subquery)?);
            if index > 0 {
                paths.sort_by_key(|path| (path.total_fee_msat, path.hops.len()));
                paths.truncate(query.k);
            }
        }
        Ok(paths)
    }

    fn lowest_fee_msat(&self, query: &Query<'_>) -> Option<u64> {
        let paths = self.cheapest(&Query { k: 1, ..query.clone() }).ok()?;
        paths.first().map(|path| path.total_fee_msat)
    }

    fn find_cheapest(&self, query: &Query<'_>) -> Result<SearchResult, PathError> {
        let paths = self.cheapest(query)?;
        Ok(SearchResult {
            cut_short: paths.len() == query.k,
            paths: paths.into_iter().map(|path| self.score(path)).collect(),
            max_fee_msat: query.max_fee_msat,
            ..SearchResult::default()
        })
    }

    fn find_front(&self, query: &Query<'_>) -> Result<SearchResult, PathError> {
        let arc_count = self.graph.arcs().len() as u32;
        let blocks: Vec<u32> = (0..arc_count).map(|arc| self.blocks(arc)).collect();
        let subqueries = self.expand_circular(query);

        let mut result = SearchResult { max_fee_msat: query.max_fee_msat, ..Default::default() };
        for subquery in &subqueries {
            let front = self.graph.front(subquery, &blocks, MAX_LABELS)?;
            result.cut_short |= front.cut_short;
            result.incomplete |= front.label_cap_hit;
            result.labels += front.labels;
            result.paths.extend(front.paths.into_iter().map(|entry| self.score(entry.path)));
        }

        if subqueries.len() > 1 {
            result.paths = pareto_front(result.paths);
            result.cut_short |= result.paths.len() > query.k;
            result.paths.truncate(query.k);
        }
        Ok(result)
    }

    /// The default fee limit of a Pareto front. Without one, the front would be very large, and
    /// full of paths that nobody would pay for.
    fn default_front_fee_msat(&self, query: &Query<'_>) -> u64 {
        let twice_lowest = self.lowest_fee_msat(query).unwrap_or(0).saturating_mul(2);
        (query.amount_msat / FRONT_FEE_DIVISOR).max(MIN_FRONT_FEE_MSAT).max(twice_lowest)
    }

    /// Adds a path's timelock and success probability. A hop with a known balance is certain.
    fn score(&self, path: Path) -> ScoredPath {
        let is_known =
            |arc: u32| self.known_msat.binary_search_by_key(&arc, |(arc, _)| *arc).is_ok();
        let blocks = path.hops.iter().map(|hop| u64::from(self.blocks(hop.arc))).sum();

        let unknown_hops = path.hops.iter().filter(|hop| !is_known(hop.arc));
        let unreliability = |hop: &PathHop| {
            let capacity_msat = self.graph.arcs()[hop.arc as usize].capacity_msat;
            uniform_prior_micronats(capacity_msat, hop.amount_msat).unwrap_or(u64::MAX)
        };
        let micronats = unknown_hops.map(unreliability).fold(0, u64::saturating_add);
        ScoredPath { path, blocks, micronats }
    }
}

/// Keeps the paths that no other path dominates in fee, timelock and probability, cheapest first.
fn pareto_front(mut paths: Vec<ScoredPath>) -> Vec<ScoredPath> {
    paths.sort_by_key(|scored| (scored.path.total_fee_msat, scored.blocks, scored.micronats));
    let mut front: Vec<ScoredPath> = Vec::new();
    for scored in paths {
        let dominates = |other: &ScoredPath| {
            other.blocks <= scored.blocks && other.micronats <= scored.micronats
        };
        if !front.iter().any(dominates) {
            front.push(scored);
        }
    }
    front
}

/// The direction of a channel that leaves `end`.
fn to_arc(channel: &Channel, end: usize) -> PathArc {
    let policy = &channel.policies[end];
    PathArc {
        tail: channel.ends[end] as u32,
        head: channel.ends[1 - end] as u32,
        capacity_msat: channel.capacity_msat(),
        min_htlc_msat: policy.min_msat,
        max_htlc_msat: policy.max_msat,
        base_fee_msat: u64::from(policy.base_msat),
        fee_ppm: u64::from(policy.ppm),
        disabled: policy.disabled,
    }
}

/// Resolves `--first` or `--last` to the direction of that channel which satisfies
/// `is_at_endpoint`.
fn named_arc(
    topology: &topology::Graph,
    graph: &Graph,
    option: &'static str,
    name: Option<&str>,
    is_at_endpoint: impl Fn(&PathArc) -> bool,
) -> Result<Option<u32>, Fault> {
    let Some(name) = name else { return Ok(None) };
    let invalid = |reason: String| {
        Fault::invalid("unknown_channel", format!("{option}: {reason}")).blaming_field(option)
    };

    let Ok(id) = name.parse() else {
        return Err(invalid(format!("{name:?} is not a channel id such as 800000x4x0")));
    };
    let number = topology.channels.iter().position(|channel| channel.id == id);
    let number =
        number.ok_or_else(|| invalid(format!("the graph has no channel {name:?}")))? as u32;

    let arcs = [2 * number, 2 * number + 1];
    let arc = arcs.into_iter().find(|&arc| is_at_endpoint(&graph.arcs()[arc as usize]));
    let at_other_node = || invalid(format!("channel {name} does not belong to that node"));
    arc.map(Some).ok_or_else(at_other_node)
}

/// Blames the command-line argument that made a query invalid.
fn invalid_query(error: PathError) -> Fault {
    let mut message = error.to_string();
    let option = match error {
        PathError::ZeroAmount => "--amount-msat",
        PathError::PathsRange { .. } => "--max-paths",
        PathError::HopsRange { .. } => "--max-hops",
        PathError::CircularNeedsArcs => {
            message = "a circular payment needs --first, --last or both".to_owned();
            "--to"
        }
        _ => "GRAPH",
    };
    Fault::invalid("invalid_query", message).blaming_field(option)
}
