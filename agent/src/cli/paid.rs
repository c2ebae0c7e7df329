//! What moved between two channels of a node: out of the agent's history, and out of what
//! `debal rebalance` and `debal ring` keep beside it.
//!
//! A payment typed by hand must never be missing in the books of the node that paid it, and never
//! be in those of an agent that has no Lightning node.

use super::filter::Since;
use super::{Failure, books, client};
use crate::config::{AgentConfig, Sources};
use crate::init::CONFIG_NAME;
use crate::spending;
use debal_rebalance::run::usual_state;
use debal_store::history::{Direction, MoveKind, MoveRow, PaymentRow};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

/// Whether an agent stands beside a Lightning node.
fn beside_node(directory: &Path) -> bool {
    let environment = std::env::vars().collect();
    let file = Some(directory.join(CONFIG_NAME));
    let loaded = AgentConfig::load(Sources { file, environment, flags: Vec::new() });
    loaded.is_ok_and(|config| config.lightning.is_some())
}

fn typed(since: &Since) -> Vec<MoveRow> {
    let directory = client::directory_of(&since.target).ok();
    let has_node =
        |directory: &Path| beside_node(directory) || !spending::own_nodes(directory).is_empty();
    if since.state_dir.is_none() && !directory.as_deref().is_none_or(has_node) {
        return Vec::new();
    }
    spending::manual(directory.as_deref(), &since.state_dir.clone().unwrap_or_else(usual_state))
}

/// All moves of a span of time, the oldest first.
pub fn rows(since: &Since, span: Range<u64>) -> Result<Vec<MoveRow>, Failure> {
    let typed = typed(since).into_iter();
    let typed: Vec<MoveRow> = typed.filter(|row| span.contains(&row.done_ms)).collect();
    let mut rows = match books::read::<MoveRow>(&since.target, span) {
        Ok(rows) => rows,
        // Without an agent these are the whole books.
        Err(_) if !typed.is_empty() => Vec::new(),
        Err(failure) => return Err(failure),
    };
    rows.extend(typed);
    rows.sort_by_key(|row| row.done_ms);
    Ok(rows)
}

/// All payments of a span of time, the oldest first. The ledger's are kept as such; what a
/// Lightning node forwarded and paid to itself is kept as moves alone.
pub fn payments(since: &Since, span: Range<u64>) -> Result<Vec<PaymentRow>, Failure> {
    let moves = rows(since, span.clone())?;
    let history = client::directory_of(&since.target).map(|it| it.join(crate::history::FILE_NAME));
    let mut rows: Vec<PaymentRow> = match history {
        Ok(path) if path.exists() => books::read(&since.target, span)?,
        _ => Vec::new(),
    };
    let known: BTreeSet<String> = rows.iter().map(|row| row.payment_id.clone()).collect();
    let others = moves.into_iter().filter(|row| !known.contains(&row.transfer_id));
    rows.extend(others.filter_map(payment));
    rows.sort_by_key(|row| row.done_ms.unwrap_or(row.started_ms));
    Ok(rows)
}

fn payment(row: MoveRow) -> Option<PaymentRow> {
    let (direction, amount_msat) = match row.kind {
        MoveKind::Forward => (Direction::Forwarded, row.out_msat),
        MoveKind::Rebalance => (Direction::Sent, row.in_msat),
        MoveKind::Cycle => return None,
    };
    Some(PaymentRow {
        payment_id: row.transfer_id,
        direction,
        amount_msat,
        fee_msat: row.in_msat.abs_diff(row.out_msat),
        hops: 0,
        outcome: "committed".to_owned(),
        reason: None,
        started_ms: row.done_ms,
        done_ms: Some(row.done_ms),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::Target;
    use debal_rebalance::moves;

    fn since(data: &Path, state: Option<&Path>) -> Since {
        let target = Target { data_dir: Some(data.to_owned()), ..Target::default() };
        Since { days: 30, csv: true, state_dir: state.map(Path::to_owned), target }
    }

    #[test]
    fn what_was_typed_is_in_the_books_of_its_node() {
        let (data, state) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let place = moves::place(state.path(), &[2; 33]);
        moves::write(&place, &moves::paid((1 << 40, 2 << 40), 500, 70)).unwrap();
        let rows = rows(&since(data.path(), Some(state.path())), 0..u64::MAX).unwrap();
        assert_eq!(
            (rows.len(), rows[0].out_msat, rows[0].channel_in.as_str()),
            (1, 500_070, "2x0x0")
        );
        // The agent's own payments say which node is its own.
        std::fs::create_dir_all(data.path().join("rebalance").join("03".repeat(8))).unwrap();
        assert!(super::rows(&since(data.path(), Some(state.path())), 0..u64::MAX).is_err());
    }
}
