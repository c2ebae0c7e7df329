//! One channel's balance, fee rate and sales (outgoing forwards) over time.

use super::{Books, DAY_MS, Result, at_ms};
use crate::store::history::{MoveKind, MoveRow};
use crate::store::reader::net_msat;
use debal_fees_manager::history::books::{Entry, EntryKind, Forwards};
use debal_types::ChannelId;
use serde::Serialize;
use std::ops::Range;

/// One interval of a channel's timeline, between an hour and a week long.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Step {
    at_unix_ms: u64,
    /// The balance at the step's end, calculated backwards from the current one.
    local_msat: u64,
    /// The rate at the step's end, or the mean of its forwards if no rate is on record.
    fee_ppm: Option<u64>,
    sold_msat: u64,
    earned_msat: u64,
    /// The node's own payments.
    sent_msat: u64,
    received_msat: u64,
    #[serde(skip)]
    inflow_msat: i128,
}

impl Step {
    fn add_sale(&mut self, out_msat: u64, fee_msat: i64) {
        self.sold_msat = self.sold_msat.saturating_add(out_msat);
        self.earned_msat = self.earned_msat.saturating_add_signed(fee_msat);
    }
}

/// Consecutive steps of equal length.
struct Timeline {
    steps: Vec<Step>,
    start_ms: u64,
    step_ms: u64,
}

impl Timeline {
    fn covering(start_ms: u64, last_ms: u64, step_ms: u64) -> Self {
        let first = start_ms / step_ms;
        let blank = |index| Step { at_unix_ms: index * step_ms, ..Step::default() };
        let steps = (first..=last_ms / step_ms).map(blank).collect();
        Self { steps, start_ms: first * step_ms, step_ms }
    }

    fn step_at(&mut self, at_ms: u64) -> Option<&mut Step> {
        self.steps.get_mut((at_ms.saturating_sub(self.start_ms) / self.step_ms) as usize)
    }

    /// Adds the forwards that are stored under `id`. Steps of whole days need only the daily sums.
    fn add_forwards(&mut self, forwards: Forwards<'_>, id: u64) -> Result<()> {
        if self.step_ms >= DAY_MS {
            for (day, sums) in forwards.daily_sums(id, self.start_ms / DAY_MS)? {
                let Some(step) = self.step_at(day * DAY_MS) else { continue };
                step.inflow_msat += i128::from(sums.in_msat) - i128::from(sums.out_msat);
                step.add_sale(sums.out_msat.unsigned_abs(), sums.fee_msat);
            }
            return Ok(());
        }

        Ok(forwards.visit_channel(id, &(self.start_ms..u64::MAX), &mut |forward| {
            let Some(step) = self.step_at(forward.at_ms()) else { return };
            if forward.channel_in == id {
                step.inflow_msat += i128::from(forward.in_msat);
            }
            if forward.channel_out == id {
                step.inflow_msat -= i128::from(forward.out_msat);
                step.add_sale(forward.out_msat.unsigned_abs(), forward.fee_msat);
            }
        })?)
    }

    fn add_move(&mut self, row: &MoveRow, channel: &str) {
        let Some(step) = self.step_at(row.done_ms) else { return };
        if row.channel_in == channel {
            step.inflow_msat += i128::from(row.in_msat);
        }
        if row.channel_out == channel {
            step.inflow_msat -= i128::from(row.out_msat);
            if row.kind == MoveKind::Forward {
                step.add_sale(row.out_msat, net_msat(row));
            }
        }
    }

    fn add_entry(&mut self, entry: &Entry, channel: u64) {
        let Some(step) = self.step_at(at_ms(entry)) else { return };
        let amount_msat = i128::from(entry.amount_msat);
        let paid_msat = amount_msat + i128::from(entry.fee_msat);

        match entry.kind {
            EntryKind::Received if entry.channel == channel => {
                step.inflow_msat += amount_msat;
                step.received_msat = step.received_msat.saturating_add(entry.amount_msat);
            }
            EntryKind::Sent if entry.channel == channel => {
                step.inflow_msat -= paid_msat;
                step.sent_msat = step.sent_msat.saturating_add(entry.amount_msat);
            }
            EntryKind::Rebalance => {
                if entry.channel == channel {
                    step.inflow_msat += amount_msat;
                }
                if entry.source == channel {
                    step.inflow_msat -= paid_msat;
                }
            }
            _ => {}
        }
    }
}

impl Books {
    /// The period of the last `days` days, shortened to the time for which both forwards and costs
    /// are on record.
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
        let mut timeline = Timeline::covering(start_ms, now_ms, step_ms);
        self.add_transfers(&mut timeline, channel)?;
        let mut steps = timeline.steps;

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

    fn add_transfers(&self, timeline: &mut Timeline, channel: ChannelId) -> Result<()> {
        if let Some(forwards) = self.reader.fee_history().map(Forwards) {
            for id in forwards.last_days()?.into_keys() {
                if self.reader.current_id(ChannelId(id)) == channel {
                    timeline.add_forwards(forwards, id)?;
                }
            }
        }

        let time_ms = timeline.start_ms..u64::MAX;
        let name = channel.to_string();
        self.reader.other_moves(&time_ms, &mut |row| timeline.add_move(&row, &name))?;
        for entry in self.other_entries(&time_ms)? {
            timeline.add_entry(&entry, channel.0);
        }
        Ok(())
    }
}
