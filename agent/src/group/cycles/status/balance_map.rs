//! Estimates the balances of the channels among a group's members and listed nodes, for the status.
//!
//! Each member publishes its rounded balances together with its loans. [`NetworkMap`] keeps the
//! newest of them, applies the cycles that have settled since, and records the network's imbalance
//! over time.

use crate::group::cycles::groups::JoinedGroup;
use debal_liquidity::status::{ImbalanceSample, NetworkChannel, NetworkNode, NetworkStatus};
use debal_protocol::cycles::lending::{Band, Lending, Loan};
use debal_protocol::cycles::{Cycle, Summary};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

/// The maximum number of samples: two days of epochs at the default length.
const MAX_SAMPLES: usize = 288;
/// Changes within this time are merged into one sample.
const SAMPLE_MS: u64 = 10_000;
/// A node is named as a cause of the imbalance if the surplus or deficit that no cycle can remove
/// (see `fixed_surplus_sat`) exceeds this percentage of its capacity.
const CAUSE_PERCENT: u64 = 5;

/// A member's balance with one peer.
#[derive(Clone, Copy)]
struct KnownBalance {
    loan: Loan,
    at_ms: u64,
    /// The unrounded balance, which is known only for our own channels.
    exact_sat: Option<u64>,
    /// Whether the member had any request at that time.
    has_request: bool,
}

impl KnownBalance {
    /// The best estimate of the balance. A loan's balance is rounded down, so this takes the middle
    /// of the possible range.
    fn local_sat(&self) -> u64 {
        let estimate_sat = self.loan.local_sat.midpoint(self.loan.highest_local_sat());
        self.exact_sat.unwrap_or(estimate_sat).min(self.loan.capacity_sat)
    }
}

/// All our channels with one node of the group, as they were last read.
#[derive(Clone, Copy)]
pub(super) struct OwnBalance {
    pub(super) peer: NodeKey,
    pub(super) channel: ChannelId,
    pub(super) capacity_sat: u64,
    pub(super) local_sat: u64,
    pub(super) read_ms: u64,
}

/// The newest balance of the channels between two of the group's nodes.
#[derive(Clone, Copy)]
pub(super) struct SharedBalance {
    /// The member that has published the balance, and its peer.
    pub(super) ends: [NodeKey; 2],
    pub(super) capacity_sat: u64,
    pub(super) local_sat: u64,
    pub(super) at_ms: u64,
    /// Whether either end had a request with its last balance.
    pub(super) has_request: bool,
}

/// A member's channels as it last published them.
#[derive(Default)]
struct Published {
    /// For each channel, the first of the member's channels with the same peer.
    first_parallel: BTreeMap<ChannelId, ChannelId>,
    /// The balance with each peer, under the first channel with that peer.
    balances: BTreeMap<ChannelId, KnownBalance>,
    /// The other end of each channel, by our graph.
    peers: BTreeMap<ChannelId, NodeKey>,
}

/// The channels between a member and one peer.
#[derive(Clone, Copy)]
struct Link {
    member: NodeKey,
    /// The other end; `None` for a peer that is neither a member nor listed.
    peer: Option<NodeKey>,
    balance: KnownBalance,
    /// Whether the member's published balances are complete enough that their sum is its total.
    is_total_known: bool,
}

impl Link {
    /// The member's balance minus half the capacity, which is negative for a deficit.
    fn surplus_sat(&self) -> i128 {
        i128::from(self.balance.local_sat()) - i128::from(self.balance.loan.capacity_sat / 2)
    }
}

#[derive(Default)]
pub(crate) struct NetworkMap {
    members: BTreeMap<NodeKey, Published>,
    history: VecDeque<ImbalanceSample>,
    has_changed: bool,
    /// The nodes that have a channel with each other, by our graph.
    graph: BTreeSet<[NodeKey; 2]>,
    pub(super) last_cycle_ms: Option<u64>,
}

impl NetworkMap {
    pub(crate) fn note_summary(&mut self, member: NodeKey, summary: &Summary) {
        let published = self.members.entry(member).or_default();
        published.first_parallel.clear();
        let mut first = ChannelId(0);
        for channel in &summary.channels {
            if !channel.parallel {
                first = channel.channel;
            }
            published.first_parallel.insert(channel.channel, first);
        }

        published.balances.retain(|id, _| published.first_parallel.get(id) == Some(id));
        self.has_changed = true;
    }

    /// Records the balances in a member's loans. A peer without a loan keeps its last balance, with
    /// the old time.
    pub(crate) fn note_loans(&mut self, member: NodeKey, lending: &Lending, now_ms: u64) {
        let published = self.members.entry(member).or_default();
        // Loans arrive before their summary, so they cannot be checked against it yet. Older ones
        // that no summary lists are dropped, so that loans alone cannot grow the map.
        published.balances.retain(|id, _| published.first_parallel.contains_key(id));
        let has_request = lending.has_request();
        let balance = |loan: &Loan| {
            (
                loan.channel,
                KnownBalance { loan: *loan, at_ms: now_ms, exact_sat: None, has_request },
            )
        };
        published.balances.extend(lending.loans().iter().map(balance));
        self.has_changed = true;
    }

    pub(crate) fn note_peers(&mut self, member: NodeKey, peers: BTreeMap<ChannelId, NodeKey>) {
        if let Some(published) = self.members.get_mut(&member) {
            self.has_changed |= published.peers != peers;
            published.peers = peers;
        }
    }

    /// Records the graph's channels, and forgets the balances of closed ones, which an offline
    /// member would never withdraw.
    pub(super) fn note_graph(&mut self, channels: impl Iterator<Item = [NodeKey; 2]>) {
        let graph: BTreeSet<_> = channels.map(|[one, other]| pair(one, other)).collect();
        let closed = &self.graph - &graph;
        self.graph = graph;

        for (member, Published { balances, peers, .. }) in &mut self.members {
            let is_closed = |peer: &NodeKey| closed.contains(&pair(*member, *peer));
            balances.retain(|id, _| !peers.get(id).is_some_and(is_closed));
        }
    }

    /// The pairs of nodes that have a channel; empty until the graph has been read.
    pub(super) const fn graph(&self) -> &BTreeSet<[NodeKey; 2]> {
        &self.graph
    }

    pub(super) fn shared_balances(&self, nodes: &BTreeSet<NodeKey>) -> Vec<SharedBalance> {
        let published = self.published_links(nodes);
        let requesting = published.iter().filter(|link| link.balance.has_request);
        let requested: BTreeSet<_> =
            requesting.filter_map(|link| Some(pair(link.member, link.peer?))).collect();

        let shared = |(ends, link): (&[NodeKey; 2], &Link)| {
            Some(SharedBalance {
                ends: [link.member, link.peer?],
                capacity_sat: link.balance.loan.capacity_sat,
                local_sat: link.balance.local_sat(),
                at_ms: link.balance.at_ms,
                has_request: requested.contains(ends),
            })
        };
        newest_by_pair(&published).iter().filter_map(shared).collect()
    }

    /// Moves the balances along a settled cycle. That includes members that only forwarded it for a
    /// fee, without being a party.
    pub(crate) fn note_cycle(&mut self, cycle: &Cycle, now_ms: u64) {
        self.last_cycle_ms = Some(now_ms);
        for (into, out) in cycle.hops.iter().zip(cycle.hops.iter().cycle().skip(1)) {
            for Published { first_parallel, balances, .. } in self.members.values_mut() {
                let Some(incoming) = first_parallel.get(&into.channel) else { continue };
                let Some(outgoing) = first_parallel.get(&out.channel) else { continue };

                if let Some(balance) = balances.get_mut(incoming) {
                    balance.loan.received(into.amount_msat);
                }
                if let Some(balance) = balances.get_mut(outgoing) {
                    balance.loan.sent(out.amount_msat);
                }
            }
        }
        self.has_changed = true;
    }

    /// The balances that each member has published. A channel between two members can occur twice,
    /// once from each end.
    fn published_links(&self, nodes: &BTreeSet<NodeKey>) -> Vec<Link> {
        let mut listed_by = BTreeMap::<ChannelId, Vec<NodeKey>>::new();
        for (member, published) in &self.members {
            for channel in published.first_parallel.keys() {
                listed_by.entry(*channel).or_default().push(*member);
            }
        }

        let mut links = Vec::new();
        for (member, published) in &self.members {
            for (channel, balance) in &published.balances {
                let mut ends = listed_by.get(channel).into_iter().flatten();
                let peer = published.peers.get(channel).or_else(|| ends.find(|end| *end != member));
                let peer = peer.copied().filter(|peer| nodes.contains(peer));
                links.push(Link { member: *member, peer, balance: *balance, is_total_known: true });
            }
        }

        let doubtful = self.doubtful_totals(&links);
        links.iter_mut().for_each(|link| link.is_total_known = !doubtful.contains(&link.member));
        links
    }

    /// The nodes whose total is unreliable, because their balances omit a channel, or a large
    /// amount in pending HTLCs.
    fn doubtful_totals(&self, links: &[Link]) -> BTreeSet<NodeKey> {
        let by_ends: BTreeMap<[NodeKey; 2], &Link> =
            links.iter().filter_map(|link| Some(([link.member, link.peer?], link))).collect();
        let pairs = self.graph.iter().chain(by_ends.keys());

        // The two ends' surpluses add up to zero, less the amount in pending HTLCs.
        let is_doubtful = |&[node, peer]: &[NodeKey; 2]| {
            let Some(own) = by_ends.get(&[node, peer]) else { return true };
            let tolerance_sat = i128::from(own.balance.loan.capacity_sat / 100 * CAUSE_PERCENT);
            let theirs = by_ends.get(&[peer, node]);
            theirs.is_some_and(|theirs| own.surplus_sat() + theirs.surplus_sat() < -tolerance_sat)
        };
        let ends = pairs.flat_map(|&[one, other]| [[one, other], [other, one]]);
        ends.filter(is_doubtful).map(|[node, _]| node).collect()
    }

    /// Adds a sample to the history if anything has changed.
    pub(crate) fn sample(&mut self, group: &JoinedGroup, now_ms: u64) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        self.members.retain(|key, _| group.member(*key).is_some());
        let published = self.published_links(&group.nodes());
        let pairs = newest_by_pair(&published);
        if pairs.is_empty() {
            return;
        }

        let mut sample = imbalance(&pairs, &published, now_ms);
        let is_recent = |last: &ImbalanceSample| last.unix_ms.abs_diff(now_ms) < SAMPLE_MS;
        // Replace a recent sample, unless the imbalance has fallen: the chart must keep the peak.
        if let Some(last) = self.history.back().copied().filter(is_recent)
            && last.imbalance_ppm <= sample.imbalance_ppm
        {
            sample.unix_ms = last.unix_ms;
            self.history.pop_back();
        }
        self.history.push_back(sample);
        if self.history.len() > MAX_SAMPLES {
            self.history.pop_front();
        }
    }

    /// The network for the status; `None` before the first summary, or without a channel among the
    /// group's nodes.
    ///
    /// `own_balances` replace the published balances of our channels. They also show a drain within
    /// the epoch, and a channel that is not shared.
    pub(super) fn status(
        &self,
        group: &JoinedGroup,
        aliases: &BTreeMap<NodeKey, String>,
        own_balances: &[OwnBalance],
        now_ms: u64,
    ) -> Option<NetworkStatus> {
        let view = &group.view;
        let nodes = group.nodes();
        let published = self.published_links(&nodes);
        let mut pairs = newest_by_pair(&published);
        for own in own_balances {
            let loan = Loan::new(own.channel, own.capacity_sat, own.local_sat, Band::default());
            let balance = KnownBalance {
                loan,
                at_ms: own.read_ms,
                exact_sat: Some(own.local_sat),
                has_request: false,
            };
            let link =
                Link { member: view.me, peer: Some(own.peer), balance, is_total_known: false };
            pairs.insert(pair(view.me, own.peer), link);
        }
        if pairs.is_empty() || self.members.is_empty() {
            return None;
        }

        let channel = |link: &Link| {
            Some(NetworkChannel {
                from: link.member.to_string(),
                to: link.peer?.to_string(),
                capacity_sat: link.balance.loan.capacity_sat,
                local_sat: link.balance.local_sat(),
                age_s: now_ms.saturating_sub(link.balance.at_ms) / 1_000,
            })
        };

        let ImbalanceSample { imbalance_ppm, irreducible_ppm, .. } =
            imbalance(&pairs, &published, now_ms);

        let absent = &nodes - &group.roster();
        let keys = view.members.iter().map(|member| member.key).chain(absent);
        Some(NetworkStatus {
            nodes: keys
                .map(|key| NetworkNode {
                    alias: aliases.get(&key).cloned().unwrap_or_default(),
                    ..network_node(key, &pairs, &published, group)
                })
                .collect(),
            channels: pairs.values().filter_map(channel).collect(),
            imbalance_ppm,
            irreducible_ppm,
            history: self.history.iter().copied().collect(),
            next_plan_s: view.epoch_ends.saturating_duration_since(Instant::now()).as_secs(),
        })
    }
}

type Pairs = BTreeMap<[NodeKey; 2], Link>;

pub(super) fn pair(one: NodeKey, other: NodeKey) -> [NodeKey; 2] {
    [one.min(other), one.max(other)]
}

/// Each pair of the group's nodes once, with the newer balance of its two ends.
fn newest_by_pair(published: &[Link]) -> Pairs {
    let mut pairs = Pairs::new();
    for link in published {
        let Some(peer) = link.peer else { continue };
        let known = pairs.entry(pair(link.member, peer)).or_insert(*link);
        if known.balance.at_ms < link.balance.at_ms {
            *known = *link;
        }
    }
    pairs
}

/// Sums up a node's capacity and local balance over its known channels.
fn network_node(
    key: NodeKey,
    pairs: &Pairs,
    published: &[Link],
    group: &JoinedGroup,
) -> NetworkNode {
    let mut node = NetworkNode {
        key: key.to_string(),
        me: key == group.view.me,
        online: group.member(key).is_some_and(|member| member.responds()),
        ..NetworkNode::default()
    };

    let links = pairs.values().chain(published.iter().filter(|link| link.peer.is_none()));
    for link in links.filter(|link| link.member == key || link.peer == Some(key)) {
        let capacity_sat = link.balance.loan.capacity_sat;
        let members_sat = link.balance.local_sat();
        let local_sat = if link.member == key { members_sat } else { capacity_sat - members_sat };
        node.capacity_sat = node.capacity_sat.saturating_add(capacity_sat);
        node.local_sat = node.local_sat.saturating_add(local_sat);
        node.outside_channels += usize::from(link.peer.is_none());
    }
    node.causes_imbalance =
        fixed_surplus_sat(key, published).abs() > (node.capacity_sat / 100 * CAUSE_PERCENT).into();
    node
}

/// The part of a member's surplus (or deficit) on its channels within the group that no cycle can
/// remove, because a cycle leaves the member's total balance unchanged.
///
/// Only the balances that the member has published itself are used. Its peers published theirs at
/// other moments, and a cycle between those moments would look like a change of the total.
fn fixed_surplus_sat(member: NodeKey, published: &[Link]) -> i128 {
    let own = || published.iter().filter(|link| link.member == member && link.is_total_known);
    let total_sat: i128 = own().map(Link::surplus_sat).sum();
    let inside_sat: i128 = own().filter(|link| link.peer.is_some()).map(Link::surplus_sat).sum();
    inside_sat.clamp(total_sat.min(0), total_sat.max(0))
}

/// Computes how far the channels among the group's nodes are from half, as a share of the largest
/// possible imbalance. The irreducible part follows from the members' totals.
fn imbalance(pairs: &Pairs, published: &[Link], unix_ms: u64) -> ImbalanceSample {
    let by_member = published.chunk_by(|one, other| one.member == other.member);
    let fixed = by_member.filter_map(|own| Some(fixed_surplus_sat(own.first()?.member, own)));
    let surplus_sat: i128 = fixed.clone().filter(|sat| *sat > 0).sum();
    let deficit_sat: i128 = fixed.filter(|sat| *sat < 0).sum();

    let imbalance_sat: i128 = pairs.values().map(|link| link.surplus_sat().abs()).sum();
    let max_imbalance_sat: i128 =
        pairs.values().map(|link| i128::from(link.balance.loan.capacity_sat / 2)).sum();
    let ppm =
        |sat: i128| u32::try_from(sat * 1_000_000 / max_imbalance_sat.max(1)).unwrap_or(u32::MAX);
    ImbalanceSample {
        unix_ms,
        imbalance_ppm: ppm(imbalance_sat),
        irreducible_ppm: ppm(surplus_sat.max(-deficit_sat).min(imbalance_sat)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_protocol::cycles::{ChannelSummary, Hop, Party, Scorer};
    use debal_types::Bounded;

    fn key(member: u64) -> NodeKey {
        NodeKey([member as u8; 33])
    }

    /// Channel n has 1,000,000 sat, and leads from member n to the next, which holds the rest.
    fn triangle(percent: [u64; 3]) -> NetworkMap {
        let mut map = NetworkMap::default();
        for member in 0..3 {
            let before = (member + 2) % 3;
            let own = [(member, percent[member as usize]), (before, 99 - percent[before as usize])];
            let loan = |(id, percent)| {
                Loan::new(ChannelId(id), 1_000_000, percent * 10_000, Band::default())
            };
            map.note_loans(key(member), &Lending::new(1, true, &BTreeSet::new(), own.map(loan)), 0);

            let summary = Summary {
                channels: Bounded::first_of(
                    own.map(|(id, _)| ChannelSummary::new(ChannelId(id), 0, 1)),
                ),
                ..Summary::default()
            };
            map.note_summary(key(member), &summary);
        }
        map
    }

    fn percent(map: &NetworkMap) -> [u32; 2] {
        let published = map.published_links(&(0..3).map(key).collect());
        let sample = imbalance(&newest_by_pair(&published), &published, 0);
        [sample.imbalance_ppm, sample.irreducible_ppm].map(|ppm| ppm / 10_000)
    }

    #[test]
    fn a_cycle_removes_the_imbalance_that_no_total_causes() {
        let mut map = triangle([89, 89, 89]);
        assert_eq!(percent(&map), [79, 0]);

        let hops = (0..3).map(|id| Hop::new(ChannelId(id), 395_000_000, 40)).collect();
        // Member 2 is only a paid hop.
        let parties = (0..2).map(|hop| Party::new(key(hop.into()), hop, 0, 0)).collect();
        map.note_cycle(&Cycle::new(hops, parties, 0, Scorer::Bounds).unwrap(), 1);
        assert_eq!(percent(&map), [0, 0]);

        // Member 0 holds 89 % of both of its channels.
        assert_eq!(percent(&triangle([89, 49, 10])), [53, 52]);
    }

    #[test]
    fn a_held_htlc_is_not_blamed_on_the_totals() {
        let mut pending = triangle([89, 89, 89]);
        let balances = &mut pending.members.get_mut(&key(0)).unwrap().balances;
        balances.get_mut(&ChannelId(0)).unwrap().loan.sent(600_000_000);
        assert_eq!(percent(&pending)[1], 0);

        let mut unlent = triangle([89, 89, 89]);
        unlent.note_graph([[key(0), key(1)]].into_iter());
        for member in unlent.members.values_mut() {
            member.balances.remove(&ChannelId(0));
        }
        assert_eq!(percent(&unlent)[1], 0);
    }

    #[test]
    fn the_figure_counts_channels_with_listed_nodes_and_no_others() {
        let mut map = triangle([99, 99, 49]);
        map.members.retain(|member, _| *member == key(0));

        map.note_peers(key(0), [(ChannelId(0), key(1)), (ChannelId(2), key(2))].into());
        assert_eq!(percent(&map)[0], 50);

        map.note_peers(key(0), [(ChannelId(0), key(9)), (ChannelId(2), key(2))].into());
        assert_eq!(percent(&map)[0], 1);
    }
}
