//! The sets of members that lend to each other (L3), and their loans as offers.

use debal_cycles::lending::Lending;
use debal_cycles::{ChannelSummary, NodeKey, Summary, Tier, Tiers};
use debal_types::Bounded;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Each circle costs the leader a search of the graph.
const CIRCLES: usize = 8;

/// Members that all trust each other.
#[derive(Clone)]
pub(crate) struct Circle<'a> {
    pub(crate) members: BTreeMap<NodeKey, &'a Lending>,
}

impl<'a> Circle<'a> {
    /// The circles that have a request. No member is in two, and the leader's comes first.
    pub(crate) fn all(lending: &'a BTreeMap<NodeKey, Lending>, leader: NodeKey) -> Vec<Self> {
        let mut partners: BTreeMap<NodeKey, BTreeSet<NodeKey>> = BTreeMap::new();
        for (member, own) in lending {
            let mutual = lending.iter().filter(|(other, theirs)| {
                *other != member && own.trusts(**other) && theirs.trusts(*member)
            });
            partners.insert(*member, mutual.map(|(other, _)| *other).collect());
        }

        // A newcomer that only some have confirmed must not split an established circle. Guests
        // can give each other any number of partners, but none of the leader's.
        let anchors = partners.get(&leader).cloned().unwrap_or_default();
        let mut order: Vec<NodeKey> = lending.keys().copied().collect();
        order.sort_by_key(|member| {
            let own = &partners[member];
            Reverse((*member == leader, own.intersection(&anchors).count(), own.len()))
        });

        let mut circles: Vec<Self> = Vec::new();
        for member in order {
            let admits = |circle: &&mut Self| {
                circle.members.keys().all(|other| partners[&member].contains(other))
            };
            match circles.iter_mut().find(admits) {
                Some(circle) => _ = circle.members.insert(member, &lending[&member]),
                None => circles.push(Self { members: [(member, &lending[&member])].into() }),
            }
        }

        circles.retain(Self::is_active);
        circles.truncate(CIRCLES);
        circles
    }

    fn is_active(&self) -> bool {
        self.members.len() > 1 && self.members.values().any(|lending| lending.has_request())
    }

    /// The members that would lend in a plan of `leader`, if they still form a circle.
    pub(crate) fn under(&self, leader: NodeKey) -> Option<Self> {
        let mut circle = self.clone();
        circle.members.retain(|member, lending| *member == leader || lending.trusts(leader));
        circle.is_active().then_some(circle)
    }

    pub(crate) fn contains_all(&self, mut members: impl Iterator<Item = NodeKey>) -> bool {
        members.all(|member| self.members.contains_key(&member))
    }

    /// The members' summaries with their loans in place of their offers. Only the bids stay.
    pub(crate) fn offers(
        &self,
        summaries: &BTreeMap<NodeKey, Summary>,
    ) -> BTreeMap<NodeKey, Summary> {
        let mut offers = BTreeMap::new();
        for (member, lending) in &self.members {
            let Some(mut summary) = summaries.get(member).cloned() else { continue };
            let channels = summary.channels.iter().map(|channel| with_loan(channel, lending));
            summary.channels = Bounded::first_of(channels);
            offers.insert(*member, summary);
        }
        offers
    }
}

fn with_loan(channel: &ChannelSummary, lending: &Lending) -> ChannelSummary {
    let loan = lending.loans().iter().find(|loan| loan.channel == channel.channel);
    let send_sat = loan.map_or(0, |loan| loan.send_sat);
    let receive_sat = loan.map_or(0, |loan| loan.receive_sat);

    let bids = channel.receive.iter().copied().take_while(|tier| tier.price_ppm > 0);
    let receive: Tiers = bids.chain([Tier::new(receive_sat, 0, false)]).collect();

    let mut offered = channel.clone();
    offered.receive = receive.limited(receive_sat);
    offered.send = [Tier::new(send_sat, 0, false)].into_iter().collect();
    offered
}
