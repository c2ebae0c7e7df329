//! The payments of `debal rebalance` and `debal ring`, as rows of the history.
//!
//! The budget, `debal profit` and the dashboard all read them here, so that they agree.

use crate::store::history::{MoveKind, MoveRow};
use debal_rebalance::engine::moves::{self, Move};
use debal_types::NodeKey;
use std::path::Path;

/// The names of the state directories of all nodes that the agent in `directory` has managed.
pub(crate) fn own_nodes(directory: &Path) -> Vec<String> {
    let listed = std::fs::read_dir(directory.join("rebalance")).into_iter().flatten().flatten();
    listed.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Manual payments, oldest first: those logged in `state`, and those made through the agent in
/// `directory`. If that agent has a node, other nodes' payments are left out.
pub(crate) fn payments(directory: Option<&Path>, state: &Path) -> Vec<MoveRow> {
    logged(directory, state).into_iter().enumerate().map(row).collect()
}

/// The records from which [`payments`] makes its rows.
pub(crate) fn logged(directory: Option<&Path>, state: &Path) -> Vec<Move> {
    let nodes = directory.map(own_nodes).unwrap_or_default();
    let mut all = moves::read(state, &nodes);
    if let Some(directory) = directory.filter(|directory| !is_same_directory(directory, state)) {
        all.extend(moves::read(directory, &nodes));
        all.sort_by_key(|payment| payment.at_ms);
    }
    all
}

/// The name of a node's state directory: the first 16 digits of its public key.
pub(super) fn node_name(key: &str) -> String {
    key.chars().take(16).collect()
}

/// The manual payments of a node that has no agent, oldest first.
pub(crate) fn of_node(state: &Path, key: &str) -> Vec<MoveRow> {
    moves::read(state, &[node_name(key)]).into_iter().enumerate().map(row).collect()
}

/// Whether two paths lead to the same existing directory. The empty path is the working directory.
fn is_same_directory(one: &Path, other: &Path) -> bool {
    let resolve = |path: &Path| Path::new(".").join(path).canonicalize().ok();
    resolve(one).is_some_and(|one| Some(one) == resolve(other))
}

/// The size of a node's payment log in `state`, which changes with every payment.
pub(crate) fn log_bytes(state: &Path, node: &NodeKey) -> u64 {
    let log = moves::node_directory(state, node).join("moves.jsonl");
    std::fs::metadata(log).map_or(0, |metadata| metadata.len())
}

fn row((number, payment): (usize, Move)) -> MoveRow {
    let Move { at_ms, from, out_msat, to, in_msat, hash, .. } = payment;
    MoveRow {
        transfer_id: hash.unwrap_or_else(|| format!("typed-{at_ms}-{number}")),
        kind: MoveKind::Rebalance,
        channel_in: to,
        in_msat,
        channel_out: from,
        out_msat,
        done_ms: at_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_empty_path_is_the_working_directory() {
        assert!(is_same_directory(Path::new(""), Path::new(".")));
        assert!(!is_same_directory(Path::new(""), Path::new("missing")));
    }
}
