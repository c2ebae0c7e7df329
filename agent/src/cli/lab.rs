//! Starts `debal-lab`, which runs `debal learn` and `sim-cluster bench`.
//!
//! It is a separate program, so that the agent builds without a tensor library.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

const LAB: &str = "debal-lab";
/// The packages whose programs call [`run`].
const CALLING_PACKAGES: [&str; 2] = ["debal", "sim-cluster"];

/// Runs `debal-lab` from this program's directory, or else from the path. Under `cargo run` it is
/// built first. If it is missing, the error names the command that builds it.
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let current_exe = std::env::current_exe().unwrap_or_default();
    let sibling = current_exe.with_file_name(LAB);
    let is_release = current_exe.components().any(|part| part.as_os_str() == "release");
    // `--workspace` selects the same features as a build of the whole workspace, so cargo can reuse
    // that build's output.
    let build = if is_release {
        "build --release -p debal-lab"
    } else {
        "build --workspace --bin debal-lab"
    };
    if let Err(error) = build_under_cargo(build) {
        eprintln!("cannot build {LAB}: {error}");
        return ExitCode::from(1);
    }

    let program = if sibling.exists() { sibling } else { PathBuf::from(LAB) };
    match Command::new(&program).args(words).status() {
        // A process that a signal has killed has no exit code.
        Ok(status) => {
            ExitCode::from(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            eprintln!(
                "training and benchmarks need the separate program {LAB}, which was not found: run \
                 `cargo {build}` in the source tree and install it next to {}",
                current_exe.display()
            );
            ExitCode::from(1)
        }
        Err(error) => {
            eprintln!("{}: {error}", program.display());
            ExitCode::from(1)
        }
    }
}

/// Rebuilds `debal-lab`, so that no benchmark measures the code from before an edit.
fn build_under_cargo(build: &str) -> std::io::Result<()> {
    // `cargo run` tells its program where cargo and the source are.
    let Some(cargo) = std::env::var_os("CARGO") else { return Ok(()) };
    let Some(source) = std::env::var_os("CARGO_MANIFEST_DIR") else { return Ok(()) };

    // An installed program inherits these variables when another project's program starts it.
    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default();
    if !CALLING_PACKAGES.contains(&package.as_str()) {
        return Ok(());
    }

    // Build scripts watch these variables. If cargo inherited them, it would rebuild the `ring`
    // crate and everything that depends on it.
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
