//! Fees in the dashboard: the choice of a rule file, its preview, and fees that are set by hand.

use super::settings::RULES;
use super::{Admin, on_thread};
use crate::api::history::Result;
use crate::error::ApiError;
use crate::fees::undo::{UndoError, revert_change};
use crate::init::{self, LEARNED_FEES_NAME};
use crate::liquidity::now_s;
use debal_fees::learned::LearningStart;
use debal_fees::{Needs, Options, Rules};
use debal_fees_manager::cli::{compile_rule_file, read_rule_file};
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{ChannelRun, FeeManager, Outcome, Pace, Pass};
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// The ids of the choices that are not a file beside the configuration.
const NO_RULES: &str = "none";
const CURRENT: &str = "current";
const FILES_MAX: usize = 32;
pub(super) const FEE_MAX_PPM: u32 = 1_000_000;
const BASE_FEE_MAX_MSAT: u32 = 1_000_000_000;

/// A rule file that the dashboard may choose. It sends only the id.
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

pub(super) fn check_fee(ppm: u32, base_msat: u32) -> Result<()> {
    if ppm > FEE_MAX_PPM || base_msat > BASE_FEE_MAX_MSAT {
        let text = "the rate may be at most 1,000,000 ppm, and the base fee 1,000,000 sat";
        return Err(ApiError::invalid(text));
    }
    Ok(())
}

impl Admin {
    /// The rule files beside the configuration, and the one in force.
    fn fee_sources(&self) -> Result<Vec<FeeSource>> {
        let Some(config) = &self.file().sources().file else { return Ok(Vec::new()) };
        let directory = config.with_file_name(".");
        // In a read-only directory, this choice is simply missing.
        let _ = init::write_learned_fees(&directory);
        let files = std::fs::read_dir(&directory).map_err(ApiError::failed)?.flatten();
        let mut names: Vec<String> = files
            .filter(|file| file.path().is_file())
            .filter_map(|file| file.file_name().into_string().ok())
            .filter(|name| name.ends_with(".conf") || name.ends_with(".config"))
            .collect();
        names.sort_by_key(|name| (name != LEARNED_FEES_NAME, name.clone()));
        names.truncate(FILES_MAX);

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
        if let Some(present) = self.learning_start() {
            for start in LearningStart::ALL.into_iter().filter(|start| *start != present) {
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
        let shown = |source: &FeeSource| {
            let error = read_rule_file(&source.path).err();
            let name = file_name(&source.value);
            let start = if source.id == LEARNED_FEES_NAME {
                self.learning_start()
            } else {
                source.new_start
            };
            json!({ "id": source.id, "name": name, "error": error, "start": start })
        };
        Ok(json!({ "sources": self.fee_sources()?.iter().map(shown).collect::<Value>() }))
    }

    /// Decides the fees as the next pass would with these rules, on a private copy of the history.
    pub(super) async fn preview_fees(&self, id: &str) -> Result {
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
        let pass =
            safeguards.run_rules(&mut manager, &mut file, self.manager.auto_rollback(), true);
        let Pass { applied, rollbacks, .. } = pass.await.map_err(ApiError::failed)?;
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
            "channels": applied.channels.len(),
            "changes": applied.channels.iter().chain(rollbacks).filter_map(change).collect::<Value>(),
            "errors": applied.faults.iter().chain(errors).chain(&ignored).collect::<Vec<_>>(),
        }))
    }

    /// Sets a fee by applying one static rule, so the change is journaled and verified like any
    /// other.
    pub(super) async fn set_fee(&self, channel: ChannelId, ppm: u32, base_msat: u32) -> Result {
        let now_s = now_s().cast_signed();
        let node = self.manager.node().fees().await.map_err(ApiError::failed)?;
        let history = FeeHistory::open(&self.store.directory.fee_history());
        let mut manager = FeeManager::new(
            node.as_ref(),
            history.map_err(ApiError::failed)?,
            Pace::MANUAL,
            self.manager.forwarded_cycles(),
        );
        let state = manager.snapshot(now_s, &Needs::default()).await.map_err(ApiError::failed)?;
        let found = state.channels.iter().find(|known| known.is_named(channel.0));
        let found = found.ok_or_else(|| ApiError::unknown_channel(channel))?;

        let text = format!(
            "[set by hand]\nchan.id = {}\nstrategy = static\nfee_ppm = {ppm}\n\
             base_fee_msat = {base_msat}\n",
            found.chan_id
        );
        let mut no_files = |name: &str| Err(format!("no file {name}"));
        let rules = Rules::compile(&text, "the dashboard", &mut no_files, Options::default());
        let rules = rules.map_err(ApiError::failed)?;

        let held_fees = &self.store.held_fees;
        let _sending = held_fees.lock().await;
        // The hold comes first, so that a crash cannot leave the new fee to the rules.
        let channel = ChannelId(found.switches.confirmed_id.unwrap_or(found.chan_id));
        let was_held = held_fees.set(channel, true).map_err(ApiError::failed)?;
        let applied =
            manager.apply(&rules, &format!("{}{now_s}", Pace::BY_HAND), false, now_s).await;
        self.manager.approvals().wake();
        let applied = applied.map_err(ApiError::failed)?;
        let run = applied.channels.iter().find(|run| run.chan_id == found.chan_id);
        match run.map(|run| &run.outcome) {
            Some(Outcome::Changed | Outcome::Unchanged) => {}
            Some(Outcome::Refused(why) | Outcome::NotInForce(why) | Outcome::Error(why)) => {
                held_fees.set(channel, was_held).map_err(ApiError::failed)?;
                return Err(ApiError::new("refused", format!("the fee was not set: {why}")));
            }
            _ => {
                let why = applied.stopped.unwrap_or_default();
                return Err(ApiError::failed(format!("the fee may not have been set: {why}")));
            }
        }
        let old_ppm = found.local_policy.fee_ppm;
        self.log(&format!(
            "the fee of {channel} was set from {old_ppm} to {ppm} ppm + {base_msat} msat"
        ));
        Ok(json!({}))
    }

    pub(super) async fn release_fee(&self, channel: ChannelId) -> Result {
        let _sending = self.store.held_fees.lock().await;
        if self.store.held_fees.set(channel, false).map_err(ApiError::failed)? {
            self.log(&format!("the fee of {channel} was released to the fee rules"));
            self.manager.approvals().wake();
        }
        Ok(json!({}))
    }

    /// Reverts a fee change for a client that has not given the password.
    pub(in crate::api) async fn roll_back_fee(&self, change: i64) -> Result {
        self.check_revert(change)?;
        self.revert(change).await
    }

    /// Reverts a fee that is set by hand. The hold remains, so the rules cannot replace the result.
    pub(super) async fn revert_held_fee(&self, change: i64) -> Result {
        let reverted = self.revert(change).await?;

        let channel = reverted["channel"].as_str().unwrap_or_default();
        self.log(&format!("the fee of {channel} was reverted to {} ppm", reverted["fee_ppm"]));
        Ok(reverted)
    }

    async fn revert(&self, change: i64) -> Result {
        let node = self.manager.node().clone();
        let history = self.store.directory.fee_history();
        let cycles = self.manager.forwarded_cycles();
        let _sending = self.manager.lock_policies().await;
        on_thread(async move || {
            let node = node.fees().await.map_err(ApiError::failed)?;
            let change = revert_change(node.as_ref(), cycles, &history, change).await?;
            let channel = ChannelId(change.channel).to_string();
            Ok(json!({ "channel": channel, "fee_ppm": change.old.fee_ppm }))
        })
        .await
    }

    /// A revert without the password must not change a fee that was set with it.
    fn check_revert(&self, change: i64) -> Result<()> {
        let held = self.store.held_fees.channels().map_err(ApiError::failed)?;
        for channel in held {
            let history = FeeHistory::open_read_only(&self.store.directory.fee_history());
            let newest = history.and_then(|history| history.confirmed(channel, 1));
            if newest.map_err(ApiError::failed)?.iter().any(|newest| newest.id.0 == change) {
                return Err(ApiError::new("refused", "this fee is set by hand; release it first"));
            }
        }
        Ok(())
    }
}

impl From<UndoError> for ApiError {
    fn from(error: UndoError) -> Self {
        let kind = match error {
            UndoError::NotOpen(_) => "not_found",
            UndoError::Manager(_) => "failed",
            UndoError::Refused(_) => "refused",
        };
        Self::new(kind, error.to_string())
    }
}
