//! Events into SQLite, on a thread of its own, for operators to query.
//!
//! History may be lost: nothing may wait for it, and no decision may read it. What the feed
//! overwrote before it was written is counted.

use crate::api::render;
use crate::clock;
use crate::metrics::outcome_name;
use crate::records::{RecordsError, signed};
use crate::task;
use crate::v1::driver::DriverHandle;
use crate::v1::driver::feed::{Entry, Feed, Happening};
use crate::v1::names::refusal_name;
use debal_fees_history::FeeHistory;
use debal_protocol::event::Event;
use debal_protocol::message::Outcome;
use debal_protocol::transfer::{Kind, Stage, Transfer};
use debal_protocol::{NodeId, TransferId};
use debal_store::History;
use debal_store::history::{
    ChannelSampleRow, CycleRow, Direction, EpochRow, EventRow, HistoryError, MoveKind, MoveRow,
    PaymentRow,
};
use std::path::Path;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Name of the database in the data directory.
pub const FILE_NAME: &str = "history.sqlite";

const PAGE: usize = 512;
const SAMPLE_EVERY_MS: u64 = 60_000;
/// The core has no event for a forward, so it is asked.
const FORWARDS_EVERY_MS: u64 = 2_000;
const DAY_MS: u64 = 86_400_000;
const SAMPLES_KEPT_DAYS: u64 = 90;

/// Starts the thread. It ends when the driver's feed is closed.
///
/// # Errors
/// The database cannot be opened, or there is no thread.
pub fn start(directory: &Path, node: NodeId, driver: DriverHandle) -> Result<(), HistoryError> {
    spawn(directory, driver.feed().clone(), Some((node, driver)))
}

/// Starts the thread for an agent in no network, which works without a history too.
pub fn start_alone(directory: &Path, feed: &Feed) {
    if let Err(error) = spawn(directory, feed.clone(), None) {
        tracing::warn!(%error, "history is disabled");
    }
}

/// Starts the task that deletes old rows, now and once a day. The books are deleted only after
/// `keep_days`, which is `history.keep_days`.
pub(crate) fn prune_daily(directory: &Path, keep_days: Option<u64>) -> JoinHandle<()> {
    let directory = directory.to_owned();
    task::spawn(async move {
        loop {
            let directory = directory.clone();
            let work = move || prune(&directory, keep_days, clock::unix_ms());
            if let Ok(Err(error)) = task::spawn_blocking(work).await {
                tracing::warn!(%error, "failed to prune the history");
            }
            tokio::time::sleep(Duration::from_millis(DAY_MS)).await;
        }
    })
}

fn prune(directory: &Path, keep_days: Option<u64>, now_ms: u64) -> Result<(), RecordsError> {
    let before = |days: u64| now_ms.saturating_sub(days.saturating_mul(DAY_MS));
    let mut history = History::open(&directory.join(FILE_NAME))?;
    history.prune_table::<ChannelSampleRow>(before(SAMPLES_KEPT_DAYS))?;
    let Some(before_ms) = keep_days.map(before) else { return Ok(()) };
    history.prune(before_ms)?;
    let path = directory.join(crate::fees::FILE_NAME);
    // Without a schema it is being created, by a thread that must not be raced.
    if FeeHistory::open_read_only(&path).is_err() {
        return Ok(());
    }
    let forwards = FeeHistory::open(&path)?;
    let end_s = signed(before_ms / 1_000);
    // A day at a time, which bounds the transaction on a node with millions of forwards.
    while let Some(oldest_s) = forwards.oldest_forward_ns()?.map(|ns| ns / 1_000_000_000)
        && oldest_s < end_s
    {
        forwards.forget_forwards(end_s.min(oldest_s + signed(DAY_MS / 1_000)))?;
    }
    Ok(())
}

fn spawn(
    directory: &Path,
    feed: Feed,
    core: Option<(NodeId, DriverHandle)>,
) -> Result<(), HistoryError> {
    let path = directory.join(FILE_NAME);
    let history = History::open(&path)?;
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        match runtime {
            Ok(runtime) => runtime.block_on(follow(history, feed, core)),
            Err(error) => tracing::warn!(%error, "history is disabled"),
        }
    };
    let thread = std::thread::Builder::new().name("debal-history".to_owned()).spawn(work);
    thread.map(|_| ()).map_err(|source| HistoryError::Create { path, source })
}

async fn follow(mut history: History, feed: Feed, core: Option<(NodeId, DriverHandle)>) {
    let (mut cursor, mut lost, mut sampled_ms, mut passed_ms) = (0, 0u64, 0, 0);
    loop {
        let next = tokio::time::timeout(Duration::from_secs(1), feed.follow(cursor, PAGE)).await;
        let page = next.unwrap_or_else(|_| feed.read(cursor, PAGE));
        cursor = page.cursor;
        if page.missed > 0 {
            lost = lost.saturating_add(page.missed);
            tracing::warn!(
                missed = page.missed,
                lost,
                "the history writer fell behind and dropped events"
            );
        }
        for (_, entry) in &page.entries {
            let written = match &core {
                Some((node, _)) => write(&mut history, *node, entry),
                None => other(&mut history, entry),
            };
            if let Err(error) = written {
                lost = lost.saturating_add(1);
                tracing::warn!(%error, lost, "failed to write an event to the history");
            }
        }
        if page.closed {
            return;
        }
        let Some((_, driver)) = &core else { continue };
        let now_ms = clock::unix_ms();
        // A cycle is written at once: an agent that now leaves its network would never write it.
        let cycle_ended = page.entries.iter().any(|(_, entry)| {
            matches!(
                entry.what,
                Happening::Core(Event::CycleEnded { .. } | Event::CyclePassed { .. })
            )
        });
        if cycle_ended || now_ms.saturating_sub(passed_ms) >= FORWARDS_EVERY_MS {
            passed(&mut history, driver, passed_ms).await;
            passed_ms = now_ms;
        }
        if now_ms.saturating_sub(sampled_ms) >= SAMPLE_EVERY_MS {
            sampled_ms = now_ms;
            sample(&mut history, driver, now_ms).await;
        }
    }
}

/// What went through this node and ended after `since_ms`: payments of others, and both sides of
/// everything that moved between two of its channels. Written twice, a row stays one row.
async fn passed(history: &mut History, driver: &DriverHandle, since_ms: u64) {
    let read = move |node: &debal_protocol::Node, _| {
        let transfers = node.durable().transfers.iter();
        let rows = transfers
            .map(|(id, passed)| (forward(*id, passed, since_ms), moved(*id, passed, since_ms)));
        let (forwards, moves): (Vec<_>, Vec<_>) = rows.unzip();
        (forwards.into_iter().flatten().collect(), moves.into_iter().flatten().collect())
    };
    let Ok((forwards, moves)): Result<(Vec<PaymentRow>, Vec<MoveRow>), _> = driver.look(read).await
    else {
        return;
    };
    if let Err(error) = history.insert_all(&forwards).and_then(|()| history.insert_all(&moves)) {
        tracing::warn!(%error, "failed to write forwards to the history");
    }
}

fn moved(id: TransferId, transfer: &Transfer, since_ms: u64) -> Option<MoveRow> {
    let Stage::Done { outcome: Outcome::Committed, at_ms } = transfer.stage else { return None };
    let (Some(into), Some(out)) = (transfer.incoming, transfer.outgoing) else { return None };
    let kind = match transfer.kind {
        Kind::Cycle { .. } => MoveKind::Cycle,
        Kind::Payment if transfer.is_first() => MoveKind::Rebalance,
        Kind::Payment => MoveKind::Forward,
        Kind::Orphan => return None,
    };
    (at_ms >= since_ms).then(|| MoveRow {
        transfer_id: id.to_string(),
        kind,
        channel_in: into.channel.to_string(),
        in_msat: into.amount_msat.0,
        channel_out: out.channel.to_string(),
        out_msat: out.amount_msat.0,
        done_ms: at_ms,
    })
}

fn forward(id: TransferId, transfer: &Transfer, since_ms: u64) -> Option<PaymentRow> {
    let Stage::Done { outcome, at_ms } = transfer.stage else { return None };
    let (Some(into), Some(out)) = (transfer.incoming, transfer.outgoing) else { return None };
    let earned = into.amount_msat.minus_or_zero(out.amount_msat);
    let counts = at_ms >= since_ms && crate::fees::is_forward(transfer);
    counts.then(|| PaymentRow {
        payment_id: id.to_string(),
        direction: Direction::Forwarded,
        amount_msat: out.amount_msat.0,
        fee_msat: if outcome == Outcome::Committed { earned.0 } else { 0 },
        hops: u64::from(transfer.hop_count()),
        outcome: outcome_name(outcome).to_owned(),
        reason: None,
        started_ms: if transfer.began_ms > 0 { transfer.began_ms } else { at_ms },
        done_ms: Some(at_ms),
    })
}

async fn sample(history: &mut History, driver: &DriverHandle, at_ms: u64) {
    let Ok(status) = driver.look(|node, now| node.status(now)).await else { return };
    let rows: Vec<ChannelSampleRow> = status
        .channels
        .iter()
        .map(|channel| ChannelSampleRow {
            channel: channel.channel.to_string(),
            at_ms,
            local_msat: channel.local_msat.0,
            capacity_msat: channel.capacity_msat.0,
        })
        .collect();
    if let Err(error) = history.insert_all(&rows) {
        tracing::warn!(%error, "failed to write channel balances to the history");
    }
}

fn write(history: &mut History, node: NodeId, entry: &Entry) -> Result<(), HistoryError> {
    let at_ms = entry.at_unix_ms;
    match &entry.what {
        Happening::Core(Event::EpochCertified { epoch, leader, round, .. }) => {
            history.insert(&EpochRow {
                epoch: epoch.0,
                leader: Some(leader.to_string()),
                round: Some(u64::from(*round)),
                certified_ms: at_ms,
                outcome: "certified".to_owned(),
            })
        }
        Happening::Core(Event::EpochSkipped { epoch }) => history.insert(&EpochRow {
            epoch: epoch.0,
            leader: None,
            round: None,
            certified_ms: at_ms,
            outcome: "skipped".to_owned(),
        }),
        Happening::Core(Event::CycleEnded {
            cycle,
            epoch,
            outcome,
            hops,
            amount_msat,
            fee_msat,
            duration_ms,
        }) => history.insert(&CycleRow {
            cycle_id: cycle.to_string(),
            epoch: epoch.0,
            opener: node.to_string(),
            hops: u64::from(*hops),
            amount_msat: amount_msat.0,
            fee_msat: fee_msat.0,
            outcome: outcome_name(*outcome).to_owned(),
            reason: None,
            planned_ms: at_ms.saturating_sub(*duration_ms),
            done_ms: Some(at_ms),
        }),
        Happening::Core(event) => match payment(event, at_ms) {
            Some(row) => history.insert(&row),
            None => other(history, entry),
        },
        Happening::Agent { .. } => other(history, entry),
    }
}

fn payment(event: &Event, at_ms: u64) -> Option<PaymentRow> {
    match event {
        Event::PaymentEnded {
            transfer,
            outcome,
            amount_msat,
            fee_msat,
            hops,
            duration_ms,
            reason,
            hop: _,
        } => Some(PaymentRow {
            payment_id: transfer.to_string(),
            direction: Direction::Sent,
            amount_msat: amount_msat.0,
            fee_msat: fee_msat.0,
            hops: u64::from(*hops),
            outcome: outcome_name(*outcome).to_owned(),
            reason: reason.map(refusal_name),
            started_ms: at_ms.saturating_sub(*duration_ms),
            done_ms: Some(at_ms),
        }),
        Event::PaymentReceived { transfer, amount_msat, hops } => Some(PaymentRow {
            payment_id: transfer.to_string(),
            direction: Direction::Received,
            amount_msat: amount_msat.0,
            fee_msat: 0,
            hops: u64::from(*hops),
            outcome: "committed".to_owned(),
            reason: None,
            started_ms: at_ms,
            done_ms: Some(at_ms),
        }),
        _ => None,
    }
}

fn other(history: &mut History, entry: &Entry) -> Result<(), HistoryError> {
    let detail = match &entry.what {
        Happening::Core(event) => render::event(event),
        Happening::Agent { text, .. } => serde_json::json!({ "text": text }),
    };
    let kind = render::kind(&entry.what);
    history.insert(&EventRow { at_ms: entry.at_unix_ms, kind, detail })
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_history::ForwardRow;

    #[test]
    fn the_books_are_pruned_only_if_the_operator_sets_a_limit() {
        let directory = tempfile::tempdir().unwrap();
        let history = History::open(&directory.path().join(FILE_NAME)).unwrap();
        let mut fees = FeeHistory::open(&directory.path().join(crate::fees::FILE_NAME)).unwrap();
        for day in [1, 3, 400] {
            let (at_ms, channel) = (day * DAY_MS, "1x1x1".to_owned());
            let detail = serde_json::Value::Null;
            history.insert(&EventRow { at_ms, kind: "test".to_owned(), detail }).unwrap();
            let sample = ChannelSampleRow { channel, at_ms, local_msat: 1, capacity_msat: 2 };
            history.insert(&sample).unwrap();
            let forward = ForwardRow {
                timestamp_ns: signed(at_ms * 1_000_000),
                channel_in: 1,
                channel_out: 2,
                in_msat: 2,
                out_msat: 1,
                fee_msat: 1,
            };
            fees.add_forwards(&[forward]).unwrap();
        }
        let kept = |keep_days| {
            prune(directory.path(), keep_days, 401 * DAY_MS).unwrap();
            let (events, samples) =
                (history.count::<EventRow>(), history.count::<ChannelSampleRow>());
            (events.unwrap(), fees.forwards_since(0).unwrap().len(), samples.unwrap())
        };
        assert_eq!([None, Some(365)].map(kept), [(3, 3, 1), (1, 1, 1)]);
    }
}
