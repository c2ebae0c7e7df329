//! The documented examples of the library need no crate but `debal` and a runtime.
//!
//! Cargo compiles them with all of the library's dependencies in reach, which a user's program does
//! not have. An example can use one of those only by naming it.

use std::path::Path;

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../agent").join(path))
        .unwrap()
}

/// The documentation test on the library's front page, hidden lines included.
fn front_page_example() -> String {
    let text = read("src/lib.rs");
    let (_, from) = text.split_once("//! ```no_run\n").expect("an example that is compiled");
    let (example, _) = from.split_once("//! ```\n").expect("the end of the example");
    example.to_owned()
}

/// The library's dependencies with which a path in `code` begins.
fn named_dependencies(code: &str) -> Vec<String> {
    let manifest: toml::Table = read("Cargo.toml").parse().unwrap();
    let tables =
        ["dependencies", "dev-dependencies"].map(|name| manifest[name].as_table().unwrap());
    let names = tables.into_iter().flat_map(toml::Table::keys).map(|name| name.replace('-', "_"));

    let words: Vec<&str> =
        code.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)).collect();
    let is_root = |name: &str, path: &str| {
        path.trim_start_matches(':').split_once("::").is_some_and(|(root, _)| root == name)
    };
    let mut named: Vec<String> =
        names.filter(|name| words.iter().any(|path| is_root(name, path))).collect();
    named.dedup();
    named
}

#[test]
fn the_examples_use_only_this_library_and_a_runtime() {
    let front_page = front_page_example();
    for call in [".start()", ".request_rebalance()", ".rebalance("] {
        assert!(front_page.contains(call), "{call}");
    }

    assert_eq!(named_dependencies(&front_page), ["tokio"]);
    assert_eq!(named_dependencies(&read("examples/group.rs")), ["tokio"]);
}

#[test]
fn an_internal_crate_in_an_example_is_noticed() {
    assert_eq!(named_dependencies("let id = debal_types::ChannelId(1);"), ["debal_types"]);
}
