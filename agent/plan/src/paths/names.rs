//! Finds the node that `--from` or `--to` names. A name that matches several nodes is refused.

use crate::fault::Fault;
use crate::solver::document::Value;
use crate::topology::{Graph, Node};

/// The number of candidate nodes that an error lists.
const MAX_CANDIDATES: usize = 4;
/// A shorter string of hex digits is not taken for the start of a public key.
const MIN_KEY_PREFIX: usize = 4;

/// Finds a node by its number, its alias, or the start of its public key. If none matches, aliases
/// are compared again without case.
pub fn find_node(graph: &Graph, option: &str, name: &str) -> Result<u32, Fault> {
    let name = name.trim();
    let lowercase = name.to_lowercase();

    // Wallets and explorers write a node as `key@address`.
    let key = lowercase.split('@').next().unwrap_or_default();
    if let Some(index) = graph.nodes.iter().position(|node| node.pubkey == key) {
        return Ok(index as u32);
    }

    // Digits with a leading zero are the start of a key, and not a number.
    let number = name.parse::<u32>().ok().filter(|number| number.to_string() == name);
    let is_hex = lowercase.bytes().all(|byte| byte.is_ascii_hexdigit());
    let may_be_key = is_hex && lowercase.len() >= MIN_KEY_PREFIX;

    let mut matches = nodes_where(graph, |index, node| {
        number == Some(index)
            || node.alias == name
            || (may_be_key && node.pubkey.starts_with(&lowercase))
    });
    if matches.is_empty() {
        matches = nodes_where(graph, |_, node| node.alias.to_lowercase() == lowercase);
    }

    match matches[..] {
        [node] => Ok(node),
        [] => {
            let similar = nodes_where(graph, |_, node| {
                !lowercase.is_empty() && node.alias.to_lowercase().contains(&lowercase)
            });
            let last = graph.nodes.len() - 1;
            let reason = format!("no node is named {name:?} (node numbers are 0 to {last})");
            Err(failure("unknown_node", option, &reason, graph, &similar))
        }
        _ => {
            let reason = format!("{} nodes are named {name:?}", matches.len());
            let mut failure = failure("ambiguous_node", option, &reason, graph, &matches);
            failure.message += "; use its public key";
            Err(failure)
        }
    }
}

fn nodes_where(graph: &Graph, is_match: impl Fn(u32, &Node) -> bool) -> Vec<u32> {
    let nodes = (0u32..).zip(&graph.nodes);
    nodes.filter(|(index, node)| is_match(*index, node)).map(|(index, _)| index).collect()
}

fn failure(
    kind: &'static str,
    option: &str,
    reason: &str,
    graph: &Graph,
    candidates: &[u32],
) -> Fault {
    let describe = |&number: &u32| {
        let node = &graph.nodes[number as usize];
        format!("{number} ({}, {:.12})", node.alias, node.pubkey)
    };
    let listed = &candidates[..candidates.len().min(MAX_CANDIDATES)];

    let mut message = format!("{option}: {reason}");
    if !listed.is_empty() {
        let names: Vec<String> = listed.iter().map(describe).collect();
        let more = if candidates.len() > listed.len() { " and others" } else { "" };
        message += &format!("; there is {}{more}", names.join(", "));
    }

    Fault::invalid(kind, message).blaming(Value::table([
        ("field", Value::text(option)),
        ("near", Value::List(listed.iter().map(Value::number).collect())),
    ]))
}
