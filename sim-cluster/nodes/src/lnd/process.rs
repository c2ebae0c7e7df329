//! A child process that exits when its parent does, even if the parent is killed.
//!
//! lnd and btcd do not watch their parent. So a shell starts a watchdog, and then executes the
//! program. The watchdog reads a pipe from the parent, and kills the program when that closes. Both
//! are in one process group, whose id cannot be reused while the watchdog lives.

use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const WATCHDOG_SCRIPT: &str =
    r#"exec 3<&0; (read -r _ <&3; kill -KILL $$) & exec "$0" "$@" 3<&- </dev/null"#;

/// A running program. Dropping it kills it.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program, and appends its output to `log`.
    ///
    /// # Errors
    /// The log cannot be opened, or the shell cannot be started.
    pub fn start(
        program: &Path,
        arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
        log: &Path,
    ) -> io::Result<Self> {
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = Command::new("/bin/sh");
        command.arg("-c").arg(WATCHDOG_SCRIPT).arg(program).args(arguments).process_group(0);
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        command.spawn().map(Self)
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// The exit status as text, or `None` while the program runs.
    pub fn exited(&mut self) -> Option<String> {
        match self.0.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the processes have exited already.
        if let Some(group) = i32::try_from(self.0.id()).ok().and_then(Pid::from_raw) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        drop(self.0.wait());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_test_support::wait_for;
    use std::time::Duration;

    fn is_running(id: u32) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        !status.is_empty() && !status.contains(") Z ")
    }

    #[test]
    fn a_program_exits_when_it_is_dropped_or_its_pipe_closes() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let start = || Process::start(Path::new("/bin/sleep"), ["600"], &log).unwrap();

        let dropped = start();
        let id = dropped.id();
        drop(dropped);
        assert!(!is_running(id));

        // If the parent is killed, the only effect is that the pipe closes.
        let mut orphan = start();
        assert_eq!(orphan.exited(), None);
        drop(orphan.0.stdin.take());
        wait_for("the program to end", Duration::from_secs(10), || orphan.exited());
    }
}
