//! One channel's balance, fee rate and sales over time.

use super::{Books, DAY_MS, Result, at_ms};
use crate::store::reader::{Selection, net_msat};
use debal_fees_manager::history::books::EntryKind;
use debal_store::history::MoveKind;
use debal_types::ChannelId;
use serde::Serialize;
use std::ops::Range;

/// An hour, a day or a week of a channel.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Step {
    at_unix_ms: u64,
    /// At its end, worked out backwards from today's.
    local_msat: u64,
    /// The rate at its end. Before the agent first saw the channel, the mean of its forwards.
    fee_ppm: Option<u64>,
    sold_msat: u64,
    earned_msat: u64,
    /// The node's own payments.
    sent_msat: u64,
    received_msat: u64,
    #[serde(skip)]
    inflow_msat: i128,
}

impl Books {
    /// The last days, as far as both forwards and costs are on record.
    pub(crate) fn last_days(&self, days: u64, now_ms: u64) -> Result<Range<u64>> {
        let known_ms = super::forwards_unread_before_ms(&self.reader)?.unwrap_or(0);
        let start_ms = now_ms.saturating_sub(days.saturating_mul(DAY_MS)).max(known_ms.min(now_ms));
        Ok(self.covered(start_ms..u64::MAX).0)
    }

    /// The steps of the last days, for a channel that now holds `local_msat`.
    pub(crate) fn timeline(
        &self,
        channel: ChannelId,
        local_msat: u64,
        days: u64,
        now_ms: u64,
    ) -> Result<Vec<Step>> {
        let step_ms = match days {
            0..=1 => DAY_MS / 24,
            2..=7 => DAY_MS / 4,
            8..=90 => DAY_MS,
            _ => 7 * DAY_MS,
        };
        let row = self.channels.get(&channel.0);
        let opened_ms = row.and_then(|row| row.opened_s).unwrap_or(0).saturating_mul(1_000);
        let start_ms = self.last_days(days, now_ms)?.start.max(opened_ms.min(now_ms));
        let first = start_ms / step_ms;
        let blank = |index| Step { at_unix_ms: index * step_ms, ..Step::default() };
        let mut steps: Vec<Step> = (first..=now_ms / step_ms).map(blank).collect();
        self.add_transfers(channel, &mut steps, step_ms)?;

        let now_s = (now_ms / 1_000).cast_signed();
        let rates = self.reader.fee_history().map(|history| history.periods(channel.0, now_s));
        let rates = rates.transpose()?.unwrap_or_default();
        let capacity_msat = row.map_or(u64::MAX, |row| row.capacity_msat);
        let mut balance_msat = i128::from(local_msat);
        for step in steps.iter_mut().rev() {
            step.local_msat = u64::try_from(balance_msat).unwrap_or(0).min(capacity_msat);
            balance_msat -= step.inflow_msat;
            let end_s = ((step.at_unix_ms + step_ms) / 1_000).cast_signed();
            let in_force = rates.iter().rfind(|rate| rate.span.from_s < end_s);
            let mean_ppm = step.earned_msat.saturating_mul(1_000_000).checked_div(step.sold_msat);
            step.fee_ppm = in_force.map(|rate| rate.fee_ppm.into()).or(mean_ppm);
        }
        Ok(steps)
    }

    fn add_transfers(&self, channel: ChannelId, steps: &mut [Step], step_ms: u64) -> Result<()> {
        let start_ms = steps.first().map_or(0, |step| step.at_unix_ms);
        let index = |at_ms: u64| (at_ms.saturating_sub(start_ms) / step_ms) as usize;
        let time_ms = start_ms..u64::MAX;
        let entries = self.other_entries(&time_ms)?;
        let selection =
            Selection { time_ms, channels: vec![channel], min_msat: 0, limit: usize::MAX };
        let name = channel.to_string();
        let rebalances = self.reader.rebalances(&selection, |_| true)?;
        for row in self.reader.forwards(&selection)?.iter().chain(&rebalances) {
            let Some(step) = steps.get_mut(index(row.done_ms)) else { continue };
            if row.channel_in == name {
                step.inflow_msat += i128::from(row.in_msat);
            }
            if row.channel_out == name {
                step.inflow_msat -= i128::from(row.out_msat);
            }
            if row.channel_out == name && row.kind == MoveKind::Forward {
                step.sold_msat = step.sold_msat.saturating_add(row.out_msat);
                step.earned_msat = step.earned_msat.saturating_add_signed(net_msat(row));
            }
        }
        for entry in entries {
            let Some(step) = steps.get_mut(index(at_ms(&entry))) else { continue };
            let (into, out_of) = match entry.kind {
                EntryKind::Rebalance => (entry.channel, entry.source),
                EntryKind::Received => (entry.channel, 0),
                EntryKind::Sent => (0, entry.channel),
                _ => continue,
            };
            if entry.channel == channel.0 && entry.kind != EntryKind::Rebalance {
                let is_sent = entry.kind == EntryKind::Sent;
                let sum = if is_sent { &mut step.sent_msat } else { &mut step.received_msat };
                *sum = sum.saturating_add(entry.amount_msat);
            }
            if into == channel.0 {
                step.inflow_msat += i128::from(entry.amount_msat);
            }
            if out_of == channel.0 {
                step.inflow_msat -= i128::from(entry.amount_msat) + i128::from(entry.fee_msat);
            }
        }
        Ok(())
    }
}
