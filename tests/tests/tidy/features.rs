//! The tests of one package use the crates that the workspace's tests have built.

use super::{assert_none, root};
use std::collections::BTreeSet;
use std::process::Command;

/// The lines of `cargo tree`: each names a crate and its features.
fn crates(arguments: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["tree", "--frozen", "--color=never", "--prefix=none", "--format={p} {f}"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn every_package_selects_the_features_of_the_workspace() {
    let shared = crates(&["--workspace"]);
    let members = crates(&["--workspace", "--depth=0"]);
    assert!(members.len() > 40, "{members:?}");
    let mut offenders = Vec::new();
    for package in members.iter().filter_map(|line| line.split_whitespace().next()) {
        let own = crates(&["--package", package]);
        offenders.extend(own.difference(&shared).map(|line| format!("{package}: {line}")));
    }
    assert_none("built twice; enable the features in tests/support/Cargo.toml", &offenders);
}
