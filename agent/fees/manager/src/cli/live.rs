//! The commands that connect to a node, `apply`, `charge-lnd` and `snapshot`, and the loading of
//! rule files.

use crate::cli::access::{breaker, connect, history, history_copy, now_s};
use crate::cli::args::{Common, DialectName, NodeOptions};
use crate::cli::evaluate::{options, passed_over};
use crate::cli::failure::Failure;
use crate::cli::show::Reader;
use crate::cli::{Output, read, show};
use crate::{FeeManager, Pace, Run};
use debal_fees::learned::RefillCosts;
use debal_fees::{Needs, NodeHistory, NodeState, Rules};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::path::Path;

/// A compiled rule file, with the digest that identifies its content.
pub struct RuleFile {
    /// The rules.
    pub rules: Rules,
    /// SHA-256 of the file, hex.
    pub digest: String,
}

/// Reads and compiles the rule file of a command line.
pub(crate) fn rule_file(
    common: &Common,
    dialect: Option<DialectName>,
) -> Result<RuleFile, Failure> {
    let path = common.config.as_ref();
    let path = path.ok_or_else(|| Failure::of(2, "usage", "-c RULES is missing".to_owned()))?;
    rule_file_at(path, dialect)
}

/// Reads and compiles a rule file, with the files that it refers to. The agent uses this.
///
/// # Errors
/// A message with the file and line.
pub fn read_rule_file(path: &Path) -> Result<RuleFile, String> {
    rule_file_at(path, None).map_err(|failure| failure.message)
}

fn rule_file_at(path: &Path, dialect: Option<DialectName>) -> Result<RuleFile, Failure> {
    let shown = path.display().to_string();
    let text = read::rules(path)?
        .ok_or_else(|| Failure::invalid("config_missing", format!("{shown} does not exist")))?;
    compile(path, &text, dialect)
}

/// [`read_rule_file`] for a file as it would be after an edit.
///
/// # Errors
/// The fault, with file and line.
pub fn compile_rule_file(path: &Path, text: &str) -> Result<RuleFile, String> {
    compile(path, text, None).map_err(|failure| failure.message)
}

pub fn compile(path: &Path, text: &str, dialect: Option<DialectName>) -> Result<RuleFile, Failure> {
    let mut files = read::named(path);
    let rules = Rules::compile(text, &path.display().to_string(), &mut files, options(dialect))
        .map_err(|fault| Failure::invalid("config_syntax", fault.to_string()))?;
    let digest = hex::encode(Sha256::digest(text.as_bytes()));
    Ok(RuleFile { rules, digest })
}

/// The period of history that the learner may need.
pub(crate) const LEARNING_HISTORY_S: i64 = 130 * 86_400;

/// Runs a future to completion on a new runtime.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::of(1, "failed", format!("cannot start the async runtime: {error}"))
    })?;
    runtime.block_on(work)
}

/// Runs the rules once, for `apply` and `charge-lnd`.
pub fn apply(
    access: &NodeOptions,
    common: &Common,
    dry_run: bool,
    dialect: Option<DialectName>,
    reader: Reader,
) -> Result<Output, Failure> {
    let file = rule_file(common, dialect)?;
    let (_lock, history) = match dry_run {
        true => (None, history_copy(&access.memory, since_s(&file.rules))?),
        false => history(&access.memory).map(|(writer, history)| (Some(writer), history))?,
    };

    block_on(async {
        let (node, mut notes) = connect(access).await?;
        if reader == Reader::Mail && common.verbose == 0 {
            // Keep the macaroon's warning out of every mail from cron.
            notes.clear();
        }
        notes += &passed_over(&file.rules);

        let breaker = breaker(access, &mut notes)?;
        let mut manager =
            FeeManager::new(node.as_ref(), history, Pace::MANUAL).with_breaker(breaker);
        let Run { mut applied, mut advice, .. } =
            manager.run(&file.rules, &file.digest, dry_run, now_s()).await?;
        if reader == Reader::Mail && common.verbose == 0 {
            advice.clear();
        }

        applied.remarks.extend(node.remarks());
        notes += &show::passed_over(&applied);
        let text = if common.json {
            applied.remarks.extend(advice);
            format!("{}\n", json!(applied))
        } else {
            let advice: String = advice.iter().map(|line| format!("{line}\n")).collect();
            advice + &show::applied(&applied, common.verbose, reader)
        };
        let code = u8::from(!applied.is_complete());
        Ok(Output { text, notes, code })
    })
}

/// The earliest time from which these rules need forwards; `i64::MAX` if they need none.
fn since_s(rules: &Rules) -> i64 {
    let needed_s = rules.needs().forwards_s;
    match (rules.learns(), needed_s) {
        (true, _) => now_s().saturating_sub(needed_s.max(LEARNING_HISTORY_S)),
        (false, 0) => i64::MAX,
        (false, needed_s) => now_s().saturating_sub(needed_s),
    }
}

/// A reading of the node.
pub struct Reading {
    pub state: NodeState,
    pub history: NodeHistory,
    pub notes: String,
}

/// Reads the data that the rule file needs from the node, or all data without a rule file.
pub fn state(
    access: &NodeOptions,
    common: &Common,
    dialect: Option<DialectName>,
) -> Result<Reading, Failure> {
    let file = common.config.as_ref().map(|_| rule_file(common, dialect)).transpose()?;
    let (needs, since_s) = match &file {
        Some(RuleFile { rules, .. }) => (rules.needs(), since_s(rules)),
        None => (Needs::everything(), now_s().saturating_sub(LEARNING_HISTORY_S)),
    };
    let history = history_copy(&access.memory, since_s)?;

    block_on(async {
        let (node, mut notes) = connect(access).await?;
        let breaker = breaker(access, &mut notes)?;
        let mut manager =
            FeeManager::new(node.as_ref(), history, Pace::MANUAL).with_breaker(breaker);

        let now_s = now_s();
        let mut learned = None;
        let mut state = match file.filter(|file| file.rules.learns()) {
            Some(RuleFile { rules, .. }) => {
                let reading = manager.read_for_preview(&rules, now_s).await?;
                learned = reading.learn(&rules, &reading.state, &RefillCosts::new());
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
    access: &NodeOptions,
    common: &Common,
    output: Option<&Path>,
) -> Result<Output, Failure> {
    let Reading { state, notes, .. } = state(access, common, None)?;
    let channels = state.channels.len();
    let text = format!("{}\n", json!(state));
    let Some(path) = output else { return Ok(Output { text, notes, code: 0 }) };
    std::fs::write(path, text)
        .map_err(|error| Failure::of(1, "failed", format!("{}: {error}", path.display())))?;
    let text = format!("{channels} channels recorded in {}\n", path.display());
    Ok(Output { text, notes, code: 0 })
}

/// `charge-lnd`: a run in its dialect and with its exit codes, which are 0 and 1.
pub fn charge_lnd(
    access: &NodeOptions,
    common: &Common,
    dry_run: bool,
    check: bool,
) -> Result<Output, Failure> {
    let with_exit_code_1 = |failure: Failure| Failure { code: failure.code.min(1), ..failure };
    let dialect = Some(DialectName::ChargeLnd);
    if check {
        let file = rule_file(common, dialect).map_err(with_exit_code_1)?;
        let text =
            format!("{}: the syntax is valid; run `lint` for a full check\n", file.rules.file());
        return Ok(Output { text, notes: String::new(), code: 0 });
    }

    let shown = apply(access, common, dry_run, dialect, Reader::Mail).map_err(with_exit_code_1)?;
    // charge-lnd reports rejected updates, but does not fail on them.
    Ok(Output { code: 0, ..shown })
}
