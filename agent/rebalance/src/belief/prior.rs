//! The prior distribution of balances, from the GNN or a fixed rule.

use super::Way;
use crate::map::Map;
use debal_learn::arcs::balances::{BalanceModel, Distribution, Known, Topology};
use debal_learn::arcs::{Channel, Fee, Graph};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// Half of all channels count as lying anywhere, the others as pushed to one of their ends: the
/// usual finding, and how lnd's own bimodal estimator thinks.
const ANYWHERE: f64 = 0.5;
/// The typical distance of such a balance from the channel's end, as a share of capacity.
const NEAR: f64 = 0.05;
/// In so many channels the cheaper side is the emptier one, by [`Prior::CheaperSideEmpty`].
const CHEAPER_EMPTY: f64 = 0.8;

static MODEL: LazyLock<Option<BalanceModel>> = LazyLock::new(|| BalanceModel::shipped().ok());

/// The prior that estimates a balance between its bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Prior {
    /// The GNN, unless it scores worse than [`Self::Fixed`] on the node's own attempts.
    #[default]
    Model,
    /// One bimodal distribution for all channels.
    Fixed,
    /// The same, but the side with the lower fee rate is the emptier one in four of five channels.
    /// A baseline for benchmarks.
    CheaperSideEmpty,
}

/// A graph as the GNN reads it. Build it once per graph.
#[derive(Clone, Debug)]
pub struct ModelGraph {
    topology: Option<Topology>,
    positions: Arc<HashMap<u64, usize>>,
}

impl ModelGraph {
    /// The channels of `map` that a route can pass.
    #[must_use]
    pub fn new(map: &Map) -> Self {
        let enabled = |pair: &&[crate::map::Arc; 2]| pair.iter().any(|arc| !arc.policy.disabled);
        let pairs = || map.arcs().as_chunks::<2>().0.iter().filter(enabled);
        let mut degrees: HashMap<u32, usize> = HashMap::new();
        pairs().flatten().for_each(|arc| *degrees.entry(arc.from).or_default() += 1);
        let passable = |arc: &crate::map::Arc| degrees.get(&arc.from).is_some_and(|it| *it > 1);
        let (mut numbers, mut positions) = (HashMap::new(), HashMap::new());
        let (mut channels, mut limits) = (Vec::new(), Vec::new());
        for pair in pairs().filter(|pair| pair.iter().all(passable)) {
            let ends = pair.map(|arc| {
                let next = u32::try_from(numbers.len()).unwrap_or(u32::MAX);
                *numbers.entry(arc.from).or_insert(next)
            });
            let small = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
            let policies = pair.map(|arc| Some(arc.policy).filter(|policy| !policy.disabled));
            let fees = policies
                .map(|it| it.map(|it| Fee { base_msat: small(it.base_msat), ppm: small(it.ppm) }));
            let [arc, _] = pair;
            positions.insert(arc.id, channels.len());
            channels.push(Channel {
                ends,
                capacity_msat: arc.capacity_sat.saturating_mul(1_000),
                fees,
            });
            limits.push(policies.map(|it| it.map_or(u64::MAX, |it| it.max_msat)));
        }
        let graph = Graph::new(u32::try_from(numbers.len()).unwrap_or(u32::MAX), channels);
        let topology = graph.ok().map(|graph| Topology::new(graph, &limits));
        Self { topology, positions: Arc::new(positions) }
    }
}

/// A distribution for each channel of a [`ModelGraph`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Estimates {
    pub(super) prior: Prior,
    positions: Arc<HashMap<u64, usize>>,
    distributions: Vec<Distribution>,
}

impl Estimates {
    /// `known` has bounds on the share of the smaller key. `None` where the fixed prior applies.
    pub(super) fn new(
        graph: &ModelGraph,
        prior: Prior,
        known: impl Iterator<Item = (u64, (f64, f64))>,
    ) -> Option<Self> {
        let topology = graph.topology.as_ref()?;
        let distributions = match prior {
            Prior::Fixed => return None,
            Prior::CheaperSideEmpty => cheaper_side_empty(topology.graph()),
            Prior::Model => {
                let known = known.filter_map(|(id, (low, high))| {
                    Some(Known::new(*graph.positions.get(&id)?, low as f32, high as f32))
                });
                MODEL.as_ref()?.predict(topology, &known.collect::<Vec<_>>())
            }
        };
        Some(Self { prior, positions: Arc::clone(&graph.positions), distributions })
    }

    pub(super) fn shape(&self, way: Way) -> Option<Shape> {
        let own = self.distributions.get(*self.positions.get(&way.id)?)?;
        Some(Shape::Estimated(if way.back { own.mirrored() } else { *own }))
    }
}

fn cheaper_side_empty(graph: &Graph) -> Vec<Distribution> {
    let empty = Distribution::from_cdf(|balance| {
        let (lower, upper) = (share(balance).min(0.5), (share(balance) - 0.5).max(0.0));
        2.0 * (CHEAPER_EMPTY * lower + (1.0 - CHEAPER_EMPTY) * upper)
    });
    let even = Distribution::from_cdf(share);
    let of = |channel: &Channel| match channel.fees {
        [Some(own), Some(other)] if own.ppm < other.ppm => empty,
        [Some(own), Some(other)] if own.ppm > other.ppm => empty.mirrored(),
        _ => even,
    };
    graph.channels().iter().map(of).collect()
}

/// The distribution of the share that one direction can send.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Fixed,
    Estimated(Distribution),
}

impl Shape {
    /// The probability of at most this share.
    pub(super) fn below(&self, balance: f64) -> f64 {
        match self {
            Self::Fixed => share(balance),
            Self::Estimated(distribution) => distribution.below(balance),
        }
    }

    /// The inverse of [`Self::below`].
    pub(super) fn quantile(&self, part: f64) -> f64 {
        match self {
            Self::Fixed => balance(part),
            Self::Estimated(distribution) => distribution.quantile(part),
        }
    }
}

/// The part of channels that have at most this part of their balance on one side.
fn share(balance: f64) -> f64 {
    let (far, near) = ((-1.0 / NEAR).exp(), (-balance / NEAR).exp());
    let (empty, full) = (1.0 - near, far / near - far);
    ANYWHERE * balance + (1.0 - ANYWHERE) * f64::midpoint(empty, full) / (1.0 - far)
}

/// The inverse of [`share`], from a table.
fn balance(part: f64) -> f64 {
    const STEPS: usize = 2_048;
    static TABLE: LazyLock<Vec<f64>> = LazyLock::new(|| {
        let bisect = |step: usize| {
            let (mut low, mut high) = (0.0, 1.0);
            for _ in 0..30 {
                let middle = f64::midpoint(low, high);
                if share(middle) * (STEPS as f64) < step as f64 {
                    low = middle
                } else {
                    high = middle
                }
            }
            low
        };
        (0..=STEPS).map(bisect).collect()
    });
    let place = part * STEPS as f64;
    let step = place as usize;
    match TABLE.get(step..) {
        Some([low, high, ..]) => low + (high - low) * (place - step as f64),
        _ => 1.0,
    }
}
