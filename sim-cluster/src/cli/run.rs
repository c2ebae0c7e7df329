//! The first and last steps of `sim-cluster run`: builds the plan from the options, and publishes
//! the report. Invalid options are refused before the first agent starts.

use super::options::RunOptions;
use super::welcome;
use super::workload::{Workload, WorkloadBuilder};
use crate::error::ClusterError;
use crate::launch::Backend;
use crate::report::{Report, SettingsReport, certificates};
use crate::run::{Page, Progress, RunPlan};
use debal_plan::topology::Graph;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

/// Plans a run on a network. Fails if the trace is invalid, or no payments can be generated.
pub(crate) fn plan_on(
    options: &RunOptions,
    graph: Graph,
) -> Result<(RunPlan, SettingsReport), ClusterError> {
    let net = &options.network;
    let epoch_ms = net.epoch_ms(graph.nodes.len());
    let Workload { payments, duration_ms, payments_per_second, source } =
        WorkloadBuilder::new(options, options.workload, &graph)
            .build(|warning| super::warn(&warning))?;

    let settings = SettingsReport {
        backend: net.backend.clone(),
        balances: net.balances,
        demand: options.demand,
        dag_share: options.dag_share,
        amounts: source,
        load: options.load,
        payments_per_second,
        duration_s: duration_ms as f64 / 1_000.0,
        attempts: 1,
        experiment: None,
    };
    let first_msat = net.balances.draw(&graph, net.seed);
    let plan = RunPlan {
        graph,
        backend: Backend::named(&net.backend)?,
        seed: net.seed,
        epoch_ms,
        duration_ms,
        first_msat,
        payments,
        directory: agents_directory(&options.out),
    };
    Ok((plan, settings))
}

/// A new directory name for the agents of this run.
pub(crate) fn agents_directory(out: &std::path::Path) -> PathBuf {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    out.join(format!("agents-{}", now.as_millis()))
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
    report: &Report,
) -> Result<(), ClusterError> {
    let [json, html] = report.write(&options.out)?;
    let newest_certificate = certificates::save(report, &options.out)?;
    if options.is_part_of_series {
        eprintln!("seed {}: {}", report.seed, html.display());
    } else if options.json {
        print!("{}", report.json()?);
    } else {
        println!("{}", report.table());
        println!("\n{} (HTML), {} (JSON)", html.display(), json.display());
        if let Some(path) = newest_certificate {
            let program = welcome::program();
            let path = welcome::word(&path);
            println!("Check an election: {program} debal verify {path}");
        }
    }
    let state = match report.failure() {
        Some(_) => "ended early".to_owned(),
        None => format!("finished, {} msat lost", report.audit.lost_msat),
    };
    page.finish(&format!("{state}; see {}", html.display())).await;
    Ok(())
}

/// Publishes the report, and fails if its audit did.
pub(super) async fn conclude(
    options: &RunOptions,
    plan: &RunPlan,
    page: &Page,
    report: &Report,
) -> Result<(), ClusterError> {
    publish(options, page, report).await?;
    let is_clean =
        report.audit.lost_msat == 0 && report.audit.violations == 0 && report.audit.open_locks == 0;
    if !is_clean {
        let text = format!(
            "the audit found {} msat lost, {} pending HTLCs, {} failed checks:\n  {}",
            report.audit.lost_msat,
            report.audit.open_locks,
            report.audit.violations,
            report.audit.findings.join("\n  ")
        );
        return Err(with_agents_directory(ClusterError::Failed(text), &plan.directory));
    }
    if options.keep {
        eprintln!("agents' directories kept in {}", plan.directory.display());
        return Ok(());
    }
    std::fs::remove_dir_all(&plan.directory)
        .map_err(|e| ClusterError::io("remove", &plan.directory, &e))
}

/// Adds the location of the agents' directories to the error of a failed run.
pub fn with_agents_directory(error: ClusterError, directory: &std::path::Path) -> ClusterError {
    match error {
        ClusterError::Failed(text) if directory.exists() => {
            ClusterError::Failed(format!("{text}\nagents' directories: {}", directory.display()))
        }
        other => other,
    }
}
