//! Fee changes that wait for the operator's word, and those that an observer would make.
//!
//! A word must be on disk before it is answered, and a name must never stand for two changes.

use super::report;
use debal_fees_manager::{Applied, ChannelRun, Outcome, Proposal};
use debal_keeper::Mode;
use debal_keeper::book::OPEN_S;
use debal_protocol::ChannelId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

const FILE_NAME: &str = "fee-approvals.json";
/// A channel rests so long after a change was declined, as after a refill.
const DECLINED_S: u64 = 86_400;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Waiting,
    Approved,
    Declined,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Suggestion {
    id: String,
    proposal: Proposal,
    what: String,
    why: String,
    /// The rule file that asked for it: with other rules it is void.
    digest: String,
    state: State,
    until_s: u64,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    /// Suggestions ever made.
    count: u64,
    /// At most one a channel.
    open: Vec<Suggestion>,
}

/// Between the operator and the passes of the fee rules.
pub struct Approvals {
    mode: Mode,
    path: PathBuf,
    stored: Mutex<Stored>,
    wake: Notify,
}

impl Suggestion {
    fn holds(&self, digest: &str, now_s: u64) -> bool {
        self.digest == digest && now_s < self.until_s
    }

    fn outlives(&self, applied: &Applied) -> bool {
        let open =
            |run: &ChannelRun| run.waits_for_approval() || run.outcome == Outcome::NotReached;
        self.state == State::Declined
            || applied.channels.iter().any(|run| open(run) && self.proposal.fits(run))
    }
}

fn why(run: &ChannelRun) -> String {
    let [section, strategy] = [&run.section, &run.strategy].map(|it| it.as_deref().unwrap_or("-"));
    let rule = format!("section [{section}] of the fee rules, strategy {strategy}");
    run.notes.iter().fold(rule, |text, note| format!("{text}; {note}"))
}

impl Approvals {
    /// Reads what an earlier run left in a data directory.
    pub fn open(directory: &Path, mode: Mode, has_rules: bool) -> Result<Self, String> {
        let path = directory.join(FILE_NAME);
        let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let mut stored = match read {
            Ok(stored) => stored,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Stored::default(),
            Err(error) => {
                let path = path.display();
                return Err(format!(
                    "{path}: {error}; remove it, and the changes are proposed again"
                ));
            }
        };
        if mode != Mode::Suggest || !has_rules {
            stored.open.clear();
        }
        Ok(Self { mode, path, stored: Mutex::new(stored), wake: Notify::new() })
    }

    fn stored(&self) -> MutexGuard<'_, Stored> {
        // It is only ever replaced whole.
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A change counts only once it is on disk.
    fn change<T>(&self, act: impl FnOnce(&mut Stored) -> T) -> Result<T, String> {
        let mut stored = self.stored();
        let mut next = stored.clone();
        let result = act(&mut next);
        if next != *stored {
            self.save(&next).map_err(|error| format!("{}: {error}", self.path.display()))?;
            *stored = next;
        }
        Ok(result)
    }

    fn save(&self, stored: &Stored) -> io::Result<()> {
        let beside = self.path.with_extension("new");
        let mut file = File::create(&beside)?;
        file.write_all(&serde_json::to_vec(stored)?)?;
        file.sync_all()?;
        std::fs::rename(&beside, &self.path)?;
        // The name itself is on disk only once its directory is.
        File::open(self.path.with_file_name("."))?.sync_all()
    }

    /// What a pass of these rules may send; nothing to go by where nobody is asked.
    pub fn approved(&self, digest: &str, now_s: u64) -> Option<Vec<Proposal>> {
        let stored = self.stored();
        let approved = stored
            .open
            .iter()
            .filter(|one| one.state == State::Approved && one.holds(digest, now_s));
        (self.mode != Mode::Act).then(|| approved.map(|one| one.proposal).collect())
    }

    /// Takes in what a pass made and what it held back; returns the new suggestions in words.
    pub fn after(
        &self,
        applied: &Applied,
        digest: &str,
        now_s: u64,
    ) -> Result<Vec<String>, String> {
        self.change(|stored| {
            stored.open.retain(|one| one.holds(digest, now_s) && one.outlives(applied));
            let mut news = Vec::new();
            for run in applied.channels.iter().filter(|run| run.waits_for_approval()) {
                if stored.open.iter().any(|one| one.proposal.chan_id == run.chan_id) {
                    continue;
                }
                stored.count = stored.count.saturating_add(1);
                let (id, change) = (format!("f{}", stored.count), report::change(run));
                news.push(match self.mode {
                    Mode::Suggest => format!("`debal approve {id}` changes {change}"),
                    _ => format!("Would change {change}"),
                });
                stored.open.push(Suggestion {
                    id,
                    proposal: run.into(),
                    what: format!("Change {change}"),
                    why: why(run),
                    digest: digest.to_owned(),
                    state: State::Waiting,
                    until_s: now_s.saturating_add(OPEN_S),
                });
            }
            news
        })
    }

    /// The operator's word; returns the change in words, or nothing if none of that name waits.
    pub fn decide(&self, id: &str, yes: bool, now_s: u64) -> Result<Option<String>, String> {
        if self.mode != Mode::Suggest {
            return Ok(None);
        }
        let what = self.change(|stored| {
            let one = stored.open.iter_mut().find(|one| one.id == id);
            let one = one.filter(|one| one.state == State::Waiting && now_s < one.until_s)?;
            let (state, for_s) =
                if yes { (State::Approved, OPEN_S) } else { (State::Declined, DECLINED_S) };
            (one.state, one.until_s) = (state, now_s.saturating_add(for_s));
            Some(one.what.clone())
        })?;
        if yes && what.is_some() {
            self.wake.notify_one();
        }
        Ok(what)
    }

    /// Waits until a change is approved.
    pub async fn decided(&self) {
        self.wake.notified().await;
    }

    /// What nobody has decided on, in the shape of the refills that wait.
    pub fn listed(&self, now_s: u64) -> Vec<Value> {
        let stored = self.stored();
        let waiting =
            stored.open.iter().filter(|one| one.state == State::Waiting && now_s < one.until_s);
        let shown = |one: &Suggestion| {
            json!({
                "id": one.id,
                "kind": "fee",
                "what": one.what,
                "why": one.why,
                "channel": ChannelId(one.proposal.chan_id).to_string(),
                "old": one.proposal.old,
                "new": one.proposal.new,
                "expires_unix_ms": one.until_s.saturating_mul(1_000),
            })
        };
        waiting.map(shown).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_history::Policy;

    #[test]
    fn an_approval_outlives_a_restart_but_not_its_time_its_rules_or_its_mode() {
        let directory = tempfile::tempdir().unwrap();
        let open = |mode| Approvals::open(directory.path(), mode, true).unwrap();
        let old = Policy::default();
        let proposal = Proposal { chan_id: 1, old, new: Policy { fee_ppm: 9, ..old } };
        let [id, what, why, digest] = ["f1", "what", "why", "rules"].map(str::to_owned);
        let one =
            Suggestion { id, proposal, what, why, digest, state: State::Waiting, until_s: 100 };
        open(Mode::Suggest).change(|stored| stored.open.push(one)).unwrap();
        assert_eq!(open(Mode::Suggest).decide("f1", true, 100), Ok(None));
        assert_eq!(open(Mode::Suggest).decide("f1", true, 0), Ok(Some("what".to_owned())));
        assert_eq!(open(Mode::Suggest).approved("rules", 1), Some(vec![proposal]));
        assert_eq!(open(Mode::Suggest).approved("rules", OPEN_S), Some(Vec::new()));
        assert_eq!(open(Mode::Suggest).approved("other rules", 1), Some(Vec::new()));
        assert_eq!(open(Mode::Observe).approved("rules", 1), Some(Vec::new()));
    }
}
