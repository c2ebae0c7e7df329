//! Runs the fee rules in each pass of the liquidity manager, in three steps: [`FeeRules::read`],
//! [`FeeReading::decide`] and [`FeeRules::execute`].
//!
//! The rules run as they do in `debal fees daemon`. The agent adds its mode, the approval queue and
//! events, and keeps the forwards from which rebalances are valued. Only `execute` changes a fee:
//! in `act` mode by itself, in `suggest` mode after approval, and in `observe` mode never.

use super::Shared;
use super::fee_rates::FeeRates;
use super::warnings::Topic;
use crate::books::failed_forwards::FailureCounts;
use crate::config::FeeOptions;
use crate::fees::{Approvals, Report, keys_not_in_force};
use crate::sync::lock;
use debal_fees::learn::DAY_S;
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::{Curves, RefillCosts};
use debal_fees::state::Node;
use debal_fees::{Needs, NodeState, Options, Rules};
use debal_fees_manager::cli::read_rule_file;
use debal_fees_manager::history::{FeeHistory, ForwardRow, HistoryError};
use debal_fees_manager::{
    ChannelRun, FeeManager, FeeNode, Listener, ManagerError, Outcome, Pace, Plan, Reading,
    RecentForwards, RunOptions, StopCheck,
};
use debal_liquidity::capacity::Direction;
use debal_liquidity::payback::INCOME_DAYS;
use debal_rebalance::manager::pass::{Fees, OwnRecords};
use debal_rebalance::manager::runner::SALES_DAYS;
use debal_rebalance::manager::{Mode, PassError};
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

/// Rules that keep every fee as it is.
const NO_CHANGE_RULES: &str = "[default]\nstrategy = ignore\n";
/// The shortest period of forwards that the first pass reads.
const MIN_FORWARDS_PERIOD_S: i64 = 3 * DAY_S;
/// A pass reads forwards from this long before the previous pass.
const FORWARDS_OVERLAP_S: i64 = 60;
/// Another fee tool is assumed to be running if a channel's fees have been changed outside DEBAL
/// this often within [`RIVAL_PERIOD_S`].
const RIVAL_CHANGES: i64 = 3;
const RIVAL_PERIOD_S: i64 = 3 * DAY_S;

/// Rules as they were last read.
struct LoadedRules {
    rules: Arc<Rules>,
    digest: String,
}

/// Compiles the rules for a node without a rule file, which change no fee.
pub(super) fn no_rules() -> Result<Rules, String> {
    let mut no_files = |name: &str| Err(format!("no file {name}"));
    let rules =
        Rules::compile(NO_CHANGE_RULES, "the default rules", &mut no_files, Options::default());
    rules.map_err(|fault| fault.to_string())
}

/// Describes an error with advice for the agent, which lacks the options of `debal fees`.
fn describe(error: &ManagerError) -> String {
    match error {
        ManagerError::History(HistoryError::OtherNode { owner, asking, .. }) => format!(
            "the data directory was used for the node {owner}, not for {asking}; connect to that \
             node, or create a new data directory with `debal init`"
        ),
        ManagerError::History(HistoryError::Create { path, source }) => {
            format!("cannot write {}: {source}", path.display())
        }
        other => other.to_string(),
    }
}

fn private_rates_warning(state: &NodeState, plan: &Plan) -> Option<String> {
    let mut private = state.channels.iter().filter(|channel| channel.private);
    private.any(|channel| plan.curves().contains_key(&channel.chan_id)).then(|| {
        "Fee rules: the rates of private channels are learned, and a change breaks their peers' \
         open invoices. Add a first section with `chan.private = true` and `strategy = ignore`"
            .to_owned()
    })
}

/// Why the node's fees and forwards are unknown.
struct ReadError {
    text: String,
    is_from_node: bool,
}

impl From<ManagerError> for ReadError {
    fn from(error: ManagerError) -> Self {
        Self { text: describe(&error), is_from_node: matches!(error, ManagerError::Node(_)) }
    }
}

impl From<HistoryError> for ReadError {
    fn from(error: HistoryError) -> Self {
        ManagerError::from(error).into()
    }
}

impl From<String> for ReadError {
    fn from(text: String) -> Self {
        Self { text, is_from_node: false }
    }
}

/// The rules in force and the node, at the start of a pass.
pub(super) struct FeeReading<'a> {
    pub(super) rules: Arc<Rules>,
    digest: String,
    now_s: i64,
    started: Instant,
    /// The mode under which the changes are decided.
    mode: Mode,
    manager: FeeManager<'a>,
    node: NodeReading,
    pub(super) demand: Arc<NodeDemand>,
    pub(super) sales: Sales,
    /// Whether the operator has paused the agent. A pause also stops fee changes, which
    /// `rebalancing.enabled = false` does not.
    is_paused: bool,
}

/// The sums of the forwards, from a longer history than the node's state has.
pub(super) struct Sales {
    /// Each channel's outgoing volume in the last [`SALES_DAYS`].
    pub(super) by_channel_sat: BTreeMap<u64, u64>,
    /// The fee income in the last [`INCOME_DAYS`].
    pub(super) income_msat: Option<u64>,
}

impl FeeReading<'_> {
    /// Decides the fee changes that are due; `None` if no rules run in this pass.
    pub(super) fn decide(&self, state: &NodeState, costs: &RefillCosts) -> Option<Plan> {
        let NodeReading::ForRules(node) = &self.node else { return None };
        Some(self.manager.decide(&self.rules, state, node, costs))
    }

    /// The fees that will be in force once a plan has been executed.
    pub(super) fn in_force_after(&self, plan: Option<&Plan>) -> Fees {
        let Some(plan) = plan.filter(|_| !self.is_paused) else { return Fees::default() };
        let changes = plan.channels.iter().filter(|run| run.outcome == Outcome::WouldChange);

        Fees {
            policies: changes.map(|run| (run.chan_id, run.new)).collect(),
            // A learned rate that needs approval may never come, so liquidity is not sold at it.
            curves: if self.mode == Mode::Act { plan.curves().clone() } else { Curves::default() },
        }
    }

    /// A copy of the node's state. The lists of forwards are moved into it, because they are large.
    pub(super) fn take_state(&mut self) -> NodeState {
        let original = self.node.state_mut();
        let forwards = std::mem::take(&mut original.node.forwards);
        let failed_forwards = std::mem::take(&mut original.node.failed_forwards);
        let mut state = original.clone();
        state.node.forwards = forwards;
        state.node.failed_forwards = failed_forwards;
        state
    }

    /// Tells the fee learner of DEBAL's earlier payments on this node, from which it detects a
    /// reinstall.
    pub(super) fn note_own_records(&mut self, records: &OwnRecords) -> Result<(), String> {
        let reading = match &mut self.node {
            NodeReading::ForRules(reading) => Some(reading),
            NodeReading::StateOnly(_) => None,
        };
        let oldest_s = records.marked.iter().map(|payment| payment.mark.at_s).min();
        let oldest_s = oldest_s.and_then(|at_s| i64::try_from(at_s).ok());
        let noted = self.manager.note_automatic_rebalances(reading, oldest_s, records.is_pending);
        noted.map_err(|error| describe(&error))
    }
}

enum NodeReading {
    ForRules(Reading),
    /// There are no rules, or they cannot run now. The state is still needed to value rebalances.
    StateOnly(NodeState),
}

impl NodeReading {
    const fn state(&self) -> &NodeState {
        match self {
            Self::ForRules(reading) => &reading.state,
            Self::StateOnly(state) => state,
        }
    }

    const fn state_mut(&mut self) -> &mut NodeState {
        match self {
            Self::ForRules(reading) => &mut reading.state,
            Self::StateOnly(state) => state,
        }
    }
}

pub(crate) struct FeeRules<'a> {
    node: &'a dyn FeeNode,
    history: PathBuf,
    shared: &'a Shared,
    /// The rule file of the last pass.
    rule_file: Option<PathBuf>,
    loaded: Option<LoadedRules>,
    demand_days: u32,
    approvals: Arc<Approvals>,
    fee_rates: &'a FeeRates,
    report: Report,
    /// The errors of this pass so far.
    faults: Vec<String>,
    listener: Listener,
    forwards: Vec<ForwardRow>,
    /// The time from which the next pass reads forwards.
    forwards_read_s: i64,
    /// The next value of `forwards_read_s`. It applies once `forwards` are taken, so that the
    /// forwards of a failed pass are read again.
    forwards_pending_s: i64,
    recent: RecentForwards,
    /// Why the saved rule file is not in force.
    rule_error: Option<String>,
}

impl<'a> FeeRules<'a> {
    pub fn new(node: &'a dyn FeeNode, listener: Listener, shared: &'a Shared) -> Self {
        Self {
            node,
            history: shared.context.store.directory.fee_history(),
            shared,
            rule_file: None,
            loaded: None,
            demand_days: shared.config.keeping.terms.demand_days,
            approvals: Arc::clone(&shared.fee_approvals),
            fee_rates: &shared.fee_rates,
            report: Report::new(shared.context.feed.clone(), shared.fee_metrics.clone()),
            faults: Vec::new(),
            listener,
            forwards: Vec::new(),
            forwards_read_s: 0,
            forwards_pending_s: 0,
            recent: RecentForwards::default(),
            rule_error: None,
        }
    }

    /// Takes the forwards that were read since the last call.
    pub fn take_forwards(&mut self) -> Vec<ForwardRow> {
        let ids = self.shared.approvals.book(|book| book.channel_ids().clone());
        for forward in &mut self.forwards {
            forward.channel_in = ids.current(forward.channel_in);
            forward.channel_out = ids.current(forward.channel_out);
        }
        self.forwards_read_s = self.forwards_pending_s;
        std::mem::take(&mut self.forwards)
    }

    pub(super) fn rejects_forwards(&self) -> bool {
        self.node.rejects_forwards()
    }

    /// Reads the rule file, and returns the rules with their digest. A file that cannot be read
    /// leaves the last rules in force.
    fn read_rules(&mut self) -> Result<(Arc<Rules>, String), String> {
        let file = self.shared.rules();
        if file.is_none() && self.rule_file.is_some() {
            self.approvals.withdraw_all()?;
        }
        self.rule_file = file;

        let fresh = match &self.rule_file {
            Some(path) => read_rule_file(path).map(|file| (file.rules, file.digest)),
            None => no_rules().map(|rules| (rules, String::new())),
        };
        self.rule_error = fresh.as_ref().err().cloned();
        self.warn_of_errors(&[], None);

        match fresh.inspect_err(|_| self.report.metrics.bad_rules()) {
            Ok((rules, digest)) => {
                self.loaded = Some(LoadedRules { rules: Arc::new(rules), digest })
            }
            Err(why) if self.loaded.is_none() => return Err(format!("fees.rules: {why}")),
            Err(why) => self.faults.push(format!("keeping the previous rules: {why}")),
        }

        let loaded = self.loaded.as_mut().ok_or("there are no fee rules")?;
        let held = self.shared.context.store.held_fees.channels();
        let held = held.map_err(|error| error.to_string())?;
        // Held channels are those whose fees the operator has set by hand; the rules skip them. If
        // the rules are still shared, they cannot be updated and keep their old set. `execute`
        // notices the difference, and sends nothing.
        if let Some(rules) = Arc::get_mut(&mut loaded.rules) {
            rules.hold(held);
        }
        Ok((Arc::clone(&loaded.rules), loaded.digest.clone()))
    }

    /// Sets the warning about an unreadable rule file, or else about the first rule that fails.
    fn warn_of_errors(&self, runs: &[ChannelRun], refusal: Option<String>) {
        let of_run = |run: &ChannelRun| match &run.outcome {
            Outcome::Error(why) if run.section.is_some() => Some(why.clone()),
            _ => None,
        };
        let error = self.rule_error.clone().or_else(|| runs.iter().find_map(of_run)).or(refusal);
        // `runs` are the rules' results for each channel. Without any, it is unknown whether a rule
        // still fails, so an earlier warning stays.
        if error.is_some() || !runs.is_empty() || self.rule_file.is_none() {
            self.shared
                .warnings
                .set(Topic::FeeErrors, error.map(|why| format!("Fee rules: {why}")));
        }
    }

    /// Reads the rule file and the node. It changes nothing on the node.
    pub(super) async fn read(&mut self, now_s: u64) -> Result<FeeReading<'a>, PassError> {
        let reading = self.read_at(i64::try_from(now_s).unwrap_or(i64::MAX)).await;
        let reading = reading.map_err(|error| {
            self.shared.fee_metrics.pass_failed(error.is_from_node);
            PassError::State(error.text)
        })?;

        self.shared.limits.note_policies(reading.node.state());
        Ok(reading)
    }

    async fn read_at(&mut self, now_s: i64) -> Result<FeeReading<'a>, ReadError> {
        let started = Instant::now();
        self.faults.clear();
        // The mode is read before the rules, so that a new mode never applies to old rules.
        let mode = self.shared.approvals.policy().mode;
        let (rules, digest) = self.read_rules()?;
        let options = self.shared.reloaded.borrow().fee_options.clone();
        self.warn_of_ignored_settings(&rules, &options);

        let history = FeeHistory::open(&self.history)?;
        let cycles = self.shared.cycles.forwarded();
        let mut manager = FeeManager::new(self.node, history, Pace::DAEMON, cycles);
        *manager.recent_forwards() = std::mem::take(&mut self.recent);
        manager.recent_forwards().demand_model().set_window(options.window_days);
        let known_ids = self.shared.approvals.book(|book| book.channel_ids().clone());
        manager.history().update_channel_ids(|ids| ids.merge(known_ids.map()))?;

        let is_end_of_pass = true;
        let messages = self.listener.take(&mut manager, now_s, is_end_of_pass);
        let messages = messages
            .unwrap_or_else(|error| vec![format!("failed forwards were not recorded: {error}")]);
        messages.iter().for_each(|line| tracing::debug!("{line}"));

        let needs = self.needs(&rules);
        let mut for_rules = None;
        if self.rule_file.is_some() {
            manager = manager.with_breaker(options.breaker.clone());
            let rollback = options.rollback();
            let options = RunOptions { digest: &digest, rollback, dry_run: false, now_s };
            for_rules = Some(manager.read(&rules, needs.clone(), options).await);
        }
        let node = match for_rules.transpose() {
            Ok(Some(reading)) => NodeReading::ForRules(reading),
            failed => {
                // An outage of the circuit breaker must not stop rebalancing.
                manager = manager.with_breaker(None);
                let state = manager.snapshot(now_s, &needs).await?;
                manager.remember(&state, now_s)?;
                if let Err(error) = failed {
                    self.pass_failed(&error);
                }
                NodeReading::StateOnly(state)
            }
        };

        let stored = self.shared.approvals.use_channel_ids(manager.channel_ids());
        stored.map_err(|error| error.to_string())?;

        let demand = match &node {
            NodeReading::ForRules(Reading { demand: Some(demand), .. }) => Arc::clone(demand),
            NodeReading::ForRules(Reading { state, .. }) | NodeReading::StateOnly(state) => {
                Arc::new(manager.estimate_demand(state, needs.failed_s)?)
            }
        };
        self.recent = std::mem::take(manager.recent_forwards());
        *lock(&self.shared.demand_model) = Arc::new(self.recent.demand_model().clone());
        let sales = self.read_sales(manager.history(), now_s)?;
        self.count_failures(manager.history(), &node.state().node)?;

        if let Some(approved) = self.approvals.approved(&digest, now_s.unsigned_abs()) {
            manager.only_approved(approved);
        }
        let is_paused = self.shared.context.store.directory.is_paused();
        Ok(FeeReading {
            rules,
            digest,
            now_s,
            started,
            mode,
            manager,
            node,
            demand,
            sales,
            is_paused,
        })
    }

    /// Shows a plan's rates and errors to the operator, before its fees are sent.
    pub(super) fn show(&self, reading: &FeeReading<'_>, plan: Option<&Plan>) {
        let state = reading.node.state();
        let runs = plan.map(|plan| plan.channels.as_slice()).unwrap_or_default();
        if plan.is_some() || self.rule_file.is_none() {
            let warning = plan.and_then(|plan| private_rates_warning(state, plan));
            self.shared.warnings.set(Topic::PrivateRates, warning);
            let question = plan.and_then(|plan| plan.learned().start_question());
            self.fee_rates.set_start_question(question);
            self.warn_of_rival(reading, runs);
        }
        self.fee_rates.update(state, runs, reading.started);
        self.warn_of_errors(runs, plan.and_then(|plan| plan.expected_refusal(state)));
    }

    /// Warns if a program that the agent cannot see keeps changing fees that its rules govern.
    fn warn_of_rival(&self, reading: &FeeReading<'_>, runs: &[ChannelRun]) {
        let since_s = reading.now_s.saturating_sub(RIVAL_PERIOD_S);
        let contested = reading.manager.history().contested_channels(since_s, RIVAL_CHANGES);
        let contested = contested.unwrap_or_default();
        let mut governed = runs.iter().filter(|run| {
            reading.mode != Mode::Observe
                && run.strategy.as_ref().is_some_and(|name| name != "ignore")
        });

        let warning = governed.find(|run| contested.contains(&run.chan_id)).map(|run| {
            format!(
                "The fees of {} keep being changed outside DEBAL, and the agent's rules set them \
                 back. Stop the other fee tool, or run `debal set --unset fees.rules`",
                ChannelId(run.chan_id)
            )
        });
        self.shared.warnings.set(Topic::FeeRival, warning);
    }

    /// Sends the changes, queues those that need approval, and reports errors.
    pub(super) async fn execute(&mut self, mut reading: FeeReading<'_>, plan: Option<Plan>) {
        let mut runs = Vec::new();
        if let Some(plan) = plan {
            let _sending = self.shared.context.store.held_fees.lock().await;
            if self.is_outdated(&reading) {
                return;
            }
            let sent = self.send(&mut reading, plan).await;
            runs = sent.inspect_err(|error| self.pass_failed(error)).unwrap_or_default();
        }

        if self.rule_file.is_some() {
            self.faults.extend(self.node.remarks());
            self.report.faults(std::mem::take(&mut self.faults));
            self.report.metrics.heard(&self.listener);
        }
        // A pass that has failed says nothing about single channels.
        if !runs.is_empty() || self.rule_file.is_none() {
            let refusal = self.report.lasting_refusal(&runs, reading.now_s.unsigned_abs());
            self.shared.warnings.set(Topic::FeeRefused, refusal);
        }
        self.fee_rates.update(reading.node.state(), &runs, reading.started);
    }

    /// Whether the agent is paused, or the operator has changed a fee, the mode or the rule file
    /// since the reading. Each such change starts another pass.
    fn is_outdated(&self, reading: &FeeReading<'_>) -> bool {
        let store = &self.shared.context.store;
        let ids = reading.manager.channel_ids();
        let decided = reading.rules.held().iter().map(|id| ids.current(*id)).collect();

        !store.held_fees.channels().is_ok_and(|held| held == decided)
            || self.shared.approvals.policy().mode != reading.mode
            || self.shared.rules() != self.rule_file
            || reading.is_paused
            || store.directory.is_paused()
    }

    /// Returns a check that stops the sending of fee changes when the operator pauses the agent, or
    /// changes the mode or the path of the rule file.
    fn stop_check(&self, mode: Mode) -> StopCheck {
        let directory = self.shared.context.store.directory.clone();
        let approvals = Arc::clone(&self.shared.approvals);
        let reloaded = self.shared.reloaded.subscribe();
        let rule_file = self.rule_file.clone();

        Arc::new(move || {
            directory.is_paused()
                || approvals.policy().mode != mode
                || reloaded.borrow().rules != rule_file
        })
    }

    async fn send(
        &mut self,
        reading: &mut FeeReading<'_>,
        plan: Plan,
    ) -> Result<Vec<ChannelRun>, ManagerError> {
        let FeeReading { rules, digest, now_s, mode, manager, node, .. } = reading;
        let NodeReading::ForRules(node) = node else { return Ok(Vec::new()) };
        manager.stop_when(self.stop_check(*mode));

        let mut pass = manager.execute(rules, node, plan).await?;
        // A stop that the operator has caused is not reported as a fault.
        pass.applied.stopped.take_if(|_| manager.is_stop_requested());
        self.faults.extend(self.report.applied(manager, &pass.applied, *now_s));
        self.faults.extend(self.report.rollbacks(&pass));
        match self.approvals.queue_changes(&pass, digest, now_s.unsigned_abs()) {
            Ok(texts) => {
                texts.into_iter().for_each(|text| self.report.announce("fee_suggested", text))
            }
            Err(why) => self.faults.push(why),
        }
        Ok(pass.applied.channels)
    }

    fn pass_failed(&mut self, error: &ManagerError) {
        self.report.metrics.pass_failed(matches!(error, ManagerError::Node(_)));
        self.faults.push(format!("no fees were updated: {}", describe(error)));
    }

    /// Reports the keys and list entries of the rule file that have no effect, and a circuit
    /// breaker that is not on this machine.
    fn warn_of_ignored_settings(&mut self, rules: &Rules, options: &FeeOptions) {
        let Shared { approvals, context, warnings, .. } = self.shared;
        if self.rule_file.is_none() {
            return warnings.set(Topic::FeeKeys, None);
        }

        let mode = approvals.policy().mode;
        warnings.set(Topic::FeeKeys, keys_not_in_force(rules, options, mode, &context.node.access));

        // A list in the rule file can have too many skipped entries to show in the status, so they
        // are reported once as faults instead.
        let keys = rules.ignored_keys();
        let entries = rules.passed_over().into_iter().filter(|fault| !keys.contains(fault));
        self.faults.extend(entries.map(|fault| fault.to_string()));

        if options.breaker.as_ref().is_some_and(|breaker| !breaker.is_local()) {
            let text = "the circuit breaker does not use TLS; anyone on the network path can read \
                        and change its limits";
            self.faults.push(text.to_owned());
        }
    }

    fn demand_s(&self) -> i64 {
        i64::from(self.demand_days) * DAY_S
    }

    /// The data that the rules and the valuation need from the node.
    fn needs(&self, rules: &Rules) -> Needs {
        let mut needs = rules.needs();
        needs.forwards_s = needs.forwards_s.max(self.demand_s());
        needs.failed_s = needs.failed_s.max(self.demand_s());
        // On Core Lightning this takes one query for each channel, so it is read only if it
        // matters.
        needs.peer_switches |= self.may_warn_of_inbound();
        needs
    }

    /// Whether a warning that the node can receive too little is possible. Only that warning needs
    /// to know which peers have disabled their side of a channel.
    fn may_warn_of_inbound(&self) -> bool {
        let approvals = &self.shared.approvals;
        let policy = approvals.policy();
        policy.least_capacity_sat.receive.is_some()
            || policy.role.is_some_and(|role| role.includes(Direction::Receive))
            || approvals.capacity().is_none_or(|last| last.totals.has_own_payments)
            || approvals.book(|book| book.read().capacity.warnings().next().is_some())
    }

    /// Publishes the counts of failed forwards for the views.
    fn count_failures(&self, history: &FeeHistory, node: &Node) -> Result<(), HistoryError> {
        if self.node.keeps_failures() {
            history.count_kept_failures(&node.failed_forwards, node.now)?;
        }
        self.shared.failure_counts.send_replace(FailureCounts::read(history, node.now)?);
        Ok(())
    }

    /// Sums the sales in the history, and loads the new forwards for [`Self::take_forwards`].
    fn read_sales(&mut self, history: &FeeHistory, now_s: i64) -> Result<Sales, HistoryError> {
        let today = now_s / DAY_S;
        let earnings = history.earnings(today - i64::from(SALES_DAYS), today + 1)?;
        let by_channel_sat = earnings
            .into_iter()
            .map(|earning| (earning.channel, earning.out_msat.unsigned_abs() / 1_000))
            .collect();

        let recent = history.earnings(today + 1 - INCOME_DAYS.cast_signed(), today + 1)?;
        let fees = recent.iter().map(|earning| earning.fee_msat);
        let income_msat = u64::try_from(fees.fold(0, i64::saturating_add)).ok();

        // The clock may have been set back since the last pass.
        let oldest_s = now_s.saturating_sub(self.demand_s().max(MIN_FORWARDS_PERIOD_S));
        let since_s = self.forwards_read_s.min(now_s).max(oldest_s);
        self.forwards = history.forwards_since(since_s).unwrap_or_default();
        self.forwards.retain(|forward| forward.timestamp_ns / 1_000_000_000 <= now_s);
        self.forwards_pending_s = now_s.saturating_sub(FORWARDS_OVERLAP_S);
        Ok(Sales { by_channel_sat, income_msat })
    }
}
