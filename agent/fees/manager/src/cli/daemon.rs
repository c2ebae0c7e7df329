//! `daemon`: pass after pass, with a fresh look at the rule file each time.
//!
//! Beside the passes it listens to failed forwards and answers scrapes. A rule file that cannot be
//! read keeps the old rules and says so. It must never change a channel oftener than its pace,
//! never end because the node is away for a while, and never end in the middle of an update.

use crate::cli::Shown;
use crate::cli::access::{breaker, connect, connect_for, history, manage, now_s};
use crate::cli::args::{Common, DialectName, NodeOptions};
use crate::cli::evaluate::passed_over;
use crate::cli::failure::Failure;
use crate::cli::live::{RuleFile, block, rule_file};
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

/// Failed forwards on their way into the history; a full queue makes the stream wait.
const HEARD_MAX: usize = 10_000;
/// What was heard is written down this often.
const TAKE_EVERY: Duration = Duration::from_secs(5);

/// How the daemon runs.
#[derive(Debug, Clone, Copy)]
pub struct Daemon<'a> {
    /// Between two passes; one pass is made without it.
    pub every: Option<Duration>,
    /// Whose language the rule file is.
    pub dialect: Option<DialectName>,
    /// Where metrics are served.
    pub metrics: Option<&'a str>,
}

/// What a signal asks.
enum Asked {
    /// To end after what is under way.
    End,
    /// To read the rule file and make a pass, now.
    Reload,
}

struct Signals {
    end: [Signal; 2],
    reload: Signal,
}

impl Signals {
    fn new() -> Result<Self, Failure> {
        let of = |kind| {
            let named = |error| {
                Failure::of(1, "failed", format!("cannot install signal handlers: {error}"))
            };
            signal(kind).map_err(named)
        };
        let end = [of(SignalKind::terminate())?, of(SignalKind::interrupt())?];
        Ok(Self { end, reload: of(SignalKind::hangup())? })
    }

    async fn next(&mut self) -> Asked {
        let [terminate, interrupt] = &mut self.end;
        tokio::select! {
            _ = terminate.recv() => Asked::End,
            _ = interrupt.recv() => Asked::End,
            _ = self.reload.recv() => Asked::Reload,
        }
    }
}

/// Runs passes until a signal; one pass without an interval.
pub fn run(
    access: &NodeOptions,
    common: &Common,
    how: Daemon<'_>,
    err: &mut dyn Write,
) -> Result<Shown, Failure> {
    let file = rule_file(common, how.dialect)?;
    let (_writer, history) = history(&access.memory)?;
    let _manager = manage(&access.memory)?;
    block(async {
        let signals = Signals::new()?;
        let (node, mut warning) = match how.every {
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
        let Some(every) = how.every else {
            let ended = pass(&mut manager, node, &file, &metrics).await;
            let code = u8::from(ended.is_err());
            let text = ended.unwrap_or_else(|error| pass_failed(&error));
            return Ok(Shown { text, notes: String::new(), code });
        };
        if let Some(text) = how.metrics {
            let (listener, said) = bind(text).await?;
            let _ = err.write_all(said.as_bytes());
            serve(listener, &metrics, every);
        }
        let (tell, heard) = tokio::sync::mpsc::channel(HEARD_MAX);
        let listening = Listener::new(heard);
        let mut passes =
            Passes { manager, node, file, signals, stop, listening, metrics: &metrics, err };
        let ears = async {
            listen(node, tell, FIRST_PAUSE).await;
            std::future::pending::<()>().await;
        };
        let eyes = async {
            loop {
                tokio::time::sleep(TAKE_EVERY).await;
                node.look_again().await;
            }
        };
        tokio::select! {
            () = passes.go_on(common, how.dialect, every) => {}
            () = ears => {}
            () = eyes => {}
        }
        Ok(Shown { text: "stopped\n".to_owned(), notes: String::new(), code: 0 })
    })
}

/// A running daemon.
struct Passes<'a, 'e> {
    manager: FeeManager<'a>,
    node: &'a dyn FeeNode,
    file: RuleFile,
    signals: Signals,
    stop: Arc<AtomicBool>,
    listening: Listener,
    metrics: &'a FeeMetrics,
    err: &'e mut dyn Write,
}

impl Passes<'_, '_> {
    async fn go_on(&mut self, common: &Common, dialect: Option<DialectName>, every: Duration) {
        loop {
            let again = self.pass().await;
            self.take(true);
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            if !again && !self.wait(Instant::now() + jittered(every)).await {
                self.take(true);
                return;
            }
            match rule_file(common, dialect) {
                Ok(fresh) => {
                    if fresh.digest != self.file.digest {
                        self.say(&format!("loaded the rules from {}\n", fresh.rules.file()));
                        self.say(&unused_settings(&fresh.rules));
                    }
                    self.file = fresh;
                }
                Err(failure) => {
                    self.metrics.bad_rules();
                    self.say(&format!("keeping the previous rules: {}\n", failure.message));
                }
            }
        }
    }

    fn say(&mut self, text: &str) {
        // The reader is gone, and with it whoever could read of that.
        let _ = self.err.write_all(text.as_bytes());
    }

    /// One pass; signals meanwhile are heard, and act when the update under way has ended. Whether
    /// another pass was asked for.
    async fn pass(&mut self) -> bool {
        let mut again = false;
        let ended = {
            let made = pass(&mut self.manager, self.node, &self.file, self.metrics);
            tokio::pin!(made);
            loop {
                tokio::select! {
                    ended = &mut made => break ended,
                    asked = self.signals.next() => match asked {
                        Asked::End => self.stop.store(true, Ordering::Relaxed),
                        Asked::Reload => again = true,
                    },
                }
            }
        };
        let line = match ended {
            Ok(line) => {
                self.metrics.pass_done();
                line
            }
            Err(error) => {
                self.metrics.pass_failed(matches!(error, ManagerError::Node(_)));
                pass_failed(&error)
            }
        };
        self.say(&line);
        again
    }

    /// Waits for the next pass, and writes down what is heard meanwhile; false if it is to end.
    async fn wait(&mut self, next: Instant) -> bool {
        loop {
            let due = next.min(Instant::now() + TAKE_EVERY);
            tokio::select! {
                () = tokio::time::sleep_until(due) => {
                    self.take(false);
                    if due >= next {
                        return true;
                    }
                }
                asked = self.signals.next() => return matches!(asked, Asked::Reload),
            }
        }
    }

    /// Writes down what was heard of failed forwards.
    fn take(&mut self, whole: bool) {
        let said = self.listening.take(&mut self.manager, now_s(), whole);
        let said = said
            .unwrap_or_else(|error| vec![format!("failed forwards were not recorded: {error}")]);
        self.metrics.heard(&self.listening);
        for line in said {
            self.say(&format!("{line}\n"));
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
    let mut lines = show::one_line(&pass.applied);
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
fn jittered(every: Duration) -> Duration {
    let draw = getrandom::u32().map_or(0.5, |bits| f64::from(bits) / f64::from(u32::MAX));
    every.mul_f64(0.8 + 0.4 * draw)
}
