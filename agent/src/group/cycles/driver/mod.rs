//! Gives the state machines their inputs, and executes their actions and effects.
//!
//! The driver has a thread of its own, because consent cannot wait for a route search. One
//! `Service` handles all that concerns money, and a `GroupService` runs each group's `Participant`.
//! `actions` handles a cycle's steps from the summary to the accepted plan, and `effects` those
//! from the consent to the end of the payment. `reports` passes all steps on to the status.

mod actions;
mod effects;
mod group_service;
mod interceptor;
mod journal;
mod link_events;
mod node;
mod node_calls;
mod outbox;
mod planning;
mod private;
mod rebate_channels;
mod refusals;
mod reports;
mod service;
mod spans;

pub use interceptor::intercept_messages;
pub(super) use journal::CycleJournal;
pub(super) use reports::Reports;

use super::policy::CyclePolicy;
use crate::config::ConfigError;
use crate::liquidity::Context;
use crate::supervisor::Task;
use debal_protocol::cycles::Input;
use debal_rebalance::engine::node::PublicGraph;
use rebate_channels::RebateChannels;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot, watch};

enum Command {
    /// The liquidity manager has made new offers. The graph is present if it has been read again.
    Pass(Option<PublicGraph>),
    /// An operator's input for the member. The sender is notified once it has been journaled.
    Operator(Input, oneshot::Sender<()>),
}

/// A handle by which other threads reach the driver's thread.
pub(super) struct Driver {
    commands: mpsc::Sender<Command>,
    ended: watch::Receiver<bool>,
}

impl Driver {
    pub(super) fn start(
        Context { node, store, feed, supervisor, .. }: &Context,
        policy: Arc<CyclePolicy>,
        reports: Reports,
        journal: CycleJournal,
    ) -> Result<Self, ConfigError> {
        let parts = service::Parts {
            policy,
            reports,
            payer: node.payer()?,
            node: node.clone(),
            directory: store.directory.path().to_owned(),
            journal,
            rebate_channels: RebateChannels::open(store.directory.rebate_channels()),
            feed: feed.clone(),
            supervisor: supervisor.clone(),
        };

        let (commands, received) = mpsc::channel(8);
        let (ending, ended) = watch::channel(false);
        let work = async move || {
            service::run(parts, received).await;
            ending.send_replace(true);
        };
        supervisor.spawn_thread(Task::Cycles, work).map_err(ConfigError::invalid)?;
        Ok(Self { commands, ended })
    }

    /// Wakes the driver for the manager's new offers, with the graph if the pass has read it anew.
    pub(super) fn notify_pass(&self, graph: Option<PublicGraph>) {
        // The service drains this queue at once unless it has ended.
        let _ = self.commands.try_send(Command::Pass(graph));
    }

    /// Gives the member an operator's input, and waits until it has been journaled.
    pub(super) async fn order(&self, input: Input) {
        let (done, waited) = oneshot::channel();
        if self.commands.send(Command::Operator(input, done)).await.is_ok() {
            // A service that has ended says so in its status.
            let _ = waited.await;
        }
    }

    pub(super) async fn stopped(&self) {
        // An error also means that the thread has ended.
        let _ = self.ended.clone().wait_for(|ended| *ended).await.is_ok();
    }
}
