//! Finds the shortages that the goal `balance` promises to remove. A *shortage* is a channel end
//! that holds less than theta of the capacity. It is given as the `Direction` in which that end
//! sends.
//!
//! A shortage counts as removable if a single cycle lifts it above theta, with a margin in every
//! limit. There are thus no false findings, but a shortage that needs several cycles goes
//! unreported.

use super::{Audit, BAND_FLOOR, MARGIN, THETA, sat};
use crate::chaos::soak::liquidity::{Direction, Liquidity};
use crate::chaos::soak::records::Day;
use crate::group::Goal;
use crate::measure::ratio;
use debal_plan::topology::Policy;

/// `rebalancing.min_payment_sat`.
const MIN_AMOUNT_MSAT: u64 = 50_000_000;
/// A cycle of loans is made only if its `RefillCycle::gain` is at least this (L4).
const MIN_GAIN: f64 = 0.05;
/// If a member pays for the cycle itself, every sender must keep at least this share of its
/// channel: one half plus `policy.dead_band`.
const PAID_FLOOR: f64 = 0.55;
/// The highest fee of such a payment, as a share of its amount: three quarters of
/// `caps.fee_max_ppm`. The rest allows for the value of the balance that the payer gives up.
const PAID_FEE_SHARE: f64 = 0.000_75;
/// The credit between members that is assumed to be free for a new cycle's rebates: half of
/// `group.credit_member_sat`. The rest may be in use for rebates that are not yet due.
const FREE_CREDIT_MSAT: u64 = 1_000_000;

/// A cycle that would lift a shortage. Its first hop is the one into the short end.
struct RefillCycle<'a> {
    hops: Vec<Direction>,
    amount_msat: u64,
    liquidity: &'a Liquidity,
}

impl RefillCycle<'_> {
    fn leaves_all_senders_above(&self, share: f64) -> bool {
        self.hops.iter().all(|hop| self.liquidity.above_msat(*hop, share) >= self.amount_msat)
    }

    /// How much the cycle evens out the balances: the sum, over its hops, of the sender's share
    /// less the receiver's when half of the amount has moved. Each hop loses `MARGIN`, since agents
    /// round their balances.
    fn gain(&self) -> f64 {
        let of_hop = |hop: &Direction| {
            let moved = ratio(self.amount_msat, self.liquidity.capacity_msat(*hop));
            2.0 * self.liquidity.share(*hop) - 1.0 - moved - MARGIN
        };
        self.hops.iter().map(of_hop).sum()
    }
}

impl Audit<'_> {
    /// The sender's policy on each channel of a direction.
    pub(super) fn policies(&self, direction: Direction) -> impl Iterator<Item = Policy> {
        self.graph.channels.iter().filter_map(move |channel| {
            let end = channel.ends.iter().position(|node| *node == direction.from)?;
            (channel.ends[1 - end] == direction.to).then_some(channel.policies[end])
        })
    }

    /// `None` unless the direction has exactly one channel, and both ends have enabled it.
    fn fee_msat(&self, direction: Direction, amount_msat: u64) -> Option<u64> {
        let [policy] = self.policies(direction).collect::<Vec<_>>()[..] else { return None };
        let is_enabled =
            !policy.disabled && self.policies(direction.reversed()).all(|back| !back.disabled);
        let proportional_msat = u128::from(amount_msat) * u128::from(policy.ppm) / 1_000_000;
        is_enabled.then_some(u64::from(policy.base_msat) + proportional_msat as u64)
    }

    /// The ends of the members' channels that hold less than `share`.
    pub(super) fn shortages(
        &self,
        liquidity: &Liquidity,
        share: f64,
    ) -> impl Iterator<Item = Direction> {
        liquidity.directions().filter(move |end| {
            let has_member = self.members.contains(&end.from) || self.members.contains(&end.to);
            has_member && liquidity.share(*end) < share
        })
    }

    pub(crate) fn has_shortage(&self, liquidity: &Liquidity) -> bool {
        self.shortages(liquidity, THETA).next().is_some()
    }

    /// The share of the emptiest end of any member's channel.
    pub(crate) fn lowest_share(&self, liquidity: &Liquidity) -> f64 {
        self.shortages(liquidity, 0.5).map(|end| liquidity.share(end)).fold(0.5, f64::min)
    }

    /// Describes a shortage in `liquidity` that the members could remove, given the day's trust and
    /// limits. Always `None` unless the goal is `balance`.
    pub(crate) fn removable_shortage(&self, day: &Day, liquidity: &Liquidity) -> Option<String> {
        let mut shortages = self.shortages(liquidity, THETA - MARGIN);
        shortages
            .find_map(|end| self.describe_refill(day, liquidity, end))
            .filter(|_| self.goal == Goal::Balance)
    }

    /// Whether loans alone can remove one of the shortages at the end of the day.
    pub(crate) fn is_removable_by_loans(&self, day: &Day) -> bool {
        let shortages = self.shortages(&day.closing_liquidity, THETA - MARGIN);
        shortages
            .flat_map(|end| self.refill_cycles(&day.closing_liquidity, end))
            .any(|cycle| self.can_use_loans(day, &cycle))
    }

    fn refill_cycles<'a>(&self, liquidity: &'a Liquidity, end: Direction) -> Vec<RefillCycle<'a>> {
        let refill = end.reversed();
        let amount_msat = liquidity.above_msat(refill, 1.0 - THETA - MARGIN).max(MIN_AMOUNT_MSAT);
        let cycles = liquidity.cycles(refill, |hop| {
            liquidity.above_msat(hop, BAND_FLOOR + MARGIN) >= amount_msat
                && self.fee_msat(hop, amount_msat).is_some()
        });
        cycles.into_iter().map(|hops| RefillCycle { hops, amount_msat, liquidity }).collect()
    }

    fn describe_refill(&self, day: &Day, liquidity: &Liquidity, end: Direction) -> Option<String> {
        let cycles = self.refill_cycles(liquidity, end);
        let (cycle, means) = match cycles.iter().find(|cycle| self.can_use_loans(day, cycle)) {
            Some(cycle) => (cycle, "loans".to_owned()),
            None => cycles.iter().find_map(|cycle| {
                let fee_msat = self.affordable_fee_msat(day, cycle)?;
                Some((cycle, format!("a fee of {}", sat(fee_msat))))
            })?,
        };

        let route: Vec<String> = cycle.hops.iter().map(|hop| self.alias(hop.to)).collect();
        Some(format!(
            "{} still holds {:.0} % of the channel with {}; {means} would move {} around {}",
            self.alias(end.from),
            100.0 * liquidity.share(end),
            self.alias(end.to),
            sat(cycle.amount_msat),
            route.join(", ")
        ))
    }

    /// Whether members that all trust each other in one group can make the cycle of loans.
    fn can_use_loans(&self, day: &Day, cycle: &RefillCycle<'_>) -> bool {
        let nodes = || cycle.hops.iter().map(|hop| hop.from);
        let all_trust_each_other = day.trust.groups().any(|group| {
            nodes().all(|node| nodes().all(|other| day.trust.trusts(group, node, other)))
        });
        let has_credit = cycle.hops.iter().all(|hop| {
            self.fee_msat(*hop, cycle.amount_msat).is_some_and(|msat| msat <= FREE_CREDIT_MSAT)
        });
        all_trust_each_other
            && has_credit
            && cycle.gain() >= MIN_GAIN
            // A member at that limit forwards no cycle, so it can only be the opener.
            && nodes().filter(|node| self.may_have_reached_rebate_limit(day, *node)).count() <= 1
    }

    /// The fee of the cycle as a member's own payment, if that moves every channel towards half and
    /// the member can afford twice as much. Such a payment needs no trust from the other nodes.
    fn affordable_fee_msat(&self, day: &Day, cycle: &RefillCycle<'_>) -> Option<u64> {
        let refill = cycle.hops[0];
        let payer = if self.members.contains(&refill.to) { refill.to } else { refill.from };
        let peer = cycle.hops.iter().find(|hop| hop.to == payer)?.from;

        let paid = cycle.hops.iter().filter(|hop| hop.from != payer);
        let fee_msat =
            paid.map(|hop| self.fee_msat(*hop, cycle.amount_msat)).sum::<Option<u64>>()?;
        let is_allowed = cycle.leaves_all_senders_above(PAID_FLOOR)
            && ratio(fee_msat, cycle.amount_msat) <= PAID_FEE_SHARE
            && 2 * fee_msat <= self.affordable_msat(day, payer, peer);
        is_allowed.then_some(fee_msat)
    }
}
