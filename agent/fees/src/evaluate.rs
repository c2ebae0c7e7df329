//! Evaluates compiled rules against a node's state, and returns one decision per channel.
//!
//! Evaluation is a pure function: the same rules and state give the same decisions, in the state's
//! order.

use std::sync::Arc;

use crate::advice::Adviser;
use crate::breaker::{self, BreakerChange};
use crate::change::{Thresholds, changes, drop_unsupported};
use crate::criteria::ChannelContext;
use crate::decision::{ChannelError, Decision, ErrorKind, Target, Warning};
use crate::facts::Facts;
use crate::fault::Fault;
use crate::names::{Property, Strategy};
use crate::rules::{NamedStrategy, Rules, Section};
use crate::select::{Selection, Settings, select, warn};
use crate::state::{Channel, NodeState};
use crate::strategy::{Proposal, StrategyContext};

/// The rules' decisions for a whole node.
#[derive(Debug, Clone)]
pub struct Evaluation {
    /// One decision for each channel, in the state's order.
    pub decisions: Vec<Decision>,
    /// The changes to send to the circuit breaker.
    pub breaker: BreakerChange,
    /// The errors that reject the whole file. If there is one, no decision has a change.
    pub refused: Vec<Fault>,
}

/// Decides for every channel of a state.
///
/// ```
/// use debal_fees::{NodeState, Options, Rules, evaluate};
/// let text = "[default]\nstrategy = static\nfee_ppm = 100\n";
/// let mut no_files = |name: &str| Err(format!("no file {name}"));
/// let rules = Rules::compile(text, "rules", &mut no_files, Options::default()).unwrap();
/// let state = r#"{"node": {"pubkey": "02aa", "version": "0.18.5", "block_height": 850000,
///   "now": 1720000000}, "channels": []}"#;
/// let state = NodeState::from_json(state).unwrap();
/// assert!(evaluate(&rules, &state).decisions.is_empty());
/// ```
pub fn evaluate(rules: &Rules, state: &NodeState) -> Evaluation {
    evaluate_advised(rules, state, None)
}

/// Like [`evaluate`], but where a section sets `learning_enabled`, the rate comes from `adviser`,
/// which has learned it from the channel's history.
pub fn evaluate_advised(
    rules: &Rules,
    state: &NodeState,
    adviser: Option<&dyn Adviser>,
) -> Evaluation {
    let facts = Facts::new(state);
    let refused = !rules.refusals().is_empty();
    let mut decisions = Vec::with_capacity(state.channels.len());
    let mut stopped: Option<Fault> = None;

    for channel in &state.channels {
        if let Some(fault) = &stopped {
            decisions.push(Decision::not_reached(channel.chan_id, fault.clone()));
            continue;
        }
        let mut decision = decide(rules, &facts, channel, adviser);
        if refused {
            // The file has a threshold that is not an integer, so nothing is sent. The run ends at
            // the first channel that would use that threshold, where charge-lnd would crash.
            decision.clear_changes();
            stopped = threshold_fault(rules, &decision);
        }
        decisions.push(decision);
    }

    let requests = decisions.iter().zip(&state.channels).filter_map(|(decision, channel)| {
        Some((channel.remote_pubkey.as_str(), decision.breaker?))
    });
    let breaker = state.circuitbreaker.as_ref();
    let breaker = breaker.map(|service| breaker::changes(requests, service)).unwrap_or_default();
    Evaluation { decisions, breaker, refused: rules.refusals().to_vec() }
}

/// Returns the error if a threshold that applies to this decision's channel is not an integer. A
/// threshold is the smallest fee change for which an update is sent.
fn threshold_fault(rules: &Rules, decision: &Decision) -> Option<Fault> {
    // A channel to which no section applies uses no threshold.
    decision.trace.chosen?;
    let settings = Settings { rules, origins: decision.trace.origins };
    let fault_of = |property| settings.integer(property).err();
    fault_of(Property::MinFeeDelta).or_else(|| fault_of(Property::MinInboundFeeDelta))
}

/// Selects the section for one channel, runs its strategy, and derives the changes to send.
pub(crate) fn decide(
    rules: &Rules,
    facts: &Facts<'_>,
    channel: &Channel,
    adviser: Option<&dyn Adviser>,
) -> Decision {
    let splices = rules.splices();
    let subject = ChannelContext::new(facts, channel, &splices);
    let mut decision = Decision::untouched(channel.chan_id);

    let selection = select(rules, &subject, &mut decision.warnings);
    let Selection { chosen, settings, trace, failure } = selection;
    decision.trace = trace;
    if let Some(fault) = failure {
        decision.error = Some(ChannelError { kind: ErrorKind::Criteria, fault });
        return decision;
    }

    let Some((index, Some(named))) = chosen else { return decision };
    let Some(section) = rules.section(index) else { return decision };
    decision.section = Some(Arc::clone(&section.name));
    decision.strategy = Some(Arc::clone(&named.name));

    let context = StrategyContext { settings, subject: &subject, place: &section.place };
    let proposal = context.run(&named, &mut decision);
    let advised = proposal
        .and_then(|proposal| apply_advice(&context, &named, adviser, proposal, &mut decision));
    match advised {
        Ok(proposal) => {
            if let Err(fault) = complete_decision(&context, proposal, section, &mut decision) {
                fail(&mut decision, ErrorKind::Strategy, fault);
            }
        }
        Err(fault) => fail(&mut decision, ErrorKind::Strategy, fault),
    }
    rules.unless_held(channel, decision)
}

/// Replaces the proposal's rate with the adviser's, if the section enables learning.
fn apply_advice(
    context: &StrategyContext<'_>,
    named: &NamedStrategy,
    adviser: Option<&dyn Adviser>,
    mut proposal: Proposal,
    decision: &mut Decision,
) -> Result<Proposal, Fault> {
    let strategy = named.strategy.filter(|_| context.learns());
    if let (Some(strategy), Some(adviser)) = (strategy, adviser) {
        decision.learned = context.take_advice(strategy, adviser, &mut proposal)?;
    }
    Ok(proposal)
}

/// Records an error, and leaves the channel unchanged.
fn fail(decision: &mut Decision, kind: ErrorKind, fault: Fault) {
    decision.target = Some(Target::default());
    decision.clear_changes();
    decision.error = Some(ChannelError { kind, fault });
}

/// Completes the decision with the update and the status change that a proposal requires.
fn complete_decision(
    context: &StrategyContext<'_>,
    proposal: Proposal,
    section: &Section,
    decision: &mut Decision,
) -> Result<(), Fault> {
    let channel = context.subject.channel;
    let configured_delta =
        context.settings.get(Property::MinFeeDelta).and_then(|setting| setting.integer);
    let fee_delta = proposal.fee_delta.or(configured_delta).unwrap_or(0);
    let inbound_delta =
        context.settings.get(Property::MinInboundFeeDelta).and_then(|setting| setting.integer);
    let thresholds = Thresholds {
        fee_delta: if proposal.is_fee_due { 0 } else { fee_delta },
        inbound_fee_delta: inbound_delta.unwrap_or(fee_delta),
    };

    decision.rollback = proposal.rollback.or(context.rollback_keys()?);
    decision.safety = context.safety(decision.rollback);
    decision.breaker = proposal.breaker;
    decision.notes = proposal.notes;
    let mut target = proposal.target;
    if channel.switches.absent_from_graph {
        let message = "the channel is not in the graph, so its policy cannot be compared";
        let fault = Fault::new(&section.place, message);
        decision.error = Some(ChannelError { kind: ErrorKind::NoChannelInfo, fault });
        decision.target = Some(target);
        return Ok(());
    }

    let level = proposal.inbound_level_ppm;
    let level = drop_unsupported(context.subject.facts, channel, &mut target, level, decision);
    (decision.update, decision.status) =
        changes(context.subject.facts, channel, &mut target, level, thresholds);
    decision.target = Some(target);
    Ok(())
}

impl StrategyContext<'_> {
    /// Runs the strategy of the section that applies, and follows `use_config` into included files.
    fn run(&self, named: &NamedStrategy, decision: &mut Decision) -> Result<Proposal, Fault> {
        let strategy = resolve_strategy(named, self, &mut decision.warnings)?;
        if strategy != Strategy::UseConfig {
            return self.propose(strategy);
        }

        let (source, inner) = included_rules(&self.settings, self)?;
        let Selection { chosen, settings, trace, failure } =
            select(inner, self.subject, &mut decision.warnings);
        decision.trace.inner = Some((source, Box::new(trace)));
        if let Some(fault) = failure {
            return Err(fault);
        }
        let Some((index, Some(named))) = chosen else {
            // No inner section matches: the fees stay unchanged, and the outer limits apply.
            return self.propose(Strategy::UseConfig);
        };

        let Some(section) = inner.section(index) else { return Ok(Proposal::default()) };
        let nested = StrategyContext { settings, subject: self.subject, place: &section.place };
        let mut inner_decision = Decision::untouched(decision.chan_id);
        let outcome = nested.run(&named, &mut inner_decision);

        decision.inner_section = Some(Arc::clone(&section.name));
        decision.strategy =
            Some(inner_decision.strategy.unwrap_or_else(|| Arc::clone(&named.name)));
        for warning in inner_decision.warnings {
            warn(&mut decision.warnings, warning);
        }
        if let Some((_, inner_trace)) = &mut decision.trace.inner {
            inner_trace.inner = inner_decision.trace.inner;
        }

        let mut proposal = outcome?;
        proposal.rollback = proposal.rollback.or(nested.rollback_keys()?);
        if proposal.fee_delta.is_none() {
            proposal.fee_delta = nested.settings.integer(Property::MinFeeDelta)?;
        }
        // The inner threshold overrides the outer one, except for -1, charge-lnd's "not set".
        proposal.fee_delta = proposal.fee_delta.filter(|delta| *delta != -1);
        Ok(proposal)
    }
}

/// Resolves a strategy's name. An unknown name is both a warning and an error.
fn resolve_strategy(
    named: &NamedStrategy,
    context: &StrategyContext<'_>,
    warnings: &mut Vec<Warning>,
) -> Result<Strategy, Fault> {
    named.strategy.ok_or_else(|| {
        warn(warnings, Warning::UnknownStrategy);
        let names = Strategy::ALL.iter().map(|strategy| strategy.name());
        let place = context.settings.get(Property::Strategy).map(|setting| &setting.place);
        let message = format!("unknown strategy '{}'", named.name);
        Fault::new(place.unwrap_or(context.place), message)
            .near(crate::names::nearest(&named.name, names))
    })
}

/// Returns the index of the section that sets `config_file`, and the rules of that file.
fn included_rules<'a>(
    settings: &Settings<'a>,
    context: &StrategyContext<'_>,
) -> Result<(usize, &'a Rules), Fault> {
    let index = settings.origins.of(Property::ConfigFile);
    let section = index.and_then(|index| settings.rules.section(index));
    let included = section.and_then(|section| section.included.as_ref());
    let Some((index, rules)) = index.zip(included) else {
        return Err(Fault::new(context.place, "strategy use_config needs config_file"));
    };

    match rules {
        Ok(rules) => match rules.refusals().first() {
            None => Ok((index, rules)),
            Some(fault) => Err(fault.clone()),
        },
        Err(fault) => Err(fault.clone()),
    }
}
