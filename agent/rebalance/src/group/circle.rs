//! Finds the circles, which are the sets of members that trust and lend to each other (L3), and
//! converts their loans into offers for the planner.

use crate::group::network::Network;
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_protocol::cycles::{ChannelSummary, PlanRequest, Summary, Tier, Tiers};
use debal_types::{Bounded, NodeKey};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The most circles in a plan, because each costs the leader a search of the graph.
const MAX_CIRCLES: usize = 8;

/// Members that all trust each other.
#[derive(Clone)]
pub(crate) struct Circle<'a> {
    pub(crate) members: BTreeMap<NodeKey, &'a Lending>,
}

/// The pairs of nodes that share a channel on which at least one of them offers a loan. Each pair
/// is listed in both orders.
pub(crate) fn peers<'a>(
    lending: impl Iterator<Item = (NodeKey, &'a Lending)>,
    network: &Network,
) -> BTreeSet<(NodeKey, NodeKey)> {
    let mut peers = BTreeSet::new();
    for (member, own) in lending {
        for peer in own.loans().iter().filter_map(|loan| network.peer(member, loan.channel)) {
            peers.extend([(member, peer), (peer, member)]);
        }
    }
    peers
}

/// The members that would lend in one leader's plan.
struct Candidates {
    /// The candidates, in order of preference for joining a circle.
    order: Vec<NodeKey>,
    /// Each member's partners, which are the members that it trusts and that trust it.
    partners: BTreeMap<NodeKey, BTreeSet<NodeKey>>,
    peers: BTreeSet<(NodeKey, NodeKey)>,
}

impl Candidates {
    fn new(lending: &BTreeMap<NodeKey, Lending>, leader: NodeKey, network: &Network) -> Self {
        let willing = || {
            let all = lending.iter().map(|(member, own)| (*member, own));
            all.filter(|(member, own)| *member == leader || own.trusts(leader))
        };
        let mut partners: BTreeMap<NodeKey, BTreeSet<NodeKey>> = BTreeMap::new();
        for (member, own) in willing() {
            let mutual = willing().filter(|(other, theirs)| {
                *other != member && own.trusts(*other) && theirs.trusts(member)
            });
            partners.insert(member, mutual.map(|(other, _)| other).collect());
        }

        // Members that share the most partners with the leader come first, so that a newcomer whom
        // only some members trust does not split an established circle. The plain number of
        // partners only breaks ties: guests (members without a vote) could raise it by trusting
        // each other, but cannot make the leader's partners trust them.
        let leaders_partners = partners.get(&leader).cloned().unwrap_or_default();
        let mut order: Vec<NodeKey> = partners.keys().copied().collect();
        order.sort_by_cached_key(|member| {
            let own = &partners[member];
            Reverse((*member == leader, own.intersection(&leaders_partners).count(), own.len()))
        });
        Self { order, partners, peers: peers(willing(), network) }
    }

    /// The partners of `member` that have a channel with it.
    fn neighbours(&self, member: NodeKey) -> impl Iterator<Item = NodeKey> {
        self.order.iter().copied().filter(move |other| {
            self.partners[&member].contains(other) && self.peers.contains(&(member, *other))
        })
    }

    /// Grows a circle from `seeds`, by adding candidates that are partners of all its members so
    /// far. Those with a channel to a member come first, since they close cycles.
    fn grow(&self, seeds: &[NodeKey]) -> BTreeSet<NodeKey> {
        let mut members = BTreeSet::new();
        let mut remaining = self.order.clone();
        let mut adjacent = BTreeSet::new();
        let mut seeds = seeds.iter().copied();

        while let Some(member) = seeds.next().or_else(|| {
            let peer = remaining.iter().find(|other| adjacent.contains(*other));
            peer.or(remaining.first()).copied()
        }) {
            members.insert(member);
            remaining.retain(|other| self.partners[&member].contains(other));
            adjacent.extend(self.neighbours(member));
        }
        members
    }
}

impl<'a> Circle<'a> {
    /// Finds up to `MAX_CIRCLES` circles. Each member with a request should be in one, and should
    /// share one with each partner to which it has a channel. The requests of the leader and its
    /// partners are served first.
    pub(crate) fn all(
        lending: &'a BTreeMap<NodeKey, Lending>,
        leader: NodeKey,
        network: &Network,
    ) -> Vec<Self> {
        let candidates = Candidates::new(lending, leader, network);
        let mut circles: Vec<Self> = Vec::new();

        for requester in candidates.order.iter().filter(|member| lending[member].has_request()) {
            let pairs = candidates.neighbours(*requester).map(|peer| vec![*requester, peer]);
            for seeds in pairs.chain([vec![*requester]]) {
                let is_covered = |circle: &Self| circle.contains_all(seeds.iter().copied());
                if circles.len() == MAX_CIRCLES || circles.iter().any(is_covered) {
                    continue;
                }

                let members = candidates.grow(&seeds).into_iter();
                let circle = Self { members: members.map(|key| (key, &lending[&key])).collect() };
                circles.extend((circle.members.len() > 1).then_some(circle));
            }
        }
        circles
    }

    /// Treats all members in `lending` as one circle, whether or not they trust each other.
    pub(crate) fn of(lending: &'a BTreeMap<NodeKey, Lending>) -> Self {
        Self { members: lending.iter().map(|(member, own)| (*member, own)).collect() }
    }

    pub(crate) fn contains_all(&self, mut members: impl Iterator<Item = NodeKey>) -> bool {
        members.all(|member| self.members.contains_key(&member))
    }

    /// The members' summaries, with their loans in place of their ordinary offers. Of those offers,
    /// only the bids are kept.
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

/// A tier that has no price, and does not justify a cycle by itself.
pub(crate) const fn free_tier(amount_sat: u64) -> Tier {
    let price_ppm = 0;
    let wanted = false;
    Tier::new(amount_sat, price_ppm, wanted)
}

/// The lending terms of a hypothetical member that has a request and offers these loans. This and
/// the other "what if" functions below serve to explain a plan to the operator.
pub(crate) fn assumed_lending(loans: impl IntoIterator<Item = Loan>) -> Lending {
    let epoch = 0;
    let has_request = true;
    Lending::new(epoch, has_request, &BTreeSet::new(), loans)
}

/// A channel's summary that offers the amounts of its loan for free, and keeps only its bids.
fn with_loan(channel: &ChannelSummary, lending: &Lending) -> ChannelSummary {
    let loan = lending.loans().iter().find(|loan| loan.channel == channel.channel);
    let send_sat = loan.map_or(0, |loan| loan.send_sat);
    let receive_sat = loan.map_or(0, |loan| loan.receive_sat);

    let bids = channel.receive.iter().copied().take_while(|tier| tier.price_ppm > 0);
    let receive: Tiers = bids.chain([free_tier(receive_sat)]).collect();

    let mut offered = channel.clone();
    offered.receive = receive.limited(receive_sat);
    offered.send = [free_tier(send_sat)].into_iter().collect();
    offered
}

/// What if each member offered loans that match those of its peers? Returns all loans under that
/// assumption.
pub(crate) fn completed(
    lending: &BTreeMap<NodeKey, Lending>,
    network: &Network,
) -> BTreeMap<NodeKey, Lending> {
    with_loans(&Circle::of(lending), network, |loan| loan)
}

/// What if the members outside `circle` (the bystanders) lent as much as their peers do, with no
/// minimum amount? Returns `request` under that assumption, or `None` if the circle has all
/// members.
pub(crate) fn with_bystanders(
    request: &PlanRequest,
    circle: &Circle<'_>,
    network: &Network,
) -> Option<PlanRequest> {
    let template = circle.members.keys().find_map(|member| request.offers.get(member))?;
    let no_loans = assumed_lending([]);
    let mut group: Circle<'_> = circle.clone();
    for member in &request.members {
        group.members.entry(*member).or_insert(&no_loans);
    }

    let mut wider = request.clone();
    wider.lending = with_loans(&group, network, |loan| loan);
    for (member, lending) in &mut wider.lending {
        if let Some(published) = circle.members.get(member) {
            lending.clone_from(published);
            continue;
        }

        let listed =
            |loan: &Loan| ChannelSummary::new(loan.channel, loan.local_sat, loan.capacity_sat);
        let mut summary = template.clone();
        summary.channels = Bounded::first_of(lending.loans().iter().map(listed));
        summary.min_amount_sat = 1;
        wider.offers.insert(*member, summary);
        wider.participation.remove(member);
    }
    (group.members.len() > circle.members.len()).then_some(wider)
}

/// Like [`completed`], but what if each member also lent its whole balance, instead of keeping it
/// within the range that its operator allows?
pub(crate) fn unbounded(circle: &Circle<'_>, network: &Network) -> BTreeMap<NodeKey, Lending> {
    with_loans(circle, network, |loan| Loan {
        send_sat: loan.local_sat,
        receive_sat: loan.capacity_sat.saturating_sub(loan.highest_local_sat()),
        ..loan
    })
}

/// Each member's loans, with `change` applied. Where only one end of a channel has published a
/// loan, the other is assumed to have the matching one.
fn with_loans(
    circle: &Circle<'_>,
    network: &Network,
    change: fn(Loan) -> Loan,
) -> BTreeMap<NodeKey, Lending> {
    // The loans, by member and peer.
    let mut loans = BTreeMap::<NodeKey, BTreeMap<NodeKey, Loan>>::new();
    for (member, lending) in &circle.members {
        for loan in lending.loans() {
            let Some(peer) = network.peer(*member, loan.channel) else { continue };
            loans.entry(*member).or_default().insert(peer, *loan);

            let peers_loan = Loan {
                local_sat: loan.capacity_sat.saturating_sub(loan.highest_local_sat()),
                send_sat: loan.receive_sat,
                receive_sat: loan.send_sat,
                ..*loan
            };
            loans.entry(peer).or_default().entry(*member).or_insert(peers_loan);
        }
    }

    let lending = |member: &NodeKey| {
        let own = loans.get(member).into_iter().flat_map(BTreeMap::values).copied().map(change);
        (*member, assumed_lending(own))
    };
    circle.members.keys().map(lending).collect()
}
