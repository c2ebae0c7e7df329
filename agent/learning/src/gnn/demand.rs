//! Forecasts the payments over each direction of a channel in a group's graph.
//!
//! The [`Network`] corrects a simple estimate, which comes from the payments that the members have
//! counted on each *arc*, or direction. Its inputs include no fee or `max_htlc`: those can follow
//! the balance, so a cycle would change the forecast for which it was chosen.

use super::features::Centrality;
use super::math::{exp, ln};
use super::{ARC_FEATURES, Features, Graph, Network};
use crate::model::{Kind, ModelError, ModelFile};
use crate::{NotFinite, check_finite};

/// The shipped model.
pub const MODEL: &[u8] = include_bytes!("../../models/demand.model");
/// The name of such a model starts with this.
pub const NAME: &str = "demand";
/// The payments that are added to every count, since a direction without any may still get some.
const PRIOR_PAYMENTS: f64 = 0.3;

/// The mean, or 0 if there are no values.
fn mean(values: impl Iterator<Item = f64> + Clone) -> f64 {
    values.clone().sum::<f64>() / values.count().max(1) as f64
}

fn mean_count(counts: &[Option<u32>]) -> f64 {
    mean(counts.iter().flatten().copied().map(f64::from))
}

/// Each arc's demand relative to the mean, from the counts alone. An arc without a count gets the
/// mean.
pub fn from_counts(counts: &[Option<u32>]) -> Vec<f64> {
    let average = mean_count(counts);
    let relative = |count: &Option<u32>| {
        (count.map_or(average, f64::from) + PRIOR_PAYMENTS) / (average + PRIOR_PAYMENTS)
    };
    counts.iter().map(relative).collect()
}

/// The model's inputs for `counts`, which are by arc. An arc's first input is the logarithm of
/// [`from_counts`], to which the model's first output is added.
pub fn features(graph: &Graph, counts: &[Option<u32>]) -> Features {
    let centrality = Centrality::of(graph);
    let log_ratio = |value: f64, average: f64| ln((value + 1.0) / (average + 1.0));
    let mean_degree = graph.arcs() as f64 / graph.nodes().max(1) as f64;
    let mean_node_msat = mean(centrality.capacity_msat.iter().copied());
    let mean_betweenness = mean(centrality.channel_betweenness.iter().copied());
    let log_mean_count = ln(mean_count(counts) + 0.03);

    let node_row = |node: usize| {
        let row = [
            log_ratio(graph.leaving(node).len() as f64, mean_degree),
            log_ratio(centrality.capacity_msat[node], mean_node_msat) / 2.0,
            centrality.node_betweenness[node] / 2.0,
            log_ratio(mean_degree, 8.0),
            log_ratio(graph.nodes() as f64, 25.0),
            f64::from(graph.leaving(node).len() == 1),
        ];
        row.map(|value| value as f32)
    };
    let arc_row = |(arc, relative): (usize, f64)| {
        let capacity_msat = graph.capacity_msat(arc) as f64;
        let values = [
            ln(relative),
            f64::from(counts[arc].is_none()),
            f64::from(counts[arc] == Some(0)),
            ln(1.0 + counts[arc].map_or(0.0, f64::from)) / 2.0,
            log_mean_count / 2.0,
            log_ratio(capacity_msat, 5e9) / 2.0,
            log_ratio(capacity_msat * mean_degree, mean_node_msat) / 2.0,
            log_ratio(100.0 * centrality.channel_betweenness[arc / 2], 100.0 * mean_betweenness),
        ];
        let mut row = [0.0; ARC_FEATURES];
        row[..values.len()].copy_from_slice(&values.map(|value| value as f32));
        row
    };

    Features {
        arcs: (0..graph.arcs()).zip(from_counts(counts)).map(arc_row).collect(),
        nodes: (0..graph.nodes()).map(node_row).collect(),
    }
}

/// A trained model of the demand.
#[derive(Clone, Debug)]
pub struct DemandGnn(Box<Network>);

impl DemandGnn {
    /// The model in a file.
    ///
    /// # Errors
    /// The file has a different kind of model.
    pub fn new(file: &ModelFile) -> Result<Self, ModelError> {
        if file.kind != Kind::Arcs || !file.name.starts_with(NAME) {
            return Err(ModelError::OtherKind { found: file.kind.name(), wanted: NAME });
        }
        Ok(Self(Box::new(Network::from_tensors(&file.tensors)?)))
    }

    /// The shipped model.
    ///
    /// # Errors
    /// The embedded file is not a valid demand model.
    pub fn shipped() -> Result<Self, ModelError> {
        Self::new(&ModelFile::read(MODEL)?)
    }

    /// Each arc's demand relative to the mean.
    ///
    /// # Errors
    /// The model's output is not a number.
    pub fn predict(&self, graph: &Graph, counts: &[Option<u32>]) -> Result<Vec<f64>, NotFinite> {
        let features = features(graph, counts);
        let outputs = self.0.raw(graph, &features);
        let logits: Vec<f32> =
            features.arcs.iter().zip(outputs).map(|(input, output)| input[0] + output[0]).collect();
        check_finite(&logits)?;

        let highest = logits.iter().copied().fold(f32::MIN, f32::max);
        let rates = logits.iter().map(|logit| exp(f64::from(logit - highest)));
        let average = mean(rates.clone());
        Ok(rates.map(|rate| rate / average).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gnn::Channel;
    use crate::gnn::balances::{self, BalanceModel};

    #[test]
    fn extreme_counts_and_capacities_have_a_forecast() {
        let model = DemandGnn::shipped().unwrap();
        for capacity_msat in [0, 5_000_000_000, u64::MAX] {
            let channel =
                |node| Channel { ends: [node, (node + 1) % 3], capacity_msat, fees: [None; 2] };
            let graph = Graph::new(4, (0..3).map(channel).collect()).unwrap();
            let counts = [Some(u32::MAX), Some(0), None, None, Some(1), Some(0)];

            let forecast = model.predict(&graph, &counts).unwrap();
            assert!((forecast.iter().sum::<f64>() - 6.0).abs() < 1e-6, "{forecast:?}");
        }
        assert_eq!(model.predict(&Graph::new(0, Vec::new()).unwrap(), &[]), Ok(Vec::new()));
    }

    #[test]
    fn the_demand_and_balance_models_are_not_interchangeable() {
        assert!(DemandGnn::new(&ModelFile::read(balances::MODEL).unwrap()).is_err());
        assert!(BalanceModel::new(&ModelFile::read(MODEL).unwrap()).is_err());
    }
}
