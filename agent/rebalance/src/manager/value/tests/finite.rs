//! Every channel has a valuation, or is left out with a reason.

use super::*;
use debal_learn::needs::{INPUTS, OUTPUTS};
use debal_learn::net::Net;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

fn random_channel(rng: &mut ChaCha8Rng) -> TestChannel {
    let mut one_of = |values: &[u64]| *values.choose(rng).unwrap();
    TestChannel {
        block: one_of(&[OLD_BLOCK, HEIGHT.into()]),
        local_sat: one_of(&[0, 1, CAPACITY_SAT / 2, CAPACITY_SAT]),
        fee_ppm: one_of(&[0, 600, 2_000]),
        outgoing: one_of(&[0, 0, 1, 25]),
        incoming: one_of(&[0, 0, 1, 25]),
    }
}

#[test]
fn empty_new_full_and_silent_channels_have_finite_valuations() {
    for seed in 0..100 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let channels: Vec<_> = (0..rng.random_range(1..6)).map(|_| random_channel(rng)).collect();
        let mut node = TestNode::new(&channels);
        node.learned = rng.random();
        node.failures = *[0, 30].choose(rng).unwrap();
        assert!(!node.pass().codes.contains(&"not_finite"), "seed {seed}");
    }
}

#[test]
fn an_idle_channel_hardly_changes_anothers_bid() {
    for seed in 0..40 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut node =
            TestNode::new(&[TestChannel { local_sat: 0, fee_ppm: 600, outgoing: 25, ..QUIET }]);
        node.channels.extend((0..9).map(|_| random_channel(rng)));
        node.learned = rng.random();
        let bid_msat =
            |node: &TestNode| node.first_offer().receive.price_msat(100_000_000).unwrap();
        let before_msat = bid_msat(&node);
        node.channels.push(TestChannel { outgoing: 0, incoming: 0, ..random_channel(rng) });
        assert!(bid_msat(&node).abs_diff(before_msat) < before_msat / 10, "seed {seed}");
    }
}

#[test]
fn a_policy_that_overflows_leaves_its_channel_without_a_bid_and_names_the_cause() {
    let mut node = TestNode::new(&[TestChannel { local_sat: 0, outgoing: 25, ..QUIET }, QUIET]);
    node.learned = true;
    assert!(!node.pass().payments.is_empty());
    let layers = [INPUTS, OUTPUTS];
    node.model =
        NeedModel::new("huge", Net::new(&layers, vec![f32::MAX; Net::count(&layers)]).unwrap());
    let pass = node.pass();
    assert_eq!(pass.codes, ["not_finite", "balanced"]);
    assert!(pass.payments.is_empty());
    assert_eq!(pass.offers[0].receive.total_sat(), 0);
}
