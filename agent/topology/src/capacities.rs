//! The capacity-only format: `node1,node2,capacity_sat`, one channel a line.
//!
//! Such files carry no keys, ids or policies. Keys and ids are numbered here and must never be
//! taken for the network's own; every channel is free to use both ways at no fee.

use crate::Graph;
use crate::InputError;
use crate::builder::{GraphBuilder, RawPolicy};
use debal_text::{Columns, rows, whole};
use std::collections::BTreeMap;

/// The columns, by the names they may have; `node1,node2,capacity_sat` is the usual header.
const COLUMNS: [&[&str]; 3] = [&["node1"], &["node2"], &["capacitysat", "capacity"]];

/// A policy that asks nothing and forbids nothing.
pub const FREE: RawPolicy =
    RawPolicy { base_msat: 0, ppm: 0, min_msat: 0, max_msat: None, cltv: 0, disabled: false };

/// Parses a whole file; nothing if it has no such header. Nodes keep the order of their numbers.
///
/// # Errors
/// [`InputError`] with line and field.
pub fn parse(file: &str, text: &str) -> Result<Option<Graph>, InputError> {
    let rows = rows(text).map_err(|error| InputError::of_text(file, error))?;
    let Some(columns) = Columns::find(&rows, &COLUMNS) else { return Ok(None) };
    let mut builder = GraphBuilder::new(file);
    let mut channels = Vec::new();
    let mut numbers: BTreeMap<u32, usize> = BTreeMap::new();
    for row in columns.below(&rows) {
        columns.check(row).map_err(|error| InputError::of_text(file, error))?;
        let place = |column: &str| format!("line {}, column {column}", row.line);
        let mut figures = [0u64; 3];
        for ((figure, at), names) in figures.iter_mut().zip(&columns.at).zip(&COLUMNS) {
            *figure = whole(row.cell(*at)).map_err(|problem| {
                let fix = "each row needs two node numbers and a capacity in sat";
                let name = names.first().copied().unwrap_or_default();
                builder.refuse(&place(name), problem, fix)
            })?;
        }
        let [one, other, capacity_sat] = figures;
        let mut end = |number: u64| {
            let number = u32::try_from(number).map_err(|_| {
                let problem = format!("node number {number} is out of range");
                builder.refuse(&place("node"), problem, "node numbers must be below 2^32")
            })?;
            numbers.insert(number, 0);
            Ok(number)
        };
        channels.push((row.line, [end(one)?, end(other)?], capacity_sat));
    }
    for (number, position) in &mut numbers {
        let place = format!("node {number}");
        *position = builder.node(&place, &numbered_key(u64::from(*number)), None)?;
    }
    // Ids are numbered as if the header stood in the first line, whatever stands above it.
    for (number, (line, ends, capacity_sat)) in (2..).zip(channels) {
        let ends = ends.map(|end| numbers.get(&end).copied().unwrap_or(usize::MAX));
        let id = numbered_id(number);
        builder.channel(&format!("line {line}"), &id, ends, capacity_sat, [Some(FREE); 2])?;
    }
    builder.finish(format!("{file} (capacities only)")).map(Some)
}

/// A made-up public key for the node with this number.
#[must_use]
pub fn numbered_key(number: u64) -> String {
    format!("02{number:064x}")
}

/// A made-up short channel id for the channel with this number.
#[must_use]
pub fn numbered_id(number: usize) -> String {
    format!("{}x{}x0", number >> 16, number & 0xffff)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests {
    use super::*;

    fn file(lines: &[&str]) -> Result<Graph, InputError> {
        parse("f", &format!("node1,node2,capacity_sat\n{}\n", lines.join("\n"))).map(Option::unwrap)
    }

    #[test]
    fn every_line_is_a_channel_open_both_ways() {
        let graph = file(&["7,3,500", "3,9,20", "7,3,500"]).unwrap();
        assert_eq!((graph.nodes.len(), graph.channels.len()), (3, 3));
        assert_eq!(graph.nodes[0].pubkey, numbered_key(3));
        assert_eq!((graph.channels[0].ends, graph.channels[0].capacity_sat), ([1, 0], 500));
        assert!(graph.channels.iter().all(crate::Channel::enabled_both_ways));
    }

    #[test]
    fn a_spreadsheet_s_table_is_the_same_graph() {
        let plain = file(&["1,2,1500000", "2,3,2500000"]).unwrap();
        for text in [
            "Capacities,,\n,,\nnode1,node2,capacity_sat\n1,2,1500000\n\n2,3,2500000\n,,\n",
            "\"Node1\";\"Node2\";\"Capacity_sat\"\n\"1\";\"2\";\"1.500.000\"\n2;3;2500000\n",
            "capacity (sat)\tnode1\tnote\tnode2\n1,500,000\t1\tx\t2\n2.5E+06\t2\t\t3\n",
        ] {
            assert_eq!(parse("f", text).unwrap().unwrap(), plain, "{text}");
        }
        assert_eq!(parse("f", "1,2,1500000\n").unwrap(), None);
    }

    #[test]
    fn what_is_no_channel_is_refused_by_line() {
        for (line, words) in [
            ("1,2", "column capacitysat: a number is missing"),
            ("1,2,3,4", "4 cells, but there are 3 columns"),
            ("1,2,-3", "\"-3\" is not a whole number"),
            ("1,2,1.500", "may be 1500 or a fraction"),
            ("1,1,3", "connects node 0 to itself"),
            ("1,2,0", "has capacity 0 sat"),
            ("4294967296,2,1", "out of range"),
        ] {
            let refused = file(&["5,6,7", line]).unwrap_err().to_string();
            let named = refused.contains("line 3") && refused.contains(words);
            assert!(named, "{line}: {refused}");
        }
        assert!(file(&[]).unwrap_err().to_string().contains("no channel"));
    }
}
