//! The bytes that each member may send in an epoch (G17).
//!
//! Any member can deliver another's signed message again. So a message is charged to the epoch
//! that it names, and only once: a replay cannot use up its author's budget.

use crate::group::crypto::checksum;
use crate::group::limits::{
    DIRECT_BYTES_PER_EPOCH, DIRECT_MIN_BYTES, GOSSIP_BYTES_PER_EPOCH, GOSSIP_MIN_BYTES,
};
use debal_crypto::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// One member's budget for one epoch and one kind of delivery.
pub(crate) struct Budget {
    remaining_bytes: usize,
    min_bytes: usize,
    /// The digests of the charged messages. Eight bytes of each suffice, because only the author
    /// can make its messages collide, and it would merely get its own message dropped.
    charged: BTreeSet<[u8; 8]>,
}

fn fingerprint(message: &[u8]) -> [u8; 8] {
    checksum(message).0.first_chunk().copied().unwrap_or_default()
}

impl Budget {
    const fn new(remaining_bytes: usize, min_bytes: usize) -> Self {
        Self { remaining_bytes, min_bytes, charged: BTreeSet::new() }
    }

    /// Takes `bytes`; false if that is more than remains.
    pub(crate) fn spend(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.remaining_bytes;
        self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes);
        fits
    }

    /// Whether [`Budget::admit`] would accept `message`.
    pub(crate) fn would_admit(&self, message: &[u8]) -> bool {
        message.len().max(self.min_bytes) <= self.remaining_bytes
            && !self.charged.contains(&fingerprint(message))
    }

    /// Charges a message that is new and fits; false for any other.
    pub(crate) fn admit(&mut self, message: &[u8]) -> bool {
        let charge = message.len().max(self.min_bytes);
        charge <= self.remaining_bytes
            && self.charged.insert(fingerprint(message))
            && self.spend(charge)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Delivery {
    Gossip,
    /// Direct messages, including the responses to them.
    Direct,
}

/// The members' budgets for the previous, the current and the next epoch.
#[derive(Default)]
pub(crate) struct Budgets(BTreeMap<u64, BTreeMap<(NodeId, Delivery), Budget>>);

impl Budgets {
    /// Begins `epoch`, and drops the budgets of all epochs but it and its two neighbours.
    pub(crate) fn begin(&mut self, epoch: u64) {
        self.0.retain(|other, _| other.abs_diff(epoch) <= 1);
    }

    pub(crate) fn of(&mut self, member: NodeId, epoch: u64, delivery: Delivery) -> &mut Budget {
        let full = || match delivery {
            Delivery::Gossip => Budget::new(GOSSIP_BYTES_PER_EPOCH, GOSSIP_MIN_BYTES),
            Delivery::Direct => Budget::new(DIRECT_BYTES_PER_EPOCH, DIRECT_MIN_BYTES),
        };
        self.0.entry(epoch).or_default().entry((member, delivery)).or_insert_with(full)
    }
}
