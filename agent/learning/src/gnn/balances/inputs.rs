//! The inputs of the balance model: capacities, fees, HTLC limits and known bounds.
//!
//! A few layers of messages cannot carry graph-wide patterns in the known channels,
//! such as whether cheap directions tend to be empty. Those statistics are inputs of every arc.

use crate::gnn::{ARC_FEATURES, Features, Graph, NODE_FEATURES};

/// Positions among an arc's inputs. Those before `KNOWN` follow from the graph alone.
const CHEAPER: usize = 5;
const LIMITED: usize = 10;
const SMALLER: usize = 11;
const KNOWN: usize = 13;
const ENDS: usize = 18;
const GLOBAL: usize = 22;
/// The inputs whose relation to known balances is measured over the whole graph.
const TRENDS: [usize; 3] = [CHEAPER, LIMITED, SMALLER];

/// Bounds on the share of a channel that its first end holds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Known {
    /// The channel's position in the graph.
    pub channel: usize,
    /// The lower bound, 0 to 1.
    pub low: f32,
    /// The upper bound, 0 to 1.
    pub high: f32,
}

impl Known {
    /// Bounds of a channel.
    pub fn new(channel: usize, low: f32, high: f32) -> Self {
        let low = low.clamp(0.0, 1.0);
        Self { channel, low, high: high.min(1.0).max(low) }
    }

    /// The bounds as ranks among all channels, from -1 to 1. A passed HTLC narrows the share far
    /// less than a failed one, so means over shares would be biased; means over ranks are not.
    fn ranks(&self) -> (f32, f32) {
        let rank = |share: f32| {
            let (own, other) = (share.powf(0.45), (1.0 - share).powf(0.45));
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
struct Mean {
    sum: f32,
    weight: f32,
}

impl Mean {
    fn add(&mut self, value: f32, weight: f32) {
        (self.sum, self.weight) = (self.sum + value, self.weight + weight);
    }

    fn shrunk(self, prior_weight: f32) -> f32 {
        self.sum / (self.weight + prior_weight)
    }

    fn confidence(self, prior_weight: f32) -> f32 {
        self.weight / (self.weight + prior_weight)
    }
}

impl Topology {
    /// `max_htlc_msat` has the limit of each end of each channel.
    pub fn new(graph: Graph, max_htlc_msat: &[[u64; 2]]) -> Self {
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
        let (degrees, rates): (Vec<f32>, Vec<f32>) =
            ((0..graph.nodes()).map(degree).collect(), (0..graph.arcs()).map(rate).collect());
        let node = |node: usize| {
            let arcs = graph.leaving(node);
            let sum: f32 = arcs.iter().map(|arc| rates[*arc as usize]).sum();
            let mut inputs = [0.0; NODE_FEATURES];
            (inputs[0], inputs[1]) = (degrees[node], sum / arcs.len().max(1) as f32);
            inputs
        };
        let nodes: Vec<[f32; NODE_FEATURES]> = (0..graph.nodes()).map(node).collect();
        let arc = |arc: usize| {
            let (tail, head) = (graph.tail(arc), graph.head(arc));
            let capacity = (graph.capacity_msat(arc) as f32 / 3e9).clamp(0.01, 100.0);
            let dearer_back = rates[arc ^ 1] - rates[arc];
            let public: [f32; KNOWN] = [
                capacity.ln() / 2.0,
                degrees[tail],
                degrees[head],
                rates[arc],
                rates[arc ^ 1],
                (dearer_back * 300.0).clamp(-1.0, 1.0),
                dearer_back / (0.5 + dearer_back.abs()),
                rates[arc] - nodes[tail][1],
                limit(arc),
                limit(arc ^ 1),
                limit(arc ^ 1) - limit(arc),
                (degrees[head] - degrees[tail]).clamp(-1.0, 1.0),
                f32::from(graph.fee(arc).is_some_and(|fee| fee.base_msat > 0)),
            ];
            let mut inputs = [0.0; ARC_FEATURES];
            inputs[..KNOWN].copy_from_slice(&public);
            inputs
        };
        let arcs = (0..graph.arcs()).map(arc).collect();
        Self { graph, public: Features { arcs, nodes } }
    }

    /// The graph.
    pub const fn graph(&self) -> &Graph {
        &self.graph
    }

    /// The inputs of one forward pass. Bounds of channels that the graph lacks are left out.
    pub fn features(&self, known: &[Known]) -> Features {
        let (graph, mut features) = (&self.graph, self.public.clone());
        let mut fullness = vec![Mean::default(); graph.nodes()];
        let (mut trends, mut polarity) = ([Mean::default(); TRENDS.len()], Mean::default());
        for one in known.iter().filter(|one| one.channel < graph.channels().len()) {
            let (arc, (low, high)) = (2 * one.channel, one.ranks());
            let (lean, narrow) = (f32::midpoint(low, high), 1.0 - (high - low) / 2.0);
            let there = [1.0, low, high, lean, narrow];
            features.arcs[arc][KNOWN..ENDS].copy_from_slice(&there);
            features.arcs[arc + 1][KNOWN..ENDS].copy_from_slice(&[1.0, -high, -low, -lean, narrow]);
            fullness[graph.tail(arc)].add(lean, lean * lean);
            fullness[graph.head(arc)].add(-lean, lean * lean);
            for (trend, input) in trends.iter_mut().zip(TRENDS) {
                let signed = lean * features.arcs[arc][input];
                trend.add(signed, signed * signed);
            }
            // The mean distance from the middle rank, which is one half over all channels.
            let spread = (high * high.abs() - low * low.abs()) / (2.0 * (high - low));
            polarity.add(if high - low > 1e-3 { spread } else { lean.abs() } - 0.5, narrow);
        }
        let slopes = trends.map(|trend| trend.shrunk(4.0));
        let polar = [4.0 * polarity.shrunk(4.0), polarity.confidence(30.0)];
        for (inputs, mean) in features.nodes.iter_mut().zip(&fullness) {
            inputs[2..].copy_from_slice(&[
                mean.shrunk(2.0),
                mean.confidence(2.0),
                polar[0],
                polar[1],
            ]);
        }
        for (arc, inputs) in features.arcs.iter_mut().enumerate() {
            let (tail, head) = (&features.nodes[graph.tail(arc)], &features.nodes[graph.head(arc)]);
            inputs[ENDS..GLOBAL].copy_from_slice(&[tail[2], head[2], tail[3], head[3]]);
            let global = [
                2.0 * slopes[0] * inputs[CHEAPER],
                2.0 * slopes[1] * inputs[LIMITED],
                2.0 * slopes[2] * inputs[SMALLER],
                slopes[0] * inputs[CHEAPER + 1],
                polar[1] * inputs[CHEAPER],
                slopes[0],
                slopes[1],
                polar[0],
                polar[1],
                polar[0] * polar[1],
            ];
            inputs[GLOBAL..].copy_from_slice(&global);
        }
        features
    }
}
