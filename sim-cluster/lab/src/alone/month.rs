//! Experiment B9: does a node earn more in a month with the liquidity manager in `act` than with
//! none? It does so by the rule, and by the learned policy.

use super::forecasts::{self, ForecastLog};
use super::run::{Agent, Fees, Run, Schedule, simulate};
use super::traffic::{KINDS, Kind, Steady};
use super::{column, drive, exactly, mean, ratio, row, with_interval};
use crate::benchmarks::BenchError;
use crate::benchmarks::experiment::Watch;
use crate::benchmarks::report::{Column, Report, Row};
use crate::train::experiment::Experiment;
use crate::train::keeper::FIXED_FEES;
use debal_learn::needs::NeedModel;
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

/// The options of every kind of node.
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
    pub fn report(&self, state: &str, rows: Vec<Row>) -> Report {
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

/// Returns the month without rebalancing, and those by the rule and by the learned policy.
async fn months(
    kind: Kind,
    seed: u64,
    drawn: bool,
    options: &Options<'_>,
) -> Result<(Run, [Run; 2]), BenchError> {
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
    let arms = [
        month(Some(rule)).await?,
        month(Some(Agent { model: Some(options.model), ..rule })).await?,
    ];
    Ok((month(None).await?, arms))
}

/// Each seed has its month without rebalancing, by the rule, and in the arm that is summed.
fn summed(name: &str, seeds: &[[&Run; 3]]) -> Row {
    type Seed<'a> = [&'a Run; 3];
    let off = |[off, ..]: &Seed<'_>| off.net_sat();
    let gain = |[off, _, act]: &Seed<'_>| 100.0 * (act.net_sat() - off.net_sat());
    let over_rule = |[_, rule, act]: &Seed<'_>| 100.0 * (act.net_sat() - rule.net_sat());
    let each = || seeds.iter().map(|seed| gain(seed) / off(seed).max(1.0));
    let metrics = [
        ("off_sat", mean(seeds, off)),
        ("act_sat", mean(seeds, |[.., act]| act.net_sat())),
        ("spent_sat", mean(seeds, |[.., act]| act.spent_sat())),
        ("gain_percent", ratio(seeds, gain, off)),
        ("over_rule_percent", ratio(seeds, over_rule, off)),
        ("seeds_below", exactly(each().filter(|gain| *gain < 0.0).count() as f64)),
        ("worst_percent", exactly(each().fold(f64::MAX, f64::min))),
        ("refills", mean(seeds, |[.., act]| act.circular.len() as f64)),
        ("kills", exactly(seeds.iter().map(|[.., act]| f64::from(act.kills)).sum())),
    ];
    row(name, metrics)
}

/// Runs all arms of each seed, for the kind of node that is named `only`, or for each. With
/// `drawn`, each seed has a network of its own. A kind's first row also scores the forecasts.
pub fn run(
    only: Option<&str>,
    drawn: bool,
    options: &Options<'_>,
    watch: &mut Watch<'_>,
) -> Result<Report, BenchError> {
    let mut rows = Vec::new();
    drive(async {
        for kind in KINDS.into_iter().filter(|kind| only.is_none_or(|name| name == kind.name)) {
            let mut all = Vec::new();
            for seed in options.seeds.clone() {
                watch(&format!("{}, seed {seed}", kind.name));
                all.push(months(kind, seed, drawn, options).await?);
            }
            let logs: Vec<&ForecastLog> = all.iter().map(|(off, _)| &off.forecasts).collect();
            let mut scores = forecasts::scores(&logs);
            for (arm, suffix) in ["", ", learned"].into_iter().enumerate() {
                let seeds: Vec<_> =
                    all.iter().map(|(off, arms)| [off, &arms[0], &arms[arm]]).collect();
                let mut row = summed(&format!("{}{suffix}", kind.name), &seeds);
                row.metrics.append(&mut scores);
                rows.push(row);
            }
        }
        Ok(())
    })?;
    Ok(options.report("skewed", rows))
}
