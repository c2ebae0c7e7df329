//! `debal payments`, `forwards`, `cycles` and `events`, which list rows of the history.
//!
//! These commands only read the agent's databases, so they also work while it is stopped.

use super::filter::{HistoryCommand, Moves, Rows, Since};
use super::payments::Payments;
use super::routes::{Attempt, GroupCycles};
use super::{CommandOutput, Failure, export, paid, show};
use crate::books::group::CYCLE_EVENT;
use crate::books::{Books, Part};
use crate::clock;
use crate::store::history::{ChannelPeerRow, Direction, EventRow, MoveKind, MoveRow, PaymentRow};
use crate::store::reader::{HistoryReader, ON_CHAIN, REBATES, Selection, net_msat, signed};
use comfy_table::{Cell, ContentArrangement};
use debal_text::Output;
use debal_web::words::{self, Names};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;

/// The maximum length of an alias in a table, in characters.
const MAX_ALIAS_CHARS: usize = 12;

/// A row that a command lists. Its fields in JSON and CSV are stable, while the table's columns may
/// change.
pub(super) trait Listed {
    const FIELDS: &'static [&'static str];
    const COLUMNS: &'static [&'static str];

    fn fields(&self) -> Vec<Value>;
    fn cells(&self, aliases: &Aliases) -> Vec<Cell>;
}

/// The names that a table shows in place of ids.
#[derive(Default)]
pub(super) struct Aliases {
    /// The peer of each channel, by the channel's id.
    peers: BTreeMap<String, ChannelPeerRow>,
    members: Names,
}

impl Aliases {
    pub(super) fn of_peers(records: &HistoryReader) -> Self {
        Self { peers: records.peers(), members: Names::default() }
    }

    pub(super) fn of(&self, channel: &str) -> Option<String> {
        let alias = words::plain(&self.peers.get(channel)?.alias);
        Some(alias.chars().take(MAX_ALIAS_CHARS).collect())
    }

    /// The cell for a channel: its peer's alias, or else its id.
    fn or_id(&self, channel: &str) -> Cell {
        let id = match channel {
            ON_CHAIN => "on-chain",
            REBATES => "-",
            id => id,
        };
        Cell::new(self.of(channel).unwrap_or_else(|| id.to_owned()))
    }
}

pub fn run(command: HistoryCommand, as_json: bool) -> Result<Output, Failure> {
    let output = match command {
        HistoryCommand::Payments { direction, failed, min_sat, rows } => {
            let direction = direction.and_then(|name| serde_json::from_value(json!(name)).ok());
            return payments(&rows, direction, failed, msat(min_sat));
        }
        HistoryCommand::Forwards(options) => return forwards(&options),
        HistoryCommand::Statement(scope) => return super::profit::statement::run(&scope),
        HistoryCommand::Cycles { id: Some(id), moves, .. } => super::plan::cycle(&id, &moves.rows),
        HistoryCommand::Cycles { id: None, kind, all, moves } => {
            cycles(&moves, kind.as_deref(), all)
        }
        HistoryCommand::Events { kind, channel, rows } => {
            events(&rows, kind.as_deref(), channel.as_deref())
        }
        HistoryCommand::Profit(args) => super::profit::run(&args),
    };
    Ok(output?.into_output(as_json))
}

fn note(text: &str) {
    eprint!("{}", debal_text::wrapped(&format!("debal: {text}"), 2));
}

/// Says on standard error if `history.keep_days` has deleted rows of a period from the history.
fn note_pruning(records: &HistoryReader, span: &Range<u64>) -> Result<(), Failure> {
    if let Some(at_ms) = records.pruned_before_ms()?.filter(|at_ms| *at_ms > span.start) {
        note(&format!("history.keep_days has deleted records from before {}", clock::date(at_ms)));
    }
    Ok(())
}

/// Warns on standard error if the records of `part` are incomplete in the period.
fn note_cuts(books: &Books, span: &Range<u64>, part: Part) -> Result<(), Failure> {
    books.cuts(span, part)?.iter().for_each(|cut| note(cut));
    Ok(())
}

fn payments(
    options: &Rows,
    direction: Option<Direction>,
    only_failed: bool,
    min_msat: u64,
) -> Result<Output, Failure> {
    let books = &Books::new(paid::records(&options.since)?)?;
    let part = match direction {
        Some(Direction::Sent) => Part::Payments,
        Some(Direction::Received) => Part::Invoices,
        _ => Part::Forwards,
    };
    note_cuts(books, &options.span(), part)?;
    if only_failed && books.reader().fee_history().is_some() {
        note("the books do not keep a Lightning node's failed payments");
    }

    let payments = Payments { books, options, direction, only_failed, min_msat };
    if options.is_export() {
        return export::print(&options.since, PaymentRow::FIELDS, |sink| {
            payments.visit(&mut |row| sink(row.fields()))
        });
    }
    let footer = match direction {
        None => "The node's own payments are listed with --direction sent or received.\n",
        Some(_) => "",
    };
    let rows = payments.newest()?;
    let output = shown(&options.since, &options.span(), &rows, &Aliases::default(), footer);
    Ok(output.into_output(options.since.json))
}

fn forwards(options: &Moves) -> Result<Output, Failure> {
    let since = &options.rows.since;
    let (records, selection) = select(options)?;
    let books = Books::new(records)?;
    note_cuts(&books, &selection.time_ms, Part::Forwards)?;

    let records = books.reader();
    if options.rows.is_export() {
        return export::print(since, MoveRow::FIELDS, |sink| {
            Ok(records.visit_forwards(&selection, &mut |row| sink(row.fields()))?)
        });
    }
    Ok(moves(&options.rows, records, records.forwards(&selection)?)?.into_output(since.json))
}

fn cycles(options: &Moves, kind: Option<&str>, all: bool) -> Result<CommandOutput, Failure> {
    let (records, selection) = select(options)?;
    note_pruning(&records, &selection.time_ms)?;
    let is_wanted = |row_kind: MoveKind| kind.is_none_or(|name| json!(row_kind) == name);
    let mut rows = records.rebalances(&selection, |row| is_wanted(row.kind))?;

    let since = &options.rows.since;
    let is_table = !since.json && !since.csv;
    let mut cycles = GroupCycles::default();
    if is_wanted(MoveKind::Cycle) {
        cycles = GroupCycles::read(&records, &options.rows, &selection, all || is_table)?;
    }
    if is_table {
        cycles.show_planned_amounts(&mut rows);
    }

    let mut output = if all && !is_table {
        let attempts = options.rows.newest(cycles.attempts(rows))?;
        shown(since, &options.rows.span(), &attempts, &Aliases::default(), "")
    } else {
        moves(&options.rows, &records, rows)?
    };
    cycles.add_details(&mut output.json);
    output.text.extend(is_table.then(|| cycles.text()));
    Ok(output)
}

fn msat(sat: Option<u64>) -> u64 {
    sat.unwrap_or(0).saturating_mul(1_000)
}

/// Opens the history, and turns the options into a selection of its rows.
fn select(options: &Moves) -> Result<(HistoryReader, Selection), Failure> {
    let since = &options.rows.since;
    let records = paid::records(since)?;
    let named =
        options.channel.as_deref().map(|word| paid::channels(&records, &since.target, word));
    let selection = Selection {
        time_ms: options.rows.span(),
        channels: named.transpose()?.unwrap_or_default(),
        min_msat: msat(options.min_sat),
        limit: options.rows.limit(),
    };
    Ok((records, selection))
}

/// Formats the newest `rows`, with their totals in a footer.
fn moves(
    options: &Rows,
    records: &HistoryReader,
    rows: Vec<MoveRow>,
) -> Result<CommandOutput, Failure> {
    let rows = options.newest(rows)?;
    let net = rows.iter().map(net_msat).fold(0, i64::saturating_add);
    let moved = rows.iter().map(amount_msat).fold(0, u64::saturating_add);
    let verb = if net < 0 { "paid" } else { "earned" };
    let footer = format!("{} sat moved, {} sat {verb}\n", show::sat(moved), exact_sat(net.abs()));
    Ok(shown(&options.since, &options.span(), &rows, &Aliases::of_peers(records), &footer))
}

fn events(
    options: &Rows,
    kind: Option<&str>,
    channel: Option<&str>,
) -> Result<CommandOutput, Failure> {
    let target = &options.since.target;
    let directory = super::client::directory_of(target)?;
    let records = HistoryReader::open(&directory)?;
    note_pruning(&records, &options.span())?;

    let named = channel.map(|word| paid::channels(&records, target, word)).transpose()?;
    let ids: Vec<String> = named.iter().flatten().map(ToString::to_string).collect();
    // Sentences about rebalances name the peer instead of the channel.
    let peers = records.peers();
    let aliases = ids.iter().filter_map(|id| Some(peers.get(id)?.alias.as_str()));
    let names: Vec<&str> = ids.iter().map(String::as_str).chain(aliases).collect();

    let shows_routine = kind.is_some() || options.since.json || options.since.csv;
    let rows = paid::history_rows(&records, options, |row: &EventRow| {
        row.kind.starts_with(kind.unwrap_or_default())
            && (shows_routine || !is_routine(row))
            && row.kind != CYCLE_EVENT
            && (names.is_empty() || names.iter().any(|word| mentions(&row.detail, word)))
    })?;

    let footer =
        if shows_routine { "" } else { "Routine events are hidden; --kind \"\" lists all.\n" };
    let members = json!({ "group": { "members": crate::group::stored_members(&directory) } });
    let aliases = Aliases { peers: BTreeMap::new(), members: Names::of(&members) };
    Ok(shown(&options.since, &options.span(), &options.newest(rows)?, &aliases, footer))
}

/// Whether an event is hidden by default. The events that recur in every epoch or at every start,
/// and the warnings about failed connections and publications, would bury the others.
fn is_routine(row: &EventRow) -> bool {
    match row.kind.as_str() {
        "epoch_certified" | "plan_made" | "plan_seen" | "prices_settled" | "request_changed"
        | "listening" => true,
        "warning" => ["unreachable after", "publication on"]
            .iter()
            .any(|phrase| mentions(&row.detail, phrase)),
        _ => false,
    }
}

/// Whether `name` occurs as a whole word in any string of an event.
fn mentions(detail: &Value, name: &str) -> bool {
    match detail {
        Value::String(text) => text.match_indices(name).any(|(at, _)| {
            let before = &text[..at];
            let after = &text[at + name.len()..];
            !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
        }),
        Value::Array(items) => items.iter().any(|item| mentions(item, name)),
        Value::Object(fields) => fields.values().any(|field| mentions(field, name)),
        _ => false,
    }
}

/// Formats the rows. Only the requested format is built, because a list can have a million rows.
pub(super) fn shown<R: Listed>(
    since: &Since,
    span: &Range<u64>,
    rows: &[R],
    aliases: &Aliases,
    footer: &str,
) -> CommandOutput {
    if since.json {
        let names = R::FIELDS.iter().map(|name| name.replace(' ', "_"));
        let record = |row: &R| names.clone().zip(row.fields()).collect::<Value>();
        return CommandOutput::new(rows.iter().map(record).collect(), String::new());
    }
    if since.csv {
        return CommandOutput::new(Value::Null, csv(rows));
    }
    if rows.is_empty() {
        let [from, to] = [span.start, span.end.min(clock::unix_ms())].map(clock::date_time);
        return CommandOutput::new(Value::Null, format!("no records from {from} to {to} UTC\n"));
    }

    let mut table = show::table(R::COLUMNS);
    // Only the events' sentences are wrapped. Every other list has more columns, with numbers,
    // which would be misread if they were wrapped.
    if R::COLUMNS.len() > EventRow::COLUMNS.len() {
        table.set_content_arrangement(ContentArrangement::Disabled);
    }
    for row in rows {
        table.add_row(row.cells(aliases));
    }
    CommandOutput::new(Value::Null, format!("{}\n{footer}", table.trim_fmt()))
}

/// Formats an amount in sat, with its msat as decimals.
pub(super) fn exact_sat(msat: i64) -> String {
    let sign = if msat < 0 { "-" } else { "" };
    let msat = msat.unsigned_abs();
    format!("{sign}{}.{:03}", show::sat(msat), msat % 1_000)
}

fn name(kind: impl serde::Serialize) -> Cell {
    Cell::new(json!(kind).as_str().unwrap_or_default())
}

impl Listed for PaymentRow {
    const FIELDS: &[&str] = &[
        "time",
        "direction",
        "amount sat",
        "fee msat",
        "hops",
        "outcome",
        "payment",
        "amount msat",
    ];
    const COLUMNS: &[&str] = &["time", "direction", "amount sat", "fee sat", "hops", "outcome"];

    fn fields(&self) -> Vec<Value> {
        vec![
            json!(clock::date_time(self.done_ms.unwrap_or(self.started_ms))),
            json!(self.direction),
            json!(self.amount_msat / 1_000),
            json!(self.fee_msat),
            // The route of a Lightning node's payment is not stored.
            json!(Some(self.hops).filter(|hops| *hops > 0)),
            json!(self.reason.as_ref().unwrap_or(&self.outcome)),
            json!(self.payment_id),
            json!(self.amount_msat),
        ]
    }

    fn cells(&self, _: &Aliases) -> Vec<Cell> {
        vec![
            Cell::new(clock::date_time(self.done_ms.unwrap_or(self.started_ms))),
            name(self.direction),
            show::right(show::sat(self.amount_msat)),
            show::right(exact_sat(signed(self.fee_msat))),
            show::right(if self.hops > 0 { self.hops.to_string() } else { "-".to_owned() }),
            Cell::new(self.reason.as_ref().unwrap_or(&self.outcome)),
        ]
    }
}

/// The amount of a move without its fee.
pub(super) fn amount_msat(row: &MoveRow) -> u64 {
    row.in_msat.min(row.out_msat)
}

impl Listed for MoveRow {
    const FIELDS: &[&str] =
        &["time", "kind", "in over", "in msat", "out over", "out msat", "net msat", "id"];
    const COLUMNS: &[&str] = &["time", "kind", "incoming", "outgoing", "sat", "net sat"];

    fn fields(&self) -> Vec<Value> {
        vec![
            json!(clock::date_time(self.done_ms)),
            json!(self.kind),
            json!(self.channel_in),
            json!(self.in_msat),
            json!(self.channel_out),
            json!(self.out_msat),
            json!(net_msat(self)),
            json!(self.transfer_id),
        ]
    }

    fn cells(&self, aliases: &Aliases) -> Vec<Cell> {
        let time = clock::date_time(self.done_ms);
        vec![
            Cell::new(time.rsplit_once(':').map_or("", |(minute, _)| minute)),
            match self.channel_out.as_str() {
                ON_CHAIN => name("swap"),
                REBATES => name("rebate cost"),
                _ => name(self.kind),
            },
            aliases.or_id(&self.channel_in),
            aliases.or_id(&self.channel_out),
            show::right(show::sat(amount_msat(self))),
            show::right(exact_sat(net_msat(self))),
        ]
    }
}

impl Listed for Attempt {
    const FIELDS: &[&str] = &[
        "time",
        "kind",
        "in over",
        "in msat",
        "out over",
        "out msat",
        "net msat",
        "id",
        "amount msat",
        "outcome",
        "reason",
    ];
    const COLUMNS: &[&str] = MoveRow::COLUMNS;

    fn fields(&self) -> Vec<Value> {
        let mut fields = self.moved.fields();
        fields.extend([json!(self.amount_msat), json!(self.outcome), json!(self.reason)]);
        fields
    }

    fn cells(&self, aliases: &Aliases) -> Vec<Cell> {
        self.moved.cells(aliases)
    }
}

fn sentence(row: &EventRow, names: &Names) -> String {
    let mut event = row.detail.as_object().cloned().unwrap_or_default();
    event.insert("kind".to_owned(), json!(row.kind));
    words::event(&event.into(), names).text
}

impl Listed for EventRow {
    const FIELDS: &[&str] = &["time", "kind", "detail", "what"];
    const COLUMNS: &[&str] = &["time", "kind", "what"];

    fn fields(&self) -> Vec<Value> {
        let time = clock::date_time(self.at_ms);
        vec![
            json!(time),
            json!(self.kind),
            self.detail.clone(),
            json!(sentence(self, &Names::default())),
        ]
    }

    fn cells(&self, aliases: &Aliases) -> Vec<Cell> {
        let text = sentence(self, &aliases.members);
        [clock::date_time(self.at_ms), self.kind.clone(), text].map(Cell::new).into()
    }
}

pub(super) fn csv<R: Listed>(rows: &[R]) -> String {
    super::csv::write(R::FIELDS, rows.iter().map(R::fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_dials_are_routine_but_other_warnings_are_not() {
        let routine = |text: &str| {
            is_routine(&EventRow {
                at_ms: 0,
                kind: "warning".into(),
                detail: json!({ "text": text }),
            })
        };
        assert!(routine("peer ab unreachable after 2 attempts: no addresses"));
        assert!(!routine("cannot listen on /ip4/127.0.0.1/tcp/1"));
    }

    #[test]
    fn a_name_is_found_only_as_a_whole() {
        let detail = json!({ "text": "Moved 5 sat from Big Hub to ada.", "channel": "1x2x30" });
        let names = ["Big Hub", "ada", "1x2x30", "1x2x3", "ad", "text"];
        assert_eq!(
            names.map(|name| mentions(&detail, name)),
            [true, true, true, false, false, false]
        );
    }
}
