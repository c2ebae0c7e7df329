//! `debal fees evaluate` and `test-channel`: evaluate rules without changing anything, and print
//! the result.

use crate::cli::live::Reading;
use debal_fees::learn::DAY_S;
use debal_fees::learn::traffic::WINDOW_DAYS;
use debal_fees::learned::{LearnedFees, Memory, RefillCosts};
use debal_fees::state::NodeState;
use debal_fees::{
    Answer, ChannelAnswer, Dialect, Evaluation, Explanation, Flags, NodeHistory, Options, Property,
    Rules, Run, RunError, answer_with_history, explain, scid,
};
use debal_types::ChannelId;
use serde_json::Value;

use crate::cli::args::{Common, DialectName, EvaluationOptions, NodeOptions};
use crate::cli::{Host, Output, read};
use debal_text::Failure;

/// The number of ignored keys and list entries that a run prints.
const MAX_IGNORED_SHOWN: usize = 10;
const EXIT_INVALID_RULES: u8 = 3;

pub fn options(dialect: Option<DialectName>) -> Options {
    let dialect = dialect.map(|name| match name {
        DialectName::ChargeLnd => Dialect::ChargeLnd,
        DialectName::Debal => Dialect::Debal,
    });
    Options { dialect }
}

/// Reads the file of `--state`.
fn read_state(evaluation: &EvaluationOptions) -> Result<NodeState, Failure> {
    let path = evaluation.state.as_ref();
    let path = path.ok_or_else(|| Failure::usage("--state STATE.json is missing"))?;
    read::state(path)
}

/// Reads the snapshot of `--state`. If the rules enable fee learning, the learner runs on the
/// snapshot's forwards alone, without a fee history.
fn recorded_reading(evaluation: &EvaluationOptions, common: &Common) -> Result<Reading, Failure> {
    let state = read_state(evaluation)?;
    let mut history = NodeHistory::NONE;
    let mut notes = String::new();
    // An invalid file is reported by the run itself.
    if let Ok(file) = crate::cli::rule_file::rule_file(common, evaluation.dialect)
        && file.rules.place_of(Property::LearningEnabled).is_some()
    {
        let oldest_s = state.node.forwards.iter().map(|forward| forward.timestamp).min();
        let days = oldest_s.map_or(0, |at_s| state.node.now.saturating_sub(at_s) / DAY_S + 1);
        let demand =
            debal_fees::demand::estimate(&state, u32::try_from(days).unwrap_or(0).min(WINDOW_DAYS));
        history.learned = Some(LearnedFees::new(
            &file.rules,
            &state,
            &demand,
            &Memory::default(),
            &RefillCosts::new(),
        ));
        notes += "a recorded state has no fee history: learning is shown as if it began now\n";
    }
    Ok(Reading { state, history, notes })
}

/// Evaluates the command line's rule file against a state.
fn run(
    evaluation: &EvaluationOptions,
    common: &Common,
    state: &NodeState,
    history: &NodeHistory,
) -> Result<Run, Failure> {
    let words = evaluation.args.split_whitespace();
    let usage = |error: String| Failure::usage(error);
    let mut flags = Flags::parse(words).map_err(|error| usage(error.to_string()))?;
    flags.verbose |= common.verbose > 0;
    let config = common.config.as_ref().ok_or_else(|| usage("-c RULES is missing".to_owned()))?;

    let rules = read::rules(config)?;
    let mut files = read::named(config);
    let file = config.display().to_string();
    let options = options(evaluation.dialect);
    Ok(answer_with_history(rules.as_deref(), &file, &mut files, state, history, &flags, options))
}

/// Prints what a run would do.
pub fn evaluate(
    evaluation: &EvaluationOptions,
    common: &Common,
    explained: bool,
) -> Result<Output, Failure> {
    let state = read_state(evaluation)?;
    let run = run(evaluation, common, &state, &NodeHistory::NONE)?;
    let explained = explained || common.verbose > 1;

    let code = match run.answer.error {
        None => 0,
        Some(RunError::ConfigMissing | RunError::ConfigSyntax | RunError::ConfigInvalid) => {
            EXIT_INVALID_RULES
        }
        Some(RunError::CircuitbreakerMismatch | RunError::CircuitbreakerUnreachable) => 1,
    };
    let text = if common.json {
        format!("{}\n", to_json(&run, explained)?)
    } else {
        to_text(&run, &state, explained)
    };
    let notes = diagnostics(&run);
    Ok(Output { text, notes, code })
}

/// A run's errors and warnings, for the error stream.
fn diagnostics(run: &Run) -> String {
    let mut text = String::new();
    if run.answer.error == Some(RunError::ConfigMissing) {
        text += "the rule file does not exist\n";
    }
    if let Some(fault) = &run.fault {
        text += &format!("{fault}\n");
    }

    let Some((rules, evaluation)) = &run.decided else { return text };
    text += &ignored_entries(rules);
    let mut previous_fault = String::new();
    for decision in &evaluation.decisions {
        let Some(error) = &decision.error else { continue };
        let line = format!("{}: skipped: {}\n", ChannelId(decision.chan_id), error.fault);
        // The same error may affect every channel, so consecutive ones are printed once.
        let fault = error.fault.to_string();
        if fault != previous_fault {
            text += &line;
        }
        previous_fault = fault;
    }
    text
}

/// One line for each key or list entry that the rules ignore, for the error stream.
pub fn ignored_entries(rules: &Rules) -> String {
    let faults = rules.passed_over();
    let mut text: String =
        faults.iter().take(MAX_IGNORED_SHOWN).map(|fault| format!("{fault}\n")).collect();
    if let Some(more) = faults.len().checked_sub(MAX_IGNORED_SHOWN).filter(|more| *more > 0) {
        text += &format!("and {more} more; `debal fees lint` shows all\n");
    }
    text
}

fn to_json(run: &Run, explained: bool) -> Result<Value, Failure> {
    let serialize_error =
        |error: serde_json::Error| Failure::failed(format!("cannot serialize the result: {error}"));
    let mut value = serde_json::to_value(&run.answer).map_err(serialize_error)?;
    if explained && let Some((rules, evaluation)) = &run.decided {
        for (channel, explanation) in explanations(rules, evaluation) {
            if let Some(channel) = value["channels"].get_mut(channel.to_string()) {
                channel["explanation"] =
                    serde_json::to_value(explanation).map_err(serialize_error)?;
            }
        }
    }
    Ok(value)
}

fn explanations<'a>(
    rules: &'a Rules,
    evaluation: &'a Evaluation,
) -> impl Iterator<Item = (u64, Explanation)> + 'a {
    evaluation.decisions.iter().map(|decision| (decision.chan_id, explain(rules, decision)))
}

/// Lists the reported channels, or with `explained` all channels, and ends with a summary.
fn to_text(run: &Run, state: &NodeState, explained: bool) -> String {
    let Some((rules, evaluation)) = &run.decided else { return unevaluated_text(&run.answer) };
    let mut text = String::new();
    for (answer, (channel, decision)) in
        run.answer.channels.iter().zip(state.channels.iter().zip(&evaluation.decisions))
    {
        if !answer.reported && !explained {
            continue;
        }

        let peer = state.node.peers.get(&channel.remote_pubkey);
        let alias = peer.map(|peer| peer.alias.as_str()).filter(|alias| !alias.is_empty());
        let name = alias.map(|alias| format!("{alias}|")).unwrap_or_default();
        text += &format!(
            "{:<14} [{name}{}]\n",
            ChannelId(answer.chan_id).to_string(),
            channel.remote_pubkey
        );
        text += &settings_text(answer, &channel.local_policy);
        if explained {
            text += &explanation(&explain(rules, decision), "  ");
        }
    }
    text + &summary(&run.answer)
}

fn unevaluated_text(answer: &Answer) -> String {
    match answer.error {
        None => "the syntax is valid; run `lint` for a full check\n".to_owned(),
        Some(_) => "nothing was evaluated\n".to_owned(),
    }
}

fn summary(answer: &Answer) -> String {
    let changed = answer.channels.iter().filter(|channel| channel.reported).count();
    let mut text = format!("{} channels, {changed} reported", answer.channels.len());
    for (name, count) in answer.errors() {
        text += &format!(", {count} with error {name}");
    }
    text + "\n"
}

/// A channel's settings, `old -> new` where they change.
fn settings_text(answer: &ChannelAnswer, current: &debal_fees::state::Policy) -> String {
    let line = |label: &str, value: String| format!("  {:<25}{value}\n", format!("{label}:"));
    let mut text = String::new();
    let inner = answer.inner_section.as_ref().map(|inner| format!(" ({inner})"));

    if let Some(section) = &answer.matched_section {
        text += &line("policy", format!("{section}{}", inner.unwrap_or_default()));
    }
    if let Some(strategy) = &answer.strategy {
        text += &line("strategy", strategy.clone());
    }

    let Some(target) = &answer.target else { return text };
    if let Some(disabled) = target.disabled {
        let word = |disabled: bool| if disabled { "disabled" } else { "enabled" };
        if disabled != current.disabled {
            let change = format!("{} -> {}", word(current.disabled), word(disabled));
            text += &line("channel status", change);
        }
    }

    for (label, wanted, current) in [
        ("base_fee_msat", target.base_fee_msat, current.base_fee_msat),
        ("fee_ppm", target.fee_ppm, current.fee_ppm),
        ("inbound_base_fee_msat", target.inbound_base_fee_msat, current.inbound_base_fee_msat),
        ("inbound_fee_ppm", target.inbound_fee_ppm, current.inbound_fee_ppm),
        ("min_htlc_msat", target.min_htlc_msat, current.min_htlc_msat),
        ("max_htlc_msat", target.max_htlc_msat, current.max_htlc_msat),
        ("time_lock_delta", target.time_lock_delta, current.time_lock_delta),
    ] {
        match wanted {
            Some(wanted) if wanted != i128::from(current) => {
                text += &line(label, format!("{current} -> {wanted}"));
            }
            Some(_) => text += &line(label, current.to_string()),
            None => {}
        }
    }

    if let Some(refusal) = answer.rejected {
        let why = answer.rejected_why.clone().unwrap_or_else(|| format!("{refusal:?}"));
        text += &line("rejected by the node", why);
    }
    text
}

/// Formats an explanation, including that of an included file.
pub fn explanation(explanation: &Explanation, indent: &str) -> String {
    let mut text = String::new();
    for step in &explanation.steps {
        let sign = if step.matched { "+" } else { "-" };
        text += &format!("{indent}{sign} [{}] {} ({})\n", step.section, step.why, step.place);
    }
    for origin in &explanation.origins {
        text += &format!("{indent}  {origin}\n");
    }
    for note in &explanation.notes {
        text += &format!("{indent}= {note}\n");
    }
    if let Some(included) = &explanation.included {
        text += &format!("{indent}included rules:\n");
        text += &self::explanation(included, &format!("{indent}  "));
    }
    text
}

/// `test-channel`: explains the decision for one channel.
pub(crate) fn test_channel(
    host: &dyn Host,
    channel: &str,
    evaluation: &EvaluationOptions,
    access: &NodeOptions,
    common: &Common,
) -> Result<Output, Failure> {
    let chan_id = scid::read(channel).ok_or_else(|| {
        Failure::usage(format!("{channel} is not a channel id: a number, BxTxO or B:T:O"))
    })?;
    let Reading { state, history, notes: warning } = match evaluation.state {
        Some(_) => recorded_reading(evaluation, common)?,
        None => crate::cli::live::state(host, access, common, evaluation.dialect)?,
    };

    let run = run(evaluation, common, &state, &history)?;
    let notes = warning + &diagnostics(&run);
    let Some((rules, evaluation)) = &run.decided else {
        let code = if run.answer.error.is_none() { 0 } else { EXIT_INVALID_RULES };
        return Ok(Output { text: unevaluated_text(&run.answer), notes, code });
    };

    let found =
        state.channels.iter().position(|channel| channel.is_named(history.ids.current(chan_id)));
    let found = found.and_then(|index| {
        Some((state.channels.get(index)?, evaluation.decisions.get(index)?, index))
    });
    let Some((channel, decision, index)) = found else {
        let message = format!("the state has no channel {}", ChannelId(chan_id));
        return Err(Failure::invalid(message).with_kind("unknown_channel"));
    };

    let answer = run.answer.channels.get(index);
    let explained = explain(rules, decision);
    let failed = |error: serde_json::Error| Failure::failed(error);
    if common.json {
        let value = serde_json::json!({
            "channel": ChannelId(chan_id).to_string(),
            "result": serde_json::to_value(answer).map_err(failed)?,
            "explanation": serde_json::to_value(explained).map_err(failed)?,
            "safety": serde_json::to_value(decision.safety).map_err(failed)?,
        });
        return Ok(Output { text: format!("{value}\n"), notes, code: 0 });
    }

    let mut text = format!("{} with {}\n", ChannelId(chan_id), channel.remote_pubkey);
    text += &explanation(&explained, "  ");
    text += &answer.map(|answer| settings_text(answer, &channel.local_policy)).unwrap_or_default();
    if decision.section.is_none() && decision.error.is_none() {
        text += "  no section applies: the channel is not changed\n";
    }
    Ok(Output { text, notes, code: 0 })
}
