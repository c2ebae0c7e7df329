//! The network of `debal group status`: each channel's balance, and the imbalance.

use super::show::{right, table, thousands};
use comfy_table::Cell;
use debal_liquidity::status::{NetworkChannel, NetworkNode, NetworkStatus};
use debal_text::wrapped;
use debal_web::words::{plain, span};

/// The number of channels in the text, which lists those furthest from half. JSON has all of them.
const CHANNELS_SHOWN: usize = 20;
/// The maximum number of nodes that are named as the cause of an imbalance that no cycle can
/// remove.
const CAUSES_NAMED: usize = 6;
/// Longer aliases are cut, to stay within 80 columns.
const ALIAS_CHARS: usize = 14;
const BAR_CELLS: u64 = 10;

/// A share in percent, rounded down as in `debal status`.
fn percent(local_sat: u64, capacity_sat: u64) -> u64 {
    local_sat.saturating_mul(100).checked_div(capacity_sat).unwrap_or(0).min(100)
}

pub(super) fn text(network: &NetworkStatus) -> String {
    let [imbalance, irreducible] = [network.imbalance_ppm, network.irreducible_ppm]
        .map(|ppm| ppm.saturating_add(5_000) / 10_000);
    let mut head = format!(
        "Imbalance: {imbalance} % (0 % if every channel is at half), from balances up to {} old. \
         The next plan is in {}, or sooner on a request.",
        span(network.channels.iter().map(|channel| channel.age_s).max().unwrap_or(0)),
        span(network.next_plan_s)
    );

    let causes: Vec<&NetworkNode> =
        network.nodes.iter().filter(|node| node.causes_imbalance).collect();
    if !causes.is_empty() {
        let total = |node: &&NetworkNode| {
            format!("{} holds {} %", plain(&node.alias), percent(node.local_sat, node.capacity_sat))
        };
        let mut totals: Vec<String> = causes.iter().take(CAUSES_NAMED).map(total).collect();
        if causes.len() > CAUSES_NAMED {
            totals.push(format!("and {} more", causes.len() - CAUSES_NAMED));
        }
        head += &format!(
            " No cycle can take it below {irreducible} %, because of the nodes' totals: {}.",
            totals.join(", ")
        );
    }

    let mut text = wrapped(&head, 2) + &channels(network);
    let outside: usize = network.nodes.iter().map(|node| node.outside_channels).sum();
    if outside > 0 {
        text += &format!("Members' channels with other nodes, which are not counted: {outside}\n");
    }
    text
}

fn channels(network: &NetworkStatus) -> String {
    let share = |channel: &NetworkChannel| percent(channel.local_sat, channel.capacity_sat);
    let mut channels: Vec<&NetworkChannel> = network.channels.iter().collect();
    channels.sort_by_key(|channel| std::cmp::Reverse(share(channel).abs_diff(50)));
    if channels.is_empty() {
        return String::new();
    }

    let alias = |key: &str| {
        let node = network.nodes.iter().find(|node| node.key == key);
        let alias = plain(node.map_or(key, |node| &node.alias));
        Cell::new(alias.chars().take(ALIAS_CHARS).collect::<String>())
    };
    let mut rows = table(&["member", "holds", "", "peer", "capacity sat", "age"]);
    for channel in channels.iter().take(CHANNELS_SHOWN) {
        let filled = (share(channel) * BAR_CELLS + 50) / 100;
        let bar: String =
            (0..BAR_CELLS).map(|cell| if cell < filled { '#' } else { '.' }).collect();
        rows.add_row([
            alias(&channel.from),
            right(format!("{} %", share(channel))),
            Cell::new(bar),
            alias(&channel.to),
            right(thousands(channel.capacity_sat)),
            right(span(channel.age_s)),
        ]);
    }

    let more = match channels.len().saturating_sub(CHANNELS_SHOWN) {
        0 => String::new(),
        more => format!("{more} more are nearer to half; --json has all.\n"),
    };
    format!("\n{}\n{more}", rows.trim_fmt())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fifty_members_fit_eighty_columns_and_the_causes_are_named() {
        let node = |number: u64| NetworkNode {
            key: number.to_string(),
            alias: format!("a very long alias of member {number}"),
            capacity_sat: 1_000,
            local_sat: 800,
            causes_imbalance: number == 7,
            ..NetworkNode::default()
        };
        let channel = |number: u64| NetworkChannel {
            from: number.to_string(),
            to: ((number + 1) % 50).to_string(),
            capacity_sat: 5_000_000_000,
            local_sat: number * 50_000_000,
            age_s: 4_000,
        };
        let text = text(&NetworkStatus {
            nodes: (0..50).map(node).collect(),
            channels: (0..50).map(channel).collect(),
            irreducible_ppm: 116_000,
            ..NetworkStatus::default()
        });

        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("below 12 %") && words.contains("member 7 holds 80 %."), "{text}");
        assert!(words.contains("30 more are nearer to half"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
}
