//! The soak test: runs a group under faults for many simulated days; see `docs/dev/testing.md`.
//!
//! Customers pay only while rebalancing is paused. The audit can therefore replay every rebalance
//! from known balances, and can tell within a few epochs that the group has become idle. A
//! *shortage* is a channel end with less than theta of the capacity. An *own payment* is a circular
//! payment that an agent makes alone, outside the group's cycles. A *finding* is a rule that the
//! audit has found broken.

mod audit;
mod calendar;
mod clock;
mod liquidity;
pub(crate) mod network;
mod operators;
mod records;
mod traffic;
mod trust;
mod watch;

pub(crate) use clock::Clock;

use super::faults::{Faults, connections};
use super::group::{GroupChaos, GroupPlan, HEAL_LIMIT};
use super::report::{ChaosReport, Measured, mean, report};
use crate::error::ClusterError;
use crate::group::{self, Accounts, LAPSE_LIMIT, Tuning};
use crate::launch::{Agent, Starter};
use crate::nodes::{Nodes as _, audit_at_rest};
use crate::random;
use crate::run::{ClusterAudit, Progress};
use audit::status::StatusSample;
use audit::{Audit, Coverage, Finding, Rule};
use calendar::{DayPlan, Step};
use debal_plan::topology::Graph;
use operators::Operators;
use records::{Checkpoint, Day, Ending, Recorder};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use watch::Watch;

/// A smaller group could not run while one member is absent.
pub(crate) const MIN_MEMBERS: usize = 3;
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = HOUR.saturating_mul(24);
/// After outages, the agents avoid the failed hops for up to an hour.
const RECOVERY: Duration = HOUR.saturating_mul(2);
const OUTAGE_EPOCHS: u32 = 3;
/// The paused epochs between two days. After them, the agents have adjusted to the jump of each
/// other's clocks, and have closed the previous day's requests.
const NIGHT_EPOCHS: usize = 2;
/// The idle epochs that end a day without a shortage.
const REST_EPOCHS: usize = 3;
/// The least number of idle epochs that end a day with a shortage. It is higher, because an agent
/// waits three epochs for loans before it makes own payments.
const OWN_PAYMENT_EPOCHS: usize = 5;
/// The idle epochs after which a removable shortage is a finding.
const SHORTAGE_TIMEOUT_EPOCHS: usize = 20;
/// The shorter timeout once the run has such a finding, since its cause tends to last for days.
const REPEATED_SHORTAGE_TIMEOUT_EPOCHS: usize = 8;
/// A ring's agent makes no own payment for this long after its start, or after a change of its
/// trusted members (G33). It uses the monotonic clock, so advancing the wall clock does not end the
/// wait.
const RING_WAIT: Duration = Duration::from_secs(60);
/// After an agent has lost its data, the operators write off the rebates left open with it on each
/// of this many days.
const WRITE_OFF_DAYS: usize = 3;
/// The time in which an agent's status must catch up with its node. An agent reads its balances
/// every three seconds, and the rest allows for a busy machine.
const STATUS_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A consent whose opener was killed expires after two minutes. The clock is advanced in steps of
/// this length until it has.
const LAPSE_STEP: Duration = Duration::from_secs(30);

/// The results of a soak, in addition to [`GroupChaos`].
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SoakSummary {
    pub(crate) days: usize,
    pub(crate) operator_faults: BTreeMap<&'static str, u64>,
    /// The committed cycles of each ring, or of the one group.
    pub(crate) cycles_by_group: Vec<usize>,
    #[serde(flatten)]
    pub(crate) coverage: Coverage,
    pub(crate) findings: Vec<Finding>,
}

struct Soak<'a> {
    group: GroupPlan<'a>,
    graph: &'a Graph,
    progress: &'a Progress,
    clock: Clock,
    faults: Faults<'a>,
    agents: Vec<Arc<Agent>>,
    operators: Operators<'a>,
    audit: Audit<'a>,
    /// The nodes' records at the end of the previous day.
    checkpoint: Checkpoint,
    /// The last time at which an agent may have started, or its trusted members changed.
    disturbed_at: Instant,
    /// The last audit of the nodes' funds.
    funds: ClusterAudit,
    measured: Measured,
}

/// Runs a group for `days`. A finding does not end the run, and is reported as it occurs.
pub(crate) async fn run(
    group: GroupPlan<'_>,
    days: u32,
    mut clock: Clock,
    starter: &Arc<dyn Starter>,
    progress: &Progress,
) -> Result<(ChaosReport, GroupChaos), ClusterError> {
    // If the clock cannot be advanced, this fails before any process starts.
    clock.advance(HOUR)?;
    let (faults, graph) = group.start(Tuning::NewInstall, Arc::clone(starter), progress).await?;

    let agents = faults.cluster.agents();
    let keys = faults.network.keys().iter().map(ToString::to_string).collect();
    let peers_whole = mean(&connections(&faults.cluster).await).unwrap_or(0.0);
    let mut soak = Soak {
        group,
        graph: &graph,
        progress,
        clock,
        faults,
        operators: Operators::new(group, agents.clone(), keys),
        agents,
        audit: Audit::new(&graph, group.members, group.goal),
        checkpoint: Checkpoint::default(),
        disturbed_at: Instant::now(),
        funds: ClusterAudit::default(),
        measured: Measured { peers_whole, settled_s: None, succeeded: 0, payments: 0 },
    };

    let started = Instant::now();
    let calendar = calendar::draw(
        days as usize,
        group.members,
        &group.rosters(),
        group.goal,
        group.chaos.seed,
    );
    for (number, plan) in (1..).zip(&calendar) {
        let result = soak.run_day(number, plan).await;
        result.map_err(|error| ClusterError::Failed(format!("day {number}: {error}")))?;
        soak.print_day(calendar.len());
    }
    soak.conclude(&calendar, started.elapsed()).await
}

impl Soak<'_> {
    fn recorder(&self) -> Recorder<'_> {
        Recorder {
            network: &self.faults.network,
            graph: self.graph,
            agents: &self.agents,
            groups: &self.faults.groups,
        }
    }

    const fn epoch(&self) -> Duration {
        Duration::from_millis(self.group.chaos.epoch_ms)
    }

    /// Runs one day: the operators' steps, the traffic, any outages, rebalancing, and the audits. A
    /// day begins and ends with rebalancing paused, and with no cycle open.
    async fn run_day(&mut self, number: usize, plan: &DayPlan) -> Result<(), ClusterError> {
        self.clock.advance(DAY)?;
        let began = self.clock.ahead();
        let started = Instant::now();
        self.faults.network.mine_block().await?;

        // Let a few epochs pass first. An inviter whose time is still a day behind would refuse a
        // returning node (G24). A bid can also last into the fourth epoch after a cycle (L2), and
        // would cause movement on a day without traffic.
        let admits = |step: &Step| matches!(step, Step::Join { .. } | Step::Reinstall(_));
        if plan.steps.iter().any(admits) || !plan.has_traffic {
            let mut watch = Watch::start(self.epoch(), self.recorder()).await?;
            watch.until_idle(NIGHT_EPOCHS, self.recorder()).await?;
        }
        for step in &plan.steps {
            self.progress.notice(&format!("day {number}: {}", self.operators.describe(*step)));
            self.operators.take(*step, &mut self.faults.cluster).await?;
            self.disturbed_at = Instant::now();
        }
        if plan.has_traffic {
            self.pay(number).await?;
            let is_paused = true;
            self.audit_statuses(number, is_paused).await?;
        }

        let day = Day {
            number,
            began,
            hours: 1 + u64::from(plan.has_outages),
            has_traffic: plan.has_traffic,
            trust: self.operators.trust.clone(),
            lost_data: plan.steps.iter().find_map(|step| step.loses_data()),
            opening_liquidity: self.recorder().liquidity().await?,
            ..Day::default()
        };
        if plan.has_outages {
            self.run_outages().await?;
        }

        self.resume().await?;
        let mut watch = Watch::start(self.epoch(), self.recorder()).await?;
        let ending = self.await_rest(&day, &mut watch).await?;
        if ending == Ending::AtRest {
            let is_paused = false;
            self.audit_statuses(number, is_paused).await?;
        }
        self.pause().await?;

        let hours = day.hours + started.elapsed().as_secs() / HOUR.as_secs();
        let day = Day { hours, ending, ..day };
        let (day, checkpoint) = self.recorder().read(day, &self.checkpoint, &watch.groups).await?;
        self.checkpoint = checkpoint;
        self.audit.check_day(day);
        self.audit_money(number).await
    }

    /// Sends the customers' payments of a day, one at a time.
    async fn pay(&mut self, day: usize) -> Result<(), ClusterError> {
        let mut rng = random::stream(self.group.chaos.seed, "soak traffic", day as u64);
        let liquidity = self.recorder().liquidity().await?;
        for payment in traffic::draw(self.graph, self.group.members, &liquidity, &mut rng) {
            let Some(paying) = self.faults.network.pay(payment) else { continue };
            self.measured.payments += 1;
            self.measured.succeeded += usize::from(paying.await.succeeded);
        }
        self.pause().await
    }

    /// Lets the group rebalance under faults, and then advances the clock until the agents use the
    /// failed hops again.
    async fn run_outages(&mut self) -> Result<(), ClusterError> {
        self.resume().await?;
        let duration = OUTAGE_EPOCHS * self.epoch();
        self.faults.run(duration, self.group.chaos.epoch_ms, self.progress).await?;
        self.disturbed_at = Instant::now();
        self.pause().await?;
        self.clock.advance(RECOVERY)
    }

    /// Waits until nothing moves, and for longer while a removable shortage remains.
    async fn await_rest(&self, day: &Day, watch: &mut Watch) -> Result<Ending, ClusterError> {
        let mut ending = watch.until_idle(REST_EPOCHS, self.recorder()).await?;
        if !self.audit.has_shortage(&watch.liquidity) {
            return Ok(ending);
        }

        let has_failed = self.audit.findings.iter().any(|finding| finding.rule == Rule::Shortage);
        let timeout_epochs =
            if has_failed { REPEATED_SHORTAGE_TIMEOUT_EPOCHS } else { SHORTAGE_TIMEOUT_EPOCHS };
        let mut extra_epochs = 0;
        for epochs in OWN_PAYMENT_EPOCHS.. {
            ending = watch.until_idle(epochs, self.recorder()).await?;
            let (so_far, _) =
                self.recorder().read(day.clone(), &self.checkpoint, &watch.groups).await?;

            // An epoch does not count if only own payments can remove the shortage, and a ring's
            // agents may not make them yet.
            let waits_with_own_payments =
                self.group.lists.is_some() && self.disturbed_at.elapsed() < RING_WAIT;
            extra_epochs +=
                usize::from(waits_with_own_payments && !self.audit.is_removable_by_loans(&so_far));
            if epochs >= timeout_epochs + extra_epochs
                || ending != Ending::AtRest
                || self.audit.removable_shortage(&so_far, &so_far.closing_liquidity).is_none()
            {
                break;
            }
        }
        Ok(ending)
    }

    /// Resumes rebalancing.
    async fn resume(&self) -> Result<(), ClusterError> {
        let is_enabled = true;
        group::set_rebalancing(&self.agents, is_enabled).await
    }

    /// Pauses rebalancing, and waits until no HTLC is pending and no cycle is open.
    async fn pause(&mut self) -> Result<(), ClusterError> {
        self.faults.cluster.check_alive()?;
        let is_enabled = false;
        group::set_rebalancing(&self.agents, is_enabled).await?;

        let deadline = Instant::now() + LAPSE_LIMIT;
        let mut quiet_since = Instant::now();
        while Instant::now() < deadline {
            let mut open_cycles = 0;
            for agent in &self.agents {
                open_cycles +=
                    agent.lone_status().await.map_err(group::failed(agent))?.open_cycles();
            }

            if self.recorder().has_pending_htlcs().await? {
                quiet_since = Instant::now();
            } else if open_cycles == 0 {
                return Ok(());
            } else if quiet_since.elapsed() > self.epoch() {
                self.clock.advance(LAPSE_STEP)?;
                quiet_since = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(ClusterError::Failed("a cycle or an HTLC did not end".to_owned()))
    }

    /// Checks each agent's status against its node's balances, and retries while the status may
    /// lag.
    async fn audit_statuses(&mut self, day: usize, is_paused: bool) -> Result<(), ClusterError> {
        let keys: Vec<String> =
            self.faults.network.keys().iter().map(ToString::to_string).collect();
        let mut results = ClusterAudit::default();
        for (agent, &member) in self.agents.iter().zip(self.group.members) {
            let deadline = Instant::now() + STATUS_TIMEOUT;
            let violation = loop {
                let status = &agent.shown_status().await.map_err(group::failed(agent))?;
                let liquidity = &self.recorder().liquidity().await?;
                let sample = StatusSample { member, status, keys: &keys, liquidity, is_paused };
                match self.audit.status_error(&sample) {
                    Some(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                    violation => break violation,
                }
            };
            results.invariants_checked += 1;
            results.violations.extend(violation);
        }
        self.audit.add_results(day, Rule::Screens, &results);
        Ok(())
    }

    /// Audits the funds, and the agents' books as long as no agent has lost its data.
    async fn audit_money(&mut self, day: usize) -> Result<(), ClusterError> {
        let started = Instant::now();
        (self.funds, _) = audit_at_rest(&self.faults.network, self.graph, HEAL_LIMIT).await?;
        self.measured.settled_s = self.funds.is_clean().then(|| started.elapsed().as_secs_f64());
        self.audit.add_results(day, Rule::Funds, &self.funds);

        if self.audit.days.iter().all(|day| day.lost_data.is_none()) {
            let books = self.compare_books().await?;
            self.audit.add_results(day, Rule::Books, &books);
        }

        let recent = self.audit.days.iter().rev().take(WRITE_OFF_DAYS);
        for member in recent.filter_map(|day| day.lost_data) {
            self.operators.write_off(member).await?;
        }
        Ok(())
    }

    /// Compares the books with the nodes. It retries, because they differ while a rebate is paid
    /// but not yet booked.
    async fn compare_books(&self) -> Result<ClusterAudit, ClusterError> {
        let has_failed = self.audit.findings.iter().any(|finding| finding.rule == Rule::Books);
        let deadline = Instant::now() + if has_failed { self.epoch() } else { HEAL_LIMIT };
        loop {
            let in_group = true;
            let accounts = Accounts::read(&self.faults.network, &self.agents, in_group).await?;
            let mut books = ClusterAudit::default();
            if !accounts.is_truncated() {
                accounts.audit(&mut books);
            }
            if books.is_clean() || Instant::now() > deadline {
                return Ok(books);
            }
            sleep(self.epoch() / 4).await;
        }
    }

    /// Reports the day that has just ended.
    fn print_day(&self, days: usize) {
        let Some(day) = self.audit.days.last() else { return };
        let own = day.rebalances.iter().filter(|rebalance| rebalance.parties.is_empty()).count();
        self.progress.notice(&format!(
            "day {}/{days}  {}  cycles {}  own payments {own}  lowest share {:.0} %, then {:.0} %",
            day.number,
            if day.has_traffic { "traffic" } else { "quiet  " },
            day.rebalances.len() - own,
            100.0 * self.audit.lowest_share(&day.opening_liquidity),
            100.0 * self.audit.lowest_share(&day.closing_liquidity),
        ));

        for finding in self.audit.findings.iter().filter(|finding| finding.day == day.number) {
            self.progress.notice(&format!("FAILED on {finding}"));
        }
    }

    /// Stops the agents, and builds the reports.
    async fn conclude(
        self,
        calendar: &[DayPlan],
        elapsed: Duration,
    ) -> Result<(ChaosReport, GroupChaos), ClusterError> {
        let Self { group, faults, audit, .. } = self;
        let in_group = true;
        let accounts = Accounts::read(&faults.network, &self.agents, in_group).await?;
        if let Err(late) = faults.cluster.stop().await {
            self.progress.stage(&format!("warning: {late}"));
        }

        let violations = audit.findings.iter().map(ToString::to_string).collect();
        let all = ClusterAudit { invariants_checked: audit.checks, violations, ..self.funds };
        let mut report = report(group.chaos, &faults.injected, &self.measured, all);
        // The minutes are rounded to one decimal.
        report.minutes = (elapsed.as_secs_f64() / 6.0).round() / 10.0;

        let mut operator_faults = BTreeMap::new();
        let steps = calendar.iter().flat_map(|plan| &plan.steps);
        for name in steps.filter_map(|step| step.fault_name()) {
            *operator_faults.entry(name).or_default() += 1;
        }

        let rebalances = audit.days.iter().flat_map(|day| &day.rebalances);
        let cycles_of =
            |group| rebalances.clone().filter(|cycle| cycle.group == Some(group)).count();
        let cycles_by_group = (0..faults.groups.len()).map(cycles_of).collect();
        let (highest_cost_msat, budget_msat) = audit.highest_cost_and_budget_msat();
        let summary = GroupChaos {
            members: group.members.len(),
            goal: group.goal,
            faults_in_flight: faults.in_flight,
            faults_on_leader: faults.on_leader,
            cycles_committed: rebalances.filter(|cycle| !cycle.parties.is_empty()).count(),
            cycles_rolled_back: audit.days.iter().map(|day| day.cycles_rolled_back).sum(),
            highest_cost_msat: highest_cost_msat.into(),
            budget_msat,
            rebalancing: accounts.figures(),
            soak: Some(SoakSummary {
                days: calendar.len(),
                operator_faults,
                cycles_by_group,
                coverage: audit.coverage,
                findings: audit.findings,
            }),
            ..GroupChaos::default()
        };
        Ok((report, summary))
    }
}
