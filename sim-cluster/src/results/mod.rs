//! The results of any experiment over several seeds, as CSV, SVG plots, HTML and text tables.
//!
//! The benchmarks and the cluster each fill a [`Report`], and all formats show it as it is.

mod csv;
mod files;
mod page;
mod plot;
mod provenance;
mod table;

pub use files::ResultFiles;
pub use provenance::Provenance;
pub use table::{Column, table};

use debal_simulator::figures::Figure;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// The key and the title of each metric that both the benchmark `bench b12` and `sim-cluster run`
/// plot.
pub const PAYMENT_PLOTS: [(&str, &str); 6] = [
    ("failed_htlcs", "Failed HTLCs for 100 payments"),
    ("failed_htlcs_less_off", "Failed HTLCs for 100 payments, less those without rebalancing"),
    ("failed_first_attempts", "First attempts that fail, %"),
    ("failed", "Payments that fail, %"),
    ("customer_fee_ppm", "Customers' fees, ppm of the delivered amount"),
    ("members_income_sat", "Members' net income, sat"),
];

/// The results of one experiment on one network.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// The experiment's name, such as `b7`.
    pub experiment: String,
    /// A description of the network.
    pub graph: String,
    /// The number of seeds.
    pub seeds: u64,
    /// A description of the initial balances, or of the traffic.
    pub state: String,
    /// The compared methods, or arms.
    pub rows: Vec<Row>,
}

/// The results of one method.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Row {
    /// The method's name.
    pub method: String,
    /// The result of each metric, in the experiment's order.
    #[serde(serialize_with = "in_order")]
    pub metrics: Vec<(String, Measured)>,
    /// The seeds to which the values of [`Measured::by_seed`] belong.
    #[serde(skip)]
    pub seeds: Vec<u64>,
}

/// One metric of one method.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Measured {
    /// The mean over the seeds, or a ratio of their sums.
    pub mean: f64,
    /// Half the width of the 95 % interval.
    pub ci95: f64,
    /// The value for each seed. Empty for a figure that exists only across all seeds, such as a
    /// minimum.
    #[serde(skip)]
    pub by_seed: Vec<f64>,
}

impl Measured {
    /// Summarises one value for each seed.
    #[must_use]
    pub fn of(by_seed: Vec<f64>) -> Self {
        let Figure { mean, ci95 } = Figure::of(&by_seed);
        Self { mean, ci95, by_seed }
    }

    /// Whether there is a 95 % interval. A single seed has none, although its `ci95` is 0.
    const fn has_interval(&self) -> bool {
        self.by_seed.len() != 1 && self.ci95.is_finite()
    }
}

impl Row {
    /// The result of a metric, if this method has it.
    #[must_use]
    pub fn figure(&self, name: &str) -> Option<&Measured> {
        self.metrics.iter().find(|(known, _)| known == name).map(|(_, figure)| figure)
    }

    /// Pairs each of a metric's values with its seed. Empty unless the metric has a value for every
    /// seed.
    fn values<'a>(&'a self, metric: &'a Measured) -> impl Iterator<Item = (u64, f64)> + 'a {
        let is_complete = metric.by_seed.len() == self.seeds.len();
        self.seeds.iter().copied().zip(metric.by_seed.iter().copied()).filter(move |_| is_complete)
    }
}

impl Report {
    /// Adds the metric `{metric}_less_off` to each method except the baseline, which is named
    /// `off`. Its values are the differences from the baseline, seed by seed. Does nothing if the
    /// baseline did not run.
    pub fn add_differences(&mut self, off: &str, metric: &str) {
        let baseline = self.rows.iter().find(|row| row.method == off);
        let Some(baseline) = baseline.and_then(|row| row.figure(metric)).cloned() else { return };

        for row in self.rows.iter_mut().filter(|row| row.method != off) {
            let Some(own) = row.figure(metric) else { continue };
            let differences = own.by_seed.iter().zip(&baseline.by_seed).map(|(own, off)| own - off);
            let difference = Measured::of(differences.collect());
            row.metrics.push((format!("{metric}_less_off"), difference));
        }
    }
}

/// A report, and the parts of it that tables and plots show.
#[derive(Debug, Clone)]
pub struct Section {
    /// The figures.
    pub report: Report,
    /// The beginning of its plots' file names.
    pub name: String,
    /// The columns of its table.
    pub columns: Vec<Column>,
    /// The metric and the title of each plot.
    pub plots: Vec<(&'static str, &'static str)>,
}

impl Section {
    /// A section that is named after the report's experiment, graph and state.
    #[must_use]
    pub fn new(report: Report, columns: &[Column], plots: &[(&'static str, &'static str)]) -> Self {
        let name = format!("{}-{}-{}", report.experiment, report.graph, report.state);
        Self { report, name, columns: columns.to_vec(), plots: plots.to_vec() }
    }

    /// A section whose table has the plotted metrics.
    #[must_use]
    pub fn plotting(name: String, report: Report, plots: &[(&'static str, &'static str)]) -> Self {
        let column = |&(metric, heading): &(&'static str, &'static str)| Column {
            metric,
            heading,
            digits: 1,
            interval: true,
        };
        Self { report, name, columns: plots.iter().map(column).collect(), plots: plots.to_vec() }
    }
}

/// Serialises the pairs as an object, in their order.
fn in_order<S: Serializer>(pairs: &[(String, Measured)], serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(Some(pairs.len()))?;
    for (name, figure) in pairs {
        map.serialize_entry(name, figure)?;
    }
    map.end()
}

/// Escapes text for HTML and SVG.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests;
