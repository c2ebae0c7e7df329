//! Reads and compiles a rule file, with the files that it refers to.

use crate::cli::args::{Common, DialectName};
use crate::cli::evaluate::options;
use crate::cli::read;
use debal_fees::Rules;
use debal_text::Failure;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::Path;

/// A compiled rule file, with the digest that identifies its content.
pub struct RuleFile {
    /// The rules.
    pub rules: Rules,
    /// SHA-256 of the file, hex.
    pub digest: String,
    /// The texts from which the rules were compiled.
    pub source: RuleSource,
}

/// The content of a rule file, for an agent that cannot open the caller's files.
#[derive(Clone, Serialize, Deserialize)]
pub struct RuleSource {
    name: String,
    /// The absolute path. If the agent refuses a job, it suggests setting `fees.rules` to this.
    pub(crate) path: String,
    text: String,
    /// The content of each file that the rules refer to, or the reason why it is unreadable.
    lists: BTreeMap<String, Result<String, String>>,
    dialect: Option<DialectName>,
}

impl RuleFile {
    /// The first error that `debal fees lint` finds without a node. Errors in entries that a run
    /// would simply ignore, such as an invalid entry of a list, do not count.
    pub fn first_error(&self) -> Option<String> {
        let RuleSource { name, text, lists, dialect, .. } = &self.source;
        let missing = |name: &str| Err(format!("no file {name}"));
        let mut list = |name: &str| lists.get(name).cloned().unwrap_or_else(|| missing(name));
        let findings = debal_fees::lint(text, name, &mut list, options(*dialect), None);

        let passed_over = self.rules.passed_over();
        let mut errors =
            findings.into_iter().filter(|it| it.severity == debal_fees::Severity::Error);
        errors.find(|it| !passed_over.contains(&it.fault)).map(|it| it.fault.to_string())
    }
}

impl RuleSource {
    /// Compiles the rules again, without opening a file.
    pub(crate) fn compile(&self) -> Result<RuleFile, Failure> {
        self.clone().compile_with(|name| Err(format!("no file {name}")))
    }

    /// Compiles the rules. Each file that they refer to is taken from `lists`, or else fetched with
    /// `read` and added to `lists`.
    fn compile_with(
        mut self,
        mut read: impl FnMut(&str) -> Result<String, String>,
    ) -> Result<RuleFile, Failure> {
        let Self { name, text, lists, dialect, .. } = &mut self;
        let mut list =
            |name: &str| lists.entry(name.to_owned()).or_insert_with(|| read(name)).clone();
        let rules = Rules::compile(text, name, &mut list, options(*dialect));
        let rules = rules.map_err(|fault| Failure::invalid(fault).with_kind("config_syntax"))?;

        let digest = hex::encode(Sha256::digest(text.as_bytes()));
        Ok(RuleFile { rules, digest, source: self })
    }
}

/// Reads and compiles the rule file of a command line.
pub(crate) fn rule_file(
    common: &Common,
    dialect: Option<DialectName>,
) -> Result<RuleFile, Failure> {
    let path = common.config.as_ref().ok_or_else(|| Failure::usage("-c RULES is missing"))?;
    rule_file_at(path, dialect)
}

/// Reads and compiles the agent's rule file.
///
/// # Errors
/// A message with the file and line.
pub fn read_rule_file(path: &Path) -> Result<RuleFile, String> {
    rule_file_at(path, None).map_err(|failure| failure.message)
}

pub(crate) fn rule_file_at(path: &Path, dialect: Option<DialectName>) -> Result<RuleFile, Failure> {
    let missing = || Failure::invalid(format!("{} does not exist", path.display()));
    let text = read::rules(path)?.ok_or_else(|| missing().with_kind("config_missing"))?;
    compile(path, &text, dialect)
}

/// Like [`read_rule_file`], but compiles `text` in place of the file's content, so that an edit can
/// be checked before it is saved.
///
/// # Errors
/// The fault, with file and line.
pub fn compile_rule_file(path: &Path, text: &str) -> Result<RuleFile, String> {
    compile(path, text, None).map_err(|failure| failure.message)
}

pub fn compile(path: &Path, text: &str, dialect: Option<DialectName>) -> Result<RuleFile, Failure> {
    let name = path.display().to_string();
    let absolute =
        std::path::absolute(path).map_or_else(|_| name.clone(), |path| path.display().to_string());
    let source =
        RuleSource { name, path: absolute, text: text.to_owned(), lists: BTreeMap::new(), dialect };
    source.compile_with(read::named(path))
}
