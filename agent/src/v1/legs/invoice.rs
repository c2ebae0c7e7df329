//! A payment hash has one owner on a node.
//!
//! The opener of a cycle chooses its hash, and nodes key invoices by hash alone. It can therefore
//! name an invoice of the operator, of a swap or of another cycle. A leg reads and cancels an
//! invoice only through [`OwnInvoice`], which exists only for the invoice's owner.

use super::Carrier;
use debal_htlc::{Error, HashOwner, Hold, HtlcNode, Incoming, Result};
use debal_protocol::channel::LockKey;
use debal_protocol::htlc::PaymentSecret;
use debal_protocol::{LockHash, TransferId};
use debal_swap::Hashes;
use std::sync::Arc;

/// Keeps swaps from taking a leg's hash while the leg is open.
pub(super) struct HashReservation {
    swaps: Hashes,
    hash: LockHash,
}

impl HashReservation {
    /// `None` if a swap had the hash first.
    pub(super) fn new(swaps: &Hashes, hash: LockHash) -> Option<Self> {
        swaps.reserve_for_leg(hash).then(|| Self { swaps: swaps.clone(), hash })
    }
}

impl Drop for HashReservation {
    fn drop(&mut self) {
        self.swaps.release_leg(self.hash);
    }
}

/// An invoice that was created for this very leg.
#[derive(Clone)]
pub(super) struct OwnInvoice {
    node: Arc<dyn HtlcNode>,
    hash: LockHash,
}

impl OwnInvoice {
    /// Creates the invoice of `cycle`, or finds it again.
    ///
    /// # Errors
    /// [`Error::HashUsed`] if the hash has another owner, or the invoice has ended.
    pub(super) async fn create(
        carrier: &Carrier,
        cycle: TransferId,
        hold: Hold,
    ) -> Result<(Self, PaymentSecret)> {
        if carrier.swaps.contains(hold.hash) {
            return Err(Error::HashUsed(hold.hash));
        }
        let payment_secret = carrier.node.hold_for(cycle, hold).await?;
        Ok((Self { node: Arc::clone(&carrier.node), hash: hold.hash }, payment_secret))
    }

    /// The invoice that an earlier run of the agent created for this leg, if there is one.
    ///
    /// `hash_used` says that the node has refused to create it; then only a label proves that it
    /// is ours. Otherwise an unlabelled one is ours, because the core gives a hash to one cycle.
    pub(super) async fn find(
        carrier: &Carrier,
        key: LockKey,
        hash: LockHash,
        hash_used: bool,
    ) -> Result<Option<Self>> {
        if carrier.swaps.contains(hash) {
            return Ok(None);
        }
        let ours = match carrier.node.owner(hash).await? {
            HashOwner::Leg(label) => label == key.transfer || key.is_recovered(),
            HashOwner::Unlabelled => !hash_used,
            _ => false,
        };
        Ok(ours.then(|| Self { node: Arc::clone(&carrier.node), hash }))
    }

    pub(super) async fn state(&self) -> Result<Incoming> {
        self.node.incoming(self.hash).await
    }

    pub(super) async fn cancel(&self) -> Result<()> {
        self.node.give_back(self.hash).await
    }

    /// The invoice that the node has just settled with this leg's preimage.
    pub(super) fn settled(carrier: &Carrier, hash: LockHash) -> Self {
        Self { node: Arc::clone(&carrier.node), hash }
    }
}
