//! Generates the agent's settings in `debal.toml` from the imported commands.
//!
//! The strictest of several limits is written. If the agent cannot enforce a limit of the commands,
//! it stays in `observe` mode, where it pays nothing.

use crate::config::table::share_text;
use crate::import::commands::{Command, all_found, node};
use crate::import::found::Connection;
use crate::import::lndg;
use crate::import::order::{Goal, Rebalance, UNKNOWN_CHANNEL, share};
use crate::import::write::{File, comment};
use std::collections::{BTreeMap, BTreeSet};

/// The settings of each channel or peer. A switch's value is implied by its key. If a number is set
/// twice, the stricter one stays.
#[derive(Default)]
struct ChannelTables(BTreeMap<String, BTreeMap<&'static str, u64>>);

impl ChannelTables {
    fn set(&mut self, ids: &[String], key: &'static str, value: Option<u64>) {
        let Some(value) = value else { return };
        for id in ids.iter().filter(|id| *id != UNKNOWN_CHANNEL) {
            let current = self.0.entry(id.clone()).or_default().entry(key).or_insert(value);
            *current = if key == "floor" { value.max(*current) } else { value.min(*current) };
        }
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (id, keys) in &self.0 {
            text +=
                &format!("\n[{}.\"{id}\"]\n", if id.len() == 66 { "peers" } else { "channels" });
            for (key, value) in keys {
                let value = match *key {
                    "managed" => "false".to_owned(),
                    "never_source" | "never_target" => "true".to_owned(),
                    "floor" | "target" => share(*value),
                    "fee_ratio" => share_text(*value),
                    _ => value.to_string(),
                };
                text += &format!("{key} = {value}\n");
            }
        }
        text
    }
}

fn channel_tables(files: &[File], commands: &[Command]) -> ChannelTables {
    let mut tables = ChannelTables::default();
    for found in all_found(files) {
        tables.set(&found.shared.never_source, "never_source", Some(1));
        tables.set(&found.shared.never_target, "never_target", Some(1));
        tables.set(&found.shared.avoid, "managed", Some(0));
    }
    for Command { rebalance, .. } in commands {
        tables.set(&rebalance.not_from, "never_source", Some(1));
        tables.set(&rebalance.not_to, "never_target", Some(1));
        tables.set(&rebalance.avoid, "managed", Some(0));
        tables.set(&rebalance.from, "floor", rebalance.floor);
        tables.set(&rebalance.to, "fee_max_ppm", rebalance.max_ppm.map(|ppm| ppm.min(1_000_000)));
        tables.set(&rebalance.to, "fee_ratio", rebalance.fee_ratio);
        // The agent enforces a channel's own target, so it is set only if the tool refilled to it.
        if let (Some(Goal::Share(percent)), None) = (rebalance.goal, rebalance.ceiling_sat) {
            let target = percent.min(rebalance.ceiling.unwrap_or(percent));
            tables.set(&rebalance.to, "target", Some(target));
        }
    }
    tables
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
            // LNDg's export lists every channel with its role.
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

fn rebalancing_tables(commands: &[Command], has_node: bool) -> String {
    let is_unattended = commands
        .iter()
        .any(|command| command.rebalance.schedule.is_some() || command.tool == lndg::NAME);
    let mut text = match observe_mode_reason(commands) {
        Some(reason) => comment(&reason),
        None if has_node && is_unattended => String::from(
            "# The imported tool ran unattended.\n\
             # suggest: each rebalance needs approval; act: none does.\n\
             mode = \"suggest\"\n",
        ),
        None => String::new(),
    };

    let all = |field: fn(&Rebalance) -> Option<u64>| {
        commands.iter().filter_map(move |command| field(&command.rebalance))
    };
    let unnamed_floor =
        all(|rebalance| rebalance.floor.filter(|_| rebalance.from.is_empty())).max();
    let target = all(|rebalance| rebalance.ceiling).min().filter(|percent| *percent < 50);
    let min_payment_sat = all(|rebalance| rebalance.min_payment_sat).max();
    let min_age_blocks = all(|rebalance| rebalance.min_age_blocks).max();

    let keys = [
        ("floor", unnamed_floor.or(target).map(|percent| share(percent.max(50)))),
        ("fee_ratio", all(|rebalance| rebalance.fee_ratio).min().map(share_text)),
        ("min_payment_sat", min_payment_sat.map(|sat| sat.to_string())),
        ("min_age_blocks", min_age_blocks.map(|blocks| blocks.to_string())),
    ];
    for (key, value) in keys {
        text.extend(value.map(|value| format!("{key} = {value}\n")));
    }

    if !text.is_empty() {
        text.insert_str(0, "\n[rebalancing]\n");
    }
    text.extend(target.map(|percent| format!("\n[policy]\ntarget = {}\n", share(percent))));
    text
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

    if let Some(ppm) = commands.iter().filter_map(|command| command.rebalance.max_ppm).min() {
        text += "\n[caps]\n# The lowest limit that was found. It also applies to group cycles.\n";
        text += &format!("fee_max_ppm = {}\n", ppm.min(1_000_000));
    }
    text += &rebalancing_tables(commands, !named.is_empty());
    text + &channel_tables(files, commands).text()
}
