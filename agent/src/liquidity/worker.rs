//! The manager's thread: it connects to the node, then runs passes until it is stopped.

use super::fee_rules::FeeRules;
use super::inputs::Inputs;
use super::own_payments::OwnPayments;
use super::requests::RequestWatcher;
use super::rounds::Rounds;
use super::{RoundEnd, Shared, node_setup, outage, reload};
use crate::events::report;
use crate::node::Probe;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{FIRST_PAUSE, FeeNode, Listener, listen};
use debal_rebalance::engine::Payer;
use debal_rebalance::keeper::LiquidityManager;
use debal_rebalance::keeper::pass::OwnRecords;
use debal_rebalance::keeper::runner::{Event, PassState};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// Retry delay while the node does not respond.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The capacity of the queue of failed forwards. While it is full, the node's stream waits.
const FAILED_FORWARDS_QUEUE: usize = 10_000;

pub(super) async fn run(shared: &Shared, node: &dyn Payer, stopping: watch::Receiver<bool>) {
    let probe = shared.context.node.probe();
    tokio::select! {
        () = manage(shared, node, &probe, stopping) => {}
        () = outage::watch(shared, &probe) => {}
        () = node_setup::watch(shared) => {}
        () = reload::watch(shared) => {}
    }
}

async fn manage(
    shared: &Shared,
    node: &dyn Payer,
    probe: &Probe,
    mut stopping: watch::Receiver<bool>,
) {
    let Shared { context, config, approvals, .. } = shared;
    let fees = tokio::select! {
        fees = connect_fees(shared, probe) => fees,
        _ = stopping.wait_for(|stop| *stop) => return,
    };

    let (failures_tx, failures_rx) = mpsc::channel(FAILED_FORWARDS_QUEUE);
    let inputs = Inputs {
        fees: FeeRules::new(&*fees, Listener::new(failures_rx), shared),
        fee_reading: None,
        own_payments: OwnPayments::default(),
        own_records: OwnRecords::default(),
        shared,
        planned: BTreeSet::new(),
        started_ms: 0,
    };

    let mut last = PassState::default();
    last.graph = context.node.graph.clone();
    let history = FeeHistory::open_read_only(&context.store.directory.fee_history());
    if let Ok(Some(_)) = history.and_then(|history| history.state_stored_s()) {
        last.note_restart();
    }
    let keeper = LiquidityManager {
        approvals: Arc::clone(approvals),
        node,
        state: Some(context.store.directory.path().to_owned()),
        on_event: Box::new(|Event { kind, text }| report(&context.feed, kind, text)),
        // The graph is read in every sixth pass. Other nodes' fees change slowly, and a failed HTLC
        // corrects them.
        graph_s: config.keeping.every.as_secs().saturating_mul(6),
        last,
    };

    let mut rounds = Rounds::new(keeper, inputs, shared, stopping);
    let watcher = RequestWatcher::new(shared, node, &*fees);
    let follow_node = async {
        let poll = async {
            loop {
                tokio::time::sleep(RETRY_AFTER).await;
                fees.poll_sync_status().await;
            }
        };
        let (events_tx, events_rx) = mpsc::channel(FAILED_FORWARDS_QUEUE);
        let relay = watcher.relay(events_rx, failures_tx);
        tokio::join!(listen(&*fees, events_tx, FIRST_PAUSE), relay, poll, watcher.poll_failures());
        std::future::pending().await
    };
    tokio::select! {
        () = rounds.run(config.keeping.every, &watcher, probe) => {}
        () = follow_node => {}
        () = watcher.poll_lifted_limits() => {}
    }
}

/// Connects the fee client, and retries until the node responds.
async fn connect_fees(shared: &Shared, probe: &Probe) -> Box<dyn FeeNode> {
    shared.context.node.wait_for_baking().await;
    loop {
        let started = Instant::now();
        match shared.context.node.fees().await {
            Ok(node) => return shared.cycles.hide_own_forwards(node),
            Err(why) => {
                outage::pass_failed(shared, probe, &why).await;
                shared.last_round.send_replace(Some(RoundEnd { started, error: Some(why) }));
            }
        }
        shared.heartbeat.next_pass_in(RETRY_AFTER);
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
