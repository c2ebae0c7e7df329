//! The rules that every simulated day of the soak test must satisfy. They use only the nodes'
//! records, and share no code with the agent. The agent's limits are therefore repeated here, as
//! the user guide states them.

mod costs;
mod shortage;
pub(super) mod status;
#[cfg(test)]
mod tests;

use super::liquidity::{Direction, Liquidity};
use super::records::{Day, Ending, Party, Rebalance};
use crate::group::Goal;
use crate::report::number;
use crate::run::ClusterAudit;
use debal_plan::topology::Graph;
use serde::Serialize;
use std::fmt;

/// The default of `policy.theta`: a channel with a smaller share on one side has a shortage.
const THETA: f64 = 0.2;
/// The lower edge of `policy.lend_band`, the range of a channel's local share within which a member
/// lends. The upper edge is checked by applying this floor to the peer's share.
const BAND_FLOOR: f64 = 0.3;
/// An agent rounds shares to 1 %, so within this margin it may see a share on either side of a
/// threshold.
const MARGIN: f64 = 0.02;
/// Below this fee rate, a member's ordinary ask for balance above half of a channel can round to
/// zero. A price of zero then does not prove a loan.
const MIN_PRICED_PPM: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Rule {
    /// The nodes' balances agree with each other and with the chain.
    Funds,
    /// The agents' accounts agree with their nodes.
    Books,
    /// A member's costs stay within its hourly and daily budgets.
    Budget,
    /// A member's unrecovered costs stay within its payback limit.
    Payback,
    /// A member forwards no cycle once the routing fees of its rebates exceed their limit.
    RebateFees,
    /// A cycle leaves each party's channels within the lending band.
    Band,
    /// A member lends only if it trusts the leader and all parties.
    Trust,
    /// A cycle stays within the group that planned it.
    Group,
    /// Rebalancing ends when the traffic does.
    Rest,
    /// No removable shortage remains at the end of a day.
    Shortage,
    /// Each agent's status shows its node's real balances, and an assessment of the group that fits
    /// them.
    Screens,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) day: usize,
    pub(crate) rule: Rule,
    pub(crate) text: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "day {}: {}", self.day, self.text)
    }
}

/// Counts how often the situations arose that the rules check. This shows whether a run proves
/// anything, because an idle group would pass most rules.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Coverage {
    pub(crate) cycles_with_loans: u64,
    pub(crate) own_payments: u64,
    /// Days that began with a removable shortage.
    pub(crate) days_with_shortage: u64,
    /// Days that began with a removable shortage and ended without one.
    pub(crate) shortages_removed: u64,
    /// Days without traffic that began without any shortage.
    pub(crate) quiet_days: u64,
    /// Days without traffic or shortage on which nothing moved.
    pub(crate) days_at_rest: u64,
}

pub(super) struct Audit<'a> {
    graph: &'a Graph,
    members: &'a [usize],
    goal: Goal,
    /// The days that have been judged.
    pub(super) days: Vec<Day>,
    pub(super) checks: u64,
    pub(super) findings: Vec<Finding>,
    pub(super) coverage: Coverage,
}

fn sat(msat: u64) -> String {
    format!("{} sat", number(msat / 1_000))
}

impl<'a> Audit<'a> {
    pub(super) fn new(graph: &'a Graph, members: &'a [usize], goal: Goal) -> Self {
        let coverage = Coverage::default();
        Self { graph, members, goal, days: Vec::new(), checks: 0, findings: Vec::new(), coverage }
    }

    pub(super) fn check_day(&mut self, day: Day) {
        for &member in self.members {
            self.check(&day, Rule::Budget, self.exceeded_budget(&day, member));
            self.check(&day, Rule::Payback, self.exceeded_payback(&day, member));
            self.check(&day, Rule::RebateFees, self.exceeded_rebate_fees(&day, member));
        }
        self.check_cycles(&day);
        self.check_rest(&day);
        self.check_shortage(&day);
        self.days.push(day);
    }

    /// Adds the violations of another audit as findings of `rule`.
    pub(super) fn add_results(&mut self, day: usize, rule: Rule, other: &ClusterAudit) {
        let mut texts = other.violations.clone();
        if texts.is_empty() && !other.is_clean() {
            let ClusterAudit { lost_msat, open_locks, .. } = other;
            texts.push(format!("{lost_msat} msat are missing, and {open_locks} HTLCs are pending"));
        }

        self.checks += other.invariants_checked;
        self.findings.extend(texts.into_iter().map(|text| Finding { day, rule, text }));
    }

    /// Counts a check, and records its violation, if any.
    fn check(&mut self, day: &Day, rule: Rule, violation: Option<String>) {
        self.checks += 1;
        self.findings.extend(violation.map(|text| Finding { day: day.number, rule, text }));
    }

    fn alias(&self, node: usize) -> String {
        debal_text::visible(&self.graph.nodes[node].alias).into_owned()
    }

    /// Replays the day's rebalances, and checks each party against the balances after its cycle.
    fn check_cycles(&mut self, day: &Day) {
        let mut liquidity = day.opening_liquidity.clone();
        for rebalance in &day.rebalances {
            for hop in &rebalance.hops {
                liquidity.send(hop.direction, hop.amount_msat);
            }

            let mut has_loan = false;
            for party in &rebalance.parties {
                self.check(day, Rule::Group, self.crossed_groups(day, rebalance, party.node));
                self.check(day, Rule::Band, self.left_band(day, rebalance, party.node, &liquidity));
                if self.is_loan(rebalance, party, &liquidity) {
                    has_loan = true;
                    self.check(day, Rule::Trust, self.lent_untrusted(day, rebalance, party.node));
                }
            }
            self.coverage.cycles_with_loans += u64::from(has_loan);
            self.coverage.own_payments += u64::from(rebalance.parties.is_empty());
        }
    }

    /// Describes the violation if a party is not in the cycle's group, or has used a channel that
    /// belongs only to another ring.
    fn crossed_groups(&self, day: &Day, cycle: &Rebalance, party: usize) -> Option<String> {
        let alias = self.alias(party);
        let Some(group) = cycle.group.filter(|group| day.trust.is_member(*group, party)) else {
            return Some(format!("{alias} was a party to a cycle of a group without being in it"));
        };

        let peers = [cycle.sent_by(party)?.direction.to, cycle.received_by(party)?.direction.from];
        let peer = peers.into_iter().find(|peer| day.trust.is_foreign(group, party, *peer))?;
        Some(format!(
            "{alias} gave ring {} the channel with {}, whom only another ring lists",
            group + 1,
            self.alias(peer)
        ))
    }

    /// Describes the violation if a cycle has left the sender of one of the member's two hops below
    /// the floor of the band.
    fn left_band(
        &self,
        day: &Day,
        cycle: &Rebalance,
        member: usize,
        after: &Liquidity,
    ) -> Option<String> {
        // The replay lacks the day's rebates, which may have passed through the channel, so their
        // total is allowed as a tolerance.
        let is_outside = |direction: &Direction| {
            let floor_msat = after.capacity_msat(*direction) as f64 * BAND_FLOOR;
            after.msat(*direction) + day.rebates_msat + costs::ROUNDING_MSAT < floor_msat as u64
        };
        let hops = [cycle.sent_by(member), cycle.received_by(member)];
        let hop = hops.into_iter().flatten().map(|hop| hop.direction).find(is_outside)?;

        let own = if hop.from == member { hop } else { hop.reversed() };
        Some(format!(
            "a cycle left {} with {:.1} % of the channel with {}, outside the band",
            self.alias(member),
            100.0 * after.share(own),
            self.alias(own.to)
        ))
    }

    /// Whether a party has lent: it got a price of zero, although its ordinary offer would have
    /// asked for more.
    fn is_loan(&self, cycle: &Rebalance, party: &Party, after: &Liquidity) -> bool {
        let Some(sent) = cycle.sent_by(party.node) else { return false };
        let has_price = self.policies(sent.direction).all(|policy| policy.ppm >= MIN_PRICED_PPM)
            || after.share(sent.direction) < 0.5 - MARGIN;
        party.price_msat == 0 && has_price
    }

    /// Describes the violation if a lender does not trust the leader or one of the parties.
    fn lent_untrusted(&self, day: &Day, cycle: &Rebalance, lender: usize) -> Option<String> {
        let group = cycle.group?;
        let parties = cycle.parties.iter().map(|party| (party.node, "a party"));
        let mut others = parties.chain(cycle.leader.map(|leader| (leader, "the leader")));
        let (other, role) = others.find(|(other, _)| !day.trust.trusts(group, lender, *other))?;
        Some(format!(
            "{} lent {} without trusting {}, who was {role}",
            self.alias(lender),
            sat(cycle.sent_by(lender)?.amount_msat),
            self.alias(other)
        ))
    }

    /// Checks that rebalancing has come to rest by the end of the day. Under the goal `balance`,
    /// also checks that nothing has moved on a day without traffic or a shortage.
    fn check_rest(&mut self, day: &Day) {
        let violation = match day.ending {
            Ending::AtRest => None,
            Ending::StillMoving => Some("the balances did not come to rest".to_owned()),
            Ending::NoLeader => Some("the group stayed without a leader".to_owned()),
        };
        self.check(day, Rule::Rest, violation);

        let may_have_request =
            self.shortages(&day.opening_liquidity, THETA + MARGIN).next().is_some();
        if self.goal != Goal::Balance || day.has_traffic || may_have_request {
            return;
        }
        let moved = day.rebalances.iter().filter_map(|rebalance| rebalance.hops.last());
        let moved_msat: u64 = moved.map(|hop| hop.amount_msat).sum();
        self.coverage.quiet_days += 1;
        self.coverage.days_at_rest += u64::from(moved_msat == 0);

        let text = format!("{} moved without traffic or a shortage", sat(moved_msat));
        self.check(day, Rule::Rest, (moved_msat > 0).then_some(text));
    }

    fn check_shortage(&mut self, day: &Day) {
        let remaining = self.removable_shortage(day, &day.closing_liquidity);
        if remaining.is_some() || self.removable_shortage(day, &day.opening_liquidity).is_some() {
            self.coverage.days_with_shortage += 1;
            self.coverage.shortages_removed += u64::from(remaining.is_none());
        }
        self.check(day, Rule::Shortage, remaining);
    }
}
