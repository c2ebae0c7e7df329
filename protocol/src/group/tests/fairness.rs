//! The election favours no voter, and its order cannot be predicted. The keys are the seed.

use super::{World, node};
use std::collections::BTreeSet;

const VOTERS: u8 = 6;
const EPOCHS: usize = 360;
/// A fair lottery among six exceeds this chi-square once in a thousand trials.
const CHI_SQUARE_MAX: f64 = 20.5;

#[test]
fn every_voter_leads_equally_often_and_can_follow_every_other() {
    let mut world = World::of(VOTERS);
    let mut leaders = Vec::new();
    for _ in 0..EPOCHS {
        world.next_epoch();
        leaders.push(world.leader().unwrap());
    }

    let expected = EPOCHS as f64 / f64::from(VOTERS);
    let led = |voter| leaders.iter().filter(|leader| **leader == node(voter)).count();
    let counts: Vec<usize> = (0..VOTERS).map(led).collect();
    let deviations = counts.iter().map(|count| (*count as f64 - expected).powi(2) / expected);
    assert!(deviations.sum::<f64>() < CHI_SQUARE_MAX, "{counts:?}");

    // A fixed rotation would be as even, but would show only six of these pairs.
    let successions: BTreeSet<_> = leaders.windows(2).collect();
    assert_eq!(successions.len(), usize::from(VOTERS * (VOTERS - 1)));
}
