//! Computes the volume and cost of rebalancing from the Lightning nodes' own records, and audits
//! the members' books against them.

use super::control::{CycleRow, Rebates};
use super::{POLL, failed, merge};
use crate::error::ClusterError;
use crate::launch::Agent;
use crate::nodes::Nodes;
use crate::run::ClusterAudit;
use debal_lightning::ldk::wire::routing::{History, RouteHtlc};
use debal_types::NodeKey;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time within which a member's consent to a cycle expires if the cycle is never sent.
pub(crate) const LAPSE_LIMIT: Duration = Duration::from_secs(180);
/// The most cycles that an agent lists.
const LISTED_CYCLES: usize = 2_000;
/// A smaller debt is never billed.
const MIN_INVOICE_MSAT: i64 = 1_000;

/// The members' rebalancing, whether by cycles or alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RebalancingFigures {
    /// Successful circular payments, cycles included.
    pub(crate) circular_payments: u64,
    /// The sum of their amounts.
    pub(crate) rebalanced_msat: u64,
    /// The total number of their hops; `None` in a report of an older version.
    pub(crate) settled_htlcs: Option<u64>,
    /// Circular payments that failed; `None` if the nodes do not keep them.
    pub(crate) failed_htlcs: Option<u64>,
    /// All routing fees of circular payments, before rebates; `None` in a report of an older
    /// version.
    pub(crate) route_fees_msat: Option<u64>,
    /// The fees that circular payments paid to non-members, and all routing fees of rebates.
    pub(crate) external_fees_msat: u64,
    pub(crate) rebates_paid_msat: u64,
    /// The amount still owed to members at the end, disputed rebates included.
    pub(crate) rebates_unpaid_msat: u64,
}

/// A committed cycle, and who paid what for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SettledCycle {
    pub(crate) epoch: u64,
    pub(crate) amount_msat: u64,
    /// The node number of each hop's sender, the opener first.
    pub(crate) route: Vec<usize>,
    /// The routing fees that the opener paid.
    pub(crate) fee_msat: u64,
    pub(crate) duration_ms: Option<u64>,
    pub(crate) shares: Vec<CostShare>,
}

/// A member's part in the cost of a cycle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CostShare {
    pub(crate) node: usize,
    /// After rebates. It is negative if the member was paid for its liquidity.
    pub(crate) cost_msat: i64,
    /// A forwarder's debt to the opener: its cost, and the routing fee that it earned.
    pub(crate) rebate_msat: Option<i64>,
}

/// One member's records.
struct Member {
    index: usize,
    key: NodeKey,
    history: History,
    /// All cycles that the member knows, whether or not it took part; empty outside a group.
    cycles: Vec<CycleRow>,
    open_cycles: u64,
    rebates: Rebates,
}

/// The records of all members and their nodes.
pub(crate) struct Accounts {
    members: Vec<Member>,
    /// Whether the nodes keep a record of their failed payments.
    has_failed_payments: bool,
    pub(crate) cycles: BTreeMap<String, CycleRow>,
}

/// The fee of each forwarding node of a route.
fn fees(route: &[RouteHtlc]) -> impl Iterator<Item = (NodeKey, u64)> {
    let hops = route.iter().zip(route.iter().skip(1));
    hops.map(|(into, out)| (into.to, into.amount_msat.saturating_sub(out.amount_msat)))
}

fn amount_msat(route: &[RouteHtlc]) -> u64 {
    route.last().map_or(0, |htlc| htlc.amount_msat)
}

impl Member {
    /// The other members' debts to this one, disputed ones included.
    fn claims_msat(&self) -> u64 {
        let accounts = self.rebates.accounts.iter();
        accounts.map(|account| account.net_msat.max(0).unsigned_abs() + account.disputed_msat).sum()
    }

    /// The cycles for which the member has booked a cost.
    fn own_cycles(&self) -> impl Iterator<Item = &CycleRow> {
        self.cycles.iter().filter(|cycle| cycle.cost_msat.is_some())
    }

    /// The route by which its node paid a cycle that it opened.
    fn route_of(&self, cycle: &CycleRow) -> Option<&[RouteHtlc]> {
        self.history.succeeded.iter().map(Vec::as_slice).find(|route| cycle.is_paid_by(route))
    }
}

impl Accounts {
    pub(crate) async fn read(
        network: &dyn Nodes,
        agents: &[Arc<Agent>],
        in_group: bool,
    ) -> Result<Self, ClusterError> {
        let mut members = Vec::new();
        let mut all_cycles = BTreeMap::new();
        let keys = network.keys();
        let indices: Vec<usize> = agents.iter().map(|agent| agent.index()).collect();

        let settle_now = false;
        for (agent, history) in agents.iter().zip(network.histories(&indices).await?) {
            let index = agent.index();
            let (mut cycles, mut open_cycles, mut rebates) = Default::default();
            if in_group {
                open_cycles = agent.lone_status().await.map_err(failed(agent))?.open_cycles();
                cycles = agent.group_cycles().await.map_err(failed(agent))?;
                rebates = agent.rebates(settle_now).await.map_err(failed(agent))?;
                merge(&mut all_cycles, &cycles);
            }
            members.push(Member { index, key: keys[index], history, cycles, open_cycles, rebates });
        }
        Ok(Self {
            members,
            has_failed_payments: network.keeps_failed_payments(),
            cycles: all_cycles,
        })
    }

    /// Makes all rebates fall due, and returns the accounts once they are paid and pass the audit,
    /// or `limit` has passed. `defaulter` is a member that is not expected to pay. If a cycle's
    /// opener was killed, the other parties keep the cycle open for two minutes, so open cycles are
    /// ignored if `limit` is shorter than [`LAPSE_LIMIT`].
    pub(crate) async fn settle(
        network: &dyn Nodes,
        agents: &[Arc<Agent>],
        defaulter: Option<usize>,
        limit: Duration,
    ) -> Result<Self, ClusterError> {
        let deadline = Instant::now() + limit;
        let defaulter = defaulter.map(|index| network.keys()[index].to_string());
        loop {
            let in_group = true;
            let mut accounts = Self::read(network, agents, in_group).await?;
            if limit < LAPSE_LIMIT {
                accounts.members.iter_mut().for_each(|member| member.open_cycles = 0);
            }

            let has_unpaid = accounts.members.iter().any(|member| {
                let mut others = member.rebates.accounts.iter();
                others.any(|account| {
                    account.net_msat >= MIN_INVOICE_MSAT
                        && Some(&account.member) != defaulter.as_ref()
                })
            });

            let mut audit = ClusterAudit::default();
            accounts.audit(&mut audit);
            // If a member has dropped old cycles from its list, waiting cannot make the audit pass.
            let is_settled = !has_unpaid && (audit.is_clean() || accounts.is_truncated());
            if is_settled || Instant::now() > deadline {
                return Ok(accounts);
            }

            let bill = async |agent: &Arc<Agent>| {
                let settle_now = true;
                agent.rebates(settle_now).await.map_err(failed(agent))
            };
            try_join_all(agents.iter().filter(|_| has_unpaid).map(bill)).await?;
            sleep(POLL * 4).await;
        }
    }

    /// Whether a member may have dropped its oldest cycles from its list.
    pub(crate) fn is_truncated(&self) -> bool {
        self.members.iter().any(|member| member.cycles.len() >= LISTED_CYCLES)
    }

    pub(crate) fn figures(&self) -> RebalancingFigures {
        let routes = self.members.iter().flat_map(|member| &member.history.succeeded);
        let settled_htlcs = Some(routes.clone().map(|route| route.len() as u64).sum());
        let route_fees_msat =
            Some(routes.flat_map(|route| fees(route)).map(|(_, msat)| msat).sum());
        let mut figures =
            RebalancingFigures { settled_htlcs, route_fees_msat, ..RebalancingFigures::default() };

        let is_member = |key| self.members.iter().any(|member| member.key == key);
        for member in &self.members {
            for route in &member.history.succeeded {
                figures.circular_payments += 1;
                figures.rebalanced_msat += amount_msat(route);
                let external = fees(route).filter(|(node, _)| !is_member(*node));
                figures.external_fees_msat += external.map(|(_, msat)| msat).sum::<u64>();
            }
            if self.has_failed_payments {
                *figures.failed_htlcs.get_or_insert(0) += member.history.failed;
            }
            figures.external_fees_msat += member.history.invoice_fees_msat;
            figures.rebates_paid_msat += member.history.invoices_paid_msat;
            figures.rebates_unpaid_msat += member.claims_msat();
        }
        figures
    }

    /// The committed cycles. `keys` has the Lightning key of every node.
    pub(crate) fn settled_cycles(&self, keys: &[String]) -> Vec<SettledCycle> {
        let mut settled = Vec::new();
        for opener in &self.members {
            let opened = opener.own_cycles().filter(|cycle| cycle.is_opener());
            settled.extend(opened.filter_map(|cycle| self.settled_cycle(opener, cycle, keys)));
        }
        settled
    }

    fn settled_cycle(
        &self,
        opener: &Member,
        cycle: &CycleRow,
        keys: &[String],
    ) -> Option<SettledCycle> {
        let htlcs = opener.route_of(cycle)?;
        let mut route = vec![opener.index];
        for (forwarder, _) in fees(htlcs) {
            route.push(keys.iter().position(|key| *key == forwarder.to_string())?);
        }

        let share = |node: &usize| {
            let member = self.members.iter().find(|member| member.index == *node)?;
            let cost_msat = member.own_cycles().find(|own| own.id == cycle.id)?.cost_msat?;
            let earned = fees(htlcs).find(|(forwarder, _)| *forwarder == member.key);
            let rebate_msat = earned.map(|(_, fee_msat)| cost_msat + fee_msat.cast_signed());
            Some(CostShare { node: *node, cost_msat, rebate_msat })
        };

        Some(SettledCycle {
            epoch: cycle.epoch,
            amount_msat: cycle.amount_msat,
            fee_msat: fees(htlcs).map(|(_, fee_msat)| fee_msat).sum(),
            duration_ms: cycle.duration_ms,
            shares: route.iter().filter_map(share).collect(),
            route,
        })
    }

    /// The net amount that committed cycles have cost a member's node so far: the fees it paid as
    /// opener and the rebates it paid, less the fees it earned as a party and the rebates it
    /// received. The routing fees of rebates are not included.
    fn cycles_outflow_msat(&self, member: &Member) -> i128 {
        let History { invoices_paid_msat, invoices_received_msat, .. } = member.history;
        let mut msat = i128::from(invoices_paid_msat) - i128::from(invoices_received_msat);
        for opener in &self.members {
            for cycle in opener.own_cycles().filter(|cycle| cycle.is_opener()) {
                let is_party = member.own_cycles().any(|own| own.id == cycle.id);
                for (node, fee_msat) in fees(opener.route_of(cycle).unwrap_or_default()) {
                    let pays = opener.key == member.key;
                    let earns = is_party && node == member.key;
                    msat += i128::from(fee_msat) * (i128::from(pays) - i128::from(earns));
                }
            }
        }
        msat
    }

    /// Checks each member's books against the nodes. A rebate that was paid twice, or booked as
    /// paid without a payment, shows as a difference.
    pub(crate) fn audit(&self, audit: &mut ClusterAudit) {
        for member in &self.members {
            let mut check = |holds: bool, text: String| {
                audit.invariants_checked += 1;
                if !holds {
                    audit.violations.push(format!("agent {}: {text}", member.index));
                }
            };

            check(
                member.open_cycles == 0,
                format!("{} cycles are still pending", member.open_cycles),
            );
            for cycle in member.own_cycles().filter(|cycle| cycle.is_opener()) {
                let text = format!("its node has no payment for the committed cycle {}", cycle.id);
                check(member.route_of(cycle).is_some(), text);
            }

            let Rebates { accounts, credit_member_msat, credit_total_msat } = &member.rebates;
            let costs = member.own_cycles().filter_map(|cycle| cycle.cost_msat);
            let booked: i128 =
                costs.chain(accounts.iter().map(|account| account.net_msat)).map(i128::from).sum();
            let disputed: u64 = accounts.iter().map(|account| account.disputed_msat).sum();
            let outflow = self.cycles_outflow_msat(member);
            let text =
                format!("cycles cost its node {outflow} msat, but its accounts show {booked}");
            check(outflow.abs_diff(booked) <= disputed.into(), text);

            let is_within_member_limit =
                accounts.iter().all(|account| account.net_msat <= credit_member_msat.cast_signed());
            let text =
                format!("it is owed {} msat, beyond its credit limits", member.claims_msat());
            check(is_within_member_limit && member.claims_msat() <= *credit_total_msat, text);
        }
    }

    /// Each member's total rebalancing cost, less the rebates that it is still owed.
    pub(crate) fn costs_msat(&self) -> impl Iterator<Item = i128> {
        self.members.iter().map(|member| {
            let opened = member.own_cycles().filter(|cycle| cycle.is_opener());
            let fee_msat = |route| fees(route).map(|(_, msat)| i128::from(msat)).sum::<i128>();
            let cycle_fees_msat: i128 =
                opened.filter_map(|cycle| member.route_of(cycle)).map(fee_msat).sum();
            let all_fees_msat: i128 =
                member.history.succeeded.iter().map(|route| fee_msat(route)).sum();
            let own_payment_fees_msat = all_fees_msat - cycle_fees_msat;

            own_payment_fees_msat
                + self.cycles_outflow_msat(member)
                + i128::from(member.history.invoice_fees_msat)
                - i128::from(member.claims_msat())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::ChannelId;
    use serde_json::json;

    /// Member 0 opens a cycle through member 1 (fee 500) and a non-member (fee 100). Each bears 50
    /// msat, so the rebate is 550.
    fn accounts(paid_msat: u64, owed_msat: i64) -> Accounts {
        let key = |node: u8| NodeKey([node; 33]);
        let htlc = |to, amount_msat| RouteHtlc {
            channel: ChannelId(0),
            to: key(to),
            amount_msat,
            cltv_delta: 0,
        };
        let member = |index: u8, role, net_msat, history| {
            let cycle = json!({
                "id": "c", "epoch": 7, "amount_msat": 9_000, "route": [], "hops": 3,
                "members": 2, "through_non_members": true, "scorer": "model",
                "outcome": "committed", "role": role, "cost_msat": 50, "probability_ppm": 1,
            });
            let rebates = json!({
                "accounts": [{ "member": "", "net_msat": net_msat, "disputed_msat": 0 }],
                "credit_member_msat": 2_000, "credit_total_msat": 10_000,
            });
            let (cycles, rebates) = serde_json::from_value(json!([[cycle], rebates])).unwrap();
            Member {
                index: index.into(),
                key: key(index),
                history,
                cycles,
                open_cycles: 0,
                rebates,
            }
        };
        let succeeded = vec![vec![htlc(1, 9_600), htlc(2, 9_100), htlc(0, 9_000)]];
        let opener = History { succeeded, invoices_received_msat: paid_msat, ..History::default() };
        let debtor = History { invoices_paid_msat: paid_msat, ..History::default() };
        let members = vec![
            member(0, "opener", owed_msat, opener),
            member(1, "forwarder", -owed_msat, debtor),
        ];
        Accounts { members, has_failed_payments: true, cycles: BTreeMap::new() }
    }

    fn violations(accounts: &Accounts) -> usize {
        let mut audit = ClusterAudit::default();
        accounts.audit(&mut audit);
        audit.violations.len()
    }

    #[test]
    fn a_settled_cycle_names_its_route_and_each_members_share() {
        let keys = [0, 1, 2].map(|node| NodeKey([node; 33]).to_string());
        let [cycle] = accounts(0, 550).settled_cycles(&keys).try_into().unwrap();
        assert_eq!((cycle.epoch, cycle.fee_msat, cycle.route), (7, 600, vec![0, 1, 2]));
        let share = |node, rebate_msat| CostShare { node, cost_msat: 50, rebate_msat };
        assert_eq!(cycle.shares, [share(0, None), share(1, Some(550))]);
    }

    #[test]
    fn a_rebate_is_either_owed_or_paid_once() {
        let owed = accounts(0, 550);
        let paid = accounts(550, 0);
        assert_eq!((violations(&owed), violations(&paid)), (0, 0));
        assert_eq!(
            (owed.figures().rebates_unpaid_msat, paid.figures().external_fees_msat),
            (550, 100)
        );
        assert_eq!(paid.figures().settled_htlcs, Some(3));
        assert_eq!(paid.figures().route_fees_msat, Some(600));
        assert_eq!(paid.costs_msat().collect::<Vec<_>>(), [50, 50]);
        assert_eq!(violations(&accounts(1_100, 0)), 2, "paid twice");
        assert_eq!(violations(&accounts(0, 0)), 2, "forgotten");
    }
}
