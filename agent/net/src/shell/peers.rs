//! Peers: dialling, proof of the network id, and connections that must start over.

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

use super::{Link, Shell};
use crate::{
    counters,
    event::{NetEvent, SendFailure, Warning},
    handle::Control,
    key::PeerKey,
    lightning::LightningPeer,
    limits::{FOREIGN_MEMORY, HANDSHAKE_DEADLINE, IDENTIFY_DEADLINE, TRACKED_KEYS},
};

/// The first `limit` characters of a text that a peer or the system chose.
pub(super) fn cut(text: &str, limit: usize) -> String {
    text.chars().filter(|character| !character.is_control()).take(limit).collect()
}

impl Shell {
    pub(super) fn control(&mut self, control: Control) {
        let (Control::Dial { peer: key, .. }
        | Control::Disconnect(key)
        | Control::AppScore(key, _)) = &control;
        let Some(peer) = key.to_peer_id().filter(|peer| peer != self.swarm.local_peer_id()) else {
            return;
        };

        match control {
            Control::Dial { addresses, .. } => {
                self.book.replace(peer, addresses, Instant::now());
                self.dial(peer);
            }
            Control::Disconnect(_) => drop(self.swarm.disconnect_peer_id(peer)),
            Control::AppScore(_, score) => self.give_score(peer, score),
        }
    }

    /// Connects to a peer unless that is already done or under way.
    pub(super) fn dial(&mut self, peer: PeerId) {
        let options = DialOpts::peer_id(peer)
            .addresses(self.book.addresses(&peer))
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
        let new = Link { since: now, verified: false, over_lightning };
        let link = self.peers.links.entry(peer).or_insert(new);
        // A peer dials only if it has no connection, so ours is dead unless both dials crossed.
        // Gossip subscriptions are sent on a first connection only: both sides must start over.
        let too_late_to_cross = now.duration_since(link.since) > 2 * HANDSHAKE_DEADLINE
            || (link.over_lightning && !over_lightning);
        if endpoint.is_listener() && link.verified && too_late_to_cross {
            tracing::debug!(%peer, "peer disconnected: it has restarted");
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        }
        link.over_lightning |= over_lightning;
        let total = self.peers.scores.total(&peer);
        self.swarm.behaviour_mut().gossip.set_application_score(&peer, total);
        self.pump(peer);
    }

    pub(super) fn on_disconnected(&mut self, peer: PeerId) {
        let Some(link) = self.peers.links.remove(&peer) else { return };
        if link.verified {
            self.counters.connected_peers.fetch_sub(1, Ordering::Relaxed);
            if let Some(key) = PeerKey::from_peer_id(&peer) {
                self.sink.control(NetEvent::PeerDown(key));
            }
        }
        if self.outbox.waits_for(&peer) {
            self.dial(peer);
        }
    }

    pub(super) fn on_dial_failed(&mut self, peer: PeerId, error: &DialError) {
        if matches!(error, DialError::DialPeerConditionFalse(_)) || self.swarm.is_connected(&peer) {
            return;
        }
        counters::one(&self.counters.dial_failures);
        tracing::debug!(%peer, %error, "dial failed");
        let nowhere = matches!(error, DialError::NoAddresses);
        let reason = if nowhere { SendFailure::NoAddress } else { SendFailure::Unreachable };
        self.give_up(peer, reason);
    }

    pub(super) fn on_identified(&mut self, peer: PeerId, info: &identify::Info) {
        let Some(key) = PeerKey::from_peer_id(&peer) else { return };
        if info.protocol_version != self.names.identify() {
            return self.expel(peer, key, &info.protocol_version);
        }
        let Some(link) = self.peers.links.get_mut(&peer) else { return };
        if !link.verified {
            link.verified = true;
            self.counters.connected_peers.fetch_add(1, Ordering::Relaxed);
            self.sink.control(NetEvent::PeerUp(key));
        }
    }

    /// Disconnects a peer of another network and remembers it for a while.
    fn expel(&mut self, peer: PeerId, key: PeerKey, stated: &str) {
        let now = Instant::now();
        counters::one(&self.counters.refused_foreign);
        self.peers.foreign.retain(|_, since| now.duration_since(*since) < FOREIGN_MEMORY);
        let room = self.peers.foreign.len() < TRACKED_KEYS;
        if room && self.peers.foreign.insert(peer, now).is_none() {
            let warning = Warning::ForeignNetwork { peer: key, stated: cut(stated, 128) };
            tracing::warn!(%warning);
            self.sink.control(NetEvent::Warning(warning));
        }
        self.give_up(peer, SendFailure::Unsupported);
        let _ = self.swarm.disconnect_peer_id(peer);
    }

    /// Disconnects peers that have not identified themselves in time.
    pub(super) fn cut_silent_peers(&mut self) {
        let now = Instant::now();
        let links = self.peers.links.iter();
        let silent = links.filter(|(_, link)| {
            !link.verified && now.duration_since(link.since) > IDENTIFY_DEADLINE
        });
        for peer in silent.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            counters::one(&self.counters.refused_silent);
            tracing::debug!(%peer, "peer disconnected: it never identified itself");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    /// Disconnects peers whose gossip subscriptions are missing, so that both sides start over.
    /// A peer sends them on its first connection only. If we restart and connect before it has
    /// noticed that the old connection is dead, we would never publish to it.
    pub(super) fn cut_unsubscribed_peers(&mut self) {
        let is_overdue = |peer: &PeerId| {
            let link = self.peers.links.get(peer);
            link.is_some_and(|link| link.verified && link.since.elapsed() > IDENTIFY_DEADLINE)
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
    fn foreign_text_is_cut_and_cleaned() {
        assert_eq!(cut("ab\u{1b}[31m\ncd", 6), "ab[31m");
    }
}
