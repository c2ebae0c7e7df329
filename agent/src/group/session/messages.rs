//! Carries messages between the network, the group's state machine and the cycle service.

use super::{Observed, Session};
use crate::group::link::{Inbound, Outbound};
use debal_crypto::NodeId;
use debal_group::{Effect, Verdict};
use debal_net::{NetEvent, PeerKey, Topic};
use std::time::Instant;

impl Session {
    pub(super) fn on_events(&mut self, batch: &mut Vec<NetEvent>) {
        let mut must_save = false;
        let mut only_messages = true;
        for event in batch.drain(..) {
            only_messages &= matches!(event, NetEvent::Gossip { .. } | NetEvent::Direct { .. });
            must_save |= self.on_event(event);
        }

        // Most messages change nothing that is urgent, and the next tick flushes in any case.
        let may_wait = only_messages && !must_save && self.invitation.is_none();
        if may_wait && Observed::of(&self.group) == self.observed {
            self.execute();
        } else {
            self.flush(must_save);
        }
    }

    /// Returns whether the state must be saved before anything is sent.
    fn on_event(&mut self, event: NetEvent) -> bool {
        let now = self.clock.now();
        match event {
            NetEvent::PeerUp(peer) => {
                self.connected.insert(NodeId(peer.0), Instant::now());
                self.group.connected(NodeId(peer.0), now);
            }
            NetEvent::PeerDown(peer) => {
                self.connected.remove(&NodeId(peer.0));
                self.group.disconnected(&NodeId(peer.0));
            }
            NetEvent::Direct { from, bytes } => {
                let unused = self.group.invitations(now).0;
                self.group.receive_direct(NodeId(from.0), &bytes, now);
                return self.group.invitations(now).0 < unused;
            }
            NetEvent::Gossip { source, bytes, token, .. } => {
                let verdict = match self.group.receive_gossip(NodeId(source.0), &bytes, now) {
                    Verdict::Accept => debal_net::Verdict::Accept,
                    Verdict::Ignore => debal_net::Verdict::Ignore,
                    Verdict::Reject => debal_net::Verdict::Reject,
                };
                self.net.verdict(token, verdict);
            }
            NetEvent::Listening(address) => tracing::info!(%address, "listening for members"),
            NetEvent::SendFailed { .. } | NetEvent::Warning(_) => tracing::debug!(?event),
        }
        false
    }

    /// Sends a payload of the cycle service. Gossip is signed by the network layer.
    pub(super) fn send(&mut self, message: Outbound) {
        let now = self.clock.now();
        let sent = match message {
            // It was queued for the group that this link had before.
            _ if self.invitation.is_some() => return,
            Outbound::Publish(topic, payload) => {
                self.net.publish(topic, self.group.wrap(payload, now))
            }
            Outbound::Send(node, payload) => {
                let Some(member) = self.members.get(&node) else { return };
                if !self.connected.contains_key(member) {
                    // This message is relayed; the next may find a connection.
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
                    // Dropped if the reader is slow, as the network would drop it.
                    let _ = self.link.inbound.try_send(Inbound { from, payload });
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
