//! The data directory inside a container's volume.
//!
//! The data directory must be private, and only its owner can make it so. If the volume belongs to
//! another user, the agent therefore uses a subdirectory. The configuration names the volume in
//! both cases.

use debal_crypto::SeedFile;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub(crate) const SUBDIRECTORY: &str = "data";

fn owner(path: &Path) -> Option<u32> {
    std::fs::metadata(path).ok().map(|metadata| metadata.uid())
}

/// Whether the directory exists and belongs to another user, so that we cannot make it private.
pub(crate) fn is_foreign(directory: &Path) -> bool {
    let user = rustix::process::geteuid();
    !user.is_root() && owner(directory).is_some_and(|owner| owner != user.as_raw())
}

/// The actual data directory for the configured path `named`: its subdirectory if only that has an
/// agent's identity and is not foreign, and otherwise `named` itself.
pub(crate) fn data_dir_in(named: PathBuf) -> PathBuf {
    let inner = named.join(SUBDIRECTORY);
    let has_identity = |directory: &Path| directory.join(SeedFile::NAME).exists();
    if has_identity(&inner) && !has_identity(&named) && !is_foreign(&inner) { inner } else { named }
}
