//! `debal ring keep --write` and `debal ring join`: they add or replace a list, with the settings
//! that keep it balanced.

use super::outlook::Outlook;
use super::terms::Terms;
use super::{AgentState, Host, parse_name};
use crate::cli::group::{confirm, print_stderr};
use crate::cli::node_books::block_on;
use crate::cli::{CommandOutput, Failure, permissions, reload};
use crate::config::NodeAccess;
use crate::config::{
    ANNOUNCE_LIMITS, AgentConfig, Changes, GroupConfig, LiquidityConfig, NewList, OWN_NODES,
    Placement, PlacementError, RingName, Sources, read_members,
};
use crate::doctor::{Check, Doctor, Probes};
use crate::group::setup::{NewRing, PRIVATE_CHANNELS, SHARE_DEMAND};
use crate::group::{Outcome, RingChange};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use debal_liquidity::status::partner_message;
use debal_rebalance::ring::{JoinOptions, ListedMember, SetupOptions};
use debal_text::wrapped;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;

/// The origin of a list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ListSource<'a> {
    /// The file given to `keep`. Its name, without the extension, suggests a name for a new ring.
    File { stem: Option<&'a str> },
    /// The arguments of `join`, which also returns to a ring that the node has left.
    Arguments,
}

pub(super) fn join(host: &Host, options: &JoinOptions) -> Result<CommandOutput, Failure> {
    let list = read_members("a ring", &options.members.join("\n"))?;
    list.notes.iter().for_each(|note| print_stderr(&wrapped(&format!("note: {note}"), 2)));
    run(host, &list.members, &options.setup(), ListSource::Arguments)
}

/// Shows what keeping this ring means for the operator, asks for confirmation, and saves the list
/// with its settings.
pub(super) fn run(
    host: &Host,
    members: &[ListedMember],
    options: &SetupOptions,
    source: ListSource<'_>,
) -> Result<CommandOutput, Failure> {
    let liquidity = LiquidityConfig::load(host.file.sources())?;
    let entries: Vec<String> = members.iter().map(ToString::to_string).collect();
    let placement = place(host, &entries, options, source)?;

    let ring = NewRing {
        file: &host.file,
        directory: &host.directory(),
        saved: &host.rings,
        name: &placement.ring,
    };
    let mut changes = ring.node_settings().map_err(Failure::invalid)?;
    changes.extend(options.announce_limits.then(|| setting(ANNOUNCE_LIMITS, true)));
    let settings = ring.differences(&changes);
    changes.insert(placement.ring.key(), Some(entries.join(",")));

    let group = liquidity.group(&host.config);
    if options.one_owner {
        changes.extend([own_nodes(&group, members)]);
    }

    let outcome = predict(host, &placement.ring, &changes, source)?;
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
        mode: ring.mode()?,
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
        return Ok(CommandOutput::new(json, terms.text() + source.after_dry_run()));
    }

    print_stderr(&terms.text());
    if !options.yes && !confirm("Write this set-up?")? {
        return Err(Failure::failed("nothing was written"));
    }

    ring.save(&changes)?;
    if source == ListSource::Arguments {
        ring.rejoin().map_err(Failure::failed)?;
    }
    let mut shown = report(host, &placement, &changes, &effects)?;
    shown.text += &await_reload(host, &placement.ring);
    if source != ListSource::Arguments {
        shown.text += &message_for_partners(&entries, options.announce_limits);
    }
    shown.text += &outlook.next_steps(host, &placement.ring, members);
    Ok(shown)
}

/// Waits until a running agent has the ring, and returns a warning if it will not read the file.
fn await_reload(host: &Host, ring: &RingName) -> String {
    let is_running = host.state == AgentState::Running;
    let warning = is_running.then(|| reload::warning(&host.target)).flatten();
    if warning.is_none() {
        host.wait_for_ring(ring);
    }
    warning.map(|warning| wrapped(warning, 0)).unwrap_or_default()
}

impl ListSource<'_> {
    fn suggested_name(self) -> Option<RingName> {
        let Self::File { stem } = self else { return None };
        stem.and_then(name_of_file)
    }

    const fn after_dry_run(self) -> &'static str {
        match self {
            Self::File { .. } => {
                "Nothing was written. To accept, use --write in place of --dry-run.\n"
            }
            Self::Arguments => "Nothing was written. To accept, leave out --dry-run.\n",
        }
    }
}

/// Checks the list, and predicts the consequences of saving it.
fn predict(
    host: &Host,
    ring: &RingName,
    settings: &Changes,
    source: ListSource<'_>,
) -> Result<Outcome, Failure> {
    let mut state = host.ring_state()?;
    host.check_lists(&state, settings)?;
    if source == ListSource::Arguments {
        state = state.rejoining(ring);
    }
    Ok(state.plan(RingChange { settings, leaves: None })?)
}

fn message_for_partners(entries: &[String], announces_limits: bool) -> String {
    let message = partner_message(entries, announces_limits);
    format!("\nSend this to each partner that does not have the list yet:\n---\n{message}---\n\n")
}

/// The setting that adds all `members` to the operator's own nodes.
fn own_nodes(group: &GroupConfig, members: &[ListedMember]) -> (String, Option<String>) {
    let mut keys: BTreeSet<String> = group.own_nodes.iter().map(ToString::to_string).collect();
    keys.extend(members.iter().map(|member| member.key.to_lowercase()));
    setting(OWN_NODES, Vec::from_iter(keys).join(","))
}

fn setting(key: &str, value: impl ToString) -> (String, Option<String>) {
    (key.to_owned(), Some(value.to_string()))
}

/// Derives a ring's name from the name of its list file; `None` if that is invalid or too generic.
fn name_of_file(stem: &str) -> Option<RingName> {
    let name: RingName = stem.to_lowercase().replace(['_', ' ', '.'], "-").parse().ok()?;
    (!["ring", "members", "list", "igniter"].contains(&name.as_str())).then_some(name)
}

/// Decides whether the list replaces a saved ring's list or adds a ring, and under which name.
fn place(
    host: &Host,
    entries: &[String],
    options: &SetupOptions,
    source: ListSource<'_>,
) -> Result<Placement, Failure> {
    let list = NewList {
        entries,
        own_key: host.status.as_ref().and_then(|status| status.node.as_deref()),
        name: parse_name(options.ring_name.as_deref())?,
        suggested_name: source.suggested_name(),
    };
    list.place(&host.rings).map_err(|error| match error {
        PlacementError::Ambiguous(_) => Failure::invalid(format!(
            "nothing was written: {error}. Pass --ring NAME: a present name replaces that ring's \
             list, and a new name adds a ring"
        )),
        _ => Failure::invalid(error),
    })
}

/// Describes the saved settings and the remaining steps. Also bakes a macaroon if one is needed.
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

/// Bakes a new macaroon if lnd's present one does not allow a membership, and returns a note on the
/// result.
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
