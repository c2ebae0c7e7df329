//! Payments over several hops that come back to the scripted node that sent them.
//!
//! The nodes between are only names in the graph: they take what they announced to ask, and pass on
//! what they were told, unless a test makes the last one a thief ([`Network::tamper`]).

use crate::model::{Node, OWN_KEY, OpenChannel, PEERS, sample};
use crate::pay::{Network, State};
use serde_json::{Value, json};

/// The channel between the two peers of [`circle`].
pub const BETWEEN: &str = "700000x1x1";

/// Changes what lightningd tells its plugins about an HTLC that came back.
pub(crate) type Tamper = Box<dyn Fn(&mut Value) + Send>;

/// A node with a full channel to its first peer and an empty one from its second; the peers have a
/// channel, too. All channels are announced.
pub fn circle() -> Node {
    let mut node = sample();
    let channel = |index: usize, to_us_msat: u64| OpenChannel {
        peer: PEERS[index].to_owned(),
        scid: format!("800000x{}x1", 101 + index),
        connected: true,
        private: false,
        total_msat: 2_000_000_000,
        most_msat: 1_980_000_000,
        to_us_msat,
        ..node.channels[0].clone()
    };
    let channels = vec![channel(0, 1_900_000_000), channel(1, 100_000_000)];
    let half = |source: &str, destination: &str, scid: &str, ppm: u64| {
        json!({
            "source": source, "destination": destination, "short_channel_id": scid,
            "direction": u8::from(source > destination), "public": true,
            "amount_msat": 2_000_000_000_u64, "message_flags": 1, "channel_flags": 0,
            "active": true, "last_update": 1_700_000_000, "base_fee_millisatoshi": 0,
            "fee_per_millionth": ppm, "delay": 40, "htlc_minimum_msat": 1,
            "htlc_maximum_msat": 1_980_000_000_u64, "features": "",
        })
    };
    let edges = [
        (OWN_KEY, PEERS[0], channels[0].scid.clone()),
        (PEERS[0], PEERS[1], BETWEEN.to_owned()),
        (PEERS[1], OWN_KEY, channels[1].scid.clone()),
    ];
    node.halves = edges
        .iter()
        .flat_map(|(one, two, scid)| [half(one, two, scid, 100), half(two, one, scid, 100)])
        .collect();
    node.channels = channels;
    node
}

impl Network {
    /// What the last node on a way does to an HTLC before it reaches its payer again.
    pub fn tamper(&self, tamper: impl Fn(&mut Value) + Send + 'static) {
        self.with(|state| state.tamper = Some(Box::new(tamper)));
    }
}

/// What a hop carries, and how long it may.
fn figures(hop: &Value) -> (u64, u64) {
    (hop["amount_msat"].as_u64().unwrap(), hop["delay"].as_u64().unwrap())
}

impl State {
    /// Who gives a payment back on its way, and why; `None` if it gets to its last hop.
    pub(crate) fn stops(&self, payer: &str, route: &[Value]) -> Option<(usize, &'static str)> {
        let stops = |node: &mut Node| {
            route.windows(2).enumerate().find_map(|(index, pair)| {
                let ((came, until), (goes, after)) = (figures(&pair[0]), figures(&pair[1]));
                let is = |half: &&Value| {
                    half["short_channel_id"] == pair[1]["channel"]
                        && half["source"] == pair[0]["id"]
                        && half["destination"] == pair[1]["id"]
                };
                let Some(half) = node.halves.iter().find(is) else {
                    return Some((index + 1, "WIRE_UNKNOWN_NEXT_PEER"));
                };
                let number = |name: &str| half[name].as_u64().unwrap();
                let fee = number("base_fee_millisatoshi")
                    + goes * number("fee_per_millionth") / 1_000_000;
                let scid = pair[1]["channel"].as_str().unwrap();
                let thin = node.thin.get(scid).is_some_and(|most| *most < goes);
                if came < goes + fee {
                    Some((index + 1, "WIRE_FEE_INSUFFICIENT"))
                } else if until < after + number("delay") {
                    Some((index + 1, "WIRE_INCORRECT_CLTV_EXPIRY"))
                } else if thin {
                    Some((index + 1, "WIRE_TEMPORARY_CHANNEL_FAILURE"))
                } else {
                    None
                }
            })
        };
        self.node(payer, stops).unwrap()
    }
}
