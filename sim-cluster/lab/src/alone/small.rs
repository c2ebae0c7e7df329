//! Experiment B7: how close do `debal rebalance` and other tools come to the optimum, which knows
//! every balance? The networks have 13 nodes.

use super::job::{Job, Measurement, read};
use super::networks::{drawn, shipped};
use super::tools::Tool;
use super::{column, drive, exactly, mean, ratio, row, with_interval};
use crate::benchmarks::BenchError;
use crate::benchmarks::MessageFn;
use debal_rebalance::engine::simulated::{Best, Network, Sender, SimulatedChannel, best};
use sim_cluster::results::{Column, Report, Row};

/// A case on which the real tools were run once, on lnd 0.20.1.
struct MeasuredCase {
    network: &'static str,
    max_ppm: u64,
    /// The HTLCs that each tool sent, in the order of [`Tool::ALL`].
    htlcs: [u32; 4],
}

const MEASURED: [MeasuredCase; 6] = [
    MeasuredCase { network: "12", max_ppm: 300, htlcs: [3, 3, 1, 3] },
    MeasuredCase { network: "7", max_ppm: 300, htlcs: [29, 25, 9, 9] },
    MeasuredCase { network: "6", max_ppm: 300, htlcs: [22, 8, 9, 13] },
    MeasuredCase { network: "12", max_ppm: 1_000, htlcs: [5, 7, 51, 19] },
    MeasuredCase { network: "7", max_ppm: 1_000, htlcs: [34, 53, 34, 24] },
    MeasuredCase { network: "6", max_ppm: 1_000, htlcs: [17, 7, 17, 23] },
];
/// The number of runs of each tool on a measured case, because a tool tries its pairs of channels
/// in a random order.
const RUNS: u64 = 20;
/// A case in which the optimum moves less than this is left out, since a share of so little means
/// nothing.
const MIN_OPTIMUM_SAT: f64 = 100_000.0;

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

/// The metric and the title of each plot of the drawn cases.
pub const PLOTS: [(&str, &str); 1] = [("of_optimum", "Amount moved, % of the optimum")];

/// One method on one case.
#[derive(Clone)]
struct CaseRun {
    seed: u64,
    run: Measurement,
    optimum: Best,
}

/// The runs of each method, DEBAL first.
type Runs = Vec<Vec<CaseRun>>;

/// Runs DEBAL once on a network, and each other tool once for each seed.
async fn run_case(
    channels: &[SimulatedChannel],
    max_ppm: u64,
    seeds: std::ops::Range<u64>,
) -> Result<Runs, BenchError> {
    let network = Network::new(channels).without_waiting();
    let mut snapshot = read(&network).await?;
    let job = Job::new(&network, &snapshot, Vec::new(), max_ppm)?;
    let from: Vec<_> = job.full.iter().map(|arc| (*arc, job.spare(*arc))).collect();
    let to: Vec<_> = job.drained.iter().map(|arc| (arc ^ 1, job.need(*arc))).collect();
    let optimum = best(&network, &from, &to, max_ppm);

    let run = job.debal(&mut snapshot).await?;
    let mut all = vec![vec![CaseRun { seed: seeds.start, run, optimum }]];
    let mut lnd = Sender::new(&network);
    for tool in Tool::ALL {
        let mut runs = Vec::new();
        for seed in seeds.clone() {
            runs.push(CaseRun { seed, run: tool.run(&job, &mut lnd, seed).await?, optimum });
        }
        all.push(runs);
    }
    Ok(all)
}

fn rows(all: &Runs) -> Vec<Row> {
    let names = std::iter::once("debal").chain(Tool::ALL.map(Tool::name));
    let rows = names.zip(all).map(|(name, runs)| {
        let reaches = |share: f64| {
            mean(runs, |CaseRun { run, optimum, .. }| f64::from(run.sat >= share * optimum.sat))
        };
        let is_cheap = |CaseRun { run, optimum, .. }: &CaseRun| {
            f64::from(run.sat > 0.0 && run.fee_msat * 1e3 <= 1.2 * optimum.ppm * run.paid_sat)
        };

        let metrics = [
            ("of_wish", mean(runs, |CaseRun { run, .. }| 100.0 * run.sat / run.requested_sat)),
            (
                "of_optimum",
                mean(runs, |CaseRun { run, optimum, .. }| 100.0 * run.sat / optimum.sat),
            ),
            ("at_95", reaches(0.95)),
            ("at_85", reaches(0.85)),
            (
                "ppm",
                ratio(
                    runs,
                    |CaseRun { run, .. }| run.fee_msat * 1e3,
                    |CaseRun { run, .. }| run.paid_sat,
                ),
            ),
            ("fee_within", mean(runs, is_cheap)),
            ("payments", mean(runs, |CaseRun { run, .. }| run.payments)),
            ("htlcs", mean(runs, |CaseRun { run, .. }| run.htlcs)),
            (
                "htlcs_per_million",
                ratio(runs, |CaseRun { run, .. }| run.htlcs, |CaseRun { run, .. }| run.sat / 1e6),
            ),
        ];
        let mut row = row(name, metrics);
        row.seeds = runs.iter().map(|run| run.seed).collect();

        // The other tools' HTLCs take no simulated time.
        let seconds =
            Some(mean(runs, |CaseRun { run, .. }| run.seconds)).filter(|time| time.mean > 0.0);
        row.metrics.extend(seconds.map(|seconds| ("seconds".to_owned(), seconds)));
        row
    });
    rows.collect()
}

fn report(graph: String, seeds: u64, rows: Vec<Row>) -> Report {
    Report { experiment: "b7".to_owned(), graph, seeds, state: "skewed".to_owned(), rows }
}

/// The six cases on which the real tools were measured.
pub fn measured() -> Result<Vec<Report>, BenchError> {
    let mut reports = Vec::new();
    for (name, channels) in shipped() {
        for MeasuredCase { max_ppm, htlcs, .. } in
            MEASURED.iter().filter(|case| case.network == name)
        {
            let all = drive(run_case(&channels, *max_ppm, 0..RUNS))?;
            let mut rows = rows(&all);
            for (row, real) in rows.iter_mut().skip(1).zip(htlcs) {
                row.metrics.push(("real_htlcs".to_owned(), exactly(f64::from(*real))));
            }

            if let Some(CaseRun { run, optimum, .. }) = all.iter().flatten().next() {
                let share = exactly(100.0 * optimum.sat / run.requested_sat);
                rows.insert(0, row("optimum", [("of_wish", share), ("ppm", exactly(optimum.ppm))]));
            }
            reports.push(report(format!("net {name} at {max_ppm} ppm"), RUNS, rows));
        }
    }
    Ok(reports)
}

/// Runs `seeds` drawn networks, each at both fee limits.
pub fn many(seeds: u64, on_progress: &mut MessageFn<'_>) -> Result<Report, BenchError> {
    let mut all: Runs = vec![Vec::new(); Tool::ALL.len() + 1];
    drive(async {
        for seed in 1..=seeds {
            on_progress(&format!("network {seed} of {seeds}"));
            for max_ppm in [300, 1_000] {
                let case_runs = run_case(&drawn(seed)?, max_ppm, seed..seed + 1).await?;
                for (method_runs, mut runs) in all.iter_mut().zip(case_runs) {
                    runs.retain(|CaseRun { optimum, .. }| optimum.sat > MIN_OPTIMUM_SAT);
                    method_runs.extend(runs);
                }
            }
        }
        Ok(())
    })?;

    let cases = all.first().map_or(0, Vec::len);
    Ok(report(format!("{cases} random cases"), seeds, rows(&all)))
}
