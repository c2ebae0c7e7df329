//! The capital of each channel, its yield, and the payback of its rebalances: how much of the
//! liquidity that they bought has been sold, and for which fees.
//!
//! Capital is the local balance. Nodes keep no history of it, so it is calculated backwards from
//! the last known balance, through every forward and payment since.

use super::payback::{Buyer, Inventory, Paybacks, Purchase};
use super::{Books, DAY_MS, Result, at_ms, channel_id};
use crate::store::history::{MoveKind, MoveRow};
use debal_fees::ids::IdMap;
use debal_fees_manager::history::HistoryError;
use debal_fees_manager::history::books::{ChannelRow, Entry, EntryKind, Flow, Forwards};
use std::collections::BTreeMap;
use std::ops::Range;

const YEAR_MS: u64 = 365 * DAY_MS;
const NS_PER_MS: u64 = 1_000_000;

/// The integral of a balance over a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Capital {
    msat_ms: u128,
    length_ms: u64,
}

impl Capital {
    pub(crate) fn mean_msat(&self) -> Option<u64> {
        self.msat_ms.checked_div(self.length_ms.into())?.try_into().ok()
    }

    /// The annual return in ppm; `None` for less than a day, or without a balance.
    pub(crate) fn yield_ppm(&self, earned_msat: i64) -> Option<i64> {
        let scaled = i128::from(earned_msat).checked_mul(i128::from(YEAR_MS) * 1_000_000)?;
        let ppm = scaled.checked_div(self.msat_ms.try_into().ok()?)?;
        ppm.try_into().ok().filter(|_| self.length_ms >= DAY_MS)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ChannelReturn {
    pub(crate) capital: Capital,
    pub(crate) outgoing_fees_msat: i64,
    /// The fees of its incoming forwards, which other channels have charged.
    pub(crate) incoming_fees_msat: i64,
    /// The number of forwards, in both directions.
    pub(crate) forwards: u64,
    /// The number of rebalances, in both directions.
    pub(crate) rebalances: u64,
    /// HTLCs of the operator's own payments.
    pub(crate) payments_sent: u64,
    pub(crate) payments_received: u64,
    pub(crate) received_msat: u64,
    pub(crate) paybacks: Paybacks,
}

impl ChannelReturn {
    /// A forward needs both its channels, so each is credited with its fee.
    pub(crate) const fn credited_msat(&self) -> i64 {
        self.outgoing_fees_msat.saturating_add(self.incoming_fees_msat)
    }

    pub(crate) fn yield_ppm(&self) -> Option<i64> {
        self.capital.yield_ppm(self.credited_msat())
    }

    /// The yield of several channels together. As for one channel, a fee is credited to both
    /// channels of its forward.
    pub(super) fn mean_yield_ppm(channels: &[Self]) -> Option<i64> {
        let capital = Capital {
            msat_ms: channels.iter().map(|channel| channel.capital.msat_ms).sum(),
            length_ms: channels.iter().map(|channel| channel.capital.length_ms).max()?,
        };
        capital.yield_ppm(channels.iter().map(Self::credited_msat).fold(0, i64::saturating_add))
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Returns {
    /// The start of the period. It is later than requested if `history.keep_days` has deleted the
    /// earlier forwards.
    pub(crate) start_ms: u64,
    pub(crate) channels: BTreeMap<u64, ChannelReturn>,
    /// The capital of all channels together.
    pub(crate) capital: Capital,
    /// The fees of all forwards, each counted once.
    pub(crate) fees_msat: i64,
    pub(crate) paybacks: Paybacks,
}

/// The running totals of one channel while the records are read.
#[derive(Default)]
struct Tally {
    /// The part of the period in which the channel was open.
    life_ms: Range<u64>,
    /// The sum of all inflows, each multiplied by the milliseconds of `life_ms` that precede it.
    /// `finish` uses it to calculate the balance's integral backwards.
    inflow_msat_ms: i128,
    /// The inflow since the end of the period.
    later_inflow_msat: i128,
    /// The amount spliced out, by which an earlier balance may exceed the last capacity.
    spliced_out_msat: u64,
    /// The ids under which the channel's forwards of the period are stored.
    stored_ids: Vec<u64>,
    inventory: Inventory,
    result: ChannelReturn,
}

impl Tally {
    fn new(row: &ChannelRow, period: &Range<u64>, now_ms: u64) -> Self {
        let ms = |at_s: u64| at_s.saturating_mul(1_000);
        let start = row.opened_s.map_or(0, ms).max(period.start);
        let end = row.closed_s.map_or(now_ms, ms).min(period.end).min(now_ms);
        Self { life_ms: start..end.max(start), ..Self::default() }
    }

    /// Moves the balance at `at_ms`; `inflow_msat` is negative for an outflow.
    fn add_inflow(&mut self, at_ms: u64, inflow_msat: i128, period: &Range<u64>) {
        let Range { start, end } = self.life_ms;
        let before_ms = i128::from(at_ms.clamp(start, end) - start);
        self.inflow_msat_ms =
            self.inflow_msat_ms.saturating_add(inflow_msat.saturating_mul(before_ms));
        if at_ms >= period.end {
            self.later_inflow_msat += inflow_msat;
        }
    }

    /// Counts the forwards that are stored under `id`, without moving the balance.
    fn count_forwards(&mut self, id: u64, flow: &Flow) {
        let ChannelReturn { forwards, incoming_fees_msat, outgoing_fees_msat, .. } =
            &mut self.result;
        *forwards += flow.forwards;
        *incoming_fees_msat = incoming_fees_msat.saturating_add_unsigned(flow.incoming_fees_msat);
        *outgoing_fees_msat = outgoing_fees_msat.saturating_add_unsigned(flow.outgoing_fees_msat);

        if !self.stored_ids.contains(&id) {
            self.stored_ids.push(id);
        }
    }

    /// Moves the balance by `flow`, the sum of the forwards in `time_ms` under `id`. The times of
    /// opening and closing are estimates, so a few forwards may lie outside the channel's life.
    /// They are treated as if they had happened at the opening or the close.
    fn add_flow(
        &mut self,
        forwards: Forwards<'_>,
        id: u64,
        flow: &Flow,
        time_ms: &Range<u64>,
    ) -> std::result::Result<(), HistoryError> {
        let Range { start, end } = self.life_ms;
        let mut msat_ms = inflow_after(flow, start);
        for (outside_ms, nearest_ms) in [(time_ms.start..start, start), (end..time_ms.end, end)] {
            if !outside_ms.is_empty() && start < end {
                let outside = forwards.flow_of(id, &outside_ms)?;
                msat_ms = msat_ms.saturating_sub(inflow_after(&outside, nearest_ms));
            }
        }
        self.inflow_msat_ms = self.inflow_msat_ms.saturating_add(msat_ms);
        Ok(())
    }

    /// Computes the channel's capital and paybacks. `row` is `None` for an unknown channel.
    fn finish(mut self, row: Option<&ChannelRow>, period: &Range<u64>) -> ChannelReturn {
        let mut balance_msat = u64::MAX;
        if let Some(row) = row {
            let length_ms = self.life_ms.end - self.life_ms.start;
            let over_life = |msat: u64| i128::from(msat) * i128::from(length_ms);
            // The integral is the last balance over the whole life, less each inflow for the time
            // before it. If the node has deleted payments, that can be out of range.
            let msat_ms = over_life(row.local_msat).saturating_sub(self.inflow_msat_ms);
            let msat_ms = msat_ms
                .clamp(0, over_life(row.capacity_msat.saturating_add(self.spliced_out_msat)))
                .unsigned_abs();
            self.result.capital = Capital { msat_ms, length_ms };

            let is_closed = row.closed_s.is_some_and(|at_s| at_s < period.end / 1_000);
            let at_end_msat = i128::from(row.local_msat) - self.later_inflow_msat;
            balance_msat = if is_closed { 0 } else { at_end_msat.try_into().unwrap_or(0) };
        }
        ChannelReturn { paybacks: self.inventory.finish(balance_msat), ..self.result }
    }
}

/// The sum of the inflows in `flow`, each multiplied by the milliseconds from `origin_ms` until it
/// happened.
fn inflow_after(flow: &Flow, origin_ms: u64) -> i128 {
    flow.inflow_msat_ms.saturating_sub(flow.inflow_msat.saturating_mul(origin_ms.into()))
}

/// A transfer between two channels of the node.
struct Transfer {
    at_ms: u64,
    channel_in: Option<u64>,
    in_msat: u64,
    channel_out: Option<u64>,
    out_msat: u64,
}

impl Transfer {
    fn of_move(row: &MoveRow) -> Self {
        Self {
            at_ms: row.done_ms,
            channel_in: channel_id(&row.channel_in),
            in_msat: row.in_msat,
            channel_out: channel_id(&row.channel_out),
            out_msat: row.out_msat,
        }
    }

    /// `None` for an entry that moves no balance.
    fn of_entry(entry: &Entry) -> Option<Self> {
        let (channel_in, channel_out) = match entry.kind {
            EntryKind::Rebalance => (Some(entry.channel), Some(entry.source)),
            EntryKind::Sent => (None, Some(entry.channel)),
            EntryKind::Received => (Some(entry.channel), None),
            _ => return None,
        };
        let in_msat = entry.amount_msat;
        let out_msat = in_msat.saturating_add_signed(entry.fee_msat);
        Some(Self { at_ms: at_ms(entry), channel_in, in_msat, channel_out, out_msat })
    }
}

/// The running totals of all channels, by id.
struct Tallies {
    period: Range<u64>,
    channels: BTreeMap<u64, Tally>,
}

impl Tallies {
    /// Moves the balances, and counts the transfer at both channels if it is in the period.
    fn add_transfer(&mut self, transfer: &Transfer, counter: fn(&mut ChannelReturn) -> &mut u64) {
        let sides = [
            (transfer.channel_in, i128::from(transfer.in_msat)),
            (transfer.channel_out, -i128::from(transfer.out_msat)),
        ];
        for (channel, inflow_msat) in sides {
            let Some(channel) = channel else { continue };
            let tally = self.channels.entry(channel).or_default();
            tally.add_inflow(transfer.at_ms, inflow_msat, &self.period);
            if transfer.at_ms < self.period.end {
                *counter(&mut tally.result) += 1;
            }
        }
    }

    /// The tally of one side of a transfer that is in the period.
    fn side(&mut self, transfer: &Transfer, channel: Option<u64>) -> Option<&mut Tally> {
        self.channels.get_mut(&channel?).filter(|_| transfer.at_ms < self.period.end)
    }

    fn add_receipt(&mut self, transfer: &Transfer) {
        self.add_transfer(transfer, |result| &mut result.payments_received);
        if let Some(incoming) = self.side(transfer, transfer.channel_in) {
            let sum = &mut incoming.result.received_msat;
            *sum = sum.saturating_add(transfer.in_msat);
        }
    }

    fn add_rebalance(&mut self, transfer: &Transfer, buyer: Buyer) {
        self.add_transfer(transfer, |result| &mut result.rebalances);
        if let Some(target) = self.side(transfer, transfer.channel_in) {
            target.inventory.buy(Purchase {
                buyer,
                at_ms: transfer.at_ms,
                amount_msat: transfer.in_msat,
                cost_msat: transfer.out_msat.saturating_sub(transfer.in_msat),
            });
        }
    }

    fn add_forward(&mut self, transfer: &Transfer) {
        self.add_transfer(transfer, |result| &mut result.forwards);
        let fee_msat = transfer.in_msat.saturating_sub(transfer.out_msat);
        if let Some(incoming) = self.side(transfer, transfer.channel_in) {
            let sum = &mut incoming.result.incoming_fees_msat;
            *sum = sum.saturating_add_unsigned(fee_msat);
        }
        if let Some(outgoing) = self.side(transfer, transfer.channel_out) {
            let sum = &mut outgoing.result.outgoing_fees_msat;
            *sum = sum.saturating_add_unsigned(fee_msat);
            outgoing.inventory.sell(transfer.at_ms, transfer.out_msat, fee_msat);
        }
    }

    fn add_splices(&mut self, ids: &IdMap) {
        for (id, fundings) in ids.splices() {
            let Some(tally) = self.channels.get_mut(&id) else { continue };
            for funding in fundings {
                let at_ms = funding.at_s.saturating_mul(1_000);
                tally.add_inflow(at_ms, funding.added_msat.into(), &self.period);
                let out_msat = funding.added_msat.min(0).unsigned_abs();
                tally.spliced_out_msat = tally.spliced_out_msat.saturating_add(out_msat);
            }
        }
    }

    /// Has the effect of [`Self::add_forward`] for each forward in the fee history since the
    /// period's start, but reads their sums.
    fn add_stored_forwards(
        &mut self,
        forwards: Forwards<'_>,
        ids: &IdMap,
        now_ms: u64,
    ) -> std::result::Result<(), HistoryError> {
        let Range { start, end } = self.period;
        let past_ms = start..end.min(now_ms).max(start);
        for (id, flow) in forwards.sums::<Flow>(&past_ms)? {
            let tally = self.channels.entry(ids.current(id)).or_default();
            tally.count_forwards(id, &flow);
            tally.add_flow(forwards, id, &flow, &past_ms)?;
        }

        // No channel's `life_ms` extends beyond `past_ms`, so the exact times of later forwards do
        // not matter. A forward in the period can be dated after `now_ms` only if a clock was
        // ahead.
        for later_ms in [past_ms.end..end, end.max(start)..u64::MAX] {
            for (id, flow) in forwards.sums::<Flow>(&later_ms)? {
                let tally = self.channels.entry(ids.current(id)).or_default();
                tally.add_inflow(later_ms.start, flow.inflow_msat, &self.period);
                if later_ms.start < end {
                    tally.count_forwards(id, &flow);
                }
            }
        }

        for tally in self.channels.values_mut() {
            tally.inventory.sell_stored(forwards, &tally.stored_ids, end)?;
        }
        Ok(())
    }
}

impl Books {
    /// The returns of a period, or of its part whose forwards have not been pruned.
    pub(crate) fn returns(&self, period: &Range<u64>, now_ms: u64) -> Result<Returns> {
        let period = period.start.max(self.forwards_kept_from_ms(now_ms)?)..period.end;
        let known = self.channels.iter().map(|(id, row)| (*id, Tally::new(row, &period, now_ms)));
        let mut tallies = Tallies { channels: known.collect(), period: period.clone() };
        self.add_records(&mut tallies, now_ms)?;
        tallies.add_splices(self.reader.channel_ids());

        let mut returns = Returns { start_ms: period.start, ..Returns::default() };
        let lives = tallies.channels.values().map(|tally| &tally.life_ms);
        let first_ms = lives.filter(|life| !life.is_empty()).map(|life| life.start).min();
        returns.capital.length_ms =
            period.end.min(now_ms).saturating_sub(first_ms.unwrap_or(now_ms));
        for (id, tally) in tallies.channels {
            let result = tally.finish(self.channels.get(&id), &period);
            returns.capital.msat_ms += result.capital.msat_ms;
            returns.fees_msat = returns.fees_msat.saturating_add(result.outgoing_fees_msat);
            returns.paybacks.add(&result.paybacks);
            if result != ChannelReturn::default() {
                returns.channels.insert(id, result);
            }
        }
        Ok(returns)
    }

    /// Adds all transfers since the period's start. Rebalances come first, so that forwards can be
    /// counted as sales of the balance that those have bought.
    fn add_records(&self, tallies: &mut Tallies, now_ms: u64) -> Result<()> {
        let since = tallies.period.start..u64::MAX;
        let mut rebalances = Vec::new();
        let mut other_forwards = Vec::new();
        self.reader.other_moves(&since, &mut |row| match row.kind {
            MoveKind::Forward => other_forwards.push(Transfer::of_move(&row)),
            _ => rebalances.push((Transfer::of_move(&row), Buyer::Debal)),
        })?;
        for entry in self.other_entries(&since)? {
            let Some(transfer) = Transfer::of_entry(&entry) else { continue };
            match entry.kind {
                EntryKind::Rebalance => rebalances.push((transfer, Buyer::OtherTool)),
                EntryKind::Received => tallies.add_receipt(&transfer),
                _ => tallies.add_transfer(&transfer, |result| &mut result.payments_sent),
            }
        }

        rebalances.sort_by_key(|(transfer, _)| transfer.at_ms);
        rebalances.iter().for_each(|(transfer, buyer)| tallies.add_rebalance(transfer, *buyer));

        if let Some(history) = self.reader.fee_history() {
            let forwards = Forwards(history);
            let ids = self.reader.channel_ids();
            forwards.in_transaction(|| tallies.add_stored_forwards(forwards, ids, now_ms))?;
        }
        other_forwards.sort_by_key(|transfer| transfer.at_ms);
        other_forwards.iter().for_each(|transfer| tallies.add_forward(transfer));
        Ok(())
    }

    /// The time before which only daily sums are left of the forwards.
    pub(super) fn forwards_kept_from_ms(&self, now_ms: u64) -> Result<u64> {
        match self.reader.fee_history() {
            Some(history) if Forwards(history).are_pruned()? => {
                Ok(history.oldest_forward_ns()?.map_or(now_ms, |ns| ns.unsigned_abs() / NS_PER_MS))
            }
            _ => Ok(0),
        }
    }
}
