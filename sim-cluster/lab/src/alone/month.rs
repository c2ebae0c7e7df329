//! Experiment B9: does a node earn more in a month with the liquidity manager in `act` mode than
//! without it?
//!
//! Each seed is simulated three times, in three *arms*: without rebalancing, with the manager's
//! hand-written rule for choosing rebalances, and with its learned policy.

use super::forecasts::{self, ForecastLog};
use super::run::{Agent, Fees, Run, Schedule, simulate};
use super::traffic::{KINDS, Kind, Steady};
use super::{column, drive, exactly, mean, ratio, row, with_interval};
use crate::benchmarks::BenchError;
use crate::benchmarks::MessageFn;
use crate::train::experiment::Experiment;
use crate::train::inputs::FIXED_FEES;
use debal_learn::needs::NeedModel;
use sim_cluster::results::{Column, Report, Row};
use std::ops::RangeInclusive;

const HISTORY_DAYS: u64 = 7;

/// The table's columns.
pub const COLUMNS: [Column; 7] = [
    column("off_sat", "off", 0),
    column("act_sat", "net", 0),
    column("spent_sat", "spent", 0),
    with_interval(column("gain_percent", "gain, %", 1)),
    with_interval(column("over_rule_percent", "vs rule", 1)),
    column("seeds_below", "below", 0),
    column("worst_percent", "worst", 1),
];

/// The metric and the title of each plot.
pub const PLOTS: [(&str, &str); 1] = [("gain_percent", "Net earnings over no rebalancing, %")];

/// The options that B9 takes for every kind of node.
pub struct Options<'a> {
    pub seeds: RangeInclusive<u64>,
    pub days: u64,
    /// The interval between the agent's passes.
    pub every_h: u64,
    /// The learned policy.
    pub model: &'a NeedModel,
    pub has_payback_limit: bool,
    pub experiment: &'a Experiment,
}

impl Options<'_> {
    /// Builds the report. A row whose list of seeds is empty gets all seeds of the experiment.
    pub fn report(&self, state: &str, mut rows: Vec<Row>) -> Report {
        for row in rows.iter_mut().filter(|row| row.seeds.is_empty()) {
            row.seeds = self.seeds.clone().collect();
        }

        let mut graph = match self.seeds.start() {
            1 => format!("{} days", self.days),
            first => format!("{} days from seed {first}", self.days),
        };
        if !self.has_payback_limit {
            graph.push_str(", no payback limit");
        }
        for change in self.experiment.changes() {
            graph += &format!(", {change}");
        }

        let seeds = self.seeds.clone().count() as u64;
        Report { experiment: "b9".to_owned(), graph, seeds, state: state.to_owned(), rows }
    }
}

/// The simulated months of one seed.
struct SeedRuns {
    /// The month without rebalancing.
    off: Run,
    by_rule: Run,
    learned: Run,
}

async fn run_seed(
    kind: Kind,
    seed: u64,
    drawn: bool,
    options: &Options<'_>,
) -> Result<SeedRuns, BenchError> {
    let schedule = Schedule {
        history_days: HISTORY_DAYS,
        days: options.days,
        every_h: options.every_h,
        fees: if kind.rules == FIXED_FEES { Fees::Never } else { Fees::Always },
    };
    let month = async |agent: Option<Agent<'_>>| {
        let (node, customers) = Steady::new(kind, seed, drawn)?;
        simulate(node, customers, schedule, agent).await
    };

    let policy = &options.experiment.policy(options.has_payback_limit);
    let rule = Agent { model: None, policy, kill_seed: Some(seed) };
    Ok(SeedRuns {
        by_rule: month(Some(rule)).await?,
        learned: month(Some(Agent { model: Some(options.model), ..rule })).await?,
        off: month(None).await?,
    })
}

/// Summarises the run that `arm` selects over all seeds.
fn summary_row(name: &str, seeds: &[SeedRuns], arm: fn(&SeedRuns) -> &Run) -> Row {
    let off = |seed: &SeedRuns| seed.off.net_sat();
    let gain = |seed: &SeedRuns| 100.0 * (arm(seed).net_sat() - seed.off.net_sat());
    let over_rule = |seed: &SeedRuns| 100.0 * (arm(seed).net_sat() - seed.by_rule.net_sat());
    let gains_percent = || seeds.iter().map(|seed| gain(seed) / off(seed).max(1.0));

    let metrics = [
        ("off_sat", mean(seeds, off)),
        ("act_sat", mean(seeds, |seed| arm(seed).net_sat())),
        ("spent_sat", mean(seeds, |seed| arm(seed).spent_sat())),
        ("gain_percent", ratio(seeds, gain, off)),
        ("over_rule_percent", ratio(seeds, over_rule, off)),
        ("seeds_below", exactly(gains_percent().filter(|gain| *gain < 0.0).count() as f64)),
        ("worst_percent", exactly(gains_percent().fold(f64::MAX, f64::min))),
        ("refills", mean(seeds, |seed| arm(seed).circular.len() as f64)),
        ("kills", exactly(seeds.iter().map(|seed| f64::from(arm(seed).kills)).sum())),
    ];
    row(name, metrics)
}

/// Runs all arms of each seed, for the kind of node that is named `only`, or for every kind. With
/// `drawn`, each seed gets a random network instead of the kind's fixed one. A kind's first row
/// also scores the agent's forecasts.
pub fn run(
    only: Option<&str>,
    drawn: bool,
    options: &Options<'_>,
    on_progress: &mut MessageFn<'_>,
) -> Result<Report, BenchError> {
    let mut rows = Vec::new();
    drive(async {
        for kind in KINDS.into_iter().filter(|kind| only.is_none_or(|name| name == kind.name)) {
            let mut seeds = Vec::new();
            for seed in options.seeds.clone() {
                on_progress(&format!("{}, seed {seed}", kind.name));
                seeds.push(run_seed(kind, seed, drawn, options).await?);
            }

            let logs: Vec<&ForecastLog> = seeds.iter().map(|seed| &seed.off.forecasts).collect();
            let mut rule_row = summary_row(kind.name, &seeds, |seed| &seed.by_rule);
            rule_row.metrics.extend(forecasts::scores(&logs));
            rows.push(rule_row);

            let learned_name = format!("{}, learned", kind.name);
            rows.push(summary_row(&learned_name, &seeds, |seed| &seed.learned));
        }
        Ok(())
    })?;
    Ok(options.report("skewed", rows))
}
