//! The lenders' part of a market, which is the planner's working state: their loans, their open
//! requests, and the bystanders (L7, L8).
//!
//! A circle is a set of members that trust and lend to each other. A bystander is a member that a
//! route passes without making it a party. A request is overdue once it has made no progress for
//! several epochs; only then may its bid pay other members.

use crate::group::circle::{Circle, free_tier};
use crate::group::market::Market;
use debal_protocol::cycles::PlanRequest;
use debal_protocol::cycles::lending::Loan;
use debal_protocol::cycles::participation::OpenRequest;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The loans, requests and bystanders of a market. Nodes are named by their numbers in the graph.
#[derive(Default)]
pub(crate) struct Lenders {
    /// The loans by member and peer, if this is the market of one circle.
    pub(crate) loans: BTreeMap<(u32, u32), Loan>,
    /// The open requests, by member and peer.
    requests: BTreeMap<(u32, u32), OpenRequest>,
    /// The members that have a request but name no channel to refill, for example because they have
    /// too much local balance.
    unnamed_requests: BTreeSet<u32>,
    /// The members that would be a hop of a cycle without being a party.
    bystanders: BTreeSet<u32>,
    /// Whether the cycles of a circle may pass the bystanders.
    pays_bystanders: bool,
    /// The members that take part in a cycle only as its opener.
    opens_only: BTreeSet<u32>,
    /// The members that have failed to forward a cycle in an earlier round.
    failed_forwarders: BTreeSet<u32>,
}

impl Market<'_> {
    /// Records the requests and restrictions that the lenders have published beside their
    /// summaries, and finds the bystanders.
    pub(crate) fn follow_lenders(&mut self, request: &PlanRequest) {
        let network = self.network;
        let node_of = |member: &NodeKey| network.node(*member);

        let roster = request.members.iter().filter_map(node_of);
        self.lenders.bystanders = roster.filter(|node| !self.is_member[*node as usize]).collect();
        self.lenders.failed_forwarders =
            request.failed_forwarders.iter().filter_map(node_of).collect();

        for (member, lending) in &request.lending {
            let named = request.participation.get(member);
            if lending.has_request() && named.is_none_or(|named| named.requests().is_empty()) {
                self.lenders.unnamed_requests.extend(node_of(member));
            }
        }

        for (member, participation) in &request.participation {
            let Some(node) = node_of(member) else { continue };
            for open in participation.requests() {
                let ends = self.ends(*member, open.channel);
                self.lenders.requests.extend(ends.map(|ends| (ends, *open)));
            }
            if participation.opens_only() {
                self.lenders.opens_only.insert(node);
                if !self.is_member[node as usize] {
                    self.ban_node(node);
                }
            }
        }
    }

    /// Makes this the market of a circle, whose [`Circle::offers`] it was built from.
    pub(crate) fn lend_within(&mut self, circle: &Circle<'_>) {
        for (member, lending) in &circle.members {
            for loan in lending.loans() {
                let ends = self.ends(*member, loan.channel);
                self.lenders.loans.extend(ends.map(|ends| (ends, *loan)));
            }
        }
        self.update_offered();
    }

    /// Lets a circle's cycles pass bystanders. Returns whether there are any.
    pub(crate) fn admit_bystanders(&mut self) -> bool {
        self.lenders.pays_bystanders = true;
        self.update_offered();
        !self.lenders.bystanders.is_empty()
    }

    /// A member and its peer on one of its channels.
    fn ends(&self, member: NodeKey, channel: ChannelId) -> Option<(u32, u32)> {
        let node = self.network.node(member)?;
        Some((node, self.network.arc(self.network.leaving_by(channel, node)?).to))
    }

    pub(crate) fn is_lending(&self) -> bool {
        !self.lenders.loans.is_empty()
    }

    /// The loans of an arc's sender and receiver.
    pub(crate) fn loans(&self, index: u32) -> [Option<&Loan>; 2] {
        let arc = self.network.arc(index);
        [(arc.from, arc.to), (arc.to, arc.from)].map(|ends| self.lenders.loans.get(&ends))
    }

    /// The open request of an arc's receiver.
    pub(crate) fn request(&self, index: u32) -> Option<&OpenRequest> {
        let arc = self.network.arc(index);
        self.lenders.requests.get(&(arc.to, arc.from))
    }

    /// Whether sending over an arc serves a request: either its receiver has asked for balance on
    /// it, or its sender has a request that names no channel, and holds more than half here.
    pub(crate) fn is_requested(&self, index: u32) -> bool {
        let [sender, _] = self.loans(index);
        let has_surplus = sender.is_some_and(|loan| loan.local_sat > loan.capacity_sat / 2)
            && self.lenders.unnamed_requests.contains(&self.network.arc(index).from);
        has_surplus || self.request(index).is_some()
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.lenders.requests.is_empty()
    }

    pub(crate) fn has_overdue_request(&self) -> bool {
        let mut requests = self.lenders.requests.iter();
        requests.any(|((node, _), open)| open.is_overdue && self.is_member[*node as usize])
    }

    pub(crate) fn is_bystander(&self, node: u32) -> bool {
        self.lenders.bystanders.contains(&node)
    }

    pub(crate) fn has_failed_as_forwarder(&self, node: u32) -> bool {
        self.is_lending() && self.lenders.failed_forwarders.contains(&node)
    }

    /// Whether an arc can only be the first hop. A node can send over a direction it has disabled.
    pub(crate) fn needs_opener(&self, index: u32) -> bool {
        let arc = self.network.arc(index);
        arc.policy.disabled || self.lenders.opens_only.contains(&arc.from)
    }

    /// The arcs to and from bystanders, which `bystander_room_sat` restricts. There are none unless
    /// this is a circle's market.
    pub(crate) fn bystander_arcs(&self) -> impl Iterator<Item = u32> {
        let bystanders = self.lenders.bystanders.iter().filter(|_| self.is_lending());
        let entering = bystanders.flat_map(|node| self.network.graph.entering(*node));
        entering.flat_map(|arc| [*arc, arc ^ 1])
    }

    /// The most that a circle's cycles may send over an arc without harming a bystander at either
    /// end. It is zero until bystanders are admitted, and unlimited for other arcs.
    pub(crate) fn bystander_room_sat(&self, index: u32) -> u64 {
        match self.is_lending().then(|| self.harmless_sat(index)).flatten() {
            Some(sat) if self.lenders.pays_bystanders => sat,
            Some(_) => 0,
            None => u64::MAX,
        }
    }

    /// The largest amount that is certain to move a bystander's channel towards a 50 % balance, and
    /// not past it. `None` if neither end is a bystander.
    pub(crate) fn harmless_sat(&self, index: u32) -> Option<u64> {
        let arc = self.network.arc(index);
        if !self.is_bystander(arc.from) && !self.is_bystander(arc.to) {
            return None;
        }

        Some(match self.loans(index) {
            [Some(sender), _] => sender.local_sat.saturating_sub(sender.capacity_sat / 2),
            [_, Some(receiver)] => {
                (receiver.capacity_sat / 2).saturating_sub(receiver.highest_local_sat())
            }
            [None, None] => {
                let low_sat = self.beliefs.bound(self.network.direction(index), self.now_s).low_sat;
                low_sat.saturating_sub(self.held_sat(index)).saturating_sub(arc.capacity_sat / 2)
            }
        })
    }

    /// Keeps a request that is not overdue from paying for anything in this market.
    pub(crate) fn withdraw_bid(&mut self, member: NodeKey, channel: ChannelId) {
        let Some(ends) = self.ends(member, channel) else { return };
        if self.lenders.requests.get(&ends).is_some_and(|open| !open.is_overdue)
            && let Some(offer) = self.offers.get_mut(&ends)
        {
            offer.receive = [free_tier(offer.receive.total_sat())].into_iter().collect();
        }
    }

    /// In the market of ordinary offers, withdraws the bids of circle members whose requests are
    /// not overdue. Such a bid may pay only non-members, and the circle's own market has already
    /// searched those routes. Here it would only attract cycles that it may not pay for.
    pub(crate) fn withdraw_waiting_bids(&mut self) {
        for ((node, _), open) in self.lenders.requests.clone() {
            let member = self.network.graph.key(node);
            let is_planned = self.circles.iter().any(|circle| circle.members.contains_key(&member));
            if is_planned {
                self.withdraw_bid(member, open.channel);
            }
        }
    }
}
