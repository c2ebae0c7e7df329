//! The files that the agent finds, writes and renames when it migrates from a version 1 network.
//!
//! Early releases of DEBAL formed such networks, which ran a ledger of their own in place of a
//! Lightning node.

use super::{DataDir, FEE_HISTORY_NAME};
use std::io;
use std::path::PathBuf;

impl DataDir {
    /// Whether the agent was in a version 1 network. A journal does not show that, because early
    /// standalone agents and group members have one too.
    pub(crate) fn was_in_old_network(&self) -> bool {
        self.0.join("network").exists()
    }

    pub(crate) fn has_left_old_network(&self) -> bool {
        self.left_marker().exists()
    }

    /// Writes the marker of a finished migration.
    pub(crate) fn mark_old_network_left(&self) -> io::Result<()> {
        let text = b"This agent has left its version 1 network and ignores the genesis file.\n";
        debal_text::replace(&self.left_marker(), text)
    }

    fn left_marker(&self) -> PathBuf {
        self.0.join("network.left")
    }

    pub(crate) fn old_swap_journal(&self) -> PathBuf {
        self.0.join("swaps")
    }

    /// Renames the ledger's fee history to `ledger-fees.sqlite`, so that a Lightning node can start
    /// its own. The main database file goes last, so that the next start finishes the job after a
    /// crash.
    pub(crate) fn set_ledger_fees_aside(&self) -> io::Result<()> {
        for suffix in ["-wal", "-shm", ""] {
            let name = format!("{FEE_HISTORY_NAME}{suffix}");
            let from = self.0.join(&name);
            if from.try_exists()? {
                std::fs::rename(from, self.0.join(format!("ledger-{name}")))?;
            }
        }
        Ok(())
    }
}
