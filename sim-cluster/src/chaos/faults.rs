//! Injects faults into a running group: kills, pauses and disconnects its agents and any LDK node.
//!
//! A fault waits for a cycle to be in flight, and then hits its opener or a node on its route.
//! Every fourth fault hits the leader instead, and outlasts its epoch.

use super::GroupPlan;
use super::proxy::{Link, Proxies};
use super::report::InjectedFaults;
use crate::error::ClusterError;
use crate::group::{self, Membership};
use crate::launch::lightning::failed;
use crate::launch::{Cluster, Signal};
use crate::random;
use crate::run::Progress;
use debal_nodes::ldk::cluster::LdkNetwork;
use futures::future::join_all;
use rand::RngExt;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use rustix::process::{self, Pid};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Pause between two searches for a payment in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// A node that does not answer by then is left out of the search.
const QUERY_TIMEOUT: Duration = Duration::from_millis(200);
/// Shortest and longest fault.
const FAULT_MS: (u64, u64) = (100, 4_000);
/// One in so many faults is aimed at the leader.
const LEADER_EVERY: u64 = 4;
/// The longest fault of a leader, in epochs. After three, elections no longer wait for a member.
const LEADER_FAULT_EPOCHS: u64 = 4;
/// Shortest and longest time between two faults.
const GAP_MS: (u64, u64) = (500, 3_000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillAgent,
    KillNode,
    KillBoth,
    PauseAgent,
    PauseNode,
    /// The node loses its peer connections.
    Disconnect,
    /// All connections between agents are cut.
    CutAgents,
}

impl Fault {
    const OF_NODES: [Self; 3] = [Self::KillNode, Self::PauseNode, Self::Disconnect];
    const OF_LEADER: [Self; 3] = [Self::KillAgent, Self::PauseAgent, Self::CutAgents];
    const OF_MEMBERS: [Self; 8] = [
        Self::KillAgent,
        Self::KillAgent,
        Self::KillNode,
        Self::KillBoth,
        Self::PauseAgent,
        Self::PauseNode,
        Self::Disconnect,
        Self::CutAgents,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::KillAgent => "kill agent",
            Self::KillNode => "kill node",
            Self::KillBoth => "kill agent and node",
            Self::PauseAgent => "pause agent",
            Self::PauseNode => "pause node",
            Self::Disconnect => "disconnect node",
            Self::CutAgents => "cut all links between agents, at",
        }
    }
}

/// A fault that is in force.
struct ActiveFault {
    fault: Fault,
    node: usize,
    until: Instant,
}

/// The number of connections of each agent that answers.
pub(super) async fn connections(cluster: &Cluster) -> Vec<u64> {
    let agents = cluster.agents();
    let queries = join_all(agents.iter().map(|agent| timeout(QUERY_TIMEOUT, agent.group_status())));
    queries.await.into_iter().flatten().flatten().map(|status| status.connected() as u64).collect()
}

/// The processes of a run, and the faults that they have had.
pub(super) struct Faults<'a> {
    members: &'a [usize],
    pub(super) groups: Vec<Vec<Membership>>,
    /// Whether the nodes carry the agents' messages, which then pass no proxy.
    uses_custom_messages: bool,
    pub(super) cluster: Cluster,
    pub(super) network: LdkNetwork,
    proxies: Proxies,
    rng: ChaCha8Rng,
    active: Vec<ActiveFault>,
    pub(super) injected: InjectedFaults,
    /// The number of faults that hit a node with a circular payment in flight.
    pub(super) in_flight: u64,
    /// The number of faults that were aimed at a leader.
    pub(super) on_leader: u64,
}

impl<'a> Faults<'a> {
    pub(super) fn new(
        plan: GroupPlan<'a>,
        cluster: Cluster,
        network: LdkNetwork,
        proxies: Proxies,
    ) -> Self {
        Self {
            members: plan.members,
            groups: plan.memberships(&cluster.agents()),
            uses_custom_messages: plan.lists.is_some(),
            cluster,
            network,
            proxies,
            rng: random::stream(plan.chaos.seed, "group faults", 0),
            active: Vec::new(),
            injected: InjectedFaults::default(),
            in_flight: 0,
            on_leader: 0,
        }
    }

    fn has_fault(&self, node: usize) -> bool {
        self.active.iter().any(|active| active.node == node)
    }

    fn random_duration(&mut self, (min_ms, max_ms): (u64, u64)) -> Duration {
        Duration::from_millis(self.rng.random_range(min_ms..=max_ms))
    }

    /// Injects faults for `duration`, and mines a block in each epoch. Afterwards, all processes
    /// run again, and rebalancing is paused.
    pub(super) async fn run(
        &mut self,
        duration: Duration,
        epoch_ms: u64,
        progress: &Progress,
    ) -> Result<(), ClusterError> {
        let start = Instant::now();
        let epoch = Duration::from_millis(epoch_ms);
        let mut due = start;
        let mut block_due = start + epoch;
        let max_active = (self.members.len() / 3).max(1);

        while start.elapsed() < duration {
            let now = Instant::now();
            self.heal(now).await?;
            self.cluster.check_alive()?;
            self.network.check_alive().map_err(failed)?;

            let is_overdue = now >= due + epoch;
            if now >= due
                && self.active.len() < max_active
                && let Some(text) = self.inject_next(epoch_ms, is_overdue).await?
            {
                progress.stage(&text);
                due = Instant::now() + self.random_duration(GAP_MS);
            }
            if now >= block_due {
                self.network.chain.mine(1).await.map_err(|error| failed(error.into()))?;
                block_due += epoch;
            }
            sleep(POLL_INTERVAL).await;
        }

        if let Some(last_end) = self.active.iter().map(|active| active.until).max() {
            self.heal(last_end).await?;
        }
        for node in 0..self.network.members.len() {
            self.network.ready(node).await.map_err(failed)?;
        }
        let is_enabled = false;
        group::set_rebalancing(&self.cluster.agents(), is_enabled).await
    }

    /// The nodes on the routes of all circular payments in flight, their senders included.
    async fn in_circular_payments(&self) -> Vec<usize> {
        let nodes = &self.network.members;
        let up = self.members.iter().filter(|node| !self.has_fault(**node));
        let queries = up.map(|node| timeout(QUERY_TIMEOUT, nodes[*node].node.history()));
        let histories = join_all(queries).await.into_iter().flatten().flatten();
        let keys = histories.flat_map(|history| history.pending).flatten().map(|htlc| htlc.to);
        keys.filter_map(|key| nodes.iter().position(|node| node.key == key)).collect()
    }

    /// The node of a group's leader, unless it has a fault already. Each fault of a leader moves on
    /// to the next group.
    async fn leader(&self) -> Option<usize> {
        let group = self.groups.iter().cycle().nth(self.on_leader as usize)?;
        let witness = group.iter().find(|member| !self.has_fault(member.agent.index()))?;
        let key = witness.status().await.ok()?.leader?;
        let leader = self.network.members.iter().position(|node| node.key.to_string() == key);
        leader.filter(|leader| !self.has_fault(*leader))
    }

    /// Begins the next fault and describes it, or returns `None` if it has no target yet. An
    /// overdue fault no longer waits for a payment in flight.
    async fn inject_next(
        &mut self,
        epoch_ms: u64,
        is_overdue: bool,
    ) -> Result<Option<String>, ClusterError> {
        let counts = self.injected.counts;
        let is_leaders_turn =
            counts.kills + counts.pauses + counts.partitions > self.on_leader * LEADER_EVERY;
        if is_leaders_turn && let Some(leader) = self.leader().await {
            self.on_leader += 1;
            let duration = self.random_duration((epoch_ms + 1, epoch_ms * LEADER_FAULT_EPOCHS));
            let text = self.inject(leader, &Fault::OF_LEADER, duration).await?;
            return Ok(Some(text + ", the leader"));
        }

        let mut targets = self.in_circular_payments().await;
        let in_flight = !targets.is_empty();
        // Elections, consents and rebates need their share of faults too.
        if !in_flight && is_overdue {
            targets = self.members.to_vec();
        }
        targets.retain(|node| !self.has_fault(*node));
        let Some(&node) = targets.choose(&mut self.rng) else { return Ok(None) };

        self.in_flight += u64::from(in_flight);
        let faults: &[Fault] =
            if self.members.contains(&node) { &Fault::OF_MEMBERS } else { &Fault::OF_NODES };
        let duration = self.random_duration(FAULT_MS);
        let text = self.inject(node, faults, duration).await?;
        Ok(Some(if in_flight { text + ", HTLC in flight" } else { text }))
    }

    /// Begins one of `faults`, and describes it.
    async fn inject(
        &mut self,
        node: usize,
        faults: &[Fault],
        duration: Duration,
    ) -> Result<String, ClusterError> {
        let agent = self.members.iter().position(|member| *member == node);
        let fault = match faults[self.rng.random_range(0..faults.len())] {
            Fault::CutAgents if self.uses_custom_messages => Fault::Disconnect,
            fault => fault,
        };
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);

        match (fault, agent) {
            (Fault::KillAgent | Fault::KillBoth, Some(agent)) => {
                self.cluster.signal(agent, Signal::Kill)?
            }
            (Fault::PauseAgent, Some(agent)) => self.cluster.signal(agent, Signal::Pause)?,
            _ => {}
        }
        match fault {
            Fault::KillNode | Fault::KillBoth => self.network.kill(node).map_err(failed)?,
            Fault::PauseNode => self.signal_node(node, process::Signal::STOP)?,
            // Ignore an error: a node that has just restarted may not listen yet, but then it has
            // no peers to disconnect.
            Fault::Disconnect => {
                drop(self.network.members[node].node.disconnect(duration_ms).await)
            }
            Fault::CutAgents => self.proxies.split(&[Proxies::ANYONE], Link::Cut),
            Fault::KillAgent | Fault::PauseAgent => {}
        }

        let counts = &mut self.injected.counts;
        let count = match fault {
            Fault::KillAgent | Fault::KillNode | Fault::KillBoth => &mut counts.kills,
            Fault::PauseAgent | Fault::PauseNode => &mut counts.pauses,
            Fault::Disconnect | Fault::CutAgents => &mut counts.partitions,
        };
        *count += 1;

        self.active.push(ActiveFault { fault, node, until: Instant::now() + duration });
        Ok(format!("{} {node} for {duration_ms} ms", fault.name()))
    }

    /// Ends the faults that are over at `now`.
    async fn heal(&mut self, now: Instant) -> Result<(), ClusterError> {
        let over: Vec<_> = self.active.extract_if(.., |active| active.until <= now).collect();
        for ActiveFault { fault, node, .. } in over {
            match fault {
                Fault::KillNode | Fault::KillBoth => {
                    self.network.start_again(node).map_err(failed)?
                }
                Fault::PauseNode => self.signal_node(node, process::Signal::CONT)?,
                Fault::CutAgents => {
                    let fewest_peers = connections(&self.cluster).await.into_iter().min();
                    self.injected.fewest_peers.extend(fewest_peers);
                    if self.active.iter().all(|active| active.fault != Fault::CutAgents) {
                        self.proxies.heal();
                    }
                }
                Fault::KillAgent | Fault::PauseAgent | Fault::Disconnect => {}
            }

            match (fault, self.members.iter().position(|member| *member == node)) {
                (Fault::KillAgent | Fault::KillBoth, Some(agent)) => {
                    self.cluster.start_member(agent)?;
                    self.cluster.wait_ready(agent).await?;
                    let is_enabled = true;
                    group::set_rebalancing(&self.cluster.agents()[agent..=agent], is_enabled)
                        .await?;
                }
                (Fault::PauseAgent, Some(agent)) => self.cluster.signal(agent, Signal::Resume)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn signal_node(&self, node: usize, signal: process::Signal) -> Result<(), ClusterError> {
        let pid = self.network.pids().nth(node).and_then(|pid| Pid::from_raw(pid.cast_signed()));
        let sent = pid.map(|pid| process::kill_process(pid, signal));
        sent.and_then(Result::ok)
            .ok_or_else(|| ClusterError::Failed(format!("node {node} is not running")))
    }
}
