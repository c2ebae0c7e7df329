//! Builds the default network of the soak test, which runs a group under faults for many simulated
//! days. Also adds the node without an agent that every soak test has.

use crate::group::Lists;
use crate::random;
use debal_plan::topology::{Channel, Graph, InboundFee, Node, Policy};
use debal_types::ChannelId;
use rand::RngExt;

const ALIASES: [&str; 4] = ["alice", "bob", "carol", "dave"];
/// A ring with one chord, so that some cycles remain while a member is away.
const CHANNELS: [[usize; 2]; 5] = [[0, 1], [1, 2], [2, 3], [3, 0], [0, 2]];
const NON_MEMBER: &str = "outsider";

fn add_node(graph: &mut Graph, alias: &str) {
    let pubkey = format!("02{:064x}", graph.nodes.len());
    graph.nodes.push(Node { pubkey, alias: alias.to_owned() });
}

fn add_channel(graph: &mut Graph, ends: [usize; 2], capacity_sat: u64, rng: &mut impl RngExt) {
    let policies = ends.map(|_| Policy {
        base_msat: rng.random_range(0..=1) * 1_000,
        ppm: rng.random_range(50..=400),
        min_msat: 1_000,
        max_msat: capacity_sat * 1_000,
        cltv: 80,
        disabled: false,
    });

    // The chain assigns the real id.
    let id = ChannelId(graph.channels.len() as u64 + 1);
    let inbound = [InboundFee::default(); 2];
    graph.channels.push(Channel { id, ends, capacity_sat, policies, inbound });
}

/// Four members, with capacities and fees from the seed.
pub(crate) fn ring(seed: u64) -> Graph {
    let mut rng = random::stream(seed, "soak ring", 0);
    let source = "a generated ring".to_owned();
    let mut graph = Graph { source, nodes: Vec::new(), channels: Vec::new(), notes: Vec::new() };

    for alias in ALIASES {
        add_node(&mut graph, alias);
    }
    for ends in CHANNELS {
        let capacity_sat = rng.random_range(4..=6) * 500_000;
        add_channel(&mut graph, ends, capacity_sat, &mut rng);
    }
    graph
}

/// The member lists of two groups: the triangles on either side of the chord of [`ring`]. Both
/// contain nodes 0 and 2. With an odd seed, node 2 joins the groups in reverse order, so the two
/// nodes disagree about which group their channel belongs to.
pub(crate) fn two_rings(seed: u64) -> Lists {
    Lists { rings: vec![vec![0, 1, 2], vec![0, 2, 3]], reversed: (seed % 2 == 1).then_some(2) }
}

/// Adds a node with balanced channels to the second member and the last. `first_msat` holds the
/// starting balance of each channel's first end, and is extended for the new channels.
pub(crate) fn add_non_member(
    graph: &mut Graph,
    first_msat: &mut Vec<u64>,
    members: &[usize],
    seed: u64,
) {
    let mut rng = random::stream(seed, "non-member", 0);
    let node = graph.nodes.len();
    let capacity_sat = graph.median_capacity_sat();

    add_node(graph, NON_MEMBER);
    for member in members.get(1).into_iter().chain(members.last()) {
        add_channel(graph, [*member, node], capacity_sat, &mut rng);
        first_msat.push(capacity_sat / 2 * 1_000);
    }
}
