//! Finds the best payment paths for an amount, between two nodes or in a circle.
//!
//! Every path respects the HTLC limits, disabled arcs and known balances, for the amount that
//! crosses each arc including the fees of later hops.
//!
//! Fees accumulate from the target towards the source, so the search runs backwards. A path's cost
//! is its fee plus the price of its unreliability. Ties go to fewer hops, then to the smaller
//! amount, and then to the order of the arcs.
//!
//! Unreliability is the negative natural logarithm of a success probability. Its unit is the *nat*,
//! and a *micronat* is a millionth of that. The price of unreliability is called a *score*.

mod bounds;
mod front;
mod ranked;
mod search;
mod seeds;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::solver::score::Score;

pub use front::{Front, FrontPath, MAX_LABELS};

/// The longest path an onion carries.
pub const MAX_HOPS: u32 = 20;

/// The most paths one query may ask for.
pub const MAX_PATHS: usize = 100;

/// One direction of a channel, with the policy of the node that forwards over it (its tail).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathArc {
    /// The node that forwards.
    pub tail: u32,
    /// The node that receives.
    pub head: u32,
    /// The channel's capacity, in msat.
    pub capacity_msat: u64,
    /// The minimum HTLC.
    pub min_htlc_msat: u64,
    /// The maximum HTLC.
    pub max_htlc_msat: u64,
    /// The fixed part of the fee.
    pub base_fee_msat: u64,
    /// The proportional part, in millionths of the amount forwarded, rounded down.
    pub fee_ppm: u64,
    /// Whether the forwarding node has disabled the arc.
    pub disabled: bool,
}

/// The fee that an arc's head charges for an incoming payment, in addition to its outbound fee. It
/// is negative for a discount, but the sum of both is never negative. The recipient charges none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboundFee {
    /// The fixed part, in msat.
    pub base_msat: i32,
    /// The proportional part, in millionths of the forwarded amount plus its fee, rounded down.
    pub ppm: i32,
}

impl InboundFee {
    /// The inbound fee on an amount. A proportional discount is capped at 100 %.
    fn of(self, amount_msat: u64) -> i128 {
        let ppm = i128::from(self.ppm.max(-1_000_000));
        i128::from(self.base_msat) + (ppm * i128::from(amount_msat)).div_euclid(1_000_000)
    }

    fn is_discount(self) -> bool {
        self.base_msat < 0 || self.ppm < 0
    }
}

/// A channel graph, which is built once for many queries.
#[derive(Debug, Clone)]
pub struct Graph {
    nodes: u32,
    arcs: Vec<PathArc>,
    /// Each arc's inbound fee. Empty if there are none.
    inbound: Vec<InboundFee>,
    /// For each node, whether it gives an inbound discount on any arc. Empty if `inbound` is.
    discounts: Vec<bool>,
    entering: Adjacency,
    leaving: Adjacency,
}

/// Arcs grouped by one of their ends.
#[derive(Debug, Clone)]
struct Adjacency {
    /// Where each node's group starts in `arcs`; one more entry at the end.
    starts: Vec<u32>,
    arcs: Vec<u32>,
}

impl Adjacency {
    fn new(nodes: u32, arcs: &[PathArc], end: impl Fn(&PathArc) -> u32) -> Adjacency {
        let mut starts = vec![0u32; nodes as usize + 1];
        for arc in arcs {
            starts[end(arc) as usize + 1] += 1;
        }

        for node in 0..nodes as usize {
            starts[node + 1] += starts[node];
        }
        let mut fill = starts.clone();
        let mut grouped = vec![0; arcs.len()];
        for (index, arc) in (0u32..).zip(arcs) {
            let slot = &mut fill[end(arc) as usize];
            grouped[*slot as usize] = index;
            *slot += 1;
        }
        Adjacency { starts, arcs: grouped }
    }

    fn at(&self, node: u32) -> &[u32] {
        let start = self.starts[node as usize] as usize;
        &self.arcs[start..self.starts[node as usize + 1] as usize]
    }
}

/// The model of the arcs' reliability.
#[derive(Debug, Clone, Copy)]
pub enum Reliability<'a> {
    /// Assumes that every balance from zero to the channel's capacity is equally likely.
    UniformPrior {
        /// The price of one nat of unreliability (a success probability of 37 %), in msat.
        nat_price_msat: u64,
    },
    /// A model's prediction for each arc, at the query's amount.
    Model {
        /// Unreliability per arc, in micronats (see [`crate::solver::score`]).
        micronats: &'a [u64],
        /// The price of one nat of unreliability, in msat.
        nat_price_msat: u64,
    },
    /// One score per arc, in ppm of the amount that crosses it.
    Scores(&'a [Score]),
}

/// The parameters of a path search.
#[derive(Debug, Clone)]
pub struct Query<'a> {
    /// The node that pays. It charges itself nothing.
    pub source: u32,
    /// The recipient. It equals `source` for a circular payment, which must set both `first_arc`
    /// and `last_arc`.
    pub target: u32,
    /// The amount that must arrive at the target, in msat.
    pub amount_msat: u64,
    /// The number of paths wanted, in `1..=MAX_PATHS`.
    pub k: usize,
    /// The most arcs of a path, `1..=MAX_HOPS`.
    pub max_hops: u32,
    /// The limit on the total fee.
    pub max_fee_msat: u64,
    /// The arc by which to leave the source, if it matters.
    pub first_arc: Option<u32>,
    /// The arc by which to reach the target, if it matters.
    pub last_arc: Option<u32>,
    /// Arcs that must not be used.
    pub excluded_arcs: &'a [u32],
    /// Arcs with a known sendable balance, in msat. They carry up to that amount with certainty,
    /// and no more. The last entry for an arc counts.
    pub known_msat: &'a [(u32, u64)],
    /// The reliability of all other arcs.
    pub reliability: Reliability<'a>,
}

impl<'a> Query<'a> {
    /// A query for one path, with no known balances, exclusions, fee limit or price of
    /// unreliability.
    pub fn payment(source: u32, target: u32, amount_msat: u64) -> Query<'a> {
        Query {
            source,
            target,
            amount_msat,
            k: 1,
            max_hops: MAX_HOPS,
            max_fee_msat: u64::MAX,
            first_arc: None,
            last_arc: None,
            excluded_arcs: &[],
            known_msat: &[],
            reliability: Reliability::UniformPrior { nat_price_msat: 0 },
        }
    }

    /// One circular payment of `node` that leaves by arc `from` and comes back by arc `to`, so that
    /// `amount_msat` arrives.
    pub fn circular(node: u32, from: u32, to: u32, amount_msat: u64) -> Query<'a> {
        let first_arc = Some(from);
        let last_arc = Some(to);
        Query { first_arc, last_arc, ..Query::payment(node, node, amount_msat) }
    }
}

/// One arc of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathHop {
    /// The arc.
    pub arc: u32,
    /// The arc's head.
    pub node: u32,
    /// The amount that crosses the arc, in msat.
    pub amount_msat: u64,
    /// The fee that the arc's tail keeps, in msat. It is zero on the first hop.
    pub fee_msat: u64,
}

/// A path that can be paid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Path {
    /// The arcs from source to target.
    pub hops: Vec<PathHop>,
    /// The amount that the source sends, including all fees.
    pub sent_msat: u64,
    /// All fees together.
    pub total_fee_msat: u64,
    /// The price of the path's unreliability, in msat.
    pub score_msat: u64,
    /// The sum of fees and score, by which paths are ranked.
    pub cost_msat: u64,
}

/// The reason for which a query is invalid. A valid query without a path returns an empty list.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PathError {
    /// The graph has more arcs or nodes than 32-bit indices name.
    #[error("the graph is too large for 32-bit indices")]
    TooLarge,
    /// A node that does not exist.
    #[error("node {node} does not exist")]
    UnknownNode {
        /// The node.
        node: u32,
    },
    /// An arc that does not exist.
    #[error("arc {arc} does not exist")]
    UnknownArc {
        /// The arc.
        arc: u32,
    },
    /// The amount is zero.
    #[error("the amount is zero")]
    ZeroAmount,
    /// `k` is zero or above [`MAX_PATHS`].
    #[error("the number of paths must be 1 to {MAX_PATHS}, not {k}")]
    PathsRange {
        /// The paths asked for.
        k: usize,
    },
    /// `max_hops` is zero or above [`MAX_HOPS`].
    #[error("the hop limit must be 1 to {MAX_HOPS}, not {max_hops}")]
    HopsRange {
        /// The hops asked for.
        max_hops: u32,
    },
    /// There are not as many scores as arcs.
    #[error("{scores} scores for {arcs} arcs")]
    ScoresLength {
        /// Arcs of the graph.
        arcs: usize,
        /// Scores given.
        scores: usize,
    },
    /// There are not as many times as arcs.
    #[error("{times} times for {arcs} arcs")]
    TimesLength {
        /// Arcs of the graph.
        arcs: usize,
        /// Times given.
        times: usize,
    },
    /// The source is also the target, but `first_arc` or `last_arc` is not set.
    #[error("a circular payment needs a first and a last arc")]
    CircularNeedsArcs,
    /// The first arc does not leave the source, or the last does not enter the target.
    #[error("arc {arc} is not connected to that end of the path")]
    ArcElsewhere {
        /// The arc.
        arc: u32,
    },
}

impl Graph {
    /// A graph of `nodes` nodes.
    ///
    /// # Errors
    /// [`PathError::UnknownNode`] when an arc names a node that does not exist,
    /// [`PathError::TooLarge`].
    pub fn new(nodes: u32, arcs: Vec<PathArc>) -> Result<Graph, PathError> {
        if nodes == u32::MAX || arcs.len() >= u32::MAX as usize {
            return Err(PathError::TooLarge);
        }
        for arc in &arcs {
            if let Some(&node) = [arc.tail, arc.head].iter().find(|&&node| node >= nodes) {
                return Err(PathError::UnknownNode { node });
            }
        }
        let entering = Adjacency::new(nodes, &arcs, |arc| arc.head);
        let leaving = Adjacency::new(nodes, &arcs, |arc| arc.tail);
        let inbound = Vec::new();
        let discounts = Vec::new();
        Ok(Graph { nodes, arcs, inbound, discounts, entering, leaving })
    }

    /// Adds inbound fees, one for each arc. Arcs beyond the end of the list have none.
    #[must_use]
    pub fn with_inbound(mut self, inbound: Vec<InboundFee>) -> Graph {
        if inbound.iter().any(|fee| *fee != InboundFee::default()) {
            self.discounts = vec![false; self.nodes as usize];
            for (arc, fee) in self.arcs.iter().zip(&inbound) {
                self.discounts[arc.head as usize] |= fee.is_discount();
            }
            self.inbound = inbound;
        }
        self
    }

    /// An arc's inbound fee.
    pub fn inbound(&self, arc: u32) -> InboundFee {
        self.inbound.get(arc as usize).copied().unwrap_or_default()
    }

    /// Whether a node gives a discount on some arc that enters it.
    fn gives_discounts(&self, node: u32) -> bool {
        self.discounts.get(node as usize).copied().unwrap_or(false)
    }

    /// The number of nodes.
    pub fn nodes(&self) -> u32 {
        self.nodes
    }

    /// The arcs, in the order given.
    pub fn arcs(&self) -> &[PathArc] {
        &self.arcs
    }

    /// Up to `k` cheapest paths, cheapest first; empty where there is none.
    ///
    /// The result is exact, with two exceptions. A more expensive path is missed if only its larger
    /// amount passes a minimum HTLC closer to the source. And at each node, only the 64 cheapest
    /// partial paths that are Pareto-optimal in cost, amount and hops are extended.
    ///
    /// # Errors
    /// [`PathError`] if the query is invalid.
    pub fn paths(&self, query: &Query<'_>) -> Result<Vec<Path>, PathError> {
        self.check(query)?;
        Ok(ranked::cheapest(self, query))
    }

    /// The arcs that enter `node`, in order.
    fn entering(&self, node: u32) -> &[u32] {
        self.entering.at(node)
    }

    /// The arcs that leave `node`, in order.
    fn leaving(&self, node: u32) -> &[u32] {
        self.leaving.at(node)
    }

    fn arc(&self, arc: u32) -> &PathArc {
        &self.arcs[arc as usize]
    }

    fn check(&self, query: &Query<'_>) -> Result<(), PathError> {
        let &Query { source, target, k, max_hops, first_arc, last_arc, .. } = query;
        if let Some(&node) = [source, target].iter().find(|&&node| node >= self.nodes()) {
            return Err(PathError::UnknownNode { node });
        }
        if query.amount_msat == 0 {
            return Err(PathError::ZeroAmount);
        }
        if !(1..=MAX_PATHS).contains(&k) {
            return Err(PathError::PathsRange { k });
        }
        if !(1..=MAX_HOPS).contains(&max_hops) {
            return Err(PathError::HopsRange { max_hops });
        }

        let scores = match query.reliability {
            Reliability::UniformPrior { .. } => self.arcs.len(),
            Reliability::Model { micronats, .. } => micronats.len(),
            Reliability::Scores(scores) => scores.len(),
        };
        if scores != self.arcs.len() {
            return Err(PathError::ScoresLength { arcs: self.arcs.len(), scores });
        }

        let outer = first_arc.into_iter().chain(last_arc);
        let known = query.known_msat.iter().map(|&(arc, _)| arc);
        let mut named = query.excluded_arcs.iter().copied().chain(known).chain(outer);
        if let Some(arc) = named.find(|&arc| arc as usize >= self.arcs.len()) {
            return Err(PathError::UnknownArc { arc });
        }
        if source == target && (first_arc.is_none() || last_arc.is_none()) {
            return Err(PathError::CircularNeedsArcs);
        }
        match (first_arc, last_arc) {
            (Some(arc), _) if self.arc(arc).tail != source => Err(PathError::ArcElsewhere { arc }),
            (_, Some(arc)) if self.arc(arc).head != target => Err(PathError::ArcElsewhere { arc }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
