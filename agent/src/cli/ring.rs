//! `debal ring` on the agent's node, and its commands that change the agent's lists.

mod end;
mod keep;
mod outlook;
mod terms;

use super::agent_node::{FoundAgent, data_dir_option, named_data_dir};
use super::args::Target;
use super::{CommandOutput, Failure, agent, client, typed};
use crate::config::{AgentConfig, LiquidityConfig, RingName, SavedRing, SettingsFile};
use crate::group::RingState;
use crate::store::DataDir;
use clap::CommandFactory;
use debal_lightning::access::selection::{Inputs, Precedence, select};
use debal_liquidity::status::Status;
use debal_rebalance::ring;
use debal_text::Parsed;
use debal_web::ControlRequest;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// An agent that refuses its file never shows the ring, and reports that itself.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
const RELOAD_POLL: Duration = Duration::from_millis(200);

/// Runs the arguments after `ring`.
pub(super) fn run(words: &[String]) -> ExitCode {
    let mut out = std::io::stdout();
    let mut err = debal_text::stderr();
    let definition = ring::Args::command().arg(data_dir_option());
    let Parsed::<ring::Args> { args, matches } =
        match Parsed::new(definition, words, &mut out, &mut err) {
            Ok(parsed) => parsed,
            Err(code) => return code.into(),
        };

    let data_dir = named_data_dir(&matches);
    let is_json = args.json;
    if let Some(options) = args.ending() {
        return print(Host::open(data_dir).and_then(|host| end::run(&host, options)), is_json);
    }

    let state_dir = args.written_state_dir().map(DataDir::new);
    if state_dir.is_some_and(|directory| directory.has_identity() && !directory.is_owned_by_us()) {
        let advice =
            "run this command as the user who runs the agent, such as with `sudo -u debal`";
        return Failure::failed(advice).report(is_json);
    }

    let agent = FoundAgent::find(data_dir.clone());
    let options = debal_lightning::access::options::given(&matches);
    let inputs = Inputs::new(options, agent.as_ref().map(|agent| agent.source));
    let selection = select(&inputs, Precedence::RING, || agent.as_ref()?.node());
    // Any other node may be another member of the ring, and would pay instead.
    let refusal = agent.and_then(|agent| agent.replacement_by(selection.source));

    let Some(setup) = args.setup() else {
        return match refusal {
            Some(message) => Failure::failed(message).report(is_json),
            None => ring::run_on(args, &selection, &mut out, &mut err).into(),
        };
    };

    // The set-up uses this node only to suggest the key behind an alias.
    let selection = refusal.is_none().then_some(&selection);
    let members = match ring::listed_members(&args, selection, &mut out, &mut err) {
        Ok(members) => members,
        Err(code) => return code.into(),
    };
    let write = |host| keep::run(&host, &members, setup, args.file_stem());
    print(Host::open(data_dir).and_then(write), is_json)
}

fn print(result: Result<CommandOutput, Failure>, is_json: bool) -> ExitCode {
    match result {
        Ok(CommandOutput { json, text, .. }) => {
            let text = if is_json { format!("{json}\n") } else { text };
            // A closed pipe, as with `| head`, is not an error.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(failure) => failure.report(is_json),
    }
}

/// The rings of the agent that has this configuration file.
pub(super) fn state(config: &Path) -> Result<RingState, Failure> {
    Host::at(config.to_owned())?.ring_state()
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

    fn ring_state(&self) -> Result<RingState, Failure> {
        let goal = LiquidityConfig::load(self.file.sources())?.goal;
        let node = self.status.as_ref().and_then(|status| status.node.clone());
        let own_key = node.and_then(|key| key.parse().ok());
        Ok(RingState::read(&DataDir::new(&self.config.data_dir), self.rings.clone(), goal, own_key))
    }
}
