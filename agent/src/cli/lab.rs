//! Starting the laboratory: `debal learn` and `sim-cluster bench` are `debal-lab`, a program of its
//! own, so that an agent is built without a tensor library.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The program.
const LAB: &str = "debal-lab";

/// Runs `debal-lab WORDS`: the one beside this program, or the one on the path. Under `cargo run` a
/// missing one is built; otherwise the command that builds it is named.
#[must_use]
pub fn run(words: impl IntoIterator<Item = OsString>) -> ExitCode {
    let own = std::env::current_exe().unwrap_or_default();
    let beside = own.with_file_name(LAB);
    let release = own.components().any(|part| part.as_os_str() == "release");
    // The features of the whole workspace are those of the first run, whose build is then reused.
    let build =
        if release { "build --release -p debal-lab" } else { "build --workspace --bin debal-lab" };
    if !beside.exists() {
        build_under_cargo(build);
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

/// `cargo run` tells its program where cargo and the source are.
fn build_under_cargo(build: &str) {
    let (Some(cargo), Some(source)) =
        (std::env::var_os("CARGO"), std::env::var_os("CARGO_MANIFEST_DIR"))
    else {
        return;
    };
    eprintln!("building {LAB} once (cargo {build})");
    // What goes wrong is on the screen; the program is then missing, and that is said.
    let _ = Command::new(cargo).args(build.split(' ')).current_dir(Path::new(&source)).status();
}
