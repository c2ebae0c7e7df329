//! Driving transfers: from what is durably true to the next thing that must happen.
//!
//! [`Node::drive_transfer`] is level-triggered: it may run at any time, any number of times, and
//! does only what is missing. Restart, repeat and reconnect therefore need no code of their own. It
//! must never want two things of one lock, and never undo a decision.

use super::Node;
use crate::amount::Msat;
use crate::ids::{ChannelId, TransferId};
use crate::input::Timer;
use crate::journal::Record;
use crate::message::Refusal;
use crate::mutant::{Mutant, active};
use crate::time::Now;
use crate::transfer::{Decision, Kind, Leg, LegStatus, Stage, Transfer};
use debal_crypto::Secret;

impl Node {
    pub(super) fn drive_transfer(&mut self, id: TransferId, now: Now) {
        let Some(transfer) = self.durable.transfers.get(&id).cloned() else { return };
        match transfer.stage {
            Stage::Done { .. } => {}
            Stage::Reserved { expires_ms } if now.wall_ms >= expires_ms => {
                self.record(Record::CycleLapsed { cycle: id, at_ms: now.wall_ms });
                self.rail.legs.forget(id);
            }
            Stage::Reserved { expires_ms } => {
                self.set_timer_at_wall(Timer::Transfer(id), expires_ms, now);
            }
            Stage::Live if transfer.legs_ended() => self.close(id, &transfer, now),
            Stage::Live => match transfer.decision {
                Decision::Open => self.drive_open(id, &transfer, now),
                Decision::Commit => self.drive_commit(id, &transfer, now),
                Decision::Abort(_) => self.drive_abort(id, &transfer, now),
            },
        }
    }

    fn drive_open(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let status = |leg: Option<Leg>| leg.map(|leg| leg.status);
        let (incoming, outgoing) = (status(transfer.incoming), status(transfer.outgoing));
        if incoming == Some(LegStatus::Settled) {
            // We were paid, so the secret is ours and the transfer stands.
            return self.commit_if_secret_known(id, transfer);
        }
        // Once our secret is out the transfer may still commit, so we may not abort (T5).
        if outgoing == Some(LegStatus::Released) && !transfer.revealed {
            return self.give_up(id, Refusal::LaterHop);
        }
        if self.clock_decides(id, transfer, now) {
            return;
        }
        if !self.prepare(id, transfer, now) {
            return;
        }
        let waits = (incoming, outgoing) == (Some(LegStatus::Waiting), Some(LegStatus::Waiting));
        if active(Mutant::OutBeforeIn) && waits {
            return self.begin(id, transfer, now);
        }
        match (incoming, outgoing) {
            // T3: with the last hop locked the secret may leave.
            (Some(LegStatus::Locked), _) if transfer.is_recipient() => {
                self.drive_recipient(id, transfer, now);
            }
            // Locked for us, but we are not its recipient and know no next hop (T7).
            (Some(LegStatus::Locked), None) => self.give_up(id, Refusal::UnknownTransfer),
            // T1: we pay on only what is locked for us.
            (Some(LegStatus::Locked), Some(LegStatus::Waiting | LegStatus::Asked)) => {
                self.forward(id, transfer, now);
            }
            (_, Some(LegStatus::Waiting | LegStatus::Asked)) if transfer.is_first() => {
                self.begin(id, transfer, now);
            }
            (Some(LegStatus::Waiting), Some(LegStatus::Waiting)) => {
                self.await_lock(id, transfer, now);
            }
            _ => {}
        }
    }

    /// A Go was given but the lock before ours does not come: its payer may have lapsed. We wait as
    /// long as the whole cycle may take and then give it up; a lock that still comes is a stray.
    fn await_lock(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let until_ms = transfer.began_ms.saturating_add(self.span_ms(transfer));
        if now.wall_ms >= until_ms {
            self.give_up(id, Refusal::Expired);
        } else {
            self.set_timer_at_wall(Timer::Transfer(id), until_ms, now);
        }
    }

    /// From a transfer's beginning to the deadline of its first hop.
    pub(super) fn span_ms(&self, transfer: &Transfer) -> u64 {
        let gaps = u64::from(transfer.hop_count()).saturating_sub(1);
        let deadlines = &self.config.deadlines;
        deadlines.last_hop_ms.saturating_add(deadlines.gap_ms.saturating_mul(gaps))
    }

    /// The last payer's clock (T4): past its deadline and without the secret, it gives up for all.
    fn clock_decides(&mut self, id: TransferId, transfer: &Transfer, now: Now) -> bool {
        let Some(leg) = transfer.outgoing.filter(|leg| leg.status == LegStatus::Locked) else {
            return false;
        };
        let any = active(Mutant::ReleaseInTheMiddle) || active(Mutant::CancelBeforeOutEnded);
        if !self.decides(transfer) && !any {
            return false;
        }
        if now.wall_ms < leg.deadline_ms {
            self.set_timer_at_wall(Timer::Transfer(id), leg.deadline_ms, now);
            return false;
        }
        self.give_up(id, Refusal::Deadline);
        true
    }

    fn begin(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let Some(leg) = transfer.outgoing else { return };
        if active(Mutant::RevealEarly) && matches!(transfer.kind, Kind::Cycle { .. }) {
            let secret = self.suite.transfer_secret(&id.0);
            self.record(Record::Revealed { transfer: id, secret });
        }
        let key = Transfer::key(id, &leg);
        if self.add_is_pending(leg.channel, key) {
            return;
        }
        if let Some(deadline) = self.first_deadline(transfer) {
            self.lock(id, transfer, &leg, deadline, now);
        }
    }

    fn forward(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let (Some(incoming), Some(outgoing)) = (transfer.incoming, transfer.outgoing) else {
            return;
        };
        if self.add_is_pending(outgoing.channel, Transfer::key(id, &outgoing)) {
            return;
        }
        let allowed = self.forward_allowed(id, transfer, &incoming, &outgoing, now);
        // Only before we ask: a lock that was asked for may already be in a signed proposal.
        if let (LegStatus::Waiting, Err(reason)) = (outgoing.status, allowed) {
            return self.give_up(id, reason);
        }
        if let Some(deadline) = self.next_deadline(id, &incoming) {
            self.lock(id, transfer, &outgoing, deadline, now);
        }
    }

    /// Our own rules for paying a payment on. Cycles were checked when we consented.
    fn forward_allowed(
        &self,
        id: TransferId,
        transfer: &Transfer,
        incoming: &Leg,
        outgoing: &Leg,
        now: Now,
    ) -> Result<(), Refusal> {
        self.deadline_allows(id, transfer, incoming, now)?;
        let channel = self.channel(outgoing.channel).ok_or(Refusal::UnknownChannel)?;
        let payee = transfer.hops.get(usize::from(outgoing.hop)).map(|hop| hop.payee);
        if payee != Some(channel.peer) {
            return Err(Refusal::UnknownChannel);
        }
        if matches!(transfer.kind, Kind::Payment) {
            // A cycle is open work since we consented to it; a payment begins here.
            if self.admission.space_low {
                return Err(Refusal::Space);
            }
            let policy = channel.policy;
            if !policy.carries(outgoing.amount_msat) {
                return Err(Refusal::AmountOutOfRange);
            }
            let fee = policy.fee(outgoing.amount_msat);
            let enough = outgoing.amount_msat.checked_add(fee);
            if enough.is_none_or(|enough| incoming.amount_msat < enough)
                && !active(Mutant::FeeForgotten)
            {
                return Err(Refusal::Fee);
            }
        }
        Ok(())
    }

    /// What this transfer may lock on a channel: cycles have their own reservation, payments must
    /// leave all reservations alone.
    pub(super) fn free_for(&self, channel: ChannelId, transfer: &Transfer) -> Msat {
        let Some(view) = self.channel(channel) else { return Msat::ZERO };
        let others = self.reserved_msat(channel);
        let own = transfer.outgoing.map_or(Msat::ZERO, |leg| leg.amount_msat);
        // The reservations include this transfer's own amount.
        view.can_send_msat.minus_or_zero(others.minus_or_zero(own))
    }

    fn commit_if_secret_known(&mut self, id: TransferId, transfer: &Transfer) {
        // Without the secret: restored from an older journal, the payment settled before that.
        if let Some(secret) = &transfer.secret {
            self.commit(id, secret.clone());
        }
    }

    pub(super) fn commit(&mut self, id: TransferId, secret: Secret) {
        self.record(Record::Committed { transfer: id, secret });
        self.due.insert(id);
    }

    /// Decides against a transfer, if that is still ours to decide.
    pub(super) fn give_up(&mut self, id: TransferId, reason: Refusal) {
        let Some(transfer) = self.durable.transfers.get(&id) else { return };
        let live = matches!(transfer.stage, Stage::Live);
        let revealed = transfer.revealed && !active(Mutant::AbortAfterReveal);
        if !live || transfer.decision != Decision::Open || revealed {
            return;
        }
        if let Some(leg) = transfer.outgoing {
            self.unwant(id, &leg);
        }
        self.record(Record::Aborted { transfer: id, reason });
        self.due.insert(id);
    }

    /// T5: the secret is known and stands, so we pay our payee and claim from our payer.
    fn drive_commit(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let Some(secret) = transfer.secret.clone() else { return };
        if let Some(leg) = transfer.outgoing.filter(|leg| leg.status == LegStatus::Locked) {
            self.pay(id, transfer, &leg, secret.clone(), now);
        }
        if transfer.incoming.is_some_and(|leg| leg.status == LegStatus::Locked) {
            self.claim(id, transfer, secret, now);
        }
    }

    /// T4: decides whether the hop that pays us is given back. It is once our own hop came back or
    /// was never locked: until then our payee may still claim from us.
    fn drive_abort(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let locked = |leg: Option<Leg>| leg.filter(|leg| leg.status == LegStatus::Locked);
        let outgoing = locked(transfer.outgoing);
        let by_clock = self.decides(transfer) || active(Mutant::ReleaseInTheMiddle);
        if let Some(leg) = outgoing.filter(|_| by_clock) {
            return self.take_back(id, &leg, now);
        }
        // Any other outgoing lock is its payee's to give back. The opener may give its own incoming
        // hop back before that: it decided before the secret left it.
        let free =
            outgoing.is_none() || transfer.is_recipient() || active(Mutant::CancelBeforeOutEnded);
        let open = |leg: &Leg| matches!(leg.status, LegStatus::Asked | LegStatus::Locked);
        if let Some(leg) = transfer.incoming.filter(open).filter(|_| free) {
            self.give_back(id, transfer, &leg, now);
        } else if let Some(leg) = outgoing {
            self.await_return(id, transfer, &leg, now);
        }
    }
}
