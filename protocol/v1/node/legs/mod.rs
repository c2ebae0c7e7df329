//! Settlement by legs over the members' Lightning nodes, behind the rail.
//!
//! A leg is handed to our node at most once, after the record that says so. Nothing here may
//! take silence, or "unknown", for a failure: then we would give back what we still have to pay.

mod bans;
mod facts;
mod fail_back;
mod keys;
mod stakes;
mod strays;

use super::Node;
use super::pace::Sent;
use crate::amount::Msat;
use crate::channel::LockKey;
use crate::effect::{Effect, Position};
use crate::htlc::{ChannelEnd, Height, HtlcRequest, LegSide, PaymentSecret, Timelocks};
use crate::ids::{ChannelId, TransferId};
use crate::input::Timer;
use crate::journal::Record;
use crate::limits::CHANNELS_MAX;
use crate::message::{Message, Refusal};
use crate::mutant::{Mutant, active};
use crate::reject::Reject;
use crate::time::Now;
use crate::transfer::{Decision, Leg, LegStatus, Transfer};
use debal_crypto::{LockHash, NodeId, Secret};
use fail_back::OutgoingRisk;
use std::collections::{BTreeMap, BTreeSet};

pub use keys::NodeProof;

/// How many blocks two nodes may be apart, and a cycle may take from its Go to its last leg. About
/// an hour: a tenth of the shortest gap, so it takes little of the time to claim.
pub(super) const SLACK_BLOCKS: u32 = 6;
/// How much later than the earliest expiry we accept an incoming leg may expire: its payer may be
/// ahead of us as far as behind (L2).
const LATER_BLOCKS: u32 = 2 * SLACK_BLOCKS;

/// What is asked for again until it has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ask {
    /// Our node is to wait for the leg that pays us, and its payer to know what it must show.
    Hold,
    /// That leg is to be ours.
    Claim,
    /// That leg is to go back.
    GiveBack,
    /// How does the leg we pay stand?
    Watch,
}

/// Everything volatile about legs. After a restart the node tells it again.
#[derive(Debug, Default)]
pub(super) struct Legs {
    /// The newest block our node told of.
    pub(super) height: Option<Height>,
    /// Its channels to other members.
    pub(super) ends: BTreeMap<ChannelId, ChannelEnd>,
    /// What our node demands for legs that pay us, and payees' nodes for those we pay.
    secrets: BTreeMap<LockKey, PaymentSecret>,
    asked: BTreeMap<(TransferId, Ask), Sent>,
    /// Paid since the channels were read: what they call free may contain it.
    paid: BTreeMap<ChannelId, Msat>,
    /// Cycles from before this start whose outgoing leg our journal calls unpaid: the journal may
    /// be an old copy, so they wait for the node's word.
    doubtful: BTreeSet<TransferId>,
    /// What the node has open and our journal does not know.
    strays: BTreeMap<LockHash, strays::Stray>,
    keys: keys::Keys,
}

impl Legs {
    /// Everything about this transfer is asked for at once again.
    pub(super) fn ask_anew(&mut self, id: TransferId) {
        self.asked.retain(|(asked, _), _| *asked != id);
    }

    /// A transfer is over.
    pub(super) fn forget(&mut self, id: TransferId) {
        self.ask_anew(id);
        self.doubtful.remove(&id);
        self.secrets.retain(|key, _| key.transfer != id);
    }

    /// Whether we have asked at least twice how the leg we pay stands.
    fn was_asked_twice(&self, id: TransferId) -> bool {
        self.asked.get(&(id, Ask::Watch)).is_some_and(|sent| sent.times() > 2)
    }

    /// Amounts on their way out of a channel that its balance may not show yet.
    pub(super) fn unseen_msat(&self, channel: ChannelId) -> Msat {
        self.paid.get(&channel).copied().unwrap_or_default()
    }
}

impl Node {
    /// After a start (L5): claims first, for every block takes of the time they have; then each leg
    /// that may be open, those we pay before those that pay us, for they may bring a secret.
    pub(super) fn resume_legs(&mut self, now: Now) {
        let open: Vec<(TransferId, Transfer)> =
            self.durable.open_transfers().map(|(id, transfer)| (*id, transfer.clone())).collect();
        for (id, transfer) in &open {
            let stands = transfer.revealed || transfer.decision == Decision::Commit;
            let held = transfer.incoming.is_some_and(|leg| leg.status == LegStatus::Locked);
            if let Some(secret) = transfer.secret.clone().filter(|_| stands && held) {
                self.claim_leg(*id, transfer, secret, now);
            }
        }
        let unpaid = open.iter().filter(|(_, transfer)| {
            let waits = transfer.outgoing.is_some_and(|leg| leg.status == LegStatus::Waiting);
            waits && transfer.hash.is_some()
        });
        self.rail.legs.doubtful = unpaid.map(|(id, _)| *id).collect();
        for side in [LegSide::Outgoing, LegSide::Incoming] {
            for (id, transfer) in &open {
                let leg =
                    if side == LegSide::Outgoing { transfer.outgoing } else { transfer.incoming };
                let asked = |leg: &Leg| {
                    matches!(leg.status, LegStatus::Asked | LegStatus::Locked)
                        || (side == LegSide::Outgoing && self.rail.legs.doubtful.contains(id))
                };
                if let (Some(leg), Some(hash)) = (leg.filter(asked), transfer.hash) {
                    self.request(HtlcRequest::Watch { key: Transfer::key(*id, &leg), hash, side });
                    self.rail.legs.asked.insert((*id, Ask::Watch), Sent::default().again(now));
                }
            }
        }
    }

    /// Whether a cycle or a recovered leg has this payment hash already (L7).
    pub(super) fn hash_in_use(&self, hash: LockHash) -> bool {
        self.rail.legs.strays.contains_key(&hash)
            || self.durable.transfers.values().any(|transfer| transfer.hash == Some(hash))
    }

    /// The Lightning node's channels and height.
    pub(super) fn on_channels(&mut self, height: Height, ends: Vec<ChannelEnd>, now: Now) {
        let paid = std::mem::take(&mut self.rail.legs.paid);
        if self.rail.legs.height.replace(height) != Some(height) {
            self.look_after_strays(height);
        }
        let ends = ends.into_iter().take(CHANNELS_MAX).map(|end| (end.channel, end));
        self.rail.legs.ends = ends.collect();
        let owned: Vec<(ChannelId, Msat)> =
            self.rail.legs.ends.values().map(|end| (end.channel, end.local_msat)).collect();
        for (channel, owned) in owned {
            let out = self.in_flight_msat(channel);
            if paid.contains_key(&channel) {
                // A cycle moved it: no demand.
                self.offers.flow.rebase(channel, owned.plus_capped(out));
            } else {
                self.observe_flow(channel, owned.plus_capped(out), true, now);
            }
        }
    }

    /// The Lightning node's channels to members, each with whether a cycle is moving it, or has
    /// moved it since its balance was read.
    pub fn lightning_ends(&self) -> impl Iterator<Item = (&ChannelEnd, bool)> {
        let open = self.durable.open_transfers().flat_map(|(_, it)| [it.incoming, it.outgoing]);
        let mut moving: BTreeSet<ChannelId> = open.flatten().map(|leg| leg.channel).collect();
        moving.extend(self.rail.legs.paid.keys());
        self.rail.legs.ends.values().map(move |end| (end, moving.contains(&end.channel)))
    }

    /// What we pay over a channel in legs that are on their way.
    pub(super) fn in_flight_msat(&self, channel: ChannelId) -> Msat {
        let legs = self.durable.open_transfers().filter_map(|(_, transfer)| transfer.outgoing);
        legs.filter(|leg| leg.channel == channel && leg.status == LegStatus::Locked)
            .fold(Msat::ZERO, |sum, leg| sum.plus_capped(leg.amount_msat))
    }

    /// Before a cycle is decided: gets our node ready for the leg that pays us, and ends what did
    /// not begin in time. Whether the transfer can take its next step now.
    pub(super) fn prepare_legs(&mut self, id: TransferId, transfer: &Transfer, now: Now) -> bool {
        let (Some(incoming), Some(outgoing)) = (transfer.incoming, transfer.outgoing) else {
            self.give_up(id, Refusal::Malformed);
            return false;
        };
        if self.rail.legs.height.is_none() {
            // Our node has told nothing yet; the clock of a cycle that hangs runs on.
            self.set_timer_in(Timer::Transfer(id), self.config.deadlines.retry_ms, now);
            return false;
        }
        if self.rail.legs.doubtful.contains(&id) {
            self.watch_leg(id, transfer, &outgoing, now);
            return false;
        }
        let in_flight = outgoing.status == LegStatus::Locked;
        // With our own leg in flight we wait for its end, whatever the clock says. The opener alone
        // may give up before: nobody else has its secret.
        let opener = transfer.is_recipient();
        let free = !in_flight || opener || active(Mutant::CancelBeforeOutEnded);
        let late = now.wall_ms >= self.patience_ms(transfer);
        match incoming.status {
            LegStatus::Locked if opener => return true,
            LegStatus::Released if !in_flight => self.give_up(id, Refusal::Expired),
            LegStatus::Waiting | LegStatus::Asked | LegStatus::Locked if free && late => {
                self.give_up(id, Refusal::Expired);
            }
            LegStatus::Waiting => self.expect_leg(id, transfer, &incoming),
            LegStatus::Asked => {
                self.hold_leg(id, transfer, &incoming, now);
                // The opener pays first, without an incoming leg; all others wait for theirs (T1).
                return opener && !in_flight;
            }
            LegStatus::Locked if !in_flight => {
                // Its payee may not be ready yet. If it stays so, the cycle is given up.
                self.set_timer_at_wall(Timer::Transfer(id), self.patience_ms(transfer), now);
                return true;
            }
            _ => self.watch_leg(id, transfer, &outgoing, now),
        }
        false
    }

    /// How long a cycle may wait for a leg to begin, Unix milliseconds (L4).
    pub(super) fn patience_ms(&self, transfer: &Transfer) -> u64 {
        transfer.began_ms.saturating_add(self.span_ms(transfer))
    }

    /// Writes down that our node is to wait for the leg that pays us, and until when it must stand.
    fn expect_leg(&mut self, id: TransferId, transfer: &Transfer, leg: &Leg) {
        let Some(expiry) = self.expiry_from_now(transfer, leg.hop) else {
            // The network's timelocks are out of their range.
            return self.give_up(id, Refusal::Deadline);
        };
        let (key, expiry) = (Transfer::key(id, leg), expiry.minus(SLACK_BLOCKS));
        self.step_leg(key, LegSide::Incoming, LegStatus::Asked, expiry);
    }

    /// When a hop of a cycle that begins now expires.
    pub(super) fn expiry_from_now(&self, transfer: &Transfer, hop: u8) -> Option<Height> {
        let blocks = self.timelocks()?.blocks(transfer.hop_count(), hop);
        self.rail.legs.height.map(|height| height.plus(blocks))
    }

    /// Asks our node to wait for the leg that pays us, then tells its payer that it does (L1).
    fn hold_leg(&mut self, id: TransferId, transfer: &Transfer, leg: &Leg, now: Now) {
        let key = Transfer::key(id, leg);
        let payer = transfer.hops.get(usize::from(leg.hop)).map(|hop| hop.payer);
        let (Some(hash), Some(payer)) = (transfer.hash, payer) else { return };
        let Some(expiry) = self.durable.expiries.get(&key).copied() else { return };
        if !self.asks(id, Ask::Hold, now) {
            return;
        }
        // The payee is not ready; its `HoldReady` drives this transfer again (L1).
        if let Some(payment_secret) = self.rail.legs.secrets.get(&key).cloned() {
            return self.send(payer, Message::HoldReady { key, payment_secret }, now);
        }
        let (channel, amount_msat) = (leg.channel, leg.amount_msat);
        self.request(HtlcRequest::Hold { key, channel, hash, amount_msat, expiry });
    }

    /// The payee of our outgoing leg waits for it.
    pub(super) fn on_hold_ready(
        &mut self,
        from: NodeId,
        key: LockKey,
        payment_secret: PaymentSecret,
    ) -> Result<(), Reject> {
        let unfitting = |what| Reject::unfitting("hold_ready", what);
        if self.over_lightning().is_none() {
            return Err(unfitting("this network settles on its ledger"));
        }
        let transfer = self.durable.transfers.get(&key.transfer);
        let transfer = transfer.ok_or(unfitting("unknown cycle"))?;
        let leg = transfer.outgoing.filter(|leg| leg.hop == key.hop);
        let leg = leg.ok_or(unfitting("this node does not pay that leg"))?;
        let payee = transfer.hops.get(usize::from(leg.hop)).map(|hop| hop.payee);
        if payee != Some(from) {
            return Err(Reject::malformed("hold_ready", "not from the leg's payee"));
        }
        if transfer.is_done() || leg.status != LegStatus::Waiting {
            return Err(Reject::Duplicate);
        }
        // It may be ahead of our own Go: then it waits for that.
        self.rail.legs.secrets.insert(key, payment_secret);
        self.due.insert(key.transfer);
        Ok(())
    }

    /// Has our node pay our outgoing leg (L3): written down first, and asked for at most once.
    pub(super) fn pay_leg(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        expiry: Height,
        now: Now,
    ) {
        let key = Transfer::key(id, leg);
        let Some(payment_secret) = self.rail.legs.secrets.get(&key).cloned() else { return };
        let (Some(hash), Some(channel)) = (transfer.hash, self.channel(leg.channel)) else {
            return self.give_up(id, Refusal::UnknownChannel);
        };
        if !channel.usable() {
            return self.give_up(id, Refusal::ChannelUnusable);
        }
        if self.free_for(leg.channel, transfer) < leg.amount_msat {
            return self.give_up(id, Refusal::Insufficient);
        }
        self.step_leg(key, LegSide::Outgoing, LegStatus::Locked, expiry);
        self.request(HtlcRequest::Pay {
            key,
            channel: leg.channel,
            peer: channel.peer,
            hash,
            amount_msat: leg.amount_msat,
            expiry,
            payment_secret,
        });
        // It is on its way: no need to ask how it stands before a pause.
        self.rail.legs.asked.insert((id, Ask::Watch), Sent::default().again(now));
    }

    /// Asks our node to claim the leg that pays us, until it is ours.
    pub(super) fn claim_leg(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        secret: Secret,
        now: Now,
    ) {
        let Some(leg) = transfer.incoming.filter(|_| self.asks(id, Ask::Claim, now)) else {
            return;
        };
        let request = HtlcRequest::Claim { key: Transfer::key(id, &leg), secret };
        if active(Mutant::ClaimBeforeFlush) {
            return self.outbox.push(Effect::Htlc { request, after: Position(0) });
        }
        self.request(request);
    }

    /// Asks our node to give the leg that pays us back, until it has.
    pub(super) fn give_leg_back(
        &mut self,
        id: TransferId,
        transfer: &Transfer,
        leg: &Leg,
        now: Now,
    ) {
        let Some(hash) = transfer.hash.filter(|_| self.asks(id, Ask::GiveBack, now)) else {
            return;
        };
        self.fail_back(Transfer::key(id, leg), hash, OutgoingRisk::of(transfer));
    }

    /// Asks how the leg we pay stands, again and again: a fact may have been lost.
    pub(super) fn watch_leg(&mut self, id: TransferId, transfer: &Transfer, leg: &Leg, now: Now) {
        let Some(hash) = transfer.hash.filter(|_| self.asks(id, Ask::Watch, now)) else { return };
        let key = Transfer::key(id, leg);
        if active(Mutant::PayAgain) {
            self.pay_again(key, leg, hash);
        }
        self.request(HtlcRequest::Watch { key, hash, side: LegSide::Outgoing });
    }

    /// A planted bug: the leg is handed over a second time.
    fn pay_again(&mut self, key: LockKey, leg: &Leg, hash: LockHash) {
        let (Some(channel), Some(expiry), Some(payment_secret)) = (
            self.channel(leg.channel),
            self.durable.expiries.get(&key).copied(),
            self.rail.legs.secrets.get(&key).cloned(),
        ) else {
            return;
        };
        let (peer, amount_msat, channel) = (channel.peer, leg.amount_msat, leg.channel);
        self.request(HtlcRequest::Pay {
            key,
            channel,
            peer,
            hash,
            amount_msat,
            expiry,
            payment_secret,
        });
    }

    /// One of our legs went on.
    fn step_leg(&mut self, key: LockKey, side: LegSide, status: LegStatus, expiry: Height) {
        self.record(Record::Leg { key, side, status, expiry });
        self.due.insert(key.transfer);
    }

    fn request(&mut self, request: HtlcRequest) {
        let after = self.outbox.position();
        self.outbox.push(Effect::Htlc { request, after });
    }

    /// Whether this is to be asked for now: at once, then after growing pauses. Sets the timer for
    /// the next time, or for the end of our patience if that is nearer.
    fn asks(&mut self, id: TransferId, what: Ask, now: Now) -> bool {
        let sent = self.rail.legs.asked.get(&(id, what)).copied().unwrap_or_default();
        let retry_ms = self.config.deadlines.retry_ms;
        let waits_ms = sent.wait_ms(retry_ms, now);
        let sent = if waits_ms.is_some() { sent } else { sent.again(now) };
        self.rail.legs.asked.insert((id, what), sent);
        let next_ms = waits_ms.unwrap_or_else(|| sent.pause_ms(retry_ms));
        let patience_ms = self.durable.transfers.get(&id).map_or(0, |t| self.patience_ms(t));
        let left_ms = patience_ms.saturating_sub(now.wall_ms);
        let next_ms = if left_ms > 0 { next_ms.min(left_ms) } else { next_ms };
        self.set_timer_in(Timer::Transfer(id), next_ms, now);
        waits_ms.is_none()
    }

    /// The network's timelocks, if it settles by legs and they are within their range.
    pub(super) fn timelocks(&self) -> Option<Timelocks> {
        let (timelocks, _) = self.over_lightning()?;
        Timelocks::new(timelocks.last_blocks, timelocks.gap_blocks)
    }
}
