//! Loads a topology file, and detects its format from its content.
//!
//! The file's size is limited before anything is parsed. Its name only decides whether it is
//! decompressed.

use crate::topology::InputError;
use crate::topology::{Graph, Topology, json, lngraph, table};
use std::path::Path;

/// The size limit of a file, before and after decompression.
const MAX_CONTENT_BYTES: u64 = 512 << 20;

/// `agent/plan/data/NOTICE` has the origin of this graph.
static EMBEDDED: &[u8] = include_bytes!("../../data/ln-2026-02-03-0012.jsonl.gz");

/// The built-in graph: 12 nodes of the mainnet graph of 2026-02-03.
///
/// # Errors
/// Only if the file that is compiled into the program is damaged.
pub fn embedded() -> Result<Graph, InputError> {
    let name = "ln-2026-02-03-0012 (shipped)";
    Ok(parse(name, &unpack(name, EMBEDDED)?)?.graph)
}

/// Reads a topology file, gzip or plain: lngraph, a table of channels, or the JSON of lnd, Core
/// Lightning, ln-service, SimLN or networkx.
///
/// # Errors
/// The file is unreadable, too large or invalid.
pub fn load(path: &Path) -> Result<Graph, InputError> {
    Ok(load_topology(path)?.graph)
}

/// Reads a file like [`load`], together with the balances and members that it may list.
///
/// # Errors
/// As for [`load`].
pub fn load_topology(path: &Path) -> Result<Topology, InputError> {
    let name = path.display().to_string();
    let text = debal_text::read(path, MAX_CONTENT_BYTES);
    parse(&name, &text.map_err(|error| InputError::of_text(&name, error))?)
}

/// Reads a file of at most `limit` bytes.
///
/// # Errors
/// A file that is missing, unreadable or larger.
pub fn read_bounded(path: &Path, limit: u64) -> Result<Vec<u8>, InputError> {
    let name = path.display().to_string();
    debal_text::bytes(path, limit).map_err(|error| InputError::of_text(&name, error))
}

/// Decompresses and decodes a gzip file that is embedded in a program.
///
/// # Errors
/// The data is damaged, too large, or not text.
pub fn unpack(name: &str, bytes: &[u8]) -> Result<String, InputError> {
    let text =
        debal_text::gunzip(bytes, MAX_CONTENT_BYTES).and_then(|bytes| debal_text::decode(&bytes));
    text.map_err(|error| InputError::of_text(name, error))
}

/// Detects the format, and parses the text.
fn parse(name: &str, text: &str) -> Result<Topology, InputError> {
    debal_text::check_no_code_fence(text).map_err(|error| InputError::of_text(name, error))?;

    let first_line = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    if lngraph::is_header(first_line) {
        return lngraph::parse(name, text).map(Topology::from);
    }
    // A leading `/` may begin a comment, for which the JSON reader has a specific error.
    if first_line.trim_start().starts_with(['{', '/']) {
        return json::parse(name, text);
    }
    if let Some(topology) = table::parse(name, text)? {
        return Ok(topology);
    }

    if let Some(error) = conversion_error(name, text.trim_start()) {
        return Err(error);
    }
    let problem = format!("this is not a graph{}", describe_content(text.trim_start()));
    let fix = "use lngraph (JSON lines), the output of `lncli describegraph` or of \
               `lightning-cli listchannels`, or a table with the columns node1, node2 and \
               capacity_sat, plain or gzip";
    Err(InputError::new(name, "line 1", problem, fix))
}

/// Recognises some graph formats that have no reader, and explains how to convert them.
fn conversion_error(name: &str, text: &str) -> Option<InputError> {
    let first_line =
        text.lines().find(|line| !line.is_empty() && !line.starts_with('#'))?.trim_end();
    let networkx = |reader: &str| {
        format!(
            "convert it with NetworkX: nx.to_pandas_edgelist(nx.{reader}(FILE)).to_csv(\"edges.csv\")"
        )
    };

    let (format, fix) = if first_line.starts_with('<') {
        ("XML (GraphML, GEXF) or a web page", networkx("read_graphml"))
    } else if ["graph", "digraph", "Creator"].iter().any(|start| first_line.starts_with(start)) {
        ("GML or DOT", networkx("read_gml"))
    } else if first_line.contains(" {'") {
        ("a NetworkX edge list", networkx("read_edgelist"))
    } else if first_line == "---" || (first_line.ends_with(':') && !first_line.contains(' ')) {
        ("YAML", "start the network, and save the output of `lncli describegraph`".to_owned())
    } else if first_line.starts_with(char::is_numeric) {
        ("a table without a header", "add a first line such as node1,node2,capacity_sat".to_owned())
    } else {
        return None;
    };
    let problem = format!("this is not a graph that can be read: it is {format}");
    Some(InputError::new(name, "line 1", problem, fix))
}

/// Continues the sentence "this is not a graph" for common mistakes. Empty for any other text.
fn describe_content(text: &str) -> &'static str {
    if text.is_empty() {
        ": the file is empty"
    } else if text.starts_with('[') && text.contains("\"shortChannelId\"") {
        " that can be read: it is Eclair's channel list"
    } else if text.starts_with("[lncli]") {
        ": it is an lncli error message"
    } else if text.starts_with('[') {
        ": it is a JSON array without the enclosing object"
    } else if text.lines().take(5).any(|line| line.starts_with('{')) {
        ": a prompt or a message precedes the JSON, remove it"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The message with which a file of this name and content is refused.
    fn refused_as(name: &str, bytes: &[u8]) -> String {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        InputError { file: "file".to_owned(), ..load(&path).unwrap_err() }.to_string()
    }

    fn refused(bytes: &[u8]) -> String {
        refused_as("graph", bytes)
    }

    #[test]
    fn the_embedded_graph_has_twelve_nodes_with_twenty_one_channels() {
        let graph = embedded().unwrap();
        assert_eq!((graph.nodes.len(), graph.channels.len()), (12, 21));
        assert_eq!(graph.median_capacity_sat(), 2_000_000);
        assert!(graph.channels.iter().all(crate::topology::Channel::enabled_both_ways));
    }

    #[test]
    fn a_plain_file_may_be_as_large_as_a_decompressed_one() {
        let name = format!("debal-topology-{}.json", std::process::id());
        let path = std::env::temp_dir().join(name);
        // The file is sparse, and refused for its zeros: only the size limit is exercised.
        std::fs::write(&path, "%PDF").unwrap();
        std::fs::File::options().write(true).open(&path).unwrap().set_len(129 << 20).unwrap();
        let refused = load(&path).unwrap_err().to_string();
        std::fs::remove_file(&path).unwrap();
        assert!(refused.contains("it is not UTF-8 text"), "{refused}");
    }

    #[test]
    fn truncated_and_damaged_gzip_are_named() {
        let half = &EMBEDDED[..EMBEDDED.len() / 2];
        assert_eq!(
            refused_as("graph.gz", half),
            "file, the file: the gzip data is truncated; copy the file again"
        );
        let mut damaged = EMBEDDED.to_vec();
        let middle = damaged.len() / 2;
        damaged[middle] ^= 0xff;
        let message = refused_as("graph.gz", &damaged);
        assert!(message.contains("gzip data is") || message.contains("UTF-8"), "{message}");
    }

    #[test]
    fn a_malformed_file_is_refused_with_its_cause() {
        let table = "node1,node2,capacity_sat\n0,1,9\n";
        let utf16: Vec<u8> = table.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(refused(&utf16).contains("save it as UTF-8"));
        assert!(refused(EMBEDDED).contains("must end in .gz"));

        for (text, cause) in [
            (format!("```csv\n{table}```").as_str(), "Markdown code fence"),
            (format!("{table}\u{feff}{table}").as_str(), "line 3: a second byte-order mark"),
            ("// mine\n{\"edges\": []}", "line 1: JSON does not allow comments"),
            ("{\"edges\": [], /* mine */\n\"nodes\": []}", "JSON does not allow comments"),
            ("{\"edges\": [] // mine\n}", "JSON does not allow comments"),
            ("{\"edges\": [],}", "trailing comma"),
            ("{\"edges\":\u{a0}[]}", "invisible character (U+00A0)"),
        ] {
            let message = refused(text.as_bytes());
            assert!(message.contains(cause), "{text}: {message}");
        }
    }

    #[test]
    fn a_format_without_a_reader_is_refused_with_its_conversion() {
        for (text, advice) in [
            ("<?xml version='1.0'?>\n<graphml>", "nx.read_graphml"),
            ("graph [\n  edge [\n    source 0\n    target 1", "nx.read_gml"),
            ("0 1 {'capacity': 5}", "nx.read_edgelist"),
            ("nodes:\n  - name: tank", "YAML; start the network"),
            ("0 1 50000", "add a first line"),
            (r#"{"nodes": {"bitcoin": [], "lightning": [{"implementation": "LND"}]}}"#, "Polar"),
        ] {
            let message = refused(text.as_bytes());
            assert!(message.contains(advice), "{message}");
        }
    }

    #[test]
    fn other_content_is_refused_with_the_supported_formats() {
        for bytes in [&b""[..], b"hello", b"[1]", b"amount_sat\n5\n", &[0xff, 0xfe]] {
            assert!(refused(bytes).contains("this is not a graph"), "{}", refused(bytes));
        }
        assert!(refused(b"{}").contains("describegraph"), "{}", refused(b"{}"));
        assert!(refused(b"$ lncli describegraph\n{}").contains("precedes the JSON"));
        assert!(refused(&[b'a', 0xe9]).contains("UTF-8"));
    }
}
