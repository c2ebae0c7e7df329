//! Manages connections: dials peers, checks their network id, and disconnects those that are in a
//! bad state.

use std::{sync::atomic::Ordering, time::Instant};

use libp2p::{
    PeerId,
    core::ConnectedPoint,
    identify,
    swarm::{
        DialError,
        dial_opts::{DialOpts, PeerCondition},
    },
};

use super::{ConnectedPeer, NetworkTask};
use crate::{
    counters,
    event::{NetEvent, SendFailure, Warning},
    handle::Control,
    key::PeerKey,
    lightning::LightningPeer,
    limits::{FOREIGN_WARNING_INTERVAL, HANDSHAKE_TIMEOUT, IDENTIFY_TIMEOUT, MAX_TRACKED_KEYS},
};

/// The first `limit` characters of an untrusted text, without control characters.
pub(super) fn sanitize(text: &str, limit: usize) -> String {
    text.chars().filter(|character| !character.is_control()).take(limit).collect()
}

impl NetworkTask {
    pub(super) fn control(&mut self, control: Control) {
        let (Control::Dial { peer: key, .. }
        | Control::Disconnect(key)
        | Control::AppScore(key, _)) = &control;
        let Some(peer) = key.to_peer_id().filter(|peer| peer != self.swarm.local_peer_id()) else {
            return;
        };

        match control {
            Control::Dial { addresses, .. } => {
                self.address_book.replace(peer, addresses, Instant::now());
                self.dial(peer);
            }
            Control::Disconnect(_) => drop(self.swarm.disconnect_peer_id(peer)),
            Control::AppScore(_, score) => self.set_score(peer, score),
        }
    }

    /// Connects to a peer unless that is already done or under way.
    pub(super) fn dial(&mut self, peer: PeerId) {
        let options = DialOpts::peer_id(peer)
            .addresses(self.address_book.addresses(&peer))
            .extend_addresses_through_behaviour()
            .condition(PeerCondition::DisconnectedAndNotDialing)
            .build();
        if let Err(error) = self.swarm.dial(options) {
            self.on_dial_failed(peer, &error);
        }
    }

    pub(super) fn on_connected(&mut self, peer: PeerId, endpoint: &ConnectedPoint) {
        let now = Instant::now();
        if PeerKey::from_peer_id(&peer).is_none() {
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        }

        let over_lightning = LightningPeer::from_address(endpoint.get_remote_address()).is_some();
        let new = ConnectedPeer { since: now, verified: false, over_lightning };
        let connection = self.peers.connected.entry(peer).or_insert(new);

        // A peer dials only if it has no connection. So unless both sides dialled at the same time,
        // our existing connection is dead. Gossip subscriptions are sent only on a first
        // connection, so both connections are closed, and the peers start over.
        // The dials were not simultaneous if the existing connection is older than two handshakes
        // can take, or if it goes through the Lightning node and the new one does not.
        let is_reconnect = now.duration_since(connection.since) > 2 * HANDSHAKE_TIMEOUT
            || (connection.over_lightning && !over_lightning);
        if endpoint.is_listener() && connection.verified && is_reconnect {
            tracing::debug!(%peer, "peer disconnected: it has restarted");
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        }

        connection.over_lightning |= over_lightning;
        let total = self.peers.scores.total(&peer);
        self.swarm.behaviour_mut().gossip.set_application_score(&peer, total);
        self.send_queued(peer);
    }

    pub(super) fn on_disconnected(&mut self, peer: PeerId) {
        let Some(connection) = self.peers.connected.remove(&peer) else { return };
        if connection.verified {
            self.counters.connected_peers.fetch_sub(1, Ordering::Relaxed);
            if let Some(key) = PeerKey::from_peer_id(&peer) {
                self.sink.send_control(NetEvent::PeerDown(key));
            }
        }
        if self.outbox.has_queued(&peer) {
            self.dial(peer);
        }
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, error: &DialError) {
        if matches!(error, DialError::DialPeerConditionFalse(_)) || self.swarm.is_connected(&peer) {
            return;
        }
        counters::increment(&self.counters.dial_failures);
        tracing::debug!(%peer, %error, "dial failed");
        let has_no_address = matches!(error, DialError::NoAddresses);
        let reason = if has_no_address { SendFailure::NoAddress } else { SendFailure::Unreachable };
        self.fail_queued(peer, reason);
    }

    pub(super) fn on_identified(&mut self, peer: PeerId, info: &identify::Info) {
        let Some(key) = PeerKey::from_peer_id(&peer) else { return };
        if info.protocol_version != self.names.identify() {
            return self.disconnect_foreign_peer(peer, key, &info.protocol_version);
        }

        let Some(connection) = self.peers.connected.get_mut(&peer) else { return };
        if !connection.verified {
            connection.verified = true;
            self.counters.connected_peers.fetch_add(1, Ordering::Relaxed);
            self.sink.send_control(NetEvent::PeerUp(key));
        }
    }

    /// Disconnects a peer of another network, and warns unless it has done so recently.
    fn disconnect_foreign_peer(&mut self, peer: PeerId, key: PeerKey, announced: &str) {
        let now = Instant::now();
        counters::increment(&self.counters.refused_foreign);

        self.peers.foreign.retain(|_, since| now.duration_since(*since) < FOREIGN_WARNING_INTERVAL);
        let has_room = self.peers.foreign.len() < MAX_TRACKED_KEYS;
        if has_room && self.peers.foreign.insert(peer, now).is_none() {
            let warning = Warning::ForeignNetwork { peer: key, stated: sanitize(announced, 128) };
            tracing::warn!(%warning);
            self.sink.send_control(NetEvent::Warning(warning));
        }

        self.fail_queued(peer, SendFailure::Unsupported);
        let _ = self.swarm.disconnect_peer_id(peer);
    }

    /// Disconnects peers that have not identified themselves in time.
    pub(super) fn disconnect_unidentified_peers(&mut self) {
        let now = Instant::now();
        let connected = self.peers.connected.iter();
        let unidentified = connected.filter(|(_, connection)| {
            !connection.verified && now.duration_since(connection.since) > IDENTIFY_TIMEOUT
        });
        for peer in unidentified.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            counters::increment(&self.counters.refused_silent);
            tracing::debug!(%peer, "peer disconnected: it never identified itself");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    /// Disconnects peers whose gossip subscriptions are missing, so that both sides start over.
    /// A peer sends them on its first connection only. If we restart and connect before it has
    /// noticed that the old connection is dead, we would never publish to it.
    pub(super) fn disconnect_unsubscribed_peers(&mut self) {
        let is_overdue = |peer: &PeerId| {
            let connection = self.peers.connected.get(peer);
            connection.is_some_and(|connection| {
                connection.verified && connection.since.elapsed() > IDENTIFY_TIMEOUT
            })
        };
        let unsubscribed: Vec<PeerId> = (self.swarm.behaviour().gossip.all_peers())
            .filter(|(peer, topics)| topics.is_empty() && is_overdue(peer))
            .map(|(peer, _)| *peer)
            .collect();
        for peer in unsubscribed {
            tracing::debug!(%peer, "peer disconnected: its gossip subscriptions never arrived");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_truncated_and_cleaned() {
        assert_eq!(sanitize("ab\u{1b}[31m\ncd", 6), "ab[31m");
    }
}
