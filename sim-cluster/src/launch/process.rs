//! Runs agents as child processes: starts, signals and reaps them.
//!
//! Each agent has its own process group, so that Ctrl-C reaches only the launcher, which then stops
//! the agents in order. A dropped process is killed and reaped.

use super::NodeSpec;
use crate::error::ClusterError;
use debal::config::table::KNOBS;
use rustix::process::{Pid, kill_process_group};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// A signal for an agent's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGKILL, which leaves no chance to write anything.
    Kill,
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
}

/// An agent's process. Dropping it kills the agent.
pub trait Running: Send {
    /// Sends a signal. For [`Signal::Kill`], it also waits until the agent has exited.
    ///
    /// # Errors
    /// The agent has already exited, or the signal cannot be sent.
    fn signal(&mut self, signal: Signal) -> io::Result<()>;

    /// The exit status as text, or `None` while the agent runs.
    fn exited(&mut self) -> Option<String>;
}

/// Starts the agent of one node.
pub trait Starter: Send + Sync {
    /// Starts the agent, without waiting until it is ready.
    fn start(&self, spec: &NodeSpec) -> Result<Box<dyn Running>, ClusterError>;
}

/// Starts agents as child processes.
#[derive(Clone, Debug)]
pub(crate) struct ProcessStarter {
    program: PathBuf,
    arguments: Vec<String>,
}

pub(super) fn current_executable() -> Result<PathBuf, ClusterError> {
    std::env::current_exe()
        .map_err(|error| ClusterError::Failed(format!("cannot find this executable: {error}")))
}

impl ProcessStarter {
    /// Runs each agent as `debal agent` within this executable.
    pub(crate) fn this_executable() -> Result<Self, ClusterError> {
        Self::this_executable_as("debal")
    }

    pub(crate) fn this_executable_as(command: &str) -> Result<Self, ClusterError> {
        Ok(Self::new(current_executable()?, [command, "agent"].map(str::to_owned).to_vec()))
    }

    pub(crate) fn with_arguments(mut self, more: impl IntoIterator<Item = String>) -> Self {
        self.arguments.extend(more);
        self
    }

    /// Runs each agent as `program`, with `arguments` and then `--config FILE`.
    #[must_use]
    pub const fn new(program: PathBuf, arguments: Vec<String>) -> Self {
        Self { program, arguments }
    }
}

/// Whether only the launcher may set a configuration key. These keys name an agent's node,
/// directory or ports, or would let it rebalance before the run begins.
pub(crate) fn is_launcher_key(key: &str) -> bool {
    let own =
        ["data_dir", "listen", "announce", "metrics_listen", "web.listen", "rebalancing.enabled"];
    own.contains(&key) || key.starts_with("lightning.")
}

impl Starter for ProcessStarter {
    fn start(&self, spec: &NodeSpec) -> Result<Box<dyn Running>, ClusterError> {
        let failed = |what, path: &PathBuf, e: &io::Error| ClusterError::io(what, path, e);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&spec.log)
            .map_err(|e| failed("open the log", &spec.log, &e))?;
        let stderr = log.try_clone().map_err(|e| failed("open the log", &spec.log, &e))?;

        let mut command = Command::new(&self.program);
        // Remove the `DEBAL_*` variables of these keys, which may point to the user's real node and
        // its data.
        for knob in KNOBS.iter().filter(|knob| is_launcher_key(knob.key)) {
            command.env_remove(knob.variable());
        }
        let child = command
            .args(&self.arguments)
            .arg("--config")
            .arg(&spec.config)
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(stderr)
            .process_group(0)
            .spawn()
            .map_err(|e| failed("start", &self.program, &e))?;
        Ok(Box::new(Process { child }))
    }
}

struct Process {
    child: Child,
}

impl Process {
    fn group(&self) -> io::Result<Pid> {
        let id = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        id.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))
    }
}

impl Running for Process {
    fn signal(&mut self, signal: Signal) -> io::Result<()> {
        // The id of a reaped child may already belong to another process.
        if let Some(status) = self.exited() {
            return Err(io::Error::other(format!("it has exited ({status})")));
        }

        let number = match signal {
            Signal::Kill => rustix::process::Signal::KILL,
            Signal::Pause => rustix::process::Signal::STOP,
            Signal::Resume => rustix::process::Signal::CONT,
        };
        kill_process_group(self.group()?, number)?;
        if signal == Signal::Kill {
            self.child.wait()?;
        }
        Ok(())
    }

    fn exited(&mut self) -> Option<String> {
        match self.child.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the process has exited already.
        drop(self.signal(Signal::Kill));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_test_support::wait_for;
    use rustix::io::Errno;
    use rustix::process::{WaitOptions, waitpid};
    use std::path::Path;
    use std::time::Duration;

    fn spec(directory: &Path) -> NodeSpec {
        NodeSpec {
            index: 0,
            node: String::new(),
            directory: directory.join("data"),
            config: directory.join("config"),
            log: directory.join("log"),
            socket: directory.join("control.sock"),
        }
    }

    fn sleeper(directory: &Path) -> Box<dyn Running> {
        let script = "echo $$; exec sleep 600".to_owned();
        let starter = ProcessStarter::new("/bin/sh".into(), vec!["-c".to_owned(), script]);
        starter.start(&spec(directory)).unwrap()
    }

    #[test]
    fn a_killed_process_is_gone_and_takes_no_more_signals() {
        let directory = tempfile::tempdir().unwrap();
        let mut process = sleeper(directory.path());
        assert_eq!(process.exited(), None);
        process.signal(Signal::Pause).unwrap();
        process.signal(Signal::Resume).unwrap();
        process.signal(Signal::Kill).unwrap();
        assert!(process.exited().unwrap().contains('9'));
        assert!(process.signal(Signal::Resume).is_err());
    }

    #[test]
    fn a_dropped_process_is_gone_even_when_it_was_paused() {
        let directory = tempfile::tempdir().unwrap();
        let mut process = sleeper(directory.path());
        let pid = wait_for("the process id", Duration::from_secs(60), || {
            let log = std::fs::read_to_string(directory.path().join("log")).unwrap();
            log.trim().parse().ok().and_then(Pid::from_raw)
        });
        process.signal(Signal::Pause).unwrap();
        drop(process);
        // Dropping reaps the child. A wait for any child would see those of other tests.
        assert_eq!(waitpid(Some(pid), WaitOptions::NOHANG).unwrap_err(), Errno::CHILD);
    }

    #[test]
    fn a_program_that_does_not_exist_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let starter = ProcessStarter::new("/nonexistent/agent".into(), Vec::new());
        let refused = starter.start(&spec(directory.path())).err().unwrap().to_string();
        assert!(refused.contains("/nonexistent/agent"), "{refused}");
    }
}
