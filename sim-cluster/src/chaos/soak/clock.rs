//! A fake wall clock, based on libfaketime, with which the soak test skips ahead by days. It is
//! shared by this process, the *launcher*, and the nodes and agents that it starts.
//!
//! The launcher executes itself again with the library preloaded, and its children inherit that.
//! The monotonic clock stays real, so no timeout expires by a jump.

use crate::error::ClusterError;
use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
/// The environment variable with the library's path, if it is not in one of the usual directories.
const LIBRARY_VARIABLE: &str = "SIM_CLUSTER_FAKETIME";
/// libfaketime reads the offset from this file at every call.
const FILE_VARIABLE: &str = "FAKETIME_TIMESTAMP_FILE";

pub(crate) struct Clock {
    file: PathBuf,
    ahead: Duration,
}

fn find_library() -> Result<PathBuf, ClusterError> {
    let named = env::var_os(LIBRARY_VARIABLE).and_then(|path| std::path::absolute(path).ok());
    let multiarch = format!("/usr/lib/{}-linux-gnu", env::consts::ARCH);
    let usual = [multiarch.as_str(), "/usr/lib64", "/usr/lib", "/usr/local/lib"];
    let places = match named {
        Some(path) => vec![path],
        None => usual.map(|directory| Path::new(directory).join(LIBRARY)).to_vec(),
    };

    places.iter().find(|path| path.is_file()).cloned().ok_or_else(|| {
        ClusterError::Usage(format!(
            "--days needs Linux and libfaketime, but {} does not exist; run `apt install \
             libfaketime`, or set {LIBRARY_VARIABLE} to the path of libfaketimeMT.so.1",
            places[0].display()
        ))
    })
}

impl Clock {
    /// Executes this command again under libfaketime. In that new process, the same call returns
    /// the clock.
    pub(crate) fn preload(directory: &Path) -> Result<Self, ClusterError> {
        // `exec` keeps the process id, so the new process derives the same name, and no other run
        // does.
        let file = directory.join(format!("clock-{}", std::process::id()));
        let file = std::path::absolute(&file)
            .map_err(|error| ClusterError::io("resolve", &file, &error))?;
        if env::var_os(FILE_VARIABLE).is_some_and(|named| named == file) {
            return Ok(Self { file, ahead: Duration::ZERO });
        }

        let program = env::current_exe().map_err(|error| {
            ClusterError::Failed(format!("cannot find this executable: {error}"))
        })?;
        let error = Command::new(&program)
            .args(env::args_os().skip(1))
            .env("LD_PRELOAD", find_library()?)
            .env(FILE_VARIABLE, &file)
            .env_remove("FAKETIME")
            .env("FAKETIME_NO_CACHE", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            // A killed process could keep the lock of the library's shared memory.
            .env("FAKETIME_DISABLE_SHM", "1")
            .env("NO_FAKE_STAT", "1")
            .exec();
        Err(ClusterError::io("start", &program, &error))
    }

    /// The sum of all jumps.
    pub(super) const fn ahead(&self) -> Duration {
        self.ahead
    }

    /// Moves the clock ahead by `span`. Fails if the library has no effect, as in a statically
    /// linked program.
    pub(super) fn advance(&mut self, span: Duration) -> Result<(), ClusterError> {
        let before = SystemTime::now();
        self.ahead += span;

        let offset = format!("+{}", self.ahead.as_secs());
        let directory = self.file.parent().map_or(Ok(()), std::fs::create_dir_all);
        let written = directory.and_then(|()| debal_text::replace(&self.file, offset.as_bytes()));
        written.map_err(|error| ClusterError::io("write", &self.file, &error))?;

        if before.elapsed().is_ok_and(|elapsed| elapsed >= span / 2) {
            return Ok(());
        }
        let text = "--days needs libfaketime, but the preloaded library does not move the clock";
        Err(ClusterError::Usage(text.to_owned()))
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        // The file does not exist before the first jump.
        drop(std::fs::remove_file(&self.file));
    }
}
