//! The subcommands and options of `debal ring`.
//!
//! Exit codes: 0 done or ready, 1 failed, 2 wrong usage, 3 invalid input, 4 members have something
//! to do first, 5 nothing moved.

use super::limits::RingLimits;
use clap::{Parser, Subcommand};
use debal_lightning::access::Access;
use debal_liquidity::status::RingAction;
use debal_text::Output;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::PathBuf;

/// The exit code if members have something to do first.
pub(super) const EXIT_NOT_READY: u8 = 4;
/// The exit code if a payment was attempted, but nothing moved.
pub(super) const EXIT_NOTHING_MOVED: u8 = 5;

/// The long help.
pub const ABOUT: &str = "Balance a ring of fire: members whose channels form a circle.\n\n\
    With `keep` or `join`, the members' agents keep it balanced together; `add`, `remove` and \
    `end` change it. For `check` and `balance`, only \
    you need DEBAL: one payment goes around all members and comes back to your node.\n\n\
    FILE is igniter.conf, or a list with one key or alias per line, in ring order. Without a \
    connection option, the node is your agent's, or else that in ~/.lnd; --data-dir DIR selects \
    an agent.";

/// The options of `debal ring`.
#[derive(Debug, Parser)]
#[command(name = "debal ring", max_term_width = 80)]
#[command(
    after_help = "Exit codes: 0 success or ready, 1 failure, 2 usage error, 3 invalid input, 4 members \
                  must act first, 5 nothing moved."
)]
#[group(skip)]
pub struct Args {
    #[command(subcommand)]
    pub(super) command: Command,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    pub json: bool,
}

impl Args {
    /// The options of `keep --write` or `keep --dry-run`, if that is the command.
    pub const fn setup(&self) -> Option<&SetupOptions> {
        match &self.command {
            Command::Keep { setup, .. } if setup.write || setup.dry_run => Some(setup),
            _ => None,
        }
    }

    /// The name of the file given to `keep`, without its extension.
    pub fn file_stem(&self) -> Option<&str> {
        let Command::Keep { ring, .. } = &self.command else { return None };
        ring.file.file_stem()?.to_str()
    }

    /// Whether the command is `balance`, and will pay.
    pub const fn pays(&self) -> bool {
        matches!(self.command, Command::Balance { dry_run: false, .. })
    }

    /// The options of the commands that take a file.
    pub(super) const fn ring(&self) -> Option<&Ring> {
        match &self.command {
            Command::Check { ring, .. }
            | Command::Balance { ring, .. }
            | Command::Keep { ring, .. } => Some(ring),
            _ => None,
        }
    }

    /// The options of `join`, if that is the command.
    pub const fn joining(&self) -> Option<&JoinOptions> {
        match &self.command {
            Command::Join(options) => Some(options),
            _ => None,
        }
    }

    /// The decision and the options of `add`, `remove` or `decline`, if that is the command.
    pub const fn change(&self) -> Option<(RingAction, &ChangeOptions)> {
        match &self.command {
            Command::Add(options) => Some((RingAction::Add, options)),
            Command::Remove(options) => Some((RingAction::Remove, options)),
            Command::Decline(options) => Some((RingAction::Decline, options)),
            _ => None,
        }
    }

    /// The options of `end`, if that is the command.
    pub const fn ending(&self) -> Option<&EndOptions> {
        match &self.command {
            Command::End(options) => Some(options),
            _ => None,
        }
    }
}

/// The options of `debal ring keep --write`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("set_up").multiple(true))]
pub struct SetupOptions {
    /// Show the terms, the first correction and its likely cost. Nothing is written or sent.
    #[arg(long, group = "set_up", conflicts_with = "name")]
    pub dry_run: bool,
    /// Make this node's agent form a group with the listed nodes, trust them, and balance the
    /// channels with them. FILE must have the full key of every member, as KEY or KEY@HOST:PORT.
    #[arg(long, group = "set_up", conflicts_with = "name")]
    write: bool,
    /// The ring that --write adds or replaces [default: the one with these partners, or a new one
    /// if none has any of them].
    #[arg(long = "ring", value_name = "NAME", requires = "set_up")]
    pub ring_name: Option<String>,
    /// All listed nodes are yours: raise this node's limits on credit and exposure, so that large
    /// channels are balanced at once. That lasts while your groups have no other nodes.
    #[arg(long, requires = "set_up")]
    pub one_owner: bool,
    /// Also lower the max_htlc of each depleted public channel, so that senders avoid it. Everyone
    /// then sees roughly how much such a channel holds.
    #[arg(long, requires = "set_up")]
    pub announce_limits: bool,
    /// Accept the terms of --write without being asked. Without a terminal, nothing else accepts.
    #[arg(long, short, requires = "set_up")]
    pub yes: bool,
}

/// The options of `debal ring join`.
#[derive(Debug, clap::Args)]
pub struct JoinOptions {
    /// Every member's full key, yours included, as KEY or KEY@HOST:PORT.
    #[arg(value_name = "KEY", required = true)]
    pub members: Vec<String>,
    /// Show the terms, the first correction and its likely cost. Nothing is written or sent.
    #[arg(long)]
    dry_run: bool,
    /// The ring that is added or replaced [default: the one with these partners, or a new one].
    #[arg(long = "ring", value_name = "NAME")]
    ring_name: Option<String>,
    /// All listed nodes are yours; see `debal ring keep --help`.
    #[arg(long)]
    one_owner: bool,
    /// Also lower the max_htlc of each depleted public channel; see `debal ring keep --help`.
    #[arg(long)]
    announce_limits: bool,
    /// Accept the terms without being asked. Without a terminal, nothing else accepts.
    #[arg(long, short)]
    yes: bool,
}

impl JoinOptions {
    /// The same options for `keep --write`.
    #[must_use]
    pub fn setup(&self) -> SetupOptions {
        let Self { dry_run, one_owner, announce_limits, yes, .. } = *self;
        let ring_name = self.ring_name.clone();
        SetupOptions { dry_run, write: true, ring_name, one_owner, announce_limits, yes }
    }
}

/// The options of `debal ring add`, `remove` and `decline`.
#[derive(Debug, clap::Args)]
pub struct ChangeOptions {
    /// The node. `add` needs its full key, as KEY or KEY@HOST:PORT; the others also take its alias
    /// or a prefix of its key.
    #[arg(value_name = "NODE")]
    pub node: String,
    /// The ring's name, as in `debal status`; needed if there are several.
    #[arg(long = "ring", alias = "group", value_name = "NAME")]
    pub ring_name: Option<String>,
    /// Accept without being asked. Without a terminal, nothing else accepts.
    #[arg(long, short)]
    pub yes: bool,
}

/// The options of `debal ring end`.
#[derive(Debug, clap::Args)]
pub struct EndOptions {
    /// The ring's name, as in `debal group status`; needed if there are several.
    #[arg(value_name = "NAME")]
    pub ring_name: Option<String>,
    /// Accept without being asked. Without a terminal, nothing else accepts.
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Check whether the ring can carry the amount, and list what members must fix. Moves nothing.
    Check {
        #[command(flatten)]
        ring: Ring,
        /// Do not send a probe to test the members' balances.
        #[arg(long)]
        no_probe: bool,
    },
    /// Balance the whole ring with one circular payment.
    Balance {
        #[command(flatten)]
        ring: Ring,
        /// Show the planned payment, without sending anything.
        #[arg(long)]
        dry_run: bool,
        /// Upper limit of the amount that balances your channels.
        #[arg(long, value_name = "SAT", value_parser = crate::command::cli::sat)]
        #[arg(conflicts_with = "amount")]
        max_amount: Option<u64>,
        /// Directory for pending payments.
        #[arg(long, value_name = "DIR")]
        state_dir: Option<PathBuf>,
    },
    /// Keep the ring balanced with the members' agents: show the steps, or write the set-up.
    #[command(mut_arg("max_ppm", |arg| arg.help(
        "Fee limit of the suggested cron job, in ppm. --write refuses it; the agent's limit is \
         caps.fee_max_ppm"
    )))]
    #[command(mut_arg("max_fee", |arg| arg.help(
        "The same in sat. --write refuses it; the agent's limit is rebalancing.budget_day_sat"
    )))]
    Keep {
        #[command(flatten)]
        setup: SetupOptions,
        #[command(flatten)]
        ring: Ring,
        /// The group's name.
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
    },
    /// Start or join a ring of these nodes: `keep --write` without a file.
    Join(JoinOptions),
    /// Propose to add a node, accept that proposal, or take a vote to remove it back.
    Add(ChangeOptions),
    /// Propose to remove a node, or accept that proposal.
    Remove(ChangeOptions),
    /// Refuse the proposal on a node, or withdraw your own.
    Decline(ChangeOptions),
    /// Leave a ring for good, and delete its list. It casts no vote.
    #[command(alias = "leave")]
    End(EndOptions),
}

/// The options that select the ring, the amount and the paying node.
#[derive(Clone, Debug, Default, clap::Args, Serialize, Deserialize)]
pub(super) struct Ring {
    /// igniter.conf or a list of members; `-` for standard input.
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Amount to move, instead of the amount that balances your channels.
    #[arg(long, value_name = "SAT", value_parser = crate::command::cli::sat)]
    pub(super) amount: Option<u64>,
    /// Ignore AMOUNT in igniter.conf, and move the amount that balances your channels.
    #[arg(long, conflicts_with = "amount")]
    pub(super) to_middle: bool,
    #[command(flatten)]
    pub(super) limits: RingLimits,
    #[command(flatten)]
    #[serde(skip)]
    pub(super) access: Access,
    /// The options by which a suggested command reaches the same node, without secrets.
    #[arg(skip)]
    pub(super) node_words: String,
    /// `--max-amount` of `balance`.
    #[arg(skip)]
    pub(super) max_amount_sat: Option<u64>,
    /// `--state-dir` of `balance`, which a suggested command must repeat to share the journal.
    #[arg(skip)]
    pub(super) state_dir: Option<PathBuf>,
}

/// The output and exit code of a command.
#[derive(Debug)]
pub(super) struct CommandOutput {
    pub(super) code: u8,
    pub(super) text: String,
    pub(super) json: Value,
}

impl CommandOutput {
    pub(super) fn into_output(self, as_json: bool) -> Output {
        let output = if as_json { Output::json(self.json) } else { Output::text(self.text) };
        Output { code: self.code, ..output }
    }
}
