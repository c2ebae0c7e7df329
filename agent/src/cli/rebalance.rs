//! `debal rebalance`: one command line, on a node that is named or on the running agent's.
//!
//! Both cases run `debal_rebalance::cli`. Only an agent on the embedded ledger pays by itself.

use super::args::Target;
use super::named_node::{VariableNode, parse_access};
use super::node_books::block_on;
use super::{Failure, client, locate};
use crate::api::Extension;
use crate::config::{LiquidityConfig, Sources};
use crate::init::CONFIG_NAME;
use crate::liquidity::manual::Grant;
use clap::{Args, Command};
use debal_liquidity::{Settings, thousands};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

/// The command with all its options, for help and the manual.
pub(super) fn command() -> Command {
    let ledger = clap::Arg::new("min-success")
        .long("min-success")
        .value_name("PERCENT")
        .help("Embedded ledger only: use routes with at least this probability of success");
    let command = debal_rebalance::cli::command().mut_arg("max_ppm", |arg| {
        let help = "Maximum fee rate. Required without an agent; with one, caps.fee_max_ppm is the \
                    default";
        arg.required(false).help(help)
    });
    let about = command.get_about().cloned().unwrap_or_default();
    let command = command.next_help_heading("With an agent (its node, settings and budget)");
    Target::augment_args(command).arg(ledger).about(about)
}

/// Removes `--name VALUE` or `--name=VALUE`, and returns the value.
pub(super) fn take(words: &mut Vec<String>, name: &str) -> Option<String> {
    let at = words.iter().position(|word| word.split('=').next() == Some(name))?;
    if let Some((_, value)) = words[at].split_once('=') {
        let value = value.to_owned();
        words.remove(at);
        return Some(value);
    }
    // Without a value it is left for the parser to refuse.
    (at + 1 < words.len()).then(|| words.drain(at..at + 2).next_back()).flatten()
}

pub(super) fn has(words: &[String], names: &[&str]) -> bool {
    words.iter().any(|word| names.contains(&word.split('=').next().unwrap_or(word)))
}

/// Runs the arguments after `rebalance`; `None` if the agent has no Lightning node to run them on.
pub(super) fn run(mut words: Vec<String>) -> Option<Result<ExitCode, Failure>> {
    if has(&words, &["-h", "--help"]) {
        // A closed pipe is not an error.
        let _ = command().print_help();
        return Some(Ok(ExitCode::SUCCESS));
    }
    let [data_dir, socket, config] = ["--data-dir", "--socket", "--config"]
        .map(|name| take(&mut words, name).map(super::args::expand_home));
    if debal_rebalance::cli::names_node(words.iter().map(String::as_str)) {
        let file = config.or(data_dir.map(|directory| directory.join(CONFIG_NAME)));
        return Some(settings(file).map(|settings| pay(&words, &settings).into()));
    }
    let data_dir = data_dir.or_else(super::args::data_dir_from_environment);
    let target = Target { data_dir, socket, config };
    match uses_variables(&target, &words) {
        Ok(true) => return Some(Ok(pay(&words, &Settings::default()).into())),
        Ok(false) => {}
        Err(failure) => return Some(Err(failure)),
    }
    if !client::runs(&target).unwrap_or(false) {
        let line = std::iter::once("debal rebalance").chain(words.iter().map(String::as_str));
        if let Err(error) = command().try_get_matches_from(line) {
            let _ = error.print();
            return Some(Ok(ExitCode::from(2)));
        }
        let mut failure = client::ask(&target, &crate::api::Op::Status).err()?;
        failure.message += ". Without an agent, specify the node with --lnddir or --cln-rpc";
        return Some(Err(failure));
    }
    match through_agent(&target, words) {
        Err(failure) if matches!(failure.kind.as_str(), "unsupported" | "bad_request") => None,
        result => Some(result),
    }
}

/// Whether the `LND_*` variables select the node, rather than an agent.
fn uses_variables(target: &Target, words: &[String]) -> Result<bool, Failure> {
    if !debal_access::environment_names_node() {
        return Ok(false);
    }
    // An agent that is only down keeps its settings and budget, so there must be none at all.
    if target.config.is_none() && client::socket_of(target).is_err() {
        return Ok(true);
    }

    let Some(mut access) = parse_access(&[]) else {
        // The command's own parser names the invalid variable.
        return Ok(locate::installed_data_dir(target).is_some());
    };
    if let Some(network) = take(&mut words.to_vec(), "--network") {
        access.network = network;
    }
    match block_on(async { Ok(VariableNode::identify(&access, target).await) })? {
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
    config.map(|config| config.settings).map_err(|error| Failure::invalid(error.to_string()))
}

fn pay(words: &[String], settings: &Settings) -> u8 {
    let (mut out, mut err) = (std::io::stdout(), debal_text::stderr());
    debal_rebalance::cli::run_with(words, settings, &mut out, &mut err)
}

fn through_agent(target: &Target, mut words: Vec<String>) -> Result<ExitCode, Failure> {
    let max_fee = take(&mut words, "--max-fee").map(|text| debal_text::amount::sat(&text));
    let max_fee =
        max_fee.transpose().map_err(|error| Failure::usage(format!("--max-fee: {error}")))?;
    let max_fee_msat = max_fee.map_or(u64::MAX, |sat| sat.saturating_mul(1_000));
    let begin = |dry_run| {
        let grant = client::ask(target, &Extension::BeginRebalance { max_fee_msat, dry_run })?;
        serde_json::from_value::<Grant>(grant).map_err(|error| Failure::failed(error.to_string()))
    };
    let mut grant = begin(true)?;
    if has(&words, &["--state-dir"]) {
        return Err(Failure::usage(
            "--state-dir requires a connection option; the agent uses its own state",
        ));
    }
    if !has(&words, &["--dry-run"]) {
        // Files that root creates there would lock the agent out of its own payment journal.
        let owner = std::fs::metadata(&grant.state_dir).map(|metadata| metadata.uid());
        if owner.is_ok_and(|owner| owner != rustix::process::geteuid().as_raw()) {
            return Err(Failure::failed("run `debal rebalance` as the user who runs the agent"));
        }
        grant = begin(false)?;
    }
    if !has(&words, &["--max-ppm", "--max-fee-ppm"]) {
        words.push(format!("--max-ppm={}", grant.max_ppm));
    }
    words.push(format!("--max-fee={}", grant.max_fee_msat / 1_000));
    words.push(format!("--state-dir={}", grant.state_dir.display()));
    words.extend(grant.options);
    let code = pay(&words, &grant.settings);
    if matches!(code, 4 | 5) && grant.max_fee_msat < max_fee_msat {
        let (sat, key) = (thousands(grant.max_fee_msat / 1_000), grant.limited_by);
        let _ = writeln!(debal_text::stderr(), "The agent's budget allowed {sat} sat ({key}).");
    }
    if let Some(reservation) = grant.reservation {
        // If this fails, the agent frees the reservation when it finds the journal unlocked.
        let _ = client::ask(target, &Extension::FinishRebalance { reservation });
    }
    Ok(code.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_taken_in_both_spellings() {
        let line = "--max-fee-day 9 --max-fee=5 --to bob --config a=b --socket";
        let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        assert_eq!(take(&mut words, "--max-fee").as_deref(), Some("5"));
        assert_eq!(take(&mut words, "--config").as_deref(), Some("a=b"));
        assert_eq!(take(&mut words, "--socket"), None);
        assert_eq!(words.join(" "), "--max-fee-day 9 --to bob --socket");
    }

    #[test]
    fn help_lists_the_options_of_both_uses() {
        let help = command().render_help().to_string();
        for option in ["--to-half", "--max-ppm", "--dry-run", "--lnddir", "--data-dir", "--config"]
        {
            assert!(help.contains(option), "{option}");
        }
    }
}
