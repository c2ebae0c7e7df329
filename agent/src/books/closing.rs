//! Reconciles a period's books: shows how its opening funds became its closing funds.
//!
//! A reading is a query of the node's balances. The last one gives today's funds. The funds at any
//! earlier time follow from the records and the unexplained changes since, so every period can be
//! reconciled. "The net" is the period's net income.

use super::totals::{Statement, sum};
use super::{Books, DAY_MS, REBATE_LABEL, Result, account_name, seconds};
use crate::clock;
use crate::store::history::{MoveKind, MoveRow};
use crate::store::reader::{ON_CHAIN, net_msat, signed};
use debal_fees_manager::history::books::{Entry, EntryKind, Tables, Transfer, TransferKind};
use debal_liquidity::status::todo::UnexplainedLoss;
use debal_liquidity::thousands;
use serde::Serialize;
use std::ops::Range;

/// A loss is reported only after this time, which is the third reading after it was found, because
/// a late record may still explain it.
const LOSS_GRACE_MS: u64 = 25 * 60_000;
/// The time for which a loss is reported.
const LOSS_LISTED_MS: u64 = 30 * DAY_MS;

/// The changes of the funds that are not part of the net income, in msat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flows {
    came_in: i64,
    went_out: i64,
    rounding: i64,
    /// The rebates that we owe for cycles, less those owed to us. The net counts a cycle at its
    /// agreed price, but until the rebate is paid, the funds have changed only by its routing fees.
    cycles: i64,
    /// The cost of DEBAL's rebalances in the net, less the fees that the node lists for them.
    unlisted_rebalances: i64,
}

const fn add(total: &mut i64, msat: i64) {
    *total = total.saturating_add(msat);
}

fn sent_msat(entry: &Entry) -> i64 {
    signed(entry.amount_msat).saturating_add(entry.fee_msat)
}

impl Flows {
    pub(super) fn add_move(&mut self, row: &MoveRow) {
        let cost_msat = net_msat(row).saturating_neg();
        match row.kind {
            MoveKind::Cycle => add(&mut self.cycles, cost_msat),
            MoveKind::Rebalance => add(&mut self.unlisted_rebalances, cost_msat),
            MoveKind::Forward => {}
        }
    }

    /// Adds a payment that the node lists. If DEBAL has its own record of that payment, which the
    /// net income uses instead, `own` is that record's kind.
    pub(super) fn add_entry(&mut self, entry: &Entry, own: Option<MoveKind>) {
        let change_msat = entry.fee_msat.saturating_neg();
        match (entry.kind, own) {
            (_, Some(MoveKind::Cycle)) => add(&mut self.cycles, change_msat),
            (_, Some(_)) => add(&mut self.unlisted_rebalances, change_msat),
            (EntryKind::Received, None) => add(&mut self.came_in, signed(entry.amount_msat)),
            (EntryKind::Sent, None) => add(&mut self.went_out, sent_msat(entry)),
            _ => {}
        }
    }

    pub(super) const fn add_transfer(&mut self, transfer: &Transfer) {
        let msat = transfer.change_msat;
        match transfer.kind {
            TransferKind::Internal | TransferKind::Htlc | TransferKind::Dust => {}
            TransferKind::Rounding => add(&mut self.rounding, msat),
            TransferKind::Cycle => add(&mut self.cycles, msat),
            _ if msat > 0 => add(&mut self.came_in, msat),
            _ => add(&mut self.went_out, msat.saturating_neg()),
        }
    }

    /// Takes a rebate out of the payments, and sets it against the cycles that it pays for.
    fn move_rebate(&mut self, rebate: &Entry) {
        if rebate.kind == EntryKind::Received {
            add(&mut self.came_in, signed(rebate.amount_msat).saturating_neg());
            add(&mut self.cycles, signed(rebate.amount_msat));
        } else if rebate.kind == EntryKind::Sent {
            add(&mut self.went_out, sent_msat(rebate).saturating_neg());
            add(&mut self.cycles, sent_msat(rebate).saturating_neg());
        }
    }
}

/// A change of the funds that no record explains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    /// The channel, or [`ON_CHAIN`] for the wallet.
    pub(crate) channel: String,
    /// The two readings between which it arose.
    pub(crate) since_unix_ms: u64,
    pub(crate) until_unix_ms: u64,
    /// Negative for a loss.
    pub(crate) amount_msat: i64,
}

/// The reconciliation of a period, as far as readings cover it. The amounts from the opening funds
/// on add up to the closing funds, with `went_out_msat` subtracted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Closing {
    pub(crate) since_unix_ms: u64,
    /// The last reading, or the end of the period if that is earlier.
    pub(crate) checked_unix_ms: u64,
    pub(crate) opening_msat: i64,
    /// Received payments, deposits and pushes.
    pub(crate) came_in_msat: i64,
    /// Sent payments with their fees, withdrawals and pushes, without the cost of swaps.
    pub(crate) went_out_msat: i64,
    pub(crate) net_msat: i64,
    /// The rebates that we owe, less those owed to us. The net has them already.
    pub(crate) unpaid_rebates_msat: i64,
    /// The cost of DEBAL's rebalances whose payments the node's records lack in this period.
    pub(crate) unlisted_rebalances_msat: i64,
    pub(crate) rounding_msat: i64,
    pub(crate) unexplained_msat: i64,
    pub(crate) closing_msat: i64,
    pub(crate) findings: Vec<Finding>,
    /// The channels whose closes are pending now. Their funds are compared once they are resolved.
    pub(crate) pending_closes: Vec<String>,
    /// Whether a newly baked macaroon would allow a closer check.
    pub(crate) lacks_permissions: bool,
}

/// An amount in sat, with decimals only if it has any.
fn short_sat(msat: i64) -> String {
    let sign = if msat < 0 { "-" } else { "" };
    let whole = thousands(msat.unsigned_abs() / 1_000);
    match msat.unsigned_abs() % 1_000 {
        0 => format!("{sign}{whole}"),
        fraction => format!("{sign}{whole}.{fraction:03}"),
    }
}

/// The name of a closing channel in a sentence. It has no id if it was never seen open.
pub(crate) fn channel_in_words(channel: &str) -> &str {
    if channel == ON_CHAIN { "an earlier channel" } else { channel }
}

impl Finding {
    fn place(&self) -> &str {
        if self.channel == ON_CHAIN { "the wallet" } else { &self.channel }
    }

    pub(crate) fn sentence(&self) -> String {
        let [since, until] = [self.since_unix_ms, self.until_unix_ms].map(clock::date_time);
        let sat = short_sat(self.amount_msat.saturating_abs());
        let verb = if self.amount_msat < 0 { "left" } else { "entered" };
        format!("Unexplained: {sat} sat {verb} {} between {since} and {until} UTC", self.place())
    }
}

impl Closing {
    fn change_msat(&self) -> i64 {
        sum([
            self.came_in_msat,
            self.went_out_msat.saturating_neg(),
            self.net_msat,
            self.unpaid_rebates_msat,
            self.unlisted_rebalances_msat,
            self.rounding_msat,
            self.unexplained_msat,
        ])
    }

    /// Whether the books match the node, or by how much they do not.
    pub(crate) fn verdict(&self) -> String {
        let sum_sat = |sign: i64| {
            let amounts = self.findings.iter().map(|finding| finding.amount_msat);
            let msat = amounts.filter(|msat| msat.signum() == sign).fold(0, i64::saturating_add);
            (msat != 0).then(|| short_sat(msat.saturating_abs()))
        };
        let difference = match (sum_sat(-1), sum_sat(1)) {
            (None, None) => return "The books match the node's funds".to_owned(),
            (Some(lost), None) => format!("{lost} sat are missing"),
            (None, Some(gained)) => format!("it has {gained} sat more"),
            (Some(lost), Some(gained)) => format!("{lost} sat are missing, and {gained} are extra"),
        };
        format!("The books do not match the node: {difference}")
    }
}

impl Books {
    /// Reconciles the part of a period that follows the first reading; `None` if there is no such
    /// part. `statement` must be that of the whole period.
    pub(crate) fn closing(
        &self,
        period: &Range<u64>,
        statement: &Statement,
    ) -> Result<Option<Closing>> {
        let Some(tables) = self.reader.tables() else { return Ok(None) };
        let Some(check) = tables.check()? else { return Ok(None) };
        let checked = period.start.max(check.since_s.saturating_mul(1_000))..period.end;
        if checked.is_empty() {
            return Ok(None);
        }

        let mut closing = if checked == *period {
            self.changes_of(tables, period, statement)?
        } else {
            self.changes_of(tables, &checked, &self.statement(&checked)?)?
        };
        closing.checked_unix_ms = check.until_s.saturating_mul(1_000).min(period.end - 1);
        closing.lacks_permissions = check.lacks_permissions;

        // Start from today's funds, and undo the changes since the period's end. An account's
        // offset is its balance minus the sum of its records.
        let accounts = tables.accounts()?;
        let offsets = accounts.values().map(|account| account.offset_msat);
        let amounts = offsets.chain(tables.totals_msat()?.into_values());
        closing.closing_msat = amounts.fold(self.reader.unstored_fees_msat(), i64::saturating_add);
        if period.end < u64::MAX {
            let later = period.end..u64::MAX;
            let later_msat =
                self.changes_of(tables, &later, &self.statement(&later)?)?.change_msat();
            closing.closing_msat = closing.closing_msat.saturating_sub(later_msat);
        }
        closing.opening_msat = closing.closing_msat.saturating_sub(closing.change_msat());

        let pending = accounts.iter().filter(|(_, account)| account.is_closing);
        let pending = pending.filter(|_| period.end > check.until_s.saturating_mul(1_000));
        let names =
            pending.map(|(channel, _)| channel_in_words(&account_name(*channel)).to_owned());
        closing.pending_closes = names.collect();
        Ok(Some(closing))
    }

    /// The unexplained changes that were found in a period, oldest first.
    pub(crate) fn findings(&self, period: &Range<u64>) -> Result<Vec<Finding>> {
        let stored = self.reader.tables().map(Tables::unexplained).transpose()?;
        let findings = stored.into_iter().flatten().map(|found| Finding {
            channel: account_name(self.reader.channel_ids().current(found.channel)),
            since_unix_ms: found.since_s.saturating_mul(1_000),
            until_unix_ms: found.at_s.saturating_mul(1_000),
            amount_msat: found.amount_msat,
        });
        Ok(findings.filter(|finding| period.contains(&finding.until_unix_ms)).collect())
    }

    /// The losses of at least a sat that were found lately, and that no late record has explained.
    pub(crate) fn lasting_loss(&self) -> Result<Option<UnexplainedLoss>> {
        let check = self.reader.tables().map(Tables::check).transpose()?.flatten();
        let checked_ms = check.map_or(0, |check| check.until_s.saturating_mul(1_000));
        let period =
            checked_ms.saturating_sub(LOSS_LISTED_MS)..checked_ms.saturating_sub(LOSS_GRACE_MS);

        let mut losses = self.findings(&period)?;
        losses.retain(|finding| finding.amount_msat <= -1_000);
        let amounts_msat = losses.iter().map(|loss| loss.amount_msat.unsigned_abs());
        Ok(losses.last().map(|newest| UnexplainedLoss {
            amount_msat: amounts_msat.fold(0, u64::saturating_add),
            found_unix_ms: newest.until_unix_ms,
            newest: newest.sentence(),
        }))
    }

    /// The changes of the funds in a period, as a [`Closing`] without its opening and closing
    /// funds.
    fn changes_of(
        &self,
        tables: Tables<'_>,
        period: &Range<u64>,
        statement: &Statement,
    ) -> Result<Closing> {
        let mut flows = statement.flows;
        for rebate in tables.labelled_entries(REBATE_LABEL, seconds(period))? {
            flows.move_rebate(&rebate);
        }

        let findings = self.findings(period)?;
        let unexplained = findings.iter().map(|finding| finding.amount_msat);
        Ok(Closing {
            since_unix_ms: period.start,
            came_in_msat: flows.came_in,
            // A swap's cost is the difference of two transfers, and is in the net income already.
            went_out_msat: flows.went_out.saturating_sub(statement.node.swaps_beyond_funding()),
            net_msat: statement.node.net(),
            unpaid_rebates_msat: flows.cycles,
            unlisted_rebalances_msat: flows.unlisted_rebalances,
            rounding_msat: flows.rounding,
            unexplained_msat: unexplained.fold(0, i64::saturating_add),
            findings,
            ..Closing::default()
        })
    }
}
