//! Detects that a member's agent has stopped, without waiting for the next election (G39).
//!
//! A member connects to only a few others, so a missing connection proves nothing. Instead,
//! connected members probe each other. A member that loses a neighbour gossips a *call* for it. If
//! no response follows, every member shows that neighbour as offline.

use debal_crypto::NodeId;
use debal_protocol::cycles::{Capability, Extension};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The probe, a direct message without meaning. Every release acknowledges it in its transport.
pub(super) const PROBE: [u8; 1] = [0xff];
/// The interval at which an idle connection is probed. Probes are needed because a connection over
/// custom messages does not close when the other agent crashes.
const PROBE_EVERY: Duration = Duration::from_secs(20);
/// With more connections than this, each is probed less often, which bounds the traffic.
const PROBES_PER_PERIOD: usize = 8;
/// The delay of the first call, in which a neighbour can reconnect and its last gossip arrives.
const CALL_AFTER: Duration = Duration::from_secs(3);
/// The minimum pause before a call is repeated. Each member adds up to the same again, so that
/// usually only one of them repeats it.
const REPEAT_S: u8 = 10;
/// Once a member has been silent for this long, this is also the pause between calls for it. In a
/// long epoch, the calls for one dead member would otherwise use up [`MESSAGES_PER_EPOCH`], and
/// leave none for a response.
const LONG_SILENCE: Duration = Duration::from_secs(1_200);
/// A member that has not responded for this long is offline. The time covers two calls.
const RESPONSE_TIME: Duration = Duration::from_secs(25);
/// The least pause between two of our responses, however often we are called.
const RESPONSE_PAUSE: Duration = Duration::from_secs(5);
/// The longest silence that another member's call can claim.
const MAX_CLAIM_S: u8 = 30;
/// The maximum number of our calls and responses in an epoch. It is an eighth of the gossip that a
/// member may send in that time (G17).
const MESSAGES_PER_EPOCH: u32 = 512;

/// A gossip message of the roll call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RollCallMessage {
    /// Calls a member that has been unreachable for `silent_s` seconds.
    Call { member: NodeId, silent_s: u8 },
    /// The response of a member that was called. Any other gossip of that member serves too.
    Response,
}

impl Extension for RollCallMessage {
    const CAPABILITY: Capability = Capability::RollCall;
}

/// A member that has sent nothing since a neighbour lost it.
struct Suspicion {
    /// When the member was first unreachable.
    since: Instant,
    /// When we learned of the loss.
    opened_at: Instant,
    /// The last call by any member.
    called_at: Option<Instant>,
}

impl Suspicion {
    fn new(silent_for: Duration, now: Instant) -> Self {
        Self { since: now.checked_sub(silent_for).unwrap_or(now), opened_at: now, called_at: None }
    }

    fn is_confirmed(&self, now: Instant) -> bool {
        now >= self.opened_at + RESPONSE_TIME
    }
}

/// One member's probes, calls and responses. The session supplies the network and the time.
pub(super) struct RollCall {
    me: NodeId,
    /// The last probe or direct message on each connection.
    probed_at: BTreeMap<NodeId, Instant>,
    suspicions: BTreeMap<NodeId, Suspicion>,
    owes_response: bool,
    responded_at: Option<Instant>,
    epoch: u64,
    /// The number of our messages in `epoch`.
    published: u32,
}

impl RollCall {
    pub(super) const fn new(me: NodeId) -> Self {
        Self {
            me,
            probed_at: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            owes_response: false,
            responded_at: None,
            epoch: 0,
            published: 0,
        }
    }

    pub(super) fn connected(&mut self, peer: NodeId, now: Instant) {
        self.probed_at.insert(peer, now);
        self.suspicions.remove(&peer);
    }

    pub(super) fn disconnected(&mut self, peer: NodeId, now: Instant) {
        self.probed_at.remove(&peer);
        self.missed(peer, Duration::ZERO, now);
    }

    /// Notes that a neighbour has acknowledged nothing for `silent_for`.
    pub(super) fn missed(&mut self, peer: NodeId, silent_for: Duration, now: Instant) {
        self.suspicions.entry(peer).or_insert_with(|| Suspicion::new(silent_for, now));
    }

    /// Notes a direct message, which saves the next probe of that connection.
    pub(super) fn received_direct(&mut self, peer: NodeId, now: Instant) {
        self.probed_at.entry(peer).and_modify(|probed_at| *probed_at = now);
    }

    /// Notes new gossip that `member` has signed.
    pub(super) fn received_gossip(&mut self, member: NodeId, now: Instant) {
        // Gossip that arrives just after the loss may have been sent before it.
        let is_newer = |suspicion: &Suspicion| {
            suspicion.called_at.is_some() || now >= suspicion.opened_at + CALL_AFTER
        };
        if self.suspicions.get(&member).is_some_and(is_newer) {
            self.suspicions.remove(&member);
        }
    }

    pub(super) fn receive(&mut self, message: RollCallMessage, now: Instant) {
        let RollCallMessage::Call { member, silent_s } = message else { return };
        if member == self.me {
            self.owes_response = true;
            return;
        }

        let silent_for = Duration::from_secs(silent_s.min(MAX_CLAIM_S).into());
        let suspicion =
            self.suspicions.entry(member).or_insert_with(|| Suspicion::new(silent_for, now));
        if suspicion.called_at.is_none() && suspicion.is_confirmed(now) {
            // Our suspicion has timed out although nobody had called the member. It starts again,
            // so that the member has time to respond to this call.
            *suspicion = Suspicion::new(silent_for, now);
        }
        suspicion.called_at = Some(now);
    }

    /// Forgets the suspicions about all but current members.
    pub(super) fn retain(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.suspicions.retain(|member, _| is_member(member));
    }

    /// Restarts the open suspicions, because no response can arrive while our own node is offline.
    pub(super) fn excuse(&mut self, now: Instant) {
        for suspicion in
            self.suspicions.values_mut().filter(|suspicion| !suspicion.is_confirmed(now))
        {
            *suspicion = Suspicion::new(Duration::ZERO, now);
        }
    }

    /// The neighbours to send a [`PROBE`] to now.
    pub(super) fn take_probes(&mut self, now: Instant) -> Vec<NodeId> {
        let periods = self.probed_at.len().div_ceil(PROBES_PER_PERIOD);
        let pause = PROBE_EVERY.saturating_mul(periods.try_into().unwrap_or(u32::MAX));

        let mut due = Vec::new();
        for (peer, probed_at) in &mut self.probed_at {
            if now >= *probed_at + pause {
                *probed_at = now;
                due.push(*peer);
            }
        }
        due
    }

    /// The message to publish now. Only a member that passes `may_respond` is called.
    pub(super) fn take_message(
        &mut self,
        epoch: u64,
        may_respond: impl Fn(&NodeId) -> bool,
        now: Instant,
    ) -> Option<RollCallMessage> {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.published = 0;
        }
        if self.probed_at.is_empty() || self.published >= MESSAGES_PER_EPOCH {
            return None;
        }

        let message = self.take_response(now).or_else(|| self.take_call(may_respond, now))?;
        self.published += 1;
        Some(message)
    }

    fn take_response(&mut self, now: Instant) -> Option<RollCallMessage> {
        let has_paused = self.responded_at.is_none_or(|last| now >= last + RESPONSE_PAUSE);
        (self.owes_response && has_paused).then(|| {
            self.owes_response = false;
            self.responded_at = Some(now);
            RollCallMessage::Response
        })
    }

    fn take_call(
        &mut self,
        may_respond: impl Fn(&NodeId) -> bool,
        now: Instant,
    ) -> Option<RollCallMessage> {
        // The first byte of our identity serves as a fixed jitter, which differs between members.
        let [own_byte, ..] = self.me.0;
        let pause = Duration::from_secs((REPEAT_S + own_byte % REPEAT_S).into());
        let (member, suspicion) = self.suspicions.iter_mut().find(|(member, suspicion)| {
            let pause =
                if now >= suspicion.opened_at + LONG_SILENCE { LONG_SILENCE } else { pause };
            let due =
                suspicion.called_at.map_or(suspicion.opened_at + CALL_AFTER, |last| last + pause);
            now >= due && may_respond(member)
        })?;

        suspicion.called_at = Some(now);
        let silent_s = now.duration_since(suspicion.since).as_secs().try_into().unwrap_or(u8::MAX);
        Some(RollCallMessage::Call { member: *member, silent_s })
    }

    /// Since when a member has been unreachable, once it has had the time to respond.
    pub(super) fn silent_since(&self, member: &NodeId, now: Instant) -> Option<Instant> {
        self.suspicions
            .get(member)
            .filter(|suspicion| suspicion.is_confirmed(now))
            .map(|suspicion| suspicion.since)
    }

    /// Whether any member's call for `member` is open.
    pub(super) fn is_called(&self, member: &NodeId) -> bool {
        self.suspicions.get(member).is_some_and(|suspicion| suspicion.called_at.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId([0; 32]);
    const BOB: NodeId = NodeId([1; 32]);
    const CAROL: NodeId = NodeId([2; 32]);

    /// A member that is connected to Bob and Carol, and a clock that counts seconds from then on.
    fn connected() -> (RollCall, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let mut roll_call = RollCall::new(ME);
        roll_call.connected(BOB, start);
        roll_call.connected(CAROL, start);
        (roll_call, move |seconds| start + Duration::from_secs(seconds))
    }

    #[test]
    fn only_gossip_that_is_newer_than_the_loss_shows_that_a_lost_neighbour_runs() {
        let (mut roll_call, at) = connected();
        roll_call.disconnected(BOB, at(0));
        roll_call.received_gossip(BOB, at(1));

        let calls = (0..30).filter(|now| roll_call.take_message(0, |_| true, at(*now)).is_some());
        assert_eq!(calls.collect::<Vec<_>>(), [3, 13, 23]);
        assert_eq!([24, 25].map(|now| roll_call.silent_since(&BOB, at(now))), [None, Some(at(0))]);

        roll_call.received_gossip(BOB, at(99));
        assert_eq!(roll_call.silent_since(&BOB, at(100)), None);
    }

    #[test]
    fn a_caller_can_neither_skip_the_response_time_nor_use_up_our_gossip() {
        let (mut roll_call, at) = connected();
        roll_call.receive(RollCallMessage::Call { member: BOB, silent_s: u8::MAX }, at(100));
        let silent_since = [124, 125].map(|now| roll_call.silent_since(&BOB, at(now)));
        assert_eq!(silent_since, [None, Some(at(70))]);

        let mut responses = |epoch, seconds: std::ops::Range<u64>| {
            let responded = seconds.filter_map(|now| {
                roll_call.receive(RollCallMessage::Call { member: ME, silent_s: 0 }, at(now));
                roll_call.take_message(epoch, |_| false, at(now))
            });
            responded.count()
        };
        assert_eq!([responses(0, 0..600), responses(1, 600..86_400)], [120, 512]);
    }

    #[test]
    fn the_calls_for_a_member_that_is_dead_for_a_day_leave_gossip_for_responses() {
        let (mut roll_call, at) = connected();
        roll_call.disconnected(BOB, at(0));

        let calls = (0..86_400).filter_map(|now| roll_call.take_message(0, |_| true, at(now)));
        assert_eq!(calls.count(), 191);
    }

    #[test]
    fn a_member_that_we_could_not_call_has_the_full_time_to_respond_to_another_caller() {
        let (mut roll_call, at) = connected();
        roll_call.disconnected(BOB, at(0));
        assert_eq!(roll_call.take_message(0, |_| false, at(99)), None);
        assert!(!roll_call.is_called(&BOB));

        roll_call.receive(RollCallMessage::Call { member: BOB, silent_s: 3 }, at(100));
        let silent_since = [124, 125].map(|now| roll_call.silent_since(&BOB, at(now)));
        assert_eq!(silent_since, [None, Some(at(97))]);
        assert!(roll_call.is_called(&BOB));
    }

    #[test]
    fn an_outage_of_our_own_node_makes_nobody_offline_and_nobody_online() {
        let (mut roll_call, at) = connected();
        roll_call.disconnected(BOB, at(0));
        roll_call.disconnected(CAROL, at(30));
        (30..200).for_each(|now| roll_call.excuse(at(now)));

        let silent_since = [BOB, CAROL].map(|member| roll_call.silent_since(&member, at(200)));
        assert_eq!(silent_since, [Some(at(0)), None]);
    }

    #[test]
    fn a_connection_is_probed_by_only_one_of_its_ends() {
        let (mut roll_call, at) = connected();
        roll_call.received_direct(BOB, at(19));
        assert_eq!(roll_call.take_probes(at(20)), [CAROL]);
        assert_eq!(roll_call.take_probes(at(39)), [BOB]);
    }
}
