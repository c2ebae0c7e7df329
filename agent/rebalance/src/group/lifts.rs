//! Overrides a member's announced limit in our graph if the member's loan shows that the limit is
//! outdated. Such an override is called a lift.
//!
//! If our node was down when a member raised its limit, it can miss that gossip for days. Loans are
//! published every epoch, so they are more recent.

use crate::group::CyclePlanner;
use crate::group::network::Side;
use crate::group::score::search::Risks;
use crate::search::graph::Policy;
use debal_fees::announced::{BALANCE_PER_LIMIT_PERCENT, is_marked};
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The loans of the newest epoch, and the limits that they override.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lifts {
    epoch: u64,
    loans: BTreeMap<NodeKey, Vec<Loan>>,
    /// The directions on which a cycle has failed under an override. They get no further override
    /// in this epoch, or else a false loan would spoil every plan.
    refuted: BTreeSet<Side>,
    /// The graph's own policies of the overridden directions.
    replaced: BTreeMap<Side, Policy>,
}

impl CyclePlanner {
    /// Takes in a member's loans.
    pub fn learn_loans(&mut self, member: NodeKey, lending: &Lending) {
        if lending.epoch() < self.lifts.epoch {
            return;
        }

        self.undo_lifts();
        if lending.epoch() > self.lifts.epoch {
            self.lifts = Lifts { epoch: lending.epoch(), ..Lifts::default() };
        }
        self.lifts.loans.insert(member, lending.loans().to_vec());
        self.apply_lifts();
    }

    /// Ends the override of a direction on which a cycle has failed, for the rest of the epoch.
    pub(crate) fn refute_lift(&mut self, side: Side) {
        if let Some(policy) = self.lifts.replaced.remove(&side) {
            self.lifts.refuted.insert(side);
            self.replace_policy(side, policy);
        }
    }

    pub(crate) fn apply_lifts(&mut self) {
        let loans = self.lifts.loans.iter();
        let loans = loans.flat_map(|(member, loans)| loans.iter().map(move |loan| (member, loan)));
        let lifts: Vec<Lift> =
            loans.filter_map(|(member, loan)| self.lift(*member, loan)).collect();

        for Lift { side, policy, max_msat } in lifts {
            self.lifts.replaced.insert(side, policy);
            self.replace_policy(side, Policy { max_msat, ..policy });
        }
    }

    /// Removes all overrides, so that other groups' planners, which share the graph, do not see
    /// them (M5).
    pub(crate) fn undo_lifts(&mut self) {
        for (side, policy) in std::mem::take(&mut self.lifts.replaced) {
            self.replace_policy(side, policy);
        }
    }

    fn lift(&self, member: NodeKey, loan: &Loan) -> Option<Lift> {
        let index = self.network.leaving_by(loan.channel, self.network.node(member)?)?;
        let side = self.network.side(index);
        let arc = self.network.arc(index);

        // The loan states one balance for all channels with the peer. Assume the worst for this
        // channel: that the parallel ones are full.
        let parallel_sat = loan.capacity_sat.saturating_sub(arc.capacity_sat);
        let balance_sat = loan.local_sat.saturating_sub(parallel_sat);
        let limit_sat = arc.policy.max_msat / 1_000;
        let max_sat = loan.send_sat.min(balance_sat);

        // `is_marked` recognises a `max_htlc` that an agent has lowered. That agent would have
        // raised it again before the balance grew this far above it.
        let is_outdated = is_marked(arc.policy.max_msat)
            && balance_sat > limit_sat.saturating_mul(BALANCE_PER_LIMIT_PERCENT) / 100
            && max_sat > limit_sat
            && !self.lifts.refuted.contains(&side);
        is_outdated.then(|| Lift {
            side,
            policy: arc.policy,
            max_msat: max_sat.saturating_mul(1_000),
        })
    }

    fn replace_policy(&mut self, side: Side, policy: Policy) {
        Arc::make_mut(&mut self.network).correct(side, policy);
        self.risks = Risks::default();
    }
}

struct Lift {
    side: Side,
    policy: Policy,
    max_msat: u64,
}
