//! The daemon's events, as typed values.

use super::{CycleReport, Daemon};
use crate::events::{AGENT_FAILED, Entry, Feed, FeedEvent, PASS_OVERDUE, TASK_FAILED};
use debal_types::NodeKey;
use std::time::{Duration, SystemTime};

/// Something that happened in the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The time of the event.
    pub time: SystemTime,
    /// The kind of the event.
    pub kind: EventKind,
    /// The details, for the operator.
    pub message: String,
    /// The cycle that has committed, rolled back or become stuck.
    pub cycle: Option<CycleReport>,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// The group has elected a leader.
    #[non_exhaustive]
    LeaderElected {
        /// The epoch that it leads.
        epoch: u64,
        /// The leader's node.
        leader: Option<NodeKey>,
    },
    /// An epoch has ended without a leader.
    #[non_exhaustive]
    EpochSkipped {
        /// The epoch without a leader.
        epoch: u64,
    },
    /// The group was created, joined or left, or its members have changed.
    GroupChanged,
    /// A cycle through this node has settled.
    CycleCommitted,
    /// This node has paid rebates.
    RebatePaid,
    /// This node has received rebates.
    RebateReceived,
    /// An automatic circular payment has settled.
    Rebalanced,
    /// An automatic rebalance moved nothing.
    RebalanceFailed,
    /// A rebalance waits for the budget.
    BudgetExhausted,
    /// The fee rules have changed a channel's policy.
    FeeChanged,
    /// The Lightning node does not respond.
    NodeUnavailable,
    /// Any other event; see [`Event::message`]. Later versions may give it a kind of its own.
    Other,
    /// One of the daemon's tasks has ended; see [`Daemon::failed`].
    TaskFailed,
    /// A pass of the liquidity manager has not ended in time.
    PassOverdue,
    /// A warning that the node can send or receive too little has begun, worsened or ended.
    /// [`super::Daemon::todo`] lists the current warnings.
    CapacityChanged,
    /// A cycle to which this node had consented has moved nothing, because a hop failed or another
    /// member refused. Its budget is released, and [`Event::message`] has the cause.
    CycleRolledBack,
    /// The HTLC of a cycle to which this node has consented is still pending. The cycle commits or
    /// rolls back later.
    CycleStuck,
}

impl Event {
    fn new(entry: Entry) -> Self {
        let (kind, message, cycle) = match entry.what {
            FeedEvent::LeaderElected { epoch, node, .. } => {
                let kind = EventKind::LeaderElected { epoch, leader: Some(node) };
                (kind, format!("Epoch {epoch} has a leader"), None)
            }
            FeedEvent::EpochSkipped { epoch } => {
                (EventKind::EpochSkipped { epoch }, format!("Epoch {epoch} had no leader"), None)
            }
            FeedEvent::Report { kind, text, cycle } => (EventKind::named(kind), text, cycle),
        };

        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(entry.at_unix_ms);
        Self { time, kind, message, cycle }
    }
}

impl EventKind {
    /// Converts an event's stable name, as `debal events` shows it, to its kind.
    fn named(name: &str) -> Self {
        match name {
            "group" => Self::GroupChanged,
            "cycle_committed" => Self::CycleCommitted,
            "cycle_failed" => Self::CycleRolledBack,
            "cycle_stuck" => Self::CycleStuck,
            "rebate_paid" => Self::RebatePaid,
            "rebate_received" => Self::RebateReceived,
            "refill" => Self::Rebalanced,
            "refill_failed" => Self::RebalanceFailed,
            "budget_spent" => Self::BudgetExhausted,
            "capacity_changed" => Self::CapacityChanged,
            "fee_changed" => Self::FeeChanged,
            "node_away" => Self::NodeUnavailable,
            AGENT_FAILED | TASK_FAILED => Self::TaskFailed,
            PASS_OVERDUE => Self::PassOverdue,
            _ => Self::Other,
        }
    }
}

/// A reader of the daemon's events. The daemon never waits for it: one that falls 65,536 events
/// behind loses the oldest.
pub struct Events {
    feed: Feed,
    cursor: u64,
}

impl Events {
    /// Waits for the next event; `None` after the daemon has stopped. It is cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        let page = self.feed.follow(self.cursor, 1).await;
        self.cursor = page.cursor;
        page.entries.into_iter().next().map(|(_, entry)| Event::new(entry))
    }
}

impl Daemon {
    /// The events since the daemon started.
    pub fn events(&self) -> Events {
        Events { feed: self.api.feed.clone(), cursor: 0 }
    }
}
