//! One node in two rings, on real lnd nodes.

use crate::cycles::total;
use crate::harness::{Harness, channel};
use crate::listed::ring_file;
use crate::private::{check_repaid, ids_in_hex, owned_sat, received};
use debal_test_support::needs;

const NODES: [usize; 5] = [0, 1, 2, 3, 4];
const SHARED: usize = 0;
const RINGS: [[usize; 3]; 2] = [[SHARED, 1, 2], [SHARED, 3, 4]];
/// Loans name a trusted node by the last eight bytes of its key.
const SHORT_KEY_START: usize = 50;

fn hops() -> impl Iterator<Item = [usize; 2]> {
    RINGS
        .into_iter()
        .flat_map(|[first, second, third]| [[first, second], [second, third], [third, first]])
}

/// Whether the agent of `listener` has received the key or a channel of `node`. A balance is never
/// sent without its channel.
fn has_heard_of(harness: &Harness, listener: usize, node: usize) -> bool {
    let heard = received(harness, listener).concat() + &harness.group_status(listener).to_string();
    heard.contains(&harness.key(node)[SHORT_KEY_START..])
        || ids_in_hex(harness, node).iter().any(|id| heard.contains(id))
}

#[needs(lnd)]
#[test]
fn two_rings_of_one_node_are_balanced_and_learn_nothing_of_each_other() {
    let channels: Vec<_> = hops().map(|[from, to]| channel(from, to, 900_000, 300)).collect();
    let mut harness = Harness::new(NODES.len(), &channels);
    let before_sat = NODES.map(|node| owned_sat(&harness, node));
    let pairs: Vec<[usize; 2]> = hops().collect();
    let trace = ["log=info,group_payloads=trace"];

    for node in NODES {
        // Loans need no approval. A bid could buy before the loans name the last member to join.
        harness.configure(node, "group", "[rebalancing]\nmode = \"suggest\"\n");
        if node != SHARED {
            harness.agents[node].start_with(&trace);
        }
    }
    for ring in RINGS {
        harness.text(ring[1], "group create ring --epoch-ms 15000");
        let file = ring_file(&harness, &ring);
        ring.iter()
            .for_each(|node| _ = harness.text(*node, &["ring", "keep", &file, "--write", "--yes"]));
    }
    // Before it has the second list, its first ring would get all its public channels.
    harness.start(SHARED);
    harness.wait_for_balance(&pairs);

    harness.kill(SHARED);
    hops().for_each(|[from, to]| harness.pay(to, from, 400_000));
    harness.start(SHARED);
    harness.wait_for_balance(&pairs);

    harness.until("all rebates", || {
        NODES.iter().for_each(|node| _ = harness.run(*node, "rebates --settle"));
        check_repaid(&harness, &before_sat)
    });
    assert!(total(&harness, SHARED, "committed") >= 4);

    for [[_, listener, partner], [_, strangers @ ..]] in [RINGS, [RINGS[1], RINGS[0]]] {
        assert!(received(&harness, listener).concat().contains(&ids_in_hex(&harness, partner)[0]));
        for stranger in strangers {
            assert!(!has_heard_of(&harness, listener, stranger), "{listener} of {stranger}");
            assert!(!has_heard_of(&harness, partner, stranger), "{partner} of {stranger}");
        }
    }
}
