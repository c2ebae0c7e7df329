//! Carries messages between the network, the group's state machine and the cycle service.

use super::roll_call::{PROBE, RollCallMessage};
use super::{Observed, Session};
use crate::group::link::{Inbound, Outbound};
use debal_crypto::NodeId;
use debal_net::limits::STREAM_TIMEOUT;
use debal_net::{NetEvent, PeerKey, SendFailure, Topic};
use debal_protocol::cycles::{Capability, Extension as _};
use debal_protocol::group::{Effect, MemberStatus, Verdict};
use std::time::Instant;

/// Whether a member's release responds to a roll call, so that its silence means something.
fn knows_roll_calls(member: &MemberStatus) -> bool {
    member.capabilities.is_some_and(|theirs| theirs.contains(Capability::RollCall))
}

impl Session {
    /// Handles a batch of network events, and then sends the messages that follow from them.
    pub(super) fn on_events(&mut self, batch: &mut Vec<NetEvent>) {
        let mut must_save = false;
        let mut only_messages = true;
        for event in batch.drain(..) {
            only_messages &= matches!(event, NetEvent::Gossip { .. } | NetEvent::Direct { .. });
            must_save |= self.on_event(event);
        }

        // Most messages change nothing urgent. Then `flush`, which saves and publishes the state,
        // is left to the next tick.
        let may_wait = only_messages && !must_save && self.invitation.is_none();
        if may_wait && Observed::of(&self.group) == self.observed {
            self.execute();
        } else {
            self.flush(must_save);
        }
    }

    /// Handles a network event, and returns whether the state must be saved before anything is
    /// sent.
    fn on_event(&mut self, event: NetEvent) -> bool {
        let now = self.clock.now();
        match event {
            NetEvent::PeerUp(peer) => {
                self.connected.insert(NodeId(peer.0), Instant::now());
                self.roll_call.connected(NodeId(peer.0), Instant::now());
                self.group.connected(NodeId(peer.0), now);
            }
            NetEvent::PeerDown(peer) => {
                self.connected.remove(&NodeId(peer.0));
                self.roll_call.disconnected(NodeId(peer.0), Instant::now());
                self.group.disconnected(&NodeId(peer.0));
            }
            NetEvent::Direct { from, bytes } => {
                self.roll_call.received_direct(NodeId(from.0), Instant::now());
                // If the message uses up an invitation, the number of unused ones falls, and the
                // state must be saved before the reply is sent.
                let unused = self.group.invitations(now).0;
                self.group.receive_direct(NodeId(from.0), &bytes, now);
                return self.group.invitations(now).0 < unused;
            }
            NetEvent::Gossip { source, bytes, token, .. } => {
                let verdict = match self.group.receive_gossip(NodeId(source.0), &bytes, now) {
                    Verdict::Accept => {
                        self.roll_call.received_gossip(NodeId(source.0), Instant::now());
                        debal_net::Verdict::Accept
                    }
                    Verdict::Ignore => debal_net::Verdict::Ignore,
                    Verdict::Reject => debal_net::Verdict::Reject,
                };
                self.net.verdict(token, verdict);
            }
            NetEvent::Listening(address) => tracing::info!(%address, "listening for members"),
            NetEvent::SendFailed { to, reason: SendFailure::Timeout } => {
                tracing::debug!(%to, "a member has not acknowledged a message");
                self.roll_call.missed(NodeId(to.0), STREAM_TIMEOUT, Instant::now());
            }
            NetEvent::SendFailed { .. } | NetEvent::Warning(_) => tracing::debug!(?event),
        }
        false
    }

    /// Probes idle connections, and publishes the roll call's next message.
    pub(super) fn call_roll(&mut self) {
        let now = Instant::now();
        let members = &self.observed.members;
        let find = |identity: &NodeId| members.iter().find(|member| member.identity == *identity);
        self.roll_call.retain(|identity| find(identity).is_some());
        if self.alerts.is_own_node_offline() {
            self.roll_call.excuse(now);
        }

        for peer in self.roll_call.take_probes(now).iter().filter(|peer| find(peer).is_some()) {
            // A probe that finds the queue full is repeated like any other.
            let _ = self.net.send(PeerKey(peer.0), PROBE.to_vec());
        }

        // A member that has missed the election is called only once, which tells the others since
        // when it has been silent. The next election shows when it is back.
        let is_to_call = |member: &&MemberStatus| {
            let needs_call = member.online || !self.roll_call.is_called(&member.identity);
            needs_call && knows_roll_calls(member)
        };
        let to_call: Vec<NodeId> =
            members.iter().filter(is_to_call).map(|member| member.identity).collect();
        let may_respond = |identity: &NodeId| to_call.contains(identity);
        if let Some(message) = self.roll_call.take_message(self.group.epoch(), may_respond, now) {
            self.send(Outbound::Publish(Topic::Receipts, message.to_payload()));
        }
    }

    /// Since when a member has been unreachable, if it has left a roll call without a response.
    pub(in crate::group) fn silent_since(&self, member: &MemberStatus) -> Option<Instant> {
        let since = self.roll_call.silent_since(&member.identity, Instant::now());
        // If this node has only just joined, it may not know a member's capabilities yet. But only
        // members that support roll calls are called, so another member's call proves that support.
        let is_vouched_for =
            member.capabilities.is_none() && self.roll_call.is_called(&member.identity);
        since.filter(|_| knows_roll_calls(member) || is_vouched_for)
    }

    /// Sends a payload of the cycle service. Gossip is signed by the network layer.
    pub(super) fn send(&mut self, message: Outbound) {
        let now = self.clock.now();
        let sent = match message {
            // While this node is joining, a queued payload is left over from the link's last group.
            _ if self.invitation.is_some() => return,
            Outbound::Publish(topic, payload) => {
                self.net.publish(topic, self.group.wrap(payload, now))
            }
            Outbound::Send(node, payload) => {
                let Some(member) = self.members.get(&node) else { return };
                if !self.connected.contains_key(member) {
                    // This message will be relayed. The dialer is told, so that the next one can be
                    // sent directly.
                    let _ = self.recipients.try_send(*member);
                }
                self.net.send_public(PeerKey(member.0), self.group.wrap(payload, now))
            }
        };
        if let Err(error) = sent {
            tracing::warn!(%error, "a message to the group was not sent");
        }
    }

    /// Executes the state machine's effects.
    pub(super) fn execute(&mut self) {
        for effect in self.group.take_effects() {
            let sent = match effect {
                Effect::Publish(bytes) => self.net.publish(Topic::Election, bytes),
                Effect::Send(peer, bytes) => self.net.send(PeerKey(peer.0), bytes),
                Effect::Deliver(from, payload) if self.roster_check.has_passed() => {
                    match RollCallMessage::from_payload(&payload) {
                        Some(message) => self.roll_call.receive(message, Instant::now()),
                        // Dropped if the reader is slow, as the network would drop it.
                        None => _ = self.link.inbound.try_send(Inbound { from, payload }),
                    }
                    continue;
                }
                _ => continue,
            };
            if let Err(error) = sent {
                tracing::debug!(%error, "a message to the group was not sent");
            }
        }
    }
}
