//! Times the planner once at the size of the whole Lightning network and prints the figures.
//!
//! Times are by the wall clock.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use debal_planner::circulation::{self, Helpers, certify};
use debal_planner::cycles::{Limits, decompose};
use debal_planner::paths::{Graph, PathArc, Query, Reliability};
use debal_planner::score::Score;
use debal_planner::simplex;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::table::{Column, Table, milliseconds};
use super::{Failure, graphs, lightning};

const COLUMNS: [Column; 3] = [("step", 34, false), ("ms", 8, true), ("result", 36, false)];

/// Nodes index arrays, so one large number in a file would take all memory.
const NODES_MAX: u64 = 10_000_000;
/// All bitcoin there can be.
const CAPACITY_MAX_SAT: u64 = 2_100_000_000_000_000;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Lines of `NODE NODE CAPACITY_SAT`, nodes as numbers [default: a generated graph]
    file: Option<PathBuf>,
    /// Print one JSON object per row instead of tables
    #[arg(long)]
    json: bool,
}

/// A graph: how many nodes, and per channel its two ends and its capacity in sat.
struct Channels {
    nodes: u32,
    list: Vec<(u32, u32, u64)>,
}

fn row(table: &Table, step: String, took: Duration, result: String) {
    table.row(&[step, milliseconds(took.as_secs_f64()), result]);
}

pub fn run(options: &Options) -> Result<(), Failure> {
    let channels = match &options.file {
        Some(file) => read(file).map_err(|error| format!("{}: {error}", file.display()))?,
        None => generated(17_000, 32_000),
    };
    let title = format!("{} nodes, {} channels", channels.nodes, channels.list.len());
    let table = Table::start(options.json, "measure", &title, &COLUMNS);
    for (nodes, arcs) in [(1_500, 10_000), (15_000, 100_000)] {
        let problem = graphs::flow_problem(nodes, arcs, 1);
        let start = Instant::now();
        let solution = simplex::solve(&problem)?;
        let took = start.elapsed();
        row(
            &table,
            format!("flow, {nodes} nodes, {arcs} arcs"),
            took,
            format!("{} pivots", solution.pivots),
        );
    }
    for helpers in [Helpers::Excluded, Helpers::Included] {
        circulate(&table, &channels, helpers)?;
    }
    pay(&table, &channels)
}

fn generated(nodes: u32, channels: usize) -> Channels {
    let list = lightning::lightning_like(nodes, channels, 1);
    Channels { nodes, list }
}

/// Reads lines of `node node capacity_sat`; what follows on a line is ignored.
fn read(file: &Path) -> Result<Channels, Failure> {
    let mut channels = Channels { nodes: 0, list: Vec::new() };
    for (number, line) in (1u64..).zip(std::fs::read_to_string(file)?.lines()) {
        let mut fields = line.split_whitespace().map_while(|field| field.parse::<u64>().ok());
        let (
            Some(one @ 0..NODES_MAX),
            Some(other @ 0..NODES_MAX),
            Some(capacity_sat @ 1..=CAPACITY_MAX_SAT),
        ) = (fields.next(), fields.next(), fields.next())
        else {
            return Err(format!("line {number} is not NODE NODE CAPACITY_SAT").into());
        };
        let (one, other) = (one as u32, other as u32);
        channels.nodes = channels.nodes.max(one + 1).max(other + 1);
        channels.list.push((one, other, capacity_sat));
    }
    if channels.list.is_empty() {
        return Err("no channels".into());
    }
    Ok(channels)
}

fn circulate(table: &Table, channels: &Channels, helpers: Helpers) -> Result<(), Failure> {
    let nodes = channels.nodes;
    let arcs = lightning::uniform_balances(&channels.list, helpers, 1);
    let scores = vec![Score::ZERO; arcs.len()];
    let start = Instant::now();
    let best = circulation::solve(nodes, &arcs, &scores)?;
    let solved = start.elapsed();
    certify(nodes, &arcs, &scores, &best.flows_msat, &best.potentials)?;
    let certified = start.elapsed() - solved;
    let skew: i128 =
        arcs.iter().map(|a| i128::from(a.capacity_msat) * i128::from(a.value_ppm.max(0))).sum();
    let (pivots, removed) = (best.pivots, best.objective as f64 / skew as f64);
    let result = format!("{pivots} pivots, {removed:.3} of skew removed");
    row(table, format!("circulation, helpers {helpers:?}"), solved, result);
    row(table, "its certificate".to_owned(), certified, format!("{} arcs", arcs.len()));
    for max_hops in [4, 6, 8, 20, u32::MAX] {
        let limits = Limits { max_hops, min_amount_msat: 1, max_cycles: usize::MAX };
        let start = Instant::now();
        let parts = decompose(nodes, &arcs, &scores, &best.flows_msat, &limits)?;
        let took = start.elapsed();
        let kept = 1.0 - parts.leftover_value as f64 / best.objective.max(1) as f64;
        let step = match max_hops {
            u32::MAX => "its cycles of any length".to_owned(),
            _ => format!("its cycles of at most {max_hops} hops"),
        };
        row(table, step, took, format!("{} cycles, {kept:.4} of the value", parts.cycles.len()));
    }
    Ok(())
}

fn pay(table: &Table, channels: &Channels) -> Result<(), Failure> {
    let arcs = (0u64..).zip(&channels.list).flat_map(|(label, &(tail, head, capacity_sat))| {
        let policy = PathArc {
            tail,
            head,
            capacity_msat: capacity_sat * 1000,
            min_htlc_msat: 1_000,
            max_htlc_msat: u64::MAX,
            base_fee_msat: label % 3 * 500,
            fee_ppm: label * 7919 % 1000,
            disabled: false,
        };
        [policy, PathArc { tail: head, head: tail, ..policy }]
    });
    let graph = Graph::new(channels.nodes, arcs.collect())?;
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    let mut end = || channels.list[rng.random_range(0..channels.list.len())].0;
    let pairs: Vec<(u32, u32)> = (0..20).map(|_| (end(), end())).filter(|p| p.0 != p.1).collect();
    for (k, nat_price_msat) in [(1, 0), (1, 100_000), (5, 0), (5, 100_000)] {
        let start = Instant::now();
        let mut found = 0;
        for &(source, target) in &pairs {
            let query = Query::payment(source, target, 50_000_000);
            let reliability = Reliability::UniformPrior { nat_price_msat };
            found += graph.paths(&Query { k, reliability, ..query })?.len();
        }
        let took = start.elapsed() / pairs.len().max(1) as u32;
        let step = format!("paths, k {k}, {nat_price_msat} msat per nat");
        row(table, step, took, format!("per query; {found} paths in all"));
    }
    Ok(())
}
