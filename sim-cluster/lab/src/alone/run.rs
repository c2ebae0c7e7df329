//! Simulates one *arm* of experiment B9, which is one of the setups that it compares. It runs a
//! node, its customers, and optionally an agent in `act` mode, hour by hour. An unmeasured
//! *history* of traffic precedes the measured days.
//!
//! The liquidity manager is the agent's real one. Its spending is measured from the network's
//! balances, and not taken from its records. Balance that it has bought, but that no customer has
//! used by the end, counts only as a cost.

use super::forecasts::ForecastLog;
use super::job::NOW_S;
use super::node::RoutingNode;
use super::{DAY_S, HOUR_S, broken};
use crate::benchmarks::BenchError;
use crate::train::inputs::TERMS;
use async_trait::async_trait;
use debal_learn::needs::NeedModel;
use debal_liquidity::{Policy, Proposal};
use debal_rebalance::engine::simulated::Network;
use debal_rebalance::manager::pass::{Round, run_round};
use debal_rebalance::manager::runner::PassState;
use debal_rebalance::manager::{Advisor, ApprovalQueue, LiquidityManager, SpendingFile, Terms};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use sim_cluster::random::stream;
use std::path::Path;
use std::sync::Arc;

/// The agent observes this many hours at the end of the history.
const OBSERVED_H: u64 = 7 * 24;
/// The share of rebalances in which the agent is killed.
const KILL_SHARE: f64 = 0.1;
/// A kill comes within this many yields to the scheduler.
const MAX_YIELDS_BEFORE_KILL: u32 = 80;
/// Enough yields for the HTLCs that a restart has cancelled to fail back.
const YIELDS_AFTER_RESTART: u32 = 200;

/// The demand for a node. It must not depend on the node's actions, so that all arms of a seed get
/// the same payments.
pub trait Customers {
    /// Runs the hour that ends at `now_s`.
    fn hour(&mut self, node: &mut RoutingNode, now_s: u64);
}

#[derive(Clone, Copy)]
pub struct Schedule {
    /// The length of the history, which is at least a week.
    pub history_days: u64,
    pub days: u64,
    /// The interval between the agent's rounds.
    pub every_h: u64,
    pub fees: Fees,
}

/// When the node's rule file is applied.
#[derive(Clone, Copy, PartialEq)]
pub enum Fees {
    Never,
    /// In every pass, and also without an agent.
    Always,
    /// In two passes a day, which is the agent's limit for gossiping new fees. The arms with
    /// learned fees use this.
    TwiceDaily,
}

#[derive(Clone, Copy)]
pub struct Agent<'a> {
    /// The learned policy. Without it, the manager's hand-written rule chooses the rebalances.
    pub model: Option<&'a NeedModel>,
    pub policy: &'a Policy,
    /// With a seed, the agent records its spending on disk, and is killed in some rebalances.
    pub kill_seed: Option<u64>,
}

/// The cost of a rebalance.
pub struct Cost {
    at_s: u64,
    peer: String,
    msat: u64,
}

/// The result of an arm.
pub struct Run {
    pub node: RoutingNode,
    start_s: u64,
    /// The cost of each circular payment.
    pub circular: Vec<Cost>,
    pub kills: u32,
    /// Empty if an agent has rebalanced, or fees were learned.
    pub forecasts: ForecastLog,
}

/// Fails if the `costs` of the last `span_s` seconds exceed the budget.
fn check_budget<'a>(
    costs: impl Iterator<Item = &'a Cost>,
    span_s: u64,
    budget_msat: u64,
    now_s: u64,
) -> Result<(), BenchError> {
    let spent: u64 = costs.filter(|cost| cost.at_s + span_s > now_s).map(|cost| cost.msat).sum();
    if spent > budget_msat {
        return Err(broken(format!("{spent} msat in {span_s} s, the budget is {budget_msat}")));
    }
    Ok(())
}

impl Run {
    pub fn spent_sat(&self) -> f64 {
        self.circular.iter().map(|cost| cost.msat).sum::<u64>() as f64 / 1e3
    }

    pub fn net_sat(&self) -> f64 {
        self.node.fees_since_msat(self.start_s) as f64 / 1e3 - self.spent_sat()
    }

    fn record_circular(&mut self, peer: &str, msat: u64, now_s: u64) -> Result<(), BenchError> {
        self.circular.push(Cost { at_s: now_s, peer: peer.to_owned(), msat });
        let Terms { hour_msat, day_msat, peer_msat, .. } = TERMS;
        check_budget(self.circular.iter(), HOUR_S, hour_msat, now_s)?;
        check_budget(self.circular.iter(), DAY_S, day_msat, now_s)?;
        check_budget(self.circular.iter().filter(|cost| cost.peer == peer), DAY_S, peer_msat, now_s)
    }
}

async fn yield_times(count: u32) {
    for _ in 0..count {
        tokio::task::yield_now().await;
    }
}

struct RunningAgent<'a> {
    agent: Agent<'a>,
    network: &'a Network,
    directory: &'a Path,
    liquidity: LiquidityManager<'a>,
    kill_rng: Option<ChaCha8Rng>,
    fees: Fees,
    fees_decided_s: u64,
}

/// Starts a liquidity manager from its files alone, as after a crash.
async fn start_manager<'a>(
    agent: Agent<'_>,
    node: &'a Network,
    directory: &Path,
) -> Result<LiquidityManager<'a>, BenchError> {
    let spending = match agent.kill_seed {
        Some(_) => SpendingFile::open(directory).map_err(broken)?,
        None => SpendingFile::default(),
    };
    let queue = Arc::new(ApprovalQueue::new(TERMS, spending));
    if let Some(model) = agent.model {
        queue.set_advisor(Advisor::deciding(model.clone()));
    }
    let policy = agent.policy.clone();
    queue.set_policy(policy);

    let state = Some(directory.to_owned());
    let mut liquidity = LiquidityManager {
        approvals: queue,
        node,
        state,
        on_event: Box::new(drop),
        graph_s: 0,
        last: PassState::default(),
    };

    liquidity.end_open().await.map_err(broken)?;
    yield_times(YIELDS_AFTER_RESTART).await;
    Ok(liquidity)
}

/// One round of an agent.
struct AgentRound<'a, 'b> {
    manager: &'b mut RunningAgent<'a>,
    run: &'b mut Run,
    now_s: u64,
}

#[async_trait(?Send)]
impl Round for AgentRound<'_, '_> {
    type Error = BenchError;

    async fn pass(&mut self) -> Result<Vec<Proposal>, BenchError> {
        let Self { manager, run, now_s } = self;
        run.node.are_fees_due = match manager.fees {
            Fees::Never => false,
            Fees::Always => true,
            Fees::TwiceDaily => *now_s >= manager.fees_decided_s + DAY_S / 2,
        };
        if run.node.are_fees_due {
            manager.fees_decided_s = *now_s;
        }

        let proposals = run.node.run_pass(&mut manager.liquidity, *now_s).await.map_err(broken)?;
        run.node.set_decided_fees(*now_s);
        Ok(proposals)
    }

    async fn execute(&mut self, proposal: &Proposal) -> Result<bool, BenchError> {
        let Self { manager, run, now_s } = self;
        let kill_after = manager.kill_rng.as_mut().and_then(|rng| {
            // Both values are always drawn, so that later draws do not depend on the first.
            let is_due = rng.random_bool(KILL_SHARE);
            is_due.then_some(rng.random_range(0..MAX_YIELDS_BEFORE_KILL))
        });

        let before_msat = run.node.funds_msat();
        // A kill drops the unfinished payment, as a crash would.
        let is_killed = tokio::select! {
            biased;
            done = manager.liquidity.pay_circular(proposal, *now_s) => {
                done.map(|_| false).map_err(broken)?
            }
            () = yield_times(kill_after.unwrap_or(0)), if kill_after.is_some() => true,
        };

        if is_killed {
            run.kills += 1;
            manager.liquidity =
                start_manager(manager.agent, manager.network, manager.directory).await?;
        }

        let cost_msat = before_msat.saturating_sub(run.node.funds_msat());
        run.record_circular(&proposal.need.peer, cost_msat, *now_s)?;
        Ok(true)
    }
}

/// Runs the history and then the measured days. Without an `agent`, nothing is rebalanced, and
/// forecasts are recorded unless fees are learned. Fails if the agent exceeds a budget.
pub async fn simulate(
    node: RoutingNode,
    mut customers: impl Customers,
    schedule: Schedule,
    agent: Option<Agent<'_>>,
) -> Result<Run, BenchError> {
    let network = &node.network.clone();
    let directory = tempfile::tempdir().map_err(|error| BenchError::Write(error.to_string()))?;
    let directory = directory.path();

    let mut manager = None;
    if let Some(agent) = agent {
        let liquidity = start_manager(agent, network, directory).await?;
        let kill_rng = agent.kill_seed.map(|seed| stream(seed, "kills", 0));
        let fees = schedule.fees;
        manager = Some(RunningAgent {
            agent,
            network,
            directory,
            liquidity,
            kill_rng,
            fees,
            fees_decided_s: 0,
        });
    }

    let first_measured_h = schedule.history_days * 24;
    let end_h = first_measured_h + schedule.days * 24;
    let mut run = Run {
        node,
        start_s: NOW_S + first_measured_h * HOUR_S,
        circular: Vec::new(),
        kills: 0,
        forecasts: ForecastLog::default(),
    };

    let is_unmanaged = agent.is_none() && schedule.fees != Fees::TwiceDaily;
    let mut fees_due_s = 0;
    for hour in 0..end_h {
        let now_s = NOW_S + hour * HOUR_S;
        let is_measured = hour >= first_measured_h;
        let is_pass_due = hour.is_multiple_of(schedule.every_h);
        if is_pass_due && hour + OBSERVED_H >= first_measured_h {
            run.node.observe(now_s);
        }

        // Run the agent's round if one is due. Otherwise the fee rules may still be due.
        match &mut manager {
            Some(manager) if is_measured && is_pass_due => {
                run_round(&mut AgentRound { manager, run: &mut run, now_s }).await?;
            }
            _ if is_pass_due && schedule.fees == Fees::Always => run.node.apply_rules(now_s),
            None if is_measured
                && is_pass_due
                && schedule.fees == Fees::TwiceDaily
                && now_s >= fees_due_s =>
            {
                fees_due_s = now_s + DAY_S / 2;
                run.node.apply_rules(now_s);
            }
            _ => {}
        }

        if is_unmanaged && is_measured && hour.is_multiple_of(24) {
            run.forecasts.note(&mut run.node, (hour - first_measured_h) / 24, now_s).await?;
        }
        customers.hour(&mut run.node, now_s + HOUR_S);
    }

    if let Some(fault) = &run.node.fee_manager.fault {
        return Err(broken(fault));
    }
    run.forecasts.close(&run.node, NOW_S + end_h * HOUR_S);
    Ok(run)
}
