//! Runs one cycle, from the opener's request for consent to the end of the payment (F5, F6).
//!
//! An [`Attempt`] is this member's part in a cycle. It is first *reserved*, in memory only. It
//! becomes *open*, and is journaled, when a forwarder consents or the opener pays. It ends as
//! *committed* if the payment has settled, and as *released* otherwise.

use super::{Effect, Event, Member, Turn};
use crate::cycles::conduct::Waste;
use crate::cycles::limits::{
    ARRIVE_WITHIN_MS, CONSENT_WAIT_MS, NODE_CLOCK_MS, QUIET_MS, START_WITHIN_MS,
};
use crate::cycles::message::{Consent, Message};
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::node::{Forward, NodeState};
use crate::cycles::plan::CycleId;
use crate::cycles::report::{Outcome, Refusal};
use crate::cycles::state::{Attempt, Change, Role};
use debal_types::NodeKey;

/// The pause before a request for consent is repeated.
const REQUEST_INTERVAL_MS: u64 = 5_000;

impl Attempt {
    fn consent(&self) -> Option<Consent> {
        let Role::Forwarder { max_expiry } = self.role else { return None };
        let [_, amount_msat] = self.amounts_msat;
        Some(Consent {
            cycle: self.id,
            peers: self.peers,
            amount_msat,
            fee_msat: self.cycle.fee_received_msat(&self.party),
            cost_msat: self.cost_msat(),
            start_within_ms: START_WITHIN_MS,
            max_expiry,
        })
    }

    /// The time after which the opener accepts no payment. Its own deadline is no later, because it
    /// began to count before we did (F6).
    pub(super) const fn deadline_ms(&self) -> u64 {
        self.started_ms.saturating_add(START_WITHIN_MS + ARRIVE_WITHIN_MS)
    }

    /// Whether a forward is this cycle's. The peers count too: the opener could send the same
    /// amounts over channels that we did not offer (D1).
    fn is_forward(&self, forward: &Forward, node: &NodeState) -> bool {
        let mut sides = forward.channels.iter().zip(self.channels).zip(self.peers);
        let between_peers = sides.all(|((used, planned), peer)| {
            *used == planned || node.channel(*used).is_some_and(|channel| channel.peer == peer)
        });
        forward.amounts_msat == self.amounts_msat
            && forward.settled_ms.saturating_add(NODE_CLOCK_MS) >= self.started_ms
            && (between_peers || planted(Mutant::AnyPeers))
    }

    pub(super) fn find_forward<'a>(&self, node: &'a NodeState) -> Option<&'a Forward> {
        let forwards = node.forwards.iter().filter(|forward| self.is_forward(forward, node));
        forwards.min_by_key(|forward| forward.settled_ms)
    }

    /// Whether either peer's channels have a pending HTLC with this cycle's amount, to within a
    /// sat.
    pub(super) fn is_pending(&self, node: &NodeState) -> bool {
        self.peers.iter().zip(self.amounts_msat).any(|(peer, msat)| {
            let channels = node.channels.iter().filter(|channel| channel.peer == *peer);
            channels
                .flat_map(|channel| &channel.pending_sat)
                .any(|sat| sat.abs_diff(msat / 1_000) <= 1)
        })
    }
}

impl Member {
    /// The open cycles that are overdue (F8). A cycle that we only forward counts while our node
    /// has its HTLC.
    pub fn stuck_cycles(&self, now_ms: u64) -> Vec<Attempt> {
        let is_stuck = |attempt: &&Attempt| {
            now_ms.saturating_sub(attempt.started_ms) >= START_WITHIN_MS
                && (attempt.is_opener() || attempt.is_pending(&self.node))
        };
        self.state.open.values().filter(is_stuck).cloned().collect()
    }

    /// The forwarder that did not send the hop that it had offered.
    fn failed_forwarder(&self, id: CycleId, outcome: Outcome) -> Option<NodeKey> {
        let party = self.state.open.get(&id)?.cycle.failed_party(outcome)?;
        (party.hop > 0).then_some(party.node)
    }
}

/// The opener.
impl Turn<'_> {
    /// Asks for missing consents, pays when none is missing, and lets reservations lapse.
    pub(super) fn drive_reserved(&mut self) {
        let now_ms = self.now_ms;
        let ids: Vec<CycleId> = self.member.reserved.keys().copied().collect();
        for id in ids {
            let Some(reserved) = self.member.reserved.get_mut(&id) else { continue };
            let waited_ms = now_ms.saturating_sub(reserved.attempt.started_ms);
            if !reserved.attempt.is_opener() {
                if waited_ms >= CONSENT_WAIT_MS {
                    self.member.reserved.remove(&id);
                    self.decline(id);
                }
                continue;
            }

            match reserved.missing.first().copied() {
                None => self.pay(id),
                Some(node) if waited_ms >= CONSENT_WAIT_MS => {
                    self.refused(node, id, Refusal::Silent);
                    // Only online members are recorded as wasting cycles. A plan can name any key,
                    // so recording all would let the records grow without bound.
                    if self.member.conditions.online.contains(&node) {
                        self.note_waste(node, id, Waste::Silent);
                    }
                }
                Some(_) if now_ms.abs_diff(reserved.asked_ms) >= REQUEST_INTERVAL_MS => {
                    reserved.asked_ms = now_ms;
                    let ask = |to: &NodeKey| Effect::Send(*to, Message::Request(id));
                    self.step.effects.extend(reserved.missing.iter().map(ask));
                }
                Some(_) => {}
            }
        }
    }

    /// Journals the cycle and has its payment sent, unless it is too late or we are paused.
    fn pay(&mut self, id: CycleId) {
        let Some(attempt) = self.member.reserved.remove(&id).map(|reserved| reserved.attempt)
        else {
            return;
        };
        let is_late = self.now_ms.saturating_sub(attempt.started_ms) >= START_WITHIN_MS;
        if is_late || self.member.conditions.paused {
            let outcome = Outcome::Refused { node: self.member.me, reason: Refusal::Unavailable };
            return self.report(id, outcome);
        }

        let deadline_ms = attempt.deadline_ms();
        self.open(attempt);
        self.step.effects.push(Effect::Pay(id, deadline_ms));
    }

    /// Checks a consent against the route that we are going to send (F5).
    pub(super) fn consented(&mut self, from: NodeKey, consent: &Consent) {
        let id = consent.cycle;
        if !self.member.reserved.contains_key(&id) {
            return self.answer_reminder(from, id);
        }

        let me = self.member.me;
        let height = self.member.node.height;
        let reserved =
            self.member.reserved.get_mut(&id).filter(|reserved| reserved.attempt.is_opener());
        let Some(reserved) = reserved.filter(|reserved| reserved.missing.contains(&from)) else {
            return;
        };
        let cycle = &reserved.attempt.cycle;

        // `None` if the terms differ from the route; otherwise whether the expiry is acceptable.
        let is_expiry_valid = cycle.party(from).and_then(|party| {
            let (into, out) = cycle.hops_of(party)?;
            let mut nodes = [&me].into_iter().chain(&reserved.nodes).copied();
            let before = nodes.nth(usize::from(party.hop).checked_sub(1)?)?;
            let (node, after) = nodes.next().zip(nodes.next())?;

            let cost = i128::from(party.share_msat).checked_sub(party.price_msat.into())?;
            let matches_route = (node, [before, after]) == (from, consent.peers)
                && consent.amount_msat == out.amount_msat
                && consent.fee_msat == cycle.fee_received_msat(party)
                && i128::from(consent.cost_msat) == cost
                && consent.start_within_ms >= START_WITHIN_MS;
            matches_route.then(|| height.saturating_add(into.cltv_delta) <= consent.max_expiry)
        });
        match is_expiry_valid {
            None => self.refused(from, id, Refusal::Malformed),
            Some(false) => self.refused(from, id, Refusal::Expiry),
            Some(true) => {
                reserved.missing.remove(&from);
                if reserved.missing.is_empty() {
                    self.pay(id);
                }
            }
        }
    }

    /// Responds to a repeated consent. The forwarder has missed our report, or we restarted before
    /// we paid. Either way it need not wait for its consent to lapse.
    fn answer_reminder(&mut self, from: NodeKey, id: CycleId) {
        let Member { state, planned, me, .. } = &*self.member;
        let billed =
            state.accounts.get(&from).is_some_and(|account| account.items.contains_key(&id));
        let committed = billed || self.member.committed_since(0).any(|attempt| attempt.id == id);
        if !committed && !state.open.contains_key(&id) {
            let forgotten = Outcome::Refused { node: *me, reason: Refusal::Unavailable };
            let outcome = planned.get(&id).and_then(|planned| planned.outcome).unwrap_or(forgotten);
            self.send(from, Message::Report(id, outcome));
        }
    }

    /// Ends a cycle that we open, and reports it, if `node` is a forwarder that has not consented
    /// yet.
    pub(super) fn refused(&mut self, node: NodeKey, id: CycleId, reason: Refusal) {
        let reserved = self.member.reserved.get(&id);
        if reserved.is_some_and(|reserved| {
            reserved.attempt.is_opener() && reserved.missing.contains(&node)
        }) {
            self.member.reserved.remove(&id);
            self.report(id, Outcome::Refused { node, reason });
        }
    }

    /// Handles the result of our own payment, and reports it to all members.
    pub(super) fn cycle_ended(&mut self, id: CycleId, outcome: Outcome) {
        if !self.member.state.open.get(&id).is_some_and(Attempt::is_opener) {
            return;
        }

        if let Some(forwarder) = self.member.failed_forwarder(id, outcome) {
            self.note_waste(forwarder, id, Waste::Failed);
        }
        match outcome {
            Outcome::Committed => self.commit(id),
            Outcome::RolledBack { .. } | Outcome::Refused { .. } => self.release(id),
            // Need, budget and credit stay reserved (F7), and the cycle is reported only once.
            Outcome::Stuck => {
                let planned = self.member.planned.get(&id);
                let is_unreported = planned.is_some_and(|planned| planned.outcome.is_none());
                if !is_unreported {
                    return;
                }
            }
        }
        self.report(id, outcome);
    }

    pub(super) fn report(&mut self, id: CycleId, outcome: Outcome) {
        self.step.effects.push(Effect::Publish(Message::Report(id, outcome)));
        self.note_outcome(self.member.me, id, outcome);
    }
}

/// The forwarders, and the members that are no party.
impl Turn<'_> {
    /// Answers an opener's request with our consent, which is journaled first, or with a refusal.
    pub(super) fn request(&mut self, from: NodeKey, id: CycleId) {
        let reserved = self.member.reserved.get(&id).map(|reserved| &reserved.attempt);
        if let Some(attempt) = reserved.filter(|attempt| attempt.opener() == Some(from)).cloned() {
            self.member.reserved.remove(&id);
            if !self.member.conditions.paused {
                self.open(Attempt { started_ms: self.now_ms, ..attempt });
            }
        }

        let open = self.member.state.open.get(&id).filter(|attempt| attempt.opener() == Some(from));
        // A consent is repeated only while it is recent. An old one would lapse before the deadline
        // that the opener counts from its new request.
        let fresh =
            open.filter(|attempt| self.now_ms.saturating_sub(attempt.started_ms) < CONSENT_WAIT_MS);

        // A refusal's reason is for the opener alone.
        let planned = self.member.planned.get(&id).filter(|planned| {
            planned.cycle.party(self.member.me).is_some()
                && planned.cycle.opener().is_some_and(|opener| opener.node == from)
        });

        if let Some(consent) = fresh.and_then(Attempt::consent) {
            self.send(from, Message::Consent(consent));
        } else if let Some(planned) = planned {
            self.send(from, Message::Refuse(id, planned.refusal.unwrap_or(Refusal::Unavailable)));
        }
    }

    /// Handles an opener's report. An opener that reports a failure and pays all the same has paid
    /// the public fee, like any customer. Its report of a success proves nothing (D1).
    pub(super) fn reported(&mut self, from: NodeKey, id: CycleId, outcome: Outcome) {
        let is_opened_by_sender =
            |attempt: &Attempt| !attempt.is_opener() && attempt.opener() == Some(from);
        let reserved = self.member.reserved.get(&id);
        let is_reserved = reserved.is_some_and(|reserved| is_opened_by_sender(&reserved.attempt));
        let is_open = self.member.state.open.get(&id).is_some_and(is_opened_by_sender);

        if is_reserved {
            self.member.reserved.remove(&id);
        }
        if is_open {
            match outcome {
                Outcome::RolledBack { .. } | Outcome::Refused { .. } => {
                    self.note_waste(from, id, Waste::Failed);
                    self.release(id);
                }
                Outcome::Committed if planted(Mutant::TrustReport) => self.commit(id),
                Outcome::Committed | Outcome::Stuck => {}
            }
        }

        self.note_outcome(from, id, outcome);

        // A report is false if it blames us for a cycle that we accepted, or claims a payment to
        // which we never consented.
        let is_false_report = match outcome {
            Outcome::Refused { node, .. } => node == self.member.me && (is_reserved || is_open),
            _ => is_reserved,
        };
        if is_false_report {
            self.decline(id);
        }
    }

    /// Stores the opener's report, and emits it as an event. Only a stuck cycle's report can be
    /// replaced.
    fn note_outcome(&mut self, from: NodeKey, id: CycleId, outcome: Outcome) {
        let Some(planned) = self.member.planned.get_mut(&id) else { return };
        let is_new = planned.outcome.is_none_or(|old| old == Outcome::Stuck && old != outcome);
        if is_new && planned.cycle.opener().is_some_and(|opener| opener.node == from) {
            planned.outcome = Some(outcome);
            // The event has the more exact reason for a refusal, where we know it.
            let outcome = match outcome {
                Outcome::Refused { node, reason: Refusal::Unavailable }
                    if planned.beyond_limit.contains(&node) =>
                {
                    Outcome::Refused { node, reason: Refusal::CycleLimit }
                }
                Outcome::Refused { node, .. } if planned.refusal == Some(Refusal::StuckPayment) => {
                    Outcome::Refused { node, reason: Refusal::StuckPayment }
                }
                other => other,
            };
            let event = Event::Reported(id, planned.cycle.clone(), outcome);
            self.event(event);
        }
    }

    /// Books the forwards that the node shows, and lets consents lapse (F6, D1).
    pub(super) fn read_node(&mut self, node: NodeState) {
        let mut forwarded = Vec::new();
        let mut unpaid = Vec::new();
        let mut lapsed = Vec::new();
        for (id, attempt) in &self.member.state.open {
            let Role::Forwarder { max_expiry } = attempt.role else { continue };
            if let Some(forward) = attempt.find_forward(&node) {
                forwarded.push((*id, forward.settled_ms));
                continue;
            }

            if let Some(planned) = self.member.planned.get_mut(id) {
                let disconnected = &self.member.conditions.disconnected;
                planned.lost_opener |=
                    attempt.opener().is_some_and(|opener| disconnected.contains(&opener));
            }

            let is_pending = attempt.is_pending(&node);
            let waited_ms = self.now_ms.saturating_sub(attempt.started_ms);
            if !is_pending && waited_ms >= START_WITHIN_MS {
                unpaid.extend(attempt.opener().map(|opener| (opener, *id)));
            }

            if (is_pending || self.now_ms < attempt.deadline_ms()) && node.height <= max_expiry {
                // The consent still holds. Without an HTLC, it is repeated to the opener.
                self.member.quiet_ms.remove(id);
                if !is_pending && waited_ms >= REQUEST_INTERVAL_MS {
                    let reminder = attempt.opener().zip(attempt.consent().map(Message::Consent));
                    let reminder = reminder.map(|(to, consent)| Effect::Send(to, consent));
                    self.step.effects.extend(reminder);
                }
            } else {
                // The consent lapses once the node has shown no forward for `QUIET_MS` more.
                let since_ms = *self.member.quiet_ms.entry(*id).or_insert(self.now_ms);
                lapsed.extend((self.now_ms.saturating_sub(since_ms) >= QUIET_MS).then_some(*id));
            }
        }

        self.member.node = node;
        for (id, settled_ms) in forwarded {
            self.book(id, Change::Forwarded { id, at_ms: self.now_ms, settled_ms });
        }
        unpaid.into_iter().for_each(|(opener, id)| self.note_waste(opener, id, Waste::Unpaid));
        lapsed.into_iter().for_each(|id| self.release(id));
    }

    /// Journals a cycle to which we are now committed. The record names its group only if we are in
    /// several.
    fn open(&mut self, attempt: Attempt) {
        let group = self.member.group_of(attempt.id);
        match group.filter(|_| self.member.conditions.has_several_groups) {
            Some(group) => self.record(Change::OpenedIn { group, attempt }),
            None => self.record(Change::Opened(attempt)),
        }
    }

    fn commit(&mut self, id: CycleId) {
        self.book(id, Change::Committed { id, at_ms: self.now_ms });
    }

    /// Closes a cycle that has moved our liquidity.
    fn book(&mut self, id: CycleId, change: Change) {
        if let Some(attempt) = self.close(id, change) {
            self.note_success(&attempt);
            self.event(Event::Committed(attempt));
        }
    }

    fn release(&mut self, id: CycleId) {
        if let Some(attempt) = self.close(id, Change::Released { id }) {
            self.event(Event::Released(attempt));
        }
    }

    /// Journals the end of a cycle, and returns its attempt if it was open.
    fn close(&mut self, id: CycleId, change: Change) -> Option<Attempt> {
        let attempt = self.member.state.open.get(&id).cloned()?;
        self.member.quiet_ms.remove(&id);
        self.record(change);
        Some(attempt)
    }
}
