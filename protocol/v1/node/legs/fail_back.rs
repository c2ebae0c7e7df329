//! The only place that asks the node to fail an incoming HTLC back (T4).

use super::super::Node;
use crate::channel::LockKey;
use crate::htlc::HtlcRequest;
use crate::mutant::{Mutant, active};
use crate::transfer::{LegStatus, Transfer};
use debal_crypto::LockHash;

/// The remaining risk from our outgoing HTLC with the same hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutgoingRisk {
    /// It was never sent, has failed, or cannot be claimed because only we know the preimage.
    None,
    /// It was claimed, or still can be.
    Claimable,
}

impl OutgoingRisk {
    pub(super) fn of(transfer: &Transfer) -> Self {
        let sent = |status| matches!(status, LegStatus::Locked | LegStatus::Settled);
        let preimage_withheld = transfer.is_recipient() && !transfer.revealed;
        if transfer.outgoing.is_some_and(|leg| sent(leg.status)) && !preimage_withheld {
            Self::Claimable
        } else {
            Self::None
        }
    }
}

impl Node {
    /// Fails the incoming HTLC back, unless it has to pay for the outgoing one.
    pub(super) fn fail_back(&mut self, key: LockKey, hash: LockHash, risk: OutgoingRisk) {
        if risk == OutgoingRisk::None || active(Mutant::CancelBeforeOutEnded) {
            self.request(HtlcRequest::GiveBack { key, hash });
        }
    }
}
