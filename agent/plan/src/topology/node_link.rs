//! Reads NetworkX's node-link JSON. Its edges are treated as the rows of a table of channels, with
//! their attributes as columns.

use crate::topology::names::NodeId;
use crate::topology::table::{self, Layout, Source};
use crate::topology::{InputError, MAX_CHANNELS, Topology, json};
use debal_text::{Header, Row};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};

const FIX: &str = "save the graph with json.dump(networkx.node_link_data(graph), file)";
/// The most distinct attribute names among the edges. They are limited because every edge becomes a
/// row with a cell for each of them.
const MAX_ATTRIBUTES: usize = 256;
/// The most attribute names that the note about ignored node attributes lists.
const NAMES_SHOWN: usize = 10;

#[derive(Deserialize)]
struct Document<Node, Edge> {
    nodes: Option<Vec<Node>>,
    #[serde(alias = "links")]
    edges: Vec<Edge>,
}

#[derive(Deserialize)]
struct NodeItem {
    id: Value,
    #[serde(flatten)]
    attributes: BTreeMap<String, IgnoredAny>,
}

/// An edge's attributes as pairs of name and value. A map would take several times the memory.
#[derive(Deserialize)]
#[serde(from = "Map<String, Value>")]
struct Attributes(Box<[[Box<str>; 2]]>);

impl From<Map<String, Value>> for Attributes {
    fn from(map: Map<String, Value>) -> Self {
        Self(map.into_iter().map(|(name, value)| [name.into(), cell(value).into()]).collect())
    }
}

impl Attributes {
    fn get(&self, wanted: &str) -> &str {
        self.0.iter().find(|[name, _]| **name == *wanted).map_or("", |[_, value]| value)
    }
}

/// An attribute's value as the text of a table cell.
fn cell(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    }
}

pub(crate) fn parse(file: &str, text: &str) -> Result<Topology, InputError> {
    // Count the edges first, so that an oversized file is refused before it fills the memory. A
    // channel may have one edge for each direction.
    let counted: Document<IgnoredAny, IgnoredAny> = json::deserialize(file, text, FIX)?;
    if counted.edges.len() > 2 * MAX_CHANNELS {
        return Err(table::too_many_channels(file));
    }

    let Document::<NodeItem, Attributes> { nodes, edges } = json::deserialize(file, text, FIX)?;
    let nodes = nodes.unwrap_or_default();
    let note = ignored_attributes(&nodes);
    check_distinct(file, nodes)?;

    let mut names = BTreeSet::new();
    names.extend(edges.iter().flat_map(|edge| &edge.0).map(|[name, _]| &**name));
    if names.len() > MAX_ATTRIBUTES {
        let problem = format!("its edges have more than {MAX_ATTRIBUTES} different attributes");
        return Err(InputError::new(file, "the file", problem, "remove the unused ones"));
    }

    let cells = names.iter().copied().map(Cow::Borrowed).collect();
    let mut header = Header::new(Row { line: 0, cells });
    let layout = Layout::new(file, &mut header)?;

    let rows = || {
        (1..).zip(&edges).map(|(line, edge)| {
            Ok(Row { line, cells: names.iter().map(|name| edge.get(name).into()).collect() })
        })
    };
    let source = Source { file, place: "edge", header: &header, layout: &layout };
    let mut topology = table::read(source, rows)?.build()?;
    topology.graph.notes.extend(note);
    Ok(topology)
}

/// A note that names the attributes of nodes, because none of them is read.
fn ignored_attributes(nodes: &[NodeItem]) -> Option<String> {
    let names: BTreeSet<&String> = nodes.iter().flat_map(|node| node.attributes.keys()).collect();
    let shown = names
        .iter()
        .take(NAMES_SHOWN)
        .map(|name| format!("{:?}", name.chars().take(40).collect::<String>()));
    let shown = shown.collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| format!("the attributes of nodes are ignored: {shown}"))
}

/// Refuses names such as `a` and `A`, which are two nodes in NetworkX but one in a table.
fn check_distinct(file: &str, nodes: Vec<NodeItem>) -> Result<(), InputError> {
    let mut seen = HashMap::new();
    for NodeItem { id, .. } in nodes {
        let name = cell(id);
        if let Some(other) = seen.insert(NodeId::new(&name), name.clone()) {
            let problem = format!("{other:?} and {name:?} would be one node");
            return Err(InputError::new(file, "nodes", problem, "rename one of them"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::topology::{json, table};

    const GRAPH: &str = r#"{"directed": false, "graph": {}, "nodes": [{"id": 0}, {"id": "hub"}],
        "links": [{"capacity": 60000.0, "source": 0, "target": "hub"},
                  {"capacity": 90000, "fee_ppm": 7, "source": "hub", "target": 2}]}"#;

    #[test]
    fn edges_are_read_like_the_rows_of_a_table() {
        let table =
            table::parse("f", "node1,node2,capacity_sat,fee_ppm\n0,hub,60000\nhub,2,90000,7");
        let expected = table.unwrap().unwrap();
        for text in [GRAPH, &GRAPH.replace("links", "edges")] {
            assert_eq!(json::parse("f", text).unwrap(), expected);
        }
    }

    #[test]
    fn a_fault_is_named_without_blaming_lnd() {
        for (text, message) in [
            (GRAPH.replace("capacity", "weight"), "capacity_msat (candidates: \"weight\")"),
            (GRAPH.replace("90000", "null"), "edge 2, column capacity"),
            (GRAPH.replace("\"id\": 0", "\"id\": \"Hub\""), "would be one node"),
            (GRAPH.replace("2}]}", ""), "truncated"),
        ] {
            let error = json::parse("f", &text).unwrap_err().to_string();
            assert!(error.contains(message) && !error.contains("lncli"), "{error}");
        }
    }
}
