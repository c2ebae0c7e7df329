//! Checks the limits on a member's costs: the budgets, the payback limit, and the limit on the
//! routing fees of rebates. A *purchase* is a rebalance that adds local balance to a member's
//! channel.

use super::{Audit, sat};
use crate::chaos::soak::DAY;
use crate::chaos::soak::liquidity::Direction;
use crate::chaos::soak::records::Day;
use std::time::Duration;

/// The tolerance of the checks, because an agent counts some costs in whole sat.
pub(super) const ROUNDING_MSAT: u64 = 5_000;
const BUDGET_HOUR_MSAT: u64 = 1_000_000;
const BUDGET_DAY_MSAT: u64 = 5_000_000;
/// The node's payback limit before any routing fees raise it.
const PAYBACK_NODE_MSAT: u64 = 1_500_000;
/// The node's payback limit divided by this is the limit for one peer.
const PEERS_PER_LIMIT: u64 = 3;
/// The limit on the routing fees of 30 days' rebates.
const REBATE_FEES_MSAT: u64 = 1_500_000;
/// The agent's periods are 45 days for payback and 30 for rebate fees. Both are one day shorter
/// here, because the audit dates a record only by the start of its day.
const PAYBACK_PERIOD: Duration = DAY.saturating_mul(44);
const REBATE_PERIOD: Duration = DAY.saturating_mul(29);

/// The costs and fees to which one payback limit applies: those of a member's channels with one
/// peer, or of all its channels if `peer` is `None`.
#[derive(Clone, Copy)]
struct Account {
    member: usize,
    peer: Option<usize>,
}

impl Account {
    /// Whether the account includes the member's channel that sends in this direction.
    fn covers(self, direction: Direction) -> bool {
        direction.from == self.member && self.peer.is_none_or(|peer| peer == direction.to)
    }

    /// The member's cost of the day's rebalances that have added local balance to these channels.
    fn cost_msat(self, day: &Day) -> u64 {
        let purchases = day.rebalances.iter().filter(|rebalance| {
            let received = rebalance.received_by(self.member);
            received.is_some_and(|hop| self.covers(hop.direction.reversed()))
        });
        purchases.map(|rebalance| rebalance.cost_msat(self.member)).sum()
    }

    /// The day's routing fees that the member has earned by sending over these channels.
    fn fees_msat(self, day: &Day) -> u64 {
        day.earned_fees
            .iter()
            .filter(|earned| self.covers(earned.direction))
            .map(|earned| earned.fee_msat)
            .sum()
    }

    /// The account's part of the node's limit.
    fn limit_msat(self, node_msat: u64) -> u64 {
        if self.peer.is_some() { node_msat / PEERS_PER_LIMIT } else { node_msat }
    }
}

fn rebate_fees_msat(day: &Day, member: usize) -> u64 {
    day.rebate_fees_msat.get(&member).copied().unwrap_or(0)
}

fn spent_msat(day: &Day, member: usize) -> u64 {
    Account { member, peer: None }.cost_msat(day) + rebate_fees_msat(day, member)
}

fn budget_msat(day: &Day) -> u64 {
    (BUDGET_HOUR_MSAT * day.hours).min(BUDGET_DAY_MSAT)
}

impl Audit<'_> {
    /// The highest cost that any member has had on one day, and the budget of that day.
    pub(crate) fn highest_cost_and_budget_msat(&self) -> (u64, u64) {
        let of_day = |day: &Day| {
            let costs = self.members.iter().map(|member| spent_msat(day, *member));
            (costs.max().unwrap_or(0), budget_msat(day))
        };
        self.days.iter().map(of_day).max().unwrap_or_default()
    }

    /// The days of the `period` that ends with `today`, but none before the member's agent last
    /// lost its data. The agent cannot rebuild those earlier costs from an LDK node's payment
    /// records.
    fn days_on_record<'a>(
        &'a self,
        today: &'a Day,
        member: usize,
        period: Duration,
    ) -> Vec<&'a Day> {
        let mut days = Vec::new();
        for day in self.days.iter().chain([today]).rev() {
            if day.began + period >= today.began {
                days.push(day);
            }
            if day.lost_data == Some(member) {
                break;
            }
        }
        days
    }

    pub(super) fn exceeded_budget(&self, day: &Day, member: usize) -> Option<String> {
        let spent_msat = spent_msat(day, member);
        (spent_msat > budget_msat(day) + ROUNDING_MSAT).then(|| {
            let budget = sat(budget_msat(day));
            format!("{} spent {}, over the budget of {budget}", self.alias(member), sat(spent_msat))
        })
    }

    /// Checks the accounts for which a member has paid today: one for each peer, and that of the
    /// node.
    pub(super) fn exceeded_payback(&self, day: &Day, member: usize) -> Option<String> {
        let channels =
            day.closing_liquidity.directions().filter(|direction| direction.from == member);
        let peers = channels.map(|direction| Some(direction.to)).chain([None]);
        let mut accounts =
            peers.map(|peer| Account { member, peer }).filter(|account| account.cost_msat(day) > 0);
        accounts.find_map(|account| self.exceeded_account(day, account))
    }

    /// Checks one account against the payback limit. The records do not show which rebalance a
    /// forward has used, so every fee counts in the agent's favour: as recovered cost within the
    /// period, and as profit at any time.
    fn exceeded_account(&self, today: &Day, account: Account) -> Option<String> {
        let days = self.days_on_record(today, account.member, PAYBACK_PERIOD);
        let cost_msat: u64 = days.iter().map(|day| account.cost_msat(day)).sum();
        let recovered_msat: u64 = days.iter().map(|day| account.fees_msat(day)).sum();
        let unrecovered_msat = cost_msat.saturating_sub(recovered_msat);

        let all_fees_msat = |account: Account| -> u64 {
            self.days.iter().chain([today]).map(|day| account.fees_msat(day)).sum()
        };
        // The node's limit grows to a tenth of all its fees. Each account may also spend half of
        // its own fees.
        let node_msat =
            PAYBACK_NODE_MSAT.max(all_fees_msat(Account { peer: None, ..account }) / 10);
        let limit_msat = account.limit_msat(node_msat) + all_fees_msat(account) / 2;

        (unrecovered_msat > limit_msat + ROUNDING_MSAT).then(|| {
            format!(
                "{} has not recovered {} of rebalancing {}, over the payback limit of at most {}",
                self.alias(account.member),
                sat(unrecovered_msat),
                account.peer.map_or_else(|| "all channels".to_owned(), |peer| self.alias(peer)),
                sat(limit_msat)
            )
        })
    }

    /// A lower bound on what a member may still spend to refill its channels with a peer. It counts
    /// the costs of the whole run, because an account does not start afresh while purchases
    /// continue, and it assumes that none has been recovered.
    pub(super) fn affordable_msat(&self, today: &Day, member: usize, peer: usize) -> u64 {
        let remaining_msat = |peer| {
            let account = Account { member, peer };
            let costs = self.days.iter().chain([today]).map(|day| account.cost_msat(day));
            account.limit_msat(PAYBACK_NODE_MSAT).saturating_sub(costs.sum())
        };
        let budget_msat = BUDGET_HOUR_MSAT.saturating_sub(spent_msat(today, member));
        remaining_msat(Some(peer)).min(remaining_msat(None)).min(budget_msat)
    }

    /// Whether a member may have reached the limit for routing rebates, after which it forwards no
    /// cycle.
    pub(super) fn may_have_reached_rebate_limit(&self, today: &Day, member: usize) -> bool {
        let period = REBATE_PERIOD + 2 * DAY;
        let days = self.days.iter().chain([today]).filter(|day| day.began + period >= today.began);
        days.map(|day| rebate_fees_msat(day, member)).sum::<u64>() >= REBATE_FEES_MSAT
    }

    /// Checks that a member has forwarded no cycle today if it had already exceeded
    /// `REBATE_FEES_MSAT`. Exceeding that is no violation in itself, because the member must still
    /// pay its existing debts.
    pub(super) fn exceeded_rebate_fees(&self, today: &Day, member: usize) -> Option<String> {
        let days = self.days_on_record(today, member, REBATE_PERIOD);
        let earlier = days.iter().filter(|day| day.number < today.number);
        let fees_msat: u64 = earlier.map(|day| rebate_fees_msat(day, member)).sum();

        let has_forwarded = (today.rebalances.iter())
            .any(|cycle| cycle.party(member).is_some() && !cycle.is_opened_by(member));
        (has_forwarded && fees_msat > REBATE_FEES_MSAT + ROUNDING_MSAT).then(|| {
            format!(
                "{} forwarded a cycle after paying {} in 30 days to route rebates",
                self.alias(member),
                sat(fees_msat)
            )
        })
    }
}
