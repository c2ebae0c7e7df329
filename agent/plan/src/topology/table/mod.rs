//! Reads a table of channels or of their directions, as a spreadsheet or another simulator saves
//! it.
//!
//! [`columns`] interprets the header and [`cells`] the values. [`channels`] pairs the rows of one
//! channel, and [`network`] collects the result. Channel ids are made up here, and so are the keys
//! of nodes that only have a name or a number; neither exists on a real network.

mod cells;
mod channels;
mod columns;
mod network;
mod snapshots;
mod thousands;

pub(crate) use cells::Source;
pub(crate) use columns::Layout;

use crate::topology::builder::RawPolicy;
use crate::topology::{InputError, Topology};
use debal_text::{Row, Table, TextError};
use network::Network;
use thousands::Thousands;

/// A policy without fees or limits.
pub(crate) const FREE_POLICY: RawPolicy =
    RawPolicy { base_msat: 0, ppm: 0, min_msat: 0, max_msat: None, cltv: 0, disabled: false };

/// Parses a whole file; `None` if no header names the two ends of a channel.
pub fn parse(file: &str, text: &str) -> Result<Option<Topology>, InputError> {
    // A title row above the header may group its columns under `Node 1` and `Node 2`, and so look
    // like a header. Therefore prefer a row that gives a complete layout. Failing that, take one
    // that names the two ends, so that the error says what it lacks.
    let has_ends = |header: &mut debal_text::Header<'_>| columns::take_nodes(header).is_some();
    let table = Table::find(text, |header| has_ends(header) && Layout::new(file, header).is_ok());
    let Some(mut table) = table.or_else(|| Table::find(text, has_ends)) else { return Ok(None) };
    let mut layout = Layout::new(file, &mut table.header)?;

    // The first row below the header may give the columns' units, such as `sat`.
    let has_no_digit =
        |row: &Row<'_>| !row.cells.iter().any(|cell| cell.contains(char::is_numeric));
    let units = table.rows().next().and_then(Result::ok).filter(has_no_digit);
    units.iter().for_each(|row| layout.apply_units(row));
    let skipped = usize::from(units.is_some());
    if table.has_more_rows_than(layout.max_rows() + skipped) {
        return Err(too_many_channels(file));
    }

    let source = Source { file, place: "line", header: &table.header, layout: &layout };
    let thousands = Thousands::new(&table, &layout);
    let rows = || table.rows().skip(skipped).map(|row| row.map(|row| thousands.remove(row)));
    let mut network = read(source, rows)?;
    // The row that was skipped as a row of units is a channel after all if it names a node that
    // other rows have too.
    if let Some(row) = units.filter(|row| network.has_node_of(row)) {
        network.add(&row)?;
    }

    for line in table.commented_lines() {
        network.note(line, "skipped as a comment; quote a first cell that begins with #");
    }
    for line in &thousands.assumed_lines {
        network.note(*line, "a comma before three digits is read as a thousands separator");
    }
    network.build().map(Some)
}

/// Reads the rows. Starts over if an optional column turns out to be unusable, because its values
/// that look valid probably have another meaning too. Also starts over if channels between
/// different nodes share an id, which is then only a label such as `public`.
pub(crate) fn read<'a, 'r, Rows: Iterator<Item = Result<Row<'r>, TextError>>>(
    source: Source<'a>,
    rows: impl Fn() -> Rows,
) -> Result<Network<'a>, InputError> {
    let mut network = Network::new(source);
    loop {
        let unusable_before = network.unusable_columns();
        for row in rows() {
            network.add(&row.map_err(|error| InputError::of_text(source.file, error))?)?;
        }
        network.reject_misleading_filters();

        network = if network.has_shared_ids() {
            network.restart_without_labels()
        } else if network.unusable_columns() > unusable_before {
            network.restart()?
        } else {
            return Ok(network);
        };
    }
}

pub(crate) fn too_many_channels(file: &str) -> InputError {
    let problem = format!("more than {} channels", crate::topology::MAX_CHANNELS);
    InputError::new(file, "the file", problem, "extract a smaller subgraph first")
}

/// A made-up public key for the node with this number.
pub(crate) fn numbered_key(number: u64) -> String {
    format!("02{number:064x}")
}

/// A made-up short channel id for the channel with this number.
pub(crate) fn numbered_id(number: usize) -> String {
    format!("{}x{}x0", number >> 16, number & 0xffff)
}

#[cfg(test)]
mod tests;
