//! The real program behind real pipes, under both of its names.

use debal_test_support::command;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

#[test]
fn two_copies_answer_under_their_own_names() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    for number in [1, 2] {
        let file = directory.path().join(format!("debal-hold-{number}"));
        // A copy cannot run while another test's child still has it open for writing.
        std::fs::hard_link(env!("CARGO_BIN_EXE_debal-hold"), &file).unwrap();
        let pipes = || Stdio::piped();
        let mut child =
            command(file, directory.path()).stdin(pipes()).stdout(pipes()).spawn().unwrap();
        let mut to = child.stdin.take().unwrap();
        let mut from = BufReader::new(child.stdout.take().unwrap());
        // As lightningd writes: over several lines, ended by an empty one.
        let manifest = json!({"jsonrpc": "2.0", "id": "x", "method": "getmanifest", "params": {}});
        let long = json!({"jsonrpc": "2.0", "id": "y", "method": "z".repeat(5 << 20)});
        write!(to, "{manifest:#}\n\n{long}\n\n{manifest}\n\n").unwrap();
        for _ in 0..2 {
            let mut line = String::new();
            from.read_line(&mut line).unwrap();
            let answer: Value = serde_json::from_str(&line).unwrap();
            let name = answer["result"]["rpcmethods"][0]["name"].as_str().unwrap();
            assert_eq!(name, format!("debal{number}-hold"));
            assert_eq!(answer["result"]["dynamic"], false, "`plugin stop` must not end it");
            line.clear();
            from.read_line(&mut line).unwrap();
            assert_eq!(line, "\n");
        }
        drop(to);
        assert!(child.wait().unwrap().success(), "it ends with lightningd");
    }
}

#[test]
fn under_another_name_it_says_how_to_install_it() {
    let home = tempfile::tempdir().unwrap();
    let done = command(env!("CARGO_BIN_EXE_debal-hold"), home.path()).output().unwrap();
    assert!(!done.status.success());
    assert!(String::from_utf8(done.stderr).unwrap().contains("important-plugin"));
}
