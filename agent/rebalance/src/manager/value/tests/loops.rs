//! Property test: no sequence of rebalances returns to the same balances at a net cost.

use super::*;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

fn random_node(rng: &mut ChaCha8Rng) -> TestNode {
    let count = rng.random_range(2..=3);
    let channel = |_| TestChannel {
        block: if rng.random_ratio(1, 8) { HEIGHT.into() } else { OLD_BLOCK },
        local_sat: rng.random_range(10..=26) * STEP_SAT,
        fee_ppm: [0, 100, 600, 2_000][rng.random_range(0..4)],
        outgoing: [0, 5, 12, 25, 60][rng.random_range(0..5)],
        incoming: [0, 0, 10, 40][rng.random_range(0..4)],
    };
    let mut node = TestNode::new(&(0..count).map(channel).collect::<Vec<_>>());
    node.learned = rng.random();
    node.failures = [0, 0, 30][rng.random_range(0..3)];
    node.paid_ppm = [None, None, Some(0), Some(5_000)][rng.random_range(0..4)];
    node.discount_ppm = [0, 0, 500][rng.random_range(0..3)];
    node.rules = if rng.random_ratio(1, 4) { PROPORTIONAL_FEES } else { FIXED_FEES };
    node.policy.enforce_target = rng.random_ratio(1, 6);
    node.policy.floor_ppm = [None, Some(200_000), Some(500_000)][rng.random_range(0..3)];
    if rng.random_ratio(1, 3) {
        let settings = ChannelSettings {
            target_ppm: Some(rng.random_range(3..=7) * 100_000),
            floor_ppm: rng.random::<bool>().then_some(200_000),
            ..ChannelSettings::default()
        };
        node.policy.settings.insert_channel(node.id(0), settings);
    }
    node.policy.thresholds = Thresholds::new(0, 400_000, Duration::ZERO);
    node.policy.serves_requests = rng.random_ratio(1, 5);
    node.demand = Some(Arc::new(debal_fees::demand::estimate(&node.state(), TERMS.demand_days)));
    node
}

/// A counterparty makes random rebalances that a pass allows, at the worst price for the node. The
/// node forgets their costs, which is the harder case: remembering would only raise its asks.
#[test]
fn no_sequence_of_moves_returns_to_the_same_balances_at_a_net_cost() {
    let mut loops = 0;
    for seed in 0..150 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut node = random_node(&mut rng);
        let mut passes = BTreeMap::new();
        let mut least_cost_msat = BTreeMap::new();
        let mut cost_msat = 0_i64;
        for _ in 0..200 {
            let balances: Vec<u64> =
                node.channels.iter().map(|channel| channel.local_sat).collect();
            let earlier_msat = least_cost_msat.insert(balances.clone(), cost_msat);
            assert!(
                earlier_msat.is_none_or(|earlier| cost_msat <= earlier),
                "seed {seed}: {node:?}"
            );
            loops += u32::from(earlier_msat.is_some());
            let moves = passes.entry(balances).or_insert_with(|| moves(&node.pass()));
            let Some(chosen) = moves.get(rng.random_range(0..moves.len().max(1))) else { break };
            node.channels[chosen.from].local_sat -= STEP_SAT;
            node.channels[chosen.to].local_sat += STEP_SAT;
            cost_msat += chosen.cost_msat;
        }
    }
    assert!(loops > 5_000, "only {loops} loops were checked");
}

struct Move {
    from: usize,
    to: usize,
    cost_msat: i64,
}

fn moves(pass: &Pass) -> Vec<Move> {
    let own = |([from, to], cost_msat): (&[usize; 2], &u64)| Move {
        from: *from,
        to: *to,
        cost_msat: *cost_msat as i64,
    };
    let mut moves: Vec<Move> = pass.payments.iter().map(own).collect();
    for (from, source) in pass.offers.iter().enumerate() {
        for (to, target) in pass.offers.iter().enumerate().filter(|(to, _)| *to != from) {
            let ask_msat = source.send.price_msat(STEP_SAT * 1_000);
            if let Some((bid_msat, ask_msat)) =
                target.receive.price_msat(STEP_SAT * 1_000).zip(ask_msat)
            {
                moves.push(Move { from, to, cost_msat: bid_msat as i64 - ask_msat as i64 });
            }
        }
    }
    moves
}
