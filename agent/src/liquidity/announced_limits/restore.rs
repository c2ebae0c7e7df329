//! Restores the operator's own limits on request, as the agent does when it stops.

use super::task::is_excluded;
use crate::liquidity::now_s;
use crate::node::NodeClient;
use crate::store::DataDir;
use debal_fees::announced::is_unmarked_step;
use debal_fees::state::Channel;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{Announcer, Treatment};
use debal_liquidity::Settings;
use debal_text::Failure;
use debal_types::ChannelId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A channel's limit, and the one that it returns to.
#[derive(Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) channel: u64,
    pub(crate) lowered_msat: u64,
    pub(crate) ceiling_msat: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Restored {
    pub(crate) rows: Vec<Row>,
    pub(crate) notes: Vec<String>,
    pub(crate) has_failed: bool,
}

/// One run of `debal limits --restore`.
pub(in crate::liquidity) struct Restoration<'a> {
    pub(in crate::liquidity) node: &'a NodeClient,
    pub(in crate::liquidity) settings: Settings,
    pub(in crate::liquidity) directory: DataDir,
    /// Whether to also raise limits that equal a step, but show no other sign that an agent set
    /// them: neither the few extra msat with which it marks a lowered limit, nor a stored record.
    pub(in crate::liquidity) includes_unrecorded: bool,
    /// If the agent is running, the limits that it has lowered itself are left to it.
    pub(in crate::liquidity) is_agent_running: bool,
}

impl Restoration<'_> {
    pub(in crate::liquidity) async fn run(mut self) -> Result<Restored, Failure> {
        let history = FeeHistory::open(&self.directory.fee_history()).map_err(Failure::failed)?;
        let ids = history.channel_ids().map_err(Failure::failed)?;
        self.settings.follow_channels(|id| ids.current(id));
        let mut announcer =
            Announcer::new(self.node.fees().await.map_err(Failure::failed)?, history);

        let records = self.directory.limit_records().map_err(Failure::failed)?;
        // A running agent's channels are skipped. The exception is a recorded ceiling that is
        // itself a step, which `includes_unrecorded` asks to raise.
        let kept_by_agent = records.filter(|record| {
            let is_reset = self.includes_unrecorded && is_unmarked_step(record.ceiling_msat);
            self.is_agent_running && record.is_in_use() && !is_reset
        });
        let kept_by_agent: BTreeSet<u64> = kept_by_agent.map(|record| record.channel).collect();

        let treatment = |channel: &Channel| {
            if kept_by_agent.contains(&channel.chan_id) {
                Treatment::Skip
            } else if self.includes_unrecorded && !is_excluded(&self.settings, channel) {
                Treatment::Reset
            } else {
                Treatment::Recover
            }
        };

        // The first update sends the changes, and the second checks that the node has them.
        let no_failures = BTreeSet::new();
        let now_s = now_s().cast_signed();
        let sent =
            announcer.update(treatment, &no_failures, now_s).await.map_err(Failure::failed)?;
        let read_back =
            announcer.update(treatment, &no_failures, now_s).await.map_err(Failure::failed)?;

        let rows = sent.iter().filter(|limit| limit.has_changed()).map(|limit| Row {
            channel: limit.graph_id(),
            lowered_msat: limit.previous_msat(),
            ceiling_msat: limit.announced_msat,
        });

        let mut notes = Vec::new();
        for limit in sent.iter().filter(|limit| limit.is_ceiling_assumed && limit.has_changed()) {
            let channel = ChannelId(limit.graph_id());
            notes.push(format!("{channel} had no record; if you had a lower limit, set it again"));
        }
        for limit in &read_back {
            let channel = ChannelId(limit.graph_id());
            notes
                .extend(limit.error.iter().map(|why| format!("{channel} was not restored: {why}")));
        }

        let has_failed = read_back.iter().any(|limit| limit.error.is_some());
        Ok(Restored { rows: rows.collect(), notes, has_failed })
    }
}
