//! The comparison for a group: the same payments with no rebalancing, with each member rebalancing
//! alone, and with the members as a group. Payers get no hints in any arm.

use super::nodes::{settle_ldk, start_payment};
use super::observe::{CycleOutcome, CycleSeen, EpochSeen, Observations, Observer};
use super::payments::{PaymentResult, Tally, drive_by};
use super::restored::{RestoredLiquidity, depleted_ratio, ends, shortfall_msat};
use super::{ArmOutcome, LightningFigures, Live, Progress, RunPlan, Sample};
use crate::error::ClusterError;
use crate::group::{self, Accounts, CycleRow, RebalancingFigures, SettledCycle, Setup};
use crate::launch::lightning::{failed, start_lightning_scaled};
use crate::launch::{Agent, Cluster, Starter};
use crate::measure;
use crate::scenario::GroupPlan;
use crate::topology::Graph;
use debal_ldk_client::{LdkNetwork, NetworkError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Time for the last HTLCs and cycles to end, and for rebates to be paid.
const SETTLE_LIMIT: Duration = Duration::from_secs(45);
/// Samples of the balances per epoch.
const SAMPLES_PER_EPOCH: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Arm {
    Off,
    Alone,
    Together,
}

/// The names of the arms, in the order in which they run.
pub(crate) const ARM_NAMES: [&str; 3] = ["off", "alone", "together"];

impl Arm {
    const fn name(self) -> &'static str {
        ARM_NAMES[self as usize]
    }
}

/// The results of one arm.
pub(crate) struct GroupArm {
    pub(crate) outcome: ArmOutcome,
    pub(crate) rebalancing: RebalancingFigures,
    /// The shortfall of the members' channels below half their capacity, averaged over the run.
    pub(crate) shortfall_msat: u64,
    /// The share of their channels below a tenth of their capacity, averaged over the run.
    pub(crate) depleted_ratio: f64,
    /// The reduction of the shortfall by circular payments and cycles.
    pub(crate) restored_msat: i64,
    /// The change of the members' balances, less that from their own payments as customers.
    pub(crate) net_earnings_msat: i64,
    pub(crate) cycles: Vec<CycleRow>,
    pub(crate) settled: Vec<SettledCycle>,
}

/// Runs the three arms. The last payments of one may still be retrying while the next starts.
pub(crate) async fn run(
    plan: &RunPlan,
    group: &GroupPlan,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<[GroupArm; 3], ClusterError> {
    let turn = watch::Sender::new(0);
    let run = async |arm: Arm| {
        // The sender outlives this.
        drop(turn.subscribe().wait_for(|turn| *turn == arm as usize).await);
        let (running, cluster) = Running::start(plan, group, arm, starter, progress).await?;
        running.pay_and_audit(cluster, || turn.send_modify(|turn| *turn += 1)).await
    };
    Ok(tokio::try_join!(run(Arm::Off), run(Arm::Alone), run(Arm::Together))?.into())
}

struct Running<'a> {
    plan: &'a RunPlan,
    members: &'a [usize],
    arm: Arm,
    progress: &'a Progress,
    network: LdkNetwork,
    /// With the channels' ids on this chain.
    graph: Graph,
    /// Each node's Lightning key.
    keys: Vec<String>,
    agents: Vec<Arc<Agent>>,
    opened_s: f64,
}

/// Data collected while payments run.
#[derive(Default)]
struct Watched {
    samples: Vec<Sample>,
    shortfalls_msat: Vec<u64>,
    depleted_ratios: Vec<f64>,
    restored: RestoredLiquidity,
    seen: Observations,
    counters: Vec<BTreeMap<String, f64>>,
}

impl<'a> Running<'a> {
    async fn start(
        plan: &'a RunPlan,
        group: &'a GroupPlan,
        arm: Arm,
        starter: &Arc<dyn Starter>,
        progress: &'a Progress,
    ) -> Result<(Self, Cluster), ClusterError> {
        let (name, started) = (arm.name(), Instant::now());
        progress.stage(&format!("{name}: starting Lightning nodes and opening channels"));
        let directory = plan.directory.join(format!("{name}-lightning"));
        let members = &group.members;
        let clock_scale = group.scenario.clock_scale(plan.epoch_ms);
        let (network, graph) =
            start_lightning_scaled(&plan.graph, &plan.first_msat, &directory, clock_scale).await?;
        // Nodes announce their aliases at the next block.
        network.mine(1).await.map_err(failed)?;
        let opened_s = started.elapsed().as_secs_f64();
        let mode = if arm == Arm::Off { "observe" } else { "act" };
        let RunPlan { seed, epoch_ms, .. } = *plan;
        let listeners = &group::direct_listeners(members.len())?;
        let setup = Setup { members, seed, epoch_ms, mode, many_cycles: false, listeners };
        let cluster = setup.start(&network, &plan.directory.join(name), starter).await?;
        let agents = cluster.agents();
        let keys: Vec<String> = network.members.iter().map(|node| node.key.to_string()).collect();
        progress.page().inspect(|page| page.begin_arm(arm as usize, keys.clone(), &agents));
        if arm == Arm::Together {
            progress.stage(&format!("{name}: {} agents form a group", agents.len()));
            group::form(&agents, epoch_ms).await?;
        }
        Ok((Self { plan, members, arm, progress, network, graph, keys, agents, opened_s }, cluster))
    }

    /// `sent` is called once the last payment has been started.
    async fn pay_and_audit(
        self,
        mut cluster: Cluster,
        sent: impl FnOnce(),
    ) -> Result<GroupArm, ClusterError> {
        let Self { plan, network, agents, .. } = &self;
        let tally = Arc::new(Tally::default());
        group::set_rebalancing(agents, true).await?;
        let paying = async {
            Ok(drive_by(&plan.payments, &tally, |payment| start_payment(network, payment)).await)
        };
        let watching = async {
            let watched = self.watch(&mut cluster, &tally).await?;
            group::set_rebalancing(agents, false).await?;
            self.progress.stage(&format!("{}: waiting for the last payments", self.arm.name()));
            sent();
            let in_group = self.arm == Arm::Together;
            if in_group {
                Accounts::settle(network, agents, None, SETTLE_LIMIT).await?;
            }
            Ok::<_, ClusterError>(watched)
        };
        let (payments, watched) = tokio::try_join!(paying, watching)?;
        cluster.check_alive()?;
        let arm = self.audit(payments, watched).await?;
        if let Err(late) = cluster.stop().await {
            self.progress.stage(&format!("warning: {late}"));
        }
        Ok(arm)
    }

    /// Samples and shows progress, and mines one block per epoch as mainnet does.
    async fn watch(&self, cluster: &mut Cluster, tally: &Tally) -> Result<Watched, ClusterError> {
        let (start, epoch_ms) = (Instant::now(), self.plan.epoch_ms);
        let (mut watched, mut blocks) = (Watched::default(), 0);
        watched.restored.set_balances(&self.plan.first_msat);
        let observer = Observer::start(&self.agents);
        loop {
            cluster.check_alive()?;
            self.network.check_alive().map_err(failed)?;
            let at_ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
            let first_msat = self.first_ends().await?;
            // The sample may already hold a payment in flight, which would then be applied twice.
            if self.count_restored(&mut watched.restored).await? == 0 {
                watched.restored.set_balances(&first_msat);
            }
            let imbalance = imbalance(&self.graph, &first_msat);
            watched.samples.push(Sample { at_ms, imbalance });
            watched.shortfalls_msat.push(shortfall_msat(&self.graph, self.members, &first_msat));
            watched.depleted_ratios.push(depleted_ratio(&self.graph, self.members, &first_msat));
            if let Some(agent) = self.agents.first().filter(|_| self.arm == Arm::Together) {
                watched.seen.epochs = observer.read(|seen| self.epochs(seen));
                // A failed progress query does not end a run; the audit queries again.
                see_cycles(&mut watched.seen, &agent.group_cycles().await.unwrap_or_default());
            }
            self.show(tally, &watched.seen, Sample { at_ms, imbalance }, &first_msat);
            if at_ms >= self.plan.duration_ms {
                for agent in self.agents.iter().filter(|_| self.arm == Arm::Together) {
                    let status = agent.group_status().await.map_err(group::failed(agent))?;
                    let sent = ("gossip_bytes_out".to_owned(), status.bytes_sent as f64);
                    watched.counters.push([sent].into());
                }
                return Ok(watched);
            }
            if blocks < at_ms / epoch_ms {
                self.network.mine(1).await.map_err(failed)?;
                blocks += 1;
            }
            sleep(Duration::from_millis(epoch_ms) / SAMPLES_PER_EPOCH).await;
        }
    }

    /// Returns the number of circular payments in flight.
    async fn count_restored(
        &self,
        restored: &mut RestoredLiquidity,
    ) -> Result<usize, ClusterError> {
        let mut in_flight = 0;
        let keys: Vec<_> = self.network.members.iter().map(|node| node.key).collect();
        for &sender in self.members {
            let history = self.network.members[sender].node.history().await;
            let history = history.map_err(|it| failed(NetworkError::Node(sender, it)))?;
            restored.count((&self.graph, &keys, self.members), sender, &history.succeeded);
            in_flight += history.pending.len();
        }
        Ok(in_flight)
    }

    /// The elections, with leaders named by their Lightning keys as nodes are everywhere else.
    fn epochs(&self, seen: &Observations) -> BTreeMap<u64, EpochSeen> {
        let by_key = |(identity, agents): (&String, &u64)| {
            let leader = self.agents.iter().find(|agent| agent.node() == identity)?;
            Some((self.keys[leader.index()].clone(), *agents))
        };
        let renamed = |(number, epoch): (&u64, &EpochSeen)| {
            let leaders = epoch.leaders.iter().filter_map(by_key).collect();
            (*number, EpochSeen { leaders, ..epoch.clone() })
        };
        seen.epochs.iter().map(renamed).collect()
    }

    fn show(&self, tally: &Tally, seen: &Observations, sample: Sample, first_msat: &[u64]) {
        let ((payments, succeeded), newest) = (tally.read(), seen.newest_leader());
        let leader = newest.and_then(|(_, key)| self.keys.iter().position(|known| known == key));
        let live = Live {
            arm: self.arm.name().to_owned(),
            elapsed_ms: sample.at_ms.min(self.plan.duration_ms),
            total_ms: self.plan.duration_ms,
            epoch: newest.map(|(epoch, _)| epoch),
            leader: leader.map(|node| self.graph.nodes[node].alias.clone()),
            cycles: seen.cycles_with(CycleOutcome::Committed).count() as u64,
            payments,
            succeeded,
            imbalance: sample.imbalance,
        };
        self.progress.show(&live);
        self.progress.page().inspect(|page| page.show(&live, first_msat, seen));
    }

    /// The balance of end 0 of every channel, in graph order.
    async fn first_ends(&self) -> Result<Vec<u64>, ClusterError> {
        let mut owned = BTreeMap::new();
        for (node, member) in self.network.members.iter().enumerate() {
            let list =
                member.node.list().await.map_err(|it| failed(NetworkError::Node(node, it)))?;
            owned.extend(list.iter().map(|it| ((node, it.channel), it.local_msat.0)));
        }
        let first = |it: &crate::topology::Channel| owned.get(&(it.ends[0], it.id)).copied();
        Ok(self.graph.channels.iter().map(|channel| first(channel).unwrap_or(0)).collect())
    }

    async fn audit(
        &self,
        payments: Vec<PaymentResult>,
        watched: Watched,
    ) -> Result<GroupArm, ClusterError> {
        let Watched {
            mut samples,
            shortfalls_msat,
            depleted_ratios,
            mut restored,
            mut seen,
            counters,
        } = watched;
        let Self { plan, network, graph, agents, members, .. } = self;
        let (mut audit, figures) = settle_ldk(network, graph, SETTLE_LIMIT).await?;
        let accounts = Accounts::read(network, agents, self.arm == Arm::Together).await?;
        accounts.audit(&mut audit);
        self.count_restored(&mut restored).await?;
        let final_msat = self.first_ends().await?;
        let at_ms = samples.last().map_or(0, |sample| sample.at_ms);
        samples.push(Sample { at_ms, imbalance: imbalance(graph, &final_msat) });
        let cycles: Vec<CycleRow> = accounts.cycles.values().cloned().collect();
        see_cycles(&mut seen, &cycles);
        seen.planned.insert((0, 0), cycles.len() as u64);
        let mut rss_bytes = Vec::new();
        for agent in agents {
            rss_bytes.extend(agent.lone_status().await.map(|status| status.rss_bytes));
        }
        let owned = |first_msat| owned_msat(graph, members, first_msat);
        let gained_msat = owned(&final_msat) - owned(&plan.first_msat);
        Ok(GroupArm {
            rebalancing: accounts.figures(),
            shortfall_msat: shortfalls_msat.iter().sum::<u64>()
                / shortfalls_msat.len().max(1) as u64,
            depleted_ratio: depleted_ratios.iter().sum::<f64>()
                / depleted_ratios.len().max(1) as f64,
            restored_msat: restored.msat,
            net_earnings_msat: gained_msat - received_as_customers_msat(members, &payments),
            cycles,
            settled: accounts.settled_cycles(&self.keys),
            outcome: ArmOutcome {
                nodes: self.keys.clone(),
                payments,
                samples,
                final_msat,
                observations: seen,
                counters,
                delivery_us: Vec::new(),
                rss_bytes,
                audit,
                lightning: Some(LightningFigures { opened_s: self.opened_s, ..figures }),
            },
        })
    }
}

fn see_cycles(seen: &mut Observations, cycles: &[CycleRow]) {
    for cycle in cycles {
        let outcome = match cycle.outcome.as_str() {
            "committed" => CycleOutcome::Committed,
            "rolled_back" => CycleOutcome::RolledBack,
            "refused" => CycleOutcome::Refused,
            _ => continue,
        };
        let CycleRow { amount_msat, hops, duration_ms, .. } = *cycle;
        let ended =
            CycleSeen { outcome, amount_msat, hops, duration_ms, reason: cycle.reason.clone() };
        if seen.cycles.insert(cycle.id.clone(), ended).is_none() && cycle.is_committed() {
            let path = cycle.route.iter().map(|hop| hop.node.clone()).collect();
            seen.paths.push((cycle.id.clone(), path));
        }
    }
}

fn imbalance(graph: &Graph, first_msat: &[u64]) -> f64 {
    let mut ratios = vec![Vec::new(); graph.nodes.len()];
    for (node, local, capacity) in ends(graph, first_msat) {
        ratios[node].push(measure::ratio(local, capacity));
    }
    measure::imbalance(&ratios)
}

fn owned_msat(graph: &Graph, members: &[usize], first_msat: &[u64]) -> i64 {
    let own = ends(graph, first_msat).filter(|(node, ..)| members.contains(node));
    own.map(|(_, local, _)| local.cast_signed()).sum()
}

/// The members' received payments, less their sent payments and fees.
fn received_as_customers_msat(members: &[usize], payments: &[PaymentResult]) -> i64 {
    let net = |PaymentResult { payment, fee_msat, .. }: &PaymentResult| {
        let of = |node, msat: u64| if members.contains(&node) { msat.cast_signed() } else { 0 };
        of(payment.to, payment.amount_msat) - of(payment.from, payment.amount_msat + fee_msat)
    };
    payments.iter().filter(|result| result.succeeded).map(net).sum()
}
