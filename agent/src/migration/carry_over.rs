//! Copies what the migration has read from a version 1 member's journals (fees, rebalances, swaps
//! and channel balances) to the history and the budget. Every step can safely be repeated.

use super::ReadError;
use super::replay::Member;
use super::swaps::Swap;
use crate::store::DataDir;
use crate::store::history::History;
use crate::store::history::{EventRow, MoveRow};
use debal_liquidity::{Method, Outcome, Spending};
use debal_types::DAY_MS;
use serde_json::json;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

pub(super) fn write(
    directory: &DataDir,
    member: &Member,
    swaps: &[Swap],
    now_ms: u64,
) -> Result<(), ReadError> {
    directory.open_budget()?.update(|book| {
        book_fees(book, member, now_ms);
        close_swaps(book, swaps, now_ms / 1_000);
    })?;

    let mut history = directory.open_history()?;
    add_moves(&mut history, member, swaps, now_ms)?;
    add_events(&mut history, member, swaps, now_ms)
}

/// Adds the fees of cycles to the budget. Earlier releases read them from the journal at each
/// start.
fn book_fees(book: &mut Spending, member: &Member, now_ms: u64) {
    for (index, fee) in member.fees.iter().enumerate() {
        if fee.msat > 0 && fee.at_ms.saturating_add(DAY_MS) > now_ms {
            let reference = format!("migrated {} {index}", fee.at_ms);
            book.record_once(&reference, fee.msat, fee.at_ms / 1_000);
        }
    }
}

/// Ends the budget's reservations and proposals for swaps. This release makes no swaps, so nothing
/// else would end them.
fn close_swaps(book: &mut Spending, swaps: &[Swap], now_s: u64) {
    let reservations: Vec<_> = book.reservations().collect();
    for reservation in reservations.iter().filter(|held| held.method == Method::Swap) {
        let reference = reservation.reference.as_deref().unwrap_or_default();
        let outcome = match swaps.iter().find(|swap| reference.ends_with(&swap.hash.to_string())) {
            Some(swap) if swap.has_bought() => Outcome::Moved { cost_msat: swap.cost_msat() },
            Some(swap) => Outcome::Failed { cost_msat: swap.cost_msat() },
            None => Outcome::Released,
        };
        book.finish(reservation.id, outcome, now_s);
    }

    let proposals = book.waiting().chain(book.approved());
    let of_swaps = proposals.filter(|proposal| proposal.quote.method == Method::Swap);
    for id in of_swaps.map(|proposal| proposal.id.clone()).collect::<Vec<_>>() {
        book.withdraw(&id);
    }
}

/// Adds the rebalances that ended just before a crash, and so never reached the history.
fn add_moves(
    history: &mut History,
    member: &Member,
    swaps: &[Swap],
    now_ms: u64,
) -> Result<(), ReadError> {
    let mut known = BTreeSet::new();
    history.visit_rebalances(0..u64::MAX, &mut |row| {
        known.insert(row.transfer_id);
        ControlFlow::Continue(())
    })?;

    let of_swaps = swaps.iter().filter_map(|swap| swap.row(now_ms));
    let mut rows: Vec<MoveRow> = member.moves.iter().cloned().chain(of_swaps).collect();
    rows.retain(|row| !known.contains(&row.transfer_id));
    Ok(history.insert_all(&rows)?)
}

/// Adds an event for each swap, and for each channel of version 1's embedded ledger, which stood in
/// for a Lightning node. `debal events` then lists them.
fn add_events(
    history: &mut History,
    member: &Member,
    swaps: &[Swap],
    now_ms: u64,
) -> Result<(), ReadError> {
    let event = |kind: &str, text: String| EventRow {
        at_ms: now_ms,
        kind: kind.to_owned(),
        detail: json!({ "text": text }),
    };
    let balances = member.ledger_balances().map(|text| event("ledger_channel", text));
    let summaries = swaps.iter().filter_map(Swap::summary).map(|text| event("swap", text));
    let mut rows: Vec<EventRow> = balances.chain(summaries).collect();

    history.visit(0..u64::MAX, &mut |known: EventRow| {
        rows.retain(|row| row.kind != known.kind || row.detail != known.detail);
        ControlFlow::Continue(())
    })?;
    Ok(history.insert_all(&rows)?)
}
