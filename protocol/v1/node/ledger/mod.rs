//! The embedded ledger behind the rail: channel states that both ends sign.
//!
//! Nothing outside this folder and [`super::rail`] may want a change of a channel, or look at a
//! signed state to decide something.

mod channels;
mod claims;
mod closings;
mod hops;
mod openings;

use super::Node;
use super::pace::Sent;
use crate::channel::{Change, LockKey};
use crate::ids::{ChannelId, TransferId};
use crate::input::Ticket;
use crate::time::Now;
use crate::transfer::Failure;
use debal_crypto::{NodeId, Secret};
use std::collections::{BTreeMap, BTreeSet};

/// Volatile side of one channel: what we want changed and have not got yet.
#[derive(Debug, Default)]
struct Link {
    /// Changes wanted, by lock.
    wanted: BTreeMap<LockKey, Change>,
    /// As high end: wanted changes the low end has been asked for since the last reconnect.
    asked: BTreeSet<LockKey>,
}

/// Everything volatile about the ledger. A restart rebuilds it by driving channels and transfers.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    links: BTreeMap<ChannelId, Link>,
    /// When the claim of each transfer was shown last.
    claims_sent: BTreeMap<TransferId, Sent>,
    /// Claims that overtook the counter-signature of their lock.
    early_claims: BTreeMap<LockKey, Secret>,
    /// What came back with the outgoing locks of open payments; not verified.
    pub(super) failures: BTreeMap<TransferId, Failure>,
    /// Who waits for a channel to open.
    openings: BTreeMap<ChannelId, Ticket>,
    /// Who waits for a channel to close.
    closings: BTreeMap<ChannelId, closings::Closing>,
}

impl Ledger {
    /// Claims of this transfer are shown at the full rate again.
    pub(super) fn claim_anew(&mut self, id: TransferId) {
        self.claims_sent.remove(&id);
    }

    /// A transfer is over.
    pub(super) fn forget(&mut self, id: TransferId) {
        self.claims_sent.remove(&id);
        self.failures.remove(&id);
    }
}

impl Node {
    /// After a start: locks without a live transfer go back, missing ones are asked for.
    pub(super) fn resume_ledger(&mut self, now: Now) {
        let channels: Vec<ChannelId> = self.durable.channels.keys().copied().collect();
        for channel in channels {
            self.release_strays(channel);
            self.drive_channel(channel, now);
        }
    }

    /// A peer is there again: openings and channels with it go on.
    pub(super) fn reach_on_ledger(&mut self, peer: NodeId, now: Now) {
        self.resume_openings(peer, now);
        let shared = self.durable.channels.iter().filter(|(_, channel)| channel.peer() == peer);
        let shared: Vec<ChannelId> = shared.map(|(id, _)| *id).collect();
        for channel in shared {
            self.resume_channel(channel, now);
        }
    }
}
