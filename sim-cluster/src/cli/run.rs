//! `sim-cluster run`: from options to a plan, from a plan to a report.
//!
//! Whatever can be refused is refused before the first agent starts.

use super::options::RunOptions;
use super::workload::{Workload, WorkloadBuilder, WorkloadOptions};
use super::{browser, topology};
use crate::error::ClusterError;
use crate::launch::{Backend, ProcessStarter, Starter};
use crate::report::{self, SettingsReport, Shown};
use crate::run::{Page, Progress, RunPlan};
use crate::topology::Graph;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Makes the plan of a run and the settings its report quotes.
///
/// # Errors
/// A refused topology or trace, a demand that cannot be.
pub fn plan(options: &RunOptions) -> Result<(RunPlan, SettingsReport), ClusterError> {
    load_and_plan(options, WorkloadOptions::default())
}

fn load_and_plan(
    options: &RunOptions,
    workload: WorkloadOptions,
) -> Result<(RunPlan, SettingsReport), ClusterError> {
    let graph = topology::load(&options.network)?.graph;
    if options.knowing_arm && Backend::named(&options.network.backend)? == Backend::Ledger {
        let text = "--knowing-arm: on the ledger, senders already use the summaries in every arm";
        return Err(ClusterError::Usage(text.to_owned()));
    }
    plan_with(options, workload, graph)
}

/// The same on a network that is there already.
///
/// # Errors
/// A refused trace, a demand that cannot be.
pub fn plan_on(
    options: &RunOptions,
    graph: Graph,
) -> Result<(RunPlan, SettingsReport), ClusterError> {
    plan_with(options, WorkloadOptions::default(), graph)
}

pub(super) fn plan_with(
    options: &RunOptions,
    workload: WorkloadOptions,
    graph: Graph,
) -> Result<(RunPlan, SettingsReport), ClusterError> {
    let net = &options.network;
    let epoch_ms = net.epoch_ms(graph.nodes.len());
    let Workload { payments, duration_ms, payments_per_second, source } =
        WorkloadBuilder::new(options, workload, &graph).build(|warning| super::warn(&warning))?;

    let settings = SettingsReport {
        backend: net.backend.clone(),
        balances: net.balances,
        demand: options.demand,
        dag_share: options.dag_share,
        amounts: source,
        load: options.load,
        payments_per_second,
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

/// A directory for the agents of this run that no other run has.
pub fn agents_directory(out: &std::path::Path) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    out.join(format!("agents-{}", now.as_millis()))
}

/// Runs a version 1 network, reports, and removes its directories unless asked to keep them.
///
/// # Errors
/// Whatever fails; the agents' directories then stay.
pub(super) async fn run(
    options: &RunOptions,
    workload: WorkloadOptions,
    swaps: bool,
) -> Result<(), ClusterError> {
    let started = Instant::now();
    let (plan, settings) = load_and_plan(options, workload)?;
    let plan = RunPlan { swaps, ..plan };
    let starter: Arc<dyn Starter> = Arc::new(ProcessStarter::this_executable()?);
    let page = Page::new(&plan);
    browser::serve(&page).await.inspect(browser::open);
    let progress = Progress::standard().with_page(page.clone());
    announce(&plan, &progress);
    let wall_s = || started.elapsed().as_secs_f64();
    let reports = async {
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
        Ok(report::build_with(&plan, &outcome, knowing.as_ref(), settings, wall_s()))
    };
    let reports = reports.await;
    progress.finish();
    let report = reports.map_err(|error| kept(error, &plan.directory))?;
    conclude(options, &plan, &page, Shown { report: &report, group: None }).await
}

pub(super) fn announce(plan: &RunPlan, progress: &Progress) {
    progress.stage(&format!(
        "{} nodes, {} channels, {} payments per arm in {} s, seed {}",
        plan.graph.nodes.len(),
        plan.graph.channels.len(),
        plan.payments.len(),
        plan.duration_ms.div_ceil(1_000),
        plan.seed
    ));
}

/// Prints and writes the report.
pub(super) async fn publish(
    options: &RunOptions,
    page: &Page,
    shown: Shown<'_>,
) -> Result<(), ClusterError> {
    let [json, html] = shown.write(&options.out)?;
    if options.json {
        print!("{}", shown.json()?);
    } else {
        println!("{}", shown.table());
        println!("\n{} (HTML), {} (JSON)", html.display(), json.display());
    }
    let state = match shown.group.and_then(|group| group.failure()) {
        Some(_) => "ended early".to_owned(),
        None => format!("finished, {} msat lost", shown.report.audit.lost_msat),
    };
    page.finish(&format!("{state}; see {}", html.display())).await;
    Ok(())
}

/// Publishes the report, and fails if its audit did.
pub(super) async fn conclude(
    options: &RunOptions,
    plan: &RunPlan,
    page: &Page,
    shown: Shown<'_>,
) -> Result<(), ClusterError> {
    publish(options, page, shown).await?;
    let report = shown.report;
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
