//! The figures of B12 under traffic.

use super::{Figure, row, whole};
use crate::train::b12::customers::{Senders, Workload};
use crate::train::b12::traffic::TrafficSample;
use crate::train::b12::{Arm, NOTHING};
use crate::train::tables::{table, word};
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
    /// The failed payments that no flow could have carried.
    infeasible: Compared,
    failed_htlcs: Compared,
    failed_htlcs_at_members: Compared,
    customer_fee_ppm: Compared,
    /// After the costs of rebalancing, as a share of all that was delivered.
    members_income_ppm: Compared,
    /// The channel updates of each of the members' directions.
    updates_per_day: Compared,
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
    /// The difference from no rebalancing, on the same seeds.
    less_nothing: Option<Figure>,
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
        let less = |other: &str| {
            let differences = by_seed.iter().zip(values(other)).map(|(own, others)| own - others);
            (name != other && differences.len() > 0).then(|| Figure::mean(differences))
        };

        Self {
            value: (!by_seed.is_empty()).then(|| Figure::mean(by_seed.iter().copied())),
            less_debal: less(Arm::Default.name()),
            less_nothing: less(NOTHING),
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
                infeasible: compared(|sample| Some(sample.second_half.infeasible)),
                failed_htlcs: compared(|sample| Some(sample.second_half.failed_htlcs)),
                failed_htlcs_at_members: compared(|sample| {
                    Some(sample.second_half.failed_htlcs_at_members)
                }),
                customer_fee_ppm: compared(|sample| Some(sample.second_half.customer_fee_ppm)),
                members_income_ppm: compared(|sample| Some(sample.second_half.members_income_ppm)),
                updates_per_day: compared(|sample| Some(sample.second_half.updates_per_day)),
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

struct LeverTable {
    title: &'static str,
    columns: &'static [Column],
}

struct Column {
    head: &'static str,
    scale: f64,
    digits: usize,
    figure: fn(&SecondHalf) -> Option<Figure>,
}

impl Column {
    const fn percent(head: &'static str, figure: fn(&SecondHalf) -> Option<Figure>) -> Self {
        Self { head, scale: 100.0, digits: 1, figure }
    }

    const fn whole(head: &'static str, figure: fn(&SecondHalf) -> Option<Figure>) -> Self {
        Self { head, scale: 1.0, digits: 0, figure }
    }
}

const LEVER_TABLES: [LeverTable; 4] = [
    LeverTable {
        title: "Failed HTLCs for 100 payments:",
        columns: &[
            Column::percent("in all", |half| half.failed_htlcs.value),
            Column::percent("change", |half| half.failed_htlcs.less_nothing),
            Column::percent("at members", |half| half.failed_htlcs_at_members.value),
            Column::percent("change", |half| half.failed_htlcs_at_members.less_nothing),
        ],
    },
    LeverTable {
        title: "Payments that fail, in %:",
        columns: &[
            Column::percent("first try", |half| half.failed_first_attempts.value),
            Column::percent("change", |half| half.failed_first_attempts.less_nothing),
            Column::percent("for good", |half| half.failed.value),
            Column::percent("change", |half| half.failed.less_nothing),
            Column::percent("no flow", |half| half.infeasible.value),
        ],
    },
    LeverTable {
        title: "Customers' fees and members' net income, in ppm of all that was delivered:",
        columns: &[
            Column::whole("fees", |half| half.customer_fee_ppm.value),
            Column::whole("change", |half| half.customer_fee_ppm.less_nothing),
            Column::whole("income", |half| half.members_income_ppm.value),
            Column::whole("change", |half| half.members_income_ppm.less_nothing),
        ],
    },
    LeverTable {
        title: "Own HTLCs for 100 payments, and gossip for 100 of the members' directions:",
        columns: &[
            Column::percent("HTLCs", |half| half.htlcs.value),
            Column::percent("of rebates", |half| half.rebate_htlcs.value),
            Column::percent("updates a day", |half| half.updates_per_day.value),
        ],
    },
];

impl Traffic {
    /// Every seed has the same methods.
    pub(super) fn new(nodes: usize, workload: Workload, by_seed: &[Vec<TrafficSample>]) -> Self {
        let first = by_seed.first().into_iter().flatten();
        let methods = first.map(|sample| Method::new(sample.name, by_seed)).collect();
        Self { nodes, workload, methods }
    }

    /// One table for each few columns, so that it fits a terminal.
    fn write_levers(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Workload { demand, payments_per_day, .. } = self.workload;
        writeln!(
            f,
            "\n{} nodes, each with {payments_per_day} payments a day ({}) by LDK's router.\n\
             The second half counts. A change is paired with no rebalancing.",
            self.nodes,
            word(&demand),
        )?;

        for LeverTable { title, columns } in &LEVER_TABLES {
            let cells = |method: &Method| {
                let cell = |column: &Column| {
                    let figure = (column.figure)(&method.second_half);
                    figure
                        .map(|figure| figure.text(column.scale, column.digits))
                        .unwrap_or_default()
                };
                row(method.name, columns.iter().map(cell))
            };
            let heads = columns.iter().map(|column| column.head);
            let heads: Vec<&str> = std::iter::once("method").chain(heads).collect();
            table(f, title, &heads, self.methods.iter().map(cells).collect())?;
        }
        Ok(())
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.workload.senders == Senders::Ldk {
            return self.write_levers(f);
        }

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
