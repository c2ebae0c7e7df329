//! Runs one arm of an experiment: sends its payments, injects its faults, samples the balances
//! meanwhile, and audits the result.
//!
//! An *arm* is one run of the same payments: without rebalancing (`off`), with each member
//! rebalancing by itself (`alone`), or with the members in a group (`together`).

use super::estimates::EstimateRecorder;
use super::experiment::{Arm, ArmError, Session};
use super::imbalance::{Imbalance, Scope};
use super::observe::{CycleOutcome, CycleSeen, EpochSeen, Observations, Observer};
use super::payments::PaymentResult;
use super::restored::{RestoredLiquidity, depleted_ratio, ends, shortfall_msat};
use super::testbed::Testbed;
use super::{ArmOutcome, ClusterAudit, LightningFigures, Sample, Snapshot, follow};
use crate::demand::Payment;
use crate::error::ClusterError;
use crate::fault::{FaultQueue, Injector};
use crate::group::{self, Accounts, CycleRow, Outcome, RebalancingFigures, SettledCycle};
use crate::measure;
use crate::nodes::audit_at_rest;
use debal_plan::topology::Graph;
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// The longest wait for rebates to be paid, and the time after which pending HTLCs count as stuck.
/// It is multiplied by the factor by which the run is slowed down.
const SETTLE_LIMIT: Duration = Duration::from_secs(45);
/// The samples of the balances per epoch. If payments take longer than the interval between two,
/// the machine counts as overloaded.
const SAMPLES_PER_EPOCH: u32 = 5;
/// The longest pause between two samples, which keeps the live page current in long epochs.
const MAX_SAMPLE_PAUSE: Duration = Duration::from_secs(3);
/// The wait after an error before looking for a process that has exited. A process closes its
/// sockets a moment before its exit can be seen.
const EXIT_DELAY: Duration = Duration::from_millis(300);

/// The results of one arm.
pub(crate) struct GroupArm {
    pub(crate) outcome: ArmOutcome,
    pub(crate) rebalancing: RebalancingFigures,
    /// The shortfall of the members' channels below half their capacity, averaged over the run.
    pub(crate) shortfall_msat: u64,
    /// The share of their channels below a tenth of their capacity, averaged over the run.
    pub(crate) depleted_ratio: f64,
    /// The reduction of the shortfall by circular payments and cycles; `None` for an endless arm.
    pub(crate) restored_msat: Option<i64>,
    /// The change of the members' balances, without the payments that they sent or received as
    /// customers.
    pub(crate) net_earnings_msat: i64,
    /// Samples from before the first payment until everything has settled.
    pub(crate) imbalance: Vec<Imbalance>,
    /// The imbalance of the channels between two members, at the same times.
    pub(crate) imbalance_between_members: Vec<Imbalance>,
    /// The mean of `imbalance` while payments ran. It omits the last sample, which the cycles after
    /// the payments have lowered.
    pub(crate) mean_imbalance_ratio: f64,
    /// Whether the machine was too slow to keep up with the payments, which distorts the results.
    pub(crate) was_overloaded: bool,
    pub(crate) cycles: Vec<CycleRow>,
    pub(crate) settled: Vec<SettledCycle>,
}

/// Runs one arm. `on_all_sent` is called once the last payment is due.
pub(super) async fn run(
    session: &Session<'_>,
    arm: Arm,
    on_all_sent: impl FnOnce(),
) -> Result<GroupArm, ArmError> {
    let testbed = Testbed::start(session, arm).await?;
    // Accept faults now, because the user sees the `fault` commands as soon as `access_info` is
    // published below.
    let faults = (arm == Arm::Together).then(|| session.controls.faults.open());
    if session.experiment.is_interactive {
        session.controls.access_info.send_replace(Some(testbed.access_info().await?));
    }

    let result = tokio::select! {
        result = pay_and_audit(&testbed, faults, on_all_sent) => result,
        () = session.controls.skip_audit.notified() => Err(ArmError::Stopped),
    };
    match result {
        Ok(_) => testbed.stop().await,
        // A failed call is often caused by a process that has exited, which is the better error.
        Err(_) => {
            sleep(EXIT_DELAY).await;
            testbed.check_processes()?;
        }
    }
    result
}

async fn stopped(session: &Session<'_>) {
    // This cannot fail, because the session owns the sender.
    drop(session.controls.stop.subscribe().wait_for(|stop| *stop).await);
}

/// The payments of the arm. An endless arm repeats them.
fn schedule<'a>(
    Session { plan, experiment, .. }: &'a Session<'_>,
) -> impl Iterator<Item = Payment> + 'a {
    let repetitions = if experiment.is_endless && !plan.payments.is_empty() { u64::MAX } else { 1 };
    (0..repetitions).flat_map(move |repetition| {
        let offset_ms = repetition * plan.duration_ms;
        plan.payments
            .iter()
            .map(move |payment| Payment { at_ms: offset_ms + payment.at_ms, ..*payment })
    })
}

/// Runs the payments, the faults and the sampler together. It then waits for cycles and rebates to
/// end, and audits.
async fn pay_and_audit(
    testbed: &Testbed<'_>,
    faults: Option<FaultQueue>,
    on_all_sent: impl FnOnce(),
) -> Result<GroupArm, ArmError> {
    let Testbed { session, nodes, agents, arm, .. } = testbed;
    let mut sampler = Sampler::new(testbed);

    let paying = async {
        let pay = |payment| session.experiment.senders.pay(&**nodes, &testbed.graph, payment);
        Ok(testbed.customers.pay(schedule(session), pay, stopped(session)).await)
    };

    let faults = async {
        if let Some(requests) = faults {
            // Record the current epoch first, so that a fault at 0 s is assigned to it.
            follow::poll(testbed).await;
            Injector::new(testbed).run(requests).await?;
        }
        Ok(())
    };

    let supervising = async {
        tokio::try_join!(faults, sampler.run(), testbed.trust_spare().map(Ok))?;

        let is_enabled = false;
        group::set_rebalancing(agents, is_enabled).await?;
        session.progress.stage(&format!("{}: waiting for the last payments", arm.name()));
        on_all_sent();
        if *arm == Arm::Together && session.experiment.spare.is_none() {
            group::await_open_cycles(agents).await?;
            Accounts::settle(&**nodes, agents, None, SETTLE_LIMIT * session.slowdown).await?;
        }
        Ok::<_, ArmError>(())
    };

    let (payments, ()) = tokio::try_join!(paying, supervising)?;
    testbed.check_processes()?;
    Ok(sampler.finish(payments).await?)
}

/// Audits the nodes, and the members' books if they can be compared with the nodes' records.
async fn audit(
    testbed: &Testbed<'_>,
) -> Result<(ClusterAudit, LightningFigures, Accounts), ClusterError> {
    let Testbed { session, nodes, graph, agents, arm, .. } = testbed;
    let (mut audit, figures) =
        audit_at_rest(&**nodes, graph, SETTLE_LIMIT * session.slowdown).await?;
    let accounts = Accounts::read(&**nodes, agents, *arm == Arm::Together).await?;

    let skip =
        |reason| session.progress.notice(&format!("The members' books are not audited: {reason}."));
    if audit.open_locks > 0 {
        skip("HTLCs are stuck");
    } else if session.experiment.spare.is_some() {
        skip("those of the spare node are missing");
    } else if accounts.is_truncated() {
        skip("the agents no longer list the first cycles");
    } else {
        accounts.audit(&mut audit);
    }
    Ok((audit, LightningFigures { opened_s: testbed.opened_s, ..figures }, accounts))
}

/// Collects data while payments run.
struct Sampler<'a> {
    testbed: &'a Testbed<'a>,
    samples: Vec<Sample>,
    imbalance: Vec<Imbalance>,
    imbalance_between_members: Vec<Imbalance>,
    shortfalls_msat: Vec<u64>,
    depleted_ratios: Vec<f64>,
    /// `None` in an endless arm, which cannot afford to read each node's whole history.
    restored: Option<RestoredLiquidity>,
    seen: Observations,
    counters: Vec<BTreeMap<String, f64>>,
    estimates: EstimateRecorder,
    has_warned: bool,
}

impl<'a> Sampler<'a> {
    fn new(testbed: &'a Testbed<'a>) -> Self {
        let mut restored = RestoredLiquidity::default();
        restored.set_balances(&testbed.session.plan.first_msat);
        Self {
            testbed,
            samples: Vec::new(),
            imbalance: Vec::new(),
            imbalance_between_members: Vec::new(),
            shortfalls_msat: Vec::new(),
            depleted_ratios: Vec::new(),
            restored: (!testbed.session.experiment.is_endless).then_some(restored),
            seen: Observations::default(),
            counters: Vec::new(),
            estimates: EstimateRecorder::default(),
            has_warned: false,
        }
    }

    /// Samples until the arm ends, and mines one block per epoch as mainnet does.
    async fn run(&mut self) -> Result<(), ArmError> {
        let testbed = self.testbed;
        let Session { plan, experiment, controls, .. } = testbed.session;
        let observer = Observer::start(&testbed.agents);
        // Take the first sample from the plan's starting balances, because the agents may rebalance
        // before the nodes are first read.
        self.record_imbalance(0, &plan.first_msat)?;

        let mut blocks = 0;
        loop {
            testbed.check_processes()?;
            self.check_speed()?;
            let elapsed = testbed.customers.elapsed(testbed.began);
            let at_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
            self.sample(at_ms, &observer).await?;
            if *controls.stop.borrow() || (at_ms >= plan.duration_ms && !experiment.is_endless) {
                break;
            }

            if blocks < at_ms / plan.epoch_ms {
                testbed.nodes.mine_block().await?;
                blocks += 1;
            }
            sleep((testbed.epoch() / SAMPLES_PER_EPOCH).min(MAX_SAMPLE_PAUSE)).await;
        }

        for agent in testbed.running_agents() {
            if let Ok(status) = agent.group_status().await {
                let counter = ("gossip_bytes_out".to_owned(), status.bytes_sent as f64);
                self.counters.push([counter].into());
            }
        }
        testbed.end();
        Ok(())
    }

    /// Checks that the machine keeps up with the payments. If it does not, returns `Overloaded`, so
    /// that all arms start again more slowly. If a restart is not possible, warns once instead.
    fn check_speed(&mut self) -> Result<(), ArmError> {
        let Testbed { session, customers, .. } = self.testbed;
        if !customers.tally.is_slower_than(session.plan.epoch_ms / u64::from(SAMPLES_PER_EPOCH)) {
            return Ok(());
        }
        if session.can_restart_slower() {
            return Err(ArmError::Overloaded);
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            session.progress.notice(&format!(
                "warning: this machine cannot keep up with the payments, which distorts the \
                 results; try --slowdown {}",
                session.slowdown * 2
            ));
        }
        Ok(())
    }

    async fn sample(&mut self, at_ms: u64, observer: &Observer) -> Result<(), ClusterError> {
        let testbed = self.testbed;
        let graph = &testbed.graph;
        let balances = testbed.nodes.balances().await?;
        let first_msat = balances.first_ends(graph);
        self.count_restored(&first_msat).await?;
        let sample = self.record_imbalance(at_ms, &first_msat)?;
        self.shortfalls_msat.push(shortfall_msat(graph, testbed.members(), &first_msat));
        self.depleted_ratios.push(depleted_ratio(graph, testbed.members(), &first_msat));
        if testbed.arm == Arm::Together {
            testbed.session.timeline.borrow_mut().record_balances(balances);
            record_cycles(&mut self.seen, &follow::poll(testbed).await);
            self.seen.epochs = observer.read(|seen| self.epochs(seen));
            self.estimates.poll(testbed, &first_msat).await;
        }
        self.show(sample, &first_msat);
        Ok(())
    }

    fn record_imbalance(&mut self, at_ms: u64, first_msat: &[u64]) -> Result<Sample, ClusterError> {
        let graph = &self.testbed.graph;
        let members = self.testbed.members();
        let measure = |scope| Imbalance::measure(graph, members, scope, first_msat, at_ms);
        self.imbalance.push(measure(Scope::OfMembers)?);
        self.imbalance_between_members.push(measure(Scope::BetweenMembers)?);

        let sample = Sample { at_ms, imbalance: gini(graph, first_msat) };
        self.samples.push(sample);
        Ok(sample)
    }

    /// Adds the liquidity that new circular payments and cycles have restored.
    async fn count_restored(&mut self, first_msat: &[u64]) -> Result<(), ClusterError> {
        let Some(restored) = &mut self.restored else { return Ok(()) };
        let Testbed { nodes, graph, .. } = self.testbed;
        let members = self.testbed.members();
        let keys = nodes.keys();
        let histories = nodes.histories(members).await?;
        for (sender, history) in members.iter().zip(&histories) {
            restored.count((graph, &keys, members), *sender, &history.succeeded);
        }
        // Adopt the sampled balances only if no circular payment is in flight. They may already
        // include such a payment, which would be applied a second time when it settles.
        if histories.iter().all(|history| history.pending.is_empty()) {
            restored.set_balances(first_msat);
        }
        Ok(())
    }

    /// The observed elections, with each leader identified by its node's Lightning key instead of
    /// its agent's identity.
    fn epochs(&self, seen: &Observations) -> BTreeMap<u64, EpochSeen> {
        let by_key = |(identity, agents): (&String, &u64)| {
            let leader = self.testbed.agents.iter().find(|agent| agent.node() == identity)?;
            Some((self.testbed.keys[leader.index()].clone(), *agents))
        };
        let renamed = |(number, epoch): (&u64, &EpochSeen)| {
            let leaders = epoch.leaders.iter().filter_map(by_key).collect();
            (*number, EpochSeen { leaders, ..epoch.clone() })
        };
        seen.epochs.iter().map(renamed).collect()
    }

    /// Updates the live page and the progress line.
    fn show(&self, sample: Sample, first_msat: &[u64]) {
        let testbed = self.testbed;
        let Session { plan, slowdown, experiment, progress, timeline, .. } = testbed.session;
        let (payments, succeeded) = testbed.customers.tally.read();
        let newest = self.seen.newest_leader();
        let leader = newest.and_then(|(_, key)| testbed.node_of(key));
        let total_ms = (!experiment.is_endless).then_some(plan.duration_ms);
        let snapshot = Snapshot {
            arm: testbed.arm.name().to_owned(),
            elapsed_ms: sample.at_ms.min(total_ms.unwrap_or(u64::MAX)) / u64::from(*slowdown),
            total_ms: total_ms.unwrap_or(0) / u64::from(*slowdown),
            epoch: newest.map(|(epoch, _)| epoch),
            leader: leader.map(|node| testbed.alias(node).to_owned()),
            cycles: self.seen.cycles_with(CycleOutcome::Committed).count() as u64,
            payments,
            succeeded,
            imbalance: sample.imbalance,
        };

        if let Some(page) = progress.page() {
            page.show(&snapshot, first_msat, &self.seen);
            page.show_results(testbed.arm, &testbed.customers.tally, &self.imbalance);
            page.show_group(&timeline.borrow(), &testbed.faults.borrow());
        }
        // The snapshot's `imbalance` is the Gini coefficient. The progress line shows the members'
        // distance from half instead, as the final table does.
        let imbalance = self.imbalance.last().map_or(0.0, Imbalance::ratio);
        progress.show_line(snapshot.line(&format!("{:.1} %", 100.0 * imbalance)));
    }

    /// Audits the arm, takes a last sample, and collects the results.
    async fn finish(mut self, payments: Vec<PaymentResult>) -> Result<GroupArm, ClusterError> {
        let testbed = self.testbed;
        let Testbed { session, graph, keys, .. } = testbed;
        let (audit, lightning, accounts) = audit(testbed).await?;
        let balances = testbed.nodes.balances().await?;
        let final_msat = balances.first_ends(graph);
        self.count_restored(&final_msat).await?;

        let mean_imbalance_ratio = Imbalance::mean_ratio(&self.imbalance);
        let at_ms = self.samples.last().map_or(0, |sample| sample.at_ms);
        self.record_imbalance(at_ms, &final_msat)?;

        let cycles: Vec<CycleRow> = accounts.cycles.values().cloned().collect();
        record_cycles(&mut self.seen, &cycles);

        // Only the total of the planned cycles is reported, so it is stored under a single key.
        self.seen.planned.insert((0, 0), cycles.len().max(self.seen.cycles.len()) as u64);
        if testbed.arm == Arm::Together {
            let mut timeline = session.timeline.borrow_mut();
            for cycle in &cycles {
                timeline.record_cycle(cycle, keys);
            }
            timeline.record_balances(balances);
            session
                .progress
                .page()
                .inspect(|page| page.show_group(&timeline, &testbed.faults.borrow()));
        }

        let mut rss_bytes = Vec::new();
        for agent in &testbed.agents {
            rss_bytes.extend(agent.lone_status().await.map(|status| status.rss_bytes));
        }

        let owned = |first_msat| owned_msat(graph, testbed.members(), first_msat);
        let net_earnings_msat = owned(&final_msat)
            - owned(&session.plan.first_msat)
            - received_as_customers_msat(testbed.members(), &payments);
        if let Some(page) = session.progress.page() {
            page.show_results(testbed.arm, &testbed.customers.tally, &self.imbalance);
            page.show_totals(testbed.arm, net_earnings_msat, &self.seen);
        }

        let count = self.shortfalls_msat.len().max(1);
        Ok(GroupArm {
            rebalancing: accounts.figures(),
            shortfall_msat: self.shortfalls_msat.iter().sum::<u64>() / count as u64,
            depleted_ratio: self.depleted_ratios.iter().sum::<f64>() / count as f64,
            restored_msat: self.restored.map(|restored| restored.msat),
            net_earnings_msat,
            imbalance: self.imbalance,
            imbalance_between_members: self.imbalance_between_members,
            mean_imbalance_ratio,
            was_overloaded: self.has_warned,
            cycles,
            settled: accounts.settled_cycles(keys),
            outcome: ArmOutcome {
                nodes: keys.clone(),
                payments,
                samples: self.samples,
                final_msat,
                observations: self.seen,
                counters: self.counters,
                rss_bytes,
                audit,
                lightning: Some(lightning),
            },
        })
    }
}

fn record_cycles(seen: &mut Observations, cycles: &[CycleRow]) {
    for cycle in cycles {
        let outcome = match cycle.outcome {
            Outcome::Committed => CycleOutcome::Committed,
            Outcome::RolledBack => CycleOutcome::RolledBack,
            Outcome::Refused => CycleOutcome::Refused,
            Outcome::Pending | Outcome::Stuck => continue,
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

/// The Gini coefficient of each node's local shares, averaged over the nodes.
fn gini(graph: &Graph, first_msat: &[u64]) -> f64 {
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
        let if_member =
            |node, msat: u64| if members.contains(&node) { msat.cast_signed() } else { 0 };
        if_member(payment.to, payment.amount_msat)
            - if_member(payment.from, payment.amount_msat + fee_msat)
    };
    payments.iter().filter(|result| result.succeeded).map(net).sum()
}
