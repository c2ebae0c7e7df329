//! Version 1's code stays in the `v1` modules of the crates that serve both generations.

use super::{assert_none, files, named_below, root};

/// Each crate's name in code, and its sources.
const CRATES: [(&str, &str); 5] = [
    ("debal_planner", "agent/planner/src/"),
    ("debal_learn", "agent/learning/src/"),
    ("debal_train", "sim-cluster/lab/train/src/"),
    ("debal_bench", "sim-cluster/lab/bench/src/"),
    ("debal_lab", "sim-cluster/lab/src/"),
];
/// The command lines that start the commands of both generations, and a released error type that
/// has variants for both.
const SEAMS: [&str; 4] = [
    "sim-cluster/lab/bench/src/error.rs",
    "sim-cluster/lab/train/src/cli/",
    "sim-cluster/lab/src/bench.rs",
    "sim-cluster/lab/src/tools/mod.rs",
];

/// The names by which a crate's `v1` can be imported: its own, and the released paths.
fn version_1_modules(sources: &str) -> Vec<String> {
    let declarations = std::fs::read_to_string(root().join(sources).join("v1/mod.rs")).unwrap();
    let names = declarations.lines().filter_map(|line| line.strip_prefix("pub mod "));
    names.map(|name| name.trim_end_matches(';').to_owned()).chain(["v1".to_owned()]).collect()
}

/// Each current source file's code, without comments and the re-exports that keep released paths.
fn current_sources() -> Vec<(String, String)> {
    let mut sources = files("rs");
    sources.retain(|(name, _)| {
        let is_current = name.contains("/src/") && !name.contains("/v1/");
        is_current && !SEAMS.iter().any(|seam| name.starts_with(seam))
    });

    for (_, text) in &mut sources {
        let is_code =
            |line: &&str| !line.trim_start().starts_with("//") && !line.starts_with("pub use ");
        *text = text.lines().filter(is_code).collect::<Vec<_>>().join("\n");
    }
    sources
}

#[test]
fn current_code_imports_no_v1_module() {
    let sources = current_sources();
    let mut offenders = Vec::new();
    for (library, directory) in CRATES {
        let modules = version_1_modules(directory);
        assert!(modules.len() > 1, "{directory}v1 declares no module");

        for (name, code) in &sources {
            let is_inside = name.starts_with(directory);
            let imports = named_below(code, if is_inside { "crate" } else { library });
            let found = modules.iter().filter(|module| imports.contains(&module.as_str()));
            offenders.extend(found.map(|module| format!("{name}: {library}::{module}")));

            if is_inside && code.contains("debal_protocol") {
                offenders.push(format!("{name}: debal_protocol"));
            }
        }
    }
    assert_none("version 1 outside a v1 module", &offenders);
}
