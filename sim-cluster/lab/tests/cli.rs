//! The built program.
//!
//! Cargo builds a package's programs only for its integration tests. Without this one, the tests of
//! `sim-cluster bench` would start a second build to get `debal-lab`.
#![allow(clippy::unwrap_used)]

use std::process::Output;

fn bench(arguments: &[&str]) -> Output {
    let home = tempfile::tempdir().unwrap();
    let mut command = debal_test_support::command(env!("CARGO_BIN_EXE_debal-lab"), home.path());
    command.arg("bench").args(arguments).output().unwrap()
}

#[test]
fn the_benchmarks_are_b1_to_b11() {
    for number in 1..=11 {
        let help = bench(&[&format!("b{number}"), "--help"]);
        assert!(String::from_utf8(help.stdout).unwrap().contains("--json"), "b{number}");
    }
    assert_eq!(bench(&["b12"]).status.code(), Some(2));
}
