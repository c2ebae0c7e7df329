//! Tests that only one process can lock a data directory, and that a killed owner releases it.
//!
//! The second process is this test program, which takes the lock if an environment variable is set.

use crate::disk::{DirLock, LockError};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

const CHILD_DIR: &str = "DEBAL_STORE_TEST_LOCK_DIR";

/// Runs only as a child: takes the lock, says so, and waits until its standard input is closed.
#[test]
fn child() {
    let Some(dir) = std::env::var_os(CHILD_DIR) else { return };
    let outcome = DirLock::acquire(Path::new(&dir));
    match &outcome {
        Ok(_) => println!("child: holds"),
        Err(error) => println!("child: {error}"),
    }
    let _ = std::io::stdin().lines().next();
    drop(outcome);
}

/// Starts a child on `dir` and returns it with the line it printed.
fn start_child(dir: &Path) -> (Child, String) {
    let mut child =
        debal_test_support::command(std::env::current_exe().unwrap(), &std::env::temp_dir())
            .args(["--exact", "disk::lock::tests::child", "--nocapture", "--test-threads=1"])
            .env(CHILD_DIR, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    // The test harness prints the test's name on the same line.
    let line = lines.map(Result::unwrap).find(|line| line.contains("child: ")).unwrap();
    (child, line.split("child: ").nth(1).unwrap().to_owned())
}

#[test]
fn a_second_process_is_locked_out_and_told_who_owns_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let _lock = DirLock::acquire(dir.path()).unwrap();
    let (mut child, line) = start_child(dir.path());
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(line.contains(&format!("in use by process {}", std::process::id())), "{line}");
    assert!(line.contains(dir.path().to_str().unwrap()), "{line}");
}

#[test]
fn a_killed_owner_leaves_the_directory_free() {
    let dir = tempfile::tempdir().unwrap();
    let (mut child, line) = start_child(dir.path());
    assert_eq!(line, "holds");
    let held = DirLock::acquire(dir.path()).unwrap_err();
    assert!(matches!(held, LockError::Held { pid: Some(pid), .. } if pid == child.id()), "{held}");
    child.kill().unwrap();
    child.wait().unwrap();
    DirLock::acquire(dir.path()).unwrap();
}

#[test]
fn a_second_lock_in_one_process_is_refused_too() {
    let dir = tempfile::tempdir().unwrap();
    let first = DirLock::acquire(dir.path()).unwrap();
    assert!(matches!(DirLock::acquire(dir.path()), Err(LockError::Held { .. })));
    drop(first);
    DirLock::acquire(dir.path()).unwrap();
}

#[test]
fn a_directory_that_cannot_be_made_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    let error = DirLock::acquire(&file.join("data")).unwrap_err();
    assert!(matches!(error, LockError::Io { .. }), "{error}");
    assert!(error.to_string().contains("file/data"), "{error}");
}
