//! Reads a node's payments, from the agent's history and from the logs of `debal rebalance` and
//! `debal ring`.
//!
//! A payment of those two commands is called manual. It always appears in the books of the node
//! that paid it, and never in those of an agent without a Lightning node.

use super::args::Target;
use super::filter::{Rows, Since};
use super::{Failure, client};
use crate::config::{AgentConfig, Sources};
use crate::init::CONFIG_NAME;
use crate::store::history::{HistoryRow, MoveRow};
use crate::store::reader::{HistoryReader, ReadError};
use crate::store::{DataDir, manual};
use debal_rebalance::search::names::{Named, Names};
use debal_rebalance::search::run::default_state_directory;
use debal_types::{ChannelId, NodeKey};
use debal_web::ControlRequest;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// Whether the configuration in `directory` names a Lightning node.
fn has_configured_node(directory: &Path) -> bool {
    let sources = Sources::with_environment(Some(directory.join(CONFIG_NAME)));
    AgentConfig::load(sources).is_ok_and(|config| config.node.is_some())
}

/// The manual payments that belong in the books of `target`.
fn manual_payments(target: &Target, state_dir: Option<&Path>) -> Vec<MoveRow> {
    let directory = client::directory_of(target).ok();
    let has_node = |directory: &Path| {
        has_configured_node(directory) || !manual::own_nodes(directory).is_empty()
    };
    if state_dir.is_none() && !directory.as_deref().is_none_or(has_node) {
        return Vec::new();
    }
    manual::payments(
        directory.as_deref(),
        &state_dir.map_or_else(default_state_directory, Path::to_owned),
    )
}

/// Opens the books that the options select.
pub fn records(since: &Since) -> Result<HistoryReader, Failure> {
    open(&since.target, since.state_dir.as_deref())
}

/// Opens the agent's books, and adds the manual payments in a state directory.
pub(super) fn open(target: &Target, state_dir: Option<&Path>) -> Result<HistoryReader, Failure> {
    let manual = manual_payments(target, state_dir);
    let opened =
        client::directory_of(target).and_then(|directory| Ok(HistoryReader::open(&directory)?));
    let has_history = |path: PathBuf| DataDir::new(path).history().exists();
    match opened {
        Ok(records) => Ok(records.with_manual(manual)),
        // Without an agent, the manual payments are the only records.
        Err(_) if !manual.is_empty() && !client::directory_of(target).is_ok_and(has_history) => {
            Ok(HistoryReader::default().with_manual(manual))
        }
        Err(failure) => Err(failure),
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        Self::failed(error)
    }
}

/// Resolves a channel argument. An id or a channel point selects one channel, and a peer's key or
/// alias selects all channels with that peer.
pub fn channels(
    records: &HistoryReader,
    target: &Target,
    word: &str,
) -> Result<Vec<ChannelId>, Failure> {
    let known = records.peers().into_values().filter_map(|row| {
        Some((row.channel.parse::<ChannelId>().ok()?, row.peer.parse::<NodeKey>().ok()?, row.alias))
    });
    let known: Vec<(ChannelId, NodeKey, String)> = known.collect();
    let aliases: Vec<_> = known.iter().map(|(_, key, alias)| (*key, alias.clone())).collect();
    let ids: Vec<u64> = known.iter().map(|(id, ..)| id.0).collect();
    let keys = known.iter().map(|(_, key, _)| *key).collect();

    match (Names::new(&aliases, &[]).find(word, &keys, &ids), word.parse()) {
        (Ok(Named::Channel(id)), _) | (Err(_), Ok(ChannelId(id))) => {
            Ok(vec![records.current_id(ChannelId(id))])
        }
        (Ok(Named::Node(key)), _) => {
            Ok(known.iter().filter(|(_, peer, _)| *peer == key).map(|(id, ..)| *id).collect())
        }
        // The word may be a channel point. The books do not have those, so the agent is asked.
        (Err(unknown), Err(_)) => {
            let why = client::ask(target, &ControlRequest::Why { channel: word.to_owned() }).ok();
            let id = why.and_then(|why| why["channel"]["channel"].as_str()?.parse().ok());
            id.map(|id| vec![id]).ok_or_else(|| {
                Failure::usage(if known.is_empty() {
                    format!(
                        "no peer has the alias {word:?}; use a short channel id such as 800000x4x0"
                    )
                } else {
                    unknown.message
                })
            })
        }
    }
}

/// The newest rows of the agent's history that are `wanted`, oldest first.
pub(crate) fn history_rows<R: HistoryRow>(
    records: &HistoryReader,
    options: &Rows,
    wanted: impl Fn(&R) -> bool,
) -> Result<Vec<R>, Failure> {
    let mut rows = Vec::new();
    let mut visit = |row| {
        rows.extend(Some(row).filter(&wanted));
        if rows.len() < options.limit() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    };
    if let Some(history) = records.history() {
        history.visit(options.span(), &mut visit).map_err(ReadError::from)?;
    }
    rows.reverse();
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::reader::Selection;
    use debal_rebalance::engine::moves;

    fn since(data: &Path, state: Option<&Path>) -> Since {
        let target = Target { data_dir: Some(data.to_owned()), ..Target::default() };
        Since { days: 30, csv: true, json: false, state_dir: state.map(Path::to_owned), target }
    }

    #[test]
    fn a_manual_payment_is_in_the_books_of_its_node() {
        let data = tempfile::tempdir().unwrap();
        let state = tempfile::tempdir().unwrap();
        let place = moves::node_directory(state.path(), &NodeKey([2; 33]));
        moves::write(&place, &moves::paid((1 << 40, 2 << 40), 500, 70)).unwrap();
        let all = Selection { time_ms: 0..u64::MAX, limit: 9, ..Selection::default() };
        let since = since(data.path(), Some(state.path()));
        let rows = records(&since).unwrap().rebalances(&all, |_| true).unwrap();
        assert_eq!(
            (rows.len(), rows[0].out_msat, rows[0].channel_in.as_str()),
            (1, 500_070, "2x0x0")
        );
        // The agent's state directories now name another node as its own.
        std::fs::create_dir_all(data.path().join("rebalance").join("03".repeat(8))).unwrap();
        assert!(records(&since).is_err());
    }
}
