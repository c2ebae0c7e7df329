//! Starts and controls the processes of one arm: Lightning nodes, agents, and the proxies between
//! the members. An *arm* is one run of the same payments: without rebalancing (`off`), with each
//! member rebalancing by itself (`alone`), or with the members in a group (`together`).
//!
//! The customers, the faults and the sampler share one [`Testbed`]. They are futures of one task,
//! and borrow no `RefCell` across an await.

use super::experiment::{Arm, Session};
use super::payments::Customers;
use super::timeline::FaultRecord;
use crate::chaos::Proxies;
use crate::error::ClusterError;
use crate::fault::Fault;
use crate::group::{self, CycleRow, Goal, Links, Setup, Tuning};
use crate::launch::lightning::start_lightning_scaled;
use crate::launch::{Agent, Backend, Cluster, Signal};
use crate::nodes::{Nodes, lnd};
use crate::scenario;
use debal_plan::topology::Graph;
use serde::Serialize;
use std::cell::RefCell;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

/// The number of cycles per member that `recent_cycles` requests. It covers the last two epochs of
/// a busy group.
const RECENT_CYCLES: usize = 8;

/// The faults in force.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct FaultState {
    /// The members whose agents run, the longest-running first.
    pub(crate) running: Vec<usize>,
    /// The members on the smaller side of a partition.
    pub(crate) minority: Vec<usize>,
    /// Whether a hop of the next cycle is set to fail.
    pub(crate) is_hop_armed: bool,
}

/// Where a user reaches the members of an interactive group.
#[derive(Clone)]
pub(crate) struct AccessInfo {
    pub(crate) members: Vec<MemberAccess>,
    pub(crate) spare: Option<SpareAccess>,
}

#[derive(Clone)]
pub(crate) struct MemberAccess {
    pub(crate) alias: String,
    pub(crate) directory: PathBuf,
    pub(crate) dashboard: String,
}

#[derive(Clone)]
pub(crate) struct SpareAccess {
    pub(crate) alias: String,
    pub(crate) config: PathBuf,
    pub(crate) invitation: String,
}

pub(crate) struct Testbed<'a> {
    pub(crate) session: &'a Session<'a>,
    pub(crate) arm: Arm,
    cluster: Mutex<Cluster>,
    pub(crate) nodes: Box<dyn Nodes>,
    /// The graph, with the channels' ids on this chain.
    pub(crate) graph: Graph,
    /// Each node's Lightning key.
    pub(crate) keys: Vec<String>,
    pub(crate) agents: Vec<Arc<Agent>>,
    pub(crate) proxies: Proxies,
    pub(crate) customers: Customers,
    pub(crate) faults: RefCell<FaultState>,
    spare_config: Option<PathBuf>,
    /// Seconds that the nodes took to open their channels.
    pub(super) opened_s: f64,
    /// The time of the first payment.
    pub(super) began: Instant,
    ended: watch::Sender<bool>,
}

async fn start_nodes(
    session: &Session<'_>,
    arm: Arm,
) -> Result<(Box<dyn Nodes>, Graph, Links), ClusterError> {
    let Session { plan, experiment, .. } = session;
    let directory = plan.directory.join(format!("{}-lightning", arm.name()));
    let linked = experiment.linked_nodes();
    if plan.backend == Backend::Lnd {
        let (network, graph, links) = lnd::start(plan, &linked, &directory).await?;
        return Ok((Box::new(network), graph, links));
    }

    let clock_scale = scenario::clock_scale(plan.epoch_ms);
    let (network, graph) =
        start_lightning_scaled(&plan.graph, &plan.first_msat, &directory, clock_scale).await?;
    // Nodes announce their aliases at the next block.
    network.mine_block().await?;
    Ok((Box::new(network), graph, Links::between_agents(linked.len()).await?))
}

impl<'a> Testbed<'a> {
    /// Starts all processes, and forms the group if the arm has one.
    pub(super) async fn start(session: &'a Session<'a>, arm: Arm) -> Result<Self, ClusterError> {
        let Session { plan, experiment, progress, .. } = session;
        let name = arm.name();
        let started = Instant::now();
        progress.stage(&format!("{name}: starting Lightning nodes and opening channels"));
        let (nodes, graph, links) = start_nodes(session, arm).await?;
        let opened_s = started.elapsed().as_secs_f64();

        let setup = Setup {
            nodes: &experiment.linked_nodes(),
            spare: experiment.spare,
            seed: plan.seed,
            epoch_ms: plan.epoch_ms,
            tuning: if experiment.is_interactive { Tuning::Interactive } else { Tuning::Defaults },
            preset: experiment.scenario.preset(experiment.agents.recorded.goal, arm),
            goal: experiment.agents.recorded.goal,
            links: &links,
            lists: None,
        };
        let mut specs = setup.prepare(&*nodes, &plan.directory.join(name))?;
        let spare_config =
            specs.pop_if(|spec| Some(spec.index) == experiment.spare).map(|spec| spec.config);
        let cluster = Cluster::start(specs, experiment.agents.starter(arm)?).await?;
        let agents = cluster.agents();

        let keys: Vec<String> = nodes.keys().iter().map(ToString::to_string).collect();
        let position = experiment.arms.partition_point(|earlier| *earlier < arm);
        progress.page().inspect(|page| page.begin_arm(position, keys.clone(), &agents));

        if arm == Arm::Together {
            progress.stage(&format!("{name}: {} agents form a group", agents.len()));
            group::form(&agents, plan.epoch_ms).await?;
            if experiment.agents.recorded.goal == Goal::Balance {
                group::trust_each_other(&agents).await?;
            }
        }

        let is_enabled = true;
        group::set_rebalancing(&agents, is_enabled).await?;
        let faults = FaultState { running: experiment.members.clone(), ..FaultState::default() };
        Ok(Self {
            session,
            arm,
            cluster: Mutex::new(cluster),
            nodes,
            graph,
            keys,
            agents,
            proxies: links.proxies,
            customers: Customers::default(),
            faults: RefCell::new(faults),
            spare_config,
            opened_s,
            began: Instant::now(),
            ended: watch::Sender::new(false),
        })
    }

    pub(super) async fn access_info(&self) -> Result<AccessInfo, ClusterError> {
        let mut access_info = AccessInfo { members: Vec::new(), spare: None };
        for agent in &self.agents {
            access_info.members.push(MemberAccess {
                alias: self.alias(agent.index()).to_owned(),
                directory: agent.socket().parent().map(PathBuf::from).unwrap_or_default(),
                dashboard: agent.web_link().await.map_err(group::failed(agent))?,
            });
        }
        if let Some((node, config)) = self.session.experiment.spare.zip(self.spare_config.clone()) {
            let founder = &self.agents[0];
            let invitation = founder.invite().await.map_err(group::failed(founder))?;
            access_info.spare =
                Some(SpareAccess { alias: self.alias(node).to_owned(), config, invitation });
        }
        Ok(access_info)
    }

    /// Under the goal `balance`, has each member trust the spare node once that has joined.
    pub(super) async fn trust_spare(&self) {
        let experiment = self.session.experiment;
        let Some(spare) = experiment.spare else { return };
        if experiment.agents.recorded.goal != Goal::Balance {
            return;
        }

        let trust = async |agent: &Arc<Agent>| {
            while agent.trust(&self.keys[spare]).await.is_err() {
                tokio::time::sleep(self.epoch()).await;
            }
        };
        self.unless_ended(futures::future::join_all(self.agents.iter().map(trust))).await;
    }

    pub(crate) fn members(&self) -> &[usize] {
        &self.session.experiment.members
    }

    pub(crate) fn alias(&self, node: usize) -> &str {
        &self.graph.nodes[node].alias
    }

    pub(crate) fn node_of(&self, key: &str) -> Option<usize> {
        self.keys.iter().position(|known| known == key)
    }

    pub(crate) const fn epoch(&self) -> Duration {
        Duration::from_millis(self.session.plan.epoch_ms)
    }

    /// The real time at which the scenario reaches `scenario_s`, given the slowdown.
    pub(crate) fn instant_of(&self, scenario_s: f64) -> Instant {
        self.began + Duration::from_secs_f64(scenario_s) * self.session.slowdown
    }

    /// Ends the phase in which payments are sent and faults are injected.
    pub(super) fn end(&self) {
        self.ended.send_replace(true);
    }

    pub(crate) fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    /// Awaits `work`, or returns `None` if `end` is called first.
    pub(crate) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut ended = self.ended.subscribe();
        tokio::select! {
            biased;
            done = work => Some(done),
            _ = ended.wait_for(|ended| *ended) => None,
        }
    }

    pub(crate) fn is_running(&self, node: usize) -> bool {
        self.faults.borrow().running.contains(&node)
    }

    pub(crate) fn running_agents(&self) -> Vec<&Agent> {
        let agent_of = |node: &usize| self.agents.iter().find(|agent| agent.index() == *node);
        self.faults.borrow().running.iter().filter_map(agent_of).map(Arc::as_ref).collect()
    }

    /// The agents that are queried about the group: the longest-running one on each side of a
    /// partition, the larger side first. One for each side is enough, because gossip tells it all
    /// that the others there know.
    pub(crate) fn witnesses(&self) -> Vec<&Agent> {
        let is_cut_off = |agent: &&Agent| self.faults.borrow().minority.contains(&agent.index());
        let (minority, majority): (Vec<_>, Vec<_>) =
            self.running_agents().into_iter().partition(is_cut_off);
        [majority, minority].iter().filter_map(|side| side.first().copied()).collect()
    }

    /// Moves a node to the end of the running agents, so that any other is preferred as a witness.
    /// This is needed if it has left the group, for example.
    pub(super) fn replace_witness(&self, node: usize) {
        self.faults.borrow_mut().running.sort_by_key(|running| *running == node);
    }

    pub(crate) async fn recent_cycles(&self) -> Vec<CycleRow> {
        let mut cycles = Vec::new();
        for witness in self.witnesses() {
            cycles.extend(
                witness.last_cycles(RECENT_CYCLES * self.agents.len()).await.unwrap_or_default(),
            );
        }
        cycles
    }

    fn position(&self, node: usize) -> Result<usize, ClusterError> {
        let position = self.members().iter().position(|member| *member == node);
        position.ok_or_else(|| ClusterError::Failed(format!("node {node} has no agent")))
    }

    pub(crate) async fn kill(&self, node: usize) -> Result<(), ClusterError> {
        self.faults.borrow_mut().running.retain(|running| *running != node);
        self.cluster.lock().await.signal(self.position(node)?, Signal::Kill)
    }

    pub(crate) async fn restart(&self, node: usize) -> Result<(), ClusterError> {
        self.check_processes()?;
        if self.is_running(node) {
            self.kill(node).await?;
        }

        let position = self.position(node)?;
        let mut cluster = self.cluster.lock().await;
        cluster.start_member(position)?;
        cluster.wait_ready(position).await?;
        self.faults.borrow_mut().running.push(node);
        group::set_rebalancing(&self.agents[position..=position], !self.has_ended()).await
    }

    pub(crate) fn record_fault(&self, fault: Fault, effect: String) {
        let at_s = (self.began.elapsed() / self.session.slowdown).as_secs();
        self.session.progress.notice(&format!("At {at_s} s: {effect}"));
        let mut timeline = self.session.timeline.borrow_mut();
        let epoch = timeline.current_epoch().unwrap_or(0);
        timeline.faults.push(FaultRecord { fault, at_s, epoch, effect });
    }

    /// Fails if a process has exited without an injected fault. In an interactive run the user may
    /// stop an agent, so its exit is only recorded, as a kill.
    pub(super) fn check_processes(&self) -> Result<(), ClusterError> {
        self.nodes.check_processes()?;
        // Skip the agents while a restart holds the lock. A later check finds any that has exited.
        let Ok(mut cluster) = self.cluster.try_lock() else { return Ok(()) };
        while let Some(exit) = cluster.take_exited() {
            let alias = self.alias(exit.node);
            let ended = format!("agent of {alias} exited ({})", exit.status);
            if !self.session.experiment.is_interactive {
                return Err(ClusterError::Failed(format!("the {ended}{}", exit.log)));
            }
            self.faults.borrow_mut().running.retain(|running| *running != exit.node);
            self.record_fault(Fault::Kill(alias.to_owned()), format!("The {ended}."));
        }
        Ok(())
    }

    pub(super) async fn stop(self) {
        if let Err(late) = self.cluster.into_inner().stop().await {
            self.session.progress.notice(&format!("warning: {late}"));
        }
    }
}
