//! The command line: `debal ring check | balance | keep FILE`.
//!
//! Exit codes: 0 done or ready, 1 failed, 2 wrong usage, 3 invalid input, 4 members have something
//! to do first, 5 nothing moved.

use super::commands::{balance, check, keep_instructions, read_node};
use super::limits::RingLimits;
use super::listed::{ListedMember, MemberList};
use super::pasted::Form;
use super::quote::RingSnapshot;
use super::{file, show};
use crate::command::connection::{Access, Connection, connect, hold_invoice_warning};
use crate::engine::stop::Stop;
use crate::failure::Failure;
use clap::{Parser, Subcommand};
use debal_lightning::access::selection::Selection;
use debal_types::NodeKey;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The size limit of an input file.
const MAX_BYTES: u64 = 1 << 20;
/// The set-up goes on without a node that takes longer to list its graph.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Balance a ring of fire: members whose channels form a circle.
///
/// With `keep`, the members' agents keep it balanced together. For `check` and `balance`, only you
/// need DEBAL: one payment goes around all members and comes back to your node.
///
/// FILE is igniter.conf, or a list with one key or alias per line, in ring order. Without a
/// connection option, the node is that in ~/.lnd, or else your agent's; --data-dir DIR selects an
/// agent.
#[derive(Debug, Parser)]
#[command(name = "debal ring", max_term_width = 80)]
#[command(
    after_help = "Exit codes: 0 success or ready, 1 failure, 2 usage error, 3 invalid input, 4 members \
                  must act first, 5 nothing moved."
)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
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

    /// The directory in which `balance` would write its journal, if the command names one.
    pub fn written_state_dir(&self) -> Option<&Path> {
        let Command::Balance { dry_run: false, state_dir, .. } = &self.command else { return None };
        state_dir.as_deref()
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
enum Command {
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
    /// Stop keeping a ring: leave its group and delete its list. It casts no vote.
    End(EndOptions),
}

/// The options that select the ring, the amount and the paying node.
#[derive(Debug, Default, clap::Args)]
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
    pub(super) access: Access,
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

/// The options of the payment around the ring.
#[derive(Debug, Default)]
pub(super) struct PaymentOptions {
    /// Whether SIGINT and SIGTERM end the payment cleanly instead of ending the process.
    pub(super) handles_signals: bool,
    /// Ends the payment if `handles_signals` is not set.
    pub(super) stop: Stop,
    pub(super) dry_run: bool,
    pub(super) state: Option<PathBuf>,
}

fn read_text(path: &Path) -> Result<String, Failure> {
    let named =
        |error: debal_text::TextError| Failure::invalid(format!("{}: {error}", path.display()));
    if path != Path::new("-") {
        return debal_text::read(path, MAX_BYTES).map_err(named);
    }
    let mut bytes = Vec::new();
    let read = std::io::Read::take(std::io::stdin(), MAX_BYTES + 1);
    let read = std::io::Read::read_to_end(&mut { read }, &mut bytes);
    read.map_err(|error| Failure::invalid(error.to_string()))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(Failure::invalid("the list on standard input is too large".to_owned()));
    }
    debal_text::decode(&bytes).map_err(named)
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::failed("failed", error.to_string()))
}

fn needs_agent() -> Failure {
    Failure::usage("only the program `debal` has `keep --write` and `end`")
}

fn run(
    mut args: Args,
    selection: &Selection,
    err: &mut dyn Write,
) -> Result<CommandOutput, Failure> {
    let (Command::Check { ring, .. } | Command::Balance { ring, .. } | Command::Keep { ring, .. }) =
        &mut args.command
    else {
        return Err(needs_agent());
    };
    let mut document = file::Document::read(&read_text(&ring.file)?)?;
    let needs_graph = document.list.may_have_skipped_alias();
    if !needs_graph {
        // An invalid list is reported even while the node is down.
        document.ring()?;
    }

    let runtime = runtime()?;
    let Connection { node, access } = runtime.block_on(connect(selection, err))?;
    ring.access = access;

    let node = node.as_ref();
    if needs_graph {
        document.list.restore_aliases(&runtime.block_on(read_node(node))?);
    }
    print_notes(document.list.notes(), err);
    let listed = document.ring()?;

    runtime.block_on(async {
        match args.command {
            Command::Check { ring, no_probe } => {
                let shown = check(node, (&ring, &listed), no_probe).await?;
                if !no_probe && let Some(warning) = hold_invoice_warning(&ring.access).await {
                    let _ = err.write_all(warning.as_bytes());
                }
                Ok(shown)
            }
            Command::Balance { ring, dry_run, max_amount, state_dir } => {
                let ring =
                    Ring { max_amount_sat: max_amount, state_dir: state_dir.clone(), ..ring };
                let paying = PaymentOptions {
                    handles_signals: true,
                    dry_run,
                    state: state_dir,
                    stop: Stop::new(),
                };
                balance(node, (&ring, &listed), paying).await
            }
            Command::Keep { setup, .. } if setup.write || setup.dry_run => Err(needs_agent()),
            Command::End(_) => Err(needs_agent()),
            Command::Keep { ring, name, .. } => {
                keep_instructions(node, (&ring, &listed), name).await
            }
        }
    })
}

/// Reads the ring file's members. The node is queried only about lines that may be aliases.
fn read_members(ring: &Ring, selection: Option<&Selection>) -> Result<MemberList, Failure> {
    let mut document = file::Document::read(&read_text(&ring.file)?)?;
    document.ring()?;

    let graph = async {
        let connection = connect(selection?, &mut std::io::sink()).await.ok()?;
        read_node(connection.node.as_ref()).await.ok()
    };
    let has_alias = document.list.entries.iter().any(|entry| entry.form == Form::Alias);
    let needs_graph = has_alias || document.list.may_have_skipped_alias();
    let graph = if needs_graph { runtime()?.block_on(graph) } else { None };
    if let Some(graph) = &graph {
        document.list.restore_aliases(graph);
    }

    MemberList::of(document.list, graph.as_ref())
        .map_err(|failure| Failure::invalid(format!("nothing was written.\n{}", failure.message)))
}

fn print_notes(notes: impl IntoIterator<Item = String>, err: &mut dyn Write) {
    for note in notes {
        let _ = writeln!(err, "note: {note}");
    }
}

/// Prints a failure, and returns its exit code.
fn report(failure: &Failure, as_json: bool, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    if as_json {
        let _ = writeln!(out, "{}", failure.to_json());
    }
    let text = format!("debal ring: {}", failure.message);
    let text: String = text.lines().map(show::wrapped).collect();
    let _ = err.write_all(text.as_bytes());
    failure.code
}

/// Reads the members from the file given to `debal ring keep --write`.
///
/// # Errors
/// The exit code, after the failure has been printed.
pub fn listed_members(
    args: &Args,
    selection: Option<&Selection>,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<Vec<ListedMember>, u8> {
    let (Command::Check { ring, .. } | Command::Balance { ring, .. } | Command::Keep { ring, .. }) =
        &args.command
    else {
        return Err(report(&needs_agent(), args.json, out, err));
    };
    if ring.limits.has_fee_limit() {
        let text = "--write would ignore --max-ppm and --max-fee, so nothing was written. Leave \
                    them out, and limit the agent with `debal set caps.fee_max_ppm PPM` and \
                    `debal set rebalancing.budget_day_sat SAT`";
        return Err(report(&Failure::usage(text), args.json, out, err));
    }

    let list =
        read_members(ring, selection).map_err(|failure| report(&failure, args.json, out, err))?;
    print_notes(list.notes, err);
    Ok(list.members)
}

/// Reads the selected node's view of the listed `nodes`, and sends no probe. `None` if it does not
/// respond.
pub fn read_ring(selection: &Selection, nodes: BTreeSet<NodeKey>) -> Option<RingSnapshot> {
    let read = async {
        let Connection { node, .. } = connect(selection, &mut std::io::sink()).await.ok()?;
        let (info, mut channels, mut graph) =
            tokio::try_join!(node.info(), node.channels(), node.graph()).ok()?;

        channels.retain(|channel| nodes.contains(&channel.peer));
        graph.edges.retain(|edge| edge.ends.iter().all(|end| nodes.contains(end)));
        graph.names.retain(|(key, _)| nodes.contains(key));
        Some(RingSnapshot { info, channels, graph, nodes })
    };
    runtime().ok()?.block_on(async { tokio::time::timeout(READ_TIMEOUT, read).await.ok()? })
}

/// Runs a parsed command line on the selected node.
pub fn run_on(args: Args, selection: &Selection, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let as_json = args.json;
    match run(args, selection, err) {
        Ok(CommandOutput { code, text, json }) => {
            let text = if as_json { format!("{json}\n") } else { text };
            // A closed pipe, as with `| head`, is not an error.
            let _ = out.write_all(text.as_bytes());
            code
        }
        Err(failure) => report(&failure, as_json, out, err),
    }
}
