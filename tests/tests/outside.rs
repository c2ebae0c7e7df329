//! The documented example of the library, built as a program that knows no crate but `debal`.
//!
//! It is built from nothing but what the documentation shows. Beside it runs a program as the
//! first release had it.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::path::{Path, PathBuf};
use std::process::Command;

/// The example in the documentation of `Manager`, hidden lines included.
fn documented() -> String {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../agent/src/v1/manager.rs");
    let text = std::fs::read_to_string(source).unwrap();
    let (_, from) = text.split_once("/// ```\n").expect("an example");
    let (example, _) = from.split_once("/// ```\n").expect("the end of the example");
    let line = |line: &str| {
        let line = line.trim_start_matches("///").trim_start_matches(' ');
        line.strip_prefix("# ").unwrap_or(line).to_owned()
    };
    example.lines().map(line).collect::<Vec<String>>().join("\n")
}

/// The newest build of the library; this test depends on it, so there is one.
fn library(built: &Path) -> PathBuf {
    let files = std::fs::read_dir(built).unwrap().map(|entry| entry.unwrap());
    let ours = files.filter(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.starts_with("libdebal-") && name.ends_with(".rlib")
    });
    let newest = ours.max_by_key(|file| file.metadata().unwrap().modified().unwrap());
    newest.expect("the library is built").path()
}

#[test]
fn a_program_that_knows_only_this_library_builds() {
    let here = std::env::current_exe().unwrap();
    let built = here.parent().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("main.rs");
    std::fs::write(&program, documented()).unwrap();
    // One crate by hand: a manifest of its own would resolve features anew and build everything
    // below the library once more.
    let compiler = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let ended = Command::new(compiler)
        .args(["--edition", "2024", "--emit", "metadata", "-D", "warnings"])
        .arg("--extern")
        .arg(format!("debal={}", library(built).display()))
        .arg("-L")
        .arg(format!("dependency={}", built.display()))
        .arg("--out-dir")
        .arg(directory.path())
        .arg(&program)
        .output()
        .unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

/// The example of the first release, and every other call that `Manager` had then. Its users'
/// programs look like this, so it is never adapted to a change.
#[test]
fn a_program_written_for_the_first_release_runs() -> Result<(), Box<dyn std::error::Error>> {
    use debal::manager::{Manager, ManagerError, RebalancingRequest, knobs};
    use debal_protocol::Msat;
    use std::time::Duration;

    let directory = tempfile::tempdir()?;
    let mut manager = Manager::builder()
        .kappa(0.1)
        .theta(0.2)
        .tau(Duration::from_secs(2 * 3600))
        .delta_t(Duration::from_secs(600))
        .data_dir(directory.path())
        .set("loopback", "true")
        .build()?;
    manager.start()?;
    let node = manager.node()?;
    let request = manager.handle_rebalancing_request(node)?;
    assert_eq!(request, RebalancingRequest { node, asks: false, wants: Vec::new() });
    let refused: Result<debal::payments::Paid, ManagerError> =
        manager.execute_rebalancing("1x2x3".parse()?, "4x5x6".parse()?, Msat(1_000));
    assert!(refused.is_err_and(|error| error.to_string().contains("1x2x3")));
    let (service, runtime) = manager.service()?;
    assert_eq!(runtime.block_on(service.run(debal::api::Op::Status))?["node"], node.to_string());
    assert!(knobs().iter().any(|knob| knob.key == "policy.kappa"));
    manager.stop()?;
    // Without a wildcard: a new variant would break such a program.
    match manager.stop().unwrap_err() {
        ManagerError::NotRunning => Ok(()),
        error @ (ManagerError::Config(_)
        | ManagerError::Init(_)
        | ManagerError::Start(_)
        | ManagerError::Fatal(_)
        | ManagerError::Refused(_)
        | ManagerError::Gone(_)
        | ManagerError::Io(_)
        | ManagerError::UnknownNode(_)) => Err(error.into()),
    }
}
