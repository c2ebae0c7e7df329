//! The public graph, and the route search on it, between passes.

use super::{Mode, NOW, World, manager, pass, terms};
use debal_rebalance::engine::Resolution;
use debal_rebalance::engine::node::{FailureReason, PublicGraph};
use debal_rebalance::engine::payer::{Payer, PayerError, Result};
use debal_rebalance::manager::graph::PlanningGroup;
use debal_rebalance::search::GraphSource;
use debal_rebalance::search::graph::{Edge, Hop, Policy};
use std::sync::atomic::Ordering;

/// How the node shows its graph.
#[derive(Default)]
pub(super) struct Gossip {
    reads_singly: bool,
    fails_whole: bool,
    pub(super) is_syncing: bool,
    /// A channel that single reads no longer return.
    closed: Option<u64>,
    /// The rate that single reads show for every channel.
    new_ppm: Option<u64>,
    /// The maximum HTLC that single reads show for every channel.
    new_max_msat: Option<u64>,
}

impl Gossip {
    pub(super) fn whole(&self, graph: PublicGraph) -> Result<PublicGraph> {
        if self.fails_whole { Err(PayerError::no_response("timeout")) } else { Ok(graph) }
    }

    pub(super) fn single(&self, mut edges: Vec<Edge>) -> Option<Vec<Edge>> {
        edges.retain(|edge| Some(edge.id) != self.closed);
        for policy in edges.iter_mut().flat_map(|edge| &mut edge.policies).flatten() {
            policy.ppm = self.new_ppm.unwrap_or(policy.ppm);
            policy.max_msat = self.new_max_msat.unwrap_or(policy.max_msat);
        }
        self.reads_singly.then_some(edges)
    }
}

fn world() -> World {
    let world = World::new(&[("cyd", 100_000)]);
    world.gossip.lock().unwrap().reads_singly = true;
    world
}

#[tokio::test(start_paused = true)]
async fn a_member_with_ten_rebalances_a_day_reads_the_whole_graph_hourly() {
    let world = world();
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
    manager.graph_s = 3_600;
    let members = vec![world.channel_with("cyd").await.peer];
    manager.last.graph.set_group(Some(PlanningGroup { members, epoch_s: 600 }));
    for epoch in 0..144 {
        let now_s = NOW + epoch * 600;
        let mut proposals = pass(&mut manager, &world, now_s).await;
        if epoch % 15 == 1 {
            proposals[0].quote.amount_sat = 10_000;
            assert!(manager.pay_circular(&proposals[0], now_s).await.unwrap().moved_msat > 0);
        }
    }
    assert_eq!(world.graph_reads.load(Ordering::Relaxed), 24);
}

#[tokio::test(start_paused = true)]
async fn another_nodes_closed_channel_leaves_the_cached_graph() {
    let world = world();
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    manager.graph_s = 3_600;
    pass(&mut manager, &world, NOW).await;

    let cache = &manager.last.graph;
    let me = world.info().await.unwrap().key;
    let mut edges = cache.graph(&world, NOW).await.unwrap().edges;
    let closed = edges.remove(edges.iter().position(|edge| !edge.ends.contains(&me)).unwrap()).id;
    world.gossip.lock().unwrap().closed = Some(closed);
    cache.suspect(closed);
    assert_eq!(cache.graph(&world, NOW).await.unwrap().edges, edges);
}

#[tokio::test(start_paused = true)]
async fn failures_and_single_reads_correct_the_cached_graph() {
    let world = world();
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    manager.graph_s = 3_600;
    pass(&mut manager, &world, NOW).await;
    let cache = &manager.last.graph;
    let known = [world.info().await.unwrap().key, world.channel_with("cyd").await.peer];
    let is_known = |edge: &Edge| edge.ends.iter().any(|end| known.contains(end));
    let edges = async || cache.graph(&world, NOW).await.unwrap().edges;
    let index = edges().await.iter().position(|edge| !is_known(edge)).unwrap();
    let failed = edges().await[index];
    let update = Policy { ppm: 4_321, ..failed.policies[0].unwrap() };
    let failure = Resolution::Failed { position: 1, reason: FailureReason::Policy(Some(update)) };
    let hop = |id, to| Hop { id, to, amount_msat: 1, delta: 1 };
    let hops = vec![hop(u64::MAX, failed.ends[0]), hop(failed.id, failed.ends[1])];
    cache.note_result(&hops, &failure);
    assert_eq!(edges().await[index].policies[0], Some(update), "the node has the old policy");

    world.gossip.lock().unwrap().new_ppm = Some(7_777);
    manager.last.graph.set_group(Some(PlanningGroup { members: vec![known[1]], epoch_s: 600 }));
    for edge in edges().await {
        assert_eq!(edge.policies[0].unwrap().ppm == 7_777, is_known(&edge) || edge.id == failed.id);
    }
    assert_eq!(world.graph_reads.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_refresh_is_retried_after_growing_pauses_until_the_graph_is_too_old() {
    let world = world();
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    manager.graph_s = 3_600;
    pass(&mut manager, &world, NOW).await;
    world.gossip.lock().unwrap().fails_whole = true;
    for (after_s, reads) in [(3_600, 2), (3_659, 2), (3_660, 3), (3_779, 3), (3_780, 4)] {
        assert!(!pass(&mut manager, &world, NOW + after_s).await.is_empty());
        assert_eq!(world.graph_reads.load(Ordering::Relaxed), reads, "after {after_s} s");
    }
    assert!(manager.last.graph.graph(&world, NOW + 3 * 3_600).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_the_graph_lacks_does_not_have_it_read_in_every_pass() {
    let world = World::new(&[("cyd", 100_000)]);
    let directory = tempfile::tempdir().unwrap();
    world.unlisted.store(world.channel_with("cyd").await.id, Ordering::Relaxed);
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    manager.graph_s = 100;
    for (after_s, reads) in [(0, 1), (50, 1), (99, 1), (100, 2)] {
        assert_eq!(pass(&mut manager, &world, NOW + after_s).await, []);
        assert_eq!(world.graph_reads.load(Ordering::Relaxed), reads, "after {after_s} s");
    }
    world.unlisted.store(0, Ordering::Relaxed);
    assert!(!pass(&mut manager, &world, NOW + 200).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_reused_route_search_quotes_what_a_new_one_does() {
    let mut passes = Vec::new();
    for graph_s in [0, 3_600] {
        let world = World::new(&[("cyd", 100_000)]);
        let directory = tempfile::tempdir().unwrap();
        let (mut manager, _) = manager(&world, terms(Mode::Act), directory.path());
        manager.graph_s = graph_s;
        let before = pass(&mut manager, &world, NOW).await;
        let mut part = before[0].clone();
        part.quote.amount_sat = 60_000;
        assert!(manager.pay_circular(&part, NOW).await.unwrap().moved_msat > 0);
        let after = pass(&mut manager, &world, NOW + 60).await;
        assert!(
            !after.is_empty() && after[0].quote.amount_sat != before[0].quote.amount_sat,
            "{before:?} {after:?}"
        );
        passes.push([before, after]);
    }
    assert_eq!(passes[0], passes[1]);
}

#[tokio::test(start_paused = true)]
async fn the_graph_is_read_again_when_its_sync_ends() {
    let world = world();
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    manager.graph_s = 3_600;
    for (is_syncing, reads) in [(true, 1), (true, 1), (false, 2), (false, 2)] {
        world.gossip.lock().unwrap().is_syncing = is_syncing;
        pass(&mut manager, &world, NOW).await;
        assert_eq!(world.graph_reads.load(Ordering::Relaxed), reads);
    }
}

#[tokio::test(start_paused = true)]
async fn a_members_lifted_limit_is_noticed_between_passes() {
    let world = world();
    let directory = tempfile::tempdir().unwrap();
    let (mut manager, _) = manager(&world, terms(Mode::Observe), directory.path());
    manager.graph_s = 3_600;
    let members = vec![world.channel_with("cyd").await.peer];
    manager.last.graph.set_group(Some(PlanningGroup { members, epoch_s: 600 }));
    pass(&mut manager, &world, NOW).await;
    world.gossip.lock().unwrap().new_max_msat = Some(80_000_000);
    pass(&mut manager, &world, NOW + 1).await;
    assert!(!manager.last.graph.has_lifted_limit(&world).await);

    world.gossip.lock().unwrap().new_max_msat = None;
    assert!(manager.last.graph.has_lifted_limit(&world).await);
    pass(&mut manager, &world, NOW + 2).await;
    assert!(!manager.last.graph.has_lifted_limit(&world).await);
}
