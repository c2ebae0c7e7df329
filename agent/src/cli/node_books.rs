//! Finds the node and its books for `debal profit` and `debal advise`, and updates them.
//!
//! The books are the stored copy of the node's forwards, payments and on-chain records. They are in
//! the agent's data directory if the node has an agent, and otherwise in the state directory.

use super::args::Target;
use super::named_node::VariableNode;
use super::show::thousands;
use super::{Failure, agent_node, client, locate, paid};
use crate::books::update::{NewForwards, Update, Updated, has_rebates};
use crate::books::{Books, Part};
use crate::clock;
use crate::config::{AgentConfig, NodeAccess, Sources};
use crate::node::{Identity, NodeClient, RecordError, Records};
use crate::store::history::MoveKind;
use crate::store::reader::{HistoryReader, Selection};
use crate::store::{DataDir, manual};
use debal_fees_manager::history::FeeHistory;
use debal_lightning::access::Access;
use debal_lightning::access::options::Options;
use debal_lightning::access::selection::{Inputs, Precedence, Source, select};
use debal_lightning::lnd::Prefer;
use debal_lightning::lnd::choice::choose;
use debal_rebalance::search::run::default_state_directory;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// The options that locate a node and its books.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    target: &'a Target,
    options: &'a Access,
    state_dir: Option<&'a Path>,
    /// Whether options or variables take precedence over an agent's node.
    is_node_named: bool,
}

/// A connection to a node that has reported its identity.
pub(super) struct Connection {
    pub(super) node: NodeClient,
    pub(super) records: Records,
    pub(super) identity: Identity,
}

/// The books, and the result of the attempt to update them from the node.
pub(super) struct NodeBooks {
    pub(super) books: Books,
    pub(super) updated: Updated,
}

pub(super) fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    crate::task::block_on(work).map_err(Failure::failed)?
}

pub(super) fn no_node() -> Failure {
    Failure::failed(format!(
        "specify the node with --lnddir or --cln-rpc, or the agent's data directory with \
         --data-dir{}",
        locate::forbidden_note().unwrap_or_default()
    ))
}

/// Replaces the line of progress on a terminal. An empty text removes it.
pub(super) fn progress(text: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r{text:<60}\r");
    }
}

/// The node that these inputs name without an agent.
async fn named_node(inputs: &Inputs) -> Result<NodeAccess, RecordError> {
    let selection = select(inputs, Precedence::REPORT, || None);
    if let Some(socket) = selection.access.cln_socket() {
        return Ok(NodeAccess::Cln { socket });
    }
    if !selection.access.names_lnd() {
        return Err(RecordError::Unsupported);
    }

    let chosen = choose(&selection.candidates).await;
    let chosen = chosen.map_err(|error| RecordError::Config(error.to_string()))?;
    Ok(NodeAccess::Lnd(chosen.lnd.clone()))
}

/// Whether the variables name another node than the agent's. These commands only read, so in doubt
/// the agent's books are used.
async fn variables_name_other_node(inputs: &Inputs, target: &Target) -> bool {
    match VariableNode::identify(inputs, target).await {
        VariableNode::Same => false,
        VariableNode::Unidentified(node) if node.is_likely_same => {
            eprint!("{}", debal_text::wrapped(&format!("Note: {node}. Using that agent"), 2));
            false
        }
        VariableNode::Other | VariableNode::Unidentified(_) => true,
    }
}

impl<'a> Location<'a> {
    pub(super) async fn resolve(
        target: &'a Target,
        Options(options): &'a Options,
        state_dir: Option<&'a Path>,
    ) -> Self {
        let agent = client::directory_of(target).ok().map(|_| agent_node::source_of(target));
        let inputs = Inputs::new(options.clone(), agent);
        let is_node_named = match inputs.ranking(Precedence::REPORT).as_slice() {
            [Source::Options, ..] => true,
            [Source::Variables, Source::InstalledAgent] => {
                variables_name_other_node(&inputs, target).await
            }
            _ => false,
        };

        Self { target, options, state_dir, is_node_named }
    }

    /// The configuration sources to use for `node`. If the command has named a node other than the
    /// installed agent's, that agent's file is left out.
    pub(super) fn config_for(self, node: Option<&Identity>) -> Sources {
        let installed = locate::installed_data_dir(self.target).filter(|_| self.is_node_named);
        let owner = installed.and_then(|directory| DataDir::new(directory).fee_history_owner());
        let is_foreign = owner.is_some_and(|owner| node.is_none_or(|node| node.key != owner));

        let mut sources = self.config_sources();
        sources.file.take_if(|_| is_foreign);
        sources
    }

    /// The agent's configuration file, which need not exist.
    fn config_sources(self) -> Sources {
        let beside_books = || locate::config_in(client::directory_of(self.target).ok()?);
        Sources::with_environment(self.target.config.clone().or_else(beside_books))
    }

    /// The named node, or else the agent's, or else that of the environment.
    async fn node(self) -> Result<NodeClient, RecordError> {
        let inputs = Inputs::new(self.options.clone(), None);
        let directory = client::directory_of(self.target).ok().filter(|_| !self.is_node_named);
        let Some(directory) = directory.map(DataDir::new) else {
            let access = named_node(&inputs).await?;
            if let NodeAccess::Lnd(place) = &access
                && let Err(error) = place.config(Prefer::Grpc)
            {
                return Err(RecordError::Config(error.see("--cert-path", "--macaroon-path")));
            }
            return Ok(NodeClient::new(access));
        };

        // Use the node in the agent's configuration, or else the one that the running agent
        // reports.
        let config = AgentConfig::load(self.config_sources())?;
        let configured = config.node;
        let unnamed_error = || match directory.fee_history_owner() {
            Some(_) => RecordError::Unnamed,
            None => RecordError::Unsupported,
        };
        let mut access = match configured {
            Some(access) => access,
            None => {
                let options = agent_node::running_node(self.target).ok_or_else(unnamed_error)?;
                named_node(&Inputs { options, ..Inputs::default() }).await?
            }
        };

        // A macaroon given as an option replaces the agent's, but one from the environment does
        // not.
        let inherited = inputs.variables.macaroon_path;
        let macaroon = inputs.options.macaroon_path.filter(|file| Some(file) != inherited.as_ref());
        if let (NodeAccess::Lnd(place), Some(file)) = (&mut access, macaroon) {
            place.macaroon = Some(debal_lightning::access::expand_home(&file));
        }
        Ok(NodeClient::new(access))
    }

    pub(super) async fn connect(self) -> Result<Connection, RecordError> {
        let node = self.node().await?;
        let records = node.records()?;
        let identity = records.identity().await?;
        Ok(Connection { node, records, identity })
    }

    fn state_dir(self) -> PathBuf {
        self.state_dir.map_or_else(default_state_directory, Path::to_owned)
    }

    /// The stored books, for a node that has failed with `error`. Without stored books, that error
    /// is reported.
    pub(super) fn stored(self, error: &RecordError) -> Result<NodeBooks, Failure> {
        let reader = match (paid::open(self.target, self.state_dir), error) {
            (Ok(reader), _) if !self.is_node_named => reader,
            (Err(_), RecordError::Unsupported) if client::directory_of(self.target).is_err() => {
                return Err(no_node());
            }
            (_, RecordError::Unsupported) if self.is_node_named => return Err(no_node()),
            (Err(failure), RecordError::Unsupported) => return Err(failure),
            _ => return Err(Failure::failed(error)),
        };
        Ok(NodeBooks { books: Books::new(reader)?, updated: nothing_read(error) })
    }

    /// Reads the node's new records.
    pub(super) async fn update(self, connection: &Connection) -> Result<NodeBooks, Failure> {
        let Connection { node, records, identity } = connection;
        // The books are kept with the node's agent, or else in a state directory of their own.
        let agent_directory =
            client::directory_of(self.target).ok().map(DataDir::new).filter(|directory| {
                directory.history().exists()
                    && directory.fee_history_owner().as_ref() == Some(&identity.key)
            });
        let own_directory = DataDir::of_node(&self.state_dir(), &identity.key);
        let new_forwards = match &agent_directory {
            Some(directory) if may_forward_cycles(directory)? => NewForwards::Return,
            Some(_) => NewForwards::Store,
            None => {
                std::fs::create_dir_all(own_directory.path()).map_err(|error| {
                    let path = own_directory.path().display();
                    Failure::failed(format!("{path}: {error}; choose another with --state-dir"))
                })?;
                NewForwards::Store
            }
        };

        let show = |list: &str, count| progress(&format!("Reading {list}: {}", thousands(count)));
        let path = agent_directory.as_ref().unwrap_or(&own_directory).fee_history();
        let result = async {
            let history = FeeHistory::open(&path)?;
            let now_s = clock::unix_ms() / 1_000;
            let update = Update { node, records, identity, history, now_s, progress: &show };
            if agent_directory.is_none() {
                update.look_for_rebates().await?;
            }
            update.run(new_forwards).await
        };
        let result = result.await;
        progress("");

        let (reader, updated) = match (result, agent_directory) {
            (Err(error), None) => return Err(Failure::failed(error)),
            (Ok(_), None)
                if has_rebates(&FeeHistory::open_read_only(&path)?).map_err(Failure::failed)? =>
            {
                return Err(Failure::failed(
                    "this node has been in a group, and only its agent's books know the refunded \
                     fees. Run this command as the agent's user, with --data-dir",
                ));
            }
            (Ok(updated), None) => {
                let manual = manual::of_node(&self.state_dir(), &identity.key);
                (HistoryReader::without_agent(own_directory.path())?.with_manual(manual), updated)
            }
            (result, Some(_)) => {
                let updated = result.unwrap_or_else(|error| nothing_read(&error));
                (paid::open(self.target, self.state_dir)?, updated)
            }
        };
        Ok(NodeBooks { books: Books::new(reader.with_unstored(&updated.unstored)?)?, updated })
    }
}

/// Whether the node is or was a member of a group. Its new forwards may then be cycles, so the
/// command uses them without storing them. That includes a former member, whose last cycles can be
/// newer than its newest stored forward.
fn may_forward_cycles(directory: &DataDir) -> Result<bool, Failure> {
    let any = Selection { time_ms: 0..u64::MAX, limit: 1, ..Selection::default() };
    let reader = HistoryReader::open(directory.path())?;
    let cycles = reader.rebalances(&any, |row| row.kind == MoveKind::Cycle)?;
    Ok(directory.has_group() || !cycles.is_empty())
}

/// The result of an update in which `error` has kept all of the node's records from being read.
fn nothing_read(error: &dyn std::fmt::Display) -> Updated {
    let failures = Part::ALL.map(|part| (part, error.to_string()));
    Updated { failures: failures.into(), unchecked: Some(error.to_string()), ..Updated::default() }
}
