//! Stores the [`IdMap`], which records the ids that each of the node's channels has had.

use crate::history::rows::id;
use crate::history::{FeeHistory, HistoryError};
use debal_fees::ids::IdMap;
use rusqlite::types::Type;
use rusqlite::{Connection, Error, OptionalExtension, Row, Transaction, TransactionBehavior};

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
                store(&transaction, &ids)?;
            }
            transaction.commit()?;
            Ok(ids)
        }))
    }

    /// The channel ids with this block height that occur in the stored forwards.
    pub fn forwarding_ids_in(&self, block: u64) -> Result<Vec<u64>, HistoryError> {
        let sql = "SELECT channel_in FROM forwards WHERE channel_in BETWEEN ?1 AND ?2 UNION \
                   SELECT channel_out FROM forwards WHERE channel_out BETWEEN ?1 AND ?2";
        // A short channel id has the block height above its lowest 40 bits.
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

fn read(connection: &Connection) -> rusqlite::Result<IdMap> {
    let mut statement = connection.prepare_cached("SELECT map FROM channel_ids")?;
    let Some(text) = statement.query_row([], |row| row.get::<_, String>(0)).optional()? else {
        return Ok(IdMap::default());
    };
    serde_json::from_str(&text)
        .map_err(|error| Error::FromSqlConversionFailure(0, Type::Text, error.into()))
}

pub(super) fn store(connection: &Connection, ids: &IdMap) -> rusqlite::Result<()> {
    let text =
        serde_json::to_string(ids).map_err(|error| Error::ToSqlConversionFailure(error.into()))?;
    connection.execute("INSERT OR REPLACE INTO channel_ids VALUES (0, ?1)", [text]).map(drop)
}
