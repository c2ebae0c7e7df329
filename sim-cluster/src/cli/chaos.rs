//! `sim-cluster chaos`: faults on real processes, then a summary.
//!
//! Not clean is exit code 1; the agents' directories then stay for reading.

use super::options::ChaosOptions;
use super::run::{agents_directory, kept};
use super::topology::{self, GroupNetwork, Overrides};
use crate::chaos::{ChaosPlan, ChaosReport, GroupChaos, LegChaos, Outcomes, chaos_of_group};
use crate::demand::{Amounts, DemandOptions, Pattern, schedule};
use crate::error::ClusterError;
use crate::launch::{Backend, ProcessStarter, Starter};
use crate::run::{Progress, SwapFigures};
use crate::topology::Graph;
use crate::v1::chaos::{SwapChaos, chaos, chaos_over_ldk};
use serde::Serialize;
use std::sync::Arc;

/// Payments per second while faults are made.
const PAYMENTS_PER_SECOND: f64 = 4.0;
/// Most agents of version 1: every ordered pair has a port, and processes have about a thousand
/// file handles.
const MAX_AGENTS: usize = 20;
/// Name of the file for programs.
const JSON_NAME: &str = "chaos.json";

/// The figures that are printed and written as JSON.
#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    report: &'a ChaosReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    swaps: Option<&'a SwapChaos>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<&'a GroupChaos>,
}

/// Makes the plan.
///
/// # Errors
/// Whatever the network options refuse.
pub fn plan(options: &ChaosOptions) -> Result<ChaosPlan, ClusterError> {
    let net = &options.network;
    let graph = topology::load(net)?.graph;
    let backend = Backend::named(&net.backend)?;
    if backend == Backend::Lnd {
        let text = "chaos requires --backend ledger or --backend ldk";
        return Err(ClusterError::Usage(text.to_owned()));
    }
    if graph.nodes.len() > MAX_AGENTS {
        let text = format!(
            "chaos puts a proxy between every pair of agents and supports at most {MAX_AGENTS}, \
             not {}; select a subgraph with --nodes",
            graph.nodes.len()
        );
        return Err(ClusterError::Usage(text));
    }
    plan_on(options, graph, backend)
}

fn plan_on(
    options: &ChaosOptions,
    graph: Graph,
    backend: Backend,
) -> Result<ChaosPlan, ClusterError> {
    let net = &options.network;
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let duration_ms = (options.minutes * 60_000.0) as u64;
    let demand = DemandOptions {
        pattern: if graph.nodes.len() < 3 { Pattern::Uniform } else { Pattern::Drift },
        dag_share: 0.0,
        load: 1.0,
        payments_per_second: PAYMENTS_PER_SECOND,
        duration_ms,
        seed: net.seed,
    };
    let payments = schedule(&graph, &demand, &Amounts::Fitted).map_err(ClusterError::Usage)?;
    let first_msat = net.balances.draw(&graph, net.seed);
    let directory = agents_directory(&options.out);
    let (seed, epoch_ms) = (net.seed, net.epoch_ms(graph.nodes.len()));
    let market = net.market();
    Ok(ChaosPlan {
        graph,
        backend,
        seed,
        epoch_ms,
        market,
        duration_ms,
        first_msat,
        payments,
        directory,
    })
}

/// Runs chaos and prints the summary.
///
/// # Errors
/// Anything that fails, and a cluster that is not clean afterwards.
pub(super) async fn run(
    options: &ChaosOptions,
    group: Option<Overrides>,
) -> Result<(), ClusterError> {
    let (plan, members) = match group {
        Some(overrides) => {
            let GroupNetwork { graph, first_msat, members } =
                topology::for_group(&options.network, overrides)?;
            (ChaosPlan { first_msat, ..plan_on(options, graph, Backend::Ldk)? }, Some(members))
        }
        None => (plan(options)?, None),
    };
    let starter: Arc<dyn Starter> = Arc::new(ProcessStarter::this_executable()?);
    let progress = Progress::standard();
    let report = if let Some(members) = members {
        let report = chaos_of_group(&plan, &members, &starter, &progress).await;
        report.map(|(it, group)| (it, None, Some(group)))
    } else if plan.backend == Backend::Ldk {
        chaos_over_ldk(&plan, &starter, &progress).await.map(|(it, swaps)| (it, Some(swaps), None))
    } else {
        chaos(&plan, &starter, &progress).await.map(|report| (report, None, None))
    };
    progress.finish();
    let (report, swaps, group) = report.map_err(|error| kept(error, &plan.directory))?;
    let written = Written { report: &report, swaps: swaps.as_ref(), group: group.as_ref() };
    let text = serde_json::to_string_pretty(&written)
        .map_err(|e| ClusterError::Failed(format!("cannot write the report: {e}")))?;
    let path = options.out.join(JSON_NAME);
    std::fs::write(&path, format!("{text}\n")).map_err(|e| ClusterError::io("write", &path, &e))?;
    if options.json {
        println!("{text}");
    } else {
        print!("{}{}", summary(&report), group.as_ref().map(group_lines).unwrap_or_default());
        if let Some(SwapChaos { figures, kills_on_open_swaps: kills }) = swaps {
            let SwapFigures { done, rolled_back, .. } = figures;
            println!("swaps       {done} done, {rolled_back} rolled back; {kills} kills hit one");
        }
    }
    if group.as_ref().is_some_and(|group| group.cycles_committed == 0) {
        eprintln!(
            "warning: no cycle committed, so this run tested neither settlement nor rebates; \
             raise --minutes, or --epoch-ms on a busy machine"
        );
    }
    if !report.is_clean() {
        let text =
            format!("audit failed after the faults ended:\n  {}", report.violations.join("\n  "));
        return Err(kept(ClusterError::Failed(text), &plan.directory));
    }
    if options.keep {
        eprintln!("agents' directories kept in {}", plan.directory.display());
        return Ok(());
    }
    std::fs::remove_dir_all(&plan.directory)
        .map_err(|e| ClusterError::io("remove", &plan.directory, &e))
}

/// The summary for people.
#[must_use]
pub fn summary(report: &ChaosReport) -> String {
    let faults = &report.faults;
    let settled = match report.settled_s {
        Some(seconds) => format!("clean {seconds:.1} s after the faults ended"),
        None => "NOT clean in time after the faults ended".to_owned(),
    };
    let peers = report.peers_in_partitions.map_or_else(String::new, |peers| {
        format!(" (worst agent {peers:.1} peers, normally {:.1})", report.peers_whole)
    });
    format!(
        "{nodes} nodes, {channels} channels, {minutes} minutes, seed {seed}\n\
         faults      {kills} kills, {pauses} pauses, {partitions} partitions{peers}\n\
         payments    {succeeded} of {payments} delivered meanwhile\n\
         afterwards  {settled}; pending HTLCs {locks}\n\
         audit       {equal} of {channels} channels equal at both ends, {checks} checks, \
         {violations} failed\n\
         lost        {lost} msat\n{legs}",
        nodes = report.nodes,
        channels = report.channels,
        minutes = report.minutes,
        seed = report.seed,
        kills = faults.kills,
        pauses = faults.pauses,
        partitions = faults.partitions,
        succeeded = report.succeeded,
        payments = report.payments,
        locks = report.open_locks,
        equal = report.channels_equal,
        checks = report.invariants_checked,
        violations = report.violations.len(),
        lost = report.lost_msat,
        legs = report.lightning.as_ref().map_or_else(String::new, legs),
    )
}

/// The lines that only chaos over Lightning has.
fn legs(chaos: &LegChaos) -> String {
    let Outcomes { cycles_committed, cycles_rolled_back, partial_cycles } = chaos.outcomes;
    format!(
        "legs        {hits} kills hit a leg that was held or in flight ({agents} agents, {nodes} \
         Lightning nodes), during {blocks} blocks\n\
         cycles      {cycles_committed} committed, {cycles_rolled_back} rolled back, \
         {partial_cycles} partial\n\
         Lightning   {lost} channels lost, {unexplained} msat unexplained\n",
        hits = chaos.kills_on_open_legs,
        agents = chaos.agents_killed,
        nodes = chaos.nodes_killed,
        blocks = chaos.blocks,
        lost = chaos.channels_lost,
        unexplained = chaos.unexplained_msat,
    )
}

/// The lines that only chaos on a group has.
fn group_lines(chaos: &GroupChaos) -> String {
    let forgery = |(kind, count)| format!("            {count:>4} x {kind}\n");
    let forgeries: String = chaos.forgeries.iter().map(forgery).collect();
    format!(
        "group       {members} members; {in_flight} faults hit a circular payment in flight\n\
         leader      {on_leader} faults were aimed at it\n\
         dishonest   {dishonest} of the members, with {forged} forged messages\n{forgeries}\
         cycles      {committed} committed, {rolled_back} rolled back\n\
         rebates     {paid} sat paid, {unpaid} sat unpaid\n\
         costs       at most {cost} sat for a member, of a budget of {budget} sat\n",
        members = chaos.members,
        dishonest = chaos.dishonest_members,
        forged = chaos.forgeries.values().sum::<u64>(),
        in_flight = chaos.faults_in_flight,
        on_leader = chaos.faults_on_leader,
        committed = chaos.cycles_committed,
        rolled_back = chaos.cycles_rolled_back,
        paid = chaos.rebalancing.rebates_paid_msat / 1_000,
        unpaid = chaos.rebalancing.rebates_unpaid_msat / 1_000,
        cost = chaos.highest_cost_msat / 1_000,
        budget = chaos.budget_msat / 1_000,
    )
}
