//! Lists the fee rule files that the dashboard may choose from, and previews and checks the fees
//! that one of them would set.
//!
//! One of the files has the rules for learned fees. Its learning start says from which fee rates
//! the learning begins, for example from market rates.

use super::Admin;
use super::settings::RULES;
use crate::api::history::Result;
use crate::error::ApiError;
use crate::init::{self, LEARNED_FEES_NAME};
use debal_fees::learned::LearningStart;
use debal_fees::state::Policy;
use debal_fees_manager::cli::{RuleFile, compile_rule_file, read_rule_file};
use debal_fees_manager::{ChannelRun, Outcome, Pace, Pass};
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The ids of the choices that are not a file beside the configuration.
const NO_RULES: &str = "none";
const CURRENT: &str = "current";
const FILES_MAX: usize = 32;

/// A rule file that the dashboard may choose. The dashboard sends only the id, never a path.
pub(super) struct FeeSource {
    id: String,
    path: PathBuf,
    /// The value of `fees.rules`.
    pub(super) value: String,
    /// The learning start that this choice writes into the rules for learned fees.
    pub(super) new_start: Option<LearningStart>,
}

pub(super) fn file_name(path: &str) -> Option<String> {
    Some(Path::new(path).file_name()?.to_string_lossy().into_owned())
}

const fn charges_inbound(policy: &Policy) -> bool {
    policy.inbound_fee_ppm > 0 || policy.inbound_base_fee_msat > 0
}

impl Admin {
    /// The rule files beside the configuration, and the one in force.
    fn fee_sources(&self) -> Result<Vec<FeeSource>> {
        let Some(config) = &self.file().sources().file else { return Ok(Vec::new()) };
        let directory = config.with_file_name(".");
        // The rules for learned fees are created on demand. In a read-only directory that fails,
        // and the choice is not offered.
        let _ = init::write_learned_fees(&directory);

        let files = std::fs::read_dir(&directory).map_err(ApiError::failed)?.flatten();
        let mut names: Vec<String> = files
            .filter(|file| file.path().is_file())
            .filter_map(|file| file.file_name().into_string().ok())
            .filter(|name| name.ends_with(".conf") || name.ends_with(".config"))
            .collect();
        names.sort_by_key(|name| (name != LEARNED_FEES_NAME, name.clone()));
        names.truncate(FILES_MAX);

        // The rule file in force is offered even if it is in another directory.
        let current = self.file().node_wide([RULES])?.remove(RULES).and_then(|rules| rules.value);
        let elsewhere = current.filter(|value| !value.is_empty() && !names.contains(value));
        let source = |id, value: String| FeeSource {
            id,
            path: directory.join(&value),
            value,
            new_start: None,
        };
        let mut sources: Vec<FeeSource> =
            names.into_iter().map(|name| source(name.clone(), name)).collect();
        sources.extend(elsewhere.map(|value| source(CURRENT.to_owned(), value)));

        // Learned fees are offered once more for each other learning start.
        if let Some(current_start) = self.learning_start() {
            for start in LearningStart::ALL.into_iter().filter(|start| *start != current_start) {
                let file = source(start.name().to_owned(), LEARNED_FEES_NAME.to_owned());
                sources.push(FeeSource { new_start: Some(start), ..file });
            }
        }
        Ok(sources)
    }

    /// Finds a rule file by its id, and checks it. Returns `None` for the choice of no rules.
    pub(super) fn fee_source(&self, id: &str) -> Result<Option<FeeSource>> {
        if id == NO_RULES {
            return Ok(None);
        }
        let source = self.fee_sources()?.into_iter().find(|source| source.id == id);
        let source = source.ok_or_else(|| ApiError::invalid("there is no such rule file"))?;
        read_rule_file(&source.path).map_err(ApiError::invalid)?;
        Ok(Some(source))
    }

    pub(super) fn list_fee_sources(&self) -> Result {
        let describe = |source: &FeeSource| {
            let error = read_rule_file(&source.path).err();
            let name = file_name(&source.value);
            let start = if source.id == LEARNED_FEES_NAME {
                self.learning_start()
            } else {
                source.new_start
            };
            json!({ "id": source.id, "name": name, "error": error, "start": start })
        };
        Ok(json!({ "sources": self.fee_sources()?.iter().map(describe).collect::<Value>() }))
    }

    /// Decides the fees as the next pass would with these rules, on a private copy of the history.
    async fn dry_pass(&self, id: &str) -> Result<(RuleFile, Pass)> {
        let source = self.fee_source(id)?.ok_or_else(|| ApiError::invalid("choose a rule file"))?;
        let file = match source.new_start {
            Some(start) => compile_rule_file(&source.path, &self.learned_rules_with(start)?),
            None => read_rule_file(&source.path),
        };
        let mut file = file.map_err(ApiError::invalid)?;

        let safeguards = self.manager.executor().fee_safeguards()?;
        let node = self.manager.node().fees().await.map_err(ApiError::failed)?;
        let history = self.store.directory.fee_history();
        let mut manager =
            safeguards.previewer(node.as_ref(), &history, Some(&file.rules), Pace::DAEMON)?;
        let dry_run = true;
        let pass =
            safeguards.run_rules(&mut manager, &mut file, self.manager.auto_rollback(), dry_run);
        let pass = pass.await.map_err(ApiError::failed)?;
        Ok((file, pass))
    }

    /// Refuses rules that have changed since their preview, or that cannot be applied.
    pub(super) async fn check_rules(&self, id: &str, previewed: Option<&str>) -> Result<()> {
        let (file, pass) = self.dry_pass(id).await?;
        if previewed.is_some_and(|digest| digest != file.digest) {
            return Err(ApiError::new("outdated", "the file has changed since its preview"));
        }

        let refusal = pass.applied.channels.iter().find_map(|run| match &run.outcome {
            // lnd does not report whether it accepts a positive inbound fee, so a predicted refusal
            // of one is ignored.
            Outcome::Refused(why) if !charges_inbound(&run.new) => Some(why.clone()),
            _ => None,
        });
        match file.first_error().or(refusal) {
            Some(why) => Err(ApiError::invalid(format!("the rules cannot be applied: {why}"))),
            None => Ok(()),
        }
    }

    pub(super) async fn preview_fees(&self, id: &str) -> Result {
        let (file, Pass { applied, rollbacks, .. }) = self.dry_pass(id).await?;
        // A change that the rules call for supersedes a rollback.
        let is_changed = |id| {
            let mut runs = applied.channels.iter();
            runs.any(|run| run.chan_id == id && run.outcome == Outcome::WouldChange)
        };
        let rollbacks = rollbacks.iter().filter(|run| !is_changed(run.chan_id));

        let change = |run: &ChannelRun| {
            let channel = ChannelId(run.chan_id).to_string();
            let deferred = match &run.outcome {
                Outcome::WouldChange => None,
                Outcome::HeldBack(why) => Some(why),
                _ => return None,
            };
            let ChannelRun { old, new, section, .. } = run;
            Some(
                json!({ "channel": channel, "old": old, "new": new, "section": section, "deferred": deferred }),
            )
        };

        let ignored: Vec<String> =
            file.rules.ignored_keys().iter().map(ToString::to_string).collect();
        let errors = applied.channels.iter().filter_map(|run| match &run.outcome {
            Outcome::Error(why) | Outcome::Refused(why) => Some(why),
            _ => None,
        });
        Ok(json!({
            "digest": file.digest,
            "channels": applied.channels.len(),
            "changes": applied.channels.iter().chain(rollbacks).filter_map(change).collect::<Value>(),
            "errors": applied.faults.iter().chain(errors).chain(&ignored).collect::<Vec<_>>(),
        }))
    }
}
