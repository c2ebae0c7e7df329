//! The agent's settings in `debal.toml`.
//!
//! Of several limits the strictest is written. If the agent cannot keep to all that the commands
//! keep to, it stays in `observe` mode, where it pays nothing.

use crate::import::commands::{Command, founds, node};
use crate::import::found::Place;
use crate::import::order::{Aim, CHANNEL, Order, decimal, share};
use crate::import::write::{File, comment};
use std::collections::{BTreeMap, BTreeSet};

/// An agent that knows this key also knows the tables of channels and peers.
const CHANNEL_TABLES: &str = "rebalancing.fee_ratio";

/// The keys of each channel or peer. A switch is on; of two numbers the stricter stays.
#[derive(Default)]
struct Tables(BTreeMap<String, BTreeMap<&'static str, u64>>);

impl Tables {
    fn set(&mut self, ids: &[String], key: &'static str, value: Option<u64>) {
        let Some(value) = value else { return };
        for id in ids.iter().filter(|id| *id != CHANNEL) {
            let known = self.0.entry(id.clone()).or_default().entry(key).or_insert(value);
            *known = if key == "floor" { value.max(*known) } else { value.min(*known) };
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
                    "fee_ratio" => decimal(*value),
                    _ => value.to_string(),
                };
                text += &format!("{key} = {value}\n");
            }
        }
        text
    }
}

fn tables(files: &[File], commands: &[Command]) -> Tables {
    let mut tables = Tables::default();
    for found in founds(files) {
        let [sources, targets] = &found.shared.never;
        tables.set(sources, "never_source", Some(1));
        tables.set(targets, "never_target", Some(1));
        tables.set(&found.shared.avoid, "managed", Some(0));
    }
    for Command { order, .. } in commands {
        tables.set(&order.not_from, "never_source", Some(1));
        tables.set(&order.not_to, "never_target", Some(1));
        tables.set(&order.avoid, "managed", Some(0));
        tables.set(&order.from, "floor", order.floor);
        tables.set(&order.to, "fee_max_ppm", order.max_ppm.map(|ppm| ppm.min(1_000_000)));
        tables.set(&order.to, "fee_ratio", order.fee_ratio);
        // A channel's own target is enforced, so only a tool that refilled to it sets one.
        if let (Some(Aim::Share(percent)), None) = (order.aim, order.ceiling_sat) {
            tables.set(&order.to, "target", Some(percent.min(order.ceiling.unwrap_or(percent))));
        }
    }
    tables
}

/// Limits of the commands for which the agent has no setting.
fn gaps(commands: &[Command], has_tables: bool) -> BTreeSet<&'static str> {
    let of = |Command { tool, order }: &Command| {
        let names = !order.from.is_empty() || !order.to.is_empty();
        let rates = order.max_source_rate.or(order.min_target_rate).is_some();
        let in_sat = order.floor_sat.or(order.ceiling_sat).or(order.min_inbound_sat).is_some();
        let gaps = [
            (!has_tables, "per-channel settings"),
            (!order.lacks.is_empty(), "the settings that were not carried over"),
            (order.max_ppm.is_none(), "a fee limit"),
            (!order.avoid.is_empty(), "avoided hops"),
            // LNDg's export lists every channel with its role.
            (names && *tool != crate::import::lndg::NAME, "the restriction to named channels"),
            (order.lost_profit, "--lost-profit"),
            (rates, "channel selection by fee rate"),
            (in_sat, "balances in sat"),
            (order.max_hops.is_some(), "--max-hops"),
        ];
        gaps.into_iter().filter(|(lacks, _)| *lacks).map(|(_, what)| what)
    };
    commands.iter().flat_map(of).collect()
}

/// The reason that the agent stays in `observe` mode although the tool ran unattended.
pub(crate) fn held(commands: &[Command], known: &dyn Fn(&str) -> bool) -> Option<String> {
    let gaps: Vec<&str> = gaps(commands, known(CHANNEL_TABLES)).into_iter().collect();
    (!gaps.is_empty()).then(|| {
        let gaps = gaps.join("; ");
        format!(
            "The agent stays in observe mode and pays nothing. Unlike the commands, it lacks: {gaps}."
        )
    })
}

/// The node of the first command that names one, or else of any file.
pub(crate) fn place<'a>(files: &'a [File], commands: &'a [Command]) -> Option<&'a Place> {
    let of_commands = commands.iter().map(|command| &command.order.place);
    of_commands.chain(founds(files).map(|found| &found.place)).find(|place| place.is_named())
}

/// The keys of `[rebalancing]` and `[policy]`.
fn rebalancing(commands: &[Command], has_node: bool, known: &dyn Fn(&str) -> bool) -> String {
    let all = |of: fn(&Order) -> Option<u64>| commands.iter().filter_map(move |it| of(&it.order));
    let unnamed_floor = all(|order| order.floor.filter(|_| order.from.is_empty())).max();
    let target = all(|order| order.ceiling).min().filter(|percent| *percent < 50);
    let unattended = |it: &Command| it.order.when.is_some() || it.tool == crate::import::lndg::NAME;
    let mut text = match held(commands, known) {
        Some(why) => comment(&why),
        None if has_node && commands.iter().any(unattended) && known("rebalancing.mode") => {
            "# The imported tool ran unattended.\n\
             # suggest: each rebalance needs approval; act: none does.\n\
             mode = \"suggest\"\n"
                .to_owned()
        }
        None => String::new(),
    };
    let keys = [
        ("floor", unnamed_floor.or(target).map(|percent| share(percent.max(50)))),
        ("fee_ratio", all(|order| order.fee_ratio).min().map(decimal)),
        ("min_payment_sat", all(|order| order.min_payment_sat).max().map(|it| it.to_string())),
        ("min_age_blocks", all(|order| order.min_age_blocks).max().map(|it| it.to_string())),
    ];
    for (key, value) in keys.into_iter().filter(|(key, _)| known(&format!("rebalancing.{key}"))) {
        text.extend(value.map(|value| format!("{key} = {value}\n")));
    }
    if !text.is_empty() {
        text.insert_str(0, "\n[rebalancing]\n");
    }
    text.extend(target.map(|percent| format!("\n[policy]\ntarget = {}\n", share(percent))));
    text
}

/// All tables, with no key that the agent does not know.
pub(crate) fn settings(
    files: &[File],
    commands: &[Command],
    known: &dyn Fn(&str) -> bool,
) -> String {
    let named = place(files, commands).map(node).unwrap_or_default();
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
    if let Some(ppm) = commands.iter().filter_map(|command| command.order.max_ppm).min() {
        text += "\n[caps]\n# The lowest limit that was found. It also applies to group cycles.\n";
        text += &format!("fee_max_ppm = {}\n", ppm.min(1_000_000));
    }
    text += &rebalancing(commands, !named.is_empty(), known);
    if known(CHANNEL_TABLES) {
        text += &tables(files, commands).text();
    }
    text
}
