//! Finds the channels that have opened, closed or gone offline between two readings of the node.

use debal_liquidity::thousands;
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::runner::Event;
use debal_types::ChannelId;
use std::collections::BTreeMap;

pub(super) struct ChannelChanges<'a> {
    opened: Vec<&'a LocalChannel>,
    closing: Vec<&'a LocalChannel>,
    closed: Vec<&'a LocalChannel>,
    /// One of the channels that were online, and are not any more.
    pub(super) offline: Option<ChannelId>,
}

impl<'a> ChannelChanges<'a> {
    pub(super) fn between(earlier: &'a [LocalChannel], present: &'a [LocalChannel]) -> Self {
        let mut missing: BTreeMap<u64, &LocalChannel> =
            earlier.iter().map(|channel| (channel.id, channel)).collect();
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

fn describe(channel: &LocalChannel) -> String {
    let id = ChannelId(channel.id);
    let capacity = thousands(channel.capacity_sat);
    match channel.name.as_str() {
        "" => format!("Channel {id} of {capacity} sat"),
        alias => format!("Channel {id} of {capacity} sat with {alias}"),
    }
}
