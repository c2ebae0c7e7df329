//! The house rules, executed: layers, file heads, lengths, banned words, secrets' names.
//!
//! A rule here must never be loosened to let a change pass: the change is what moves.

mod agent_layers;
mod cycle_rooms;
mod docs;
mod features;
mod isolation;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Hard cap on a source file, inline tests included.
const FILE_MAX_LINES: usize = 800;
/// Hard cap on a function, without blank lines and comments.
const FUNCTION_MAX_LINES: usize = 70;
/// Columns of a source line.
const LINE_MAX_COLUMNS: usize = 100;
/// The project's directories and text files. `--out` can leave anything else beside them.
const TOP_LEVEL: [&str; 17] = [
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.toml",
    "README.md",
    "SECURITY.md",
    "agent",
    "contrib",
    "crypto",
    "deny.toml",
    "docs",
    "fuzz",
    "packaging",
    "protocol",
    "rustfmt.toml",
    "sim-cluster",
    "tests",
];
/// Directories that tools, clusters and agents create wherever they are started.
const SKIPPED_PREFIXES: [&str; 4] = [".", "target", "cluster-", "debal-data"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
}

/// The project's own files in a clone, without what a user's run has left there.
fn sources(root: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for name in TOP_LEVEL {
        let path = root.join(name);
        if path.is_dir() {
            walk(&path, &mut found);
        } else if path.exists() {
            found.push(path);
        }
    }
    found
}

fn walk(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            // What a program wrote is checked by protos.rs.
            let is_skipped = name == "generated"
                || SKIPPED_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
            if !is_skipped {
                walk(&path, found);
            }
        } else {
            found.push(path);
        }
    }
}

fn files(extension: &str) -> Vec<(String, String)> {
    let root = root();
    let mut found = sources(&root);
    found.retain(|path| path.extension().is_some_and(|e| e == extension));
    found.sort();
    let read = |path: PathBuf| {
        let name = path.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
        (name, std::fs::read_to_string(&path).unwrap())
    };
    found.into_iter().map(read).collect()
}

/// The words that follow `prefix::` in some code, directly or in a list.
fn named_below<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let mut names = Vec::new();
    for rest in code.split(&format!("{prefix}::")).skip(1) {
        let paths = match rest.strip_prefix('{') {
            Some(list) => list.split(';').next().unwrap().split(',').collect(),
            None => vec![rest],
        };
        let is_boundary = |character: char| !character.is_alphanumeric() && character != '_';
        names.extend(paths.iter().filter_map(|path| path.trim_start().split(is_boundary).next()));
    }
    names.retain(|name| !name.is_empty());
    names
}

fn assert_none(rule: &str, offenders: &[String]) {
    assert!(offenders.is_empty(), "{rule}:\n  {}", offenders.join("\n  "));
}

#[test]
fn files_that_a_run_leaves_in_the_clone_are_ignored() {
    let clone = tempfile::tempdir().unwrap();
    let source = clone.path().join("agent/Cargo.toml");
    let left = [
        "debal.toml",
        "my-run/report.json",
        "cluster-run/node-1/debal.toml",
        "debal-data/trusted.json",
        "agent/debal-data/debal.toml",
        "sim-cluster/cluster-up/node-1/debal.toml",
    ];
    for path in left.iter().map(|name| clone.path().join(name)).chain([source.clone()]) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }

    assert_eq!(sources(clone.path()), [source]);
    assert!(TOP_LEVEL.iter().all(|name| root().join(name).exists()));
}

#[test]
fn every_source_file_says_what_it_is() {
    let sources = files("rs");
    assert!(sources.len() > 100, "the walk found only {} files", sources.len());
    let headless = sources.iter().filter(|(_, text)| !text.starts_with("//!"));
    let headless: Vec<String> = headless.map(|(name, _)| name.clone()).collect();
    assert_none("these files do not open with //!", &headless);
}

#[test]
fn no_file_line_or_function_is_over_its_cap() {
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        let lines = text.lines().count();
        if lines > FILE_MAX_LINES {
            offenders.push(format!("{name}: {lines} lines"));
        }
        for (index, line) in text.lines().enumerate() {
            // Text for people is not broken for the sake of a column.
            if line.chars().count() > LINE_MAX_COLUMNS && !line.contains('"') {
                offenders.push(format!("{name}:{}: {} columns", index + 1, line.len()));
            }
        }
        for (start, length) in functions(&text) {
            if length > FUNCTION_MAX_LINES {
                offenders.push(format!("{name}:{start}: function of {length} lines"));
            }
        }
    }
    assert_none("over the cap", &offenders);
}

fn lines_of_code<'a>(lines: impl Iterator<Item = &'a str>) -> usize {
    lines.map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with("//")).count()
}

/// First line and lines of code of every function, by the indentation of its closing brace.
fn functions(text: &str) -> Vec<(usize, usize)> {
    let lines: Vec<&str> = text.lines().collect();
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let body = line.trim_start();
        let visibilities = ["pub ", "pub(crate) ", "pub(super) "];
        let unqualified =
            visibilities.iter().find_map(|word| body.strip_prefix(word)).unwrap_or(body);
        if !["fn ", "async fn ", "const fn "].iter().any(|start| unqualified.starts_with(start)) {
            continue;
        }
        let head = lines.iter().skip(index).find(|line| line.ends_with(['{', ';', '}']));
        if head.is_none_or(|line| !line.ends_with('{')) {
            continue;
        }
        let indent = line.len() - body.len();
        let closing = format!("{}}}", " ".repeat(indent));
        let end = lines.iter().skip(index).position(|line| *line == closing);
        if let Some(length) = end {
            let function = lines[index..=index + length].iter().copied();
            found.push((index + 1, lines_of_code(function)));
        }
    }
    found
}

#[test]
fn nothing_is_left_open_in_the_code() {
    let banned =
        ["TO\u{44}O", "FIX\u{4d}E", "unimplemented\u{21}(", "todo\u{21}(", "#[ig\u{6e}ore"];
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        for (index, line) in text.lines().enumerate() {
            if banned.iter().any(|word| line.contains(word)) {
                offenders.push(format!("{name}:{}: {}", index + 1, line.trim()));
            }
        }
    }
    assert_none("left open", &offenders);
}

#[test]
fn no_check_is_a_debug_assertion() {
    let macros = ["assert", "assert_eq", "assert_ne"].map(|name| format!("debug_{name}!"));
    let offenders: Vec<String> = files("rs")
        .into_iter()
        .filter(|(_, text)| macros.iter().any(|name| text.contains(name)))
        .map(|(path, _)| path)
        .collect();
    assert_none("no profile enables debug assertions in our crates", &offenders);
}

#[test]
fn no_tracked_text_names_a_path_of_one_machine() {
    let places = ["/wo\u{72}k/", "/ro\u{6f}t/", "/ho\u{6d}e/"];
    let mut offenders = Vec::new();
    for extension in ["rs", "toml", "md", "json", "yml", "html"] {
        for (name, text) in files(extension) {
            for (index, line) in text.lines().enumerate() {
                if places.iter().any(|place| line.contains(place)) {
                    offenders.push(format!("{name}:{}: {}", index + 1, line.trim()));
                }
            }
        }
    }
    assert_none("paths of one machine", &offenders);
}

/// The crates that each crate may import, without the prefix `debal-`.
const LAYERS: &[(&str, &str)] = &[
    ("crypto", ""),
    ("protocol/types", "crypto"),
    ("protocol", "types crypto"),
    ("agent/text", ""),
    ("agent/net", ""),
    ("agent/learning", ""),
    ("agent/lightning/hold", ""),
    ("agent/liquidity", "types"),
    ("agent/plan", "types text"),
    ("agent/fees", "types text"),
    ("agent/web", "text liquidity"),
    ("agent/lightning", "crypto types text"),
    ("agent/fees/manager", "types fees lightning web text"),
    ("agent/rebalance", "protocol fees learn liquidity types lightning plan text"),
    (
        "agent",
        "crypto types protocol text net learn liquidity plan fees fees-manager web \
         lightning rebalance",
    ),
    ("sim-cluster/nodes/ldk-parts", ""),
    ("sim-cluster/nodes", "crypto types lightning ldk-parts"),
    ("sim-cluster/simulator", "crypto types protocol rebalance"),
    (
        "sim-cluster",
        "debal crypto types protocol text liquidity plan web lightning rebalance nodes simulator",
    ),
    (
        "sim-cluster/lab",
        "debal sim-cluster types protocol text learn liquidity plan fees fees-manager rebalance \
         simulator",
    ),
];

#[test]
fn imports_go_downwards_only() {
    let mut offenders = Vec::new();
    for (room, may) in LAYERS {
        let manifest = std::fs::read_to_string(root().join(room).join("Cargo.toml")).unwrap();
        let start = manifest.find("\n[dependencies]").expect("a [dependencies] table") + 1;
        let table = &manifest[start..];
        let table = table.split("\n[").next().unwrap();
        for line in table.lines().skip(1) {
            let name = line.split(['.', '=', ' ']).next().unwrap_or_default();
            let ours = name == "debal" || name.starts_with("debal-") || name == "sim-cluster";
            let word = name.strip_prefix("debal-").unwrap_or(name);
            if ours && !may.split(' ').any(|allowed| allowed == word) {
                offenders.push(format!("{room} imports {name}"));
            }
        }
    }
    assert_none("imports against the layers", &offenders);
}

#[test]
fn the_core_touches_no_clock_no_disk_no_network_and_no_hash_map() {
    let banned = [
        "std::time::SystemTime",
        "std::time::Instant",
        "std::fs",
        "std::net",
        "std::thread",
        "tokio",
        "HashMap",
        "HashSet",
        "f64",
        "f32",
        "println!",
    ];
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        if !name.starts_with("protocol/") || name.contains("tests") {
            continue;
        }
        let library = text.split("#[cfg(test)]").next().unwrap_or_default();
        for (index, line) in library.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            if banned.iter().any(|word| code.contains(word)) {
                offenders.push(format!("{name}:{}: {}", index + 1, line.trim()));
            }
        }
    }
    assert_none("the core must be a deterministic value", &offenders);
}

#[test]
fn only_the_codec_names_the_byte_format_and_only_the_table_names_labels() {
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        for line in code {
            if line.contains("bin\u{63}ode::") && name != "protocol/types/src/codec.rs" {
                offenders.push(format!("{name}: {}", line.trim()));
            }
            let label = line.contains("\"debal/1/");
            if label && name != "crypto/src/domain.rs" && !name.starts_with("tests/") {
                offenders.push(format!("{name}: {}", line.trim()));
            }
        }
    }
    assert_none("written in a second place", &offenders);
}

/// The words of a text that look like a rule's number: T4, I11.
fn rule_numbers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| {
        let digits = word.strip_prefix(|c: char| c.is_ascii_uppercase()).unwrap_or_default();
        !digits.is_empty() && digits.chars().all(|c| c.is_ascii_digit())
    })
}

#[test]
fn every_rule_of_the_protocol_is_cited_and_every_citation_is_a_rule() {
    let parts = files("md").into_iter().filter(|(name, _)| name.starts_with("protocol/spec/"));
    let specification: String = parts.map(|(_, text)| text).collect();
    let named = |line: &str| {
        let rule = line.strip_prefix("- **").or_else(|| line.strip_prefix("| I").map(|_| line));
        rule.and_then(|rule| rule_numbers(rule).next().map(str::to_owned))
    };
    let rules: BTreeSet<String> = specification.lines().filter_map(named).collect();
    assert!(rules.len() > 60, "the specification has only {} rules", rules.len());
    let letters: BTreeSet<char> = rules.iter().filter_map(|rule| rule.chars().next()).collect();

    let core = ["protocol/types/", "protocol/src/cycles/", "protocol/src/group/", "crypto/src/"];
    let drivers = ["agent/rebalance/src/group/", "agent/src/group/"];
    let core: Vec<&str> = core.into_iter().chain(drivers).collect();
    let others = ["protocol/", "sim-cluster/simulator/"];
    let pages = ["README.md", "ARCHITECTURE.md", "docs/dev/decisions/"];
    let others = others.into_iter().chain(pages);
    let places: Vec<&str> = core.iter().copied().chain(others).collect();
    let mut cited = BTreeSet::new();
    let mut dead = Vec::new();
    for (name, text) in files("rs").into_iter().chain(files("md")) {
        if !places.iter().any(|place| name.starts_with(place)) {
            continue;
        }
        for rule in rule_numbers(&text).filter(|rule| rule.starts_with(|c| letters.contains(&c))) {
            if !rules.contains(rule) {
                dead.push(format!("{name}: {rule}"));
            } else if core.iter().any(|place| name.starts_with(place)) {
                cited.insert(rule.to_owned());
            }
        }
    }
    assert_none("numbers that no specification defines", &dead);
    let silent: Vec<String> = rules.difference(&cited).cloned().collect();
    assert_none("rules that no line of the core names", &silent);
}
