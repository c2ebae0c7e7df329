//! The commands that change fees, as plain data that a node's agent can run for the caller.
//!
//! [`Job::run`] is the same with and without an agent. Only its [`Safeguards`] differ.

use crate::cli::access::{BUSY, WriteLock, breaker, now_s, own_history};
use crate::cli::args::ClientOptions;
use crate::cli::evaluate::ignored_entries;
use crate::cli::rule_file::{RuleFile, RuleSource};
use crate::cli::show::{self, Reader};
use crate::cli::undo;
use crate::history::FeeHistory;
use crate::{
    AutoRollback, Cycles, FeeManager, FeeNode, ManagerError, Pace, Pass, PassCounts, RunOptions,
    StopCheck,
};
use debal_fees::learn::traffic::DemandModel;
use debal_fees::learned::RefillCosts;
use debal_fees::{Property, Rules};
use debal_text::{Failure, Output};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The period of history that the learner may need.
pub(crate) const LEARNING_HISTORY_S: i64 = 130 * 86_400;

/// What a node's agent adds to a run of fee rules. The default is for a node without one.
#[derive(Clone, Default)]
pub struct Safeguards {
    /// The agent's fee history, which replaces the command's own.
    pub history: Option<PathBuf>,
    /// The agent's rule file, whose thresholds decide which changes a rollback reverts.
    pub rules: Option<PathBuf>,
    /// Identifies the forwards of rebalancing cycles, which count as neither demand nor income.
    pub cycles: Cycles,
    /// The channels whose fees were set by hand. The rules keep their policies as they are.
    pub held: BTreeSet<u64>,
    /// The recent prices of rebalancing, below which no rate is learned.
    pub refill_costs: RefillCosts,
    /// The demand model of the agent's last pass. A rebuilt model has slightly different sums,
    /// from which the learner could choose another rate.
    pub demand_model: Option<DemandModel>,
    /// Ends the run after the current channel.
    pub stop: Option<StopCheck>,
}

impl Safeguards {
    /// A manager for a dry run. It works on a temporary copy of the history, which goes back as far
    /// as `rules` need.
    ///
    /// # Errors
    /// The history cannot be read.
    pub fn previewer<'a>(
        &self,
        node: &'a dyn FeeNode,
        own_history: &Path,
        rules: Option<&Rules>,
        pace: Pace,
    ) -> Result<FeeManager<'a>, Failure> {
        let needed_s = rules.map_or(0, |rules| rules.needs().forwards_s);
        let needs_long_history = rules.is_none_or(|rules| {
            rules.learns() || rules.place_of(Property::EnableAutoRollback).is_some()
        });
        let since_s = match needed_s {
            _ if needs_long_history => now_s().saturating_sub(needed_s.max(LEARNING_HISTORY_S)),
            // The rules need no forwards.
            0 => i64::MAX,
            _ => now_s().saturating_sub(needed_s),
        };

        let history = FeeHistory::borrow(self.history.as_deref().unwrap_or(own_history), since_s)?;
        Ok(self.manager(node, history, pace))
    }

    pub(crate) fn manager<'a>(
        &self,
        node: &'a dyn FeeNode,
        history: FeeHistory,
        pace: Pace,
    ) -> FeeManager<'a> {
        let mut manager = FeeManager::new(node, history, pace, self.cycles.clone());
        if let Some(model) = &self.demand_model {
            manager.recent_forwards().demand_model().clone_from(model);
        }
        manager.stop.clone_from(&self.stop);
        manager
    }

    /// Runs a rule file once, or with `dry_run` only decides.
    ///
    /// # Errors
    /// As for [`FeeManager::run`].
    pub async fn run_rules(
        &self,
        manager: &mut FeeManager<'_>,
        file: &mut RuleFile,
        rollback: AutoRollback,
        dry_run: bool,
    ) -> Result<Pass, ManagerError> {
        file.rules.hold(self.held.clone());
        let options = RunOptions { digest: &file.digest, rollback, dry_run, now_s: now_s() };
        manager.run(&file.rules, &self.refill_costs, options).await
    }
}

/// The work of a [`Job`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Task {
    /// Applies the rules once. The output is for a person, or for a mail from cron.
    Apply(Reader),
    /// One pass of the fee daemon.
    DaemonPass,
    /// Reverts the changes that have lost revenue. A threshold replaces those of the rules.
    RollBack {
        threshold: Option<f64>,
    },
    RollBackLastRun,
}

/// A command that changes fees, or shows what it would change.
#[derive(Clone, Serialize, Deserialize)]
pub struct Job {
    pub(crate) task: Task,
    pub(crate) rules: Option<RuleSource>,
    /// Whether nothing is sent or stored.
    pub dry_run: bool,
    /// The options of the node's client.
    pub client: ClientOptions,
    pub(crate) circuitbreaker: Option<String>,
    pub(crate) json: bool,
    pub(crate) verbose: u8,
}

/// The result of a [`Job`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub(crate) output: Output,
    /// The figures of a daemon's pass.
    pub(crate) counts: Option<PassCounts>,
    pub(crate) reverted: usize,
}

impl Job {
    /// Whether the job changes fees by rules, unlike a rollback or a dry run.
    pub const fn applies_rules(&self) -> bool {
        !self.dry_run && matches!(self.task, Task::Apply(_) | Task::DaemonPass)
    }

    /// The absolute path of its rule file.
    pub fn rule_path(&self) -> Option<&str> {
        Some(&self.rules.as_ref()?.path)
    }

    /// Whether its rules learn rates from the forwards.
    pub fn learns(&self) -> bool {
        self.rules.iter().flat_map(RuleSource::compile).any(|file| file.rules.learns())
    }

    /// Runs the job. `own_history` is used unless the safeguards name the agent's.
    ///
    /// # Errors
    /// The node or the history has failed before anything was changed.
    pub async fn run(
        &self,
        node: &dyn FeeNode,
        own_history: &Path,
        safeguards: &Safeguards,
    ) -> Result<Report, Failure> {
        let mut file = self.rules.as_ref().map(RuleSource::compile).transpose()?;
        let pace = if self.task == Task::DaemonPass { Pace::DAEMON } else { Pace::MANUAL };
        // Only `Apply` can do with the history that its rules need. Without `rules`, a dry run
        // copies the long period.
        let rules = file.as_ref().filter(|_| matches!(self.task, Task::Apply(_)));

        let (_lock, mut manager) = if self.dry_run {
            (None, safeguards.previewer(node, own_history, rules.map(|file| &file.rules), pace)?)
        } else {
            let (lock, history) = self.open_history(own_history, safeguards)?;
            (lock, safeguards.manager(node, history, pace))
        };

        let mut notes = String::new();
        let mut report = match (self.task, &mut file) {
            (Task::RollBackLastRun, _) => undo::last_run(self, &mut manager, safeguards).await?,
            (Task::RollBack { threshold }, _) => {
                undo::rollback(self, &mut manager, safeguards, file, threshold).await?
            }
            (_, None) => return Err(Failure::usage("-c RULES is missing")),
            (Task::Apply(reader), Some(file)) => {
                notes += &ignored_entries(&file.rules);
                manager.breaker = breaker(self.circuitbreaker.as_deref(), &mut notes)?;
                self.apply(&mut manager, file, safeguards, reader).await?
            }
            (Task::DaemonPass, Some(file)) => {
                // Discard the warning about an unencrypted connection, which the daemon has printed
                // when it started.
                manager.breaker = breaker(self.circuitbreaker.as_deref(), &mut String::new())?;
                daemon_pass(&mut manager, file, safeguards).await?
            }
        };
        report.output.notes.insert_str(0, &notes);
        Ok(report)
    }

    /// Opens the agent's history without a lock, or else locks and opens the command's own.
    fn open_history(
        &self,
        own: &Path,
        safeguards: &Safeguards,
    ) -> Result<(Option<WriteLock>, FeeHistory), Failure> {
        if let Some(path) = &safeguards.history {
            return Ok((None, FeeHistory::open(path)?));
        }

        match own_history(own) {
            // A rollback may write while the fee daemon holds the lock. The daemon finds the
            // rollback in its history, so it need not be stopped.
            Err(failure) if failure.kind == BUSY && !self.applies_rules() => {
                Ok((None, FeeHistory::open(own)?))
            }
            opened => opened.map(|(lock, history)| (Some(lock), history)),
        }
    }

    /// Runs the rules once, and formats the results for `reader`.
    async fn apply(
        &self,
        manager: &mut FeeManager<'_>,
        file: &mut RuleFile,
        safeguards: &Safeguards,
        reader: Reader,
    ) -> Result<Report, Failure> {
        let pass = safeguards.run_rules(manager, file, AutoRollback::Off, self.dry_run).await?;
        let Pass { mut applied, mut advice, .. } = pass;
        if reader == Reader::Mail && self.verbose == 0 {
            advice.clear();
        }

        applied.remarks.extend(manager.node.remarks());
        let notes = show::skipped(&applied);
        let text = if self.json {
            applied.remarks.extend(advice);
            format!("{}\n", applied.to_json())
        } else {
            let advice: String = advice.iter().map(|line| format!("{line}\n")).collect();
            advice + &show::applied(&applied, self.verbose, reader)
        };

        // charge-lnd reports rejected updates, but does not fail on them.
        let code = u8::from(!applied.is_complete() && reader == Reader::Person);
        Ok(Report { output: Output { text, notes, code }, ..Report::default() })
    }
}

/// Runs one pass of the fee daemon. The report's text is for its log.
pub(crate) async fn daemon_pass(
    manager: &mut FeeManager<'_>,
    file: &mut RuleFile,
    safeguards: &Safeguards,
) -> Result<Report, Failure> {
    let dry_run = false;
    let pass = safeguards.run_rules(manager, file, AutoRollback::On, dry_run).await?;
    let counts = PassCounts::of(&pass.applied, manager.budget_left(&pass.applied, now_s())?);
    let reverted = pass.reverted().count();

    let mut text = show::summary_line(&pass.applied);
    let remarks = pass.applied.remarks.into_iter().chain(manager.node.remarks());
    text.extend(remarks.chain(pass.new_start_question).map(|remark| format!("{remark}\n")));
    if reverted > 0 {
        text += &format!("{reverted} changes reverted\n");
    }
    if pass.rollbacks.len() > reverted {
        text += &format!("{} changes could not be reverted\n", pass.rollbacks.len() - reverted);
    }
    text.extend(pass.rollback_error.iter().map(|error| format!("pass failed: {error}\n")));

    let output = Output { code: u8::from(pass.rollback_error.is_some()), ..Output::text(text) };
    Ok(Report { output, counts: Some(counts), reverted })
}
