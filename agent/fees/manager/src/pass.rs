//! One pass of the fee rules: read, decide, execute. `debal fees` and the agent both run it.
//!
//! Only [`FeeManager::execute`] changes anything on the node or the circuit breaker.

use crate::demand::learner_memory;
use crate::error::ManagerError;
use crate::history::RunEnd;
use crate::past_changes::PastChanges;
use crate::rollback::{Loss, Rollback};
use crate::{Applied, ChannelRun, FeeManager, LimitRun, Outcome};
use debal_fees::learn::traffic::NodeDemand;
use debal_fees::learned::{self, Curves, LearnedFees, Memory, RefillCosts};
use debal_fees::{Evaluation, Needs, NodeState, Property, Rules, Strategy, evaluate_advised};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The node at the start of a pass.
#[derive(Debug)]
pub struct Reading {
    /// The input of the rules. [`FeeManager::execute`] updates the policies that it changes.
    pub state: NodeState,
    /// The estimated demand of each channel; `None` unless the rules enable fee learning.
    pub demand: Option<Arc<NodeDemand>>,
    pub(crate) memory: Memory,
    /// Each channel's earlier changes, for the rate limits.
    pub(crate) past_changes: BTreeMap<u64, PastChanges>,
    /// The recent changes that have reduced revenue. Empty unless automatic rollback is on.
    losses: Vec<Loss>,
    /// Identifies the rule file's content.
    pub(crate) digest: String,
    pub(crate) dry_run: bool,
    pub(crate) now_s: i64,
    /// The number of pending changes from an earlier pass that are now resolved.
    resolved: usize,
    /// Channels that were changed outside DEBAL since the last pass.
    foreign: Vec<u64>,
}

impl Reading {
    /// The learner's decisions; `None` unless the rules learn. See [`FeeManager::decide`] for
    /// `state`.
    pub fn learn(
        &self,
        rules: &Rules,
        state: &NodeState,
        costs: &RefillCosts,
    ) -> Option<LearnedFees> {
        Some(LearnedFees::new(rules, state, self.demand.as_ref()?, &self.memory, costs))
    }
}

/// Whether a pass acts on `enable_auto_rollback`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoRollback {
    /// That setting of the rule file is ignored.
    Off,
    /// A change that has reduced revenue is reverted.
    On,
}

/// The decisions of a pass, after rate limits and approvals.
#[derive(Debug)]
pub struct Plan {
    /// Every channel, in the node's order. [`Outcome::WouldChange`] marks the changes to send.
    pub channels: Vec<ChannelRun>,
    evaluation: Evaluation,
    learned: LearnedFees,
    limits: Vec<LimitRun>,
    rollbacks: Vec<Rollback>,
}

impl Plan {
    /// The learned rates at each balance.
    pub const fn curves(&self) -> &Curves {
        &self.learned.curves
    }

    /// The reason for which the node will reject one of the changes, if that can be foreseen.
    pub fn expected_refusal(&self, state: &NodeState) -> Option<String> {
        let mut decided = self.evaluation.decisions.iter().zip(&state.channels);
        decided.find_map(|(decision, channel)| {
            debal_fees::invalid_value(decision.update.as_ref()?, channel, &state.node)
        })
    }

    /// The learner's decisions.
    pub const fn learned(&self) -> &LearnedFees {
        &self.learned
    }
}

/// The results of a pass.
#[derive(Debug)]
pub struct Pass {
    /// The changes that the rules call for.
    pub applied: Applied,
    /// The rollbacks that were due, each with its reason as the only note.
    pub rollbacks: Vec<ChannelRun>,
    /// The error that ended the rollbacks early.
    pub rollback_error: Option<ManagerError>,
    /// Suggestions on settings that the operator may want to change. Only [`FeeManager::run`] fills
    /// this in.
    pub advice: Vec<String>,
    /// A message that asks the operator from which rate fee learning should start, if that question
    /// has newly come up. Only [`FeeManager::run`] fills this in.
    pub new_start_question: Option<String>,
}

impl Pass {
    /// The rollbacks that are now in force.
    pub fn reverted(&self) -> impl Iterator<Item = &ChannelRun> {
        self.rollbacks.iter().filter(|run| run.outcome == Outcome::Changed)
    }
}

/// The choices in which one run of the rules differs from another.
#[derive(Debug, Clone, Copy)]
pub struct RunOptions<'a> {
    /// Identifies the rule file's content.
    pub digest: &'a str,
    /// Whether changes that have lost revenue are reverted.
    pub rollback: AutoRollback,
    /// Whether the changes are only decided.
    pub dry_run: bool,
    /// The time, in Unix seconds.
    pub now_s: i64,
}

impl FeeManager<'_> {
    /// Runs the rules once, on a node that does not rebalance. `digest` identifies the rule file's
    /// content.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub async fn apply(
        &mut self,
        rules: &Rules,
        digest: &str,
        dry_run: bool,
        now_s: i64,
    ) -> Result<Applied, ManagerError> {
        let options = RunOptions { digest, rollback: AutoRollback::Off, dry_run, now_s };
        Ok(self.run(rules, &RefillCosts::new(), options).await?.applied)
    }

    /// Reads, decides and executes. The agent's pass takes the same steps, with the rebalances in
    /// between.
    ///
    /// # Errors
    /// [`ManagerError`] if the node or the history fails before anything is decided; later
    /// failures are in the result.
    pub async fn run(
        &mut self,
        rules: &Rules,
        costs: &RefillCosts,
        options: RunOptions<'_>,
    ) -> Result<Pass, ManagerError> {
        let mut reading = self.read(rules, rules.needs(), options).await?;
        let plan = self.decide(rules, &reading.state, &reading, costs);

        let discounts = rules.unused_discounts(&reading.state, &plan.evaluation.decisions);
        let discounts = discounts.iter().map(ToString::to_string);
        let advice = discounts.chain(plan.learned.start_question()).collect();
        let new_start_question = plan.learned.new_start_question();

        let pass = self.execute(rules, &mut reading, plan).await?;
        Ok(Pass { advice, new_start_question, ..pass })
    }

    /// Reads the node, and records it in the history. `needs` must cover those of the rules.
    ///
    /// A dry run on a copy of the history reads and records the same as a real run, so that both
    /// decide alike.
    ///
    /// # Errors
    /// [`ManagerError`] if the node, the circuit breaker or the history fails.
    pub async fn read(
        &mut self,
        rules: &Rules,
        mut needs: Needs,
        RunOptions { digest, rollback, dry_run, now_s }: RunOptions<'_>,
    ) -> Result<Reading, ManagerError> {
        let is_recorded = !dry_run || !self.history.is_persistent();
        let mut resolved = if is_recorded { self.recover(now_s).await?.len() } else { 0 };
        if is_recorded {
            self.history.limit_change_times(now_s)?;
        }

        let rolls_back =
            rollback == AutoRollback::On && rules.place_of(Property::EnableAutoRollback).is_some();
        self.looks_back = rules.learns() || rolls_back;
        if !dry_run || self.looks_back {
            // Reports, learning and rollback need the forwards, even if no rule does. Any period
            // above zero makes `snapshot` store the new ones.
            needs.forwards_s = needs.forwards_s.max(1);
        }

        let mut state = self.snapshot(now_s, &needs).await?;
        rules.follow_splices(self.channel_ids());
        if is_recorded {
            // Only now is it known that the circuit breaker is this node's.
            resolved += self.recover_limits(now_s).await?;
        }
        if rules.names(Strategy::RevenueMax) {
            self.add_trials(&mut state, now_s)?;
        }

        self.remember(&state, now_s)?;
        let foreign = if is_recorded {
            self.record_foreign_changes(&state, digest, now_s)?
        } else {
            Vec::new()
        };

        let mut demand = None;
        let mut memory = Memory::default();
        if rules.learns() {
            demand = Some(Arc::new(self.estimate_demand(&state, needs.failed_s)?));
            memory = learner_memory(&self.history, &self.lineage, &state)?;
            if !needs.alternatives && learned::needs_competitors(rules, &state, &memory) {
                memory.lacks_competitors = !self.add_competitors(&mut state, now_s).await;
            }
        }

        let mut past_changes = BTreeMap::new();
        for id in state.channels.iter().map(|channel| channel.chan_id) {
            past_changes.insert(id, PastChanges::read(&self.history, id, now_s)?);
        }
        Ok(Reading {
            state,
            demand,
            memory,
            past_changes,
            losses: if rolls_back { self.read_losses(now_s)? } else { Vec::new() },
            digest: digest.to_owned(),
            dry_run,
            now_s,
            resolved,
            foreign,
        })
    }

    /// Adds to the state the rates that other nodes charge for channels to our peers. That is slow,
    /// and is needed only to choose the rate at which a channel begins to learn. Returns whether it
    /// succeeded.
    async fn add_competitors(&mut self, state: &mut NodeState, now_s: i64) -> bool {
        let needs = Needs { alternatives: true, ..Needs::default() };
        let response = self.node.state(now_s, &needs).await;
        match response {
            Ok(with_competitors) => {
                state.node.peers = with_competitors.node.peers;
                true
            }
            Err(error) => {
                self.remarks.push(format!(
                    "cannot read other nodes' rates, so no channel starts at a market rate: {error}"
                ));
                false
            }
        }
    }

    /// Decides every change of a pass, without IO or a clock.
    ///
    /// `state` is the state of `reading`. It is a separate argument because the agent moves the
    /// forwards out of the reading for its valuation: a large node has too many to copy.
    pub fn decide(
        &self,
        rules: &Rules,
        state: &NodeState,
        reading: &Reading,
        costs: &RefillCosts,
    ) -> Plan {
        let learned = reading.learn(rules, state, costs).unwrap_or_default();
        let mut evaluation = evaluate_advised(rules, state, Some(&learned));
        let mut channels = Vec::with_capacity(state.channels.len());
        for (decision, channel) in evaluation.decisions.iter_mut().zip(&state.channels) {
            let wanted = self.plan_channel(&state.node, decision, channel, reading);
            channels.push(self.apply_approval(decision, wanted));
        }

        let limits = Self::limits_to_change(&evaluation.breaker, state.circuitbreaker.as_ref());
        let rollbacks = self.due_rollbacks(&channels, &reading.losses);
        Plan { channels, evaluation, learned, limits, rollbacks }
    }

    /// Sends the changes of a plan: fees, then peer limits, then rollbacks. Each is written to the
    /// history first.
    ///
    /// # Errors
    /// [`ManagerError::History`]; failures of the node are in the result.
    pub async fn execute(
        &mut self,
        rules: &Rules,
        reading: &mut Reading,
        plan: Plan,
    ) -> Result<Pass, ManagerError> {
        let Plan { channels, evaluation, learned, limits, rollbacks } = plan;
        if !reading.dry_run {
            self.history.keep_learning_starts(&learned.new_starts)?;
        }

        let now_s = reading.now_s;
        let run = self.history.begin_run(now_s, &reading.digest, reading.dry_run)?;
        let decided = evaluation.decisions.iter().zip(&reading.state.channels).zip(&channels);
        self.store_decisions(run, rules, decided, now_s)?;

        let mut applied = Applied {
            run,
            dry_run: reading.dry_run,
            resolved: reading.resolved,
            foreign: reading.foreign.clone(),
            faults: evaluation
                .refused
                .iter()
                .map(ToString::to_string)
                .chain(learned.fault())
                .collect(),
            stopped: None,
            remarks: std::mem::take(&mut self.remarks),
            channels,
            limits,
        };

        self.send_changes(&mut applied, &evaluation, &reading.state, &reading.digest, now_s)
            .await?;
        for index in 0..applied.limits.len() {
            self.send_limit(&mut applied, index, now_s).await;
        }

        let end = match (&applied.stopped, applied.is_complete()) {
            (Some(_), _) => RunEnd::Stopped,
            (None, true) => RunEnd::Finished,
            (None, false) => RunEnd::Partly,
        };
        self.history.end_run(run, now_s, end)?;

        let mut pass = Pass {
            applied,
            rollbacks: Vec::new(),
            rollback_error: None,
            advice: Vec::new(),
            new_start_question: None,
        };
        self.roll_back(&mut pass, rollbacks, now_s).await;
        update_policies(&mut reading.state, &pass);
        Ok(pass)
    }
}

/// Applies the successful changes to `state`, which saves the caller a second reading of the node.
fn update_policies(state: &mut NodeState, pass: &Pass) {
    let runs = pass.applied.channels.iter().chain(&pass.rollbacks);
    for run in runs.filter(|run| run.outcome == Outcome::Changed) {
        let mut channels = state.channels.iter_mut();
        if let Some(channel) = channels.find(|channel| channel.chan_id == run.chan_id) {
            channel.local_policy = run.new;
        }
    }
}
