//! Finds the node and its books for `debal profit` and `debal advise`, and updates them.
//!
//! The books are the agent's if there is one for that node, and otherwise in the state directory.

use super::args::Target;
use super::show::thousands;
use super::{Failure, client, paid};
use crate::books::update::{NewForwards, Update, Updated};
use crate::books::{Books, Part};
use crate::clock;
use crate::config::{AgentConfig, NodeAccess, Sources};
use crate::node::{Identity, NodeClient, RecordError, Records};
use crate::store::reader::{HistoryReader, Selection};
use crate::store::{CONFIG_NAME, DataDir, manual};
use clap::{Args, FromArgMatches};
use debal_access::Access;
use debal_fees_history::FeeHistory;
use debal_rebalance::run::usual_state;
use debal_store::history::MoveKind;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// The options that locate a node and its books.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    pub(super) target: &'a Target,
    pub(super) access: &'a Access,
    pub(super) state_dir: Option<&'a Path>,
}

/// A node that has answered.
pub(super) struct Connection {
    pub(super) node: NodeClient,
    pub(super) records: Records,
    pub(super) identity: Identity,
}

/// Books, as recent as the node allows.
pub(super) struct NodeBooks {
    pub(super) books: Books,
    pub(super) updated: Updated,
}

pub(super) fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::failed(error.to_string()))?.block_on(work)
}

pub(super) fn no_node() -> Failure {
    Failure::failed(
        "specify the node with --lnddir or --cln-rpc, or the agent's data directory with --data-dir",
    )
}

/// Replaces the line of progress on a terminal. An empty text removes it.
pub(super) fn progress(text: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r{text:<60}\r");
    }
}

fn named_node(access: &Access) -> Option<NodeAccess> {
    if let Some(socket) = access.cln_socket() {
        return Some(NodeAccess::Cln { socket });
    }
    let mut place = access.names_lnd().then(|| access.lnd())?;
    if let (None, Some(directory)) = (&place.macaroon, &place.directory) {
        // It allows all that is read here, and nothing else.
        let file =
            directory.join("data/chain/bitcoin").join(&place.network).join("readonly.macaroon");
        place.macaroon = std::fs::File::open(&file).is_ok().then_some(file);
    }
    Some(NodeAccess::Lnd(place))
}

impl Location<'_> {
    /// The agent's configuration file, which need not exist.
    pub(super) fn config_sources(self) -> Sources {
        let beside_books = || Some(client::directory_of(self.target).ok()?.join(CONFIG_NAME));
        let file =
            self.target.config.clone().or_else(|| beside_books().filter(|file| file.exists()));
        Sources { file, environment: std::env::vars().collect(), flags: Vec::new() }
    }

    /// The options that the command line has set, rather than `LND_*` variables.
    fn flags(self) -> Access {
        let matches = Access::augment_args(clap::Command::new("")).try_get_matches_from([""]);
        let inherited = matches.and_then(|matches| Access::from_arg_matches(&matches));
        let inherited = inherited.unwrap_or_default();
        let mut flags = self.access.clone();
        flags.lnddir.take_if(|value| Some(&*value) == inherited.lnddir.as_ref());
        flags.grpc.take_if(|value| Some(&*value) == inherited.grpc.as_ref());
        flags.rest.take_if(|value| Some(&*value) == inherited.rest.as_ref());
        flags.macaroon_path.take_if(|value| Some(&*value) == inherited.macaroon_path.as_ref());
        flags
    }

    fn flags_name_node(self) -> bool {
        named_node(&self.flags()).is_some()
    }

    /// The node of the flags, or else the agent's, or else that of the environment.
    fn node(self) -> Result<NodeClient, RecordError> {
        if self.flags_name_node() || client::directory_of(self.target).is_err() {
            return named_node(self.access).map(NodeClient::new).ok_or(RecordError::Unsupported);
        }
        let config = AgentConfig::load(self.config_sources())?;
        // The swaps of version 1 have their on-chain fees in the agent's own records.
        let lightning = config.lightning.as_ref().filter(|_| !config.is_version_1());
        let mut access = lightning.ok_or(RecordError::Unsupported)?.node.clone();
        if let (NodeAccess::Lnd(place), Some(file)) = (&mut access, self.flags().lnd().macaroon) {
            place.macaroon = Some(file);
        }
        Ok(NodeClient::new(access))
    }

    pub(super) async fn connect(self) -> Result<Connection, RecordError> {
        let node = self.node()?;
        let records = node.records()?;
        let identity = records.identity().await?;
        Ok(Connection { node, records, identity })
    }

    fn state_dir(self) -> PathBuf {
        self.state_dir.map_or_else(usual_state, Path::to_owned)
    }

    /// The stored books, if the node does not answer. Its `error` is the result without them.
    pub(super) fn stored(self, error: &RecordError) -> Result<NodeBooks, Failure> {
        let reader = match (paid::open(self.target, self.state_dir), error) {
            (Ok(reader), _) if !self.flags_name_node() => reader,
            (Err(_), RecordError::Unsupported) if client::directory_of(self.target).is_err() => {
                return Err(no_node());
            }
            (Err(failure), RecordError::Unsupported) => return Err(failure),
            _ => return Err(Failure::failed(error.to_string())),
        };
        Ok(NodeBooks { books: Books::new(reader)?, updated: nothing_read(error) })
    }

    /// Reads the node's new records.
    pub(super) async fn update(self, connection: &Connection) -> Result<NodeBooks, Failure> {
        let Connection { node, records, identity } = connection;
        let agents = client::directory_of(self.target).ok().map(DataDir::new).filter(|directory| {
            directory.history().exists()
                && directory.fee_history_owner().as_ref() == Some(&identity.key)
        });
        let own = DataDir::of_node(&self.state_dir(), &identity.key);
        let new_forwards = match &agents {
            Some(directory) if may_forward_cycles(directory)? => {
                if client::runs(self.target)? {
                    NewForwards::Skip
                } else {
                    NewForwards::Return
                }
            }
            Some(_) => NewForwards::Store,
            None => {
                std::fs::create_dir_all(own.path()).map_err(|error| {
                    let path = own.path().display();
                    Failure::failed(format!("{path}: {error}; choose another with --state-dir"))
                })?;
                NewForwards::Store
            }
        };
        let show = |list: &str, count| progress(&format!("Reading {list}: {}", thousands(count)));
        let result = match FeeHistory::open(&agents.as_ref().unwrap_or(&own).fee_history()) {
            Ok(history) => {
                let now_s = clock::unix_ms() / 1_000;
                let update = Update { node, records, identity, history, now_s, progress: &show };
                update.run(new_forwards).await
            }
            Err(error) => Err(error.into()),
        };
        progress("");
        let (reader, updated) = match (result, agents) {
            (Err(error), None) => return Err(Failure::failed(error.to_string())),
            (Ok(updated), None) => {
                let manual = manual::of_node(&self.state_dir(), &identity.key);
                (HistoryReader::without_agent(own.path())?.with_manual(manual), updated)
            }
            (result, Some(_)) => {
                let updated = result.unwrap_or_else(|error| nothing_read(&error));
                (paid::open(self.target, self.state_dir)?, updated)
            }
        };
        Ok(NodeBooks { books: Books::new(reader.with_unstored(&updated.unstored)?)?, updated })
    }
}

/// A former member's last cycles can still be newer than its newest stored forward.
fn may_forward_cycles(directory: &DataDir) -> Result<bool, Failure> {
    let any = Selection { time_ms: 0..u64::MAX, limit: 1, ..Selection::default() };
    let reader = HistoryReader::open(directory.path())?;
    let cycles = reader.rebalances(&any, |row| row.kind == MoveKind::Cycle)?;
    Ok(directory.group_state().exists() || !cycles.is_empty())
}

fn nothing_read(error: &dyn std::fmt::Display) -> Updated {
    let failures = Part::ALL.map(|part| (part, error.to_string()));
    Updated { failures: failures.into(), ..Updated::default() }
}
