//! Reads a graph that is one JSON document, as lnd, Core Lightning, ln-service, SimLN and NetworkX
//! write it. The graph may be nested in other objects, such as a JSON-RPC response.
//!
//! The document's keys identify the format. A known format that cannot be used is refused by name,
//! with a way to obtain a usable one. This module also has the number parsers that the formats
//! share.

use crate::topology::describegraph::{EdgeItem, NodeItem};
use crate::topology::listchannels::ChannelItem;
use crate::topology::{
    GraphBuilder, InputError, Topology, describegraph, listchannels, node_link, simln,
};
use serde::de::{
    Deserialize, DeserializeOwned, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use std::fmt;

/// The lists that a document has under the keys of any supported format.
#[derive(Default)]
pub(crate) struct Document {
    pub nodes: Option<Vec<NodeItem>>,
    edges: Option<Vec<EdgeItem>>,
    channels: Option<Vec<ChannelItem>>,
    sim_network: Option<Vec<simln::ChannelItem>>,
    /// Whether the document is an adjacency list, as lntopo writes it.
    has_adjacency: bool,
}

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(DocumentVisitor)
    }
}

struct DocumentVisitor;

impl<'de> Visitor<'de> for DocumentVisitor {
    type Value = Document;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a graph: an object with nodes and edges, or with channels")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Document, A::Error> {
        let mut document = Document::default();
        while let Some(key) = map.next_key::<String>()? {
            match key.as_str() {
                "nodes" => document.nodes = Some(map.next_value()?),
                "edges" | "links" => document.edges = Some(map.next_value()?),
                "channels" => document.channels = Some(map.next_value()?),
                "sim_network" => document.sim_network = Some(map.next_value()?),
                "adjacency" => {
                    map.next_value::<IgnoredAny>()?;
                    document.has_adjacency = true;
                }
                _ => {
                    let NestedDocument(inner) = map.next_value()?;
                    if inner.as_ref().is_some_and(Document::is_graph) {
                        if document.is_graph() {
                            return Err(A::Error::custom("the file has a second graph"));
                        }
                        document = inner.unwrap_or_default();
                    }
                }
            }
        }
        Ok(document)
    }
}

impl Document {
    fn is_graph(&self) -> bool {
        self.edges.is_some() || self.channels.is_some() || self.sim_network.is_some()
    }
}

/// The value of an unknown key. An object is searched for a graph, and any other value is skipped.
struct NestedDocument(Option<Document>);

impl<'de> Deserialize<'de> for NestedDocument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NestedVisitor)
    }
}

struct NestedVisitor;

impl<'de> Visitor<'de> for NestedVisitor {
    type Value = NestedDocument;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<NestedDocument, A::Error> {
        DocumentVisitor.visit_map(map).map(|document| NestedDocument(Some(document)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<NestedDocument, A::Error> {
        while list.next_element::<IgnoredAny>()?.is_some() {}
        Ok(NestedDocument(None))
    }

    fn visit_bool<E>(self, _: bool) -> Result<NestedDocument, E> {
        Ok(NestedDocument(None))
    }

    fn visit_i64<E>(self, _: i64) -> Result<NestedDocument, E> {
        Ok(NestedDocument(None))
    }

    fn visit_u64<E>(self, _: u64) -> Result<NestedDocument, E> {
        Ok(NestedDocument(None))
    }

    fn visit_f64<E>(self, _: f64) -> Result<NestedDocument, E> {
        Ok(NestedDocument(None))
    }

    fn visit_str<E>(self, _: &str) -> Result<NestedDocument, E> {
        Ok(NestedDocument(None))
    }

    fn visit_unit<E>(self) -> Result<NestedDocument, E> {
        Ok(NestedDocument(None))
    }
}

/// Deserializes a whole file. An error names line and field, and ends with `fix`.
pub(crate) fn deserialize<T: DeserializeOwned>(
    file: &str,
    text: &str,
    fix: &str,
) -> Result<T, InputError> {
    let to_input_error = |path: String, error: &serde_json::Error| {
        let field = if path == "." { String::new() } else { format!(", field {path}") };
        let place = format!("line {}{field}", error.line());
        if error.is_eof() {
            return InputError::new(file, place, format!("the file is truncated ({error})"), fix);
        }

        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let unparsed = line.get(error.column().saturating_sub(1)..).filter(|_| error.is_syntax());
        let unparsed = unparsed.unwrap_or_default();
        if unparsed.starts_with("//") || unparsed.starts_with("/*") {
            return InputError::new(file, place, "JSON does not allow comments", "delete them");
        }

        let first_character: String = unparsed.chars().take(1).collect();
        let problem =
            debal_text::find_lookalike(&first_character).unwrap_or_else(|| error.to_string());
        InputError::new(file, place, problem, fix)
    };

    let mut json = serde_json::Deserializer::from_str(text);
    let document = serde_path_to_error::deserialize(&mut json)
        .map_err(|error| to_input_error(error.path().to_string(), error.inner()))?;
    json.end().map_err(|error| to_input_error(".".to_owned(), &error))?;
    Ok(document)
}

/// Parses a JSON file in any of the supported formats.
///
/// # Errors
/// The text is invalid, or in a format that cannot be used.
pub fn parse(file: &str, text: &str) -> Result<Topology, InputError> {
    let fix = "use the complete output of `lncli describegraph` or `lightning-cli listchannels`";
    // Look for keys in the raw text, so that the format is recognised even if parsing fails.
    let has_key = |key: &str| text.contains(&format!("\"{key}\""));
    let document: Document = match deserialize(file, text, fix) {
        Ok(document) => document,
        Err(error) if has_key("sim_network") => {
            return Err(InputError { fix: simln::FIX.to_owned(), ..error });
        }
        Err(_) if has_key("lightning") && has_key("bitcoin") && has_key("implementation") => {
            let fix = "start the network, and save the output of `lncli describegraph`";
            return Err(InputError::new(file, "the file", "Polar's exports are not read", fix));
        }
        // NetworkX's node-link format, unless its edges have lnd's fields.
        Err(_) if has_key("source") && has_key("target") && !has_key("node1_policy") => {
            return node_link::parse(file, text);
        }
        Err(error) => return Err(error),
    };

    let mut builder = GraphBuilder::new(file);
    let nodes = document.nodes.unwrap_or_default();
    if let Some(edges) = document.edges {
        return describegraph::build(builder, nodes, edges, file).map(Topology::from);
    }
    if let Some(channels) = document.channels {
        return listchannels::build(builder, nodes, channels, file).map(Topology::from);
    }
    if let Some(channels) = document.sim_network {
        if has_key("activity") {
            builder.note("its activity is ignored; only the channels are read".to_owned());
        }
        return simln::build(builder, &channels, file);
    }

    let expected = "use the output of `lncli describegraph` or `lightning-cli listchannels`";
    let (problem, fix) = if document.has_adjacency {
        let problem = "this is an adjacency list (lntopo, networkx adjacency data)";
        (problem, "give its edges a capacity, and save it with networkx.node_link_data")
    } else if nodes.is_empty() {
        ("this is not a graph: it has neither edges nor channels", expected)
    } else {
        ("the file has nodes but no channels", expected)
    };
    Err(builder.refuse("the file", problem, fix))
}

/// An unsigned integer, written as a number or as a string that may end in `msat`.
pub(crate) struct Amount(pub u64);

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AmountVisitor)
    }
}

struct AmountVisitor;

impl Visitor<'_> for AmountVisitor {
    type Value = Amount;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a whole number")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Amount, E> {
        Ok(Amount(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Amount, E> {
        u64::try_from(number).map(Amount).map_err(|_| E::custom(format!("{number} is negative")))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Amount, E> {
        // A double represents every integer below 2^53 exactly.
        let is_exact = number.fract() == 0.0 && (0.0..9_007_199_254_740_992.0).contains(&number);
        let whole = is_exact.then_some(Amount(number as u64));
        whole.ok_or_else(|| E::custom(format!("{number} is not a whole number")))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Amount, E> {
        let digits = text.strip_suffix("msat").unwrap_or(text);
        debal_text::whole(digits).map(Amount).map_err(E::custom)
    }
}

pub(crate) fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Amount::deserialize(deserializer).map(|amount| amount.0)
}

/// Reads a policy field that has `BITS` unsigned bits in gossip. lnd can print such a field as a
/// negative number. Other nodes read the same bits as a very large unsigned number, so this does
/// too, instead of refusing the file.
pub(crate) fn gossip_field<'de, D: Deserializer<'de>, const BITS: u32>(
    deserializer: D,
) -> Result<u64, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    match value.as_i64().or_else(|| value.as_str()?.parse().ok()) {
        Some(negative @ ..0) => Ok(negative.cast_unsigned() & (u64::MAX >> (64 - BITS))),
        _ => number(value).map_err(D::Error::custom),
    }
}

/// Reads an [`Amount`]. Null and 0 become `None`.
pub(crate) fn optional<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u64>, D::Error> {
    let amount = Option::<Amount>::deserialize(deserializer)?;
    Ok(amount.map(|amount| amount.0).filter(|amount| *amount > 0))
}

/// Reads a signed integer, written as a number or as a string.
pub(crate) fn signed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    deserializer.deserialize_any(SignedVisitor)
}

struct SignedVisitor;

impl Visitor<'_> for SignedVisitor {
    type Value = i32;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a 32-bit whole number")
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<i32, E> {
        i32::try_from(number).map_err(|_| E::custom(format!("{number} does not fit in 32 bits")))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<i32, E> {
        i32::try_from(number).map_err(|_| E::custom(format!("{number} does not fit in 32 bits")))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<i32, E> {
        let whole = (number.fract() == 0.0).then_some(number as i64);
        self.visit_i64(whole.ok_or_else(|| E::custom(format!("{number} is not a whole number")))?)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<i32, E> {
        text.trim().parse().map_err(|_| E::custom(format!("{text:?} is not a whole number")))
    }
}
