//! The released trait `debal_rebalance::node::Node` stays in `compat`. Other code uses `Payer`.

use super::{assert_none, files};

const ALLOWED: [&str; 5] = [
    "agent/rebalance/src/compat/",
    "agent/rebalance/keeper/src/compat/",
    "agent/rebalance/keeper/src/runner.rs", // the released field `Keeper::node`
    "agent/rebalance/src/command/ring/tests.rs", // the released functions of `ring::around`
    "agent/rebalance/tests/", // they use the released interface, and implement it from outside
];

/// Whether a path into `module`, or a list of imports from it, ends in `Node`.
fn names_trait(code: &str, module: &str) -> bool {
    code.split(module).skip(1).any(|rest| {
        let list = rest.strip_prefix('{').and_then(|list| list.split('}').next());
        let names = list.unwrap_or(rest).split(|letter: char| !letter.is_alphanumeric());
        names.take(if list.is_some() { usize::MAX } else { 1 }).any(|name| name == "Node")
    })
}

#[test]
fn only_compat_and_released_signatures_name_the_released_node() {
    let mut offenders = Vec::new();
    for (name, text) in files("rs") {
        let code: String =
            text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        let module = if name.starts_with("agent/rebalance/src") {
            "node::"
        } else {
            "debal_rebalance::node::"
        };
        if names_trait(&code, module) && !ALLOWED.iter().any(|allowed| name.starts_with(allowed)) {
            offenders.push(name);
        }
    }
    assert_none("files that name the released `Node` instead of `engine::Payer`", &offenders);
}
