//! Writes the core's events, forwards and balances to the history.

use crate::clock;
use crate::metrics::outcome_name;
use crate::store::{HistoryWriter, Store};
use crate::supervisor::Supervisor;
use crate::v1::driver::DriverHandle;
use crate::v1::driver::feed::{Entry, Happening};
use crate::v1::names::refusal_name;
use debal_protocol::event::Event;
use debal_protocol::message::Outcome;
use debal_protocol::transfer::{Kind, Stage, Transfer};
use debal_protocol::{NodeId, TransferId};
use debal_store::history::{
    ChannelSampleRow, CycleRow, Direction, EpochRow, MoveKind, MoveRow, PaymentRow,
};
use tokio::task::JoinHandle;

const SAMPLE_EVERY_MS: u64 = 60_000;
/// The core has no event for a forward, so it is asked.
const FORWARDS_EVERY_MS: u64 = 2_000;

/// Starts the thread, which ends when the driver's feed is closed, and the task that prunes.
pub fn start(
    store: &Store,
    node: NodeId,
    driver: DriverHandle,
    keep_days: Option<u64>,
) -> JoinHandle<()> {
    let (mut sampled_ms, mut passed_ms) = (0, 0);
    let supervisor = Supervisor::reporting(driver.feed().clone());
    store.history.follow(&supervisor, driver.feed().clone(), async move |history, entries| {
        entries.iter().for_each(|(_, entry)| write(history, node, entry));
        let now_ms = clock::unix_ms();
        // A cycle is written at once: an agent that now leaves its network would never write it.
        let cycle_ended = entries.iter().any(|(_, entry)| {
            matches!(
                entry.what,
                Happening::Core(Event::CycleEnded { .. } | Event::CyclePassed { .. })
            )
        });
        if cycle_ended || now_ms.saturating_sub(passed_ms) >= FORWARDS_EVERY_MS {
            passed(history, &driver, passed_ms).await;
            passed_ms = now_ms;
        }
        if now_ms.saturating_sub(sampled_ms) >= SAMPLE_EVERY_MS {
            sampled_ms = now_ms;
            sample(history, &driver, now_ms).await;
        }
    });
    store.prune_daily(&supervisor, keep_days)
}

/// What went through this node and ended after `since_ms`: payments of others, and both sides of
/// everything that moved between two of its channels. Written twice, a row stays one row.
async fn passed(history: &HistoryWriter, driver: &DriverHandle, since_ms: u64) {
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
    history.insert_all(&forwards);
    history.insert_all(&moves);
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

async fn sample(history: &HistoryWriter, driver: &DriverHandle, at_ms: u64) {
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
    history.insert_all(&rows);
}

fn write(history: &HistoryWriter, node: NodeId, entry: &Entry) {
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
            None => history.insert_event(entry),
        },
        Happening::Agent { .. } => history.insert_event(entry),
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
