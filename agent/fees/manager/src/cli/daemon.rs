//! `debal fees daemon`: runs a pass at each interval, and reloads the rule file before each.
//!
//! Between passes it records failed forwards and serves metrics. If the rule file becomes invalid,
//! that is reported and the previous rules stay. The daemon outlasts an outage of the node, and a
//! signal never ends it in the middle of an update. If a DEBAL agent runs for the node, the daemon
//! hands each pass to it. Otherwise it runs the pass itself, with its own history database.

use crate::cli::access::{WriteLock, breaker, now_s, own_history};
use crate::cli::args::{Common, DialectName, NodeOptions};
use crate::cli::evaluate::ignored_entries;
use crate::cli::job::{Job, Report, Safeguards, Task, daemon_pass};
use crate::cli::live::block_on;
use crate::cli::metrics::{bind, serve};
use crate::cli::rule_file::{RuleFile, rule_file};
use crate::cli::{Connection, Host, Submitted, for_stream};
use crate::{Cycles, FIRST_PAUSE, FeeManager, FeeMetrics, FeeNode, Listener, Pace, listen};
use debal_fees::Rules;
use debal_text::{Failure, Output};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

/// The number of failed forwards that can be queued for the history. A full queue pauses the
/// stream.
const MAX_QUEUED_FAILURES: usize = 10_000;
/// The interval at which queued failures are stored, and an unsynced node is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The daemon's options.
#[derive(Debug, Clone, Copy)]
pub struct DaemonOptions<'a> {
    /// The interval between passes; `None` runs a single pass.
    pub interval: Option<Duration>,
    pub dialect: Option<DialectName>,
    /// The address at which metrics are served.
    pub metrics: Option<&'a str>,
}

/// The meaning of a signal.
enum Request {
    /// Stop after the current update.
    Stop,
    /// Reload the rule file, and run a pass now.
    Reload,
}

struct Signals {
    stop: [Signal; 2],
    reload: Signal,
}

impl Signals {
    fn new() -> Result<Self, Failure> {
        let install = |kind| {
            let install_error =
                |error| Failure::failed(format!("cannot install signal handlers: {error}"));
            signal(kind).map_err(install_error)
        };
        let stop = [install(SignalKind::terminate())?, install(SignalKind::interrupt())?];
        Ok(Self { stop, reload: install(SignalKind::hangup())? })
    }

    async fn next(&mut self) -> Request {
        let [terminate, interrupt] = &mut self.stop;
        tokio::select! {
            _ = terminate.recv() => Request::Stop,
            _ = interrupt.recv() => Request::Stop,
            _ = self.reload.recv() => Request::Reload,
        }
    }
}

/// Runs passes until a signal arrives, or a single pass without an interval.
pub fn run(
    host: &dyn Host,
    access: &NodeOptions,
    common: &Common,
    options: DaemonOptions<'_>,
    err: &mut dyn Write,
) -> Result<Output, Failure> {
    let file = rule_file(common, options.dialect)?;
    let mut job = Job::new(Task::DaemonPass, Some(&file), access, common);
    // A single pass waits for a node that is not synced. With an interval, `sync_poll` below tracks
    // that between passes instead.
    job.client.awaits_sync = options.interval.is_none();

    block_on(async {
        let signals = Signals::new()?;
        let Connection { node, mut warning } = host.connect(job.client).await?;
        breaker(access.circuitbreaker.as_deref(), &mut warning)?;
        warning += &unused_settings(&file.rules);
        let _ = err.write_all(warning.as_bytes());

        let node = node.as_ref();
        let stop = Arc::new(AtomicBool::new(false));
        let mut passes = Passes { host, node, access, job, file, stop, own: None };
        let Some(interval) = options.interval else {
            let failed = |failure| Output { code: 1, ..Output::text(pass_failed(&failure)) };
            let result = passes.run().await?;
            return Ok(result.map_or_else(failed, |report| report.output));
        };

        let metrics = FeeMetrics::default();
        if let Some(text) = options.metrics {
            let (listener, message) = bind(text).await?;
            let _ = err.write_all(message.as_bytes());
            serve(listener, &metrics, interval);
        }

        let (sender, receiver) = tokio::sync::mpsc::channel(MAX_QUEUED_FAILURES);
        let failures = Listener::new(receiver);
        let mut daemon = RunningDaemon { passes, signals, failures, metrics, err };

        let subscription = async {
            listen(node, &Cycles::NONE, sender, FIRST_PAUSE).await;
            std::future::pending::<()>().await;
        };
        let sync_poll = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                node.poll_sync_status().await;
            }
        };

        tokio::select! {
            ended = daemon.run_loop(common, options.dialect, interval) => ended?,
            () = subscription => {}
            () = sync_poll => {}
        }
        Ok(Output::text("stopped\n".to_owned()))
    })
}

/// The daemon's own history, which it holds while the node has no agent that it can reach.
struct OwnHistory<'a> {
    manager: FeeManager<'a>,
    _lock: WriteLock,
}

/// Runs each pass through the node's agent, or else on the daemon's own history.
struct Passes<'a> {
    host: &'a dyn Host,
    node: &'a dyn FeeNode,
    access: &'a NodeOptions,
    job: Job,
    file: RuleFile,
    stop: Arc<AtomicBool>,
    own: Option<OwnHistory<'a>>,
}

impl Passes<'_> {
    /// Runs one pass. The outer error ends the daemon, and the inner one only this pass.
    async fn run(&mut self) -> Result<Result<Report, Failure>, Failure> {
        let safeguards = match self.host.submit(&self.job, self.node).await {
            Ok(Submitted::NoAgent(safeguards)) => safeguards,
            Ok(Submitted::Done(report)) => {
                self.own = None;
                return Ok(Ok(report));
            }
            // `awaits_sync` is set only for a single pass, which fails like any other command.
            Err(failure) if self.job.client.awaits_sync => return Err(failure),
            Err(failure) => return Ok(Err(failure)),
        };

        let own = match &mut self.own {
            Some(own) => own,
            empty => {
                let (_lock, history) = own_history(&self.access.history_file.history)?;
                let breaker = breaker(self.access.circuitbreaker.as_deref(), &mut String::new())?;
                let manager = Safeguards::default().manager(self.node, history, Pace::DAEMON);
                empty.insert(OwnHistory { manager: manager.with_breaker(breaker), _lock })
            }
        };

        let stop = Arc::clone(&self.stop);
        let agent_stop_check = safeguards.stop.clone();
        own.manager.stop_when(Arc::new(move || {
            stop.load(Ordering::Relaxed) || agent_stop_check.as_ref().is_some_and(|check| check())
        }));
        Ok(daemon_pass(&mut own.manager, &mut self.file, &safeguards).await)
    }
}

struct RunningDaemon<'a, 'e> {
    passes: Passes<'a>,
    signals: Signals,
    failures: Listener,
    metrics: FeeMetrics,
    err: &'e mut dyn Write,
}

impl RunningDaemon<'_, '_> {
    async fn run_loop(
        &mut self,
        common: &Common,
        dialect: Option<DialectName>,
        interval: Duration,
    ) -> Result<(), Failure> {
        loop {
            let reload_requested = self.pass().await?;
            let is_end_of_pass = true;
            self.store_failures(is_end_of_pass);
            if self.passes.stop.load(Ordering::Relaxed) {
                return Ok(());
            }
            if !reload_requested && !self.wait(Instant::now() + jittered(interval)).await {
                self.store_failures(is_end_of_pass);
                return Ok(());
            }

            match rule_file(common, dialect) {
                Ok(reloaded) => {
                    if reloaded.digest != self.passes.file.digest {
                        self.log(&format!("loaded the rules from {}\n", reloaded.rules.file()));
                        self.log(&unused_settings(&reloaded.rules));
                    }
                    self.passes.job.rules = Some(reloaded.source.clone());
                    self.passes.file = reloaded;
                }
                Err(failure) => {
                    self.metrics.bad_rules();
                    self.log(&format!("keeping the previous rules: {}\n", failure.message));
                }
            }
        }
    }

    fn log(&mut self, text: &str) {
        // If the error stream is closed, there is nowhere to report that.
        let _ = self.err.write_all(for_stream(text.to_owned()).as_bytes());
    }

    /// Runs one pass. A signal takes effect after the current update. Returns whether a reload was
    /// requested.
    async fn pass(&mut self) -> Result<bool, Failure> {
        let mut reload_requested = false;
        let stop = Arc::clone(&self.passes.stop);
        let result = {
            let running = self.passes.run();
            tokio::pin!(running);
            loop {
                tokio::select! {
                    result = &mut running => break result?,
                    request = self.signals.next() => match request {
                        Request::Stop => stop.store(true, Ordering::Relaxed),
                        Request::Reload => reload_requested = true,
                    },
                }
            }
        };

        match result {
            Ok(Report { output, counts, reverted }) => {
                counts.iter().for_each(|counts| self.metrics.count(counts));
                self.metrics.rolled_back(reverted);
                let is_node_at_fault = false;
                match output.code {
                    0 => self.metrics.pass_done(),
                    _ => self.metrics.pass_failed(is_node_at_fault),
                }
                self.log(&output.text);
            }
            Err(failure) => {
                self.metrics.pass_failed(failure.kind == "node");
                self.log(&pass_failed(&failure));
            }
        }
        Ok(reload_requested)
    }

    /// Waits for the next pass, and stores failed forwards meanwhile. Returns false on a stop
    /// signal.
    async fn wait(&mut self, next: Instant) -> bool {
        loop {
            let due = next.min(Instant::now() + POLL_INTERVAL);
            tokio::select! {
                () = tokio::time::sleep_until(due) => {
                    let is_end_of_pass = false;
                    self.store_failures(is_end_of_pass);
                    if due >= next {
                        return true;
                    }
                }
                request = self.signals.next() => return matches!(request, Request::Reload),
            }
        }
    }

    /// Stores the queued failed forwards, and logs changes of the subscription.
    fn store_failures(&mut self, is_end_of_pass: bool) {
        let Some(own) = &mut self.passes.own else {
            // The daemon has no history open, usually because the agent runs the passes.
            self.failures.discard(now_s());
            return self.metrics.heard(&self.failures);
        };

        let lines = self.failures.take(&mut own.manager, now_s(), is_end_of_pass);
        let lines = lines
            .unwrap_or_else(|error| vec![format!("failed forwards were not recorded: {error}")]);
        self.metrics.heard(&self.failures);
        for line in lines {
            self.log(&format!("{line}\n"));
        }
    }
}

/// One warning line for each setting that the rules ignore, and for each inbound discount that they
/// cannot give.
fn unused_settings(rules: &Rules) -> String {
    let discounts = rules.impossible_discounts();
    discounts.iter().fold(ignored_entries(rules), |text, fault| format!("{text}{fault}\n"))
}

fn pass_failed(failure: &Failure) -> String {
    format!("pass failed: {}\n", failure.message)
}

/// The interval, up to a fifth longer or shorter, so that nodes do not gossip in step.
fn jittered(interval: Duration) -> Duration {
    let draw = getrandom::u32().map_or(0.5, |bits| f64::from(bits) / f64::from(u32::MAX));
    interval.mul_f64(0.8 + 0.4 * draw)
}
