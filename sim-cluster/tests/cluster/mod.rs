//! A `sim-cluster` that runs beside the test, in a temporary directory.

use debal_test_support::{try_wait_for, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Output};
use std::time::Duration;
use tempfile::TempDir;

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_sim-cluster");
/// A cluster stretches its epochs on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(400);
const OUT: &str = "cluster-up";

pub fn sim_cluster(directory: &Path, arguments: &[&str]) -> Output {
    debal_test_support::command(PROGRAM, directory).args(arguments).output().unwrap()
}

fn subdirectories(parent: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(parent).unwrap().map(|entry| entry.unwrap().path());
    let mut directories: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    directories.sort();
    directories
}

/// Dropping it ends all its processes, and removes its directory.
pub struct Cluster {
    launcher: Child,
    directory: TempDir,
}

impl Cluster {
    /// Returns once the launcher has printed `ready`.
    pub fn start(arguments: &[&str], ready: &str) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), arguments, ready)
    }

    /// Like [`Self::start`], in a directory that has the input files.
    pub fn start_in(directory: TempDir, arguments: &[&str], ready: &str) -> Self {
        let log = File::create(directory.path().join("log")).unwrap();
        let launcher = debal_test_support::command(PROGRAM, directory.path())
            .args(arguments)
            .args(["--out", OUT])
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut cluster = Self { launcher, directory };
        wait_for(ready, LIMIT, || {
            let log = cluster.log();
            assert!(cluster.launcher.try_wait().unwrap().is_none(), "{log}");
            if log.contains(ready) { Ok(()) } else { Err(log) }
        });
        cluster
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    /// Runs another `sim-cluster` command in the same directory, and returns its output.
    pub fn command(&self, arguments: &[&str]) -> String {
        let output = sim_cluster(self.directory.path(), arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// The data directory of each member's agent.
    pub fn data_directories(&self) -> Vec<PathBuf> {
        let run = subdirectories(&self.directory.path().join(OUT)).remove(0);
        subdirectories(&run.join("together"))
    }

    /// Runs a `debal` command against one of the group's members, and returns its JSON.
    pub fn query_member(&self, arguments: &[&str]) -> Value {
        let member = self.data_directories().remove(0);
        let options = ["--json", "--data-dir", member.to_str().unwrap()];
        serde_json::from_str(&self.command(&[&["debal"], arguments, &options].concat())).unwrap()
    }

    /// Presses Ctrl-C.
    pub fn interrupt(&self) {
        kill_process(Pid::from_child(&self.launcher), Signal::INT).unwrap();
    }

    pub fn report_after_exit(&mut self, code: i32) -> Value {
        let status = wait_for("the report", LIMIT, || self.launcher.try_wait().unwrap());
        assert_eq!(status.code(), Some(code), "{}", self.log());
        let report = fs::read(self.directory.path().join(OUT).join("report.json")).unwrap();
        serde_json::from_slice(&report).unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("The launcher's log:\n{}", self.log());
        }

        // Repeated, Ctrl-C skips the audit. The launcher exits after its nodes and agents.
        let stopped = try_wait_for(LIMIT, || {
            let is_running = matches!(self.launcher.try_wait(), Ok(None));
            if is_running {
                self.interrupt();
            }
            !is_running
        });
        if stopped.is_err() {
            drop(self.launcher.kill());
        }
        drop(self.launcher.wait());
    }
}
