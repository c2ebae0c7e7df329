//! The owner of a payment hash on this node: one swap, or the legs of cycles.
//!
//! A node knows invoices and payments only by their hash, and the peer often chooses it. If two
//! transfers shared one, a single HTLC would pay for both, and ending one would end the other.
//! The first to reserve a hash keeps it; a later user must refuse before calling the node.

use debal_protocol::LockHash;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Swap,
    /// The number of reservations.
    Legs(usize),
}

/// The payment hashes in use. Clones share their content.
///
/// Every swap is listed, whether requested, bought or sold, before the peer can act on it.
#[derive(Clone, Default)]
pub struct Hashes(Arc<Mutex<BTreeMap<LockHash, Owner>>>);

impl Hashes {
    /// Whether a swap owns this hash. It never becomes true while a leg has the hash reserved.
    #[must_use]
    pub fn contains(&self, hash: LockHash) -> bool {
        self.owners().get(&hash) == Some(&Owner::Swap)
    }

    /// Keeps swaps away from this hash until [`Self::release_leg`]. False if a swap owns it.
    #[must_use]
    pub fn reserve_for_leg(&self, hash: LockHash) -> bool {
        match self.owners().entry(hash).or_insert(Owner::Legs(0)) {
            Owner::Swap => false,
            Owner::Legs(count) => {
                *count = count.saturating_add(1);
                true
            }
        }
    }

    /// Ends one successful [`Self::reserve_for_leg`].
    pub fn release_leg(&self, hash: LockHash) {
        if let Entry::Occupied(mut entry) = self.owners().entry(hash) {
            match entry.get_mut() {
                Owner::Swap => {}
                Owner::Legs(0 | 1) => drop(entry.remove()),
                Owner::Legs(count) => *count = count.saturating_sub(1),
            }
        }
    }

    /// False if the hash already has an owner, even another swap.
    pub(crate) fn reserve_for_swap(&self, hash: LockHash) -> bool {
        let mut owners = self.owners();
        let free = !owners.contains_key(&hash);
        owners.entry(hash).or_insert(Owner::Swap);
        free
    }

    pub(crate) fn release_swap(&self, hash: LockHash) {
        let mut owners = self.owners();
        if owners.get(&hash) == Some(&Owner::Swap) {
            owners.remove(&hash);
        }
    }

    fn owners(&self) -> MutexGuard<'_, BTreeMap<LockHash, Owner>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The hashes of existing swaps.
impl FromIterator<LockHash> for Hashes {
    fn from_iter<I: IntoIterator<Item = LockHash>>(hashes: I) -> Self {
        Self(Arc::new(Mutex::new(hashes.into_iter().map(|hash| (hash, Owner::Swap)).collect())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_owner_keeps_a_hash_until_its_last_release() {
        let (hashes, hash) = (Hashes::default(), LockHash([1; 32]));
        assert!(hashes.reserve_for_leg(hash) && hashes.reserve_for_leg(hash));
        hashes.release_leg(hash);
        hashes.release_swap(hash);
        assert!(!hashes.reserve_for_swap(hash) && !hashes.contains(hash));
        hashes.release_leg(hash);
        assert!(hashes.reserve_for_swap(hash));
        hashes.release_leg(hash);
        assert!(!hashes.reserve_for_leg(hash) && !hashes.reserve_for_swap(hash));
        assert!(hashes.contains(hash));
    }
}
