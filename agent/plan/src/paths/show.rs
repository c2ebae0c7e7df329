//! Formats paths as a table of at most 80 columns, or as JSON with exact amounts.

use crate::solver::document::Value;

use super::{PathFinder, ScoredPath, SearchResult};
use crate::args::PathsArgs;

const LINE_WIDTH: usize = 80;
/// The columns after which an alias is truncated.
const NAME_WIDTH: usize = 20;

/// The result as a table. Each path has a row of figures, followed by its nodes and channels.
pub fn text(finder: &PathFinder, args: &PathsArgs, result: &SearchResult) -> String {
    let nodes = finder.topology.nodes.len();
    let channels = finder.topology.channels.len();
    let from = short_alias(finder, finder.from);
    let to = short_alias(finder, finder.to);
    let mut text = format!(
        "{nodes} nodes, {channels} channels\n{} msat from {from} ({}) to {to} ({})\n",
        args.amount_msat, finder.from, finder.to
    );

    text += &match &finder.balances.origin {
        None => "balances: unknown, assumed to be uniformly distributed\n".to_owned(),
        Some(name) => {
            format!("balances: {name}, seed {}; uniform where unknown\n", finder.balances.seed)
        }
    };
    if result.max_fee_msat < u64::MAX {
        text += &format!("fees: at most {} msat\n", result.max_fee_msat);
    }

    text += &format!(
        "\n{:>4}{:>16}{:>11}{:>6}{:>13}{:>12}\n",
        "", "fee, msat", "fee, ppm", "hops", "lock, blocks", "success"
    );
    for (number, scored) in (1..).zip(&result.paths) {
        text += &format!(
            "{number:>4}{:>16}{:>11}{:>6}{:>13}{:>10.4} %\n",
            scored.path.total_fee_msat,
            fee_ppm(scored, args),
            scored.path.hops.len(),
            scored.blocks,
            100.0 * probability(scored)
        );
        text += &route(finder, scored);
    }
    text + &footer(args, result)
}

/// Says which paths are listed, and whether there may be more.
fn footer(args: &PathsArgs, result: &SearchResult) -> String {
    let contents = if args.front {
        "the Pareto front of fee, timelock and success probability"
    } else {
        "the cheapest paths"
    };
    let completeness = if result.incomplete {
        "the search reached its memory limit: there may be better ones"
    } else if result.cut_short {
        "there may be more; --max-paths shows more"
    } else {
        "there are no more"
    };
    format!("\n{contents};\n{completeness}\n")
}

/// The nodes of a path and the channels between them, wrapped.
fn route(finder: &PathFinder, scored: &ScoredPath) -> String {
    let hops = &scored.path.hops;
    let nodes = hops.iter().map(|hop| format!(" > {}", short_alias(finder, hop.node)));
    let mut text = wrapped(short_alias(finder, finder.from), nodes);
    let channels = hops.iter().map(|hop| format!(" {}", finder.channel(hop.arc).id));
    text += &wrapped("by".to_owned(), channels);
    if finder.has_two_hop_loop(&scored.path) {
        text += "      two-hop loop: the peer may forward it over the incoming channel,\n\x20     \
                 and then the fee is paid and nothing moves\n";
    }
    text
}

/// Joins the parts into indented lines, without breaking any part.
fn wrapped(start: String, parts: impl Iterator<Item = String>) -> String {
    let mut text = String::new();
    let mut line = format!("      {start}");
    for part in parts {
        if display_width(&line) + display_width(&part) > LINE_WIDTH {
            text += &(std::mem::replace(&mut line, "       ".to_owned()) + "\n");
        }
        line += &part;
    }
    text + &line + "\n"
}

/// A node's alias, truncated to [`NAME_WIDTH`] with a `~`.
fn short_alias(finder: &PathFinder, node: u32) -> String {
    let mut alias = String::new();
    for character in finder.topology.nodes[node as usize].alias.chars() {
        if display_width(&alias) + 2 > NAME_WIDTH {
            return alias + "~";
        }
        alias.push(character);
    }
    alias
}

/// Estimates a text's width in a terminal, where East Asian characters and emoji take two columns.
fn display_width(text: &str) -> usize {
    text.chars().map(|c| if c >= '\u{1100}' { 2 } else { 1 }).sum()
}

/// The fee in millionths of the amount, rounded up.
fn fee_ppm(scored: &ScoredPath, args: &PathsArgs) -> u128 {
    let fee = u128::from(scored.path.total_fee_msat) * 1_000_000;
    fee.div_ceil(u128::from(args.amount_msat.max(1)))
}

fn probability(scored: &ScoredPath) -> f64 {
    (-(scored.micronats as f64) / 1e6).exp()
}

pub fn json(finder: &PathFinder, args: &PathsArgs, result: &SearchResult) -> Value {
    let paths = result.paths.iter().map(|scored| path_json(finder, args, scored)).collect();
    let balances = finder.balances.origin.as_ref().map_or(Value::Null, Value::text);
    let limit = Some(result.max_fee_msat).filter(|limit| *limit < u64::MAX);
    let max_fee = limit.map_or(Value::Null, Value::text);
    Value::table([
        ("from", node_json(finder, finder.from)),
        ("to", node_json(finder, finder.to)),
        ("amount_msat", Value::text(args.amount_msat)),
        ("balances", balances),
        ("seed", Value::number(finder.balances.seed)),
        ("front", Value::Bool(args.front)),
        ("max_fee_msat", max_fee),
        ("paths", Value::List(paths)),
        ("cut_short", Value::Bool(result.cut_short)),
        ("incomplete", Value::Bool(result.incomplete)),
        ("labels", Value::number(result.labels)),
    ])
}

fn node_json(finder: &PathFinder, number: u32) -> Value {
    let node = &finder.topology.nodes[number as usize];
    Value::table([
        ("node", Value::number(number)),
        ("pubkey", Value::text(&node.pubkey)),
        ("alias", Value::text(&node.alias)),
    ])
}

fn path_json(finder: &PathFinder, args: &PathsArgs, scored: &ScoredPath) -> Value {
    let mut previous_node = finder.from;
    let mut hops = Vec::new();
    for hop in &scored.path.hops {
        hops.push(Value::table([
            ("channel", Value::text(finder.channel(hop.arc).id)),
            ("from", Value::number(previous_node)),
            ("to", Value::number(hop.node)),
            ("amount_msat", Value::text(hop.amount_msat)),
            ("fee_msat", Value::text(hop.fee_msat)),
            ("lock_blocks", Value::number(finder.blocks(hop.arc))),
        ]));
        previous_node = hop.node;
    }
    Value::table([
        ("fee_msat", Value::text(scored.path.total_fee_msat)),
        ("fee_ppm", Value::number(fee_ppm(scored, args))),
        ("sent_msat", Value::text(scored.path.sent_msat)),
        ("lock_blocks", Value::number(scored.blocks)),
        ("success_probability", Value::number(format!("{:.9}", probability(scored)))),
        ("unreliability_micronats", Value::number(scored.micronats)),
        ("straight_back", Value::Bool(finder.has_two_hop_loop(&scored.path))),
        ("hops", Value::List(hops)),
    ])
}
