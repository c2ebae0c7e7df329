//! `debal limits`: lists the channels whose `max_htlc` the agent has lowered, and restores it.

use super::agent_node::FoundAgent;
use super::report::{Entry, paragraph, table};
use super::show::sat;
use super::{CommandOutput, Failure, agent};
use crate::config::{AgentConfig, Baking, NodeAccess};
use crate::daemon::configured_node;
use crate::liquidity::jobs::Job;
use crate::liquidity::{LimitRow as Row, Restored, now_s};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::DataDir;
use debal_fees::Needs;
use debal_fees::announced::is_marked;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// The node is needed only to find lowered limits without a record, so the command waits only this
/// long for it.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Restore your own limits, as the agent does when it stops. Beside a running agent, only
    /// lowered limits without a record are raised.
    #[arg(long)]
    restore: bool,
    /// Also raise each limit of 1,250 sat times a power of two, although it has no mark or record.
    /// It becomes the channel's maximum. This also works while the agent runs.
    #[arg(long, requires = "restore")]
    unrecorded: bool,
    /// The configuration file [default: debal.toml in the data directory].
    #[arg(long, value_name = "FILE", value_parser = super::args::home_path())]
    config: Option<PathBuf>,
    /// The agent's data directory.
    #[arg(long, value_name = "DIR", env = "DEBAL_DATA_DIR")]
    #[arg(value_parser = super::args::home_path())]
    data_dir: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<CommandOutput, Failure> {
    let path = agent::existing_config(args.config, args.data_dir)?;
    let sources = agent::sources(Some(path), Vec::new());
    let config = AgentConfig::load(sources.clone())?;
    let directory = DataDir::new(&config.data_dir);
    if !args.restore {
        return list(&config, &directory);
    }

    let agent = FoundAgent::at(config.data_dir.clone(), sources.file.clone());
    if agent.is_running() && !args.unrecorded && unrecorded(&config, &directory)?.is_empty() {
        return Err(Failure::failed(
            "the agent is running; `debal stop` or `debal set policy.announce_limits false` \
             restores the limits",
        ));
    }

    let job = Job::RestoreLimits { includes_unrecorded: args.unrecorded };
    let node = writing_node(&config)?;
    let Restored { rows, notes, has_failed } = super::node_books::block_on(agent.run(job, &node))?;

    let (restored, text) = show(&rows, "restored to sat");
    let mut text = text.unwrap_or_else(|| "No limit was restored.\n".to_owned());
    text.extend(notes.iter().map(|note| paragraph(note)));
    let json = json!({ "restored": restored, "notes": notes });
    Ok(CommandOutput { json, text, code: u8::from(has_failed) })
}

pub(super) fn privacy() -> String {
    let text = "With policy.announce_limits, everyone can see which of your public channels are \
                depleted, their balance to within a factor of two or less, and when it changes. \
                Among parallel channels that is the largest balance, even a private one's. \
                `debal limits` lists the lowered limits.";
    format!("\n{}", debal_text::wrapped(text, 0))
}

/// A note for `debal stop`, if the agent could not restore every limit.
pub(super) fn remaining_note(directory: &DataDir) -> Option<String> {
    let count = lowered(directory).ok().filter(|rows| !rows.is_empty())?.len();
    Some(format!("Limits that stay lowered: {count}. Run `debal limits --restore`.\n"))
}

fn lowered(directory: &DataDir) -> Result<Vec<Row>, Failure> {
    let records = directory.limit_records().map_err(Failure::failed)?;
    let lowered = records.filter(|record| record.is_lowered() && record.missing_since_s.is_none());
    let rows = lowered.map(|record| Row {
        channel: record.channel,
        lowered_msat: record.announced_msat,
        ceiling_msat: record.ceiling_msat,
    });
    Ok(rows.collect())
}

fn list(config: &AgentConfig, directory: &DataDir) -> Result<CommandOutput, Failure> {
    let (json, table) = show(&lowered(directory)?, "own limit sat");
    let unrecorded = unrecorded(config, directory)?;

    let mut text = table.unwrap_or_default();
    if !unrecorded.is_empty() {
        text += &paragraph(&format!(
            "An agent has lowered the limit of {}, but this data directory has no record of it. \
             `debal limits --restore` raises it to the channel's maximum.",
            unrecorded.join(", ")
        ));
    } else if text.is_empty() {
        text += "No limit is lowered.\n";
    }
    Ok(CommandOutput::new(json!({ "lowered": json, "unrecorded": unrecorded }), text))
}

/// The channels with a limit that only an agent would set, but of which this directory has no
/// record. There are none if the node cannot be read.
fn unrecorded(config: &AgentConfig, directory: &DataDir) -> Result<Vec<String>, Failure> {
    let records = directory.limit_records().map_err(Failure::failed)?;
    let recorded: BTreeSet<u64> = records.map(|record| record.channel).collect();

    let read_state = async {
        let node = configured_node(config).ok()?.fees().await.ok()?;
        node.state(now_s().cast_signed(), &Needs::default()).await.ok()
    };
    let in_time = async { Ok(tokio::time::timeout(NODE_TIMEOUT, read_state).await) };
    let state = super::node_books::block_on(in_time)?.ok().flatten();

    let unrecorded = state.iter().flat_map(|state| &state.channels).filter(|channel| {
        is_marked(channel.local_policy.max_htlc_msat.unsigned_abs())
            && !recorded.contains(&channel.chan_id)
    });
    Ok(unrecorded.map(|channel| ChannelId(channel.chan_id).to_string()).collect())
}

/// The rows as JSON, and as a table unless there are none.
fn show(rows: &[Row], ceiling_heading: &str) -> (Value, Option<String>) {
    let object = |row: &Row| {
        let Row { channel, lowered_msat, ceiling_msat } = row;
        let channel = ChannelId(*channel).to_string();
        json!({ "channel": channel, "lowered_msat": lowered_msat, "ceiling_msat": ceiling_msat })
    };
    let cells = |row: &Row| {
        let amounts = [row.lowered_msat, row.ceiling_msat].map(|msat| Entry::Number(sat(msat)));
        [Entry::Text(ChannelId(row.channel).to_string())].into_iter().chain(amounts).collect()
    };

    let cells: Vec<Vec<Entry>> = rows.iter().map(cells).collect();
    let headings = ["channel", "lowered to sat", ceiling_heading];
    (rows.iter().map(object).collect(), (!rows.is_empty()).then(|| table(&headings, &cells)))
}

/// The node, with lnd's admin macaroon if the agent's cannot set policies.
fn writing_node(config: &AgentConfig) -> Result<NodeClient, Failure> {
    let node = configured_node(config)?;
    let needs = Requirements { has_lowered_limits: true, ..Requirements::default() };
    let is_missing = MissingPermissions::of(&node, &needs).fees.is_some();
    if !is_missing {
        return Ok(node);
    }
    let NodeAccess::Lnd(place) = &node.access else { return Ok(node) };

    super::group::print_stderr(
        "The agent's macaroon cannot set policies; trying admin.macaroon.\n",
    );
    let place = debal_lightning::lnd::LndConfig { macaroon: None, ..place.clone() };
    // `Baking` is used only to locate `admin.macaroon`. Nothing is baked, so it needs no file.
    let admin = Baking { place, file: PathBuf::new() }.admin_place();
    Ok(NodeClient::new(NodeAccess::Lnd(admin)))
}
