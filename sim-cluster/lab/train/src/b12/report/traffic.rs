//! The figures of B12 under traffic.

use super::{Figure, row, whole};
use crate::b12::Arm;
use crate::b12::customers::Workload;
use crate::b12::traffic::TrafficSample;
use crate::tables::{table, word};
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
    second_half: SecondHalf,
}

/// Figures for each payment of the run's second half.
#[derive(Clone, Debug, Serialize)]
struct SecondHalf {
    failed_first_attempts: Compared,
    failed: Compared,
    htlcs: Compared,
    /// The rebates' part of the HTLCs.
    rebate_htlcs: Compared,
}

/// One figure of one method.
#[derive(Clone, Debug, Serialize)]
struct Compared {
    /// `None` if the method has no such figure.
    value: Option<Figure>,
    /// The difference on the same seeds, if the default arm was run.
    less_debal: Option<Figure>,
    by_seed: Vec<f64>,
}

impl Compared {
    fn new(
        name: &str,
        samples: &[Vec<TrafficSample>],
        value: fn(&TrafficSample) -> Option<f64>,
    ) -> Self {
        let values = |name: &str| -> Vec<f64> {
            samples
                .iter()
                .flatten()
                .filter(|sample| sample.name == name)
                .filter_map(value)
                .collect()
        };
        let by_seed = values(name);
        let differences =
            by_seed.iter().zip(values(Arm::Default.name())).map(|(own, debals)| own - debals);
        let is_compared = name != Arm::Default.name() && differences.len() > 0;

        Self {
            value: (!by_seed.is_empty()).then(|| Figure::mean(by_seed.iter().copied())),
            less_debal: is_compared.then(|| Figure::mean(differences)),
            by_seed,
        }
    }
}

/// `None` without a value.
fn mean(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

impl Method {
    fn new(name: &'static str, by_seed: &[Vec<TrafficSample>]) -> Self {
        let compared = |value| Compared::new(name, by_seed, value);
        let failed = compared(|sample| Some(sample.failed));
        let fees_sat = compared(|sample| Some(sample.fees_msat? as f64 / 1e3)).by_seed;

        Self {
            name,
            failed: Figure::mean(failed.by_seed.iter().copied()),
            failed_less_debal: failed.less_debal,
            htlcs: mean(&compared(|sample| Some(sample.htlcs? as f64)).by_seed),
            fees_sat: mean(&fees_sat),
            failed_by_seed: failed.by_seed,
            fees_sat_by_seed: fees_sat,
            second_half: SecondHalf {
                failed_first_attempts: compared(|sample| {
                    Some(sample.second_half.failed_first_attempts)
                }),
                failed: compared(|sample| Some(sample.second_half.failed)),
                htlcs: compared(|sample| sample.second_half.htlcs),
                rebate_htlcs: compared(|sample| sample.second_half.rebate_htlcs),
            },
        }
    }

    fn second_half_row(&self) -> Vec<String> {
        let half = &self.second_half;
        let figures = [
            half.failed_first_attempts.value,
            half.failed_first_attempts.less_debal,
            half.failed.value,
            half.htlcs.value,
            half.rebate_htlcs.value,
        ];
        row(self.name, figures.map(|figure| figure.map(Figure::percent).unwrap_or_default()))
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
        table(f, &title, &head, self.methods.iter().map(cells).collect())?;

        let senders = word(&self.workload.senders);
        let title = format!("The second half of that run, for 100 payments of {senders} senders:");
        let head = ["method", "first fails", "less DEBAL", "all fail", "HTLCs", "of rebates"];
        table(f, &title, &head, self.methods.iter().map(Method::second_half_row).collect())
    }
}
