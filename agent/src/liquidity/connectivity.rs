//! Notices that a running node has lost its peers, as when Tor fails.

use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::runner::Event;
use std::collections::BTreeMap;

/// The time before a total outage is reported. Peers reconnect within minutes of a restart.
const ALL_OFFLINE_S: u64 = 15 * 60;
/// The time before a partial outage is reported, which may be the maintenance of one large peer.
const MOST_OFFLINE_S: u64 = 3_600;

/// How much of the node is offline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    /// More than half of the capacity.
    Most,
    All,
}

/// The total capacity of the matching channels, without those that are closing.
fn capacity_sat(channels: &[LocalChannel], is_selected: impl Fn(&LocalChannel) -> bool) -> u64 {
    let selected = channels.iter().filter(|channel| !channel.closing && is_selected(channel));
    selected.map(|channel| channel.capacity_sat).fold(0, u64::saturating_add)
}

impl Extent {
    /// Returns `None` unless more capacity is offline than online.
    fn of(channels: &[LocalChannel]) -> Option<Self> {
        let online_sat = capacity_sat(channels, |channel| channel.usable);
        let offline_sat = capacity_sat(channels, |channel| !channel.usable);
        let extent = if online_sat == 0 { Self::All } else { Self::Most };
        (offline_sat > online_sat).then_some(extent)
    }

    fn text(self) -> String {
        let state = match self {
            Self::Most => "Over half of the node's capacity has been offline",
            Self::All => "All channels have been offline",
        };
        let minutes = self.grace_period_s() / 60;
        format!(
            "{state} for at least {minutes} minutes, so payments may be failing. Check the node's \
             network connection, Tor and peers"
        )
    }

    const fn grace_period_s(self) -> u64 {
        match self {
            Self::Most => MOST_OFFLINE_S,
            Self::All => ALL_OFFLINE_S,
        }
    }
}

#[derive(Default)]
pub(super) struct Connectivity {
    /// The Unix second since which the outage has had at least each extent.
    since_s: BTreeMap<Extent, u64>,
    /// The largest extent that has outlasted its grace period, and still applies.
    lasting: Option<Extent>,
    reported: Option<Extent>,
    /// The capacity that was online at the last reading of the outage.
    online_sat: u64,
}

impl Connectivity {
    pub(super) fn outage(&self) -> Option<String> {
        self.lasting.map(Extent::text)
    }

    /// Restarts the timers, because the time for which the node itself is down does not count.
    pub(super) fn restart_timers(&mut self) {
        self.since_s.clear();
    }

    /// Returns a warning when an outage has lasted or has grown, and an all-clear at its end.
    pub(super) fn observe(&mut self, channels: &[LocalChannel], now_s: u64) -> Option<Event> {
        let online_sat = capacity_sat(channels, |channel| channel.usable);
        let Some(present) = Extent::of(channels) else {
            // An outage can also end because the offline channels have closed. The capacity that is
            // online has then not grown.
            let text = if online_sat > self.online_sat {
                "Most of the node's capacity is online again".to_owned()
            } else {
                "The channels that were offline have closed".to_owned()
            };
            return std::mem::take(self).reported.map(|_| Event { kind: "peers_online", text });
        };

        self.online_sat = online_sat;
        self.since_s.retain(|extent, since_s| *extent <= present && *since_s <= now_s);
        self.lasting = None;
        // A total outage also counts towards the grace period of a partial one.
        for extent in [Extent::Most, present] {
            let since_s = *self.since_s.entry(extent).or_insert(now_s);
            if now_s - since_s >= extent.grace_period_s() {
                self.lasting = Some(extent);
            }
        }
        if self.lasting <= self.reported {
            return None;
        }

        self.reported = self.lasting;
        self.outage().map(|text| Event { kind: "peers_offline", text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::NodeKey;

    #[test]
    fn only_a_long_and_wide_outage_is_reported_and_then_its_end() {
        let mut connectivity = Connectivity::default();
        for (minute, offline, expected) in [
            (0, 3, None),
            (14, 3, None),
            (15, 1, None),
            (500, 1, None),
            (500, 2, None),
            (559, 2, None),
            (560, 3, Some("peers_offline")),
            (574, 3, None),
            (575, 3, Some("peers_offline")),
            (900, 2, None),
            (901, 1, Some("peers_online")),
            (902, 0, None),
        ] {
            let channels = [0, 1, 2].map(|id| LocalChannel {
                id,
                peer: NodeKey([2; 33]),
                name: String::new(),
                capacity_sat: 1_000,
                local_sat: 0,
                commitment_sat: 0,
                can_send_sat: 0,
                can_receive_sat: 0,
                usable: id >= offline,
                closing: false,
                htlcs: Vec::new(),
                splice: None,
            });
            let event = connectivity.observe(&channels, minute * 60);
            assert_eq!(event.map(|event| event.kind), expected, "minute {minute}");
            assert_eq!(connectivity.outage().is_some(), (560..=900).contains(&minute));
        }

        let mut closed = Connectivity { reported: Some(Extent::All), ..Connectivity::default() };
        assert_eq!(
            closed.observe(&[], 0).unwrap().text,
            "The channels that were offline have closed"
        );
    }
}
