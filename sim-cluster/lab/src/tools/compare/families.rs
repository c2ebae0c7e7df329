//! Compares whole plans with HiGHS on many families of networks, each with and without every
//! optional field of a link. Both solvers get the same CPU time.

use debal_plan::solver::plan::Mode;

use super::contest::{Contest, cell, gap_percent, mean, summary};
use super::networks::{FAMILIES, Family, Field, Size};
use super::peers::Peers;
use super::{Failure, Options};
use crate::tools::table::{Column, Table};

const COLUMNS: [Column; 9] = [
    Column::text("family", 9),
    Column::text("size", 5),
    Column::number("runs", 4),
    Column::number("compared", 8),
    Column::number("most_over_%", 11),
    Column::number("proofs", 6),
    Column::number("time_ratio", 10),
    Column::number("gap_%", 7),
    Column::number("highs_gap_%", 11),
];

pub fn run(options: &Options, peers: &Peers) -> Result<(), Failure> {
    let title = format!(
        "Families of networks, limit {} s. Compared: both have a plan. Most over: our\n\
         worst plan. Proofs: those of HiGHS, over whose time ours is a geometric mean.\n\
         Gaps are means over the compared plans.",
        options.seconds
    );
    let table = Table::start(options.json, "families", &title, &COLUMNS);

    for size in [Size::Small, Size::Large] {
        for family in &FAMILIES {
            let contests = run_family(options, peers, family, size)?;
            if contests.is_empty() {
                continue;
            }

            let gaps = |contest: &Contest| {
                Some((gap_percent(&contest.ours)?, gap_percent(contest.highs.as_ref()?)?))
            };
            let (our_gaps, highs_gaps): (Vec<f64>, Vec<f64>) =
                contests.iter().filter_map(gaps).unzip();
            let mut row = vec![family.name.to_owned(), size.name().to_owned()];
            row.push(contests.len().to_string());
            row.extend(summary(&contests));
            row.extend([cell(mean(&our_gaps)), cell(mean(&highs_gaps))]);
            table.row(&row);
        }
    }
    Ok(())
}

/// For each variant of a family's problem, the optional fields that its links omit. Large problems
/// run to the time limit, so they have only two variants: with and without minimum amounts.
fn omissions(size: Size) -> Vec<Vec<Field>> {
    let mut omissions = vec![Vec::new()];
    match size {
        Size::Small => {
            omissions.extend(Field::ALL.map(|field| vec![field]));
            omissions.push(Field::ALL.to_vec());
        }
        Size::Large => omissions.push(vec![Field::MinAmount]),
    }
    omissions
}

fn run_family(
    options: &Options,
    peers: &Peers,
    family: &Family,
    size: Size,
) -> Result<Vec<Contest>, Failure> {
    let mut contests = Vec::new();
    for (number, omitted) in (0..).zip(omissions(size)) {
        for mode in [Mode::Cheapest, Mode::Fastest] {
            // Omitting some fields leaves the optimum as it is. So each variant gets its own
            // network, and does not merely repeat another's test.
            let seed = options.seed.wrapping_mul(100).wrapping_add(number);
            let problem = family.problem(size, &omitted, mode, seed)?;
            let is_too_large = options.arcs.is_some_and(|max| problem.network.edges().len() > max);
            if is_too_large || (mode == Mode::Fastest && omitted.contains(&Field::TimeSec)) {
                continue;
            }

            let contest = Contest::run(&problem, peers, options.seconds as f64, options.seconds);
            let case = || format!("{} {}, without {omitted:?}", size.name(), family.name);
            contests.push(contest.map_err(|error| format!("{}: {error}", case()))?);
        }
    }
    Ok(contests)
}
