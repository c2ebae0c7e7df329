//! A transfer's hops on the ledger: locks added, settled and released by changes of channel states.

use super::super::Node;
use crate::channel::{Change, Lock, LockKey, Mode, Side};
use crate::ids::{ChannelId, TransferId};
use crate::journal::Record;
use crate::message::Refusal;
use crate::plan::Route;
use crate::time::Now;
use crate::transfer::{Kind, Leg, LegStatus, Transfer};
use debal_crypto::Secret;

impl Node {
    /// Asks for, or proposes, the lock of our outgoing hop.
    pub(in crate::node) fn lock_on_ledger(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        deadline_ms: u64,
        now: Now,
    ) {
        let (Some(hash), Some(channel)) = (transfer.hash, self.durable.channels.get(&leg.channel))
        else {
            return self.give_up(id, Refusal::UnknownChannel);
        };
        let (side, usable) =
            (channel.side, !channel.frozen && self.rail.peers_up.contains(&channel.peer()));
        let asked = leg.status == LegStatus::Asked;
        // Once asked for, the lock may be in a signed proposal: it is too late to give up.
        if !asked {
            if !usable {
                return self.give_up(id, Refusal::ChannelUnusable);
            }
            if self.free_for(leg.channel, transfer) < leg.amount_msat {
                return self.give_up(id, Refusal::Insufficient);
            }
        }
        let route =
            matches!(transfer.kind, Kind::Payment).then(|| Route { hops: transfer.hops.clone() });
        let lock = Lock {
            key: Transfer::key(id, leg),
            hops: transfer.hop_count(),
            payer: side,
            hash,
            amount_msat: leg.amount_msat,
            deadline_ms,
            mode: Mode::Cascade,
        };
        // The low end's proposal is its record. The high end needs one to know its own request
        // after a restart.
        if side == Side::High && !asked {
            self.record(Record::LockAsked { transfer: id });
        }
        self.want(leg.channel, Change::Add { lock, route }, now);
    }

    /// Pays a locked hop of ours in the next state.
    pub(in crate::node) fn settle_on_ledger(
        &mut self,
        id: TransferId,
        leg: &Leg,
        secret: Secret,
        now: Now,
    ) {
        self.want(leg.channel, Change::Settle { key: Transfer::key(id, leg), secret }, now);
    }

    /// Takes back a hop we locked: the last payer's right, past its deadline.
    pub(in crate::node) fn take_back_on_ledger(&mut self, id: TransferId, leg: &Leg, now: Now) {
        self.want(leg.channel, Change::Release { key: Transfer::key(id, leg) }, now);
    }

    /// Gives the hop that pays us back, with the reason if the transfer is a payment.
    pub(in crate::node) fn give_back_on_ledger(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        now: Now,
    ) {
        let key = Transfer::key(id, leg);
        let failure = self.failure_to_tell(id, transfer);
        let back = failure.map_or(Change::Release { key }, |f| Change::Refuse { key, failure: f });
        self.want(leg.channel, back, now);
    }

    /// A lock not yet in a signed state is not wanted any more.
    pub(in crate::node) fn unwant(&mut self, id: TransferId, leg: &Leg) {
        if let Some(link) = self.rail.ledger.links.get_mut(&leg.channel) {
            link.wanted.remove(&Transfer::key(id, leg));
        }
    }

    /// Gives back every incoming lock without a live transfer (T7).
    pub(in crate::node) fn release_strays(&mut self, channel: ChannelId) {
        let Some(entry) = self.durable.channels.get(&channel) else { return };
        let paying_us = entry.state().locks.iter().filter(|lock| lock.payer != entry.side);
        let strays: Vec<LockKey> = paying_us
            .filter(|lock| !self.has_live_transfer(channel, lock))
            .map(|lock| lock.key)
            .collect();
        let link = self.rail.ledger.links.entry(channel).or_default();
        for key in strays {
            // In place of its own addition, which may still be wanted here as the low end.
            link.wanted.insert(key, Change::Release { key });
        }
    }

    fn has_live_transfer(&self, channel: ChannelId, lock: &Lock) -> bool {
        let transfer = self.durable.transfers.get(&lock.key.transfer);
        let leg = transfer.filter(|transfer| !transfer.is_done()).and_then(|t| t.incoming);
        leg.is_some_and(|leg| {
            leg.channel == channel
                && leg.hop == lock.key.hop
                && leg.amount_msat == lock.amount_msat
                && leg.status == LegStatus::Locked
        })
    }
}
