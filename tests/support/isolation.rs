//! Keeps a program under test away from the agent, node and settings of whoever runs the tests.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Inherited variables. None of them names an agent, a node or a file of either.
const INHERITED: [&str; 6] = [
    "PATH",
    "TMPDIR",
    "LD_LIBRARY_PATH",
    "DYLD_FALLBACK_LIBRARY_PATH",
    "RUST_BACKTRACE",
    "LLVM_PROFILE_FILE",
];

/// No process can listen on port 0, so a connection to it is always refused.
const CLOSED_ADDRESS: &str = "127.0.0.1:0";

/// Returns a command for `program` that finds only what the test has put into `home`.
///
/// Without an option, `debal` looks for an agent in the working directory, in variables, in
/// `/var/lib/debal` and in the home directory, and for lnd at its default address. A test that
/// reached any of them could move real funds. `tidy` checks that tests start programs only here.
pub fn command(program: impl AsRef<OsStr>, home: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(home).env_clear();

    for name in INHERITED {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }

    command.env("HOME", home);
    command.env("DEBAL_SYSTEM_DIR", system_directory(home));
    command.env("DEBAL_DEFAULT_GRPC", CLOSED_ADDRESS);

    // A cluster would look for the tests' lnd in the home directory, which has been replaced.
    if let Some(directory) = lnd_directory() {
        command.env("DEBAL_LND_BIN", directory);
    }
    command
}

/// The directory that stands in for `/var/lib/debal` in a [`command`] with this `home`.
pub fn system_directory(home: &Path) -> PathBuf {
    home.join("system")
}

/// Where `tests/lnd/build.sh` puts its programs.
fn lnd_directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let cache = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));

    variable("DEBAL_LND_BIN").or_else(|| Some(cache?.join("debal-lnd")))
}
