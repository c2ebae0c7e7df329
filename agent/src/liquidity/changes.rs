//! Finds the channels that have opened, closed, gone offline or run low between two readings of
//! the node.

use debal_liquidity::{Request, thousands};
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::runner::Event;
use debal_types::ChannelId;
use std::collections::BTreeMap;

/// The smallest fall in a channel's balance that is worth an extra pass.
const LEAST_FALL_SAT: u64 = 50_000;

pub(super) struct ChannelChanges<'a> {
    opened: Vec<&'a LocalChannel>,
    closing: Vec<&'a LocalChannel>,
    closed: Vec<&'a LocalChannel>,
    /// One of the channels that were online, and are not any more.
    pub(super) offline: Option<ChannelId>,
}

impl<'a> ChannelChanges<'a> {
    pub(super) fn between(earlier: &'a [LocalChannel], present: &'a [LocalChannel]) -> Self {
        let mut missing = by_id(earlier);
        let mut opened = Vec::new();
        let mut closing = Vec::new();
        let mut offline = None;

        for channel in present {
            match missing.remove(&channel.id) {
                None => opened.push(channel),
                Some(old) if !old.closing && channel.closing => closing.push(channel),
                Some(old) if old.usable && !channel.usable => offline = Some(ChannelId(old.id)),
                Some(_) => {}
            }
        }
        Self { opened, closing, closed: missing.into_values().collect(), offline }
    }

    pub(super) fn has_opened_or_closed(&self) -> bool {
        !self.opened.is_empty() || !self.closing.is_empty() || !self.closed.is_empty()
    }

    /// The events for the operator. A splice, or the confirmation of a zero-conf channel, replaces
    /// one id by another, and is no event.
    pub(super) fn events(&self) -> Vec<Event> {
        let closing = |channel: &&LocalChannel| Event {
            kind: "channel_closing",
            text: format!("{} is closing, and is no longer used", describe(channel)),
        };
        let mut events: Vec<Event> = self.closing.iter().map(closing).collect();

        for (kind, verb, channels, others) in [
            ("channel_closed", "closed", &self.closed, &self.opened),
            ("channel_opened", "opened", &self.opened, &self.closed),
        ] {
            let is_renamed =
                |channel: &LocalChannel| others.iter().any(|other| other.peer == channel.peer);
            let event = |channel: &&LocalChannel| Event {
                kind,
                text: format!("{} has {verb}", describe(channel)),
            };
            events.extend(channels.iter().filter(|channel| !is_renamed(channel)).map(event));
        }
        events
    }
}

/// Finds a channel that already had one of the `requests`, and whose low side (local or remote
/// balance) has at least halved since the `earlier` reading.
///
/// Watching for new requests is not enough: on a node whose capacity is mostly on one side, most
/// channels have a request all the time. Pending HTLCs do not count as a fall, because anyone can
/// hold one for free.
pub(super) fn running_out(
    requests: &[Request],
    earlier: &[LocalChannel],
    present: &[LocalChannel],
) -> Option<ChannelId> {
    let earlier = by_id(earlier);
    let present = by_id(present);

    requests.iter().find_map(|request| {
        let id = request.channel()?;
        let side_sat = |channel: &LocalChannel| match request {
            Request::Inbound(_) => channel.capacity_sat.saturating_sub(channel.local_sat),
            _ => channel.local_sat.saturating_add(channel.pending_sat()),
        };
        let left_sat = side_sat(present.get(&id.0)?);
        let fall_sat = side_sat(earlier.get(&id.0)?).saturating_sub(left_sat);
        (fall_sat >= left_sat.max(LEAST_FALL_SAT)).then_some(id)
    })
}

fn by_id(channels: &[LocalChannel]) -> BTreeMap<u64, &LocalChannel> {
    channels.iter().map(|channel| (channel.id, channel)).collect()
}

fn describe(channel: &LocalChannel) -> String {
    let id = ChannelId(channel.id);
    let capacity = thousands(channel.capacity_sat);
    match channel.name.as_str() {
        "" => format!("Channel {id} of {capacity} sat"),
        alias => format!("Channel {id} of {capacity} sat with {alias}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_rebalance::engine::node::OpenHtlc;
    use debal_types::NodeKey;

    const ID: ChannelId = ChannelId(7);

    fn channel(local_sat: u64) -> [LocalChannel; 1] {
        [LocalChannel {
            id: ID.0,
            peer: NodeKey([2; 33]),
            name: String::new(),
            capacity_sat: 5_000_000,
            local_sat,
            commitment_sat: 0,
            can_send_sat: local_sat,
            can_receive_sat: 5_000_000 - local_sat,
            usable: true,
            closing: false,
            htlcs: Vec::new(),
            splice: None,
        }]
    }

    #[test]
    fn a_requesting_channel_runs_out_when_settled_payments_have_taken_half() {
        let fall = |request, from, to| running_out(&[request], &channel(from), &channel(to));
        assert_eq!(fall(Request::Outbound(ID), 800_000, 400_001), None);
        assert_eq!(fall(Request::Outbound(ID), 800_000, 400_000), Some(ID));
        assert_eq!(fall(Request::Outbound(ID), 60_000, 20_000), None);
        assert_eq!(fall(Request::Inbound(ID), 4_200_000, 4_600_000), Some(ID));

        let mut held = channel(100_000);
        held[0].htlcs.push(OpenHtlc { incoming: false, sat: 700_000, expiry: 900 });
        assert_eq!(running_out(&[Request::Outbound(ID)], &channel(800_000), &held), None);
    }
}
