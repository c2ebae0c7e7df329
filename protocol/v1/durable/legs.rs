//! Records about legs over Lightning: a leg goes on, never back.

use super::{ApplyError, Durable, Hung};
use crate::channel::LockKey;
use crate::htlc::{Height, LegSide};
use crate::transfer::{LegStatus, Stage};
use debal_crypto::NodeId;

impl Durable {
    pub(super) fn on_leg(
        &mut self,
        key: LockKey,
        side: LegSide,
        status: LegStatus,
        expiry: Height,
    ) -> Result<(), ApplyError> {
        let entry = self.transfer_mut(key.transfer)?;
        if !matches!(entry.stage, Stage::Live) {
            return Err(ApplyError::Order("a leg can be updated only while its cycle is open"));
        }
        let leg = match side {
            LegSide::Incoming => entry.incoming.as_mut(),
            LegSide::Outgoing => entry.outgoing.as_mut(),
        };
        let leg = leg.filter(|leg| leg.hop == key.hop);
        let leg = leg.ok_or(ApplyError::Order("the leg does not belong to this node"))?;
        let follows = match (side, leg.status) {
            (LegSide::Incoming, LegStatus::Waiting) => status == LegStatus::Asked,
            (LegSide::Incoming, LegStatus::Asked) => {
                matches!(status, LegStatus::Locked | LegStatus::Released)
            }
            (LegSide::Outgoing, LegStatus::Waiting) => status == LegStatus::Locked,
            (_, LegStatus::Locked) => matches!(status, LegStatus::Settled | LegStatus::Released),
            _ => false,
        };
        if !follows {
            return Err(ApplyError::Order("a leg cannot return to an earlier state"));
        }
        leg.status = status;
        self.expiries.insert(key, expiry);
        Ok(())
    }
    pub(super) fn on_peer_hung(&mut self, peer: NodeId, hung: Hung) {
        if hung.times == 0 {
            self.hung.remove(&peer);
        } else {
            self.hung.insert(peer, hung);
        }
    }
}
