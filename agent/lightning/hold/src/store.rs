//! The legs on disk, beside lightningd's own files.
//!
//! A file is replaced as a whole or not at all. One that cannot be read must never be taken for an
//! empty one: the legs it held would be refused.

use crate::legs::Legs;
use serde_json::Value;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Far above what the legs that are open at a time need.
const MAX_BYTES: u64 = 16 << 20;

/// Where one program keeps its legs.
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
        let wrong = |why: String| format!("{}: {why}", self.0.display());
        let file = match File::open(&self.0) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Legs::default()),
            Err(error) => return Err(wrong(error.to_string())),
        };
        let mut text = String::new();
        let read = file.take(MAX_BYTES).read_to_string(&mut text);
        read.map_err(|error| wrong(error.to_string()))?;
        let value: Value = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
        Legs::read(&value).ok_or_else(|| wrong("the file is not a valid list of legs".to_owned()))
    }

    /// Returns once everything is on the disk.
    pub(crate) fn write(&self, legs: &Legs) -> std::io::Result<()> {
        let new = self.0.with_extension("new");
        let options =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new);
        let mut file = options?;
        file.write_all(legs.write().to_string().as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&new, &self.0)?;
        let directory = self.0.parent().unwrap_or(Path::new("."));
        File::open(directory)?.sync_all()
    }
}
