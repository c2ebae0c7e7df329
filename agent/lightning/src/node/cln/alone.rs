//! Ensures that only one agent uses a Core Lightning node.
//!
//! Every user of the node's socket is on the same machine, so a lock on the socket's directory is
//! enough. The operating system releases it when the process ends.

use crate::node::Occupied;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

/// The maximum number of symbolic links to follow, which is the same as in Linux.
const LINKS_MAX: usize = 40;

/// Resolves symbolic links to the socket, which need not exist while lightningd is stopped.
fn follow_links(socket: &Path) -> PathBuf {
    let mut path = socket.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = path.read_link() else { break };
        path.pop();
        path.push(target);
    }
    path
}

/// Locks the node's directory until the result is dropped.
pub(super) fn lock_node(socket: &Path) -> Occupied {
    let socket = follow_links(socket);
    let parent = socket.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = parent.unwrap_or(Path::new("."));

    let locked = File::open(directory).map_err(TryLockError::Error);
    let locked = locked.and_then(|file| file.try_lock().map(|()| file));
    match locked {
        Ok(file) => Occupied::Ours(Box::pin(async move {
            // The lock lasts for as long as the file is open, so this future keeps the file. It
            // never completes, because no other agent can take the lock from us.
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn links_to_a_socket_share_its_lock_and_links_to_other_nodes_do_not() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for directory in ["node", "other", "links"] {
            std::fs::create_dir(path(directory)).unwrap();
        }
        symlink("../node/lightning-rpc", path("links/relative")).unwrap();
        symlink(path("links/relative"), path("chained")).unwrap();
        symlink("node", path("directory")).unwrap();
        symlink(path("other/lightning-rpc"), path("links/other")).unwrap();
        let first = lock_node(&path("links/relative"));
        assert!(matches!(first, Occupied::Ours(_)));
        for socket in ["node/lightning-rpc", "chained", "directory/lightning-rpc"] {
            assert!(matches!(lock_node(&path(socket)), Occupied::Taken(_)), "{socket}");
        }
        assert!(matches!(lock_node(&path("links/other")), Occupied::Ours(_)));
    }
}
