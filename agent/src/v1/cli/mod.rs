//! The commands of version 1 networks, and their part in `debal agent` and `debal verify`.

mod bans;
mod channel;
mod found;
mod members;
mod show;
mod swaps;
pub(crate) mod why;

use super::agent::Agent;
use super::api::looks;
use super::genesis::Founding;
use super::ledger::payments::Invoice;
use crate::api::Op;
use crate::cli::agent::Launch;
use crate::cli::args::Target;
use crate::cli::show::thousands;
use crate::cli::{DATA_DIR, Failure, Shown, client, msat, paid, percent};
use crate::store::DataDir;
use channel::ChannelAction;
use clap::{Args, Subcommand};
use debal_protocol::election::verify_file;
use debal_swap::Policy;
use serde_json::json;
use std::path::PathBuf;

/// The genesis parameters that a member signs.
#[derive(Clone, Debug, Args)]
pub struct Network {
    /// Name of the network.
    #[arg(long, value_name = "NAME")]
    pub network: String,
    /// Start of epoch 0, in Unix milliseconds.
    #[arg(long, value_name = "MS")]
    pub genesis_unix_ms: u64,
    /// Epoch duration.
    #[arg(long, value_name = "MS", default_value_t = 600_000)]
    pub epoch_ms: u64,
    /// Election weight: your public capacity.
    #[arg(long, value_name = "SAT", default_value_t = 1, value_parser = debal_text::amount::sat)]
    pub weight: u64,
    /// Settle cycles over the members' Lightning nodes instead of the embedded ledger.
    #[arg(long)]
    pub htlc: bool,
    /// With --htlc: blocks until the last HTLC of a cycle expires.
    #[arg(long, value_name = "BLOCKS", requires = "htlc")]
    pub last_blocks: Option<u32>,
    /// With --htlc: CLTV delta between hops, which limits how long a member may be offline.
    #[arg(long, value_name = "BLOCKS", requires = "htlc")]
    pub gap_blocks: Option<u32>,
}

/// The Lightning node that signs for a member.
#[derive(Clone, Debug, Default, Args)]
pub struct Founder {
    /// With --htlc: the agent's configuration file, whose node signs the line.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// With --htlc: the node's public key, if there is no --config.
    #[arg(long, value_name = "KEY", requires = "node_signature")]
    pub lightning_key: Option<String>,
    /// Output of the node's `signmessage`; omit it to see the text to sign.
    #[arg(long, value_name = "SIGNATURE", requires = "lightning_key")]
    pub node_signature: Option<String>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the commands of version 1 networks.
    V1,
    /// Print this node's signed line for a network's genesis file.
    Member {
        /// The data directory with the identity.
        #[arg(long, value_name = "DIR", default_value = DATA_DIR, env = "DEBAL_DATA_DIR")]
        data_dir: PathBuf,
        /// The network's parameters.
        #[command(flatten)]
        network: Network,
        /// The Lightning node, where cycles settle over it.
        #[command(flatten)]
        founder: Founder,
    },
    /// Create a network's genesis file from its members' lines.
    Genesis {
        /// Files with one `debal member` line per member; `-` for standard input.
        #[arg(required = true, value_name = "FILE")]
        lines: Vec<PathBuf>,
        /// The genesis file to create; it must not exist.
        #[arg(long, value_name = "FILE", default_value = "genesis.json")]
        out: PathBuf,
        /// The network's parameters, as signed by every member.
        #[command(flatten)]
        network: Network,
    },
    /// Admit a channel peer; it can vote about 9 epochs later.
    Sponsor {
        /// The new member's `debal member` line, in quotes.
        entry: String,
        #[command(flatten)]
        target: Target,
    },
    /// List the current and upcoming members.
    Roster {
        #[command(flatten)]
        target: Target,
    },
    /// Leave the network; channels and payments are unaffected.
    Leave {
        #[command(flatten)]
        target: Target,
    },
    /// List the peers that are banned after a loss, or lift a ban.
    Bans(bans::Args),
    /// List or recover swaps.
    #[command(args_conflicts_with_subcommands = true)]
    Swaps {
        #[command(subcommand)]
        action: Option<swaps::Action>,
        /// Print all swaps as CSV.
        #[arg(long)]
        csv: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Open, list and close channels.
    Channel {
        #[command(subcommand)]
        action: ChannelAction,
    },
    /// Create an invoice, as one line of JSON.
    Invoice {
        /// Exact amount.
        #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
        amount: u64,
        /// Time until the invoice expires.
        #[arg(long, value_name = "S", default_value_t = 3_600)]
        expiry: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Pay an invoice.
    Pay {
        /// The invoice: the line that `debal invoice` printed.
        invoice: String,
        /// Maximum number of routes to try.
        #[arg(long)]
        attempts: Option<u32>,
        /// Maximum fee.
        #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
        max_fee: Option<u64>,
        /// Use only routes with at least this estimated probability of success.
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
        min_success: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
}

pub(crate) fn run(command: Command) -> Result<Shown, Failure> {
    match command {
        Command::V1 => Ok(list()),
        Command::Member { data_dir, network, founder } => {
            found::member(&data_dir, &network, &founder)
        }
        Command::Genesis { lines, out, network } => found::genesis(&network, &lines, &out),
        Command::Invoice { amount, expiry, target } => {
            let expiry_ms = expiry.saturating_mul(1_000);
            let op = Op::Invoice { amount_msat: msat(amount), expiry_ms };
            let invoice = client::ask(&target, &op)?;
            let text = format!("{invoice}\n");
            Ok(Shown::new(invoice, text))
        }
        Command::Pay { invoice, attempts, max_fee, min_success, target } => {
            let invoice: Invoice = serde_json::from_str(&invoice).map_err(|error| {
                Failure::invalid(format!(
                    "invalid invoice: {error}; pass the line that `debal invoice` printed, in \
                     quotes"
                ))
            })?;
            let amount_msat = invoice.amount_msat;
            let (max_fee_msat, min_success_ppm) = (max_fee.map(msat), min_success.map(percent));
            let op = Op::Pay { invoice, attempts, max_fee_msat, min_success_ppm };
            paid(&target, &op, amount_msat)
        }
        Command::Channel { action } => members::channel(action),
        Command::Bans(args) => bans::run(args),
        Command::Roster { target } => members::roster(&target),
        Command::Sponsor { entry, target } => members::sponsor(&entry, &target),
        Command::Leave { target } => members::leave(&target),
        Command::Swaps { action, csv, target } => swaps::run(action, &target, csv),
    }
}

/// `debal v1`.
fn list() -> Shown {
    let all = Command::augment_subcommands(clap::Command::new("debal"));
    let mut text = String::from("Commands of version 1 networks (docs/v1/README.md):\n");
    let mut names = Vec::new();
    for command in all.get_subcommands().filter(|command| command.get_name() != "v1") {
        text += &crate::cli::help::row(command);
        names.push(command.get_name());
    }
    Shown::new(json!({ "commands": names }), text)
}

/// The limits of swaps, which only a version 1 network has.
pub(crate) fn swap_policy(launch: &Launch) -> Result<Policy, Failure> {
    let policy = launch.liquidity.sources.swaps()?;
    let has_moved = DataDir::new(&launch.config.data_dir).has_left_network();
    if policy.enabled && !launch.config.is_version_1() && !has_moved {
        return Err(Failure::invalid(
            "swaps.enabled: swaps require a version 1 network, and this agent is not in one",
        ));
    }
    Ok(policy)
}

pub(crate) async fn run_agent(launch: &Launch, swaps: Policy) -> Result<(), Failure> {
    let agent = Agent::start_with(launch.config.clone(), launch.liquidity.clone(), swaps).await?;
    agent.run().await.map_err(|fatal| {
        tracing::error!(%fatal, "stopped");
        Failure::failed(format!("stopped: {fatal}"))
    })
}

pub(crate) fn check(launch: &Launch) -> Result<Shown, Failure> {
    let config = &launch.config;
    let changes = launch.liquidity.sources.changes()?;
    let founding = Founding::load(&config.genesis).map_err(|e| Failure::invalid(e.to_string()))?;
    let json = json!({
        "network": founding.name,
        "network_id": founding.network.to_string(),
        "members": founding.members.len(),
        "epoch_ms": founding.timetable.epoch_ms,
        "data_dir": config.data_dir,
    });
    let text = format!(
        "{changes}configuration is valid: network {} with {} members\n",
        founding.name,
        founding.members.len()
    );
    Ok(Shown::new(json, text))
}

pub(crate) fn verify(bytes: &[u8]) -> Result<Shown, Box<dyn std::error::Error>> {
    let certificate = verify_file(bytes)?;
    let json = looks::certificate(&certificate);
    let mut text = format!(
        "valid: {} leads epoch {} (round {})\n\
         votes    {} members, weight {} of {}\nnetwork  {}\nroster   {}\n\
         Check that network and roster are yours: `debal roster` prints them.\n",
        certificate.leader,
        certificate.epoch,
        certificate.round,
        certificate.votes,
        thousands(certificate.weight),
        thousands(certificate.total),
        certificate.network,
        certificate.roster_digest,
    );
    if certificate.crash_faults_only {
        text.push_str(
            "Fewer than 4 members: this certificate does not protect against a dishonest member.\n",
        );
    }
    Ok(Shown::new(json, text))
}
