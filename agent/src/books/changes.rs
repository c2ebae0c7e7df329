//! Lists every change of the node's funds, in order of time. The changes are streamed, so that a
//! long history needs no more memory.

use super::closing::Finding;
use super::{Books, DAY_MS, REBATE_LABEL, Result, account_name};
use crate::store::history::{MoveRow, is_hash};
use crate::store::reader::{net_msat, signed};
use debal_fees_manager::history::books::{
    Entry, EntryKind, Forwards, Record, Sales, SalesKey, Transfer, TransferKind,
};
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

/// The cause of a [`Change`]. Scripts rely on these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ChangeKind {
    Forward,
    /// The fees of a channel's forwards on a day of which only the sum is kept.
    ForwardsOfDay,
    Rebalance,
    Cycle,
    Rebate,
    PaymentSent,
    PaymentFee,
    PaymentReceived,
    Lease,
    Deposit,
    Withdrawal,
    Push,
    OpeningFee,
    ClosingFee,
    WalletFee,
    HtlcLost,
    HtlcWon,
    Dust,
    Rounding,
    Unexplained,
}

/// One change of the node's funds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) at_ms: u64,
    pub(crate) kind: ChangeKind,
    /// The channel that it is booked to.
    pub(crate) channel: String,
    /// The other channel of a forward, a rebalance or a cycle.
    pub(crate) other_channel: Option<String>,
    /// `None` for a fee that the node does not know.
    pub(crate) amount_msat: Option<i64>,
    /// The transaction or the payment hash.
    pub(crate) hash: Option<String>,
}

/// The transaction id or payment hash at the start of a record's reference, if it has one.
fn hash_of(reference: &str) -> Option<String> {
    reference.split(':').next().filter(|first| is_hash(first)).map(str::to_owned)
}

impl Change {
    const fn new(at_ms: u64, kind: ChangeKind, channel: String, amount_msat: i64) -> Self {
        Self {
            at_ms,
            kind,
            channel,
            other_channel: None,
            amount_msat: Some(amount_msat),
            hash: None,
        }
    }

    fn of_finding(finding: Finding) -> Self {
        let Finding { channel, until_unix_ms, amount_msat, .. } = finding;
        Self::new(until_unix_ms, ChangeKind::Unexplained, channel, amount_msat)
    }

    /// A forward that is not in the fee history.
    fn of_unstored(forward: &MoveRow) -> Self {
        let channel = forward.channel_out.clone();
        Self {
            other_channel: Some(forward.channel_in.clone()),
            ..Self::new(forward.done_ms, ChangeKind::Forward, channel, net_msat(forward))
        }
    }
}

impl Books {
    /// Passes the changes of a period to `visit`, oldest first. They add up to the total change of
    /// the node's funds.
    pub(crate) fn visit_changes(
        &self,
        period: &Range<u64>,
        visit: &mut dyn FnMut(Change) -> ControlFlow<()>,
    ) -> Result<()> {
        let Some(forwards) = self.reader.fee_history().map(Forwards) else { return Ok(()) };
        let unstored = self.reader.unstored_forwards().filter(|row| period.contains(&row.done_ms));
        let mut others: Vec<Change> = unstored.map(Change::of_unstored).collect();
        others.extend(self.findings(period)?.into_iter().map(Change::of_finding));
        others.extend(self.pruned_days(forwards, period)?);
        others.sort_by_key(|change| change.at_ms);

        // Merge those changes into the stream of stored records, by time.
        let mut others = others.into_iter().peekable();
        let mut flow = ControlFlow::Continue(());
        forwards.visit_records(period, &mut |record| {
            let at_ms = record.at_ms();
            let earlier = std::iter::from_fn(|| others.next_if(|other| other.at_ms < at_ms));
            let changes = self.changes_of_record(record).into_iter().flatten();
            flow = earlier.chain(changes).try_for_each(&mut *visit);
            flow
        })?;
        if flow.is_continue() {
            let _ = others.try_for_each(visit);
        }
        Ok(())
    }

    fn current_name(&self, channel: u64) -> String {
        account_name(self.reader.channel_ids().current(channel))
    }

    /// The changes in one record. A sent payment and a funding from another wallet each have a
    /// second one, for the fee.
    fn changes_of_record(&self, record: Record) -> [Option<Change>; 2] {
        let at_ms = record.at_ms();
        match record {
            Record::Forward(forward) => {
                let channel = self.current_name(forward.channel_out);
                let change = Change {
                    other_channel: Some(self.current_name(forward.channel_in)),
                    ..Change::new(at_ms, ChangeKind::Forward, channel, forward.fee_msat.max(0))
                };
                [Some(change), None]
            }
            Record::Entry { entry, label } => {
                self.changes_of_entry(&entry, label.as_deref() == Some(REBATE_LABEL))
            }
            Record::Transfer(transfer) => self.changes_of_transfer(&transfer),
        }
    }

    fn changes_of_entry(&self, entry: &Entry, is_rebate: bool) -> [Option<Change>; 2] {
        let change = |kind, amount_msat| Change {
            hash: hash_of(&entry.reference),
            ..Change::new(super::at_ms(entry), kind, self.current_name(entry.channel), amount_msat)
        };
        let payment = |kind, msat| change(if is_rebate { ChangeKind::Rebate } else { kind }, msat);
        let fee = |kind| change(kind, entry.fee_msat.saturating_neg());

        let first = match entry.kind {
            EntryKind::Received => payment(ChangeKind::PaymentReceived, signed(entry.amount_msat)),
            EntryKind::Sent => payment(ChangeKind::PaymentSent, -signed(entry.amount_msat)),
            EntryKind::Rebalance => Change {
                other_channel: Some(self.current_name(entry.source)),
                ..fee(ChangeKind::Rebalance)
            },
            EntryKind::Opening => fee(ChangeKind::OpeningFee),
            EntryKind::Closing => fee(ChangeKind::ClosingFee),
            EntryKind::UnknownClosing => {
                Change { amount_msat: None, ..fee(ChangeKind::ClosingFee) }
            }
            // Core Lightning lists the wallet's part of a funding with no fee.
            EntryKind::Wallet if entry.fee_msat == 0 => return [None, None],
            EntryKind::Wallet => fee(ChangeKind::WalletFee),
            EntryKind::Lease => fee(ChangeKind::Lease),
        };
        let has_fee = entry.kind == EntryKind::Sent && entry.fee_msat != 0;
        [Some(first), has_fee.then(|| fee(ChangeKind::PaymentFee))]
    }

    fn changes_of_transfer(&self, transfer: &Transfer) -> [Option<Change>; 2] {
        let msat = transfer.change_msat;
        let kind = match transfer.kind {
            TransferKind::Cycle if transfer.moved_msat != 0 => ChangeKind::Cycle,
            TransferKind::Internal | TransferKind::Cycle => return [None, None],
            _ if msat == 0 => return [None, None],
            TransferKind::Wallet | TransferKind::ForeignFunding if msat > 0 => ChangeKind::Deposit,
            TransferKind::Wallet | TransferKind::ForeignFunding | TransferKind::ForeignPayout => {
                ChangeKind::Withdrawal
            }
            TransferKind::Push => ChangeKind::Push,
            TransferKind::Htlc if msat > 0 => ChangeKind::HtlcWon,
            TransferKind::Htlc => ChangeKind::HtlcLost,
            TransferKind::Dust => ChangeKind::Dust,
            TransferKind::Rounding => ChangeKind::Rounding,
        };

        let at_ms = transfer.at_s.saturating_mul(1_000);
        let change = Change {
            other_channel: (kind == ChangeKind::Cycle).then(|| self.current_name(transfer.source)),
            hash: hash_of(&transfer.reference),
            ..Change::new(at_ms, kind, self.current_name(transfer.channel), msat)
        };
        let unknown_fee = (transfer.kind == TransferKind::ForeignFunding).then(|| Change {
            kind: ChangeKind::OpeningFee,
            amount_msat: None,
            ..change.clone()
        });
        [Some(change), unknown_fee]
    }

    /// The fees of the deleted forwards, for each whole day of a period and each channel.
    fn pruned_days(&self, forwards: Forwards<'_>, period: &Range<u64>) -> Result<Vec<Change>> {
        let Some(pruned_ms) = self.reader.pruned_before_ms()? else { return Ok(Vec::new()) };
        let first_day = period.start.div_ceil(DAY_MS).max(forwards.days()?.start);
        let end_day = (period.end / DAY_MS).min(pruned_ms / DAY_MS + 1);

        let mut changes = Vec::new();
        for day in first_day..end_day {
            let time_ms = day * DAY_MS..(day + 1) * DAY_MS;
            let mut fees_msat = BTreeMap::<u64, i64>::new();
            for (key, sales) in forwards.sums::<Sales>(&time_ms)? {
                if let SalesKey::Channel(channel) = key {
                    fees_msat.insert(channel, sales.fee_msat);
                }
            }

            // Subtract the forwards that are still stored, which are listed one by one.
            forwards.visit_records(&time_ms, &mut |record| {
                if let Record::Forward(kept) = record {
                    let fee_msat = fees_msat.entry(kept.channel_out).or_default();
                    *fee_msat = fee_msat.saturating_sub(kept.fee_msat.max(0));
                }
                ControlFlow::Continue(())
            })?;

            for (channel, msat) in fees_msat.into_iter().filter(|(_, msat)| *msat != 0) {
                let channel = self.current_name(channel);
                changes.push(Change::new(time_ms.start, ChangeKind::ForwardsOfDay, channel, msat));
            }
        }
        Ok(changes)
    }
}
