//! A test starts programs only through `debal_test_support::command`, which isolates them.

use super::{assert_none, files};

/// Files that start a tool with the user's own settings, and never one of our programs.
const TOOL_RUNNERS: [&str; 3] = [
    "agent/web/tests/suite/chrome/mod.rs", // the browser
    "tests/support/isolation.rs",
    "tests/repository/tidy/features.rs", // cargo
];

/// The part of a source file that only tests run.
fn test_code<'a>(name: &str, text: &'a str) -> &'a str {
    if name.split(['/', '.']).any(|part| part == "tests") {
        return text;
    }
    text.split_once("#[cfg(test)]\nmod tests {").map_or("", |(_, tests)| tests)
}

/// Whether a line starts a process without the isolation, or removes it again.
fn escapes_isolation(line: &str) -> bool {
    let code = line.replace("clap::Command", "");
    let protective = ["HOME", "DEBAL_SYSTEM_DIR", "DEBAL_DEFAULT_GRPC"];

    code.contains("Command::ne\u{77}(")
        || code.contains(".env_clea\u{72}(")
        || protective.iter().any(|name| code.contains(&format!("env_remove(\"{name}\")")))
}

#[test]
fn every_program_under_test_is_isolated() {
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        if TOOL_RUNNERS.contains(&name.as_str()) {
            assert!(!text.contains("CARGO_BIN_EXE"), "{name} starts one of our programs");
            continue;
        }
        let lines = test_code(&name, &text).lines().filter(|line| escapes_isolation(line));
        offenders.extend(lines.map(|line| format!("{name}: {}", line.trim())));
    }
    assert_none("start these with debal_test_support::command", &offenders);
}
