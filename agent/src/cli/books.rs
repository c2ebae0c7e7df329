//! What happened, out of the history: `debal payments | forwards | cycles | events | profit`.
//!
//! It reads the database beside the agent, running or not, and writes nothing.

use super::filter::{Books, Moves, Rows, Since};
use super::other_costs::OtherCosts;
use super::routes::{self, GroupCycles};
use super::{Failure, Shown, paid, show};
use crate::clock;
use crate::node::{ChannelCost, CostError};
use crate::store::reader::{HistoryReader, ON_CHAIN, Selection, net_msat, signed};
use comfy_table::{Cell, ContentArrangement};
use debal_store::history::{ChannelPeerRow, EventRow, MoveKind, MoveRow, PaymentRow};
use debal_types::ChannelId;
use debal_web::words::{self, Names};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;

/// Characters of an alias in a table.
const ALIAS_MAX: usize = 12;

/// A kind of row. Its fields are released, as JSON and CSV; the table may change.
trait Listed {
    const FIELDS: &'static [&'static str];
    const COLUMNS: &'static [&'static str];

    fn fields(&self) -> Vec<Value>;
    fn cells(&self, aliases: &Aliases) -> Vec<Cell>;
}

/// The peers of channels, by channel, and the names of a group's members.
#[derive(Default)]
struct Aliases(BTreeMap<String, ChannelPeerRow>, Names);

impl Aliases {
    fn of(&self, channel: &str) -> Option<String> {
        let alias = words::plain(&self.0.get(channel)?.alias);
        Some(alias.chars().take(ALIAS_MAX).collect())
    }

    fn or_id(&self, channel: &str) -> Cell {
        let id = if channel == ON_CHAIN { "on-chain" } else { channel };
        Cell::new(self.of(channel).unwrap_or_else(|| id.to_owned()))
    }
}

/// Carries out one of the commands.
pub fn run(what: Books) -> Result<Shown, Failure> {
    match what {
        Books::Payments { direction, failed, min_sat, rows } => {
            let found = paid::payments(&rows, msat(min_sat), |of, outcome| {
                direction.as_ref().is_none_or(|name| json!(of) == *name)
                    && (!failed || outcome != paid::COMMITTED)
            })?;
            Ok(shown(&rows.since, &rows.span(), &found, &Aliases::default(), ""))
        }
        Books::Forwards(asked) => {
            let (records, selection) = select(&asked)?;
            moves(&asked.rows, &records, records.forwards(&selection)?)
        }
        Books::Cycles { id: Some(id), moves, .. } => super::plan::cycle(&id, &moves.rows),
        Books::Cycles { id: None, kind, moves: asked } => {
            let (records, selection) = select(&asked)?;
            let wanted = |of: MoveKind| kind.as_ref().is_none_or(|name| json!(of) == *name);
            let rows = records.rebalances(&selection, |row| wanted(row.kind))?;
            let mut shown = moves(&asked.rows, &records, rows)?;
            if wanted(MoveKind::Cycle) {
                let cycles = GroupCycles::read(&records, &asked.rows, &selection)?;
                cycles.add_details(&mut shown.json);
                shown.text.extend((!asked.rows.since.csv).then(|| cycles.text()));
            }
            Ok(shown)
        }
        Books::Events { kind, channel, rows } => events(&rows, kind.as_deref(), channel.as_deref()),
        Books::Profit(since) => {
            let (records, mut accounts) = (paid::records(&since)?, BTreeMap::new());
            records.totals(&since.span(), &mut |row| book(&mut accounts, &row, since.days))?;
            let others = OtherCosts::read(&since.target, since.span().start / 1_000);
            add_other_costs(&mut accounts, &others, &records, since.days);
            let accounts: Vec<Account> = accounts.into_values().collect();
            let footer = profit_footer(&accounts, since.days) + &others_footer(&accounts, &others);
            Ok(shown(
                &since,
                &since.span(),
                &accounts,
                &Aliases(records.peers(), Names::default()),
                &footer,
            ))
        }
    }
}

fn msat(sat: Option<u64>) -> u64 {
    sat.unwrap_or(0).saturating_mul(1_000)
}

fn select(asked: &Moves) -> Result<(HistoryReader, Selection), Failure> {
    let since = &asked.rows.since;
    let records = paid::records(since)?;
    let named = asked.channel.as_deref().map(|word| paid::channels(&records, &since.target, word));
    let selection = Selection {
        time_ms: asked.rows.span(),
        channels: named.transpose()?.unwrap_or_default(),
        min_msat: msat(asked.min_sat),
        limit: asked.rows.limit(),
    };
    Ok((records, selection))
}

fn moves(asked: &Rows, records: &HistoryReader, rows: Vec<MoveRow>) -> Result<Shown, Failure> {
    let rows = asked.newest(rows)?;
    let net = rows.iter().map(net_msat).fold(0, i64::saturating_add);
    let moved = rows.iter().map(amount_msat).fold(0, u64::saturating_add);
    let verb = if net < 0 { "paid" } else { "earned" };
    let footer = format!("{} sat moved, {} sat {verb}\n", show::sat(moved), exact_sat(net.abs()));
    Ok(shown(
        &asked.since,
        &asked.span(),
        &rows,
        &Aliases(records.peers(), Names::default()),
        &footer,
    ))
}

fn events(asked: &Rows, kind: Option<&str>, channel: Option<&str>) -> Result<Shown, Failure> {
    let target = &asked.since.target;
    let directory = super::client::directory_of(target)?;
    let records = HistoryReader::open(&directory)?;
    let named = channel.map(|word| paid::channels(&records, target, word)).transpose()?;
    let ids: Vec<String> = named.iter().flatten().map(ToString::to_string).collect();
    // Sentences about rebalances name the peer instead of the channel.
    let peers = records.peers();
    let aliases = ids.iter().filter_map(|id| Some(peers.get(id)?.alias.as_str()));
    let words: Vec<&str> = ids.iter().map(String::as_str).chain(aliases).collect();
    let all = kind.is_some() || asked.since.json || asked.since.csv;
    let rows = paid::history_rows(&records, asked, |row: &EventRow| {
        row.kind.starts_with(kind.unwrap_or_default())
            && (all || !is_routine(row))
            && row.kind != routes::EVENT_KIND
            && (words.is_empty() || words.iter().any(|word| mentions(&row.detail, word)))
    })?;
    let footer = if all { "" } else { "Routine events are hidden; --kind \"\" lists all.\n" };
    let members = json!({ "group": { "members": crate::group::stored_members(&directory) } });
    let aliases = Aliases(BTreeMap::new(), Names::of(&members));
    Ok(shown(&asked.since, &asked.span(), &asked.newest(rows)?, &aliases, footer))
}

/// Events of every epoch and every start, and failed dials, which would bury the others.
fn is_routine(row: &EventRow) -> bool {
    match row.kind.as_str() {
        "epoch_certified" | "plan_made" | "plan_seen" | "prices_settled" | "request_changed"
        | "listening" => true,
        "warning" => {
            ["unreachable after", "publication on"].iter().any(|it| mentions(&row.detail, it))
        }
        _ => false,
    }
}

/// Whether a name stands by itself in any field or sentence of an event.
fn mentions(detail: &Value, name: &str) -> bool {
    match detail {
        Value::String(text) => text.match_indices(name).any(|(at, _)| {
            let (before, after) = (&text[..at], &text[at + name.len()..]);
            !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
        }),
        Value::Array(items) => items.iter().any(|item| mentions(item, name)),
        Value::Object(fields) => fields.values().any(|field| mentions(field, name)),
        _ => false,
    }
}

/// Builds only the format that was asked for: a list can have a million rows.
fn shown<R: Listed>(
    since: &Since,
    span: &Range<u64>,
    rows: &[R],
    aliases: &Aliases,
    footer: &str,
) -> Shown {
    if since.json {
        let names = R::FIELDS.iter().map(|name| name.replace(' ', "_"));
        let record = |row: &R| names.clone().zip(row.fields()).collect::<Value>();
        return Shown::new(rows.iter().map(record).collect(), String::new());
    }
    if since.csv {
        return Shown::new(Value::Null, csv(rows));
    }
    if rows.is_empty() {
        let [from, to] = [span.start, span.end.min(clock::unix_ms())].map(clock::date_time);
        return Shown::new(Value::Null, format!("no records from {from} to {to} UTC\n"));
    }
    let mut table = show::table(R::COLUMNS);
    if R::COLUMNS.len() > EventRow::COLUMNS.len() {
        // Only sentences are wrapped; a number that is broken in two reads as another.
        table.set_content_arrangement(ContentArrangement::Disabled);
    }
    for row in rows {
        table.add_row(row.cells(aliases));
    }
    Shown::new(Value::Null, format!("{}\n{footer}", table.trim_fmt()))
}

/// A fee in sat, with its msat as decimals.
pub(super) fn exact_sat(msat: i64) -> String {
    let (sign, msat) = (if msat < 0 { "-" } else { "" }, msat.unsigned_abs());
    format!("{sign}{}.{:03}", show::sat(msat), msat % 1_000)
}

/// A sum in whole sat, as `status` and the dashboard show it; with decimals below one sat.
fn whole_sat(msat: i64) -> String {
    match msat.unsigned_abs() {
        1..1_000 => exact_sat(msat),
        whole => format!("{}{}", if msat < 0 { "-" } else { "" }, show::sat(whole)),
    }
}

fn name(kind: impl serde::Serialize) -> Cell {
    Cell::new(json!(kind).as_str().unwrap_or_default())
}

impl Listed for PaymentRow {
    const FIELDS: &[&str] =
        &["time", "direction", "amount sat", "fee msat", "hops", "outcome", "payment"];
    const COLUMNS: &[&str] = &["time", "direction", "amount sat", "fee sat", "hops", "outcome"];

    fn fields(&self) -> Vec<Value> {
        vec![
            json!(clock::date_time(self.done_ms.unwrap_or(self.started_ms))),
            json!(self.direction),
            json!(self.amount_msat / 1_000),
            json!(self.fee_msat),
            // Of a Lightning node's payments the route is not kept.
            json!(Some(self.hops).filter(|hops| *hops > 0)),
            json!(self.reason.as_ref().unwrap_or(&self.outcome)),
            json!(self.payment_id),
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
fn amount_msat(row: &MoveRow) -> u64 {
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
            if self.channel_out == ON_CHAIN { name("swap") } else { name(self.kind) },
            aliases.or_id(&self.channel_in),
            aliases.or_id(&self.channel_out),
            show::right(show::sat(amount_msat(self))),
            show::right(exact_sat(net_msat(self))),
        ]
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
        let what = sentence(self, &aliases.1);
        [clock::date_time(self.at_ms), self.kind.clone(), what].map(Cell::new).into()
    }
}

/// One channel's earnings and costs over a period, in msat.
#[derive(Default)]
struct Account {
    channel: String,
    days: u32,
    /// Fees of the forwards out of it.
    earned: u64,
    /// Fees of the rebalances into it.
    spent: u64,
    forwarded: u64,
    rebalanced: u64,
    /// Fees of other tools' rebalances into it; `None` if they are unknown.
    other_rebalances: Option<u64>,
    /// The on-chain fee of opening it; `None` if that is unknown.
    opening: Option<u64>,
}

impl Account {
    fn net(&self) -> i64 {
        signed(self.earned).saturating_sub(signed(self.spent))
    }
}

/// A forward earns for its outgoing channel; a rebalance costs its target channel.
fn book(accounts: &mut BTreeMap<String, Account>, row: &MoveRow, days: u32) {
    let forward = row.kind == MoveKind::Forward;
    let channel = if forward { &row.channel_out } else { &row.channel_in };
    let new = || Account { channel: channel.clone(), days, ..Account::default() };
    let account = accounts.entry(channel.clone()).or_insert_with(new);
    if forward {
        account.forwarded = account.forwarded.saturating_add(row.out_msat);
    } else {
        account.rebalanced = account.rebalanced.saturating_add(row.in_msat);
    }
    account.earned = account.earned.saturating_add(row.in_msat.saturating_sub(row.out_msat));
    account.spent = account.spent.saturating_add(row.out_msat.saturating_sub(row.in_msat));
}

fn add_other_costs(
    accounts: &mut BTreeMap<String, Account>,
    others: &OtherCosts,
    records: &HistoryReader,
    days: u32,
) {
    let channel_of = |cost: &ChannelCost| records.current_id(ChannelId(cost.channel)).to_string();
    let by_channel = |costs: &Result<Vec<ChannelCost>, CostError>| {
        let mut sums = BTreeMap::<String, u64>::new();
        for cost in costs.as_ref().ok()? {
            let sum = sums.entry(channel_of(cost)).or_default();
            *sum = sum.saturating_add(cost.msat);
        }
        Some(sums)
    };
    let [rebalances, openings] = [&others.rebalances, &others.openings].map(by_channel);
    for channel in rebalances.iter().chain(&openings).flat_map(BTreeMap::keys) {
        let new = || Account { channel: channel.clone(), days, ..Account::default() };
        accounts.entry(channel.clone()).or_insert_with(new);
    }
    for (channel, account) in accounts {
        let own = |sums: &BTreeMap<String, u64>| sums.get(channel).copied().unwrap_or(0);
        account.other_rebalances = rebalances.as_ref().map(own);
        account.opening = openings.as_ref().map(own);
    }
}

/// The costs outside the table, and those that are not counted.
fn others_footer(accounts: &[Account], others: &OtherCosts) -> String {
    let mut net = accounts.iter().map(Account::net).fold(0, i64::saturating_add);
    let mut known = Vec::new();
    let mut unknown = String::new();
    let kinds =
        [("rebalances by other tools", &others.rebalances), ("channel openings", &others.openings)];
    for (what, costs) in kinds {
        match costs {
            Ok(costs) => {
                let msat = costs.iter().map(|cost| signed(cost.msat)).fold(0, i64::saturating_add);
                net = net.saturating_sub(msat);
                known.push(format!("{what} {}", whole_sat(msat)));
            }
            Err(error) => {
                unknown += &debal_text::wrapped(&format!("Not counted: {what}: {error}"), 2)
            }
        }
    }
    let known = (!known.is_empty()).then(|| {
        debal_text::wrapped(&format!("Also paid: {}; net {}", known.join(", "), whole_sat(net)), 2)
    });
    known.unwrap_or_default() + &unknown + "Not counted: on-chain fees of closing channels\n"
}

fn profit_footer(accounts: &[Account], days: u32) -> String {
    // The net is the difference of the two figures as they are shown.
    let total = |of: fn(&Account) -> u64| {
        let msat = signed(accounts.iter().map(of).fold(0, u64::saturating_add));
        if msat < 1_000 { msat } else { msat - msat % 1_000 }
    };
    let earned = total(|account| account.earned);
    let spent = total(|account| account.spent);
    let [earned, spent, net] = [earned, spent, earned - spent].map(whole_sat);
    format!("In sat, over {days} days: earned {earned}, spent {spent}, net {net}\n")
}

impl Listed for Account {
    const FIELDS: &[&str] = &[
        "channel",
        "sold sat",
        "earned msat",
        "refilled sat",
        "spent msat",
        "net msat",
        "paid back in days",
        "other rebalances msat",
        "opening fee msat",
    ];
    const COLUMNS: &[&str] =
        &["channel", "peer", "forwarded", "earned", "rebalanced", "spent", "net"];

    fn fields(&self) -> Vec<Value> {
        // Total cost divided by daily earnings.
        let payback = self.spent.saturating_mul(self.days.into()).checked_div(self.earned);
        vec![
            json!(self.channel),
            json!(self.forwarded / 1_000),
            json!(self.earned),
            json!(self.rebalanced / 1_000),
            json!(self.spent),
            json!(self.net()),
            json!(payback.filter(|_| self.spent > 0)),
            json!(self.other_rebalances),
            json!(self.opening),
        ]
    }

    fn cells(&self, aliases: &Aliases) -> Vec<Cell> {
        let peer = aliases.of(&self.channel).unwrap_or_else(|| "-".to_owned());
        let sums = [self.forwarded, self.earned, self.rebalanced, self.spent].map(signed);
        let sums = sums.into_iter().chain([self.net()]).map(|msat| show::right(whole_sat(msat)));
        [Cell::new(&self.channel), Cell::new(peer)].into_iter().chain(sums).collect()
    }
}

fn csv<R: Listed>(rows: &[R]) -> String {
    super::csv::write(R::FIELDS, rows.iter().map(R::fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moved(kind: MoveKind, ways: [&str; 2], [in_msat, out_msat]: [u64; 2]) -> MoveRow {
        let [channel_in, channel_out] = ways.map(str::to_owned);
        let transfer_id = format!("{kind:?}{in_msat}");
        MoveRow { transfer_id, kind, channel_in, in_msat, channel_out, out_msat, done_ms: 0 }
    }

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
    fn a_refill_costs_where_it_arrives_and_a_forward_earns_where_it_leaves() {
        let mut accounts = BTreeMap::new();
        for row in [
            moved(MoveKind::Forward, ["1x1x1", "2x2x2"], [1_000_300, 1_000_000]),
            moved(MoveKind::Rebalance, ["2x2x2", "1x1x1"], [900_000, 900_060]),
        ] {
            book(&mut accounts, &row, 10);
        }
        let accounts: Vec<Account> = accounts.into_values().collect();
        assert_eq!(
            csv(&accounts).lines().skip(1).collect::<Vec<_>>(),
            ["2x2x2,1000,300,900,60,240,2,,"]
        );
        let footer = "In sat, over 10 days: earned 0.300, spent 0.060, net 0.240\n";
        assert_eq!(profit_footer(&accounts, 10), footer);
        let loss = [Account { earned: 98_900, spent: 599_100, ..Account::default() }];
        assert!(profit_footer(&loss, 1).ends_with("earned 98, spent 599, net -501\n"));
        assert_eq!([-1_298_999, 0].map(whole_sat), ["-1,298", "0"]);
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
