//! The prior distribution of balances, from a graph neural network (GNN) or a simple rule.
//!
//! A channel's *position* is its index in the GNN's input.

use super::ChannelDirection;
use super::scores::Losses;
use super::shape::Shape;
use crate::search::graph::{self, RoutingGraph};
use debal_learn::NotFinite;
use debal_learn::gnn::balances::{BalanceModel, Bimodal, Distribution, KnownBounds, Topology};
use debal_learn::gnn::{Channel, Fee, Graph};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

/// A pass runs the GNN at most twice: with and without other members' liquidity reports.
const CACHED_PREDICTIONS: usize = 2;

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
    /// Bimodal, with the side that has the higher fee rate usually the emptier one, as on mainnet.
    DearerSideEmpty,
}

/// A graph as the GNN reads it. Build it once per graph.
#[derive(Clone, Debug)]
pub struct ModelGraph {
    model: Option<Arc<BalanceModel>>,
    topology: Option<Topology>,
    /// By position: the maximum HTLC of each end of the channel.
    max_htlcs_msat: Vec<[u64; 2]>,
    /// By position: the short channel id.
    ids: Vec<u64>,
    positions: Arc<Positions>,
    cache: Option<PredictionCache>,
}

/// The position of each channel in the GNN's input, which omits those that cannot be in a route.
#[derive(Debug, PartialEq, Eq)]
struct Positions {
    by_id: HashMap<u64, usize>,
    /// The same positions by channel index, which is half the index of either of the channel's
    /// directions in [`RoutingGraph::arcs`].
    by_channel: Box<[Option<u32>]>,
}

impl ModelGraph {
    /// Builds the GNN's input from the channels of `graph` that can be part of a route.
    #[must_use]
    pub fn new(graph: &RoutingGraph) -> Self {
        let (pairs, _) = graph.arcs().as_chunks::<2>();
        let is_enabled = |pair: &[graph::Arc; 2]| pair.iter().any(|arc| !arc.policy.disabled);
        let mut degrees = vec![0_usize; graph.nodes()];
        for arc in pairs.iter().filter(|pair| is_enabled(pair)).flatten() {
            degrees[arc.from as usize] += 1;
        }

        // Omit the channels of nodes with only one, which cannot forward. The remaining nodes are
        // numbered consecutively.
        let mut node_numbers = vec![None; graph.nodes()];
        let mut nodes = 0;
        let mut channels = Vec::with_capacity(pairs.len());
        let mut max_htlcs_msat = Vec::with_capacity(pairs.len());
        let mut ids = Vec::with_capacity(pairs.len());
        let mut by_channel: Box<[Option<u32>]> = vec![None; pairs.len()].into();

        for (pair, position) in pairs.iter().zip(&mut by_channel) {
            if !is_enabled(pair) || pair.iter().any(|arc| degrees[arc.from as usize] < 2) {
                continue;
            }

            let ends = pair.each_ref().map(|arc| {
                *node_numbers[arc.from as usize].get_or_insert_with(|| {
                    nodes += 1;
                    nodes - 1
                })
            });
            let capacity_msat = pair[0].capacity_sat.saturating_mul(1_000);
            let max_htlc_msat =
                |arc: &graph::Arc| if arc.policy.disabled { u64::MAX } else { arc.policy.max_msat };

            *position = u32::try_from(channels.len()).ok();
            channels.push(Channel { ends, capacity_msat, fees: pair.each_ref().map(fee) });
            max_htlcs_msat.push(pair.each_ref().map(max_htlc_msat));
            ids.push(pair[0].id);
        }

        let graph = Graph::new(nodes, channels).ok();
        let topology = graph.map(|graph| Topology::new(graph, &max_htlcs_msat));
        let by_id = ids.iter().enumerate().map(|(position, id)| (*id, position)).collect();
        let positions = Arc::new(Positions { by_id, by_channel });
        Self { model: SHIPPED_MODEL.clone(), topology, max_htlcs_msat, ids, positions, cache: None }
    }

    /// Replaces the shipped GNN with `model`.
    #[must_use]
    pub fn with_model(self, model: BalanceModel) -> Self {
        Self { model: Some(Arc::new(model)), cache: None, ..self }
    }

    /// Reuses the predictions in `cache`, and stores new ones there.
    pub(crate) fn with_cache(self, cache: PredictionCache) -> Self {
        Self { cache: Some(cache), ..self }
    }

    pub(super) fn channel(&self, id: u64) -> Option<&Channel> {
        self.topology.as_ref()?.graph().channels().get(*self.positions.by_id.get(&id)?)
    }

    /// Runs the GNN, unless its result is cached. `None` if there is no usable result.
    fn predict(&self, known: Vec<KnownBounds>) -> Option<Arc<[Distribution]>> {
        let topology = self.topology.as_ref()?;
        let model = self.model.as_ref()?;
        let run = |known: &[KnownBounds]| model.try_predict(topology, known).map(Arc::from);

        let predicted = match &self.cache {
            Some(cache) => {
                cache.get_or_run(topology.graph().channels(), &self.max_htlcs_msat, known, run)
            }
            None => run(&known),
        };
        if predicted.is_err() {
            tracing::warn!("the GNN's scores are not finite; using the fixed prior");
        }
        predicted.ok()
    }
}

/// A direction's fee as an input of the GNN; `None` if the direction is disabled.
fn fee(arc: &graph::Arc) -> Option<Fee> {
    let saturated = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
    let graph::Policy { base_msat, ppm, disabled, .. } = arc.policy;
    (!disabled).then(|| Fee { base_msat: saturated(base_msat), ppm: saturated(ppm) })
}

/// The shipped GNN's latest predictions. One is reused only if all of its inputs are unchanged, so
/// the cache never alters a result. Clones share one cache.
#[derive(Clone, Debug, Default)]
pub(crate) struct PredictionCache(Arc<Mutex<CachedGraph>>);

#[derive(Debug, Default)]
struct CachedGraph {
    channels: Vec<Channel>,
    max_htlcs_msat: Vec<[u64; 2]>,
    /// The predictions for this graph with the known bounds of each, newest first.
    predictions: Vec<(Vec<KnownBounds>, Arc<[Distribution]>)>,
}

impl PredictionCache {
    fn get_or_run(
        &self,
        channels: &[Channel],
        max_htlcs_msat: &[[u64; 2]],
        known: Vec<KnownBounds>,
        run: impl FnOnce(&[KnownBounds]) -> Result<Arc<[Distribution]>, NotFinite>,
    ) -> Result<Arc<[Distribution]>, NotFinite> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.channels != channels || cached.max_htlcs_msat != max_htlcs_msat {
            *cached = CachedGraph {
                channels: channels.to_vec(),
                max_htlcs_msat: max_htlcs_msat.to_vec(),
                predictions: Vec::new(),
            };
        }
        if let Some((_, predicted)) = cached.predictions.iter().find(|(key, _)| *key == known) {
            return Ok(Arc::clone(predicted));
        }

        cached.predictions.truncate(CACHED_PREDICTIONS - 1);
        let predicted = run(&known)?;
        cached.predictions.insert(0, (known, Arc::clone(&predicted)));
        Ok(predicted)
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
    positions: Arc<Positions>,
    /// Each channel's prior, by position.
    channels: Vec<ChannelPrior>,
}

/// A channel's prior, from the point of view of the end with the smaller key.
#[derive(Debug, PartialEq, Eq)]
struct ChannelPrior {
    id: u64,
    /// How this end's fee rate compares to the other's.
    fee_rate: Ordering,
    /// The GNN's output; `None` under the other priors.
    distribution: Option<Distribution>,
}

impl ChannelPrior {
    fn distribution(&self, direction: ChannelDirection) -> Option<Distribution> {
        let first = self.distribution.as_ref()?;
        Some(if direction.back { first.mirrored() } else { *first })
    }

    const fn fee_rate(&self, direction: ChannelDirection) -> Ordering {
        if direction.back { self.fee_rate.reverse() } else { self.fee_rate }
    }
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
            Prior::DearerSideEmpty => Arc::default(),
            Prior::Model => {
                let known = known.filter_map(|(id, (low, high))| {
                    let position = *graph.positions.by_id.get(&id)?;
                    Some(KnownBounds::new(position, low as f32, high as f32))
                });
                graph.predict(known.collect())?
            }
        };

        let channels = topology.graph().channels().iter().enumerate();
        let channels = channels.map(|(position, channel)| ChannelPrior {
            id: graph.ids[position],
            fee_rate: compare_fee_rates(channel),
            distribution: distributions.get(position).copied(),
        });
        Some(Self { prior, positions: Arc::clone(&graph.positions), channels: channels.collect() })
    }

    /// The prior used for routing: the configured one, or a simpler one that outperforms the GNN.
    pub(super) fn in_use(&self, losses: &Losses) -> Prior {
        if self.prior == Prior::Model { losses.choice() } else { self.prior }
    }

    /// A direction's liquidity distribution under the prior in use; `None` for the fixed prior.
    pub(super) fn shape(&self, direction: ChannelDirection, losses: &Losses) -> Option<Shape> {
        self.shape_of(self.channel(direction)?, direction, losses)
    }

    /// Like [`Self::shape`], but faster if `direction` has the index `arc` in the estimated graph.
    pub(super) fn shape_at(
        &self,
        arc: u32,
        direction: ChannelDirection,
        losses: &Losses,
    ) -> Option<Shape> {
        if let Some(Some(position)) = self.positions.by_channel.get(arc as usize / 2)
            && let channel = &self.channels[*position as usize]
            && channel.id == direction.id
        {
            return self.shape_of(channel, direction, losses);
        }
        self.shape(direction, losses)
    }

    fn shape_of(
        &self,
        channel: &ChannelPrior,
        direction: ChannelDirection,
        losses: &Losses,
    ) -> Option<Shape> {
        match self.in_use(losses) {
            Prior::Model => {
                Some(Shape::learned(channel.distribution(direction)?, losses.correction))
            }
            Prior::DearerSideEmpty => {
                Some(Shape::simple(Bimodal::dearer_side_empty(channel.fee_rate(direction))))
            }
            Prior::Fixed => None,
        }
    }

    fn channel(&self, direction: ChannelDirection) -> Option<&ChannelPrior> {
        self.channels.get(*self.positions.by_id.get(&direction.id)?)
    }

    /// The GNN's output for the end that sends in `direction`.
    pub(super) fn distribution(&self, direction: ChannelDirection) -> Option<Distribution> {
        self.channel(direction)?.distribution(direction)
    }

    /// The fee rate of the end that sends in `direction`, compared with that of the other.
    pub(super) fn fee_rate(&self, direction: ChannelDirection) -> Option<Ordering> {
        Some(self.channel(direction)?.fee_rate(direction))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_prediction_is_reused_until_any_input_changes() {
        let cache = PredictionCache::default();
        let runs_model = |capacity_msat, max_htlc_msat, share| {
            let channels = [Channel { ends: [0, 1], capacity_msat, fees: [None; 2] }];
            let known = vec![KnownBounds::new(0, share, share)];
            let mut has_run = false;
            let run = |_: &[KnownBounds]| {
                has_run = true;
                Ok(Arc::default())
            };
            cache.get_or_run(&channels, &[[max_htlc_msat; 2]], known, run).unwrap();
            has_run
        };

        assert!(runs_model(9, 5, 0.5));
        assert!(runs_model(9, 5, 0.25), "another balance");
        assert!(!runs_model(9, 5, 0.5) && !runs_model(9, 5, 0.25));
        assert!(runs_model(9, 4, 0.25), "another maximum HTLC");
        assert!(runs_model(8, 4, 0.25), "another channel");
    }
}
