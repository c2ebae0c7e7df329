//! `debal advise`: which channels to close, and which peers to open to. It changes nothing.

mod records;
mod text;

use super::args::Target;
use super::node_books::{Connection, Location, NodeBooks, block_on, no_node, progress};
use super::{CommandOutput, Failure};
use crate::books::advice::{Advice, is_excluded_by};
use crate::books::commands::Commands;
use crate::books::peers::{self, Candidate};
use crate::books::update::OpenChannel;
use crate::books::{Books, DAY_S, Part};
use crate::clock;
use crate::config::LiquidityConfig;
use crate::node::RecordError;
use debal_lightning::access::options::Options;
use debal_rebalance::search::names::{Named, Names};
use debal_types::{ChannelId, NodeKey};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// An earlier close with a peer is mentioned for this long.
const RECENT_CLOSE_S: u64 = 180 * DAY_S;
/// The on-chain fee rate that is assumed if the node has no estimate, in sat/vB.
const ASSUMED_FEE_RATE: u64 = 5;
/// The size of a new channel for a node that has none.
const FIRST_CHANNEL_SAT: u64 = 2_000_000;

#[derive(Debug, clap::Args)]
#[group(id = "advise")]
pub struct Args {
    /// Never advise closing this channel, or those of this peer (alias or key). Can be repeated.
    #[arg(long, value_name = "CHANNEL")]
    exclude: Vec<String>,
    /// Size of the new channel [default: the freed balance, or your median channel].
    #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
    amount: Option<u64>,
    /// On-chain fee rate of the figures [default: the node's estimate].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    sat_per_vbyte: Option<u64>,
    /// Number of peers to list.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=100))]
    peers: u8,
    /// Print CSV: a row for each channel and each peer.
    #[arg(long)]
    csv: bool,
    #[arg(from_global)]
    json: bool,
    /// Directory for the node's records if there is no agent [default: ~/.local/state/debal].
    #[arg(long, value_name = "DIR", value_parser = super::args::home_path())]
    state_dir: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
    #[command(flatten, next_help_heading = "Without an agent")]
    access: Options,
}

/// A ranked peer.
struct Peer {
    candidate: Candidate,
    alias: String,
    /// A fact that speaks against the peer.
    remark: Option<String>,
    commands: Vec<String>,
}

/// The whole advice.
struct Report {
    advice: Advice,
    peers: Vec<Peer>,
    commands: Commands,
    amount_sat: u64,
    sat_per_vbyte: u64,
    now_ms: u64,
    /// A sentence for each piece of information that could not be read.
    gaps: Vec<String>,
}

impl Report {
    fn cost_sat(&self) -> u64 {
        self.advice.vbytes().saturating_mul(self.sat_per_vbyte)
    }

    /// The amount that the new channel must forward, at the rate that others charge towards `peer`,
    /// for its fees to repay the on-chain cost.
    fn break_even_sat(&self, peer: &Peer) -> u64 {
        self.cost_sat().saturating_mul(1_000_000).div_ceil(peer.candidate.price_ppm)
    }
}

pub(super) fn run(args: &Args) -> Result<CommandOutput, Failure> {
    let report = block_on(report(args))?;
    Ok(if args.json {
        CommandOutput::new(report.json(), String::new())
    } else if args.csv {
        report.gaps.iter().for_each(|gap| eprintln!("debal: {gap}"));
        report.csv()
    } else {
        CommandOutput::new(Value::Null, report.text())
    })
}

async fn report(args: &Args) -> Result<Report, Failure> {
    let Args { target, access, state_dir, .. } = args;
    let location = Location::resolve(target, access, state_dir.as_deref()).await;
    let connection = location.connect().await;
    let identity = connection.as_ref().ok().map(|connection| &connection.identity);
    // An unreadable configuration is an error, because it may exclude channels from the advice.
    let mut settings = LiquidityConfig::load(&location.config_for(identity))?.settings;

    let connection = connection.map_err(|error| match error {
        RecordError::Unsupported => no_node(),
        error => Failure::failed(error),
    })?;
    let node_books = location.update(&connection).await?;
    let NodeBooks { books, updated } = &node_books;
    if let Some(error) = updated.failures.get(&Part::Forwards) {
        return Err(Failure::failed(format!("cannot read the forwards: {error}")));
    }

    let mut gaps = Vec::new();
    let unread = [Part::Payments, Part::Invoices].map(|part| updated.failures.get(&part));
    if let Some(error) = unread.into_iter().flatten().next() {
        gaps.push(format!("No close is advised, because your own payments are unknown: {error}"));
    }

    settings.follow_channels(|id| books.reader().current_id(ChannelId(id)).0);
    let excluded = excluded(&args.exclude, &node_books)?;
    let is_excluded = |channel: &OpenChannel| {
        excluded.contains(&channel.id) || is_excluded_by(&settings, channel.id, &channel.peer)
    };
    let now_ms = clock::unix_ms();
    let advice = books.advice(updated, &is_excluded, now_ms)?;

    let estimate = match args.sat_per_vbyte {
        None => connection.node.onchain_fee_rate().await,
        given => given,
    };
    if estimate.is_none() {
        gaps.push("The node has no fee estimate; set the rate with --sat-per-vbyte".to_owned());
    }

    let mut report = Report {
        amount_sat: 0,
        sat_per_vbyte: estimate.unwrap_or(ASSUMED_FEE_RATE),
        commands: Commands::of(&connection.node, &connection.identity),
        peers: Vec::new(),
        advice,
        now_ms,
        gaps,
    };
    report.amount_sat = args.amount.unwrap_or_else(|| default_amount_sat(&report));

    progress("Reading the graph");
    let ranked = rank_peers(&connection, &node_books, &report, args.peers.into()).await;
    progress("");
    match ranked {
        Ok(peers) => report.peers = peers,
        Err(failure) => report.gaps.push(format!("No peers are ranked: {}", failure.message)),
    }
    Ok(report)
}

/// The size of the new channel: the balance that the closes free, or else the median channel's.
fn default_amount_sat(report: &Report) -> u64 {
    let freed_sat = (report.advice.freed_msat() / 1_000).saturating_sub(report.cost_sat());
    let channels = report.advice.channels.iter();
    let mut sizes_sat: Vec<u64> = channels.map(|advice| advice.row.capacity_msat / 1_000).collect();
    sizes_sat.sort_unstable();
    let median_sat = sizes_sat.get(sizes_sat.len() / 2).copied().unwrap_or(FIRST_CHANNEL_SAT);
    let sat = if freed_sat > 0 { freed_sat } else { median_sat };
    // The amount is rounded down, which leaves room for higher fees than estimated.
    sat - sat % 10_000
}

/// The ids of the open channels that the arguments of `--exclude` name.
fn excluded(words: &[String], node_books: &NodeBooks) -> Result<BTreeSet<u64>, Failure> {
    let open = &node_books.updated.open;
    let alias = |channel: &OpenChannel| {
        Some((channel.peer, node_books.books.channels().get(&channel.id)?.alias.clone()))
    };
    let names = Names::new(&open.iter().filter_map(alias).collect::<Vec<_>>(), &[]);
    let peers = open.iter().map(|channel| channel.peer).collect();
    let ids: Vec<u64> = open.iter().map(|channel| channel.id).collect();

    let mut excluded = BTreeSet::new();
    for word in words {
        let named = match open.iter().find(|channel| channel.close_id == *word) {
            Some(channel) => Ok(Named::Channel(channel.id)),
            None => names.find(word, &peers, &ids),
        };
        let named =
            named.map_err(|error| Failure::usage(format!("--exclude: {}", error.message)))?;
        let is_named = |channel: &&OpenChannel| match named {
            Named::Channel(id) => channel.id == id,
            Named::Node(key) => channel.peer == key,
        };
        excluded.extend(open.iter().filter(is_named).map(|channel| channel.id));
    }
    Ok(excluded)
}

fn recent_close(books: &Books, peer: &NodeKey, now_s: u64) -> Option<String> {
    let peer = peer.to_string();
    let with_peer = books.channels().values().filter(|channel| channel.peer == peer);
    let closed_s = with_peer.filter_map(|channel| channel.closed_s).max()?;

    let age_s = now_s.saturating_sub(closed_s);
    let age = debal_web::words::span(age_s);
    (age_s < RECENT_CLOSE_S).then(|| format!("a channel with this peer closed {age} ago"))
}

/// The best `count` nodes to open a channel to, except those with an open, opening or force-closing
/// one.
async fn rank_peers(
    connection: &Connection,
    NodeBooks { books, updated }: &NodeBooks,
    report: &Report,
    count: usize,
) -> Result<Vec<Peer>, Failure> {
    let graph = connection.node.payer()?.graph().await.map_err(Failure::failed)?;
    let own = connection.identity.key.parse().ok();
    let current = report.advice.channels.iter().map(|advice| advice.channel.peer);
    let opening = connection.records.opening_peers().await;
    let force_closing = updated.force_closes.iter().flatten().map(|close| close.peer);
    let known: BTreeSet<NodeKey> = current.chain(own).chain(opening).chain(force_closing).collect();

    let mut peers = Vec::new();
    for candidate in peers::rank(&graph.edges, &known).into_iter().take(count) {
        let named = graph.names.iter().find(|(key, _)| *key == candidate.key);
        let addresses = connection.records.addresses(&candidate.key).await;
        peers.push(Peer {
            alias: named.map(|(_, alias)| alias.clone()).unwrap_or_default(),
            remark: recent_close(books, &candidate.key, report.now_ms / 1_000),
            commands: report.commands.open(&candidate, &addresses, report.amount_sat),
            candidate,
        });
    }
    Ok(peers)
}
