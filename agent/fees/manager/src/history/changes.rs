//! Stores runs, their decisions, and the changes of policies.
//!
//! A change is stored before it is sent, and is completed exactly once. A unique index allows at
//! most one pending change per channel.

use crate::history::rows::{POLICY, id, policy_values, read_policy};
use crate::history::{
    Change, ChangeId, ChangeState, Decided, FeeHistory, HistoryError, Origin, Policy, RunEnd, RunId,
};
use rusqlite::{OptionalExtension, Row, params, params_from_iter, types::Value};

/// The summary of a channel's last stored decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastDecision {
    /// The section that applied.
    pub section: Option<String>,
    /// The section's strategy.
    pub strategy: Option<String>,
    /// The start of the run, in Unix seconds.
    pub decided_s: i64,
}

/// A part of a channel's policy that has its own rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The fees, the HTLC limits and the time lock delta.
    Fees,
    /// The disabled flag.
    Status,
}

impl Part {
    /// The SQL condition for the changes that affect this part.
    fn sql_condition(self) -> String {
        match self {
            Self::Status => "old_disabled != new_disabled".to_owned(),
            Self::Fees => {
                let fields = POLICY.iter().filter(|name| **name != "disabled");
                let conditions: Vec<String> =
                    fields.map(|name| format!("old_{name} != new_{name}")).collect();
                format!("({})", conditions.join(" OR "))
            }
        }
    }
}

/// A change about to be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Intent<'a> {
    /// The run that makes the change; `None` outside a run.
    pub run: Option<RunId>,
    /// The channel.
    pub channel: u64,
    /// The source of the change.
    pub origin: Origin,
    /// The current time, in Unix seconds.
    pub at_s: i64,
    /// The reason, for the operator.
    pub reason: Option<&'a str>,
    /// The change that this one reverts.
    pub undoes: Option<ChangeId>,
    /// Digest of the rule file.
    pub rules_digest: &'a str,
    /// The current policy; `None` if the node's graph does not have the channel.
    pub old: Option<Policy>,
    /// The intended policy.
    pub new: Policy,
}

impl FeeHistory {
    /// The channels whose policy was changed outside DEBAL at least `times` since `since_s`.
    pub fn contested_channels(&self, since_s: i64, times: i64) -> Result<Vec<u64>, HistoryError> {
        let sql = "SELECT channel FROM changes INDEXED BY changes_confirmed \
                   WHERE state = 'confirmed' AND ended_s >= ?1 AND origin = 'foreign' \
                   GROUP BY channel HAVING count(*) >= ?2";
        self.query(sql, [since_s, times], |row| row.get(0).map(i64::cast_unsigned))
    }

    /// Begins a run of the rules.
    pub fn begin_run(
        &self,
        at_s: i64,
        rules_digest: &str,
        dry_run: bool,
    ) -> Result<RunId, HistoryError> {
        let sql = "INSERT INTO runs (began_s, rules_digest, dry_run) VALUES (?1, ?2, ?3)";
        self.wrap(self.connection.execute(sql, params![at_s, rules_digest, dry_run]))?;
        Ok(RunId(self.connection.last_insert_rowid()))
    }

    /// Ends a run.
    pub fn end_run(&self, run: RunId, at_s: i64, end: RunEnd) -> Result<(), HistoryError> {
        let sql = "UPDATE runs SET ended_s = ?2, outcome = ?3 WHERE run_id = ?1";
        self.wrap(self.connection.execute(sql, params![run.0, at_s, end.name()])).map(|_| ())
    }

    /// Stores the decisions of a run, in one transaction.
    pub fn store_decisions(
        &mut self,
        run: RunId,
        decisions: &[Decided],
    ) -> Result<(), HistoryError> {
        let sql = "INSERT INTO decisions VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
        let result = (|| {
            let transaction = self.connection.transaction()?;
            for decision in decisions {
                let Decided { channel, section, strategy, inputs_json, reason_json } = decision;
                let values =
                    params![run.0, id(*channel), section, strategy, inputs_json, reason_json];
                transaction.prepare_cached(sql)?.execute(values)?;
            }
            transaction.commit()
        })();
        self.wrap(result)
    }

    /// The latest stored decision for a channel.
    pub fn newest_decision(&self, channel: u64) -> Result<Option<Decided>, HistoryError> {
        let sql = "SELECT section, strategy, inputs_json, reason_json FROM decisions \
                   WHERE channel = ?1 ORDER BY run_id DESC LIMIT 1";
        let read = |row: &Row<'_>| {
            Ok(Decided {
                channel,
                section: row.get(0)?,
                strategy: row.get(1)?,
                inputs_json: row.get(2)?,
                reason_json: row.get(3)?,
            })
        };
        self.wrap(self.connection.query_row(sql, [id(channel)], read).optional())
    }

    /// The summary of the latest stored decision for a channel.
    pub fn last_decision(&self, channel: u64) -> Result<Option<LastDecision>, HistoryError> {
        let sql = "SELECT section, strategy, began_s FROM decisions JOIN runs USING (run_id) \
                   WHERE channel = ?1 ORDER BY run_id DESC LIMIT 1";
        let read = || {
            let mut statement = self.connection.prepare_cached(sql)?;
            let read = |row: &Row<'_>| {
                Ok(LastDecision {
                    section: row.get(0)?,
                    strategy: row.get(1)?,
                    decided_s: row.get(2)?,
                })
            };
            statement.query_row([id(channel)], read).optional()
        };
        self.wrap(read())
    }

    /// Stores a change. It is on disk when this returns, and only then may it be sent.
    ///
    /// # Errors
    /// [`HistoryError`]; also if another change of the channel is still open.
    pub fn decide(&self, intent: &Intent<'_>) -> Result<ChangeId, HistoryError> {
        self.insert(intent, ChangeState::Decided, None)
    }

    /// Records a change that was made outside DEBAL.
    pub fn record_foreign_change(
        &self,
        channel: u64,
        at_s: i64,
        policies: (Policy, Policy),
        rules_digest: &str,
    ) -> Result<ChangeId, HistoryError> {
        let (old, new) = policies;
        let intent = Intent {
            run: None,
            channel,
            origin: Origin::Foreign,
            at_s,
            reason: None,
            undoes: None,
            rules_digest,
            old: Some(old),
            new,
        };
        self.insert(&intent, ChangeState::Confirmed, Some(at_s))
    }

    /// Records that the node has applied an abandoned change after all, in place of `old`. It gets
    /// a row of its own, because other changes may have come between.
    pub(crate) fn record_late_change(
        &self,
        abandoned: &Change,
        old: Policy,
        at_s: i64,
    ) -> Result<ChangeId, HistoryError> {
        let sql = "SELECT run_id FROM changes WHERE change_id = ?1";
        let run =
            self.connection.query_row(sql, [abandoned.id.0], |row| row.get::<_, Option<_>>(0));
        let intent = Intent {
            run: self.wrap(run)?.map(RunId),
            channel: abandoned.channel,
            origin: abandoned.origin,
            at_s,
            reason: Some("the node applied it late"),
            undoes: abandoned.undoes,
            rules_digest: &abandoned.rules_digest,
            old: Some(old),
            new: abandoned.new,
        };
        self.insert(&intent, ChangeState::Confirmed, Some(at_s))
    }

    fn insert(
        &self,
        intent: &Intent<'_>,
        state: ChangeState,
        ended_s: Option<i64>,
    ) -> Result<ChangeId, HistoryError> {
        let columns = |side: &str| POLICY.map(|name| format!("{side}_{name}")).join(", ");
        // Ten columns of the change, and eight for each of its two policies.
        let placeholders = (1..=26).map(|index| format!("?{index}")).collect::<Vec<_>>().join(", ");
        let sql = format!(
            "INSERT INTO changes (run_id, channel, origin, state, decided_s, ended_s, reason, \
             undoes, rules_digest, has_old, {}, {}) VALUES ({placeholders})",
            columns("old"),
            columns("new")
        );

        let mut values: Vec<Value> = vec![
            intent.run.map(|run| run.0).into(),
            id(intent.channel).into(),
            intent.origin.name().to_owned().into(),
            state.name().to_owned().into(),
            intent.at_s.into(),
            ended_s.into(),
            intent.reason.map(str::to_owned).into(),
            intent.undoes.map(|undone| undone.0).into(),
            intent.rules_digest.to_owned().into(),
            intent.old.is_some().into(),
        ];

        // Without an old policy, its columns repeat the new one, and `has_old` is false.
        let old = intent.old.unwrap_or(intent.new);
        let policies = policy_values(&old).into_iter().chain(policy_values(&intent.new));
        values.extend(policies.map(Value::from));
        self.wrap(self.connection.execute(&sql, params_from_iter(values)))?;
        Ok(ChangeId(self.connection.last_insert_rowid()))
    }

    /// Marks a change as sent, directly before the request.
    ///
    /// # Errors
    /// [`HistoryError::NotOpen`] if it has ended.
    pub fn sent(&self, change: ChangeId) -> Result<(), HistoryError> {
        let sql = "UPDATE changes SET state = 'sent' \
                   WHERE change_id = ?1 AND state IN ('decided', 'sent')";
        let updated_rows = self.wrap(self.connection.execute(sql, [change.0]))?;
        self.expect_one_row(change, updated_rows)
    }

    /// Completes a change as confirmed, refused or abandoned.
    ///
    /// # Errors
    /// [`HistoryError::NotOpen`] if it had ended before.
    pub fn ended(
        &self,
        change: ChangeId,
        state: ChangeState,
        at_s: i64,
        reason: Option<&str>,
    ) -> Result<(), HistoryError> {
        let sql = "UPDATE changes SET state = ?2, ended_s = ?3, reason = coalesce(?4, reason) \
                   WHERE change_id = ?1 AND state IN ('decided', 'sent')";
        let values = params![change.0, state.name(), at_s, reason];
        let updated_rows = self.wrap(self.connection.execute(sql, values))?;
        self.expect_one_row(change, updated_rows)
    }

    /// Confirms a change, with the policy that the node actually applied.
    ///
    /// # Errors
    /// [`HistoryError::NotOpen`] if it had ended before.
    pub fn ended_as(
        &self,
        change: ChangeId,
        found: &Policy,
        at_s: i64,
        reason: Option<&str>,
    ) -> Result<(), HistoryError> {
        let columns: Vec<String> =
            (4..).zip(POLICY).map(|(index, name)| format!("new_{name} = ?{index}")).collect();
        let sql = format!(
            "UPDATE changes SET state = 'confirmed', ended_s = ?2, reason = coalesce(?3, reason), \
             {} WHERE change_id = ?1 AND state IN ('decided', 'sent')",
            columns.join(", ")
        );
        let mut values: Vec<Value> =
            vec![change.0.into(), at_s.into(), reason.map(str::to_owned).into()];
        values.extend(policy_values(found).map(Value::from));
        let updated_rows = self.wrap(self.connection.execute(&sql, params_from_iter(values)))?;
        self.expect_one_row(change, updated_rows)
    }

    pub(super) fn expect_one_row(
        &self,
        change: ChangeId,
        updated_rows: usize,
    ) -> Result<(), HistoryError> {
        match updated_rows {
            1 => Ok(()),
            _ => Err(HistoryError::NotOpen { path: self.path.clone(), id: change.0 }),
        }
    }

    /// The pending changes, whose result must be read from the node after a crash.
    pub fn open_changes(&self) -> Result<Vec<Change>, HistoryError> {
        let clause =
            "INDEXED BY changes_open WHERE state IN ('decided', 'sent') ORDER BY change_id";
        self.select(clause, params![])
    }

    /// A channel's confirmed changes, newest first.
    pub fn confirmed(&self, channel: u64, limit: u32) -> Result<Vec<Change>, HistoryError> {
        let clause = "WHERE channel = ?1 AND state = 'confirmed' ORDER BY change_id DESC LIMIT ?2";
        self.select(clause, params![id(channel), limit])
    }

    /// A channel's changes that were abandoned since a time, newest first.
    pub(crate) fn abandoned_since(
        &self,
        channel: u64,
        since_s: i64,
    ) -> Result<Vec<Change>, HistoryError> {
        let clause =
            "WHERE channel = ?1 AND state = 'abandoned' AND ended_s >= ?2 ORDER BY change_id DESC";
        self.select(clause, params![id(channel), since_s])
    }

    /// The changes confirmed since a time, newest first.
    pub fn confirmed_since(&self, since_s: i64, limit: u32) -> Result<Vec<Change>, HistoryError> {
        let clause = "WHERE state = 'confirmed' AND ended_s >= ?1 \
                      ORDER BY ended_s DESC, change_id DESC LIMIT ?2";
        self.select(clause, params![since_s, limit])
    }

    /// The changes that the node has refused since a time, the newest first.
    pub fn refused_since(&self, since_s: i64, limit: u32) -> Result<Vec<Change>, HistoryError> {
        let clause = "WHERE state = 'refused' AND ended_s >= ?1 \
                      ORDER BY ended_s DESC, change_id DESC LIMIT ?2";
        self.select(clause, params![since_s, limit])
    }

    /// The number of a channel's sent or confirmed changes since a time, from any origin, because
    /// peers limit all gossip alike.
    pub fn sent_since(&self, channel: u64, since_s: i64) -> Result<u32, HistoryError> {
        let sql = "SELECT count(*) FROM changes WHERE channel = ?1 AND decided_s >= ?2 \
                   AND state IN ('sent', 'confirmed')";
        let values = params![id(channel), since_s];
        self.wrap(self.connection.query_row(sql, values, |row| row.get(0)))
    }

    /// The latest confirmed change of this part of a channel's policy.
    pub fn last_change_of(&self, channel: u64, part: Part) -> Result<Option<Change>, HistoryError> {
        let clause = format!(
            "WHERE channel = ?1 AND state = 'confirmed' AND {} ORDER BY change_id DESC LIMIT 1",
            part.sql_condition()
        );
        Ok(self.select(&clause, params![id(channel)])?.pop())
    }

    /// Like [`Self::sent_since`], for one part of the policy.
    pub fn changes_since(
        &self,
        channel: u64,
        part: Part,
        since_s: i64,
    ) -> Result<u32, HistoryError> {
        let sql = format!(
            "SELECT count(*) FROM changes WHERE channel = ?1 AND decided_s >= ?2 \
             AND state IN ('sent', 'confirmed') AND {}",
            part.sql_condition()
        );
        let values = params![id(channel), since_s];
        self.wrap(self.connection.query_row(&sql, values, |row| row.get(0)))
    }

    /// Backdates the changes that are over ten minutes in the future, after a clock was wrong. They
    /// would otherwise delay their channels' next changes until that date.
    pub fn limit_change_times(&self, now_s: i64) -> Result<(), HistoryError> {
        self.limit_start_times(now_s)?;
        let sql = "UPDATE changes SET decided_s = min(decided_s, ?1), ended_s = min(ended_s, ?1) \
                   WHERE coalesce(ended_s, decided_s) > ?1 + 600";
        self.wrap(self.connection.execute(sql, [now_s])).map(drop)
    }

    /// The changes that `rollback --last-run` reverts. A change can be reverted only while it is
    /// its channel's latest, so these come from the latest run that still has such changes.
    pub fn last_run(&self) -> Result<Vec<Change>, HistoryError> {
        let newest = "state = 'confirmed' AND origin IN ('rules', 'learning') AND change_id = \
                      (SELECT max(change_id) FROM changes AS other WHERE state = 'confirmed' \
                       AND other.channel = changes.channel)";
        let clause = format!(
            "WHERE {newest} AND run_id = (SELECT max(run_id) FROM changes WHERE {newest}) \
             ORDER BY change_id"
        );
        self.select(&clause, params![])
    }

    /// Whether a change has been reverted, or is being reverted.
    pub fn is_undone(&self, change: ChangeId) -> Result<bool, HistoryError> {
        let sql = "SELECT count(*) FROM changes WHERE undoes = ?1 \
                   AND state IN ('decided', 'sent', 'confirmed')";
        let count: i64 = self.wrap(self.connection.query_row(sql, [change.0], |row| row.get(0)))?;
        Ok(count > 0)
    }

    /// The changes that an SQL clause selects. The clause follows `FROM changes`.
    fn select(
        &self,
        clause: &str,
        values: impl rusqlite::Params,
    ) -> Result<Vec<Change>, HistoryError> {
        let columns = |side: &str| POLICY.map(|name| format!("{side}_{name}")).join(", ");
        let sql = format!(
            "SELECT change_id, channel, origin, state, decided_s, ended_s, reason, undoes, \
             rules_digest, {}, {}, has_old FROM changes {clause}",
            columns("old"),
            columns("new")
        );
        self.query(&sql, values, read_change)
    }
}

/// Reads the columns in the order in which `FeeHistory::select` lists them.
fn read_change(row: &Row<'_>) -> rusqlite::Result<Change> {
    Ok(Change {
        id: ChangeId(row.get(0)?),
        channel: row.get::<_, i64>(1)?.cast_unsigned(),
        origin: row.get(2)?,
        state: row.get(3)?,
        decided_s: row.get(4)?,
        ended_s: row.get(5)?,
        reason: row.get(6)?,
        undoes: row.get::<_, Option<i64>>(7)?.map(ChangeId),
        rules_digest: row.get(8)?,
        old: row.get::<_, bool>(25)?.then_some(read_policy(row, 9)?),
        new: read_policy(row, 17)?,
    })
}
