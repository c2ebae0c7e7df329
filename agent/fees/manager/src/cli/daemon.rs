//! `debal fees daemon`: runs a pass at each interval, and reloads the rule file before each.
//!
//! Between passes it records failed forwards and serves metrics. If the rule file becomes invalid,
//! that is reported and the previous rules stay. The daemon outlasts an outage of the node, and a
//! signal never ends it in the middle of an update.

use crate::cli::Output;
use crate::cli::access::{breaker, connect, connect_for, history, manage, now_s};
use crate::cli::args::{Common, DialectName, NodeOptions};
use crate::cli::evaluate::passed_over;
use crate::cli::failure::Failure;
use crate::cli::live::{RuleFile, block_on, rule_file};
use crate::cli::metrics::{bind, serve};
use crate::cli::show;
use crate::{
    AutoRollback, FIRST_PAUSE, FeeManager, FeeMetrics, FeeNode, Listener, ManagerError, Pace,
    listen,
};
use debal_fees::Rules;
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
    end: [Signal; 2],
    reload: Signal,
}

impl Signals {
    fn new() -> Result<Self, Failure> {
        let of = |kind| {
            let install_error = |error| {
                Failure::of(1, "failed", format!("cannot install signal handlers: {error}"))
            };
            signal(kind).map_err(install_error)
        };
        let end = [of(SignalKind::terminate())?, of(SignalKind::interrupt())?];
        Ok(Self { end, reload: of(SignalKind::hangup())? })
    }

    async fn next(&mut self) -> Request {
        let [terminate, interrupt] = &mut self.end;
        tokio::select! {
            _ = terminate.recv() => Request::Stop,
            _ = interrupt.recv() => Request::Stop,
            _ = self.reload.recv() => Request::Reload,
        }
    }
}

/// Runs passes until a signal arrives, or a single pass without an interval.
pub fn run(
    access: &NodeOptions,
    common: &Common,
    options: DaemonOptions<'_>,
    err: &mut dyn Write,
) -> Result<Output, Failure> {
    let file = rule_file(common, options.dialect)?;
    let (_lock, history) = history(&access.memory)?;
    let _manager = manage(&access.memory)?;
    block_on(async {
        let signals = Signals::new()?;
        let (node, mut warning) = match options.interval {
            Some(_) => connect_for(access, None).await?,
            None => connect(access).await?,
        };

        let breaker = breaker(access, &mut warning)?;
        let node = node.as_ref();
        warning += &unused_settings(&file.rules);
        let _ = err.write_all(warning.as_bytes());
        let mut manager = FeeManager::new(node, history, Pace::DAEMON).with_breaker(breaker);
        let stop = Arc::new(AtomicBool::new(false));
        manager.stop_on(Arc::clone(&stop));
        let metrics = FeeMetrics::default();

        let Some(interval) = options.interval else {
            let result = pass(&mut manager, node, &file, &metrics).await;
            let code = u8::from(result.is_err());
            let text = result.unwrap_or_else(|error| pass_failed(&error));
            return Ok(Output { text, notes: String::new(), code });
        };

        if let Some(text) = options.metrics {
            let (listener, message) = bind(text).await?;
            let _ = err.write_all(message.as_bytes());
            serve(listener, &metrics, interval);
        }

        let (sender, receiver) = tokio::sync::mpsc::channel(MAX_QUEUED_FAILURES);
        let failures = Listener::new(receiver);
        let mut daemon =
            RunningDaemon { manager, node, file, signals, stop, failures, metrics: &metrics, err };
        let subscription = async {
            listen(node, sender, FIRST_PAUSE).await;
            std::future::pending::<()>().await;
        };
        let sync_poll = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                node.poll_sync_status().await;
            }
        };

        tokio::select! {
            () = daemon.run_loop(common, options.dialect, interval) => {}
            () = subscription => {}
            () = sync_poll => {}
        }
        Ok(Output { text: "stopped\n".to_owned(), notes: String::new(), code: 0 })
    })
}

struct RunningDaemon<'a, 'e> {
    manager: FeeManager<'a>,
    node: &'a dyn FeeNode,
    file: RuleFile,
    signals: Signals,
    stop: Arc<AtomicBool>,
    failures: Listener,
    metrics: &'a FeeMetrics,
    err: &'e mut dyn Write,
}

impl RunningDaemon<'_, '_> {
    async fn run_loop(
        &mut self,
        common: &Common,
        dialect: Option<DialectName>,
        interval: Duration,
    ) {
        loop {
            let reload_requested = self.pass().await;
            self.store_failures(true);
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            if !reload_requested && !self.wait(Instant::now() + jittered(interval)).await {
                self.store_failures(true);
                return;
            }

            match rule_file(common, dialect) {
                Ok(reloaded) => {
                    if reloaded.digest != self.file.digest {
                        self.log(&format!("loaded the rules from {}\n", reloaded.rules.file()));
                        self.log(&unused_settings(&reloaded.rules));
                    }
                    self.file = reloaded;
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
        let _ = self.err.write_all(text.as_bytes());
    }

    /// Runs one pass. A signal takes effect after the current update. Returns whether a reload was
    /// requested.
    async fn pass(&mut self) -> bool {
        let mut reload_requested = false;
        let result = {
            let running = pass(&mut self.manager, self.node, &self.file, self.metrics);
            tokio::pin!(running);
            loop {
                tokio::select! {
                    result = &mut running => break result,
                    request = self.signals.next() => match request {
                        Request::Stop => self.stop.store(true, Ordering::Relaxed),
                        Request::Reload => reload_requested = true,
                    },
                }
            }
        };

        let line = match result {
            Ok(line) => {
                self.metrics.pass_done();
                line
            }
            Err(error) => {
                self.metrics.pass_failed(matches!(error, ManagerError::Node(_)));
                pass_failed(&error)
            }
        };
        self.log(&line);
        reload_requested
    }

    /// Waits for the next pass, and stores failed forwards meanwhile. Returns false on a stop
    /// signal.
    async fn wait(&mut self, next: Instant) -> bool {
        loop {
            let due = next.min(Instant::now() + POLL_INTERVAL);
            tokio::select! {
                () = tokio::time::sleep_until(due) => {
                    self.store_failures(false);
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
        let lines = self.failures.take(&mut self.manager, now_s(), is_end_of_pass);
        let lines = lines
            .unwrap_or_else(|error| vec![format!("failed forwards were not recorded: {error}")]);
        self.metrics.heard(&self.failures);
        for line in lines {
            self.log(&format!("{line}\n"));
        }
    }
}

fn unused_settings(rules: &Rules) -> String {
    let discounts = rules.impossible_discounts();
    discounts.iter().fold(passed_over(rules), |text, fault| format!("{text}{fault}\n"))
}

fn pass_failed(error: &ManagerError) -> String {
    format!("pass failed: {error}\n")
}

/// Runs one pass, and returns its lines for the log.
async fn pass(
    manager: &mut FeeManager<'_>,
    node: &dyn FeeNode,
    file: &RuleFile,
    metrics: &FeeMetrics,
) -> Result<String, ManagerError> {
    let now_s = now_s();
    let needs = file.rules.needs();
    let mut reading =
        manager.read(&file.rules, &file.digest, needs, AutoRollback::On, now_s).await?;
    let costs = debal_fees::learned::RefillCosts::new();
    let plan = manager.decide(&file.rules, &reading.state, &reading, &costs);
    let question = plan.learned().new_start_question();
    let pass = manager.execute(&file.rules, &mut reading, plan).await?;

    let reverted = pass.reverted().count();
    metrics.applied(&pass.applied, manager.budget_left(&pass.applied, now_s)?);
    metrics.rolled_back(reverted);

    let mut lines = show::summary_line(&pass.applied);
    for remark in pass.applied.remarks.iter().cloned().chain(node.remarks()).chain(question) {
        lines += &format!("{remark}\n");
    }
    if reverted > 0 {
        lines += &format!("{reverted} changes reverted\n");
    }
    if pass.rollbacks.len() > reverted {
        lines += &format!("{} changes could not be reverted\n", pass.rollbacks.len() - reverted);
    }
    pass.rollback_error.map_or(Ok(lines), Err)
}

/// The interval, up to a fifth longer or shorter, so that nodes do not gossip in step.
fn jittered(interval: Duration) -> Duration {
    let draw = getrandom::u32().map_or(0.5, |bits| f64::from(bits) / f64::from(u32::MAX));
    interval.mul_f64(0.8 + 0.4 * draw)
}
