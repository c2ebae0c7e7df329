//! The data directory: the names of its files, its lock, and the history's writer and reader.

mod backlog;
mod dismissed;
mod group_state;
mod held_fees;
pub(crate) mod history;
mod last_config;
pub(crate) mod manual;
mod old_network;
pub(crate) mod reader;
mod trusted;
mod writer;

pub(crate) use group_state::{GroupFiles, MAX_GROUPS, StateFile, StoredGroup, StoredRing};
pub(crate) use held_fees::HeldFees;
pub(crate) use trusted::{GroupTrust, Trusted};
pub(crate) use writer::HistoryWriter;

use crate::disk::{DirLock, LockError};
use crate::store::history::History;
use debal_crypto::SeedFile;
use debal_fees::announced::LimitRecord;
use debal_fees_manager::history::{FeeHistory, HistoryError};
use debal_rebalance::manager::{BookError, SpendingFile};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The data directory if none is named.
pub(crate) const DEFAULT_DIRECTORY: &str = "debal-data";
/// Name of the configuration file in a data directory.
pub const CONFIG_NAME: &str = "debal.toml";
/// Name of the control socket in a data directory.
pub const SOCKET_NAME: &str = "control.sock";
/// Name of the fee history in a data directory.
pub(crate) const FEE_HISTORY_NAME: &str = "fees.sqlite";

/// The data directory of an agent that was installed from a package. Only root and the agent's user
/// can read it.
const SYSTEM_DIR: &str = "/var/lib/debal";
/// Replaces [`SYSTEM_DIR`], so that no test reaches the agent of its machine.
const SYSTEM_DIR_VARIABLE: &str = "DEBAL_SYSTEM_DIR";

pub(crate) fn system_dir() -> PathBuf {
    let replacement = std::env::var_os(SYSTEM_DIR_VARIABLE).filter(|value| !value.is_empty());
    replacement.map_or_else(|| SYSTEM_DIR.into(), PathBuf::from)
}

/// An agent's data directory, which need not exist.
#[derive(Clone, Debug)]
pub(crate) struct DataDir(PathBuf);

impl DataDir {
    pub(crate) fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// The path without links, by which two names of one directory are compared.
    pub(crate) fn resolved(&self) -> PathBuf {
        let path = Path::new(".").join(&self.0);
        path.canonicalize().or_else(|_| std::path::absolute(&path)).unwrap_or(path)
    }

    /// The file beside the directory with the agent's card, which tells other user accounts which
    /// node the agent manages. Only a package creates it.
    pub(crate) fn card_file(&self) -> PathBuf {
        self.resolved().with_added_extension("node")
    }

    /// Excludes other agents until the lock is dropped.
    pub(crate) fn lock(&self) -> Result<DirLock, LockError> {
        DirLock::acquire(&self.0)
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.0.join(SeedFile::NAME).exists()
    }

    /// Whether our user owns the directory. Files that another user, such as root, creates here
    /// would be unreadable for the agent.
    pub(crate) fn is_owned_by_us(&self) -> bool {
        let owner = self.0.metadata().map(|metadata| metadata.uid());
        !owner.is_ok_and(|owner| owner != rustix::process::geteuid().as_raw())
    }

    /// The Unix second at which the identity was written.
    pub(crate) fn installed_s(&self) -> Option<u64> {
        let written = self.0.join(SeedFile::NAME).metadata().ok()?.modified().ok()?;
        Some(written.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
    }

    /// Writes a ring's node keys in the order of its channels, for `debal ring balance`.
    pub(crate) fn store_ring_route(&self, ring: &str, keys: &[String]) -> io::Result<PathBuf> {
        let directory = self.0.join("ring-routes");
        let path = directory.join(format!("{ring}.txt"));
        let text = keys.join("\n") + "\n";

        if std::fs::read_to_string(&path).ok().as_ref() != Some(&text) {
            std::fs::create_dir_all(directory)?;
            debal_text::replace(&path, text.as_bytes())?;
        }
        Ok(path)
    }

    /// The file that records the links between a ring's nodes when they last formed a closed loop.
    pub(crate) fn ring_loop(&self, ring: &str) -> PathBuf {
        self.0.join(format!("loop-{ring}.json"))
    }

    pub(crate) fn history(&self) -> PathBuf {
        self.0.join("history.sqlite")
    }

    /// Opens the history for writing. The caller holds the directory's lock.
    pub(crate) fn open_history(&self) -> Result<History, crate::store::history::HistoryError> {
        History::open(&self.history())
    }

    /// The file that exists from the alarm about a full disk until a start succeeds.
    pub(crate) fn full_disk_marker(&self) -> PathBuf {
        self.path().join("disk-full")
    }

    pub(crate) fn fee_history(&self) -> PathBuf {
        self.0.join(FEE_HISTORY_NAME)
    }

    /// The key of the node that the fee history belongs to, once a first pass has created it.
    pub(crate) fn fee_history_owner(&self) -> Option<String> {
        let history = FeeHistory::open_read_only(&self.fee_history()).ok()?;
        Some(history.owner().ok()??.pubkey)
    }

    /// The records of announced limits; none before a first pass has created the history.
    pub(crate) fn limit_records(
        &self,
    ) -> Result<impl Iterator<Item = LimitRecord> + use<>, HistoryError> {
        let path = self.fee_history();
        let records = path.exists().then(|| FeeHistory::open_read_only(&path)?.limit_records());
        Ok(records.transpose()?.unwrap_or_default().into_values())
    }

    /// The directory in which commands keep the books of a node that has no agent.
    pub(crate) fn of_node(state: &Path, key: &str) -> Self {
        Self(state.join("books").join(manual::node_name(key)))
    }

    /// Opens the budget, which stores the spending, the reservations and the approvals.
    pub(crate) fn open_budget(&self) -> Result<SpendingFile, BookError> {
        SpendingFile::open(&self.0)
    }

    /// Whether the operator has paused rebalancing. If that cannot be read, it counts as paused.
    pub(crate) fn is_paused(&self) -> bool {
        self.pause_file().try_exists().unwrap_or(true)
    }

    /// Stores or removes the pause. Its file is empty, so that it can be written on a full disk and
    /// cannot be damaged.
    pub(crate) fn store_pause(&self, paused: bool) -> io::Result<()> {
        if paused {
            return debal_text::replace(&self.pause_file(), &[]);
        }
        match std::fs::remove_file(self.pause_file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn pause_file(&self) -> PathBuf {
        self.0.join("paused")
    }

    /// The file whose content signs the dashboard's cookies, together with the identity. Removing
    /// it ends all logins.
    pub(crate) fn dashboard_logins(&self) -> PathBuf {
        self.0.join("dashboard.logins")
    }

    /// The file of the lasting conditions that notifications have reported.
    pub(crate) fn sent_warnings(&self) -> PathBuf {
        self.0.join("notified.json")
    }

    /// The file of the members' private channels, for routing rebates.
    pub(crate) fn rebate_channels(&self) -> PathBuf {
        self.0.join("private-channels.json")
    }

    /// The journal of cycles and rebates, which outlives a membership.
    pub(crate) fn cycle_journal(&self) -> PathBuf {
        self.0.join("cycles")
    }
}

/// The data directory of a running agent.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) directory: DataDir,
    pub(crate) history: HistoryWriter,
    pub(crate) held_fees: Arc<HeldFees>,
}

impl Store {
    /// Opens the directory's stores. The caller must hold the directory's lock.
    pub(crate) fn open(directory: DataDir) -> Self {
        // Opening the fee history migrates its schema. That is done now, because until then each
        // reader has to migrate a copy. A failure is only logged; a pass reports it if it lasts.
        let fee_history = directory.fee_history();
        if fee_history.exists()
            && let Err(error) = FeeHistory::open(&fee_history)
        {
            tracing::debug!(%error, "failed to migrate the fee history");
        }

        let held_fees = Arc::new(HeldFees::new(&directory));
        Self { history: HistoryWriter::open(&directory), held_fees, directory }
    }
}
