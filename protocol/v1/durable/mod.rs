//! Everything a node must still know after a crash, and the one fold that changes it.
//!
//! [`Durable::apply`] is the only writer, live and at replay: the state after a replay is the state
//! before the crash (I17). It must never emit an effect, and it checks what a record claims instead
//! of trusting it: a record that does not fit stops the node.

mod channels;
mod legs;
pub mod state;
mod transfers;

use crate::channel::Channel;
use crate::ids::{ChannelId, Epoch, TransferId};
use crate::journal::Record;
use crate::transfer::Transfer;

pub use state::{ApplyError, Durable, Hung, Opening, Receive, Spent};

impl Durable {
    /// Makes one fact part of the state.
    ///
    /// # Errors
    /// [`ApplyError`] if the fact does not fit; the state is then not to be used any more.
    pub fn apply(&mut self, record: &Record) -> Result<(), ApplyError> {
        match record {
            Record::SummarySent { seq } => self.on_summary_sent(*seq),
            Record::Rebalancing(on) => {
                self.rebalancing = *on;
                Ok(())
            }
            Record::ChannelExpected(open) => self.on_opening(open, false),
            Record::ChannelOpening(open) => self.on_opening(open, true),
            Record::ChannelOpened { opening, peer_policy, state } => {
                self.on_opened(opening, *peer_policy, state)
            }
            Record::PolicySet { channel, policy } => {
                self.channel_mut(*channel)?.our_policy = *policy;
                Ok(())
            }
            Record::Proposed { channel, changes, signature } => {
                self.on_proposed(*channel, changes, *signature)
            }
            Record::Countersigned { channel, signature } => {
                self.on_countersigned(*channel, *signature)
            }
            Record::Completed { channel, changes, low, high } => {
                self.on_completed(*channel, changes, *low, *high)
            }
            Record::Adopted { channel, state } => self.on_adopted(*channel, state),
            Record::AddRefused { channel, key, deadline_ms } => {
                self.channel_mut(*channel)?.ended.insert(*key, *deadline_ms);
                Ok(())
            }
            Record::ChannelFrozen { channel } => {
                self.channel_mut(*channel)?.frozen = true;
                Ok(())
            }
            Record::Leg { key, side, status, expiry } => self.on_leg(*key, *side, *status, *expiry),
            Record::OpeningWithdrawn { channel } => {
                let known = self.openings.remove(channel).map(|_| ());
                known.ok_or(ApplyError::Order("an open channel cannot be withdrawn"))
            }
            Record::ChannelClosed { channel } => self.on_channel_closed(*channel),
            Record::PeerHung { peer, times, until_ms } => {
                self.on_peer_hung(*peer, Hung { times: *times, until_ms: *until_ms });
                Ok(())
            }
            Record::Snapshot(_) | Record::LegSnapshot(_) | Record::WholeSnapshot(_) => {
                Err(ApplyError::Order("a snapshot cannot be applied as a record"))
            }
            Record::PlanPublished { epoch, round } => self.on_plan_published((*epoch, *round)),
            other => self.apply_to_transfers(other),
        }
    }

    fn on_plan_published(&mut self, place: (Epoch, u8)) -> Result<(), ApplyError> {
        if self.led >= Some(place) {
            return Err(ApplyError::Order(
                "a plan's epoch must be later than that of the previous plan",
            ));
        }
        self.led = Some(place);
        Ok(())
    }

    fn on_summary_sent(&mut self, seq: u64) -> Result<(), ApplyError> {
        if seq <= self.summary_seq {
            return Err(ApplyError::Order("summary sequence numbers must increase"));
        }
        self.summary_seq = seq;
        Ok(())
    }

    fn channel_mut(&mut self, channel: ChannelId) -> Result<&mut Channel, ApplyError> {
        self.channels.get_mut(&channel).ok_or(ApplyError::NoChannel(channel))
    }

    fn transfer_mut(&mut self, transfer: TransferId) -> Result<&mut Transfer, ApplyError> {
        self.transfers.get_mut(&transfer).ok_or(ApplyError::NoTransfer(transfer))
    }
}
