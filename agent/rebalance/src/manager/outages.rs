//! Distinguishes a peer's restart from an outage that makes its capacity unavailable.
//!
//! A peer's *limit* is the `max_htlc` that it announces. If that follows the peer's balance, it
//! lags behind, so a low limit is also given time to rise.

use std::collections::BTreeMap;

/// A peer that is offline for fewer seconds than this may only be restarting.
const RESTART_S: u64 = 600;
/// The time allowed for a peer to re-enable a channel. lnd takes 19 minutes after reconnecting.
const ENABLED_WITHIN_S: u64 = 1_800;

/// The time allowed for a peer to raise a limit that follows its balance, and for that to arrive.
const RAISED_WITHIN_S: u64 = 1_800;

/// A channel's connection state in one pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Up,
    /// The peer is connected, and has disabled its side.
    Disabled,
    Offline,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    first_seen_s: u64,
    last_seen_s: u64,
}

/// The ongoing outage of each channel whose peer is offline or has not yet re-enabled it.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    channels: BTreeMap<u64, Outage>,
    /// Whether all peers were offline in the last pass.
    was_isolated: bool,
    /// The Unix time of the first pass after our own node's last outage.
    returned_s: Option<u64>,
    /// By channel: the Unix time at which the peer's limit last allowed all that the peer could
    /// send.
    limits_covered_s: BTreeMap<u64, u64>,
}

impl Outages {
    /// Notes a pass that could not reach the node, or a time in which no agent watched it.
    pub(crate) const fn note_node_down(&mut self) {
        self.was_isolated = true;
    }

    pub(crate) fn update(&mut self, links: &BTreeMap<u64, Link>, now_s: u64) {
        let new = Outage { first_seen_s: now_s, last_seen_s: now_s };
        self.channels.retain(|id, _| links.get(id).is_some_and(|link| *link != Link::Up));

        // If all peers are offline, the outage is probably ours. They reconnect gradually, so all
        // outage timers restart when the first peer is back.
        let is_isolated = links.values().all(|link| *link == Link::Offline);
        let was_isolated = std::mem::replace(&mut self.was_isolated, is_isolated);
        if was_isolated {
            self.returned_s = Some(now_s);
            for outage in self.channels.values_mut() {
                *outage = new;
            }
        }

        // If every channel is offline or disabled by its peer, our node has probably been down.
        let was_down = links.len() > 1 && links.values().all(|link| *link != Link::Up);
        // A peer's `channel_update` that disabled a channel while our node was down can arrive
        // after the first pass that follows the outage.
        let returned_s = self.returned_s.filter(|at_s| at_s.abs_diff(now_s) < ENABLED_WITHIN_S);
        let disabled_s = returned_s.or(was_down.then_some(now_s));
        for (id, link) in links {
            if *link == Link::Offline {
                self.channels.entry(*id).or_insert(new).last_seen_s = now_s;
            } else if let Some(at_s) = disabled_s.filter(|_| *link == Link::Disabled) {
                self.channels
                    .entry(*id)
                    .or_insert(Outage { first_seen_s: at_s, last_seen_s: at_s });
            }
        }
    }

    /// Records the channels on which the peer's limit now allows all that the peer can send.
    pub(crate) fn note_covering_limits(&mut self, ids: impl Iterator<Item = u64>, now_s: u64) {
        self.limits_covered_s.retain(|_, covered_s| covered_s.abs_diff(now_s) < RAISED_WITHIN_S);
        self.limits_covered_s.extend(ids.map(|id| (id, now_s)));
    }

    /// Whether the peer is expected to raise `limit_msat` soon: it looks like an announced limit,
    /// and the peer's limit still covered its balance within the last `RAISED_WITHIN_S`.
    pub(crate) fn expects_higher_limit(&self, id: u64, limit_msat: u64) -> bool {
        debal_fees::announced::looks_lowered(limit_msat) && self.limits_covered_s.contains_key(&id)
    }

    /// Whether a channel that is not up is expected back soon.
    pub(crate) fn is_short(&self, id: u64, now_s: u64) -> bool {
        self.channels.get(&id).is_some_and(|outage| {
            outage.first_seen_s.abs_diff(outage.last_seen_s) < RESTART_S
                && outage.last_seen_s.abs_diff(now_s) < ENABLED_WITHIN_S
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Link::{Disabled, Offline, Up};
    use super::*;

    /// Whether the first of two channels is expected back, after passes ten minutes apart.
    fn is_short(passes: &[[Link; 2]]) -> bool {
        let mut outages = Outages::default();
        let mut now_s = 0;
        for links in passes {
            now_s += 600;
            outages.update(&(0..).zip(*links).collect(), now_s);
        }
        outages.is_short(0, now_s)
    }

    #[test]
    fn a_peer_has_ten_minutes_which_an_outage_of_our_own_does_not_use_up() {
        assert!(is_short(&[[Offline, Up]]));
        assert!(!is_short(&[[Offline, Up]; 2]));
        assert!(is_short(&[[Offline, Up], [Up, Up], [Offline, Up]]));
        assert!(is_short(&[[Offline; 2], [Offline; 2], [Offline, Up]]));
    }

    #[test]
    fn a_disabled_side_is_awaited_only_after_an_outage() {
        assert!(!is_short(&[[Disabled, Up]]));
        assert!(is_short(&[[Offline; 2], [Disabled, Up], [Disabled, Up]]));
        assert!(is_short(&[[Disabled; 2]; 3]));
        assert!(!is_short(&[[Disabled; 2]; 4]));

        let mut outages = Outages::default();
        outages.note_node_down();
        outages.update(&[(0, Disabled), (1, Up)].into(), 0);
        assert_eq!([0, 1].map(|id| outages.is_short(id, 0)), [true, false]);
    }

    #[test]
    fn a_disabled_side_that_gossip_brings_late_is_awaited_until_half_an_hour_after_our_return() {
        let mut outages = Outages::default();
        outages.note_node_down();
        let awaited = [(0, Up), (600, Disabled), (1_799, Disabled), (1_800, Disabled)].map(
            |(now_s, link)| {
                outages.update(&[(0, link), (1, Up)].into(), now_s);
                outages.is_short(0, now_s)
            },
        );
        assert_eq!(awaited, [false, true, true, false]);
    }

    #[test]
    fn a_peers_lowered_limit_has_half_an_hour_to_follow_its_balance() {
        let mut outages = Outages::default();
        outages.note_covering_limits([1].into_iter(), 0);
        outages.note_covering_limits([].into_iter(), 1_799);
        assert!(outages.expects_higher_limit(1, 5_000_000));
        assert!(!outages.expects_higher_limit(1, 6_000_000));

        outages.note_covering_limits([].into_iter(), 1_800);
        assert!(!outages.expects_higher_limit(1, 5_000_000));
    }
}
