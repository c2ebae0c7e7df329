//! Locks a data directory for one process.
//!
//! Two agents in one directory would spend the same budget. So the lock is taken before anything
//! else is opened, and is held until the process ends. There are no stale locks to remove, because
//! the operating system releases the lock when its owner exits.

#[cfg(test)]
mod tests;

use super::{FILE_MODE, RealDisk};
use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const LOCK_FILE: &str = "lock";

/// An error from locking a data directory.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process owns the directory.
    #[error(
        "the data directory {dir} is in use by process {}; stop that agent or command first, or \
         give this one its own directory",
        .pid.map_or_else(|| "(unknown)".to_owned(), |pid| pid.to_string())
    )]
    Held {
        /// The directory.
        dir: PathBuf,
        /// The owner's process id, if it could be read.
        pid: Option<u32>,
    },
    /// The operating system refused a call.
    #[error("cannot {doing} in the data directory {dir}: {source}")]
    Io {
        /// The directory.
        dir: PathBuf,
        /// The operation that failed.
        doing: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
}

/// An exclusive lock on a data directory. It is released when it is dropped, or when the process
/// ends for any reason.
#[derive(Debug)]
pub(crate) struct DirLock {
    file: File,
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Unlock explicitly. A child process that is just starting may share the descriptor, and
        // closing it here would then not release the lock.
        let _ = self.file.unlock();
    }
}

impl DirLock {
    /// Locks the directory. A missing directory is created, with access for its owner only.
    pub(crate) fn acquire(dir: &Path) -> Result<Self, LockError> {
        let io_error = |doing| {
            let dir = dir.to_owned();
            move |source| LockError::Io { dir, doing, source }
        };
        RealDisk::new(dir).map_err(io_error("open a file"))?;
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(dir.join(LOCK_FILE))
            .map_err(io_error("open the lock file"))?;

        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(LockError::Held { dir: dir.to_owned(), pid: read_pid(&mut file) });
            }
            Err(TryLockError::Error(error)) => return Err(io_error("take the lock")(error)),
        }

        write_pid(&mut file).map_err(io_error("write the lock file"))?;
        Ok(Self { file })
    }
}

fn read_pid(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.take(16).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

fn write_pid(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())?;
    file.sync_data()
}
