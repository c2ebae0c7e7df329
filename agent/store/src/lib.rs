//! An agent's files: an append-only journal, a directory lock and an SQLite history.
//!
//! Start with [`AppendLog`], the only file that guards funds: the agent acts on a record only after
//! it is durable there. The journal uses a [`Storage`], which tests replace by [`SimDisk`] to
//! simulate crashes. [`DirLock`] ensures that only one process writes to a data directory. The
//! [`history`] serves reports, and can be deleted at any time.
//!
//! Records are opaque bytes, so this crate knows nothing of the protocol. A write or flush that has
//! failed is never retried, because the state of the file is unknown afterwards.
//!
//! ```
//! use debal_store::{AppendLog, OpenOptions, SimDisk};
//!
//! let disk = SimDisk::new(1);
//! let options = OpenOptions::new([7; 16]);
//! let (mut journal, _) = AppendLog::open(disk.clone(), options.clone().create())?;
//! journal.append(b"a promise")?;
//! let promised = journal.flush()?; // only now may the promise leave this agent
//! assert_eq!(journal.flushed(), promised);
//!
//! drop(journal);
//! disk.crash();
//! let (_, recovered) = AppendLog::open(disk, options)?;
//! assert_eq!(recovered.records, [b"a promise"]);
//! # Ok::<(), debal_store::JournalError>(())
//! ```

pub mod history;
pub mod journal;
pub mod lock;
pub mod storage;

pub use history::{History, HistoryError};
pub use journal::{
    AppendLog, CutReason, CutTail, JournalError, OpenOptions, Position, Recovered, Space,
};
pub use lock::{DirLock, LockError};
pub use storage::{FailingDisk, ReadOnlyDisk, ReadStorage, RealDisk, SimDisk, Storage};
