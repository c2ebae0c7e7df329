//! Chaos on forwarded cycles: members' agents and any LDK nodes are killed, paused and cut off,
//! while some members forge messages and one never pays its rebates.
//!
//! Faults wait for a cycle to be in flight, and then strike its opener or a node on its route.
//! Every fourth strikes the leader instead, and outlasts its epoch.

use super::dishonest::MixedStarter;
use super::proxy::{Link, Proxies};
use super::report::{ChaosPlan, ChaosReport, Measured, Struck, mean, report};
use crate::error::ClusterError;
use crate::group::{
    self, Accounts, Goal, LAPSE_LIMIT, Links, Outcome, RebalancingFigures, Setup, Tuning,
};
use crate::launch::lightning::failed;
use crate::launch::{Agent, Cluster, Signal, Starter, start_lightning};
use crate::nodes::audit_at_rest;
use crate::random;
use crate::run::{ClusterAudit, Progress, Tally, drive_by, pay_over_ldk};
use debal_ldk_client::{LdkNetwork, LdkNode, NetworkError};
use futures::future::join_all;
use rand::Rng;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use rustix::process::{self, Pid};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Pause between two searches for a payment in flight.
const POLL: Duration = Duration::from_millis(15);
/// A node that does not answer by then is left out of the search.
const POLL_LIMIT: Duration = Duration::from_millis(200);
/// Shortest and longest fault.
const FAULT_MS: (u64, u64) = (100, 4_000);
/// One in so many faults is aimed at the leader.
const LEADER_EVERY: u64 = 4;
/// The longest of those, in epochs. After three, elections no longer wait for a member.
const LEADER_FAULT_EPOCHS: u64 = 4;
/// Shortest and longest time between two faults.
const REST_MS: (u64, u64) = (500, 3_000);
/// Time after healing for cycles to end and rebates to be paid.
const HEAL_LIMIT: Duration = Duration::from_secs(120);
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// The results of chaos on a group, in addition to [`ChaosReport`].
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct GroupChaos {
    pub(crate) members: usize,
    /// Those of them that forge messages.
    pub(crate) dishonest_members: usize,
    /// The messages that they forged, by kind.
    pub(crate) forgeries: BTreeMap<String, u64>,
    /// Faults that began while a circular payment was in flight through their target.
    pub(crate) faults_in_flight: u64,
    /// Faults that were aimed at the leader, and lasted more than an epoch unless the run ended.
    pub(crate) faults_on_leader: u64,
    pub(crate) cycles_committed: usize,
    pub(crate) cycles_rolled_back: usize,
    /// The highest cost of rebalancing for a member, beyond the rebates that it is owed.
    pub(crate) highest_cost_msat: i128,
    /// Each member's fee budget for the run.
    pub(crate) budget_msat: u64,
    #[serde(flatten)]
    pub(crate) rebalancing: RebalancingFigures,
}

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

/// Runs chaos on a group of these members. The last quarter of them lie, and the last never pays.
pub(crate) async fn chaos(
    plan: &ChaosPlan,
    members: &[usize],
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<(ChaosReport, GroupChaos), ClusterError> {
    progress.stage("starting Lightning nodes and opening channels");
    let directory = plan.directory.join("lightning");
    let (network, graph) = start_lightning(&plan.graph, &plan.first_msat, &directory).await?;
    let ChaosPlan { seed, epoch_ms, .. } = *plan;
    let links = Links::between_agents(members.len()).await?;
    let tuning = Tuning::ManyCycles;
    let goal = Goal::Earnings;
    let setup = Setup { nodes: members, spare: None, seed, epoch_ms, tuning, goal, links: &links };
    let dishonest = &members[members.len() - members.len().div_ceil(4)..];
    let mixed = Arc::new(MixedStarter::new(starter, dishonest)?);
    let specs = setup.prepare(&network, &plan.directory.join("agents"))?;
    let cluster = Cluster::start(specs, mixed.clone()).await?;
    let (agents, defaulter) = (cluster.agents(), members.last().copied());
    progress.stage(&format!("{} agents form a group", agents.len()));
    group::form(&agents, epoch_ms).await?;
    let nodes: Vec<LdkNode> = network.members.iter().map(|member| member.node.clone()).collect();
    if let Some(node) = defaulter {
        nodes[node].refuse_to_pay().await.map_err(|it| failed(NetworkError::Node(node, it)))?;
        progress.stage(&format!("member {node} never pays a rebate"));
    }
    group::set_rebalancing(&agents, true).await?;
    let peers_whole = mean(&connections(&cluster).await).unwrap_or(0.0);
    let mut faults = Faults::new(members, cluster, network, links.proxies, seed);
    let pay = |payment: crate::demand::Payment| {
        let node = |number: usize| nodes.get(number).cloned();
        Some(pay_over_ldk(node(payment.from)?, node(payment.to)?, payment))
    };
    let tally = Arc::new(Tally::default());
    let paying = async { Ok(drive_by(&plan.payments, &tally, pay).await) };
    let (payments, ()) = tokio::try_join!(paying, faults.run(plan, progress))?;
    progress.stage("faults ended; waiting for cycles and rebates, then auditing");
    let healed = Instant::now();
    let Faults { mut cluster, network, struck, in_flight, on_leader, proxies: _open, .. } = faults;
    // A run of seconds does not wait minutes for consents to lapse.
    let limit = if plan.duration_ms < MINUTE_MS { HEAL_LIMIT } else { LAPSE_LIMIT };
    let accounts = Accounts::settle(&network, &agents, defaulter, limit).await?;
    let (mut audit, _) = audit_at_rest(&network, &graph, HEAL_LIMIT).await?;
    let summary = audit_members(plan, &agents, &accounts, &mut audit).await?;
    let settled_s = audit.is_clean().then(|| healed.elapsed().as_secs_f64());
    cluster.check_alive()?;
    if let Err(late) = cluster.stop().await {
        progress.stage(&format!("warning: {late}"));
    }
    let succeeded = payments.iter().filter(|payment| payment.succeeded).count();
    let measured = Measured { peers_whole, settled_s, succeeded, payments: payments.len() };
    let summary = GroupChaos {
        dishonest_members: dishonest.len(),
        forgeries: mixed.forgeries(),
        faults_in_flight: in_flight,
        faults_on_leader: on_leader,
        ..summary
    };
    Ok((report(plan, &struck, &measured, audit), summary))
}

/// Checks the members' books, and that rebalancing cost none more than its budget.
async fn audit_members(
    plan: &ChaosPlan,
    agents: &[Arc<Agent>],
    accounts: &Accounts,
    audit: &mut ClusterAudit,
) -> Result<GroupChaos, ClusterError> {
    accounts.audit(audit);
    let count = |outcome| accounts.cycles.values().filter(|it| it.outcome == outcome).count();
    let mut summary = GroupChaos {
        members: agents.len(),
        cycles_committed: count(Outcome::Committed),
        cycles_rolled_back: count(Outcome::RolledBack),
        rebalancing: accounts.figures(),
        ..GroupChaos::default()
    };
    for (agent, cost_msat) in agents.iter().zip(accounts.costs_msat()) {
        let status = agent.lone_status().await.map_err(group::failed(agent))?;
        summary.budget_msat = status.budget_hour_msat * plan.duration_ms.div_ceil(HOUR_MS);
        summary.highest_cost_msat = summary.highest_cost_msat.max(cost_msat);
        audit.invariants_checked += 1;
        if cost_msat > summary.budget_msat.into() {
            let index = agent.index();
            audit.violations.push(format!("agent {index}: {cost_msat} msat exceed its fee budget"));
        }
    }
    Ok(summary)
}

/// The number of connections of each agent that answers.
async fn connections(cluster: &Cluster) -> Vec<u64> {
    let agents = cluster.agents();
    let asked = join_all(agents.iter().map(|agent| timeout(POLL_LIMIT, agent.group_status())));
    asked.await.into_iter().flatten().flatten().map(|status| status.connected() as u64).collect()
}

struct Faults<'a> {
    members: &'a [usize],
    cluster: Cluster,
    network: LdkNetwork,
    proxies: Proxies,
    rng: ChaCha8Rng,
    /// Each fault in force, with its node and its end.
    active: Vec<(Fault, usize, Instant)>,
    struck: Struck,
    in_flight: u64,
    on_leader: u64,
}

impl<'a> Faults<'a> {
    fn new(
        members: &'a [usize],
        cluster: Cluster,
        network: LdkNetwork,
        proxies: Proxies,
        seed: u64,
    ) -> Self {
        Self {
            members,
            cluster,
            network,
            proxies,
            rng: random::stream(seed, "group faults", 0),
            active: Vec::new(),
            struck: Struck::default(),
            in_flight: 0,
            on_leader: 0,
        }
    }

    fn is_struck(&self, node: usize) -> bool {
        self.active.iter().any(|(_, struck, _)| *struck == node)
    }

    fn between(&mut self, (least_ms, most_ms): (u64, u64)) -> Duration {
        Duration::from_millis(self.rng.random_range(least_ms..=most_ms))
    }

    /// Makes faults until the time is over; then everything runs again, and rebalancing is paused.
    async fn run(&mut self, plan: &ChaosPlan, progress: &Progress) -> Result<(), ClusterError> {
        let (start, epoch) = (Instant::now(), Duration::from_millis(plan.epoch_ms));
        let (mut due, mut block_due) = (start, start + epoch);
        let most_active = (self.members.len() / 3).max(1);
        while start.elapsed() < Duration::from_millis(plan.duration_ms) {
            let now = Instant::now();
            self.heal(now).await?;
            self.cluster.check_alive()?;
            self.network.check_alive().map_err(failed)?;
            if now >= due
                && self.active.len() < most_active
                && let Some(text) = self.strike_next(plan.epoch_ms, now >= due + epoch).await?
            {
                progress.stage(&text);
                due = Instant::now() + self.between(REST_MS);
            }
            if now >= block_due {
                self.network.chain.mine(1).await.map_err(|error| failed(error.into()))?;
                block_due += epoch;
            }
            sleep(POLL).await;
        }
        if let Some(last_end) = self.active.iter().map(|(_, _, until)| *until).max() {
            self.heal(last_end).await?;
        }
        for node in 0..self.network.members.len() {
            self.network.ready(node).await.map_err(failed)?;
        }
        group::set_rebalancing(&self.cluster.agents(), false).await
    }

    /// The nodes on the routes of all circular payments in flight, their senders included.
    async fn in_circular_payments(&self) -> Vec<usize> {
        let nodes = &self.network.members;
        let up = self.members.iter().filter(|node| !self.is_struck(**node));
        let asked = up.map(|node| timeout(POLL_LIMIT, nodes[*node].node.history()));
        let histories = join_all(asked).await.into_iter().flatten().flatten();
        let keys = histories.flat_map(|history| history.pending).flatten().map(|htlc| htlc.to);
        keys.filter_map(|key| nodes.iter().position(|node| node.key == key)).collect()
    }

    /// The leader, if no fault is in force against it.
    async fn leader(&self) -> Option<usize> {
        let witness =
            self.cluster.agents().into_iter().find(|agent| !self.is_struck(agent.index()))?;
        let key = witness.group_status().await.ok()?.leader?;
        let leader = self.network.members.iter().position(|node| node.key.to_string() == key);
        leader.filter(|leader| !self.is_struck(*leader))
    }

    /// Begins a fault if it has a target, and describes it.
    async fn strike_next(
        &mut self,
        epoch_ms: u64,
        is_overdue: bool,
    ) -> Result<Option<String>, ClusterError> {
        let counts = self.struck.counts;
        let is_leaders_turn =
            counts.kills + counts.pauses + counts.partitions > self.on_leader * LEADER_EVERY;
        if is_leaders_turn && let Some(leader) = self.leader().await {
            self.on_leader += 1;
            let duration = self.between((epoch_ms + 1, epoch_ms * LEADER_FAULT_EPOCHS));
            return Ok(Some(
                self.strike(leader, &Fault::OF_LEADER, duration).await? + ", the leader",
            ));
        }
        let mut targets = self.in_circular_payments().await;
        let in_flight = !targets.is_empty();
        // Elections, consents and rebates need their share of faults too.
        if !in_flight && is_overdue {
            targets = self.members.to_vec();
        }
        targets.retain(|node| !self.is_struck(*node));
        let Some(&node) = targets.choose(&mut self.rng) else { return Ok(None) };
        self.in_flight += u64::from(in_flight);
        let faults: &[Fault] =
            if self.members.contains(&node) { &Fault::OF_MEMBERS } else { &Fault::OF_NODES };
        let duration = self.between(FAULT_MS);
        let text = self.strike(node, faults, duration).await?;
        Ok(Some(if in_flight { text + ", HTLC in flight" } else { text }))
    }

    /// Begins one of `faults`, and describes it.
    async fn strike(
        &mut self,
        node: usize,
        faults: &[Fault],
        duration: Duration,
    ) -> Result<String, ClusterError> {
        let agent = self.members.iter().position(|member| *member == node);
        let fault = faults[self.rng.random_range(0..faults.len())];
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        match (fault, agent) {
            (Fault::KillAgent | Fault::KillBoth, Some(it)) => {
                self.cluster.signal(it, Signal::Kill)?
            }
            (Fault::PauseAgent, Some(it)) => self.cluster.signal(it, Signal::Pause)?,
            _ => {}
        }
        match fault {
            Fault::KillNode | Fault::KillBoth => self.network.kill(node).map_err(failed)?,
            Fault::PauseNode => self.signal_node(node, process::Signal::STOP)?,
            // A node that has just restarted may not listen yet, and has no peers then.
            Fault::Disconnect => {
                drop(self.network.members[node].node.disconnect(duration_ms).await)
            }
            Fault::CutAgents => self.proxies.split(&[Proxies::ANYONE], Link::Cut),
            Fault::KillAgent | Fault::PauseAgent => {}
        }
        let counts = &mut self.struck.counts;
        *match fault {
            Fault::KillAgent | Fault::KillNode | Fault::KillBoth => &mut counts.kills,
            Fault::PauseAgent | Fault::PauseNode => &mut counts.pauses,
            Fault::Disconnect | Fault::CutAgents => &mut counts.partitions,
        } += 1;
        self.active.push((fault, node, Instant::now() + duration));
        Ok(format!("{} {node} for {duration_ms} ms", fault.name()))
    }

    /// Ends the faults that are over at `now`.
    async fn heal(&mut self, now: Instant) -> Result<(), ClusterError> {
        let over: Vec<_> = self.active.extract_if(.., |(_, _, until)| *until <= now).collect();
        for (fault, node, _) in over {
            match fault {
                Fault::KillNode | Fault::KillBoth => {
                    self.network.begin_again(node).map_err(failed)?
                }
                Fault::PauseNode => self.signal_node(node, process::Signal::CONT)?,
                Fault::CutAgents => {
                    self.struck
                        .fewest_peers
                        .extend(connections(&self.cluster).await.into_iter().min());
                    if self.active.iter().all(|(other, ..)| *other != Fault::CutAgents) {
                        self.proxies.heal();
                    }
                }
                Fault::KillAgent | Fault::PauseAgent | Fault::Disconnect => {}
            }
            match (fault, self.members.iter().position(|member| *member == node)) {
                (Fault::KillAgent | Fault::KillBoth, Some(agent)) => {
                    self.cluster.start_member(agent)?;
                    self.cluster.wait_ready(agent).await?;
                    group::set_rebalancing(&self.cluster.agents()[agent..=agent], true).await?;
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
