//! The file that holds the state of a group member.

use debal_text::replace;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

fn sync_directory(file: &Path) -> io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// The member's snapshot.
#[derive(Clone)]
pub(crate) struct StateFile(pub(super) PathBuf);

impl StateFile {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.exists()
    }

    pub(crate) fn load(&self) -> io::Result<Vec<u8>> {
        std::fs::read(&self.0)
    }

    pub(crate) fn save(&self, snapshot: &[u8]) -> io::Result<()> {
        replace(&self.0, snapshot)
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        match std::fs::remove_file(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_directory(&self.0)),
        }
    }
}
