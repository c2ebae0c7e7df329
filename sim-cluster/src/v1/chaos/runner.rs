//! Runs the schedule of faults against a cluster under load, heals it, and audits it.
//!
//! An agent that ends by itself is a failure, not a fault of ours.

use super::schedule::{Fault, Kind, draw};
use crate::chaos::report::{Measured, Struck, mean, report};
use crate::chaos::{ChaosPlan, ChaosReport, Link, Proxies};
use crate::error::ClusterError;
use crate::launch::{
    Agent, Backend, Cluster, Layout, Learning, Settings, Signal, Starter, open_channels, prepare,
};
use crate::run::{Progress, Tally, drive, settle};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time after healing in which every lock must be gone (the contract of `chaos`).
const HEAL_LIMIT: Duration = Duration::from_secs(30);

/// Runs chaos from nothing to nothing.
///
/// # Errors
/// Something that cannot be done at all; what is merely not clean is in the report.
pub async fn chaos(
    plan: &ChaosPlan,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<ChaosReport, ClusterError> {
    if plan.backend == Backend::Ldk {
        return super::legs::chaos(plan, starter, progress).await.map(|(report, _)| report);
    }
    let ports = Layout::direct(&plan.graph)?.ports;
    let count = plan.graph.nodes.len();
    let others = |from: usize| (0..count).filter(move |to| *to != from);
    let pairs = (0..count).flat_map(|from| others(from).map(move |to| (from, to)));
    let proxies = Proxies::open(pairs, &ports).await?;
    let known = &proxies;
    let through = |from| others(from).filter_map(move |to| Some((to, known.address(from, to)?)));
    let bootstrap = (0..count).map(|from| through(from).collect()).collect();
    let layout = Layout { ports, bootstrap, loopback: false };
    let settings = settings(plan);
    progress.stage(&format!("starting {count} agents behind proxies"));
    let specs = prepare(&plan.graph, &settings, &layout, &plan.directory)?;
    let mut cluster = Cluster::start(specs, Arc::clone(starter)).await?;
    let agents = cluster.agents();
    open_channels(&agents, &plan.graph, &plan.first_msat).await?;
    for agent in &agents {
        let failed = |e| ClusterError::Failed(format!("agent {}: {e}", agent.index()));
        agent.set_rebalancing(true).await.map_err(failed)?;
    }
    let peers_whole = mean(&peer_counts(&agents).await).unwrap_or(0.0);
    let tally = Arc::new(Tally::default());
    let mut struck = Struck::default();
    let (payments, ()) = tokio::try_join!(
        async { Ok(drive(&agents, &plan.payments, 1, &tally).await) },
        strike(plan, &mut cluster, &proxies, &mut struck, progress),
    )?;
    progress.stage("faults ended; waiting for pending HTLCs, then auditing");
    let healed = Instant::now();
    for agent in &agents {
        // Only rebalancing that goes on could be in the way of settling; the audit judges.
        drop(agent.set_rebalancing(false).await);
    }
    let audit = settle(&agents, &plan.graph, HEAL_LIMIT).await?;
    let settled_s = audit.is_clean().then(|| healed.elapsed().as_secs_f64());
    cluster.check_alive()?;
    if let Err(late) = cluster.stop().await {
        progress.stage(&format!("warning: {late}"));
    }
    let succeeded = payments.iter().filter(|payment| payment.succeeded).count();
    let ratios = Measured { peers_whole, settled_s, succeeded, payments: payments.len() };
    Ok(report(plan, &struck, &ratios, audit))
}

/// What the agents are told.
pub(super) fn settings(plan: &ChaosPlan) -> Settings {
    Settings {
        seed: plan.seed,
        epoch_ms: plan.epoch_ms,
        attempts: 1,
        genesis_unix_ms: Settings::genesis_after_start(plan.graph.nodes.len()),
        learning: Learning::DEFAULT,
        market: plan.market,
    }
}

/// One moment of the schedule: a fault begins or ends.
struct Moment<'a> {
    at_ms: u64,
    begins: bool,
    fault: &'a Fault,
}

async fn strike(
    plan: &ChaosPlan,
    cluster: &mut Cluster,
    proxies: &Proxies,
    struck: &mut Struck,
    progress: &Progress,
) -> Result<(), ClusterError> {
    let faults = draw(plan.graph.nodes.len(), plan.duration_ms, plan.seed);
    let mut moments: Vec<Moment<'_>> = faults
        .iter()
        .flat_map(|fault| {
            let begin = Moment { at_ms: fault.at_ms, begins: true, fault };
            [begin, Moment { at_ms: fault.until_ms, begins: false, fault }]
        })
        .collect();
    // At one instant ends come first, so that a node is never struck twice.
    moments.sort_by_key(|moment| (moment.at_ms, moment.begins));
    let start = Instant::now();
    for moment in moments {
        tokio::time::sleep_until(start + Duration::from_millis(moment.at_ms)).await;
        cluster.check_alive()?;
        if moment.begins {
            progress.stage(&moment.fault.to_string());
            begin(cluster, proxies, moment.fault, struck)?;
        } else {
            end(cluster, proxies, moment.fault, struck).await?;
        }
    }
    proxies.heal();
    for index in 0..plan.graph.nodes.len() {
        cluster.wait_ready(index).await?;
    }
    Ok(())
}

fn begin(
    cluster: &mut Cluster,
    proxies: &Proxies,
    fault: &Fault,
    struck: &mut Struck,
) -> Result<(), ClusterError> {
    match &fault.kind {
        Kind::Kill { node } => {
            struck.counts.kills += 1;
            cluster.signal(*node, Signal::Kill)
        }
        Kind::Pause { node } => {
            struck.counts.pauses += 1;
            cluster.signal(*node, Signal::Pause)
        }
        Kind::Partition { group, hole } => {
            struck.counts.partitions += 1;
            proxies.split(group, if *hole { Link::Hole } else { Link::Cut });
            Ok(())
        }
    }
}

async fn end(
    cluster: &mut Cluster,
    proxies: &Proxies,
    fault: &Fault,
    struck: &mut Struck,
) -> Result<(), ClusterError> {
    match &fault.kind {
        Kind::Kill { node } => cluster.start_member(*node),
        Kind::Pause { node } => cluster.signal(*node, Signal::Resume),
        Kind::Partition { .. } => {
            struck.fewest_peers.extend(peer_counts(&cluster.agents()).await.into_iter().min());
            proxies.heal();
            Ok(())
        }
    }
}

/// Peers of every agent that answers at once; struck ones do not.
pub(super) async fn peer_counts(agents: &[Arc<Agent>]) -> Vec<u64> {
    const LIMIT: Duration = Duration::from_millis(100);
    let mut counts = Vec::new();
    for agent in agents {
        if let Ok(Ok(status)) = tokio::time::timeout(LIMIT, agent.status()).await {
            counts.push(status.peers);
        }
    }
    counts
}
