//! The stored [`IdMap`]. Its table is outside the schema's versions, so earlier releases ignore it.

use crate::history::rows::id;
use crate::history::{FeeHistory, HistoryError};
use debal_fees::ids::{Funding, IdMap, ListedChannel};
use rusqlite::types::Type;
use rusqlite::{Connection, Error, Row, Transaction, TransactionBehavior};

pub(crate) const TABLE: &str =
    "CREATE TABLE IF NOT EXISTS channel_ids (id INTEGER PRIMARY KEY, map TEXT NOT NULL)";

impl FeeHistory {
    /// The ids that the node's channels have had.
    pub fn channel_ids(&self) -> Result<IdMap, HistoryError> {
        self.wrap(read(&self.connection))
    }

    /// Changes the map in one transaction, and returns it.
    pub fn update_channel_ids(
        &self,
        change: impl FnOnce(&mut IdMap),
    ) -> Result<IdMap, HistoryError> {
        let begun = Transaction::new_unchecked(&self.connection, TransactionBehavior::Immediate);
        self.wrap(begun.and_then(|transaction| {
            let before = read(&transaction)?;
            let mut ids = before.clone();
            change(&mut ids);
            if ids != before {
                let text = serde_json::to_string(&ids)
                    .map_err(|error| Error::ToSqlConversionFailure(error.into()))?;
                transaction.execute("INSERT OR REPLACE INTO channel_ids VALUES (0, ?1)", [text])?;
            }
            transaction.commit()?;
            Ok(ids)
        }))
    }

    /// The ids of one block under which forwards are stored.
    pub fn forwarding_ids_in(&self, block: u64) -> Result<Vec<u64>, HistoryError> {
        let sql = "SELECT channel_in FROM forwards WHERE channel_in BETWEEN ?1 AND ?2 UNION \
                   SELECT channel_out FROM forwards WHERE channel_out BETWEEN ?1 AND ?2";
        let range = [id(block << 40), id(block << 40 | ((1 << 40) - 1))];
        let all = || {
            self.connection
                .prepare_cached(sql)?
                .query_map(range, |row| channel(row, "channel_in"))?
                .collect()
        };
        self.wrap(all())
    }
}

fn channel(row: &Row<'_>, column: &str) -> rusqlite::Result<u64> {
    row.get(column).map(i64::cast_unsigned)
}

pub(crate) fn has_table(connection: &Connection, table: &str) -> rusqlite::Result<bool> {
    connection.prepare_cached("SELECT 1 FROM sqlite_master WHERE name = ?1")?.exists([table])
}

/// Visits the rows of a table, if it exists.
pub(crate) fn visit(
    connection: &Connection,
    table: &str,
    order: &str,
    visit: impl FnMut(&Row<'_>) -> rusqlite::Result<()>,
) -> rusqlite::Result<()> {
    if !has_table(connection, table)? {
        return Ok(());
    }
    let sql = format!("SELECT * FROM {table} ORDER BY {order}");
    connection.prepare_cached(&sql)?.query_map([], visit)?.collect()
}

fn read(connection: &Connection) -> rusqlite::Result<IdMap> {
    let mut stored = None;
    visit(connection, "channel_ids", "id", |row| {
        stored = serde_json::from_str(&row.get::<_, String>("map")?)
            .map_err(|error| Error::FromSqlConversionFailure(1, Type::Text, error.into()))?;
        Ok(())
    })?;
    stored.map_or_else(|| read_old_tables(connection), Ok)
}

/// Release 0.1.2 had one table for fees and one for the books.
fn read_old_tables(connection: &Connection) -> rusqlite::Result<IdMap> {
    let mut ids = IdMap::default();
    visit(connection, "channel_fundings", "seen_s, channel", |row| {
        let id = channel(row, "channel")?;
        let permanent_id: String = row.get("permanent_id")?;
        ids.add_funding(&permanent_id, Funding::of_channel(id, row.get("point")?));
        ids.observe(&[ListedChannel { id, permanent_id: Some(permanent_id), aliases: Vec::new() }]);
        Ok(())
    })?;
    visit(connection, "book_aliases", "alias", |row| {
        ids.add_alias(channel(row, "alias")?, channel(row, "channel")?);
        Ok(())
    })?;
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_of_the_previous_release_become_one_map() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("fees.sqlite");
        let old = "DROP TABLE channel_ids;
            CREATE TABLE channel_fundings (channel, permanent_id, point, seen_s);
            INSERT INTO channel_fundings VALUES (2, 'a', 'y:0', 20), (1, 'a', 'x:0', 10);
            CREATE TABLE book_aliases (alias, channel);
            INSERT INTO book_aliases VALUES (900, 1);";
        FeeHistory::open(&path).unwrap().connection.execute_batch(old).unwrap();
        let ids = FeeHistory::borrow(&path, 0).unwrap().channel_ids().unwrap();
        assert_eq!(ids.splices()[&2][0].point, "x:0");
        FeeHistory::open(&path).unwrap().update_channel_ids(|ids| ids.add_alias(901, 2)).unwrap();
        let ids = FeeHistory::open_read_only(&path).unwrap().channel_ids().unwrap();
        assert_eq!([1, 900, 901].map(|id| ids.current(id)), [2; 3]);
    }
}
