//! Interprets the header of a table of channels: finds each column by the names that it may have,
//! and determines the units of amounts.
//!
//! To *take* a column is to find it and mark it as used. The user is warned of unused columns.

use crate::topology::{Column, Content, InputError, MAX_CHANNELS};
use debal_text::{Header, Row, column_key};
use std::collections::BTreeMap;

/// The names that the two columns of a channel's nodes may have.
const NODES: &[[&str; 2]] = &[
    ["node1", "node2"],
    ["node1_id", "node2_id"],
    ["node1_pub", "node2_pub"],
    ["node1_pubkey", "node2_pubkey"],
    ["node_a", "node_b"],
    ["peer1", "peer2"],
    ["source", "target"],
    ["source", "destination"],
    ["src", "trg"],
    ["src", "dst"],
    ["src", "dest"],
    ["from", "to"],
    ["from_node", "to_node"],
    ["from_node_id", "to_node_id"],
    ["u", "v"],
];
const CHANNEL_ID: &[&str] =
    &["channel_id", "short_channel_id", "scid", "chan_id", "chan_point", "channel"];
/// Columns that identify a file of the CLoTH simulator, whose amounts are in msat.
const CLOTH: &[[&str; 2]] =
    &[["edge1", "edge2"], ["edge1_id", "edge2_id"], ["counter_edge_id", "from_node_id"]];

// In these names, `#` stands for the number of a channel's end, 1 or 2. A column whose name has no
// `#` applies to both ends, unless another row describes the reverse direction.
const FEE_RATE: &[&str] = &[
    "fee#_ppm",
    "fee_ppm#",
    "node#_fee_ppm",
    "fee#",
    "ppm#",
    "fee_ppm",
    "fee_rate_ppm",
    "fee_rate_milli_msat",
    "fee_proportional",
    "fee_proportional_millionths",
    "fee_per_millionth",
];
const BASE_FEE: &[&str] = &[
    "base#_msat",
    "base_fee#_msat",
    "node#_base_msat",
    "base_msat",
    "base_fee_msat",
    "fee_base_msat",
    "fee_base_millisat",
    "base_fee_millisatoshi",
];
const MIN_HTLC: &[&str] = &["min_htlc_msat", "min_htlc_millisat", "htlc_minimum_msat", "min_htlc"];
const CLTV: &[&str] = &["cltv_expiry_delta", "time_lock_delta", "timelock"];
const MEMBER: &[&str] = &["member#", "node#_member"];

/// Column names with only one meaning. A wrong value under them is a mistake and not another kind
/// of data, so it can make the file invalid instead of only causing the column to be ignored.
const UNAMBIGUOUS: &[&str] = &[
    "balance1_sat",
    "balance2_sat",
    "fee1_ppm",
    "fee2_ppm",
    "fee_ppm",
    "base1_msat",
    "base2_msat",
    "member1",
    "member2",
];
/// Columns that are ignored without a note.
const REMARKS: &[&str] =
    &["note", "notes", "comment", "comments", "last_update", "tot_flows", "key"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Msat,
    Sat,
    Btc,
}

const UNITS: [(&str, Unit); 8] = [
    ("sat", Unit::Sat),
    ("sats", Unit::Sat),
    ("satoshi", Unit::Sat),
    ("satoshis", Unit::Sat),
    ("msat", Unit::Msat),
    ("msats", Unit::Msat),
    ("millisat", Unit::Msat),
    ("btc", Unit::Btc),
];

#[derive(Clone, Copy)]
pub(super) struct AmountColumn {
    pub(super) position: usize,
    pub(super) unit: Unit,
}

/// The positions of one end's columns.
pub(super) struct EndColumns {
    pub(super) node: usize,
    pub(super) fee_rate: Option<usize>,
    pub(super) base_fee: Option<usize>,
    pub(super) balance: Option<AmountColumn>,
    pub(super) member: Option<usize>,
}

/// The positions of a table's columns.
pub(crate) struct Layout {
    pub(super) ends: [EndColumns; 2],
    /// If this is missing, the capacity is the sum of the balances.
    pub(super) capacity: Option<AmountColumn>,
    pub(super) channel_id: Option<usize>,
    /// The id of either the row or its channel.
    pub(super) id: Option<usize>,
    /// The `id` of the row with the reverse direction.
    pub(super) reverse_id: Option<usize>,
    pub(super) min_htlc: Option<usize>,
    pub(super) cltv: Option<usize>,
    pub(super) disabled: Option<usize>,
    pub(super) closed: Option<usize>,
    pub(super) snapshot: Option<usize>,
    pub(super) is_cloth: bool,
    /// Whether the ids come from a column named `channel` or `id`, which might hold descriptions
    /// instead.
    pub(super) has_vague_ids: bool,
    /// Whether the table has `node1`, `node2` and a capacity in sat. Such a table is complete
    /// without ids, snapshots or states, so a column with one of those names may mean something
    /// else. The reader then lets such a column merge or skip rows only if its meaning is clear.
    pub(super) has_basic_columns: bool,
    /// Whether a row holds the policy of its second node, `trg`, instead of its first, `src`.
    /// LNTrafficSimulator writes its tables that way.
    pub(super) has_target_policies: bool,
}

impl Layout {
    pub(crate) fn new(file: &str, header: &mut Header<'_>) -> Result<Self, InputError> {
        let refuse = |problem: &str, fix: &str| InputError::new(file, "the file", problem, fix);
        let [first, second] = take_nodes(header)
            .ok_or_else(|| refuse("its channels have no ends", "name them source and target"))?;

        let is_cloth = take_pair(header, CLOTH).is_some();
        let default_unit = if is_cloth { Unit::Msat } else { Unit::Sat };
        let capacity =
            take_amount(header, &["capacity", "cap"], Some(default_unit)).or_else(|| {
                Some(AmountColumn { position: header.take(&["satoshis"])?, unit: Unit::Sat })
            });
        // Beside `capacity_msat`, a bare `balance` could be in either unit.
        let balance_unit =
            Some(default_unit).filter(|unit| capacity.is_none_or(|column| column.unit == *unit));

        let mut take_end = |node, number: &str, balances: &[&str]| {
            let mut take = |names: &[&str]| {
                names.iter().find_map(|name| header.take(&[&name.replace('#', number)]))
            };
            EndColumns {
                node,
                fee_rate: take(FEE_RATE),
                base_fee: take(BASE_FEE).or_else(|| is_cloth.then(|| take(&["fee_base"]))?),
                member: take(MEMBER),
                balance: take_amount(header, balances, balance_unit),
            }
        };

        let ends = [
            take_end(first, "1", &["balance1", "node1_balance", "source_balance", "balance"]),
            take_end(second, "2", &["balance2", "node2_balance", "target_balance"]),
        ];

        let channel_id = header.take_names(CHANNEL_ID);
        let reverse_id = header.take_names(&["counter_edge_id", "reverse_edge_id", "reverse_id"]);
        let layout = Self {
            ends,
            capacity,
            channel_id,
            id: header.take_names(&["id", "edge_id"]),
            reverse_id,
            min_htlc: header.take(MIN_HTLC),
            cltv: header.take(CLTV),
            disabled: header.take(&["disabled"]),
            closed: header.take(&["is_closed"]),
            snapshot: header.take(&["snapshot_id"]),
            is_cloth,
            has_vague_ids: reverse_id.is_none() && channel_id == header.find(&["channel"]),
            has_basic_columns: header.find(&["node1"]) == Some(first)
                && capacity.is_some_and(|column| column.unit == Unit::Sat),
            has_target_policies: ["snapshot_id", "trg", "fee_rate_milli_msat"]
                .iter()
                .all(|name| header.find(&[name]).is_some()),
        };
        if capacity.is_none() && layout.ends[0].balance.is_none() {
            let column = ignored_names(header).unwrap_or_else(|| "a new column".to_owned());
            let fix = format!("name it capacity_sat or capacity_msat (candidates: {column})");
            return Err(refuse("no column gives the capacity", &fix));
        }
        Ok(layout)
    }

    /// Takes the units of amounts from a row below the header.
    pub(super) fn apply_units(&mut self, row: &Row<'_>) {
        let balances = self.ends.iter_mut().filter_map(|end| end.balance.as_mut());
        for column in balances.chain(&mut self.capacity) {
            let written = column_key(row.cell(column.position));
            if let Some((_, unit)) = UNITS.iter().find(|(name, _)| *name == written) {
                column.unit = *unit;
            }
        }
    }

    /// The columns whose values are normally whole numbers.
    pub(super) fn integer_columns(&self) -> Vec<usize> {
        let amounts = self.ends.iter().filter_map(|end| end.balance).chain(self.capacity);
        let amounts = amounts.filter(|column| column.unit != Unit::Btc);
        let fees = self.ends.iter().flat_map(|end| [end.fee_rate, end.base_fee]);
        let policies = fees.chain([self.min_htlc, self.cltv]).flatten();
        amounts.map(|column| column.position).chain(policies).collect()
    }

    /// The columns that satisfy `is_read` and that not every command uses, in the file's order.
    pub(super) fn optional_columns(
        &self,
        header: &Header<'_>,
        is_read: impl Fn(Option<usize>) -> bool,
    ) -> Vec<Column> {
        let mut contents =
            BTreeMap::from([(self.min_htlc, Content::MinHtlc), (self.cltv, Content::Timelock)]);
        for end in &self.ends {
            contents.extend([
                (end.balance.map(|column| column.position), Content::Balance),
                (end.member, Content::Member),
                (end.fee_rate, Content::Fee),
                (end.base_fee, Content::Fee),
            ]);
        }

        contents
            .into_iter()
            .filter(|(position, _)| is_read(*position))
            .filter_map(|(position, content)| {
                Some(Column { name: header.name(position?), content })
            })
            .collect()
    }

    /// The most rows that the table may have. With ids, a channel may have one for each direction.
    pub(super) fn max_rows(&self) -> usize {
        if self.channel_id.or(self.id).is_some() { 2 * MAX_CHANNELS } else { MAX_CHANNELS }
    }
}

pub(super) fn take_nodes(header: &mut Header<'_>) -> Option<[usize; 2]> {
    take_pair(header, NODES)
}

/// Takes the first of `pairs` of which the header has both columns, and returns their positions.
fn take_pair(header: &mut Header<'_>, pairs: &[[&str; 2]]) -> Option<[usize; 2]> {
    let [first, second] =
        pairs.iter().find(|pair| pair.iter().all(|name| header.find(&[name]).is_some()))?;
    Some([header.take_names(&[first])?, header.take_names(&[second])?])
}

/// Takes the first column that is named by a stem and a unit. Names in sat are preferred. A stem
/// alone matches only if there is a `default_unit`.
fn take_amount(
    header: &mut Header<'_>,
    stems: &[&str],
    default_unit: Option<Unit>,
) -> Option<AmountColumn> {
    let mut suffixes: Vec<_> =
        UNITS.into_iter().chain(default_unit.map(|unit| ("", unit))).collect();
    suffixes.sort_by_key(|(_, unit)| *unit != Unit::Sat);
    stems.iter().find_map(|stem| {
        suffixes.iter().find_map(|&(suffix, unit)| {
            Some(AmountColumn { position: header.take(&[&format!("{stem}{suffix}")])?, unit })
        })
    })
}

pub(super) fn is_unambiguous(header: &Header<'_>, column: usize) -> bool {
    UNAMBIGUOUS.iter().any(|name| header.find(&[name]) == Some(column))
}

/// Lists the columns that are not read, for a warning. Without it, a misspelled fee column would
/// silently give channels without fees.
pub(super) fn ignored_names(header: &Header<'_>) -> Option<String> {
    let is_remark =
        |name: &str| REMARKS.iter().any(|remark| column_key(remark) == column_key(name));
    let names: Vec<String> =
        header.unused().filter(|name| !is_remark(name)).map(|name| format!("{name:?}")).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
