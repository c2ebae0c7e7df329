//! `debal fees` and `debal charge-lnd`: selects the node, the agent and the fee history, and gives
//! the fee manager's commands access to them through [`Host`].

use super::Failure;
use super::agent_node::{FoundAgent, print_progress};
use super::args::AgentOption;
use super::master::{Master, Override};
use super::node_books::block_on;
use super::selected::Selected;
use crate::node::NodeClient;
use async_trait::async_trait;
use clap::ArgMatches;
use debal_fees_manager::FeeNode;
use debal_fees_manager::cli::{
    self, ChargeLnd, ClientOptions, Command, Common, Connection, Host, Job, Safeguards, Submitted,
};
use debal_fees_manager::history::FeeHistory;
use debal_lightning::access::options;
use debal_lightning::access::selection::{Inputs, Precedence};
use debal_lightning::lnd::Prefer;
use debal_text::Output;
use std::cell::{Cell, OnceCell};
use std::path::Path;

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    #[command(flatten)]
    pub(super) line: cli::Args,
    #[command(flatten)]
    agent: AgentOption,
    #[command(flatten)]
    overriding: Override,
}

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct ChargeLndArgs {
    #[command(flatten)]
    line: ChargeLnd,
    #[command(flatten)]
    common: Common,
    #[command(flatten)]
    overriding: Override,
}

impl From<ChargeLndArgs> for Args {
    fn from(ChargeLndArgs { line, common, overriding }: ChargeLndArgs) -> Self {
        let line = cli::Args { command: Command::ChargeLnd(line), common };
        Self { line, agent: AgentOption::default(), overriding }
    }
}

/// What a command does with its node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeUse {
    Nothing,
    /// It reads only the history.
    History,
    Reading,
    Job {
        writes: bool,
    },
}

impl NodeUse {
    const fn of(command: &Command) -> Self {
        match command {
            Command::Status { .. } | Command::Report { .. } | Command::Replay { .. } => {
                Self::History
            }
            Command::Snapshot { .. } | Command::TestChannel { .. } => Self::Reading,
            Command::Apply { dry_run, .. } => Self::Job { writes: !*dry_run },
            Command::Rollback { execute, .. } => Self::Job { writes: *execute },
            Command::Daemon { .. } | Command::ChargeLnd(_) => Self::Job { writes: true },
            _ => Self::Nothing,
        }
    }
}

pub(super) fn run(args: Args, matches: &ArgMatches) -> Result<Output, Failure> {
    let Args { mut line, agent, overriding } = args;
    let usage = NodeUse::of(&line.command);
    let subcommand_matches = matches.subcommand().map_or(matches, |(_, subcommand)| subcommand);
    let names_history = options::is_given(subcommand_matches, "history")
        || std::env::var_os("DEBAL_FEES_HISTORY").is_some();

    // No agent selects the node for charge-lnd, for a command that needs no node, or for one that
    // names its own history and no data directory.
    let is_standalone = matches!(line.command, Command::ChargeLnd(_))
        || usage == NodeUse::Nothing
        || (names_history && agent.data_dir.is_none());

    let agent = if is_standalone { None } else { FoundAgent::find(agent.target())? };
    let agent_source =
        agent.as_ref().filter(|_| usage != NodeUse::History).map(|agent| agent.source);
    let inputs = Inputs::new(options::given(matches), agent_source);
    let selected = Selected::new(&inputs, agent, Precedence::FEES);
    selected.check(&inputs, Precedence::FEES, usage == NodeUse::Job { writes: true })?;

    let own_history = line.command.history_file_mut().map(|file| file.history.clone());
    let own_history = own_history.unwrap_or_default();
    if let Some(agent) = selected.selecting_agent()
        && is_for_other_node(&own_history, agent)
    {
        return Err(Failure::failed(format!(
            "{} belongs to another node than the agent in {}. Select the agent with --data-dir, or \
             the other node with --lnddir or --cln-rpc",
            own_history.display(),
            agent.directory.path().display()
        )));
    }

    // charge-lnd gets no note, because cron mails all of its output.
    let warns_of_history =
        Cell::new(names_history && !matches!(line.command, Command::ChargeLnd(_)));
    // `Master` finds the agent, if any, through which changes to the selected node must go.
    let master = Master { selected, overriding };
    let mut host = AgentHost { master, client: OnceCell::new(), reading: None, warns_of_history };
    if matches!(usage, NodeUse::History | NodeUse::Reading) && !is_standalone {
        host.reading = host.agent_to_read(&own_history);
    }
    if let Some(agent) = &host.reading {
        use_files_of(agent, &mut line, names_history);
    }
    cli::execute(&line, &host, &mut debal_text::stderr())
}

/// Whether the agent was found rather than named, and `history` belongs to another node than that
/// agent's. The operator may then mean either node.
fn is_for_other_node(history: &Path, agent: &FoundAgent) -> bool {
    let owner = || Some(FeeHistory::open_read_only(history).ok()?.owner().ok()??.pubkey);
    let owners = || owner().zip(agent.directory.fee_history_owner());
    !agent.is_named && history.exists() && owners().is_some_and(|(own, agents)| own != agents)
}

/// Points the command at the agent's history unless it names one, and `test-channel` at its rules.
fn use_files_of(agent: &FoundAgent, line: &mut cli::Args, names_history: bool) {
    if matches!(line.command, Command::TestChannel { .. }) {
        let rules = &mut line.common.config;
        *rules = rules.take().or_else(|| agent.configuration()?.fee_rules);
    }

    let history = agent.directory.fee_history();
    if let Some(file) =
        line.command.history_file_mut().filter(|_| !names_history && history.exists())
    {
        file.history = history;
    }
}

/// Connects the fee commands to the selected node, and passes their jobs to its agent.
struct AgentHost {
    master: Master,
    /// The node with the command's own credentials, once it is connected.
    client: OnceCell<NodeClient>,
    /// The agent whose files a command reads.
    reading: Option<FoundAgent>,
    /// Whether the operator has passed `--history`, and has not been told yet that an agent uses
    /// its own history instead.
    warns_of_history: Cell<bool>,
}

impl AgentHost {
    /// The agent that the operator has named, or else that of the selected node.
    fn agent_to_read(&self, own_history: &Path) -> Option<FoundAgent> {
        use debal_lightning::access::selection::Source::{NamedAgent, Options, Variables};

        let Selected { selection, agent } = &self.master.selected;
        let is_named = agent.as_ref().is_some_and(|agent| agent.source == NamedAgent);
        if is_named || !matches!(selection.source, Options | Variables) {
            return agent.clone().filter(|agent| !is_for_other_node(own_history, agent));
        }

        let of_node = async {
            let client = self.master.selected.connect(Prefer::Grpc).await?.client;
            let identity = client.records().map_err(Failure::failed)?.identity().await;
            Ok(self.master.agent_for_reading(&identity.map_err(Failure::failed)?.key).await)
        };
        agent.as_ref().and_then(|_| block_on(of_node).ok()?)
    }
}

#[async_trait(?Send)]
impl Host for AgentHost {
    async fn connect(&self, options: ClientOptions) -> Result<Connection, Failure> {
        let prefer = if options.prefer_rest { Prefer::Rest } else { Prefer::Grpc };
        let client = self.master.selected.connect(prefer).await?.client;
        let node = client.fees_with(options).await;
        let node = node.map_err(|why| Failure::failed(why).with_kind("node"))?;

        let warning = if client.exceeds_fee_permissions() {
            "warning: the macaroon has more permissions than needed; see `debal fees permissions` \
             for a minimal one\n"
        } else {
            ""
        };
        self.client.get_or_init(|| client);
        Ok(Connection { node, warning: warning.to_owned() })
    }

    async fn submit(&self, job: &Job, node: &dyn FeeNode) -> Result<Submitted, Failure> {
        let unknown = || Failure::failed("cannot read the node's key").with_kind("node");
        let (client, key) = self.client.get().zip(node.key()).ok_or_else(unknown)?;
        let submitted = self.master.change_fees(job, client, &key).await?;

        if matches!(submitted, Submitted::Done(_)) && self.warns_of_history.take() {
            print_progress(
                "note: the node's agent has used its own history, not that of --history\n",
            );
        }
        Ok(submitted)
    }

    fn safeguards(&self) -> Safeguards {
        let of_agent = || {
            let only_reads = true;
            let executor =
                self.reading.as_ref()?.executor(self.client.get()?.clone(), only_reads).ok()?;
            Some(Safeguards { history: None, ..executor.fee_safeguards().ok()? })
        };
        of_agent().unwrap_or_default()
    }
}
