//! `debal ring` on the agent's node, and the set-up that `debal ring keep --write` saves.

use super::agent_node::{FoundAgent, data_dir_option, named_data_dir};
use super::args::Target;
use super::group::{confirm, print_stderr};
use super::{Failure, Shown, agent, client, typed};
use crate::api::Op;
use crate::config::{
    AgentConfig, Changes, GOAL, GroupConfig, LiquidityConfig, MEMBERS, MODE, SettingsFile, Sources,
};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::DataDir;
use clap::CommandFactory;
use debal_access::selection::{Inputs, Precedence, select};
use debal_liquidity::status::Status;
use debal_liquidity::{GoalScope, Mode, Thresholds, thousands};
use debal_rebalance::ring::{self, ListedMember};
use debal_text::{Parsed, wrapped};
use serde_json::json;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Runs the arguments after `ring`.
pub(super) fn run(words: &[String]) -> ExitCode {
    let mut out = std::io::stdout();
    let mut err = debal_text::stderr();
    let definition = ring::Args::command().arg(data_dir_option());
    let Parsed::<ring::Args> { args, matches } =
        match Parsed::new(definition, words, &mut out, &mut err) {
            Ok(parsed) => parsed,
            Err(code) => return code.into(),
        };

    let data_dir = named_data_dir(&matches);
    let agent = FoundAgent::find(data_dir.clone());
    let options = debal_access::options::given(&matches);
    let inputs = Inputs::new(options, agent.as_ref().map(|agent| agent.source));
    let selection = select(&inputs, Precedence::RING, || agent.as_ref()?.node());
    // Any other node may be another member of the ring, and would pay instead.
    let refusal = agent.and_then(|agent| agent.replacement_by(selection.source));

    let is_json = args.json;
    if args.setup().is_none() {
        return match refusal {
            Some(message) => Failure::failed(message).report(is_json),
            None => ring::run_on(args, &selection, &mut out, &mut err).into(),
        };
    }

    // The set-up uses a node only to suggest the key behind an alias.
    let selection = refusal.is_none().then_some(&selection);
    let members = match ring::listed_members(&args, selection, &mut out, &mut err) {
        Ok(members) => members,
        Err(code) => return code.into(),
    };
    let data_dir = data_dir.or_else(super::args::data_dir_from_environment);
    match write_setup(&members, data_dir, args.setup().is_some_and(|options| options.yes)) {
        Ok(Shown { json, text, .. }) => {
            let text = if is_json { format!("{json}\n") } else { text };
            // A reader that went away (`| head`) is no failure.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(failure) => failure.report(is_json),
    }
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
