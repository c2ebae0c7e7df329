//! The dashboard's requests: lists from the books, a channel's settings, a manual rebalance.

use super::history::{self, Result};
use super::{Extensions, channel_id};
use crate::clock;
use crate::config::{Changes, EditError};
use crate::error::{ApiError, no_node};
use crate::liquidity::LiquidityManager;
use crate::liquidity::manual::{Manual, Order};
use crate::store::DataDir;
use crate::store::reader::{HistoryReader, ON_CHAIN, ReadError, Selection, net_msat};
use debal_fees_history::{FailedForward, FeeHistory};
use debal_store::history::{MoveKind, MoveRow};
use debal_types::ChannelId;
use debal_web::{Activity, AdminAction};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;

/// Rows in one answer.
const ROWS_MAX: usize = 1_000;
const DAY_S: u64 = 86_400;

/// A request from the dashboard; `debal_web::Request` is the sending side.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum DashboardRequest {
    Activity { kind: Activity, channel: Option<String>, limit: usize },
    ChannelSettings { channel: String },
    SetChannelSettings { channel: String, changes: Changes },
    RunRebalance(Order),
    BalanceRing { ring: String, amount_sat: u64, max_fee_sat: u64 },
    Returns { days: u32 },
    GroupStatement { days: u32 },
    ChannelTimeline { channel: String, days: u32 },
    HeldBack {},
    Settings {},
    Administer { action: AdminAction, has_password: bool },
}

impl DashboardRequest {
    /// The request in a line, if it is one of these.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let mut object: serde_json::Map<String, Value> = serde_json::from_slice(line).ok()?;
        object.remove("id")?.as_u64()?;
        serde_json::from_value(Value::Object(object)).ok()
    }

    pub(super) async fn answer(self, directory: &Path, services: &Extensions) -> Result {
        let manual = services.manual.clone().ok_or_else(no_node);
        let admin = services.admin.clone().ok_or_else(no_node);
        match self {
            Self::Activity { kind, channel, limit } => {
                let channels = channel.as_deref().map(channel_id).transpose()?;
                let selection = Selection {
                    time_ms: 0..u64::MAX,
                    channels: channels.into_iter().collect(),
                    min_msat: 0,
                    limit: limit.min(ROWS_MAX),
                };
                let directory = directory.to_owned();
                history::blocking(move || activity(&directory, kind, &selection)).await
            }
            Self::ChannelSettings { channel } => settings(manual?, &channel, None).await,
            Self::SetChannelSettings { channel, changes } => {
                settings(manual?, &channel, Some(changes)).await
            }
            Self::RunRebalance(order) => Ok(json!(manual?.order(order).await?)),
            Self::BalanceRing { ring, amount_sat, max_fee_sat } => {
                admin?.balance_ring(&ring, amount_sat, max_fee_sat).await
            }
            Self::Returns { days } => history::returns(directory, days).await,
            Self::GroupStatement { days } => history::recent_group_statement(directory, days).await,
            Self::ChannelTimeline { channel, days } => {
                let id = channel_id(&channel)?;
                // The books end at the last pass, so a newer balance would shift the whole chart.
                let local_msat = admin?.manager.approvals().picture(|pass| {
                    let (own, _) = pass.channels.iter().find(|(own, _)| own.id == id.0)?;
                    Some(own.local_sat.saturating_mul(1_000))
                });
                let local_msat =
                    local_msat.flatten().ok_or_else(|| ApiError::unknown_channel(id))?;
                history::timeline(directory, id, local_msat, days).await
            }
            Self::HeldBack {} => Ok(held_back(&admin?.manager)),
            Self::Settings {} => history::blocking(move || admin?.settings()).await,
            Self::Administer { action, has_password } => admin?.answer(action, has_password).await,
        }
    }
}

/// The `why` of each channel that the last pass wanted to rebalance, and could not.
fn held_back(manager: &LiquidityManager) -> Value {
    let ids: Option<Vec<u64>> = manager.approvals().picture(|picture| {
        let wanted = picture.channels.iter().filter(|(_, verdict)| {
            verdict.wish.is_some()
                || ["payback", "budget"].iter().any(|limit| verdict.code.starts_with(limit))
        });
        wanted.map(|(channel, _)| channel.id).take(ROWS_MAX).collect()
    });
    let whys = ids.unwrap_or_default().into_iter().filter_map(|id| manager.explain(ChannelId(id)));
    json!({ "channels": whys.filter(|why| why.blocked_by != "none").collect::<Vec<_>>() })
}

fn activity_of(row: &MoveRow) -> Activity {
    match row.kind {
        MoveKind::Forward => Activity::Forwards,
        MoveKind::Cycle => Activity::Cycles,
        MoveKind::Rebalance if row.channel_out == ON_CHAIN => Activity::Swaps,
        MoveKind::Rebalance => Activity::Rebalances,
    }
}

fn activity(directory: &Path, kind: Activity, selection: &Selection) -> Result {
    if kind == Activity::FailedForwards {
        return failed_forwards(directory, selection);
    }
    let records = HistoryReader::open_with_manual(directory)?;
    let rows = match kind {
        Activity::Forwards => records.forwards(selection)?,
        _ => records.rebalances(selection, |row| activity_of(row) == kind)?,
    };
    let peers = records.peers();
    let alias = |channel: &String| peers.get(channel).map(|peer| &peer.alias);
    let shown = rows.iter().rev().map(|row| {
        json!({
            "at_unix_ms": row.done_ms,
            "channel_in": row.channel_in,
            "alias_in": alias(&row.channel_in),
            "channel_out": row.channel_out,
            "alias_out": alias(&row.channel_out),
            "amount_msat": if kind == Activity::Forwards { row.out_msat } else { row.in_msat },
            "net_msat": net_msat(row),
        })
    });
    Ok(json!({ "rows": shown.collect::<Vec<_>>() }))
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
    let is_selected = |forward: &&FailedForward| {
        let ends = [forward.channel_in, forward.channel_out];
        selection.channels.is_empty() || selection.channels.iter().any(|id| ends.contains(&id.0))
    };
    let shown = failed.iter().rev().filter(is_selected).take(selection.limit).map(|forward| {
        json!({
            "at_unix_ms": forward.timestamp_ns / 1_000_000,
            "channel_in": ChannelId(forward.channel_in).to_string(),
            "channel_out": ChannelId(forward.channel_out).to_string(),
            "amount_msat": forward.amount_msat,
            "net_msat": forward.offered_msat,
            "reason": forward.reason,
        })
    });
    Ok(json!({ "rows": shown.collect::<Vec<_>>() }))
}

/// A channel's settings, after `changes` if there are any.
pub(super) async fn settings(
    manual: Arc<Manual>,
    channel: &str,
    changes: Option<Changes>,
) -> Result {
    let id = channel_id(channel)?;
    let peer = manual.peer_of(id).ok_or_else(|| ApiError::unknown_channel(id))?;
    history::blocking(move || {
        if let Some(changes) = changes {
            manual.settings_file().write(id, &changes)?;
            tracing::info!(channel = %id, ?changes, "channel settings saved");
        }
        Ok(json!(manual.settings_file().read(id, peer)?))
    })
    .await
}

impl From<EditError> for ApiError {
    fn from(error: EditError) -> Self {
        let kind = if matches!(error, EditError::Write { .. }) { "failed" } else { "invalid" };
        Self::new(kind, error.to_string())
    }
}
