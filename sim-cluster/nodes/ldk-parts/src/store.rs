//! A node's data directory, with an exclusive lock, atomic file writes and append-only logs.

use serde::de::DeserializeOwned;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// A directory that no other process uses.
#[derive(Debug)]
pub struct Store {
    directory: PathBuf,
    /// Whether writes are synced to disk, so that they also survive a power loss.
    fsync: bool,
    /// Serialises writes, because two writes of one file would share a temporary file.
    writing: Mutex<()>,
    _lock: File,
}

impl Store {
    /// Opens and locks a directory, and creates it if necessary.
    ///
    /// # Errors
    /// The directory cannot be created, or another process holds its lock.
    pub fn open(directory: &Path, fsync: bool) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(directory.join("lock"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let text = format!("{}: another process uses this node", directory.display());
                return Err(io::Error::other(text));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }

        Ok(Self { directory: directory.to_owned(), fsync, writing: Mutex::default(), _lock: lock })
    }

    /// Reads a file. Returns `None` if it does not exist.
    pub fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(self.directory.join(name)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces a file atomically: a reader finds either the old content or the new.
    pub fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let _guard = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.directory.join(name);
        let temporary = self.directory.join(format!("{name}.new"));

        let mut options = OpenOptions::new();
        let mut file =
            options.create(true).truncate(true).write(true).mode(0o600).open(&temporary)?;
        file.write_all(bytes)?;
        if self.fsync {
            file.sync_data()?;
        }

        std::fs::rename(&temporary, &path)?;
        if self.fsync {
            File::open(path.parent().unwrap_or(&self.directory))?.sync_all()?;
        }
        Ok(())
    }

    /// The sorted file names in a subdirectory, without temporary files. Creates it if necessary.
    pub fn list(&self, subdirectory: &str) -> io::Result<Vec<String>> {
        let path = self.directory.join(subdirectory);
        std::fs::create_dir_all(&path)?;
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if Path::new(&name).extension().is_none_or(|extension| extension != "new") {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Reads a log with one JSON value on each line. A last line that a crash has truncated was
    /// never acted on. It is removed, so that the next entry starts on its own line.
    pub fn lines<T: DeserializeOwned>(&self, name: &str) -> io::Result<Vec<T>> {
        let bytes = self.read(name)?.unwrap_or_default();
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let complete = bytes.get(..end).unwrap_or_default();
        if complete.len() < bytes.len() {
            self.write(name, complete)?;
        }

        let damaged = |error| io::Error::other(format!("the file {name} is damaged: {error}"));
        let lines = complete.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        lines.map(|line| serde_json::from_slice(line).map_err(damaged)).collect()
    }

    /// Opens a file for appending.
    pub fn append(&self, name: &str) -> io::Result<AppendLog> {
        let mut options = OpenOptions::new();
        let file = options.create(true).append(true).mode(0o600).open(self.directory.join(name))?;
        Ok(AppendLog { file, fsync: self.fsync })
    }
}

/// An append-only file.
#[derive(Debug)]
pub struct AppendLog {
    file: File,
    fsync: bool,
}

impl AppendLog {
    /// Appends bytes, which survive a crash once this returns.
    pub fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        if self.fsync { self.file.sync_data() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_locked_and_writes_are_atomic() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), true).unwrap();
        let refused = Store::open(directory.path(), true).unwrap_err().to_string();
        assert!(refused.contains("another process"), "{refused}");

        assert_eq!(store.list("some").unwrap(), Vec::<String>::new());
        store.write("some/a", b"old").unwrap();
        store.write("some/a", b"new").unwrap();
        std::fs::write(directory.path().join("some/b.new"), b"half").unwrap();
        assert_eq!(store.list("some").unwrap(), ["a"]);
        assert_eq!(store.read("some/a").unwrap().unwrap(), b"new");
        assert_eq!(store.read("some/b").unwrap(), None);
    }
}
