//! Experiment B7: how near does one command come to the optimum that knows every balance, on
//! networks of 13 nodes, and how near do today's tools?

use super::job::{Job, Reached, read};
use super::networks::{drawn, shipped};
use super::tools::Tool;
use super::{column, drive, exactly, mean, ratio, row, with_interval};
use crate::benchmarks::BenchError;
use crate::benchmarks::experiment::Watch;
use crate::benchmarks::report::{Column, Report, Row};
use debal_rebalance::engine::simulated::{Best, Line, Network, Sender, best};

/// Network, fee limit, and the HTLCs that the real tools sent there on lnd 0.20.1, one run each, in
/// the order of [`Tool::ALL`].
const MEASURED: [(&str, u64, [u32; 4]); 6] = [
    ("12", 300, [3, 3, 1, 3]),
    ("7", 300, [29, 25, 9, 9]),
    ("6", 300, [22, 8, 9, 13]),
    ("12", 1_000, [5, 7, 51, 19]),
    ("7", 1_000, [34, 53, 34, 24]),
    ("6", 1_000, [17, 7, 17, 23]),
];
/// Runs of a tool on such a network: the order of its pairs is random.
const RUNS: u64 = 20;
/// Where the optimum moves less, shares of it say nothing, sat.
const LITTLE: f64 = 100_000.0;

/// The columns of one case.
pub const CASE: [Column; 6] = [
    column("of_wish", "% of request", 1),
    column("of_optimum", "% of optimum", 1),
    column("ppm", "ppm", 0),
    column("payments", "payments", 1),
    column("htlcs", "HTLCs", 1),
    column("real_htlcs", "real HTLCs", 0),
];

/// The columns of many drawn cases.
pub const MANY: [Column; 6] = [
    with_interval(column("of_optimum", "% of optimum", 1)),
    column("at_95", ">= 95 %", 2),
    column("at_85", ">= 85 %", 2),
    with_interval(column("fee_within", "fee <= 1.2x", 2)),
    column("htlcs", "HTLCs", 1),
    column("htlcs_per_million", "per M sat", 1),
];

/// What is drawn of those: metric and title.
pub const PLOTS: [(&str, &str); 1] = [("of_optimum", "Amount moved, % of the optimum")];

/// By method, ours first: its runs, each beside the optimum.
type Runs = Vec<Vec<(Reached, Best)>>;

async fn case(
    lines: &[Line],
    max_ppm: u64,
    seeds: std::ops::Range<u64>,
) -> Result<Runs, BenchError> {
    let network = Network::new(lines).without_waiting();
    let mut read = read(&network).await?;
    let job = Job::new(&network, &read, Vec::new(), max_ppm)?;
    let from: Vec<_> = job.full.iter().map(|arc| (*arc, job.spare(*arc))).collect();
    let to: Vec<_> = job.drained.iter().map(|arc| (arc ^ 1, job.need(*arc))).collect();
    let most = best(&network, &from, &to, max_ppm);
    let mut all = vec![vec![(job.debal(&mut read).await?, most)]];
    let mut lnd = Sender::new(&network);
    for tool in Tool::ALL {
        let mut runs = Vec::new();
        for seed in seeds.clone() {
            runs.push((tool.run(&job, &mut lnd, seed).await?, most));
        }
        all.push(runs);
    }
    Ok(all)
}

fn rows(all: &Runs) -> Vec<Row> {
    let names = std::iter::once("debal").chain(Tool::ALL.map(Tool::name));
    let each = names.zip(all).map(|(name, runs)| {
        let at = |share: f64| mean(runs, |(it, most)| f64::from(it.sat >= share * most.sat));
        let cheap = |(it, most): &(Reached, Best)| {
            f64::from(it.sat > 0.0 && it.fee_msat * 1e3 <= 1.2 * most.ppm * it.paid_sat)
        };
        let metrics = [
            ("of_wish", mean(runs, |(it, _)| 100.0 * it.sat / it.wished_sat)),
            ("of_optimum", mean(runs, |(it, most)| 100.0 * it.sat / most.sat)),
            ("at_95", at(0.95)),
            ("at_85", at(0.85)),
            ("ppm", ratio(runs, |(it, _)| it.fee_msat * 1e3, |(it, _)| it.paid_sat)),
            ("fee_within", mean(runs, cheap)),
            ("payments", mean(runs, |(it, _)| it.payments)),
            ("htlcs", mean(runs, |(it, _)| it.htlcs)),
            ("htlcs_per_million", ratio(runs, |(it, _)| it.htlcs, |(it, _)| it.sat / 1e6)),
        ];
        let mut row = row(name, metrics);
        // The other tools' HTLCs take no simulated time.
        let seconds = Some(mean(runs, |(it, _)| it.seconds)).filter(|time| time.mean > 0.0);
        row.metrics.extend(seconds.map(|seconds| ("seconds".to_owned(), seconds)));
        row
    });
    each.collect()
}

fn report(graph: String, seeds: u64, rows: Vec<Row>) -> Report {
    Report { experiment: "b7".to_owned(), graph, seeds, state: "skewed".to_owned(), rows }
}

/// The six cases on which the real tools were measured.
pub fn measured() -> Result<Vec<Report>, BenchError> {
    let mut reports = Vec::new();
    for (name, lines) in shipped() {
        for (_, max_ppm, real) in MEASURED.iter().filter(|case| case.0 == name) {
            let all = drive(case(&lines, *max_ppm, 0..RUNS))?;
            let mut rows = rows(&all);
            for (row, real) in rows.iter_mut().skip(1).zip(real) {
                row.metrics.push(("real_htlcs".to_owned(), exactly(f64::from(*real))));
            }
            if let Some((it, most)) = all.iter().flatten().next() {
                let share = exactly(100.0 * most.sat / it.wished_sat);
                rows.insert(0, row("optimum", [("of_wish", share), ("ppm", exactly(most.ppm))]));
            }
            reports.push(report(format!("net {name} at {max_ppm} ppm"), RUNS, rows));
        }
    }
    Ok(reports)
}

/// So many drawn networks, each at both limits.
pub fn many(seeds: u64, watch: &mut Watch<'_>) -> Result<Report, BenchError> {
    let mut all: Runs = vec![Vec::new(); Tool::ALL.len() + 1];
    drive(async {
        for seed in 1..=seeds {
            watch(&format!("network {seed} of {seeds}"));
            for max_ppm in [300, 1_000] {
                let runs = case(&drawn(seed)?, max_ppm, seed..seed + 1).await?;
                for (all, runs) in all.iter_mut().zip(runs) {
                    all.extend(runs.into_iter().filter(|(_, most)| most.sat > LITTLE));
                }
            }
        }
        Ok(())
    })?;
    let cases = all.first().map_or(0, Vec::len);
    Ok(report(format!("{cases} random cases"), seeds, rows(&all)))
}
