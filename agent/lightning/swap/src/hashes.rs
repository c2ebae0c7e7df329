//! The payment hashes under which this member buys.
//!
//! A node knows an incoming HTLC only by its hash. A seller that opened a cycle under the hash of
//! its swap would pay once, and get both the coins and the cycle's next leg. So whoever else takes
//! HTLCs on this node has to leave these hashes alone. They are listed before anybody learns them.

use debal_protocol::LockHash;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Hashes that belong to swaps. Clones share their content.
#[derive(Clone, Default)]
pub struct Hashes(Arc<Mutex<BTreeSet<LockHash>>>);

impl Hashes {
    /// Whether an HTLC that arrives under this hash pays for a swap.
    #[must_use]
    pub fn contains(&self, hash: LockHash) -> bool {
        self.all().contains(&hash)
    }

    pub(crate) fn all(&self) -> MutexGuard<'_, BTreeSet<LockHash>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FromIterator<LockHash> for Hashes {
    fn from_iter<I: IntoIterator<Item = LockHash>>(hashes: I) -> Self {
        Self(Arc::new(Mutex::new(hashes.into_iter().collect())))
    }
}
