//! Applies, records and reverts the fee decisions of `debal-fees`.
//!
//! Start with [`FeeManager`]. It reads a node through [`FeeNode`], which lnd and Core Lightning
//! implement, has the rules decide, and sends the changes. [`Announcer`] does the same for
//! announced limits. [`history`] is the SQLite file of changes, forwards and books, and [`cli`] has
//! the commands `debal fees` and `debal charge-lnd`.
//!
//! Every change is stored before it is sent, and ends exactly once: confirmed, refused or
//! abandoned. A change whose response is lost is never sent again; the next reading of the node
//! resolves it.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod announcer;
mod apply;
mod approval;
mod behind;
mod ceilings;
pub mod cli;
mod cln;
mod cycles;
mod demand;
mod effects;
mod error;
mod failures;
pub mod history;
mod limits;
mod lineage;
mod lnd;
mod mend;
mod metrics;
pub mod migration;
mod missing_edges;
mod node;
mod outage;
mod pace;
mod pass;
mod past_changes;
mod policy;
mod recent;
mod recover;
mod rollback;
mod sections;
mod snapshot;
mod trials;
mod undo;

pub use announcer::{Announcer, ChannelLimit, Following, Treatment};
pub use apply::{Applied, ChannelRun, Outcome};
pub use approval::Proposal;
pub use cln::ClnNode;
pub use cln::fundings::fundings_in;
pub use cycles::{CycleRecords, Cycles};
pub use demand::learn_from_history;
pub use error::{ManagerError, NodeError};
pub use failures::{FIRST_PAUSE, FailureEvent, Listener, listen};
pub use limits::LimitRun;
pub use lnd::LndNode;
pub use metrics::{FeeMetrics, PassCounts};
pub use node::Settlements;
pub use node::{Failures, FeeNode, ForwardsCursor, Page, Target};
pub use pace::Pace;
pub use pass::{AutoRollback, Pass, Plan, Reading, RunOptions};
pub use policy::{Figure, changed, changed_figures, recorded, wanted};
pub use recent::RecentForwards;
pub use sections::{SectionEffect, SectionReport, section_reports};
pub use undo::{Candidate, Undone};
pub use undo::{NO_OLD_POLICY, hides_old_limit};

use crate::history::{FeeHistory, Part};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Tells a run that it is to end after the current channel.
pub type StopCheck = Arc<dyn Fn() -> bool + Send + Sync>;

/// Runs fee rules on one node, and records the changes in its history.
pub struct FeeManager<'a> {
    node: &'a dyn FeeNode,
    history: FeeHistory,
    pace: Pace,
    breaker: Option<debal_lightning::breaker::Breaker>,
    cycles: Cycles,
    stop: Option<StopCheck>,
    /// Whether the node's older forwards are read into a new history even if that is only a
    /// temporary copy. Learning and automatic rollback need them.
    looks_back: bool,
    /// The only changes that may be sent; `None` if no approval is required.
    approved: Option<Vec<Proposal>>,
    /// The notes for the operator that the next run reports.
    remarks: Vec<String>,
    /// The error for each funding transaction whose fee could not be read.
    unpriced: BTreeMap<String, String>,
    /// The smallest time lock delta that the node accepts, as of the last snapshot.
    min_time_lock_delta: i64,
    /// The largest HTLC that each channel can carry, as of the last snapshot.
    htlc_caps_msat: BTreeMap<u64, i64>,
    /// Each channel's reserve, as of the last snapshot.
    reserves_msat: BTreeMap<u64, u64>,
    /// The limits that an agent with another history has lowered, as of the last snapshot.
    unrecorded_limits: BTreeMap<u64, ceilings::UnrecordedLimit>,
    /// The channels that were missing from the node's graph at the last snapshot, possibly because
    /// they have closed. They are left alone until that is clear.
    awaited_closes: BTreeSet<u64>,
    recent: RecentForwards,
    lineage: lineage::Lineage,
}

impl std::fmt::Debug for FeeManager<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Manager").field("history", &self.history.path()).finish_non_exhaustive()
    }
}

impl<'a> FeeManager<'a> {
    /// Creates a manager that changes each channel no more often than `pace` allows.
    #[must_use]
    pub const fn new(
        node: &'a dyn FeeNode,
        history: FeeHistory,
        pace: Pace,
        cycles: Cycles,
    ) -> Self {
        Self {
            node,
            history,
            pace,
            breaker: None,
            cycles,
            stop: None,
            looks_back: false,
            approved: None,
            remarks: Vec::new(),
            unpriced: BTreeMap::new(),
            min_time_lock_delta: 0,
            htlc_caps_msat: BTreeMap::new(),
            reserves_msat: BTreeMap::new(),
            unrecorded_limits: BTreeMap::new(),
            awaited_closes: BTreeSet::new(),
            recent: RecentForwards::EMPTY,
            lineage: lineage::Lineage::EMPTY,
        }
    }

    /// Makes a run end after the current channel once `check` returns true.
    pub fn stop_when(&mut self, check: StopCheck) {
        self.stop = Some(check);
    }

    /// Whether a stop has been requested.
    pub fn is_stop_requested(&self) -> bool {
        self.stop.as_ref().is_some_and(|check| check())
    }

    /// The number of changes that the daily limit still allows, summed over the channels of a run.
    pub fn budget_left(&self, applied: &Applied, now_s: i64) -> Result<u64, ManagerError> {
        let since_s = now_s.saturating_sub(debal_fees::learn::DAY_S);
        let mut left = 0;
        for channel in &applied.channels {
            let sent = self.history.changes_since(channel.chan_id, Part::Fees, since_s)?;
            left += u64::from(self.pace.per_day.saturating_sub(sent));
        }
        Ok(left)
    }

    /// The cache of forwards, which a daemon passes on from one pass's manager to the next.
    pub const fn recent_forwards(&mut self) -> &mut RecentForwards {
        &mut self.recent
    }

    /// The history, for events outside of a run.
    pub(crate) const fn history_mut(&mut self) -> &mut FeeHistory {
        &mut self.history
    }

    /// The history.
    pub const fn history(&self) -> &FeeHistory {
        &self.history
    }
}

/// Converts an amount or a time for SQLite and the rules. Those of a real node are far below 2^63.
fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
