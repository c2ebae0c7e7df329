//! The group's files in the data directory.

use debal_text::replace;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

const STATE_FILE: &str = "group.state";
/// While it exists, the agent ignores its genesis file.
const NETWORK_LEFT_FILE: &str = "network.left";

/// Whether this data directory has moved from a version 1 network to groups.
pub(crate) fn has_left_network(directory: &Path) -> bool {
    directory.join(NETWORK_LEFT_FILE).exists()
}

/// Whether this data directory belongs to a member of a group.
pub(crate) fn is_member(directory: &Path) -> bool {
    StateFile::in_directory(directory).exists()
}

pub(crate) fn mark_network_left(directory: &Path) -> io::Result<()> {
    let text = "This agent has left its version 1 network and ignores the genesis file.\n";
    replace(&directory.join(NETWORK_LEFT_FILE), text.as_bytes())
}

fn sync_directory(file: &Path) -> io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// The member's snapshot; it exists exactly while this node is in a group.
#[derive(Clone)]
pub(super) struct StateFile(PathBuf);

impl StateFile {
    pub(super) fn in_directory(directory: &Path) -> Self {
        Self(directory.join(STATE_FILE))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn exists(&self) -> bool {
        self.0.exists()
    }

    pub(super) fn load(&self) -> io::Result<Vec<u8>> {
        std::fs::read(&self.0)
    }

    pub(super) fn save(&self, snapshot: &[u8]) -> io::Result<()> {
        replace(&self.0, snapshot)
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        match std::fs::remove_file(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_directory(&self.0)),
        }
    }
}
