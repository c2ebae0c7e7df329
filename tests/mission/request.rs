//! One fixed request to the leader's planner: a ring with chords, in which all nodes lend.

use debal_protocol::cycles::demand::{Forecaster, ForwardCount, ForwardCounts, RoughCount};
use debal_protocol::cycles::lending::{Band, LendingLimits};
use debal_protocol::cycles::{
    ChannelState, CreditLimits, Input, Member, NodeState, Offer, Offers, PlanRequest,
};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::group::{CyclePlanner, Scoring};
use debal_rebalance::search::graph::{Edge, Policy};
use debal_types::{Bounded, ChannelId, NodeKey};

const NODES: u64 = 12;
const NOW_S: u64 = 1_800_000_000;

fn key(node: u64) -> NodeKey {
    NodeKey([(node % NODES) as u8 + 1; 33])
}

fn edge(id: u64) -> Edge {
    let policy = Policy { ppm: 100, delta: 40, max_msat: u64::MAX, ..Policy::default() };
    let distance = [1, 3, 5][(id / NODES) as usize];
    Edge {
        id: id + 1,
        capacity_sat: 2_000_000 << (id % 3),
        ends: [key(id), key(id + distance)],
        policies: [Some(policy); 2],
    }
}

/// One end of each channel has 95 %.
fn channels(me: NodeKey, graph: &PublicGraph) -> Vec<ChannelState> {
    let own = |edge: &Edge| {
        let end = edge.ends.iter().position(|end| *end == me)?;
        let is_full = (end == 0) == (edge.id * edge.id % 13 > 3);
        let local_sat = edge.capacity_sat / 100 * if is_full { 95 } else { 5 };
        Some(ChannelState::new(
            ChannelId(edge.id),
            edge.ends[1 - end],
            edge.capacity_sat,
            local_sat,
        ))
    };
    graph.edges.iter().filter_map(own).collect()
}

/// Adds a member's summary, its loans, and its counts after a few payments.
fn announce(me: NodeKey, channels: Vec<ChannelState>, request: &mut PlanRequest) {
    let mut offers = Offers::default();
    let trusted = request.members.clone();
    let mut limits = LendingLimits { trusted, has_request: true, ..LendingLimits::default() };
    for channel in &channels {
        let offer = Offer { channels: vec![channel.id], ..Offer::default() };
        offers.peers.insert(channel.peer, offer);

        let tenth_sat = channel.capacity_sat / 10;
        limits
            .bands
            .insert(channel.peer, Band { floor_sat: 3 * tenth_sat, ceiling_sat: 7 * tenth_sat });
    }

    let counts = Bounded::first_of(channels.iter().map(|channel| ForwardCount {
        channel: channel.id,
        count: RoughCount::new(channel.id.0 as u32 % 4),
    }));
    request.forward_counts.insert(me, ForwardCounts { epoch: request.epoch, counts });

    let mut member = Member::new(me, CreditLimits::default(), []);
    let _ = member.handle(Input::Node(NodeState::new(100, channels, Vec::new())), NOW_S * 1_000);
    member.set_offers(offers);
    request.lending.insert(me, member.lend(request.epoch, limits, NOW_S * 1_000));
    request.offers.insert(me, member.summary(request.epoch, 0));
}

/// The channels of each planned cycle. `None` leaves the forecast to the planner's default.
pub fn planned_routes(forecaster: Option<Forecaster>) -> Vec<Vec<ChannelId>> {
    let graph = PublicGraph { edges: (0..3 * NODES).map(edge).collect(), ..PublicGraph::default() };
    let mut request =
        PlanRequest { members: (0..NODES).map(key).collect(), ..PlanRequest::default() };
    for member in (0..NODES).map(key) {
        announce(member, channels(member, &graph), &mut request);
    }

    let scoring = Scoring { forecaster, ..Scoring::default() };
    let mut planner = CyclePlanner::new(key(0), None).with_scoring(scoring);
    planner.set_graph(&graph, NOW_S);

    let cycles = planner.plan_request(&request, 1, NOW_S);
    cycles.iter().map(|cycle| cycle.hops.iter().map(|hop| hop.channel).collect()).collect()
}
