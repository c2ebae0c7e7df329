//! The manager's thread: it connects to the node, then runs passes until it is stopped.

use super::fee_rules::FeeRules;
use super::own_payments::OwnPayments;
use super::pass::Passes;
use super::requests::RequestWatcher;
use super::rounds::Rounds;
use super::{RoundEnd, Shared, node_setup, outage, reload};
use crate::events::report;
use crate::node::Probe;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{FIRST_PAUSE, FeeNode, Listener, listen};
use debal_rebalance::engine::Payer;
use debal_rebalance::manager::LiquidityManager;
use debal_rebalance::manager::runner::{Event, PassState};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// Retry delay while the node does not respond.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The capacity of the queue of failed forwards. While it is full, the node's stream waits.
const FAILED_FORWARDS_QUEUE: usize = 10_000;
/// The graph is not read in every pass, because other nodes' fees change slowly, and a failed HTLC
/// corrects them.
const PASSES_PER_GRAPH_READ: u64 = 6;

pub(super) async fn run(shared: &Shared, node: &dyn Payer, stopping: watch::Receiver<bool>) {
    let probe = shared.context.node.probe();
    tokio::select! {
        () = manage(shared, node, &probe, stopping) => {}
        () = outage::watch(shared, &probe) => {}
        () = node_setup::watch(shared) => {}
        () = reload::watch(shared) => {}
    }
}

/// Runs the rounds until the agent stops, and follows the node's failed forwards meanwhile.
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
    let fee_rules = FeeRules::new(&*fees, Listener::new(failures_rx), shared);

    let mut pass_state = PassState::default();
    pass_state.graph = context.node.graph.clone();
    let history = FeeHistory::open_read_only(&context.store.directory.fee_history());
    // A stored state shows that the agent has run before, so this is a restart.
    if let Ok(Some(_)) = history.and_then(|history| history.state_stored_s()) {
        pass_state.note_restart();
    }

    let manager = LiquidityManager {
        approvals: Arc::clone(approvals),
        node,
        state: Some(context.store.directory.path().to_owned()),
        on_event: Box::new(|Event { kind, text }| report(&context.feed, kind, text)),
        graph_s: config.keeping.every.as_secs().saturating_mul(PASSES_PER_GRAPH_READ),
        last: pass_state,
    };

    let own_payments = OwnPayments::default();
    let passes = Passes { manager, fee_rules, own_payments, shared, planned: BTreeSet::new() };
    let mut rounds = Rounds::new(passes, shared, stopping);
    let watcher = RequestWatcher::new(shared, node, &*fees);

    let follow_node = async {
        let poll_sync_status = async {
            loop {
                tokio::time::sleep(RETRY_AFTER).await;
                fees.poll_sync_status().await;
            }
        };

        // Failed forwards go from the node through the watcher to the fee rules.
        let (events_tx, events_rx) = mpsc::channel(FAILED_FORWARDS_QUEUE);
        let relay = watcher.relay(events_rx, failures_tx);
        let cycles = shared.cycles.forwarded();
        let failures = listen(&*fees, &cycles, events_tx, FIRST_PAUSE);
        tokio::join!(failures, relay, poll_sync_status, watcher.poll_failures());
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
            Ok(node) => return node,
            Err(why) => {
                outage::pass_failed(shared, probe, &why).await;
                shared.last_round.send_replace(Some(RoundEnd { started, error: Some(why) }));
            }
        }
        shared.heartbeat.next_pass_in(RETRY_AFTER);
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
