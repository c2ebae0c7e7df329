//! The structure of `agent/src`: its layers, and what only one of them may do.

use super::{assert_none, files, named_below};

/// The top-level modules, lowest first. Each may import only those before it.
const LAYERS: [&str; 25] = [
    "sync",
    "task",
    "clock",
    "shutdown",
    "disk",
    "journal",
    "config",
    "error",
    "events",
    "supervisor",
    "store",
    "init",
    "metrics",
    "node",
    "books",
    "fees",
    "web",
    "migration",
    "doctor",
    "liquidity",
    "group",
    "api",
    "daemon",
    "import",
    "cli",
];

/// A source file of the daemon.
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
        let openings = ["#[cfg(test)]\nmod tests {", "#[cfg(test)]\npub(crate) mod tests {"];
        let tests_start = openings.iter().find_map(|opening| self.code.find(opening));
        if is_test { "" } else { &self.code[..tests_start.unwrap_or(self.code.len())] }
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
        if !["lib", "main"].contains(&module) {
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

#[test]
fn the_agents_modules_import_only_lower_layers() {
    let mut offenders = Vec::new();
    for source in daemon_sources() {
        let layer = LAYERS.iter().position(|layer| *layer == source.module);
        let layer = layer.unwrap_or_else(|| panic!("{} is in no layer", source.module));
        for import in named_below(&source.code, "crate") {
            if !LAYERS[..=layer].contains(&import) {
                offenders.push(format!("{} imports {import}", source.path));
            }
        }
    }
    assert_none("imports against the agent's layers", &offenders);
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
fn no_other_package_builds_a_client_that_pays_or_sets_policies() {
    let constructors = ["Payer::new(", "LndNode::connect(", "ClnNode::connect("];
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        let is_product = name.starts_with("agent/") && !name.contains("tests");
        let source = Source { path: name, module: String::new(), code: without_comments(&text) };
        if is_product && !source.path.starts_with("agent/src/node/") {
            let named = constructors.iter().filter(|word| source.product().contains(**word));
            offenders.extend(named.map(|word| format!("{}: {word}", source.path)));
        }
    }
    assert_none("clients built outside agent/src/node", &offenders);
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
    assert_none("rounds driven outside debal_protocol::cycles::Epoch", &callers);
}
