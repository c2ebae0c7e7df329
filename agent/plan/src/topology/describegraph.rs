//! Reads the JSON of `lncli describegraph` and of lnd's REST interface, also after a round trip
//! through NetworkX. Numbers may be strings, and keys may be in snake case or camel case.
//!
//! Features, addresses and timestamps are skipped.

use crate::topology::builder::{GraphBuilder, RawPolicy};
use crate::topology::json::{gossip_field, number, optional, signed};
use crate::topology::{Graph, InboundFee, InputError};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;

/// A node in any JSON format. lnd, ln-service, Core Lightning and NetworkX each have their own name
/// for its key.
#[derive(Deserialize)]
pub(crate) struct NodeItem {
    #[serde(alias = "pubKey", alias = "public_key", alias = "nodeid")]
    pub_key: Option<String>,
    id: Option<serde_json::Value>,
    #[serde(default)]
    alias: Option<String>,
}

impl NodeItem {
    fn key(&self) -> Option<&str> {
        self.pub_key.as_deref().or_else(|| self.id.as_ref()?.as_str())
    }
}

#[derive(Deserialize)]
pub(crate) struct EdgeItem {
    #[serde(alias = "channelId", deserialize_with = "number")]
    channel_id: u64,
    #[serde(alias = "node1Pub")]
    node1_pub: String,
    #[serde(alias = "node2Pub")]
    node2_pub: String,
    #[serde(deserialize_with = "number")]
    capacity: u64,
    #[serde(default, alias = "node1Policy")]
    node1_policy: Option<PolicyItem>,
    #[serde(default, alias = "node2Policy")]
    node2_policy: Option<PolicyItem>,
}

#[derive(Deserialize)]
struct PolicyItem {
    #[serde(default, alias = "timeLockDelta", deserialize_with = "number")]
    time_lock_delta: u64,
    #[serde(default, alias = "minHtlc", deserialize_with = "gossip_field::<_, 64>")]
    min_htlc: u64,
    #[serde(default, alias = "feeBaseMsat", deserialize_with = "gossip_field::<_, 32>")]
    fee_base_msat: u64,
    #[serde(default, alias = "feeRateMilliMsat", deserialize_with = "gossip_field::<_, 32>")]
    fee_rate_milli_msat: u64,
    #[serde(default)]
    disabled: bool,
    #[serde(default, alias = "maxHtlcMsat", deserialize_with = "optional")]
    max_htlc_msat: Option<u64>,
    #[serde(default, alias = "inboundFeeBaseMsat", deserialize_with = "signed")]
    inbound_fee_base_msat: i32,
    #[serde(default, alias = "inboundFeeRateMilliMsat", deserialize_with = "signed")]
    inbound_fee_rate_milli_msat: i32,
    #[serde(default, alias = "customRecords")]
    custom_records: Option<CustomRecords>,
}

/// The TLV records of a channel update that lnd does not interpret.
#[derive(Deserialize)]
struct CustomRecords {
    /// The inbound fee. Before version 0.18, lnd shows other nodes' inbound fees only here.
    #[serde(rename = "55555")]
    inbound: Option<String>,
}

impl CustomRecords {
    /// The record has the base fee and the rate, four bytes each. `lncli` prints it in hex, and the
    /// REST interface in base64.
    fn inbound(&self) -> Option<InboundFee> {
        let text = self.inbound.as_deref()?;
        let bytes = match text.len() {
            16 => u64::from_str_radix(text, 16).ok()?.to_be_bytes(),
            _ => BASE64_STANDARD.decode(text).ok()?.try_into().ok()?,
        };
        let [a, b, c, d, ppm @ ..] = bytes;
        Some(InboundFee {
            base_msat: i32::from_be_bytes([a, b, c, d]),
            ppm: i32::from_be_bytes(ppm),
        })
    }
}

pub(crate) fn add_nodes(builder: &mut GraphBuilder, nodes: &[NodeItem]) -> Result<(), InputError> {
    for (index, node) in nodes.iter().enumerate() {
        let place = format!("nodes[{index}].pub_key");
        let Some(key) = node.key() else {
            let fix = "use the complete output of `lncli describegraph`";
            return Err(builder.refuse(&place, "the node has no public key", fix));
        };
        builder.node(&place, key, node.alias.as_deref())?;
    }
    Ok(())
}

pub(crate) fn build(
    mut builder: GraphBuilder,
    nodes: Vec<NodeItem>,
    edges: Vec<EdgeItem>,
    file: &str,
) -> Result<Graph, InputError> {
    add_nodes(&mut builder, &nodes)?;
    let mut missing = MissingData::default();
    for (index, edge) in edges.into_iter().enumerate() {
        add_edge(&mut builder, index, edge, &mut missing)?;
    }
    missing.add_notes(&mut builder);
    builder.finish(format!("{file} (lnd describegraph)"))
}

/// Counts the data that a graph lacks, for its notes. A node that runs on neutrino knows no
/// capacities, for example.
#[derive(Default)]
pub(crate) struct MissingData {
    /// Channels without a capacity, whose maximum HTLC is used instead.
    estimated: usize,
    /// Channels with neither a capacity nor a maximum HTLC.
    skipped: usize,
    /// Nodes that are known only from their channels.
    unannounced: usize,
}

impl MissingData {
    /// Estimates a missing capacity as lnd does, by the larger of the two maximum HTLCs. `None` if
    /// neither end announces one.
    pub fn estimate_capacity_sat(&mut self, policies: &[Option<RawPolicy>; 2]) -> Option<u64> {
        let max_htlc_msat = policies.iter().flatten().filter_map(|policy| policy.max_msat).max();
        let counter = if max_htlc_msat.is_some() { &mut self.estimated } else { &mut self.skipped };
        *counter += 1;
        max_htlc_msat.map(|max_htlc_msat| max_htlc_msat.div_ceil(1_000))
    }

    pub fn add_notes(&self, builder: &mut GraphBuilder) {
        let &MissingData { estimated, skipped, unannounced } = self;
        if unannounced > 0 {
            builder.note(format!("nodes without a node announcement: {unannounced}"));
        }
        if estimated > 0 {
            builder.note(format!(
                "{estimated} channels have no capacity (as with neutrino); their maximum HTLC is \
                 used instead"
            ));
        }
        if skipped > 0 {
            builder.note(format!(
                "{skipped} channels were skipped: they have neither a capacity nor a maximum HTLC"
            ));
        }
    }
}

fn add_edge(
    builder: &mut GraphBuilder,
    index: usize,
    edge: EdgeItem,
    missing: &mut MissingData,
) -> Result<(), InputError> {
    let place = format!("edges[{index}]");
    // A node that never announced itself is known only by its channels.
    let mut find_or_add_node = |pubkey: &str, field: &str| match builder.find_node(pubkey) {
        Some(number) => Ok(number),
        None => {
            missing.unannounced += 1;
            builder.node(&format!("{place}.{field}"), pubkey, None)
        }
    };
    let first = find_or_add_node(&edge.node1_pub, "node1_pub")?;
    let second = find_or_add_node(&edge.node2_pub, "node2_pub")?;

    let items = [edge.node1_policy, edge.node2_policy];
    let inbound =
        items.each_ref().map(|policy| policy.as_ref().map_or_else(Default::default, inbound_fee));
    let policies = items.map(|policy| policy.as_ref().map(raw_policy));

    let capacity_sat = match edge.capacity {
        0 => missing.estimate_capacity_sat(&policies),
        known => Some(known),
    };
    let Some(capacity_sat) = capacity_sat else { return Ok(()) };

    let id = edge.channel_id.to_string();
    builder.channel(&place, &id, [first, second], capacity_sat, policies)?;
    builder.set_inbound_fees(inbound);
    Ok(())
}

fn inbound_fee(item: &PolicyItem) -> InboundFee {
    let &PolicyItem { inbound_fee_base_msat, inbound_fee_rate_milli_msat, .. } = item;
    let from_fields =
        InboundFee { base_msat: inbound_fee_base_msat, ppm: inbound_fee_rate_milli_msat };
    let from_record = item.custom_records.as_ref().and_then(CustomRecords::inbound);
    // The custom record is only a fallback, for when the dedicated fields are zero or absent.
    from_record.filter(|_| from_fields == InboundFee::default()).unwrap_or(from_fields)
}

fn raw_policy(item: &PolicyItem) -> RawPolicy {
    RawPolicy {
        base_msat: item.fee_base_msat,
        ppm: item.fee_rate_milli_msat,
        min_msat: item.min_htlc,
        max_msat: item.max_htlc_msat,
        cltv: item.time_lock_delta,
        disabled: item.disabled,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(file: &str, text: &str) -> Result<Graph, InputError> {
        Ok(crate::topology::json::parse(file, text)?.graph)
    }

    fn graph(edge: &str) -> String {
        let key = |n: u8| format!("02{n:064x}");
        let nodes = format!(
            r#"[{{"pub_key":"{}","alias":"a"}},{{"pub_key":"{}"}},{{"pub_key":"{}"}}]"#,
            key(1),
            key(2),
            key(3)
        );
        let edge = edge.replace("KEY1", &key(1)).replace("KEY2", &key(2)).replace("KEY9", &key(9));
        format!("{{\"nodes\":{nodes},\n\"edges\":[{edge}]}}")
    }

    const EDGE: &str = r#"{"channel_id":"879609302286336","node1_pub":"KEY1","node2_pub":"KEY2",
        "capacity":"500000","node1_policy":{"time_lock_delta":40,"min_htlc":"1000","fee_base_msat":"7",
        "fee_rate_milli_msat":"250","disabled":false,"max_htlc_msat":"495000000"},"node2_policy":null}"#;

    #[test]
    fn strings_and_numbers_are_read_alike_and_a_node_without_channel_is_left_out() {
        let camel = EDGE.replace("_p", "P").replace("channel_id", "channelId");
        let camel =
            camel.replace("min_htlc", "minHtlc").replace("time_lock_delta", "timeLockDelta");
        let camel = camel.replace("fee_base_msat", "feeBaseMsat");
        let camel = camel.replace("fee_rate_milli_msat", "feeRateMilliMsat");
        let camel = camel.replace("max_htlc_msat", "maxHtlcMsat");
        for text in [EDGE.to_owned(), EDGE.replace("\"500000\"", "500000"), camel] {
            let graph = parse("f", &graph(&text)).unwrap();
            assert_eq!(graph.nodes.len(), 2);
            let channel = graph.channels.first().unwrap();
            assert_eq!(
                (channel.id.to_string().as_str(), channel.capacity_sat),
                ("800x1x0", 500_000)
            );
            let policy = channel.policies[0];
            assert_eq!((policy.base_msat, policy.ppm, policy.cltv), (7, 250, 40));
            assert_eq!((policy.min_msat, policy.max_msat), (1_000, 495_000_000));
            assert!(channel.policies[1].disabled);
        }
    }

    #[test]
    fn malformed_edges_name_the_entry_and_the_field() {
        for (edge, words) in [
            (EDGE.replace("KEY2", "02ab"), "edges[0].node2_pub"),
            (EDGE.replace("KEY2", "KEY1"), "connects node 0 to itself"),
            (EDGE.replace("\"500000\"", "\"1.52E+06\""), "field edges[0].capacity"),
            (EDGE.replace("\"500000\"", "many"), "field edges[0].capacity: expected value"),
            (EDGE.replace("\"500000\"", "-1"), "field edges[0].capacity"),
            (format!("{EDGE},{EDGE}"), "used twice"),
            (EDGE.replace("\"capacity\"", "\"kapacity\""), "missing field `capacity`"),
        ] {
            let refused = parse("f", &graph(&edge)).unwrap_err().to_string();
            assert!(refused.contains(words), "{refused}");
        }
    }

    #[test]
    fn a_graph_inside_of_another_object_is_the_same_graph() {
        let whole = graph(EDGE);
        let found = parse("f", &whole).unwrap();
        for text in [
            format!("{{\"time\": [1, {{}}], \"graph\": {whole}, \"id\": null}}"),
            format!("{{\"jsonrpc\": \"2.0\", \"result\": {{\"graph\": {whole}}}}}"),
            whole.replace("pub_key", "id").replacen("{", "{\"directed\": false, \"graph\": {},", 1),
        ] {
            assert_eq!(parse("f", &text).unwrap(), found, "{text}");
        }
        let two = format!("{{\"a\": {whole}, \"b\": {whole}}}");
        assert!(parse("f", &two).unwrap_err().problem.contains("second graph"));
    }

    #[test]
    fn a_node_that_never_announced_itself_is_taken_from_its_channel() {
        let graph = parse("f", &graph(&EDGE.replace("KEY2", "KEY9"))).unwrap();
        assert_eq!(graph.nodes[1].pubkey, format!("02{:064x}", 9));
        assert_eq!(graph.notes, ["nodes without a node announcement: 1"]);
    }

    #[test]
    fn an_unknown_capacity_is_the_maximum_htlc_with_a_note() {
        let found = parse("f", &graph(&EDGE.replace("\"500000\"", "\"0\""))).unwrap();
        assert_eq!(found.channels.first().unwrap().capacity_sat, 495_000);
        assert!(found.notes.first().unwrap().starts_with("1 channels have no capacity"));
        let none = EDGE.replace("\"500000\"", "\"0\"").replace("495000000", "0");
        assert!(parse("f", &graph(&none)).unwrap_err().problem.contains("no channel"));
    }

    #[test]
    fn inbound_fees_belong_to_their_end() {
        let edge = EDGE.replace(
            "\"node2_policy\":null",
            "\"node2_policy\":{\"inbound_fee_base_msat\":-1,\"inbound_fee_rate_milli_msat\":\"-400\"}",
        );
        let found = parse("f", &graph(&edge)).unwrap();
        let wanted = [InboundFee::default(), InboundFee { base_msat: -1, ppm: -400 }];
        assert_eq!(found.channels.first().unwrap().inbound, wanted);
    }

    #[test]
    fn policies_are_read_as_other_nodes_see_them() {
        for record in ["fffffffffffffe70", "/////////nA="] {
            let more = format!(r#""-1","custom_records":{{"7":"00","55555":"{record}"}}"#);
            let found = parse("f", &graph(&EDGE.replace("\"7\"", &more))).unwrap();
            let channel = found.channels.first().unwrap();
            assert_eq!(channel.inbound[0], InboundFee { base_msat: -1, ppm: -400 });
            assert_eq!(channel.policies[0].base_msat, u32::MAX);
        }
    }

    #[test]
    fn a_cut_off_file_names_its_last_line() {
        let whole = graph(EDGE);
        let half: String = whole.chars().take(whole.len() - 10).collect();
        let refused = parse("f", &half).unwrap_err();
        assert_eq!(refused.place.split(',').next(), Some("line 4"), "{refused}");
    }
}
