//! The seam between what a transfer decides and how its money moves.
//!
//! Transfers lock, pay, claim and give back through these functions, and everybody sees channels as
//! [`ChannelView`]s. Here alone is asked how a network settles; nothing outside may know what a
//! lock is made of.

use super::Node;
use crate::amount::Msat;
use crate::effect::OperatorError;
use crate::htlc::{ChannelEnd, FoundLegs, Height, HtlcCaps, HtlcFact, Settlement, Timelocks};
use crate::ids::{ChannelId, TransferId};
use crate::limits::PAYMENT_HOPS_MAX;
use crate::message::Refusal;
use crate::mutant::{Flaw, Mutant, active, planted};
use crate::plan::CyclePlan;
use crate::summary::{ChannelView, ForwardPolicy};
use crate::time::Now;
use crate::transfer::{Leg, Transfer};
use debal_crypto::{LockHash, NodeId, Secret};

/// A lock further off than this many of our longest ladders is not paid on (T9). Others may allow
/// more hops or longer gaps than we do, but whoever wants more than this wants to hold our money.
const SPANS_MAX: u64 = 4;

/// Members' Lightning nodes forward by their own policies, not by what summaries say.
const NO_PAYMENTS: ForwardPolicy =
    ForwardPolicy { base_msat: 0, ppm: 0, min_msat: Msat(1), max_msat: Msat::MAX, disabled: true };

/// Until when a lock stands. A time of day and a block's height are never compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deadline {
    /// On the ledger: Unix milliseconds.
    Clock(u64),
    /// Over Lightning.
    Chain(Height),
}

impl Node {
    /// The same node with its cycles settled so; without this, on the ledger. Before it starts.
    #[must_use]
    pub const fn settling(mut self, settlement: Settlement) -> Self {
        self.rail.settlement = settlement;
        self
    }

    pub(super) const fn set_smallest_leg(&mut self, amount_msat: Msat) {
        if let Settlement::Htlc { caps, .. } = &mut self.rail.settlement {
            caps.leg_min_msat = amount_msat;
        }
    }

    /// Our channels, ascending by id. Those of the ledger and those of the Lightning node are never
    /// there together.
    pub fn channels(&self) -> impl Iterator<Item = ChannelView> + '_ {
        let ledger = self.durable.channels.values().map(|channel| self.seen(channel.into()));
        let lightning = self.rail.legs.ends.values().map(|end| self.seen(view_of(end)));
        ledger.chain(lightning)
    }

    /// One of our channels.
    #[must_use]
    pub fn channel(&self, channel: ChannelId) -> Option<ChannelView> {
        let ledger = self.durable.channels.get(&channel).map(ChannelView::from);
        ledger
            .or_else(|| self.rail.legs.ends.get(&channel).map(view_of))
            .map(|view| self.seen(view))
    }

    fn seen(&self, view: ChannelView) -> ChannelView {
        let up =
            view.up && self.rail.peers_up.contains(&view.peer) && !self.is_closing(view.channel);
        ChannelView { up, ..view }
    }

    /// Whether this is the other end of a channel of ours.
    pub(super) fn is_neighbour(&self, node: &NodeId) -> bool {
        self.durable.channels.values().any(|channel| channel.peer() == *node)
            || self.rail.legs.ends.values().any(|end| end.peer == *node)
    }

    /// Timelocks and caps, if this network settles over Lightning.
    pub(super) const fn over_lightning(&self) -> Option<(Timelocks, HtlcCaps)> {
        match self.rail.settlement {
            Settlement::Ledger => None,
            Settlement::Htlc { timelocks, caps } => Some((timelocks, caps)),
        }
    }

    /// Promised on this channel and not yet out of what the channel says is free.
    pub(super) fn reserved_msat(&self, channel: ChannelId) -> Msat {
        let promised = self.durable.reserved_msat(channel);
        match self.rail.settlement {
            Settlement::Ledger => promised,
            // When a leg leaves the balance is the node's affair: until its end is in a balance
            // that was read afterwards, it counts as promised.
            Settlement::Htlc { .. } => promised
                .plus_capped(self.in_flight_msat(channel))
                .plus_capped(self.rail.legs.unseen_msat(channel)),
        }
    }

    /// Whether we end this transfer for all when it hangs. On the ledger the last payer does, by
    /// its clock; over Lightning nobody: what is in flight ends by its payee or by the chain.
    pub(super) fn decides(&self, transfer: &Transfer) -> bool {
        match self.rail.settlement {
            Settlement::Ledger => transfer.is_decider(),
            Settlement::Htlc { .. } => false,
        }
    }

    /// Our own limits for a cycle, beside those that hold on every network.
    pub(super) fn check_stakes(&self, cycle: &CyclePlan, now: Now) -> Result<(), Refusal> {
        match self.rail.settlement {
            Settlement::Ledger => Ok(()),
            Settlement::Htlc { caps, .. } => self.check_legs(cycle, &caps, now),
        }
    }

    /// Whether a new cycle may not use this hash. Lightning nodes key invoices by hash, so ending
    /// one cycle would end the other (L7); the ledger keys its locks by transfer.
    pub(super) fn hash_conflicts(&self, hash: LockHash) -> bool {
        match self.rail.settlement {
            Settlement::Ledger => false,
            Settlement::Htlc { .. } => self.hash_in_use(hash) && !planted(Flaw::SharedHash),
        }
    }

    /// Whether cycles over our channels with this peer are refused for a while.
    pub(super) fn shuns(&self, peer: &NodeId, now: Now) -> bool {
        match self.rail.settlement {
            Settlement::Ledger => false,
            Settlement::Htlc { .. } => self.left_alone(peer, now),
        }
    }

    /// Payments and channels of its own are the ledger's alone.
    pub(super) const fn needs_ledger(&self) -> Result<(), OperatorError> {
        match self.rail.settlement {
            Settlement::Ledger => Ok(()),
            Settlement::Htlc { .. } => Err(OperatorError::Invalid(
                "this network settles over Lightning: open channels and pay with your own node",
            )),
        }
    }

    /// What cannot wait after a start, before anything else is said.
    pub(super) fn resume(&mut self, now: Now) {
        match self.rail.settlement {
            Settlement::Ledger => self.resume_ledger(now),
            Settlement::Htlc { .. } => self.resume_legs(now),
        }
    }

    /// The Lightning node says how a leg stands.
    pub(super) fn hear(&mut self, fact: HtlcFact, now: Now) {
        match self.rail.settlement {
            Settlement::Ledger => {}
            Settlement::Htlc { .. } => self.on_fact(fact, now),
        }
    }

    /// The Lightning node's channels.
    pub(super) fn hear_channels(&mut self, height: Height, ends: Vec<ChannelEnd>, now: Now) {
        match self.rail.settlement {
            Settlement::Ledger => {}
            Settlement::Htlc { .. } => self.on_channels(height, ends, now),
        }
    }

    /// Legs that the Lightning node has open.
    pub(super) fn hear_found(&mut self, height: Height, found: &[FoundLegs]) {
        match self.rail.settlement {
            Settlement::Ledger => {}
            Settlement::Htlc { .. } => self.on_found(height, found),
        }
    }

    /// What an undecided transfer needs before its next step; whether it can take it now.
    pub(super) fn prepare(&mut self, id: TransferId, transfer: &Transfer, now: Now) -> bool {
        match self.rail.settlement {
            Settlement::Ledger => true,
            Settlement::Htlc { .. } => self.prepare_legs(id, transfer, now),
        }
    }

    /// When the hop we pay as first payer ends. Counted on the ledger from the transfer's
    /// beginning, so that a restart asks for the same lock again.
    pub(super) fn first_deadline(&self, transfer: &Transfer) -> Option<Deadline> {
        match self.rail.settlement {
            Settlement::Ledger => {
                let span_ms = self.span_ms(transfer);
                Some(Deadline::Clock(transfer.began_ms.saturating_add(span_ms)))
            }
            Settlement::Htlc { .. } => self.expiry_from_now(transfer, 0).map(Deadline::Chain),
        }
    }

    /// When the hop we pay in the middle ends: a gap before the one that pays us (T2).
    pub(super) fn next_deadline(&self, id: TransferId, incoming: &Leg) -> Option<Deadline> {
        match self.rail.settlement {
            Settlement::Ledger => {
                let gap_ms = self.config.deadlines.gap_ms;
                Some(Deadline::Clock(if active(Mutant::GapZero) {
                    incoming.deadline_ms
                } else if active(Mutant::LadderReversed) {
                    incoming.deadline_ms.saturating_add(gap_ms)
                } else {
                    incoming.deadline_ms.saturating_sub(gap_ms)
                }))
            }
            Settlement::Htlc { timelocks, .. } => {
                let expiry = *self.durable.expiries.get(&Transfer::key(id, incoming))?;
                let gap = if active(Mutant::GapZero) { 0 } else { timelocks.gap_blocks };
                Some(Deadline::Chain(expiry.minus(gap)))
            }
        }
    }

    /// Whether a deadline leaves everybody after us their time, and locks us for no longer than
    /// our own plans would (T9).
    pub(super) fn deadline_allows(
        &self,
        id: TransferId,
        transfer: &Transfer,
        incoming: &Leg,
        now: Now,
    ) -> Result<(), Refusal> {
        match self.rail.settlement {
            Settlement::Ledger => self.clock_allows(incoming, now),
            Settlement::Htlc { .. } => {
                let next = self.next_deadline(id, incoming);
                let least = self.expiry_from_now(transfer, incoming.hop.saturating_add(1));
                let slack = super::legs::SLACK_BLOCKS;
                match (next, least) {
                    (Some(Deadline::Chain(next)), Some(least)) if next.plus(slack) >= least => {
                        Ok(())
                    }
                    _ => Err(Refusal::Deadline),
                }
            }
        }
    }

    fn clock_allows(&self, incoming: &Leg, now: Now) -> Result<(), Refusal> {
        let deadlines = &self.config.deadlines;
        let last_ms = incoming.deadline_ms.saturating_sub(deadlines.gap_ms);
        if last_ms <= now.wall_ms.saturating_add(deadlines.reveal_margin_ms) {
            return Err(Refusal::Deadline);
        }
        // Two liars at the ends must not hold our liquidity for as long as they like. Their own
        // deadlines may be longer than ours, but not by much.
        let hops_max = u64::try_from(PAYMENT_HOPS_MAX).unwrap_or(u64::MAX);
        let span_ms =
            deadlines.last_hop_ms.saturating_add(deadlines.gap_ms.saturating_mul(hops_max));
        if incoming.deadline_ms > now.wall_ms.saturating_add(span_ms.saturating_mul(SPANS_MAX)) {
            return Err(Refusal::Deadline);
        }
        Ok(())
    }

    /// Whether the secret may still leave us for the hop that pays us.
    pub(super) fn may_reveal(&self, id: TransferId, leg: &Leg, now: Now) -> bool {
        match self.rail.settlement {
            Settlement::Ledger => {
                let margin_ms = self.config.deadlines.reveal_margin_ms;
                now.wall_ms.saturating_add(margin_ms) < leg.deadline_ms
            }
            Settlement::Htlc { caps, .. } => {
                let margin = caps.gives_back_before.saturating_add(super::legs::SLACK_BLOCKS);
                let expiry = self.durable.expiries.get(&Transfer::key(id, leg));
                let left =
                    self.rail.legs.height.zip(expiry).map(|(height, expiry)| height.until(*expiry));
                left.is_some_and(|left| left > margin)
            }
        }
    }

    /// Locks our outgoing hop until its deadline.
    pub(super) fn lock(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        deadline: Deadline,
        now: Now,
    ) {
        match deadline {
            Deadline::Clock(deadline_ms) => {
                self.lock_on_ledger(id, transfer, leg, deadline_ms, now);
            }
            Deadline::Chain(expiry) => self.pay_leg(id, transfer, leg, expiry, now),
        }
    }

    /// Our outgoing hop is locked and its secret known: pays it. Over Lightning the payee takes it
    /// by itself, and our node says when it has.
    pub(super) fn pay(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        secret: Secret,
        now: Now,
    ) {
        match self.rail.settlement {
            Settlement::Ledger => self.settle_on_ledger(id, leg, secret, now),
            Settlement::Htlc { .. } => self.watch_leg(id, transfer, leg, now),
        }
    }

    /// Takes our locked outgoing hop back: the right of whoever decides for all, so of the ledger's
    /// last payer alone.
    pub(super) fn take_back(&mut self, id: TransferId, leg: &Leg, now: Now) {
        self.take_back_on_ledger(id, leg, now);
    }

    /// We gave up with our outgoing hop locked, and it is its payee's or the chain's to end.
    pub(super) fn await_return(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        now: Now,
    ) {
        match self.rail.settlement {
            Settlement::Ledger => {}
            Settlement::Htlc { .. } => self.watch_leg(id, transfer, leg, now),
        }
    }

    /// Claims the hop that pays us.
    pub(super) fn claim(&mut self, id: TransferId, transfer: &Transfer, secret: Secret, now: Now) {
        match self.rail.settlement {
            Settlement::Ledger => self.claim_on_ledger(id, transfer, secret, now),
            Settlement::Htlc { .. } => self.claim_leg(id, transfer, secret, now),
        }
    }

    /// Gives the hop that pays us back.
    pub(super) fn give_back(&mut self, id: TransferId, transfer: &Transfer, leg: &Leg, now: Now) {
        match self.rail.settlement {
            Settlement::Ledger => self.give_back_on_ledger(id, transfer, leg, now),
            Settlement::Htlc { .. } => self.give_leg_back(id, transfer, leg, now),
        }
    }
}

fn view_of(end: &ChannelEnd) -> ChannelView {
    ChannelView {
        channel: end.channel,
        peer: end.peer,
        capacity_msat: end.capacity_msat,
        local_msat: end.local_msat,
        remote_msat: end.remote_msat,
        can_send_msat: end.can_send_msat,
        can_receive_msat: end.can_receive_msat,
        frozen: false,
        up: end.usable,
        policy: NO_PAYMENTS,
    }
}
