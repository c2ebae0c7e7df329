//! Who holds what on the channels of a graph: drawn from a stated distribution, or read from a
//! file.
//!
//! It must never guess: a channel that a file does not name has no balance.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use crate::topology::balances::StartingBalances;
use crate::topology::{Graph, InputError, MAX_CHANNELS};
use debal_text::{Columns, DigitGrouping, Row, TextError};

use crate::failure::Failure;

/// The largest balances file, bytes.
const BALANCES_MAX_BYTES: u64 = 128 << 20;
/// Leaves room for a title and a header.
const BALANCES_MAX_ROWS: usize = MAX_CHANNELS + 100;

/// What the first end of every channel holds, if it is known: `name` is `uniform`, `bimodal`,
/// `half`, `one-sided` (drawn with `seed`) or a file.
pub fn of(
    name: &str,
    seed: u64,
    graph: &Graph,
    err: &mut dyn Write,
) -> Result<Vec<Option<u64>>, Failure> {
    let drawn = match name {
        "uniform" => StartingBalances::Uniform,
        "bimodal" => StartingBalances::Bimodal,
        "half" => StartingBalances::Half,
        "one-sided" => StartingBalances::OneSided,
        file => return read(Path::new(file), graph, err),
    };
    Ok(drawn.draw(graph, seed).into_iter().map(Some).collect())
}

/// The names of the column with the channels.
const CHANNEL: &[&str] =
    &["channel", "channelid", "chanid", "shortchannelid", "scid", "chan", "id"];
/// The names of the column with the balances, and how many msat one of its units is.
const BALANCES: [(&[&str], u64); 2] = [
    (&["balancemsat", "localbalancemsat", "heldmsat", "tousmsat", "amountmsat", "msat"], 1),
    (&["balancesat", "localbalancesat", "heldsat", "amountsat", "sat", "sats"], 1_000),
];

/// Those of the names that mean the exporting node's side, whichever end of a channel that is.
const LOCAL: &[&str] = &["localbalancemsat", "localbalancesat", "tousmsat"];

/// Where a file has what it says: the columns, the rows, and the unit.
struct Layout<'r, 'a> {
    rows: Vec<&'r Row<'a>>,
    columns: Columns,
    unit_msat: u64,
}

impl<'r, 'a> Layout<'r, 'a> {
    /// By the header, or as lines of a channel and msat.
    fn of(rows: &'r [Row<'a>]) -> Result<Layout<'r, 'a>, TextError> {
        for (names, unit_msat) in BALANCES {
            if let Some(columns) = Columns::find(rows, &[CHANNEL, names]) {
                let rows = columns.below(rows).collect();
                return Ok(Layout { rows, columns, unit_msat });
            }
        }
        if let Some(columns) = Columns::find(rows, &[CHANNEL]) {
            let line = rows.get(columns.header).map_or(1, |row| row.line);
            let problem = "the header does not give the unit of the balances";
            return Err(TextError::at(
                line,
                problem,
                "name the column balance_msat or balance_sat",
            ));
        }
        // A title has no figures.
        let title = |row: &&Row<'_>| !row.cells.iter().any(|cell| cell.contains(char::is_numeric));
        let columns = Columns { at: vec![0, 1], header: 0, width: 2 };
        Ok(Layout { rows: rows.iter().skip_while(title).collect(), columns, unit_msat: 1 })
    }
}

/// Reads a table of channels and what their first node holds.
fn read(path: &Path, graph: &Graph, err: &mut dyn Write) -> Result<Vec<Option<u64>>, Failure> {
    let name = path.display().to_string();
    let refused = |error: TextError| Failure::from(InputError::of_text(&name, error));
    let text = debal_text::read(path, BALANCES_MAX_BYTES).map_err(refused)?;
    debal_text::check_no_code_fence(&text).map_err(refused)?;
    if text.trim_start().starts_with('{') {
        let fix = "use a table with the columns channel and local_balance_sat";
        return Err(refused(TextError::whole("expected a table of balances, found JSON", fix)));
    }
    if debal_text::stream_rows(&text).nth(BALANCES_MAX_ROWS).is_some() {
        let problem = format!("it lists more than {MAX_CHANNELS} channels");
        return Err(refused(TextError::whole(problem, "list each channel of the graph once")));
    }
    let rows = debal_text::rows(&text).map_err(refused)?;
    let layout = Layout::of(&rows).map_err(refused)?;
    let place: BTreeMap<_, _> =
        (0usize..).zip(&graph.channels).map(|(index, channel)| (channel.id, index)).collect();
    if layout.rows.is_empty() {
        let fix = "each line needs a channel id and its first node's balance in msat";
        return Err(refused(TextError::whole("the file lists no channels", fix)));
    }

    let mut grouping = DigitGrouping::default();
    layout.rows.iter().for_each(|row| grouping.observe(row, &layout.columns.at[1..]));

    let mut held = vec![None; graph.channels.len()];
    for row in layout.rows {
        let wrong = |problem: String| {
            let fix = "expected a channel id from the graph and its first node's balance in msat";
            refused(TextError::at(row.line, problem, fix))
        };
        layout.columns.check(row).map_err(refused)?;
        let [id, amount] = [0, 1].map(|at| row.cell(layout.columns.at[at]));
        let digits = debal_text::ascii_digits(id);
        let shown = debal_text::visible(id);
        let Ok(channel) = digits.parse() else {
            let rounded = id.contains("E+") || id.contains("e+");
            let why = if rounded { ": a spreadsheet has rounded it" } else { "" };
            return Err(wrong(format!("\"{shown}\" is not a channel id{why}")));
        };
        let Some(&index) = place.get(&channel) else {
            return Err(wrong(format!("the graph has no such channel ({shown})")));
        };
        let amount = debal_text::whole(&grouping.ungroup(amount))
            .map_err(|why| wrong(format!("invalid amount: {why}")))?;
        let amount = amount.saturating_mul(layout.unit_msat);
        if amount > graph.channels[index].capacity_msat() {
            return Err(wrong(format!("{amount} msat is more than the channel's capacity")));
        }
        if held[index].replace(amount).is_some() {
            return Err(wrong("the channel is listed twice".to_owned()));
        }
    }
    if layout.unit_msat == 1 && looks_like_sat(graph, &held) {
        let _ = writeln!(
            err,
            "{name}: read as msat, no balance is above 0.1 % of its channel; if they are sat,\n\
             name the columns channel and balance_sat"
        );
    }
    if Columns::find(&rows, &[CHANNEL, LOCAL]).is_some_and(|local| local == layout.columns) {
        let _ = writeln!(err, "{name}: {}", turn_to_first_ends(graph, &mut held));
    }
    Ok(held)
}

/// Whether, taken for sat, all figures fit their channels and one fills a tenth of it.
fn looks_like_sat(graph: &Graph, held: &[Option<u64>]) -> bool {
    let pairs =
        || graph.channels.iter().zip(held).map(|(it, held)| (held.unwrap_or(0), it.capacity_sat));
    pairs().all(|(figure, sat)| figure <= sat) && pairs().any(|(figure, sat)| figure > sat / 10)
}

/// Takes local balances for those of the one node that all their channels share, and says so.
fn turn_to_first_ends(graph: &Graph, held: &mut [Option<u64>]) -> String {
    let named = || graph.channels.iter().zip(&*held).filter(|(_, msat)| msat.is_some());
    let ends = named().take(1).flat_map(|(channel, _)| channel.ends);
    let shared: Vec<usize> =
        ends.filter(|end| named().all(|(it, _)| it.ends.contains(end))).collect();
    let [own] = shared[..] else {
        return "no node is in all listed channels, so local balances apply to each first node"
            .to_owned();
    };
    for (channel, msat) in graph.channels.iter().zip(held).filter(|(it, _)| it.ends[0] != own) {
        *msat = msat.map(|msat| channel.capacity_msat().saturating_sub(msat));
    }
    format!("local balances are those of {}", graph.nodes.get(own).map_or("-", |node| &node.alias))
}
