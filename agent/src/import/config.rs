//! Generates the agent's settings in `debal.toml` from the imported commands.
//!
//! If the agent cannot enforce a limit of the commands, it stays in `observe` mode, where it pays
//! nothing.

use crate::import::commands::{Command, all_found, node};
use crate::import::found::Connection;
use crate::import::limits::{Key, Limits, Values, table_of};
use crate::import::lndg;
use crate::import::write::{File, comment};
use std::collections::BTreeSet;

fn lines<'a>(values: impl Iterator<Item = (&'a Key, &'a u64)>) -> String {
    values.map(|(key, value)| format!("{} = {}\n", key.name(), key.literal(*value))).collect()
}

/// The table of a channel or a peer.
pub(crate) fn named_table(id: &str, values: &Values) -> String {
    format!("\n[{}.\"{id}\"]\n{}", table_of(id), lines(values.0.iter()))
}

/// The limits of the commands for which the agent has no setting.
fn unsupported_limits(commands: &[Command]) -> BTreeSet<&'static str> {
    let of_command = |Command { tool, rebalance }: &Command| {
        let names_channels = !rebalance.from.is_empty() || !rebalance.to.is_empty();
        let selects_by_rate = rebalance.max_source_rate.or(rebalance.min_target_rate).is_some();
        let has_balances_in_sat =
            rebalance.floor_sat.or(rebalance.ceiling_sat).or(rebalance.min_inbound_sat).is_some();
        let limits = [
            (!rebalance.lost_settings.is_empty(), "the settings that were not carried over"),
            (rebalance.max_ppm.is_none(), "a fee limit"),
            (!rebalance.avoid.is_empty(), "avoided hops"),
            // LNDg is exempt, because its export lists every channel with its role, and not just a
            // selection.
            (names_channels && *tool != lndg::NAME, "the restriction to named channels"),
            (rebalance.lost_profit, "--lost-profit"),
            (selects_by_rate, "channel selection by fee rate"),
            (has_balances_in_sat, "balances in sat"),
            (rebalance.max_hops.is_some(), "--max-hops"),
        ];
        limits.into_iter().filter(|(applies, _)| *applies).map(|(_, what)| what)
    };
    commands.iter().flat_map(of_command).collect()
}

/// The reason why the agent must stay in `observe` mode, if there is one.
pub(crate) fn observe_mode_reason(commands: &[Command]) -> Option<String> {
    let limits = Vec::from_iter(unsupported_limits(commands));
    if limits.is_empty() {
        return None;
    }

    let limits = limits.join("; ");
    Some(format!(
        "The agent stays in observe mode and pays nothing. Unlike the commands, it lacks: {limits}."
    ))
}

/// The node of the first command that names one, or else of any file.
pub(crate) fn connection<'a>(files: &'a [File], commands: &'a [Command]) -> Option<&'a Connection> {
    let of_commands = commands.iter().map(|command| &command.rebalance.connection);
    of_commands
        .chain(all_found(files).map(|found| &found.connection))
        .find(|connection| connection.is_set())
}

fn mode_lines(commands: &[Command], has_node: bool) -> String {
    let is_unattended = commands
        .iter()
        .any(|command| command.rebalance.schedule.is_some() || command.tool == lndg::NAME);
    match observe_mode_reason(commands) {
        Some(reason) => comment(&reason),
        None if has_node && is_unattended => String::from(
            "# The imported tool ran unattended.\n\
             # suggest: each rebalance needs approval; act: none does.\n\
             mode = \"suggest\"\n",
        ),
        None => String::new(),
    }
}

/// Generates all tables of `debal.toml`.
pub(crate) fn settings(files: &[File], commands: &[Command]) -> String {
    let named = connection(files, commands).map(node).unwrap_or_default();
    let mut text = String::from(match named.is_empty() {
        true => "\n# No node was found. Set lightning.lnddir or lightning.cln_rpc.\n",
        false => "\n[lightning]\n",
    });
    for (name, value) in &named {
        if value.ends_with("admin.macaroon") {
            text += "# It has all permissions; see `debal permissions settle` for a minimal one.\n";
        }
        text += &format!("{name} = {}\n", toml::Value::String(value.clone()));
    }

    let limits = Limits::new(files, commands);
    for table in ["caps", "rebalancing", "policy"] {
        let mut body = match table {
            "rebalancing" => mode_lines(commands, !named.is_empty()),
            _ => String::new(),
        };
        body += &lines(limits.general.0.iter().filter(|(key, _)| key.general_table() == table));
        if !body.is_empty() {
            text += &format!("\n[{table}]\n{body}");
        }
    }
    text.extend(limits.named.iter().map(|(id, values)| named_table(id, values)));
    text
}
