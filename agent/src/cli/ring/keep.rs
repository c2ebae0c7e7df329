//! `debal ring keep --write`: adds or replaces a list, with the settings that keep it balanced.

use super::outlook::Outlook;
use super::terms::Terms;
use super::{AgentState, Host, parse_name};
use crate::cli::group::{confirm, print_stderr};
use crate::cli::node_books::block_on;
use crate::cli::{CommandOutput, Failure, permissions, reload};
use crate::config::NodeAccess;
use crate::config::{
    ANNOUNCE_LIMITS, AgentConfig, Changes, GOAL, LiquidityConfig, MODE, NewList, OWN_NODES,
    Placement, PlacementError, RingName, Sources,
};
use crate::doctor::{Check, Doctor, Probes};
use crate::group::RingChange;
use crate::node::{MissingPermissions, NodeClient, Requirements};
use debal_liquidity::{Goal, Mode};
use debal_rebalance::ring::{ListedMember, SetupOptions};
use debal_text::wrapped;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;

const PRIVATE_CHANNELS: &str = "group.private_channels";
const SHARE_DEMAND: &str = "group.share_demand";

pub(super) fn run(
    host: &Host,
    members: &[ListedMember],
    options: &SetupOptions,
    file_stem: Option<&str>,
) -> Result<CommandOutput, Failure> {
    let liquidity = LiquidityConfig::load(host.file.sources())?;
    let entries: Vec<String> = members.iter().map(ToString::to_string).collect();
    let list = NewList {
        entries: &entries,
        own_key: host.status.as_ref().and_then(|status| status.node.as_deref()),
        name: parse_name(options.ring_name.as_deref())?,
        suggested_name: file_stem.and_then(name_of_file),
    };
    let placement = place(host, &list)?;

    let mode = ring_mode(&liquidity, &host.config);
    let mut changes = node_settings(host, &liquidity, &placement, mode)?;
    changes.extend(options.announce_limits.then(|| setting(ANNOUNCE_LIMITS, true)));
    let settings = changed_settings(host, &changes);
    changes.insert(placement.ring.key(), Some(entries.join(",")));

    let group = liquidity.group(&host.config);
    if options.one_owner {
        let mut keys: BTreeSet<String> = group.own_nodes.iter().map(ToString::to_string).collect();
        keys.extend(members.iter().map(|member| member.key.to_lowercase()));
        changes.extend([setting(OWN_NODES, Vec::from_iter(keys).join(","))]);
    }

    let outcome = host.ring_state()?.plan(RingChange { settings: &changes, leaves: None })?;
    let outlook = Outlook::read(host, members);
    let effects = outcome.with_aliases(outlook.aliases()).lines();
    let terms = Terms {
        outlook: &outlook,
        effects: &effects,
        settings: &settings,
        shares_private_channels: changes.contains_key(PRIVATE_CHANNELS)
            || group.shares_private_channels,
        shares_demand: changes.contains_key(SHARE_DEMAND) || group.shares_demand,
        announces_limits: options.announce_limits || liquidity.announces_limits(),
        host,
        liquidity: &liquidity,
        members,
        placement: &placement,
        mode,
        has_one_owner: options.one_owner,
    };
    if options.dry_run {
        let json = json!({
            "dry_run": true,
            "ring": placement.ring,
            "would_save": changes,
            "effects": effects,
            "first_correction": outlook.to_json(),
        });
        let next = "Nothing was written. To accept, use --write in place of --dry-run.\n";
        return Ok(CommandOutput::new(json, terms.text() + next));
    }

    print_stderr(&terms.text());
    if !options.yes && !confirm("Write this set-up?")? {
        return Err(Failure::failed("nothing was written"));
    }

    host.file.set(&changes)?;
    let mut shown = report(host, &placement, &changes, &effects)?;
    let is_running = host.state == AgentState::Running;
    let warning = is_running.then(|| reload::warning(&host.target)).flatten();
    shown.text.extend(warning.map(|warning| wrapped(warning, 0)));
    shown.text += &outlook.next_steps(host, &placement.ring, members);
    if warning.is_none() {
        host.wait_for_ring(&placement.ring);
    }
    Ok(shown)
}

/// The mode for a ring. Loans need no approval, so an operator who approves purchases can go on
/// doing so. Fee rules that were only previewed must not start to apply.
fn ring_mode(liquidity: &LiquidityConfig, config: &AgentConfig) -> Mode {
    match liquidity.mode() {
        Some(mode @ (Mode::Suggest | Mode::Act)) => mode,
        _ if config.fee_rules.is_some() => Mode::Suggest,
        _ => Mode::Act,
    }
}

fn setting(key: &str, value: impl ToString) -> (String, Option<String>) {
    (key.to_owned(), Some(value.to_string()))
}

/// The ring's name that a file's name suggests; `None` if that is too generic.
fn name_of_file(stem: &str) -> Option<RingName> {
    let name: RingName = stem.to_lowercase().replace(['_', ' ', '.'], "-").parse().ok()?;
    (!["ring", "members", "list", "igniter"].contains(&name.as_str())).then_some(name)
}

fn place(host: &Host, list: &NewList<'_>) -> Result<Placement, Failure> {
    list.place(&host.rings).map_err(|error| match error {
        PlacementError::Ambiguous(_) => Failure::invalid(format!(
            "nothing was written: {error}. Pass --ring NAME: a present name replaces that ring's \
             list, and a new name adds a ring"
        )),
        _ => Failure::invalid(error),
    })
}

/// The settings that all rings share. Only the first list replaces a written band or
/// private sharing.
fn node_settings(
    host: &Host,
    liquidity: &LiquidityConfig,
    placement: &Placement,
    mode: Mode,
) -> Result<Changes, Failure> {
    let values = [
        (GOAL, "balance"),
        (MODE, mode.name()),
        ("group.trusted_band", "0.5"),
        (PRIVATE_CHANNELS, "true"),
    ];
    let mut changes: Changes =
        values.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
    let chosen = host.file.written_keys()?;
    if host.rings.is_empty() {
        // With an earlier ring, this would publish more to members that are not on this list.
        // A written refusal stands.
        if !chosen.iter().any(|key| key == SHARE_DEMAND) {
            changes.insert(SHARE_DEMAND.to_owned(), Some("true".to_owned()));
        }
        return Ok(changes);
    }

    let is_only_ring = host.rings.iter().all(|ring| ring.name == placement.ring);
    if !is_only_ring && liquidity.goal != Goal::Balance {
        return Err(Failure::invalid(
            "nothing was written: the goal balance would also let the nodes of your other lists \
             borrow free of charge. If they may, run `debal set goal balance` first",
        ));
    }

    changes.retain(|key, _| match key.as_str() {
        GOAL | MODE if is_only_ring => true,
        MODE => liquidity.mode() != Some(mode),
        _ => !chosen.contains(key),
    });
    Ok(changes)
}

/// The old and the new value of each setting that changes.
fn changed_settings(host: &Host, changes: &Changes) -> Vec<String> {
    let line = |(key, new): (&String, &Option<String>)| {
        let new = new.as_deref()?;
        let old = host.file.shown(key).filter(|old| !old.is_empty());
        let old = old.as_deref().unwrap_or("not set");
        (old != new).then(|| format!("{key}: {old} -> {new}"))
    };
    changes.iter().filter_map(line).collect()
}

fn report(
    host: &Host,
    placement: &Placement,
    changes: &Changes,
    effects: &[String],
) -> Result<CommandOutput, Failure> {
    let keys: Vec<&str> = changes.keys().map(String::as_str).collect();
    let mut text = wrapped(&format!("Saved {} in {}.", keys.join(", "), host.path.display()), 2);
    text.extend(bake_if_needed(host.file.sources(), &host.path)?);
    text += &missing_plugins(host.file.sources())?;
    text += match host.state {
        AgentState::Stopped => "Start the agent with `debal agent`.\n",
        AgentState::Running => "",
    };

    let json = json!({
        "config": host.path,
        "saved": changes,
        "ring": placement.ring,
        "replaced": placement.replaces,
        "added": placement.added,
        "dropped": placement.dropped,
        "effects": effects,
        "needs_restart": [],
    });
    Ok(CommandOutput::new(json, text))
}

/// A note, if Core Lightning lacks the plugins through which the agents exchange messages.
fn missing_plugins(sources: &Sources) -> Result<String, Failure> {
    let config = AgentConfig::load(sources.clone())?;
    let doctor = Doctor::new(&config, &LiquidityConfig::load(sources)?);
    let Some(doctor) = doctor.filter(|_| matches!(config.node, Some(NodeAccess::Cln { .. })))
    else {
        return Ok(String::new());
    };

    let findings = block_on(async { Ok(doctor.examine(Probes::Required).await) })?;
    let notes = findings
        .into_iter()
        .filter(|finding| finding.check == Check::Permissions)
        .filter_map(|finding| {
            Some(wrapped(
                &format!("The ring cannot form yet: {}. {}.", finding.text, finding.fix?),
                2,
            ))
        });
    Ok(notes.collect())
}

/// A note, if lnd's macaroon did not allow a membership.
fn bake_if_needed(sources: &Sources, path: &Path) -> Result<Option<String>, Failure> {
    let config = AgentConfig::load(sources.clone())?;
    let requirements = Requirements::of(&config, &LiquidityConfig::load(sources)?);
    let Some(access) = config.node else {
        return Ok(Some("No Lightning node is configured yet; see `debal doctor`.\n".to_owned()));
    };

    let missing = MissingPermissions::of(&NodeClient::new(access), &requirements);
    Ok(missing.warnings().next().map(|_| match permissions::bake_for(path) {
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
