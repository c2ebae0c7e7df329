//! Experiment B9 on randomly generated nodes: is there an ordinary node on which the simple
//! rebalancing rule of the tool LNDg nets more than DEBAL?
//!
//! Each seed is another node. It is simulated in five *arms*: without rebalancing (`off`), with
//! LNDg's defaults, with an *attentive* operator who picks the LNDg settings that would have done
//! best in the previous month, with *foresight* of each payment, and with DEBAL.
//!
//! A mean would hide the nodes on which the agent fails, so the report has a row for each kind of
//! node, which also shows the worst tenth of those nodes.

mod rivals;
mod world;

use super::job::NOW_S;
use super::month::Options;
use super::node::RoutingNode;
use super::run::{Agent, Fees, Schedule, simulate};
use super::{DAY_S, column, drive, exactly, mean, ratio, row, with_interval};
use crate::benchmarks::{BenchError, MessageFn};
use crate::train::b11::LndgTargets;
use crate::train::pool;
use rivals::Tool;
use sim_cluster::results::{Column, Report, Row};
use world::{HISTORY_DAYS, Traits, World};

/// The hours between the agent's passes, so that it acts as often as the model of LNDg.
pub const EVERY_H: u64 = 2;
/// The nodes that each thread simulates between two reports of progress.
const BATCH: usize = 5;

/// The table's columns. Net earnings are relative to those of the attentive operator.
pub const COLUMNS: [Column; 7] = [
    column("nodes", "nodes", 0),
    column("off_over_attentive", "off", 2),
    column("lndg_over_attentive", "LNDg", 2),
    with_interval(column("debal_over_attentive", "DEBAL", 2)),
    column("foresight_over_attentive", "foresight", 2),
    column("worst_over_attentive", "worst", 2),
    column("worst_gain_sat", "gain, sat", 0),
];

/// The metric and the title of each plot.
pub const PLOTS: [(&str, &str); 1] =
    [("debal_over_attentive", "Net earnings over those of LNDg's rule, attentively set")];

struct Kind {
    name: &'static str,
    includes: fn(&Traits) -> bool,
}

/// The rows of the report. They overlap, so each node appears in several.
const KINDS: [Kind; 15] = [
    Kind { name: "all", includes: |_| true },
    Kind { name: "10-30 % local", includes: |node| node.local_share < 0.3 },
    Kind { name: "30-70 % local", includes: |node| (0.3..0.7).contains(&node.local_share) },
    Kind { name: "70-90 % local", includes: |node| node.local_share >= 0.7 },
    Kind { name: "few channels", includes: |node| node.channels < 10 },
    Kind { name: "many channels", includes: |node| node.channels >= 10 },
    Kind { name: "quiet", includes: |node| node.turnover < 1.0 },
    Kind { name: "busy", includes: |node| node.turnover >= 1.0 },
    Kind { name: "one way in", includes: |node| node.is_captive },
    Kind { name: "several ways in", includes: |node| !node.is_captive },
    Kind { name: "steady", includes: |node| !node.is_bursty },
    Kind { name: "bursty", includes: |node| node.is_bursty },
    Kind { name: "cheap refills", includes: |node| node.price_share < 0.5 },
    Kind { name: "dear refills", includes: |node| node.price_share >= 0.5 },
    Kind { name: "also pays", includes: |node| node.also_pays },
];

/// The result of one arm in the measured days.
#[derive(Clone, Copy, Debug)]
struct Earnings {
    net_sat: f64,
    spent_sat: f64,
    /// The node's own payments that lacked the balance.
    unpaid: usize,
}

impl Earnings {
    fn of(node: &RoutingNode, start_s: u64, spent_sat: f64) -> Self {
        Self {
            net_sat: node.fees_since_msat(start_s) as f64 / 1e3 - spent_sat,
            spent_sat,
            unpaid: node.unpaid_s.iter().filter(|at_s| **at_s >= start_s).count(),
        }
    }
}

/// All arms of one node.
#[derive(Debug)]
struct NodeRuns {
    seed: u64,
    traits: Traits,
    off: Earnings,
    lndg: Earnings,
    attentive: Earnings,
    foresight: Earnings,
    debal: Earnings,
}

fn run_node(seed: u64, options: &Options<'_>) -> Result<NodeRuns, BenchError> {
    let Options { days, every_h, .. } = *options;
    let world = World::new(seed, days);
    let rival = |tool| rivals::simulate(&world, tool, days);

    let schedule = Schedule { history_days: HISTORY_DAYS, days, every_h, fees: Fees::Never };
    let policy = &options.experiment.policy(options.has_payback_limit);
    let agent = Agent { model: Some(options.model), policy, kill_seed: None };
    let run = drive(simulate(world.node()?, &world, schedule, Some(agent)))?;

    Ok(NodeRuns {
        seed,
        traits: world.traits,
        off: rival(Tool::None)?,
        lndg: rival(Tool::Lndg(LndgTargets::DEFAULT))?,
        attentive: rival(Tool::Lndg(rivals::attentive_targets(&world)?))?,
        foresight: rival(Tool::Foresight)?,
        debal: Earnings::of(&run.node, NOW_S + HISTORY_DAYS * DAY_S, run.spent_sat()),
    })
}

/// The tenth of the nodes with the lowest `score`, and at least one.
fn worst_tenth<'a>(nodes: &[&'a NodeRuns], score: impl Fn(&NodeRuns) -> f64) -> Vec<&'a NodeRuns> {
    let mut sorted = nodes.to_vec();
    sorted.sort_by(|a, b| score(a).total_cmp(&score(b)));
    sorted.truncate(nodes.len().div_ceil(10));
    sorted
}

fn summary_row(name: &str, nodes: &[&NodeRuns]) -> Row {
    let over_attentive = |nodes: &[&NodeRuns], arm: fn(&NodeRuns) -> Earnings| {
        ratio(nodes, |node| arm(node).net_sat, |node| node.attentive.net_sat)
    };
    let gain_sat = |node: &NodeRuns| node.debal.net_sat - node.off.net_sat;
    let furthest_behind =
        worst_tenth(nodes, |node| node.debal.net_sat / node.attentive.net_sat.max(1.0));
    let least_gain_sat = nodes.iter().map(|node| gain_sat(node)).fold(f64::MAX, f64::min);

    let metrics = [
        ("nodes", exactly(nodes.len() as f64)),
        ("attentive_sat", mean(nodes, |node| node.attentive.net_sat)),
        ("attentive_spent_sat", mean(nodes, |node| node.attentive.spent_sat)),
        ("debal_sat", mean(nodes, |node| node.debal.net_sat)),
        ("debal_spent_sat", mean(nodes, |node| node.debal.spent_sat)),
        ("off_over_attentive", over_attentive(nodes, |node| node.off)),
        ("lndg_over_attentive", over_attentive(nodes, |node| node.lndg)),
        ("debal_over_attentive", over_attentive(nodes, |node| node.debal)),
        ("foresight_over_attentive", over_attentive(nodes, |node| node.foresight)),
        ("worst_over_attentive", over_attentive(&furthest_behind, |node| node.debal)),
        ("worst_gain_sat", mean(&worst_tenth(nodes, gain_sat), |node| gain_sat(node))),
        ("least_gain_sat", exactly(least_gain_sat)),
        ("off_unpaid", mean(nodes, |node| node.off.unpaid as f64)),
        ("attentive_unpaid", mean(nodes, |node| node.attentive.unpaid as f64)),
        ("debal_unpaid", mean(nodes, |node| node.debal.unpaid as f64)),
    ];
    Row { seeds: nodes.iter().map(|node| node.seed).collect(), ..row(name, metrics) }
}

/// Runs all arms on the node of each seed.
pub fn run(options: &Options<'_>, on_progress: &mut MessageFn<'_>) -> Result<Report, BenchError> {
    let seeds: Vec<u64> = options.seeds.clone().collect();
    let threads = pool::threads();
    let mut nodes = Vec::new();
    for batch in seeds.chunks(threads * BATCH) {
        on_progress(&format!("node {} of {}", nodes.len() + 1, seeds.len()));
        for node in pool::map(batch.len(), threads, |index| run_node(batch[index], options)) {
            nodes.push(node?);
        }
    }

    let rows = KINDS.iter().filter_map(|kind| {
        let of_kind: Vec<_> = nodes.iter().filter(|node| (kind.includes)(&node.traits)).collect();
        (!of_kind.is_empty()).then(|| summary_row(kind.name, &of_kind))
    });
    Ok(options.report("drawn", rows.collect()))
}
