//! A `sim-cluster` that runs beside the test, in a temporary directory.

use crate::{PROGRAM, sim_cluster};
use debal_test_support::wait_for;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;
use tempfile::TempDir;

/// A cluster stretches its epochs on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(400);
const OUT: &str = "cluster-up";

pub struct Cluster {
    launcher: Child,
    directory: TempDir,
}

impl Cluster {
    /// Returns once the launcher has printed `ready`.
    pub fn start(arguments: &[&str], ready: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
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

    /// Runs a `debal` command against one of the group's members, and returns its JSON.
    pub fn query_member(&self, arguments: &[&str]) -> Value {
        let subdirectory = |parent: PathBuf| {
            let mut paths = fs::read_dir(parent).unwrap().map(|entry| entry.unwrap().path());
            paths.find(|path| path.is_dir()).unwrap()
        };
        let member = subdirectory(subdirectory(self.directory.path().join(OUT)).join("together"));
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
        // Nodes and agents end with their launcher.
        drop(self.launcher.kill());
        drop(self.launcher.wait());
    }
}
