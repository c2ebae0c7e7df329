//! Locks a data directory for one process, and counts the starts of its agent.
//!
//! Two agents with one identity would sign conflicting states. So the lock is taken before anything
//! else is opened, and is held until the process ends. There are no stale locks to remove, because
//! the operating system releases the lock when its owner exits.

#[cfg(test)]
mod tests;

use crate::disk::{ReadStorage, RealDisk, Storage};
use fs4::{FileExt, TryLockError};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const LOCK_FILE: &str = "lock";
const COUNTER_FILE: &str = "boots";
const COUNTER_TEMP_FILE: &str = "boots.new";
/// Enough for 20 digits, a space, a checksum of 8 characters and a line end.
const MAX_COUNTER_BYTES: usize = 32;

/// An error from locking a data directory.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process owns the directory.
    #[error(
        "the data directory {dir} is in use by process {}; stop that agent first, or give this one \
         its own directory",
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
    /// The start counter is damaged.
    #[error(
        "the start counter {} is damaged; check the disk, then set it to a number above the count \
         of all previous starts with `echo NUMBER > {}`", .file.display(), .file.display()
    )]
    DamagedCounter {
        /// The counter's file.
        file: PathBuf,
    },
}

/// An exclusive lock on a data directory. It is released when it is dropped, or when the process
/// ends for any reason.
#[derive(Debug)]
pub struct DirLock {
    dir: PathBuf,
    boot: u64,
    file: File,
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting shares the descriptor.
        let _ = FileExt::unlock(&self.file);
    }
}

impl DirLock {
    /// Locks the directory, and durably increments its start counter. A missing directory is
    /// created, with access for its owner only.
    pub fn acquire(dir: &Path) -> Result<Self, LockError> {
        let io_error = |doing| {
            let dir = dir.to_owned();
            move |source| LockError::Io { dir, doing, source }
        };
        let mut disk = RealDisk::new(dir).map_err(io_error("open a file"))?;
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(crate::disk::FILE_MODE)
            .open(dir.join(LOCK_FILE))
            .map_err(io_error("open the lock file"))?;

        match FileExt::try_lock(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(LockError::Held { dir: dir.to_owned(), pid: read_pid(&mut file) });
            }
            Err(TryLockError::Error(error)) => return Err(io_error("take the lock")(error)),
        }

        write_pid(&mut file).map_err(io_error("write the lock file"))?;
        let boot = increment_counter(&mut disk, dir)?;
        Ok(Self { dir: dir.to_owned(), boot, file })
    }

    /// The number of this start, counted from 1. It never repeats for one directory.
    pub fn boot(&self) -> u64 {
        self.boot
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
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

fn increment_counter(disk: &mut RealDisk, dir: &Path) -> Result<u64, LockError> {
    let io_error =
        |source| LockError::Io { dir: dir.to_owned(), doing: "update the start counter", source };
    let damaged = || LockError::DamagedCounter { file: dir.join(COUNTER_FILE) };

    let names = disk.list().map_err(io_error)?;
    let exists = |wanted: &str| names.iter().any(|name| name == wanted);
    let previous = if exists(COUNTER_FILE) {
        let mut bytes = [0; MAX_COUNTER_BYTES + 1];
        let count = disk.read(COUNTER_FILE, 0, &mut bytes).map_err(io_error)?;
        parse_counter(&bytes[..count]).ok_or_else(damaged)?
    } else {
        0
    };
    let boot = previous.checked_add(1).ok_or_else(damaged)?;

    if exists(COUNTER_TEMP_FILE) {
        disk.remove(COUNTER_TEMP_FILE).map_err(io_error)?;
    }
    let digits = boot.to_string();
    let line = format!("{digits} {:08x}\n", crc32c::crc32c(digits.as_bytes()));
    disk.create(COUNTER_TEMP_FILE).map_err(io_error)?;
    disk.write(COUNTER_TEMP_FILE, 0, line.as_bytes()).map_err(io_error)?;
    disk.sync(COUNTER_TEMP_FILE).map_err(io_error)?;
    disk.rename(COUNTER_TEMP_FILE, COUNTER_FILE).map_err(io_error)?;
    Ok(boot)
}

/// Parses a line with a number and the checksum of its digits. The checksum is optional, so that an
/// operator can repair the file by hand.
fn parse_counter(bytes: &[u8]) -> Option<u64> {
    if bytes.len() > MAX_COUNTER_BYTES {
        return None;
    }
    let text = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
    let mut words = text.split_whitespace();
    let digits = words.next()?;
    if let Some(checksum) = words.next()
        && u32::from_str_radix(checksum, 16).ok()? != crc32c::crc32c(digits.as_bytes())
    {
        return None;
    }
    match words.next() {
        Some(_) => None,
        None => digits.parse().ok(),
    }
}
