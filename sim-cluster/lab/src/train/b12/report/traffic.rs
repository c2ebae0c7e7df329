//! The figures of B12 under traffic: one table for each metric, with a row for each method.

use super::{Figure, row};
use crate::train::b12::customers::Workload;
use crate::train::b12::setup::Setup;
use crate::train::b12::traffic::TrafficSample;
use crate::train::b12::{Arm, NO_REBALANCING};
use crate::train::tables::{cli_name, number, table};
use serde::Serialize;
use sim_cluster::results;
use std::collections::BTreeMap;
use std::fmt;

/// A quantity that is measured for each method and seed.
struct Metric {
    /// The metric's name in JSON.
    key: &'static str,
    title: &'static str,
    digits: usize,
    /// Returns `None` for a method that has no such figure.
    value: fn(&TrafficSample) -> Option<f64>,
}

const METRICS: [Metric; 16] = [
    Metric {
        key: "failed_htlcs",
        title: "Failed HTLCs for 100 payments:",
        digits: 1,
        value: |run| Some(run.per_100_payments(|totals| totals.payments.failed_htlcs)),
    },
    Metric {
        key: "failed_htlcs_without_updates",
        title: "Of those, at a channel that has used up its updates for the day:",
        digits: 1,
        value: |run| Some(run.per_100_payments(|sum| sum.payments.failed_htlcs_without_updates)),
    },
    Metric {
        key: "failed_htlcs_at_members",
        title: "The number of failed HTLCs at members:",
        digits: 0,
        value: |run| Some(run.added(|totals| totals.payments.failed_htlcs_at_members)),
    },
    Metric {
        key: "failed_first_attempts",
        title: "First attempts that fail, in %:",
        digits: 1,
        value: |run| Some(run.per_100_payments(|totals| totals.payments.failed_first_attempts)),
    },
    Metric {
        key: "failed",
        title: "Payments that fail, in %:",
        digits: 1,
        value: |run| Some(run.per_100_payments(|totals| totals.payments.failed)),
    },
    Metric {
        key: "infeasible",
        title: "Payments that no flow could have carried, in %:",
        digits: 1,
        value: |run| Some(run.per_100_payments(|totals| totals.payments.infeasible)),
    },
    Metric {
        key: "depleted",
        title: "Depleted channels between members, in %:",
        digits: 0,
        value: |run| Some(100.0 * run.depleted()),
    },
    Metric {
        key: "customer_fee_ppm",
        title: "Customers' fees, in ppm of all that was delivered:",
        digits: 0,
        value: |run| Some(run.ppm_of_delivered(run.added(|totals| totals.payments.fees_msat))),
    },
    Metric {
        key: "members_income_ppm",
        title: "Members' net income, in ppm of all that was delivered:",
        digits: 0,
        value: |run| Some(run.ppm_of_delivered(run.income_msat())),
    },
    Metric {
        key: "members_income_sat",
        title: "Members' net income, in sat:",
        digits: 0,
        value: |run| Some(run.income_msat() / 1e3),
    },
    Metric {
        key: "costs_sat",
        title: "Members' costs of rebalancing, in sat:",
        digits: 0,
        value: |run| Some(run.added(|totals| totals.costs_msat) / 1e3),
    },
    Metric {
        key: "inner_costs_sat",
        title: "Of those, paid to refill channels between members:",
        digits: 0,
        value: |run| Some(run.added(|totals| totals.inner_costs_msat) / 1e3),
    },
    Metric {
        key: "htlcs",
        title: "Members' own HTLCs for 100 payments:",
        digits: 0,
        value: TrafficSample::own_htlcs,
    },
    Metric {
        key: "rebate_htlcs",
        title: "Of those, for rebates:",
        digits: 0,
        value: |run| Some(run.per_100_payments(|totals| totals.rebate_htlcs)),
    },
    Metric {
        key: "updates_per_day",
        title: "Channel updates a day, for each direction that leaves a member:",
        digits: 1,
        value: |run| {
            Some(run.added(|totals| totals.limit_updates) / run.directions as f64 / run.days())
        },
    },
    Metric {
        key: "turnover_per_day",
        title: "The customers' amounts of a day, as a multiple of the capacity:",
        digits: 2,
        value: |run| {
            let offered_sat = run.added(|totals| totals.payments.offered_msat) / 1e3;
            Some(offered_sat / run.capacity_sat as f64 / run.days())
        },
    },
];

/// The methods from which paired differences are reported, if they were run.
const BASELINES: [&str; 3] = [NO_REBALANCING, Arm::LimitsOnly.name(), Arm::Default.name()];

/// The results of one kind of customer traffic on one network.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Traffic {
    nodes: usize,
    #[serde(flatten)]
    workload: Workload,
    /// `None` if B12 generates the payments itself (`--demands`).
    given: Option<GivenPayments>,
    /// Whether the figures cover the whole run, or only its second half.
    is_whole_run: bool,
    methods: Vec<Method>,
}

/// Describes the payments that were taken from `sim-cluster run`, for the first seed.
#[derive(Clone, Debug, Serialize)]
struct GivenPayments {
    source: String,
    count: usize,
    /// The time in the original payments' schedule that is mapped to one simulated epoch.
    epoch_ms: u64,
}

#[derive(Clone, Debug, Serialize)]
struct Method {
    name: &'static str,
    /// The results, by the key of their metric.
    #[serde(flatten)]
    metrics: BTreeMap<&'static str, Measured>,
}

/// One metric of one method.
#[derive(Clone, Debug, Serialize)]
struct Measured {
    #[serde(flatten)]
    value: Figure,
    median: f64,
    /// The differences on the same seeds, by the name of the baseline.
    less: BTreeMap<&'static str, Figure>,
    by_seed: Vec<f64>,
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

impl Metric {
    /// Summarises one method over the seeds. Returns `None` if it has no such figure.
    fn measure(&self, name: &str, samples: &[TrafficSample]) -> Option<Measured> {
        let values = |name: &str| -> Option<Vec<f64>> {
            let own = samples.iter().filter(|sample| sample.name == name);
            let values: Vec<f64> = own.filter_map(self.value).collect();
            (!values.is_empty()).then_some(values)
        };
        let by_seed = values(name)?;

        let mut less = BTreeMap::new();
        for baseline in BASELINES.into_iter().filter(|baseline| *baseline != name) {
            let Some(others) = values(baseline) else { continue };
            let differences = by_seed.iter().zip(others).map(|(own, other)| own - other);
            less.insert(baseline, Figure::mean(differences));
        }

        let value = Figure::mean(by_seed.iter().copied());
        Some(Measured { value, median: median(by_seed.clone()), less, by_seed })
    }
}

impl Traffic {
    /// Summarises the samples of each seed. Every seed must have the same methods.
    pub(super) fn new(
        setup: &Setup,
        workload: Workload,
        is_whole_run: bool,
        by_seed: &[Vec<TrafficSample>],
    ) -> Self {
        let period = if is_whole_run { TrafficSample::clone } else { TrafficSample::second_half };
        let samples: Vec<TrafficSample> = by_seed.iter().flatten().map(period).collect();

        let method = |&TrafficSample { name, .. }: &TrafficSample| {
            let measure = |metric: &Metric| Some((metric.key, metric.measure(name, &samples)?));
            Method { name, metrics: METRICS.iter().filter_map(measure).collect() }
        };
        let methods = by_seed.first().into_iter().flatten().map(method).collect();
        let given = setup.schedule.as_ref().map(|schedule| GivenPayments {
            source: schedule.source.clone(),
            count: schedule.payments.len(),
            epoch_ms: schedule.epoch_ms,
        });
        Self { nodes: setup.graph.nodes.len(), workload, given, is_whole_run, methods }
    }

    /// A part of a file name that tells this workload from the others of its run.
    pub(super) fn name(&self) -> String {
        let demand =
            self.given.as_ref().map_or(cli_name(&self.workload.demand), |_| "given".to_owned());
        format!("{demand}-{}-routes", self.workload.routes)
    }

    /// The payments and their senders.
    pub(super) fn description(&self) -> String {
        let Workload { demand, routes, senders, .. } = self.workload;
        let payments = self.given.as_ref().map_or(cli_name(&demand), |given| given.source.clone());
        format!("{payments}; senders {}, routes {routes}", cli_name(&senders))
    }

    /// Each method's values by seed, for the result files.
    pub(super) fn rows(&self) -> Vec<results::Row> {
        let row = |method: &Method| {
            let measure = |metric: &Metric| {
                let by_seed = method.metrics.get(metric.key)?.by_seed.clone();
                Some((metric.key.to_owned(), results::Measured::of(by_seed)))
            };
            let metrics = METRICS.iter().filter_map(measure).collect();
            results::Row { method: method.name.to_owned(), metrics, seeds: Vec::new() }
        };
        self.methods.iter().map(row).collect()
    }

    fn write_table(&self, f: &mut fmt::Formatter<'_>, metric: &Metric) -> fmt::Result {
        let was_run = |name: &&str| self.methods.iter().any(|method| method.name == *name);
        let baselines: Vec<&str> = BASELINES.into_iter().filter(was_run).collect();

        let mut rows = Vec::new();
        for method in &self.methods {
            let Some(measured) = method.metrics.get(metric.key) else { continue };
            let text = |figure: &Figure| figure.text(1.0, metric.digits);

            let mut cells = vec![text(&measured.value), number(measured.median, metric.digits)];
            let differences = baselines.iter().map(|baseline| measured.less.get(baseline));
            cells.extend(differences.map(|difference| difference.map(text).unwrap_or_default()));
            rows.push(row(method.name, cells));
        }

        let head = [&["method", "mean", "median"], &baselines[..]].concat();
        table(f, metric.title, &head, rows)
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let payments = match (&self.given, self.workload.payments_per_day) {
            (Some(GivenPayments { count, epoch_ms, .. }), _) => {
                format!(
                    "{count} payments, of whose time {} s are one epoch",
                    *epoch_ms as f64 / 1e3
                )
            }
            (None, per_day) => format!("each with {} payments a day", per_day.unwrap_or(0)),
        };
        let heading = format!(
            "{} nodes, {payments} ({}). The {} counts. The last columns are paired differences \
             from the method at their head.",
            self.nodes,
            debal_text::visible(&self.description()),
            if self.is_whole_run { "whole run" } else { "second half" },
        );
        write!(f, "\n{}", debal_text::wrapped(&heading, 0))?;
        METRICS.iter().try_for_each(|metric| self.write_table(f, metric))
    }
}
