//! Selects the rows of `debal payments`.
//!
//! The history stores payment rows only for the *ledger*, DEBAL's own payment system from before it
//! ran on Lightning nodes. For a Lightning node, the rows are converted from the forwards,
//! rebalances and payments in the books. The node's own payments are not part of its routing, so
//! they are listed only if the command selects their direction.

use super::filter::Rows;
use super::{Failure, paid};
use crate::books::Books;
use crate::store::history::{Direction, MoveKind, MoveRow, PaymentRow};
use crate::store::reader::{ReadError, Selection};
use debal_fees_manager::history::books::{Entry, EntryKind, Forwards, Record};
use std::collections::{BTreeSet, VecDeque};
use std::ops::ControlFlow;

/// The outcome of a payment that succeeded.
const COMMITTED: &str = "committed";

type Visit<'a> = dyn FnMut(PaymentRow) -> ControlFlow<()> + 'a;

pub(super) struct Payments<'a> {
    pub(super) books: &'a Books,
    pub(super) options: &'a Rows,
    pub(super) direction: Option<Direction>,
    pub(super) only_failed: bool,
    pub(super) min_msat: u64,
}

fn settled_row(
    id: String,
    direction: Direction,
    amount_msat: u64,
    fee_msat: u64,
    at_ms: u64,
) -> PaymentRow {
    PaymentRow {
        payment_id: id,
        direction,
        amount_msat,
        fee_msat,
        hops: 0,
        outcome: COMMITTED.to_owned(),
        reason: None,
        started_ms: at_ms,
        done_ms: Some(at_ms),
    }
}

fn row_from_move(row: MoveRow) -> PaymentRow {
    let (direction, amount_msat) = match row.kind {
        MoveKind::Forward => (Direction::Forwarded, row.out_msat),
        MoveKind::Rebalance | MoveKind::Cycle => (Direction::Sent, row.in_msat),
    };
    settled_row(
        row.transfer_id,
        direction,
        amount_msat,
        row.in_msat.abs_diff(row.out_msat),
        row.done_ms,
    )
}

fn row_from_entry(entry: Entry) -> PaymentRow {
    let Entry { reference, kind, at_s, amount_msat, fee_msat, .. } = entry;
    let direction = if kind == EntryKind::Received { Direction::Received } else { Direction::Sent };
    let done_ms = at_s.saturating_mul(1_000);
    settled_row(reference, direction, amount_msat, fee_msat.unsigned_abs(), done_ms)
}

fn at_ms(row: &PaymentRow) -> u64 {
    row.done_ms.unwrap_or(row.started_ms)
}

impl Payments<'_> {
    fn is_wanted(&self, direction: Direction, outcome: &str) -> bool {
        self.direction.is_none_or(|wanted| wanted == direction)
            && (!self.only_failed || outcome != COMMITTED)
    }

    fn selection(&self, limit: usize) -> Selection {
        let time_ms = self.options.span();
        Selection { time_ms, channels: Vec::new(), min_msat: self.min_msat, limit }
    }

    /// The newest rows, oldest first.
    pub(super) fn newest(&self) -> Result<Vec<PaymentRow>, Failure> {
        let limit = self.options.limit();
        let (mut rows, ledger_ids) = self.ledger_and_rebalances()?;
        if self.is_wanted(Direction::Forwarded, COMMITTED) {
            let forwards = self.books.reader().forwards(&self.selection(limit))?.into_iter();
            let not_in_ledger = forwards.filter(|row| !ledger_ids.contains(&row.transfer_id));
            rows.extend(not_in_ledger.map(row_from_move));
        }

        // Only the newest `limit` of the own payments are kept in memory.
        let mut own = VecDeque::new();
        self.visit_own_payments(&mut |row| {
            own.push_back(row);
            own.drain(..own.len().saturating_sub(limit));
            ControlFlow::Continue(())
        })?;
        rows.extend(own);

        rows.sort_by_key(at_ms);
        self.options.newest(rows)
    }

    /// Passes all rows to `visit`, oldest first.
    pub(super) fn visit(&self, visit: &mut Visit<'_>) -> Result<(), Failure> {
        let (others, ledger_ids) = self.ledger_and_rebalances()?;
        let mut others = others.into_iter().peekable();

        let mut flow = ControlFlow::Continue(());
        // Forwards and own payments are streamed. Before each of them, `merge` visits the loaded
        // rows that are not newer, and it skips a streamed row that the ledger has too.
        let mut merge = |row: PaymentRow| {
            let row_ms = at_ms(&row);
            let earlier = std::iter::from_fn(|| others.next_if(|other| at_ms(other) <= row_ms));
            let row = Some(row).filter(|row| !ledger_ids.contains(&row.payment_id));
            flow = earlier.chain(row).try_for_each(&mut *visit);
            flow
        };

        if self.is_wanted(Direction::Forwarded, COMMITTED) {
            let selection = self.selection(usize::MAX);
            self.books.reader().visit_forwards(&selection, &mut |row| merge(row_from_move(row)))?;
        } else {
            self.visit_own_payments(&mut merge)?;
        }
        if flow.is_continue() {
            let _ = others.try_for_each(visit);
        }
        Ok(())
    }

    /// Loads the ledger's payments and the rebalances, oldest first. They are few enough to keep in
    /// memory. Also returns the ids of the ledger's payments, so that none is listed twice.
    fn ledger_and_rebalances(&self) -> Result<(Vec<PaymentRow>, BTreeSet<String>), Failure> {
        let reader = self.books.reader();
        let mut rows = paid::history_rows(reader, self.options, |row: &PaymentRow| {
            self.is_wanted(row.direction, &row.outcome) && row.amount_msat >= self.min_msat
        })?;
        let ledger_ids: BTreeSet<String> = rows.iter().map(|row| row.payment_id.clone()).collect();

        if self.is_wanted(Direction::Sent, COMMITTED) {
            let is_new = |row: &MoveRow| {
                row.kind == MoveKind::Rebalance
                    && row.in_msat >= self.min_msat
                    && !ledger_ids.contains(&row.transfer_id)
            };
            let own = reader.rebalances(&self.selection(self.options.limit()), is_new)?;
            rows.extend(own.into_iter().map(row_from_move));
        }
        if self.direction == Some(Direction::Sent) && !self.only_failed {
            let mut others = self.books.other_entries(&self.options.span())?;
            others.retain(|it| it.kind == EntryKind::Rebalance && it.amount_msat >= self.min_msat);
            rows.extend(others.into_iter().map(row_from_entry));
        }
        rows.sort_by_key(at_ms);
        Ok((self.options.newest(rows)?, ledger_ids))
    }

    /// Passes the node's payments to or from other nodes to `visit`. Consecutive parts of a
    /// multi-part payment are added up into one row.
    fn visit_own_payments(&self, visit: &mut Visit<'_>) -> Result<(), Failure> {
        let kind = match self.direction.filter(|_| !self.only_failed) {
            Some(Direction::Sent) => EntryKind::Sent,
            Some(Direction::Received) => EntryKind::Received,
            _ => return Ok(()),
        };
        let Some(history) = self.books.reader().fee_history() else { return Ok(()) };

        let mut emit = |payment: Option<PaymentRow>| {
            payment
                .into_iter()
                .filter(|it| it.amount_msat >= self.min_msat)
                .try_for_each(&mut *visit)
        };

        let mut payment: Option<PaymentRow> = None;
        let mut add_part = |record| {
            let part = match record {
                Record::Entry { entry, .. } if entry.kind == kind => row_from_entry(entry),
                _ => return ControlFlow::Continue(()),
            };
            let Some(sum) = payment.as_mut().filter(|sum| sum.payment_id == part.payment_id) else {
                emit(payment.take())?;
                payment = Some(part);
                return ControlFlow::Continue(());
            };
            sum.amount_msat = sum.amount_msat.saturating_add(part.amount_msat);
            sum.fee_msat = sum.fee_msat.saturating_add(part.fee_msat);
            ControlFlow::Continue(())
        };

        Forwards(history)
            .visit_records(&self.options.span(), &mut add_part)
            .map_err(ReadError::from)?;
        let _ = emit(payment);
        Ok(())
    }
}
