//! Tests of `debal-ldk`'s argument checks and of its API token.

use std::process::Output;

fn debal_ldk(arguments: &[&str]) -> Output {
    let directory = tempfile::tempdir().unwrap();
    let program = env!("CARGO_BIN_EXE_debal-ldk");
    debal_test_support::command(program, directory.path()).args(arguments).output().unwrap()
}

#[test]
fn other_networks_and_other_machines_are_refused() {
    let node = ["node", "--directory", "n", "--control", "127.0.0.1:0", "--chain", "127.0.0.1:1"];
    let more = ["--chain-token", "t", "--listen", "127.0.0.1:0"];
    for (extra, words) in [
        (["--network", "mainnet"], "regtest"),
        (["--network", "bitcoin"], "regtest"),
        (["--alias", "a"], "the chain"),
    ] {
        let output = debal_ldk(&[&node[..], &more, &extra].concat());
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && errors.contains(words), "{extra:?}: {errors}");
    }
    let output = debal_ldk(&["chain", "--directory", "c", "--control", "0.0.0.0:0"]);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(
        output.status.code() == Some(2) && errors.contains("not a loopback address"),
        "{errors}"
    );
}
