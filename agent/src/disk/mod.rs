//! Locks a data directory, and provides the file operations for the journal (a write-ahead log)
//! within it.
//!
//! Reading and writing are separate traits, so that the migration of an old data directory cannot
//! change its journal. An implementation must not buffer a write beyond `sync`, and must not retry
//! a failed one. Tests replace the real files by a disk that simulates crashes.

#[cfg(test)]
mod failing;
mod lock;
mod real;
#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use failing::{FailingDisk, Op};
pub(crate) use lock::{DirLock, LockError};
pub(crate) use real::FILE_MODE;
pub(crate) use real::{ReadOnlyDisk, RealDisk};
#[cfg(test)]
pub(crate) use sim::{SimDisk, SimFaults};

use std::io;

/// Longest file name accepted, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 64;

/// Read access to the files of one directory.
pub(crate) trait ReadStorage: Send {
    /// Names of all files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Length of the file in bytes, including allocated bytes that read as zero.
    fn size(&self, name: &str) -> io::Result<u64>;

    /// Fills `buffer` from `offset`; fewer bytes than asked for come back only at the end of the
    /// file.
    fn read(&self, name: &str, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
}

/// Write access to the files of one directory.
///
/// Durability contract: `write` and `allocate` are durable after the next `sync` of that file;
/// every other call is durable when it returns. A disk writes a 512-byte sector whole or not at
/// all, and never harms a byte that was not part of a write since the last `sync`. An error from
/// any call leaves the file in an unknown state.
pub(crate) trait Storage: ReadStorage {
    /// Creates an empty file readable by its owner only; fails when the name exists.
    fn create(&mut self, name: &str) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, growing the file where needed.
    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes every earlier write and allocation of this file durable. After an error the bytes may
    /// be lost even if a second call succeeds, so there must be no second call.
    fn sync(&mut self, name: &str) -> io::Result<()>;

    /// Truncates the file to `bytes`.
    fn truncate(&mut self, name: &str, bytes: u64) -> io::Result<()>;

    /// Reserves space, so that writes below `bytes` cannot fail for a full disk. New bytes read as
    /// zero. Fails with `StorageFull`, and without effect, if there is not enough space.
    fn allocate(&mut self, name: &str, bytes: u64) -> io::Result<()>;

    /// Renames a file, replacing one of the new name.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&mut self, name: &str) -> io::Result<()>;
}

/// Refuses a name that could leave the directory, or be that of a hidden file.
fn check_name(name: &str) -> io::Result<()> {
    let is_plain =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-".contains(&byte);
    let is_valid = !name.is_empty()
        && name.len() <= MAX_NAME_BYTES
        && !name.starts_with('.')
        && name.bytes().all(is_plain);
    if is_valid {
        Ok(())
    } else {
        Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{name:?} is not a plain file name"),
        ))
    }
}
