//! `debal plan schedule`: orders a list of moves so that each is funded when it starts.

use std::io::Write;
use std::path::Path;

use crate::solver::document::Value;
use crate::solver::exact::Decimal;
use crate::solver::network::{InputError, Network, amount, present, read_network};
use crate::solver::schedule::{Funds, Move, Schedule, order};

use crate::fault::Fault;
use crate::solve::{edge_number, find_place};
use crate::{Output, read, show};

/// The keys that a file of moves may have. Only the first three are used. The others are allowed so
/// that a case of the test vectors can be read as it is.
const KEYS: [&str; 9] =
    ["nodes", "supply", "moves", "format", "name", "category", "source", "note", "expect"];
const MOVE_KEYS: [&str; 4] = ["id", "src", "dest", "amount"];

/// Orders the moves of a file.
pub fn schedule(file: &Path, json: bool, err: &mut dyn Write) -> Result<Output, Fault> {
    let document = read::single_case(file)?;
    let (schedule, ids) = order_moves(&document)?;
    let moves = document.get("moves").and_then(Value::as_list).unwrap_or_default();
    let mut keys = moves.iter().filter_map(Value::as_table).flatten().map(|(key, _)| key.as_str());
    if let Some(key) = keys.find(|key| !MOVE_KEYS.contains(key)) {
        let key: String = key.chars().take(40).collect();
        let _ = writeln!(
            err,
            "a move has only id, src, dest and amount; keys like {key:?} are ignored"
        );
    }

    if json {
        return Ok(Output::json(to_json(&schedule, &ids)));
    }

    let mut text = String::new();
    for (step, (id, after)) in ids.iter().zip(&schedule.after).enumerate() {
        let start = if after.is_empty() {
            "may start at once".to_owned()
        } else {
            format!("after step {}", show::step_numbers(after))
        };
        text += &format!("{:>4}  {id:<12} {start}\n", step + 1);
    }
    if schedule.deadlock {
        text += "deadlock: some moves can never be funded; do not execute this schedule\n";
    }
    Ok(Output::text(text))
}

/// Formats a schedule as `{"order":[..],"deadlock":bool,"after":[[..]]}`.
pub fn to_json(schedule: &Schedule, ids: &[String]) -> Value {
    let after = schedule
        .after
        .iter()
        .map(|list| Value::List(list.iter().map(Value::number).collect()))
        .collect();
    Value::table([
        ("order", Value::List(ids.iter().map(Value::text).collect())),
        ("deadlock", Value::Bool(schedule.deadlock)),
        ("after", Value::List(after)),
    ])
}

/// Schedules a document of the form `{nodes, supply, moves}`. Also returns the ids of the moves, in
/// the order of the schedule.
pub fn order_moves(document: &Value) -> Result<(Schedule, Vec<String>), InputError> {
    let entries = document.as_table().unwrap_or_default();
    if let Some((key, _)) = entries.iter().find(|(key, _)| !KEYS.contains(&key.as_str())) {
        let field = if key.is_empty() { "the empty key" } else { key };
        return Err(InputError::network(field, "unknown key in a list of moves"));
    }

    // Build a network without edges, only to resolve the names of places (the network's nodes).
    let without_edges = Value::table([
        ("nodes", document.get("nodes").cloned().unwrap_or(Value::Null)),
        ("edges", Value::List(Vec::new())),
        ("auto_intra", Value::Bool(false)),
    ]);
    let network = read_network(&without_edges)?.build()?;

    let mut funds = Vec::new();
    let supplies = present(document, "supply").map_or(Some(&[][..]), Value::as_table);
    let not_a_table = || InputError::network("supply", "expected a table of amounts by place");
    for (name, supply) in supplies.ok_or_else(not_a_table)? {
        let field = format!("supply.{name}");
        let place = find_place(&network, name, field.clone())?;
        funds.push(Funds { place, amount: amount(supply, &field)?, ready_sec: Decimal::ZERO });
    }

    let Some(entries) = document.get("moves").and_then(Value::as_list) else {
        return Err(InputError::network("moves", "expected a list"));
    };
    let moves = entries.iter().enumerate().map(|(index, entry)| read_move(entry, index, &network));
    let moves = moves.collect::<Result<Vec<Move>, _>>()?;

    let schedule = order(network.places().len(), |place| network.chain(place), &funds, &moves);
    let ids = schedule.order.iter().map(|&index| text(&entries[index], "id").to_owned()).collect();
    Ok((schedule, ids))
}

fn read_move(entry: &Value, index: usize, network: &Network) -> Result<Move, InputError> {
    let field = |key: &str| format!("moves[{index}].{key}");
    let Some(number) = edge_number(text(entry, "id")) else {
        return Err(InputError::network(field("id"), "expected an edge id such as e7"));
    };

    Ok(Move {
        number,
        src: find_place(network, text(entry, "src"), field("src"))?,
        dest: find_place(network, text(entry, "dest"), field("dest"))?,
        amount: amount(entry.get("amount").unwrap_or(&Value::Null), &field("amount"))?,
        time_sec: Decimal::ZERO,
    })
}

/// The string under `key`, or an empty one.
fn text<'a>(entry: &'a Value, key: &str) -> &'a str {
    entry.get(key).and_then(Value::as_text).unwrap_or_default()
}
