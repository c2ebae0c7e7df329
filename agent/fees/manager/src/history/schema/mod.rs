//! The fee history's tables, as a chain of migrations.
//!
//! A released migration must never be edited; add another one instead.

#[cfg(test)]
mod tests;

use crate::migration::{Chain, Step};
use debal_fees::ids::{Funding, IdMap, ListedChannel};
use rusqlite::{Connection, Row};

pub(super) const CHAIN: Chain = Chain(&[
    Step::sql(include_str!("1.sql")),
    Step::sql(include_str!("2.sql")),
    Step::sql(include_str!("3.sql")),
    Step::sql(include_str!("4.sql")).then(|connection| {
        merge_id_tables(connection)?;
        connection.execute_batch(&totals_sql())
    }),
    Step::sql(include_str!("5.sql")),
]);

/// How a row of each table changes a channel's balance, as `(table, channel, amount)`. The last two
/// are SQL expressions, in which `ROW` stands for the row.
const CHANGES: [(&str, &str, &str); 5] = [
    ("daily", "ROW.channel", "ROW.in_msat - ROW.out_msat"),
    (
        "book_entries",
        "ROW.channel",
        "CASE ROW.kind WHEN 'rebalance' THEN ROW.amount_msat WHEN 'received' THEN ROW.amount_msat \
         ELSE -ROW.amount_msat - ROW.fee_msat END",
    ),
    (
        "book_entries",
        "ROW.source",
        "iif(ROW.kind = 'rebalance', -ROW.amount_msat - ROW.fee_msat, 0)",
    ),
    ("book_transfers", "ROW.channel", "ROW.change_msat + ROW.moved_msat"),
    ("book_transfers", "ROW.source", "-ROW.moved_msat"),
];

/// The SQL that fills `book_totals` with the sum of each channel's `CHANGES`, and creates the
/// triggers that keep it up to date.
fn totals_sql() -> String {
    let upsert = "ON CONFLICT DO UPDATE SET msat = msat + excluded.msat";
    let mut sql = String::new();
    for (number, (table, channel, amount)) in CHANGES.into_iter().enumerate() {
        let existing = format!("SELECT {channel}, {amount} FROM {table} WHERE TRUE");
        sql += &format!("INSERT INTO book_totals {} {upsert};", existing.replace("ROW", table));

        let add = |row: &str, sign: &str| {
            let values = format!("({channel}, {sign}({amount}))").replace("ROW", row);
            format!("INSERT INTO book_totals VALUES {values} {upsert};")
        };
        let (new, old) = (add("new", "+"), add("old", "-"));
        for (event, body) in
            [("INSERT", &new), ("DELETE", &old), ("UPDATE", &format!("{old}{new}"))]
        {
            sql += &format!(
                "CREATE TRIGGER book_totals_{number}_{event} AFTER {event} ON {table} \
                 BEGIN {body} END;"
            );
        }
    }
    sql
}

/// Release 0.1.2 kept channels' earlier ids in two tables, one for fees and one for the books. This
/// merges them into the `IdMap` in `channel_ids`, unless a map is already stored there, and drops
/// both tables.
fn merge_id_tables(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(
        "CREATE TABLE IF NOT EXISTS channel_fundings (channel, permanent_id, point, seen_s);
         CREATE TABLE IF NOT EXISTS book_aliases (alias, channel);",
    )?;
    let channel = |row: &Row<'_>, column: &str| row.get(column).map(i64::cast_unsigned);
    let visit = |sql: &str, visit: &mut dyn FnMut(&Row<'_>) -> rusqlite::Result<()>| {
        connection.prepare(sql)?.query_map([], visit)?.collect::<rusqlite::Result<()>>()
    };

    let mut ids = IdMap::default();
    visit("SELECT * FROM channel_fundings ORDER BY seen_s, channel", &mut |row| {
        let id = channel(row, "channel")?;
        let permanent_id: String = row.get("permanent_id")?;
        ids.add_funding(&permanent_id, Funding::of_channel(id, row.get("point")?));
        ids.observe(&[ListedChannel { id, permanent_id: Some(permanent_id), aliases: Vec::new() }]);
        Ok(())
    })?;
    visit("SELECT * FROM book_aliases ORDER BY alias", &mut |row| {
        ids.add_alias(channel(row, "alias")?, channel(row, "channel")?);
        Ok(())
    })?;

    if ids != IdMap::default() && !connection.prepare("SELECT 1 FROM channel_ids")?.exists([])? {
        super::channel_ids::store(connection, &ids)?;
    }
    connection.execute_batch("DROP TABLE channel_fundings; DROP TABLE book_aliases;")
}
