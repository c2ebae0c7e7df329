//! The documented example of the library, built as a program that knows no crate but `debal`.
//!
//! It is built from nothing but what the documentation shows.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The example on the library's front page, hidden lines included.
fn documented_example() -> String {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../agent/src/lib.rs");
    let text = std::fs::read_to_string(source).unwrap();
    let (_, from) = text.split_once("//! ```no_run\n").expect("an example");
    let (example, _) = from.split_once("//! ```\n").expect("the end of the example");
    let line = |line: &str| {
        let line = line.trim_start_matches("//!").trim_start_matches(' ');
        // The program may use only this library, so it brings no runtime.
        let line = line.strip_prefix("# ").unwrap_or(line).replace("#[tokio::main]", "");
        line.replace("async fn main", "pub async fn example")
    };
    example.lines().map(line).collect::<Vec<String>>().join("\n")
}

/// The newest build of the library; this test depends on it, so there is one.
fn library(deps_directory: &Path) -> PathBuf {
    let files = std::fs::read_dir(deps_directory).unwrap().map(|entry| entry.unwrap());
    let builds = files.filter(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.starts_with("libdebal-") && name.ends_with(".rlib")
    });
    let newest = builds.max_by_key(|file| file.metadata().unwrap().modified().unwrap());
    newest.expect("the library is built").path()
}

#[test]
fn a_program_that_knows_only_this_library_builds() {
    let test_program = std::env::current_exe().unwrap();
    let deps_directory = test_program.parent().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("main.rs");
    let example = documented_example();
    for call in [".start()", ".request_rebalance()", ".rebalance("] {
        assert!(example.contains(call), "{call}");
    }
    std::fs::write(&program, example).unwrap();
    // rustc is called directly, because Cargo would resolve the features again for a new manifest,
    // and rebuild all dependencies.
    let compiler = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let output = Command::new(compiler)
        .args(["--edition", "2024", "--crate-type", "lib", "--emit", "metadata", "-D", "warnings"])
        .arg("--extern")
        .arg(format!("debal={}", library(deps_directory).display()))
        .arg("-L")
        .arg(format!("dependency={}", deps_directory.display()))
        .arg("--out-dir")
        .arg(directory.path())
        .arg(&program)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
