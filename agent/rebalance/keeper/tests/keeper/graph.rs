//! The public graph, and the route search on it, between passes.

use super::{Mode, NOW, World, keeper, pass, terms};
use std::sync::atomic::Ordering;

#[tokio::test(start_paused = true)]
async fn a_channel_that_the_graph_lacks_does_not_have_it_read_in_every_pass() {
    let (world, directory) = (World::new(&[("cyd", 100_000)]), tempfile::tempdir().unwrap());
    world.unlisted.store(world.with("cyd").await.id, Ordering::Relaxed);
    let (mut keeper, _) = keeper(&world, terms(Mode::Observe), directory.path());
    keeper.graph_s = 100;
    for (after_s, reads) in [(0, 1), (50, 1), (99, 1), (100, 2)] {
        assert_eq!(pass(&mut keeper, &world, NOW + after_s).await, []);
        assert_eq!(world.graph_reads.load(Ordering::Relaxed), reads, "after {after_s} s");
    }
    world.unlisted.store(0, Ordering::Relaxed);
    assert!(!pass(&mut keeper, &world, NOW + 200).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_reused_route_search_quotes_what_a_new_one_does() {
    let mut passes = Vec::new();
    for graph_s in [0, 3_600] {
        let (world, directory) = (World::new(&[("cyd", 100_000)]), tempfile::tempdir().unwrap());
        let (mut keeper, _) = keeper(&world, terms(Mode::Act), directory.path());
        keeper.graph_s = graph_s;
        let before = pass(&mut keeper, &world, NOW).await;
        let mut part = before[0].clone();
        part.sat = 60_000;
        assert!(keeper.refill(&part, NOW).await.unwrap().moved_msat > 0);
        let after = pass(&mut keeper, &world, NOW + 60).await;
        assert!(!after.is_empty() && after[0].sat != before[0].sat, "{before:?} {after:?}");
        passes.push([before, after]);
    }
    assert_eq!(passes[0], passes[1]);
}
