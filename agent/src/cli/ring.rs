//! Runs `debal ring`. Its set-up commands change the member lists in the agent's configuration, and
//! the others examine or balance a ring through the selected node.

mod change;
mod end;
mod keep;
mod outlook;
mod terms;

use super::agent_node::FoundAgent;
use super::args::{AgentOption, Target};
use super::master::{Master, Override};
use super::node_books::block_on;
use super::selected::{Connected, Selected};
use super::{Failure, agent, client, typed};
use crate::config::{AgentConfig, Changes, LiquidityConfig, RingName, SavedRing, SettingsFile};
use crate::group::{RingChange, RingState};
use crate::liquidity::jobs::{Job, lacks_permission};
use crate::node::Task;
use crate::store::DataDir;
use clap::ArgMatches;
use debal_lightning::access::Access;
use debal_lightning::access::selection::{Inputs, Precedence};
use debal_liquidity::status::Status;
use debal_rebalance::search::run::default_state_directory;
use debal_rebalance::{Safeguards, ring};
use debal_text::Output;
use debal_web::ControlRequest;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long to wait for the agent to load a new ring. An agent that rejects its configuration file
/// never shows the ring, and reports the error itself.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
const RELOAD_POLL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    #[command(flatten)]
    line: ring::Args,
    #[command(flatten)]
    agent: AgentOption,
    #[command(flatten)]
    overriding: Override,
}

pub(super) fn run(args: Args, matches: &ArgMatches) -> Result<Output, Failure> {
    let Args { line, agent: agent_option, overriding } = args;
    let is_json = line.json;
    if let Some(options) = line.ending() {
        let host = Host::open(agent_option.data_dir)?;
        return Ok(end::run(&host, options)?.into_output(is_json));
    }

    if let Some((action, options)) = line.change() {
        return Ok(change::run(&agent_option.target(), action, options)?.into_output(is_json));
    }
    if let Some(options) = line.joining() {
        let host = Host::open(agent_option.data_dir)?;
        return Ok(keep::join(&host, options)?.into_output(is_json));
    }

    let agent = FoundAgent::find(agent_option.target())?;
    let options = debal_lightning::access::options::given(matches);
    let inputs = Inputs::new(options, agent.as_ref().map(|agent| agent.source));
    let selected = Selected::new(&inputs, agent, Precedence::RING);

    // A node other than the intended one could also be a member of the ring, and would then pay in
    // its place.
    let node_check = selected.check(&inputs, Precedence::RING, line.pays());
    let err = &mut debal_text::stderr();

    if let Some(setup) = line.setup() {
        // The set-up uses the node only to suggest the key behind an alias.
        let connect = async || if node_check.is_ok() { selected.reader().await } else { None };
        let members = block_on(ring::listed_members(&line, connect, err))?;
        let source = keep::ListSource::File { stem: line.file_stem() };
        let shown = keep::run(&Host::open(agent_option.data_dir)?, &members, setup, source)?;
        return Ok(shown.into_output(is_json));
    }

    node_check?;
    let list = ring::ReadList::new(line)?;
    block_on(async {
        let (connected, payer) = selected.connect_payer().await?;
        let access = suggested_access(&selected, &connected);
        let order = match list.prepare(payer.as_ref(), access, err).await? {
            ring::Prepared::Done(output) => return Ok(output),
            ring::Prepared::Balance(order) => order,
        };

        let state = order.state_dir().map_or_else(default_state_directory, Path::to_owned);
        let standalone = || Ok(Safeguards { state, ..Safeguards::default() });
        let master = Master { selected, overriding };
        master.pay(Job::BalanceRing(order), &connected.client, payer.as_ref(), standalone).await
    })
}

/// The connection options to include when suggesting a `debal ring balance` command. The macaroon
/// of an agent that only observes cannot pay, so it is left out, and the command finds one in lnd's
/// directory.
fn suggested_access(selected: &Selected, connected: &Connected) -> Access {
    let mut access = connected.access.clone();
    if selected.selecting_agent().is_none() || !lacks_permission(&connected.client, Task::Settle) {
        return access;
    }

    if access.lnddir.is_some() {
        access.macaroon_path = None;
    } else {
        let note = "note: the agent's macaroon cannot pay. Give `debal ring balance` one that can \
                    with --macaroon-path.";
        super::group::print_stderr(&debal_text::wrapped(note, 2));
    }
    access
}

/// Checks the member lists in `settings` for typing errors, and describes the consequences of
/// saving them. Returns `None` while the configuration file or a saved list is invalid.
pub(super) fn preview(config: &Path, settings: &Changes) -> Result<Option<Vec<String>>, Failure> {
    let host = Host::at(config.to_owned());
    let Ok((state, host)) = host.and_then(|host| Ok((host.ring_state()?, host))) else {
        return Ok(None);
    };

    host.check_lists(&state, settings)?;
    Ok(state.plan(RingChange { settings, leaves: None }).ok().map(|outcome| outcome.lines()))
}

/// Formats the consequences of a command as a list.
pub(super) fn bullets(items: &[String]) -> String {
    items.iter().map(|item| debal_text::wrapped(&format!("- {item}"), 2)).collect()
}

fn parse_name(name: Option<&str>) -> Result<Option<RingName>, Failure> {
    name.map(str::parse::<RingName>).transpose().map_err(Failure::invalid)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AgentState {
    Stopped,
    Running,
}

/// The agent on this machine, and its configuration.
struct Host {
    path: PathBuf,
    file: SettingsFile,
    config: AgentConfig,
    target: Target,
    state: AgentState,
    status: Option<Status>,
    rings: Vec<SavedRing>,
}

impl Host {
    fn open(data_dir: Option<PathBuf>) -> Result<Self, Failure> {
        let data_dir = data_dir.or_else(super::args::data_dir_from_environment);
        Self::at(agent::existing_config(None, data_dir)?)
    }

    fn at(path: PathBuf) -> Result<Self, Failure> {
        let sources = agent::sources(Some(path.clone()), Vec::new());
        let config = AgentConfig::load(sources.clone())?;
        DataDir::new(&config.data_dir).check_config(&sources)?;

        let target = Target { data_dir: Some(config.data_dir.clone()), ..Target::default() };
        let answer = client::ask(&target, &ControlRequest::Status).ok();
        let state = if answer.is_some() { AgentState::Running } else { AgentState::Stopped };
        let status = answer.and_then(|answer| typed(&answer).ok());

        // The agent may have lists in variables or flags that this command cannot see.
        let file = SettingsFile::new(sources);
        let rings = match state {
            AgentState::Running => {
                typed(&client::ask(&target, &ControlRequest::Settings {})?["rings"])?
            }
            AgentState::Stopped => file.rings()?,
        };
        Ok(Self { path, file, config, target, state, status, rings })
    }

    /// Waits until a running agent has read a ring from its file. A `debal group create` that came
    /// sooner could create a group beside that ring.
    fn wait_for_ring(&self, ring: &RingName) {
        let deadline = Instant::now() + RELOAD_TIMEOUT;
        while self.state == AgentState::Running && Instant::now() < deadline {
            let Ok(status) = client::ask(&self.target, &ControlRequest::Status) else { return };
            let mut groups = status["groups"].as_array().into_iter().flatten();
            if groups.any(|group| group["ring"] == ring.as_str()) {
                return;
            }
            std::thread::sleep(RELOAD_POLL);
        }
    }

    fn directory(&self) -> DataDir {
        DataDir::new(&self.config.data_dir)
    }

    fn check_lists(&self, state: &RingState, settings: &Changes) -> Result<(), Failure> {
        let channels = self.status.iter().flat_map(|status| &status.channels);
        let peers = channels.filter_map(|channel| channel.peer.parse().ok());
        state.check(settings, peers).map_err(Failure::invalid)
    }

    fn ring_state(&self) -> Result<RingState, Failure> {
        let goal = LiquidityConfig::load(self.file.sources())?.goal;
        let node = self.status.as_ref().and_then(|status| status.node.clone());
        let own_key = node.and_then(|key| key.parse().ok());
        Ok(RingState::read(&self.directory(), self.rings.clone(), goal, own_key))
    }
}
