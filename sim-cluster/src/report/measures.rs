//! Extracts the measures of a run that are compared across seeds, for each arm (`off`, `alone` or
//! `together`). A measure that the benchmark `bench b12` also reports has the same key as there.

use super::data::Report;
use crate::run::experiment::Arm;
use crate::run::imbalance::Imbalance;

/// The key and the value of each measure of one arm. A value that was not observed is NaN.
pub(crate) struct ArmMeasures {
    pub(crate) arm: Arm,
    pub(crate) values: Vec<(&'static str, f64)>,
}

impl Report {
    /// The measures of the arms that have finished.
    pub(crate) fn measures(&self) -> Vec<ArmMeasures> {
        let percent = |share: Option<f64>| share.map_or(f64::NAN, |share| 100.0 * share);
        let sat = |msat: Option<u64>| msat.map_or(f64::NAN, |msat| msat as f64 / 1e3);
        let slowdown = self.settings.experiment.as_ref().map_or(1, |settings| settings.slowdown);

        let mut measures = Vec::new();
        for (arm, customers) in self.finished_arms().zip(self.customers()) {
            let Some(members) = self.figures(arm) else { continue };
            let payments = customers.payments as f64;
            let between_members = members.between_members().and_then(<[_]>::last);

            let values = vec![
                ("payments", payments),
                ("failed_htlc_count", customers.failed_attempts as f64),
                ("failed_htlcs", 100.0 * customers.failed_attempts as f64 / payments),
                ("failed_first_attempts", 100.0 * (1.0 - customers.at_once_ratio)),
                ("failed", 100.0 * (1.0 - customers.success_ratio)),
                (
                    "customer_fee_ppm",
                    1e6 * customers.fees_msat as f64 / customers.volume_msat as f64,
                ),
                ("members_income_sat", members.net_earnings_msat as f64 / 1e3),
                ("mean_imbalance", percent(members.mean_imbalance_ratio)),
                ("final_imbalance", percent(between_members.map(Imbalance::ratio))),
                ("rebalanced_sat", sat(Some(members.rebalancing.rebalanced_msat))),
                ("route_fees_sat", sat(members.rebalancing.route_fees_msat)),
                ("slowdown", slowdown.into()),
                ("overloaded", members.was_overloaded.into()),
            ];
            measures.push(ArmMeasures { arm, values });
        }
        measures
    }
}
