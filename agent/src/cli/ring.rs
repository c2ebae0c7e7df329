//! `debal ring` on the agent's node, and the set-up that `debal ring keep --write` saves.

use super::args::Target;
use super::group::{confirm, print_stderr};
use super::rebalance::{has, take};
use super::{Failure, Shown, agent, client, typed};
use crate::api::Op;
use crate::config::{
    AgentConfig, Changes, GOAL, GroupConfig, LiquidityConfig, MEMBERS, MODE, SettingsFile, Sources,
};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::DataDir;
use debal_access::lnd_conf::LndConf;
use debal_liquidity::status::Status;
use debal_liquidity::{GoalScope, Mode, Thresholds, thousands};
use debal_rebalance::ring::{self, ListedMember};
use debal_text::wrapped;
use serde_json::json;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// The node of a command line without connection options, where no agent is meant.
const DEFAULT_LND_DIR: &str = "~/.lnd";

/// Runs the arguments after `ring`.
pub(super) fn run(mut words: Vec<String>) -> ExitCode {
    let data_dir = take(&mut words, "--data-dir").map(super::args::expand_home);
    let is_json = has(&words, &["--json"]);
    if has(&words, &["-h", "--help"]) {
        return super::own_line(ring::run, &words);
    }

    let is_write = has(&words, &["--write"]);
    if let Some(end) = end_of_options(&words) {
        let options = match node_options(&words, data_dir.clone()) {
            Ok(options) => options,
            // The set-up uses a node only to suggest the key behind an alias.
            Err(_) if is_write => Vec::new(),
            Err(failure) => return failure.report(is_json),
        };
        words.splice(end..end, options);
    }
    if !is_write {
        return super::own_line(ring::run, &words);
    }

    let members =
        match ring::listed_members(&words, &mut std::io::stdout(), &mut debal_text::stderr()) {
            Ok(members) => members,
            Err(code) => return code.into(),
        };
    let data_dir = data_dir.or_else(super::args::data_dir_from_environment);
    match write_setup(&members, data_dir, has(&words, &["--yes", "-y"])) {
        Ok(Shown { json, text, .. }) => {
            let text = if is_json { format!("{json}\n") } else { text };
            // A reader that went away (`| head`) is no failure.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(failure) => failure.report(is_json),
    }
}

/// The position for further options; `None` if the command line has no command that takes them.
fn end_of_options(words: &[String]) -> Option<usize> {
    let command = words.iter().find(|word| !word.starts_with('-'))?;
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    (command != "help").then_some(end)
}

/// The connection options that the command line leaves to the agent, or to `lnd.conf`.
fn node_options(words: &[String], data_dir: Option<PathBuf>) -> Result<Vec<String>, Failure> {
    let has_network = has(words, &["--network"]);
    let mut options = Vec::new();
    if let Some(directory) = take(&mut words.to_vec(), "--lnddir") {
        let has_address = has(words, &["--grpc", "--lnd-grpc-host", "--rest", "--lnd-rest-url"]);
        options = lnd_conf_options(&super::args::expand_home(directory), has_address);
    } else if !debal_access::names_node(words.iter().map(String::as_str)) {
        if let Some(directory) = data_dir {
            // The default node may be another member of the ring, and would pay instead.
            options = agent_options(Some(directory.clone()))
                .ok_or_else(|| Failure::failed(super::fees::unknown_node(&directory)))?;
        } else if !has_default_node() {
            options = agent_options(super::args::data_dir_from_environment()).unwrap_or_default();
        }
    }

    options.retain(|option| !(has_network && option.starts_with("--network=")));
    Ok(options)
}

/// Such a node precedes the agent's: cron jobs have always used it, and its macaroon can pay.
fn has_default_node() -> bool {
    debal_access::environment_names_node()
        || debal_access::expand_home(DEFAULT_LND_DIR.as_ref()).join("tls.cert").exists()
}

fn agent_options(data_dir: Option<PathBuf>) -> Option<Vec<String>> {
    let target = Target { data_dir, ..Target::default() };
    super::fees::node_options(&target, &client::directory_of(&target).ok()?)
}

fn lnd_conf_options(directory: &Path, has_address: bool) -> Vec<String> {
    let Ok(conf) = LndConf::in_directory(directory) else { return Vec::new() };
    let address = super::init::grpc_address(&conf).ok().flatten().filter(|_| !has_address);
    let network = conf.network(directory).ok().flatten().filter(|network| *network != "mainnet");

    let address = address.map(|address| format!("--grpc={address}"));
    address.into_iter().chain(network.map(|network| format!("--network={network}"))).collect()
}

fn write_setup(
    members: &[ListedMember],
    data_dir: Option<PathBuf>,
    is_confirmed: bool,
) -> Result<Shown, Failure> {
    let path = agent::existing_config(None, data_dir)?;
    let sources = agent::sources(Some(path.clone()), Vec::new());
    let config = AgentConfig::load(sources.clone())?;
    let liquidity = LiquidityConfig::load(&sources)?;
    if config.is_version_1() {
        return Err(Failure::invalid(
            "this agent is in a version 1 network, and cannot be in a group",
        ));
    }
    DataDir::new(&config.data_dir).check_config(&sources)?;

    let target = Target { data_dir: Some(config.data_dir.clone()), ..Target::default() };
    let status: Option<Status> =
        client::ask(&target, &Op::Status).and_then(|answer| typed(&answer)).ok();
    if let Some(own) = status.as_ref().and_then(|status| status.node.as_ref())
        && members.iter().all(|member| member.key != *own)
    {
        let text = format!("the list must be equal on every host, and lacks this node: {own}");
        return Err(Failure::invalid(text));
    }

    // Loans need no approval, so an operator who approves purchases can go on doing so.
    let mode = liquidity.mode().filter(|mode| *mode == Mode::Suggest).unwrap_or(Mode::Act);
    let thresholds =
        liquidity.policy(&liquidity.of_member(&config, Duration::MAX), mode).thresholds;
    let takings = status.as_ref().map(|status| takings(status, members, &thresholds));
    let terms = terms(members.len() - 1, takings, mode, &liquidity.group(&config));
    print_stderr(&terms);
    if !is_confirmed && !confirm("Write this set-up?") {
        return Err(Failure::failed("nothing was written"));
    }

    let changes = changes(members, mode);
    SettingsFile::new(sources.clone()).set(&changes)?;
    let mut text = wrapped(
        &format!(
            "Saved {} in {}.",
            Vec::from_iter(changes.keys().cloned()).join(", "),
            path.display()
        ),
        2,
    );
    text.extend(bake_if_needed(&sources, &path)?);
    text += if status.is_some() { "" } else { "Start the agent with `debal agent`.\n" };
    text += "Run the same command on every member; `debal group status` shows the progress.\n";
    Ok(Shown::new(json!({ "config": path, "saved": changes }), text))
}

fn changes(members: &[ListedMember], mode: Mode) -> Changes {
    let entries: Vec<String> = members.iter().map(ToString::to_string).collect();
    let values = [
        (MEMBERS, entries.join(",")),
        (GOAL, "balance".to_owned()),
        (MODE, mode.name().to_owned()),
        (GoalScope::KEY, "members".to_owned()),
        ("group.trusted_band", "0.5".to_owned()),
        ("group.private_channels", "true".to_owned()),
    ];
    values.into_iter().map(|(key, value)| (key.to_owned(), Some(value))).collect()
}

/// What the members could move at today's balances.
#[derive(Default)]
struct Takings {
    local_sat: u64,
    inbound_sat: u64,
}

fn takings(status: &Status, members: &[ListedMember], thresholds: &Thresholds) -> Takings {
    let mut takings = Takings::default();
    for channel in &status.channels {
        if members.iter().any(|member| member.key == channel.peer) {
            let capacity_sat = channel.capacity_msat / 1_000;
            let local_sat = channel.local_msat / 1_000;
            let theta_sat = thresholds.theta_sat(capacity_sat);
            takings.local_sat += local_sat.saturating_sub(theta_sat);
            takings.inbound_sat += capacity_sat.saturating_sub(local_sat).saturating_sub(theta_sat);
        }
    }
    takings
}

fn terms(others: usize, takings: Option<Takings>, mode: Mode, group: &GroupConfig) -> String {
    let amounts = takings.map(|Takings { local_sat, inbound_sat }| {
        format!(
            " Today that is up to {} sat of local balance and {} sat of inbound capacity.",
            thousands(local_sat),
            thousands(inbound_sat)
        )
    });
    let approval = if mode == Mode::Act { "without approval" } else { "after your approval" };
    let items = [
        format!(
            "They may move your channels with them free of charge, down to policy.theta on either \
             side.{} They may move your other public channels within policy.lend_band. No cycle \
             changes your total.",
            amounts.unwrap_or_default()
        ),
        format!(
            "One that does not repay your routing fees costs you at most {} sat, and all together {} \
             sat.",
            thousands(group.credit.per_member_msat / 1_000),
            thousands(group.credit.total_msat / 1_000)
        ),
        "They see the balances of your public channels, and of your private channels with them."
            .to_owned(),
        format!(
            "The mode is {}: where no free cycle helps, the agent spends up to {} sat a day, \
             {approval}. The same mode applies to your fee rules.",
            mode.name(),
            thousands(group.budget_day_msat / 1_000)
        ),
    ];
    let items: String = items.iter().map(|item| wrapped(&format!("- {item}"), 2)).collect();
    format!(
        "This node will form a group with the {others} other listed nodes, and trust them.\n\n{items}\n"
    )
}

/// A note, if lnd's macaroon did not allow a membership.
fn bake_if_needed(sources: &Sources, path: &Path) -> Result<Option<String>, Failure> {
    let config = AgentConfig::load(sources.clone())?;
    let requirements = Requirements::of(&config, &LiquidityConfig::load(sources)?);
    let Some(lightning) = config.lightning else {
        return Ok(Some("No Lightning node is configured yet; see `debal doctor`.\n".to_owned()));
    };

    let missing = MissingPermissions::of(&NodeClient::new(lightning.node), &requirements);
    Ok(missing.warnings().next().map(|_| match super::permissions::bake_for(path) {
        Ok(baked) => baked.text,
        Err(failure) => wrapped(
            &format!(
                "lnd's macaroon does not allow this yet, and {}. Run `debal permissions --bake`.",
                failure.message
            ),
            2,
        ),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_options_follow_only_a_command_and_precede_a_double_dash() {
        let end = |line: &str| end_of_options(&Vec::from_iter(line.split(' ').map(str::to_owned)));

        assert_eq!(end("--json check ring.txt"), Some(3));
        assert_eq!(end("check --no-probe -- ring.txt"), Some(2));
        assert_eq!([end("help"), end("help check"), end("--json")], [None; 3]);
    }
}
