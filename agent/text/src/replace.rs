//! Atomic replacement of a state file.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Replaces the content of a file that only its owner can read. A crash leaves the old content or
/// the new, and the new content is on disk when this returns. Writers of one file take turns.
///
/// # Errors
/// The operating system's.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // The whole name, because files such as `group.state` and `group.listed` share a stem.
    let mut draft = path.as_os_str().to_owned();
    draft.push(".new");

    let mut file = lock_draft(draft.as_ref())?;
    file.set_len(0)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&draft, path)?;

    // The rename is durable only once the directory is.
    File::open(path.with_file_name("."))?.sync_all()
}

/// Opens the draft for this writer alone. Its name is fixed, so that crashes leave only one.
///
/// A file system without locks or stable inode numbers still gets a draft, to store the state.
fn lock_draft(draft: &Path) -> io::Result<File> {
    const ATTEMPTS: u32 = 1_000;
    let open = || File::options().write(true).create(true).truncate(false).mode(0o600).open(draft);

    for _ in 0..ATTEMPTS {
        let file = open()?;
        if file.lock().is_err() {
            return Ok(file);
        }

        // The previous holder may have renamed this very file, which is then no longer a draft.
        let locked = file.metadata()?.ino();
        if std::fs::metadata(draft).is_ok_and(|named| named.ino() == locked) {
            return Ok(file);
        }
    }
    open()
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

    #[test]
    fn a_draft_that_a_crash_left_is_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keeper.json");
        std::fs::write(directory.path().join("keeper.json.new"), "half of a longer text").unwrap();

        replace(&path, b"{}").unwrap();

        assert_eq!(std::fs::read(&path).unwrap(), b"{}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
