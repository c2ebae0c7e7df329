//! The inputs of the balance model: capacities, fees, HTLC limits and known bounds.
//!
//! The model is a graph neural network with only a few layers, so it cannot see graph-wide
//! patterns, such as whether cheap directions tend to be empty. Statistics on such patterns are
//! therefore inputs of every arc.
//!
//! An *arc* is one direction of a channel, from its tail to its head. Channel `i` has the arcs `2i`
//! and `2i + 1`, so `arc ^ 1` is an arc's reverse. A channel is *known* if we have bounds on its
//! balance. A trained model depends on the order and the scale of every input.

use crate::gnn::{ARC_FEATURES, Features, Graph, NODE_FEATURES};

// Indices of an arc's features. Those before `BOUNDS_START` depend only on the public graph.
/// Positive if the arc's fee rate is below that of its reverse.
const CHEAPER: usize = 5;
/// Positive if the arc's maximum HTLC is below that of its reverse.
const LOWER_LIMIT: usize = 10;
/// Positive if the arc's tail has fewer channels than its head.
const SMALLER_TAIL: usize = 11;
/// The known bounds of the arc's own balance.
const BOUNDS_START: usize = 13;
/// The statistics of the known channels at the arc's two nodes.
const NODES_START: usize = 18;
/// The statistics of all known channels.
const GLOBAL_START: usize = 22;

/// The inputs whose relation to known balances is measured over the whole graph.
const TRENDS: [usize; 3] = [CHEAPER, LOWER_LIMIT, SMALLER_TAIL];

/// Shapes the curve that approximates a channel's rank from its share. Below one, it spreads out
/// the shares near 0 and 1.
const RANK_EXPONENT: f32 = 0.45;

/// Bounds on the share of a channel that its first end holds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct KnownBounds {
    /// The channel's position in the graph.
    pub channel: usize,
    /// The lower bound, 0 to 1.
    pub low: f32,
    /// The upper bound, 0 to 1.
    pub high: f32,
}

impl KnownBounds {
    /// Bounds of a channel.
    pub fn new(channel: usize, low: f32, high: f32) -> Self {
        let low = low.clamp(0.0, 1.0);
        Self { channel, low, high: high.min(1.0).max(low) }
    }

    /// The bounds as approximate ranks among all channels' shares, from -1 to 1. An HTLC that got
    /// through narrows the share far less than one that failed, so means over shares would be
    /// biased; means over ranks are not.
    fn ranks(&self) -> (f32, f32) {
        let rank = |share: f32| {
            let own = share.powf(RANK_EXPONENT);
            let other = (1.0 - share).powf(RANK_EXPONENT);
            (own - other) / (own + other)
        };
        (rank(self.low), rank(self.high))
    }
}

/// A graph with the inputs that do not depend on known bounds.
#[derive(Clone, Debug)]
pub struct Topology {
    graph: Graph,
    public: Features,
}

/// A mean of signed evidence, shrunk towards zero while there is little.
#[derive(Clone, Copy, Default)]
struct ShrunkMean {
    sum: f32,
    weight: f32,
}

impl ShrunkMean {
    fn add(&mut self, value: f32, weight: f32) {
        self.sum += value;
        self.weight += weight;
    }

    fn shrunk(self, prior_weight: f32) -> f32 {
        self.sum / (self.weight + prior_weight)
    }

    fn confidence(self, prior_weight: f32) -> f32 {
        self.weight / (self.weight + prior_weight)
    }
}

impl Topology {
    /// Computes the inputs that depend only on the public graph. `max_htlc_msat` has the limit of
    /// each end of each channel.
    pub fn new(graph: Graph, max_htlc_msat: &[[u64; 2]]) -> Self {
        // Degrees and fee rates are put on a logarithmic scale, and shifted to lie around zero.
        let degree =
            |node: usize| (graph.leaving(node).len().clamp(1, 100) as f32).ln() / 2.0 - 1.0;
        let rate = |arc: usize| {
            let fee = graph.fee(arc).or(graph.fee(arc ^ 1));
            fee.map_or(0.0, |fee| (1.0 + fee.ppm.min(10_000) as f32).ln() / 3.0 - 1.5)
        };
        let limit = |arc: usize| {
            let msat = max_htlc_msat.get(arc / 2).map_or(u64::MAX, |ends| ends[arc % 2]);
            (msat as f32 / graph.capacity_msat(arc).max(1) as f32).min(1.0)
        };
        let degrees: Vec<f32> = (0..graph.nodes()).map(degree).collect();
        let rates: Vec<f32> = (0..graph.arcs()).map(rate).collect();

        // A node's public inputs are its degree and the mean rate of its outgoing arcs.
        let node_features = |node: usize| {
            let arcs = graph.leaving(node);
            let sum: f32 = arcs.iter().map(|arc| rates[*arc as usize]).sum();
            let mut inputs = [0.0; NODE_FEATURES];
            inputs[0] = degrees[node];
            inputs[1] = sum / arcs.len().max(1) as f32;
            inputs
        };
        let nodes: Vec<[f32; NODE_FEATURES]> = (0..graph.nodes()).map(node_features).collect();

        let arc_features = |arc: usize| {
            let tail = graph.tail(arc);
            let head = graph.head(arc);
            // The capacity is taken relative to 3 million sat.
            let capacity = (graph.capacity_msat(arc) as f32 / 3e9).clamp(0.01, 100.0);
            let rate_gap = rates[arc ^ 1] - rates[arc];
            let public: [f32; BOUNDS_START] = [
                capacity.ln() / 2.0,
                degrees[tail],
                degrees[head],
                rates[arc],
                rates[arc ^ 1],
                // The factor makes this nearly the sign of the gap.
                (rate_gap * 300.0).clamp(-1.0, 1.0),
                rate_gap / (0.5 + rate_gap.abs()),
                rates[arc] - nodes[tail][1],
                limit(arc),
                limit(arc ^ 1),
                limit(arc ^ 1) - limit(arc),
                (degrees[head] - degrees[tail]).clamp(-1.0, 1.0),
                f32::from(graph.fee(arc).is_some_and(|fee| fee.base_msat > 0)),
            ];
            let mut inputs = [0.0; ARC_FEATURES];
            inputs[..BOUNDS_START].copy_from_slice(&public);
            inputs
        };
        let arcs = (0..graph.arcs()).map(arc_features).collect();
        Self { graph, public: Features { arcs, nodes } }
    }

    /// The graph.
    pub const fn graph(&self) -> &Graph {
        &self.graph
    }

    /// The inputs of one forward pass. Bounds of channels that the graph lacks are left out.
    pub fn features(&self, known: &[KnownBounds]) -> Features {
        let graph = &self.graph;
        let mut features = self.public.clone();

        // Each known channel is evidence for how full its nodes are, for the trends, and for how
        // close balances are to the ends in general (the polarity).
        let mut fullness = vec![ShrunkMean::default(); graph.nodes()];
        let mut trends = [ShrunkMean::default(); TRENDS.len()];
        let mut polarity = ShrunkMean::default();
        for bounds in known.iter().filter(|bounds| bounds.channel < graph.channels().len()) {
            let arc = 2 * bounds.channel;
            let (low, high) = bounds.ranks();
            let mid_rank = f32::midpoint(low, high);
            let precision = 1.0 - (high - low) / 2.0;

            // The leading 1 marks the bounds as known. The reverse arc has the mirrored bounds.
            let forward = [1.0, low, high, mid_rank, precision];
            let reverse = [1.0, -high, -low, -mid_rank, precision];
            features.arcs[arc][BOUNDS_START..NODES_START].copy_from_slice(&forward);
            features.arcs[arc + 1][BOUNDS_START..NODES_START].copy_from_slice(&reverse);

            fullness[graph.tail(arc)].add(mid_rank, mid_rank * mid_rank);
            fullness[graph.head(arc)].add(-mid_rank, mid_rank * mid_rank);
            for (trend, input) in trends.iter_mut().zip(TRENDS) {
                let signed = mid_rank * features.arcs[arc][input];
                trend.add(signed, signed * signed);
            }

            // The mean distance from rank 0 within the bounds. It averages one half over all
            // channels, so only the excess is evidence of polarity.
            let spread = (high * high.abs() - low * low.abs()) / (2.0 * (high - low));
            let distance = if high - low > 1e-3 { spread } else { mid_rank.abs() };
            polarity.add(distance - 0.5, precision);
        }

        let slopes = trends.map(|trend| trend.shrunk(4.0));
        let polarity_confidence = polarity.confidence(30.0);
        let polarity = 4.0 * polarity.shrunk(4.0);
        for (inputs, mean) in features.nodes.iter_mut().zip(&fullness) {
            inputs[2..].copy_from_slice(&[
                mean.shrunk(2.0),
                mean.confidence(2.0),
                polarity,
                polarity_confidence,
            ]);
        }

        for (arc, inputs) in features.arcs.iter_mut().enumerate() {
            // Inputs 2 and 3 of a node are its fullness and the confidence in that.
            let tail = &features.nodes[graph.tail(arc)];
            let head = &features.nodes[graph.head(arc)];
            inputs[NODES_START..GLOBAL_START]
                .copy_from_slice(&[tail[2], head[2], tail[3], head[3]]);

            let global = [
                2.0 * slopes[0] * inputs[CHEAPER],
                2.0 * slopes[1] * inputs[LOWER_LIMIT],
                2.0 * slopes[2] * inputs[SMALLER_TAIL],
                slopes[0] * inputs[CHEAPER + 1],
                polarity_confidence * inputs[CHEAPER],
                slopes[0],
                slopes[1],
                polarity,
                polarity_confidence,
                polarity * polarity_confidence,
            ];
            inputs[GLOBAL_START..].copy_from_slice(&global);
        }
        features
    }
}
