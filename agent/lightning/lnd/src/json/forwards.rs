//! A direct reader for pages of `ForwardingHistory`.
//!
//! A busy node has millions of forwards, and reading them by reflection takes most of the first
//! pass. Whatever this reader does not understand is left to the general one.

use crate::proto::lnrpc;
use prost::Message as _;
use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};

/// The name of the message that [`read`] reads.
pub(super) const MESSAGE: &str = "lnrpc.ForwardingHistoryResponse";

/// Both fields are required, so that a page with other field names is not taken for an empty one.
#[derive(Deserialize)]
struct Page {
    forwarding_events: Vec<Event>,
    last_offset_index: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Event {
    timestamp: Uint,
    timestamp_ns: Uint,
    chan_id_in: Uint,
    chan_id_out: Uint,
    amt_in: Uint,
    amt_out: Uint,
    fee: Uint,
    amt_in_msat: Uint,
    amt_out_msat: Uint,
    fee_msat: Uint,
}

/// A 64-bit number, which lnd writes as a string.
#[derive(Default)]
struct Uint(u64);

impl<'de> Deserialize<'de> for Uint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Self(0))
    }
}

impl Visitor<'_> for Uint {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a decimal string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
        text.parse().map(Self).map_err(E::custom)
    }
}

/// The encoded message, if the JSON has lnd's usual form.
pub(super) fn read(json: &[u8]) -> Option<Vec<u8>> {
    let page: Page = serde_json::from_str(std::str::from_utf8(json).ok()?).ok()?;
    let event = |event: Event| lnrpc::ForwardingEvent {
        timestamp: event.timestamp.0,
        timestamp_ns: event.timestamp_ns.0,
        chan_id_in: event.chan_id_in.0,
        chan_id_out: event.chan_id_out.0,
        amt_in: event.amt_in.0,
        amt_out: event.amt_out.0,
        fee: event.fee.0,
        amt_in_msat: event.amt_in_msat.0,
        amt_out_msat: event.amt_out_msat.0,
        fee_msat: event.fee_msat.0,
    };
    let response = lnrpc::ForwardingHistoryResponse {
        forwarding_events: page.forwarding_events.into_iter().map(event).collect(),
        last_offset_index: page.last_offset_index,
    };
    Some(response.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Shapes;
    use crate::permission::FORWARDING_HISTORY;

    #[test]
    fn both_readers_give_the_same_page() {
        let usual = r#"{"last_offset_index": 7, "forwarding_events": [{"timestamp": "1",
            "timestamp_ns": "2", "chan_id_in": "18446744073709551615", "chan_id_out": "4",
            "amt_in": "5", "amt_out": "6", "fee": "7", "amt_in_msat": "8", "amt_out_msat": "9",
            "fee_msat": "10", "peer_alias_in": "ada"}, {"fee": "1"}]}"#;
        let shapes = Shapes::of(FORWARDING_HISTORY).unwrap();
        assert_eq!(shapes.answer.full_name(), MESSAGE);
        let direct = read(usual.as_bytes()).unwrap();
        for (old, new) in [("\"7\"", "7"), ("forwarding_events", "forwardingEvents")] {
            let unusual = usual.replace(old, new);
            assert_eq!(read(unusual.as_bytes()), None);
            assert_eq!(shapes.answer(unusual.as_bytes()).unwrap(), direct);
        }
    }
}
