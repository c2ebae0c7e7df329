//! Persists the *legs*, the expected HTLCs that the agent has registered, in a JSON file in
//! lightningd's directory.
//!
//! The file is replaced atomically. An unreadable file is an error and not an empty list, because
//! the HTLCs of its legs would otherwise be failed back.

use crate::legs::Legs;
use serde_json::Value;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The size limit of the file, far above what the open legs need.
const MAX_BYTES: u64 = 16 << 20;

/// The file of one plugin instance.
#[derive(Clone, Debug)]
pub(crate) struct Store(PathBuf);

impl Store {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn read(&self) -> Result<Legs, String> {
        let with_path = |why: String| format!("{}: {why}", self.0.display());
        let file = match File::open(&self.0) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Legs::default()),
            Err(error) => return Err(with_path(error.to_string())),
        };

        let mut text = String::new();
        let read = file.take(MAX_BYTES).read_to_string(&mut text);
        read.map_err(|error| with_path(error.to_string()))?;
        let value: Value =
            serde_json::from_str(&text).map_err(|error| with_path(error.to_string()))?;
        Legs::read(&value)
            .ok_or_else(|| with_path("the file is not a valid list of legs".to_owned()))
    }

    /// Replaces the file, and returns once it is synced to disk.
    pub(crate) fn write(&self, legs: &Legs) -> std::io::Result<()> {
        let new = self.0.with_extension("new");
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(legs.write().to_string().as_bytes())?;
        file.sync_all()?;

        std::fs::rename(&new, &self.0)?;
        let directory = self.0.parent().unwrap_or(Path::new("."));
        File::open(directory)?.sync_all()
    }
}
