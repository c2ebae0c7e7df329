//! The journal of a new identity.
//!
//! An identity that lost its journal must not start over as if it had promised nothing, so a
//! journal is created only once.

use crate::init::{InitError, STARTER_CONFIG, create_with};
use crate::store::DataDir;
use debal_crypto::{Digest, Domain, Identity};
use debal_store::{Journal, OpenOptions, RealDisk};
use std::path::Path;

/// Makes a data directory. With a `seed` the identity is derived from it (clusters do that, so that
/// a run can be repeated), otherwise it is drawn.
///
/// # Errors
/// [`InitError`]; an identity that exists is never touched.
pub fn create(directory: &Path, seed: Option<&[u8; 32]>) -> Result<Identity, InitError> {
    let identity = create_with(directory, seed, STARTER_CONFIG)?;
    create_first_journal(directory, &identity)?;
    Ok(identity)
}

/// Creates the journal if the identity has never had one.
pub(super) fn create_first_journal(directory: &Path, identity: &Identity) -> Result<(), InitError> {
    let marker = DataDir::new(directory).new_identity_marker();
    if !marker.exists() {
        return Ok(());
    }
    let io = |source| InitError::Io { path: directory.to_owned(), source };
    Journal::open(RealDisk::new(directory).map_err(io)?, journal_options(identity).create())?;
    std::fs::remove_file(&marker).map_err(io)?;
    std::fs::File::open(directory).and_then(|opened| opened.sync_all()).map_err(io)
}

/// How the journal of an identity is opened: its name is derived from the secret, so that no peer
/// can craft bytes that look like its records.
#[must_use]
pub fn journal_options(identity: &Identity) -> OpenOptions {
    let secret = identity.transfer_secret(&Digest::of(Domain::DeriveSecret, &[b"journal"]));
    let mut id = [0; 16];
    id.iter_mut().zip(secret.expose()).for_each(|(to, from)| *to = *from);
    OpenOptions::new(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let entries = std::fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn the_journal_is_created_at_the_first_start_and_never_again() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let identity = create_with(directory, None, "").unwrap();
        let open = || Journal::open(RealDisk::new(directory).unwrap(), journal_options(&identity));
        assert!(matches!(open(), Err(debal_store::JournalError::Missing)));

        let before = names(directory);
        create_first_journal(directory, &identity).unwrap();
        assert!(open().is_ok());

        for name in names(directory).iter().filter(|name| !before.contains(name)) {
            std::fs::remove_file(directory.join(name)).unwrap();
        }
        create_first_journal(directory, &identity).unwrap();
        assert!(matches!(open(), Err(debal_store::JournalError::Missing)));
    }
}
