//! Atomic replacement of a state file.

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Replaces the content of a file that only its owner can read. A crash leaves the old content or
/// the new, and the new content is on disk when this returns.
///
/// # Errors
/// The file cannot be created, written or renamed.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = AtomicWriteFile::options().preserve_mode(false).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.commit()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Writes each content to its file many times, all at once, and reads the file each time.
    fn write_concurrently(writers: &[(&str, &[u8])]) {
        let directory = tempfile::tempdir().unwrap();

        std::thread::scope(|scope| {
            for (name, content) in writers {
                let path = directory.path().join(name);
                scope.spawn(move || {
                    for _ in 0..50 {
                        replace(&path, content).unwrap();
                        let stored = std::fs::read(&path).unwrap();
                        assert!(writers.contains(&(name, &stored)), "{name}: {stored:?}");
                    }
                });
            }
        });
    }

    #[test]
    fn files_with_one_stem_keep_their_own_contents() {
        write_concurrently(&[("group.state", b"the roster"), ("group.listed", b"")]);
    }

    #[test]
    fn writers_of_one_file_all_succeed_and_leave_it_whole() {
        write_concurrently(&[("paused", b"a long content"), ("paused", b"short"), ("paused", b"")]);
    }
}
