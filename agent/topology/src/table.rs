//! A table of channels, as a spreadsheet saves it: `node1,node2,capacity_sat`, and optionally each
//! end's fees, balance and membership.
//!
//! Nodes have numbers or names. Keys and ids are numbered here, and must never be taken for the
//! network's own.

use crate::builder::{GraphBuilder, RawPolicy, is_hidden, printable};
use crate::{InputError, Topology};
use debal_text::{Columns, Row, amount, is_space, rows, whole};
use std::collections::BTreeMap;

/// The required columns, by the names that they may have without case, spaces and signs.
const REQUIRED: [&[&str]; 3] =
    [&["node1"], &["node2"], &["capacitysat", "capacitysats", "capacity"]];
// The optional columns of each end; `#` stands for its number.
const FEE_RATE: &[&str] = &["fee#ppm", "feeppm#", "node#feeppm", "fee#", "ppm#", "feeppm"];
const BASE_FEE: &[&str] =
    &["base#msat", "basefee#msat", "node#basemsat", "basemsat", "basefeemsat"];
const BALANCE: &[&str] = &["balance#sat", "balance#sats", "node#balancesat", "balance#"];
const MEMBER: &[&str] = &["member#", "node#member"];
/// Columns that are ignored without a note.
const REMARKS: &[&str] = &["note", "notes", "comment", "comments"];
const NAMES_SHOWN: usize = 5;

/// A policy that asks nothing and forbids nothing.
pub const FREE: RawPolicy =
    RawPolicy { base_msat: 0, ppm: 0, min_msat: 0, max_msat: None, cltv: 0, disabled: false };

/// The positions of one end's columns.
struct EndColumns {
    node: usize,
    fee_rate: Option<usize>,
    base_fee: Option<usize>,
    balance: Option<usize>,
    member: Option<usize>,
}

/// Nodes are ordered by their numbers, or else by their names without case.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum NodeId {
    Number(u32),
    Name(String),
}

struct TableNode {
    alias: String,
    is_member: Option<bool>,
    channels: usize,
}

struct TableChannel {
    line: usize,
    ends: [NodeId; 2],
    capacity_sat: u64,
    policies: [RawPolicy; 2],
    first_sat: Option<u64>,
}

struct Table<'a> {
    file: &'a str,
    header: &'a Row<'a>,
    capacity: usize,
    ends: [EndColumns; 2],
}

/// Parses a whole file; `None` if it has no such header.
///
/// # Errors
/// [`InputError`] with line and column.
pub fn parse(file: &str, text: &str) -> Result<Option<Topology>, InputError> {
    let rows = rows(text).map_err(|error| InputError::of_text(file, error))?;
    let Some(columns) = Columns::find(&rows, &REQUIRED) else { return Ok(None) };
    let table = Table::new(file, &rows[columns.header], &columns);
    let mut nodes = BTreeMap::new();
    let mut channels = Vec::new();
    for row in columns.below(&rows) {
        columns.check(row).map_err(|error| InputError::of_text(file, error))?;
        channels.push(table.channel(row, &mut nodes)?);
    }
    // A first row without a digit passes for a row of units, but may be a channel between names.
    if let Some(first) = rows.get(columns.header + 1) {
        let is_known = |end| table.node_id(first, end).is_ok_and(|id| nodes.contains_key(&id));
        let is_skipped = channels.first().is_none_or(|channel| channel.line != first.line);
        if is_skipped && table.ends.iter().any(is_known) {
            table.channel(first, &mut nodes)?;
        }
    }
    table.build(&nodes, &channels).map(Some)
}

fn find_column(header: &Row<'_>, names: &[&str]) -> Option<usize> {
    Columns::find(std::slice::from_ref(header), &[names])?.at.first().copied()
}

impl<'a> Table<'a> {
    fn new(file: &'a str, header: &'a Row<'a>, required: &Columns) -> Self {
        let end = |node: usize, number: &str| {
            let find = |names: &[&str]| {
                names.iter().find_map(|name| find_column(header, &[&name.replace('#', number)]))
            };
            EndColumns {
                node,
                fee_rate: find(FEE_RATE),
                base_fee: find(BASE_FEE),
                balance: find(BALANCE),
                member: find(MEMBER),
            }
        };
        let ends = [end(required.at[0], "1"), end(required.at[1], "2")];
        Self { file, header, capacity: required.at[2], ends }
    }

    fn error(&self, row: &Row<'_>, column: usize, problem: String, fix: &str) -> InputError {
        let place = format!("line {}, column {}", row.line, self.header.cell(column));
        InputError::new(self.file, place, problem, fix)
    }

    fn number(&self, row: &Row<'_>, column: usize, unit: &str) -> Result<u64, InputError> {
        let cell = row.cell(column);
        let with_unit =
            || amount::in_unit(cell, unit).ok().filter(|_| cell.ends_with(char::is_alphabetic));
        whole(cell).or_else(|problem| {
            let fix = format!("write a whole number of {unit}");
            with_unit().ok_or_else(|| self.error(row, column, problem, &fix))
        })
    }

    fn optional(
        &self,
        row: &Row<'_>,
        column: Option<usize>,
        unit: &str,
    ) -> Result<Option<u64>, InputError> {
        let filled = column.filter(|column| !row.cell(*column).is_empty());
        filled.map(|column| self.number(row, column, unit)).transpose()
    }

    fn node_id(&self, row: &Row<'_>, end: &EndColumns) -> Result<NodeId, InputError> {
        let cell = row.cell(end.node);
        let refuse = |problem, fix| self.error(row, end.node, problem, fix);
        if let Ok(number) = whole(cell) {
            let problem = format!("node number {number} is out of range");
            let number = u32::try_from(number);
            return number.map(NodeId::Number).map_err(|_| refuse(problem, "use one below 2^32"));
        }
        let words = cell
            .split(is_space)
            .map(|word| word.replace(is_hidden, ""))
            .filter(|word| !word.is_empty());
        let name = words.collect::<Vec<_>>().join(" ");
        // A spreadsheet writes `#REF!` and the like where a formula has failed.
        if name.is_empty() || name.starts_with('#') {
            return Err(refuse(format!("{cell:?} is not a node"), "write its name or number"));
        }
        Ok(NodeId::Name(name.to_lowercase()))
    }

    /// Reads the node of one end, and adds it to `nodes`.
    fn node(
        &self,
        row: &Row<'_>,
        end: &EndColumns,
        nodes: &mut BTreeMap<NodeId, TableNode>,
    ) -> Result<NodeId, InputError> {
        let id = self.node_id(row, end)?;
        let node = nodes.entry(id.clone()).or_insert_with(|| TableNode {
            alias: match id {
                NodeId::Number(number) => format!("node {number}"),
                NodeId::Name(_) => printable(row.cell(end.node)),
            },
            is_member: None,
            channels: 0,
        });
        node.channels += 1;
        let Some(column) = end.member else { return Ok(id) };
        let is_member = match row.cell(column).to_lowercase().as_str() {
            "" => return Ok(id),
            "yes" | "y" | "true" | "x" | "1" => true,
            "no" | "n" | "false" | "0" => false,
            other => {
                let problem = format!("{other:?} is neither yes nor no");
                return Err(self.error(row, column, problem, "write yes for a member"));
            }
        };
        if node.is_member.replace(is_member) == Some(!is_member) {
            let problem = format!("{} is a member in one row, and not in another", node.alias);
            return Err(self.error(row, column, problem, "make them agree, or leave one empty"));
        }
        Ok(id)
    }

    fn policy(&self, row: &Row<'_>, end: &EndColumns) -> Result<RawPolicy, InputError> {
        Ok(RawPolicy {
            ppm: self.optional(row, end.fee_rate, "ppm")?.unwrap_or(0),
            base_msat: self.optional(row, end.base_fee, "msat")?.unwrap_or(0),
            ..FREE
        })
    }

    fn channel(
        &self,
        row: &Row<'_>,
        nodes: &mut BTreeMap<NodeId, TableNode>,
    ) -> Result<TableChannel, InputError> {
        let [first, second] = &self.ends;
        let ends = [self.node(row, first, nodes)?, self.node(row, second, nodes)?];
        if ends[0] == ends[1] {
            let problem = format!("the channel connects {} to itself", nodes[&ends[0]].alias);
            return Err(self.error(row, second.node, problem, "remove the channel"));
        }
        let capacity_sat = self.number(row, self.capacity, "sat")?;
        Ok(TableChannel {
            line: row.line,
            ends,
            capacity_sat,
            policies: [self.policy(row, first)?, self.policy(row, second)?],
            first_sat: self.first_balance(row, capacity_sat)?,
        })
    }

    /// Either end's balance implies the other.
    fn first_balance(&self, row: &Row<'_>, capacity_sat: u64) -> Result<Option<u64>, InputError> {
        let first = self.optional(row, self.ends[0].balance, "sat")?;
        let second = self.optional(row, self.ends[1].balance, "sat")?;
        let problem = match (first, second) {
            (Some(sat), _) | (_, Some(sat)) if sat > capacity_sat => {
                format!("a balance of {sat} sat exceeds the capacity of {capacity_sat} sat")
            }
            (Some(first), Some(second)) if first != capacity_sat - second => {
                format!("the balances {first} and {second} do not add up to {capacity_sat} sat")
            }
            _ => return Ok(first.or(second.map(|sat| capacity_sat - sat))),
        };
        let fix = "correct the balance; that of one end is enough";
        Err(InputError::new(self.file, format!("line {}", row.line), problem, fix))
    }

    /// A misspelled column would otherwise read as free channels.
    fn ignored_columns(&self) -> impl Iterator<Item = &str> {
        let mut known = vec![Some(self.capacity), find_column(self.header, REMARKS)];
        for end in &self.ends {
            known.extend([Some(end.node), end.fee_rate, end.base_fee, end.balance, end.member]);
        }
        let unknown = (0..self.header.cells.len()).filter(move |at| !known.contains(&Some(*at)));
        unknown.map(|at| self.header.cell(at)).filter(|name| !name.is_empty())
    }

    fn build(
        &self,
        nodes: &BTreeMap<NodeId, TableNode>,
        channels: &[TableChannel],
    ) -> Result<Topology, InputError> {
        let mut builder = GraphBuilder::new(self.file);
        for column in self.ignored_columns() {
            builder.note(format!(
                "the column {column:?} is ignored; each end can have one each of fee1_ppm, \
                 base1_msat, balance1_sat and member1, with 2 for the second end"
            ));
        }
        if let Some(note) = spelling_note(nodes) {
            builder.note(note);
        }
        let mut positions = BTreeMap::new();
        let mut members = Vec::new();
        // The keys of named nodes follow all possible numbers.
        for (unused, (id, node)) in (1_u64 << 32..).zip(nodes) {
            let key = numbered_key(match id {
                NodeId::Number(number) => u64::from(*number),
                NodeId::Name(_) => unused,
            });
            positions.insert(id, builder.node(&node.alias, &key, Some(&node.alias))?);
            if node.is_member == Some(true) {
                members.push(key);
            }
        }
        // Ids are numbered as if the header stood in the first line, whatever stands above it.
        for (number, channel) in (2..).zip(channels) {
            builder.channel(
                &format!("line {}", channel.line),
                &numbered_id(number),
                channel.ends.each_ref().map(|end| positions[end]),
                channel.capacity_sat,
                channel.policies.map(Some),
            )?;
        }
        let has_fees = self.ends.iter().any(|end| end.fee_rate.or(end.base_fee).is_some());
        let remark = if has_fees { "" } else { " (capacities only)" };
        let graph = builder.finish(format!("{}{remark}", self.file))?;
        let built = graph.channels.iter().zip(channels);
        let has_members = self.ends.iter().any(|end| end.member.is_some());
        Ok(Topology {
            first_sat: built
                .filter_map(|(channel, row)| Some((channel.id, row.first_sat?)))
                .collect(),
            members: has_members.then(|| members.into_iter().collect()),
            graph,
        })
    }
}

/// A name that is spelled differently in one row would silently be a further node.
fn spelling_note(nodes: &BTreeMap<NodeId, TableNode>) -> Option<String> {
    let leaves: Vec<String> = (nodes.iter())
        .filter(|(id, node)| matches!(id, NodeId::Name(_)) && node.channels == 1)
        .map(|(_, node)| format!("{:?}", node.alias))
        .collect();
    let shown = leaves.chunks(NAMES_SHOWN).next()?.join(", ");
    let more = if leaves.len() > NAMES_SHOWN { " and others" } else { "" };
    Some(format!("only one row names {shown}{more}; another spelling makes another node"))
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
    use crate::Graph;

    fn file(lines: &[&str]) -> Result<Graph, InputError> {
        parse("f", &format!("node1,node2,capacity_sat\n{}\n", lines.join("\n")))
            .map(|table| table.unwrap().graph)
    }

    const HEADER: &str = "node1,node2,capacity_sat,balance1_sat,fee1_ppm,fee2_ppm,member1,member2";

    fn named(rows: &str) -> Result<Topology, InputError> {
        parse("f", &format!("{HEADER}\n{rows}\n")).map(Option::unwrap)
    }

    #[test]
    fn the_example_has_names_fees_balances_and_members() {
        let Topology { graph, first_sat, members } =
            parse("f", include_str!("../data/example.csv")).unwrap().unwrap();
        let channel = &graph.channels[0];
        assert_eq!(channel.ends.map(|end| graph.nodes[end].alias.as_str()), ["alice", "bob"]);
        assert_eq!(channel.policies.map(|policy| policy.ppm), [50, 700]);
        assert_eq!(first_sat[&channel.id], 3_600_000);
        let members = members.unwrap();
        let members = graph.nodes.iter().filter(|node| members.contains(&node.pubkey));
        assert!(members.map(|node| &node.alias).eq(["alice", "bob", "carol", "dave"]));
        assert!(graph.notes.is_empty());
    }

    #[test]
    fn variants_of_a_table_with_names_read_like_the_clean_one() {
        let clean =
            named("Café A,b,3000000,2000000,5,0,yes,no\nb,Café A,4000000,,7,9,no,yes").unwrap();
        for text in [
            "\u{feff}sep=;\r\nMy network;;\r\nNode 1;Node 2;Capacity (sat);Balance 1 (sat);\
             Fee 1 (ppm);Fee 2 (ppm);Member 1;Member 2\r\nCafé A;b;3.000.000;2 000 000;5;;TRUE;\r\n\
             ;;;\r\n B ;CAFÉ\u{a0} a;4000000,00;;7;9;FALSE;\r\n",
            "member1\tnode2\tnode1\tbalance2\tcapacity\tfee1\tfee2\tnote\n\
             x\tb\t\"Café A\"\t1,000,000\t3M\t5 ppm\t0\tnew\n\tCafé A\tb\u{200b}\t\t4000000 sat\t7\t9",
        ] {
            let text = crate::unpack("f", text.as_bytes()).unwrap();
            assert_eq!(parse("f", &text).unwrap().unwrap(), clean, "{text}");
        }
    }

    #[test]
    fn a_wrong_cell_or_column_is_named() {
        for (row, message) in [
            ("a,c,100,101", "line 2: a balance of 101 sat exceeds"),
            ("a,c,100,50%", "line 2, column balance1_sat"),
            ("a,c,100,50,-1", "line 2, column fee1_ppm"),
            ("a,c,100,50,1,1,maybe", "neither yes nor no"),
            ("a,c,100,50,1,1,no", "a is a member in one row"),
            ("a,#REF!,100", "column node2: \"#REF!\" is not a node"),
            (",c,100", "column node1"),
            ("a,c,", "line 2, column capacity_sat"),
            ("a,c,4.00E+06", "may be rounded"),
        ] {
            let error = named(&format!("{row}\na,b,100,50,1,1,yes,yes")).unwrap_err().to_string();
            assert!(error.contains(message), "{row}: {error}");
        }
        let misspelled = parse("f", "node1,node2,capacity,fe1_ppm\na,b,9,9").unwrap().unwrap();
        assert!(misspelled.graph.notes[0].contains("\"fe1_ppm\" is ignored"));
    }

    #[test]
    fn a_name_with_another_spelling_is_reported() {
        let notes = file(&["a,bob,9", "bob,c,9", "c,a,9", "bob.,c,9"]).unwrap().notes;
        assert_eq!(notes, ["only one row names \"bob.\"; another spelling makes another node"]);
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
            assert_eq!(parse("f", text).unwrap().unwrap().graph, plain, "{text}");
        }
        assert_eq!(parse("f", "1,2,1500000\n").unwrap(), None);
    }

    #[test]
    fn what_is_no_channel_is_refused_by_line() {
        for (line, words) in [
            ("1,2", "column capacity_sat: a number is missing"),
            ("1,2,3,4", "4 cells, but there are 3 columns"),
            ("1,2,-3", "\"-3\" is not a whole number"),
            ("1,2,1.500", "may be 1500 or a fraction"),
            ("1,1,3", "connects node 1 to itself"),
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
