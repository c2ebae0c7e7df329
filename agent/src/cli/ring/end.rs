//! `debal ring end`: deletes a list and leaves its group, without a vote.

use super::{AgentState, Host, bullets, parse_name};
use crate::cli::group::{confirm, departure_notes, print_stderr, selection};
use crate::cli::show::number;
use crate::cli::{CommandOutput, Failure, client};
use crate::config::RingName;
use crate::group::RingChange;
use debal_rebalance::ring::EndOptions;
use debal_text::wrapped;
use debal_web::ControlRequest;
use serde_json::{Value, json};

pub(super) fn run(host: &Host, options: &EndOptions) -> Result<CommandOutput, Failure> {
    let ring = select(host, parse_name(options.ring_name.as_deref())?)?;
    let settings = &[(ring.key(), None)].into();
    let leaves = Some(ring.as_str());
    let effects = host.ring_state()?.plan(RingChange { settings, leaves })?.lines();
    // The settings that would still let the agent spend or share after its last ring has ended.
    let remainder = host.file.remainder_after(&ring, &host.directory().ring_setup())?;
    print_stderr(&format!("This deletes the list of the ring {ring}.\n{}", bullets(&effects)));
    if !options.yes && !confirm("End this ring?")? {
        return Err(Failure::failed("nothing was written"));
    }

    // The running agent's report on leaving the group. It stays `null` if the agent is stopped.
    let mut left = Value::Null;
    let mut text = if host.state == AgentState::Running {
        left = client::ask(&host.target, &ControlRequest::EndRing { ring: ring.to_string() })?;
        let notes = if left.is_null() { String::new() } else { departure_notes(&left) };
        format!("Ended the ring {ring}.\n{notes}")
    } else {
        host.file.set(settings)?;
        let mut text = format!("Deleted {} in {}.", ring.key(), host.path.display());
        // Only a running agent can pay the rebates, and notify the other members.
        if let Some(files) = host.directory().ring_files(&ring).filter(|it| it.state.exists()) {
            files.ending.store(true).map_err(Failure::failed)?;
            text += " The agent leaves the ring and tells the others when it next starts.";
        }
        wrapped(&text, 0)
    };

    if let Some(remainder) = &remainder {
        text +=
            &format!("\n{}  {}\n", wrapped(&format!("{}:", remainder.text), 0), remainder.command);
        let may_owe = left.is_null() || number(&left["cycles"], "owed_by_us_msat") >= 1_000;
        if remainder.stops_rebates && may_owe {
            text +=
                "An observing agent pays nothing, so wait until `debal rebates` shows no debt.\n";
        }
    }
    let json = json!({ "ring": ring, "left": left, "effects": effects, "remainder": remainder });
    Ok(CommandOutput::new(json, text))
}

fn select(host: &Host, named: Option<RingName>) -> Result<RingName, Failure> {
    let names: Vec<&RingName> = host.rings.iter().map(|ring| &ring.name).collect();
    match (named, names.as_slice()) {
        // The agent also knows the rings whose lists are already deleted.
        (Some(name), _) if host.state == AgentState::Running || names.contains(&&name) => Ok(name),
        (Some(name), _) => {
            Err(Failure::invalid(format!("no ring is named {name}; `debal set` shows the lists")))
        }
        (None, []) => Err(Failure::invalid("this node keeps no ring")),
        (None, [only]) => Ok(RingName::clone(only)),
        (None, several) => Ok(RingName::clone(selection::pick(several, "`debal ring end NAME`")?)),
    }
}
