//! The way back: revealing, claiming, closing.
//!
//! A secret leaves its holder only after the record that says so is durable, and to the last payer
//! only (T3). Whoever knows a secret claims upstream until it is paid (T5).

use super::Node;
use crate::amount::Msat;
use crate::event::Event;
use crate::ids::TransferId;
use crate::input::Timer;
use crate::journal::Record;
use crate::message::{Message, Outcome, Refusal};
use crate::mutant::{Mutant, active};
use crate::time::Now;
use crate::transfer::{Decision, Kind, Leg, LegStatus, Transfer};
use debal_crypto::Secret;

impl Node {
    /// We are the last payee and the last hop is locked.
    pub(super) fn drive_recipient(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let Some(leg) = transfer.incoming else { return };
        let late = now.wall_ms >= leg.deadline_ms;
        if transfer.revealed && !(late && active(Mutant::AbortAfterReveal)) {
            if let Some(secret) = transfer.secret.clone() {
                self.claim(id, transfer, secret, now);
            }
            return;
        }
        if transfer.outgoing.is_some_and(|leg| leg.status != LegStatus::Locked) {
            // A cycle's last hop locked before its first: no honest party does that (T1).
            return self.give_up(id, Refusal::Malformed);
        }
        if !self.may_reveal(id, &leg, now) {
            return self.give_up(id, Refusal::Deadline);
        }
        match self.recipient_secret(id, transfer, &leg, now) {
            Ok(Some(secret)) => {
                self.record(Record::Revealed { transfer: id, secret });
                self.due.insert(id);
            }
            Ok(None) => {
                let (amount_msat, deadline_ms) = (leg.amount_msat, leg.deadline_ms);
                self.outbox.emit(Event::PaymentHeld { transfer: id, amount_msat, deadline_ms });
                let margin_ms = self.config.deadlines.reveal_margin_ms;
                let until = leg.deadline_ms.saturating_sub(margin_ms);
                self.set_timer_at_wall(Timer::Transfer(id), until, now);
            }
            Err(reason) => self.give_up(id, reason),
        }
    }

    /// The secret, if it is ours to reveal now; `None` while the operator holds the payment.
    fn recipient_secret(
        &self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        now: Now,
    ) -> Result<Option<Secret>, Refusal> {
        if matches!(transfer.kind, Kind::Cycle { .. }) {
            return Ok(Some(self.suite.transfer_secret(&id.0)));
        }
        let Some(receive) = transfer.hash.and_then(|hash| self.durable.receives.get(&hash)) else {
            return Err(Refusal::UnknownTransfer);
        };
        // A receive belongs to the first transfer that reached it: an invoice is paid once.
        if receive.transfer != Some(id) || receive.cancelled {
            return Err(Refusal::UnknownTransfer);
        }
        if now.wall_ms >= receive.expires_ms {
            return Err(Refusal::Expired);
        }
        // T8, exactly the amount: a smaller lock must never get the secret, a larger one is a
        // mistake.
        if leg.amount_msat != receive.amount_msat && !active(Mutant::AnyAmount) {
            return Err(Refusal::AmountOutOfRange);
        }
        Ok(receive.secret.clone())
    }

    /// Both our hops ended: the transfer is over for us.
    pub(super) fn close(&mut self, id: TransferId, transfer: &Transfer, now: Now) {
        let paid = transfer.incoming.is_some_and(|leg| leg.status == LegStatus::Settled);
        // Both hops settled before a decision was journaled: that comes first.
        if let (Decision::Open, true, Some(secret)) = (transfer.decision, paid, &transfer.secret) {
            return self.commit(id, secret.clone());
        }
        let mut legs = [transfer.incoming, transfer.outgoing].into_iter().flatten();
        let paid = legs.any(|leg| leg.status == LegStatus::Settled);
        let outcome = if paid { Outcome::Committed } else { Outcome::RolledBack };
        self.tell_loss(id, transfer);
        self.record(Record::Closed { transfer: id, outcome, at_ms: now.wall_ms });
        self.tell_end(id, transfer, outcome, now);
        self.rail.ledger.forget(id);
        self.rail.legs.forget(id);
    }

    /// Our payee was paid and our payer was not made to: the operator must hear of it.
    fn tell_loss(&mut self, id: TransferId, transfer: &Transfer) {
        let (Some(incoming), Some(outgoing)) = (transfer.incoming, transfer.outgoing) else {
            return;
        };
        if outgoing.status == LegStatus::Settled && incoming.status != LegStatus::Settled {
            let amount_msat = outgoing.amount_msat;
            self.outbox.emit(Event::HopLost {
                transfer: id,
                channel: incoming.channel,
                amount_msat,
            });
            // The amount went to the opener, whose own leg comes back, or stayed with our payer.
            let gainers = [0, usize::from(incoming.hop)].map(|hop| transfer.hops.get(hop));
            for payer in gainers.into_iter().flatten().map(|hop| hop.payer) {
                if self.over_lightning().is_some() && payer != self.config.node {
                    self.ban(payer);
                }
            }
        }
    }

    fn tell_end(&mut self, id: TransferId, transfer: &Transfer, outcome: Outcome, now: Now) {
        let amount_msat = transfer.hops.first().map_or(Msat::ZERO, |hop| hop.amount_msat);
        let duration_ms = now.wall_ms.saturating_sub(transfer.began_ms);
        let hops = transfer.hop_count();
        match transfer.kind {
            Kind::Cycle { epoch, .. } if transfer.is_first() => {
                self.outbox.emit(Event::CycleEnded {
                    cycle: id,
                    epoch,
                    outcome,
                    hops,
                    amount_msat,
                    fee_msat: transfer.net_fee_msat(),
                    duration_ms,
                });
                self.gossip(Message::Receipt { transfer: id, outcome }, now);
            }
            Kind::Cycle { .. } if outcome == Outcome::Committed => {
                let fee_msat = transfer.net_fee_msat();
                self.outbox.emit(Event::CyclePassed { cycle: id, hops, amount_msat, fee_msat });
            }
            Kind::Payment if transfer.is_first() => {
                let delivered = transfer.hops.last().map_or(Msat::ZERO, |hop| hop.amount_msat);
                let failed = outcome == Outcome::RolledBack;
                let (reason, hop) = failed.then(|| self.failure_of(id, transfer)).unzip();
                let fee_msat = amount_msat.minus_or_zero(delivered);
                self.outbox.emit(Event::PaymentEnded {
                    transfer: id,
                    outcome,
                    amount_msat: delivered,
                    fee_msat,
                    hops,
                    duration_ms,
                    reason,
                    hop: hop.flatten(),
                });
            }
            Kind::Payment if transfer.is_recipient() && outcome == Outcome::Committed => {
                let amount_msat = transfer.incoming.map_or(Msat::ZERO, |leg| leg.amount_msat);
                self.outbox.emit(Event::PaymentReceived { transfer: id, amount_msat, hops });
            }
            _ => {}
        }
    }
}
