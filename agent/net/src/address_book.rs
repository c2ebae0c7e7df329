//! The addresses at which peers are dialled, in a table of bounded size.

use std::{collections::HashMap, time::Instant};

use libp2p::{Multiaddr, PeerId};

use crate::limits::{MAX_KNOWN_PEERS, MAX_PEER_ADDRESSES};

#[derive(Debug)]
struct Entry {
    addresses: Vec<Multiaddr>,
    changed_at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    entries: HashMap<PeerId, Entry>,
}

impl AddressBook {
    /// Replaces a peer's addresses. If the table is full, its oldest entry is evicted.
    pub(crate) fn replace(&mut self, peer: PeerId, mut addresses: Vec<Multiaddr>, now: Instant) {
        if self.entries.len() >= MAX_KNOWN_PEERS && !self.entries.contains_key(&peer) {
            let oldest = self.entries.iter().min_by_key(|(peer, entry)| (entry.changed_at, **peer));
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.entries.remove(&oldest);
            }
        }

        addresses.truncate(MAX_PEER_ADDRESSES);
        self.entries.insert(peer, Entry { addresses, changed_at: now });
    }

    /// Adds an address from mDNS, but only for a peer that is in the table because the agent has
    /// dialled it.
    #[cfg(feature = "mdns")]
    pub(crate) fn add(&mut self, peer: &PeerId, address: Multiaddr) {
        if let Some(Entry { addresses, .. }) = self.entries.get_mut(peer)
            && addresses.len() < MAX_PEER_ADDRESSES
            && !addresses.contains(&address)
        {
            addresses.push(address);
        }
    }

    pub(crate) fn addresses(&self, peer: &PeerId) -> Vec<Multiaddr> {
        self.entries.get(peer).map(|entry| entry.addresses.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::time::Duration;

    #[test]
    fn peers_and_their_addresses_are_capped() {
        let start = Instant::now();
        let address: Multiaddr = "/ip4/10.0.0.1/tcp/1".parse().unwrap();
        let peers: Vec<PeerId> = (0..=MAX_KNOWN_PEERS).map(|_| PeerId::random()).collect();

        let mut book = AddressBook::default();
        for (peer, ms) in peers.iter().zip(0..) {
            book.replace(*peer, vec![address.clone(); 99], start + Duration::from_millis(ms));
        }

        assert_eq!(book.entries.len(), MAX_KNOWN_PEERS);
        assert!(book.addresses(&peers[0]).is_empty(), "the oldest entry made room");
        assert_eq!(book.addresses(&peers[MAX_KNOWN_PEERS]).len(), MAX_PEER_ADDRESSES);
    }
}
