//! Replays a member's journal from release 0.1.9, to recover its rebalances, fees and balances.
//!
//! No record is validated, because that release did so before it wrote them. A member ran either on
//! a Lightning node or on the embedded *ledger*, which simulated channels without real funds.

use super::ReadError;
use super::records::{
    Change, End, Fee, Hop, Id, Kind, Lock, LockKey, Record, Route, Snapshot, Stage, State,
};
use crate::store::history::{MoveKind, MoveRow};
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// A member's state at the end of its journal.
#[derive(Default)]
pub(super) struct Member {
    identity: Id,
    /// The channels of the embedded ledger. A member on a Lightning node has none.
    channels: BTreeMap<ChannelId, Channel>,
    /// The cycles and circular payments that have not ended.
    planned: BTreeMap<Id, Rebalance>,
    started_cycles: BTreeSet<Id>,
    /// The rebalances that have settled.
    pub(super) moves: Vec<MoveRow>,
    pub(super) fees: Vec<Fee>,
}

/// A channel of the embedded ledger. Its locks are the amounts in flight, like HTLCs.
#[derive(Default)]
struct Channel {
    ends: [Id; 2],
    balances_msat: [u64; 2],
    locks: BTreeMap<LockKey, Lock>,
    proposed: Vec<Change>,
}

/// The end of a channel that receives a locked amount.
#[derive(Clone, Copy)]
enum Recipient {
    Payer,
    Payee,
}

/// The member's two hops of a circular route.
struct Rebalance {
    kind: MoveKind,
    incoming: Hop,
    outgoing: Hop,
}

impl Member {
    pub(super) fn read(directory: &Path, identity: Id) -> Result<Self, ReadError> {
        let mut member = Self { identity, ..Self::default() };
        for record in crate::journal::read_records(directory)? {
            if let Some(record) = Record::decode(&record)? {
                member.apply(record);
            }
        }
        Ok(member)
    }

    /// The number of cycles that may have an HTLC on the Lightning node. The ledger held no funds,
    /// so its open amounts only stay listed as locked.
    pub(super) fn open_cycles(&self) -> usize {
        if self.channels.is_empty() { self.started_cycles.len() } else { 0 }
    }

    /// A sentence with the final balances of each ledger channel.
    pub(super) fn ledger_balances(&self) -> impl Iterator<Item = String> {
        self.channels.iter().map(|(id, channel)| {
            let own_side = usize::from(channel.ends[1] == self.identity);
            let local_msat = channel.balances_msat[own_side];
            let remote_msat = channel.balances_msat[1 - own_side];
            let locks = channel.locks.values();
            let locked_msat = locks.map(|lock| lock.amount_msat).fold(0, u64::saturating_add);

            format!(
                "Ledger channel {id} with {} ended with {local_msat} msat local, {remote_msat} msat \
                 remote and {locked_msat} msat locked",
                channel.ends[1 - own_side]
            )
        })
    }

    fn channel(&mut self, id: ChannelId) -> &mut Channel {
        self.channels.entry(id).or_default()
    }

    fn apply(&mut self, record: Record) {
        match record {
            Record::ChannelOpened(opened) => {
                let channel = self.channel(opened.opening.terms.channel);
                channel.ends = opened.opening.terms.ends;
                channel.set_state(opened.state);
            }
            Record::Proposed(proposal) => {
                self.channel(proposal.channel).proposed = proposal.changes
            }
            Record::Countersigned(id) => {
                let channel = self.channel(id);
                let changes = std::mem::take(&mut channel.proposed);
                channel.apply(changes);
            }
            Record::Completed(update) => self.channel(update.channel).apply(update.changes),
            Record::Adopted(adopted) => self.channel(adopted.channel).set_state(adopted.state),
            Record::ChannelClosed(id) => drop(self.channels.remove(&id)),
            Record::CycleReserved(route) => self.plan(&route, MoveKind::Cycle),
            Record::PaymentStarted(route) => self.plan(&route, MoveKind::Rebalance),
            Record::CycleStarted(id) => drop(self.started_cycles.insert(id)),
            Record::CycleLapsed(id) => drop(self.started_cycles.remove(&id)),
            Record::Closed(closed) => {
                let fee = self.close(closed.transfer, &closed.end);
                self.fees.extend(fee);
            }
            Record::Snapshot(snapshot) => self.restore(snapshot),
        }
    }

    /// Notes a route, if it leaves this member and returns to it.
    fn plan(&mut self, route: &Route, kind: MoveKind) {
        let incoming = route.hops.iter().find(|hop| hop.payee == self.identity);
        let outgoing = route.hops.iter().find(|hop| hop.payer == self.identity);
        let is_own = route.hops.first().is_some_and(|hop| hop.payer == self.identity);

        if let Some((&incoming, &outgoing)) = incoming.zip(outgoing)
            && (kind == MoveKind::Cycle || is_own)
        {
            self.planned.insert(route.transfer, Rebalance { kind, incoming, outgoing });
        }
    }

    /// Ends a transfer, and returns its fee if it was a rebalance that settled.
    fn close(&mut self, id: Id, end: &End) -> Option<Fee> {
        self.started_cycles.remove(&id);
        let Rebalance { kind, incoming, outgoing } =
            self.planned.remove(&id).filter(|_| end.is_committed())?;

        self.moves.push(MoveRow {
            transfer_id: id.to_string(),
            kind,
            channel_in: incoming.channel.to_string(),
            in_msat: incoming.amount_msat,
            channel_out: outgoing.channel.to_string(),
            out_msat: outgoing.amount_msat,
            done_ms: end.at_ms,
        });
        Some(Fee {
            at_ms: end.at_ms,
            msat: outgoing.amount_msat.saturating_sub(incoming.amount_msat),
        })
    }

    fn restore(&mut self, snapshot: Snapshot) {
        for stored in snapshot.channels {
            let channel = self.channel(stored.terms.channel);
            channel.ends = stored.terms.ends;
            channel.set_state(stored.state);
            channel.proposed = stored.proposal.map(|proposal| proposal.changes).unwrap_or_default();
        }

        for transfer in snapshot.transfers {
            let is_cycle = matches!(transfer.kind, Kind::Cycle { .. });
            let kind = if is_cycle { MoveKind::Cycle } else { MoveKind::Rebalance };
            self.plan(&Route { transfer: transfer.id, hops: transfer.hops }, kind);

            match transfer.stage {
                Stage::Live if is_cycle => drop(self.started_cycles.insert(transfer.id)),
                // The fee is dropped here, because `snapshot.fees` already includes it.
                Stage::Done(end) => drop(self.close(transfer.id, &end)),
                Stage::Live | Stage::Reserved { .. } => {}
            }
        }

        self.fees = snapshot.fees;
    }
}

impl Channel {
    fn set_state(&mut self, state: State) {
        self.balances_msat = state.balances_msat;
        self.locks = state.locks.into_iter().map(|lock| (lock.key, lock)).collect();
    }

    fn apply(&mut self, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::Add { lock, .. } => {
                    let balance_msat = &mut self.balances_msat[usize::from(lock.payer != 0)];
                    *balance_msat = balance_msat.saturating_sub(lock.amount_msat);
                    self.locks.insert(lock.key, lock);
                }
                Change::Settle { key, .. } => self.unlock(key, Recipient::Payee),
                Change::Release { key } | Change::Refuse { key, .. } => {
                    self.unlock(key, Recipient::Payer);
                }
            }
        }
    }

    /// Credits a locked amount to its payee, or returns it to its payer.
    fn unlock(&mut self, key: LockKey, recipient: Recipient) {
        let Some(lock) = self.locks.remove(&key) else { return };
        let payer_side = usize::from(lock.payer != 0);
        let side = match recipient {
            Recipient::Payer => payer_side,
            Recipient::Payee => 1 - payer_side,
        };
        let balance_msat = &mut self.balances_msat[side];
        *balance_msat = balance_msat.saturating_add(lock.amount_msat);
    }
}
