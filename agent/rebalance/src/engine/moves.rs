//! The accounting log of settled circular payments: one line each, never pruned.
//!
//! A write error is only reported and stops nothing, as the payment has already settled.

use crate::engine::Outcome;
use crate::engine::journal::PaymentJournal;
use crate::search::graph::RoutingGraph;
use crate::search::session::PaymentAttempt;
use debal_types::{ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The read limit: over a million payments at about 220 bytes per line.
const MAX_BYTES: u64 = 256 << 20;
/// The log's file name, in the journal's directory.
const FILE: &str = "moves.jsonl";

/// The accounting record of a settled circular payment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The time of the payment, in Unix milliseconds.
    pub at_ms: u64,
    /// The short channel id of the source channel.
    pub from: String,
    /// The amount sent, including fees.
    pub out_msat: u64,
    /// The short channel id of the target channel.
    pub to: String,
    /// The amount received.
    pub in_msat: u64,
    /// The payment hash, in hex, if it was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
    /// Whether the agent made the payment on its own initiative. The fee of such a payment is
    /// already charged to the budget, through the amount that was reserved for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_automatic: bool,
}

/// Returns a node's directory under `state`, named after the first 16 hex digits of its key.
pub fn node_directory(state: &Path, node: &NodeKey) -> PathBuf {
    let short: String = node.to_string().chars().take(16).collect();
    state.join("rebalance").join(short)
}

/// Returns the record of a payment attempt, or `None` unless it settled.
pub fn of_attempt(graph: &RoutingGraph, attempt: &PaymentAttempt) -> Option<Move> {
    let Outcome::Paid(to) = attempt.outcome else { return None };
    let from = graph.arc(*attempt.arcs.first()?)?.id;
    let hash = attempt.hash.map(|hash| debal_liquidity::hex(&hash));
    Some(Move { hash, ..paid((from, to), attempt.sat, attempt.fee_msat) })
}

/// Creates the record of a payment between two channels, dated now.
pub fn paid((from, to): (u64, u64), sat: u64, fee_msat: u64) -> Move {
    let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let in_msat = sat.saturating_mul(1_000);
    Move {
        at_ms: u64::try_from(at).unwrap_or(u64::MAX),
        from: ChannelId(from).to_string(),
        out_msat: in_msat.saturating_add(fee_msat),
        to: ChannelId(to).to_string(),
        in_msat,
        hash: None,
        is_automatic: false,
    }
}

/// The hashes of the last day's settled payments in the journals under `state`, in hex.
pub fn paid_hashes(state: &Path) -> BTreeSet<String> {
    let listed = std::fs::read_dir(state.join("rebalance")).into_iter().flatten().flatten();
    listed.flat_map(|entry| PaymentJournal::snapshot(&entry.path()).paid_hashes()).collect()
}

/// Returns the automatic payments that are settled according to a node's journal, but are missing
/// from the accounting log.
pub fn unlogged(state: &Path, node: &NodeKey) -> Vec<Move> {
    let journal = PaymentJournal::snapshot(&node_directory(state, node));
    let mut paid: Vec<Move> = journal.paid_moves().filter(|paid| paid.is_automatic).collect();
    if !paid.is_empty() {
        let logged: BTreeSet<_> = read(state, &[]).into_iter().map(|logged| logged.hash).collect();
        paid.retain(|paid| !logged.contains(&paid.hash));
    }
    paid
}

/// Appends a record to the log in `directory`.
///
/// # Errors
/// The directory or the log cannot be written.
pub fn write(directory: &Path, record: &Move) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let mut file = OpenOptions::new().create(true).append(true).open(directory.join(FILE))?;
    file.write_all(format!("{}\n", serde_json::to_string(record)?).as_bytes())
}

/// Reads the logged payments of `nodes`, given as directory names, or of all nodes if `nodes` is
/// empty. Returns them oldest first, and skips unreadable files and lines.
pub fn read(state: &Path, nodes: &[String]) -> Vec<Move> {
    let listed = std::fs::read_dir(state.join("rebalance")).into_iter().flatten().flatten();
    let is_wanted = |name: &str| nodes.is_empty() || nodes.iter().any(|node| node == name);
    let directories = listed.filter(|entry| is_wanted(&entry.file_name().to_string_lossy()));

    let mut moves: Vec<Move> = directories
        .flat_map(|entry| {
            let mut text = String::new();
            let file = File::open(entry.path().join(FILE)).ok();
            let read = file.and_then(|file| file.take(MAX_BYTES).read_to_string(&mut text).ok());
            let lines = text.lines().filter(|_| read.is_some());
            lines.filter_map(|line| serde_json::from_str(line).ok()).collect::<Vec<Move>>()
        })
        .collect();
    moves.sort_by_key(|record| record.at_ms);
    moves
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payments_are_recorded_per_node() {
        let state = tempfile::tempdir().unwrap();
        let record = paid((1 << 40, 2 << 40), 500, 70);
        assert_eq!((record.out_msat, record.in_msat), (500_070, 500_000));
        write(&node_directory(state.path(), &NodeKey([2; 33])), &record).unwrap();
        write(
            &node_directory(state.path(), &NodeKey([3; 33])),
            &Move { at_ms: 1, ..record.clone() },
        )
        .unwrap();
        let damaged = node_directory(state.path(), &NodeKey([3; 33])).join(FILE);
        OpenOptions::new().append(true).open(damaged).unwrap().write_all(b"{\"at").unwrap();
        assert_eq!(read(state.path(), &[]).len(), 2);
        assert_eq!(read(state.path(), &["02".repeat(8)]), [record]);
        assert_eq!(read(&state.path().join("none"), &[]), []);
    }
}
