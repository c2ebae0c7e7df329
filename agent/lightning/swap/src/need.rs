//! When a swap is called for: a channel is drained, and no cycle could refill it.
//!
//! Cycles are free, so they come first. One that refills our end leaves by our other channels and
//! comes back through the peer; the most that all of them could move is a maximum flow.

use debal_htlc::LightningChannel;
use debal_protocol::summary::Summary;
use debal_protocol::{Msat, NodeId};
use petgraph::algo::ford_fulkerson;
use petgraph::graph::{DiGraph, NodeIndex};
use std::collections::BTreeMap;

/// An end with less than this share is drained; what it has above, it can spare for cycles.
const DRAINED_PPM: u32 = 200_000;

/// What a drained end lacks to half of its channel.
#[must_use]
pub fn shortfall_sat(channel: &LightningChannel) -> Option<u64> {
    // HTLCs in flight count as ours: they may come back.
    let ours = channel.capacity_msat.minus_or_zero(channel.remote_msat);
    let lacks = channel.capacity_msat.ppm(500_000).minus_or_zero(ours);
    (ours < channel.capacity_msat.ppm(DRAINED_PPM)).then_some(lacks.0 / 1_000)
}

/// What members can spare, seen from one of them. Amounts are sat.
pub struct Network {
    own: NodeId,
    numbers: BTreeMap<NodeId, NodeIndex>,
    spare: DiGraph<(), u64>,
}

impl Network {
    /// From our own channels, each with its member, and from what the others publish.
    #[must_use]
    pub fn new(
        own: NodeId,
        channels: &[(NodeId, LightningChannel)],
        summaries: &[(NodeId, Summary)],
    ) -> Self {
        let mut network = Self { own, numbers: BTreeMap::new(), spare: DiGraph::new() };
        let spare = |has: Msat, capacity: Msat| has.minus_or_zero(capacity.ppm(DRAINED_PPM));
        for (peer, channel) in channels.iter().filter(|(_, channel)| channel.usable) {
            network.add(own, *peer, spare(channel.local_msat, channel.capacity_msat));
        }
        for (node, summary) in summaries.iter().filter(|(node, _)| *node != own) {
            for end in &summary.channels {
                let bucket = end.capacity_msat.0.checked_shr(summary.bits.into()).unwrap_or(0);
                let has = Msat(bucket.saturating_mul(end.ratio_bucket.into()));
                // A member that hides its ratios still says what it would send.
                let told = if summary.bits == 0 { end.send_msat } else { Msat::ZERO };
                network.add(*node, end.peer, spare(has, end.capacity_msat).max(told));
            }
        }
        network
    }

    fn add(&mut self, from: NodeId, to: NodeId, amount: Msat) {
        let [from, to] = [from, to]
            .map(|node| *self.numbers.entry(node).or_insert_with(|| self.spare.add_node(())));
        self.spare.add_edge(from, to, amount.0 / 1_000);
    }

    /// The most that cycles could bring to a drained end of ours towards `peer`.
    #[must_use]
    pub fn by_cycles_sat(&self, peer: NodeId) -> u64 {
        let ends = self.numbers.get(&self.own).zip(self.numbers.get(&peer));
        ends.map_or(0, |(own, peer)| ford_fulkerson(&self.spare, *own, *peer).0)
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use debal_protocol::summary::{ChannelSummary, ForwardPolicy, Want};
    use debal_protocol::{Bounded, ChannelId, Epoch};

    const CAPACITY: Msat = Msat(1_000_000_000);

    fn channel(local_percent: u32, remote_percent: u32) -> LightningChannel {
        let [local_msat, remote_msat] =
            [local_percent, remote_percent].map(|percent| CAPACITY.ppm(percent * 10_000));
        LightningChannel {
            channel: ChannelId(1),
            peer: debal_htlc::LightningKey([2; 33]),
            capacity_msat: CAPACITY,
            local_msat,
            remote_msat,
            can_send_msat: local_msat,
            can_receive_msat: remote_msat,
            usable: true,
            open_htlcs: 0,
        }
    }

    #[test]
    fn an_end_is_drained_below_a_fifth_and_not_by_what_is_in_flight() {
        assert_eq!(shortfall_sat(&channel(5, 95)), Some(450_000));
        assert_eq!(shortfall_sat(&channel(20, 80)), None);
        assert_eq!(shortfall_sat(&channel(5, 50)), None);
    }

    #[test]
    fn cycles_bring_what_the_narrowest_end_of_the_way_round_can_spare() {
        let [own, peer, third] = [1, 2, 3].map(|byte| NodeId([byte; 32]));
        let by_cycles = |own_percent: u32, bits, ratio_bucket| {
            let (min_msat, max_msat) = (Msat(1), CAPACITY);
            let channels = Bounded::first_of([ChannelSummary {
                channel: ChannelId(2),
                peer,
                capacity_msat: CAPACITY,
                ratio_bucket,
                want: Want::Nothing,
                send_msat: Msat(70_000_000),
                receive_msat: Msat::ZERO,
                urgency: 0,
                price_ppm: 0,
                policy: ForwardPolicy { base_msat: 0, ppm: 0, min_msat, max_msat, disabled: false },
            }]);
            let summary = Summary { seq: 1, epoch: Epoch(1), bits, requests: false, channels };
            let ours = [(peer, channel(5, 95)), (third, channel(own_percent, 100 - own_percent))];
            Network::new(own, &ours, &[(third, summary)]).by_cycles_sat(peer)
        };
        assert_eq!(by_cycles(90, 4, 12), 550_000);
        assert_eq!(by_cycles(30, 4, 12), 100_000);
        assert_eq!(by_cycles(90, 4, 2), 0);
        assert_eq!(by_cycles(90, 0, 0), 70_000, "hidden ratios");
    }
}
