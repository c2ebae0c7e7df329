//! Why a payment failed travels back with its locks (T12).
//!
//! Volatile, and only advice: what a restart forgets leaves the sender with "a later hop", never
//! with a wrong balance.

use super::Node;
use crate::channel::LockKey;
use crate::ids::{ChannelId, TransferId};
use crate::message::Refusal;
use crate::transfer::{Decision, Failure, Kind, Transfer};

impl Node {
    /// A lock of ours came back and says why.
    pub(super) fn hear_failure(&mut self, channel: ChannelId, key: LockKey, failure: Failure) {
        let open = self.durable.transfers.get(&key.transfer).filter(|transfer| {
            let ours = transfer.outgoing.filter(|leg| leg.channel == channel);
            !transfer.is_done() && ours.is_some_and(|leg| leg.hop == key.hop)
        });
        if open.is_some() {
            self.rail.ledger.failures.insert(key.transfer, failure);
        }
    }

    /// What the payer before us is told when a payment is given back: what came from further on, or
    /// that we refused.
    pub(super) fn failure_to_tell(&self, id: TransferId, transfer: &Transfer) -> Option<Failure> {
        let incoming = transfer.incoming.filter(|_| matches!(transfer.kind, Kind::Payment))?;
        match transfer.decision {
            Decision::Abort(Refusal::LaterHop) => self.rail.ledger.failures.get(&id).copied(),
            Decision::Abort(reason) => {
                let hop = incoming.hop.saturating_add(1);
                Failure::sign(self.suite.as_ref(), id, hop, reason).ok()
            }
            Decision::Open | Decision::Commit => None,
        }
    }

    /// Why a payment of ours was rolled back and which hop refused, as far as known.
    pub(super) fn failure_of(&self, id: TransferId, transfer: &Transfer) -> (Refusal, Option<u8>) {
        if let Decision::Abort(reason) = transfer.decision
            && reason != Refusal::LaterHop
        {
            // A circular payment may also have been refused where it comes back in.
            return (reason, (!transfer.is_recipient()).then_some(0));
        }
        // Our lock came back, which takes no decision of ours.
        let told = self
            .rail
            .ledger
            .failures
            .get(&id)
            .filter(|failure| failure.verify(self.suite.as_ref(), id, &transfer.hops).is_ok());
        told.map_or((Refusal::LaterHop, None), |failure| (failure.reason, Some(failure.hop)))
    }
}
