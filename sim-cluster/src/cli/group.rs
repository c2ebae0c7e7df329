//! Runs one seed of `sim-cluster run` or `up`: serves the live page and the control socket, runs
//! the experiment, handles Ctrl-C, and writes the report.

use super::experiment::{GroupCommand, Prepared, Purpose};
use super::remote::ControlSocket;
use super::run::{announce, conclude, publish, with_agents_directory};
use super::{Interrupts, browser, interrupted, series, welcome};
use crate::error::ClusterError;
use crate::launch::Backend;
use crate::report::{self, Report};
use crate::results::Provenance;
use crate::run::experiment::{self, ArmError, ArmFailure, Controls};
use crate::run::{Page, Progress};
use debal_web::LoginLinks;
use std::time::Instant;

pub(super) async fn run(command: &GroupCommand) -> Result<(), ClusterError> {
    if let Purpose::Run(options) = &command.purpose {
        return series::run(command, options).await;
    }

    let mut interrupts = Interrupts::listen()?;
    let prepared = command.prepare()?;
    let origin = Provenance::of_this_process(&command.input_files(&prepared))?;
    run_once(command, prepared, &origin, &mut interrupts).await.map(drop)
}

/// Runs the arms of one seed, and writes their report.
pub(super) async fn run_once(
    command: &GroupCommand,
    Prepared { plan, settings, experiment, warnings }: Prepared,
    origin: &Provenance,
    interrupts: &mut Interrupts,
) -> Result<Report, ClusterError> {
    let started = Instant::now();
    warnings.iter().for_each(|warning| super::warn(warning));
    if plan.backend == Backend::Lnd {
        debal_nodes::lnd::programs().map_err(|error| ClusterError::Usage(error.0))?;
    }

    let controls = Controls::default();
    let page = Page::of_group(&plan, &experiment, controls.faults.clone());
    let login_links = browser::serve(&page).await;

    // An interactive cluster (`up`) needs its control socket. Any other run continues without one,
    // after a warning.
    let served =
        ControlSocket::serve(&command.run.out, controls.faults.clone(), login_links.clone()).await;
    let _socket = match served {
        Err(error) if experiment.is_interactive => return Err(error),
        served => served.inspect_err(|error| {
            eprintln!("warning: `sim-cluster fault` cannot reach this run: {error}")
        }),
    };
    login_links.as_ref().inspect(|login_links| browser::open(login_links, &command.run));

    let progress = Progress::stderr().with_page(page.clone());
    if !experiment.is_endless {
        announce(&plan, &progress);
    }
    if command.demonstrates_rollback() {
        progress.notice(
            "One hop of a cycle will fail on purpose, to show a rollback (see --no-fault).",
        );
    }

    let aborted = wait_for_abort(command, &controls, login_links.as_ref(), &progress, interrupts);
    let results = tokio::select! {
        results = experiment::run(&plan, &experiment, &controls, &progress) => results,
        () = aborted => Err(interrupted()),
    };
    progress.finish();

    let mut results = results?;
    let failure = match results.failure.take() {
        Some(ArmFailure { error: ArmError::Cluster(usage @ ClusterError::Usage(_)), .. }) => {
            return Err(usage);
        }
        failure => failure,
    };

    let wall_s = started.elapsed().as_secs_f64();
    let mut report =
        report::group::of_results(&experiment, results, failure.as_ref(), settings, wall_s);
    report.provenance = Some(origin.clone());

    match failure {
        None | Some(ArmFailure { error: ArmError::Stopped, .. }) => {
            conclude(&command.run, &plan, &page, &report).await.map(|()| report)
        }
        Some(failure) => {
            publish(&command.run, &page, &report).await?;
            Err(with_agents_directory(ClusterError::Failed(failure.to_string()), &plan.directory))
        }
    }
}

/// Returns when the user aborts the run, in which case no report is written. Normally the first
/// Ctrl-C aborts. Once an interactive group runs, the first only ends its payments, the second
/// skips the audit, and the third aborts.
async fn wait_for_abort(
    command: &GroupCommand,
    controls: &Controls,
    login_links: Option<&LoginLinks>,
    progress: &Progress,
    interrupts: &mut Interrupts,
) {
    // The access information is published once an interactive group is running.
    let mut access_info = controls.access_info.subscribe();
    tokio::select! {
        () = interrupts.next() => return,
        _ = access_info.changed() => {}
    }

    if let Some(access_info) = &*access_info.borrow() {
        let link = login_links.and_then(|login_links| login_links.link(None).ok());
        let text = welcome::text(access_info, link.as_deref(), &command.run.out);
        progress
            .suspend(|| if command.run.json { eprintln!("{text}") } else { println!("{text}") });
    }

    interrupts.next().await;
    progress.notice(
        "Stopping. The audit waits for pending payments and cycles; press Ctrl-C again to skip it.",
    );
    controls.stop.send_replace(true);

    interrupts.next().await;
    controls.skip_audit.notify_one();

    interrupts.next().await;
}
