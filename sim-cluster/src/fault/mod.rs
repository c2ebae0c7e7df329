//! The faults that a user can inject into a running group: their names, and the queue that carries
//! them to the [`Injector`]. They act on processes, proxies and Lightning nodes, and no agent knows
//! of them.

mod hop;
mod injector;

pub(crate) use injector::Injector;

use crate::error::ClusterError;
use debal_plan::topology::Graph;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use tokio::sync::{mpsc, oneshot, watch};

const MAX_QUEUED_FAULTS: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) enum Fault {
    /// Kills the agent of the current leader. Its node keeps forwarding.
    KillLeader,
    Kill(String),
    /// Starts a member's agent from its data directory, after killing it if it runs.
    Restart(String),
    /// Cuts the leader and a minority off from the other members.
    Partition,
    /// Ends the partition, and starts the killed agents.
    Heal,
    /// Fails one hop of the next cycle.
    FailHop,
}

/// Why a fault was not injected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FaultError {
    #[error(
        "{0:?} is not a fault; use kill-leader, kill:NAME, restart:NAME, partition, heal or \
         fail-hop"
    )]
    Unknown(String),
    #[error("write it as NAME@SECONDS, such as kill-leader@15")]
    NoTime,
    #[error("no member is named {name:?}; the members are {members}")]
    NoSuchMember { name: String, members: String },
    #[error("several members are named {name:?}; use one of {numbers}")]
    AmbiguousMember { name: String, numbers: String },
    #[error("the agent of {0} is not running")]
    NotRunning(String),
    #[error("no running member was elected")]
    NoLeader,
    #[error("the group is partitioned already; heal it first")]
    Partitioned,
    #[error("a partition needs two running members")]
    TooFewMembers,
    #[error("a partition needs Linux, where a proxy can tell which process has connected")]
    Unsupported,
    #[error("a hop of the next cycle is set to fail already")]
    Armed,
    #[error("faults are possible only while the members run as a group")]
    NoGroup,
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

impl FromStr for Fault {
    type Err = FaultError;

    fn from_str(text: &str) -> Result<Self, FaultError> {
        match text.split_once(':').unwrap_or((text, "")) {
            ("kill-leader", "") => Ok(Self::KillLeader),
            ("partition", "") => Ok(Self::Partition),
            ("heal", "") => Ok(Self::Heal),
            ("fail-hop", "") => Ok(Self::FailHop),
            ("kill", name) if !name.is_empty() => Ok(Self::Kill(name.to_owned())),
            ("restart", name) if !name.is_empty() => Ok(Self::Restart(name.to_owned())),
            _ => Err(FaultError::Unknown(text.to_owned())),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KillLeader => f.write_str("kill-leader"),
            Self::Kill(name) => write!(f, "kill:{name}"),
            Self::Restart(name) => write!(f, "restart:{name}"),
            Self::Partition => f.write_str("partition"),
            Self::Heal => f.write_str("heal"),
            Self::FailHop => f.write_str("fail-hop"),
        }
    }
}

impl From<Fault> for String {
    fn from(fault: Fault) -> Self {
        fault.to_string()
    }
}

impl TryFrom<String> for Fault {
    type Error = FaultError;

    fn try_from(text: String) -> Result<Self, FaultError> {
        text.parse()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ScheduledFault {
    pub(crate) fault: Fault,
    /// The time of the fault, in seconds after the payments begin. A slowdown of the run stretches
    /// it.
    pub(crate) at_s: f64,
}

impl FromStr for ScheduledFault {
    type Err = FaultError;

    fn from_str(text: &str) -> Result<Self, FaultError> {
        let (name, time) = text.rsplit_once('@').ok_or(FaultError::NoTime)?;
        let at_s = time.trim_end_matches('s').parse().ok().filter(|at_s| (0.0..1e7).contains(at_s));
        Ok(Self { fault: name.parse()?, at_s: at_s.ok_or(FaultError::NoTime)? })
    }
}

impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.fault, self.at_s)
    }
}

/// Finds a member's node number by its alias, ignoring case, spaces and punctuation, so that the
/// name needs no quotes. Aliases need not be unique, so `#` followed by the node number is accepted
/// too.
pub(crate) fn find_member(
    graph: &Graph,
    members: &[usize],
    name: &str,
) -> Result<usize, FaultError> {
    let number = name.strip_prefix('#').and_then(|number| number.parse().ok());
    if let Some(node) = number.filter(|node| members.contains(node)) {
        return Ok(node);
    }

    let normalize = |text: &str| text.to_lowercase().replace([' ', '-', '_', '.'], "");
    let alias = |node: &usize| graph.nodes[*node].alias.as_str();
    let found: Vec<_> =
        members.iter().filter(|node| normalize(alias(node)) == normalize(name)).collect();

    let name = name.to_owned();
    match found[..] {
        [node] => Ok(*node),
        [] => Err(FaultError::NoSuchMember { name, members: aliases(graph, members) }),
        _ => {
            let numbers: Vec<_> = found.iter().map(|node| format!("#{node}")).collect();
            Err(FaultError::AmbiguousMember { name, numbers: numbers.join(", ") })
        }
    }
}

fn aliases(graph: &Graph, nodes: &[usize]) -> String {
    nodes.iter().map(|node| graph.nodes[*node].alias.as_str()).collect::<Vec<_>>().join(", ")
}

pub(crate) struct FaultRequest {
    fault: Fault,
    reply: oneshot::Sender<Result<String, FaultError>>,
}

pub(crate) type FaultQueue = mpsc::Receiver<FaultRequest>;

/// Carries faults from the page and the control socket to the group that is running.
#[derive(Clone, Default)]
pub(crate) struct FaultHandle(watch::Sender<Option<mpsc::Sender<FaultRequest>>>);

impl FaultHandle {
    /// Queues a fault, waits until it is injected, and returns a description of the effect.
    pub(crate) async fn inject(&self, fault: Fault) -> Result<String, FaultError> {
        let requests = self.0.borrow().clone().ok_or(FaultError::NoGroup)?;
        let (reply, answer) = oneshot::channel();
        requests.send(FaultRequest { fault, reply }).await.map_err(|_| FaultError::NoGroup)?;
        answer.await.map_err(|_| FaultError::NoGroup)?
    }

    pub(crate) fn is_open(&self) -> bool {
        self.0.borrow().as_ref().is_some_and(|requests| !requests.is_closed())
    }

    /// Accepts faults from now on. They wait in the queue until an [`Injector`] serves it.
    pub(crate) fn open(&self) -> FaultQueue {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_FAULTS);
        self.0.send_replace(Some(sender));
        receiver
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::economy;

    #[test]
    fn a_scheduled_fault_is_written_as_it_is_read() {
        for text in ["kill-leader@15", "kill:a@b:c@0", "restart:x@2.5", "heal@1", "fail-hop@9"] {
            assert_eq!(text.parse::<ScheduledFault>().unwrap().to_string(), text);
        }
        for text in ["heal", "heal@", "heal@-1", "heal@NaN", "heal@1e99", "kill@1", "heal:x@1"] {
            assert!(text.parse::<ScheduledFault>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_name_selects_exactly_one_member() {
        let mut graph = economy::graph();
        let members: Vec<usize> = economy::MEMBERS.collect();
        for name in ["member 2", "Member2", "member-2", "#4"] {
            assert_eq!(find_member(&graph, &members, name).unwrap(), 4);
        }
        for name in ["hub", "#9", "4"] {
            assert!(matches!(
                find_member(&graph, &members, name),
                Err(FaultError::NoSuchMember { .. })
            ));
        }
        graph.nodes[5].alias = "Member 2".to_owned();
        let error = find_member(&graph, &members, "member2").unwrap_err().to_string();
        assert!(error.ends_with("use one of #4, #5"), "{error}");
    }
}
