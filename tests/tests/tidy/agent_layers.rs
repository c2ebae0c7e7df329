//! The structure of `agent/src`: its layers, and the seam that version 1 sits behind.

use super::{assert_none, files, named_below};

/// The top-level modules, lowest first. Each may import only those before it, and `compat`.
const LAYERS: [&str; 22] = [
    "keys",
    "task",
    "clock",
    "shutdown",
    "error",
    "events",
    "supervisor",
    "config",
    "store",
    "init",
    "metrics",
    "node",
    "books",
    "fees",
    "web",
    "discovery",
    "doctor",
    "liquidity",
    "group",
    "api",
    "daemon",
    "cli",
];

/// A source file of the daemon: in `agent/src`, and outside `v1` and `compat`.
struct Source {
    /// The path below `agent/src`.
    path: String,
    module: String,
    /// Without comments.
    code: String,
}

impl Source {
    /// The code without its tests.
    fn product(&self) -> &str {
        let is_test = self.path.ends_with("tests.rs") || self.path.contains("/tests/");
        if is_test { "" } else { self.code.split("#[cfg(test)]\nmod tests {").next().unwrap() }
    }
}

fn without_comments(text: &str) -> String {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.collect::<Vec<_>>().join("\n")
}

fn daemon_sources() -> Vec<Source> {
    let mut sources = Vec::new();
    for (name, text) in files("rs") {
        let Some(path) = name.strip_prefix("agent/src/") else { continue };
        let module = path.split(['/', '.']).next().unwrap();
        if !["v1", "compat", "lib", "main"].contains(&module) {
            let code = without_comments(&text);
            sources.push(Source { path: path.to_owned(), module: module.to_owned(), code });
        }
    }
    assert!(sources.len() > 80, "found only {} files", sources.len());
    sources
}

/// Where a module other than `owner` names one of `words`, outside its tests.
fn named_outside(owner: &str, words: &[&str]) -> Vec<String> {
    let mut offenders = Vec::new();
    for source in daemon_sources().iter().filter(|source| source.module != owner) {
        for word in words.iter().filter(|word| source.product().contains(**word)) {
            offenders.push(format!("{}: {word}", source.path));
        }
    }
    offenders
}

/// This also keeps out version 1's released paths, such as `crate::driver`, which are in no layer.
#[test]
fn the_agents_modules_import_only_lower_layers() {
    let mut offenders = Vec::new();
    for source in daemon_sources() {
        let layer = LAYERS.iter().position(|layer| *layer == source.module);
        let layer = layer.unwrap_or_else(|| panic!("{} is in no layer", source.module));
        for import in named_below(&source.code, "crate") {
            let is_seam = import == "compat" || (import == "v1" && source.path == "cli/mod.rs");
            if !is_seam && !LAYERS[..=layer].contains(&import) {
                offenders.push(format!("{} imports {import}", source.path));
            }
        }
    }
    assert_none("imports against the agent's layers", &offenders);
}

#[test]
fn the_daemon_names_no_crate_of_version_1() {
    let mut offenders = Vec::new();
    for source in daemon_sources() {
        for word in ["debal_protocol", "debal_backends", "debal_swap", "DriverHandle", "super::v1"]
        {
            if source.code.contains(word) {
                offenders.push(format!("{}: {word}", source.path));
            }
        }
    }
    assert_none("version 1 outside v1 and compat", &offenders);
}

#[test]
fn only_node_and_keys_name_the_clients_of_version_1() {
    let mut sources = daemon_sources();
    sources.retain(|source| !["node", "keys"].contains(&source.module.as_str()));
    sources.retain(|source| {
        source.code.contains("debal_htlc") || source.code.contains("debal_settle")
    });

    let offenders: Vec<String> = sources.into_iter().map(|source| source.path).collect();
    assert_none("debal-htlc or debal-settle outside node and keys", &offenders);
}

#[test]
fn only_node_builds_clients() {
    let constructors = [
        "Lnd::new(",
        "Cln::new(",
        "Payments::new(",
        "Peers::new(",
        "Rebates::new(",
        "Payer::new(",
        "LndNode::",
        "ClnNode::",
        "LdkNode::",
    ];
    assert_none("clients built outside agent/src/node", &named_outside("node", &constructors));
}

#[test]
fn only_the_store_names_data_files_and_opens_the_history() {
    let words = [
        ".sqlite\"",
        ".state\"",
        ".jsonl\"",
        ".json\"",
        ".sock\"",
        " History::open",
        "(History::open",
    ];
    assert_none("data files outside agent/src/store", &named_outside("store", &words));
    let sources = daemon_sources();
    let writers = sources.iter().map(|source| source.product().matches(" History::open(").count());
    assert_eq!(writers.sum::<usize>(), 1, "connections that write the history");
}

#[test]
fn only_the_epoch_drives_the_leaders_rounds() {
    let call = concat!(".next_", "round(");
    let mut callers = files("rs");
    callers.retain(|(name, text)| !name.starts_with("protocol/") && text.contains(call));
    let callers: Vec<String> = callers.into_iter().map(|(name, _)| name).collect();
    assert_none("rounds driven outside debal_cycles::Epoch", &callers);
}
