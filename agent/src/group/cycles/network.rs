//! The balances of the members' channels, from their loans and the cycles since.

use super::news::member_name;
use crate::group::link::GroupView;
use debal_cycles::lending::{Lending, Loan};
use debal_cycles::{Cycle, NodeKey, Summary};
use debal_liquidity::status::{ImbalanceSample, NetworkChannel, NetworkNode, NetworkStatus};
use debal_types::ChannelId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

/// Two days of epochs at the default length.
const SAMPLES: usize = 288;
/// The changes within this time make one sample.
const SAMPLE_MS: u64 = 10_000;
/// A node is named as a cause of the imbalance from this share of its capacity on, in percent.
const CAUSE_PERCENT: u64 = 5;

/// A member's balance with one peer.
#[derive(Clone, Copy)]
struct Figure {
    loan: Loan,
    at_ms: u64,
}

impl Figure {
    /// A loan's balance is rounded down.
    fn local_sat(&self) -> u64 {
        self.loan.local_sat.midpoint(self.loan.highest_local_sat()).min(self.loan.capacity_sat)
    }
}

/// A member's channels as it last published them.
#[derive(Default)]
struct Published {
    /// By channel: the first of those with the same peer.
    first_parallel: BTreeMap<ChannelId, ChannelId>,
    /// By that first channel.
    figures: BTreeMap<ChannelId, Figure>,
}

/// The channels between a member and one peer.
struct Link {
    member: NodeKey,
    /// `None` for a peer that does not list them.
    peer: Option<NodeKey>,
    figure: Figure,
}

impl Link {
    /// The member's balance above half.
    fn surplus_sat(&self) -> i128 {
        i128::from(self.figure.local_sat()) - i128::from(self.figure.loan.capacity_sat / 2)
    }
}

#[derive(Default)]
pub(super) struct NetworkMap {
    members: BTreeMap<NodeKey, Published>,
    history: VecDeque<ImbalanceSample>,
    has_changed: bool,
}

impl NetworkMap {
    pub(super) fn note_summary(&mut self, member: NodeKey, summary: &Summary) {
        let published = self.members.entry(member).or_default();
        published.first_parallel.clear();
        let mut first = ChannelId(0);
        for channel in &summary.channels {
            if !channel.parallel {
                first = channel.channel;
            }
            published.first_parallel.insert(channel.channel, first);
        }

        published.figures.retain(|id, _| published.first_parallel.get(id) == Some(id));
        self.has_changed = true;
    }

    /// A peer without a loan keeps its last figure, which then shows its age.
    pub(super) fn note_loans(&mut self, member: NodeKey, lending: &Lending, now_ms: u64) {
        let published = self.members.entry(member).or_default();
        // Loans precede their summary, and a member that sends only loans must not grow the map.
        published.figures.retain(|id, _| published.first_parallel.contains_key(id));
        let figure = |loan: &Loan| (loan.channel, Figure { loan: *loan, at_ms: now_ms });
        published.figures.extend(lending.loans().iter().map(figure));
        self.has_changed = true;
    }

    pub(super) fn note_cycle(&mut self, cycle: &Cycle) {
        for party in &cycle.parties {
            let Some((into, out)) = cycle.hops_of(party) else { continue };
            if let Some(figure) = self.figure_mut(party.node, into.channel) {
                figure.loan.received(into.amount_msat);
            }
            if let Some(figure) = self.figure_mut(party.node, out.channel) {
                figure.loan.sent(out.amount_msat);
            }
        }
        self.has_changed = true;
    }

    fn figure_mut(&mut self, member: NodeKey, channel: ChannelId) -> Option<&mut Figure> {
        let published = self.members.get_mut(&member)?;
        published.figures.get_mut(published.first_parallel.get(&channel)?)
    }

    /// Each pair of nodes once, with the newer figure of its two ends.
    fn links(&self) -> Vec<Link> {
        let mut listed_by = BTreeMap::<ChannelId, Vec<NodeKey>>::new();
        for (member, published) in &self.members {
            for channel in published.first_parallel.keys() {
                listed_by.entry(*channel).or_default().push(*member);
            }
        }

        let mut between = BTreeMap::<[NodeKey; 2], Link>::new();
        let mut outside = Vec::new();
        for (member, published) in &self.members {
            for (channel, figure) in &published.figures {
                let mut ends = listed_by.get(channel).into_iter().flatten().copied();
                let peer = ends.find(|end| end != member);
                let link = Link { member: *member, peer, figure: *figure };
                let Some(peer) = peer else {
                    outside.push(link);
                    continue;
                };

                let pair = [peer.min(*member), peer.max(*member)];
                if between.get(&pair).is_none_or(|known| known.figure.at_ms < figure.at_ms) {
                    between.insert(pair, link);
                }
            }
        }
        between.into_values().chain(outside).collect()
    }

    /// Adds a sample to the history if anything has changed.
    pub(super) fn sample(&mut self, view: &GroupView, now_ms: u64) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        self.members.retain(|key, _| view.members.iter().any(|member| member.key == *key));
        let links = self.links();
        if links.is_empty() {
            return;
        }

        let mut sample = imbalance(&links, now_ms);
        let is_recent = |last: &ImbalanceSample| last.unix_ms.abs_diff(now_ms) < SAMPLE_MS;
        // A fall by cycles must not replace the figure that it fell from.
        if let Some(last) = self.history.back().copied().filter(is_recent)
            && last.imbalance_ppm <= sample.imbalance_ppm
        {
            sample.unix_ms = last.unix_ms;
            self.history.pop_back();
        }
        self.history.push_back(sample);
        if self.history.len() > SAMPLES {
            self.history.pop_front();
        }
    }

    /// `None` until a member has published a loan.
    pub(super) fn status(&self, view: &GroupView, now_ms: u64) -> Option<NetworkStatus> {
        let links = self.links();
        if links.is_empty() {
            return None;
        }

        let channel = |link: &Link| {
            Some(NetworkChannel {
                from: link.member.to_string(),
                to: link.peer?.to_string(),
                capacity_sat: link.figure.loan.capacity_sat,
                local_sat: link.figure.local_sat(),
                age_s: now_ms.saturating_sub(link.figure.at_ms) / 1_000,
            })
        };
        let ImbalanceSample { imbalance_ppm, irreducible_ppm, .. } = imbalance(&links, now_ms);
        Some(NetworkStatus {
            nodes: view.members.iter().map(|member| node(member.key, &links, view)).collect(),
            channels: links.iter().filter_map(channel).collect(),
            imbalance_ppm,
            irreducible_ppm,
            history: self.history.iter().copied().collect(),
            next_plan_s: view.epoch_ends.saturating_duration_since(Instant::now()).as_secs(),
        })
    }
}

fn node(key: NodeKey, links: &[Link], view: &GroupView) -> NetworkNode {
    let mut node = NetworkNode {
        key: key.to_string(),
        alias: member_name(Some(view), key),
        me: key == view.me,
        online: view.members.iter().any(|member| member.key == key && member.online),
        ..NetworkNode::default()
    };

    for link in links.iter().filter(|link| link.member == key || link.peer == Some(key)) {
        let capacity_sat = link.figure.loan.capacity_sat;
        let members_sat = link.figure.local_sat();
        let local_sat = if link.member == key { members_sat } else { capacity_sat - members_sat };
        node.capacity_sat = node.capacity_sat.saturating_add(capacity_sat);
        node.local_sat = node.local_sat.saturating_add(local_sat);
        node.outside_channels += usize::from(link.peer.is_none());
    }
    let distance_sat = node.local_sat.abs_diff(node.capacity_sat / 2);
    node.causes_imbalance = distance_sat > node.capacity_sat / 100 * CAUSE_PERCENT;
    node
}

/// No cycle changes a node's total, so each sat of a node's surplus stays in some channel. The
/// non-members count as one node, which makes the irreducible part a lower bound.
fn imbalance(links: &[Link], unix_ms: u64) -> ImbalanceSample {
    let mut surplus_sat = BTreeMap::<Option<NodeKey>, i128>::new();
    for link in links {
        *surplus_sat.entry(Some(link.member)).or_default() += link.surplus_sat();
        *surplus_sat.entry(link.peer).or_default() -= link.surplus_sat();
    }

    let most_sat: i128 =
        links.iter().map(|link| i128::from(link.figure.loan.capacity_sat / 2)).sum();
    let ppm = |sat: i128| u32::try_from(sat * 1_000_000 / most_sat.max(1)).unwrap_or(u32::MAX);
    ImbalanceSample {
        unix_ms,
        imbalance_ppm: ppm(links.iter().map(|link| link.surplus_sat().abs()).sum()),
        irreducible_ppm: ppm(surplus_sat.values().map(|sat| sat.abs()).sum::<i128>() / 2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_cycles::lending::Band;
    use debal_cycles::{ChannelSummary, Hop, Party, Scorer};
    use debal_types::Bounded;
    use std::collections::BTreeSet;

    fn key(member: u64) -> NodeKey {
        [member as u8; 33].into()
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

            let mut summary = Summary::default();
            summary.channels =
                Bounded::first_of(own.map(|(id, _)| ChannelSummary::new(ChannelId(id), 0, 1)));
            map.note_summary(key(member), &summary);
        }
        map
    }

    fn percent(map: &NetworkMap) -> [u32; 2] {
        let sample = imbalance(&map.links(), 0);
        [sample.imbalance_ppm, sample.irreducible_ppm].map(|ppm| ppm / 10_000)
    }

    #[test]
    fn a_cycle_removes_the_imbalance_that_no_total_causes() {
        let mut map = triangle([89, 89, 89]);
        assert_eq!(map.links().len(), 3);
        assert_eq!(percent(&map), [79, 0]);

        let hops = (0..3).map(|id| Hop::new(ChannelId(id), 395_000_000, 40)).collect();
        let parties = (0..3).map(|hop| Party::new(key(hop.into()), hop, 0, 0)).collect();
        map.note_cycle(&Cycle::new(hops, parties, 0, Scorer::Bounds).unwrap());
        assert_eq!(percent(&map), [0, 0]);

        // Member 0 holds 89 % of both of its channels.
        assert_eq!(percent(&triangle([89, 49, 10])), [53, 52]);
    }
}
