//! One agent beside one Core Lightning node: whoever uses its socket is on its machine, so a lock
//! on the socket's directory tells them apart. The operating system releases it with the process.

use debal_htlc::Occupied;
use fs4::{FileExt, TryLockError};
use std::fs::File;
use std::path::Path;

/// Locks the node's directory for as long as the answer lives.
pub(super) fn alone(directory: Option<&Path>) -> Occupied {
    let here = Path::new(".");
    let directory =
        directory.map_or(here, |path| if path.as_os_str().is_empty() { here } else { path });
    let locked = File::open(directory).map_err(TryLockError::Error);
    let locked = locked.and_then(|file| FileExt::try_lock(&file).map(|()| file));
    match locked {
        Ok(file) => Occupied::Ours(Box::pin(async move {
            // Holding the open file is holding the lock.
            let _file = file;
            std::future::pending::<String>().await
        })),
        Err(TryLockError::WouldBlock) => {
            Occupied::Taken(format!("it holds the lock on {}", directory.display()))
        }
        Err(TryLockError::Error(error)) => {
            tracing::warn!(%error, "cannot check for a second agent on this node");
            Occupied::Ours(Box::pin(std::future::pending::<String>()))
        }
    }
}
