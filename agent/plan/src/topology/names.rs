//! Matches the names of nodes in tables. Tables of channels and traces of payments use the same
//! rules.

use crate::topology::Graph;
use crate::topology::builder::{is_hidden, is_public_key, printable};
use debal_text::{is_space, whole};
use std::collections::HashMap;

/// A node as a table's cell identifies it: by a number, or by a name that is normalised so that
/// case, extra spaces and invisible characters do not matter.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum NodeId {
    Number(u64),
    Name(String),
}

impl NodeId {
    pub(crate) fn new(cell: &str) -> Self {
        if let Ok(number) = whole(cell) {
            return Self::Number(number);
        }
        let words = cell.split(is_space).map(|word| word.replace(is_hidden, ""));
        let words: Vec<String> = words.filter(|word| !word.is_empty()).collect();
        Self::Name(words.join(" ").to_lowercase())
    }

    pub(crate) fn public_key(&self) -> Option<&str> {
        match self {
            Self::Name(name) if is_public_key(name) => Some(name),
            _ => None,
        }
    }

    /// The alias of the node that a table writes as `cell`.
    pub(crate) fn alias(&self, cell: &str) -> String {
        match self {
            Self::Number(number) => format!("node {number}"),
            Self::Name(_) => printable(cell),
        }
    }
}

/// Finds the nodes of a graph by public key, by alias, or by the number that their table gave them.
pub struct NodeNames(HashMap<NodeId, Vec<usize>>);

impl NodeNames {
    /// Indexes the graph.
    #[must_use]
    pub fn new(graph: &Graph) -> Self {
        let mut nodes: HashMap<_, Vec<usize>> = HashMap::new();
        for (position, node) in graph.nodes.iter().enumerate() {
            for name in [&node.pubkey, &node.alias] {
                nodes.entry(NodeId::new(name)).or_default().push(position);
            }
        }
        Self(nodes)
    }

    /// The positions of all nodes with this name.
    pub fn find(&self, name: &str) -> &[usize] {
        let id = NodeId::new(name);
        let found = match self.0.get(&id) {
            // Try the alias that reading a table gives this name: `node 7` for `7`, or the
            // truncated form of a long name.
            None if id.public_key().is_none() => self.0.get(&NodeId::new(&id.alias(name))),
            found => found,
        };
        found.map_or(&[], Vec::as_slice)
    }
}
