//! Tracks how much of the liquidity that rebalances have bought is sold, and for which fees.
//!
//! A channel's later forwards sell its purchases, the oldest first. That shows the use of a
//! purchase, not its gain: the channel's earlier balance might have served the same forwards.

use debal_fees_manager::history::HistoryError;
use debal_fees_manager::history::books::Forwards;
use std::collections::VecDeque;

/// The program that has made a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Buyer {
    Debal,
    OtherTool,
}

/// Purchases and their sales, in msat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Payback {
    pub(crate) bought: u64,
    pub(crate) cost: u64,
    pub(crate) sold: u64,
    /// The fees that `sold` has earned.
    pub(crate) sold_for: u64,
    /// Unsold, and still in its channel.
    pub(crate) stock: u64,
    /// The part of `cost` that has paid for `stock`.
    pub(crate) stock_cost: u64,
}

impl Payback {
    pub(crate) const fn add(&mut self, other: &Self) {
        self.bought = self.bought.saturating_add(other.bought);
        self.cost = self.cost.saturating_add(other.cost);
        self.sold = self.sold.saturating_add(other.sold);
        self.sold_for = self.sold_for.saturating_add(other.sold_for);
        self.stock = self.stock.saturating_add(other.stock);
        self.stock_cost = self.stock_cost.saturating_add(other.stock_cost);
    }

    /// Unsold, and no longer in its channel: rebalanced away, spent, or paid out by a close.
    pub(crate) const fn gone(&self) -> u64 {
        self.bought.saturating_sub(self.sold).saturating_sub(self.stock)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Paybacks {
    pub(crate) debal: Payback,
    pub(crate) other_tools: Payback,
}

impl Paybacks {
    const fn of(&mut self, buyer: Buyer) -> &mut Payback {
        match buyer {
            Buyer::Debal => &mut self.debal,
            Buyer::OtherTool => &mut self.other_tools,
        }
    }

    pub(crate) const fn add(&mut self, other: &Self) {
        self.debal.add(&other.debal);
        self.other_tools.add(&other.other_tools);
    }
}

/// One rebalance into a channel.
#[derive(Clone, Copy, Debug)]
pub(super) struct Purchase {
    pub(super) buyer: Buyer,
    pub(super) at_ms: u64,
    pub(super) amount_msat: u64,
    pub(super) cost_msat: u64,
}

#[derive(Debug)]
struct Lot {
    purchase: Purchase,
    unsold_msat: u64,
}

/// The purchases of one channel.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// Oldest first.
    lots: VecDeque<Lot>,
    paybacks: Paybacks,
}

/// `value` times `part / whole`, where `part` is at most `whole`.
fn share(value: u64, part: u64, whole: u64) -> u64 {
    let exact = (u128::from(value) * u128::from(part)).checked_div(whole.into());
    exact.and_then(|exact| exact.try_into().ok()).unwrap_or(0)
}

impl Inventory {
    /// All purchases must be added, oldest first, before any sale.
    pub(super) fn buy(&mut self, purchase: Purchase) {
        let bought = Payback {
            bought: purchase.amount_msat,
            cost: purchase.cost_msat,
            ..Payback::default()
        };
        self.paybacks.of(purchase.buyer).add(&bought);
        self.lots.push_back(Lot { purchase, unsold_msat: purchase.amount_msat });
    }

    /// Books a forward out of the channel. Forwards are added in the order of their times.
    pub(super) fn sell(&mut self, at_ms: u64, amount_msat: u64, fee_msat: u64) {
        let mut left_msat = amount_msat;
        while left_msat > 0
            && let Some(lot) = self.lots.front_mut().filter(|lot| lot.purchase.at_ms <= at_ms)
        {
            let sold = left_msat.min(lot.unsold_msat);
            let sold_for = share(fee_msat, sold, amount_msat);
            self.paybacks.of(lot.purchase.buyer).add(&Payback {
                sold,
                sold_for,
                ..Payback::default()
            });
            left_msat -= sold;
            lot.unsold_msat -= sold;
            if lot.unsold_msat == 0 {
                self.lots.pop_front();
            }
        }
    }

    /// Books the stored forwards before `end_ms`, under any of the channel's `ids`. It reads only
    /// those that sell a purchase, and skips the times in which there is nothing to sell.
    pub(super) fn sell_stored(
        &mut self,
        forwards: Forwards<'_>,
        ids: &[u64],
        end_ms: u64,
    ) -> Result<(), HistoryError> {
        let mut from_ms = 0;
        while let Some(lot) = self.lots.front() {
            let time_ms = from_ms.max(lot.purchase.at_ms)..end_ms;
            let sales = forwards.first_outgoing(ids, &time_ms, lot.unsold_msat)?;
            let Some(last) = sales.last() else { break };

            from_ms = last.at_ms() + 1;
            for sale in sales {
                self.sell(sale.at_ms(), sale.out_msat.unsigned_abs(), sale.earned_msat());
            }
        }
        Ok(())
    }

    /// Counts the unsold purchases as stock, the newest first, up to the channel's balance.
    pub(super) fn finish(mut self, mut balance_msat: u64) -> Paybacks {
        for Lot { purchase, unsold_msat } in self.lots.iter().rev() {
            let stock = balance_msat.min(*unsold_msat);
            balance_msat -= stock;
            let stock_cost = share(purchase.cost_msat, stock, purchase.amount_msat);
            self.paybacks.of(purchase.buyer).add(&Payback {
                stock,
                stock_cost,
                ..Payback::default()
            });
        }
        self.paybacks
    }
}
