//! Lets only one program set a node's fees unattended.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

/// Held by the agent or the fee daemon that manages the fees of a history, until it is dropped.
#[derive(Debug)]
pub struct ManagerLock {
    file: File,
}

impl Drop for ManagerLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting shares the descriptor.
        let _ = self.file.unlock();
    }
}

impl ManagerLock {
    /// Takes the lock of the history at `path`. Returns `None` if another manager holds it.
    ///
    /// # Errors
    /// The lock's file cannot be created beside the history.
    pub fn try_take(history: &Path) -> io::Result<Option<Self>> {
        let mut path = history.as_os_str().to_owned();
        path.push(".manager");

        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self { file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_manager_waits_until_the_first_has_ended() {
        let directory = tempfile::tempdir().unwrap();
        let take = || ManagerLock::try_take(&directory.path().join("fees.sqlite")).unwrap();

        let first = take();
        assert!(first.is_some() && take().is_none());
        drop(first);
        assert!(take().is_some());
    }
}
