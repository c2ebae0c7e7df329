//! The tests of one package use the crates that the workspace's tests have built.

use super::{assert_none, root};
use std::collections::BTreeSet;
use std::process::Command;

/// Each call of `cargo tree` resolves the whole workspace.
const THREADS: usize = 4;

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
    let mut shared = crates(&["--workspace"]);
    // Macros and programs have `aho-corasick` with equal features. `cargo tree` merges the two, and
    // then lists only one of their builds of `memchr`.
    let without_tests = crates(&["--workspace", "--edges=normal,build"]);
    shared.extend(without_tests.into_iter().filter(|line| line.starts_with("memchr ")));

    let members = crates(&["--workspace", "--depth=0"]);
    assert!(members.len() > 20, "{members:?}");
    let packages: Vec<&str> =
        members.iter().filter_map(|line| line.split_whitespace().next()).collect();

    let built_twice = |packages: &[&str]| {
        let mut offenders = Vec::new();
        for package in packages {
            let own = crates(&["--package", package]);
            offenders.extend(own.difference(&shared).map(|line| format!("{package}: {line}")));
        }
        offenders
    };
    let offenders: Vec<String> = std::thread::scope(|scope| {
        let batches = packages.chunks(packages.len().div_ceil(THREADS));
        let workers: Vec<_> = batches.map(|batch| scope.spawn(|| built_twice(batch))).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    assert_none("built twice; enable the features in tests/support/Cargo.toml", &offenders);
}

/// Cargo gives a macro's dependency other LTO flags if a program links it too. Every user of that
/// macro is then a different unit.
#[test]
fn the_first_run_links_every_crate_that_its_macros_share_with_the_tests() {
    let linked_by_tests =
        crates(&["--workspace", "--exclude=debal-test-macros", "--edges=normal,dev,no-proc-macro"]);
    for package in ["debal", "sim-cluster", "debal-test-support"] {
        let built = crates(&["--package", package, "--edges=normal,build"]);
        let linked = crates(&["--package", package, "--edges=normal,no-proc-macro"]);
        let shared = built.difference(&linked).filter(|line| linked_by_tests.contains(*line));
        let offenders: Vec<String> = shared.cloned().collect();
        assert_none(&format!("built twice; make it a dependency of {package}"), &offenders);
    }
}
