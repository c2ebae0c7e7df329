//! Circular payments of a scripted node.
//!
//! The intermediate nodes exist only in the graph. They charge their announced fees and forward the
//! requested amount, unless a test gives them an unannounced policy or lets the last one alter the
//! HTLC ([`Network::tamper`]).

use crate::cln_fake::model::{Node, OWN_KEY, OpenChannel, PEERS, sample};
use crate::cln_fake::pay::{Network, State};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The channel between the two peers of [`circle`].
pub const BETWEEN: &str = "700000x1x1";

/// Alters the `htlc_accepted` parameters of a circular payment's returning HTLC.
pub(crate) type Tamper = Box<dyn Fn(&mut Value) + Send>;

/// The behaviour of other nodes that `listchannels` does not show.
#[derive(Default)]
pub(crate) struct Unannounced {
    /// Fee rates that gossip has not delivered, by channel and sender.
    fee_ppm: BTreeMap<(String, String), u64>,
    /// Inbound fee rates, by channel and receiver.
    inbound_ppm: BTreeMap<(String, String), i64>,
    /// The parallel channel that the peer uses instead of a route's last channel.
    parallel: BTreeMap<String, String>,
    pub(crate) omits_raw_message: bool,
}

impl Unannounced {
    /// The channel on which a route that ends in `named` arrives.
    pub(crate) fn arrival(&self, named: &str) -> String {
        self.parallel.get(named).map_or(named, String::as_str).to_owned()
    }
}

/// A failure at an intermediate node.
#[derive(Clone)]
pub(crate) struct Failure {
    /// The index of the node that failed the HTLC.
    pub(crate) at: usize,
    pub(crate) name: &'static str,
    /// The BOLT 4 message in hex, for failures with a `channel_update`.
    pub(crate) raw_message: Option<String>,
}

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
    /// Lets the last intermediate node alter each HTLC before it returns to the payer.
    pub fn tamper(&self, tamper: impl Fn(&mut Value) + Send + 'static) {
        self.with(|state| state.tamper = Some(Box::new(tamper)));
    }

    /// `sender` charges this rate on a channel, and gossip has not delivered it.
    pub fn set_unannounced_fee(&self, scid: &str, sender: &str, ppm: u64) {
        self.with(|state| state.unannounced.fee_ppm.insert((scid.into(), sender.into()), ppm));
    }

    /// `receiver` has this inbound fee rate on a channel. lightningd's graph never shows one.
    pub fn set_inbound_fee(&self, scid: &str, receiver: &str, ppm: i64) {
        self.with(|state| {
            state.unannounced.inbound_ppm.insert((scid.into(), receiver.into()), ppm)
        });
    }

    /// Routes that end in the channel `named` arrive on the parallel channel `taken`, as from lnd.
    pub fn forward_over(&self, named: &str, taken: &str) {
        self.with(|state| state.unannounced.parallel.insert(named.into(), taken.into()));
    }

    /// `waitsendpay` has no `raw_message`, as when the payment failed before the call.
    pub fn omit_raw_message(&self) {
        self.with(|state| state.unannounced.omits_raw_message = true);
    }
}

/// A hop's amount in msat, and its CLTV delay.
fn amount_and_delay(hop: &Value) -> (u64, u64) {
    (hop["amount_msat"].as_u64().unwrap(), hop["delay"].as_u64().unwrap())
}

/// A length-prefixed `channel_update` in hex, without a valid signature.
fn channel_update(half: &Value, ppm: u64) -> String {
    let number = |name: &str| half[name].as_u64().unwrap_or_default();
    let update = format!(
        "0102{}01{:02x}{:04x}{:016x}{:08x}{ppm:08x}{:016x}",
        "00".repeat(64 + 32 + 8 + 4),
        number("direction"),
        number("delay"),
        number("htlc_minimum_msat"),
        number("base_fee_millisatoshi"),
        number("htlc_maximum_msat"),
    );
    format!("{:04x}{update}", update.len() / 2)
}

impl State {
    /// The first failure at an intermediate node, or `None` if the payment reaches its last hop.
    pub(crate) fn first_failure(&self, payer: &str, route: &[Value]) -> Option<Failure> {
        let find_failure = |node: &mut Node| {
            route.windows(2).zip(1..).find_map(|(pair, at)| {
                let (name, raw_message) = self.forwarding_failure(node, &pair[0], &pair[1])?;
                Some(Failure { at, name, raw_message })
            })
        };
        self.node(payer, find_failure).unwrap()
    }

    /// The name and raw message of the failure, if any, at the node between two hops.
    fn forwarding_failure(
        &self,
        node: &Node,
        incoming: &Value,
        outgoing: &Value,
    ) -> Option<(&'static str, Option<String>)> {
        let (in_msat, in_delay) = amount_and_delay(incoming);
        let (out_msat, out_delay) = amount_and_delay(outgoing);
        let is_outgoing_half = |half: &&Value| {
            half["short_channel_id"] == outgoing["channel"]
                && half["source"] == incoming["id"]
                && half["destination"] == outgoing["id"]
        };
        let Some(half) = node.halves.iter().find(is_outgoing_half) else {
            return Some(("WIRE_UNKNOWN_NEXT_PEER", None));
        };

        let number = |name: &str| half[name].as_u64().unwrap();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let side = |hop: &Value| (text(&hop["channel"]), text(&incoming["id"]));
        let ppm = self.unannounced.fee_ppm.get(&side(outgoing)).copied();
        let ppm = ppm.unwrap_or_else(|| number("fee_per_millionth"));
        let fee = number("base_fee_millisatoshi") + out_msat * ppm / 1_000_000;
        let inbound_ppm = self.unannounced.inbound_ppm.get(&side(incoming)).copied().unwrap_or(0);
        let fee =
            fee.saturating_add_signed((out_msat + fee).cast_signed() * inbound_ppm / 1_000_000);

        let update = channel_update(half, ppm);
        let liquidity_msat = node.thin.get(&text(&outgoing["channel"]));
        if in_msat < out_msat + fee {
            Some(("WIRE_FEE_INSUFFICIENT", Some(format!("100c{in_msat:016x}{update}"))))
        } else if in_delay < out_delay + number("delay") {
            Some(("WIRE_INCORRECT_CLTV_EXPIRY", Some(format!("100d{in_delay:08x}{update}"))))
        } else if liquidity_msat.is_some_and(|msat| *msat < out_msat) {
            Some(("WIRE_TEMPORARY_CHANNEL_FAILURE", Some(format!("1007{update}"))))
        } else {
            None
        }
    }
}
