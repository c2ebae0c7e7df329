//! Reads graphs that are lists of channels. `lightning-cli listchannels` has one entry for each
//! direction, and ln-service's `getNetworkGraph` has both directions in one entry.
//!
//! The list of a single node's channels looks similar. It is recognised and refused.

use crate::topology::builder::{GraphBuilder, RawPolicy};
use crate::topology::describegraph::{MissingData, NodeItem, add_nodes};
use crate::topology::json::optional;
use crate::topology::{Graph, InboundFee, InputError};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// An entry of either format, or of a single node's channel list.
#[derive(Deserialize)]
pub(crate) struct ChannelItem {
    source: Option<String>,
    destination: Option<String>,
    #[serde(alias = "id")]
    short_channel_id: Option<String>,
    #[serde(default, deserialize_with = "optional")]
    amount_msat: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    satoshis: Option<u64>,
    #[serde(default)]
    active: Option<bool>,
    #[serde(default, deserialize_with = "optional")]
    base_fee_millisatoshi: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    fee_per_millionth: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    delay: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    htlc_minimum_msat: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    htlc_maximum_msat: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    capacity: Option<u64>,
    policies: Option<Vec<SidePolicy>>,
    /// Only in `lncli listchannels`.
    remote_pubkey: Option<IgnoredAny>,
    /// Only in `lightning-cli listpeerchannels`.
    peer_id: Option<IgnoredAny>,
}

/// One end of a channel in ln-service's format. Only the key is always present.
#[derive(Deserialize)]
struct SidePolicy {
    public_key: String,
    #[serde(default, deserialize_with = "optional")]
    base_fee_mtokens: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    fee_rate: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    cltv_delta: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    min_htlc_mtokens: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    max_htlc_mtokens: Option<u64>,
    is_disabled: Option<bool>,
    #[serde(default, deserialize_with = "optional")]
    inbound_base_discount_mtokens: Option<u64>,
    #[serde(default, deserialize_with = "optional")]
    inbound_rate_discount: Option<u64>,
}

/// A channel from either format.
struct ParsedChannel {
    keys: [String; 2],
    capacity_sat: Option<u64>,
    policies: [Option<RawPolicy>; 2],
    inbound: [InboundFee; 2],
}

/// Builds the graph. Nodes that `nodes` lacks are added from their channels.
pub(crate) fn build(
    mut builder: GraphBuilder,
    nodes: Vec<NodeItem>,
    channels: Vec<ChannelItem>,
    file: &str,
) -> Result<Graph, InputError> {
    add_nodes(&mut builder, &nodes)?;

    let mut by_id: BTreeMap<String, (usize, ParsedChannel)> = BTreeMap::new();
    for (index, channel) in channels.into_iter().enumerate() {
        let place = format!("channels[{index}]");
        let Some(id) = channel.short_channel_id.clone() else {
            return Err(not_a_graph(&builder, &place, &channel));
        };
        let next = parse_entry(&builder, &place, channel)?;
        match by_id.get_mut(&id) {
            None => {
                by_id.insert(id, (index, next));
            }
            Some((_, known)) => merge_direction(&builder, &place, known, next)?,
        }
    }

    let mut in_order: Vec<(usize, String, ParsedChannel)> =
        by_id.into_iter().map(|(id, (index, channel))| (index, id, channel)).collect();
    in_order.sort_by_key(|(index, ..)| *index);

    let mut missing = MissingData::default();
    for (index, id, ParsedChannel { keys, capacity_sat, policies, inbound }) in in_order {
        let place = format!("channels[{index}]");
        let mut ends = [0; 2];
        for (end, key) in ends.iter_mut().zip(&keys) {
            *end = match builder.find_node(key) {
                Some(known) => known,
                None => builder.node(&place, key, None)?,
            };
        }

        let capacity_sat = capacity_sat.or_else(|| missing.estimate_capacity_sat(&policies));
        let Some(capacity_sat) = capacity_sat else { continue };
        builder.channel(&place, &id, ends, capacity_sat, policies)?;
        builder.set_inbound_fees(inbound);
    }

    missing.add_notes(&mut builder);
    builder.finish(format!("{file} (list of channels)"))
}

/// The error for an entry that is in neither format.
fn not_a_graph(builder: &GraphBuilder, place: &str, channel: &ChannelItem) -> InputError {
    let fix = "use `lncli describegraph` or `lightning-cli listchannels`";
    let problem = if channel.remote_pubkey.is_some() {
        "these are the channels of one node (`lncli listchannels`), not the graph"
    } else if channel.peer_id.is_some() {
        "these are the channels of one node (`lightning-cli listpeerchannels`), not the graph"
    } else {
        "the channel has no short_channel_id"
    };
    builder.refuse(place, problem, fix)
}

fn parse_entry(
    builder: &GraphBuilder,
    place: &str,
    channel: ChannelItem,
) -> Result<ParsedChannel, InputError> {
    if let Some(policies) = channel.policies {
        let Ok([first, second]) = <[SidePolicy; 2]>::try_from(policies) else {
            let fix = "use the complete response of getNetworkGraph";
            return Err(builder.refuse(place, "a channel must have two policies", fix));
        };
        let policies = [raw_policy(&first), raw_policy(&second)];
        let inbound = [inbound_fee(&first), inbound_fee(&second)];
        let keys = [first.public_key, second.public_key];
        return Ok(ParsedChannel { keys, capacity_sat: channel.capacity, policies, inbound });
    }

    let (Some(source), Some(destination)) = (&channel.source, &channel.destination) else {
        return Err(not_a_graph(builder, place, &channel));
    };
    let policy = RawPolicy {
        base_msat: channel.base_fee_millisatoshi.unwrap_or(0),
        ppm: channel.fee_per_millionth.unwrap_or(0),
        min_msat: channel.htlc_minimum_msat.unwrap_or(0),
        max_msat: channel.htlc_maximum_msat,
        cltv: channel.delay.unwrap_or(0),
        disabled: channel.active == Some(false),
    };
    let capacity_sat = channel.amount_msat.map(|amount| amount / 1_000).or(channel.satoshis);
    // The end with the smaller key comes first, as in the channel's announcement.
    let (keys, policies) = if source <= destination {
        ([source.clone(), destination.clone()], [Some(policy), None])
    } else {
        ([destination.clone(), source.clone()], [None, Some(policy)])
    };
    Ok(ParsedChannel { keys, capacity_sat, policies, inbound: [InboundFee::default(); 2] })
}

/// ln-service reports an inbound fee as a positive discount.
fn inbound_fee(policy: &SidePolicy) -> InboundFee {
    let negated = |amount: Option<u64>| i32::try_from(amount.unwrap_or(0)).map_or(i32::MIN, |a| -a);
    let base = policy.inbound_base_discount_mtokens;
    let rate = policy.inbound_rate_discount;
    InboundFee { base_msat: negated(base), ppm: negated(rate) }
}

/// `None` if the end has never announced a policy.
fn raw_policy(policy: &SidePolicy) -> Option<RawPolicy> {
    policy.is_disabled.map(|disabled| RawPolicy {
        base_msat: policy.base_fee_mtokens.unwrap_or(0),
        ppm: policy.fee_rate.unwrap_or(0),
        min_msat: policy.min_htlc_mtokens.unwrap_or(0),
        max_msat: policy.max_htlc_mtokens,
        cltv: policy.cltv_delta.unwrap_or(0),
        disabled,
    })
}

/// Adds the second direction of a channel to the first.
fn merge_direction(
    builder: &GraphBuilder,
    place: &str,
    known: &mut ParsedChannel,
    next: ParsedChannel,
) -> Result<(), InputError> {
    let is_duplicate =
        known.policies.iter().zip(&next.policies).any(|(a, b)| a.is_some() && b.is_some());
    if known.keys != next.keys || is_duplicate {
        let problem = "the channel is listed twice, with different nodes or in the same direction";
        return Err(builder.refuse(place, problem, "list every direction once"));
    }

    for (known, next) in known.policies.iter_mut().zip(next.policies) {
        *known = known.or(next);
    }
    known.capacity_sat = known.capacity_sat.or(next.capacity_sat);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::topology::{Graph, InboundFee, InputError};

    fn parse(file: &str, text: &str) -> Result<Graph, InputError> {
        Ok(crate::topology::json::parse(file, text)?.graph)
    }

    const ONE: &str = "020000000000000000000000000000000000000000000000000000000000000001";
    const TWO: &str = "030000000000000000000000000000000000000000000000000000000000000002";

    /// A direction as Core Lightning prints it.
    fn direction(from: &str, to: &str, ppm: u32, unit: &str) -> String {
        let amount = |msat: u64| {
            if unit.is_empty() { msat.to_string() } else { format!("\"{msat}{unit}\"") }
        };
        format!(
            r#"{{"source":"{from}","destination":"{to}","short_channel_id":"800x1x0","active":true,
            "amount_msat":{},"base_fee_millisatoshi":7,"fee_per_millionth":{ppm},"delay":40,
            "htlc_minimum_msat":{},"htlc_maximum_msat":{}}}"#,
            amount(500_000_000),
            amount(1_000),
            amount(495_000_000)
        )
    }

    fn list(channels: &[String]) -> String {
        format!("{{\"channels\":[{}]}}", channels.join(","))
    }

    #[test]
    fn two_directions_are_one_channel_whatever_comes_first() {
        for unit in ["", "msat"] {
            let both = [direction(TWO, ONE, 20, unit), direction(ONE, TWO, 10, unit)];
            let graph = parse("f", &list(&both)).unwrap();
            let channel = graph.channels.first().unwrap();
            let near = &graph.nodes[channel.ends[0]];
            assert_eq!((near.pubkey.as_str(), channel.capacity_sat), (ONE, 500_000));
            assert_eq!(channel.policies.map(|policy| policy.ppm), [10, 20]);
            assert_eq!(channel.policies[0].max_msat, 495_000_000);
        }
        let half = parse("f", &list(&[direction(TWO, ONE, 20, "")])).unwrap();
        let disabled = half.channels.first().unwrap().policies.map(|policy| policy.disabled);
        assert_eq!(disabled, [true, false]);
        let twice = list(&[direction(ONE, TWO, 1, ""), direction(ONE, TWO, 2, "")]);
        assert_eq!(parse("f", &twice).unwrap_err().place, "channels[1]");
    }

    #[test]
    fn an_ln_service_graph_is_read_and_the_list_of_one_node_is_refused() {
        let side = |key: &str| {
            format!(
                r#"{{"public_key":"{key}","base_fee_mtokens":"7","cltv_delta":40,"fee_rate":10,
                "inbound_rate_discount":400,"is_disabled":false,"max_htlc_mtokens":"495000000","min_htlc_mtokens":"1000"}}"#
            )
        };
        let text = format!(
            r#"{{"nodes":[{{"alias":"a","public_key":"{ONE}"}}],"channels":[{{"capacity":500000,
            "id":"800x1x0","policies":[{},{{"public_key":"{TWO}"}}]}}]}}"#,
            side(ONE)
        );
        let graph = parse("f", &text).unwrap();
        let channel = graph.channels.first().unwrap();
        assert_eq!((channel.capacity_sat, channel.policies[0].ppm), (500_000, 10));
        assert!(channel.policies[1].disabled && !channel.policies[0].disabled);
        assert_eq!(channel.inbound[0], InboundFee { base_msat: 0, ppm: -400 });
        for (entry, words) in [
            (r#"{"remote_pubkey":"x","chan_id":"5","capacity":"9"}"#, "`lncli listchannels`"),
            (r#"{"peer_id":"x","state":"CHANNELD_NORMAL"}"#, "listpeerchannels"),
            (r#"{"peer_id":"x","short_channel_id":"1x2x3"}"#, "listpeerchannels"),
        ] {
            let refused = parse("f", &list(&[entry.to_owned()])).unwrap_err().to_string();
            assert!(refused.contains(words), "{refused}");
        }
    }
}
