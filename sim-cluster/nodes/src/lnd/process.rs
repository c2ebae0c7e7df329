//! A program that ends with whoever started it.
//!
//! lnd and btcd do not look after their parent. A shell that becomes the program leaves a watcher
//! behind, which reads the pipe that the starter holds and kills the program when it closes. Both
//! are one process group: as long as the watcher lives, its number belongs to nobody else.

use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const GUARD: &str = r#"exec 3<&0; (read -r _ <&3; kill -KILL $$) & exec "$0" "$@" 3<&- </dev/null"#;

/// A running program. Dropping it kills it.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program; what it says goes behind the end of `log`.
    ///
    /// # Errors
    /// The system's.
    pub fn start(
        program: &Path,
        arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
        log: &Path,
    ) -> io::Result<Self> {
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = Command::new("/bin/sh");
        command.arg("-c").arg(GUARD).arg(program).args(arguments).process_group(0);
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        command.spawn().map(Self)
    }

    /// Its number.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// How it ended, if it has.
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
        // Already gone is what is wanted.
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

    fn runs(id: u32) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        !status.is_empty() && !status.contains(") Z ")
    }

    #[test]
    fn a_program_ends_when_its_starter_lets_go() {
        let place = tempfile::tempdir().unwrap();
        let log = place.path().join("log");
        let start = || Process::start(Path::new("/bin/sleep"), ["600"], &log).unwrap();
        let dropped = start();
        let id = dropped.id();
        drop(dropped);
        assert!(!runs(id));
        // A starter that was killed closes the pipe and does no more than that.
        let mut left = start();
        assert_eq!(left.exited(), None);
        drop(left.0.stdin.take());
        wait_for("the program to end", Duration::from_secs(10), || left.exited());
    }
}
