//! What people look at beyond the node itself: the network around it, money, fee changes, and
//! whether a certificate holds.

use super::op::ApiError;
use super::ops::Service;
use crate::records::{Records, RecordsError};
use crate::v1::driver::feed::{Entry, Happening};
use crate::{clock, fees, spending, task};
use debal_fees_history::FeeHistory;
use debal_protocol::election::{VerifiedCertificate, verify_file};
use debal_protocol::event::Event;
use debal_protocol::summary::Summary;
use debal_protocol::{ChannelId, Epoch, NodeId};
use debal_rebalance::run::usual_state;
use debal_store::history::{MoveKind, MoveRow};
use debal_web::Moved;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const DAY_MS: u64 = 86_400_000;
/// Changes of fees in one answer.
const CHANGES_SHOWN: u32 = 200;
/// `debal_web::money` shows no more.
const MONEY_DAYS_MAX: u32 = 366;

pub(super) type Result<T = Value> = std::result::Result<T, ApiError>;

/// A verified certificate, for people to compare with what they trust.
#[must_use]
pub fn certificate(verified: &VerifiedCertificate) -> Value {
    json!({
        "valid": true,
        "network": verified.network.to_string(),
        "epoch": verified.epoch.0,
        "round": verified.round,
        "leader": verified.leader.to_string(),
        "weight": verified.weight,
        "total_weight": verified.total,
        "votes": verified.votes,
        "seed": verified.seed.to_string(),
        "roster": verified.roster_digest.to_string(),
        "crash_faults_only": verified.crash_faults_only,
    })
}

impl Service {
    /// Checks a certificate that this node keeps, as anybody can.
    pub(super) async fn verify(&self, epoch: Option<u64>) -> Result {
        let epoch = epoch.map(Epoch);
        let file = self.look(move |node, _| node.certificate_file(epoch)).await?;
        let file = file.ok_or_else(|| ApiError::new("not_found", "no certificate is available"))?;
        let verified = verify_file(file.as_bytes());
        verified.map(|it| certificate(&it)).map_err(|error| ApiError::invalid(error.to_string()))
    }

    /// Adds `path`, the nodes in order, to cycles that ended and that the core still remembers.
    pub(super) async fn add_paths(&self, entries: &[(u64, Entry)], events: &mut [Value]) {
        let ended = entries.iter().zip(events).filter_map(|((_, entry), shown)| match entry.what {
            Happening::Core(Event::CycleEnded { cycle, .. } | Event::CyclePassed { cycle, .. }) => {
                Some((cycle, shown))
            }
            _ => None,
        });
        let (cycles, shown): (Vec<_>, Vec<_>) = ended.unzip();
        if cycles.is_empty() {
            return;
        }
        let paths = self.look(move |node, _| {
            let path = |cycle| {
                let hops = node.durable().transfers.get(cycle)?.hops.iter();
                Some(hops.map(|hop| hop.payer.to_string()).collect::<Vec<_>>())
            };
            cycles.iter().map(path).collect::<Vec<_>>()
        });
        for (event, path) in shown.into_iter().zip(paths.await.unwrap_or_default()) {
            event["path"] = json!(path);
        }
    }

    /// Members and their channels, as they publish them.
    pub(super) async fn network(&self) -> Result {
        let summaries = self.look(|node, _| node.summaries()).await?;
        let mut nodes = BTreeSet::new();
        let mut channels = BTreeMap::new();
        let balances: Vec<Value> = summaries.iter().flat_map(balances).collect();
        for (node, summary) in summaries {
            nodes.insert(node);
            for channel in &summary.channels {
                nodes.insert(channel.peer);
                let ends = (node.min(channel.peer), node.max(channel.peer));
                channels.insert(channel.channel, ends);
            }
        }
        let nodes = nodes.iter().map(|node| json!({ "node": node.to_string() }));
        let channels = channels.iter().map(|(channel, (a, b))| {
            json!({ "channel": channel.to_string(), "a": a.to_string(), "b": b.to_string() })
        });
        let (nodes, channels): (Vec<_>, Vec<_>) = (nodes.collect(), channels.collect());
        Ok(json!({ "nodes": nodes, "channels": channels, "balances": balances }))
    }
}

/// The range in which a member says each of its balances lies, for payers.
fn balances((node, summary): &(NodeId, Summary)) -> impl Iterator<Item = Value> {
    summary.channels.iter().filter(|_| summary.bits > 0).map(|end| {
        let bucket = end.capacity_msat.0.checked_shr(summary.bits.into()).unwrap_or(0);
        let least = bucket.saturating_mul(end.ratio_bucket.into());
        json!({
            "channel": end.channel.to_string(),
            "from": node.to_string(),
            "to": end.peer.to_string(),
            "seq": summary.seq,
            "least_msat": least,
            "most_msat": least.saturating_add(bucket),
        })
    })
}

/// The books of the agent in `directory`.
pub(super) fn records(directory: &Path) -> Result<Records> {
    let records = Records::open(directory)?;
    if spending::own_nodes(directory).is_empty() {
        return Ok(records);
    }
    Ok(records.with_manual(spending::manual(Some(directory), &usual_state())))
}

/// What the last days earned and cost, by channel and by day.
pub(super) async fn money(directory: &Path, days: u32) -> Result {
    let directory = directory.to_owned();
    blocking(move || {
        let (now_ms, mut moves) = (clock::unix_ms(), Vec::new());
        let first_day = (now_ms / DAY_MS).saturating_sub(days.min(MONEY_DAYS_MAX).into());
        records(&directory)?.daily_totals(first_day, &mut |row| moves.push(moved(row)))?;
        Ok(debal_web::money(moves, days, now_ms))
    })
    .await
}

/// Changes of fees, the newest first; refused as unsupported where no fee rules run.
pub(super) async fn fee_changes(directory: &Path) -> Result {
    let path = directory.join(fees::FILE_NAME);
    if !path.exists() {
        return Err(ApiError::new("unsupported", "no fee rules are set (fees.rules)"));
    }
    blocking(move || {
        let mut changes = FeeHistory::open_read_only(&path)
            .and_then(|history| history.confirmed_since(0, CHANGES_SHOWN))
            .map_err(RecordsError::from)?;
        changes.sort_by_key(|change| std::cmp::Reverse(change.decided_s));
        let mut shown: Vec<Value> = changes.iter().map(|change| json!(change)).collect();
        for (value, change) in shown.iter_mut().zip(&changes) {
            value["channel"] = json!(ChannelId(change.channel).to_string());
        }
        Ok(json!({ "changes": shown }))
    })
    .await
}

/// Files and databases are read on a thread that may wait.
pub(super) async fn blocking(work: impl FnOnce() -> Result + Send + 'static) -> Result {
    let done = task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::new("failed", error.to_string()))?
}

impl From<RecordsError> for ApiError {
    fn from(error: RecordsError) -> Self {
        Self::new("failed", error.to_string())
    }
}

fn moved(row: MoveRow) -> Moved {
    Moved {
        at_ms: row.done_ms,
        forward: row.kind == MoveKind::Forward,
        channel_in: row.channel_in,
        in_msat: row.in_msat,
        channel_out: row.channel_out,
        out_msat: row.out_msat,
    }
}
