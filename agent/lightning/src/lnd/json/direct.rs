//! Parses lnd's large JSON responses straight into the protobuf types: the graph, pages of
//! forwards, and a node's channels.
//!
//! The parent module parses all other responses by reflection, which builds a map for every message
//! and then encodes it, only for it to be decoded again. On a large node that would take most of
//! the time and memory of a pass. Fields that lnd always sends are required here, so that JSON of
//! any other form is left to reflection and never misread.

mod channels;

use crate::lnd::proto::lnrpc;
use channels::{ChannelList, NodeInfo};
use serde::Deserialize;
use std::any::Any;

/// The decoded message of this name, if it has a reader and the JSON has lnd's usual form.
pub(super) fn read(message: &str, json: &[u8]) -> Option<Box<dyn Any + Send>> {
    let text = || std::str::from_utf8(json).ok();
    match message {
        "lnrpc.ForwardingHistoryResponse" => {
            Some(Box::new(serde_json::from_str::<Page<'_>>(text()?).ok()?.decode()?))
        }
        "lnrpc.ChannelGraph" => {
            Some(Box::new(serde_json::from_str::<Graph<'_>>(text()?).ok()?.decode()?))
        }
        "lnrpc.ListChannelsResponse" => {
            Some(Box::new(serde_json::from_str::<ChannelList<'_>>(text()?).ok()?.decode()?))
        }
        "lnrpc.NodeInfo" => {
            Some(Box::new(serde_json::from_str::<NodeInfo<'_>>(text()?).ok()?.decode()?))
        }
        _ => None,
    }
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    forwarding_events: Vec<Event<'a>>,
    last_offset_index: u32,
}

/// A forward. lnd writes 64-bit numbers as strings. It also sends the amounts in sat and the time
/// in seconds, which are skipped.
#[derive(Deserialize)]
struct Event<'a> {
    timestamp_ns: &'a str,
    chan_id_in: &'a str,
    chan_id_out: &'a str,
    amt_in_msat: &'a str,
    amt_out_msat: &'a str,
    fee_msat: &'a str,
}

impl Page<'_> {
    fn decode(self) -> Option<lnrpc::ForwardingHistoryResponse> {
        // Old nodes fill only the fields in sat and seconds, and leave these at zero. Rejecting a
        // zero leaves such a page to reflection.
        let non_zero = |text: &str| text.parse().ok().filter(|number| *number > 0);
        let event = |event: Event<'_>| {
            Some(lnrpc::ForwardingEvent {
                timestamp_ns: non_zero(event.timestamp_ns)?,
                chan_id_in: event.chan_id_in.parse().ok()?,
                chan_id_out: event.chan_id_out.parse().ok()?,
                amt_in_msat: non_zero(event.amt_in_msat)?,
                amt_out_msat: non_zero(event.amt_out_msat)?,
                fee_msat: event.fee_msat.parse().ok()?,
                ..Default::default()
            })
        };
        Some(lnrpc::ForwardingHistoryResponse {
            forwarding_events: self
                .forwarding_events
                .into_iter()
                .map(event)
                .collect::<Option<_>>()?,
            last_offset_index: self.last_offset_index,
        })
    }
}

#[derive(Deserialize)]
struct Graph<'a> {
    nodes: Vec<Node>,
    #[serde(borrow)]
    edges: Vec<Edge<'a>>,
}

/// A node of the graph, without its addresses, which are only read from `GetNodeInfo`.
#[derive(Deserialize)]
struct Node {
    last_update: u32,
    pub_key: String,
    alias: String,
}

#[derive(Deserialize)]
struct Edge<'a> {
    channel_id: &'a str,
    chan_point: String,
    last_update: u32,
    node1_pub: String,
    node2_pub: String,
    capacity: &'a str,
    #[serde(borrow)]
    node1_policy: Option<Policy<'a>>,
    #[serde(borrow)]
    node2_policy: Option<Policy<'a>>,
}

#[derive(Deserialize)]
struct Policy<'a> {
    time_lock_delta: u32,
    min_htlc: &'a str,
    fee_base_msat: &'a str,
    fee_rate_milli_msat: &'a str,
    disabled: bool,
    max_htlc_msat: &'a str,
    last_update: u32,
    /// lnd reports the two inbound fees since 0.18.
    #[serde(default)]
    inbound_fee_base_msat: i32,
    #[serde(default)]
    inbound_fee_rate_milli_msat: i32,
}

impl Graph<'_> {
    fn decode(self) -> Option<lnrpc::ChannelGraph> {
        let node = |Node { last_update, pub_key, alias }| lnrpc::LightningNode {
            last_update,
            pub_key,
            alias,
            addresses: Vec::new(),
        };
        Some(lnrpc::ChannelGraph {
            nodes: self.nodes.into_iter().map(node).collect(),
            edges: self.edges.into_iter().map(Edge::decode).collect::<Option<_>>()?,
        })
    }
}

impl Edge<'_> {
    fn decode(self) -> Option<lnrpc::ChannelEdge> {
        // The outer `None` is a parse failure, and the inner one a missing policy.
        let policy = |raw: Option<Policy<'_>>| match raw {
            Some(raw) => raw.decode().map(Some),
            None => Some(None),
        };
        Some(lnrpc::ChannelEdge {
            channel_id: self.channel_id.parse().ok()?,
            chan_point: self.chan_point,
            last_update: self.last_update,
            node1_pub: self.node1_pub,
            node2_pub: self.node2_pub,
            capacity: self.capacity.parse().ok()?,
            node1_policy: policy(self.node1_policy)?,
            node2_policy: policy(self.node2_policy)?,
        })
    }
}

impl Policy<'_> {
    fn decode(self) -> Option<lnrpc::RoutingPolicy> {
        Some(lnrpc::RoutingPolicy {
            time_lock_delta: self.time_lock_delta,
            min_htlc: self.min_htlc.parse().ok()?,
            fee_base_msat: self.fee_base_msat.parse().ok()?,
            fee_rate_milli_msat: self.fee_rate_milli_msat.parse().ok()?,
            disabled: self.disabled,
            max_htlc_msat: self.max_htlc_msat.parse().ok()?,
            last_update: self.last_update,
            inbound_fee_base_msat: self.inbound_fee_base_msat,
            inbound_fee_rate_milli_msat: self.inbound_fee_rate_milli_msat,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::lnd::json::{Reply, Schema};
    use crate::lnd::permission::{
        DESCRIBE_GRAPH, FORWARDING_HISTORY, GET_NODE_INFO, LIST_CHANNELS,
    };
    use crate::lnd::proto::lnrpc;

    /// Both readers agree on `usual`, and each change of its form is left to reflection.
    fn check<A>(method: &str, usual: &str, changes: &[(&str, &str)])
    where
        A: prost::Message + Default + PartialEq + std::fmt::Debug + 'static,
    {
        let schema = Schema::of(method).unwrap();
        let direct = schema.reply(usual.as_bytes()).unwrap();
        assert!(matches!(direct, Reply::Decoded(_)));
        let general = Reply::Encoded(schema.to_protobuf(usual.as_bytes()).unwrap());
        assert_eq!(direct.decode::<A>().unwrap(), general.decode::<A>().unwrap());
        for (old, new) in changes {
            let reply = schema.reply(usual.replace(old, new).as_bytes()).unwrap();
            assert!(matches!(reply, Reply::Encoded(_)), "{new}");
        }
    }

    #[test]
    fn both_readers_give_the_same_forwards() {
        let usual = r#"{"last_offset_index": 7, "forwarding_events": [{"timestamp_ns": "2",
            "chan_id_in": "18446744073709551615", "chan_id_out": "4", "amt_in_msat": "8",
            "amt_out_msat": "9", "fee_msat": "0", "peer_alias_in": "ada"}]}"#;
        let changes = [("\"8\"", "8"), ("\"8\"", "\"0\""), ("fee_msat", "feeMsat")];
        check::<lnrpc::ForwardingHistoryResponse>(FORWARDING_HISTORY, usual, &changes);
    }

    #[test]
    fn both_readers_give_the_same_graph() {
        let usual = r#"{"nodes": [{"last_update": 1, "pub_key": "02", "alias": "\"\u00e9",
            "addresses": [], "features": {"0": {"name": "x"}}}], "edges": [{"channel_id": "2",
            "chan_point": "ab:0", "last_update": 3, "node1_pub": "02", "node2_pub": "03",
            "capacity": "4", "node1_policy": null, "node2_policy": {"time_lock_delta": 5,
            "min_htlc": "-6", "fee_base_msat": "7", "fee_rate_milli_msat": "8", "disabled": true,
            "max_htlc_msat": "9", "last_update": 10, "inbound_fee_base_msat": -11,
            "inbound_fee_rate_milli_msat": -12}}]}"#;
        let changes = [("\"4\"", "4"), ("channel_id", "channelId"), ("\"disabled\": true,", "")];
        check::<lnrpc::ChannelGraph>(DESCRIBE_GRAPH, usual, &changes);
    }

    #[test]
    fn both_readers_give_the_same_channels() {
        let usual = r#"{"channels": [{"active": true, "remote_pubkey": "02", "channel_point": "a:0",
            "chan_id": "18446744073709551615", "capacity": "1", "local_balance": "2",
            "remote_balance": "3", "commit_fee": "4", "commit_weight": "5", "fee_per_kw": "6",
            "unsettled_balance": "7", "total_satoshis_sent": "8", "total_satoshis_received": "9",
            "num_updates": "10", "pending_htlcs": [{"incoming": true, "amount": "11",
            "hash_lock": "+/8=", "expiration_height": 12}], "private": true, "initiator": false,
            "chan_status_flags": "ChanStatusDefault", "lifetime": "13", "uptime": "14",
            "local_constraints": {"csv_delay": 15, "chan_reserve_sat": "16", "dust_limit_sat": "17",
            "max_pending_amt_msat": "18", "min_htlc_msat": "19", "max_accepted_htlcs": 20},
            "remote_constraints": {"csv_delay": 21}, "alias_scids": ["22"], "zero_conf": false,
            "zero_conf_confirmed_scid": "23", "peer_alias": "\"ada", "peer_scid_alias": "24"},
            {"remote_pubkey": "03", "capacity": 25, "initiator": true, "memo": "x"},
            {"remote_pubkey": "03", "local_balance": -26, "zero_conf": true, "private": true}]}"#;
        let changes = [("remote_pubkey", "remotePubkey"), ("25", "25.0"), ("+/8=", "-_8=")];
        check::<lnrpc::ListChannelsResponse>(LIST_CHANNELS, usual, &changes);
    }

    #[test]
    fn both_readers_give_the_same_node() {
        let usual = r#"{"node": {"last_update": 1, "pub_key": "02", "alias": "ada", "addresses":
            [{"network": "tcp", "addr": "a:1"}]}, "num_channels": 2, "total_capacity": "3",
            "channels": [{"channel_id": "4", "chan_point": "ab:0", "last_update": 5,
            "node1_pub": "02", "node2_pub": "03", "capacity": "6", "node1_policy": null}]}"#;
        let changes = [("pub_key", "pubKey"), ("num_channels", "numChannels"), ("\"6\"", "6")];
        check::<lnrpc::NodeInfo>(GET_NODE_INFO, usual, &changes);
    }
}
