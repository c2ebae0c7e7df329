//! One agent beside one Core Lightning node: whoever uses its socket is on its machine, so a lock
//! on the socket's directory tells them apart. The operating system releases it with the process.

use crate::node::Occupied;
use fs4::{FileExt, TryLockError};
use std::fs::File;
use std::path::{Path, PathBuf};

/// As many symbolic links as Linux follows.
const LINKS_MAX: usize = 40;

/// The socket itself. It need not exist, because lightningd may be stopped.
fn follow_links(socket: &Path) -> PathBuf {
    let mut path = socket.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = path.read_link() else { break };
        path.pop();
        path.push(target);
    }
    path
}

/// Locks the node's directory for as long as the answer lives.
pub(super) fn alone(socket: &Path) -> Occupied {
    let socket = follow_links(socket);
    let directory = socket.parent();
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
        let first = alone(&path("links/relative"));
        assert!(matches!(first, Occupied::Ours(_)));
        for socket in ["node/lightning-rpc", "chained", "directory/lightning-rpc"] {
            assert!(matches!(alone(&path(socket)), Occupied::Taken(_)), "{socket}");
        }
        assert!(matches!(alone(&path("links/other")), Occupied::Ours(_)));
    }
}
