//! Converts the report of experiment B11 to the sections of the result files, which keep each
//! seed's figures.

use super::{ArmFigures, Report, Row};
use sim_cluster::results::{self, Measured, Section};

/// The metric and the title of each plot.
const PLOTS: [(&str, &str); 4] = [
    ("net_sat", "Net earnings of a member in a month, sat"),
    ("net_sat_less_off", "Net earnings of a member, less those without rebalancing, sat"),
    ("spent_sat", "A member's costs of rebalancing in a month, sat"),
    ("customer_fee_ppm", "Customers' fees, ppm of the delivered amount"),
];

impl ArmFigures {
    fn results(&self, seeds: Vec<u64>) -> results::Row {
        let figures = [
            ("net_sat", &self.net_sat),
            ("income_sat", &self.income_sat),
            ("spent_sat", &self.spent_sat),
            ("from_members_sat", &self.from_members_sat),
            ("moved_sat", &self.moved_sat),
            ("failed_rebalance_htlcs", &self.failed_rebalance_htlcs),
            ("refused_cycles", &self.refused_cycles),
            ("unpaid_rebates_sat", &self.unpaid_rebates_sat),
            ("depleted", &self.depleted),
            ("payments", &self.payments),
            ("delivered", &self.delivered),
            ("failed_htlcs_per_payment", &self.failed_htlcs_per_payment),
            ("customer_fee_ppm", &self.customer_fee_ppm),
        ];
        let metrics =
            figures.map(|(key, figure)| (key.to_owned(), Measured::of(figure.by_seed.clone())));
        results::Row { method: self.arm.clone(), metrics: metrics.into(), seeds }
    }
}

impl Report {
    /// A section for each size of the group.
    pub fn sections(&self) -> Vec<Section> {
        let seeds: Vec<u64> = (self.first_seed.into()..).take(self.seeds as usize).collect();
        let section = |Row { members, arms, .. }: &Row| {
            let mut report = results::Report {
                experiment: self.experiment.to_owned(),
                graph: self.graph.clone(),
                seeds: self.seeds.into(),
                state: format!("{} world, {members} members", self.world),
                rows: arms.iter().map(|arm| arm.results(seeds.clone())).collect(),
            };
            report.add_differences("off", "net_sat");
            Section::plotting(format!("b11-{members}-members"), report, &PLOTS)
        };
        self.rows.iter().map(section).collect()
    }
}
