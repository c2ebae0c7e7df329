//! `sim-cluster chaos`: injects faults into real processes, and prints a summary. With `--days` it
//! runs a *soak* test, which lasts for many simulated days and audits each of them.
//!
//! If the final audit fails, the exit code is 1 and the agents' directories are kept.

use super::options::{ChaosOptions, NetworkOptions};
use super::run::{agents_directory, with_agents_directory};
use super::topology::{self, GroupNetwork, Overrides};
use crate::balances::StartingBalances;
use crate::chaos::soak::{self, Clock, SoakSummary};
use crate::chaos::{ChaosPlan, ChaosReport, GroupChaos, GroupPlan, run_group};
use crate::demand::{Amounts, DemandOptions, Pattern, schedule};
use crate::error::ClusterError;
use crate::group::Goal;
use crate::launch::{ProcessStarter, Starter};
use crate::report::number;
use crate::run::Progress;
use debal_plan::topology::Graph;
use serde::Serialize;
use std::sync::Arc;

/// The rate of payments during the faults.
const PAYMENTS_PER_SECOND: f64 = 4.0;
/// The default length of an epoch in a soak, per node. Each simulated day takes several epochs, so
/// epochs are as short as a busy machine allows.
const SOAK_EPOCH_PER_NODE_MS: u64 = 400;
const JSON_NAME: &str = "chaos.json";

/// The figures that are printed and written as JSON.
#[derive(Serialize)]
struct JsonReport<'a> {
    #[serde(flatten)]
    report: &'a ChaosReport,
    group: &'a GroupChaos,
}

/// The plan of a run on `graph`, with customers' payments for its whole duration.
fn plan_with_payments(options: &ChaosOptions, graph: Graph) -> Result<ChaosPlan, ClusterError> {
    let net = &options.network;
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
    let seed = net.seed;
    let epoch_ms = net.epoch_ms(graph.nodes.len());
    Ok(ChaosPlan { graph, seed, epoch_ms, duration_ms, first_msat, payments, directory })
}

/// The options of `chaos`.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupOptions {
    pub(super) overrides: Overrides,
    pub(super) goal: Goal,
    pub(super) days: Option<u32>,
    pub(super) two_rings: bool,
}

/// The plan of a run on a group, and its members.
fn group_plan(
    options: &ChaosOptions,
    group: GroupOptions,
) -> Result<(ChaosPlan, Vec<usize>), ClusterError> {
    let net = &options.network;
    if group.days.is_none() {
        let GroupNetwork { graph, first_msat, members } =
            topology::for_group(net, group.overrides)?;
        return Ok((ChaosPlan { first_msat, ..plan_with_payments(options, graph)? }, members));
    }

    let GroupNetwork { graph, first_msat, members } = soak_network(net, group.overrides)?;
    let plan = ChaosPlan {
        seed: net.seed,
        epoch_ms: net.epoch_ms.unwrap_or(SOAK_EPOCH_PER_NODE_MS * graph.nodes.len() as u64),
        // A soak makes each day's payments and faults itself.
        duration_ms: 0,
        payments: Vec::new(),
        first_msat,
        directory: agents_directory(&options.out),
        graph,
    };
    Ok((plan, members))
}

/// The network that the options describe, or a ring if they describe none. In both cases, one node
/// without an agent is added.
fn soak_network(net: &NetworkOptions, overrides: Overrides) -> Result<GroupNetwork, ClusterError> {
    let is_described = net.topology.is_some() || net.nodes.is_some() || overrides.members.is_some();
    let mut network = if is_described {
        topology::for_group(net, overrides)?
    } else {
        let graph = soak::network::ring(net.seed);
        let balances = if overrides.balances { net.balances } else { StartingBalances::Half };
        let first_msat = balances.draw(&graph, net.seed);
        GroupNetwork { first_msat, members: (0..graph.nodes.len()).collect(), graph }
    };
    if network.members.len() < soak::MIN_MEMBERS {
        let text = format!(
            "--days needs {} members, so that one can leave; pass --members",
            soak::MIN_MEMBERS
        );
        return Err(ClusterError::Usage(text));
    }

    let GroupNetwork { graph, first_msat, members } = &mut network;
    soak::network::add_non_member(graph, first_msat, members, net.seed);
    Ok(network)
}

/// Runs chaos and prints the summary. Fails unless the final audit is clean.
pub(super) async fn run(options: &ChaosOptions, group: GroupOptions) -> Result<(), ClusterError> {
    let days = group.days;
    // A soak needs a clock that can jump, so this executes the command again under libfaketime.
    let clock = days.map(|_| Clock::preload(&options.out)).transpose()?;
    let (plan, members) = group_plan(options, group)?;
    let starter: Arc<dyn Starter> = Arc::new(ProcessStarter::this_executable()?);
    let progress = Progress::stderr();

    let GroupOptions { goal, two_rings, .. } = group;
    let lists = two_rings.then(|| soak::network::two_rings(plan.seed));
    let group = GroupPlan { chaos: &plan, members: &members, goal, lists: lists.as_ref() };
    let report = match days.zip(clock) {
        Some((days, clock)) => soak::run(group, days, clock, &starter, &progress).await,
        None => run_group(group, &starter, &progress).await,
    };
    progress.finish();
    let (report, group) = report.map_err(|error| with_agents_directory(error, &plan.directory))?;

    let json_report = JsonReport { report: &report, group: &group };
    let text = serde_json::to_string_pretty(&json_report)
        .map_err(|e| ClusterError::Failed(format!("cannot write the report: {e}")))?;
    let path = options.out.join(JSON_NAME);
    std::fs::write(&path, format!("{text}\n")).map_err(|e| ClusterError::io("write", &path, &e))?;

    if options.json {
        println!("{text}");
    } else {
        print!("{}{}", summary(&report), group_lines(&group));
    }

    if group.cycles_committed == 0 {
        let length = if days.is_some() { "--days" } else { "--minutes" };
        eprintln!(
            "warning: no cycle committed, so this run tested neither settlement nor rebates; \
             raise {length}, or --epoch-ms on a busy machine"
        );
    }
    if !report.is_clean() {
        let text =
            format!("audit failed after the faults ended:\n  {}", report.violations.join("\n  "));
        return Err(with_agents_directory(ClusterError::Failed(text), &plan.directory));
    }

    if options.keep {
        eprintln!("agents' directories kept in {}", plan.directory.display());
        return Ok(());
    }
    std::fs::remove_dir_all(&plan.directory)
        .map_err(|e| ClusterError::io("remove", &plan.directory, &e))
}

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
         lost        {lost} msat\n",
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
    )
}

fn group_lines(chaos: &GroupChaos) -> String {
    if let Some(soak) = &chaos.soak {
        return soak_lines(chaos, soak);
    }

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

/// The lines of a run with `--days`.
fn soak_lines(chaos: &GroupChaos, soak: &SoakSummary) -> String {
    let fault = |(name, count)| format!("{count} {name}");
    let faults: Vec<String> = soak.operator_faults.iter().map(fault).collect();
    let cycles: Vec<String> = soak.cycles_by_group.iter().map(ToString::to_string).collect();
    format!(
        "group       {members} members with the goal {goal}, for {days} days\n\
         operators   {faults}\n\
         rebalances  cycles {cycles}, with loans {loans}; own payments {own}\n\
         shortages   removed on {removed} of the {shortages} days that had a removable one\n\
         rest        {rested} of {quiet} days without traffic or shortage moved nothing\n\
         rebates     {paid} sat paid, {unpaid} sat unpaid\n\
         costs       at most {cost} sat for a member in a day\n",
        members = chaos.members,
        goal = chaos.goal.name(),
        days = soak.days,
        faults = if faults.is_empty() { "no faults".to_owned() } else { faults.join(", ") },
        cycles = cycles.join(" + "),
        loans = soak.coverage.cycles_with_loans,
        own = soak.coverage.own_payments,
        removed = soak.coverage.shortages_removed,
        shortages = soak.coverage.days_with_shortage,
        rested = soak.coverage.days_at_rest,
        quiet = soak.coverage.quiet_days,
        paid = number(chaos.rebalancing.rebates_paid_msat / 1_000),
        unpaid = number(chaos.rebalancing.rebates_unpaid_msat / 1_000),
        cost = number(chaos.highest_cost_msat / 1_000),
    )
}
