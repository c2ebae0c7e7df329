//! Graphs as lists of channels: `lightning-cli listchannels`, an entry for each direction, and
//! ln-service's `getNetworkGraph`, both directions in one.
//!
//! It must never take the channels of one node for the graph.

use crate::topology::builder::{GraphBuilder, RawPolicy};
use crate::topology::describegraph::{NodeItem, Unknown, add_nodes};
use crate::topology::json::optional;
use crate::topology::{Graph, InboundFee, InputError};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// An entry of either list, or of one that is no graph.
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
    remote_pubkey: Option<IgnoredAny>,
    peer_id: Option<IgnoredAny>,
}

/// What ln-service says of one end; all but the key may be missing.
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

/// A channel of either list: its ends, what it holds and what each end asks.
struct Found {
    keys: [String; 2],
    capacity_sat: Option<u64>,
    policies: [Option<RawPolicy>; 2],
    inbound: [InboundFee; 2],
}

/// Builds the graph. Where the list has no nodes, they are those that its channels name.
///
/// # Errors
/// [`InputError`] with entry and field.
pub(crate) fn build(
    mut builder: GraphBuilder,
    nodes: Vec<NodeItem>,
    channels: Vec<ChannelItem>,
    file: &str,
) -> Result<Graph, InputError> {
    add_nodes(&mut builder, &nodes)?;
    let mut found: BTreeMap<String, (usize, Found)> = BTreeMap::new();
    for (index, channel) in channels.into_iter().enumerate() {
        let place = format!("channels[{index}]");
        let Some(id) = channel.short_channel_id.clone() else {
            return Err(other_list(&builder, &place, &channel));
        };
        let next = read(&builder, &place, channel)?;
        match found.get_mut(&id) {
            None => {
                found.insert(id, (index, next));
            }
            Some((_, known)) => join(&builder, &place, known, next)?,
        }
    }
    let mut in_order: Vec<(usize, String, Found)> =
        found.into_iter().map(|(id, (index, found))| (index, id, found)).collect();
    in_order.sort_by_key(|(index, ..)| *index);
    let mut unknown = Unknown::default();
    for (index, id, Found { keys, capacity_sat, policies, inbound }) in in_order {
        let place = format!("channels[{index}]");
        let mut ends = [0; 2];
        for (end, key) in ends.iter_mut().zip(&keys) {
            *end = match builder.number_of(key) {
                Some(known) => known,
                None => builder.node(&place, key, None)?,
            };
        }
        let capacity_sat = capacity_sat.or_else(|| unknown.capacity_sat(&policies));
        let Some(capacity_sat) = capacity_sat else { continue };
        builder.channel(&place, &id, ends, capacity_sat, policies)?;
        builder.inbound(inbound);
    }
    unknown.tell(&mut builder);
    builder.finish(format!("{file} (list of channels)"))
}

/// An entry that is of another list.
fn other_list(builder: &GraphBuilder, place: &str, channel: &ChannelItem) -> InputError {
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

fn read(builder: &GraphBuilder, place: &str, channel: ChannelItem) -> Result<Found, InputError> {
    if let Some(policies) = channel.policies {
        let Ok([one, other]) = <[SidePolicy; 2]>::try_from(policies) else {
            let fix = "use the complete response of getNetworkGraph";
            return Err(builder.refuse(place, "a channel must have two policies", fix));
        };
        let policies = [side(&one), side(&other)];
        let inbound = [discount(&one), discount(&other)];
        let keys = [one.public_key, other.public_key];
        return Ok(Found { keys, capacity_sat: channel.capacity, policies, inbound });
    }
    let (Some(source), Some(destination)) = (&channel.source, &channel.destination) else {
        return Err(other_list(builder, place, &channel));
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
    Ok(Found { keys, capacity_sat, policies, inbound: [InboundFee::default(); 2] })
}

/// What ln-service says of what an end gives back for payments that come in.
fn discount(policy: &SidePolicy) -> InboundFee {
    let below = |amount: Option<u64>| i32::try_from(amount.unwrap_or(0)).map_or(i32::MIN, |a| -a);
    let (base, rate) = (policy.inbound_base_discount_mtokens, policy.inbound_rate_discount);
    InboundFee { base_msat: below(base), ppm: below(rate) }
}

/// What ln-service says of an end; one that never announced anything has no fee.
fn side(policy: &SidePolicy) -> Option<RawPolicy> {
    policy.is_disabled.map(|disabled| RawPolicy {
        base_msat: policy.base_fee_mtokens.unwrap_or(0),
        ppm: policy.fee_rate.unwrap_or(0),
        min_msat: policy.min_htlc_mtokens.unwrap_or(0),
        max_msat: policy.max_htlc_mtokens,
        cltv: policy.cltv_delta.unwrap_or(0),
        disabled,
    })
}

/// Puts the second direction of a channel to the first.
fn join(
    builder: &GraphBuilder,
    place: &str,
    known: &mut Found,
    next: Found,
) -> Result<(), InputError> {
    let taken = known.policies.iter().zip(&next.policies).any(|(a, b)| a.is_some() && b.is_some());
    if known.keys != next.keys || taken {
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
#[allow(clippy::unwrap_used)]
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
    fn ln_service_s_graph_is_read_and_lists_of_one_node_are_named() {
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
