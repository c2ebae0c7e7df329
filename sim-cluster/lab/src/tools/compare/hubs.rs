//! Compares the planner with the solver HiGHS on generated networks of hubs and leaves, whose links
//! have fixed charges. The planner gets half of the time that HiGHS gets.

use debal_plan::solver::plan::Mode;

use super::contest::{Contest, cell, gap_percent, summary};
use super::peers::Peers;
use super::{Failure, Options, instances};
use crate::tools::table::{Column, Table};

/// The numbers of edges that give networks of 100 and 400 places (nodes).
const SIZES: [usize; 2] = [288, 1_144];
/// The number of consecutive seeds, from `--seed` on.
const SEEDS: u64 = 6;

const COLUMNS: [Column; 8] = [
    Column::number("places", 6),
    Column::text("mode", 8),
    Column::number("seed", 4),
    Column::number("seconds", 9),
    Column::number("gap_%", 9),
    Column::number("highs_seconds", 13),
    Column::number("highs_gap_%", 11),
    Column::number("over_highs_%", 12),
];

const SUMMARY_COLUMNS: [Column; 4] = [
    Column::number("compared", 8),
    Column::number("most_over_highs_%", 17),
    Column::number("proven_by_highs", 15),
    Column::number("time_ratio", 10),
];

pub fn run(options: &Options, peers: &Peers) -> Result<(), Failure> {
    let limit_s = options.seconds as f64 / 2.0;
    let title = format!("Hub networks, limit {limit_s} s, and {} s for HiGHS", options.seconds);
    let table = Table::start(options.json, "hubs", &title, &COLUMNS);
    let mut contests = Vec::new();

    for edges in
        SIZES.into_iter().filter(|&edges| options.arcs.is_none_or(|max_edges| edges <= max_edges))
    {
        for mode in [Mode::Cheapest, Mode::Fastest] {
            for seed in (0..SEEDS).map(|number| options.seed.wrapping_add(number)) {
                let problem = instances::charged("hub", edges, mode, seed)?;
                let contest = Contest::run(&problem, peers, limit_s, options.seconds)?;
                let Contest { ours, highs } = &contest;
                table.row(&[
                    problem.network.places().len().to_string(),
                    mode.name().to_owned(),
                    seed.to_string(),
                    cell(Some(ours.seconds)),
                    cell(gap_percent(ours)),
                    cell(highs.as_ref().map(|highs| highs.seconds)),
                    cell(highs.as_ref().and_then(gap_percent)),
                    cell(contest.excess_percent()),
                ]);
                contests.push(contest);
            }
        }
    }

    let title = "Our worst plan, and the geometric mean of our time over that of HiGHS's proofs";
    Table::start(options.json, "hubs-summary", title, &SUMMARY_COLUMNS).row(&summary(&contests));
    Ok(())
}
