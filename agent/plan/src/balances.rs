//! Determines the balances of a graph's channels. They are read from the graph's own file or from a
//! separate table, or drawn from a random distribution.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use crate::topology::balances::StartingBalances;
use crate::topology::{Content, Graph, InputError, MAX_CHANNELS, Topology};
use clap::ValueEnum as _;
use debal_text::{Columns, DigitGrouping, Row, TextError};

use crate::fault::Fault;

const MAX_FILE_BYTES: u64 = 128 << 20;
/// The most rows of a table of balances: one per channel, and some for a title and a header.
const MAX_ROWS: usize = MAX_CHANNELS + 100;
const DEFAULT_SEED: u64 = 1;
/// The name that reports give the balances in the graph's own file.
const FROM_GRAPH: &str = "from the graph";

/// The balances of a graph, and where they come from.
pub struct Balances {
    /// The balance of each channel's first node, if it is known.
    pub first_msat: Vec<Option<u64>>,
    /// The name of the distribution or file that gave the balances. `None` if no balance is known.
    pub origin: Option<String>,
    pub seed: u64,
}

/// The options that choose the balances.
pub struct Choice<'a> {
    /// The name of a distribution or a file, which replaces the graph's own balances.
    pub name: Option<&'a str>,
    pub seed: Option<u64>,
    /// Whether the channels without a balance in the graph get a uniformly distributed one.
    pub draws_missing: bool,
}

/// Prints the notes about a graph's file, and determines its balances.
pub fn load(
    choice: &Choice<'_>,
    topology: &mut Topology,
    err: &mut dyn Write,
) -> Result<Balances, Fault> {
    if choice.name.is_some() {
        topology.note_unused(&[Content::Balance], "--balances replaces them");
    }
    let Topology { graph, first_sat, .. } = topology;
    for note in &graph.notes {
        let _ = writeln!(err, "{note}");
    }

    let missing = graph.channels.len() - first_sat.len();
    let ignore_case = false;
    let distribution = match choice.name {
        Some(name) => StartingBalances::from_str(name, ignore_case).ok(),
        None => (choice.draws_missing && missing > 0).then_some(StartingBalances::Uniform),
    };
    if choice.seed.is_some() && distribution.is_none() {
        let _ = writeln!(err, "--seed has no effect, because no balance is drawn");
    }

    let seed = choice.seed.unwrap_or(DEFAULT_SEED);
    let mut first_msat = match (distribution, choice.name) {
        (Some(distribution), _) => distribution.draw(graph, seed).into_iter().map(Some).collect(),
        (None, Some(file)) => read(Path::new(file), graph, err)?,
        (None, None) => vec![None; graph.channels.len()],
    };
    if choice.name.is_some() || first_sat.is_empty() {
        let origin = choice.name.or(distribution.and(Some("uniform"))).map(str::to_owned);
        return Ok(Balances { first_msat, origin, seed });
    }

    // The graph's own balances take precedence over the drawn ones.
    for (channel, msat) in graph.channels.iter().zip(&mut first_msat) {
        *msat = first_sat.get(&channel.id).map(|sat| sat.saturating_mul(1_000)).or(*msat);
    }
    if distribution.is_some() {
        let total = graph.channels.len();
        let _ =
            writeln!(err, "{missing} of {total} channels have no balance, and get a random one");
    }
    Ok(Balances { first_msat, origin: Some(FROM_GRAPH.to_owned()), seed })
}

/// The accepted names of the column of channel ids.
const CHANNEL_COLUMN: &[&str] =
    &["channel", "channelid", "chanid", "shortchannelid", "scid", "chan", "id"];
/// The accepted names of the column of balances, for each unit. The number is that unit in msat.
const BALANCE_COLUMNS: [(&[&str], u64); 2] = [
    (&["balancemsat", "localbalancemsat", "heldmsat", "tousmsat", "amountmsat", "msat"], 1),
    (&["balancesat", "localbalancesat", "heldsat", "amountsat", "sat", "sats"], 1_000),
];

/// The names that mean the exporting node's balance, whichever end of the channel that node is.
const LOCAL_BALANCE_COLUMN: &[&str] = &["localbalancemsat", "localbalancesat", "tousmsat"];

/// The data rows of a file, the positions of its id and balance columns, and the balances' unit.
struct Layout<'r, 'a> {
    rows: Vec<&'r Row<'a>>,
    columns: Columns,
    unit_msat: u64,
}

impl<'r, 'a> Layout<'r, 'a> {
    /// Finds the columns by the header. Without one, each line has a channel id and a balance in
    /// msat.
    fn detect(rows: &'r [Row<'a>]) -> Result<Layout<'r, 'a>, TextError> {
        for (names, unit_msat) in BALANCE_COLUMNS {
            if let Some(columns) = Columns::find(rows, &[CHANNEL_COLUMN, names]) {
                let rows = columns.below(rows).collect();
                return Ok(Layout { rows, columns, unit_msat });
            }
        }

        if let Some(columns) = Columns::find(rows, &[CHANNEL_COLUMN]) {
            let line = rows.get(columns.header).map_or(1, |row| row.line);
            let problem = "the header does not give the unit of the balances";
            return Err(TextError::at(
                line,
                problem,
                "name the column balance_msat or balance_sat",
            ));
        }

        // Leading rows without a digit are a title.
        let is_title =
            |row: &&Row<'_>| !row.cells.iter().any(|cell| cell.contains(char::is_numeric));
        let columns = Columns { at: vec![0, 1], header: 0, width: 2 };
        Ok(Layout { rows: rows.iter().skip_while(is_title).collect(), columns, unit_msat: 1 })
    }
}

/// Reads a table of balances, and returns that of each channel's first node.
fn read(path: &Path, graph: &Graph, err: &mut dyn Write) -> Result<Vec<Option<u64>>, Fault> {
    let name = path.display().to_string();
    let to_failure = |error: TextError| Fault::from(InputError::of_text(&name, error));
    let text = debal_text::read(path, MAX_FILE_BYTES).map_err(to_failure)?;
    let rows = split_rows(&text).map_err(to_failure)?;
    let layout = Layout::detect(&rows).map_err(to_failure)?;
    let mut balances_msat = parse_balances(&layout, graph).map_err(to_failure)?;

    if layout.unit_msat == 1 && looks_like_sat(graph, &balances_msat) {
        let _ = writeln!(
            err,
            "{name}: read as msat, no balance is above 0.1 % of its channel; if they are sat,\n\
             name the columns channel and balance_sat"
        );
    }

    let local_columns = Columns::find(&rows, &[CHANNEL_COLUMN, LOCAL_BALANCE_COLUMN]);
    if local_columns.is_some_and(|columns| columns == layout.columns) {
        let note = convert_local_balances(graph, &mut balances_msat).map_err(to_failure)?;
        let _ = writeln!(err, "{name}: {note}");
    }
    Ok(balances_msat)
}

fn split_rows(text: &str) -> Result<Vec<Row<'_>>, TextError> {
    debal_text::check_no_code_fence(text)?;
    if text.trim_start().starts_with('{') {
        let fix = "use a table with the columns channel and local_balance_sat";
        return Err(TextError::whole("expected a table of balances, found JSON", fix));
    }
    if debal_text::stream_rows(text).nth(MAX_ROWS).is_some() {
        let problem = format!("it lists more than {MAX_CHANNELS} channels");
        return Err(TextError::whole(problem, "list each channel of the graph once"));
    }
    debal_text::rows(text)
}

fn parse_balances(layout: &Layout<'_, '_>, graph: &Graph) -> Result<Vec<Option<u64>>, TextError> {
    if layout.rows.is_empty() {
        let fix = "each line needs a channel id and its first node's balance in msat";
        return Err(TextError::whole("the file lists no channels", fix));
    }

    let index_by_id: BTreeMap<_, usize> =
        graph.channels.iter().enumerate().map(|(index, channel)| (channel.id, index)).collect();
    let mut grouping = DigitGrouping::default();
    layout.rows.iter().for_each(|row| grouping.observe(row, &layout.columns.at[1..]));

    let mut balances_msat = vec![None; graph.channels.len()];
    for row in &layout.rows {
        let invalid = |problem: String| {
            let fix = "expected a channel id from the graph and its first node's balance in msat";
            TextError::at(row.line, problem, fix)
        };
        layout.columns.check(row)?;

        let id = row.cell(layout.columns.at[0]);
        let visible_id = debal_text::visible(id);
        let Ok(channel) = debal_text::ascii_digits(id).parse() else {
            let is_rounded = id.contains("E+") || id.contains("e+");
            let cause = if is_rounded { ": a spreadsheet has rounded it" } else { "" };
            return Err(invalid(format!("\"{visible_id}\" is not a channel id{cause}")));
        };
        let Some(&index) = index_by_id.get(&channel) else {
            return Err(invalid(format!("the graph has no such channel ({visible_id})")));
        };

        let amount = debal_text::whole(&grouping.ungroup(row.cell(layout.columns.at[1])))
            .map_err(|reason| invalid(format!("invalid amount: {reason}")))?;
        let msat = amount.saturating_mul(layout.unit_msat);
        if msat > graph.channels[index].capacity_msat() {
            return Err(invalid(format!("{msat} msat is more than the channel's capacity")));
        }
        if balances_msat[index].replace(msat).is_some() {
            return Err(invalid("the channel is listed twice".to_owned()));
        }
    }
    Ok(balances_msat)
}

/// Whether all balances would fit their channels if they were sat, and one would exceed a tenth of
/// its channel.
fn looks_like_sat(graph: &Graph, balances_msat: &[Option<u64>]) -> bool {
    let amounts = balances_msat.iter().map(|amount| amount.unwrap_or(0));
    let mut pairs = amounts.zip(graph.channels.iter().map(|channel| channel.capacity_sat));
    pairs.clone().all(|(amount, capacity_sat)| amount <= capacity_sat)
        && pairs.any(|(amount, capacity_sat)| amount > capacity_sat / 10)
}

/// Assumes that local balances are those of the one node that is in all listed channels, and
/// converts them to balances of the first nodes. Returns a note for the user.
fn convert_local_balances(
    graph: &Graph,
    balances_msat: &mut [Option<u64>],
) -> Result<String, TextError> {
    let listed = || graph.channels.iter().zip(&*balances_msat).filter(|(_, msat)| msat.is_some());
    let ends = listed().take(1).flat_map(|(channel, _)| channel.ends);
    let common_nodes: Vec<usize> =
        ends.filter(|end| listed().all(|(channel, _)| channel.ends.contains(end))).collect();
    let alias = |node: usize| graph.nodes.get(node).map_or("-", |node| &node.alias);

    let local_node = match common_nodes[..] {
        [] => {
            let problem = "no node is in all listed channels, so the local side is unknown";
            let fix = "list one node's channels, or give the first nodes' balances in a column \
                       balance_sat";
            return Err(TextError::whole(problem, fix));
        }
        [local_node] => local_node,
        [first, second, ..] => {
            let [first, second] = [first, second].map(alias);
            let problem = format!("the local balances could be those of {first} or of {second}");
            let fix = "list a channel with another peer too, or give the first nodes' balances in \
                       a column balance_sat";
            return Err(TextError::whole(problem, fix));
        }
    };

    let channels = graph.channels.iter().zip(balances_msat);
    for (channel, msat) in channels.filter(|(channel, _)| channel.ends[0] != local_node) {
        *msat = msat.map(|msat| channel.capacity_msat().saturating_sub(msat));
    }
    Ok(format!("local balances are those of {}", alias(local_node)))
}
