//! The commands that connect to a node once: `apply`, `charge-lnd`, `rollback` and `snapshot`.

use crate::cli::access::{breaker, now_s};
use crate::cli::args::{ChargeLnd, ClientOptions, Common, DialectName, NodeOptions};
use crate::cli::job::{Job, Task};
use crate::cli::rule_file::{RuleFile, rule_file};
use crate::cli::show::Reader;
use crate::cli::{Connection, Host, Submitted};
use crate::{AutoRollback, Pace, RunOptions};
use debal_fees::{Needs, NodeHistory, NodeState};
use debal_text::{Failure, Output};
use serde_json::json;
use std::path::Path;

/// Runs a future to completion on a new runtime.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime
        .map_err(|error| Failure::failed(format!("cannot start the async runtime: {error}")))?;
    runtime.block_on(work)
}

impl Job {
    /// A job that changes fees, and waits for a node that is not synced.
    pub(crate) fn new(
        task: Task,
        file: Option<&RuleFile>,
        access: &NodeOptions,
        common: &Common,
    ) -> Self {
        Self {
            task,
            rules: file.map(|file| file.source.clone()),
            dry_run: false,
            client: ClientOptions { awaits_sync: true, ..access.client },
            circuitbreaker: access.circuitbreaker.clone(),
            json: common.json,
            verbose: common.verbose,
        }
    }

    /// Has the node's agent run the job, or runs it here if there is none.
    pub(crate) fn submit(&self, host: &dyn Host, access: &NodeOptions) -> Result<Output, Failure> {
        block_on(async {
            let Connection { node, mut warning } = host.connect(self.client).await?;
            if self.task == Task::Apply(Reader::Mail) && self.verbose == 0 {
                // Keep the warning that the macaroon allows too much out of every mail from cron.
                warning.clear();
            }

            let report = match host.submit(self, node.as_ref()).await? {
                Submitted::Done(report) => report,
                Submitted::NoAgent(safeguards) => {
                    self.run(node.as_ref(), &access.history_file.history, &safeguards).await?
                }
            };
            Ok(Output { notes: warning + &report.output.notes, ..report.output })
        })
    }
}

/// `apply`.
pub fn apply(
    host: &dyn Host,
    access: &NodeOptions,
    common: &Common,
    dry_run: bool,
    dialect: Option<DialectName>,
) -> Result<Output, Failure> {
    let file = rule_file(common, dialect)?;
    let job = Job::new(Task::Apply(Reader::Person), Some(&file), access, common);
    Job { dry_run, ..job }.submit(host, access)
}

/// `charge-lnd`: applies a rule file in charge-lnd's syntax, with output that suits cron's mail.
pub fn charge_lnd(host: &dyn Host, line: &ChargeLnd, common: &Common) -> Result<Output, Failure> {
    let ChargeLnd { access, dry_run, check } = line;
    let file = rule_file(common, Some(DialectName::ChargeLnd))?;
    if *check {
        let name = file.rules.file();
        return Ok(Output::text(format!(
            "{name}: the syntax is valid; run `lint` for a full check\n"
        )));
    }

    let job = Job::new(Task::Apply(Reader::Mail), Some(&file), access, common);
    Job { dry_run: *dry_run, ..job }.submit(host, access)
}

/// `rollback`, for the changes that have lost revenue.
pub fn rollback(
    host: &dyn Host,
    access: &NodeOptions,
    common: &Common,
    execute: bool,
    threshold: Option<f64>,
) -> Result<Output, Failure> {
    if threshold.is_some_and(|threshold| !(0.0..=1.0).contains(&threshold)) {
        return Err(Failure::usage("--threshold must be between 0 and 1"));
    }
    let follows_file = common.config.is_some() && threshold.is_none();
    let file = follows_file.then(|| rule_file(common, None)).transpose()?;

    let job = Job::new(Task::RollBack { threshold }, file.as_ref(), access, common);
    Job { dry_run: !execute, ..job }.submit(host, access)
}

/// The node's state, what the fee history adds to it, and warnings for the error stream.
pub struct Reading {
    pub state: NodeState,
    pub history: NodeHistory,
    pub notes: String,
}

/// Reads the data that the rule file needs from the node, or all data without a rule file.
pub fn state(
    host: &dyn Host,
    access: &NodeOptions,
    common: &Common,
    dialect: Option<DialectName>,
) -> Result<Reading, Failure> {
    let file = common.config.as_ref().map(|_| rule_file(common, dialect)).transpose()?;
    let rules = file.as_ref().map(|file| &file.rules);
    let needs = rules.map_or_else(Needs::everything, debal_fees::Rules::needs);

    block_on(async {
        let client = ClientOptions { awaits_sync: true, ..access.client };
        let Connection { node, warning: mut notes } = host.connect(client).await?;
        let safeguards = host.safeguards();
        let manager = safeguards.previewer(
            node.as_ref(),
            &access.history_file.history,
            rules,
            Pace::MANUAL,
        )?;
        let mut manager =
            manager.with_breaker(breaker(access.circuitbreaker.as_deref(), &mut notes)?);

        let now_s = now_s();
        let mut learned = None;
        let mut state = match rules.filter(|rules| rules.learns()) {
            Some(rules) => {
                let rollback = AutoRollback::Off;
                let options = RunOptions { digest: "", rollback, dry_run: true, now_s };
                let reading = manager.read(rules, needs, options).await?;
                learned = reading.learn(rules, &reading.state, &safeguards.refill_costs);
                reading.state
            }
            None => manager.snapshot(now_s, &needs).await?,
        };

        manager.add_trials(&mut state, now_s)?;
        node.remarks().iter().for_each(|remark| notes += &format!("{remark}\n"));
        let history = NodeHistory { ids: manager.channel_ids().clone(), learned };
        Ok(Reading { state, history, notes })
    })
}

/// `snapshot`.
pub fn snapshot(
    host: &dyn Host,
    access: &NodeOptions,
    common: &Common,
    output: Option<&Path>,
) -> Result<Output, Failure> {
    let Reading { state, notes, .. } = state(host, access, common, None)?;
    let channels = state.channels.len();
    let text = format!("{}\n", json!(state));
    let Some(path) = output else { return Ok(Output { text, notes, code: 0 }) };
    std::fs::write(path, text)
        .map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
    let text = format!("{channels} channels recorded in {}\n", path.display());
    Ok(Output { text, notes, code: 0 })
}
