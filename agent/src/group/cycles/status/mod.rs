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
use crate::sync::lock;
use debal_crypto::Digest;
use debal_rebalance::group::Calibration;
use debal_rebalance::manager::graph::GraphCache;
use debal_types::{ChannelId, NodeKey};
use log::Log;
use monitor::Monitor;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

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
    groups: BTreeMap<Digest, SharedGroupRecord>,
    /// Maps our node's id for each of its private channels, shared or not, to the id under which a
    /// group would know that channel.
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
        lock(&self.records)
    }

    /// A group's record, which is empty if the driver has not begun to run that group.
    pub(super) fn group_record(&self, id: Digest) -> SharedGroupRecord {
        self.records().groups.get(&id).cloned().unwrap_or_default()
    }

    /// A node's name for display. If a non-member has the same alias as a member, such as a node
    /// that the member has replaced, the beginning of its key is added.
    pub(super) fn alias(&self, node: NodeKey) -> String {
        let groups = self.groups.running();
        if let Some(group) = groups.iter().find(|group| group.member(node).is_some()) {
            return sentences::member_name(Some(&group.view), node);
        }

        let key = node.to_string();
        let alias = self.graph.alias_of(&node).or_else(|| self.records().log.last_alias(&key));
        let members = groups.iter().flat_map(|group| &group.view.members);
        let taken = members.map(|member| member.alias.as_str());
        sentences::outsider_name(&alias.unwrap_or_default(), &key, taken)
    }
}
