//! The prior distribution of balances, from the GNN or a simple rule.

use super::Way;
use super::scores::Losses;
use super::shape::Shape;
use crate::search::graph::RoutingGraph;
use debal_learn::gnn::balances::{BalanceModel, Bimodal, Distribution, KnownBounds, Topology};
use debal_learn::gnn::{Channel, Fee, Graph};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

static SHIPPED_MODEL: LazyLock<Option<Arc<BalanceModel>>> =
    LazyLock::new(|| BalanceModel::shipped().ok().map(Arc::new));

/// The assumed distribution of a channel's balance between its known liquidity bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Prior {
    /// The GNN, unless [`Self::DearerSideEmpty`] or [`Self::Fixed`] scores clearly better on the
    /// node's own attempts.
    #[default]
    Model,
    /// One bimodal distribution for all channels.
    Fixed,
    /// A baseline for benchmarks: a bimodal distribution in which the end with the lower fee rate
    /// is the depleted one in 80 % of channels.
    CheaperSideEmpty,
    /// Bimodal, with the side that has the higher fee rate usually the emptier one, as on mainnet.
    DearerSideEmpty,
}

/// A graph as the GNN reads it. Build it once per graph.
#[derive(Clone, Debug)]
pub struct ModelGraph {
    model: Option<Arc<BalanceModel>>,
    topology: Option<Topology>,
    positions: Arc<HashMap<u64, usize>>,
}

impl ModelGraph {
    /// Builds the GNN's input from the channels of `map` that can be part of a route.
    #[must_use]
    pub fn new(map: &RoutingGraph) -> Self {
        let enabled =
            |pair: &&[crate::search::graph::Arc; 2]| pair.iter().any(|arc| !arc.policy.disabled);
        let pairs = || map.arcs().as_chunks::<2>().0.iter().filter(enabled);
        let mut degrees: HashMap<u32, usize> = HashMap::new();
        pairs().flatten().for_each(|arc| *degrees.entry(arc.from).or_default() += 1);
        let passable =
            |arc: &crate::search::graph::Arc| degrees.get(&arc.from).is_some_and(|it| *it > 1);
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
        Self { model: SHIPPED_MODEL.clone(), topology, positions: Arc::new(positions) }
    }

    /// Replaces the shipped GNN with `model`.
    #[must_use]
    pub fn with_model(self, model: BalanceModel) -> Self {
        Self { model: Some(Arc::new(model)), ..self }
    }

    pub(super) fn channel(&self, id: u64) -> Option<&Channel> {
        self.topology.as_ref()?.graph().channels().get(*self.positions.get(&id)?)
    }
}

/// Compares a channel's two fee rates: that of the end with the smaller key to the other's.
pub(super) fn compare_fee_rates(channel: &Channel) -> Ordering {
    match channel.fees {
        [Some(first), Some(second)] => first.ppm.cmp(&second.ppm),
        _ => Ordering::Equal,
    }
}

/// The prior balance distribution of each channel of a [`ModelGraph`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Estimates {
    pub(super) prior: Prior,
    positions: Arc<HashMap<u64, usize>>,
    /// By channel: how the fee rate of the end with the smaller key compares to the other's.
    fee_rates: Vec<Ordering>,
    /// The GNN's output; empty for the other priors.
    distributions: Vec<Distribution>,
}

impl Estimates {
    /// Computes each channel's balance distribution under `prior`; `None` if the fixed prior
    /// applies. `known` holds, by channel id, the balance range of the end with the smaller key, as
    /// fractions of the capacity.
    pub(super) fn new(
        graph: &ModelGraph,
        prior: Prior,
        known: impl Iterator<Item = (u64, (f64, f64))>,
    ) -> Option<Self> {
        let topology = graph.topology.as_ref()?;
        let distributions = match prior {
            Prior::Fixed => return None,
            Prior::CheaperSideEmpty | Prior::DearerSideEmpty => Vec::new(),
            Prior::Model => {
                let known = known.filter_map(|(id, (low, high))| {
                    Some(KnownBounds::new(*graph.positions.get(&id)?, low as f32, high as f32))
                });
                let known: Vec<KnownBounds> = known.collect();
                let Ok(predicted) = graph.model.as_ref()?.try_predict(topology, &known) else {
                    tracing::warn!("the GNN's scores are not finite; using the fixed prior");
                    return None;
                };
                predicted
            }
        };
        let fee_rates = topology.graph().channels().iter().map(compare_fee_rates).collect();
        Some(Self { prior, positions: Arc::clone(&graph.positions), fee_rates, distributions })
    }

    /// The prior used for routing: the configured one, or a simpler one that outperforms the GNN.
    pub(super) fn in_use(&self, losses: &Losses) -> Prior {
        if self.prior == Prior::Model { losses.choice() } else { self.prior }
    }

    /// A direction's liquidity distribution under the prior in use; `None` for the fixed prior.
    pub(super) fn shape(&self, way: Way, losses: &Losses) -> Option<Shape> {
        let rule = |fee_rate| Shape::simple(Bimodal::dearer_side_empty(fee_rate));
        match self.in_use(losses) {
            Prior::Model => Some(Shape::learned(self.distribution(way)?, losses.correction)),
            Prior::DearerSideEmpty => self.fee_rate(way).map(rule),
            Prior::CheaperSideEmpty => self.fee_rate(way).map(Ordering::reverse).map(rule),
            Prior::Fixed => None,
        }
    }

    /// The GNN's output for the end that sends in `way`.
    pub(super) fn distribution(&self, way: Way) -> Option<Distribution> {
        let first = self.distributions.get(*self.positions.get(&way.id)?)?;
        Some(if way.back { first.mirrored() } else { *first })
    }

    /// The fee rate of the end that sends in `way`, compared with that of the other.
    pub(super) fn fee_rate(&self, way: Way) -> Option<Ordering> {
        let first = self.fee_rates.get(*self.positions.get(&way.id)?)?;
        Some(if way.back { first.reverse() } else { *first })
    }
}
