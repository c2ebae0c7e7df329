//! `sim-cluster run`: from options to a plan, from a plan to a report.
//!
//! Whatever can be refused is refused before the first agent starts.

use super::added::{Network, members_of};
use super::options::{NetworkOptions, RunOptions};
use crate::balances::StartingBalances;
use crate::demand::{Amounts, DemandOptions, load_trace, schedule};
use crate::error::ClusterError;
use crate::launch::{Backend, ProcessStarter, Starter};
use crate::report::{self, SettingsReport, Shown};
use crate::run::group::ARM_NAMES;
use crate::run::{Page, Progress, RunPlan};
use crate::scenario::{GroupPlan, Scenario, economy};
use crate::topology::{self, Graph};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Most agents one machine is asked to run.
pub const MAX_AGENTS: usize = 100;
/// Pieces of a network looked at for one with a circle.
const TRIES: u64 = 64;

/// Loads, and if asked cuts, the network.
///
/// # Errors
/// A file that is refused, a piece that cannot be cut, a backend that cannot run a cluster.
pub fn network(options: &NetworkOptions) -> Result<Graph, ClusterError> {
    Backend::named(&options.backend)?;
    let whole = match &options.topology {
        Some(path) => topology::load(path)?,
        None => topology::embedded()?,
    };
    let graph = match options.nodes {
        Some(nodes) if nodes != whole.nodes.len() => {
            let refused = |e| ClusterError::Usage(format!("--nodes: {e}"));
            piece(&whole, nodes, options.seed).map_err(refused)?
        }
        _ => whole,
    };
    if graph.nodes.len() > MAX_AGENTS {
        let text = format!(
            "the topology has {} nodes and each becomes a process; select a subgraph with --nodes \
             N (at most {MAX_AGENTS})",
            graph.nodes.len()
        );
        return Err(ClusterError::Usage(text));
    }
    Ok(graph)
}

/// Cuts a piece by seed. One without a circle has nothing to rebalance: then other seeds that
/// follow from this one are tried, and the piece's source names the one that was taken.
fn piece(whole: &Graph, nodes: usize, seed: u64) -> Result<Graph, String> {
    let first = topology::cut(whole, nodes, seed)?;
    let has_circle = |piece: &Graph| {
        let pairs = piece.channels.iter().map(|channel| {
            let [one, other] = channel.ends;
            (one.min(other), one.max(other))
        });
        pairs.collect::<BTreeSet<_>>().len() >= nodes
    };
    if nodes < 3 || has_circle(&first) {
        return Ok(first);
    }
    let others = (1..=TRIES).map(|more| topology::cut(whole, nodes, seed.wrapping_add(more << 32)));
    Ok(others.flatten().find(has_circle).unwrap_or(first))
}

/// Makes the plan of a run and the settings its report quotes.
///
/// # Errors
/// Whatever [`network`] refuses, a refused trace, a demand that cannot be.
pub fn plan(options: &RunOptions) -> Result<(RunPlan, SettingsReport), ClusterError> {
    let graph = network(&options.network)?;
    if options.knowing_arm && Backend::named(&options.network.backend)? == Backend::Ledger {
        let text = "--knowing-arm: on the ledger, senders already use the summaries in every arm";
        return Err(ClusterError::Usage(text.to_owned()));
    }
    plan_on(options, graph)
}

/// The same on a network that is there already.
///
/// # Errors
/// A refused trace, a demand that cannot be.
pub fn plan_on(
    options: &RunOptions,
    graph: Graph,
) -> Result<(RunPlan, SettingsReport), ClusterError> {
    let net = &options.network;
    let (amounts, amounts_name) = match &options.trace {
        Some(path) => (Amounts::Trace(load_trace(path)?), path.display().to_string()),
        None => (Amounts::Fitted, "fitted to published Lightning amounts".to_owned()),
    };
    let epoch_ms = net.epoch_ms(graph.nodes.len());
    let duration_ms = options.duration_ms(epoch_ms);
    let demand = DemandOptions {
        pattern: options.demand,
        dag_share: options.dag_share,
        load: options.load,
        payments_per_second: options.payments_per_second,
        duration_ms,
        seed: net.seed,
    };
    let payments = schedule(&graph, &demand, &amounts).map_err(ClusterError::Usage)?;
    let settings = SettingsReport {
        backend: net.backend.clone(),
        balances: net.balances,
        demand: options.demand,
        dag_share: options.dag_share,
        amounts: amounts_name,
        load: options.load,
        payments_per_second: options.payments_per_second,
        #[allow(clippy::cast_precision_loss)]
        duration_s: duration_ms as f64 / 1_000.0,
        attempts: options.attempts,
        plan_mode: net.plan_mode,
    };
    let first_msat = net.balances.draw(&graph, net.seed);
    let plan = RunPlan {
        graph,
        backend: Backend::named(&net.backend)?,
        seed: net.seed,
        epoch_ms,
        market: net.market(),
        duration_ms,
        attempts: options.attempts,
        first_msat,
        payments,
        learning: options.learning,
        swaps: !options.no_swaps,
        directory: agents_directory(&options.out),
    };
    Ok((plan, settings))
}

fn economy_plan(options: &RunOptions) -> Result<(RunPlan, SettingsReport), ClusterError> {
    let mut options = options.clone();
    options.network.balances = StartingBalances::Half;
    options.dag_share = 0.0;
    options.duration = options.duration.or(Some(economy::DURATION_S));
    let (mut plan, mut settings) = plan_on(&options, economy::graph())?;
    plan.payments = economy::payments(options.payments_per_second, plan.duration_ms, plan.seed)
        .map_err(ClusterError::Usage)?;
    economy::AMOUNTS_NAME.clone_into(&mut settings.amounts);
    Ok((plan, settings))
}

/// A directory for the agents of this run that no other run has.
pub fn agents_directory(out: &std::path::Path) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    out.join(format!("agents-{}", now.as_millis()))
}

/// Runs, reports, and removes the agents' directories unless asked to keep them.
///
/// # Errors
/// Whatever fails; the agents' directories then stay.
pub(super) async fn run(options: &RunOptions, network: Network) -> Result<(), ClusterError> {
    let started = Instant::now();
    let (mut plan, settings) =
        if network == Network::Economy { economy_plan(options)? } else { plan(options)? };
    plan.swaps = network == Network::Version1 { swaps: true };
    let group = match network {
        Network::Economy => {
            Some(GroupPlan { scenario: Scenario::Economy, members: economy::MEMBERS.collect() })
        }
        Network::Group { members } => {
            let members = members_of(&plan.graph, members, plan.seed)?;
            Some(GroupPlan { scenario: Scenario::Mainnet, members })
        }
        Network::Version1 { .. } => None,
    };
    let starter: Arc<dyn Starter> = Arc::new(ProcessStarter::this_executable()?);
    let page = if group.is_some() { Page::with_arms(&plan, &ARM_NAMES) } else { Page::new(&plan) };
    match super::browser::serve(&page).await {
        Ok(link) => eprintln!("watch it live: {link}"),
        Err(error) => eprintln!("warning: the dashboard is not available: {error}"),
    }
    let progress = Progress::standard().with_page(page.clone());
    progress.stage(&format!(
        "{} nodes, {} channels, {} payments per arm, seed {}",
        plan.graph.nodes.len(),
        plan.graph.channels.len(),
        plan.payments.len(),
        plan.seed
    ));
    let wall_s = || started.elapsed().as_secs_f64();
    let reports = async {
        if let Some(group) = group {
            let arms = crate::run::group::run(&plan, &group, &starter, &progress).await?;
            let (report, group) = report::group::of_arms(&plan, group, arms, settings, wall_s());
            return Ok((report, Some(group)));
        }
        let outcome = crate::v1::run::run(&plan, &starter, &progress).await?;
        let mut knowing = None;
        if options.knowing_arm {
            progress.finish();
            // The page has room for two arms.
            let progress = Progress::standard();
            let outcome = crate::v1::run::run_knowing(&plan, &starter, &progress).await;
            progress.finish();
            knowing = Some(outcome?);
        }
        Ok((report::build_with(&plan, &outcome, knowing.as_ref(), settings, wall_s()), None))
    };
    let reports = reports.await;
    progress.finish();
    let (report, group) = reports.map_err(|error| kept(error, &plan.directory))?;
    conclude(options, &plan, &page, Shown { report: &report, group: group.as_ref() }).await
}

/// Prints and writes the report, and fails if its audit did.
async fn conclude(
    options: &RunOptions,
    plan: &RunPlan,
    page: &Page,
    shown: Shown<'_>,
) -> Result<(), ClusterError> {
    let ([json, html], report) = (shown.write(&options.out)?, shown.report);
    if options.json {
        print!("{}", shown.json()?);
    } else {
        println!("{}", shown.table());
        println!("\n{} (HTML), {} (JSON)", html.display(), json.display());
    }
    let lost_msat = report.audit.lost_msat;
    page.finish(&format!("finished, {lost_msat} msat lost; see {}", html.display())).await;
    let sound =
        report.audit.lost_msat == 0 && report.audit.violations == 0 && report.audit.open_locks == 0;
    if !sound {
        let text = format!(
            "the audit found {} msat lost, {} pending HTLCs, {} failed checks:\n  {}",
            report.audit.lost_msat,
            report.audit.open_locks,
            report.audit.violations,
            report.audit.findings.join("\n  ")
        );
        return Err(kept(ClusterError::Failed(text), &plan.directory));
    }
    if options.keep {
        eprintln!("agents' directories kept in {}", plan.directory.display());
        return Ok(());
    }
    std::fs::remove_dir_all(&plan.directory)
        .map_err(|e| ClusterError::io("remove", &plan.directory, &e))
}

/// Says where the directories of a failed run are.
pub fn kept(error: ClusterError, directory: &std::path::Path) -> ClusterError {
    match error {
        ClusterError::Failed(text) if directory.exists() => {
            ClusterError::Failed(format!("{text}\nagents' directories: {}", directory.display()))
        }
        other => other,
    }
}
