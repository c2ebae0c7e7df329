//! Members that we no longer settle with, because we lost funds to them (L9).
//!
//! The per-peer cap bounds one loss; the ban keeps it from being repeated. It is journaled as a
//! [`Record::PeerHung`] that never expires, which earlier releases read and ignore.

use super::super::{Node, Step, Verdict};
use crate::durable::Hung;
use crate::journal::Record;
use debal_crypto::NodeId;

const BANNED: Hung = Hung { times: u32::MAX, until_ms: u64::MAX };

impl Node {
    /// Members that take part in none of our cycles, ascending.
    pub fn banned_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.durable.hung.iter().filter(|(_, hung)| **hung == BANNED).map(|(peer, _)| *peer)
    }

    /// Bans a member or lifts its ban. Open cycles are finished either way.
    pub fn set_banned(&mut self, peer: NodeId, banned: bool) -> Step {
        if self.outbox.halted() {
            return Step::default();
        }
        if banned {
            self.ban(peer);
        } else if self.is_banned(&peer) {
            self.record(Record::PeerHung { peer, times: 0, until_ms: 0 });
        }
        self.outbox.take(Verdict::Accept)
    }

    pub(in crate::node) fn is_banned(&self, peer: &NodeId) -> bool {
        self.durable.hung.get(peer) == Some(&BANNED)
    }

    pub(in crate::node) fn ban(&mut self, peer: NodeId) {
        if !self.is_banned(&peer) {
            self.record(Record::PeerHung { peer, times: BANNED.times, until_ms: BANNED.until_ms });
        }
    }
}
