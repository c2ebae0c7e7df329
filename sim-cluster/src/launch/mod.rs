//! Starts, signals and stops the agents of a cluster. Start with [`Cluster`].
//!
//! No agent outlives the launcher: each is killed when its [`Cluster`] is dropped, and on Linux
//! also when the launcher itself is killed.

mod agent;
mod files;
pub(crate) mod lightning;
mod process;

pub use agent::Agent;
pub(crate) use agent::REQUEST_TIMEOUT;
pub(crate) use files::{create_identities, free_ports};
pub use lightning::Backend;
pub(crate) use lightning::start_lightning;
pub(crate) use process::{ProcessStarter, is_launcher_key};
pub use process::{Running, Signal, Starter};

use crate::error::ClusterError;
use debal_web::ControlRequest;
use serde::de::IgnoredAny;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time that an agent has to answer its first request.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of log lines that are shown for an agent that has failed.
const LOG_LINES: usize = 8;

/// The identity and the files of one node's agent.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    /// The node's number in the graph.
    pub index: usize,
    /// The agent's identity, in hex.
    pub node: String,
    /// The data directory.
    pub directory: PathBuf,
    /// The configuration file.
    pub config: PathBuf,
    /// The file that receives the agent's output.
    pub log: PathBuf,
    /// The control socket.
    pub socket: PathBuf,
}

struct Member {
    spec: NodeSpec,
    agent: Arc<Agent>,
    running: Option<Box<dyn Running>>,
}

/// An agent that has exited by itself.
pub(crate) struct Exit {
    pub(crate) node: usize,
    pub(crate) status: String,
    /// The result of [`log_tail`].
    pub(crate) log: String,
}

/// The agents of a run, and their processes.
pub struct Cluster {
    members: Vec<Member>,
    starter: Arc<dyn Starter>,
}

impl Cluster {
    /// Starts an agent for every spec, and waits until each responds.
    ///
    /// # Errors
    /// An agent cannot start, exits or does not respond. The message has the end of its log.
    pub async fn start(
        specs: Vec<NodeSpec>,
        starter: Arc<dyn Starter>,
    ) -> Result<Self, ClusterError> {
        let mut cluster = Self { members: Vec::new(), starter };
        cluster.add(specs).await?;
        Ok(cluster)
    }

    /// Starts further agents, and waits until each answers.
    pub(crate) async fn add(&mut self, specs: Vec<NodeSpec>) -> Result<(), ClusterError> {
        let first = self.members.len();
        self.members.extend(specs.into_iter().map(|spec| {
            let agent = Arc::new(Agent::new(spec.index, spec.node.clone(), spec.socket.clone()));
            Member { spec, agent, running: None }
        }));

        for index in first..self.members.len() {
            self.start_member(index)?;
        }
        for index in first..self.members.len() {
            self.wait_ready(index).await?;
        }
        Ok(())
    }

    /// The agents in the order of their specs.
    pub(crate) fn agents(&self) -> Vec<Arc<Agent>> {
        self.members.iter().map(|member| Arc::clone(&member.agent)).collect()
    }

    pub(crate) fn spec(&mut self, index: usize) -> Result<NodeSpec, ClusterError> {
        Ok(self.member(index)?.spec.clone())
    }

    /// Starts or restarts an agent from its data directory.
    pub(crate) fn start_member(&mut self, index: usize) -> Result<(), ClusterError> {
        let starter = Arc::clone(&self.starter);
        let member = self.member(index)?;
        member.running = Some(starter.start(&member.spec)?);
        Ok(())
    }

    /// Sends a signal to one agent. A killed agent is reaped at once.
    ///
    /// # Errors
    /// The agent is not running, or the system refused the signal.
    pub fn signal(&mut self, index: usize, signal: Signal) -> Result<(), ClusterError> {
        let member = self.member(index)?;
        let failed = |e: String| ClusterError::Failed(format!("agent {index}: {signal:?}: {e}"));
        let running = member.running.as_mut().ok_or_else(|| failed("not running".to_owned()))?;
        running.signal(signal).map_err(|e| failed(e.to_string()))?;
        if signal == Signal::Kill {
            member.running = None;
        }
        Ok(())
    }

    /// Waits until an agent responds. If it exits or times out, the error has the end of its log.
    pub(crate) async fn wait_ready(&mut self, index: usize) -> Result<(), ClusterError> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let member = self.member(index)?;
            let status =
                member.agent.call::<IgnoredAny>(ControlRequest::Status, REQUEST_TIMEOUT).await;
            let Err(error) = status else { return Ok(()) };

            let exited = member.running.as_mut().and_then(|running| running.exited());
            let problem = match exited {
                Some(status) => format!("exited before it was ready ({status})"),
                None if Instant::now() < deadline => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                None => format!("not ready after {} s ({error})", READY_TIMEOUT.as_secs()),
            };
            let log = log_tail(&member.spec);
            return Err(ClusterError::Failed(format!("agent {index} {problem}{log}")));
        }
    }

    /// Fails if an agent has exited by itself, with its exit status and the end of its log.
    pub(crate) fn check_alive(&mut self) -> Result<(), ClusterError> {
        for member in &mut self.members {
            if let Some(status) = member.running.as_mut().and_then(|running| running.exited()) {
                let log = log_tail(&member.spec);
                let text =
                    format!("agent {} exited unexpectedly ({status}){log}", member.spec.index);
                return Err(ClusterError::Failed(text));
            }
        }
        Ok(())
    }

    /// Reaps the first agent that has exited by itself. It then counts as killed.
    pub(crate) fn take_exited(&mut self) -> Option<Exit> {
        self.members.iter_mut().find_map(|member| {
            let status = member.running.as_mut()?.exited()?;
            member.running = None;
            Some(Exit { node: member.spec.index, status, log: log_tail(&member.spec) })
        })
    }

    /// Asks every agent to stop, and waits for them. Those that do not exit in time are killed, and
    /// named in the error.
    pub(crate) async fn stop(mut self) -> Result<(), ClusterError> {
        for agent in self.agents() {
            // An error is ignored, because the loop below reports any agent that keeps running.
            drop(agent.stop().await);
        }

        let deadline = Instant::now() + STOP_TIMEOUT;
        let mut still_running = Vec::new();
        loop {
            still_running.clear();
            for member in &mut self.members {
                if let Some(running) = &mut member.running
                    && running.exited().is_none()
                {
                    still_running.push(member.spec.index);
                }
            }
            if still_running.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let text = format!("agents {still_running:?} did not stop in time and were killed");
                return Err(ClusterError::Failed(text));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn member(&mut self, index: usize) -> Result<&mut Member, ClusterError> {
        let missing = || ClusterError::Failed(format!("there is no agent {index}"));
        self.members.get_mut(index).ok_or_else(missing)
    }
}

/// The last lines of an agent's log, formatted to follow an error message. Empty without a log.
fn log_tail(spec: &NodeSpec) -> String {
    let text = std::fs::read(&spec.log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
    if tail.is_empty() { String::new() } else { format!(":\n  {}", tail.join("\n  ")) }
}
