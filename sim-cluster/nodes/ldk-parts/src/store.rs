//! A node's directory: whole files, replaced at once, and used by one process only.

use fs4::{FileExt, TryLockError};
use serde::de::DeserializeOwned;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// A directory that no other process uses.
#[derive(Debug)]
pub struct Store {
    directory: PathBuf,
    /// Survive a power cut too, not only the end of the process.
    flush: bool,
    /// One write at a time: two of one file have the same draft.
    writing: Mutex<()>,
    _lock: File,
}

impl Store {
    /// Opens a directory, which is made if it is not there.
    ///
    /// # Errors
    /// The file system's, and a directory that another process uses.
    pub fn open(directory: &Path, flush: bool) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(directory.join("lock"))?;
        match FileExt::try_lock(&lock) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let text = format!("{}: another process uses this node", directory.display());
                return Err(io::Error::other(text));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
        Ok(Self { directory: directory.to_owned(), flush, writing: Mutex::default(), _lock: lock })
    }

    /// Where it is.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// A file, if it is there.
    pub fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(self.directory.join(name)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces a file: whoever reads it finds the old content or the new one, never a part.
    pub fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let _one = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let (path, draft) = (self.directory.join(name), self.directory.join(format!("{name}.new")));
        let mut options = OpenOptions::new();
        let mut file = options.create(true).truncate(true).write(true).mode(0o600).open(&draft)?;
        file.write_all(bytes)?;
        if self.flush {
            file.sync_data()?;
        }
        std::fs::rename(&draft, &path)?;
        if self.flush {
            File::open(path.parent().unwrap_or(&self.directory))?.sync_all()?;
        }
        Ok(())
    }

    /// Names of the whole files in a folder, which is made if it is not there.
    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let path = self.directory.join(folder);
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

    /// The lines of a file that grows, each a JSON value. One that a crash cut off was never acted
    /// upon: it is taken out, so that the next one does not continue it.
    pub fn lines<T: DeserializeOwned>(&self, name: &str) -> io::Result<Vec<T>> {
        let bytes = self.read(name)?.unwrap_or_default();
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let whole = bytes.get(..end).unwrap_or_default();
        if whole.len() < bytes.len() {
            self.write(name, whole)?;
        }
        let damaged = |error| io::Error::other(format!("the file {name} is damaged: {error}"));
        let lines = whole.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        lines.map(|line| serde_json::from_slice(line).map_err(damaged)).collect()
    }

    /// Opens a file to write behind its end.
    pub fn append(&self, name: &str) -> io::Result<Log> {
        let mut options = OpenOptions::new();
        let file = options.create(true).append(true).mode(0o600).open(self.directory.join(name))?;
        Ok(Log { file, flush: self.flush })
    }
}

/// A file that only grows.
#[derive(Debug)]
pub struct Log {
    file: File,
    flush: bool,
}

impl Log {
    /// Adds bytes; they are safe when this returns.
    pub fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        if self.flush { self.file.sync_data() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_process_uses_a_directory_and_finds_whole_files() {
        let place = tempfile::tempdir().unwrap();
        let store = Store::open(place.path(), true).unwrap();
        let refused = Store::open(place.path(), true).unwrap_err().to_string();
        assert!(refused.contains("another process"), "{refused}");
        assert_eq!(store.list("some").unwrap(), Vec::<String>::new());
        store.write("some/a", b"old").unwrap();
        store.write("some/a", b"new").unwrap();
        std::fs::write(place.path().join("some/b.new"), b"half").unwrap();
        assert_eq!(store.list("some").unwrap(), ["a"]);
        assert_eq!(store.read("some/a").unwrap().unwrap(), b"new");
        assert_eq!(store.read("some/b").unwrap(), None);
    }
}
