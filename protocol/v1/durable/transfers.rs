//! Records about transfers, and what a completed channel state means for them.
//!
//! A hop must end exactly once (I5); a party's decision is written once and never changes.

use super::{ApplyError, Durable, Receive, Spent};
use crate::channel::{Change, Lock, LockKey, State};
use crate::ids::{ChannelId, TransferId};
use crate::journal::Record;
use crate::limits::{ENDED_LOCKS_MAX, RECEIVES_MAX, TRANSFERS_MAX};
use crate::mutant::{Mutant, active};
use crate::plan::Route;
use crate::refusal::{Outcome, Refusal};
use crate::transfer::{Decision, Kind, Leg, LegStatus, Stage, Transfer};
use debal_crypto::{LockHash, Secret};
use std::collections::BTreeSet;

/// Done transfers are remembered this long, so that late repeats are recognised (T13). Not shorter
/// than the longest pause an operator can set between cycles over one pair of channels: what they
/// moved is read from here.
const REMEMBER_MS: u64 = 3_600_000;
/// Fees older than this leave the budgets, the longest of which is a day. Ended locks are
/// remembered as long past their deadline.
const DAY_MS: u64 = 86_400_000;

impl Durable {
    pub(super) fn apply_to_transfers(&mut self, record: &Record) -> Result<(), ApplyError> {
        match record {
            Record::ReceivePrepared { hash, secret, amount_msat, expires_ms } => {
                let receive = Receive {
                    secret: secret.clone(),
                    amount_msat: *amount_msat,
                    expires_ms: *expires_ms,
                    transfer: None,
                    cancelled: false,
                };
                self.receives.insert(*hash, receive);
                self.forget_receives();
                Ok(())
            }
            Record::ReceiveSettled { hash, secret } => {
                if let Some(receive) = self.receives.get_mut(hash) {
                    receive.secret = Some(secret.clone());
                }
                Ok(())
            }
            Record::ReceiveCancelled { hash } => {
                if let Some(receive) = self.receives.get_mut(hash) {
                    receive.cancelled = true;
                }
                Ok(())
            }
            Record::CycleReserved { cycle, plan, leader, epoch, expires_ms } => {
                let kind = Kind::Cycle { epoch: *epoch, leader: *leader };
                let stage = Stage::Reserved { expires_ms: *expires_ms };
                let transfer = Transfer::new(kind, &plan.hops, self.node, stage, *expires_ms)
                    .ok_or(ApplyError::Order("a reserved cycle must pass through this node"))?;
                self.insert(*cycle, transfer)
            }
            Record::CycleLapsed { cycle, at_ms } => {
                let transfer = self.transfer_mut(*cycle)?;
                if !matches!(transfer.stage, Stage::Reserved { .. }) {
                    return Err(ApplyError::Order("only a reserved cycle can expire"));
                }
                transfer.stage = Stage::Done { outcome: Outcome::RolledBack, at_ms: *at_ms };
                Ok(())
            }
            Record::CycleGo { cycle, hash, at_ms } => {
                let transfer = self.transfer_mut(*cycle)?;
                if !matches!(transfer.stage, Stage::Reserved { .. }) {
                    return Err(ApplyError::Order("only a reserved cycle can be started"));
                }
                transfer.stage = Stage::Live;
                transfer.hash = Some(*hash);
                transfer.began_ms = *at_ms;
                Ok(())
            }
            Record::PaymentStarted { transfer, route, hash, at_ms } => {
                let mut entry =
                    Transfer::new(Kind::Payment, &route.hops, self.node, Stage::Live, *at_ms)
                        .filter(Transfer::is_first)
                        .ok_or(ApplyError::Order("a payment must start at its first payer"))?;
                entry.hash = Some(*hash);
                if entry.is_recipient() {
                    self.bind_receive(*transfer, &entry);
                }
                self.insert(*transfer, entry)
            }
            other => self.apply_decision(other),
        }
    }

    fn apply_decision(&mut self, record: &Record) -> Result<(), ApplyError> {
        match record {
            Record::LockAsked { transfer } => {
                let leg = self.transfer_mut(*transfer)?.outgoing.as_mut();
                let leg = leg.filter(|leg| leg.status == LegStatus::Waiting);
                leg.ok_or(ApplyError::Order(
                    "the outgoing HTLC is missing or was already requested",
                ))?
                .status = LegStatus::Asked;
                Ok(())
            }
            Record::Committed { transfer, secret } => self.on_committed(*transfer, secret),
            Record::Aborted { transfer, reason } => self.on_aborted(*transfer, *reason),
            Record::Revealed { transfer, secret } => {
                let entry = self.transfer_mut(*transfer)?;
                if matches!(entry.decision, Decision::Abort(_)) {
                    return Err(ApplyError::Order(
                        "an aborted transfer cannot reveal its preimage",
                    ));
                }
                entry.secret = Some(secret.clone());
                entry.revealed = true;
                Ok(())
            }
            Record::Closed { transfer, outcome, at_ms } => {
                self.on_closed(*transfer, *outcome, *at_ms)
            }
            _ => Err(ApplyError::Order("unexpected record type")),
        }
    }

    fn on_committed(&mut self, id: TransferId, secret: &Secret) -> Result<(), ApplyError> {
        let entry = self.transfer_mut(id)?;
        // T13: whoever shows the secret again finds the decision made.
        if entry.decision != Decision::Open {
            return Err(ApplyError::Order("the transfer is already decided"));
        }
        if !entry.hash.is_some_and(|hash| hash.opens_with(secret)) {
            return Err(ApplyError::Order("a commit requires the preimage"));
        }
        entry.decision = Decision::Commit;
        entry.secret = Some(secret.clone());
        Ok(())
    }

    fn on_aborted(&mut self, id: TransferId, reason: Refusal) -> Result<(), ApplyError> {
        let entry = self.transfer_mut(id)?;
        let revealed = entry.revealed && !active(Mutant::AbortAfterReveal);
        if entry.decision != Decision::Open || revealed {
            return Err(ApplyError::Order(
                "the transfer is already decided, or its preimage is revealed",
            ));
        }
        entry.decision = Decision::Abort(reason);
        // A hop that was never locked never will be: the party refuses it from now on. Only a leg
        // that our Lightning node waits for has to be refused there first.
        if let Some(leg) = entry.incoming.as_mut().filter(|leg| leg.status == LegStatus::Waiting) {
            leg.status = LegStatus::Released;
        }
        let asked = |leg: &&mut Leg| matches!(leg.status, LegStatus::Waiting | LegStatus::Asked);
        if let Some(leg) = entry.outgoing.as_mut().filter(asked) {
            leg.status = LegStatus::Released;
        }
        Ok(())
    }

    fn on_closed(&mut self, id: TransferId, outcome: Outcome, at: u64) -> Result<(), ApplyError> {
        let entry = self.transfer_mut(id)?;
        if entry.is_done() || !entry.legs_ended() {
            return Err(ApplyError::Order(
                "the transfer is already closed, or has unresolved hops",
            ));
        }
        entry.stage = Stage::Done { outcome, at_ms: at };
        let fee_msat = entry.net_fee_msat();
        let own = entry.is_rebalancing();
        if own && outcome == Outcome::Committed && fee_msat > crate::amount::Msat::ZERO {
            self.spent.push(Spent { at_ms: at, fee_msat });
        }
        self.spent.retain(|spent| spent.at_ms >= at.saturating_sub(DAY_MS));
        self.expiries.retain(|key, _| key.transfer != id);
        self.forget(at);
        Ok(())
    }

    /// What one change of a newly completed state means for its transfer.
    pub(super) fn note_change(
        &mut self,
        channel: ChannelId,
        before: &State,
        change: &Change,
    ) -> Result<(), ApplyError> {
        match change {
            Change::Add { lock, route } => self.note_lock(channel, lock, route.as_ref()),
            Change::Settle { key, secret } => {
                if let Some(entry) = self.transfers.get_mut(&key.transfer) {
                    entry.secret.get_or_insert_with(|| secret.clone());
                }
                self.note_end(channel, before, *key, LegStatus::Settled)
            }
            Change::Release { key } | Change::Refuse { key, .. } => {
                self.note_end(channel, before, *key, LegStatus::Released)
            }
        }
    }

    fn note_lock(
        &mut self,
        channel: ChannelId,
        lock: &Lock,
        route: Option<&Route>,
    ) -> Result<(), ApplyError> {
        let id = lock.key.transfer;
        let side = self.channel_mut(channel)?.side;
        let incoming = lock.payer != side;
        if !self.transfers.contains_key(&id) {
            let node = self.node;
            let known = route
                .filter(|route| route.hops.len() == usize::from(lock.hops))
                .and_then(|route| Transfer::new(Kind::Payment, &route.hops, node, Stage::Live, 0));
            let leg = Leg {
                channel,
                hop: lock.key.hop,
                amount_msat: lock.amount_msat,
                deadline_ms: lock.deadline_ms,
                status: LegStatus::Waiting,
            };
            // The lock is in a signed state, so it needs a transfer even if only to be given back.
            let mut entry = known.unwrap_or_else(|| Transfer::orphan(leg, lock.hash, 0));
            entry.hash = Some(lock.hash);
            if entry.is_recipient() {
                self.bind_receive(id, &entry);
            }
            self.insert(id, entry)?;
        }
        let entry = self.transfer_mut(id)?;
        let other_hash = entry.hash.is_some_and(|hash| hash != lock.hash);
        let other_length = entry.kind != Kind::Orphan && entry.hop_count() != lock.hops;
        if entry.is_done() || other_hash || other_length {
            return Ok(()); // A stray: its payee gives it back.
        }
        let leg = if incoming { entry.incoming.as_mut() } else { entry.outgoing.as_mut() };
        let agreed = |leg: &&mut Leg| {
            leg.channel == channel
                && leg.hop == lock.key.hop
                && leg.amount_msat == lock.amount_msat
                && matches!(leg.status, LegStatus::Waiting | LegStatus::Asked)
        };
        let Some(leg) = leg.filter(agreed) else {
            return Ok(()); // Not the hop we agreed to, or given up before: a stray as well.
        };
        leg.status = LegStatus::Locked;
        leg.deadline_ms = lock.deadline_ms;
        if matches!(entry.stage, Stage::Reserved { .. }) {
            // The payer would not lock without a Go, so there was one; ours is late.
            entry.stage = Stage::Live;
            entry.hash = Some(lock.hash);
        }
        Ok(())
    }

    fn note_end(
        &mut self,
        channel: ChannelId,
        before: &State,
        key: LockKey,
        status: LegStatus,
    ) -> Result<(), ApplyError> {
        let deadline_ms = before.lock(key).map_or(u64::MAX, |lock| lock.deadline_ms);
        self.channel_mut(channel)?.ended.insert(key, deadline_ms);
        let Some(entry) = self.transfers.get_mut(&key.transfer) else {
            return Ok(());
        };
        for leg in [&mut entry.incoming, &mut entry.outgoing].into_iter().flatten() {
            if leg.channel == channel && leg.hop == key.hop && leg.status == LegStatus::Locked {
                leg.status = status;
            }
        }
        Ok(())
    }

    fn bind_receive(&mut self, id: TransferId, transfer: &Transfer) {
        let Some(receive) = transfer.hash.and_then(|hash| self.receives.get_mut(&hash)) else {
            return;
        };
        if receive.transfer.is_none() {
            receive.transfer = Some(id);
        }
    }

    fn insert(&mut self, id: TransferId, transfer: Transfer) -> Result<(), ApplyError> {
        if self.transfers.contains_key(&id) {
            return Err(ApplyError::Order("the transfer has already started"));
        }
        self.transfers.insert(id, transfer);
        Ok(())
    }

    /// Forgets what no honest repeat can refer to any more.
    fn forget(&mut self, now_ms: u64) {
        let horizon = now_ms.saturating_sub(REMEMBER_MS);
        self.transfers.retain(|_, transfer| match transfer.stage {
            Stage::Done { at_ms, .. } => at_ms >= horizon,
            _ => true,
        });
        if self.transfers.len() > TRANSFERS_MAX / 2 {
            self.forget_oldest();
        }
        for channel in self.channels.values_mut() {
            channel.ended.retain(|_, deadline_ms| deadline_ms.saturating_add(DAY_MS) >= now_ms);
        }
        self.forget_ended(now_ms);
    }

    /// Under load, before the day is over: of the locks whose deadlines have passed, those of the
    /// oldest. A whole part at once, as above.
    fn forget_ended(&mut self, now_ms: u64) {
        let ended = || self.channels.values().flat_map(|channel| channel.ended.values());
        if ended().count() <= ENDED_LOCKS_MAX {
            return;
        }
        let mut past: Vec<u64> = ended().copied().filter(|deadline| *deadline < now_ms).collect();
        past.sort_unstable();
        let Some(last) = past.get(past.len() / 4).copied() else { return };
        for channel in self.channels.values_mut() {
            channel.ended.retain(|_, deadline_ms| *deadline_ms > last);
        }
    }

    /// Under load, before the hour is over: payments first, for cool-downs and budgets look at
    /// cycles; the oldest first, for repeats are of what is new. A whole part at once, so that the
    /// next transfers find room without another search.
    fn forget_oldest(&mut self) {
        let done = self.transfers.iter().filter_map(|(id, transfer)| match transfer.stage {
            Stage::Done { at_ms, .. } => Some((transfer.is_rebalancing(), at_ms, *id)),
            _ => None,
        });
        let mut done: Vec<_> = done.collect();
        done.sort_unstable();
        for (_, _, id) in done.into_iter().take(TRANSFERS_MAX / 8) {
            self.transfers.remove(&id);
        }
    }

    fn forget_receives(&mut self) {
        if self.receives.len() > RECEIVES_MAX {
            let kept: Vec<LockHash> = self.receives_kept().collect();
            let kept: BTreeSet<LockHash> = kept.into_iter().collect();
            self.receives.retain(|hash, _| kept.contains(hash));
        }
    }

    /// Receives that are still needed: not cancelled, or paid by a transfer that is remembered.
    pub(crate) fn receives_kept(&self) -> impl Iterator<Item = LockHash> + '_ {
        let kept = self.receives.iter().filter(|(_, receive)| match receive.transfer {
            Some(id) => self.transfers.contains_key(&id),
            None => !receive.cancelled,
        });
        kept.map(|(hash, _)| *hash)
    }
}
