//! Sums of earnings and costs. A forward earns for its outgoing channel, and a rebalance costs its
//! target channel.

use super::closing::Flows;
use super::rebalances::MatchedEntry;
use super::swaps::{self, Swap};
use super::{Books, DAY_MS, DAY_S, Result, account_name, at_ms, seconds};
use crate::store::history::{MoveKind, MoveRow};
use crate::store::reader::{ON_CHAIN, net_msat, signed};
use debal_fees_manager::history::books::{
    Entry, EntryKind, Forwards, Sales, SalesKey, Transfer, TransferKind,
};
use debal_liquidity::capacity::Direction;
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::ops::Range;

/// Earnings and costs, in msat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// The amount of the forwards.
    pub(crate) forwarded: i64,
    /// The fees of the forwards, and the gains of cycles.
    pub(crate) earned: i64,
    /// The amount of DEBAL's rebalances.
    pub(crate) rebalanced: i64,
    /// The cost of DEBAL's rebalances, net of rebates.
    pub(crate) spent: i64,
    /// The fees of all other circular payments.
    pub(crate) other_rebalances: i64,
    pub(crate) leases_earned: i64,
    pub(crate) leases_paid: i64,
    pub(crate) opening: i64,
    pub(crate) closing: i64,
    /// The fees of the wallet's other transactions.
    pub(crate) wallet: i64,
    /// The value of the HTLCs and the dust that were lost in closes, less the value won in them.
    pub(crate) lost: i64,
    /// The routing fees of payments to other nodes. They are not part of the net.
    pub(crate) payment_fees: i64,
    /// The whole cost of swaps, as far as it is known.
    pub(crate) swaps: i64,
    /// The funding fees of swaps, which are included in both `swaps` and `wallet`.
    pub(crate) swap_funding: i64,
    /// The number of swaps whose cost is unknown.
    pub(crate) unknown_swaps: i64,
    /// Whether `opening` lacks the fee of a funding from another wallet.
    pub(crate) is_opening_incomplete: bool,
    /// Whether `closing` lacks a fee that may be ours.
    pub(crate) is_closing_incomplete: bool,
}

pub(super) fn sum<const N: usize>(amounts: [i64; N]) -> i64 {
    amounts.into_iter().fold(0, i64::saturating_add)
}

impl Totals {
    pub(crate) fn income(&self) -> i64 {
        sum([self.earned, self.leases_earned])
    }

    pub(crate) fn rebalancing(&self) -> i64 {
        sum([self.spent, self.other_rebalances])
    }

    /// The cost of swaps, without the funding fees that are included in `wallet`.
    pub(crate) fn swaps_beyond_funding(&self) -> i64 {
        self.swaps.saturating_sub(self.swap_funding)
    }

    /// The costs of transactions and swaps, and the losses of closes.
    pub(crate) fn onchain(&self) -> i64 {
        sum([self.opening, self.closing, self.wallet, self.lost, self.swaps_beyond_funding()])
    }

    pub(crate) fn costs(&self) -> i64 {
        sum([self.rebalancing(), self.onchain(), self.leases_paid])
    }

    /// Income minus costs. Every view shows this figure as the net.
    pub(crate) fn net(&self) -> i64 {
        self.income().saturating_sub(self.costs())
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.forwarded = self.forwarded.saturating_add(other.forwarded);
        self.earned = self.earned.saturating_add(other.earned);
        self.rebalanced = self.rebalanced.saturating_add(other.rebalanced);
        self.spent = self.spent.saturating_add(other.spent);
        self.other_rebalances = self.other_rebalances.saturating_add(other.other_rebalances);
        self.leases_earned = self.leases_earned.saturating_add(other.leases_earned);
        self.leases_paid = self.leases_paid.saturating_add(other.leases_paid);
        self.opening = self.opening.saturating_add(other.opening);
        self.closing = self.closing.saturating_add(other.closing);
        self.wallet = self.wallet.saturating_add(other.wallet);
        self.payment_fees = self.payment_fees.saturating_add(other.payment_fees);
        self.swaps = self.swaps.saturating_add(other.swaps);
        self.swap_funding = self.swap_funding.saturating_add(other.swap_funding);
        self.unknown_swaps = self.unknown_swaps.saturating_add(other.unknown_swaps);
        self.lost = self.lost.saturating_add(other.lost);
        self.is_opening_incomplete |= other.is_opening_incomplete;
        self.is_closing_incomplete |= other.is_closing_incomplete;
    }

    fn of_sales(sales: Sales) -> Self {
        Self { forwarded: sales.out_msat, earned: sales.fee_msat, ..Self::default() }
    }

    fn of_move(row: &MoveRow) -> Self {
        let net = net_msat(row);
        let mut totals = Self { earned: net.max(0), spent: (-net).max(0), ..Self::default() };
        if row.kind == MoveKind::Forward {
            totals.forwarded = signed(row.out_msat);
        } else {
            totals.rebalanced = signed(row.in_msat);
        }
        totals
    }

    fn of_swap(swap: &Swap) -> Self {
        let Some(swaps) = swap.cost_msat else {
            return Self { unknown_swaps: 1, ..Self::default() };
        };
        let swap_funding = match swap.direction {
            Direction::Receive => signed(swap.fee_msat),
            Direction::Send => 0,
        };
        Self { swaps, swap_funding, ..Self::default() }
    }

    fn of_transfer(transfer: &Transfer) -> Self {
        let mut totals = Self::default();
        match transfer.kind {
            TransferKind::Htlc | TransferKind::Dust => {
                totals.lost = transfer.change_msat.saturating_neg();
            }
            TransferKind::ForeignFunding => totals.is_opening_incomplete = true,
            _ => {}
        }
        totals
    }

    fn of_entry(entry: &Entry) -> Self {
        let mut totals = Self::default();
        match entry.kind {
            EntryKind::Rebalance => totals.other_rebalances = entry.fee_msat,
            EntryKind::Opening => totals.opening = entry.fee_msat,
            EntryKind::Closing => totals.closing = entry.fee_msat,
            EntryKind::UnknownClosing => totals.is_closing_incomplete = true,
            EntryKind::Wallet => totals.wallet = entry.fee_msat,
            EntryKind::Lease if entry.fee_msat < 0 => {
                totals.leases_earned = entry.fee_msat.saturating_neg();
            }
            EntryKind::Lease => totals.leases_paid = entry.fee_msat,
            EntryKind::Sent => totals.payment_fees = entry.fee_msat,
            // The operator's sales are not routing income.
            EntryKind::Received => {}
        }
        totals
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Statement {
    pub(crate) node: Totals,
    /// By channel id as it is printed, or [`ON_CHAIN`] or `REBATES`.
    pub(crate) channels: BTreeMap<String, Totals>,
    /// By UTC day since 1970.
    pub(crate) days: BTreeMap<u64, Totals>,
    /// The changes of the funds that are not part of the net.
    pub(crate) flows: Flows,
}

impl Statement {
    fn add_to_channel(&mut self, channel: String, totals: &Totals) {
        self.channels.entry(channel).or_default().add(totals);
    }

    fn add_to_day(&mut self, day: u64, totals: &Totals) {
        self.node.add(totals);
        self.days.entry(day).or_default().add(totals);
    }

    fn add_move(&mut self, row: MoveRow) {
        self.flows.add_move(&row);
        let totals = Totals::of_move(&row);
        let channel = if row.kind == MoveKind::Forward { row.channel_out } else { row.channel_in };
        self.add_to_channel(channel, &totals);
        self.add_to_day(row.done_ms / DAY_MS, &totals);
    }

    fn add_transfer(&mut self, transfer: &Transfer, channel: u64) {
        self.flows.add_transfer(transfer);
        let totals = Totals::of_transfer(transfer);
        if totals != Totals::default() {
            self.add_to_channel(account_name(channel), &totals);
            self.add_to_day(transfer.at_s / DAY_S, &totals);
        }
    }

    fn add_entries(&mut self, entries: &[MatchedEntry]) {
        let mut channels = BTreeMap::<u64, Totals>::new();
        for MatchedEntry { entry, own } in entries {
            self.flows.add_entry(entry, *own);
            let totals = Totals::of_entry(entry);
            if own.is_none() && totals != Totals::default() {
                channels.entry(entry.channel).or_default().add(&totals);
                self.add_to_day(at_ms(entry) / DAY_MS, &totals);
            }
        }

        for (id, totals) in channels {
            self.add_to_channel(account_name(id), &totals);
        }
    }
}

impl Books {
    /// The totals of a period. Forwards are taken from daily sums, and read one by one only for a
    /// day that is partly in the period.
    pub(crate) fn statement(&self, period: &Range<u64>) -> Result<Statement> {
        let mut statement = Statement::default();
        if let Some(history) = self.reader.fee_history() {
            let forwards = Forwards(history);
            for (key, sales) in forwards.in_transaction(|| forwards.sums::<Sales>(period))? {
                let totals = Totals::of_sales(sales);
                match key {
                    SalesKey::Channel(id) => {
                        let channel = self.reader.current_id(ChannelId(id));
                        statement.add_to_channel(channel.to_string(), &totals);
                    }
                    SalesKey::Day(day) => statement.add_to_day(day, &totals),
                }
            }
        }

        self.reader.other_moves(period, &mut |row| statement.add_move(row))?;
        statement.add_entries(&self.matched_entries(period)?);
        if let Some(tables) = self.reader.tables() {
            tables.visit_transfers(seconds(period), &mut |transfer| {
                statement
                    .add_transfer(&transfer, self.reader.channel_ids().current(transfer.channel));
            })?;
        }

        for swap in self.reader.tables().map(swaps::read).transpose()?.unwrap_or_default() {
            let started_ms = swap.started_s.saturating_mul(1_000);
            if period.contains(&started_ms) && swap.cost_msat != Some(0) {
                let totals = Totals::of_swap(&swap);
                statement.add_to_channel(ON_CHAIN.to_owned(), &totals);
                statement.add_to_day(started_ms / DAY_MS, &totals);
            }
        }
        Ok(statement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_net_includes_a_swap_and_its_funding_fee_counts_once() {
        let swap = Swap {
            id: String::new(),
            direction: Direction::Receive,
            outcome: swaps::Outcome::Succeeded,
            is_own: true,
            hashes: Vec::new(),
            amount_msat: 1_000_000,
            fee_msat: 300,
            cost_msat: Some(2_300),
            started_s: 0,
            ended_s: 0,
        };
        let mut totals = Totals { wallet: 300, ..Totals::default() };
        totals.add(&Totals::of_swap(&swap));
        totals.add(&Totals::of_swap(&Swap { cost_msat: None, ..swap }));
        assert_eq!(totals.net(), -2_300);
        assert_eq!(totals.unknown_swaps, 1);
    }
}
