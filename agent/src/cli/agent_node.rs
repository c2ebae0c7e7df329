//! Finds the agent that a command refers to, whether it runs or not, and runs jobs through it.
//!
//! A job is work such as a rebalance or a fee change. A running agent gets it over its control
//! socket. For a stopped agent, the command takes the lock of its directory and runs the job
//! itself, with the agent's settings.

use super::args::{Target, data_dir_from_environment};
use super::{Failure, client, locate};
use crate::config::{AgentConfig, LiquidityConfig, Sources};
use crate::daemon::configured_node;
use crate::disk::LockError;
use crate::group::cycles;
use crate::liquidity::jobs::{Caller, Executor, Job, JobRequest, NEEDS_MACAROON};
use crate::node::NodeClient;
use crate::store::{CONFIG_NAME, DataDir, system_dir};
use debal_lightning::access::Access;
use debal_lightning::access::selection::Source;
use debal_rebalance::Stop;
use debal_web::ControlRequest;
use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

/// An agent that starts or stops holds its directory's lock for a moment without a socket, so
/// taking the lock is retried.
const LOCK_ATTEMPTS: u32 = 50;
const LOCK_POLL: Duration = Duration::from_millis(100);

/// Whether an agent that no option names is the installed one, or one found nearby. That sets its
/// precedence among the sources from which a command can take its node.
pub(super) fn source_of(target: &Target) -> Source {
    locate::installed_data_dir(target).map_or(Source::NearbyAgent, |_| Source::InstalledAgent)
}

#[derive(Clone)]
pub(super) struct FoundAgent {
    pub(super) source: Source,
    pub(super) directory: DataDir,
    /// Whether an option or `DEBAL_DATA_DIR` names it.
    pub(super) is_named: bool,
    target: Target,
}

impl FoundAgent {
    /// The agent that the options name, or else the one in the usual places.
    pub(super) fn find(named: Target) -> Result<Option<Self>, Failure> {
        let has_option = named.is_named();
        let data_dir = named.data_dir.clone().or_else(data_dir_from_environment);
        let target = Target { data_dir, ..named };
        let source = if has_option { Source::NamedAgent } else { source_of(&target) };

        let is_named = target.is_named();
        let directory = match client::directory_of(&target) {
            Err(failure) if is_named => return Err(failure),
            directory => directory.ok(),
        };
        Ok(directory.map(|path| Self { source, directory: DataDir::new(path), is_named, target }))
    }

    /// The agent in a directory, with its configuration file if that is elsewhere.
    pub(super) fn at(directory: PathBuf, config: Option<PathBuf>) -> Self {
        Self {
            source: Source::NearbyAgent,
            directory: DataDir::new(&directory),
            is_named: config.is_some(),
            target: Target { data_dir: Some(directory), config, socket: None },
        }
    }

    pub(super) fn is_running(&self) -> bool {
        client::is_running(&self.target).unwrap_or(false)
    }

    pub(super) fn config_file(&self) -> Option<PathBuf> {
        let beside = || locate::config_in(self.directory.path().to_owned());
        let referring_file = || locate::config_of(&self.directory);
        self.target.config.clone().or_else(beside).or_else(referring_file)
    }

    pub(super) fn configuration(&self) -> Option<AgentConfig> {
        AgentConfig::load(Sources::with_environment(Some(self.config_file()?))).ok()
    }

    /// The node of the running agent, or else of its configuration file.
    pub(super) fn node(&self) -> Option<Access> {
        let configured = || configured_node(&self.configuration()?).ok()?.options();
        running_node(&self.target)
            .or_else(|| debal_lightning::access::options::of_agent(&configured()?))
    }

    /// The failure of a command that has found no node for this agent.
    pub(super) fn no_node(&self) -> Failure {
        let directory = self.directory.path();
        Failure::failed(format!(
            "cannot find the node of the agent in {}; check that path, and that {} is readable, \
             valid and names a node",
            directory.display(),
            self.config_file().unwrap_or_else(|| directory.join(CONFIG_NAME)).display()
        ))
    }

    /// Builds the executor that runs jobs for a stopped agent, from that agent's files.
    pub(super) fn executor(&self, node: NodeClient, only_reads: bool) -> Result<Executor, Failure> {
        let sources = Sources::with_environment(self.config_file());
        let config = AgentConfig::load(sources.clone())?;
        let liquidity = LiquidityConfig::load(&sources)?;

        let directory = &self.directory;
        let mut executor = Executor::of_stopped(directory, &config, &liquidity, node, only_reads)?;
        executor.cycles = cycles::replay(directory, &liquidity.group(&config), executor.budget())?;
        Ok(executor)
    }

    /// Has the running agent run a job, or else runs it under the lock of its directory. `node` has
    /// the command's own credentials.
    pub(super) async fn run<T: DeserializeOwned>(
        &self,
        job: Job,
        node: &NodeClient,
    ) -> Result<T, Failure> {
        // Only a payment needs an orderly stop. Any other job can be killed at any moment, and the
        // fee daemon handles signals itself.
        let pays = matches!(job, Job::Rebalance(_) | Job::BalanceRing(_)) && !job.is_dry_run();
        let stop = if pays { Stop::on_signals().map_err(Failure::failed)? } else { Stop::new() };
        let caller = Caller { print: Box::new(print_progress), stop };

        let mut attempts = 1..LOCK_ATTEMPTS;
        let result = loop {
            if self.is_running() {
                break self.ask(job, node, &caller).await?;
            }
            if job.is_dry_run() {
                let only_reads = true;
                break self.executor(node.clone(), only_reads)?.run(&job, &caller).await?;
            }
            if !self.directory.is_owned_by_us() {
                return Err(Failure::failed(
                    "the agent is stopped, and its files belong to another user. Start it, or run \
                     this command as the user who runs the agent, such as with `sudo -u debal`",
                ));
            }

            match self.directory.lock() {
                Ok(_lock) => {
                    let only_reads = false;
                    break self.executor(node.clone(), only_reads)?.run(&job, &caller).await?;
                }
                Err(LockError::Held { .. }) if attempts.next().is_some() => {
                    tokio::time::sleep(LOCK_POLL).await;
                }
                Err(LockError::Held { dir, .. }) => {
                    let text = format!(
                        "another command, or an agent that does not respond, is using {}; try \
                         again when it has finished",
                        dir.display()
                    );
                    return Err(Failure::failed(text).with_kind("busy"));
                }
                Err(error) => return Err(Failure::failed(error)),
            }
        };
        super::typed(&result)
    }

    /// Sends a job to the running agent, and again with the command's macaroon if the agent needs
    /// it.
    async fn ask(&self, job: Job, node: &NodeClient, caller: &Caller) -> Result<Value, Failure> {
        let socket = client::socket_of(&self.target)?;
        let mut request = JobRequest { job, macaroon: None };
        match client::run_job(&socket, &request, caller).await {
            Err(failure) if failure.kind == NEEDS_MACAROON && self.may_see_macaroon() => {
                request.macaroon = Some(node.macaroon().ok_or(failure)?);
                client::run_job(&socket, &request, caller).await
            }
            result => result,
        }
    }

    /// Whether the agent may be sent a macaroon. Another user could pose as an agent in a directory
    /// that the command has only found.
    fn may_see_macaroon(&self) -> bool {
        self.is_named
            || self.directory.is_owned_by_us()
            || self.directory.resolved() == DataDir::new(system_dir()).resolved()
    }
}

pub(super) fn print_progress(text: &str) {
    // A closed stream must not end a payment.
    let _ = debal_text::stderr().write_all(text.as_bytes());
}

/// Asks a running agent for its node, which may come from `--set` instead of its configuration
/// file.
pub(super) fn running_node(target: &Target) -> Option<Access> {
    let options = client::ask(target, &ControlRequest::NodeOptions).ok()?;
    debal_lightning::access::options::of_agent(&Vec::<String>::deserialize(options).ok()?)
}
