//! The figures of B12 under traffic.

use super::{Figure, row, whole};
use crate::b10::report::{table, word};
use crate::b12::Arm;
use crate::b12::customers::Workload;
use crate::b12::traffic::TrafficSample;
use serde::Serialize;
use std::fmt;

/// One workload on one piece.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Traffic {
    nodes: usize,
    #[serde(flatten)]
    workload: Workload,
    methods: Vec<Method>,
}

#[derive(Clone, Debug, Serialize)]
struct Method {
    name: &'static str,
    failed: Figure,
    /// The difference on the same seeds, if the default arm was run.
    failed_less_debal: Option<Figure>,
    htlcs: Option<f64>,
    fees_sat: Option<f64>,
    /// For paired comparisons between builds.
    failed_by_seed: Vec<f64>,
    fees_sat_by_seed: Vec<f64>,
}

/// `None` without a value.
fn mean(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

impl Method {
    fn new(name: &'static str, by_seed: &[Vec<TrafficSample>]) -> Self {
        let values = |name: &str, value: fn(&TrafficSample) -> Option<f64>| -> Vec<f64> {
            let samples = by_seed.iter().flatten().filter(|sample| sample.name == name);
            samples.filter_map(value).collect()
        };
        let failed = values(name, |sample| Some(sample.failed));
        let fees_sat = values(name, |sample| Some(sample.fees_msat? as f64 / 1e3));

        let debal = values(Arm::Default.name(), |sample| Some(sample.failed));
        let differences = failed.iter().zip(&debal).map(|(own, debals)| own - debals);
        let is_compared = name != Arm::Default.name() && !debal.is_empty();

        Self {
            name,
            failed: Figure::mean(failed.iter().copied()),
            failed_less_debal: is_compared.then(|| Figure::mean(differences)),
            htlcs: mean(&values(name, |sample| Some(sample.htlcs? as f64))),
            fees_sat: mean(&fees_sat),
            failed_by_seed: failed,
            fees_sat_by_seed: fees_sat,
        }
    }
}

impl Traffic {
    /// Every seed has the same methods.
    pub(super) fn new(nodes: usize, workload: Workload, by_seed: &[Vec<TrafficSample>]) -> Self {
        let first = by_seed.first().into_iter().flatten();
        let methods = first.map(|sample| Method::new(sample.name, by_seed)).collect();
        Self { nodes, workload, methods }
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells = |method: &Method| {
            let cells = [
                method.failed.percent(),
                method.failed_less_debal.map(Figure::percent).unwrap_or_default(),
                whole(method.htlcs),
                whole(method.fees_sat),
            ];
            row(method.name, cells)
        };

        let demand = word(&self.workload.demand);
        let routes = match self.workload.routes {
            1 => "one route".to_owned(),
            routes => format!("up to {routes} routes"),
        };
        let title = format!("{} nodes under traffic ({demand}), {routes} a payment:", self.nodes);
        let head = ["method", "failed, %", "less DEBAL", "HTLCs", "fees, sat"];
        table(f, &title, &head, self.methods.iter().map(cells).collect())
    }
}
