//! Starting the laboratory: `debal learn` and `sim-cluster bench` are `debal-lab`, a program of its
//! own, so that an agent is built without a tensor library.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The program.
const LAB: &str = "debal-lab";

/// Runs `debal-lab WORDS`: the one beside this program, or the one on the path. Under `cargo run`
/// it is built first; otherwise the command that builds a missing one is named.
#[must_use]
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let own = std::env::current_exe().unwrap_or_default();
    let beside = own.with_file_name(LAB);
    let release = own.components().any(|part| part.as_os_str() == "release");
    // The features of the whole workspace are those of the first run, whose build is then reused.
    let build =
        if release { "build --release -p debal-lab" } else { "build --workspace --bin debal-lab" };
    if let Err(error) = build_under_cargo(build, &own) {
        eprintln!("cannot build {LAB}: {error}");
        return ExitCode::from(1);
    }

    let program = if beside.exists() { beside } else { PathBuf::from(LAB) };
    match Command::new(&program).args(words).status() {
        // A signal has no code: that is a failure too.
        Ok(status) => {
            ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            eprintln!(
                "training and benchmarks need the separate program {LAB}, which was not found: run \
                 `cargo {build}` in the source tree and install it next to {}",
                own.display()
            );
            ExitCode::from(1)
        }
        Err(error) => {
            eprintln!("{}: {error}", program.display());
            ExitCode::from(1)
        }
    }
}

/// Brings the lab up to date, so that no benchmark measures the code from before an edit.
fn build_under_cargo(build: &str, own: &Path) -> std::io::Result<()> {
    // `cargo run` tells its program where cargo and the source are.
    let Some(cargo) = std::env::var_os("CARGO") else { return Ok(()) };
    let Some(source) = std::env::var_os("CARGO_MANIFEST_DIR") else { return Ok(()) };

    // An installed program inherits these variables when another project's program starts it.
    if !own.with_file_name("deps").is_dir() {
        return Ok(());
    }

    // Build scripts watch these variables. Inherited, they would rebuild ring and all its users.
    let mut command = Command::new(cargo);
    for (name, _) in std::env::vars_os() {
        let prefixes = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }

    let status = command.args(build.split(' ')).current_dir(source).status()?;
    if !status.success() {
        return Err(std::io::Error::other(format!("`cargo {build}` failed")));
    }
    Ok(())
}
