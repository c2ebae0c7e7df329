//! Simulates a run of charge-lnd against a recorded node. The result is the `expect` object of the
//! test vectors.
//!
//! This is the only model of which updates a node rejects, and of its policy after those that it
//! accepts. The simulation never changes a decision.

use std::collections::BTreeMap;

use serde::ser::{Serialize, SerializeMap, Serializer};

use crate::advice::Adviser;
use crate::breaker::BreakerChange;
use crate::criteria::ReadFile;
use crate::decision::{Decision, ErrorKind, PolicyUpdate, Status, Target, Warning};
use crate::evaluate::{Evaluation, evaluate_advised};
use crate::fault::Fault;
use crate::flags::Flags;
use crate::ids::IdMap;
use crate::learned::LearnedFees;
use crate::names::Property;
use crate::rules::{Options, Rules};
use crate::state::{Channel, Node, NodeState, Policy, Refusal};

/// The result of a simulated run.
#[derive(Debug, Clone, serde::Serialize)]
pub struct Answer {
    /// charge-lnd's exit code: 0 for success, 1 for a failure.
    pub exit_code: u8,
    /// The reason for a failure.
    pub error: Option<RunError>,
    /// The result for each channel, in the state's order.
    #[serde(serialize_with = "serialize_by_id")]
    pub channels: Vec<ChannelAnswer>,
    /// The changes sent to the circuit breaker, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub circuitbreaker: Option<BreakerChange>,
}

/// The reason why a run failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RunError {
    /// There is no rule file.
    ConfigMissing,
    /// The rule file has a syntax error.
    ConfigSyntax,
    /// The rule file has a threshold that is not an integer.
    ConfigInvalid,
    /// The circuit breaker belongs to another node.
    CircuitbreakerMismatch,
    /// There is no circuit breaker.
    CircuitbreakerUnreachable,
}

/// The result of a simulated run for one channel.
#[derive(Debug, Clone, serde::Serialize)]
pub struct ChannelAnswer {
    /// The channel.
    #[serde(skip)]
    pub chan_id: u64,
    /// The section that applied.
    pub matched_section: Option<String>,
    /// The section of the included file that applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inner_section: Option<String>,
    /// The strategy that applied.
    pub strategy: Option<String>,
    /// The kind of error, if the channel was skipped.
    pub error: Option<ErrorKind>,
    /// The warnings from evaluating the rules.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The values that the rules ask for.
    pub target: Option<Target>,
    /// The channel's policy afterwards.
    #[serde(flatten)]
    pub policy: Policy,
    /// The update that was sent.
    pub update: Option<PolicyUpdate>,
    /// The last status change that was sent.
    pub status_action: Option<&'static str>,
    /// The way in which the node rejected the update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected: Option<Refusal>,
    /// The reason for `rejected`.
    #[serde(skip)]
    pub rejected_why: Option<String>,
    /// Whether anything was sent.
    pub changed: bool,
    /// Whether the channel is in the normal output.
    pub reported: bool,
}

fn serialize_by_id<S: Serializer>(
    channels: &[ChannelAnswer],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_map(Some(channels.len()))?;
    for channel in channels {
        map.serialize_entry(&channel.chan_id.to_string(), channel)?;
    }
    map.end()
}

/// A simulated run, with the rules and decisions behind its result.
#[derive(Debug)]
pub struct Run {
    /// The result.
    pub answer: Answer,
    /// The compiled rules and their decisions; `None` if the run ended before the evaluation.
    pub decided: Option<(Rules, Evaluation)>,
    /// The error for which the rule file was rejected.
    pub fault: Option<Fault>,
}

/// Runs a rule file against a recorded node, as charge-lnd would with these flags, apart from the
/// intentional differences in `DESIGN.md`. `config` is `None` if the file does not exist.
pub fn answer(
    config: Option<&str>,
    file: &str,
    read: &mut ReadFile<'_>,
    state: &NodeState,
    flags: &Flags,
    options: Options,
) -> Run {
    answer_with_history(config, file, read, state, &NodeHistory::NONE, flags, options)
}

/// The parts of a node's past that its state lacks.
#[derive(Debug)]
pub struct NodeHistory {
    /// The earlier ids of spliced channels.
    pub ids: IdMap,
    /// The learner's decisions, if the rules learn.
    pub learned: Option<LearnedFees>,
}

impl NodeHistory {
    /// The empty history, for a recorded state.
    pub const NONE: Self = Self { ids: IdMap::EMPTY, learned: None };
}

/// [`answer`] for a node with a history.
pub fn answer_with_history(
    config: Option<&str>,
    file: &str,
    read: &mut ReadFile<'_>,
    state: &NodeState,
    history: &NodeHistory,
    flags: &Flags,
    options: Options,
) -> Run {
    let failed_run = |error: RunError, fault| {
        let answer = Answer::failed(error, Vec::new(), state);
        Run { answer, decided: None, fault }
    };

    let Some(text) = config else { return failed_run(RunError::ConfigMissing, None) };
    let rules = match Rules::compile(text, file, read, options) {
        Ok(rules) => rules,
        Err(fault) => return failed_run(RunError::ConfigSyntax, Some(fault)),
    };
    if flags.check {
        let answer = Answer::succeeded(state);
        return Run { answer, decided: None, fault: None };
    }

    if flags.circuitbreaker.is_some() {
        let error = match &state.circuitbreaker {
            None => Some(RunError::CircuitbreakerUnreachable),
            Some(service) if service.node_key != state.node.pubkey => {
                Some(RunError::CircuitbreakerMismatch)
            }
            Some(_) => None,
        };
        if let Some(error) = error {
            let channels = state.channels.iter().map(not_reached).collect();
            let answer = Answer::failed(error, channels, state);
            return Run { answer, decided: None, fault: None };
        }
    }

    rules.follow_splices(&history.ids);
    let adviser = history.learned.as_ref().map(|learned| learned as &dyn Adviser);
    let evaluation = evaluate_advised(&rules, state, adviser);

    let refused = evaluation.refused.first().cloned();
    let pairs = evaluation.decisions.iter().zip(&state.channels);
    let channels: Vec<ChannelAnswer> = pairs
        .map(|(decision, channel)| simulate_channel(decision, channel, state, flags))
        .collect();

    let updates_breaker = flags.circuitbreaker.is_some() && !flags.dry_run && refused.is_none();
    let breaker =
        if updates_breaker { evaluation.breaker.clone() } else { BreakerChange::default() };

    let mut answer = Answer::succeeded(state);
    answer.channels = channels;
    answer.circuitbreaker = state.circuitbreaker.as_ref().map(|_| breaker);
    if refused.is_some() {
        answer.exit_code = 1;
        answer.error = Some(RunError::ConfigInvalid);
        answer.channels.iter_mut().for_each(|channel| channel.reported = false);
    }

    Run { answer, decided: Some((rules, evaluation)), fault: refused }
}

impl Answer {
    fn succeeded(state: &NodeState) -> Answer {
        let breaker = state.circuitbreaker.as_ref().map(|_| BreakerChange::default());
        Answer { exit_code: 0, error: None, channels: Vec::new(), circuitbreaker: breaker }
    }

    fn failed(error: RunError, channels: Vec<ChannelAnswer>, state: &NodeState) -> Answer {
        Answer { exit_code: 1, error: Some(error), channels, ..Answer::succeeded(state) }
    }

    /// Counts the skipped channels by the kind of their error.
    pub fn errors(&self) -> BTreeMap<&'static str, usize> {
        let mut errors = BTreeMap::new();
        for channel in &self.channels {
            let name = match channel.error {
                None => continue,
                Some(ErrorKind::Criteria) => "criteria",
                Some(ErrorKind::Strategy) => "strategy",
                Some(ErrorKind::NoChannelInfo) => "no_channel_info",
                Some(ErrorKind::NotReached) => "not_reached",
            };
            *errors.entry(name).or_default() += 1;
        }
        errors
    }
}

fn not_reached(channel: &Channel) -> ChannelAnswer {
    ChannelAnswer {
        chan_id: channel.chan_id,
        matched_section: None,
        inner_section: None,
        strategy: None,
        error: Some(ErrorKind::NotReached),
        warnings: Vec::new(),
        target: None,
        policy: channel.local_policy,
        update: None,
        status_action: None,
        rejected: None,
        rejected_why: None,
        changed: false,
        reported: false,
    }
}

/// Applies a decision to the recorded channel, as the node would.
fn simulate_channel(
    decision: &Decision,
    channel: &Channel,
    state: &NodeState,
    flags: &Flags,
) -> ChannelAnswer {
    let mut answer = not_reached(channel);
    let text = |name: &Option<std::sync::Arc<str>>| name.as_ref().map(|name| name.to_string());
    answer.matched_section = text(&decision.section);
    answer.inner_section = text(&decision.inner_section);
    answer.strategy = text(&decision.strategy);
    answer.error = decision.error.as_ref().map(|error| error.kind);
    answer.warnings = decision.warnings.clone();
    answer.target = decision.target.clone();
    let is_known = answer.error != Some(ErrorKind::NoChannelInfo) && decision.section.is_some();
    answer.reported = is_known && (decision.is_change() || flags.verbose);
    if flags.dry_run {
        return answer;
    }

    answer.changed = decision.is_change();
    if let Some(update) = &decision.update {
        let refused = would_refuse(update, channel, &state.node);
        answer.rejected = refused.as_ref().map(|refused| refused.how);
        answer.rejected_why = refused.map(|refused| refused.why);
        if answer.rejected.is_none() {
            apply_update(update, &mut answer.policy, state);
        }
        answer.update = Some(update.clone());
    }

    if let Some(status) = decision.status {
        answer.policy.disabled = status == Status::Disable;
        answer.status_action = Some(match status {
            Status::Disable => "DISABLE",
            // After a rejected ENABLE we send AUTO, with which the node enables an active channel.
            Status::Enable if channel.switches.reject_enable => "AUTO",
            Status::Enable => "ENABLE",
        });
    }
    answer
}

/// A node's rejection of an update.
pub(crate) struct Rejection {
    pub how: Refusal,
    /// The property that caused the rejection, if a single one did.
    pub property: Option<Property>,
    pub why: String,
}

/// Describes the value for which the node would reject an update. Returns `None` unless that is
/// certain however the node is configured.
pub fn invalid_value(update: &PolicyUpdate, channel: &Channel, node: &Node) -> Option<String> {
    let rejection = would_refuse(update, channel, node)?;
    // Only lnd's configuration tells whether it accepts a positive inbound fee.
    let is_certain =
        !matches!(rejection.property?, Property::InboundBaseFee | Property::InboundFee);
    is_certain.then_some(rejection.why)
}

/// Returns the node's rejection of an update, or `None` if the node would accept it.
pub(crate) fn would_refuse(
    update: &PolicyUpdate,
    channel: &Channel,
    node: &Node,
) -> Option<Rejection> {
    if let Some(how) = channel.switches.reject_update {
        let why = "the recorded node rejects all updates of this channel".to_owned();
        return Some(Rejection { how, property: None, why });
    }

    let refused =
        |property, why| Some(Rejection { how: Refusal::Rpc, property: Some(property), why });
    let (min_delta, max_delta) = node.time_lock_delta_range;
    let delta = update.time_lock_delta;
    if !(i128::from(min_delta)..=i128::from(max_delta)).contains(&delta) {
        let why = format!("time_lock_delta {delta} is outside {min_delta} to {max_delta}");
        return refused(Property::TimeLockDelta, why);
    }

    let inbound = [
        (Property::InboundBaseFee, update.inbound_base_fee_msat),
        (Property::InboundFee, update.inbound_fee_ppm),
    ];
    if node.supports_inbound_fees
        && !node.accept_positive_inbound_fees
        && let Some((property, fee)) = inbound.into_iter().find(|(_, fee)| *fee > 0)
    {
        let why = format!("{} {fee} is positive, which the node does not accept", property.name());
        return refused(property, why);
    }

    let fees = [(Property::Fee, update.fee_ppm), (Property::BaseFee, update.base_fee_msat)];
    if let Some((property, fee)) = fees.into_iter().find(|(_, fee)| *fee < 0) {
        return refused(property, format!("{} {fee} is negative", property.name()));
    }

    let current = &channel.local_policy;
    let min_htlc_msat = update.min_htlc_msat.unwrap_or(current.min_htlc_msat.into());
    let max_htlc_msat = match update.max_htlc_msat {
        // A maximum that we lowered for a depleted channel is raised along with the minimum.
        0 if crate::announced::is_marked(current.max_htlc_msat.unsigned_abs()) => {
            channel.local_constraints.max_pending_amt_msat.into()
        }
        0 => current.max_htlc_msat.into(),
        max_htlc_msat => max_htlc_msat,
    };
    let (property, why) = if max_htlc_msat < 0 {
        (Property::MaxHtlc, format!("max_htlc_msat {max_htlc_msat} is negative"))
    } else {
        let reason = format!(
            "min_htlc_msat {min_htlc_msat} is above {max_htlc_msat}, the channel's maximum HTLC"
        );
        (Property::MinHtlc, reason)
    };
    let how = Refusal::FailedUpdate;
    (min_htlc_msat > max_htlc_msat).then_some(Rejection { how, property: Some(property), why })
}

/// Updates `policy` as a node does when it accepts the update.
fn apply_update(update: &PolicyUpdate, policy: &mut Policy, state: &NodeState) {
    let saturate =
        |value: i128| i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX });
    policy.base_fee_msat = saturate(update.base_fee_msat);
    policy.fee_ppm = saturate(update.fee_ppm);
    policy.time_lock_delta = saturate(update.time_lock_delta);
    if state.node.supports_inbound_fees {
        policy.inbound_base_fee_msat = saturate(update.inbound_base_fee_msat);
        policy.inbound_fee_ppm = saturate(update.inbound_fee_ppm);
    }
    if let Some(min_htlc_msat) = update.min_htlc_msat {
        policy.min_htlc_msat = saturate(min_htlc_msat);
    }
    if update.max_htlc_msat != 0 {
        policy.max_htlc_msat = saturate(update.max_htlc_msat);
    }
}

impl Serialize for Run {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.answer.serialize(serializer)
    }
}
