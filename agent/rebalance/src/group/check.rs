//! The opener's check of a planned route against its own graph: that the hops form a cycle, and
//! that each gets the fee and the CLTV delta of its policy. Balances play no part in it.

use crate::group::CyclePlanner;
use crate::group::stuck::StuckHop;
use crate::search::graph::{Hop, RoutingGraph};
use debal_protocol::cycles::participant::CheckedRoutes;
use debal_protocol::cycles::{Cycle, CycleError, CycleId, OwnCycle, PaymentHash};
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeSet;

/// The leader's graph and ours can differ by a recent update. So a node that is not a party may be
/// paid a quarter more than its fee in our graph, plus this amount.
const TOLERANCE_MSAT: u64 = 2_000;

/// The reason that an opener rejects a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    /// The cycle breaks a rule that needs no graph.
    #[error(transparent)]
    Malformed(#[from] CycleError),
    /// The graph lacks the channel, or it does not start where the hop before it ends.
    #[error("channel {0} is unknown, or does not continue the route")]
    Disconnected(ChannelId),
    /// The route does not end at the opener, or passes a node twice.
    #[error("the route is not a simple cycle")]
    NotACycle,
    /// Another node sends the hop of this party.
    #[error("member {0:?} does not send the hop that the plan assigns to it")]
    Misplaced(NodeKey),
    /// The channel is disabled, or the amount is outside its HTLC limits.
    #[error("channel {0} does not accept the amount")]
    Unusable(ChannelId),
    /// The fee or the CLTV delta is less than the channel's policy.
    #[error("the fee or CLTV delta for channel {0} is too low")]
    Underpaid(ChannelId),
    /// A non-member gets clearly more than its policy without inbound discounts.
    #[error("the fee for channel {0} is too high")]
    Overpaid(ChannelId),
    /// The channel leads to a non-party that may hold one of our stuck payments.
    #[error("channel {0} leads to a node of a stuck payment")]
    Stuck(ChannelId),
}

impl RouteError {
    /// The channel that caused the rejection, if the error names one.
    pub const fn channel(&self) -> Option<ChannelId> {
        match *self {
            Self::Disconnected(channel)
            | Self::Unusable(channel)
            | Self::Underpaid(channel)
            | Self::Overpaid(channel)
            | Self::Stuck(channel) => Some(channel),
            Self::Malformed(_) | Self::NotACycle | Self::Misplaced(_) => None,
        }
    }
}

impl CyclePlanner {
    /// Checks a cycle that we are to open with `hash`, adds the result to `routes`, and returns the
    /// hops to pay (F3, F8).
    ///
    /// # Errors
    /// The reason to refuse the route.
    pub fn check_own_cycle(
        &self,
        id: CycleId,
        cycle: &Cycle,
        hash: PaymentHash,
        routes: &mut CheckedRoutes,
    ) -> Result<Vec<Hop>, RouteError> {
        // A leader avoids a refused channel for an hour, which would stall a ring long after the
        // stuck payment has ended. So a stuck hop to a party does not refuse the route. It only
        // marks the cycle as blocked, which lets another party open it.
        let stuck_hop = self.stuck_hop(cycle);
        let hops = match stuck_hop {
            Some(StuckHop::ToOutsider(channel)) => Err(RouteError::Stuck(channel)),
            Some(StuckHop::ToParty) | None => self.route(cycle),
        };
        let hops = hops.inspect_err(|error| routes.refused.extend(error.channel()))?;

        let mut own = OwnCycle::new(hops.iter().map(|hop| hop.to).collect(), hash);
        own.is_blocked = stuck_hop.is_some();
        routes.own.insert(id, own);
        Ok(hops)
    }

    /// The arcs of a cycle, from the opener on.
    pub(crate) fn arcs(&self, cycle: &Cycle) -> Result<Vec<u32>, RouteError> {
        let opener = cycle.opener().ok_or(CycleError::Parties)?.node;
        let start = self.network.node(opener).ok_or(RouteError::Misplaced(opener))?;

        let mut current = start;
        let mut visited = BTreeSet::new();
        let mut arcs = Vec::new();
        for hop in &cycle.hops {
            let arc = self.network.leaving_by(hop.channel, current);
            let arc = arc.ok_or(RouteError::Disconnected(hop.channel))?;
            current = self.network.arc(arc).to;
            visited.insert(current);
            arcs.push(arc);
        }
        if current == start && visited.len() == arcs.len() {
            Ok(arcs)
        } else {
            Err(RouteError::NotACycle)
        }
    }

    /// The sender of each hop, the opener first; `None` if the graph has no such cycle.
    pub fn nodes(&self, cycle: &Cycle) -> Option<Vec<NodeKey>> {
        let sender = |arc: u32| self.network.graph.key(self.network.arc(arc).from);
        Some(self.arcs(cycle).ok()?.into_iter().map(sender).collect())
    }

    /// The hops to pay, if the cycle agrees with our graph.
    ///
    /// # Errors
    /// The first disagreement.
    pub fn route(&self, cycle: &Cycle) -> Result<Vec<Hop>, RouteError> {
        cycle.check()?;
        let graph = &self.network.graph;
        let arcs: Vec<_> = self.arcs(cycle)?.into_iter().map(|arc| self.network.arc(arc)).collect();
        for party in &cycle.parties {
            if graph.key(arcs[usize::from(party.hop)].from) != party.node {
                return Err(RouteError::Misplaced(party.node));
            }
        }

        for index in 1..arcs.len() {
            let into = cycle.hops[index - 1];
            let out = cycle.hops[index];
            let policy = arcs[index].policy;
            if policy.disabled || !(policy.min_msat..=policy.max_msat).contains(&out.amount_msat) {
                return Err(RouteError::Unusable(out.channel));
            }

            let paid_msat = into.amount_msat - out.amount_msat;
            let due_msat =
                |inbound| RoutingGraph::forwarding_fee_msat(inbound, arcs[index], out.amount_msat);
            let blocks = into.cltv_delta - out.cltv_delta;
            // A discount that we cannot see may waive the whole fee. If it does not, the HTLC fails
            // at no cost, and the failure gives the leader the hop and its policy.
            let min_fee_msat =
                if self.sees_inbound_fees { due_msat(arcs[index - 1].inbound) } else { 0 };
            if paid_msat < min_fee_msat || blocks < policy.delta {
                return Err(RouteError::Underpaid(out.channel));
            }

            // The upper limit ignores inbound discounts, because the leader may not see them.
            let max_fee_msat = due_msat(arcs[index - 1].undiscounted());
            let is_party = cycle.parties.iter().any(|party| usize::from(party.hop) == index);
            if !is_party
                && paid_msat.saturating_sub(max_fee_msat) > max_fee_msat / 4 + TOLERANCE_MSAT
            {
                return Err(RouteError::Overpaid(out.channel));
            }
        }

        let hops = cycle.hops.iter().zip(arcs).map(|(hop, arc)| Hop {
            id: arc.id,
            to: graph.key(arc.to),
            amount_msat: hop.amount_msat,
            delta: hop.cltv_delta,
        });
        Ok(hops.collect())
    }
}
