//! Delays the node's own rebalancing payments for a channel while a cycle is refilling it, or while
//! a forming group may soon do so for free.

use super::CyclePolicy;
use crate::group::cycles::groups::JoinedGroup;
use debal_liquidity::Method;
use debal_liquidity::{Proposal, Reason};
use debal_protocol::cycles::Attempt;
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The time that members get to agree on a private channel, and for a pass to offer it (G33).
const AGREEMENT_TIME: Duration = Duration::from_secs(60);
/// How long payments for a ring's nodes wait after its list has changed. Without this wait, the
/// next pass could pay before the ring is marked as forming.
const LIST_START_TIME: Duration = Duration::from_secs(5);
const AWAITS_MEMBERS: &str = "the members are forming their group, or agreeing on a channel";

/// The nodes on the lists that a reload has added or edited.
pub(super) struct ListChange {
    pub(super) nodes: BTreeSet<NodeKey>,
    pub(super) at: Instant,
}

impl CyclePolicy {
    /// Excludes a channel and its parallel ones from cycles, while another method rebalances it.
    /// Fails if that method must wait.
    pub(crate) fn hold(&self, channel: u64) -> Result<(), Reason> {
        if self.awaits_members(channel) {
            let text = AWAITS_MEMBERS.to_owned();
            return Err(Reason::Unavailable { method: Method::Cycle, text });
        }
        if self.has_left_scope(channel) {
            self.approvals.wake();
            let text = "the goal no longer covers this channel".to_owned();
            return Err(Reason::Unavailable { method: Method::Cycle, text });
        }

        self.with_budget(|state| {
            let peers = state.pass.iter().flat_map(|pass| &pass.offers.peers);
            let peer = peers
                .filter(|(_, offer)| offer.channels.contains(&ChannelId(channel)))
                .map(|(peer, _)| *peer)
                .next();

            // Index 0 is the side on which a cycle arrives.
            let refills = |attempt: &Attempt| {
                Some(attempt.peers[0]) == peer || attempt.channels[0].0 == channel
            };
            if state.member.in_flight().any(refills) {
                return Err(Reason::InProgress(Method::Cycle));
            }

            if let Some(peer) = peer {
                state.held.insert(channel, peer);
            }
            Ok(())
        })
    }

    pub(crate) fn release(&self, channel: u64) {
        self.state().held.remove(&channel);
    }

    /// Marks as waiting the proposals that `hold` would refuse because of a forming group, so that
    /// the status does not announce them as payments.
    pub(crate) fn defer_to_members(&self, proposals: &[Proposal]) {
        let channels = proposals.iter().map(|proposal| proposal.need.channel);
        for channel in channels.filter(|channel| self.awaits_members(*channel)) {
            self.approvals.revise_decision(channel, &[], AWAITS_MEMBERS);
        }
    }

    fn peer_of(&self, channel: u64) -> Option<NodeKey> {
        self.own_channels(&[channel]).first().map(|own| own.peer)
    }

    /// Whether a payment into a channel should wait, because a free cycle may soon be possible.
    fn awaits_members(&self, channel: u64) -> bool {
        let Some(peer) = self.peer_of(channel) else {
            return self.groups.links.all().iter().any(|link| link.is_forming());
        };

        let is_newly_listed = (self.state().list_change.as_ref()).is_some_and(|change| {
            change.at.elapsed() < LIST_START_TIME && change.nodes.contains(&peer)
        });
        if is_newly_listed || self.groups.is_home_forming(peer) {
            return true;
        }

        let Some(slot) = self.groups.assignment().home(peer) else { return false };
        let Some(home) = self.groups.get(slot) else {
            // The session of the home group has not started yet.
            return self.started_at.elapsed() < AGREEMENT_TIME
                && self.trust.is_trusted_anywhere(peer);
        };
        self.awaits_loans(&home, peer, channel)
    }

    /// Whether the members of `home` may still offer a loan for a channel. Bids and own payments
    /// both wait for that (G33).
    pub(super) fn awaits_loans(&self, home: &JoinedGroup, peer: NodeKey, channel: u64) -> bool {
        let is_private = !self.state().public.contains(&channel);
        let regrouped_at = self.group_state(home.view.id).lock().regrouped_at;
        // In a ring, public channels wait too, because the payment may have been proposed by a pass
        // that ran before the last member joined.
        let may_join_loans =
            home.link.ring().is_some() || (is_private && self.shares_private_channels());
        may_join_loans
            && regrouped_at.is_none_or(|at| at.elapsed() < AGREEMENT_TIME)
            && self.trust.trusted_members(home).contains(&peer)
    }

    /// Whether the goal has ceased to cover a channel since the last pass.
    fn has_left_scope(&self, channel: u64) -> bool {
        self.peer_of(channel).is_some_and(|peer| {
            self.approvals.policy().members.contains(&peer)
                && !self.peers_in_scope().contains(&peer)
        })
    }
}
