//! Records which members waste cycles, and suspends them (F10, F11).
//!
//! A cycle is wasted if our offers were reserved for it, and it did not commit. A suspension keeps
//! a member from blocking our offers again and again.

use super::{Effect, Event, Turn};
use crate::cycles::conduct::{Incident, PartyRole, Waste};
use crate::cycles::message::Message;
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::plan::CycleId;
use crate::cycles::report::Refusal;
use crate::cycles::state::Attempt;
use debal_types::NodeKey;

impl Turn<'_> {
    /// Declines the cycle's opener: tells all members that we do not forward this cycle for it. The
    /// leader would otherwise have only the opener's report. A decline is sent as
    /// `Refusal::Credit`, whatever its cause (F10).
    pub(super) fn decline(&mut self, id: CycleId) {
        if let Some(planned) = self.member.planned.get_mut(&id) {
            planned.refusal = Some(Refusal::Credit);
        }
        self.step.effects.push(Effect::Publish(Message::Refuse(id, Refusal::Credit)));
        self.note_decline(self.member.me, id);
    }

    /// Emits an event for the first forwarder that declines a cycle's opener.
    pub(super) fn note_decline(&mut self, from: NodeKey, id: CycleId) {
        let Some(planned) = self.member.planned.get_mut(&id) else { return };
        let is_forwarder = planned.cycle.forwarders().any(|party| party.node == from);
        if is_forwarder && !std::mem::replace(&mut planned.is_declined, true) {
            self.event(Event::Declined(id, from));
        }
    }

    /// Counts a wasted cycle against a member. A cycle from before a restart counts against nobody:
    /// we may have caused its failure.
    pub(super) fn note_waste(&mut self, member: NodeKey, id: CycleId, waste: Waste) {
        let Some(planned) = self.member.planned.get_mut(&id) else { return };
        if std::mem::replace(&mut planned.is_wasted, true) || planted(Mutant::ForgetWaste) {
            return;
        }

        let opens = planned.cycle.opener().is_some_and(|opener| opener.node == member);
        let role = if opens { PartyRole::Opener } else { PartyRole::Forwarder };
        let incident = Incident {
            waste,
            amount_msat: planned.cycle.amount_msat(),
            epoch: planned.epoch,
            round: planned.round,
            was_disconnected: opens && planned.lost_opener,
        };

        let conduct = self.member.conduct_for(id);
        if let Some(suspension) = conduct.and_then(|conduct| conduct.wasted(member, role, incident))
        {
            self.event(Event::Suspended(suspension));
        }
    }

    /// Credits a committed cycle to its forwarders if we have opened it, and otherwise to its
    /// opener.
    pub(super) fn note_success(&mut self, attempt: &Attempt) {
        let Some(conduct) = self.member.conduct_for(attempt.id) else { return };
        let amount_msat = attempt.cycle.amount_msat();
        if attempt.is_opener() {
            for party in attempt.cycle.forwarders() {
                conduct.committed(party.node, PartyRole::Forwarder, amount_msat);
            }
        } else if let Some(opener) = attempt.opener() {
            conduct.committed(opener, PartyRole::Opener, amount_msat);
        }
    }
}
