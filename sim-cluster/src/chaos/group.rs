//! Runs the chaos test on a group: its agents and any LDK nodes are killed, paused and cut off,
//! while some members forge messages and one never pays its rebates.

use super::dishonest::MixedStarter;
use super::faults::{Faults, connections};
use super::report::{ChaosPlan, ChaosReport, Measured, mean, report};
use super::soak::SoakSummary;
use crate::error::ClusterError;
use crate::group::{
    self, Accounts, Goal, LAPSE_LIMIT, Links, Lists, Membership, Outcome, RebalancingFigures,
    Setup, Tuning,
};
use crate::launch::lightning::failed;
use crate::launch::{Agent, Cluster, Starter, start_lightning};
use crate::nodes::audit_at_rest;
use crate::run::{ClusterAudit, Progress, Tally, pay_over_ldk, send_all};
use debal_lightning::ldk::LdkNode;
use debal_nodes::ldk::cluster::NetworkError;
use debal_plan::topology::Graph;
use debal_types::HOUR_MS;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time after healing for cycles to end and rebates to be paid.
pub(super) const HEAL_LIMIT: Duration = Duration::from_secs(120);
const MINUTE_MS: u64 = 60_000;

/// The results of chaos on a group, in addition to [`ChaosReport`].
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct GroupChaos {
    pub(crate) members: usize,
    pub(crate) goal: Goal,
    /// The members that forge messages.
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
    /// `None` without `--days`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) soak: Option<SoakSummary>,
}

/// The members and settings of the group under test.
#[derive(Clone, Copy)]
pub(crate) struct GroupPlan<'a> {
    pub(crate) chaos: &'a ChaosPlan,
    /// Node numbers, the founder first.
    pub(crate) members: &'a [usize],
    pub(crate) goal: Goal,
    /// Without lists, all members form one invited group.
    pub(crate) lists: Option<&'a Lists>,
}

impl<'a> GroupPlan<'a> {
    /// The node numbers of each group, its founder first.
    pub(super) fn rosters(self) -> Vec<Vec<usize>> {
        self.lists.map_or_else(|| vec![self.members.to_vec()], |lists| lists.rings.clone())
    }

    /// The memberships of each group, in the order of [`Self::rosters`].
    pub(super) fn memberships(self, agents: &[Arc<Agent>]) -> Vec<Vec<Membership>> {
        self.lists
            .map_or_else(|| vec![Membership::invited(agents)], |lists| lists.memberships(agents))
    }

    /// Starts all processes and forms the group, with rebalancing paused. The returned graph has
    /// the channels' ids on this chain.
    pub(super) async fn start(
        self,
        tuning: Tuning,
        starter: Arc<dyn Starter>,
        progress: &Progress,
    ) -> Result<(Faults<'a>, Graph), ClusterError> {
        let Self { chaos: plan, members, goal, lists } = self;
        let ChaosPlan { seed, epoch_ms, .. } = *plan;

        progress.stage("starting Lightning nodes and opening channels");
        let directory = plan.directory.join("lightning");
        let (network, graph) = start_lightning(&plan.graph, &plan.first_msat, &directory).await?;

        let links = Links::between_agents(members.len()).await?;
        let setup = Setup {
            nodes: members,
            spare: None,
            seed,
            epoch_ms,
            tuning,
            preset: None,
            goal,
            links: &links,
            lists,
        };
        let specs = setup.prepare(&network, &plan.directory.join("agents"))?;

        let cluster = if let Some(lists) = lists {
            progress.stage(&format!("{} agents form {} rings", members.len(), lists.rings.len()));
            group::start_rings(specs, starter, lists, epoch_ms).await?
        } else {
            let cluster = Cluster::start(specs, starter).await?;
            let agents = cluster.agents();
            progress.stage(&format!("{} agents form a group", agents.len()));
            group::form(&agents, epoch_ms).await?;
            if goal == Goal::Balance {
                group::trust_each_other(&agents).await?;
            }
            cluster
        };
        Ok((Faults::new(self, cluster, network, links.proxies), graph))
    }
}

/// Runs chaos on a group. The last quarter of its members lie, and the very last also never pays
/// its rebates.
pub(crate) async fn run_group(
    group: GroupPlan<'_>,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<(ChaosReport, GroupChaos), ClusterError> {
    let GroupPlan { chaos: plan, members, goal, .. } = group;
    let honest_count = members.len() - members.len().div_ceil(4);
    let dishonest = &members[honest_count..];
    let mixed = Arc::new(MixedStarter::new(starter, dishonest)?);
    let (mut faults, graph) = group.start(Tuning::ManyCycles, mixed.clone(), progress).await?;
    let agents = faults.cluster.agents();

    let defaulter = members.last().copied();
    let nodes: Vec<LdkNode> =
        faults.network.members.iter().map(|member| member.node.clone()).collect();
    if let Some(node) = defaulter {
        nodes[node]
            .refuse_to_pay()
            .await
            .map_err(|error| failed(NetworkError::Node(node, error)))?;
        progress.stage(&format!("member {node} never pays a rebate"));
    }

    let is_enabled = true;
    group::set_rebalancing(&agents, is_enabled).await?;
    // The agents' mean number of connections before any fault.
    let peers_whole = mean(&connections(&faults.cluster).await).unwrap_or(0.0);

    let pay = |payment: crate::demand::Payment| {
        let node = |number: usize| nodes.get(number).cloned();
        Some(pay_over_ldk(node(payment.from)?, node(payment.to)?, payment))
    };
    let tally = Arc::new(Tally::default());
    let paying = async { Ok(send_all(&plan.payments, &tally, pay).await) };
    let duration = Duration::from_millis(plan.duration_ms);
    let (payments, ()) = tokio::try_join!(paying, faults.run(duration, plan.epoch_ms, progress))?;

    progress.stage("faults ended; waiting for cycles and rebates, then auditing");
    let healed = Instant::now();
    let Faults { mut cluster, network, injected, in_flight, on_leader, .. } = faults;
    // Consents to cycles take minutes to lapse, so a run of under a minute does not wait for them.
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
        goal,
        dishonest_members: dishonest.len(),
        forgeries: mixed.forgeries(),
        faults_in_flight: in_flight,
        faults_on_leader: on_leader,
        ..summary
    };
    Ok((report(plan, &injected, &measured, audit), summary))
}

/// Checks the members' books, and that rebalancing cost none more than its budget.
async fn audit_members(
    plan: &ChaosPlan,
    agents: &[Arc<Agent>],
    accounts: &Accounts,
    audit: &mut ClusterAudit,
) -> Result<GroupChaos, ClusterError> {
    accounts.audit(audit);

    let count = |outcome| accounts.cycles.values().filter(|cycle| cycle.outcome == outcome).count();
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
