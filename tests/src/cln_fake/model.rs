//! The state of the scripted node, from which its responses are built.

use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The sample node's key.
pub const OWN_KEY: &str = "02aa00000000000000000000000000000000000000000000000000000000000001";
/// The keys of the sample node's peers.
pub const PEERS: [&str; 2] = [
    "02bb00000000000000000000000000000000000000000000000000000000000002",
    "03cc00000000000000000000000000000000000000000000000000000000000003",
];

/// One of the node's channels.
#[derive(Clone, Debug)]
pub struct OpenChannel {
    /// The channel state, such as `CHANNELD_NORMAL`.
    pub state: &'static str,
    /// The short channel id.
    pub scid: String,
    /// The peer's key.
    pub peer: String,
    /// Whether the peer is connected.
    pub connected: bool,
    /// Whether the channel is unannounced.
    pub private: bool,
    /// The side that opened the channel: `local` or `remote`.
    pub opener: &'static str,
    /// The id of the funding transaction.
    pub funding_txid: String,
    /// The capacity.
    pub total_msat: u64,
    /// The local balance.
    pub to_us_msat: u64,
    /// The channel reserve of each side.
    pub reserve_msat: u64,
    /// The peer's limit on the total of our HTLCs in flight.
    pub in_flight_msat: u64,
    /// The smallest HTLC that the peer accepts.
    pub peer_min_htlc_msat: u64,
    /// Our base fee.
    pub base_msat: u64,
    /// Our fee rate.
    pub ppm: u64,
    /// Our `htlc_minimum_msat`.
    pub least_msat: u64,
    /// Our `htlc_maximum_msat`.
    pub most_msat: u64,
    /// The peer's policy, if it has announced one.
    pub remote: Option<Value>,
    /// The HTLCs in flight.
    pub htlcs: Vec<Value>,
    /// The channel's state changes since its funding.
    pub changes: Vec<Value>,
}

/// The scripted node.
#[derive(Clone, Debug)]
pub struct Node {
    /// The node's key.
    pub key: String,
    /// The version string.
    pub version: String,
    /// The block height.
    pub block_height: u32,
    /// Whether the node is synced to the chain.
    pub synced: bool,
    /// The node-wide time lock delta.
    pub cltv_delta: u32,
    /// Whether amounts are strings that end in `msat`, as in old versions.
    pub texts: bool,
    /// Whether the bookkeeper plugin runs.
    pub bookkeeper: bool,
    /// Our channels.
    pub channels: Vec<OpenChannel>,
    /// The aliases of nodes, by key.
    pub nodes: BTreeMap<String, String>,
    /// The graph, with one entry for each direction of a channel.
    pub halves: Vec<Value>,
    /// The liquidity in msat of other nodes' channels, by short id. An absent channel has enough.
    pub thin: BTreeMap<String, u64>,
    /// Forwards by number, from 1, without `created_index`.
    pub forwards: BTreeMap<u64, Value>,
    /// Fee estimates in sat per 1,000 weight units, by confirmation target.
    pub estimates: BTreeMap<u32, u32>,
    /// The bookkeeper's income events.
    pub income: Vec<Value>,
}

impl Node {
    /// The channel at this index.
    pub fn channel(&mut self, index: usize) -> &mut OpenChannel {
        &mut self.channels[index]
    }

    pub(crate) fn channel_by_scid(&mut self, scid: &str) -> &mut OpenChannel {
        self.channels.iter_mut().find(|channel| channel.scid == scid).unwrap()
    }

    /// Confirms a splice: the channel gets a new short id and funding transaction, and keeps its
    /// `channel_id`. `listchannels` still has the spent one as active, as it does for 72 blocks.
    pub fn splice(&mut self, index: usize, scid: &str) {
        let channel = &mut self.channels[index];
        let spent = std::mem::replace(&mut channel.scid, scid.to_owned());
        channel.funding_txid = channel.funding_txid.chars().rev().collect();
        let state = "CHANNELD_AWAITING_SPLICE";
        channel.changes.push(json!({ "timestamp": "2020-10-01T00:00:00Z", "new_state": state }));
        let halves = self.halves.iter().filter(|half| half["short_channel_id"] == spent.as_str());
        let mut halves: Vec<Value> = halves.cloned().collect();
        halves.iter_mut().for_each(|half| half["short_channel_id"] = scid.into());
        self.halves.extend(halves);
    }

    /// Adds a settled forward from the first channel to the second.
    pub fn settle(&mut self, number: u64, at_s: u64, out_msat: u64, fee_msat: u64) {
        let forward = json!({
            "in_channel": self.channels[0].scid, "out_channel": self.channels[1].scid,
            "in_htlc_id": number, "in_msat": out_msat + fee_msat, "out_msat": out_msat,
            "fee_msat": fee_msat, "status": "settled", "style": "tlv",
            "received_time": at_s as f64 - 1.5, "resolved_time": at_s as f64 + 0.25,
            "updated_index": number,
        });
        self.forwards.insert(number, forward);
    }
}

/// The numeric short id of the sample's channel at this index.
pub fn chan_id(index: u64) -> u64 {
    (800_000 << 40) | ((101 + index) << 16) | 1
}

/// The state changes of a channel that has opened normally.
fn opened() -> Vec<Value> {
    let change = |at: &str, state: &str| {
        json!({
            "timestamp": at, "old_state": "OPENINGD", "new_state": state, "cause": "user",
            "message": "",
        })
    };
    vec![
        change("2020-09-13T12:00:00.000Z", "CHANNELD_AWAITING_LOCKIN"),
        change("2020-09-13T13:00:00.000Z", "CHANNELD_NORMAL"),
    ]
}

/// A node with three channels: a public and a private one with the first peer, and one with a peer
/// that is offline.
pub fn sample() -> Node {
    let policy = |ppm: u64| {
        json!({
            "htlc_minimum_msat": 1_000, "htlc_maximum_msat": 990_000_000_u64,
            "cltv_expiry_delta": 40, "fee_base_msat": 1_000, "fee_proportional_millionths": ppm,
        })
    };
    let channel = |index: usize| OpenChannel {
        state: "CHANNELD_NORMAL",
        scid: format!("800000x{}x1", 101 + index),
        peer: PEERS[index / 2].to_owned(),
        connected: index != 2,
        private: index == 1,
        opener: if index == 0 { "local" } else { "remote" },
        funding_txid: format!("{:064x}", 0xabc + index),
        total_msat: 1_000_000_000,
        to_us_msat: 400_000_500,
        reserve_msat: 10_000_000,
        in_flight_msat: u64::MAX,
        peer_min_htlc_msat: 1_000,
        base_msat: 1_000,
        ppm: 500,
        least_msat: 1_000,
        most_msat: 990_000_000,
        remote: (index != 1).then(|| policy(200)),
        htlcs: Vec::new(),
        changes: opened(),
    };
    let half = |source: &str, destination: &str, scid: &str, ppm: u64, active: bool| {
        json!({
            "source": source, "destination": destination, "short_channel_id": scid,
            "direction": u8::from(source > destination), "public": true,
            "amount_msat": 2_000_000_000_u64, "message_flags": 1,
            "channel_flags": if active { 0 } else { 2 }, "active": active,
            "last_update": 1_700_000_000, "base_fee_millisatoshi": 1_000,
            "fee_per_millionth": ppm, "delay": 40, "htlc_minimum_msat": 1, "features": "",
        })
    };
    let other = format!("03{:064x}", 0xdd);
    let mut node = Node {
        key: OWN_KEY.to_owned(),
        version: "v24.08.1".to_owned(),
        block_height: 850_000,
        synced: true,
        cltv_delta: 34,
        texts: false,
        bookkeeper: true,
        channels: (0..3).map(channel).collect(),
        nodes: [(PEERS[0].to_owned(), "SHOP".to_owned()), (PEERS[1].to_owned(), "HUB".to_owned())]
            .into(),
        halves: vec![
            half(PEERS[0], OWN_KEY, "800000x101x1", 200, true),
            half(OWN_KEY, PEERS[0], "800000x101x1", 500, true),
            half(PEERS[0], &other, "700000x1x1", 50, true),
            half(&other, PEERS[0], "700000x1x1", 60, true),
            half(PEERS[1], OWN_KEY, "800000x103x1", 200, false),
        ],
        thin: BTreeMap::new(),
        forwards: BTreeMap::new(),
        estimates: [(2, 5_000), (6, 2_500), (12, 1_500), (100, 800)].into(),
        income: vec![json!({
            "account": "c0ffee", "tag": "onchain_fee", "credit_msat": 0, "debit_msat": 1_500_000,
            "currency": "bc", "timestamp": 1_600_000_200, "txid": format!("{:064x}", 0xabc),
        })],
    };
    for number in 1..=3 {
        node.settle(number, 1_719_999_000 + number, 50_000_000, 51_000);
    }
    node
}
