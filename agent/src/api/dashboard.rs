//! Answers the dashboard's requests for activity lists, held-back rebalances, and a channel's
//! timeline and settings.

use super::channel_id;
use super::history::{self, Result};
use crate::books::Books;
use crate::clock;
use crate::config::EditError;
use crate::error::ApiError;
use crate::liquidity::LiquidityService;
use crate::liquidity::manual::Manual;
use crate::store::DataDir;
use crate::store::history::{MoveKind, MoveRow};
use crate::store::reader::{ON_CHAIN, ReadError, Selection, net_msat};
use debal_fees_manager::history::books::{Entry, EntryKind};
use debal_fees_manager::history::{FailedForward, FeeHistory};
use debal_types::{ChannelId, DAY_S};
use debal_web::Activity;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;

const MAX_ROWS: usize = 1_000;
/// The id of a row that stands for a payment of another tool.
const OTHER_TOOL: &str = "other-tool";

/// The newest rows of a list, for one channel or for all.
pub(super) async fn newest_rows(
    directory: &Path,
    kind: Activity,
    channel: Option<&str>,
    limit: usize,
) -> Result {
    let selection = Selection {
        time_ms: 0..u64::MAX,
        channels: channel.map(channel_id).transpose()?.into_iter().collect(),
        min_msat: 0,
        limit: limit.min(MAX_ROWS),
    };
    let directory = directory.to_owned();
    history::blocking(move || activity(&directory, kind, &selection)).await
}

pub(super) async fn timeline(
    manager: &LiquidityService,
    directory: &Path,
    channel: &str,
    days: u32,
) -> Result {
    let id = channel_id(channel)?;

    let open = manager.approvals().current_channels(|own| own.id == id.0);
    let local_msat = open.first().map(|own| own.local_sat.saturating_mul(1_000));
    let local_msat = local_msat.ok_or_else(|| ApiError::unknown_channel(id))?;

    history::timeline(directory, id, local_msat, days).await
}

/// The explanation of each channel that the last pass wanted to rebalance, but could not.
pub(super) fn held_back(manager: &LiquidityService) -> Value {
    let ids: Option<Vec<u64>> = manager.approvals().last_pass(|pass| {
        let wanted = pass.channels.iter().filter(|(_, verdict)| {
            verdict.wanted.is_some()
                || ["payback", "budget"].iter().any(|limit| verdict.code.starts_with(limit))
        });
        wanted.map(|(channel, _)| channel.id).take(MAX_ROWS).collect()
    });
    let explanations =
        ids.unwrap_or_default().into_iter().filter_map(|id| manager.explain(ChannelId(id)));
    json!({ "channels": explanations.filter(|why| why.blocked_by != "none").collect::<Vec<_>>() })
}

fn activity_of(row: &MoveRow) -> Activity {
    match row.kind {
        MoveKind::Forward => Activity::Forwards,
        MoveKind::Cycle => Activity::Cycles,
        MoveKind::Rebalance if row.channel_out == ON_CHAIN => Activity::Swaps,
        MoveKind::Rebalance => Activity::Rebalances,
    }
}

/// Reads the selected rows of one activity list, newest first.
fn activity(directory: &Path, kind: Activity, selection: &Selection) -> Result {
    if kind == Activity::FailedForwards {
        return failed_forwards(directory, selection);
    }
    let books = Books::open(directory)?;
    let records = books.reader();
    let mut rows = match kind {
        Activity::Forwards => records.forwards(selection)?,
        _ => records.rebalances(selection, |row| activity_of(row) == kind)?,
    };

    // Merge in other tools' rebalances, and keep the newest rows up to the limit.
    if kind == Activity::Rebalances {
        let is_full = rows.len() >= selection.limit;
        // If the list is full, nothing older than its oldest row can enter it.
        let since_ms = rows.first().filter(|_| is_full).map_or(0, |oldest| oldest.done_ms);
        rows.extend(other_tools_rebalances(&books, selection, since_ms)?);
        rows.sort_by_key(|row| row.done_ms);
        rows.drain(..rows.len().saturating_sub(selection.limit));
    }

    let peers = records.peers();
    let alias = |channel: &String| peers.get(channel).map(|peer| &peer.alias);
    let json_rows = rows.iter().rev().map(|row| {
        json!({
            "at_unix_ms": row.done_ms,
            "channel_in": row.channel_in,
            "alias_in": alias(&row.channel_in),
            "channel_out": row.channel_out,
            "alias_out": alias(&row.channel_out),
            "amount_msat": if kind == Activity::Forwards { row.out_msat } else { row.in_msat },
            "net_msat": net_msat(row),
            "by_other_tool": row.transfer_id == OTHER_TOOL,
        })
    });
    Ok(json!({ "rows": json_rows.collect::<Vec<_>>() }))
}

/// The circular payments that the books count as costs, although DEBAL has not made them.
fn other_tools_rebalances(
    books: &Books,
    selection: &Selection,
    since_ms: u64,
) -> Result<Vec<MoveRow>> {
    let is_selected = |entry: &Entry| {
        entry.kind == EntryKind::Rebalance && selection.includes([entry.source, entry.channel])
    };
    let row = |entry: Entry| MoveRow {
        transfer_id: OTHER_TOOL.to_owned(),
        kind: MoveKind::Rebalance,
        channel_in: ChannelId(entry.channel).to_string(),
        in_msat: entry.amount_msat,
        channel_out: ChannelId(entry.source).to_string(),
        out_msat: entry.amount_msat.saturating_add_signed(entry.fee_msat),
        done_ms: entry.at_s.saturating_mul(1_000),
    };
    let entries = books.other_entries(&(since_ms..u64::MAX))?;
    Ok(entries.into_iter().filter(is_selected).map(row).collect())
}

/// The last day's forwards that failed on our own channels, with the fees that they offered.
fn failed_forwards(directory: &Path, selection: &Selection) -> Result {
    let path = DataDir::new(directory).fee_history();
    if !path.exists() {
        return Ok(json!({ "rows": [] }));
    }

    let since_s = (clock::unix_ms() / 1_000).saturating_sub(DAY_S).cast_signed();
    let history = FeeHistory::open_read_only(&path).map_err(ReadError::from)?;
    let failed = history.failed_since(since_s).map_err(ReadError::from)?;

    let is_selected =
        |forward: &&FailedForward| selection.includes([forward.channel_in, forward.channel_out]);
    let json_rows = failed.iter().rev().filter(is_selected).take(selection.limit).map(|forward| {
        json!({
            "at_unix_ms": forward.timestamp_ns / 1_000_000,
            "channel_in": ChannelId(forward.channel_in).to_string(),
            "channel_out": ChannelId(forward.channel_out).to_string(),
            "amount_msat": forward.amount_msat,
            "net_msat": forward.offered_msat,
            "reason": forward.reason,
        })
    });
    Ok(json!({ "rows": json_rows.collect::<Vec<_>>() }))
}

pub(super) async fn settings(manual: Arc<Manual>, channel: &str) -> Result {
    let id = channel_id(channel)?;
    let peer = manual.peer_of(id).ok_or_else(|| ApiError::unknown_channel(id))?;
    history::blocking(move || Ok(json!(manual.settings_file().read(id, peer)?))).await
}

impl From<EditError> for ApiError {
    fn from(error: EditError) -> Self {
        match &error {
            EditError::Write { .. } => Self::failed(error),
            EditError::Value { key, expected, found } => {
                Self::invalid(format!("it must be {expected}, found {found}")).in_field(key)
            }
            EditError::Overridden { key, .. } => Self::invalid(&error).in_field(key),
            _ => Self::invalid(error),
        }
    }
}
