//! Records the driver's reports, and describes the cycles for the commands, the dashboard and the
//! history. No cycle depends on anything here.

mod balance_map;
mod bid_results;
mod findings;
mod group_record;
mod history;
mod log;
mod log_entry;
mod loops;
mod monitor;
mod observer;
mod plan_report;
mod privacy_report;
mod queries;
mod sentences;
mod shortages;
mod situation;
#[cfg(test)]
mod tests;
mod trust;
mod verdict;

pub(super) use group_record::SharedGroupRecord;
pub(super) use history::Books;
pub(super) use log_entry::Route;

use super::groups::NodeGroups;
use super::policy::CyclePolicy;
use crate::events::Feed;
use crate::liquidity::Context;
use debal_protocol::cycles::GroupId;
use debal_rebalance::group::Calibration;
use debal_rebalance::keeper::graph::GraphCache;
use debal_types::{ChannelId, NodeKey};
use log::Log;
use monitor::Monitor;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The source of every view of the cycles.
pub(crate) struct Status {
    groups: NodeGroups,
    policy: Arc<CyclePolicy>,
    graph: GraphCache,
    feed: Feed,
    records: Mutex<Records>,
    monitor: Monitor,
}

/// The driver's reports so far.
#[derive(Default)]
struct Records {
    log: Log,
    groups: BTreeMap<GroupId, SharedGroupRecord>,
    /// The name of each of our private channels that has been read, shared or not.
    known_names: BTreeMap<ChannelId, ChannelId>,
    calibration: Option<Calibration>,
}

impl Status {
    pub(super) fn new(context: &Context, policy: Arc<CyclePolicy>, log: Log) -> Self {
        Self {
            groups: policy.groups.clone(),
            policy,
            graph: context.node.graph.clone(),
            feed: context.feed.clone(),
            records: Mutex::new(Records { log, ..Records::default() }),
            monitor: Monitor::default(),
        }
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        // Every change under this lock is complete in itself.
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A group's record, which is empty if the driver has not begun to run that group.
    pub(super) fn group_record(&self, id: GroupId) -> SharedGroupRecord {
        self.records().groups.get(&id).cloned().unwrap_or_default()
    }

    /// The name of a present or former member, or of any node in the graph.
    pub(super) fn alias(&self, node: NodeKey) -> String {
        let group = self.groups.running().into_iter().find(|group| group.member(node).is_some());
        if group.is_none()
            && let Some(announced) = self.graph.alias_of(&node)
        {
            return sentences::name(&announced, &node.to_string());
        }
        self.records().log.name_of(group.as_ref().map(|group| &group.view), node)
    }
}
