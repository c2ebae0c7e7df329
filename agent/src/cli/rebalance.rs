//! `debal rebalance`, on the node that its options name or on the running agent's.
//!
//! Both cases run `debal_rebalance::cli`.

use super::args::Target;
use super::named_node::{VariableNode, is_node_of_agent};
use super::node_books::block_on;
use super::{Failure, agent_node, client, locate};
use crate::config::{AgentConfig, LiquidityConfig, Sources};
use crate::init::CONFIG_NAME;
use crate::liquidity::manual::Grant;
use crate::store::DataDir;
use clap::{Args, Command};
use debal_lightning::access::options;
use debal_lightning::access::selection::{Inputs, Precedence, Selection, Source, select};
use debal_liquidity::{Settings, thousands};
use debal_rebalance::cli::CommandLine;
use debal_text::Parsed;
use debal_web::ControlRequest;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

/// The command with all its options, for help and the manual.
pub(super) fn command() -> Command {
    let command = debal_rebalance::cli::command().mut_arg("max_ppm", |arg| {
        let help = "Maximum fee rate. Required without an agent; with one, caps.fee_max_ppm is the \
                    default";
        arg.required(false).help(help)
    });
    let about = command.get_about().cloned().unwrap_or_default();
    let command = command.next_help_heading("With an agent (its node, settings and budget)");
    Target::augment_args(command).about(about)
}

/// The options with `--max-ppm` required, as it is without an agent.
fn lightning_command() -> Command {
    Target::augment_args(debal_rebalance::cli::command())
}

fn parse<T: clap::FromArgMatches>(definition: Command, words: &[String]) -> Result<Parsed<T>, u8> {
    // `DEBAL_DATA_DIR` does not apply to a node that the options name.
    let definition = definition.mut_arg("data_dir", |arg| arg.env(None));
    Parsed::new(definition, words, &mut std::io::stdout(), &mut debal_text::stderr())
}

/// Runs the arguments after `rebalance`.
pub(super) fn run(words: &[String]) -> Result<ExitCode, Failure> {
    if words.iter().any(|word| word == "-h" || word == "--help") {
        // A closed pipe is not an error.
        let _ = command().print_help();
        return Ok(ExitCode::SUCCESS);
    }

    // The valid options depend on the node, so this first parse accepts those of any node.
    let lenient = command().mut_arg("amount", |arg| arg.value_parser(debal_text::amount::sat));
    let Parsed::<Target> { args: named, matches } = match parse(lenient, words) {
        Ok(parsed) => parsed,
        Err(code) => return Ok(code.into()),
    };

    run_on_node(words, named, options::given(&matches)).map(ExitCode::from)
}

fn run_on_node(
    words: &[String],
    named: Target,
    options: debal_lightning::access::Access,
) -> Result<u8, Failure> {
    let data_dir = named.data_dir.clone().or_else(super::args::data_dir_from_environment);
    let target = Target { data_dir, ..named.clone() };
    // An agent that is only down keeps its settings and budget.
    let has_agent = target.config.is_some() || client::socket_of(&target).is_ok();
    let mut inputs = Inputs::new(options, has_agent.then(|| agent_node::source_of(&target)));

    match inputs.ranking(Precedence::REBALANCE).as_slice() {
        [Source::Variables, Source::InstalledAgent] if !is_other_node(&inputs, &target)? => {
            inputs.variables = debal_lightning::access::Access::default();
            through_agent(&target, &inputs, words)
        }
        [Source::Options | Source::Variables, ..] => on_named_node(named, &target, &inputs, words),
        _ => through_agent(&target, &inputs, words),
    }
}

/// Pays on the node that options or variables name. If that is the agent's, its budget applies.
fn on_named_node(
    named: Target,
    target: &Target,
    inputs: &Inputs,
    words: &[String],
) -> Result<u8, Failure> {
    let selection = select(inputs, Precedence::REBALANCE, || None);
    let mut file = named.config.or(named.data_dir.map(|path| path.join(CONFIG_NAME)));
    let mut budget_sat = None;
    if let Ok(directory) = client::directory_of(target)
        && block_on(async { Ok(is_node_of_agent(&selection, &directory).await) })?
    {
        if client::is_running(target)? {
            let grant = request_grant(target, u64::MAX, true)?;
            return with_grant(target, grant, &selection, words);
        }
        file = file.or_else(|| locate::config_in(directory));
        budget_sat = Some(daily_budget_sat(file.clone())?);
    }

    let settings = settings(file)?;
    Ok(match parse::<CommandLine>(lightning_command(), words) {
        Ok(Parsed { args: mut line, .. }) => {
            line.args.max_fee_day = line.args.max_fee_day.into_iter().chain(budget_sat).min();
            pay(&line, &selection, &settings)
        }
        Err(code) => code,
    })
}

/// Whether the `LND_*` variables name another node than the installed agent's.
fn is_other_node(inputs: &Inputs, target: &Target) -> Result<bool, Failure> {
    match block_on(async { Ok(VariableNode::identify(inputs, target).await) })? {
        VariableNode::Same => Ok(false),
        VariableNode::Other => Ok(true),
        VariableNode::Unidentified(node) => Err(Failure::failed(format!(
            "{node}. Nothing was paid. Select the agent with --data-dir {}, or another node with \
             --lnddir, --grpc or --rest",
            debal_text::shell_word(&node.directory.to_string_lossy())
        ))),
    }
}

fn settings(file: Option<PathBuf>) -> Result<Settings, Failure> {
    let config = LiquidityConfig::load(&Sources { file, ..Sources::default() });
    config.map(|config| config.settings).map_err(Failure::invalid)
}

/// The budget of an agent that is not running, so that only this command's payments count.
fn daily_budget_sat(file: Option<PathBuf>) -> Result<u64, Failure> {
    let sources = Sources { file, ..Sources::default() };
    let group = LiquidityConfig::load(&sources)?.group(&AgentConfig::load(sources)?);
    Ok(group.budget_day_msat / 1_000)
}

fn pay(line: &CommandLine, selection: &Selection, settings: &Settings) -> u8 {
    let mut err = debal_text::stderr();
    debal_rebalance::cli::run_on(line, selection, settings, &mut std::io::stdout(), &mut err)
}

fn request_grant(target: &Target, max_fee_msat: u64, dry_run: bool) -> Result<Grant, Failure> {
    let grant = client::ask(target, &ControlRequest::BeginRebalance { max_fee_msat, dry_run })?;
    serde_json::from_value(grant).map_err(Failure::failed)
}

fn through_agent(target: &Target, inputs: &Inputs, words: &[String]) -> Result<u8, Failure> {
    let grant = request_grant(target, u64::MAX, true).map_err(|mut failure| {
        if !client::is_running(target).unwrap_or(false) {
            failure.message += ". Without an agent, specify the node with --lnddir or --cln-rpc";
        }
        failure
    })?;
    let selection = select(inputs, Precedence::REBALANCE, || options::of_agent(&grant.options));
    if !selection.source.is_agent() {
        return Err(Failure::failed("cannot read the agent's connection options; restart it"));
    }

    with_grant(target, grant, &selection, words)
}

/// Pays on the selected node, with the settings, the journal and the budget of its agent.
fn with_grant(
    target: &Target,
    mut grant: Grant,
    selection: &Selection,
    words: &[String],
) -> Result<u8, Failure> {
    let definition =
        lightning_command().mut_arg("max_ppm", |arg| arg.required(false).default_value("0"));
    let Parsed::<CommandLine> { args: mut line, matches } = match parse(definition, words) {
        Ok(parsed) => parsed,
        Err(code) => return Ok(code),
    };
    if line.args.state_dir.is_some() && selection.source.is_agent() {
        return Err(Failure::usage(
            "--state-dir requires a connection option; the agent uses its own state",
        ));
    }

    let max_fee_msat = line.args.max_fee.map_or(u64::MAX, |sat| sat.saturating_mul(1_000));
    if !line.args.dry_run {
        if !DataDir::new(&grant.state_dir).is_owned_by_us() {
            return Err(Failure::failed("run `debal rebalance` as the user who runs the agent"));
        }
        grant = request_grant(target, max_fee_msat, false)?;
    }

    if !options::is_given(&matches, "max_ppm") {
        line.args.max_ppm = grant.max_ppm.into();
    }
    line.args.max_fee = Some(grant.max_fee_msat.min(max_fee_msat) / 1_000);
    line.args.state_dir = Some(grant.state_dir);

    let code = pay(&line, selection, &grant.settings);
    if matches!(code, 4 | 5) && grant.max_fee_msat < max_fee_msat {
        let sat = thousands(grant.max_fee_msat / 1_000);
        let key = grant.limited_by;
        let _ = writeln!(debal_text::stderr(), "The agent's budget allowed {sat} sat ({key}).");
    }
    if let Some(reservation) = grant.reservation {
        // If this fails, the agent frees the reservation when it finds the journal unlocked.
        let _ = client::ask(target, &ControlRequest::FinishRebalance { reservation });
    }
    Ok(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_the_options_of_both_uses() {
        let help = command().render_help().to_string();
        for option in ["--to-half", "--max-ppm", "--dry-run", "--lnddir", "--data-dir", "--config"]
        {
            assert!(help.contains(option), "{option}");
        }
    }
}
