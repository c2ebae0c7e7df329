//! One arm: start, open, pay, drain, audit, stop.
//!
//! Rebalancing is switched on when payments start and off when they end, in the arm that has it.
//! Its payers also hear the members' summaries; nothing else distinguishes the arms.

use super::knowing::Told;
use super::rail::Rail;
use crate::control::{GossipTrace, Status};
use crate::error::ClusterError;
use crate::launch::{
    Agent, Backend, Cluster, Layout, NodeSpec, Settings, Starter, open_channels, prepare,
    prepare_beside,
};
use crate::run::{ArmOutcome, CycleOutcome, Live, Observer, Progress, RunPlan, Sample, Tally};
use crate::topology::Graph;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time for open locks to resolve after the last payment: the longest deadline ladder and its
/// recovery.
const SETTLE_LIMIT: Duration = Duration::from_secs(30);
/// Samples of the imbalance per arm, about.
const SAMPLES: u64 = 75;
/// Shortest pause between samples.
const SHORTEST_SAMPLE_MS: u64 = 100;

/// What an arm uses of DEBAL.
#[derive(Clone, Copy)]
struct Arm {
    /// Of its directory.
    name: &'static str,
    title: &'static str,
    knowing: bool,
    rebalancing: bool,
}

const OFF: Arm = Arm { name: "off", title: "rebalancing off", knowing: false, rebalancing: false };
const KNOWING: Arm = Arm { name: "know", title: "summaries only", knowing: true, ..OFF };
const ON: Arm = Arm { name: "on", title: "rebalancing on", knowing: true, rebalancing: true };

/// Runs one arm from nothing to nothing.
///
/// # Errors
/// The first thing that fails; agents are ended, their directories stay for reading.
pub async fn run_arm(
    plan: &RunPlan,
    rebalancing: bool,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<ArmOutcome, ClusterError> {
    run_as(plan, if rebalancing { ON } else { OFF }, starter, progress).await
}

/// Runs the arm between the two: payers hear the summaries, and nobody rebalances.
pub(crate) async fn run_knowing(
    plan: &RunPlan,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<ArmOutcome, ClusterError> {
    run_as(plan, KNOWING, starter, progress).await
}

async fn run_as(
    plan: &RunPlan,
    arm: Arm,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<ArmOutcome, ClusterError> {
    let Arm { name, title, rebalancing, .. } = arm;
    let count = plan.graph.nodes.len();
    let policy =
        if rebalancing { format!(", policy {}", plan.learning.policy) } else { String::new() };
    let (rail, graph) = rail(plan, name, progress).await?;
    progress.stage(&format!("{title}{policy}: starting {count} agents"));
    let settings = Settings {
        seed: plan.seed,
        epoch_ms: plan.epoch_ms,
        attempts: plan.attempts,
        genesis_unix_ms: Settings::genesis_after_start(count),
        learning: plan.learning,
        market: plan.market,
    };
    let specs = specs(&rail, &graph, &settings, plan.swaps, &plan.directory.join(name)).await?;
    let mut cluster = Cluster::start(specs, Arc::clone(starter)).await?;
    let agents = cluster.agents();
    progress.page().inspect(|page| page.begin(rebalancing, &agents));
    if matches!(rail, Rail::Ledger) {
        progress.stage(&format!("opening {} channels", graph.channels.len()));
        open_channels(&agents, &graph, &plan.first_msat).await?;
    }
    progress.stage("waiting for the first epoch");
    settings.genesis().await;
    let observer = Observer::start(&agents);
    let first = sample(&rail, &agents, 0).await?;
    switch(&agents, rebalancing).await?;
    let tally = Arc::new(Tally::default());
    let paying = async { Ok(rail.drive(&agents, &plan.payments, plan.attempts, &tally).await) };
    let (payments, mut samples) = tokio::try_join!(
        rail.mining(paying),
        watch(plan, (arm, &rail, &graph), &mut cluster, &observer, &tally, progress),
    )?;
    samples.insert(0, first);
    switch(&agents, false).await?;
    progress.stage("waiting for pending HTLCs, then auditing");
    let (audit, lightning) = rail.settle(&agents, &graph, SETTLE_LIMIT).await?;
    let observations = observer.finish().await;
    let statuses = statuses(&agents).await?;
    let at_ms = samples.last().map_or(0, |sample| sample.at_ms).max(plan.duration_ms);
    samples.push(Sample { at_ms, imbalance: rail.imbalance(&statuses).await? });
    let final_msat = rail.first_ends(&graph, &statuses).await?;
    let (mut counters, mut traces) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for agent in &agents {
        counters.push(agent.counters().await.map_err(|e| failed(agent, &e))?);
        traces.push(agent.gossip_trace().await.map_err(|e| failed(agent, &e))?);
    }
    if let Err(late) = cluster.stop().await {
        // Everything is measured and audited by now: worth saying, no reason to throw it away.
        progress.stage(&format!("warning: {late}"));
    }
    Ok(ArmOutcome {
        nodes: agents.iter().map(|agent| agent.node().to_owned()).collect(),
        payments,
        samples,
        final_msat,
        observations,
        counters,
        delivery_us: delivery_us(&traces),
        rss_bytes: statuses.iter().map(|status| status.rss_bytes).collect(),
        audit,
        lightning,
    })
}

/// Everything the agents need on disk.
async fn specs(
    rail: &Rail,
    graph: &Graph,
    settings: &Settings,
    swaps: bool,
    directory: &Path,
) -> Result<Vec<NodeSpec>, ClusterError> {
    let layout = Layout::direct(graph)?;
    match rail {
        Rail::Ledger => prepare(graph, settings, &layout, directory),
        Rail::Lightning { nodes, .. } => {
            let specs = prepare_beside(&**nodes, graph, settings, &layout, directory).await?;
            if swaps {
                specs.iter().try_for_each(super::swaps::allow)?;
            }
            Ok(specs)
        }
    }
}

/// What moves the money of this arm, and the graph with the channels' ids there.
async fn rail(
    plan: &RunPlan,
    name: &str,
    progress: &Progress,
) -> Result<(Rail, Graph), ClusterError> {
    if plan.backend == Backend::Ledger {
        return Ok((Rail::Ledger, plan.graph.clone()));
    }
    let (nodes, channels) = (plan.graph.nodes.len(), plan.graph.channels.len());
    progress.stage(&format!("starting {nodes} Lightning nodes, opening {channels} channels"));
    let directory = plan.directory.join(format!("{name}-lightning"));
    Rail::lightning(plan.backend, &plan.graph, &plan.first_msat, &directory).await
}

/// Samples, shows progress and looks after the processes until every payment has ended.
async fn watch(
    plan: &RunPlan,
    (arm, rail, graph): (Arm, &Rail, &Graph),
    cluster: &mut Cluster,
    observer: &Observer,
    tally: &Tally,
    progress: &Progress,
) -> Result<Vec<Sample>, ClusterError> {
    let start = Instant::now();
    let pause = Duration::from_millis((plan.duration_ms / SAMPLES).max(SHORTEST_SAMPLE_MS));
    let scheduled = u64::try_from(plan.payments.len()).unwrap_or(u64::MAX);
    let agents = cluster.agents();
    let alias = |node: &str| {
        let index = agents.iter().position(|agent| agent.node() == node)?;
        plan.graph.nodes.get(index).map(|node| node.alias.clone())
    };
    let (mut samples, mut told) = (Vec::new(), Told::default());
    loop {
        tokio::time::sleep(pause).await;
        cluster.check_alive()?;
        rail.check_alive()?;
        if arm.knowing {
            rail.inform(&agents, &mut told).await?;
        }
        let elapsed_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let sample = sample(rail, &agents, elapsed_ms).await?;
        samples.push(sample);
        let (payments, succeeded) = tally.read();
        let (newest, cycles) = observer.read(|seen| {
            let newest = seen.newest_leader().map(|(epoch, node)| (epoch, node.to_owned()));
            (newest, seen.cycles_with(CycleOutcome::Committed).count())
        });
        let live = Live {
            arm: arm.title.to_owned(),
            elapsed_ms: elapsed_ms.min(plan.duration_ms),
            total_ms: plan.duration_ms,
            epoch: newest.as_ref().map(|(epoch, _)| *epoch),
            leader: newest.and_then(|(_, node)| alias(&node)),
            cycles: u64::try_from(cycles).unwrap_or(u64::MAX),
            payments,
            succeeded,
            imbalance: sample.imbalance,
        };
        progress.show(&live);
        if let Some(page) = progress.page() {
            let first_msat = rail.first_ends(graph, &ledger_statuses(rail, &agents).await?).await?;
            observer.read(|seen| page.show(&live, &first_msat, seen));
        }
        if elapsed_ms >= plan.duration_ms && payments >= scheduled {
            return Ok(samples);
        }
    }
}

/// All agents run on one machine, so their clocks are one.
fn delivery_us(traces: &[GossipTrace]) -> Vec<u64> {
    let published: HashMap<&str, u64> =
        traces.iter().flat_map(|t| &t.published).map(|(id, at)| (id.as_str(), *at)).collect();
    let received = traces.iter().flat_map(|trace| &trace.received);
    received.filter_map(|(id, at)| Some(at.saturating_sub(*published.get(id.as_str())?))).collect()
}

fn failed(agent: &Agent, error: &crate::control::ControlError) -> ClusterError {
    ClusterError::Failed(format!("agent {}: {error}", agent.index()))
}

async fn switch(agents: &[Arc<Agent>], enabled: bool) -> Result<(), ClusterError> {
    for agent in agents {
        agent.set_rebalancing(enabled).await.map_err(|e| failed(agent, &e))?;
    }
    Ok(())
}

async fn statuses(agents: &[Arc<Agent>]) -> Result<Vec<Status>, ClusterError> {
    let mut statuses = Vec::with_capacity(agents.len());
    for agent in agents {
        statuses.push(agent.status().await.map_err(|e| failed(agent, &e))?);
    }
    Ok(statuses)
}

async fn sample(rail: &Rail, agents: &[Arc<Agent>], at_ms: u64) -> Result<Sample, ClusterError> {
    Ok(Sample { at_ms, imbalance: rail.imbalance(&ledger_statuses(rail, agents).await?).await? })
}

/// Lightning nodes are asked for their balances themselves: their agents need not be.
async fn ledger_statuses(rail: &Rail, agents: &[Arc<Agent>]) -> Result<Vec<Status>, ClusterError> {
    match rail {
        Rail::Ledger => statuses(agents).await,
        Rail::Lightning { .. } => Ok(Vec::new()),
    }
}
