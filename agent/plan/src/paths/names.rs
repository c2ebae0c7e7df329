//! Which node the user means.
//!
//! It must never choose between two nodes that fit.

use crate::solver::document::Value;
use crate::topology::{Graph, Node};

use crate::failure::Failure;

/// How many nodes an error names.
const NAMED_MAX: usize = 4;
/// The fewest digits of a public key that are worth looking for.
const PREFIX_MIN: usize = 4;

/// The number of the node called `given`: its number, its alias or the start of its public key, if
/// only one node fits in any of these ways; else its alias in other letters (small for large).
pub fn node(graph: &Graph, option: &str, given: &str) -> Result<u32, Failure> {
    let given = given.trim();
    let count = graph.nodes.len();
    let small = given.to_lowercase();
    // Wallets and explorers give a key with the node's address behind it.
    let key = small.split('@').next().unwrap_or_default();
    if let Some(whole) = graph.nodes.iter().position(|node| node.pubkey == key) {
        return Ok(whole as u32);
    }
    // Written with a zero in front, it is the start of a key and no number.
    let number = given.parse::<usize>().ok().filter(|number| number.to_string() == given);
    let hex = small.len() >= PREFIX_MIN && small.bytes().all(|byte| byte.is_ascii_hexdigit());
    let exact = |(place, node): (usize, &Node)| {
        let fits = number == Some(place)
            || node.alias == given
            || (hex && node.pubkey.starts_with(&small));
        fits.then_some(place as u32)
    };
    let exact: Vec<u32> = graph.nodes.iter().enumerate().filter_map(exact).collect();
    let alike = || fitting(graph, &|node| node.alias.to_lowercase() == small);
    let found = if exact.is_empty() { alike() } else { exact };
    match found.as_slice() {
        [] => {}
        [one] => return Ok(*one),
        several => {
            let reason = format!("{} nodes are named {given:?}", several.len());
            return Err(failure("ambiguous_node", option, &reason, graph, several));
        }
    }
    let near = fitting(graph, &|node: &Node| {
        !small.is_empty() && node.alias.to_lowercase().contains(&small)
    });
    let reason = format!("no node is named {given:?} (node numbers are 0 to {})", count - 1);
    Err(failure("unknown_node", option, &reason, graph, &near))
}

fn fitting(graph: &Graph, fits: &dyn Fn(&Node) -> bool) -> Vec<u32> {
    (0u32..).zip(&graph.nodes).filter(|(_, node)| fits(node)).map(|(number, _)| number).collect()
}

fn failure(kind: &'static str, option: &str, reason: &str, graph: &Graph, near: &[u32]) -> Failure {
    let name = |&number: &u32| {
        let node = &graph.nodes[number as usize];
        let key: String = node.pubkey.chars().take(12).collect();
        format!("{number} ({}, {key})", node.alias)
    };
    let mut message = format!("{option}: {reason}");
    if !near.is_empty() {
        let names: Vec<String> = near.iter().take(NAMED_MAX).map(name).collect();
        let more = if near.len() > NAMED_MAX { " and others" } else { "" };
        message += &format!("; there is {}{more}", names.join(", "));
        if kind == "ambiguous_node" {
            message += "; use its public key";
        }
    }
    let mut failure = Failure::of(3, kind, message);
    let mut blame = vec![("field".to_owned(), Value::text(option))];
    let near = near.iter().take(NAMED_MAX).map(Value::number).collect();
    blame.push(("near".to_owned(), Value::List(near)));
    failure.blame = vec![Value::Table(blame)];
    failure
}
