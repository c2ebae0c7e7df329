//! A routing node with a year of history, in a graph of mainnet's size. All values are drawn.

use crate::common::now_s;
use debal_tests::lnd_fake::proto::lnrpc;
use debal_tests::lnd_fake::{Fake, Node, OpenChannel, chan_id, channel_point, lopsided};
use debal_types::DAY_S;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The channels and forwards of the usual node.
pub const CHANNELS: u64 = 75;
pub const FORWARDS: u64 = 50_000;
const GRAPH_NODES: u64 = 17_000;
const GRAPH_CHANNELS: u64 = 50_000;

fn key(number: u64) -> String {
    format!("03{:064x}", number + 1)
}

/// A number below `count`. Low ones are far more frequent, as hubs and busy channels are.
fn skewed(random: &mut StdRng, count: u64) -> u64 {
    (random.random::<f64>().powi(3) * count as f64) as u64
}

fn add_graph(node: &mut Node, random: &mut StdRng) {
    let template = node.nodes[&node.key].clone();
    for number in 0..GRAPH_NODES {
        let mut info = template.clone();
        let details = info.node.as_mut().unwrap();
        details.pub_key = key(number);
        details.alias = format!("node-{number}");
        node.nodes.insert(key(number), info);
    }

    let template = node.channels[0].theirs.unwrap();
    let policy = |random: &mut StdRng| {
        let fee_rate_milli_msat = skewed(random, 2_000).cast_signed();
        Some(lnrpc::RoutingPolicy { fee_rate_milli_msat, last_update: node.clock_s, ..template })
    };
    let edge = |number: u64| {
        let later = 1 + number % (GRAPH_NODES - 1);
        lnrpc::ChannelEdge {
            channel_id: (700_000 + number) << 40,
            chan_point: format!("{number:064x}:2"),
            last_update: node.clock_s,
            node1_pub: key(skewed(random, later)),
            node2_pub: key(later),
            capacity: random.random_range(1_000_000..20_000_000),
            node1_policy: policy(random),
            node2_policy: policy(random),
        }
    };
    node.foreign_edges = (0..GRAPH_CHANNELS).map(edge).collect();
}

fn channel(template: &OpenChannel, number: u64, random: &mut StdRng) -> OpenChannel {
    let mut open = template.clone();
    let channel = &mut open.channel;
    let total_sat = channel.local_balance + channel.remote_balance;
    channel.chan_id = chan_id(number);
    channel.channel_point = channel_point(number);
    channel.remote_pubkey = key(number);
    channel.local_balance = random.random_range(60_000..total_sat - 60_000);
    channel.remote_balance = total_sat - channel.local_balance;
    open.ours.as_mut().unwrap().fee_rate_milli_msat = random.random_range(50..1_500);
    open
}

fn forward(node: &Node, at_s: u64, random: &mut StdRng) -> lnrpc::ForwardingEvent {
    let count = node.channels.len() as u64;
    let outgoing = skewed(random, count);
    let incoming = (outgoing + random.random_range(1..count)) % count;
    let amount_msat = (1_000 + skewed(random, 300_000)) * 1_000;
    let fee_ppm = node.channels[outgoing as usize].ours.unwrap().fee_rate_milli_msat;
    let fee_msat = amount_msat * fee_ppm.unsigned_abs() / 1_000_000;

    lnrpc::ForwardingEvent {
        timestamp: at_s,
        timestamp_ns: at_s * 1_000_000_000,
        chan_id_in: chan_id(incoming),
        chan_id_out: chan_id(outgoing),
        amt_in: (amount_msat + fee_msat) / 1_000,
        amt_out: amount_msat / 1_000,
        amt_in_msat: amount_msat + fee_msat,
        amt_out_msat: amount_msat,
        fee: fee_msat / 1_000,
        fee_msat,
    }
}

/// Starts the node, with `size` times the usual channels and forwards.
pub async fn start(size: u64) -> Fake {
    let random = &mut StdRng::seed_from_u64(size);
    let now_s = now_s();
    let mut node = lopsided(now_s);
    node.clock_s = now_s as u32;
    node.pending.clear();
    node.closed.clear();
    add_graph(&mut node, random);

    let template = node.channels[0].clone();
    node.channels = (0..CHANNELS * size).map(|number| channel(&template, number, random)).collect();
    let count = FORWARDS * size;
    let time_s = |number: u64| now_s - 365 * DAY_S * (count - number) / count;
    node.forwards = (0..count).map(|number| forward(&node, time_s(number), random)).collect();

    let lnd = Fake::start(node).await;
    lnd.lists(|_| ());
    lnd
}
