//! What our Lightning node says of a leg, checked and written down.
//!
//! A fact may come twice, late and in any order; one that does not fit changes nothing.

use super::super::Node;
use super::LATER_BLOCKS;
use super::fail_back::OutgoingRisk;
use crate::amount::Msat;
use crate::channel::LockKey;
use crate::event::Event;
use crate::htlc::{Height, HtlcFact, HtlcRequest, LegSide};
use crate::ids::ChannelId;
use crate::journal::Record;
use crate::message::Refusal;
use crate::mutant::{Mutant, active};
use crate::time::Now;
use crate::transfer::{Decision, Leg, LegStatus, Transfer};
use debal_crypto::Secret;

/// An incoming leg as it came.
#[derive(Clone, Copy)]
struct IncomingHtlc {
    channel: ChannelId,
    amount_msat: Msat,
    expiry: Height,
}

impl Node {
    pub(in crate::node) fn on_fact(&mut self, fact: HtlcFact, now: Now) {
        let key = fact.key();
        if self.on_stray_fact(&fact) {
            return;
        }
        self.clear_doubt(&fact);
        let Some(transfer) = self.durable.transfers.get(&key.transfer).cloned() else { return };
        let ours = |leg: Option<Leg>| leg.filter(|leg| leg.hop == key.hop);
        let (incoming, outgoing) = (ours(transfer.incoming), ours(transfer.outgoing));
        let in_flight = outgoing.filter(|leg| leg.status == LegStatus::Locked);
        match fact {
            HtlcFact::Ready { payment_secret, .. } => {
                if incoming.is_some_and(|leg| leg.status == LegStatus::Asked) {
                    self.rail.legs.secrets.insert(key, payment_secret);
                    self.rail.legs.ask_anew(key.transfer);
                    self.due.insert(key.transfer);
                }
            }
            HtlcFact::Held { channel, amount_msat, expiry, .. } => {
                let Some(leg) = incoming else { return };
                self.on_held(key, &transfer, &leg, IncomingHtlc { channel, amount_msat, expiry });
            }
            HtlcFact::Paid { secret, .. } => {
                if let Some(leg) = in_flight {
                    self.on_paid(key, &transfer, &leg, &secret, now);
                }
            }
            HtlcFact::Returned { .. } => {
                if let Some(leg) = in_flight {
                    self.out_leg_ended(key, &transfer, &leg, LegStatus::Released, now);
                }
            }
            // In flight is no outcome; `clear_doubt` has noted that it was sent.
            HtlcFact::InFlight { .. } => {}
            HtlcFact::Unlisted { height, .. } => {
                if let Some(leg) = in_flight {
                    self.on_unlisted(key, &transfer, &leg, height, now);
                }
            }
            HtlcFact::Claimed { .. } => self.in_leg_ended(key, incoming, LegStatus::Settled),
            HtlcFact::GivenBack { .. } => self.in_leg_ended(key, incoming, LegStatus::Released),
        }
    }

    /// The node says whether it has the payment that our journal calls unpaid. If it has, the
    /// journal is an old copy, and both our legs were further than it says.
    fn clear_doubt(&mut self, fact: &HtlcFact) {
        let key = fact.key();
        let listed = match fact {
            HtlcFact::Unlisted { .. } => false,
            HtlcFact::InFlight { .. } | HtlcFact::Paid { .. } | HtlcFact::Returned { .. } => true,
            _ => return,
        };
        let transfer = self.durable.transfers.get(&key.transfer).cloned();
        let Some(transfer) = transfer.filter(|_| self.rail.legs.doubtful.contains(&key.transfer))
        else {
            return;
        };
        let (Some(incoming), Some(outgoing)) = (transfer.incoming, transfer.outgoing) else {
            return;
        };
        if outgoing.hop != key.hop {
            return;
        }
        let held = Transfer::key(key.transfer, &incoming);
        let known = self.durable.expiries.get(&held).copied();
        let expiry = known.or_else(|| self.expiry_from_now(&transfer, incoming.hop));
        let recalled = listed && outgoing.status == LegStatus::Waiting;
        if recalled && expiry.is_none() {
            // Asked again once our node has told how far the chain is.
            return;
        }
        self.rail.legs.doubtful.remove(&key.transfer);
        self.due.insert(key.transfer);
        if let Some(expiry) = expiry.filter(|_| recalled) {
            self.recall(&transfer, (held, incoming), (key, outgoing), expiry);
        }
        if let Some(hash) = transfer.hash {
            // What it said of this leg meanwhile was not listened to.
            self.request(HtlcRequest::Watch { key: held, hash, side: LegSide::Incoming });
        }
    }

    /// We paid a leg that the journal, an older copy, lacks. Nobody but the opener does that
    /// before it holds what pays it.
    fn recall(
        &mut self,
        transfer: &Transfer,
        (held, incoming): (LockKey, Leg),
        (paid, outgoing): (LockKey, Leg),
        expiry: Height,
    ) {
        let steps: &[LegStatus] = match incoming.status {
            _ if transfer.is_recipient() => &[],
            LegStatus::Waiting => &[LegStatus::Asked, LegStatus::Locked],
            LegStatus::Asked => &[LegStatus::Locked],
            _ => &[],
        };
        for status in steps {
            self.step_leg(held, LegSide::Incoming, *status, expiry);
        }
        let gap_blocks = self.timelocks().unwrap_or_default().gap_blocks;
        let gaps = u32::from(incoming.hop.abs_diff(outgoing.hop));
        let apart = gap_blocks.saturating_mul(gaps);
        let ours =
            if incoming.hop > outgoing.hop { expiry.plus(apart) } else { expiry.minus(apart) };
        self.step_leg(paid, LegSide::Outgoing, LegStatus::Locked, ours);
    }

    /// A leg that pays us arrived: it is held if it is exactly what we agreed to, else given back.
    fn on_held(&mut self, key: LockKey, transfer: &Transfer, leg: &Leg, came: IncomingHtlc) {
        let id = key.transfer;
        if transfer.is_done() || leg.ended() {
            // An incoming HTLC without a live transfer (T7).
            if let (Some(hash), false) = (transfer.hash, leg.status == LegStatus::Settled) {
                self.fail_back(key, hash, OutgoingRisk::of(transfer));
            }
            return;
        }
        if leg.status != LegStatus::Asked || transfer.decision != Decision::Open {
            self.due.insert(id);
            return;
        }
        if self.rail.legs.doubtful.contains(&id) {
            // It is asked for again once our own leg is certain.
            return;
        }
        match self.check_incoming(key, leg, came) {
            Ok(()) => self.step_leg(key, LegSide::Incoming, LegStatus::Locked, came.expiry),
            Err(reason) => self.give_up(id, reason),
        }
    }

    /// L2: only exactly what we agreed to is held.
    fn check_incoming(&self, key: LockKey, leg: &Leg, came: IncomingHtlc) -> Result<(), Refusal> {
        let least = self.durable.expiries.get(&key).copied().ok_or(Refusal::Deadline)?;
        if came.channel != leg.channel && !active(Mutant::AnyChannel) {
            return Err(Refusal::UnknownChannel);
        }
        // What we pay on is fixed by the plan: less is our loss, more is a mistake.
        if came.amount_msat != leg.amount_msat && !active(Mutant::AnyAmount) {
            return Err(Refusal::AmountOutOfRange);
        }
        // Our own leg follows from this one: it must neither end too early nor lock us for long.
        if came.expiry < least || came.expiry > least.plus(LATER_BLOCKS) {
            return Err(Refusal::Deadline);
        }
        Ok(())
    }

    /// Our payee took its leg, so the secret is known and ours to use.
    fn on_paid(&mut self, key: LockKey, transfer: &Transfer, leg: &Leg, secret: &Secret, now: Now) {
        if !transfer.hash.is_some_and(|hash| hash.opens_with(secret)) {
            return;
        }
        if transfer.decision == Decision::Open {
            self.record(Record::Committed { transfer: key.transfer, secret: secret.clone() });
        }
        let paid = self.rail.legs.paid.entry(leg.channel).or_default();
        *paid = paid.plus_capped(leg.amount_msat);
        self.out_leg_ended(key, transfer, leg, LegStatus::Settled, now);
    }

    /// T4: the node lists no such payment. It may still be on its way to the node's disk: only once
    /// the chain has passed its expiry can it not leave any more.
    fn on_unlisted(
        &mut self,
        key: LockKey,
        transfer: &Transfer,
        leg: &Leg,
        height: Height,
        now: Now,
    ) {
        let expired = self.durable.expiries.get(&key).is_some_and(|expiry| height >= *expiry);
        if expired || self.believes_unlisted(key) {
            // Never sent, or deleted from the node: only the operator can tell which.
            let (channel, amount_msat, what) = (leg.channel, leg.amount_msat, "unverified");
            self.outbox.emit(Event::StrayLeg {
                transfer: key.transfer,
                channel,
                amount_msat,
                what,
            });
            self.out_leg_ended(key, transfer, leg, LegStatus::Released, now);
        }
    }

    /// A planted bug: "unknown" twice is taken for "failed".
    fn believes_unlisted(&self, key: LockKey) -> bool {
        active(Mutant::UnlistedIsFailed) && self.rail.legs.was_asked_twice(key.transfer)
    }

    fn out_leg_ended(
        &mut self,
        key: LockKey,
        transfer: &Transfer,
        leg: &Leg,
        status: LegStatus,
        now: Now,
    ) {
        // Also a leg that came back changes the next balance, and is no traffic.
        self.rail.legs.paid.entry(leg.channel).or_default();
        self.judge_end(transfer, leg, now);
        self.end_leg(key, LegSide::Outgoing, status);
    }

    fn in_leg_ended(&mut self, key: LockKey, leg: Option<Leg>, status: LegStatus) {
        let Some(leg) = leg else { return };
        if (leg.status, status) == (LegStatus::Asked, LegStatus::Settled) {
            // Restored from an older journal: it was held and claimed before the restore.
            self.end_leg(key, LegSide::Incoming, LegStatus::Locked);
            return self.end_leg(key, LegSide::Incoming, LegStatus::Settled);
        }
        let follows = match leg.status {
            LegStatus::Locked => true,
            LegStatus::Asked => status == LegStatus::Released,
            _ => false,
        };
        if follows {
            // What arrived is in no balance that was read before.
            self.rail.legs.paid.entry(leg.channel).or_default();
            self.end_leg(key, LegSide::Incoming, status);
        }
    }

    fn end_leg(&mut self, key: LockKey, side: LegSide, status: LegStatus) {
        let expiry = self.durable.expiries.get(&key).copied().unwrap_or_default();
        self.step_leg(key, side, status, expiry);
        self.rail.legs.ask_anew(key.transfer);
    }
}
