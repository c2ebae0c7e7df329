//! Compares each account's records with its balance on the node, and keeps any difference that they
//! do not explain as a *finding*.
//!
//! An account is the wallet or a channel, and its *offset* is its balance minus the sum of its
//! records. lnd rounds balances, so only a range of possible offsets is known, which each reading
//! of the balances narrows. A reading outside that range is a finding.

use super::close::{Explanation, Resolution};
use super::{Balance, Observation, Result};
use debal_fees::ids::IdMap;
use debal_fees_manager::history::books::{
    Account, ChannelRow, Check, Entry, EntryKind, Reading, Tables, Transfer, TransferKind,
    Unexplained,
};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The possible offsets of an account whose opening funds have not been compared yet.
const UNKNOWN_OFFSETS: RangeInclusive<i64> = i64::MIN..=i64::MAX;
/// The possible offsets of a channel that opened after the first reading. lnd rounds its push down.
const NEW_CHANNEL_OFFSETS: RangeInclusive<i64> = 0..=999;
/// The uncertainty of a finding's amount, because the balances before and after it are rounded.
const FINDING_ERROR_MSAT: u64 = 2_000;

pub(super) struct Reconciler<'a> {
    tables: Tables<'a>,
    channels: BTreeMap<u64, ChannelRow>,
    /// The sum of each account's records.
    totals_msat: BTreeMap<u64, i64>,
    reading: Reading,
    /// The channel of this reading's last finding.
    last_found: Option<u64>,
    has_changes: bool,
}

/// Returns `msat` if it is in `range`. Otherwise returns the lowest value in the range with the
/// same fraction of a sat, or the range's end if there is none.
fn fit(msat: i64, range: &RangeInclusive<i64>) -> i64 {
    if range.contains(&msat) {
        return msat;
    }
    let fraction_msat = msat.saturating_sub(*range.start()).rem_euclid(1_000);
    range.start().saturating_add(fraction_msat).min(*range.end())
}

/// Adds up the accounts of two ids of one channel.
fn join(one: &Account, other: &Account) -> Account {
    let ones = &one.possible_msat;
    let others = &other.possible_msat;
    let possible_msat = if [ones, others].contains(&&UNKNOWN_OFFSETS) {
        UNKNOWN_OFFSETS
    } else {
        ones.start().saturating_add(*others.start())..=ones.end().saturating_add(*others.end())
    };
    Account {
        offset_msat: one.offset_msat.saturating_add(other.offset_msat),
        possible_msat,
        checked_s: one.checked_s.min(other.checked_s),
        is_closing: one.is_closing || other.is_closing,
    }
}

impl<'a> Reconciler<'a> {
    pub(super) fn load(
        tables: Tables<'a>,
        ids: &IdMap,
        totals_msat: BTreeMap<u64, i64>,
        check: Check,
    ) -> Result<Self> {
        let mut accounts = BTreeMap::<u64, Account>::new();
        for (channel, account) in tables.accounts()? {
            let entry = accounts.entry(ids.current(channel));
            entry.and_modify(|known| *known = join(known, &account)).or_insert(account);
        }
        let mut unexplained = tables.unexplained()?;
        for finding in &mut unexplained {
            finding.channel = ids.current(finding.channel);
        }

        let reading =
            Reading { check, accounts, unexplained, entries: Vec::new(), transfers: Vec::new() };
        Ok(Self {
            tables,
            channels: tables.channels()?,
            totals_msat,
            reading,
            last_found: None,
            has_changes: false,
        })
    }

    /// Checks every account against its observation. An account without one is empty if the node
    /// `lists_all_channels`, and otherwise cannot be compared.
    pub(super) fn observe_all(
        &mut self,
        mut observations: BTreeMap<u64, Observation>,
        lists_all_channels: bool,
    ) -> Result {
        let unlisted = if lists_all_channels {
            Observation::Open(Balance::exact(0))
        } else {
            Observation::InTransit { estimate_msat: Some(0) }
        };
        for channel in self.totals_msat.keys().chain(self.reading.accounts.keys()) {
            observations.entry(*channel).or_insert_with(|| unlisted.clone());
        }

        let since_s = self.tables.check()?.map(|previous| previous.until_s);
        for (channel, observation) in observations {
            let stored = self.reading.accounts.remove(&channel);
            let earlier = stored.as_ref().map(|old| (old.offset_msat, old.possible_msat.clone()));
            let mut account = stored.unwrap_or_else(|| self.open(channel, &observation, since_s));

            account.is_closing = matches!(observation, Observation::Closing { .. });
            match observation {
                Observation::Open(balance) => self.compare(channel, &mut account, &balance),
                Observation::Resolved(resolution) => {
                    self.explain_close(channel, &account, &resolution)?;
                    self.compare(channel, &mut account, &Balance::exact(0));
                }
                Observation::InTransit { .. } | Observation::Closing { .. } => {}
            }

            self.has_changes |=
                earlier != Some((account.offset_msat, account.possible_msat.clone()));
            self.reading.accounts.insert(channel, account);
        }
        Ok(())
    }

    fn total_msat(&self, channel: u64) -> i64 {
        self.totals_msat.get(&channel).copied().unwrap_or(0)
    }

    /// A new account. `since_s` is the time of the previous reading.
    fn open(&self, channel: u64, observation: &Observation, since_s: Option<u64>) -> Account {
        if let Some(checked_s) = since_s {
            return Account {
                offset_msat: 0,
                possible_msat: NEW_CHANNEL_OFFSETS,
                checked_s,
                is_closing: false,
            };
        }

        let offset_msat = match observation {
            Observation::InTransit { estimate_msat: Some(estimate_msat) }
            | Observation::Closing { estimate_msat } => {
                estimate_msat.saturating_sub(self.total_msat(channel))
            }
            _ => 0,
        };
        let checked_s = self.reading.check.until_s;
        Account { offset_msat, possible_msat: UNKNOWN_OFFSETS, checked_s, is_closing: false }
    }

    /// Narrows an account's possible offsets by a balance, or adds a finding if none of them fits.
    fn compare(&mut self, channel: u64, account: &mut Account, balance: &Balance) {
        let total_msat = self.total_msat(channel);
        let min_offset_msat = balance.funds_msat.start().saturating_sub(total_msat);
        let max_offset_msat = balance.funds_msat.end().saturating_sub(total_msat);
        let listed = min_offset_msat..=max_offset_msat;
        // The node records a payment before it takes the HTLC out of the channel, so the records
        // may be ahead of the balance by the pending HTLCs.
        let allowed = min_offset_msat.saturating_sub(balance.outgoing_msat)
            ..=max_offset_msat.saturating_add(balance.incoming_msat);

        let known = &account.possible_msat;
        let overlap = *known.start().max(allowed.start())..=*known.end().min(allowed.end());
        if *known == UNKNOWN_OFFSETS || balance.has_assets {
            account.offset_msat = fit(0, &listed);
            account.possible_msat = allowed;
        } else if overlap.is_empty() {
            let offset_msat = fit(account.offset_msat, &listed);
            self.add_finding(Unexplained {
                channel,
                since_s: account.checked_s,
                at_s: self.reading.check.until_s,
                amount_msat: offset_msat.saturating_sub(account.offset_msat),
            });
            account.offset_msat = offset_msat;
            account.possible_msat = allowed;
        } else {
            // The balance agrees with the earlier readings, and only makes the offset more exact.
            if !overlap.contains(&account.offset_msat) {
                let offset_msat = fit(account.offset_msat, &listed);
                account.offset_msat = offset_msat.clamp(*overlap.start(), *overlap.end());
            }
            account.possible_msat = overlap;
        }
        account.checked_s = self.reading.check.until_s;
    }

    /// Adds a finding, or withdraws the earlier ones that it cancels out. Those may be in another
    /// channel with the same peer, because a peer can return a payment on any of its channels.
    fn add_finding(&mut self, new: Unexplained) {
        let peer = |channel| self.channels.get(&channel).map(|row| &row.peer);
        let is_related = |channel| {
            channel == new.channel
                || (peer(channel).is_some() && peer(channel) == peer(new.channel))
        };
        let is_zero = |sum_msat: i64| {
            sum_msat.unsigned_abs() < FINDING_ERROR_MSAT.min(new.amount_msat.unsigned_abs())
        };

        let findings = &mut self.reading.unexplained;
        let related: Vec<usize> = (0..findings.len())
            .rev()
            .filter(|index| is_related(findings[*index].channel))
            .collect();

        // Going back from the newest, the new finding may cancel a single earlier finding, or the
        // sum of all that were passed so far.
        let mut sum_msat = new.amount_msat;
        for (position, index) in related.iter().enumerate() {
            let amount_msat = findings[*index].amount_msat;
            sum_msat = sum_msat.saturating_add(amount_msat);
            if is_zero(new.amount_msat.saturating_add(amount_msat)) {
                findings.remove(*index);
                return;
            }
            if is_zero(sum_msat) {
                related[..=position].iter().for_each(|index| _ = findings.remove(*index));
                return;
            }
        }
        findings.push(new);
        self.last_found = Some(new.channel);
    }

    /// Books what a close has cost beyond its known fees, if its evidence explains the remainder.
    fn explain_close(&mut self, channel: u64, account: &Account, close: &Resolution) -> Result {
        // Without opening funds, only a channel whose records are complete can be explained.
        let has_opening = account.possible_msat != UNKNOWN_OFFSETS;
        let offset_msat = if has_opening { account.offset_msat } else { 0 };
        let left_msat = self.total_msat(channel).saturating_add(offset_msat);
        if left_msat == 0 || close.txid.is_empty() {
            return Ok(());
        }

        let reference = format!("{}:close", close.txid);
        let earlier = self.tables.transfers_of(&reference)?;
        let earlier_msat =
            earlier.iter().map(|transfer| transfer.change_msat).fold(0, i64::saturating_add);
        let mut fees = self.tables.entries_of(&close.txid)?.into_iter();
        let unknown_fee = fees.find(|entry| entry.kind == EntryKind::UnknownClosing);

        let change_msat = earlier_msat.saturating_sub(left_msat);
        let Some(found) = close.explain(change_msat, unknown_fee.is_some()) else { return Ok(()) };
        let Explanation { htlcs_msat, dust_msat, rounding_msat, fee_msat } = found;
        // Without opening funds, dust or rounding could also be missing records, so the close must
        // be explained by HTLCs or a fee.
        if !has_opening && (dust_msat != 0 || (htlcs_msat == 0 && fee_msat.is_none())) {
            return Ok(());
        }

        let at_s = earlier.first().map_or_else(|| self.closing_time_s(channel), |first| first.at_s);
        let parts = [
            (TransferKind::Htlc, htlcs_msat),
            (TransferKind::Dust, dust_msat),
            (TransferKind::Rounding, rounding_msat),
        ];
        // The rounding is stored even if it is 0, so that it replaces an earlier explanation.
        let parts =
            parts.into_iter().filter(|(kind, msat)| *msat != 0 || *kind == TransferKind::Rounding);
        for (kind, msat) in parts {
            self.reading.transfers.push(Transfer::change(
                reference.clone(),
                kind,
                at_s,
                channel,
                msat,
            ));
        }
        if let Some((entry, fee_msat)) = unknown_fee.zip(fee_msat) {
            self.reading.entries.push(Entry { kind: EntryKind::Closing, fee_msat, ..entry });
        }
        self.totals_msat.insert(channel, offset_msat.saturating_neg());
        Ok(())
    }

    /// The time at which the explanation of a close is booked: that of this reading. A close that
    /// the first reading finds resolved is booked earlier, before the opening funds.
    fn closing_time_s(&self, channel: u64) -> u64 {
        let Check { readings, until_s, .. } = self.reading.check;
        let closed_s = self.channels.get(&channel).and_then(|row| row.closed_s);
        if readings > 1 { until_s } else { closed_s.unwrap_or(0).min(until_s.saturating_sub(1)) }
    }

    /// Whether this reading has found, withdrawn or learned anything.
    pub(super) const fn has_changes(&self) -> bool {
        self.has_changes
    }

    pub(super) fn has_new_findings(&self) -> bool {
        let last = self.reading.unexplained.last();
        last.is_some_and(|last| Some(last.channel) == self.last_found)
    }

    /// Corrects the last finding by a fraction of a sat, so that the open channels add up to lnd's
    /// exact `total_msat`. Only the fractions are compared, because that total excludes the
    /// commitment fees, which are whole sat.
    pub(super) fn refine(&mut self, open: &BTreeMap<u64, Balance>, total_msat: i64) {
        let funds_msat = open.keys().map(|channel| {
            let offset_msat =
                self.reading.accounts.get(channel).map_or(0, |account| account.offset_msat);
            self.total_msat(*channel).saturating_add(offset_msat)
        });
        let missing_msat = funds_msat.fold(total_msat, i64::saturating_sub).rem_euclid(1_000);

        let Reading { unexplained, accounts, .. } = &mut self.reading;
        if let Some(finding) =
            unexplained.last_mut().filter(|last| open.contains_key(&last.channel))
            && let Some(account) = accounts.get_mut(&finding.channel)
        {
            let offset_msat =
                fit(account.offset_msat.saturating_add(missing_msat), &account.possible_msat);
            let correction_msat = offset_msat.saturating_sub(account.offset_msat);
            finding.amount_msat = finding.amount_msat.saturating_add(correction_msat);
            account.offset_msat = offset_msat;
        }
    }

    pub(super) fn finish(self) -> Reading {
        self.reading
    }
}
