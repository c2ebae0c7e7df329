//! Experiment B9 on a quiet node: do rebalancing and learned fees pay where most channels forward
//! nothing in most weeks?
//!
//! Each seed is simulated in several *arms*, the setups that are compared. A *variant* is an
//! assumption on how customers respond to fees, or on the node's initial rates.

mod rivals;
mod statistics;
mod world;

use super::forecasts::{self, ForecastLog};
use super::month::Options;
use super::run::{Agent, Fees, Run, Schedule, simulate};
use super::{column, drive, exactly, mean, ratio, row, with_interval};
use crate::benchmarks::BenchError;
use crate::benchmarks::MessageFn;
use crate::train::b11::RivalNode;
use crate::train::fees::learned_rules;
use crate::train::inputs::FIXED_FEES;
use clap::ValueEnum as _;
use debal_fees::learned::LearningStart;
use rivals::Earnings;
use sim_cluster::cli::SparseVariant as Variant;
use sim_cluster::results::{Column, Measured, Report, Row};
use statistics::{Books, STATISTICS};
use world::{HISTORY_DAYS, World};

/// The defaults of `--days` and `--every`.
pub const DAYS: u64 = 90;
pub const EVERY_H: u64 = 24;

pub const COLUMNS: [Column; 6] = [
    column("off_sat", "off, sat", 0),
    with_interval(column("rebalancing_over_off", "rebalancing", 2)),
    column("rebalancing_spent_sat", "spent", 0),
    with_interval(column("fees_over_off", "with fees", 2)),
    column("fees_spent_sat", "spent", 0),
    column("fees_seeds_below", "below", 0),
];

pub const RIVAL_COLUMNS: [Column; 5] = [
    with_interval(column("market_over_off", "market rates", 2)),
    with_interval(column("lndg_over_off", "LNDg", 2)),
    column("lndg_spent_sat", "spent", 0),
    with_interval(column("proportional_over_off", "proportional", 2)),
    column("proportional_spent_sat", "spent", 0),
];

pub const PLOTS: [(&str, &str); 2] = [
    ("rebalancing_over_off", "Net earnings with rebalancing, over unchanged fees"),
    ("fees_over_off", "Net earnings with rebalancing and learned fees, over unchanged fees"),
];

/// The columns of [`beside_real_node`].
pub const STATISTICS_COLUMNS: [Column; 2] =
    [column("real", "real", 2), with_interval(column("simulated", "simulated", 2))];

/// The arms of one seed.
struct SeedRuns {
    /// The forwards of the `off` arm, for the comparison with a real node.
    books: Books,
    /// Fixed fees, and no rebalancing.
    off: Run,
    /// Fixed fees with rebalancing; `None` in an experiment without rebalancing.
    rebalancing: Option<Run>,
    /// Learned fees that start from the operator's rates.
    fees: Run,
    /// Learned fees that start from the market's rates.
    market: Run,
    lndg: Earnings,
    /// A model of other tools whose fee rate falls as the channel's local balance grows.
    proportional: Earnings,
}

impl SeedRuns {
    fn rebalancing(&self) -> &Run {
        self.rebalancing.as_ref().unwrap_or(&self.off)
    }
}

async fn run_seed(
    variant: Variant,
    seed: u64,
    options: &Options<'_>,
) -> Result<SeedRuns, BenchError> {
    let world = World::new(variant, seed, options.days);
    let arm = async |rules: &str, agent: Option<Agent<'_>>| {
        let schedule = Schedule {
            history_days: HISTORY_DAYS,
            days: options.days,
            every_h: options.every_h,
            fees: if rules == FIXED_FEES { Fees::Never } else { Fees::TwiceDaily },
        };
        let mut node = world.node(rules)?;
        node.fee_manager.tuning = options.experiment.tuning();
        simulate(node, &world, schedule, agent).await
    };

    let agent = Agent {
        model: Some(options.model),
        policy: &options.experiment.policy(options.has_payback_limit),
        kill_seed: None,
    };
    let agent = (!options.experiment.no_rebalancing).then_some(agent);
    let rival = |mut rival: RivalNode| {
        rival.rebalances = agent.is_some();
        rivals::simulate(&world, rival, options.days)
    };

    let off = arm(FIXED_FEES, None).await?;
    Ok(SeedRuns {
        books: Books::new(&world, &off, options.days),
        off,
        rebalancing: if agent.is_some() { Some(arm(FIXED_FEES, agent).await?) } else { None },
        fees: arm(&learned_rules(LearningStart::MyRates), agent).await?,
        market: arm(&learned_rules(LearningStart::MarketRates), agent).await?,
        lndg: rival(RivalNode::lndg())?,
        proportional: rival(RivalNode::proportional())?,
    })
}

fn statistics<'a>(seeds: impl Iterator<Item = &'a Books> + Clone) -> Vec<(String, Measured)> {
    let figures = STATISTICS.iter().map(|statistic| {
        let values: Vec<f64> = seeds.clone().map(statistic.of).collect();
        (statistic.metric.to_owned(), Measured::of(values))
    });
    figures.filter(|(_, figure)| figure.mean.is_finite()).collect()
}

fn summary_row(name: &str, seeds: &[SeedRuns]) -> Row {
    let off_sat = |seed: &SeedRuns| seed.off.net_sat();
    let fees_sat = |seed: &SeedRuns| seed.fees.net_sat();
    let seeds_below = |arm: fn(&SeedRuns) -> &Run| {
        exactly(seeds.iter().filter(|seed| arm(seed).net_sat() < off_sat(seed)).count() as f64)
    };

    let metrics = [
        ("off_sat", mean(seeds, off_sat)),
        ("rebalancing_sat", mean(seeds, |seed| seed.rebalancing().net_sat())),
        ("rebalancing_spent_sat", mean(seeds, |seed| seed.rebalancing().spent_sat())),
        ("rebalancing_over_off", ratio(seeds, |seed| seed.rebalancing().net_sat(), off_sat)),
        ("rebalancing_seeds_below", seeds_below(SeedRuns::rebalancing)),
        ("fees_sat", mean(seeds, fees_sat)),
        ("fees_spent_sat", mean(seeds, |seed| seed.fees.spent_sat())),
        ("fees_over_off", ratio(seeds, fees_sat, off_sat)),
        ("fees_seeds_below", seeds_below(|seed| &seed.fees)),
        ("market_over_off", ratio(seeds, |seed| seed.market.net_sat(), off_sat)),
        ("market_over_fees", ratio(seeds, |seed| seed.market.net_sat(), fees_sat)),
        ("lndg_over_off", ratio(seeds, |seed| seed.lndg.net_sat, off_sat)),
        ("lndg_spent_sat", mean(seeds, |seed| seed.lndg.spent_sat)),
        ("fees_over_lndg", ratio(seeds, fees_sat, |seed| seed.lndg.net_sat)),
        ("proportional_over_off", ratio(seeds, |seed| seed.proportional.net_sat, off_sat)),
        ("proportional_spent_sat", mean(seeds, |seed| seed.proportional.spent_sat)),
        ("fees_over_proportional", ratio(seeds, fees_sat, |seed| seed.proportional.net_sat)),
    ];

    let mut row = row(name, metrics);
    let logs: Vec<&ForecastLog> = seeds.iter().map(|seed| &seed.off.forecasts).collect();
    row.metrics.extend(forecasts::scores(&logs));
    row.metrics.extend(statistics(seeds.iter().map(|seed| &seed.books)));
    row
}

fn name(variant: Variant) -> String {
    variant.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// Runs all arms of each seed, and reports one row for each variant.
pub fn run(
    variants: &[Variant],
    options: &Options<'_>,
    on_progress: &mut MessageFn<'_>,
) -> Result<Report, BenchError> {
    let mut rows = Vec::new();
    drive(async {
        for variant in variants.iter().copied() {
            let mut seeds = Vec::new();
            for seed in options.seeds.clone() {
                on_progress(&format!("{}, seed {seed}", name(variant)));
                seeds.push(run_seed(variant, seed, options).await?);
            }
            rows.push(summary_row(&name(variant), &seeds));
        }
        Ok(())
    })?;
    Ok(options.report("sparse", rows))
}

/// Compares the base variant with the real node to which the simulation was fitted, in one row for
/// each statistic. Returns `None` if that variant has not run.
pub fn beside_real_node(report: &Report) -> Option<Report> {
    let base = report.rows.iter().find(|row| row.method == name(Variant::Base))?;
    let rows = STATISTICS.iter().filter_map(|statistic| {
        let simulated = base.figure(statistic.metric)?.clone();
        Some(row(statistic.title, [("real", exactly(statistic.real)), ("simulated", simulated)]))
    });
    Some(Report { rows: rows.collect(), ..report.clone() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn unmanaged(variant: Variant, seed: u64, days: u64) -> (World, Run) {
        let world = World::new(variant, seed, days);
        let schedule =
            Schedule { history_days: HISTORY_DAYS, days, every_h: 24, fees: Fees::Never };
        let run = drive(simulate(world.node(FIXED_FEES).unwrap(), &world, schedule, None)).unwrap();
        (world, run)
    }

    #[test]
    fn the_base_variant_is_within_a_factor_of_1_5_or_10_points_of_the_real_node() {
        let books = |seed| {
            let (world, run) = unmanaged(Variant::Base, seed, DAYS);
            let open_on = |day| world.lifetimes().filter(|days| days.contains(&day)).count();
            assert!((0..HISTORY_DAYS + DAYS).all(|day| open_on(day) == 75));
            Books::new(&world, &run, DAYS)
        };
        let seeds: Vec<Books> = (1..=6).map(books).collect();
        let figures = statistics(seeds.iter());
        println!("{figures:.2?}");
        assert_eq!(figures.len(), STATISTICS.len());
        for (statistic, (metric, figure)) in STATISTICS.iter().zip(figures) {
            let is_near = if metric.ends_with("_percent") {
                (figure.mean - statistic.real).abs() <= 10.0
            } else {
                (1.0 / 1.5..=1.5).contains(&(figure.mean / statistic.real))
            };
            assert!(is_near, "{metric}: {figure:?}, really {}", statistic.real);
        }
    }
}
