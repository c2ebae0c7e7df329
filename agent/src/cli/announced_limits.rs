//! `debal limits`: lists the lowered limits, and restores them without the agent.

use super::report::{Entry, paragraph, table};
use super::show::sat;
use super::{CommandOutput, Failure, agent};
use crate::config::{AgentConfig, Baking, LiquidityConfig, NodeAccess};
use crate::daemon::configured_node;
use crate::disk::LockError;
use crate::liquidity::{is_excluded, now_s};
use crate::node::{MissingPermissions, NodeClient, Requirements};
use crate::store::DataDir;
use debal_fees::Needs;
use debal_fees::announced::{is_marked, is_unmarked_step};
use debal_fees::state::Channel;
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::{Announcer, Treatment};
use debal_liquidity::Settings;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// The list needs no node, so it waits only this long for one.
const LIST_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Restore your own limits, as the agent does when it stops. Beside a running agent, only
    /// lowered limits without a record are raised.
    #[arg(long)]
    restore: bool,
    /// Also raise each limit of 1,250 sat times a power of two, as release 0.1.8 may have left one.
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

/// A channel's limit, and the one that it returns to.
struct Row {
    channel: ChannelId,
    lowered_msat: u64,
    ceiling_msat: u64,
}

pub(super) fn run(args: Args) -> Result<CommandOutput, Failure> {
    let path = agent::existing_config(args.config, args.data_dir)?;
    let sources = agent::sources(Some(path), Vec::new());
    let config = AgentConfig::load(sources.clone())?;
    let directory = DataDir::new(&config.data_dir);
    if !args.restore {
        return list(&config, &directory);
    }

    if !directory.is_owned_by_us() {
        return Err(Failure::failed("run this command as the user that owns the data directory"));
    }
    let lock = match directory.lock() {
        Err(LockError::Held { .. })
            if args.unrecorded || !unrecorded(&config, &directory)?.is_empty() =>
        {
            None
        }
        Err(LockError::Held { .. }) => {
            return Err(Failure::failed(
                "the agent is running; `debal stop` or `debal set policy.announce_limits false` \
                 restores the limits",
            ));
        }
        lock => Some(lock.map_err(Failure::failed)?),
    };

    let restoration = Restoration {
        node: writing_node(&config)?,
        settings: LiquidityConfig::load(&sources)?.settings,
        directory,
        includes_unrecorded: args.unrecorded,
        is_agent_running: lock.is_none(),
    };
    super::node_books::block_on(restoration.run())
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
        channel: ChannelId(record.channel),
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

/// The channels whose limit has the mark and no record. There are none if the node cannot be read.
fn unrecorded(config: &AgentConfig, directory: &DataDir) -> Result<Vec<String>, Failure> {
    let records = directory.limit_records().map_err(Failure::failed)?;
    let recorded: BTreeSet<u64> = records.map(|record| record.channel).collect();

    let read_state = async {
        let node = configured_node(config).ok()?.fees().await.ok()?;
        node.state(now_s().cast_signed(), &Needs::default()).await.ok()
    };
    let in_time = async { Ok(tokio::time::timeout(LIST_WITHIN, read_state).await) };
    let state = super::node_books::block_on(in_time)?.ok().flatten();

    let unrecorded = state.iter().flat_map(|state| &state.channels).filter(|channel| {
        is_marked(channel.local_policy.max_htlc_msat.unsigned_abs())
            && !recorded.contains(&channel.chan_id)
    });
    Ok(unrecorded.map(|channel| ChannelId(channel.chan_id).to_string()).collect())
}

fn show(rows: &[Row], ceiling_heading: &str) -> (Value, Option<String>) {
    let object = |row: &Row| {
        let Row { channel, lowered_msat, ceiling_msat } = row;
        let channel = channel.to_string();
        json!({ "channel": channel, "lowered_msat": lowered_msat, "ceiling_msat": ceiling_msat })
    };
    let cells = |row: &Row| {
        let amounts = [row.lowered_msat, row.ceiling_msat].map(|msat| Entry::Number(sat(msat)));
        [Entry::Text(row.channel.to_string())].into_iter().chain(amounts).collect()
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
    let (NodeAccess::Lnd(place), true) = (&node.access, is_missing) else { return Ok(node) };

    super::group::print_stderr(
        "The agent's macaroon cannot set policies; trying admin.macaroon.\n",
    );
    let place = debal_lightning::lnd::LndConfig { macaroon: None, ..place.clone() };
    let admin = Baking { place, file: PathBuf::new() }.admin_place();
    Ok(NodeClient::new(NodeAccess::Lnd(admin)))
}

struct Restoration {
    node: NodeClient,
    settings: Settings,
    directory: DataDir,
    includes_unrecorded: bool,
    is_agent_running: bool,
}

impl Restoration {
    async fn run(mut self) -> Result<CommandOutput, Failure> {
        let history = FeeHistory::open(&self.directory.fee_history()).map_err(Failure::failed)?;
        let ids = history.channel_ids().map_err(Failure::failed)?;
        self.settings.follow_channels(|id| ids.current(id));
        let mut announcer =
            Announcer::new(self.node.fees().await.map_err(Failure::failed)?, history);

        let records = self.directory.limit_records().map_err(Failure::failed)?;
        let of_agent = records.filter(|record| {
            let is_reset = self.includes_unrecorded && is_unmarked_step(record.ceiling_msat);
            self.is_agent_running && record.is_in_use() && !is_reset
        });
        let of_agent: BTreeSet<u64> = of_agent.map(|record| record.channel).collect();
        let treatment = |channel: &Channel| {
            if of_agent.contains(&channel.chan_id) {
                Treatment::Skip
            } else if self.includes_unrecorded && !is_excluded(&self.settings, channel) {
                Treatment::Reset
            } else {
                Treatment::Recover
            }
        };
        let no_failures = BTreeSet::new();
        let now_s = now_s().cast_signed();
        let sent =
            announcer.update(treatment, &no_failures, now_s).await.map_err(Failure::failed)?;
        let read_back =
            announcer.update(treatment, &no_failures, now_s).await.map_err(Failure::failed)?;

        let restored = sent.iter().filter(|limit| limit.has_changed()).map(|limit| Row {
            channel: ChannelId(limit.graph_id()),
            lowered_msat: limit.previous_msat(),
            ceiling_msat: limit.announced_msat,
        });
        let (restored, text) = show(&restored.collect::<Vec<_>>(), "restored to sat");
        let mut text = text.unwrap_or_else(|| "No limit was restored.\n".to_owned());

        let mut notes = Vec::new();
        for limit in sent.iter().filter(|limit| limit.is_ceiling_assumed && limit.has_changed()) {
            let channel = ChannelId(limit.graph_id());
            notes.push(format!("{channel} had no record; if you had a lower limit, set it again"));
        }
        for limit in &read_back {
            let channel = ChannelId(limit.graph_id());
            notes
                .extend(limit.error.iter().map(|why| format!("{channel} was not restored: {why}")));
        }
        text.extend(notes.iter().map(|note| paragraph(note)));

        let code = u8::from(read_back.iter().any(|limit| limit.error.is_some()));
        Ok(CommandOutput { json: json!({ "restored": restored, "notes": notes }), text, code })
    }
}
