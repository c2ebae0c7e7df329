//! Runs the agent's fee rules and fee learner for a simulated node, in the benchmarks B9 and B11.
//! The fee history is kept in memory.

use crate::train::inputs::TERMS;
use debal_fees::demand::{channel_state, failures, record_forward};
use debal_fees::learn::DAY_S;
use debal_fees::learn::demand::RatePeriod;
use debal_fees::learn::pricing::Tuning;
use debal_fees::learn::span::{Sample, Span};
use debal_fees::learn::traffic::{DemandModel, History, NodeDemand, RecordedHistory, Records};
use debal_fees::learned::{Curves, LearnedFees, LearningStart, Memory, RULE_FILE, RefillCosts};
use debal_fees::state::{Channel, Forward, Policy};
use debal_fees::{Fault, NodeState, Options, Rules, evaluate_advised};
use debal_rebalance::manager::pass::Fees;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

/// The rules that `debal init` writes as `learned-fees.conf`, with the given starting rates.
pub fn learned_rules(start: LearningStart) -> String {
    RULE_FILE.replace(LearningStart::default().name(), start.name())
}

/// Compiles a rule file that includes no other.
///
/// # Errors
/// The first fault in the text.
pub fn compile(text: &str) -> Result<Rules, Fault> {
    let mut no_files = |name: &str| Err(format!("no file {name}"));
    Rules::compile(text, "the benchmark's rules", &mut no_files, Options::default())
}

/// The records of a node and its agent, apart from failed forwards.
#[derive(Clone, Debug, Default)]
pub struct FeeHistory {
    records: RecordedHistory,
    /// When each channel opened. A channel without an entry is as old as the node's first record.
    opened_s: BTreeMap<u64, i64>,
    first_forward_s: Option<i64>,
    /// When the agent was installed.
    first_sample_s: Option<i64>,
}

impl FeeHistory {
    /// Records that a channel opens.
    pub fn note_opening(&mut self, channel: u64, now_s: u64) {
        self.opened_s.insert(channel, now_s.cast_signed());
    }

    /// Records a settled forward.
    pub fn note_forward(&mut self, forward: &Forward) {
        self.first_forward_s.get_or_insert(forward.timestamp);
        record_forward(&mut self.records, forward);
    }

    /// Records the rate that is in force from now on.
    pub fn note_rate(&mut self, channel: u64, fee_ppm: u64, now_s: u64) {
        let fee_ppm = u32::try_from(fee_ppm).unwrap_or(u32::MAX);
        let rates = &mut self.records.channels.entry(channel).or_default().rates;
        if rates.last().is_none_or(|last| last.fee_ppm != fee_ppm) {
            let span = Span { from_s: now_s.cast_signed(), to_s: i64::MAX };
            rates.push(RatePeriod { span, fee_ppm });
        }
    }

    /// Records whether an announced limit is lowered from now on.
    pub(crate) fn note_limit(&mut self, channel: u64, is_lowered: bool, now_s: u64) {
        let periods = &mut self.records.channels.entry(channel).or_default().lowered;
        match periods.last_mut().filter(|period| period.to_s == i64::MAX) {
            Some(open) if !is_lowered => open.to_s = now_s.cast_signed(),
            None if is_lowered => {
                periods.push(Span { from_s: now_s.cast_signed(), to_s: i64::MAX })
            }
            _ => {}
        }
    }

    /// Records the local balance.
    pub fn note_balance(&mut self, channel: u64, outbound_msat: u64, now_s: u64) {
        let at_s = now_s.cast_signed();
        self.first_sample_s.get_or_insert(at_s);
        let records = self.records.channels.entry(channel).or_default();
        records.samples.push(Sample { at_s, outbound_msat, active: true });
    }

    /// The recorded balances of a channel, oldest first.
    pub fn samples(&self, channel: u64) -> &[Sample] {
        self.records.channels.get(&channel).map_or(&[], |records| &records.samples)
    }
}

/// Combines the recorded history with the failed forwards that the node's state lists.
struct WithFailures<'a> {
    records: &'a RecordedHistory,
    failures: RecordedHistory,
}

impl History for WithFailures<'_> {
    type Error = Infallible;

    fn records(&self, channel: u64, period: Span) -> Result<Records, Infallible> {
        let mut records = self.records.records(channel, period)?;
        records.failed = self.failures.records(channel, period)?.failed;
        Ok(records)
    }

    fn failures_from_s(&self) -> i64 {
        self.failures.failures_from_s
    }
}

/// The state that an agent's fee manager keeps from pass to pass.
#[derive(Clone, Debug, Default)]
pub struct FeeManager {
    /// The learner's constants.
    pub tuning: Tuning,
    /// The first estimate that was not finite. It makes a benchmark's result invalid.
    pub fault: Option<String>,
    model: DemandModel,
    demand: Arc<NodeDemand>,
    memory: Memory,
    curves: Curves,
}

impl FeeManager {
    /// Estimates the demand at the start of a pass.
    pub fn read(&mut self, history: &FeeHistory, state: &NodeState) -> Arc<NodeDemand> {
        let node = &state.node;
        let window_start_s = node.now - i64::from(TERMS.demand_days) * DAY_S;
        let installed_s = history.first_sample_s.unwrap_or(node.now);
        let first_record_s = history.first_forward_s.unwrap_or(node.now).min(installed_s);

        let model_state = |channel: &Channel| {
            let mut state = channel_state(node, channel, 0, first_record_s);
            state.opened_s =
                Some(*history.opened_s.get(&channel.chan_id).unwrap_or(&first_record_s));
            state
        };
        let channels: Vec<_> = state.channels.iter().map(model_state).collect();

        let failures = failures(node, window_start_s.max(installed_s));
        let history = WithFailures { records: &history.records, failures };
        let Ok(demand) = self.model.estimate(&channels, &history, node.now);
        self.demand = Arc::new(demand);
        Arc::clone(&self.demand)
    }

    /// The result of a pass that changes no fee policy.
    pub fn unchanged(&self) -> Fees {
        Fees { curves: self.curves.clone(), ..Fees::default() }
    }

    /// Runs the rules with the demand that `read` has last estimated. Only changes of the fee rate
    /// are applied, because the simulated customers react to nothing else.
    pub fn decide(&mut self, rules: &Rules, state: &NodeState, costs: &RefillCosts) -> Fees {
        let learned =
            LearnedFees::tuned(rules, state, &self.demand, &self.memory, costs, &self.tuning);
        self.fault = self.fault.take().or_else(|| learned.fault());

        let decisions = evaluate_advised(rules, state, Some(&learned)).decisions;
        let changed =
            decisions.into_iter().zip(&state.channels).filter_map(|(decision, channel)| {
                let fee_ppm = i64::try_from(decision.update?.fee_ppm).ok()?;
                Some((channel.chan_id, Policy { fee_ppm, ..channel.local_policy }))
            });

        self.memory.starts.extend(learned.new_starts);
        self.curves = learned.curves;
        Fees { policies: changed.collect(), curves: self.curves.clone() }
    }
}
