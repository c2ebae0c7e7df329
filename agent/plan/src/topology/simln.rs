//! Reads a graph from the `sim_network` list of channels in a simulation file of SimLN, a Lightning
//! payment simulator.

use crate::topology::json::{number, optional};
use crate::topology::{GraphBuilder, InputError, RawPolicy, Topology};
use debal_text::RowNotes;
use serde::Deserialize;

pub(crate) const FIX: &str = "each channel of sim_network needs scid, capacity_msat, node_1 and \
                              node_2, and each node pubkey, base_fee and fee_rate_prop";

#[derive(Deserialize)]
pub(crate) struct ChannelItem {
    #[serde(deserialize_with = "number")]
    scid: u64,
    #[serde(deserialize_with = "number")]
    capacity_msat: u64,
    node_1: EndItem,
    node_2: EndItem,
}

#[derive(Deserialize)]
struct EndItem {
    pubkey: String,
    alias: Option<String>,
    #[serde(deserialize_with = "number")]
    base_fee: u64,
    #[serde(deserialize_with = "number")]
    fee_rate_prop: u64,
    #[serde(default, deserialize_with = "number")]
    min_htlc_size_msat: u64,
    #[serde(default, deserialize_with = "optional")]
    max_htlc_size_msat: Option<u64>,
    #[serde(default, deserialize_with = "number")]
    cltv_expiry_delta: u64,
}

impl EndItem {
    fn node(&self, builder: &mut GraphBuilder, place: &str) -> Result<usize, InputError> {
        let key = self.pubkey.to_lowercase();
        builder.find_node(&key).map_or_else(|| builder.node(place, &key, self.alias.as_deref()), Ok)
    }

    const fn policy(&self) -> RawPolicy {
        RawPolicy {
            base_msat: self.base_fee,
            ppm: self.fee_rate_prop,
            min_msat: self.min_htlc_size_msat,
            max_msat: self.max_htlc_size_msat,
            cltv: self.cltv_expiry_delta,
            disabled: false,
        }
    }
}

pub(crate) fn build(
    mut builder: GraphBuilder,
    channels: &[ChannelItem],
    file: &str,
) -> Result<Topology, InputError> {
    let mut notes = RowNotes::default();
    for (index, ChannelItem { scid, capacity_msat, node_1, node_2 }) in channels.iter().enumerate()
    {
        let place = format!("sim_network[{index}]");
        let ends = [node_1.node(&mut builder, &place)?, node_2.node(&mut builder, &place)?];
        let policies = [Some(node_1.policy()), Some(node_2.policy())];
        builder.channel(&place, &scid.to_string(), ends, capacity_msat / 1_000, policies)?;
        if !capacity_msat.is_multiple_of(1_000) {
            notes.add(index + 1, "the capacity is rounded down to whole sat");
        }
    }
    notes.sentences("channel").for_each(|note| builder.note(note));

    // SimLN starts every channel balanced.
    let graph = builder.finish(format!("{file} (SimLN)"))?;
    let halves = graph.channels.iter().map(|channel| (channel.id, channel.capacity_sat / 2));
    Ok(Topology { first_sat: halves.collect(), ..graph.into() })
}

#[cfg(test)]
mod tests {
    use crate::topology::{Topology, json, numbered_key};
    use serde_json::json;

    #[test]
    fn channels_are_in_msat_and_each_end_has_its_policy() {
        let end =
            |node| json!({"pubkey": numbered_key(node), "base_fee": 9, "fee_rate_prop": node});
        let channel = |scid| json!({"scid": scid, "capacity_msat": 60_000_000, "node_1": end(scid), "node_2": end(7)});
        let text = json!({"sim_network": [channel(1), channel(2)], "activity": []}).to_string();

        let Topology { graph, first_sat, .. } = json::parse("f", &text).unwrap();
        let second = &graph.channels[1];
        assert_eq!((second.ends, second.capacity_sat), ([2, 1], 60_000));
        assert_eq!(second.policies.map(|policy| (policy.base_msat, policy.ppm)), [(9, 2), (9, 7)]);
        assert_eq!(first_sat[&second.id], 30_000);

        let error = json::parse("f", &text.replace("capacity_msat", "size")).unwrap_err();
        assert_eq!(error.fix, super::FIX);
    }
}
