//! The migration of directories that release 0.1.9 wrote, compared with what it reported of them.

use super::*;
use crate::store::history::EventRow;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

const RESOLVED: [&str; 4] = ["ledger-stopped", "ledger-rotated", "lightning-drained", "swaps-done"];

#[derive(Deserialize)]
struct Reported {
    unix_ms: u64,
    node: String,
    fees_day_msat: u64,
    channels: Vec<ReportedChannel>,
    moves: usize,
}

#[derive(Deserialize)]
struct ReportedChannel {
    id: String,
    local_msat: u64,
}

struct Sample {
    directory: DataDir,
    reported: Reported,
    _unpacked: tempfile::TempDir,
}

impl Sample {
    fn unpack(name: &str) -> Self {
        let unpacked = tempfile::tempdir().unwrap();
        let archive =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/agent/process/migration/samples.tar.gz");
        let mut tar = debal_test_support::command("tar", unpacked.path());
        assert!(tar.args(["--no-same-owner", "-xzf", archive]).status().unwrap().success());

        let reported = std::fs::read(unpacked.path().join(format!("{name}.expected.json")));
        Self {
            directory: DataDir::new(unpacked.path().join(name)),
            reported: serde_json::from_slice(&reported.unwrap()).unwrap(),
            _unpacked: unpacked,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    async fn migrate(&self) -> Result<(), MigrationError> {
        migrate(&self.directory, None, self.reported.unix_ms).await.map(drop)
    }

    fn fees_day_msat(&self) -> u64 {
        self.directory.open_budget().unwrap().read().spent(self.reported.unix_ms / 1_000).day_msat
    }

    fn moves(&self) -> usize {
        let mut count = 0;
        let history = self.directory.open_history().unwrap();
        let counted = history.visit_rebalances(0..u64::MAX, &mut |_| {
            count += 1;
            ControlFlow::Continue(())
        });
        counted.unwrap();
        count
    }

    /// The texts of the events of one kind.
    fn events(&self, kind: &str) -> Vec<String> {
        let mut texts = Vec::new();
        let history = self.directory.open_history().unwrap();
        let visited = history.visit(0..u64::MAX, &mut |row: EventRow| {
            if let Some(text) = row.detail["text"].as_str().filter(|_| row.kind == kind) {
                texts.push(text.to_owned());
            }
            ControlFlow::Continue(())
        });
        visited.unwrap();
        texts
    }

    /// The content of every file, but for SQLite's temporary ones.
    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut files = BTreeMap::new();
        let mut pending = vec![self.directory.path().to_owned()];
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if !path
                .extension()
                .is_some_and(|suffix| suffix == "sqlite-wal" || suffix == "sqlite-shm")
            {
                files.insert(path.clone(), std::fs::read(path).unwrap());
            }
        }
        files
    }
}

fn is_written_by_the_migration(path: &Path) -> bool {
    path.ends_with("history.sqlite") || path.ends_with("keeper.json")
}

#[tokio::test]
async fn identity_history_and_spent_budget_are_kept_even_if_the_migration_is_repeated() {
    for name in RESOLVED {
        let sample = Sample::unpack(name);
        let before = sample.files();

        // A migration that is killed has not written its marker.
        for _ in 0..2 {
            sample.migrate().await.unwrap();
            assert_eq!(sample.fees_day_msat(), sample.reported.fees_day_msat, "{name}");
            assert_eq!(sample.moves(), sample.reported.moves, "{name}");
            std::fs::remove_file(sample.path("network.left")).unwrap();
        }

        let identity = SeedFile::in_directory(sample.directory.path()).open().unwrap().node();
        assert_eq!(identity.to_string(), sample.reported.node);
        let after = sample.files();
        for (path, content) in before.iter().filter(|(path, _)| !is_written_by_the_migration(path))
        {
            assert!(after.get(path) == Some(content), "{} has changed", path.display());
        }
    }
}

#[tokio::test]
async fn final_ledger_balances_and_swaps_become_events() {
    for name in ["ledger-stopped", "ledger-rotated"] {
        let sample = Sample::unpack(name);
        sample.migrate().await.unwrap();

        let events = sample.events("ledger_channel");
        assert_eq!(events.len(), sample.reported.channels.len(), "{events:?}");
        for channel in &sample.reported.channels {
            let balance = format!(" {} msat local", channel.local_msat);
            let is_listed = |text: &String| text.contains(&channel.id) && text.contains(&balance);
            assert!(events.iter().any(is_listed), "{name}: {events:?}");
        }
    }

    let sample = Sample::unpack("swaps-done");
    sample.migrate().await.unwrap();
    let events = sample.events("swap");
    let is_summary = |text: &&String| text.contains("buy 398780 sat") && text.ends_with(" 649 sat");
    assert_eq!(events.iter().filter(is_summary).count(), 1, "{events:?}");
}

#[tokio::test]
async fn an_open_leg_or_swap_is_refused_and_nothing_is_written() {
    for (name, open) in [
        ("open-leg", "1 open cycle"),
        ("open-leg-snapshot", "1 open cycle"),
        ("open-swap", "1 open swap"),
    ] {
        let sample = Sample::unpack(name);
        let before = sample.files();

        let message = sample.migrate().await.unwrap_err().to_string();
        for part in [open, "0.1.9", "debal drain", "debal stop"] {
            assert!(message.contains(part), "{name}: {message}");
        }
        assert!(sample.files() == before, "{name} has changed");
    }
}

#[tokio::test]
async fn a_missing_or_damaged_journal_is_refused() {
    let sample = Sample::unpack("lightning-drained");
    let journal = sample.path("journal-00000001.log");
    let mut bytes = std::fs::read(&journal).unwrap();

    bytes[200] ^= 1;
    std::fs::write(&journal, bytes).unwrap();
    assert!(matches!(sample.migrate().await, Err(MigrationError::Failed(_))));

    std::fs::remove_file(journal).unwrap();
    assert!(matches!(sample.migrate().await, Err(MigrationError::Failed(_))));
    assert!(!sample.directory.has_left_old_network());
}

#[tokio::test]
async fn a_member_that_has_left_is_not_migrated() {
    let sample = Sample::unpack("left");
    let before = sample.files();

    sample.migrate().await.unwrap();
    assert!(sample.files() == before);
}
