//! The statement of a group's cycles: the liquidity that they moved, and its price.
//!
//! Every cycle fills one channel and drains another, so it counts both as a purchase and as a sale
//! of liquidity. The amounts and the net cost come from the cycle's `MoveRow` in the history, which
//! `debal profit` sums too. The cycle's stored event says how that net cost divides into the prices
//! of the purchase and the sale.

mod own_prices;

#[cfg(test)]
mod tests;

use super::{Books, Result, STUCK_MAX_MS, channel_id};
use crate::store::history::{EventRow, MoveKind, MoveRow};
use crate::store::reader::{HistoryReader, REBATES, Selection, net_msat, signed};
use debal_fees_manager::history::books::{Tables, Transfer, TransferKind};
pub(crate) use own_prices::OwnPrice;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

/// The kind of the history's events that hold one cycle each.
pub(crate) const CYCLE_EVENT: &str = "group_cycle";

/// The result of the cycles that began in a period. Rebates count when they arise, paid or not.
#[derive(Debug, Default, Serialize)]
pub(crate) struct GroupStatement {
    pub(crate) since_unix_ms: u64,
    /// `None` for a period that ends now.
    pub(crate) until_unix_ms: Option<u64>,
    pub(crate) cycles: u64,
    /// The number of cycles of which only the net cost is known. That cost is taken for both their
    /// price and their routing fee.
    pub(crate) cycles_without_details: u64,
    pub(crate) bought: Trade,
    pub(crate) received_free_msat: u64,
    pub(crate) sold: Trade,
    pub(crate) given_free_msat: u64,
    /// The routing fees of paying rebates, and the claims that were written off.
    pub(crate) rebate_costs_msat: u64,
    /// The sales, less the purchases and `rebate_costs_msat`.
    pub(crate) net_msat: i64,
    /// The fees of whole routes, which we have paid as a cycle's opener.
    pub(crate) routing_fees_paid_msat: u64,
    /// The fees that we have earned by forwarding other members' cycles.
    pub(crate) routing_fees_earned_msat: u64,
    /// Rebates make up the difference between a cycle's routing fees and its agreed prices.
    pub(crate) rebates_to_us_msat: u64,
    pub(crate) rebates_by_us_msat: u64,
    /// The incoming side of each cycle, also the free ones; the newest first.
    pub(crate) purchases: Vec<Purchase>,
}

/// Liquidity that had a price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Trade {
    pub(crate) amount_msat: u64,
    pub(crate) price_msat: u64,
    pub(crate) price_ppm: u64,
}

/// The liquidity that one cycle has brought into a channel.
#[derive(Debug, Serialize)]
pub(crate) struct Purchase {
    pub(crate) id: String,
    pub(crate) at_unix_ms: u64,
    pub(crate) channel: String,
    /// The peer's alias, which is untrusted text.
    pub(crate) alias: Option<String>,
    #[serde(flatten)]
    pub(crate) trade: Trade,
    /// The rate that the node was quoted at that time for a circular payment without the group.
    pub(crate) own_quote_ppm: Option<u64>,
    /// The price of the node's last own circular payment into a channel with the same peer.
    pub(crate) own_last_price: Option<OwnPrice>,
}

/// The fields of a stored cycle that the statement needs.
#[derive(Deserialize)]
struct StoredCycle {
    id: String,
    route: Vec<StoredHop>,
    /// Our outgoing channel.
    from: String,
    /// The quoted cost of a circular payment without the group.
    lone_cost_msat: Option<u64>,
}

/// One hop of a stored cycle. Without its amounts, the cycle has no known terms.
#[derive(Deserialize)]
struct StoredHop {
    channel: String,
    amount_msat: Option<u64>,
    price_msat: Option<u64>,
    share_msat: Option<u64>,
}

/// This node's part in a cycle.
struct Terms {
    sent_msat: u64,
    /// The price of the incoming liquidity.
    paid_msat: u64,
    /// The price of the outgoing liquidity.
    charged_msat: u64,
}

impl StoredCycle {
    fn terms(&self) -> Option<Terms> {
        let hop = self.route.iter().find(|hop| hop.channel == self.from)?;
        Some(Terms {
            sent_msat: hop.amount_msat?,
            paid_msat: hop.share_msat?,
            charged_msat: hop.price_msat?,
        })
    }
}

impl Terms {
    /// Estimates the terms of a cycle without an event, as after a crash or a migration.
    const fn of_net_cost(row: &MoveRow) -> Self {
        Self {
            sent_msat: row.out_msat,
            paid_msat: row.out_msat.saturating_sub(row.in_msat),
            charged_msat: row.in_msat.saturating_sub(row.out_msat),
        }
    }

    fn net_msat(&self) -> i64 {
        signed(self.charged_msat).saturating_sub(signed(self.paid_msat))
    }
}

/// The rate of a price, rounded to the nearest ppm, because the price was rounded down from it.
fn rate_ppm(price_msat: u64, amount_msat: u64) -> u64 {
    let amount = u128::from(amount_msat);
    let rate = (u128::from(price_msat) * 1_000_000 + amount / 2).checked_div(amount);
    rate.and_then(|rate| rate.try_into().ok()).unwrap_or(0)
}

const fn add(sum: &mut u64, msat: u64) {
    *sum = sum.saturating_add(msat);
}

impl Trade {
    fn new(amount_msat: u64, price_msat: u64) -> Self {
        Self { amount_msat, price_msat, price_ppm: rate_ppm(price_msat, amount_msat) }
    }

    fn add(&mut self, amount_msat: u64, price_msat: u64) {
        *self = Self::new(
            self.amount_msat.saturating_add(amount_msat),
            self.price_msat.saturating_add(price_msat),
        );
    }
}

impl GroupStatement {
    /// Whether the group has neither moved nor cost anything.
    pub(crate) const fn is_empty(&self) -> bool {
        self.cycles == 0 && self.rebate_costs_msat == 0
    }

    fn add_cycle(&mut self, received_msat: u64, terms: &Terms) {
        self.cycles += 1;
        match terms.paid_msat {
            0 => add(&mut self.received_free_msat, received_msat),
            paid_msat => self.bought.add(received_msat, paid_msat),
        }
        match terms.charged_msat {
            0 => add(&mut self.given_free_msat, terms.sent_msat),
            charged_msat => self.sold.add(terms.sent_msat, charged_msat),
        }

        add(&mut self.routing_fees_paid_msat, terms.sent_msat.saturating_sub(received_msat));
        add(&mut self.routing_fees_earned_msat, received_msat.saturating_sub(terms.sent_msat));

        // The rebate is the difference between the agreed prices and the routing fees.
        let routing_msat = signed(received_msat).saturating_sub(signed(terms.sent_msat));
        let rebate_msat = terms.net_msat().saturating_sub(routing_msat);
        add(&mut self.rebates_to_us_msat, rebate_msat.max(0).unsigned_abs());
        add(&mut self.rebates_by_us_msat, rebate_msat.min(0).unsigned_abs());
    }
}

impl Books {
    pub(crate) fn group_statement(&self, period: &Range<u64>) -> Result<GroupStatement> {
        let mut statement = GroupStatement {
            since_unix_ms: period.start,
            until_unix_ms: Some(period.end).filter(|end_ms| *end_ms < u64::MAX),
            ..GroupStatement::default()
        };
        let selection =
            Selection { time_ms: period.clone(), limit: usize::MAX, ..Selection::default() };
        let moves = self.reader.rebalances(&selection, |row| row.kind == MoveKind::Cycle)?;
        if moves.is_empty() {
            return Ok(statement);
        }

        let stored = Self::stored_cycles(&self.reader, period)?;
        let peers = self.reader.peers();
        let own_prices = self.own_prices(period, &peers)?;
        for row in moves.into_iter().rev() {
            statement.net_msat = statement.net_msat.saturating_add(net_msat(&row));
            if row.channel_in == REBATES {
                add(&mut statement.rebate_costs_msat, row.out_msat);
                continue;
            }

            let cycle = stored.get(&row.transfer_id);
            let terms = cycle.and_then(StoredCycle::terms);
            statement.cycles_without_details += u64::from(terms.is_none());
            let terms = terms.unwrap_or_else(|| Terms::of_net_cost(&row));
            statement.add_cycle(row.in_msat, &terms);

            let quote_msat = cycle.and_then(|cycle| cycle.lone_cost_msat);
            statement.purchases.push(Purchase {
                at_unix_ms: row.done_ms,
                alias: peers.get(&row.channel_in).map(|peer| peer.alias.clone()),
                trade: Trade::new(row.in_msat, terms.paid_msat),
                own_quote_ppm: quote_msat.map(|msat| rate_ppm(msat, row.in_msat)),
                own_last_price: own_prices.last_before(&row.channel_in, row.done_ms),
                id: row.transfer_id,
                channel: row.channel_in,
            });
        }
        Ok(statement)
    }

    /// Builds a transfer for each cycle since `since_ms` that has none in `tables` yet. It records
    /// how the cycle changed the balances of our two channels.
    pub(super) fn new_cycle_transfers(
        reader: &HistoryReader,
        tables: Tables<'_>,
        since_ms: u64,
    ) -> Result<Vec<Transfer>> {
        let reference = |row: &MoveRow| format!("cycle:{}", row.transfer_id);
        let selection =
            Selection { time_ms: since_ms..u64::MAX, limit: usize::MAX, ..Selection::default() };
        let mut missing = Vec::new();
        for row in reader.rebalances(&selection, |row| row.kind == MoveKind::Cycle)? {
            if row.channel_in != REBATES && tables.transfers_of(&reference(&row))?.is_empty() {
                missing.push(row);
            }
        }
        let Some(first) = missing.first() else { return Ok(Vec::new()) };

        let stored = Self::stored_cycles(reader, &(first.done_ms..u64::MAX))?;
        let transfer = |row: &MoveRow| {
            let cycle = stored.get(&row.transfer_id)?;
            let is_opener = cycle.route.first()?.channel == cycle.from;
            // The opener's amounts are in the node's records already, as a circular payment.
            let (in_msat, sent_msat) =
                if is_opener { (0, 0) } else { (row.in_msat, cycle.terms()?.sent_msat) };
            Some(Transfer {
                reference: reference(row),
                kind: TransferKind::Cycle,
                at_s: row.done_ms / 1_000,
                channel: channel_id(&row.channel_in)?,
                change_msat: signed(in_msat).saturating_sub(signed(sent_msat)),
                source: channel_id(&row.channel_out)?,
                moved_msat: signed(sent_msat),
            })
        };
        Ok(missing.iter().filter_map(transfer).collect())
    }

    /// The last stored state of each cycle. It is stored when it ends, which can be days later.
    fn stored_cycles(
        reader: &HistoryReader,
        period: &Range<u64>,
    ) -> Result<BTreeMap<String, StoredCycle>> {
        let mut cycles = BTreeMap::new();
        let Some(history) = reader.history() else { return Ok(cycles) };
        let time_ms = period.start..period.end.saturating_add(STUCK_MAX_MS);
        history.visit(time_ms, &mut |row: EventRow| {
            if row.kind == CYCLE_EVENT
                && let Ok(cycle) = serde_json::from_value::<StoredCycle>(row.detail)
            {
                // Events are visited newest first, so this keeps the last state.
                cycles.entry(cycle.id.clone()).or_insert(cycle);
            }
            ControlFlow::Continue(())
        })?;
        Ok(cycles)
    }
}
