//! What happened, out of the history: `debal payments | forwards | cycles | events | profit`.
//!
//! It reads the database beside the agent, running or not, and writes nothing.

use super::args::Target;
use super::filter::{Books, Moves, Since};
use super::{Failure, Shown, client, paid, show};
use crate::{clock, history};
use comfy_table::Cell;
use debal_store::History;
use debal_store::history::{EventRow, HistoryError, HistoryRow, MoveKind, MoveRow, PaymentRow};
use debal_web::words::{self, Names};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;

/// A table that can be shown, printed as JSON or as CSV.
struct Sheet {
    heads: Vec<&'static str>,
    rows: Vec<Vec<Value>>,
    /// A line below the table.
    sum: String,
    /// Columns that a terminal has no room for; CSV and JSON have them.
    hidden: &'static [&'static str],
}

/// Carries out one of the commands.
pub fn run(what: Books) -> Result<Shown, Failure> {
    match what {
        Books::Payments { direction, failed, min_sat, rows } => {
            let found = rows.pick(paid::payments(&rows.since, rows.span())?, |row| {
                direction.as_ref().is_none_or(|name| json!(row.direction) == *name)
                    && (!failed || row.outcome != "committed")
                    && row.amount_msat / 1_000 >= min_sat.unwrap_or(0)
            });
            Ok(shown(&rows.since, &rows.span(), &payments(found)))
        }
        Books::Forwards(asked) => moved(&asked, |kind| kind == MoveKind::Forward),
        Books::Cycles { kind: name, moves } => moved(&moves, |kind| {
            kind != MoveKind::Forward && name.as_ref().is_none_or(|name| json!(kind) == *name)
        }),
        Books::Events { kind, channel, rows } => {
            let found = rows.pick(read::<EventRow>(&rows.since.target, rows.span())?, |row| {
                row.kind.starts_with(kind.as_deref().unwrap_or_default())
                    && channel.is_none_or(|id| mentions(&row.detail, &id.to_string()))
            });
            Ok(shown(&rows.since, &rows.span(), &events(found)))
        }
        Books::Profit(since) => {
            let rows = paid::rows(&since, since.span())?;
            Ok(shown(&since, &since.span(), &profit(rows, since.days)))
        }
    }
}

fn moved(asked: &Moves, wanted: impl Fn(MoveKind) -> bool) -> Result<Shown, Failure> {
    let (since, span) = (&asked.rows.since, asked.rows.span());
    let all = paid::rows(since, span.clone())?;
    let found = asked.rows.pick(all, |row| wanted(row.kind) && asked.wants(row));
    Ok(shown(since, &span, &moves(found)))
}

/// Whether a word stands in any field or sentence of an event.
fn mentions(detail: &Value, wanted: &str) -> bool {
    detail.to_string().split(|c: char| !c.is_alphanumeric()).any(|word| word == wanted)
}

fn shown(since: &Since, span: &Range<u64>, made: &Sheet) -> Shown {
    let record = |row: &Vec<Value>| -> Value {
        made.heads.iter().map(|head| head.replace(' ', "_")).zip(row.iter().cloned()).collect()
    };
    let json = Value::Array(made.rows.iter().map(record).collect());
    let text = if since.csv { csv(made) } else { table(made, span) };
    Shown::new(json, text)
}

/// Rows of a span of time, out of the agent's history.
pub(super) fn read<R: HistoryRow>(target: &Target, span: Range<u64>) -> Result<Vec<R>, Failure> {
    let path = client::directory_of(target)?.join(history::FILE_NAME);
    if !path.exists() {
        let text = format!("{}: no history yet; `debal agent` writes it", path.display());
        return Err(Failure::failed(text));
    }
    let opened = History::open_read_only(&path);
    opened.and_then(|history| history.range(span)).map_err(|error| match error {
        // An older agent's database gains its new tables when this version writes it.
        HistoryError::Database { source, .. } if source.to_string().contains("no such table") => {
            Failure::failed(
                "the history is an older version's; start the agent once, then ask again",
            )
        }
        other => Failure::failed(other.to_string()),
    })
}

fn payments(rows: Vec<PaymentRow>) -> Sheet {
    let heads = vec!["time", "direction", "amount sat", "fee msat", "hops", "outcome", "payment"];
    let row = |row: PaymentRow| {
        vec![
            json!(clock::date_time(row.done_ms.unwrap_or(row.started_ms))),
            json!(row.direction),
            json!(row.amount_msat / 1_000),
            json!(row.fee_msat),
            // Of a Lightning node's payments the route is not kept.
            json!(Some(row.hops).filter(|hops| *hops > 0)),
            json!(row.reason.unwrap_or(row.outcome)),
            json!(row.payment_id),
        ]
    };
    Sheet {
        heads,
        rows: rows.into_iter().map(row).collect(),
        sum: String::new(),
        hidden: &["payment"],
    }
}

/// Both sides of what moved between two channels; what came in beyond what left was earned.
fn moves(rows: Vec<MoveRow>) -> Sheet {
    let heads =
        vec!["time", "kind", "in over", "in msat", "out over", "out msat", "net msat", "id"];
    let net: i64 = rows.iter().map(net_msat).fold(0, i64::saturating_add);
    let moved: u64 = rows.iter().map(|row| row.out_msat).fold(0, u64::saturating_add);
    let verb = if net < 0 { "paid" } else { "earned" };
    let sum = format!(
        "{} sat moved, {} msat {verb}\n",
        show::thousands(moved / 1_000),
        show::thousands(net.unsigned_abs())
    );
    let row = |row: MoveRow| {
        vec![
            json!(clock::date_time(row.done_ms)),
            json!(row.kind),
            json!(row.channel_in),
            json!(row.in_msat),
            json!(row.channel_out),
            json!(row.out_msat),
            json!(net_msat(&row)),
            json!(row.transfer_id),
        ]
    };
    Sheet { heads, rows: rows.into_iter().map(row).collect(), sum, hidden: &["in msat", "id"] }
}

fn net_msat(row: &MoveRow) -> i64 {
    let signed = |msat: u64| i64::try_from(msat).unwrap_or(i64::MAX);
    signed(row.in_msat).saturating_sub(signed(row.out_msat))
}

fn events(rows: Vec<EventRow>) -> Sheet {
    let heads = vec!["time", "kind", "detail", "what"];
    let row = |row: EventRow| {
        let mut event = row.detail.as_object().cloned().unwrap_or_default();
        event.insert("kind".to_owned(), json!(row.kind));
        let what = words::event(&event.into(), &Names::default()).text;
        vec![json!(clock::date_time(row.at_ms)), json!(row.kind), row.detail, json!(what)]
    };
    Sheet {
        heads,
        rows: rows.into_iter().map(row).collect(),
        sum: String::new(),
        hidden: &["detail"],
    }
}

/// What one channel earned and cost.
#[derive(Clone, Copy, Default)]
struct Account {
    /// Fees of what left over it.
    earned: u64,
    /// Fees paid to bring liquidity back into it.
    spent: u64,
    /// What left over it for others.
    sold: u64,
    /// What was brought back.
    refilled: u64,
}

/// By channel: forwards earn where they leave, refills cost where they arrive.
fn profit(rows: Vec<MoveRow>, days: u32) -> Sheet {
    let heads = vec![
        "channel",
        "sold sat",
        "earned msat",
        "refilled sat",
        "spent msat",
        "net msat",
        "paid back in days",
    ];
    let mut accounts: BTreeMap<String, Account> = BTreeMap::new();
    for row in rows {
        let net = net_msat(&row);
        if row.kind == MoveKind::Forward {
            let account = accounts.entry(row.channel_out).or_default();
            account.earned = account.earned.saturating_add(net.unsigned_abs());
            account.sold = account.sold.saturating_add(row.out_msat);
            continue;
        }
        let account = accounts.entry(row.channel_in).or_default();
        account.refilled = account.refilled.saturating_add(row.in_msat);
        if net < 0 {
            account.spent = account.spent.saturating_add(net.unsigned_abs());
        } else {
            account.earned = account.earned.saturating_add(net.unsigned_abs());
        }
    }
    let signed = |msat: u64| i64::try_from(msat).unwrap_or(i64::MAX);
    let total = accounts.values().fold(0_i64, |sum, account| {
        sum.saturating_add(signed(account.earned)).saturating_sub(signed(account.spent))
    });
    let rows = accounts.into_iter().map(|(channel, account)| {
        // Spent over what a day earned.
        let days = account.spent.saturating_mul(u64::from(days)).checked_div(account.earned);
        vec![
            json!(channel),
            json!(account.sold / 1_000),
            json!(account.earned),
            json!(account.refilled / 1_000),
            json!(account.spent),
            json!(signed(account.earned).saturating_sub(signed(account.spent))),
            days.filter(|_| account.spent > 0).map_or(Value::Null, |days| json!(days)),
        ]
    });
    let sum = format!("net {total} msat\n");
    Sheet { heads, rows: rows.collect(), sum, hidden: &[] }
}

fn table(sheet: &Sheet, span: &Range<u64>) -> String {
    if sheet.rows.is_empty() {
        let [from, to] = [span.start, span.end.min(clock::unix_ms())].map(clock::date_time);
        return format!("nothing found from {from} to {to} UTC\n");
    }
    let kept: Vec<bool> = sheet.heads.iter().map(|head| !sheet.hidden.contains(head)).collect();
    let heads = sheet.heads.iter().zip(&kept).filter(|(_, kept)| **kept).map(|(head, _)| *head);
    let mut shown = show::table(&heads.collect::<Vec<_>>());
    for row in &sheet.rows {
        let cells = row.iter().zip(&kept).filter(|(_, kept)| **kept);
        shown.add_row(cells.map(|(value, _)| match value {
            Value::Number(number) => show::right(match number.as_u64() {
                Some(number) => show::thousands(number),
                None => {
                    format!("-{}", show::thousands(number.as_i64().unwrap_or(0).unsigned_abs()))
                }
            }),
            Value::String(text) => Cell::new(text),
            Value::Null => Cell::new("-"),
            other => Cell::new(other.to_string()),
        }));
    }
    format!("{shown}\n{}", sheet.sum)
}

fn csv(sheet: &Sheet) -> String {
    let mut out = sheet.heads.join(",") + "\n";
    for row in &sheet.rows {
        let fields: Vec<String> = row.iter().map(field).collect();
        out += &fields.join(",");
        out.push('\n');
    }
    out
}

/// One field: quoted where it has to be, and never a formula to a spreadsheet.
fn field(value: &Value) -> String {
    let text = match value {
        Value::Null => return String::new(),
        Value::Number(number) => return number.to_string(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let guard = if text.starts_with(['=', '+', '-', '@', '\t', '\r']) { "'" } else { "" };
    if guard.is_empty() && !text.contains([',', '"', '\n', '\r']) {
        return text;
    }
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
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
    fn a_refill_costs_where_it_arrives_and_a_forward_earns_where_it_leaves() {
        let rows = vec![
            moved(MoveKind::Forward, ["1x1x1", "2x2x2"], [1_000_300, 1_000_000]),
            moved(MoveKind::Rebalance, ["2x2x2", "1x1x1"], [900_000, 900_060]),
        ];
        let sheet = profit(rows, 10);
        assert_eq!(sheet.rows.len(), 1);
        let row = &sheet.rows[0];
        assert_eq!(
            row[..6],
            [json!("2x2x2"), json!(1_000), json!(300), json!(900), json!(60), json!(240)]
        );
        assert_eq!((&row[6], sheet.sum.as_str()), (&json!(2), "net 240 msat\n"));
    }

    #[test]
    fn text_stays_text_in_a_spreadsheet() {
        assert_eq!(field(&json!("=1+1")), "\"'=1+1\"");
        assert_eq!(field(&json!("a \"b\", c")), "\"a \"\"b\"\", c\"");
        assert_eq!(field(&json!(-5)), "-5");
    }
}
