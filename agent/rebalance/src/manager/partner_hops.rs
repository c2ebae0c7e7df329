//! Limits that keep the node's own payments from draining a trusted member's channels (L6, M7).

use crate::manager::NodeSnapshot;
use crate::manager::lending::Partners;
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// The most that our own payments may move over the channels of trusted members.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartnerHops {
    /// The most that our payments may move over each hop, by its sending and receiving node.
    limits_sat: BTreeMap<[NodeKey; 2], u64>,
    /// Kept for each member, because members of different groups renew their loans at different
    /// times.
    usage: BTreeMap<NodeKey, LoanUsage>,
}

/// The amount that we have paid since a member published its loans for `epoch`. It reduces the
/// limits of all that member's hops.
#[derive(Clone, Copy, Debug)]
struct LoanUsage {
    epoch: u64,
    paid_sat: u64,
}

impl PartnerHops {
    pub(crate) fn update(&mut self, node: &NodeSnapshot, partners: &Partners) {
        self.usage.retain(|member, usage| {
            partners.loans.get(member).map(Lending::epoch) == Some(usage.epoch)
        });
        for (member, lending) in &partners.loans {
            self.usage.entry(*member).or_insert(LoanUsage { epoch: lending.epoch(), paid_sat: 0 });
        }

        self.limits_sat.clear();
        if partners.loans.is_empty() {
            return;
        }

        let mut channels: BTreeMap<[NodeKey; 2], BTreeSet<u64>> = BTreeMap::new();
        // Skip our own channels, which are limited by our settings and not by members' loans.
        for edge in node.graph.edges.iter().filter(|edge| !edge.ends.contains(&node.info.key)) {
            let [one, other] = edge.ends;
            for ends @ [partner, _] in [[one, other], [other, one]] {
                if partners.loans.contains_key(&partner) {
                    channels.entry(ends).or_default().insert(edge.id);
                }
            }
        }

        for ([partner, peer], ids) in channels {
            let published = partners.loans.get(&partner).map_or(&[][..], Lending::loans);
            let loans = || published.iter().filter(|loan| ids.contains(&loan.channel.0));
            // A hop that the partner's loans and summaries leave out may belong to another of its
            // groups, and gets no limit. Otherwise a partner that joins another ring would close
            // routes that we had (M7).
            let may_be_in_other_group = !partners.trusted.contains(&peer)
                && (partners.partial_lenders.get(&partner))
                    .is_some_and(|named| named.is_disjoint(&ids));
            if may_be_in_other_group && loans().next().is_none() {
                continue;
            }

            let paid_sat = self.usage.get(&partner).map_or(0, |usage| usage.paid_sat);
            let send_sat = loans().map(harmless_send_sat).min().unwrap_or(0);
            let receive_sat = loans().map(harmless_receive_sat).min().unwrap_or(0);
            self.limit([partner, peer], send_sat.saturating_sub(paid_sat));
            self.limit([peer, partner], receive_sat.saturating_sub(paid_sat));
        }
    }

    pub(crate) fn note_payment(&mut self, sat: u64) {
        for usage in self.usage.values_mut() {
            usage.paid_sat = usage.paid_sat.saturating_add(sat);
        }
        for limit_sat in self.limits_sat.values_mut() {
            *limit_sat = limit_sat.saturating_sub(sat);
        }
    }

    fn limit(&mut self, hop: [NodeKey; 2], sat: u64) {
        let limit_sat = self.limits_sat.entry(hop).or_insert(sat);
        *limit_sat = sat.min(*limit_sat);
    }

    /// The hops of trusted members whose amount limit a rebalance of `amount_sat` would exceed.
    pub(crate) fn avoided(&self, amount_sat: u64) -> Vec<[NodeKey; 2]> {
        self.limits_sat.iter().filter(|(_, sat)| **sat < amount_sat).map(|(hop, _)| *hop).collect()
    }
}

/// The most that a channel can send within its loan without ending further from half its capacity.
fn harmless_send_sat(loan: &Loan) -> u64 {
    loan.local_sat.saturating_mul(2).saturating_sub(loan.capacity_sat).min(loan.send_sat)
}

fn harmless_receive_sat(loan: &Loan) -> u64 {
    let twice_sat = loan.highest_local_sat().saturating_mul(2);
    loan.capacity_sat.saturating_sub(twice_sat).min(loan.receive_sat)
}
